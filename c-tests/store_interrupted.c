/* A timer's handler must be able to send heartbeats at every stage of a large store.
 *
 * The handler also writes the number of its call to both ends of each part of the data. If the two ends of a part differ
 * in the stored copy, the handler ran while that part was being copied. The stores go on until that has happened to every
 * part, so a faster machine only makes more of them. */
#include "observe.h"

/* A part must be larger than what the library copies with signals blocked. */
enum { SIZE = 64 << 20, PARTS = 16, PART_WORDS = SIZE / PARTS / sizeof(unsigned int) };
enum { PERIOD_US = 500, TIMEOUT_MS = 30000 };

static unsigned int data[PARTS][PART_WORDS], stored[PARTS][PART_WORDS];

static void handler(int number)
{
	static unsigned int calls;

	(void)number;
	MUST(sam_hc_send());

	calls++;
	for (int part = 0; part < PARTS; part++) {
		data[part][0] = calls;
		data[part][PART_WORDS - 1] = calls;
	}
}

int main(void)
{
	int was_interrupted[PARTS] = {0}, interrupted = 0;
	long long until_ms = now_ms() + TIMEOUT_MS;

	MUST(sam_initialize(60000, SAM_RECOVERY_POLICY_QUIT));
	MUST(sam_register(NULL));
	MUST(sam_start());
	on_signal(SIGALRM, handler);
	ualarm(PERIOD_US, PERIOD_US);

	while (interrupted < PARTS && now_ms() < until_ms) {
		MUST(sam_data_store(data, SIZE));
		MUST(sam_data_restore(stored, SIZE));

		for (int part = 0; part < PARTS; part++) {
			if (!was_interrupted[part] && stored[part][0] != stored[part][PART_WORDS - 1]) {
				was_interrupted[part] = 1;
				interrupted++;
			}
		}
	}

	ualarm(0, 0);
	observe("heartbeats during %d of %d parts", interrupted, PARTS);
	MUST(sam_finalize());
	return 0;
}
