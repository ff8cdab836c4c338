/*
 * A daemon that takes one hardening step at a chosen position among its calls of libsam. Its first instance fails, and
 * its second one shuts down. tests/drop_in/hardening runs it with libsam-rs and with corosync's libsam.
 *
 * Usage: hardened POSITION no|quorum|cmap crash|hang|callback|stop [^ACTION...] ACTION...
 *
 * "callback" is "crash" for a daemon that has a health check callback. With the position "alone", the daemon only
 * performs the actions. The working directory contains the file "journal" and the directory "jail/dev/shm".
 *
 * With "stop", the first instance serves until the test stops the daemon. An action with a leading ^ is performed
 * before anything else, as a service manager would.
 */
#include <corosync/corotypes.h>
#include <corosync/sam.h>
#include <signal.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "../journal.h"
#include "actions.h"
#include "commands.h"

/* Calls libsam. Records any result but success, and gives up. */
#define CALL(call) check(#call, call)

static const char *position, *cluster, *scenario;
static char **actions;

static bool is(const char *argument, const char *value)
{
	return strcmp(argument, value) == 0;
}

static void check(const char *call, cs_error_t result)
{
	if (result != CS_OK) {
		record("error %s returned %d", call, result);
		_exit(EXIT_FAILURE);
	}
}

static void reach(const char *this_position)
{
	if (is(position, this_position)) {
		for (char **action = actions; *action != NULL; action++)
			perform(*action);
	}
}

static sam_recovery_policy_t policy(void)
{
	int flags = SAM_RECOVERY_POLICY_RESTART;

	if (is(cluster, "quorum"))
		flags |= SAM_RECOVERY_POLICY_QUORUM;
	if (is(cluster, "cmap"))
		flags |= SAM_RECOVERY_POLICY_CMAP;
	return flags;
}

static int report_health(void)
{
	return 0;
}

/* Adds one to the number that the supervisor keeps. */
static void count(void)
{
	static struct {
		int counter;
		char extra[128 << 10];
	} state;

	CALL(sam_data_restore(&state, sizeof(state)));
	state.counter++;
	CALL(sam_data_store(&state, sizeof(state.counter) + extra_stored_bytes));
	record("stored %d", state.counter);
}

/* Like any real daemon, this one has a heap with some room in it before it restricts itself. */
static void create_heap(void)
{
	void *volatile block = malloc(1);

	free(block);
}

static void allocate(void)
{
	if (allocated_bytes > 0 && malloc(allocated_bytes) == NULL)
		record("error malloc");
}

static void start(void)
{
	if (is(scenario, "callback"))
		CALL(sam_hc_callback_register(report_health));
	record("starting");
	CALL(sam_start());
	reach("after-start");
}

/* Does nothing that must be finished in time, because the interval is short. */
static void hang_once(unsigned int instance)
{
	if (instance == 1) {
		start();
		for (;;)
			pause();
	}
}

static void crash_once(unsigned int instance)
{
	start();
	allocate();
	CALL(sam_hc_send());
	count();
	run_next_command();
	if (instance == 1) {
		record("crashes");
		__builtin_trap();
	}
	CALL(sam_stop());
}

/* With corosync's libsam, SIGTERM kills only the supervisor, and the next heartbeat fails. */
static _Noreturn void serve_until_stopped(void)
{
	start();
	record("serving");
	while (sam_hc_send() == CS_OK)
		usleep(20000);
	_exit(EXIT_SUCCESS);
}

int main(int argc, char **argv)
{
	unsigned int instance;

	if (argc < 4)
		return EXIT_FAILURE;
	position = argv[1];
	cluster = argv[2];
	scenario = argv[3];
	actions = argv + 4;

	journal_open("journal");
	create_heap();
	setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 });
	signal(SIGPIPE, SIG_IGN);
	for (; *actions != NULL && **actions == '^'; actions++)
		perform(*actions + 1);
	if (is(position, "alone")) {
		reach("alone");
		_exit(EXIT_SUCCESS);
	}

	reach("before-initialize");
	CALL(sam_initialize(is(scenario, "hang") ? 200 : 1000000, policy()));
	reach("before-register");
	CALL(sam_register(&instance));
	/* An instance that exits before sam_start is not restarted. */
	if (instance > 2)
		_exit(EXIT_FAILURE);

	reach("after-register");
	count();
	run_next_command();
	reach("before-start");
	if (is(scenario, "hang"))
		hang_once(instance);
	else if (is(scenario, "stop"))
		serve_until_stopped();
	else
		crash_once(instance);

	CALL(sam_finalize());
	record("finished");
	return EXIT_SUCCESS;
}
