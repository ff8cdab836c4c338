/* A daemon as a service manager runs it: sends heartbeats, stops on SIGTERM with the exit status of its argument, and is
 * warned by SIGUSR1. SIGUSR2 makes it hang. `service CODE at-once`: exits with CODE as soon as it has started. */
#include "observe.h"

static volatile sig_atomic_t terms, hangs;

static void note(int number)
{
	observe("got SIG%s", signal_name(number));
	if (number == SIGTERM) {
		terms++;
	} else if (number == SIGUSR2) {
		hangs = 1;
	}
}

int main(int argc, char **argv)
{
	int code = argc > 1 ? atoi(argv[1]) : 0;
	unsigned int instance;

	on_signal(SIGTERM, note);
	on_signal(SIGABRT, note);
	on_signal(SIGUSR2, note);
	MUST(sam_initialize(1000, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_warn_signal_set(SIGUSR1));
	MUST(sam_register(&instance));
	MUST(sam_start());
	observe("instance %u runs", instance);
	if (argc > 2) {
		return code;
	}
	while (terms == 0) {
		if (!hangs) {
			MUST(sam_hc_send());
		}
		sleep_ms(50);
	}
	sleep_ms(300); /* time for a second SIGTERM */
	observe("SIGTERMs: %d", (int)terms);
	MUST(sam_stop());
	return code;
}
