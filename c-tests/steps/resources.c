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

/* limit PROCESS NPROC|NOFILE|AS VALUE, or max for no limit. For AS, `more` VALUE counts from the present size. */
COMMAND(limit, "<process> NPROC|NOFILE|AS [more] max|<value>")
{
	pid_t target = existing_process(&at);
	int resource = is(&at, "NPROC") ? RLIMIT_NPROC : is(&at, "AS") ? RLIMIT_AS : (is(&at, "NOFILE"), RLIMIT_NOFILE);
	rlim_t from = is(&at, "more") ? address_space() : 0;

	set_limit(target, resource, is(&at, "max") ? RLIM_INFINITY : from + (rlim_t)number(&at));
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

	syscall(SYS_sched_getparam, target, &parameters);
	observe("%s %d", names[syscall(SYS_sched_getscheduler, target) % 3], parameters.sched_priority);
}

/* Locks all future mappings, with a limit of 1 MiB that applies to an unprivileged user. */
COMMAND(lock_memory, "")
{
	set_limit(getpid(), RLIMIT_MEMLOCK, 1 << 20);
	NEED(mlockall(MCL_FUTURE) == 0, "lock memory");
}

BRIEF(undumpable, "", prctl(PR_SET_DUMPABLE, 0))
