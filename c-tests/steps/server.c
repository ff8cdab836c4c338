/* A listening socket, and the upgrade of the program that owns it. */
#include "steps.h"

#include <arpa/inet.h>
#include <sys/socket.h>

static int listener = -1;
static struct sockaddr_in address;

/* Listens on a port of this machine, which is the same each time. */
COMMAND(listen, "")
{
	socklen_t length = sizeof(address);
	int on = 1;

	address.sin_family = AF_INET;
	address.sin_port = (in_port_t)variable("PORT", address.sin_port);
	address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	listener = socket(AF_INET, SOCK_STREAM, 0);
	setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (bind(listener, (struct sockaddr *)&address, length) != 0 || listen(listener, 9) != 0) {
		observe("cannot listen: %s", strerror(errno));
	}
	getsockname(listener, (struct sockaddr *)&address, &length);
}

BRIEF(close_listener, "", close(listener))

static void set_variable(const char *name, int to)
{
	char text[16];

	sprintf(text, "%d", to);
	setenv(name, text, 1);
}

/* Ends the session, and executes the program again, unless that has happened so many times. */
COMMAND(upgrade, "<times>")
{
	if (variable("UPGRADES", 0) < number(&at)) {
		set_variable("UPGRADES", variable("UPGRADES", 0) + 1);
		set_variable("FIRST", variable("FIRST", shared->supervisor));
		set_variable("PORT", address.sin_port);
		MUST(sam_finalize());
		close(listener);
		execv("/proc/self/exe", own_arguments);
	}
}

/* Prints the number of supervisors of this process, up to the first one. */
COMMAND(supervisors, "")
{
	int count = 1;

	for (pid_t above = getppid(); above != variable("FIRST", 0) && above > 1; above = stat_of(above).parent) {
		count++;
	}
	observe("%d supervisors", count);
}

static int is_refused(void)
{
	int client = socket(AF_INET, SOCK_STREAM, 0);
	int refused = connect(client, (struct sockaddr *)&address, sizeof(address));

	close(client);
	return refused != 0;
}

/* Prints whether the kernel accepts a new client for the port. */
BRIEF(connect, "", observe("a client is %s", is_refused() ? "refused" : "accepted"))

/* Waits until the kernel refuses new clients. */
AWAIT(refusal, "", is_refused())
