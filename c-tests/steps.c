/*
 * Executes scripts: steps SCRIPT [SCRIPT OF INSTANCE 1] [SCRIPT OF INSTANCE 2] ..
 *
 * An instance goes on with the first script behind its `register`, then executes the script with its number, or the last
 * one. Statements are separated by ';'. A statement is one of the commands below with its arguments, or several
 * statements in braces. A call of the library that fails ends the program with 99, unless one of these is before it: `try`
 * prints the code, `refused` prints the code if it is not CS_ERR_BAD_HANDLE, and `any` prints nothing.
 *
 * Without a script, commands come from standard input, one per line, and each prints a line:
 *
 *   <CLOCK_MONOTONIC in ms> <pid> <command> <result>
 *
 * All instances read the same input, so a command goes to the instance that runs at that time.
 */
#include "observe.h"

#include <arpa/inet.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <stddef.h>
#include <sys/mount.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timex.h>
#include <sys/un.h>

/* Memory shared by all processes of the program. */
static struct {
	pid_t supervisor, instance;
	volatile pid_t child; /* the last process that `fork` made */
	unsigned int registers, instances[16]; /* the calls of sam_register, and the instances of each */
	volatile int set[128]; /* by each letter, how often `set` was executed and not awaited yet */
	long long marked_ms, used_ms;
	uint64_t stored, storing; /* versions of the data of `fill` */
	size_t sizes[2];          /* the sizes of these versions, odd and even */
} * shared;

static unsigned int instance;
static __thread int is_quiet; /* set by `any` */
static pid_t parent, starter;
static pthread_t last_thread;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static int is_interactive, is_beating, has_lived, own_file;
static volatile sig_atomic_t caught = 1, value, calls, is_unhealthy;
static const char *reactions[NSIG], *check, *at_exit, *at_fork;
static uint64_t large[(64 << 20) / sizeof(uint64_t)];
static char result[16]; /* what a call has found, to be printed with its code */

/* For `execute`: the statement is a line of standard input, which prints a result even if it calls nothing. */
#define TOLD -1

static void run(const char *at);
static void execute(const char *at, int expected);

/* The commands. One that calls a `function` of the library has `call`, which returns the code. Others have `execute`. */
static struct command {
	const char *word, *function;
	int (*call)(const char *at);
	void (*execute)(const char *at);
} commands[256], *commands_end = commands;

