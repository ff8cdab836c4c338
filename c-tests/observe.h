/* Functions shared by the programs in this folder. */
#ifndef OBSERVE_H
#define OBSERVE_H

#include <corosync/sam.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* Constants that are newer than glibc 2.28 and the kernel headers of its time. */
#ifndef CLONE_NEWTIME
#define CLONE_NEWTIME 0x80
#endif
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif

/* Prints a line with one write(2), so that lines of several processes do not mix. A line that begins with '#' is a note
 * with a value that differs from run to run, such as a pid or a time. */
static inline void observe(const char *format, ...)
{
	char line[1024];
	va_list arguments;
	int length;

	va_start(arguments, format);
	length = vsnprintf(line, sizeof(line) - 1, format, arguments);
	va_end(arguments);
	if (length < 0 || length > (int)sizeof(line) - 2) {
		abort();
	}
	line[length++] = '\n';
	if (write(STDOUT_FILENO, line, (size_t)length) != length) {
		_exit(98);
	}
}

/* Returns CLOCK_MONOTONIC in ns. */
static inline long long now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000000000LL + now.tv_nsec;
}

/* Returns CLOCK_MONOTONIC in ms. A long of 32 bits holds only 24 days of them. */
static inline long long now_ms(void)
{
	return now_ns() / 1000000;
}

/* Sleeps for the whole time, also if signals arrive. */
static inline void sleep_ms(long ms)
{
	struct timespec left = {ms / 1000, ms % 1000 * 1000000L};

	while (nanosleep(&left, &left) != 0 && errno == EINTR) {
	}
}

/* Stays silent until the supervisor kills the instance. Returns after 30 s, in which case the test fails. */
static inline void hang(void)
{
	sleep_ms(30000);
	observe("the supervisor did not end the hang");
}

/* Prints a line, and ends the program from any state, without a restart. */
#define GIVE_UP(status, ...) (observe(__VA_ARGS__), sam_finalize(), _exit(status))

/* Fails the test unless the condition holds. */
#define EXPECT(condition) ((condition) ? (void)0 : GIVE_UP(99, "line %d: expected %s", __LINE__, #condition))

/* Skips the test unless this machine lets the program do `what`. */
#define NEED(condition, what) ((condition) ? (void)0 : GIVE_UP(77, "left out: cannot %s: %s", what, strerror(errno)))

/* Fails the test unless a call has returned CS_OK or the code `other`. */
static inline void expect_code(cs_error_t code, cs_error_t other, const char *call)
{
	if (code != CS_OK && code != other) {
		GIVE_UP(99, "%s: %d", call, (int)code);
	}
}

#define MUST(call) expect_code(call, CS_OK, #call)

/* Returns the name of a standard signal without "SIG". sigabbrev_np(3) needs glibc 2.32. */
static inline const char *signal_name(int signal)
{
#define NAME(name) [SIG##name] = #name
	static const char *const names[32] = {
		NAME(HUP),  NAME(INT),	  NAME(QUIT), NAME(ILL),  NAME(TRAP), NAME(ABRT), NAME(BUS),  NAME(FPE),
		NAME(KILL), NAME(USR1),	  NAME(SEGV), NAME(USR2), NAME(PIPE), NAME(ALRM), NAME(TERM), NAME(STKFLT),
		NAME(CHLD), NAME(CONT),	  NAME(STOP), NAME(TSTP), NAME(TTIN), NAME(TTOU), NAME(URG),  NAME(XCPU),
		NAME(XFSZ), NAME(VTALRM), NAME(PROF), NAME(WINCH), NAME(POLL), NAME(PWR), NAME(SYS),
	};
#undef NAME

	return names[signal];
}

static inline void on_signal(int number, void (*handler)(int))
{
	sigaction(number, &(struct sigaction){.sa_handler = handler}, NULL);
}

/* Returns new memory. With MAP_SHARED, it is the same for the supervisor and all instances. */
static inline void *new_memory(size_t size, int flags)
{
	void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS, -1, 0);

	EXPECT(memory != MAP_FAILED);
	return memory;
}

