/* Usage: stop_signals [OPTION...]
 *
 * Prints "ready PID", and then the name of each SIGTERM, SIGINT, SIGQUIT and SIGRTMIN that arrives. Exits at SIGWINCH,
 * which a test sends through the supervisor to be sure that no other signal is still on its way.
 *
 *   plain              does not call the library, for sam-run
 *   callback           has a callback instead of sending heartbeats
 *   quit               has the policy QUIT
 *   own-group          the instance leaves the process group of the supervisor
 *   undumpable         hides the mappings of all its processes from an unprivileged supervisor
 *   wait-for-children  has an exit handler that waits for all children
 *   without-sigwait    makes sigwaitinfo(2) fail, which is allowed only in a new PID namespace
 *
 * These options say what the instance does at SIGUSR1, after which it prints "done":
 *
 *   real-time          takes the real-time priority 10
 *   finalize           calls sam_finalize
 *   close              closes the descriptor in the variable SOCKET
 *   exit               exits with status 0, without calling sam_stop */
#include "observe.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>

/* 32-bit machines have a second version of the call. */
#ifndef SYS_rt_sigtimedwait_time64
#define SYS_rt_sigtimedwait_time64 SYS_rt_sigtimedwait
#endif

static char **options;
static volatile sig_atomic_t must_act, must_exit;

static int has_option(const char *name)
{
	for (char **option = options; *option != NULL; option++) {
		if (strcmp(*option, name) == 0) {
			return 1;
		}
	}
	return 0;
}

static void note(int number)
{
	if (number == SIGUSR1) {
		must_act = 1;
	} else if (number == SIGWINCH) {
		must_exit = 1;
	} else {
		observe("SIG%s", number == SIGRTMIN ? "RTMIN" : signal_name(number));
	}
}

static int is_healthy(void)
{
	return 0;
}

static void wait_for_children(void)
{
	while (wait(NULL) > 0 || errno == EINTR) {
	}
	observe("no children");
}

static void deny_sigwait(void)
{
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_rt_sigtimedwait, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_rt_sigtimedwait_time64, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
	};
	struct sock_fprog program = {sizeof(filter) / sizeof(filter[0]), filter};

	EXPECT(getppid() == 1 && getpid() < 10);
	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	NEED(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0, "install a seccomp filter");
}

static void begin_supervision(void)
{
	if (has_option("undumpable")) {
		EXPECT(prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0);
	}
	if (has_option("wait-for-children")) {
		atexit(wait_for_children);
	}
	if (has_option("without-sigwait")) {
		deny_sigwait();
	}

	MUST(sam_initialize(60000, has_option("quit") ? SAM_RECOVERY_POLICY_QUIT : SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(NULL));
	if (has_option("own-group")) {
		EXPECT(setpgid(0, 0) == 0);
	}
	if (has_option("callback")) {
		MUST(sam_hc_callback_register(is_healthy));
	}
	MUST(sam_start());
}

static void act(void)
{
	if (has_option("real-time")) {
		/* The supervisor's priority is raised in sam_start. */
		MUST(sam_stop());
		EXPECT(sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 10}) == 0);
		MUST(sam_start());
	}
	if (has_option("finalize")) {
		MUST(sam_finalize());
	}
	if (has_option("close")) {
		EXPECT(close(atoi(getenv("SOCKET"))) == 0);
	}

	observe("done");
	if (has_option("exit")) {
		_exit(0);
	}
}

int main(int argc, char **argv)
{
	const int handled[] = {SIGTERM, SIGINT, SIGQUIT, SIGRTMIN, SIGUSR1, SIGWINCH};

	options = argv + (argc > 0);
	for (size_t index = 0; index < sizeof(handled) / sizeof(handled[0]); index++) {
		on_signal(handled[index], note);
	}
	if (!has_option("plain")) {
		begin_supervision();
	}
	observe("ready %d", (int)getpid());

	/* The calls of the library fail without harm if there is no session. */
	while (!must_exit) {
		if (must_act) {
			must_act = 0;
			act();
		}
		if (!has_option("callback")) {
			sam_hc_send();
		}
		sleep_ms(20);
	}
	sam_stop();
	return 0;
}