/* Adds a command to the list, and begins its function. `at` is the text of the script behind the name of the command. */
#define DEFINE(type, name, ...)                                                 \
	static type do_##name(const char *at);                                  \
	__attribute__((constructor)) static void add_##name(void)               \
	{                                                                       \
		*commands_end++ = (struct command){.word = #name, __VA_ARGS__}; \
	}                                                                       \
	static type do_##name(const char *at __attribute__((unused)))
#define COMMAND(name) DEFINE(void, name, .execute = do_##name)
#define CALL(name, called) DEFINE(int, name, .function = #called, .call = do_##name)

/* Defines a command that is one expression. */
#define BRIEF(name, expression)     \
	COMMAND(name)               \
	{                           \
		(void)(expression); \
	}
#define BRIEF_CALL(name, called, arguments) \
	CALL(name, called)                  \
	{                                   \
		return called arguments;    \
	}

/* Defines a command that waits until a condition holds. */
#define AWAIT(name, condition)         \
	COMMAND(name)                  \
	{                              \
		while (!(condition)) { \
			wait_ms(5);    \
		}                      \
	}

/* Each of these functions moves `at` behind the word that it has read. */

static int is_end(const char *at)
{
	return strchr(";}", *at) != NULL;
}

static int is(const char **at, const char *word)
{
	size_t length = strlen(word);

	if (strncmp(*at, word, length) != 0 || strchr(" ;}", (*at)[length]) == NULL) {
		return 0;
	}
	*at += length + strspn(*at + length, " ");
	return 1;
}

static long number(const char **at)
{
	char *end;
	long found = strtol(*at, &end, 0);

	*at = end + strspn(end, " ");
	return found;
}

/* A number of bytes: a number, SIZE_MAX, or SSIZE_MAX, from which a number may be taken. */
static size_t size(const char **at)
{
	return is(at, "SIZE_MAX")    ? SIZE_MAX
	       : is(at, "SSIZE_MAX") ? SSIZE_MAX - (size_t)number(at)
				     : (size_t)number(at);
}

static int signal_number(const char **at)
{
	for (int i = 1; i < 32; i++) {
		if (is(at, sigabbrev_np(i))) {
			return i;
		}
	}
	return (int)number(at);
}

/* Returns the length of the text up to the end of the statement. */
static size_t length_of(const char *at)
{
	size_t length = strcspn(at, ";}");

	while (length > 0 && at[length - 1] == ' ') {
		length--;
	}
	return length;
}

/* Returns the youngest child of the supervisor that is not the instance, or 0. */
static pid_t spare(void)
{
	struct children children = children_of(shared->supervisor);
	pid_t found = 0;

	for (int i = 0; i < children.count; i++) {
		found = children.pids[i] == shared->instance ? found : children.pids[i];
	}
	return found;
}

/* Returns a number that `upgrade` has passed to this version of the program. */
static int variable(const char *name, int otherwise)
{
	return getenv(name) == NULL ? otherwise : atoi(getenv(name));
}

static pid_t process(const char **at)
{
	return is(at, "supervisor") ? shared->supervisor
	       : is(at, "instance") ? shared->instance
	       : is(at, "child")    ? shared->child
	       : is(at, "starter")  ? starter
	       : is(at, "spare")    ? spare()
	       : is(at, "first")    ? variable("FIRST", 0)
				    : (is(at, "self"), getpid());
}

/* ---- Output */

static void report(const char *what, int result)
{
	if (is_interactive) {
		observe("%lld %d %.*s %d", now_ms(), (int)getpid(), (int)length_of(what), what, result);
	} else {
		observe("%.*s", (int)length_of(what), what);
	}
}

BRIEF(say, report(at, caught))
BRIEF(who, do_say(getpid() == shared->supervisor ? "in the supervisor" : "in the instance"))
BRIEF(pid, observe("# pid of %u %ld", instance, (long)getpid()))
BRIEF(value, observe("value %d", (int)value))

/* Prints the blocked signals and the changed dispositions. */
COMMAND(signals)
{
	char list[512] = "";
	struct sigaction action;
	sigset_t blocked;

	pthread_sigmask(SIG_SETMASK, NULL, &blocked);
	for (int i = 1; i < 32; i++) {
		sigaction(i, NULL, &action);
		if (sigismember(&blocked, i) || action.sa_handler != SIG_DFL) {
			sprintf(list + strlen(list), " %s %s", sigabbrev_np(i),
				sigismember(&blocked, i)       ? "blocked"
				: action.sa_handler == SIG_IGN ? "ignored"
							       : "handled");
		}
	}
	observe("%s", list + 1);
}

/* ---- Calls of the library */

CALL(initialize, sam_initialize)
{
	int interval_ms = (int)number(&at);

	return (int)sam_initialize(interval_ms, is(&at, "quit") ? SAM_RECOVERY_POLICY_QUIT
						: is_end(at)	? SAM_RECOVERY_POLICY_RESTART
								: (sam_recovery_policy_t)number(&at));
}

/* Checks what every instance is promised: its id, its parent, and the memory of the program as it was here. */
CALL(register, sam_register)
{
	pid_t caller = shared->supervisor = getpid();
	unsigned int *instances = &shared->instances[shared->registers++];
	int is_null = is(&at, "null"), code;

	EXPECT(shared->registers <= 16);
	code = (int)sam_register(is_null ? NULL : &instance);
	if (code != CS_OK && *instances > 0) {
		observe("the program's code runs in the supervisor");
		_exit(1);
	} else if (code != CS_OK) {
		return code;
	}
	shared->instance = getpid();
	++*instances;
	instance = is_null ? *instances : instance;
	parent = caller;
	EXPECT(getpid() != caller && (getppid() == caller || getppid() == 0));
	EXPECT(instance == *instances && !has_lived++);
	if (is_interactive) {
		report("register", code);
		report("instance", (int)instance);
		report("supervisor", (int)caller);
	} else if (!is(&at, "quietly")) {
		observe("instance %u", instance);
	}
	return code;
}

static int healthy(void)
{
	calls++;
	if (check != NULL) {
		execute(check, CS_OK);
	}
	return is_unhealthy;
}

/* callback [none|STATEMENT] */
CALL(callback, sam_hc_callback_register)
{
	int is_none = is(&at, "none");

	check = is_end(at) ? NULL : at;
	return (int)sam_hc_callback_register(is_none ? NULL : healthy);
}

/* store_size [null] SIZE */
CALL(store_size, sam_data_store)
{
	const void *from = is(&at, "null") ? NULL : large;

	return (int)sam_data_store(from, size(&at));
}

CALL(getsize, sam_data_getsize)
{
	size_t found;
	int code = (int)sam_data_getsize(is(&at, "null") ? NULL : &found);

	if (code == CS_OK) {
		snprintf(result, sizeof(result), "%lu bytes", (unsigned long)found);
	}
	return code;
}

/* restore [null] SIZE. Prints the buffer if something was written there. */
CALL(restore, sam_data_restore)
{
	char buffer[64] = "--------";
	char *to = is(&at, "null") ? NULL : buffer;
	int code = (int)sam_data_restore(to, size(&at));

	if (buffer[0] != '-') {
		snprintf(result, sizeof(result), "%.8s", buffer);
	}
	return code;
}

/* Stores this number of bytes, in which each word has the version of the data. */
CALL(fill, sam_data_store)
{
	size_t words = size(&at) / sizeof(uint64_t), i;
	int code;

	shared->storing = shared->stored + 1;
	shared->sizes[shared->storing % 2] = words * sizeof(uint64_t);
	for (i = 0; i < words; i++) {
		large[i] = shared->storing << 32 ^ i;
	}
	code = (int)sam_data_store(large, words * sizeof(uint64_t));
	if (code == CS_OK) {
		shared->stored = shared->storing;
	}
	return code;
}

/* Restores data of `fill`, which must be whole: that of the last store, or of one that was cut off. Returns 0 otherwise. */
CALL(whole, sam_data_restore)
{
	size_t found = 0, i;
	int code = (int)sam_data_getsize(&found);
	uint64_t version = 0;

	if (code == CS_OK && found > 0 && found <= sizeof(large)) {
		code = (int)sam_data_restore(large, found);
		version = large[0] >> 32;
	}
	for (i = 0; i < found / sizeof(uint64_t) && large[i] == (version << 32 ^ i); i++) {
	}
	if (found != shared->sizes[version % 2] || i < found / sizeof(uint64_t) ||
	    (version != shared->stored && version != shared->storing)) {
		observe("%lu bytes are not whole", (unsigned long)found);
		return 0;
	}
	shared->stored = shared->storing = version;
	return code;
}

BRIEF_CALL(store, sam_data_store, (is_end(at) ? NULL : at, length_of(at)))
BRIEF_CALL(start, sam_start, ())
BRIEF_CALL(stop, sam_stop, ())
BRIEF_CALL(finalize, sam_finalize, ())
BRIEF_CALL(mark_failed, sam_mark_failed, ())
BRIEF_CALL(heartbeat, sam_hc_send, ())
BRIEF_CALL(warn_signal, sam_warn_signal_set, (signal_number(&at)))

/* ---- Time. After `beat`, the program sends heartbeats while it waits. */

static void wait_ms(long ms)
{
	long long until_ms = now_ms() + ms;

	while (is_beating && now_ms() < until_ms) {
		execute("heartbeat", CS_OK);
		sleep_ms(is_beating);
	}
	if (now_ms() < until_ms) {
		sleep_ms(until_ms - now_ms());
	}
}

BRIEF(sleep, wait_ms(is_end(at) ? 1000000000 : number(&at)))
BRIEF(hang, (is_beating = 0, wait_ms(1000000000)))
BRIEF(beat, is_beating = is_end(at) ? 20 : (int)number(&at)) /* ms between two heartbeats */
BRIEF(silence, is_beating = 0)
BRIEF(set, __sync_fetch_and_add(&shared->set[*at & 127], 1))
BRIEF(unhealthy, is_unhealthy = 1)
BRIEF(time, 0)

/* Waits until a process has executed `set` with the same letter, once for each `await`. */
COMMAND(await)
{
	while (shared->set[*at & 127] == 0) {
		wait_ms(1);
	}
	__sync_fetch_and_sub(&shared->set[*at & 127], 1);
}

/* within MS STATEMENT: prints how long the statement took if that is longer. */
COMMAND(within)
{
	long long most_ms = number(&at), begin_ms = now_ms();

	execute(at, CS_OK);
	if (now_ms() - begin_ms > most_ms) {
		observe("after %lld ms", now_ms() - begin_ms);
	}
}

/* Waits until the parent has ended. */
COMMAND(orphan)
{
	while (getppid() == parent) {
		wait_ms(1);
	}
	parent = getppid();
}

/* Uses the processor for so many ms, without a system call. */
COMMAND(compute)
{
	long long until_ms = now_ms() + number(&at);

	while (now_ms() < until_ms) {
		if (is_beating) {
			execute("heartbeat", CS_OK);
		}
	}
}

COMMAND(mark)
{
	shared->marked_ms = now_ms();
	shared->used_ms = stat_of(shared->supervisor).processor_ms;
}

/* Prints whether this number of ms has passed since `mark`, and at most 20 s more. */
COMMAND(elapsed)
{
	long long took_ms = now_ms() - shared->marked_ms, least_ms = number(&at);

	observe(took_ms >= least_ms && took_ms < least_ms + 20000 ? "in time" : "after %lld ms", took_ms);
}

/* Prints whether the supervisor has used the processor since `mark`. */
COMMAND(idle)
{
	long long used_ms = stat_of(shared->supervisor).processor_ms - shared->used_ms;

	observe("the supervisor is %s", used_ms <= (now_ms() - shared->marked_ms) / 2 ? "idle" : "busy");
}

/* called LEAST MOST: prints how often callbacks and handlers were called since the last time, unless that is as expected. */
COMMAND(called)
{
	long least = number(&at), most = number(&at), seen = calls;

	calls = 0;
	if (seen < least || seen > most) {
		observe("called %ld times", seen);
	}
}

/* Changes the wall clock by so many s, for 2 ms. */
COMMAND(clock)
{
	struct timex there = {.modes = ADJ_SETOFFSET, .time.tv_sec = number(&at)};
	struct timex back = {.modes = ADJ_SETOFFSET, .time.tv_sec = -there.time.tv_sec};

	NEED(adjtimex(&there) >= 0, "set the clock");
	sleep_ms(2);
	EXPECT(adjtimex(&back) >= 0);
}

static void set_timer(int signal, long first_us, long every_us)
{
	struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = signal};
	struct itimerspec times = {.it_value.tv_nsec = first_us * 1000, .it_interval.tv_nsec = every_us * 1000};
	timer_t id;

	NEED(timer_create(CLOCK_MONOTONIC, &event, &id) == 0 && timer_settime(id, 0, &times, NULL) == 0, "set a timer");
}