/* Forks a process that ends with its parent. */
static inline pid_t fork_dependent(void)
{
	pid_t parent = getpid(), child = fork();

	EXPECT(child >= 0);
	if (child == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)) {
		_exit(0);
	}
	return child;
}

/* Returns true if all bytes are equal. */
static inline int is_uniform(const char *bytes, size_t size)
{
	return size == 0 || memcmp(bytes, bytes + 1, size - 1) == 0;
}

/* A mapping that the process shares with others. */
struct mapping {
	uint64_t *start;
	size_t length, offset;
};

/* Finds the shared mappings of memory, without the one at `own` and the stored data. Returns their number. */
static inline int find_shared(struct mapping *found, int most, const void *own)
{
	FILE *maps = fopen("/proc/self/maps", "r");
	char line[512];
	int count = 0;

	EXPECT(maps != NULL);
	while (count < most && fgets(line, sizeof(line), maps) != NULL) {
		uintptr_t from, to;
		uint64_t offset;

		if (sscanf(line, "%" SCNxPTR "-%" SCNxPTR " rw-s %" SCNx64, &from, &to, &offset) == 3 &&
		    from != (uintptr_t)own && (strstr(line, "/dev/zero") != NULL || strstr(line, "/memfd:") != NULL) &&
		    strstr(line, "sam-data") == NULL) {
			found[count++] = (struct mapping){(uint64_t *)from, to - from, (size_t)offset};
		}
	}
	fclose(maps);
	return count;
}

/* Returns a random number (xorshift). */
static inline uint64_t any_number(uint64_t *state)
{
	*state ^= *state << 13;
	*state ^= *state >> 7;
	*state ^= *state << 17;
	return *state;
}

static inline int is_memory_file(int fd)
{
	char path[32], target[7];

	sprintf(path, "/proc/self/fd/%d", fd);
	return readlink(path, target, 7) == 7 && memcmp(target, "/memfd:", 7) == 0;
}

/* Returns the text of a file in /proc/PID until the next call. It is empty if there is no such process. */
static inline char *read_proc(pid_t process, const char *name)
{
	static char text[1 << 18];
	size_t length = 0;
	FILE *file;

	sprintf(text, "/proc/%d/%s", (int)process, name);
	file = fopen(text, "r");
	if (file != NULL) {
		length = fread(text, 1, sizeof(text) - 1, file);
		fclose(file);
	}
	text[length] = '\0';
	return text;
}

/* Fields of proc_pid_stat(5). */
struct process {
	char state; /* S for sleeping, T for stopped, 0 if there is no such process */
	int parent;
	long faults, processor_ms;
};

static inline struct process stat_of(pid_t process)
{
	struct process found = {0};
	long user = 0, system = 0;

	sscanf(read_proc(process, "stat"), "%*[^)]) %c %d %*d %*d %*d %*d %*u %ld %*u %*u %*u %ld %ld", &found.state,
	       &found.parent, &found.faults, &user, &system);
	found.processor_ms = (user + system) * 1000 / sysconf(_SC_CLK_TCK);
	return found;
}

/* The children of the first thread of a process, the oldest first. */
struct children {
	int count;
	pid_t pids[16];
};

static inline struct children children_of(pid_t process)
{
	struct children found = {0};
	char name[32], *at;

	sprintf(name, "task/%d/children", (int)process);
	for (at = read_proc(process, name); *at != '\0' && found.count < 16; at++) {
		found.pids[found.count++] = (pid_t)strtol(at, &at, 10);
	}
	return found;
}

/* Returns the size of this process's address space in bytes. */
static inline rlim_t address_space(void)
{
	long pages = atol(read_proc(getpid(), "statm"));

	NEED(pages > 0, "read the size of this process");
	return (rlim_t)pages * (rlim_t)getpagesize();
}

/* Sets a soft limit. RLIM_INFINITY stands for the hard limit. */
static inline void set_limit(pid_t process, int resource, rlim_t most)
{
	struct rlimit limit = {0, 0};

	prlimit(process, resource, NULL, &limit);
	limit.rlim_cur = most == RLIM_INFINITY ? limit.rlim_max : most;
	NEED(prlimit(process, resource, &limit, NULL) == 0 || errno == ESRCH, "set a limit");
}

#endif
