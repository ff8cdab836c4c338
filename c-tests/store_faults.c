/* The data is in pages that a SIGSEGV handler makes accessible on the first access. The handler also stores data.
 * Faults in the application's memory inside sam_data_store and sam_data_restore must reach the handler. */
#include "observe.h"

enum { PAGE = 4096, SMALL = 3 * PAGE, LARGE = 256 * PAGE };

static char *memory;
static volatile size_t faults;

static void handler(int number, siginfo_t *info, void *context)
{
	size_t at = (size_t)((char *)info->si_addr - memory) / PAGE * PAGE;

	(void)number;
	(void)context;
	EXPECT(at < LARGE && mprotect(memory + at, PAGE, PROT_READ | PROT_WRITE) == 0);
	if (faults++ == 1) {
		MUST(sam_data_store("from the handler", 17));
	}
}

static void store_and_restore(char letter, size_t size)
{
	size_t found;

	memset(memory, letter, size);
	faults = 0;
	EXPECT(mprotect(memory, LARGE, PROT_NONE) == 0);
	MUST(sam_data_store(memory, size));
	EXPECT(faults == size / PAGE);
	memset(memory, 0, size);
	MUST(sam_data_getsize(&found));
	EXPECT(mprotect(memory, LARGE, PROT_NONE) == 0);
	MUST(sam_data_restore(memory, size));
	EXPECT(found == size && memory[0] == letter && is_uniform(memory, size));
	observe("%d pages whole", (int)(size / PAGE));
}

int main(void)
{
	NEED(getpagesize() == PAGE, "have pages of 4096 bytes");
	memory = new_memory(LARGE, MAP_PRIVATE);
	sigaction(SIGSEGV, &(struct sigaction){.sa_sigaction = handler, .sa_flags = SA_SIGINFO}, NULL);
	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_QUIT));
	MUST(sam_register(NULL));
	MUST(sam_start());
	store_and_restore('s', SMALL);
	store_and_restore('L', LARGE);
	MUST(sam_finalize());
	return 0;
}
