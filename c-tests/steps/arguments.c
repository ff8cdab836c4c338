/* Reads the arguments of commands. check_script() has made sure that they are well formed. */
#include "steps.h"

#include <limits.h>

int is_end(const char *at)
{
	return strchr(";}", *at) != NULL;
}

int is(const char **at, const char *word)
{
	size_t length = strlen(word);

	if (strncmp(*at, word, length) != 0 || strchr(" ;}", (*at)[length]) == NULL) {
		return 0;
	}
	*at += length + strspn(*at + length, " ");
	return 1;
}

long number(const char **at)
{
	char *end;
	long found = strtol(*at, &end, 0);

	*at = end + strspn(end, " ");
	return found;
}

/* A number of bytes: a number, SIZE_MAX, or SSIZE_MAX, from which a number may be taken. */
size_t size(const char **at)
{
	return is(at, "SIZE_MAX")    ? SIZE_MAX
	       : is(at, "SSIZE_MAX") ? SSIZE_MAX - (size_t)number(at)
				     : (size_t)number(at);
}

int signal_number(const char **at)
{
	for (int i = 1; i < 32; i++) {
		if (is(at, signal_name(i))) {
			return i;
		}
	}
	return (int)number(at);
}

/* Returns the length of the text up to the end of the statement. */
size_t length_of(const char *at)
{
	size_t length = strcspn(at, ";}");

	while (length > 0 && at[length - 1] == ' ') {
		length--;
	}
	return length;
}

/* Returns the youngest child of the supervisor that is not the instance, or 0. */
static pid_t spare(void)
{
	struct children children = children_of(shared->supervisor);
	pid_t found = 0;

	for (int i = 0; i < children.count; i++) {
		found = children.pids[i] == shared->instance ? found : children.pids[i];
	}
	return found;
}

/* Returns a number that `upgrade` has passed to this version of the program. */
int variable(const char *name, int otherwise)
{
	return getenv(name) == NULL ? otherwise : atoi(getenv(name));
}

/* Returns 0 if the process does not exist, such as a spare that was never forked. */
pid_t process(const char **at)
{
	if (is(at, "supervisor")) {
		return shared->supervisor;
	}
	if (is(at, "instance")) {
		return shared->instance;
	}
	if (is(at, "child")) {
		return shared->child;
	}
	if (is(at, "starter")) {
		return starter;
	}
	if (is(at, "spare")) {
		return spare();
	}
	if (is(at, "first")) {
		return variable("FIRST", 0);
	}
	if (is(at, "self")) {
		return getpid();
	}
	GIVE_UP(BAD_SCRIPT, "unknown process: %s", *at);
}

/* For system calls that would take a pid of 0 to mean the caller. */
pid_t existing_process(const char **at)
{
	const char *name = *at;
	pid_t found = process(at);

	if (found <= 0) {
		GIVE_UP(99, "no such process: %s", name);
	}
	return found;
}
