/*
 * A daemon with habits that can be switched on independently. tests/drop_in runs it with libsam-rs and with corosync's
 * libsam, and compares what it records.
 *
 * Usage: habits NAME=VALUE...
 *
 * The working directory contains the files "journal" and "pid", and the directory "empty".
 */
#include <corosync/corotypes.h>
#include <corosync/sam.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "habits.h"
#include "journal.h"
#include "sockets.h"

#define CLEAN_EXIT_STATUS 3
#define RELOADS 5
#define WORKERS 2

/* Calls libsam, and records any result but success. */
#define CALL(function, ...) check(#function, function(__VA_ARGS__))

enum command {
	CRASH = 'c',
	HANG = 'h',
	PAUSE = 'p',
	RELOAD = 'r',
	UPGRADE = 'u',
	EXIT = 'x',
};

/* The state of the daemon: the number of instances that have worked on it. */
static int counter;
static sem_t thread_has_started;
/* The workers read from this pipe until their master closes it. */
static int lifeline[2];

static void check(const char *function, cs_error_t result)
{
	if (result != CS_OK)
		record("error %s %d", function, result);
}

static void *idle(void *unused)
{
	for (;;)
		pause();
	return unused;
}

static void *background_work(void *unused)
{
	record("fork-handler-thread %d", priority());
	sem_post(&thread_has_started);
	return idle(unused);
}

/* Starts a thread in each new process, as libraries do to survive daemon(3). */
static void restart_background_thread(void)
{
	start_thread(background_work);
	while (sem_wait(&thread_has_started) != 0) {
	}
}

static void save_state(void)
{
	record("exit-handler %d %s", counter, listener_state());
}

static int report_health(void)
{
	if (has("scenario", "hang"))
		idle(NULL);
	return 0;
}

/* Waits until no other process has the pipe open for writing. */
static void wait_for_end_of_file(const int ends[2])
{
	close(ends[1]);
	while (read(ends[0], &(char){ 0 }, 1) != 0) {
	}
	close(ends[0]);
}

/* Forks workers that exit when their master has exited. Returns once they have run their fork handlers. */
static void start_workers(void)
{
	int starting[2];

	if (pipe2(lifeline, O_CLOEXEC) != 0 || pipe2(starting, O_CLOEXEC) != 0)
		fail("pipe");
	for (int i = 0; i < WORKERS; i++) {
		pid_t worker = fork();
		if (worker < 0)
			fail("fork");
		if (worker > 0) {
			record("forked-worker %d", worker);
			continue;
		}

		close(starting[1]);
		wait_for_end_of_file(lifeline);
		_exit(0);
	}
	close(lifeline[0]);
	wait_for_end_of_file(starting);
}

static void stop_workers(void)
{
	close(lifeline[1]);
	while (wait(NULL) > 0 || errno == EINTR) {
	}
}

static void prepare(int version)
{
	signal(SIGPIPE, SIG_IGN);
	detach("before");
	record("main %d", version);

	acquire_resources();
	open_sockets(version);
	if (has("exit_handler", "yes"))
		atexit(save_state);
	if (has("fork_handler", "yes")) {
		sem_init(&thread_has_started, 0, 0);
		pthread_atfork(NULL, NULL, restart_background_thread);
	}

	configure_process("before");
	if (has("thread", "idle"))
		start_thread(idle);
	if (has("thread", "serving"))
		start_status_thread();
}

static sam_recovery_policy_t policy(void)
{
	int flags = has("recovery", "quit") ? SAM_RECOVERY_POLICY_QUIT : SAM_RECOVERY_POLICY_RESTART;

	if (has("cluster", "quorum"))
		flags |= SAM_RECOVERY_POLICY_QUORUM;
	if (has("cluster", "cmap"))
		flags |= SAM_RECOVERY_POLICY_CMAP;
	return flags;
}

/* Records what the instance has inherited. */
static void record_attributes(void)
{
	unsigned long blocked = 0, ignored = 0, caught = 0;
	struct rlimit files;
	sigset_t mask;

	pthread_sigmask(SIG_SETMASK, NULL, &mask);
	for (int number = 1; number <= SIGSYS; number++) {
		struct sigaction action;
		unsigned long bit = 1UL << (number - 1);

		sigaction(number, NULL, &action);
		if (sigismember(&mask, number))
			blocked |= bit;
		if (action.sa_handler == SIG_IGN)
			ignored |= bit;
		else if (action.sa_handler != SIG_DFL)
			caught |= bit;
	}
	getrlimit(RLIMIT_NOFILE, &files);

	record("attributes blocked=%lx ignored=%lx caught=%lx priority=%d uid=%d dumpable=%d files=%lu", blocked,
	       ignored, caught, priority(), getuid(), prctl(PR_GET_DUMPABLE), (unsigned long)files.rlim_cur);
}

static void become_instance(void)
{
	/* Only the scenario "hang" can afford a short interval: on a loaded machine it would find false hangs. */
	int interval_ms = has("scenario", "hang") ? 200 : 100000;
	unsigned int id = 0;

	CALL(sam_initialize, interval_ms, policy());
	CALL(sam_register, &id);
	record("registered");

	detach("after");
	configure_process("after");
	if (has("workers", "yes"))
		start_workers();
	if (has("health", "callback"))
		CALL(sam_hc_callback_register, report_health);

	CALL(sam_data_restore, &counter, sizeof(counter));
	counter++;
	CALL(sam_data_store, &counter, sizeof(counter));
	if (!has("scenario", "hang"))
		CALL(sam_start);

	record_attributes();
	record("ready id=%u counter=%d", id, counter);
}

/* Tells the workers to reload, by signalling the whole process group. The master receives each signal, too. */
static void reload_workers(void)
{
	for (int i = 0; i < RELOADS; i++) {
		int before = times_received(SIGHUP);

		kill(0, SIGHUP);
		while (!has("signals", "ignored-before") && times_received(SIGHUP) == before)
			usleep(1000);

		/* Leaves time for an echo, which would otherwise merge with the next signal. */
		usleep(10000);
	}
	record("reloaded %d", times_received(SIGHUP));
}

static _Noreturn void upgrade(int version, char **argv)
{
	char next[16];

	snprintf(next, sizeof(next), "%d", version + 1);
	setenv("HABITS_VERSION", next, 1);
	if (has("workers", "yes"))
		stop_workers();
	CALL(sam_finalize);
	execv(argv[0], argv);
	fail("execv");
}

static _Noreturn void shut_down(void)
{
	/* Fails if health checking is not started, or if a signal has killed corosync's parent process. */
	sam_stop();
	exit(CLEAN_EXIT_STATUS);
}

int main(int argc, char **argv)
{
	const char *upgraded_to = getenv("HABITS_VERSION");
	int version = upgraded_to != NULL ? atoi(upgraded_to) : 1;

	(void)argc;
	choose_habits(argv + 1);
	journal_open("journal");
	if (has("title", "yes"))
		memset(argv[0], '-', strlen(argv[0]));
	prepare(version);
	become_instance();

	while (times_received(SIGTERM) == 0) {
		serve_clients(10);
		if (has("health", "heartbeat"))
			sam_hc_send();

		switch (take_command()) {
		case CRASH:
			raise(SIGSEGV);
			break;
		case HANG:
			CALL(sam_start);
			idle(NULL);
			break;
		case PAUSE:
			CALL(sam_stop);
			CALL(sam_start);
			record("resumed");
			break;
		case RELOAD:
			reload_workers();
			break;
		case UPGRADE:
			upgrade(version, argv);
		case EXIT:
			shut_down();
		}
	}
	shut_down();
}
