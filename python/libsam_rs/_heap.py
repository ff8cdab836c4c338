"""Finds objects that are not listed anywhere, such as open files."""

from __future__ import annotations

import gc
import sys
from typing import Any


def find(kinds: type | tuple[type, ...], oldest: object = sys) -> list[Any]:
    """Returns the instances of `kinds`. Those that were created before `oldest` may be left out."""
    objects = gc.get_objects()

    # gc.freeze hides the objects that existed at its call. If a wanted object is among them, so is `oldest`.
    is_frozen = not any(candidate is oldest for candidate in objects)
    if is_frozen:
        gc.unfreeze()
        objects = gc.get_objects()
        gc.freeze()

    # Unlike isinstance, this does not evaluate lazy proxies.
    return [candidate for candidate in objects if issubclass(type(candidate), kinds)]
