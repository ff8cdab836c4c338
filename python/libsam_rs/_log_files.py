"""Brings the file handlers of `logging` up to date, after an earlier instance has rotated their files."""

from __future__ import annotations

import logging
import os
import stat
import warnings
from logging.handlers import TimedRotatingFileHandler


def intact(handlers: list[logging.FileHandler]) -> list[logging.FileHandler]:
    """Returns the handlers that can be brought up to date."""
    # A handler whose constructor has failed lives as long as the exception, and lacks the attribute.
    return [handler for handler in handlers if hasattr(handler, "stream") and not has_lost_its_file(handler)]


def has_lost_its_file(handler: logging.FileHandler) -> bool:
    """Returns True if the handler has a file open that its path does not lead to."""
    # With delay=True, the handler has no stream before its first record.
    if handler.stream is None:
        return False

    try:
        return not os.path.samestat(os.fstat(handler.stream.fileno()), os.stat(handler.baseFilename))
    except (AttributeError, OSError, ValueError):
        return True


def update(handlers: list[logging.FileHandler]) -> None:
    for handler in handlers:
        try:
            if handler.stream is not None and has_lost_its_file(handler):
                reopen(handler.baseFilename, handler.stream.fileno())
            if isinstance(handler, TimedRotatingFileHandler):
                skip_past_rollovers(handler)
        except (OSError, ValueError) as error:
            warnings.warn(f"cannot reopen a log file that has been rotated: {error}", RuntimeWarning, stacklevel=3)


def reopen(path: str, descriptor: int) -> None:
    """Replaces the file underneath the stream, which keeps its encoding and whatever else a subclass has set up."""
    permissions = stat.S_IMODE(os.fstat(descriptor).st_mode)
    replacement = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, permissions)
    try:
        # RotatingFileHandler takes the offset for the size of the file.
        os.lseek(replacement, 0, os.SEEK_END)
        os.dup2(replacement, descriptor, os.get_inheritable(descriptor))
    finally:
        os.close(replacement)


def skip_past_rollovers(handler: TimedRotatingFileHandler) -> None:
    """Keeps the handler from repeating a rollover, which would overwrite the backup or end all further rollovers."""
    if not os.path.exists(handler.baseFilename):
        return

    # A new handler derives its time from the file in the same way.
    last_write = int(os.stat(handler.baseFilename).st_mtime)
    if last_write >= handler.rolloverAt:
        handler.rolloverAt = handler.computeRollover(last_write)
