"""Skips the tests that cannot pass on a free-threaded Python."""

from harness.basics import capture, require
from harness.python_package import INTERPRETER


def require_gil():
    __tracebackhide__ = True
    result = capture(INTERPRETER, "-c", "import sys; print(sys.version_info < (3, 13) or sys._is_gil_enabled())")
    require(result.stdout.strip() != "False", "Python runs without the GIL")
