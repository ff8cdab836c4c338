/* Signal handlers make calls while they interrupt calls, in an instance with two threads. Each instance but the last crashes
 * meanwhile: interrupted INSTANCES. Restored data must always be what one store wrote. */
#include "every_call.h"

/* As many interruptions of each instance, or so long: a busy machine has less time for them. */
#define HANDLERS 200
#define LONGEST_MS 4000
#define MOST (1 << 20)

static volatile sig_atomic_t handled;
/* Held while the second thread has stopped health checking, because a crash at that time would be final. */
static pthread_mutex_t stopping = PTHREAD_MUTEX_INITIALIZER;
static long long until_ms;

static void handler(int number)
{
	static char buffer[MOST];

	(void)number;
	store_and_restore(buffer, MOST, 'H', 1 + (size_t)rand() % MOST);
	stop_and_start();
	handled++;
	ualarm(200, 0); /* from now, so that the interrupted call makes progress */
}

static void *beside(void *unused)
{
	static char buffer[MOST];

	for (unsigned int seed = 1; handled < HANDLERS && now_ms() < until_ms;) {
		store_and_restore(buffer, MOST, 'T', 1 + (size_t)rand_r(&seed) % MOST);
		pthread_mutex_lock(&stopping);
		stop_and_start();
		pthread_mutex_unlock(&stopping);
	}
	return unused;
}

/* The calls that meet sam_finalize. Any code is right, but none may block or crash. */
static void call_regardless(int number)
{
	sam_data_store(&number, sizeof(number));
	sam_stop();
	sam_start();
	handled++;
	if (number == SIGALRM) {
		ualarm(200, 0);
	}
}

static void *call_until_finalized(void *unused)
{
	while (sam_warn_signal_set(SIGTERM) == CS_OK) {
		call_regardless(0);
	}
	return unused;
}

int main(int argc, char **argv)
{
	static char buffer[MOST];
	unsigned int instance;
	pthread_t thread;
	sigset_t all, usual;

	on_signal(SIGALRM, handler);
	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(&instance));
	MUST(sam_start());
	until_ms = now_ms() + LONGEST_MS;
	/* The handler runs in this thread alone. */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &usual);
	pthread_create(&thread, NULL, beside, NULL);
	pthread_sigmask(SIG_SETMASK, &usual, NULL);
	ualarm(200, 0);
	for (unsigned int seed = 2; handled < HANDLERS && now_ms() < until_ms;) {
		store_and_restore(buffer, MOST, 'M', 1 + (size_t)rand_r(&seed) % MOST);
		stop_and_start();
	}
	if (argc == 2 && instance < (unsigned int)atoi(argv[1])) {
		pthread_mutex_lock(&stopping);
		raise(SIGKILL);
	}
	pthread_join(thread, NULL);
	on_signal(SIGALRM, call_regardless);
	observe("instance %u, all data whole", instance);
	pthread_create(&thread, NULL, call_until_finalized, NULL);
	for (int before = handled; handled < before + 10;) {
		sched_yield();
	}
	MUST(sam_finalize());
	pthread_join(thread, NULL);
	_exit(0);
}
