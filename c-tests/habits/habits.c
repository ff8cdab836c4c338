#include "habits.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "journal.h"

#define MAX_DESCRIPTORS 256
#define NOBODY 65534
#define REAL_TIME_PRIORITY 10
/* Large enough for a slow fork, after which libsam-rs keeps a spare. */
#define LARGE_HEAP (192 << 20)

static char **chosen;
static atomic_int received[NSIG];
static bool is_kept[MAX_DESCRIPTORS];

void choose_habits(char **arguments)
{
	chosen = arguments;
}

bool has(const char *name, const char *value)
{
	char wanted[64];

	snprintf(wanted, sizeof(wanted), "%s=%s", name, value);
	for (char **argument = chosen; *argument != NULL; argument++) {
		if (strcmp(*argument, wanted) == 0)
			return true;
	}
	return false;
}

static bool has_at(const char *name, const char *value, const char *moment)
{
	char timed[64];

	snprintf(timed, sizeof(timed), "%s-%s", value, moment);
	return has(name, timed);
}

void keep_descriptor(int fd)
{
	is_kept[fd] = true;
}

static void close_unknown_descriptors(void)
{
	for (int fd = STDERR_FILENO + 1; fd < MAX_DESCRIPTORS; fd++) {
		if (!is_kept[fd])
			close(fd);
	}
}

static void daemonize(void)
{
	pid_t parent = getpid();

	record("daemonizes");
	if (daemon(1, 1) != 0)
		fail("daemon");

	/* On a busy host, the parent could outlive a whole scenario, and its status 0 would be that of the instance. */
	while (getppid() == parent)
		usleep(1000);
}

void detach(const char *moment)
{
	if (has("daemon", moment))
		daemonize();
	if (has("close_all", moment))
		close_unknown_descriptors();
}

static void count_signal(int number)
{
	received[number]++;
}

int times_received(int number)
{
	const struct timespec at_once = { 0 };
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, number);
	if (sigtimedwait(&set, NULL, &at_once) == number)
		received[number]++;
	return received[number];
}

static void set_up_signal(int number, const char *moment)
{
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, number);
	if (has_at("signals", "caught", moment))
		signal(number, count_signal);
	else if (has_at("signals", "ignored", moment))
		signal(number, SIG_IGN);
	else if (has_at("signals", "blocked", moment))
		pthread_sigmask(SIG_BLOCK, &set, NULL);
}

static void set_limit(int resource, rlim_t value)
{
	if (setrlimit(resource, &(struct rlimit){ value, value }) != 0)
		fail("setrlimit");
}

static void lock_memory(void)
{
	/* The usual limit of an unprivileged user, which applies after setuid(2). */
	struct rlimit limit;
	getrlimit(RLIMIT_MEMLOCK, &limit);
	if (limit.rlim_max > 8 << 20)
		set_limit(RLIMIT_MEMLOCK, 8 << 20);

	/* Existing mappings would exceed that limit, and copying a large heap would starve other tests. */
	bool locks_current = geteuid() == 0 && has("setuid", "no") && has("heap", "small");
	if (mlockall(MCL_FUTURE | (locks_current ? MCL_CURRENT : 0)) != 0)
		fail("mlockall");
}

int priority(void)
{
	struct sched_param parameters = { 0 };

	sched_getparam(0, &parameters);
	return parameters.sched_priority;
}

static void become_real_time(void)
{
	const struct sched_param parameters = { .sched_priority = REAL_TIME_PRIORITY };

	/* An upgraded daemon has inherited the priority, and may no longer be allowed to set it. */
	if (priority() == 0 && sched_setscheduler(0, SCHED_FIFO, &parameters) != 0)
		fail("sched_setscheduler");
}

/* Kills the process if it changes a priority, like SystemCallFilter=~@resources of systemd. */
static void install_filter(void)
{
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_sched_setscheduler, 4, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_sched_setparam, 3, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_sched_setattr, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_setpriority, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
	};
	struct sock_fprog filter = { sizeof(rules) / sizeof(rules[0]), rules };

	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0)
		fail("seccomp");
}

void configure_process(const char *moment)
{
	set_up_signal(SIGTERM, moment);
	set_up_signal(SIGHUP, moment);

	if (has("mlockall", moment))
		lock_memory();
	if (has("real_time", moment))
		become_real_time();
	if (has("chroot", moment) && (chroot("empty") != 0 || chdir("/") != 0))
		fail("chroot");
	if (has("setuid", moment) && (setgid(NOBODY) != 0 || setuid(NOBODY) != 0))
		fail("setuid");
	if (has("non_dumpable", moment))
		prctl(PR_SET_DUMPABLE, 0);
	if (has("seccomp", moment))
		install_filter();
}

static void fill_heap(void)
{
	char *heap = mmap(NULL, LARGE_HEAP, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (heap == MAP_FAILED)
		fail("mmap");

	/* One written page makes fork(2) copy all page tables. The others can share the kernel's page of zeros. */
	madvise(heap, LARGE_HEAP, MADV_NOHUGEPAGE);
	heap[0] = 1;
	for (size_t offset = 0; offset < LARGE_HEAP; offset += 4096)
		(void)*(volatile char *)&heap[offset];
}

static void lock_pid_file(void)
{
	int fd = open("pid", O_RDWR | O_CLOEXEC);
	if (fd < 0)
		fail("pid file");
	keep_descriptor(fd);

	int result = has("pid_file", "flock") ? flock(fd, LOCK_EX | LOCK_NB) : lockf(fd, F_TLOCK, 0);
	record("pid-file %s", result == 0 ? "locked" : "busy");
}

void acquire_resources(void)
{
	set_limit(RLIMIT_CORE, 0);
	if (has("limit", "files"))
		set_limit(RLIMIT_NOFILE, 40);
	if (has("limit", "real-time"))
		set_limit(RLIMIT_RTTIME, 5000000);
	if (has("limit", "address-space"))
		set_limit(RLIMIT_AS, 1 << 30);

	if (has("heap", "large"))
		fill_heap();
	if (!has("pid_file", "no"))
		lock_pid_file();
}

void start_thread(void *(*body)(void *))
{
	pthread_attr_t attributes;
	pthread_t thread;
	sigset_t all, before;

	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, 256 << 10);
	sigfillset(&all);

	pthread_sigmask(SIG_SETMASK, &all, &before);
	errno = pthread_create(&thread, &attributes, body, NULL);
	if (errno != 0)
		fail("pthread_create");
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}
