"""Finds objects that are not listed anywhere, such as open files."""

from __future__ import annotations

import functools
import gc
import sys
from collections.abc import Callable, Iterator
from typing import Any


def find(kinds: type | tuple[type, ...]) -> list[Any]:
    """Returns the instances of `kinds`."""
    return search(gc.get_objects, kinds, oldest=sys)


def find_newer(kind: type, oldest: object) -> list[Any]:
    """Returns the instances of `kind`, perhaps without those that were created before `oldest`.

    gc.get_objects changes every reference count, which makes a forked process copy the memory that it has inherited.
    gc.get_referrers only reads. It finds the instances of heap types, which the classes of `io` are from Python 3.12 on.
    """
    if sys.version_info < (3, 12):
        return search(gc.get_objects, kind, oldest)

    classes = [type(oldest), *with_subclasses(kind)]
    return search(functools.partial(gc.get_referrers, *classes), kind, oldest)


def search(candidates: Callable[[], list[Any]], kinds: type | tuple[type, ...], oldest: object) -> list[Any]:
    objects = candidates()

    # gc.freeze hides the objects that existed at its call. If a wanted object is among them, so is `oldest`.
    is_frozen = not any(candidate is oldest for candidate in objects)
    if is_frozen:
        gc.unfreeze()
        objects = candidates()
        gc.freeze()

    # Unlike isinstance, this does not evaluate lazy proxies.
    return [candidate for candidate in objects if issubclass(type(candidate), kinds)]


def with_subclasses(base: type) -> Iterator[Any]:
    yield base
    subclass: type
    for subclass in type.__subclasses__(base):
        yield from with_subclasses(subclass)
