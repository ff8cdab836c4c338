#include "sockets.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "habits.h"
#include "journal.h"

/* Below the ephemeral ports, so that no other test takes a port while an upgrade has released it. */
#define FIRST_PORT 21000

enum { TCP, UDP, UNIX, KINDS };

static struct pollfd sockets[KINDS] = { { -1, POLLIN, 0 }, { -1, POLLIN, 0 }, { -1, POLLIN, 0 } };
static int status_listener = -1;

static int new_socket(int family, int type)
{
	int fd = socket(family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		fail("socket");

	if (type == SOCK_STREAM)
		setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
	keep_descriptor(fd);
	return fd;
}

/* Binds a port at the loopback address that the driver has chosen for this run. */
static bool bind_port(int fd, int port)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };

	inet_pton(AF_INET, getenv("HABITS_ADDRESS"), &address.sin_addr);
	return bind(fd, (struct sockaddr *)&address, sizeof(address)) == 0;
}

static void record_port(const char *name, int fd)
{
	struct sockaddr_in address;

	getsockname(fd, (struct sockaddr *)&address, &(socklen_t){ sizeof(address) });
	record("port %s %d", name, ntohs(address.sin_port));
}

/* Binds the usual port. If an earlier version still holds it, records that and falls back to any port. */
static int open_port(const char *name, int type, int version)
{
	int fd = new_socket(AF_INET, type);
	bool is_free = bind_port(fd, FIRST_PORT);

	/* sam_finalize waits only a second for the release, which a stalled machine may exceed. */
	for (int i = 0; !is_free && has("expects_release", "yes") && i < 200; i++) {
		usleep(50000);
		is_free = bind_port(fd, FIRST_PORT);
	}

	if (version > 1)
		record("rebind %s %s", name, is_free ? "free" : "in-use");
	if (!is_free && !bind_port(fd, 0))
		fail("bind");
	if (type == SOCK_STREAM && listen(fd, 16) != 0)
		fail("listen");
	record_port(name, fd);
	return fd;
}

static int open_unix_listener(void)
{
	struct sockaddr_un address = { AF_UNIX, "socket" };
	int fd = new_socket(AF_UNIX, SOCK_STREAM);

	unlink(address.sun_path);
	if (bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 || listen(fd, 16) != 0)
		fail("Unix socket");
	return fd;
}

void open_sockets(int version)
{
	if (has("tcp", "yes"))
		sockets[TCP].fd = open_port("tcp", SOCK_STREAM, version);
	if (has("udp", "yes"))
		sockets[UDP].fd = open_port("udp", SOCK_DGRAM, version);
	if (has("unix", "yes"))
		sockets[UNIX].fd = open_unix_listener();
}

/* Returns false if the listener is unusable. */
static bool answer_connection(int listener)
{
	int client = accept(listener, NULL, NULL);
	if (client < 0)
		return errno == EAGAIN;

	char answer[16];
	send(client, answer, snprintf(answer, sizeof(answer), "%d", getpid()), MSG_NOSIGNAL);
	close(client);
	return true;
}

static void answer_datagram(int fd)
{
	struct sockaddr_in sender;
	struct sockaddr *address = (struct sockaddr *)&sender;
	socklen_t length = sizeof(sender);
	char text[16];

	if (recvfrom(fd, text, sizeof(text), 0, address, &length) >= 0)
		sendto(fd, text, snprintf(text, sizeof(text), "%d", getpid()), 0, address, length);
}

void serve_clients(int timeout_ms)
{
	if (poll(sockets, KINDS, timeout_ms) <= 0)
		return;

	for (int kind = 0; kind < KINDS; kind++) {
		if (sockets[kind].revents == 0)
			continue;
		if (kind == UDP)
			answer_datagram(sockets[kind].fd);
		else if (!answer_connection(sockets[kind].fd))
			fail("accept");
	}
}

static void *serve_status(void *unused)
{
	do {
		poll(&(struct pollfd){ status_listener, POLLIN, 0 }, 1, 20);
	} while (answer_connection(status_listener));

	record("status-thread-lost-socket");
	return unused;
}

void start_status_thread(void)
{
	status_listener = new_socket(AF_INET, SOCK_STREAM);
	if (!bind_port(status_listener, 0) || listen(status_listener, 16) != 0)
		fail("status port");

	record_port("status", status_listener);
	start_thread(serve_status);
}

const char *listener_state(void)
{
	struct stat file;

	if (sockets[TCP].fd < 0)
		return "none";
	return fstat(sockets[TCP].fd, &file) == 0 && S_ISSOCK(file.st_mode) ? "open" : "released";
}
