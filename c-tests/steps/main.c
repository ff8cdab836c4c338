/*
 * Executes scripts: steps SCRIPT [SCRIPT OF INSTANCE 1] [SCRIPT OF INSTANCE 2] ..
 *
 * README.md describes the language and its commands.
 */
#include "steps.h"

#include <poll.h>

/* musl does not have this macro. */
#ifndef TEMP_FAILURE_RETRY
#define TEMP_FAILURE_RETRY(call) \
	({ \
		long result; \
		do { \
			result = (call); \
		} while (result == -1 && errno == EINTR); \
		result; \
	})
#endif

struct shared *shared;
struct command commands[256], *commands_end = commands;
__thread int is_quiet;
pid_t parent, starter;
int is_interactive;
char **own_arguments;

/* For `execute`: the statement is a line of standard input, which prints a result even if it calls nothing. */
#define TOLD -1

/* at NUMBER STATEMENT: for that instance only */
COMMAND(at, "<instance> <statement>")
{
	if (instance == (unsigned int)number(&at)) {
		execute(at, CS_OK);
	}
}

COMMAND(repeat, "<count> <statement>")
{
	for (long count = number(&at); count > 0; count--) {
		execute(at, CS_OK);
	}
}

/* Ignores the codes of calls. */
COMMAND(any, "<statement>")
{
	int was_quiet = is_quiet;

	is_quiet = 1;
	execute(at, CS_OK);
	is_quiet = was_quiet;
}

BRIEF(try, "<call>", execute(at, 0))
BRIEF(refused, "<call>", execute(at, CS_ERR_BAD_HANDLE))

/* Calls the library, which must return the code `expected`. Without one, prints the code. */
static void call(const struct command *command, const char *at, int expected)
{
	int code;

	result[0] = '\0';
	code = command->call(at);
	if (is_quiet) {
		return;
	}
	if (result[0] != '\0') {
		observe("%s", result);
	}
	if (is_interactive && (strcmp(command->word, "register") != 0 || code != CS_OK)) {
		report(command->word, code);
	} else if (!is_interactive && expected == CS_OK) {
		expect_code(code, CS_OK, command->function);
	} else if (!is_interactive && code != expected) {
		observe("%s: %d", command->function, code);
	}
}

/* Executes one statement. */
void execute(const char *at, int expected)
{
	const struct command *command;

	if (*at == '{') {
		run(at + 1);
		return;
	}

	command = find_command(&at);
	if (command->call != NULL) {
		call(command, at, expected);
	} else {
		command->execute(at);
		if (expected == TOLD) {
			report(command->word, 1);
		}
	}
}

/* Executes the statements up to the end of the script or of the block. */
void run(const char *at)
{
	for (at += strspn(at, "; "); !is_end(at); at += strspn(at, "; ")) {
		int depth = 0;

		execute(at, CS_OK);
		for (; *at != '\0' && (depth > 0 || !is_end(at)); at++) {
			depth += (*at == '{') - (*at == '}');
		}
	}
}

/* Reads one byte at a time, because the rest of the input is for the next reader. Exits at the end of the input. */
static const char *read_line(void)
{
	static char lines[256][128]; /* handlers execute theirs later */
	static unsigned int count;
	char *line = lines[count++ % 256];

	for (int i = 0; i < 128 && TEMP_FAILURE_RETRY(read(STDIN_FILENO, line + i, 1)) == 1; i++) {
		if (line[i] == '\n') {
			line[i] = '\0';
			return line;
		}
		if (i == 127) {
			GIVE_UP(BAD_SCRIPT, "a line is too long: %.127s", line);
		}
	}
	exit(0);
}

static void obey_standard_input(void)
{
	struct pollfd input = {STDIN_FILENO, POLLIN, 0};

	is_interactive = 1;
	for (;;) {
		int ready = poll(&input, 1, is_beating ? is_beating : -1);

		if (is_beating && sam_hc_send() != CS_OK) {
			is_beating = 0;
			report("refused", 0);
		}
		if (ready > 0) {
			const char *line = read_line();

			check_line(line);
			execute(line, TOLD);
		}
	}
}

int main(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "--commands") == 0) {
		list_commands();
		return 0;
	}
	for (int i = 1; i < argc; i++) {
		check_script(argv[i]);
	}

	shared = new_memory(sizeof(*shared), MAP_SHARED);
	shared->supervisor = getpid();
	starter = getppid();
	own_arguments = argv;
	if (argc < 2) {
		obey_standard_input();
	}
	run(argv[1]);
	if (argc > 2) {
		run(argv[(int)instance + 1 < argc ? (int)instance + 1 : argc - 1]);
	}
	return 0;
}
