#include "journal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define SLOT_SIZE 256
#define RECORDS 255

struct slot {
	/* Set last, because the writer may be killed at any time. */
	atomic_char is_complete;
	char text[SLOT_SIZE - 1];
};

static struct {
	atomic_char command;
	atomic_uint used;
	_Alignas(SLOT_SIZE) struct slot slots[RECORDS];
} *journal;

void journal_open(const char *path)
{
	int fd = open(path, O_RDWR);

	journal = mmap(NULL, sizeof(*journal), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (journal == MAP_FAILED) {
		perror(path);
		exit(EXIT_FAILURE);
	}
	close(fd);
}

void record(const char *format, ...)
{
	unsigned int index = atomic_fetch_add(&journal->used, 1);
	if (index >= RECORDS)
		return;

	struct slot *slot = &journal->slots[index];
	int length = snprintf(slot->text, sizeof(slot->text), "%d ", getpid());
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(slot->text + length, sizeof(slot->text) - length, format, arguments);
	va_end(arguments);
	atomic_store(&slot->is_complete, 1);
}

char take_command(void)
{
	return atomic_exchange(&journal->command, 0);
}

void fail(const char *what)
{
	record("failed %s: %s", what, strerror(errno));
	_exit(99);
}
