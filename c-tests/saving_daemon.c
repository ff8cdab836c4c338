/* Usage: saving_daemon [PID_FILE]
 *
 * A daemon that needs 300 ms to save after SIGTERM. With PID_FILE, it goes into the background before sam_register, and each
 * instance writes its own pid to that file. If the variable ONE_SHOT is set, a second SIGTERM kills it. */
#include "observe.h"

static volatile sig_atomic_t is_one_shot, is_stopping;

static void request_stop(int number)
{
	if (is_one_shot) {
		signal(number, SIG_DFL);
	}
	is_stopping = 1;
}

static void write_pid(const char *path)
{
	FILE *file = fopen(path, "w");

	EXPECT(file != NULL);
	fprintf(file, "%d\n", (int)getpid());
	EXPECT(fclose(file) == 0);
}

int main(int argc, char **argv)
{
	const char *pid_file = argc > 1 ? argv[1] : NULL;
	unsigned int instance;

	if (pid_file != NULL) {
		EXPECT(daemon(1, 1) == 0);
	}
	is_one_shot = getenv("ONE_SHOT") != NULL;
	on_signal(SIGTERM, request_stop);
	MUST(sam_initialize(60000, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(&instance));
	if (pid_file != NULL) {
		write_pid(pid_file);
	}
	MUST(sam_start());
	observe("instance %u runs", instance);

	while (!is_stopping) {
		MUST(sam_hc_send());
		sleep_ms(50);
	}

	sleep_ms(300);
	observe("instance %u has saved", instance);
	MUST(sam_finalize());
	return 0;
}