/* timer SIGNAL FIRST_US EVERY_US */
COMMAND(timer)
{
	int signal = signal_number(&at);
	long first_us = number(&at);

	set_timer(signal, first_us, number(&at));
}

/* Kills this process at a random moment within so many us. */
BRIEF(die_within, set_timer(SIGKILL, now_ns() % number(&at) + 1, 0))

/* Sets the timers of setitimer(2), which all go off every 10 ms. */
COMMAND(itimers)
{
	const struct itimerval soon = {{0, 10000}, {0, 10000}};

	setitimer(ITIMER_REAL, &soon, NULL);
	setitimer(ITIMER_VIRTUAL, &soon, NULL);
	setitimer(ITIMER_PROF, &soon, NULL);
}

/* ---- Signals */

static void react(int number, siginfo_t *info, void *context)
{
	int saved = errno, was_quiet = is_quiet;

	(void)context;
	is_quiet = 0;
	calls++;
	caught = number;
	value = info->si_value.sival_int;
	execute(reactions[number], CS_OK);
	is_quiet = was_quiet;
	errno = saved;
}

/* on SIGNAL STATEMENT */
COMMAND(on)
{
	int number = signal_number(&at);

	reactions[number] = at;
	sigaction(number, &(struct sigaction){.sa_sigaction = react, .sa_flags = SA_SIGINFO}, NULL);
}

