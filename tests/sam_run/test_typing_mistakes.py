"""A call that fails because of a typing mistake says how to write it, and a call that works says nothing."""

import re
import shlex

import pytest
from harness.basics import capture
from harness.paths import SAM_RESTART, SAM_RUN, SAM_STATUS, SAM_STOP
from harness.run import Run

EN_DASH = "\N{EN DASH}"
EM_DASH = "\N{EM DASH}"


@pytest.mark.parametrize(("options", "code", "message"), [
    ("--stop-signal -QUIT", 125, "write --stop-signal QUIT"),
    ("--warn-signal -term", 125, "write --warn-signal term"),
    ("--hang-signal=-6", 125, "write --hang-signal 6"),
    ("--end-signal -hup", 125, "write --end-signal hup"),
    ("--stop-timeout 0", 125, "cannot be zero"),
    ("--listen web=tcp://::1:8080", 125, "[::1]:8080"),
    ("--check-http http://::1:8080/", 125, "[::1]:8080"),
    ("--check-http unix:/run/app.sock", 125, "--check 'curl -fsS --unix-socket"),
    ("--watchdog -i “5s”", 125, 'write "5s"'),
    ("--check-every 1s --check “test -e x”", 125, 'write "test -e x"'),
    ("--check “redis-cli ping”", 127, 'write "redis-cli ping"'),
    (f"--watchdog {EN_DASH}interval 5s", 127, "write --interval"),
    (f"-i 5s {EM_DASH}watchdog", 125, "write --watchdog"),
    ("''", 127, "an empty word is taken for the program"),
    ("' ' --watchdog", 127, "a blank word is taken for the program"),
])
def test_sam_run_names_the_mistake(options, code, message):
    run = Run(options, ["true"])

    run.ends(code, message)
    assert "similar argument" not in run.log() and "without quotes" not in run.log()


@pytest.mark.parametrize(("tool", "arguments", "code", "message"), [
    (SAM_STATUS, f"{EN_DASH}json", 3, "write --json"),
    (SAM_STATUS, "--pid “web”", 3, 'write "web"'),
    (SAM_STATUS, "--wait 0", 2, "cannot be zero"),
    (SAM_STATUS, "''", 3, "an empty word"),
    (SAM_RESTART, f"{EN_DASH}wait 5s web", 2, "write --wait"),
    (SAM_RESTART, "“my app”", 2, 'write "my app"'),
    (SAM_RESTART, "' ' web", 2, "a blank word"),
    (SAM_STOP, f"{EN_DASH}wait 5s web", 2, "write --wait"),
    (SAM_STOP, "“my app”", 2, 'write "my app"'),
])
def test_other_tools_name_the_mistake(tool, arguments, code, message):
    result = capture(tool, *shlex.split(arguments))

    assert result.returncode == code and message in result.stderr


@pytest.mark.parametrize(("tool", "arguments", "suggested"), [
    (SAM_STATUS, "--format json", ["--json"]),
    (SAM_STATUS, "--format=JSON web", ["--json"]),
    (SAM_STATUS, "--format '{{json .}}'", ["--json"]),
    (SAM_STATUS, "web -o json", ["--json"]),
    (SAM_STATUS, "-ojson", ["--json"]),
    (SAM_STATUS, "--output json-pretty", ["--json"]),
    (SAM_STATUS, "--print json", ["--json"]),
    (SAM_STATUS, "-J", ["--json"]),
    (SAM_STATUS, "-j", ["--json"]),
    (SAM_STATUS, "--wid", ["--wide"]),
    (SAM_STATUS, "--wid json", ["--wide"]),
    (SAM_STATUS, "-u json", ["--user"]),
    (SAM_STATUS, "-w", ["--wide", "--watch", "--wait"]),
    (SAM_STATUS, "-openmetrics", ["--openmetrics"]),
    (SAM_STATUS, "-o yaml", []),
    (SAM_STATUS, "--format=yaml json-api", []),
    (SAM_STATUS, "--all json-api", []),
    (SAM_STATUS, "--unit=json-api", []),
    (SAM_STATUS, "--wait -5s", []),
    (SAM_RESTART, "--force web", []),
    (SAM_RESTART, "--format json web", []),
    (SAM_RESTART, "web other", []),
    (SAM_RESTART, "--nowait web", ["--no-wait"]),
    (SAM_STOP, "--force web", []),
    (SAM_STOP, "-w 5s web", ["--wait"]),
])
def test_unknown_option_points_to_the_one_that_is_meant_or_only_to_the_help(tool, arguments, suggested):
    result = capture(tool, *shlex.split(arguments))

    tips = "".join(re.findall(r"tip: .*", result.stderr))
    assert re.findall(r"'(.*?)'", tips) == suggested, result.stderr
    assert result.returncode == 2 and "try '--help'" in result.stderr


