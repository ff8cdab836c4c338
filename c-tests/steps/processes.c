/* Commands that start, trace and wait for processes. */
#include "steps.h"

#include <sched.h>
#include <sys/ptrace.h>

static const char *at_exit;

/* Forks a process that executes a statement. */
COMMAND(fork, "<statement>")
{
	pid_t caller = getpid(), child;

	shared->child = 0;
	child = fork();
	NEED(child >= 0, "fork");
	if (child == 0) {
		parent = caller;
		is_beating = 0;
		shared->child = getpid();
		execute(at, CS_OK);
		_exit(0);
	}
	while (shared->child == 0) {
		sched_yield();
	}
}

/* Goes on in a forked process. The other one exits with 0 after so many ms. */
COMMAND(go_on, "[<ms>]")
{
	pid_t child;

	parent = getpid();
	child = fork();
	if (child != 0) {
		sleep_ms(number(&at));
		_exit(child < 0);
	}
}

COMMAND(exec, "<text>")
{
	char text[256];
	char *words[16] = {NULL};

	snprintf(text, sizeof(text), "%.*s", (int)strcspn(at, ";}"), at);
	words[0] = strtok(text, " ");
	for (int i = 1; i < 15 && words[i - 1] != NULL; i++) {
		words[i] = strtok(NULL, " ");
	}
	execvp(words[0], words);
	_exit(127);
}

COMMAND(wait, "")
{
	int status = 0;

	if (waitpid(-1, &status, 0) < 0 || status != 0) {
		observe("the child ended with status %x", status);
	}
}

/* Waits for children for ever. */
COMMAND(reap, "")
{
	for (;;) {
		pid_t found = waitpid(-1, NULL, 0);

		if (found > 0) {
			observe("# reaped %d", (int)found);
		} else {
			sleep_ms(1);
		}
	}
}

/* Waits until the supervisor has this number of children. */
AWAIT(children, "<count>", children_of(shared->supervisor).count == atoi(at))

/* Waits until the supervisor sleeps. */
AWAIT(settle, "", stat_of(shared->supervisor).state == 'S')

static void at_end(void)
{
	execute(at_exit, CS_OK);
}

/* Stops a process for so many ms, as a debugger does. */
static void trace(int request, const char *at)
{
	pid_t target = existing_process(&at);

	NEED(ptrace(request, target, NULL, NULL) == 0, "trace a process");
	if (request == PTRACE_SEIZE) {
		ptrace(PTRACE_INTERRUPT, target, NULL, NULL);
	}
	waitpid(target, NULL, __WALL);
	sleep_ms(number(&at));
	ptrace(PTRACE_DETACH, target, NULL, NULL);
}

BRIEF(attach, "<process> <ms>", trace(PTRACE_ATTACH, at)) /* by SIGSTOP */
BRIEF(hold, "<process> <ms>", trace(PTRACE_SEIZE, at))    /* without a signal */
BRIEF(atexit, "<statement>", (at_exit = at, atexit(at_end)))
BRIEF(exit, "<status>", exit((int)number(&at)))
BRIEF(daemon, "", daemon(1, 1))
BRIEF(setsid, "", setsid())
BRIEF(subreaper, "", prctl(PR_SET_CHILD_SUBREAPER, 1))

/* Ends the process without exit handlers. */
BRIEF(quick_exit, "", _exit(0))