/* Blocks these signals and no others. */
COMMAND(block)
{
	sigset_t mask;

	sigemptyset(&mask);
	while (!is_end(at)) {
		sigaddset(&mask, signal_number(&at));
	}
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
}

/* kill PROCESS SIGNAL [VALUE] */
COMMAND(kill)
{
	pid_t target = process(&at);
	int signal = signal_number(&at);
	union sigval with = {.sival_int = (int)number(&at)};

	if (target <= 0 || (with.sival_int == 0 ? kill(target, signal) : sigqueue(target, signal, with)) != 0) {
		observe("no process to signal");
	}
}

BRIEF(note, do_on("TERM say warned"))
BRIEF(leave, do_on("TERM exit 0"))
BRIEF(ignore, signal(signal_number(&at), SIG_IGN))
BRIEF(reset, signal(signal_number(&at), SIG_DFL))
BRIEF(raise, raise(signal_number(&at)))

/* ---- Processes and threads */

/* Forks a process that executes a statement. */
COMMAND(fork)
{
	pid_t caller = getpid(), child;

	shared->child = 0;
	child = fork();
	NEED(child >= 0, "fork");
	if (child == 0) {
		parent = caller;
		is_beating = 0;
		shared->child = getpid();
		execute(at, CS_OK);
		_exit(0);
	}
	while (shared->child == 0) {
		sched_yield();
	}
}

