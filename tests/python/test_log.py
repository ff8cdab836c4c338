"""Without a syslog daemon, the log of a program that imports the package late stays out of its files."""

import os

import pytest
from harness.basics import read, require
from harness.python_package import run_python

DAEMON = """
import os

os.close(2)
data = open("data", "a", buffering=1)
assert data.fileno() == 2
os.set_inheritable(2, {is_inheritable})

import libsam_rs

with libsam_rs.register(None) as instance:
    data.write(f"record {{instance.id}}\\n")
    if instance.id == 1:
        os._exit(1)
"""


@pytest.mark.parametrize(("target", "is_inheritable", "gets_log"), [
    ("auto", False, False),
    # As after dup2(2), or a redirection by the shell.
    ("auto", True, True),
    ("stderr", False, True),
])
def test_file_that_the_program_has_opened_as_descriptor_2_gets_the_log_only_on_request(target, is_inheritable, gets_log):
    require(not os.path.exists("/dev/log"), "a syslog daemon gets the log of this machine")

    run_python(DAEMON.format(is_inheritable=is_inheritable), {"SAM_LOG": target}, prelude="").ends(0)

    if gets_log:
        assert "exited 1" in read("data")
    else:
        assert read("data") == "record 1\nrecord 2\n"
