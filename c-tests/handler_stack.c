/* Signal handlers on a small alternate stack store data of growing size, restore it and forget it. There is a
 * page without access below the stack. Prints how many bytes of the stack the calls use. */
#include "observe.h"

#include <sys/param.h>

/* glibc 2.34 added the size that the CPU really needs. */
#ifdef _SC_MINSIGSTKSZ
#define LEAST_STACK sysconf(_SC_MINSIGSTKSZ)
#else
#define LEAST_STACK MINSIGSTKSZ
#endif

#define PAINT 0x5a

static char large[3 << 20];
static unsigned char *stack;
static volatile size_t length; /* of the data that the handler stores; with 0, it reads the data that is there */
static volatile size_t most;
static volatile int forgets = 1;

static void handler(int number)
{
	const unsigned char *deepest = stack;
	unsigned char here = 0;
	size_t size;

	(void)number;
	if (length > 0) {
		MUST(sam_data_store(large, length));
	}
	MUST(sam_data_getsize(&size));
	MUST(sam_data_restore(large, sizeof(large)));
	if (forgets) {
		MUST(sam_data_store(NULL, 0));
	}
	MUST(sam_hc_send());
	MUST(sam_stop());
	MUST(sam_start());
	MUST(sam_warn_signal_set(SIGUSR1));
	while (*deepest == PAINT) {
		deepest++;
	}
	most = (uintptr_t)&here - (uintptr_t)deepest;
}

static void *nothing(void *argument)
{
	return argument;
}

int main(void)
{
	/* The kernel's signal frame may be large. The rest is the stack that a program would give its own handler. */
	size_t page = (size_t)getpagesize(), room = roundup(MAX(8192, LEAST_STACK + 4096), page), size;
	unsigned int instance;
	pthread_t thread;

	stack = (unsigned char *)new_memory(page + room, MAP_PRIVATE) + page;
	memset(stack, PAINT, room);
	EXPECT(mprotect(stack - page, page, PROT_NONE) == 0);
	EXPECT(sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = room}, NULL) == 0);
	sigaction(SIGUSR2, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_ONSTACK}, NULL);
	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_RESTART));
	/* Call each function once, because the loader resolves it at its first call, on the stack of the caller. */
	MUST(sam_data_store("data", 5));
	MUST(sam_data_getsize(&size));
	MUST(sam_data_restore(large, sizeof(large)));
	MUST(sam_warn_signal_set(0));
	MUST(sam_register(&instance));
	EXPECT(instance <= 2); /* or a handler has overflowed its stack */
	MUST(sam_start());
	MUST(sam_hc_send());
	MUST(sam_stop());
	MUST(sam_start());
	if (instance == 1) {
		for (length = 1; length < sizeof(large); length *= 3) {
			raise(SIGUSR2);
		}
		length = sizeof(large);
		forgets = 0;
		raise(SIGUSR2);
		raise(SIGKILL);
	}
	/* In a program with threads, sam_start looks at their priorities. */
	pthread_create(&thread, NULL, nothing, NULL);
	/* Instance 2 has not mapped the data of instance 1 yet. Restore it in a handler. */
	raise(SIGUSR2);
	length = sizeof(large);
	raise(SIGUSR2);
	observe("# stack %lu", (unsigned long)most);
	observe(most < 2048 ? "little stack" : "too much stack");
	MUST(sam_stop());
	return 0;
}
