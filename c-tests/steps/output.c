/* Commands that print. */
#include "steps.h"

void report(const char *what, int result)
{
	if (is_interactive) {
		observe("%lld %d %.*s %d", now_ms(), (int)getpid(), (int)length_of(what), what, result);
	} else {
		observe("%.*s", (int)length_of(what), what);
	}
}

BRIEF(say, "<text>", report(at, caught))
BRIEF(who, "", do_say(getpid() == shared->supervisor ? "in the supervisor" : "in the instance"))
BRIEF(pid, "", observe("# pid of %u %ld", instance, (long)getpid()))
BRIEF(value, "", observe("value %d", (int)value))

/* Prints the blocked signals and the changed dispositions. */
COMMAND(signals, "")
{
	char list[512] = "";
	struct sigaction action;
	sigset_t blocked;

	pthread_sigmask(SIG_SETMASK, NULL, &blocked);
	for (int i = 1; i < 32; i++) {
		sigaction(i, NULL, &action);
		if (sigismember(&blocked, i) || action.sa_handler != SIG_DFL) {
			sprintf(list + strlen(list), " %s %s", signal_name(i),
				sigismember(&blocked, i)       ? "blocked"
				: action.sa_handler == SIG_IGN ? "ignored"
							       : "handled");
		}
	}
	observe("%s", list + 1);
}
