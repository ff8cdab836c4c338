"""A Python program that calls the C library through ctypes, as programs for corosync's libsam do."""

from harness.basics import capture
from harness.paths import HERE, PREFIX, PYTHON

PRELUDE = """
import os, random, supervised
os.register_at_fork(after_in_child=lambda: print("child"), after_in_parent=lambda: print("parent"))
"""
ENVIRONMENT = {"LD_LIBRARY_PATH": f"{PREFIX}/lib", "PYTHONPATH": str(HERE)}


def run(script):
    return capture(PYTHON, "-B", "-u", "-c", PRELUDE + script, env=ENVIRONMENT, start_new_session=True)


def test_program_that_crashes_is_restarted_with_its_data():
    result = capture(PYTHON, str(HERE / "supervised.py"), env=ENVIRONMENT, start_new_session=True)

    assert (result.returncode, result.stdout) == (0, "instance 2 has one two three\n"), result.stderr


def test_each_instance_runs_the_hooks_and_has_its_own_random_numbers():
    result = run("""
supervised.sam.sam_initialize(0, supervised.RESTART)
instance = supervised.register()
print(random.getrandbits(64))
if instance == 1:
    supervised.sam.sam_start()
""")
    first_hook, first_number, second_hook, second_number = result.stdout.split()

    assert (first_hook, second_hook) == ("child", "child")
    assert first_number != second_number


def test_failed_registration_leaves_the_interpreter_as_a_parent():
    result = run("supervised.register()")

    assert result.stdout == "parent\n"
    assert "libsam: error 9" in result.stderr
