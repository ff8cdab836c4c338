/*
 * The journal is a file that the daemon and its test driver both map. The daemon appends records, and the driver
 * leaves commands. Unlike a descriptor, a mapping survives chroot(2), setuid(2) and closing all descriptors.
 *
 * tests/drop_in/journal.py is the other side.
 */
#ifndef HABITS_JOURNAL_H
#define HABITS_JOURNAL_H

void journal_open(const char *path);

/* Appends the record "PID TEXT". */
void record(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Returns the pending command and removes it, or returns 0 if there is none. */
char take_command(void);

/* Records that the test setup has failed, with errno, and exits. */
_Noreturn void fail(const char *what);

#endif
