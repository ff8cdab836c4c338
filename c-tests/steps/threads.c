/* Threads and fork handlers. */
#include "steps.h"

static pthread_t last_thread;
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static const char *at_fork;

static void *in_thread(void *at)
{
	execute(at, CS_OK);
	return NULL;
}

BRIEF(thread, "<statement>", NEED(pthread_create(&last_thread, NULL, in_thread, (void *)at) == 0, "start a thread"))

/* Cancels the last thread, and waits for its end. */
COMMAND(cancel_other, "")
{
	pthread_cancel(last_thread);
	pthread_join(last_thread, NULL);
}

COMMAND(with_lock, "<statement>")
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
BRIEF(atfork, "<statement>", (at_fork = at, pthread_atfork(before_fork, after_fork, after_fork)))

static const char *at_fork_in_parent;

static void after_fork_in_parent(void)
{
	execute(at_fork_in_parent, CS_OK);
}

COMMAND(atfork_parent, "<statement>")
{
	at_fork_in_parent = at;
	pthread_atfork(NULL, after_fork_in_parent, NULL);
}

static __thread const char *at_next_fork;

static void before_next_fork(void)
{
	run(at_next_fork == NULL ? "" : at_next_fork + 1);
	at_next_fork = NULL;
}

/* next_fork { STATEMENTS }: they are executed before the next fork(3) of this thread, in a handler. */
COMMAND(next_fork, "<block>")
{
#ifndef __GLIBC__
	/* The block waits for the fork of another thread, which would deadlock: musl holds a lock while the handlers run. */
	GIVE_UP(77, "left out: musl lets no other thread fork during a fork handler");
#endif
	at_next_fork = at;
	pthread_atfork(before_next_fork, NULL, NULL);
}

BRIEF(end_thread, "", pthread_exit(NULL))
BRIEF(cancel, "", pthread_cancel(pthread_self()))
BRIEF(testcancel, "", pthread_testcancel())
BRIEF(asynchronous, "", pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, NULL))

/* Locks a robust mutex that all processes of the program share, and keeps it. */
COMMAND(lock_robust, "")
{
	pthread_mutexattr_t attributes;

	pthread_mutexattr_init(&attributes);
	pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
	pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
	EXPECT(pthread_mutex_init(&shared->robust_mutex, &attributes) == 0);
	EXPECT(pthread_mutex_lock(&shared->robust_mutex) == 0);
}

COMMAND(try_robust, "")
{
	int is_free = pthread_mutex_trylock(&shared->robust_mutex) == EOWNERDEAD;

	observe("the mutex is %s", is_free ? "free" : "still locked");
}
