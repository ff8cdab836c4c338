/* Appends the caller's pid to the file `sleeps` for each ppoll(2) without descriptors. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *timeout, const sigset_t *mask)
{
	int (*next)(struct pollfd *, nfds_t, const struct timespec *, const sigset_t *);

	if (count == 0) {
		int file = open("sleeps", O_WRONLY | O_CREAT | O_APPEND, 0666);

		dprintf(file, "%d\n", (int)getpid());
		close(file);
	}
	*(void **)&next = dlsym(RTLD_NEXT, "ppoll");
	return next(fds, count, timeout, mask);
}
