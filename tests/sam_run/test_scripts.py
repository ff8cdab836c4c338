"""Scripts that follow docs/sam-run.md pass on the status of their server, and finish their final work."""

import re
import shutil
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from harness import guide
from harness.basics import read, require, sh, wait_for
from harness.processes import children, send
from harness.run import IDLE, Run

SERVER = f"trap 'sleep 0.3; echo saved; exit 5' TERM; {IDLE}"


def printed_trap(action: str) -> str:
    """Returns the first code in the guide that sets a trap whose action begins with `action`."""
    return re.search(rf"`(trap '{re.escape(action)}[^`]*)`", guide.TEXT)[1]


@pytest.fixture(params=["dash", "bash", "bash as sh"])
def shell(request: pytest.FixtureRequest) -> str:
    program, *_ = words = request.param.split()
    require(shutil.which(program), f"{program} is not installed")
    Path(words[-1]).symlink_to(shutil.which(program))
    return f"./{words[-1]}"


@pytest.fixture(params=["set +e", "set -e"])
def wrapper(request: pytest.FixtureRequest, shell: str) -> Run:
    """Returns a script that has started SERVER, and is ready to pass SIGTERM on to it."""
    save = "save() { sleep 1 && echo uploaded; }"
    script = f'{request.param}; {save}; "$@" & pid=$!; {printed_trap("kill $pid")}'
    run = Run("--restart never", [shell, "-c", script, "sh", *sh(SERVER)])
    run.says("ready")

    status = f"/proc/{run.program()}/status"
    wait_for("the trap", lambda: int(re.search(r"SigCgt:\s*(\w+)", read(status))[1], 16) & 1 << (SIGTERM - 1))
    return run


def test_wrapper_waits_for_its_server_and_does_its_final_work_at_a_stop(wrapper: Run) -> None:
    assert wrapper.stop() == 5
    wrapper.says("saved", "uploaded")
    assert "left behind" not in wrapper.log()


@pytest.mark.parametrize(("sign", "code"), [(SIGTERM, 5), (SIGKILL, 128 + SIGKILL)])
def test_wrapper_exits_with_the_status_of_a_server_that_exits_first(wrapper: Run, sign: int, code: int) -> None:
    send(sign, children(wrapper.program()))
    wrapper.ends(code)


def test_filter_that_ignores_sigterm_finishes_its_work_with_its_input_open() -> None:
    log_filter = printed_trap("'") + "; cat; sleep 4 && echo uploaded"
    run = Run("", sh(f'"$@" | ({log_filter}); echo over', *sh(SERVER)))
    run.says("ready")

    run.stop()

    run.says("saved", "uploaded")
