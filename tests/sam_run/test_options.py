"""Options and variables: the forms that they accept, warnings about those that have no effect, and --help."""

import os
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from harness.basics import capture, sh
from harness.paths import SAM_RUN
from harness.run import Run


@pytest.mark.parametrize("interval", ["90 s", "90sec", "1min 30s", "1.5 minutes"])
def test_time_has_the_forms_of_systemd(interval):
    Run(f"--watchdog --interval '{interval}'").shown(interval_ms=90_000)


@pytest.mark.parametrize(("delay", "logged"), [("1..5s", "1000..5000 ms"), ("100..5s", "100..5000 ms")])
def test_unit_applies_to_both_ends_of_a_range_if_that_is_valid(delay, logged):
    Run(f"--restart-delay {delay}").logged(f"restart delay {logged}")
    Run(env={"SAM_RESTART_DELAY": delay}).logged(f"restart delay {logged}")


@pytest.mark.parametrize(("options", "message"), [
    ("--watchdog -i 10", "the unit is missing"),
    ("--stop-timeout 1m30", "the unit is missing"),
    ("--restart false", "a similar value exists: 'never'"),
    ("--pid-file=", "expected the path of a file"),
])
def test_error_for_an_invalid_value_says_what_to_write(options, message):
    result = capture(SAM_RUN, *options.split(), "--", "true")
    assert result.returncode == 125 and message in result.stderr


def test_limit_per_hour_without_a_delay():
    run = Run("--restart-limit 5/hour", ["false"], {"SAM_RESTART_DELAY": "0s"})
    run.ends(1, "restarted as instance 6", "restart limit reached")
    assert "instance 7" not in run.log()


@pytest.mark.parametrize("value", ['"Web"', "Web\r", "Web ", "'Web'\r"])
def test_name_loses_quotes_and_whitespace(value):
    Run(env={"SAM_NAME": value}).shown(program="Web")


def test_carriage_return_is_not_part_of_a_socket_path():
    Run(f"--listen '{os.getcwd()}/web.sock\r'", sh("test -S web.sock; echo $?; exec sleep 1000")).says("0")


def test_carriage_return_is_not_part_of_a_check():
    Run("--check 'true\r'").shown(state="running")


@pytest.mark.parametrize("end", ["\r", " \r", "\r\n"])
@pytest.mark.parametrize("option", ["--restart=never", "--notify-access=all", "--socket-mode=0660"])
def test_keyword_or_mode_may_end_in_whitespace(option, end):
    assert capture(SAM_RUN, option + end, "--version").returncode == 0


def test_carriage_return_is_removed_from_a_switch_but_not_from_an_argument_of_the_program():
    Run("--restart=never '--watchdog\r'", ["printf", "%s|\n", "\r", "a\r"]).says("\r|", "a\r|")


@pytest.mark.parametrize(("word", "shown"), [
    ("--restart=ne\rver", r"'ne\rver'"),
    ("--notify-access=all\u200b", r"'all\u{200b}'"),
    ("--socket-mode=06\n60", r"'06\n60'"),
    ("--stop-timeout=5s\x1b[2J", r"'5s\u{1b}[2J'"),
    ("--ready\u00a0", r"'--ready\u{a0}'"),
    ("--ready=\t", r"'\t'"),
    ("--listen=/dev/null/a\rb", r"/dev/null/a\rb"),
])
def test_error_shows_an_invisible_character(word, shown):
    result = capture(SAM_RUN, word, "--", "true")
    assert result.returncode == 125 and shown in result.stderr


@pytest.mark.parametrize(("url", "message"), [
    ("http://$HOST:8080/", "does not expand variables"),
    ("http://localhost;8080/", "neither a host name nor an IP address"),
    ("127.0.0.1.8080", "neither a host name nor an IP address"),
])
def test_url_whose_host_cannot_exist_is_refused(url, message):
    # With --version, no name would be looked up even if the URL were accepted.
    result = capture(SAM_RUN, "--check-http", url, "--version")
    assert result.returncode == 125 and message in result.stderr


