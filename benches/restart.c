/* Measures the time from a crash to the return of sam_register in the next instance: ns per restart.
 * usage: restart RESTARTS LIFETIME_MS MIB_IN_USE */
#include "bench.h"

int main(int argc, char **argv)
{
	unsigned long restarts = argument(argc, argv, 1);
	uint64_t lifetime = argument(argc, argv, 2) * MS;
	size_t size = (argument(argc, argv, 3) << 20) + 1;
	uint64_t *took = shared((restarts + 1) * sizeof(*took));
	char *volatile memory = malloc(size); /* or the compiler leaves out what fills it */
	uint64_t back;
	unsigned int id;

	MUST(memory != NULL);
	memset(memory, 1, size);
	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_RESTART) == CS_OK);
	MUST(sam_register(&id) == CS_OK);
	back = now();
	took[id - 1] = back - took[id - 1];
	MUST(sam_start() == CS_OK);
	if (id > restarts) {
		for (unsigned long i = 1; i <= restarts; i++) {
			print((double)took[i]);
		}
		end_supervised();
	}
	sleep_ns(lifetime);
	took[id] = now();
	kill(getpid(), SIGKILL);
	return 1;
}
