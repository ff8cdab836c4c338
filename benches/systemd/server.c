/* A server that fills some memory, and then sends its pid to every client. It inherits its listening socket, as
 * sd_listen_fds(3) describes. If SUPERVISED is defined, it uses the library.
 * usage: server MIB */
#include "../bench.h"

#include <sys/socket.h>

#define LISTENER 3

/* A global variable, because the compiler does not fill memory that nothing can read. */
char *memory;

int main(int argc, char **argv)
{
	size_t size = (argument(argc, argv, 1) << 20) + 1;

	memory = malloc(size);
	MUST(memory != NULL);
	memset(memory, 1, size);
#ifdef SUPERVISED
	start_supervised(0);
#endif

	for (;;) {
		pid_t pid = getpid();
		int client = accept(LISTENER, NULL, NULL);

		MUST(client >= 0);
		MUST(send(client, &pid, sizeof(pid), MSG_NOSIGNAL) == sizeof(pid));
		close(client);
	}
}
