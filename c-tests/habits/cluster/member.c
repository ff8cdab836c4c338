/*
 * A cluster service whose first instance stays in a chosen phase, so that tests/drop_in/cluster/node.py can inject a
 * fault there. Later instances call sam_start at once.
 *
 * Usage: member INTERVAL_MS POLICY registered|waiting|started|stopped [flag]
 *
 * SIGUSR1 makes an instance exit with status 0, even while it waits for quorum. The command 's' makes it call
 * sam_start if it has not started. The working directory contains the file "journal". With "flag", the handler of
 * SIGTERM only sets a flag, and the main loop exits with status 0.
 */
#include <corosync/corotypes.h>
#include <corosync/sam.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../journal.h"

#define HEARTBEAT_PERIOD_MS 100

static unsigned int id;
static bool is_started;
static volatile sig_atomic_t must_stop;

static void request_stop(int number)
{
	(void)number;
	must_stop = 1;
}

static void exit_successfully(int number)
{
	(void)number;
	_exit(EXIT_SUCCESS);
}

/* Records the phase that a call has led to, or its error code. */
static void report(const char *phase, cs_error_t result)
{
	if (result == CS_OK)
		record("phase %u %s", id, phase);
	else
		record("phase %u not %s: error %d", id, phase, result);
}

static void start(void)
{
	record("phase %u waiting", id);
	report("started", sam_start());
	is_started = true;
}

static void stop(void)
{
	report("stopped", sam_stop());
	is_started = false;
}

int main(int argc, char **argv)
{
	if (argc < 4)
		return EXIT_FAILURE;
	const char *phase = argv[3];

	journal_open("journal");
	if (sam_initialize(atoi(argv[1]), atoi(argv[2])) != CS_OK)
		fail("sam_initialize");
	cs_error_t result = sam_register(&id);
	if (result != CS_OK) {
		report("registered", result);
		return EXIT_FAILURE;
	}
	signal(SIGUSR1, exit_successfully);
	if (argc > 4)
		signal(SIGTERM, request_stop);
	report("registered", result);

	if (id > 1 || strcmp(phase, "registered") != 0)
		start();
	if (id == 1 && strcmp(phase, "stopped") == 0)
		stop();

	while (!must_stop) {
		if (take_command() == 's' && !is_started)
			start();
		sam_hc_send();
		poll(NULL, 0, HEARTBEAT_PERIOD_MS);
	}
	return EXIT_SUCCESS;
}
