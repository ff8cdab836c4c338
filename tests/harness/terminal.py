"""Runs a command in a pseudoterminal."""

import io
import os
import select
import shutil
from collections.abc import Sequence

from harness.basics import PATIENCE, cleanup, require, sh
from harness.run import Run


class Terminal:
    """A command in a terminal, by default an interactive shell with job control."""

    def __init__(self, command: Sequence[str] = ("bash", "--norc", "--noediting", "-i")) -> None:
        require(shutil.which(command[0]), f"{command[0]} is not installed")
        self.terminal, inside = os.openpty()
        # Closing this side makes the terminal hang up.
        self.hang_up = cleanup.enter_context(io.FileIO(self.terminal, "r+")).close
        cleanup.callback(os.close, inside)
        # The leader of a session opens the terminal, which makes it the controlling one.
        self.run = Run(None, sh(f'exec "$@" <>{os.ttyname(inside)} >&0 2>&0', *command), {"PS1": "$ "})
        self.shown = ""

    def see(self, text: str) -> str:
        """Waits until the terminal shows the text, and returns what came before."""
        while text not in self.shown:
            assert select.select([self.terminal], [], [], PATIENCE)[0], self.shown
            self.shown += os.read(self.terminal, 1000).decode(errors="replace")
        before, _, self.shown = self.shown.partition(text)
        return before

    def type(self, keys: str, answer: str) -> str:
        os.write(self.terminal, keys.encode())
        return self.see(answer)