/* Goes on in a forked process. The other one exits with 0 after so many ms. */
COMMAND(go_on)
{
	pid_t child;

	parent = getpid();
	child = fork();
	if (child != 0) {
		sleep_ms(number(&at));
		_exit(child < 0);
	}
}

COMMAND(exec)
{
	char text[256];
	char *words[16] = {NULL};

	snprintf(text, sizeof(text), "%.*s", (int)strcspn(at, ";}"), at);
	words[0] = strtok(text, " ");
	for (int i = 1; i < 15 && words[i - 1] != NULL; i++) {
		words[i] = strtok(NULL, " ");
	}
	execvp(words[0], words);
	_exit(127);
}

COMMAND(wait)
{
	int status = 0;

	if (waitpid(-1, &status, 0) < 0 || status != 0) {
		observe("the child ended with status %x", status);
	}
}

/* Waits for children for ever. */
COMMAND(reap)
{
	for (;;) {
		pid_t found = waitpid(-1, NULL, 0);

		if (found > 0) {
			observe("# reaped %d", (int)found);
		} else {
			sleep_ms(1);
		}
	}
}

/* Uses the heap for ever. */
COMMAND(allocate)
{
	for (;;) {
		void *volatile block = malloc(70000);

		free(block);
	}
}

/* Waits until the supervisor has this number of children. */
AWAIT(children, children_of(shared->supervisor).count == atoi(at))

/* Waits until the supervisor sleeps. */
AWAIT(settle, stat_of(shared->supervisor).state == 'S')

static void *in_thread(void *at)
{
	execute(at, CS_OK);
	return NULL;
}

BRIEF(thread, NEED(pthread_create(&last_thread, NULL, in_thread, (void *)at) == 0, "start a thread"))

/* Cancels the last thread, and waits for its end. */
COMMAND(cancel_other)
{
	pthread_cancel(last_thread);
	pthread_join(last_thread, NULL);
}

COMMAND(with_lock)
{
	pthread_mutex_lock(&mutex);
	execute(at, CS_OK);
	pthread_mutex_unlock(&mutex);
}

static void before_fork(void)
{
	pthread_mutex_lock(&mutex);
	execute(at_fork, CS_OK);
}

static void after_fork(void)
{
	execute(at_fork, CS_OK);
	pthread_mutex_unlock(&mutex);
}

/* Sets a statement that the handlers of fork(3) execute with the lock. */
BRIEF(atfork, (at_fork = at, pthread_atfork(before_fork, after_fork, after_fork)))

