"""The driver's side of c-tests/habits/journal.c."""

import mmap
from pathlib import Path
from typing import NamedTuple

SLOT_SIZE = 256
SIZE = SLOT_SIZE * 256


class Record(NamedTuple):
    pid: int
    kind: str
    text: str


class Journal:
    def __init__(self, path: Path) -> None:
        path.write_bytes(bytes(SIZE))
        path.chmod(0o666)
        with path.open("r+b") as file:
            self.memory = mmap.mmap(file.fileno(), SIZE)

    def send(self, command: str) -> None:
        self.memory[0] = ord(command)

    def records(self, kind: str | None = None) -> list[Record]:
        found = []
        for start in range(SLOT_SIZE, SIZE, SLOT_SIZE):
            if self.memory[start]:
                line = self.memory[start + 1:start + SLOT_SIZE].rstrip(b"\0").decode()
                pid, _, rest = line.partition(" ")
                name, _, text = rest.partition(" ")
                found.append(Record(int(pid), name, text))
        return [record for record in found if kind in (None, record.kind)]

    def texts(self, kind: str) -> list[str]:
        return [record.text for record in self.records(kind)]
