#include "actions.h"

#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../journal.h"
#include "commands.h"

#define MAX_NUMBERS 200
#define FIRST_PRIVATE_UID 1000000

/* From <linux/landlock.h>, which older systems lack. The system calls have the same numbers on all architectures. */
#define LANDLOCK_CREATE_RULESET 444
#define LANDLOCK_ADD_RULE 445
#define LANDLOCK_RESTRICT_SELF 446
#define LANDLOCK_PATH_BENEATH 1
#define LANDLOCK_ALL_FILE_ACCESS 0x1fff

struct path_beneath {
	uint64_t access;
	int32_t directory;
} __attribute__((packed));

size_t extra_stored_bytes, allocated_bytes;

/* The numbers that follow the name of the current action. Missing ones are 0. */
static long numbers[MAX_NUMBERS];
static int count;

/* Each of the following functions returns 0, or another value with errno set. */

static int become(uid_t user, gid_t group)
{
	return setgroups(0, NULL) || setgid(group) || setuid(user);
}

/* user=ID */
static int change_user(void)
{
	return become(numbers[0], numbers[0]);
}

/* private_user=GROUP: becomes a user that has no other processes, so that RLIMIT_NPROC counts only this daemon's. */
static int change_to_private_user(void)
{
	return become(FIRST_PRIVATE_UID + getpid(), numbers[0]);
}

/* effective_user=ID */
static int change_effective_user(void)
{
	return setegid(numbers[0]) || seteuid(numbers[0]);
}

/* group=ID */
static int change_group(void)
{
	return setgid(numbers[0]);
}

static int drop_capabilities(void)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = { 0 };

	return syscall(SYS_capset, &header, none);
}

static int drop_cap_kill(void)
{
	struct __user_cap_header_struct header = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];

	if (syscall(SYS_capget, &header, sets) != 0)
		return -1;
	sets[CAP_TO_INDEX(CAP_KILL)].effective &= ~CAP_TO_MASK(CAP_KILL);
	sets[CAP_TO_INDEX(CAP_KILL)].permitted &= ~CAP_TO_MASK(CAP_KILL);
	return syscall(SYS_capset, &header, sets);
}

/* prctl=OPERATION,VALUE */
static int call_prctl(void)
{
	return prctl(numbers[0], numbers[1], 0, 0, 0);
}

/* unshare=FLAGS */
static int call_unshare(void)
{
	return unshare(numbers[0]);
}

static int make_mounts_private(void)
{
	return unshare(CLONE_NEWNS) || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL);
}

static int hide(const char *directory)
{
	return make_mounts_private() || mount("tmpfs", directory, "tmpfs", 0, NULL);
}

static int hide_shm(void)
{
	return hide("/dev/shm");
}

static int hide_proc(void)
{
	return hide("/proc");
}

static int hide_run(void)
{
	return hide("/run");
}

static int mount_shm_in_jail(void)
{
	return make_mounts_private() || mount("/dev/shm", "jail/dev/shm", NULL, MS_BIND, NULL);
}

static int enter_jail(void)
{
	return chroot("jail") || chdir("/");
}

static int allow_shm(int ruleset)
{
	struct path_beneath rule = { LANDLOCK_ALL_FILE_ACCESS, open("/dev/shm", O_PATH) };

	return syscall(LANDLOCK_ADD_RULE, ruleset, LANDLOCK_PATH_BENEATH, &rule, 0) || close(rule.directory);
}

/* landlock=ALLOW_SHM: forbids access to all other files. */
static int enter_landlock(void)
{
	uint64_t handled = LANDLOCK_ALL_FILE_ACCESS;
	int ruleset = syscall(LANDLOCK_CREATE_RULESET, &handled, sizeof(handled), 0);

	if (ruleset < 0 || (numbers[0] && allow_shm(ruleset) != 0))
		return -1;
	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || syscall(LANDLOCK_RESTRICT_SELF, ruleset, 0) || close(ruleset);
}

/* limit=RESOURCE,VALUE */
static int set_limit(void)
{
	return setrlimit(numbers[0], &(struct rlimit){ numbers[1], numbers[1] });
}

static int lock_future_memory(void)
{
	return mlockall(MCL_FUTURE);
}

