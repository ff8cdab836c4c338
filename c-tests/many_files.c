/* Opens files until it has COUNT descriptors, and starts other processes that share them, until there are PROCESSES:
 * many_files PROCESSES COUNT [pages | PROGRAM..]. Then becomes the program, which inherits the descriptors, or else prints
 * "ready" and waits. Each process has mapped a file with the name of a status page, as a supervisor has, and with "pages"
 * all descriptors are of that file. */
#include "observe.h"

#include <sched.h>

static int wait_with_parent(void *parent)
{
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	while (getppid() == *(pid_t *)parent) {
		pause();
	}
	return 0;
}

int main(int argc, char **argv)
{
	static char stack[65536] __attribute__((aligned(16)));
	pid_t parent = getpid();
	int page = memfd_create("sam-status", MFD_CLOEXEC), has_pages = argc > 3 && strcmp(argv[3], "pages") == 0;

	EXPECT(argc >= 3);
	set_limit(0, RLIMIT_NOFILE, RLIM_INFINITY);
	NEED(mmap(NULL, 4096, PROT_READ, MAP_SHARED, page, 0) != MAP_FAILED, "map a memory file");
	for (int last = 0; last < atoi(argv[2]) - 1;) {
		last = dup(has_pages ? page : STDIN_FILENO);
		NEED(last >= 0, "open that many descriptors");
	}
	for (int processes = atoi(argv[1]); processes > 1; processes--) {
		NEED(clone(wait_with_parent, stack + sizeof(stack), CLONE_FILES | SIGCHLD, &parent) >= 0, "fork");
	}
	if (argc > 3 && !has_pages) {
		execv(argv[3], argv + 3);
		return 127;
	}
	observe("ready");
	for (;;) {
		pause();
	}
}
