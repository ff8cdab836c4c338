/* foreground FILE [HABIT]: a program that appends the pids of its supervisor and of each instance to FILE, and then sends
 * heartbeats forever. Unless HABIT says otherwise, it stays in its terminal and dies of SIGHUP. */
#include <corosync/sam.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int journal;

static void note_sighup(int number)
{
	(void)number;
	if (write(journal, "handled\n", 8) != 8) {
		_exit(1);
	}
}

static void clean_up_and_die(int number)
{
	poll(NULL, 0, 100);
	signal(number, SIG_DFL);
	raise(number);
}

/* Stands in for a filter that allows only what the program needs with corosync's libsam. */
static int forbid_getsid(void)
{
	struct sock_filter rules[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_getsid, 1, 0),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
		BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
	};
	struct sock_fprog filter = { sizeof(rules) / sizeof(rules[0]), rules };

	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
}

int main(int argc, char **argv)
{
	const char *habit = argc > 2 ? argv[2] : "";
	pid_t supervisor = getpid();

	journal = open(argv[1], O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
	if (journal < 0 || sam_initialize(60000, SAM_RECOVERY_POLICY_RESTART) != CS_OK) {
		return 1;
	}
	if (strcmp(habit, "chroot") == 0 && chroot(".") != 0) {
		return 1;
	}
	if (strcmp(habit, "seccomp") == 0 && forbid_getsid() != 0) {
		return 1;
	}
	if (sam_register(NULL) != CS_OK) {
		return 1;
	}

	if (strcmp(habit, "handler") == 0 || strcmp(habit, "seccomp") == 0) {
		signal(SIGHUP, note_sighup);
	} else if (strcmp(habit, "cleanup") == 0) {
		signal(SIGHUP, clean_up_and_die);
	} else if (strcmp(habit, "default") == 0) {
		signal(SIGHUP, SIG_DFL);
	} else if (strcmp(habit, "group") == 0) {
		setpgid(0, 0);
	} else if (strcmp(habit, "setsid") == 0) {
		setsid();
	} else if (strcmp(habit, "daemon") == 0 && daemon(1, 0) != 0) {
		return 1;
	}

	if (sam_start() != CS_OK) {
		return 1;
	}
	dprintf(journal, "%d %d\n", supervisor, getpid());
	while (sam_hc_send() == CS_OK) {
		poll(NULL, 0, 100);
	}
	return 1;
}
