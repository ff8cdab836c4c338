/* Usage: without_pidfd COMMAND [ARGUMENT...]
 *
 * Executes a command as if the kernel had no pidfds: in the command and all its descendants, pidfd_open(2),
 * pidfd_send_signal(2) and pidfd_getfd(2) fail with ENOSYS. Exits with status 77 if the kernel has no seccomp filters.
 *
 * This program does not use libsam, so `cc c-tests/without_pidfd.c` builds it. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/* These calls are newer than the kernel headers of glibc 2.28's time. */
#ifndef SYS_pidfd_send_signal
#define SYS_pidfd_send_signal 424
#endif
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif
#ifndef SYS_pidfd_getfd
#define SYS_pidfd_getfd 438
#endif

/* Returns 0, or -1 with errno set. */
static int install_filter(void)
{
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_open, 3, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_send_signal, 2, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pidfd_getfd, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
	};
	struct sock_fprog program = {sizeof(filter) / sizeof(filter[0]), filter};

	/* no_new_privs disables set-user-ID programs, so set it only if the kernel insists (seccomp(2)). */
	if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0) {
		return 0;
	}
	if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) {
		return -1;
	}
	return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

int main(int argc, char **argv)
{
	if (argc < 2) {
		fprintf(stderr, "usage: without_pidfd COMMAND [ARGUMENT...]\n");
		return 2;
	}
	if (install_filter() != 0) {
		printf("left out: cannot install a seccomp filter: %s\n", strerror(errno));
		return 77;
	}

	execvp(argv[1], argv + 1);
	fprintf(stderr, "without_pidfd: cannot execute %s: %s\n", argv[1], strerror(errno));
	return 127;
}