static int lock_all_memory(void)
{
	return mlockall(MCL_CURRENT | MCL_FUTURE);
}

/* seccomp=ACTION_FOR_LISTED,ACTION_FOR_OTHERS,SYSTEM_CALL... */
static int install_filter(void)
{
	struct sock_filter rules[2 * MAX_NUMBERS] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
	};
	struct sock_fprog filter = { 1, rules };

	for (int i = 2; i < count; i++) {
		rules[filter.len++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, numbers[i], 0, 1);
		rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, numbers[0]);
	}
	rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, numbers[1]);

	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
}

static int start_session(void)
{
	return setsid() < 0;
}

static int start_process_group(void)
{
	return setpgid(0, 0);
}

static int leave_directory(void)
{
	return chdir("/");
}

/* umask=MASK */
static int set_umask(void)
{
	umask(numbers[0]);
	return 0;
}

static int close_standard_descriptors(void)
{
	return close(STDIN_FILENO) || close(STDOUT_FILENO) || close(STDERR_FILENO);
}

/* nice=VALUE */
static int set_nice_value(void)
{
	return setpriority(PRIO_PROCESS, 0, numbers[0]);
}

static int stay_on_this_cpu(void)
{
	cpu_set_t cpus;

	CPU_ZERO(&cpus);
	CPU_SET(sched_getcpu(), &cpus);
	return sched_setaffinity(0, sizeof(cpus), &cpus);
}

/* ignore=SIGNAL */
static int ignore_signal(void)
{
	return signal(numbers[0], SIG_IGN) == SIG_ERR;
}

static int block_signals(void)
{
	sigset_t all;

	sigfillset(&all);
	return sigprocmask(SIG_BLOCK, &all, NULL);
}

static int start_thread(void)
{
	start_command_thread();
	return 0;
}

/* will_store=BYTES */
static int plan_stores(void)
{
	extra_stored_bytes = numbers[0];
	return 0;
}

/* will_allocate=BYTES */
static int plan_allocation(void)
{
	allocated_bytes = numbers[0];
	return 0;
}

static const struct {
	const char *name;
	int (*function)(void);
} actions[] = {
	{ "user", change_user },
	{ "private_user", change_to_private_user },
	{ "effective_user", change_effective_user },
	{ "group", change_group },
	{ "drop_capabilities", drop_capabilities },
	{ "drop_cap_kill", drop_cap_kill },
	{ "prctl", call_prctl },
	{ "unshare", call_unshare },
	{ "hide_shm", hide_shm },
	{ "hide_proc", hide_proc },
	{ "hide_run", hide_run },
	{ "mount_shm_in_jail", mount_shm_in_jail },
	{ "chroot", enter_jail },
	{ "landlock", enter_landlock },
	{ "limit", set_limit },
	{ "lock_future_memory", lock_future_memory },
	{ "lock_all_memory", lock_all_memory },
	{ "seccomp", install_filter },
	{ "setsid", start_session },
	{ "setpgid", start_process_group },
	{ "chdir", leave_directory },
	{ "umask", set_umask },
	{ "clearenv", clearenv },
	{ "close_stdio", close_standard_descriptors },
	{ "nice", set_nice_value },
	{ "one_cpu", stay_on_this_cpu },
	{ "ignore", ignore_signal },
	{ "block_signals", block_signals },
	{ "command_thread", start_thread },
	{ "will_store", plan_stores },
	{ "will_allocate", plan_allocation },
};

/* Parses a text such as "=1,2", which may be empty. */
static void parse_numbers(const char *text)
{
	memset(numbers, 0, sizeof(numbers));
	for (count = 0; *text != '\0' && count < MAX_NUMBERS; count++) {
		char *end;

		numbers[count] = strtoul(text + 1, &end, 10);
		text = end;
	}
}

void perform(const char *action)
{
	size_t length = strcspn(action, "=");

	parse_numbers(action + length);
	for (size_t i = 0; i < sizeof(actions) / sizeof(actions[0]); i++) {
		if (strlen(actions[i].name) != length || strncmp(actions[i].name, action, length) != 0)
			continue;
		if (actions[i].function() != 0)
			fail(actions[i].name);
		return;
	}
	abort();
}
