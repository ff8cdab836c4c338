/* Measures how late the warning is for a program with many threads, all of which the diagnosis would like to examine: ns from
 * the end of the interval until the instance has received the signal.
 * usage: warning_threads INTERVAL_MS THREADS */
#include "bench.h"

#include <pthread.h>

static void *idle(void *unused)
{
	for (;;)
		pause();
	return unused;
}

int main(int argc, char **argv)
{
	unsigned long interval_ms = argument(argc, argv, 1);
	unsigned long threads = argument(argc, argv, 2);
	pthread_attr_t small;
	pthread_t thread;
	sigset_t warning;
	uint64_t started;

	MUST(sam_initialize((int)interval_ms, SAM_RECOVERY_POLICY_RESTART) == CS_OK);
	MUST(sam_warn_signal_set(SIGUSR1) == CS_OK);
	MUST(sam_register(NULL) == CS_OK);

	sigemptyset(&warning);
	sigaddset(&warning, SIGUSR1);
	MUST(pthread_sigmask(SIG_BLOCK, &warning, NULL) == 0);
	pthread_attr_init(&small);
	pthread_attr_setstacksize(&small, 256 * 1024);
	for (unsigned long i = 0; i < threads; i++)
		MUST(pthread_create(&thread, &small, idle, NULL) == 0);

	MUST(sam_start() == CS_OK);
	started = now();
	MUST(sam_hc_send() == CS_OK);
	MUST(sigwaitinfo(&warning, NULL) == SIGUSR1);
	print((double)now() - (double)(started + interval_ms * MS));
	end_supervised();
}
