/*
 * Checks scripts against the syntax that each command declares.
 *
 * All scripts are checked before the first one runs. A mistake is therefore found even in a statement that is never
 * reached, or that runs in a process whose output and exit status nobody reads.
 */
#include "steps.h"

static void check_statement(const char **at);

__attribute__((noreturn)) static void reject(const char *problem, const char *at)
{
	GIVE_UP(BAD_SCRIPT, "bad script: %s at \"%.80s\"", problem, at);
}

const struct command *find_command(const char **at)
{
	for (const struct command *command = commands; command < commands_end; command++) {
		if (**at == *command->word && is(at, command->word)) {
			return command;
		}
	}
	reject("unknown command", *at);
}

/* Each skip_ function returns whether the text begins with such an argument, and if so moves `at` past it. */

static int skip_number(const char **at)
{
	char *end;

	errno = 0;
	strtol(*at, &end, 0);
	if (end == *at || errno != 0 || (*end != ' ' && !is_end(end))) {
		return 0;
	}
	number(at);
	return 1;
}

static int skip_size(const char **at)
{
	if (is(at, "SSIZE_MAX")) {
		skip_number(at);
		return 1;
	}
	return is(at, "SIZE_MAX") || skip_number(at);
}

static int skip_signal(const char **at)
{
	for (int signal = 1; signal < 32; signal++) {
		if (is(at, signal_name(signal))) {
			return 1;
		}
	}
	return skip_number(at);
}

static int skip_process(const char **at)
{
	return is(at, "supervisor") || is(at, "instance") || is(at, "child") || is(at, "starter") || is(at, "spare") ||
	       is(at, "first") || is(at, "self");
}

static int skip_event(const char **at)
{
	const char letter[] = {**at, '\0'};

	return letter[0] >= 'A' && letter[0] <= 'Z' && is(at, letter);
}

static int skip_text(const char **at)
{
	size_t length = strcspn(*at, ";{}");

	*at += length;
	return length > 0;
}

static int skip_statement(const char **at)
{
	check_statement(at);
	return 1;
}

static int skip_call(const char **at)
{
	const char *word = *at;

	return *word != '{' && find_command(&word)->call != NULL && skip_statement(at);
}

static int skip_block(const char **at)
{
	return **at == '{' && skip_statement(at);
}

/* `kind` is a keyword, or a placeholder in angle brackets. A placeholder that is not listed here is a number. */
static int skip_argument(const char **at, const char *kind)
{
	static const struct {
		const char *placeholder;
		int (*skip)(const char **at);
	} kinds[] = {
		{"<size>", skip_size},	 {"<signal>", skip_signal}, {"<process>", skip_process},
		{"<event>", skip_event}, {"<text>", skip_text},	    {"<statement>", skip_statement},
		{"<call>", skip_call},	 {"<block>", skip_block},
	};

	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
		if (strcmp(kind, kinds[i].placeholder) == 0) {
			return kinds[i].skip(at);
		}
	}
	return kind[0] == '<' ? skip_number(at) : is(at, kind);
}

/* `item` is one item of a syntax, such as "<ms>", "pid|time" or "[<signal>]...". */
static int skip_any_alternative(const char **at, const char *item)
{
	char alternatives[64], *rest;

	if (is_end(*at)) {
		return 0;
	}

	snprintf(alternatives, sizeof(alternatives), "%s", item);
	for (char *kind = strtok_r(alternatives, "[|].", &rest); kind != NULL; kind = strtok_r(NULL, "[|].", &rest)) {
		if (skip_argument(at, kind)) {
			return 1;
		}
	}
	return 0;
}

static void check_arguments(const char **at, const struct command *command)
{
	char syntax[128], problem[128], *rest;

	snprintf(syntax, sizeof(syntax), "%s", command->syntax);
	for (char *item = strtok_r(syntax, " ", &rest); item != NULL; item = strtok_r(NULL, " ", &rest)) {
		int is_optional = item[0] == '[';
		int may_repeat = strstr(item, "...") != NULL;
		int found = skip_any_alternative(at, item);

		if (!found && !is_optional) {
			snprintf(problem, sizeof(problem), "%s expects %s", command->word, item);
			reject(problem, *at);
		}
		while (found && may_repeat) {
			found = skip_any_alternative(at, item);
		}
	}
}

/* Stops at a closing brace or at the end of the script. */
static void check_statements(const char **at)
{
	for (*at += strspn(*at, "; "); !is_end(*at); *at += strspn(*at, "; ")) {
		check_statement(at);
	}
}

static void check_statement(const char **at)
{
	const char *begin = *at;

	if (*begin == '{') {
		++*at;
		check_statements(at);
		if (**at != '}') {
			reject("unclosed brace", begin);
		}
		*at += 1 + strspn(*at + 1, " ");
	} else {
		const struct command *command = find_command(at);

		check_arguments(at, command);
	}

	if (!is_end(*at)) {
		reject("unexpected word", *at);
	}
}

void check_script(const char *script)
{
	check_statements(&script);
	if (*script != '\0') {
		reject("unmatched brace", script);
	}
}

void check_line(const char *line)
{
	check_statement(&line);
	if (*line != '\0') {
		reject("more than one statement in a line", line);
	}
}

void list_commands(void)
{
	for (const struct command *command = commands; command < commands_end; command++) {
		observe("%s%s%s", command->word, command->syntax[0] == '\0' ? "" : " ", command->syntax);
	}
}
