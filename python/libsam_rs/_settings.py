"""Checks the arguments of `register`, and passes them to the library as SAM_* variables."""

from __future__ import annotations

import contextlib
import math
import os
import signal
from collections.abc import Iterator, Mapping
from datetime import timedelta
from typing import Callable, TypeVar

from ._library import Error, libc

T = TypeVar("T")

DAY_MS = 24 * 60 * 60 * 1000
MAX_INTERVAL_MS = 2**31 - 1


def milliseconds(name: str, time: object, least_ms: int = 1, most_ms: int = DAY_MS) -> int:
    """Returns a number of seconds or a timedelta in milliseconds, rounded up."""
    seconds = time.total_seconds() if isinstance(time, timedelta) else time
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {type(time).__name__}")

    if 0 <= seconds <= most_ms / 1000:
        # The first rounding removes the error of binary fractions: 4.03 * 1000 is more than 4030.
        time_ms = math.ceil(round(seconds * 1000, 6))
        if time_ms >= least_ms:
            return time_ms
    raise ValueError(f"{name} must be from {least_ms / 1000:g} to {most_ms // 1000} seconds, not {seconds!r}")


def integer(name: str, value: object, least: int, most: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{name} must be from {least} to {most}, not {value}")
    return int(value)


def boolean(name: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be True or False, not {value!r}")
    return value


def choice(name: str, value: object, choices: Mapping[str, T]) -> T:
    if not isinstance(value, str) or value not in choices:
        raise ValueError(f"{name} must be one of {', '.join(map(repr, choices))}, not {value!r}")
    return choices[value]


def pair(name: str, value: object, form: str) -> tuple[object, object]:
    if not isinstance(value, (tuple, list)) or len(value) != 2:
        raise TypeError(f"{name} must be a pair {form}, not {value!r}")
    return value[0], value[1]


def signal_number(name: str, value: object) -> int:
    return integer(name, value, 1, signal.SIGRTMAX)


def format_text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    if "\0" in value:
        raise ValueError(f"{name} must not contain a null character")
    return value


def format_switch(name: str, value: object) -> str:
    return "1" if boolean(name, value) else "0"


def format_time(name: str, value: object) -> str:
    return f"{milliseconds(name, value)}ms"


def format_time_or_zero(name: str, value: object) -> str:
    return f"{milliseconds(name, value, least_ms=0)}ms"


def format_signal(name: str, value: object) -> str:
    return str(signal_number(name, value))


def format_log(name: str, value: object) -> str:
    return choice(name, value, {target: target for target in ["auto", "syslog", "journal", "stderr", "off"]})


def format_notify(name: str, value: object) -> str:
    return choice(name, value, {"nothing": "0", "state": "1", "readiness": "ready"})


def format_priority(name: str, value: object) -> str:
    if isinstance(value, str):
        return choice(name, value, {"auto": "auto", "off": "off"})
    return str(integer(name, value, 1, 99))


def format_restart_limit(name: str, value: object) -> str:
    restarts, window = pair(name, value, "(restarts, window)")
    restarts = integer(f"the restarts of {name}", restarts, 1, 100_000)
    window_ms = milliseconds(f"the window of {name}", window, least_ms=1000, most_ms=365 * DAY_MS)
    if window_ms % 1000 != 0:
        raise ValueError(f"the window of {name} must be a whole number of seconds, not {window_ms / 1000}")
    return f"{restarts}/{window_ms}ms"


def format_restart_delay(name: str, value: object) -> str:
    first_ms, longest_ms = (milliseconds(name, time, least_ms=0) for time in pair(name, value, "(first, longest)"))
    if first_ms == longest_ms == 0:
        return "0"
    if not 0 < first_ms <= longest_ms:
        raise ValueError(f"{name} must be two positive times with the shorter one first, or (0, 0), not {value!r}")
    return f"{first_ms}ms..{longest_ms}ms"


# The keyword arguments that set the default of a variable, which has the same name in upper case after SAM_.
FORMATS: dict[str, Callable[[str, object], str]] = {
    "name": format_text,
    "log": format_log,
    "log_time": format_switch,
    "restart_limit": format_restart_limit,
    "restart_delay": format_restart_delay,
    "restart_reset": format_time,
    "restart_early": format_switch,
    "standby": format_switch,
    "kill_group": format_switch,
    "worker_wait": format_time_or_zero,
    "shutdown_time": format_time_or_zero,
    "start_timeout": format_time,
    "hang_signal": format_signal,
    "hang_grace": format_time,
    "core_grace": format_time,
    "debug_hold": format_switch,
    "forward_signals": format_switch,
    "notify": format_notify,
    "priority": format_priority,
}


def as_variables(**arguments: object) -> dict[str, str]:
    """Returns the variables for those arguments that are not None."""
    return {
        f"SAM_{name.upper()}": FORMATS[name](name, value) for name, value in arguments.items() if value is not None
    }


def getenv(variable: str) -> str | None:
    """Returns a variable as the library sees it. A privileged program sees none, see secure_getenv(3)."""
    value = libc.secure_getenv(variable.encode())
    return None if value is None else os.fsdecode(value)


@contextlib.contextmanager
def default_variables(defaults: dict[str, str]) -> Iterator[None]:
    """Sets the variables that the environment lacks, and removes them again so that no child inherits them."""
    missing = [variable for variable in defaults if getenv(variable) is None]
    try:
        for variable in missing:
            os.putenv(variable, defaults[variable])
            if getenv(variable) is None:
                argument = variable.removeprefix("SAM_").lower()
                raise Error(f"cannot set {argument}, because the interpreter is set-user-ID or has file capabilities")
        yield
    finally:
        for variable in missing:
            os.unsetenv(variable)


def describe_environment() -> str:
    """Returns the SAM_* variables that the user has set, for an error message."""
    return ", ".join(f"{name}={value!r}" for name, value in sorted(os.environ.items()) if name.startswith("SAM_"))


def normalized(value: str) -> str:
    return value.strip().strip("\"'").strip().upper()


def is_on(variable: str) -> bool:
    """Returns True if a switch is set and on. The library must have accepted the value."""
    return normalized(getenv(variable) or "") in ("1", "YES", "TRUE", "ON")


def signal_in(variable: str, default: int) -> int:
    """Returns the signal that a variable names, or 0 for none. The library must have accepted the value."""
    value = getenv(variable)
    if value is None:
        return default

    text = normalized(value)
    if text == "NONE":
        return 0
    if text.isdigit():
        return int(text)

    name = "SIG" + text.removeprefix("SIG")
    if name.startswith("SIGRT"):
        base, offset = name[: len("SIGRTMIN")], name[len("SIGRTMIN") :]
        return signal.Signals[base] + int(offset or 0)
    # Python lacks the names of a few signals, such as SIGSTKFLT before version 3.11.
    return int(getattr(signal, name, 0))
