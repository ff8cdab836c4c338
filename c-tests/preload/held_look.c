/* Holds sam-run's agent when it first asks whether a certain process is alive, as a busy host can.
 *
 * A file named `hold-PID` selects the process. The agent renames it to `held`, and goes on once that file is removed. */

#define _GNU_SOURCE
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

int waitid(idtype_t type, id_t id, siginfo_t *info, int options)
{
	char request[32];

	snprintf(request, sizeof(request), "hold-%u", (unsigned)id);
	if (type == P_PID && rename(request, "held") == 0) {
		while (access("held", F_OK) == 0) {
			usleep(1000);
		}
	}
	return (int)syscall(SYS_waitid, type, id, info, options, NULL);
}
