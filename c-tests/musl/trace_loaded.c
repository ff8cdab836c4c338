/* The tests set LD_TRACE_LOADED_OBJECTS to learn which libsam a program loads. musl's loader ignores that variable, so
 * `make check-musl` links this file into each program. It answers in the format of ldd(1). */
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static int print_object(struct dl_phdr_info *object, size_t size, void *unused)
{
	(void)size;
	(void)unused;
	dprintf(STDOUT_FILENO, "\t%s (0x%lx)\n", object->dlpi_name, (unsigned long)object->dlpi_addr);
	return 0;
}

__attribute__((constructor)) static void trace_loaded_objects(void)
{
	if (getenv("LD_TRACE_LOADED_OBJECTS") != NULL) {
		dl_iterate_phdr(print_object, NULL);
		_exit(0);
	}
}
