/* Seccomp filters and namespaces. */
#include "steps.h"

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <stddef.h>
#include <sys/syscall.h>

static void install(struct sock_filter *filter, unsigned short length)
{
	struct sock_fprog program = {length, filter};

	prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
	NEED(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0, "install a seccomp filter");
}

/* Allows no system call from now on but exit, the return from a signal handler, and writes to standard output. */
COMMAND(seccomp, "")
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

/* Makes a system call fail with this errno from now on. */
static void deny(unsigned call, unsigned error)
{
	struct sock_filter filter[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
	};

	install(filter, sizeof(filter) / sizeof(filter[0]));
}

/* without_pidfd: makes pidfd_open fail from now on, as it does on old kernels and under some filters. */
BRIEF(without_pidfd, "", deny(SYS_pidfd_open, ENOSYS))

/* without_getpid: makes getpid return -1. To kill(2) that means every process, so this is only for a new PID namespace. */
COMMAND(without_getpid, "")
{
	EXPECT(getppid() == 1 && getpid() < 10);
	deny(SYS_getpid, EPERM);
}

/* unshare pid|time: puts the children of this process into a new namespace. */
COMMAND(unshare, "pid|time")
{
	int kind = is(&at, "time") ? CLONE_NEWTIME : CLONE_NEWPID;

	NEED(unshare(kind) == 0 || unshare(CLONE_NEWUSER | kind) == 0, "make a namespace");
}