static __thread const char *at_next_fork;

static void before_next_fork(void)
{
	run(at_next_fork == NULL ? "" : at_next_fork + 1);
	at_next_fork = NULL;
}

/* next_fork { STATEMENTS }: they are executed before the next fork(3) of this thread, in a handler. */
BRIEF(next_fork, (at_next_fork = at, pthread_atfork(before_next_fork, NULL, NULL)))

static void at_end(void)
{
	execute(at_exit, CS_OK);
}

/* Stops a process for so many ms, as a debugger does. */
static void trace(int request, const char *at)
{
	pid_t target = process(&at);

	NEED(ptrace(request, target, NULL, NULL) == 0, "trace a process");
	if (request == PTRACE_SEIZE) {
		ptrace(PTRACE_INTERRUPT, target, NULL, NULL);
	}
	waitpid(target, NULL, __WALL);
	sleep_ms(number(&at));
	ptrace(PTRACE_DETACH, target, NULL, NULL);
}

BRIEF(attach, trace(PTRACE_ATTACH, at)) /* by SIGSTOP */
BRIEF(hold, trace(PTRACE_SEIZE, at))    /* without a signal */
BRIEF(atexit, (at_exit = at, atexit(at_end)))
BRIEF(exit, exit((int)number(&at)))
BRIEF(daemon, daemon(1, 1))
BRIEF(setsid, setsid())
BRIEF(subreaper, prctl(PR_SET_CHILD_SUBREAPER, 1))
BRIEF(end_thread, pthread_exit(NULL))
BRIEF(cancel, pthread_cancel(pthread_self()))
BRIEF(testcancel, pthread_testcancel())
BRIEF(asynchronous, pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, NULL))

/* ---- Rights, limits, memory and files */

/* user ID [SAVED]. An ordinary user stays what it is. */
COMMAND(user)
{
	uid_t id = (uid_t)number(&at), saved = is_end(at) ? id : (uid_t)number(&at);

	if (geteuid() == 0 || id == 0 || saved != id) {
		NEED(setresgid(id, id, saved) == 0 && setresuid(id, id, saved) == 0, "become another user");
	}
}

/* limit PROCESS NPROC|NOFILE|AS VALUE, or max for no limit. For AS, `more` VALUE counts from the present size. */
COMMAND(limit)
{
	pid_t target = process(&at);
	int resource = is(&at, "NPROC") ? RLIMIT_NPROC : is(&at, "AS") ? RLIMIT_AS : (is(&at, "NOFILE"), RLIMIT_NOFILE);
	rlim_t from = is(&at, "more") ? address_space() : 0;

	set_limit(target, resource, is(&at, "max") ? RLIM_INFINITY : from + (rlim_t)number(&at));
}

COMMAND(fill_heap)
{
	void *volatile block;

	for (size_t size = 1 << 16; size > 0; size /= 2) {
		while ((block = malloc(size)) != NULL) {
		}
	}
}

/* Uses this number of MiB of memory in small pages, so that a fork takes 4 ms or more. */
COMMAND(memory)
{
	size_t size = (size_t)number(&at) << 20;
	char *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	long long began_ms;

	NEED(memory != MAP_FAILED, "have much memory");
	madvise(memory, size, MADV_NOHUGEPAGE);
	memset(memory, 1, size);
	began_ms = now_ms();
	do_fork("set F");
	NEED(now_ms() - began_ms >= 4, "make a fork slow");
}

/* Maps 1 TiB of address space, which a core dump visits page by page, with almost no memory behind it. */
COMMAND(space)
{
	size_t size = (size_t)1 << (sizeof(size_t) > 4 ? 40 : 31);
	char *space = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	NEED(space != MAP_FAILED, "map the address space");
	space[0] = space[size - 1] = 1;
}

/* Uses 1 MiB of the stack. */
COMMAND(stack)
{
	volatile char stack[1 << 20];

	for (size_t i = 0; i < sizeof(stack); i += 1024) {
		stack[i] = 1;
	}
}

/* close FIRST LAST */
COMMAND(close)
{
	for (int fd = (int)number(&at); fd <= atoi(at); fd++) {
		close(fd);
	}
}

