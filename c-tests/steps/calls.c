/* Commands that call the library. */
#include "steps.h"

unsigned int instance;
char result[16];
static int has_lived;
static const char *check;
static uint64_t large[(64 << 20) / sizeof(uint64_t)];

CALL(initialize, "<ms> [quit|<policy>]", sam_initialize)
{
	int interval_ms = (int)number(&at);

	return (int)sam_initialize(interval_ms, is(&at, "quit") ? SAM_RECOVERY_POLICY_QUIT
						: is_end(at)	? SAM_RECOVERY_POLICY_RESTART
								: (sam_recovery_policy_t)number(&at));
}

/* Checks what every instance is promised: its id, its parent, and the memory of the program as it was here. */
CALL(register, "[null] [quietly]", sam_register)
{
	pid_t caller = shared->supervisor = getpid();
	unsigned int *instances = &shared->instances[shared->registers++];
	int is_null = is(&at, "null"), code;

	EXPECT(shared->registers <= 16);
	code = (int)sam_register(is_null ? NULL : &instance);
	if (code != CS_OK && *instances > 0) {
		observe("the program's code runs in the supervisor");
		_exit(1);
	} else if (code != CS_OK) {
		return code;
	}
	shared->instance = getpid();
	++*instances;
	instance = is_null ? *instances : instance;
	parent = caller;
	EXPECT(getpid() != caller && (getppid() == caller || getppid() == 0));
	EXPECT(instance == *instances && !has_lived++);
	if (is_interactive) {
		report("register", code);
		report("instance", (int)instance);
		report("supervisor", (int)caller);
	} else if (!is(&at, "quietly")) {
		observe("instance %u", instance);
	}
	return code;
}

static int healthy(void)
{
	calls++;
	if (check != NULL) {
		execute(check, CS_OK);
	}
	return is_unhealthy;
}

CALL(callback, "[none|<statement>]", sam_hc_callback_register)
{
	int is_none = is(&at, "none");

	check = is_end(at) ? NULL : at;
	return (int)sam_hc_callback_register(is_none ? NULL : healthy);
}

CALL(store_size, "[null] <size>", sam_data_store)
{
	const void *from = is(&at, "null") ? NULL : large;

	return (int)sam_data_store(from, size(&at));
}

CALL(getsize, "[null]", sam_data_getsize)
{
	size_t found;
	int code = (int)sam_data_getsize(is(&at, "null") ? NULL : &found);

	if (code == CS_OK) {
		snprintf(result, sizeof(result), "%lu bytes", (unsigned long)found);
	}
	return code;
}

/* restore [null] SIZE. Prints the buffer if something was written there. */
CALL(restore, "[null] <size>", sam_data_restore)
{
	char buffer[64] = "--------";
	char *to = is(&at, "null") ? NULL : buffer;
	int code = (int)sam_data_restore(to, size(&at));

	if (buffer[0] != '-') {
		snprintf(result, sizeof(result), "%.8s", buffer);
	}
	return code;
}

/* Stores this number of bytes, in which each word has the version of the data. */
CALL(fill, "<size>", sam_data_store)
{
	size_t words = size(&at) / sizeof(uint64_t), i;
	int code;

	shared->storing = shared->stored + 1;
	shared->sizes[shared->storing % 2] = words * sizeof(uint64_t);
	for (i = 0; i < words; i++) {
		large[i] = shared->storing << 32 ^ i;
	}
	code = (int)sam_data_store(large, words * sizeof(uint64_t));
	if (code == CS_OK) {
		shared->stored = shared->storing;
	}
	return code;
}

/* Restores data of `fill`, which must be whole: that of the last store, or of one that was cut off. Returns 0 otherwise. */
CALL(whole, "", sam_data_restore)
{
	size_t found = 0, i;
	int code = (int)sam_data_getsize(&found);
	uint64_t version = 0;

	if (code == CS_OK && found > 0 && found <= sizeof(large)) {
		code = (int)sam_data_restore(large, found);
		version = large[0] >> 32;
	}
	for (i = 0; i < found / sizeof(uint64_t) && large[i] == (version << 32 ^ i); i++) {
	}
	if (found != shared->sizes[version % 2] || i < found / sizeof(uint64_t) ||
	    (version != shared->stored && version != shared->storing)) {
		observe("%lu bytes are not whole", (unsigned long)found);
		return 0;
	}
	shared->stored = shared->storing = version;
	return code;
}

BRIEF_CALL(store, "[<text>]", sam_data_store, (is_end(at) ? NULL : at, length_of(at)))
BRIEF_CALL(start, "", sam_start, ())
BRIEF_CALL(stop, "", sam_stop, ())
BRIEF_CALL(finalize, "", sam_finalize, ())
BRIEF_CALL(mark_failed, "", sam_mark_failed, ())
BRIEF_CALL(heartbeat, "", sam_hc_send, ())
BRIEF_CALL(warn_signal, "<signal>", sam_warn_signal_set, (signal_number(&at)))
