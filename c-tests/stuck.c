/* Hangs in the way that its argument names, for the tests of the diagnosis.
 *
 * usage: stuck HOW [INTERVAL_MS]
 * With an interval, it is supervised by libsam. Without one, it is for sam-run. */
#include <corosync/sam.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* The descriptor on which the program blocks, so that the tests know its number. */
#define FD 20

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static void *lock(void *name)
{
	prctl(PR_SET_NAME, name);
	pthread_mutex_lock(&mutex);
	return NULL;
}

static void deadlock(int threads, char *name)
{
	pthread_attr_t small;
	pthread_t thread;

	pthread_attr_init(&small);
	pthread_attr_setstacksize(&small, 256 * 1024);
	pthread_mutex_lock(&mutex);
	for (int i = 0; i < threads; i++) {
		if (pthread_create(&thread, &small, lock, name) != 0)
			exit(2);
	}
	pthread_mutex_lock(&mutex);
}

static void spin(void)
{
	for (;;) {
	}
}

static void *compete(void *name)
{
	prctl(PR_SET_NAME, name);
	spin();
	return NULL;
}

/* Shares one CPU with a thread that the scheduler prefers several hundred times over. */
static void starve(void)
{
	const struct sched_param none = {0};
	cpu_set_t one_cpu;
	pthread_t rival;

	CPU_ZERO(&one_cpu);
	CPU_SET(sched_getcpu(), &one_cpu);
	if (sched_setaffinity(0, sizeof(one_cpu), &one_cpu) != 0 ||
	    pthread_create(&rival, NULL, compete, "rival") != 0 ||
	    pthread_setschedparam(pthread_self(), SCHED_IDLE, &none) != 0)
		exit(2);
	spin();
}

static void fill_pipe(void)
{
	static const char bytes[4096];
	int ends[2];

	if (pipe(ends) != 0 || dup2(ends[1], FD) != FD)
		exit(2);
	while (write(FD, bytes, sizeof(bytes)) > 0) {
	}
}

static void read_socket(void)
{
	int ends[2];
	char byte;

	if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0 || dup2(ends[0], FD) != FD ||
	    read(FD, &byte, 1) < 0)
		exit(2);
}

static void wait_for_child(void)
{
	if (fork() == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		pause();
	}
	wait(NULL);
}

/* Forks a child that is killed together with the calling thread. Returns true in the child. */
static int in_new_child(const char *name)
{
	if (fork() != 0)
		return 0;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, name);
	return 1;
}

static void *start_grandchild(void *name)
{
	prctl(PR_SET_NAME, name);
	if (in_new_child("shell")) {
		if (in_new_child("writer"))
			fill_pipe();
	}
	wait(NULL);
	return NULL;
}

/* The process that blocks is a grandchild, and descends from a thread other than the main thread. */
static void wait_for_grandchild(void)
{
	pthread_t thread;

	if (pthread_create(&thread, NULL, start_grandchild, "spawner") != 0)
		exit(2);
	pause();
}

/* Has more processes and more threads than a snapshot can hold. */
static void crowd(void)
{
	for (int i = 0; i < 100; i++) {
		if (in_new_child("process"))
			pause();
	}
	deadlock(100, "thread");
}

/* Does not hang, but works for a fifth of the interval between its heartbeats. A freeze holds up that work. */
static void stay_healthy(int interval_ms)
{
	if (write(STDOUT_FILENO, "started\n", 8) < 0)
		exit(2);
	for (;;) {
		for (int step = 0; step < 10; step++)
			usleep(interval_ms * 20);
		sam_hc_send();
	}
}

int main(int argc, char **argv)
{
	const char *how = argc > 1 ? argv[1] : "";

	if (argc > 2 && (sam_initialize(atoi(argv[2]), SAM_RECOVERY_POLICY_RESTART) != CS_OK ||
			 sam_register(NULL) != CS_OK || sam_start() != CS_OK))
		return 2;

	if (strcmp(how, "mutex") == 0)
		deadlock(3, "worker");
	else if (strcmp(how, "many") == 0)
		deadlock(200, "a\"\n\033[2J");
	else if (strcmp(how, "spin") == 0)
		spin();
	else if (strcmp(how, "starve") == 0)
		starve();
	else if (strcmp(how, "pipe") == 0)
		fill_pipe();
	else if (strcmp(how, "socket") == 0)
		read_socket();
	else if (strcmp(how, "poll") == 0)
		poll(NULL, 0, -1);
	else if (strcmp(how, "child") == 0)
		wait_for_child();
	else if (strcmp(how, "grandchild") == 0)
		wait_for_grandchild();
	else if (strcmp(how, "crowd") == 0)
		crowd();
	else if (strcmp(how, "stop") == 0)
		raise(SIGSTOP);
	else if (strcmp(how, "healthy") == 0 && argc > 2)
		stay_healthy(atoi(argv[2]));
	return 2;
}
