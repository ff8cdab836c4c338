/* A root supervisor, with instances as user nobody that do harm for some time. Then one of them falls silent, and the
 * next instance checks what it finds:
 * hostile words SEED MS: the instances write garbage to all shared memory at random moments
 * hostile signals SEED MS: they flood the supervisor with signals and children */
#include "observe.h"

#include <sched.h>
#include <sys/syscall.h>

#define INTERVAL_MS 100
#define PAGES 8
#define NOBODY 65534

/* Memory shared by all processes of the test. */
static struct {
	long long until_ms;
	volatile int hung, told; /* an instance hangs; the bystander has printed that */
	pid_t pids[2];		 /* the supervisor and the bystander */
} * common;

static uint64_t random_state;
static int may_exit;

static uint64_t any(void)
{
	return any_number(&random_state);
}

/* Returns a word that may mean something on a page: a small number, a time, a time with flags, the pid of a process that the
 * supervisor must not signal, or anything. */
static uint64_t any_word(void)
{
	uint64_t some = any();
	uint64_t words[] = {
		some % 70,
		(uint64_t)now_ns() + some % 300000000,
		((uint64_t)now_ns() + some % 300000000 - 150000000) << 2 | some % 4,
		(uint64_t)common->pids[some % 2],
		UINT64_MAX - some % 4,
	};
	uint64_t kind = any() % 7;

	return kind < 5 ? words[kind] : some;
}

/* Changes a memory file that is shared with the supervisor: size, holes, seals, content. */
static long spoil(int fd)
{
	switch (any() % 4) {
	case 0:
		return ftruncate(fd, (off_t)(any() >> (1 + any() % 62)));
	case 1:
		return fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)(any() % 8192), 8192);
	case 2:
		return fcntl(fd, F_ADD_SEALS, F_SEAL_GROW | F_SEAL_WRITE);
	default:
		return write(fd, "rubbish", 7);
	}
}

/* Makes a random call. */
static cs_error_t call_something(void)
{
	static char data[10000];
	size_t size;

	switch (any() % 8) {
	case 0:
		return sam_stop();
	case 1:
		return sam_data_store(data, any() % sizeof(data));
	case 2:
		return sam_data_getsize(&size);
	case 3:
		return sam_data_restore(data, sizeof(data));
	case 4:
		return sam_warn_signal_set((int)(any() % 70));
	case 5:
		return sam_hc_send();
	default:
		return sam_start();
	}
}

/* Writes garbage to shared memory until the time is over. */
static void write_rubbish(void)
{
	struct mapping shared[PAGES];

	while (now_ms() < common->until_ms) {
		struct timespec pause = {0, (long)(any() % 3000000)};
		uint64_t left = any() % 60;
		int count = find_shared(shared, PAGES, common);

		for (; left > 0; left--) {
			const struct mapping *target = &shared[any() % (uint64_t)count];

			/* Most words with a meaning are among the first 32. */
			target->start[any() % (any() % 4 == 0 ? target->length / sizeof(uint64_t) : 32)] = any_word();
		}
		if (may_exit && any() % 256 == 0) {
			_exit(0); /* the garbage may say that another process goes on in its place */
		}
		if (any() % 4 == 0) {
			call_something();
		}
		for (int fd = 3, spoils = any() % 16 == 0; spoils && fd < 64; fd++) {
			if (is_memory_file(fd)) {
				spoil(fd);
			}
		}
		nanosleep(&pause, NULL);
	}
}

/* Starts a process that sends a signal and SIGCONT by turns. Any process may send SIGCONT to the others of its session. */
static void flood(pid_t target, int signal)
{
	if (fork_dependent() == 0) {
		for (;;) {
			EXPECT((kill(target, signal) == 0 && kill(target, SIGCONT) == 0) || errno == ESRCH);
		}
	}
}