@pytest.mark.parametrize(("options", "variables", "warning"), [
    ("", {"SAM_KILL_GROUP": "0"}, "SAM_KILL_GROUP is ignored"),
    ("", {"SAM_INTERVAL": "5s"}, "SAM_INTERVAL is ignored: use the option --interval"),
    ("--restart-delay 5", {}, "--restart-delay 5 means 5ms"),
    ("", {"SAM_RESTART_DELAY": "1\r..\f5"}, r"SAM_RESTART_DELAY 1\r..\u{c}5 means 1ms..5ms"),
    ("--no-restart-on 139", {}, "--no-restart-on 139 matches only the exit code"),
])
def test_ignored_or_misread_setting_gets_a_warning_and_the_program_still_runs(options, variables, warning):
    run = Run(f"--restart on-failure {options}", ["echo", "ran"], {"SAM_LOG": "off", **variables})
    run.says("ran")
    run.ends(0, f"sam-run: warning: {warning}")


@pytest.mark.parametrize(("variable", "warning"), [
    ("SAM_CORE_GRACE", "60 means 60ms"),
    ("SAM_HANG_GRACE", "60 means 60ms"),
    ("SAM_START_TIMEOUT", "is ignored"),
])
def test_time_without_a_unit_gets_only_one_warning(variable, warning):
    run = Run("--restart never --watchdog --hang-signal ABRT", ["true"], {variable: "60"})

    run.ends(0, f"sam-run: warning: {variable} {warning}")
    assert run.log().count(variable) == 1


@pytest.mark.parametrize("before", [[], ["env", "A=b", "nice", "-n", "1"]], ids=["first", "nested"])
@pytest.mark.parametrize(("wrapper", "name"), [("sudo", "server"), ("sudo-rs", "sudo-rs"), ("runuser", "server")])
def test_wrapper_that_mishandles_signals_gets_a_warning_and_still_runs(before, wrapper, name):
    Path(wrapper).write_text("#!/bin/sh\nexec sleep 1000\n")
    Path(wrapper).chmod(0o755)

    run = Run("", [*before, f"./{wrapper}", "-u", "nobody", "--", "server"])

    run.shown(program=name, state="running")
    assert re.match(f"sam-run: warning: {wrapper} .* setpriv\n", run.log())


def test_argument_with_the_name_of_such_a_wrapper_gets_no_warning():
    result = capture(SAM_RUN, "--restart=never", "--", "env", "echo", "sudo")
    assert result.stdout == "sudo\n" and "warning" not in result.stderr


def test_warning_that_cannot_be_written_changes_nothing_for_the_program():
    def ignored_signals(stderr, *options):
        words = [SAM_RUN, "--restart=on-failure", *options, "grep", "SigIgn", "/proc/self/status"]
        return subprocess.check_output(words, stderr=stderr, env={**os.environ, "SAM_LOG": "off"})

    expected = ignored_signals(subprocess.DEVNULL)
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as broken_pipe, open("/dev/full", "wb") as full:
        assert ignored_signals(broken_pipe, "--restart-delay=5") == expected
        assert ignored_signals(full, "--restart-delay=5") == expected


@pytest.mark.parametrize("option", ["-h", "--help"])
def test_help_ends_with_valid_examples_and_the_exit_status(option):
    text = capture(SAM_RUN, option).stdout

    headings = re.findall(r"^(\w.*):$", text, re.MULTILINE)
    assert "Detecting hangs" in headings and headings[-2:] == ["Examples", "Exit status"]

    examples = re.findall(r"^ +sam-run (--.*) -- \S+$", text, re.MULTILINE)
    assert len(examples) == 2
    for options in examples:
        assert capture(SAM_RUN, *shlex.split(options), "--version").returncode == 0
