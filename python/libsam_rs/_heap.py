"""Finds objects that are not listed anywhere, such as open files."""

from __future__ import annotations

import functools
import gc
import itertools
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any


def find(kinds: tuple[type, ...]) -> list[Any]:
    """Returns the instances of `kinds`."""
    return search(gc.get_objects, kinds, oldest=sys)


def find_newer(kinds: tuple[type, ...], oldest: object) -> list[Any]:
    """Returns the instances of `kinds`, perhaps without those that were created before `oldest`.

    gc.get_objects changes every reference count, which makes a forked process copy the memory that it has inherited.
    gc.get_referrers only reads. It finds the instances of heap types, which the classes of `io` are from Python 3.12 on.
    """
    if sys.version_info < (3, 12):
        return search(gc.get_objects, kinds, oldest)

    return search(functools.partial(gc.get_referrers, type(oldest), *family_of(kinds)), kinds, oldest)


def search(candidates: Callable[[], list[Any]], kinds: tuple[type, ...], oldest: object) -> list[Any]:
    classes = [type(oldest), *family_of(kinds)]
    objects = select_atomically(candidates, classes)

    # gc.freeze hides the objects that existed at its call. If a wanted object is among them, so is `oldest`.
    is_frozen = not any(candidate is oldest for candidate in objects)
    if is_frozen:
        gc.unfreeze()
        objects = select_atomically(candidates, classes)
        gc.freeze()

    return only(kinds, objects)


def select_atomically(candidates: Callable[[], list[Any]], classes: list[type]) -> list[Any]:
    """Returns the candidates whose type is one of `classes`, and lets no other thread run while it holds the rest.

    One of those may be a tuple that another thread is building. A second reference to it makes `tuple(generator)` raise
    SystemError. The GIL changes hands only between bytecodes, so the work is done by iterators that are written in C.
    """
    # Both `id` and `hash` can run the program's code, in an audit hook or in a metaclass.
    identity = object.__hash__
    wanted = set(map(identity, classes))

    # This gets the list of candidates as its only item. A copy would double the memory that the search needs.
    holder: list[list[Any]] = []
    types = map(type, itertools.chain.from_iterable(holder))
    selected = itertools.compress(itertools.chain.from_iterable(holder), map(wanted.__contains__, map(identity, types)))

    # These two yield nothing, and make their call when the chain reaches them.
    fill: Iterator[Any] = filter(None, map(holder.append, itertools.starmap(candidates, [()])))
    clear: Iterator[Any] = filter(None, map(list.clear, holder))
    return list(itertools.chain(fill, selected, clear))


def only(kinds: type | tuple[type, ...], objects: Iterable[Any]) -> list[Any]:
    """Returns the instances of `kinds` among `objects`. Unlike isinstance, this does not evaluate lazy proxies."""
    return [candidate for candidate in objects if issubclass(type(candidate), kinds)]


def imported_classes(names: dict[str, str]) -> tuple[type, ...]:
    """Returns the classes with these names, which are listed by module, as far as the program has imported them."""
    found = [getattr(sys.modules.get(module), name, None) for module, name in names.items()]
    return tuple(kind for kind in found if isinstance(kind, type))


def family_of(kinds: tuple[type, ...]) -> list[type]:
    return [subclass for kind in kinds for subclass in with_subclasses(kind)]


def with_subclasses(base: type) -> Iterator[Any]:
    yield base
    subclass: type
    for subclass in type.__subclasses__(base):
        yield from with_subclasses(subclass)