/* copy FROM TO: duplicates a descriptor. */
COMMAND(copy)
{
	int from = (int)number(&at);

	dup2(from, (int)number(&at));
}

/* Opens a file of the program under this number of descriptors. */
COMMAND(files)
{
	long count = number(&at);

	for (own_file = memfd_create("own", 0); count > 1; count--) {
		NEED(dup(own_file) >= 0, "open files");
	}
}

BRIEF(file, do_say(lseek(own_file, 0, SEEK_END) == 0 ? "the file is empty" : "the file was written to"))

/* Keeps the program on the first processor that it may use. */
COMMAND(one_processor)
{
	cpu_set_t processors, first;
	int i = 0;

	sched_getaffinity(0, sizeof(processors), &processors);
	while (!CPU_ISSET(i, &processors)) {
		i++;
	}
	CPU_ZERO(&first);
	CPU_SET(i, &first);
	sched_setaffinity(0, sizeof(first), &first);
}

/* priority NUMBER: gives the calling thread a real-time priority. */
COMMAND(priority)
{
	struct sched_param parameters = {.sched_priority = (int)number(&at)};

	NEED(sched_setscheduler(0, SCHED_RR, &parameters) == 0, "have a real-time priority");
}

COMMAND(priority_of)
{
	static const char *const names[] = {"SCHED_OTHER", "SCHED_FIFO", "SCHED_RR"};
	struct sched_param parameters;
	pid_t target = process(&at);

	sched_getparam(target, &parameters);
	observe("%s %d", names[sched_getscheduler(target) % 3], parameters.sched_priority);
}

/* Ends the process without exit handlers. */
BRIEF(quick_exit, _exit(0))

static char **own_arguments;
static int listener = -1;
static struct sockaddr_in address;

/* Listens on a port of this machine, which is the same each time. */
COMMAND(listen)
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

BRIEF(close_listener, close(listener))

static void set_variable(const char *name, int to)
{
	char text[16];

	sprintf(text, "%d", to);
	setenv(name, text, 1);
}

/* Ends the session, and executes the program again, unless that has happened so many times. */
COMMAND(upgrade)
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
COMMAND(supervisors)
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
BRIEF(connect, observe("a client is %s", is_refused() ? "refused" : "accepted"))

/* Waits until the kernel refuses new clients. */
AWAIT(refusal, is_refused())

/* Makes a /dev/log that is full and never read. Needs a mount namespace of its own, see unshare(1). */
COMMAND(full_syslog)
{
	struct sockaddr_un path = {AF_UNIX, "/dev/log"};
	int log = socket(AF_UNIX, SOCK_DGRAM, 0), sender = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);

	NEED(mount("none", "/dev", "tmpfs", 0, NULL) == 0, "mount a private /dev");
	EXPECT(bind(log, (struct sockaddr *)&path, sizeof(path)) == 0);
	while (sendto(sender, "<29>full", 8, 0, (struct sockaddr *)&path, sizeof(path)) == 8) {
	}
	EXPECT(errno == EAGAIN);
}

/* scribble zeros|ones|random|now|future FLAGS: writes to every word that is shared with the supervisor. A time may have flags
 * in its lowest two bits. */
COMMAND(scribble)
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
COMMAND(used)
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

/* Ends the process if there is something behind the standard descriptors. */
COMMAND(astray)
{
	for (int fd = 0; fd < 3; fd++) {
		EXPECT(write(fd, "accident", 8) < 0);
	}
}

static void install(struct sock_filter *filter, unsigned short length)
{
	struct sock_fprog program = {length, filter};

	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	NEED(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0, "install a seccomp filter");
}

/* Allows no system call from now on but exit, the return from a signal handler, and writes to standard output. */
COMMAND(seccomp)
{
	const int low_half = __BYTE_ORDER == __BIG_ENDIAN ? 4 : 0;
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_exit_group, 4, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_rt_sigreturn, 3, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_write, 0, 3),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[0]) + low_half),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, STDOUT_FILENO, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
	};

	install(filter, sizeof(filter) / sizeof(filter[0]));
}

