/* Measures many supervised programs, each with a callback: ns of processor time per second, of all supervisors and
 * instances together. An overloaded machine makes corosync's libsam restart some: these count as the average of the others.
 * usage: many PROGRAMS INTERVAL_MS SECONDS */
#include "bench.h"

#include <math.h>

struct program {
	pid_t supervisor;
	volatile pid_t instance;
	pid_t measured;
	double used;
	uint64_t began;
};

static int healthy(void)
{
	return 0;
}

static void run(struct program *program, int interval_ms)
{
	signal(SIGTERM, SIG_IGN);
	MUST(sam_initialize(interval_ms, SAM_RECOVERY_POLICY_RESTART) == CS_OK);
	MUST(sam_register(NULL) == CS_OK);
	MUST(sam_hc_callback_register(healthy) == CS_OK);
	MUST(sam_start() == CS_OK);
	program->instance = getpid();
	for (;;) {
		pause();
	}
}

/* Returns the processor time in ns that all threads of a process have used, or NAN if it has ended. */
static double cpu_of(pid_t process)
{
	clockid_t clock;
	struct timespec time;

	if (clock_getcpuclockid(process, &clock) != 0 || clock_gettime(clock, &time) != 0) {
		return NAN;
	}
	return (double)time.tv_sec * SECOND + (double)time.tv_nsec;
}

int main(int argc, char **argv)
{
	unsigned long count = argument(argc, argv, 1);
	int interval_ms = (int)argument(argc, argv, 2);
	unsigned long duration = argument(argc, argv, 3) * SECOND;
	struct program *programs = shared(count * sizeof(*programs));
	double load = 0, survivors = 0;

	for (unsigned long i = 0; i < count; i++) {
		pid_t child = fork();

		MUST(child >= 0);
		if (child == 0) {
			run(&programs[i], interval_ms);
		}
		programs[i].supervisor = child;
		/* Start the next program when this one runs, so that their checks are spread over the interval. */
		while (programs[i].instance == 0) {
			sleep_ns(100000);
		}
	}
	sleep_ns(SECOND / 2);

	for (struct program *it = programs; it < programs + count; it++) {
		it->measured = it->instance;
		it->used = cpu_of(it->supervisor) + cpu_of(it->measured);
		it->began = now();
	}
	sleep_ns(duration);
	for (struct program *it = programs; it < programs + count; it++) {
		double used = cpu_of(it->supervisor) + cpu_of(it->measured) - it->used;

		if (!isnan(used)) {
			load += used / (double)(now() - it->began);
			survivors++;
		}
	}
	MUST(survivors > 0);
	print(load / survivors * (double)count * SECOND);

	for (unsigned long i = 0; i < count; i++) {
		kill(programs[i].supervisor, SIGKILL);
		kill(programs[i].instance, SIGKILL);
	}
	return 0;
}
