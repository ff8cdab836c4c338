/* Counts what a restart costs in page faults and memory, with the library or with the least supervisor there can be.
 * usage: counts sam|floor RESTARTS HEARTBEATS
 * Prints a line for each restart, and in the last instance the memory of the supervisor. Writes to descriptor -1 mark
 * the steps of an instance in a list of its system calls. */
#include "observe.h"

enum { STORES = 10 };

#define MARK(step) EXPECT(write(-1, step, strlen(step)) < 0)

/* Waits until a process has been asleep for a while. Returns the number of its page faults. */
static long faults_at_rest(pid_t process)
{
	static const char field[] = "\nvoluntary_ctxt_switches:";
	long before = -1;

	for (int still = 0; still < 5; sleep_ms(4)) {
		long sleeps = atol(strstr(read_proc(process, "status"), field) + strlen(field));

		still = stat_of(process).state == 'S' && sleeps == before ? still + 1 : 0;
		before = sleeps;
	}
	return stat_of(process).faults;
}

/* Returns the KiB of memory that a process alone has written. */
static long private_memory(pid_t process)
{
	char access[8] = "";
	long sum = 0, kib;

	for (char *line = strtok(read_proc(process, "smaps"), "\n"); line != NULL; line = strtok(NULL, "\n")) {
		/* A page of a file that was just written is dirty too, but is not the supervisor's. */
		if (sscanf(line, "%*x-%*x %7s", access) != 1 && access[1] == 'w' &&
		    sscanf(line, "Private_Dirty: %ld", &kib) == 1) {
			sum += kib;
		}
	}
	EXPECT(sum > 0);
	return sum;
}

/* The least supervisor that can be: forks until an instance exits. Returns the id in each instance. */
static unsigned int floor_register(void)
{
	for (unsigned int id = 1;; id++) {
		int status = 0;

		if (fork() == 0) {
			return id;
		}
		if (wait(&status) < 0 || WIFEXITED(status)) {
			_exit(WEXITSTATUS(status));
		}
	}
}

int main(int argc, char **argv)
{
	EXPECT(argc == 4);
	int with_library = strcmp(argv[1], "sam") == 0;
	long restarts = atol(argv[2]), heartbeats = atol(argv[3]);
	long *faults = new_memory(sizeof(long) * (restarts + 2), MAP_SHARED); /* of the supervisor, by instance id */
	char data[64] = "data";
	struct rusage usage;
	unsigned int id = 0;

	/* So that the dynamic linker has found the function before the fork. */
	getrusage(RUSAGE_SELF, &usage);
	if (with_library) {
		MUST(sam_initialize(0, SAM_RECOVERY_POLICY_RESTART));
		MUST(sam_register(&id));
	} else {
		id = floor_register();
	}
	getrusage(RUSAGE_SELF, &usage);
	MARK("registered");
	if (with_library) {
		MUST(sam_start());
	}
	MARK("started");
	faults[id] = faults_at_rest(getppid());
	/* The first two instances find more to do than later ones. */
	if (id > 2) {
		observe("restart: %ld faults in the instance, %ld in the supervisor", usage.ru_minflt,
			faults[id] - faults[id - 1]);
	}
	if ((long)id <= restarts) {
		raise(SIGKILL);
	}
	observe("memory: %ld KiB", private_memory(getppid()));
	if (with_library) {
		MUST(sam_hc_send());
		MARK("heartbeats");
		for (long i = 0; i < heartbeats; i++) {
			MUST(sam_hc_send());
		}
		MARK("heartbeats sent");
		/* The first store makes the file. */
		MUST(sam_data_store(data, sizeof(data)));
		MUST(sam_data_store(data, sizeof(data)));
		MARK("stores");
		for (int i = 0; i < STORES; i++) {
			MUST(sam_data_store(data, sizeof(data)));
		}
		MARK("stored");
		MUST(sam_stop());
	}
	return 0;
}
