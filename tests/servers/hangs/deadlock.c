/* Two threads take two mutexes in opposite orders. */
#include <pthread.h>
#include <stdio.h>

static pthread_mutex_t accounts = PTHREAD_MUTEX_INITIALIZER;
static pthread_mutex_t ledger = PTHREAD_MUTEX_INITIALIZER;
static pthread_barrier_t both_hold_one;

static void *transfer(void *unused)
{
	pthread_mutex_lock(&accounts);
	pthread_barrier_wait(&both_hold_one);
	pthread_mutex_lock(&ledger);
	return unused;
}

static void *audit(void *unused)
{
	pthread_mutex_lock(&ledger);
	pthread_barrier_wait(&both_hold_one);
	puts("hanging");
	fflush(stdout);
	pthread_mutex_lock(&accounts);
	return unused;
}

int main(void)
{
	pthread_t first, second;

	pthread_barrier_init(&both_hold_one, NULL, 2);
	if (pthread_create(&first, NULL, transfer, NULL) != 0 || pthread_create(&second, NULL, audit, NULL) != 0)
		return 1;
	return pthread_join(first, NULL);
}
