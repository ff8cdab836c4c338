/* Keeps SIGCHLD from the signalfd of sam-run's guard, and creates the file `loses-sigchld`.
 *
 * A thread of a preloaded library has the same effect if it does not block that signal, but only by chance. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

int signalfd(int fd, const sigset_t *mask, int flags)
{
	int (*next)(int, const sigset_t *, int);
	sigset_t signals = *mask;
	char name[16] = "";

	prctl(PR_GET_NAME, name);
	if (strcmp(name, "sam-guard") == 0) {
		sigdelset(&signals, SIGCHLD);
		close(creat("loses-sigchld", 0666));
	}
	*(void **)&next = dlsym(RTLD_NEXT, "signalfd");
	return next(fd, &signals, flags);
}
