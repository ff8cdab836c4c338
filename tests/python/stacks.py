"""Support for tests that expect the stacks of a program in which some thread is still running."""

# faulthandler reads the stacks without the GIL, and can crash on one that changes. During a suspension, the library's own
# thread runs Python code to report an overdue deadline, at about the time of the warning. A program that runs this code
# before `register` takes the warning only while it holds the GIL, so that all other threads stand still.
TAKE_WARNING_WITH_GIL = """
def take_warning_with_gil():
    signal.sigwait([signal.SIGUSR1])
    signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
    # This call delivers the pending signal, and does not release the GIL.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGUSR1])

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
os.register_at_fork(after_in_child=lambda: threading.Thread(target=take_warning_with_gil, daemon=True).start())
"""
