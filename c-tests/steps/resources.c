/* Privileges, resource limits and scheduling. */
#include "steps.h"

#include <sched.h>

/* user ID [SAVED]. An ordinary user stays what it is. */
COMMAND(user, "<id> [<saved_id>]")
{
	uid_t id = (uid_t)number(&at), saved = is_end(at) ? id : (uid_t)number(&at);

	if (geteuid() == 0 || id == 0 || saved != id) {
		NEED(setresgid(id, id, saved) == 0 && setresuid(id, id, saved) == 0, "become another user");
	}
}

/* limit PROCESS NPROC|NOFILE|AS VALUE, or max for no limit. For AS, `more` VALUE adds pages to the present size. */
COMMAND(limit, "<process> NPROC|NOFILE|AS [more] max|<value>")
{
	pid_t target = existing_process(&at);
	int resource = is(&at, "NPROC") ? RLIMIT_NPROC : is(&at, "AS") ? RLIMIT_AS : (is(&at, "NOFILE"), RLIMIT_NOFILE);

	if (is(&at, "more")) {
		set_limit(target, resource, address_space() + (rlim_t)number(&at) * (rlim_t)getpagesize());
	} else {
		set_limit(target, resource, is(&at, "max") ? RLIM_INFINITY : (rlim_t)number(&at));
	}
}

/* Keeps the program on the first processor that it may use. */
COMMAND(one_processor, "")
{
	cpu_set_t processors, first;
	int i = 0;

	sched_getaffinity(0, sizeof(processors), &processors);
	while (!CPU_ISSET(i, &processors)) {
		i++;
	}
	CPU_ZERO(&first);
	CPU_SET(i, &first);
	sched_setaffinity(0, sizeof(first), &first);
}

/* priority NUMBER: gives the calling thread a real-time priority. */
COMMAND(priority, "<priority>")
{
	struct sched_param parameters = {.sched_priority = (int)number(&at)};

	/* musl's wrappers of the scheduler's system calls always fail. */
	NEED(syscall(SYS_sched_setscheduler, 0, SCHED_RR, &parameters) == 0, "have a real-time priority");
}

COMMAND(priority_of, "<process>")
{
	static const char *const names[] = {"SCHED_OTHER", "SCHED_FIFO", "SCHED_RR"};
	struct sched_param parameters;
	pid_t target = existing_process(&at);
	long policy = syscall(SYS_sched_getscheduler, target);

	syscall(SYS_sched_getparam, target, &parameters);
	observe("%s %d%s", names[(policy & ~SCHED_RESET_ON_FORK) % 3], parameters.sched_priority,
		policy & SCHED_RESET_ON_FORK ? " reset-on-fork" : "");
}

/* Sets SCHED_RESET_ON_FORK for the calling thread, and keeps its policy and priority. */
COMMAND(reset_on_fork, "")
{
	struct sched_param parameters;
	long policy = syscall(SYS_sched_getscheduler, 0);

	syscall(SYS_sched_getparam, 0, &parameters);
	EXPECT(syscall(SYS_sched_setscheduler, 0, policy | SCHED_RESET_ON_FORK, &parameters) == 0);
}

COMMAND(tune, "<nice> <slack_ns>")
{
	NEED(setpriority(PRIO_PROCESS, 0, (int)number(&at)) == 0, "set the nice value");
	EXPECT(prctl(PR_SET_TIMERSLACK, number(&at), 0, 0, 0) == 0);
}

BRIEF(tuning, "", observe("nice %d slack %d", getpriority(PRIO_PROCESS, 0), prctl(PR_GET_TIMERSLACK, 0, 0, 0, 0)))

/* Locks all future mappings, with a limit of 1 MiB that applies to an unprivileged user. */
COMMAND(lock_memory, "")
{
	set_limit(getpid(), RLIMIT_MEMLOCK, 1 << 20);
	NEED(mlockall(MCL_FUTURE) == 0, "lock memory");
}

BRIEF(undumpable, "", prctl(PR_SET_DUMPABLE, 0))