/* without_pidfd: makes pidfd_open fail from now on, as it does on old kernels and under some filters. */
COMMAND(without_pidfd)
{
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_open, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	install(filter, sizeof(filter) / sizeof(filter[0]));
}

/* unshare pid|time: puts the children of this process into a new namespace. */
COMMAND(unshare)
{
	int kind = is(&at, "time") ? CLONE_NEWTIME : CLONE_NEWPID;

	NEED(unshare(kind) == 0 || unshare(CLONE_NEWUSER | kind) == 0, "make a namespace");
}

/* ---- The interpreter */

/* at NUMBER STATEMENT: for that instance only */
COMMAND(at)
{
	if (instance == (unsigned int)number(&at)) {
		execute(at, CS_OK);
	}
}

/* repeat NUMBER STATEMENT */
COMMAND(repeat)
{
	for (long count = number(&at); count > 0; count--) {
		execute(at, CS_OK);
	}
}

/* Ignores the codes of calls. */
COMMAND(any)
{
	int was_quiet = is_quiet;

	is_quiet = 1;
	execute(at, CS_OK);
	is_quiet = was_quiet;
}

BRIEF(try, execute(at, 0))
BRIEF(refused, execute(at, CS_ERR_BAD_HANDLE))

/* Calls the library, which must return the code `expected`. Without one, prints the code. */
static void call(const struct command *command, const char *at, int expected)
{
	int code;

	result[0] = '\0';
	code = command->call(at);
	if (is_quiet) {
		return;
	}
	if (result[0] != '\0') {
		observe("%s", result);
	}
	if (is_interactive && (command->call != do_register || code != CS_OK)) {
		report(command->word, code);
	} else if (!is_interactive && expected == CS_OK) {
		expect_code(code, CS_OK, command->function);
	} else if (!is_interactive && code != expected) {
		observe("%s: %d", command->function, code);
	}
}

/* Executes one statement. */
static void execute(const char *at, int expected)
{
	const struct command *command = commands;

	while (command < commands_end && (*at != *command->word || !is(&at, command->word))) {
		command++;
	}
	if (command->call != NULL) {
		call(command, at, expected);
	} else if (command->execute != NULL) {
		command->execute(at);
		if (expected == TOLD) {
			report(command->word, 1);
		}
	} else if (*at == '{') {
		run(at + 1);
	} else {
		GIVE_UP(99, "no such command: %s", at);
	}
}

/* Executes the statements up to the end of the script or of the block. */
static void run(const char *at)
{
	for (at += strspn(at, "; "); !is_end(at); at += strspn(at, "; ")) {
		int depth = 0;

		execute(at, CS_OK);
		for (; *at != '\0' && (depth > 0 || !is_end(at)); at++) {
			depth += (*at == '{') - (*at == '}');
		}
	}
}

/* Reads one byte at a time, because the rest of the input is for the next reader. Exits at the end of the input. */
static const char *read_line(void)
{
	static char lines[256][128]; /* handlers execute theirs later */
	static unsigned int count;
	char *line = lines[count++ % 256];

	for (int i = 0; i < 128 && TEMP_FAILURE_RETRY(read(STDIN_FILENO, line + i, 1)) == 1; i++) {
		if (line[i] == '\n') {
			line[i] = '\0';
			return line;
		}
	}
	exit(0);
}

static void obey_standard_input(void)
{
	struct pollfd input = {STDIN_FILENO, POLLIN, 0};

	is_interactive = 1;
	for (;;) {
		int ready = poll(&input, 1, is_beating ? is_beating : -1);

		if (is_beating && sam_hc_send() != CS_OK) {
			is_beating = 0;
			report("refused", 0);
		}
		if (ready > 0) {
			execute(read_line(), TOLD);
		}
	}
}

int main(int argc, char **argv)
{
	shared = new_memory(sizeof(*shared), MAP_SHARED);
	shared->supervisor = getpid();
	starter = getppid();
	own_arguments = argv;
	if (argc < 2) {
		obey_standard_input();
	}
	run(argv[1]);
	if (argc > 2) {
		run(argv[(int)instance + 1 < argc ? (int)instance + 1 : argc - 1]);
	}
	return 0;
}
