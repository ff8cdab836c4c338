/* The C version of the server that tests/pacemaker/clients.rs describes.
 *
 * Usage: faulty_server library|plain|check
 *
 * With `plain` it does not call libsam. With `check` it is a client instead, and succeeds if it gets a reply. */
#include "observe.h"

#include <poll.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/un.h>

#define INTERVAL_MS 2000

static const struct sockaddr_un address = {AF_UNIX, "/run/server/socket"};
static volatile sig_atomic_t must_stop;

static void request_stop(int number)
{
	(void)number;
	must_stop = 1;
}

static bool takes_fault(const char *moment, const char *fault)
{
	char path[64];

	snprintf(path, sizeof(path), "/run/server/%s.%s", moment, fault);
	return unlink(path) == 0;
}

static void pass_through(const char *moment)
{
	if (takes_fault(moment, "die")) {
		raise(SIGKILL);
	}
	if (takes_fault(moment, "block")) {
		open("/run/storage/file", O_RDONLY);
	}
	if (takes_fault(moment, "hang")) {
		for (;;) {
			pause();
		}
	}
}

static void serve_for_a_moment(int listener)
{
	int trace = open("/run/server/trace", O_WRONLY | O_APPEND | O_CREAT, 0644);

	dprintf(trace, "%ld\n", (long)getpid());
	close(trace);

	if (poll(&(struct pollfd){listener, POLLIN, 0}, 1, 100) == 1) {
		int client = accept(listener, NULL, NULL);

		dprintf(client, "%ld\n", (long)getpid());
		close(client);
	}
}

static int check(int client)
{
	char reply[32];

	EXPECT(connect(client, (const struct sockaddr *)&address, sizeof(address)) == 0);
	return read(client, reply, sizeof(reply)) > 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

int main(int argc, char **argv)
{
	int listener = socket(AF_UNIX, SOCK_STREAM, 0);

	EXPECT(argc == 2);
	if (strcmp(argv[1], "check") == 0) {
		return check(listener);
	}
	const bool uses_library = strcmp(argv[1], "library") == 0;

	on_signal(SIGTERM, request_stop);
	on_signal(SIGPIPE, SIG_IGN);
	unlink(address.sun_path);
	EXPECT(bind(listener, (const struct sockaddr *)&address, sizeof(address)) == 0);
	EXPECT(listen(listener, SOMAXCONN) == 0);

	if (uses_library) {
		MUST(sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART));
		MUST(sam_warn_signal_set(SIGUSR1));
		MUST(sam_register(NULL));
	}
	pass_through("start");
	if (uses_library) {
		MUST(sam_start());
	}

	while (!must_stop) {
		serve_for_a_moment(listener);
		pass_through("service");
		if (uses_library) {
			MUST(sam_hc_send());
		}
	}

	pass_through("shutdown");
	if (uses_library) {
		MUST(sam_stop());
	}
	return EXIT_SUCCESS;
}
