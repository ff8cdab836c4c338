/* start_during_search heartbeats|callback after-stop|beside-helper
 *
 * A daemon initialises for longer than an interval, and calls sam_start in the middle of the supervisor's search for it. It
 * then stays healthy for a while, and crashes. A sam_stop or a second orphan keeps it from being adopted before that call. */
#include "observe.h"

enum { INTERVAL_MS = 2000, POLL_MS = 10 };

static volatile struct {
	pid_t ready_daemon;
	int is_being_inspected, has_started;
} *shared;

/* Replaces the C library's function, which the supervisor calls for each orphan after it has read the control page. */
int waitid(idtype_t type, id_t id, siginfo_t *info, int options)
{
	if (type == P_PID && (pid_t)id == shared->ready_daemon) {
		shared->is_being_inspected = 1;
		while (!shared->has_started) {
			sleep_ms(POLL_MS);
		}
	}
	return (int)syscall(SYS_waitid, type, id, info, options, NULL);
}

static int healthy(void)
{
	return 0;
}

static void start_during_search(pid_t supervisor)
{
	shared->ready_daemon = getpid();
	/* Corosync's libsam does not search, and does not become the parent. */
	while (getppid() == supervisor && !shared->is_being_inspected) {
		sleep_ms(POLL_MS);
	}
	MUST(sam_start());
	shared->has_started = 1;
}

int main(int argc, char **argv)
{
	pid_t supervisor = getpid();
	unsigned int instance;
	int uses_callback;

	EXPECT(argc == 3);
	uses_callback = strcmp(argv[1], "callback") == 0;
	shared = new_memory(sizeof(*shared), MAP_SHARED);

	MUST(sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(&instance));
	observe("instance %u", instance);
	if (instance > 1) {
		return 0;
	}

	if (strcmp(argv[2], "after-stop") == 0) {
		MUST(sam_start());
		MUST(sam_stop());
	} else if (fork() == 0) {
		while (!shared->has_started) {
			sleep_ms(POLL_MS);
		}
		_exit(0);
	}
	EXPECT(daemon(1, 1) == 0);
	if (uses_callback) {
		MUST(sam_hc_callback_register(healthy));
	}
	sleep_ms(INTERVAL_MS * 5 / 4);
	start_during_search(supervisor);

	for (long long end = now_ms() + INTERVAL_MS * 3 / 2; now_ms() < end; sleep_ms(POLL_MS)) {
		if (!uses_callback) {
			MUST(sam_hc_send());
		}
	}
	observe("alive");
	return raise(SIGKILL);
}
