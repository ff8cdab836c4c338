/* Usage: libqb_log file|function|hook|thread POLICY
 *
 * A daemon that logs through libqb at the debug level. Its first instance crashes, and its second exits. Each instance logs a
 * line, and so does the supervisor's exit handler.
 *
 * file:     logs to /run/debug.log and to a blackbox. The file has the descriptor that libqb reuses in a process of the library.
 * function: like `file`, but a filter function selects the lines.
 * hook:     like `file`, but libqb's own lines go to the deprecated log function, which writes to the file.
 * thread:   logs through libqb's thread, which is in the middle of a line while the program initializes and registers. */
#include "observe.h"

#include <glob.h>
#include <qb/qblog.h>
#include <qb/qbutil.h>
#include <semaphore.h>

/* The header of the first ring buffer follows the standard descriptors and the socket to corosync. */
enum { RING_BUFFER_FD = 4 };

static int32_t target;
static pid_t supervisor;
static sem_t is_writing;

static void log_all_to(int32_t to)
{
	EXPECT(qb_log_filter_ctl(to, QB_LOG_FILTER_ADD, QB_LOG_FILTER_FILE, "*", LOG_DEBUG) == 0);
}

static void select_line(struct qb_log_callsite *site)
{
	site->targets |= 1U << target;
}

static void write_line(const char *source, int32_t line, int32_t priority, const char *text)
{
	(void)text;
	dprintf(RING_BUFFER_FD, "%s:%d: %0200d\n", source, (int)line, (int)priority);
}

static void log_exit(void)
{
	if (getpid() == supervisor) {
		qb_log(LOG_INFO, "own line: supervisor");
	}
}

static void set_up_file(int has_filter_function)
{
	for (int fd = STDERR_FILENO + 1; fd <= RING_BUFFER_FD; fd++) {
		close(fd);
	}
	EXPECT(open("/dev/null", O_RDONLY) == RING_BUFFER_FD - 1);
	target = qb_log_file_open("/run/debug.log");
	EXPECT(target >= 0 && fcntl(RING_BUFFER_FD, F_GETFD) >= 0);

	if (has_filter_function) {
		EXPECT(qb_log_filter_fn_set(select_line) == 0);
	} else {
		log_all_to(target);
	}
	EXPECT(qb_log_ctl(target, QB_LOG_CONF_ENABLED, QB_TRUE) == 0);

	log_all_to(QB_LOG_BLACKBOX);
	EXPECT(qb_log_ctl(QB_LOG_BLACKBOX, QB_LOG_CONF_SIZE, 1 << 16) == 0);
	EXPECT(qb_log_ctl(QB_LOG_BLACKBOX, QB_LOG_CONF_ENABLED, QB_TRUE) == 0);
}

static int has_blackbox(void)
{
	glob_t files;

	return glob("/dev/shm/qb-libqb_log-*blackbox*", 0, NULL, &files) == 0;
}

/* Stands for a disk that does not answer. libqb's thread holds its lock meanwhile. */
static void write_forever(int32_t to, struct qb_log_callsite *site, struct timespec *time, const char *line)
{
	(void)to, (void)site, (void)time, (void)line;
	sem_post(&is_writing);
	for (;;) {
		pause();
	}
}

static void set_up_thread(void)
{
	sigset_t all, before;

	EXPECT(sem_init(&is_writing, 0, 0) == 0);
	target = qb_log_custom_open(write_forever, NULL, NULL, NULL);
	log_all_to(target);
	EXPECT(qb_log_ctl(target, QB_LOG_CONF_ENABLED, QB_TRUE) == 0);

	/* The thread stays in the supervisor, whose signals it must not take. */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	EXPECT(qb_log_thread_start() == 0);
	pthread_sigmask(SIG_SETMASK, &before, NULL);

	EXPECT(qb_log_ctl(target, QB_LOG_CONF_THREADED, QB_TRUE) == 0);
	qb_log(LOG_INFO, "starting");
	EXPECT(sem_wait(&is_writing) == 0);
}

int main(int argc, char **argv)
{
	unsigned int instance;
	int has_file;

	EXPECT(argc == 3);
	has_file = strcmp(argv[1], "thread") != 0;
	supervisor = getpid();
	qb_log_init("libqb_log", LOG_DAEMON, LOG_EMERG);
	if (has_file) {
		set_up_file(strcmp(argv[1], "function") == 0);
		atexit(log_exit);
	} else {
		set_up_thread();
	}

	if (strcmp(argv[1], "hook") == 0) {
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
		qb_util_set_log_function(write_line);
	}

	MUST(sam_initialize(0, (sam_recovery_policy_t)atoi(argv[2])));
	MUST(sam_register(&instance));
	MUST(sam_start());
	if (has_file) {
		qb_log(LOG_INFO, "own line: instance %u", instance);
		EXPECT(has_blackbox());
	}
	if (instance == 1) {
		raise(SIGKILL);
	}
	MUST(sam_stop());
	observe("stopped");
	return 0;
}