@pytest.mark.parametrize("tool", [SAM_STATUS, SAM_RESTART, SAM_STOP])
def test_name_that_begins_with_a_dash_is_still_accepted_after_two_dashes(tool):
    result = capture(tool, "--", "--format")

    assert result.returncode == 3 and "--json" not in result.stderr


def test_metrics_of_a_missing_program_succeed_without_a_tip():
    result = capture(SAM_STATUS, "--metrics", "“web”")

    assert result.returncode == 0 and "tip" not in result.stderr


def test_name_check_and_arguments_may_have_any_character():
    name = f"“web{EN_DASH}1”"
    arguments = ["", " ", f"{EN_DASH}a", "“b", "c”", "-QUIT"]
    script = 'printf "%s|" "$@"; echo; exec sleep 1000'

    run = Run(f"--name {name} --check 'echo “x” {EN_DASH}y'", ["sh", "-c", script, "sh", *arguments])

    run.says("|".join([*arguments, ""]))
    run.shown(program=name, state="running")
    assert "tip" not in run.log().lower()
    assert capture(SAM_STATUS, name).stderr == ""


@pytest.mark.parametrize(("tool", "arguments"), [
    (SAM_RUN, "--stop-timeout 0 true"),
    (SAM_STATUS, "--wait 0"),
    (SAM_RESTART, "--wait 0 web"),
    (SAM_RESTART, "--wait=0s web"),
    (SAM_STOP, "--wait 0 web"),
])
def test_time_of_zero_is_not_answered_with_no_limit(tool, arguments):
    error = capture(tool, *arguments.split()).stderr

    assert "cannot be zero" in error and "leave" not in error
    assert ("--no-wait" in error) == (tool == SAM_RESTART)


@pytest.mark.parametrize(("options", "code", "meant"), [
    ("-interval 10s", 125, "--interval"),
    ("--watchdog -interval=10s", 125, "--interval"),
    ("-name no-such-program", 127, "--name"),
    ("--check true -notify-access main-only", 127, "--notify-access"),
    ("-n web '-ready\r'", 125, "--ready"),
    ("-version", 125, "--version"),
])
def test_long_option_with_one_dash_gets_a_tip(options, code, meant):
    run = Run(options, ["true"])

    run.ends(code, f"write {meant}\n")
    assert "similar argument" not in run.log()


@pytest.mark.parametrize(("arguments", "code"), [
    ("--restart never -name=web true", 0),
    ("-nweb no-such-program -name x", 127),
    ("-- -name", 127),
    ("--chek -name x", 125),
])
def test_one_dash_gets_no_tip_where_it_is_not_the_cause(arguments, code):
    result = capture(SAM_RUN, *arguments.split())

    assert result.returncode == code and "two dashes" not in result.stderr


def test_open_quotes_do_not_take_quadratic_time():
    # CPU time does not depend on the load of the host.
    result = capture("prlimit", "--cpu=3", SAM_RUN, *["--name=“a"] * 80_000)

    assert result.returncode == 125
