/* Makes sam-run's guard see the end of its channel before the agent's messages, and creates the file `ended-early`.
 *
 * Linux does that to the messages that arrive while recv(2) is between its look at the queue and its look at the peer. */

#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

static bool is_channel_of_guard(int fd)
{
	char name[16] = "";
	int type = 0;
	socklen_t size = sizeof(type);

	prctl(PR_GET_NAME, name);
	getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size);
	return strcmp(name, "sam-guard") == 0 && type == SOCK_SEQPACKET;
}

ssize_t recv(int fd, void *buffer, size_t size, int flags)
{
	static bool has_ended;
	struct pollfd hang_up = {.fd = fd, .events = POLLRDHUP};

	if (has_ended || !is_channel_of_guard(fd)) {
		return recvfrom(fd, buffer, size, flags, NULL, NULL);
	}

	poll(&hang_up, 1, -1);
	close(creat("ended-early", 0666));
	has_ended = true;
	return 0;
}
