"""Measures what the processes of a program use, and decides whether that grows."""

import os
import re
import struct
from pathlib import Path
from typing import NamedTuple

from drop_in.daemon import with_descendants


class Resource(NamedTuple):
    owner: str
    unit: str


Sample = dict[Resource, int]

MEMORY = "bytes of memory"
HEAP = "bytes from malloc"
TOLERANCES = {
    # A process may touch a page for the first time at any moment, for example deeper in its stack.
    MEMORY: 4 * os.sysconf("SC_PAGE_SIZE"),
    # The freed chunks that malloc caches count as allocated.
    HEAP: 512,
}

WORD = struct.Struct("N")
CHUNK_ALIGNMENT = 16
PREVIOUS_IN_USE = 1
CHUNK_FLAGS = 7


def memory(process: Path) -> int:
    """Returns the bytes of memory that no file backs. Unlike the file status, smaps_rollup counts every page."""
    sizes = re.findall(r"^(?:Anonymous|Swap): +(\d+) kB$", (process / "smaps_rollup").read_text(), re.MULTILINE)
    return 1024 * sum(map(int, sizes))


def read_heap(process: Path) -> bytes:
    ranges = re.findall(r"^(\w+)-(\w+) .*\[heap\]$", (process / "maps").read_text(), re.MULTILINE)
    if not ranges:
        return b""

    start, end = int(ranges[0][0], 16), int(ranges[-1][1], 16)
    with (process / "mem").open("rb", buffering=0) as file:
        return os.pread(file.fileno(), end - start, start)


def allocated(heap: bytes) -> int | None:
    """Returns the bytes in use in the main heap of glibc's malloc, or None if the heap has changed while it was read.

    A slow leak first fills the holes in the heap, and needs no new page for minutes. Each chunk has its size in its
    second word, together with a flag that says whether the previous chunk is in use.
    """
    total = previous_size = 0
    offset = -2 * WORD.size % CHUNK_ALIGNMENT
    while offset + 2 * WORD.size <= len(heap):
        [word] = WORD.unpack_from(heap, offset + WORD.size)
        if word & PREVIOUS_IN_USE:
            total += previous_size

        previous_size = word & ~CHUNK_FLAGS
        if previous_size == 0:
            return None
        offset += previous_size
    return total if offset <= len(heap) + CHUNK_ALIGNMENT else None


def sample_process(pid: int) -> Sample:
    process = Path(f"/proc/{pid}")
    owner = f"{(process / 'comm').read_text().strip()} (pid {pid})"
    result = {
        Resource(owner, MEMORY): memory(process),
        Resource(owner, "mappings"): (process / "maps").read_text().count("\n"),
        Resource(owner, "descriptors"): len(os.listdir(process / "fd")),
        Resource(owner, "threads"): len(os.listdir(process / "task")),
    }

    heap = allocated(read_heap(process))
    if heap is not None:
        result[Resource(owner, HEAP)] = heap
    return result


def sample(supervisor: int) -> Sample:
    pids = with_descendants({supervisor})
    result = {Resource("the program", "processes"): len(pids)}
    for pid in pids:
        try:
            result |= sample_process(pid)
        except OSError:
            # Only the supervisor is sure to stay alive.
            if pid == supervisor:
                raise
    return result


def growth(samples: list[Sample]) -> list[str]:
    """Describes each resource of which there is more throughout the last quarter than ever in the first.

    Values that merely fluctuate therefore pass. A short-lived process only counts as one of the processes.
    """
    quarter = len(samples) // 4
    first, last = samples[:quarter], samples[-quarter:]

    findings = []
    for resource in sorted(samples[0].keys() | samples[1].keys()):
        earlier = [each[resource] for each in first if resource in each]
        later = [each[resource] for each in last if resource in each]
        if not later:
            continue

        before, after = max(earlier), min(later)
        if after > before + TOLERANCES.get(resource.unit, 0):
            findings.append(f"{resource.owner} has grown from {before} to {after} {resource.unit}")
    return findings
