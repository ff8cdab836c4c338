/* Makes every call from several threads at the same time. */
#include "every_call.h"

static long long until_ms;

/* Sends heartbeats in role H, stops and starts in role S, and stores the letter of any other role. */
static void *play(void *role)
{
	char letter = *(char *)role, data[10000];

	do {
		if (letter == 'H') {
			IN_ANY_STATE(sam_hc_send());
		} else if (letter == 'S') {
			stop_and_start();
		} else {
			store_and_restore(data, sizeof(data), letter, sizeof(data));
			EXPECT(is_uniform(data, sizeof(data)));
		}
	} while (now_ms() < until_ms);
	return NULL;
}

int main(void)
{
	static char roles[] = "HSHabc";
	pthread_t threads[6];

	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_QUIT));
	MUST(sam_register(NULL));
	MUST(sam_start());
	until_ms = now_ms() + 1000;
	for (int i = 0; i < 6; i++) {
		pthread_create(&threads[i], NULL, play, &roles[i]);
	}
	for (int i = 0; i < 6; i++) {
		pthread_join(threads[i], NULL);
	}
	observe("0 unexpected results");
	MUST(sam_finalize());
	return 0;
}
