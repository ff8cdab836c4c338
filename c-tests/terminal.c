/* Starts a program in a terminal, and does something to it once the program has sent SIGUSR1:
 * terminal suspend|interrupt PROGRAM ..: a shell runs the program as its job in the foreground, and the user presses Ctrl-Z
 * and continues the job after 4.5 s, or presses Ctrl-C
 * terminal hangup PROGRAM ..: the program leads the session of the terminal, which hangs up */
#include "observe.h"

/* Begins a session, whose terminal is that of `user`. */
static void lead_session(int user)
{
	setsid();
	NEED(open(ptsname(user), O_RDWR | O_CLOEXEC) >= 0, "open a terminal");
}

static void suspend(int user, pid_t job)
{
	int status;

	EXPECT(write(user, "\032", 1) == 1);
	EXPECT(waitpid(job, &status, WUNTRACED) == job && WIFSTOPPED(status));
	observe("supervisor stopped");
	NEED(children_of(job).count > 0, "list children");
	while (stat_of(children_of(job).pids[0]).state != 'T') {
		sleep_ms(10);
	}
	observe("instance stopped");
	sleep_ms(4500);
	kill(-job, SIGCONT);
}

int main(int argc, char **argv)
{
	EXPECT(argc > 2);
	int user = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC), hangup = strcmp(argv[1], "hangup") == 0, status;
	sigset_t signals;
	pid_t job;

	NEED(user >= 0 && grantpt(user) == 0 && unlockpt(user) == 0, "make a terminal");
	sigemptyset(&signals);
	sigaddset(&signals, SIGUSR1);
	sigaddset(&signals, SIGCHLD);
	sigaddset(&signals, SIGTTOU); /* blocked, it lets a job take the terminal */
	sigprocmask(SIG_BLOCK, &signals, NULL);
	if (!hangup) {
		if (fork_dependent() != 0) { /* the leader of a process group cannot lead a session */
			wait(&status);
			return WEXITSTATUS(status);
		}
		lead_session(user);
	}
	job = fork_dependent();
	if (job == 0) {
		if (hangup) {
			lead_session(user);
		} else {
			setpgid(0, 0);
			NEED(tcsetpgrp(open("/dev/tty", O_RDWR | O_CLOEXEC), getpid()) == 0, "take the terminal");
		}
		sigprocmask(SIG_UNBLOCK, &signals, NULL);
		execv(argv[2], argv + 2);
		_exit(127);
	}
	sigwait(&signals, &status);
	if (hangup) {
		close(user);
	} else if (strcmp(argv[1], "suspend") == 0) {
		suspend(user, job);
	} else {
		EXPECT(write(user, "\003", 1) == 1);
	}
	EXPECT(waitpid(job, &status, 0) == job);
	observe(WIFEXITED(status) ? "the job ended with %d" : "the job ended by signal %d",
		WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
	return 0;
}
