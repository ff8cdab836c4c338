/* The instance keeps storing records whose bytes are all equal, while a worker that it has forked restores them. */
#include "observe.h"

enum { DURATION_MS = 1000 };

static char record[32768];

static void restore_repeatedly(void)
{
	int mixed = 0;

	for (long long end = now_ms() + DURATION_MS; now_ms() < end;) {
		MUST(sam_data_restore(record, sizeof(record)));
		mixed += memcmp(record, record + 1, sizeof(record) - 1) != 0;
	}
	observe("%d mixed records", mixed);
}

int main(void)
{
	pid_t worker;

	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_QUIT));
	MUST(sam_register(NULL));
	MUST(sam_data_store(record, sizeof(record)));

	worker = fork_dependent();
	if (worker == 0) {
		restore_repeatedly();
		_exit(0);
	}
	for (unsigned value = 1; waitpid(worker, NULL, WNOHANG) == 0; value++) {
		memset(record, (int)value, sizeof(record));
		MUST(sam_data_store(record, sizeof(record)));
	}
	return 0;
}
