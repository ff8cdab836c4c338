/* Commands that use, exhaust and damage memory. */
#include "steps.h"

#include <sys/stat.h>

/* Uses the heap for ever. */
COMMAND(allocate, "")
{
	for (;;) {
		void *volatile block = malloc(70000);

		free(block);
	}
}

COMMAND(fill_heap, "")
{
	void *volatile block;

	/* Under RLIMIT_AS alone, malloc could take the last pages, which sam_register needs for shared memory. RLIMIT_DATA
	 * stops malloc, and does not count shared memory. */
	EXPECT(setrlimit(RLIMIT_DATA, &(struct rlimit){.rlim_cur = 1, .rlim_max = 1}) == 0);
	for (size_t size = 1 << 16; size > 0; size /= 2) {
		while ((block = malloc(size)) != NULL) {
		}
	}
}

/* Returns the CPU time that a fork takes in the parent. Unlike the elapsed time, it does not grow on a busy host. */
static long long fork_time_ns(void)
{
	struct timespec before, after;
	pid_t child;

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &before);
	child = fork();
	NEED(child >= 0, "fork");
	if (child == 0) {
		_exit(0);
	}
	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &after);

	EXPECT(waitpid(child, NULL, 0) == child);
	return (after.tv_sec - before.tv_sec) * 1000000000LL + after.tv_nsec - before.tv_nsec;
}

/* Uses this number of MiB of memory in small pages, up to four times, until a fork takes 4 ms or more. */
COMMAND(memory, "<mib>")
{
	size_t size = (size_t)number(&at) << 20;
	int rounds = 0;

	do {
		char *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

		rounds++;
		NEED(rounds <= 4, "make a fork slow");
		NEED(memory != MAP_FAILED, "have much memory");
		madvise(memory, size, MADV_NOHUGEPAGE);
		memset(memory, 1, size);
		/* The first fork is slower than later ones, because it write-protects the new pages. */
		fork_time_ns();
	} while (fork_time_ns() < 4000000);
}

/* Maps address space, which a core dump visits page by page, with almost no memory behind it. */
static void map_space(size_t size)
{
	char *space = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	NEED(space != MAP_FAILED, "map the address space");
	space[0] = space[size - 1] = 1;
}

/* Returns the system CPU time of a child that dumps core with this much more address space. */
static long long dump_time_ms(size_t size)
{
	struct rusage usage;
	pid_t child = fork();

	EXPECT(child >= 0);
	if (child == 0) {
		map_space(size);
		abort();
	}

	EXPECT(wait4(child, NULL, 0, &usage) == child);
	return usage.ru_stime.tv_sec * 1000LL + usage.ru_stime.tv_usec / 1000;
}

/* Maps as much address space as a core dump visits in about 12 s of CPU time. The dump has to end by itself, because
 * Linux 6.12 visits all remaining pages even after SIGKILL. */
COMMAND(space, "")
{
	const unsigned long long limit = 1ULL << (sizeof(size_t) > 4 ? 40 : 31), wanted_ms = 12000, sample_ms = 300;
	unsigned long long size;

	for (size = 1 << 30; size < limit; size *= 2) {
		unsigned long long measured_ms = (unsigned long long)dump_time_ms((size_t)size);

		if (measured_ms >= sample_ms) {
			size = size * wanted_ms / measured_ms;
			break;
		}
	}

	map_space((size_t)(size < limit ? size : limit));
}

/* Uses 1 MiB of the stack. */
COMMAND(stack, "")
{
	volatile char stack[1 << 20];

	for (size_t i = 0; i < sizeof(stack); i += 1024) {
		stack[i] = 1;
	}
}

/* scribble zeros|ones|random|now|future FLAGS: writes to every word that is shared with the supervisor. A time may have flags
 * in its lowest two bits. */
COMMAND(scribble, "zeros|ones|random|now|future [<flags>]")
{
	uint64_t random = (uint64_t)now_ms() | 1, time = (uint64_t)now_ms() * 1000000, word;
	struct mapping pages[16];
	int count = find_shared(pages, 16, shared);

	word = is(&at, "zeros") ? 0 : is(&at, "ones") ? UINT64_MAX : 1;
	if (is(&at, "now")) {
		word = time;
	} else if (is(&at, "future")) {
		word = (time + UINT64_C(3600000000000)) << 2 | (uint64_t)number(&at);
	}
	for (int i = 0; i < count; i++) {
		for (size_t at_word = 0; at_word < pages[i].length / sizeof(uint64_t); at_word++) {
			pages[i].start[at_word] = word == 1 ? any_number(&random) : word;
		}
	}
}

/* Prints whether the memory files of this process use more than 1 MiB. */
COMMAND(used, "")
{
	long bytes = 0;
	struct stat status;

	for (int fd = 3; fd < 64; fd++) {
		if (is_memory_file(fd) && fstat(fd, &status) == 0) {
			bytes += (long)status.st_blocks * 512;
		}
	}
	observe(bytes > 1 << 20 ? "much memory" : "little memory");
}