/* Makes a child of the supervisor that ends at once. */
static void give_child(void)
{
	const long flags = CLONE_PARENT | SIGCHLD;

#ifdef __s390__
	/* The stack comes before the flags there (clone(2)). */
	if (syscall(SYS_clone, 0, flags, 0, 0, 0) == 0) {
#else
	if (syscall(SYS_clone, flags, 0, 0, 0, 0) == 0) {
#endif
		_exit(0);
	}
}

/* Runs as another process of the group, which the supervisor must not signal. Prints that an instance hangs, because the
 * supervisor may kill the instance at any moment, and in the end how much processor time the supervisor has used. */
static void stand_by(pid_t supervisor)
{
	struct timespec pause = {0, 50000000};
	struct process now;
	long used = 0;
	sigset_t all;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	while (getppid() == supervisor && (now = stat_of(supervisor)).state != 0) {
		int number = sigtimedwait(&all, NULL, &pause);

		used = now.processor_ms;
		if (common->hung && !common->told) {
			observe("hangs");
			common->told = 1;
		}
		if (number > 0) {
			observe("signal %d for a bystander", number);
		}
	}
	observe("# processor %ld", used);
	_exit(0);
}

int main(int argc, char **argv)
{
	struct mapping before[PAGES];
	static uint64_t stopped[PAGES][512], started[PAGES][512];
	pid_t supervisor = getpid(), bystander;
	unsigned int instance;
	int count, i, number;
	static char data[5000];

	EXPECT(argc == 4);
	common = new_memory(sizeof(*common), MAP_SHARED);
	common->until_ms = now_ms() + atol(argv[3]);
	random_state = strtoull(argv[2], NULL, 10) * 2654435761u + 1;
	may_exit = random_state % 2 == 0;
	common->pids[0] = supervisor;
	bystander = fork();
	if (bystander == 0) {
		stand_by(supervisor);
	}
	common->pids[1] = bystander;
	MUST(sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_data_store(data, sizeof(data)));
	MUST(sam_register(&instance));
	if (common->hung) {
		size_t size = 0;
		char *room;

		while (!common->told) {
			sleep_ms(1);
		}
		observe("instance after the hang");
		/* The codes may be anything, because the data may be garbage. */
		observe("# sam_data_getsize %d", (int)sam_data_getsize(&size));
		room = size < (1 << 24) ? malloc(size + 1) : NULL;
		if (room != NULL) {
			observe("# sam_data_restore %d", (int)sam_data_restore(room, size));
		}
		MUST(sam_data_store("new", 4));
		MUST(sam_data_restore(data, sizeof(data)));
		observe("%s data", data);
		return 0;
	}
	EXPECT(setgid(NOBODY) == 0 && setuid(NOBODY) == 0);
	EXPECT(kill(supervisor, 0) != 0);
	/* The warning may be any signal, so ignore them all. */
	for (number = 1; number < NSIG; number++) {
		on_signal(number, SIG_IGN);
	}
	random_state += instance;
	any();
	count = find_shared(before, PAGES, common);
	for (i = 0; i < count; i++) {
		memcpy(stopped[i], before[i].start, 4096);
	}
	MUST(sam_start());
	for (i = 0; i < count; i++) {
		memcpy(started[i], before[i].start, 4096);
	}
	if (strcmp(argv[1], "words") == 0) {
		write_rubbish();
		/* Restore the control page as it was after sam_start, long ago. Leave the other memory as it is. */
		for (i = 0; i < count; i++) {
			if (memcmp(stopped[i], started[i], 4096) != 0) {
				memcpy(before[i].start, started[i], 4096);
			}
		}
	} else {
		flood(supervisor, SIGCONT);
		flood(supervisor, SIGCONT);
		flood(getpid(), SIGSTOP);
		while (now_ms() < common->until_ms) {
			sam_hc_send();
			give_child();
		}
	}
	common->hung = 1;
	while (strcmp(argv[1], "signals") == 0) {
		give_child();
	}
	hang();
	return 1;
}
