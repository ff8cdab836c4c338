"""sam-status and programs under sam-run: names, states, upgrades and metrics."""

import os
import re
import shutil

import pytest
from harness.basics import capture, sh
from harness.paths import SAM_RUN, SAM_STATUS
from harness.run import SLEEP, Run


def unique_name():
    return f"status-{os.getpid()}"


def supervisor_of(name):
    return capture(SAM_STATUS, "--supervisor", name).stdout.strip()


def test_value_of_an_option_of_a_wrapper_is_not_the_name():
    Run("", ["env", "-iu", "HOME", shutil.which("sleep"), "1000"]).shown(program="sleep")


def test_script_may_pass_the_quoted_value_of_sam_name():
    value = f'"{unique_name()}"'
    run = Run(env={"SAM_NAME": value})
    run.shown(program=unique_name())
    assert supervisor_of(value) == str(run.pid)


def test_carriage_return_after_any_word_is_ignored():
    run = Run()
    run.shown(state="running")
    for words in [["--user", str(os.getuid()), "--supervisor"], ["--json"], ["--wait", "5s"]]:
        result = capture(SAM_STATUS, *(f"{word}\r" for word in [*words, run.pid]))
        assert result.returncode == 0, result.stderr

    watcher = Run(None, [SAM_STATUS, "--json", "--watch", "1\r", str(run.pid)])
    assert f'"supervisor":{run.pid},' in watcher.line()


@pytest.mark.parametrize("word", ["--user=ro\u200bot", "--wait=5\u200bs", "--watch=5\u200b", "--\u200bx", "x\u200b"])
def test_error_shows_an_invisible_character(word):
    message = capture(SAM_STATUS, word).stderr
    assert r"\u{200b}" in message and "\u200b" not in message


def test_errors_keep_the_combining_marks_of_a_name():
    name = f"सेवा-{os.getpid()}"
    for _ in range(2):
        Run(f"--name {name}").shown(state="running")

    assert f'2 programs are named "{name}"' in capture(SAM_STATUS, "--pid", name).stderr
    mistyped = capture(SAM_STATUS, f"{name}x").stderr
    assert f'no supervised program "{name}x"' in mistyped and f'Did you mean "{name}"?' in mistyped


@pytest.mark.parametrize("file_name", ["sam-run", "init"])
def test_program_is_old_once_sam_run_has_been_replaced(file_name):
    installed = shutil.copy(SAM_RUN, os.path.abspath(file_name))
    run = Run(sam_run=[installed])
    run.shown(state="running", library_is_old=False)

    os.replace(shutil.copy(SAM_RUN, "new"), installed)
    run.shown(state="running", library_is_old=True)


def test_program_that_exits_0_after_each_job_is_not_failing():
    run = Run("--restart-delay 0", sh("echo >>jobs; [ $(wc -l <jobs) -le 3 ] || exec sleep 1000; sleep 1.1"))
    assert run.shown(state="running", recent_restarts=3, failing=False) == 0


def test_watch_takes_a_time_with_a_unit():
    run = Run()
    run.shown()
    watcher = Run(None, [SAM_STATUS, "--json", "--watch", "100ms", str(run.pid)])
    for _ in range(3):
        assert f'"supervisor":{run.pid},' in watcher.line()


def metrics(option, *runs):
    for run in runs:
        run.shown(state="running")
    result = capture(SAM_STATUS, option, *(str(run.pid) for run in runs))
    assert result.returncode == 0
    return result.stdout


def labels_of(metric, text):
    return re.findall(rf"^{metric}{{(.*)}} ", text, re.MULTILINE)


def test_restart_counter_has_the_supervisor_label_only_where_programs_collide():
    alone, twins = Run("--name alone"), [Run("--name twin"), Run("--name twin")]
    text = metrics("--metrics", alone, *twins)

    alone_labels, twin_labels = labels_of("sam_needs_attention", text)
    expected = {alone_labels, *(f'{twin_labels},supervisor="{twin.pid}"' for twin in twins)}
    assert set(labels_of("sam_restarts_total", text)) == expected


@pytest.mark.parametrize(("option", "family", "has_eof"), [
    ("--metrics", "sam_restarts_total", False),
    ("--openmetrics", "sam_restarts", True),
])
def test_each_metrics_format_declares_the_counter_in_its_own_way(option, family, has_eof):
    text = metrics(option, Run())
    assert f"\n# TYPE {family} counter\nsam_restarts_total{{" in text
    assert text.endswith("\n# EOF\n") == has_eof


def test_wrapper_name_finds_the_program_unless_another_one_has_that_name():
    # No other test may use this wrapper, because a lookup by name sees the programs of all tests.
    wrapper = ["stdbuf", "-oL"]
    named = Run(f"--name {unique_name()}", [*wrapper, *SLEEP])
    wrapped = Run("", [*wrapper, *SLEEP])
    named.shown()
    wrapped.shown(program="sleep")
    assert supervisor_of(wrapper[0]) == str(wrapped.pid)

    real = Run(f"--name {wrapper[0]}")
    real.shown()
    assert supervisor_of(wrapper[0]) == str(real.pid)
