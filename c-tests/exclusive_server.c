/* A service that must run only once in a cluster.
 *
 * Usage: exclusive_server FILE http|library
 *
 * With `http` it answers requests on port 8080, and with `library` it sends heartbeats. Each instance locks FILE, and appends
 * "<CLOCK_MONOTONIC in us> <host> <pid> <event>" to it. The first event is "began", or "overlap" if FILE was already locked.
 *
 * SIGALRM makes it crash and SIGUSR1 makes it hang, after the event "failed". SIGUSR2 makes it "stubborn": it keeps working,
 * but outlives its parent, and hangs when it is asked to stop. Only SIGKILL ends a hang. */
#include "observe.h"

#include <netinet/in.h>
#include <sys/file.h>
#include <sys/socket.h>

#define INTERVAL_MS 2000

static char host[64];

static void record(const char *event)
{
	observe("%lld %s %ld %s", now_ns() / 1000, host, (long)getpid(), event);
}

static void fail(int number)
{
	on_signal(SIGTERM, SIG_IGN);
	record("failed");

	if (number == SIGALRM) {
		raise(SIGKILL);
	}
	for (;;) {
		pause();
	}
}

static void become_stubborn(int number)
{
	(void)number;
	on_signal(SIGTERM, fail);
	prctl(PR_SET_PDEATHSIG, 0);
	record("stubborn");
}

static void begin(const char *path)
{
	int file = open(path, O_WRONLY | O_APPEND);

	EXPECT(file >= 0 && dup2(file, STDOUT_FILENO) >= 0 && gethostname(host, sizeof(host)) == 0);
	on_signal(SIGALRM, fail);
	on_signal(SIGUSR1, fail);
	on_signal(SIGUSR2, become_stubborn);
	if (flock(file, LOCK_EX | LOCK_NB) != 0) {
		record("overlap");
	}
	record("began");
}

static void send_heartbeats(const char *path)
{
	MUST(sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(NULL));
	MUST(sam_start());
	begin(path);
	for (;;) {
		sam_hc_send();
		sleep_ms(100);
	}
}

static void serve_http(const char *path)
{
	static const char response[] = "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n";
	struct sockaddr_in address = {AF_INET, htons(8080), {htonl(INADDR_LOOPBACK)}, {0}};
	int listener = socket(AF_INET, SOCK_STREAM, 0);
	char request[1024];

	/* A second copy must be recorded even if it cannot listen. */
	begin(path);
	EXPECT(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
	EXPECT(bind(listener, (struct sockaddr *)&address, sizeof(address)) == 0 && listen(listener, 8) == 0);
	for (;;) {
		int client = accept(listener, NULL, NULL);

		if (client >= 0) {
			recv(client, request, sizeof(request), 0);
			send(client, response, strlen(response), MSG_NOSIGNAL);
			close(client);
		}
	}
}

int main(int argc, char **argv)
{
	EXPECT(argc == 3);
	if (strcmp(argv[2], "library") == 0) {
		send_heartbeats(argv[1]);
	} else {
		serve_http(argv[1]);
	}
}
