"""Runs a program whose helpers inherit NOTIFY_SOCKET."""

from harness.paths import HERE, PYTHON
from harness.run import Run


class Runner(Run):
    """programs/runner.py, whose `messages` sam-run has handled. `pids` has the senders by their names."""

    def __init__(self, options, *messages, wrapper=(), **more):
        super().__init__(options, [*wrapper, PYTHON, f"{HERE}/runner.py", *messages], **more)
        self.pids = {message.split(":")[0]: int(self.line()) for message in messages}

    def named(self, name):
        return f"{name} (pid {self.pids[name]})"
