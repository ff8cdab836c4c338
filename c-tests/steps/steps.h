/* What the files of the script interpreter share. README.md describes the language. */
#ifndef STEPS_H
#define STEPS_H

#include "../observe.h"

/* The exit status after a mistake in a script. */
#define BAD_SCRIPT 97

/* Memory shared by all processes of the program. */
extern struct shared {
	pid_t supervisor, instance;
	volatile pid_t child; /* the last process that `fork` made */
	unsigned int registers, instances[16]; /* the calls of sam_register, and the instances of each */
	volatile int set[128]; /* by each letter, how often `set` was executed and not awaited yet */
	pthread_mutex_t robust_mutex;
	long long marked_ms, used_ms;
	uint64_t stored, storing; /* versions of the data of `fill` */
	size_t sizes[2];          /* the sizes of these versions, odd and even */
} * shared;

extern unsigned int instance;
extern __thread int is_quiet; /* set by `any` */
extern pid_t parent, starter;
extern int is_interactive, is_beating;
extern volatile sig_atomic_t caught, value, calls, is_unhealthy;
extern char result[16]; /* what a call has found, to be printed with its code */
extern char **own_arguments;

/* The commands. One that calls a `function` of the library has `call`, which returns the code. Others have `execute`.
 * `syntax` describes the arguments, as in README.md. */
extern struct command {
	const char *word, *syntax, *function;
	int (*call)(const char *at);
	void (*execute)(const char *at);
} commands[256], *commands_end;

/* Adds a command to the list, and begins its function. `at` is the text of the script behind the name of the command. */
#define DEFINE(type, name, ...)                                                 \
	static type do_##name(const char *at);                                  \
	__attribute__((constructor)) static void add_##name(void)               \
	{                                                                       \
		*commands_end++ = (struct command){.word = #name, __VA_ARGS__}; \
	}                                                                       \
	static type do_##name(const char *at __attribute__((unused)))
#define COMMAND(name, accepts) DEFINE(void, name, .syntax = accepts, .execute = do_##name)
#define CALL(name, accepts, called) DEFINE(int, name, .syntax = accepts, .function = #called, .call = do_##name)

/* Defines a command that is one expression. */
#define BRIEF(name, accepts, expression) \
	COMMAND(name, accepts)           \
	{                                \
		(void)(expression);      \
	}
#define BRIEF_CALL(name, accepts, called, arguments) \
	CALL(name, accepts, called)                  \
	{                                            \
		return called arguments;             \
	}

/* Defines a command that waits until a condition holds. */
#define AWAIT(name, accepts, condition) \
	COMMAND(name, accepts)          \
	{                               \
		while (!(condition)) {  \
			wait_ms(5);     \
		}                       \
	}

/* arguments.c. A function that takes `const char **at` moves it past the word that it has read. */
int is_end(const char *at);
int is(const char **at, const char *word);
long number(const char **at);
size_t size(const char **at);
int signal_number(const char **at);
size_t length_of(const char *at);
int variable(const char *name, int otherwise);
pid_t process(const char **at);
pid_t existing_process(const char **at);

/* syntax.c. The first three exit with BAD_SCRIPT if they find a mistake. */
const struct command *find_command(const char **at);
void check_script(const char *script);
void check_line(const char *line);
void list_commands(void);

/* main.c */
void run(const char *at);
void execute(const char *at, int expected);

/* output.c */
void report(const char *what, int result);

/* time.c */
void wait_ms(long ms);

#endif
