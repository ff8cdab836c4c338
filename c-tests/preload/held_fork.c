/* Holds a process around a fork, as a busy host or a large address space can.
 *
 * A file named `hold-NAME` selects the process: one that is called NAME and is about to fork or, with
 * `hold-sam-witness`, a new witness that still has the supervisor's descriptors. The process renames the file to
 * `held`, and goes on once that file is removed. */

#define _GNU_SOURCE
#include <linux/prctl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hold(const char *name)
{
	char request[32];

	snprintf(request, sizeof(request), "hold-%s", name);
	if (rename(request, "held") == 0) {
		while (access("held", F_OK) == 0) {
			usleep(1000);
		}
	}
}

int prctl(int option, unsigned long second, unsigned long third, unsigned long fourth, unsigned long fifth)
{
	if (option == PR_SET_NAME && strcmp((const char *)second, "sam-witness") == 0) {
		hold("sam-witness");
	}
	return (int)syscall(SYS_prctl, option, second, third, fourth, fifth);
}

static void before_fork(void)
{
	char name[16] = "";

	prctl(PR_GET_NAME, (unsigned long)name, 0, 0, 0);
	hold(name);
}

__attribute__((constructor)) static void install(void)
{
	pthread_atfork(before_fork, NULL, NULL);
}
