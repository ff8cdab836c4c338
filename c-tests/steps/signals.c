/* Commands that handle and send signals. */
#include "steps.h"

volatile sig_atomic_t caught = 1, value, calls;
static const char *reactions[NSIG];

static void react(int number, siginfo_t *info, void *context)
{
	int saved = errno, was_quiet = is_quiet;

	(void)context;
	is_quiet = 0;
	calls++;
	caught = number;
	value = info->si_value.sival_int;
	execute(reactions[number], CS_OK);
	is_quiet = was_quiet;
	errno = saved;
}

COMMAND(on, "<signal> <statement>")
{
	int number = signal_number(&at);

	EXPECT(number > 0 && number < NSIG);
	reactions[number] = at;
	EXPECT(sigaction(number, &(struct sigaction){.sa_sigaction = react, .sa_flags = SA_SIGINFO}, NULL) == 0);
}

/* Blocks these signals and no others. */
COMMAND(block, "[<signal>]...")
{
	sigset_t mask;

	sigemptyset(&mask);
	while (!is_end(at)) {
		EXPECT(sigaddset(&mask, signal_number(&at)) == 0);
	}
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
}

COMMAND(kill, "<process> <signal> [<value>]")
{
	pid_t target = process(&at);
	int signal = signal_number(&at);
	union sigval with = {.sival_int = (int)number(&at)};

	if (target <= 0 || (with.sival_int == 0 ? kill(target, signal) : sigqueue(target, signal, with)) != 0) {
		observe("no process to signal");
	}
}

/* The supervisor does not echo a handled signal that comes from the instance, so a child sends it. */
COMMAND(send, "<signal>")
{
	int signal = signal_number(&at);
	pid_t sender = vfork(); /* runs no fork handlers */

	NEED(sender >= 0, "fork");
	if (sender == 0) {
		_exit(kill(shared->supervisor, signal) != 0);
	}
	while (waitpid(sender, NULL, 0) < 0 && errno == EINTR) {
	}
}

BRIEF(note, "", do_on("TERM say warned"))
BRIEF(leave, "", do_on("TERM exit 0"))
BRIEF(ignore, "<signal>", EXPECT(signal(signal_number(&at), SIG_IGN) != SIG_ERR))
BRIEF(reset, "<signal>", EXPECT(signal(signal_number(&at), SIG_DFL) != SIG_ERR))
BRIEF(raise, "<signal>", EXPECT(raise(signal_number(&at)) == 0))
