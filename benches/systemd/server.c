/* A server that fills some memory, and then sends its pid to every client. It inherits its listening socket, as
 * sd_listen_fds(3) describes. If SUPERVISED is defined, it uses the library. With --ready, it sends READY=1.
 * usage: server MIB [--ready] */
#include "../bench.h"

#include <sys/socket.h>
#include <sys/un.h>

#define LISTENER 3

/* A global variable, because the compiler does not fill memory that nothing can read. */
char *memory;

/* Sends READY=1 as sd_notify(3) does. Both systemd and sam-run set NOTIFY_SOCKET to a path. */
static void notify_ready(void)
{
	const char *path = getenv("NOTIFY_SOCKET"), *message = "READY=1";
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int manager = socket(AF_UNIX, SOCK_DGRAM, 0);

	MUST(path != NULL && manager >= 0);
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	MUST(sendto(manager, message, strlen(message), 0, (struct sockaddr *)&address, sizeof(address)) > 0);
	close(manager);
}

int main(int argc, char **argv)
{
	size_t size = (argument(argc, argv, 1) << 20) + 1;

	memory = malloc(size);
	MUST(memory != NULL);
	memset(memory, 1, size);
#ifdef SUPERVISED
	start_supervised(0);
#endif
	if (argc > 2 && strcmp(argv[2], "--ready") == 0) {
		notify_ready();
	}

	for (;;) {
		pid_t pid = getpid();
		int client = accept(LISTENER, NULL, NULL);

		MUST(client >= 0);
		MUST(send(client, &pid, sizeof(pid), MSG_NOSIGNAL) == sizeof(pid));
		close(client);
	}
}
