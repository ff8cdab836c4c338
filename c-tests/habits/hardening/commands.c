#include "commands.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include "../journal.h"

static struct {
	sem_t request;
	sem_t reply;
} *shared;

static void wait_on(sem_t *semaphore)
{
	while (sem_wait(semaphore) != 0) {
	}
}

/* Returns the stream of a command that has exited, and whose status has not been collected by this thread. */
static FILE *run_command(void)
{
	FILE *command = popen("echo $$", "r");
	siginfo_t info;
	int pid;

	if (command == NULL || fscanf(command, "%d", &pid) != 1)
		fail("popen");
	while (waitid(P_PID, pid, &info, WEXITED | WNOWAIT) != 0 && errno == EINTR) {
	}
	return command;
}

static void *serve_requests(void *unused)
{
	FILE *command = NULL;

	for (;;) {
		wait_on(&shared->request);
		if (command != NULL && pclose(command) != 0)
			record("error pclose");
		command = run_command();
		sem_post(&shared->reply);
	}
	return unused;
}

void start_command_thread(void)
{
	pthread_t thread;

	shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (shared == MAP_FAILED)
		fail("mmap");
	sem_init(&shared->request, 1, 0);
	sem_init(&shared->reply, 1, 0);

	errno = pthread_create(&thread, NULL, serve_requests, NULL);
	if (errno != 0)
		fail("pthread_create");
}

void run_next_command(void)
{
	if (shared != NULL) {
		sem_post(&shared->request);
		wait_on(&shared->reply);
	}
}
