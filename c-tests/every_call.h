/* Calls that must work while other threads and signal handlers make them, too. */
#include "observe.h"

/* Stores a letter `size` times. The data that is restored may be of another store, but never of two. */
static void store_and_restore(char *buffer, size_t room, char letter, size_t size)
{
	memset(buffer, letter, size);
	MUST(sam_data_store(buffer, size));
	memset(buffer, 0, room);
	MUST(sam_data_getsize(&size));
	MUST(sam_data_restore(buffer, room));
	size = strnlen(buffer, room);
	EXPECT(size > 0 && is_uniform(buffer, size) && is_uniform(buffer + size, room - size));
	MUST(sam_warn_signal_set(SIGUSR1));
}

/* Another caller may have started or stopped health checking. */
#define IN_ANY_STATE(call) expect_code(call, CS_ERR_BAD_HANDLE, #call)

static void stop_and_start(void)
{
	IN_ANY_STATE(sam_hc_send());
	IN_ANY_STATE(sam_stop());
	IN_ANY_STATE(sam_start());
}
