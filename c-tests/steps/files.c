/* Commands for file descriptors. */
#include "steps.h"

#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/un.h>

static int own_file;

COMMAND(close, "<first> <last>")
{
	for (int fd = (int)number(&at); fd <= atoi(at); fd++) {
		close(fd);
	}
}

/* copy FROM TO: duplicates a descriptor. */
COMMAND(copy, "<from> <to>")
{
	int from = (int)number(&at);

	dup2(from, (int)number(&at));
}

/* Opens a file of the program under this number of descriptors. */
COMMAND(files, "<count>")
{
	long count = number(&at);

	for (own_file = memfd_create("own", 0); count > 1; count--) {
		NEED(dup(own_file) >= 0, "open files");
	}
}

BRIEF(file, "", report(lseek(own_file, 0, SEEK_END) == 0 ? "the file is empty" : "the file was written to", caught))

/* Ends the process if there is something behind the standard descriptors. */
COMMAND(astray, "")
{
	for (int fd = 0; fd < 3; fd++) {
		EXPECT(write(fd, "accident", 8) < 0);
	}
}

/* Makes a /dev/log that is full and never read. Needs a mount namespace of its own, see unshare(1). */
COMMAND(full_syslog, "")
{
	struct sockaddr_un path = {AF_UNIX, "/dev/log"};
	int log = socket(AF_UNIX, SOCK_DGRAM, 0), sender = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);

	NEED(mount("none", "/dev", "tmpfs", 0, NULL) == 0, "mount a private /dev");
	EXPECT(bind(log, (struct sockaddr *)&path, sizeof(path)) == 0);
	while (sendto(sender, "<29>full", 8, 0, (struct sockaddr *)&path, sizeof(path)) == 8) {
	}
	EXPECT(errno == EAGAIN);
}
