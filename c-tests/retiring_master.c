/*
 * retiring_master SIGNAL [HABIT]: a master that replaces its worker at each SIGHUP, by sending the signal with the number
 * SIGNAL to its process group. It ignores its own copy, as such masters do on corosync's libsam. SIGUSR2 makes it upgrade
 * itself. It prints "ready PID" when it has a new worker, and "retired STATUS" when a worker has terminated.
 *
 * HABIT is "daemon" to call daemon(3) in each instance, or "quorum" for the QUORUM policy.
 */
#include <corosync/sam.h>
#include <err.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t start_worker(void)
{
	pid_t master = getpid();
	pid_t worker = fork();

	if (worker < 0) {
		err(EXIT_FAILURE, "fork");
	}
	if (worker == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		while (getppid() == master) {
			pause();
		}
		_exit(EXIT_SUCCESS);
	}
	dprintf(STDOUT_FILENO, "ready %d\n", (int)master);
	return worker;
}

static void retire(pid_t worker, int number)
{
	int status;

	signal(number, SIG_IGN);
	kill(0, number);
	signal(number, SIG_DFL);

	if (waitpid(worker, &status, 0) != worker) {
		err(EXIT_FAILURE, "waitpid");
	}
	dprintf(STDOUT_FILENO, "retired %d\n", WTERMSIG(status));
}

int main(int argc, char **argv)
{
	const char *habit = argc > 2 ? argv[2] : "";
	int number = atoi(argv[1]);
	int has_quorum = strcmp(habit, "quorum") == 0;
	sigset_t requests;

	/* A shell makes its background jobs ignore SIGINT and SIGQUIT. */
	signal(number, SIG_DFL);
	sigemptyset(&requests);
	sigaddset(&requests, SIGHUP);
	sigaddset(&requests, SIGUSR2);
	sigprocmask(SIG_BLOCK, &requests, NULL);

	if (sam_initialize(0, has_quorum ? SAM_RECOVERY_POLICY_QUORUM_RESTART : SAM_RECOVERY_POLICY_RESTART) != CS_OK ||
	    sam_register(NULL) != CS_OK) {
		errx(EXIT_FAILURE, "cannot register");
	}
	if (strcmp(habit, "daemon") == 0 && daemon(1, 1) != 0) {
		err(EXIT_FAILURE, "daemon");
	}
	if (sam_start() != CS_OK) {
		errx(EXIT_FAILURE, "cannot start");
	}

	for (;;) {
		pid_t worker = start_worker();
		int request;

		sigwait(&requests, &request);
		retire(worker, number);
		if (request == SIGUSR2) {
			sam_finalize();
			execv(argv[0], argv);
			err(EXIT_FAILURE, "execv");
		}
	}
}
