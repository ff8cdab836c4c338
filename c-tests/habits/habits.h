/*
 * The habits of the daemon. Each is switched on by an argument NAME=VALUE; tests/drop_in/combinations.py lists them.
 */
#ifndef HABITS_HABITS_H
#define HABITS_HABITS_H

#include <stdbool.h>

void choose_habits(char **arguments);

/* Returns true if the daemon has the argument NAME=VALUE. */
bool has(const char *name, const char *value);

/* Exempts one of the daemon's own descriptors from being closed by detach(). */
void keep_descriptor(int fd);

/* Calls daemon(3) and closes all unknown descriptors. The moment is "before" or "after" sam_register. */
void detach(const char *moment);

/* Sets up the signals, and restricts the process: memory locks, priority, root directory, user and seccomp filter. */
void configure_process(const char *moment);

/* Allocates the heap, sets the resource limits, and locks the pid file. Called before sam_register. */
void acquire_resources(void);

/* Starts a thread that has a small stack and blocks all signals. */
void start_thread(void *(*body)(void *));

/* Returns the real-time priority of the calling thread, or 0 if it has none. */
int priority(void);

/* Returns how often the process has received a signal that it catches or blocks. */
int times_received(int number);

#endif
