/* Kills the server behind each Unix socket in turn, and measures the time until a new process replies. Prints one table
 * cell for each socket, with the median and the range.
 *
 * If a socket is followed by a command, that command restarts the server instead, and is timed until it returns.
 * usage: client ROUNDS SOCKET[=COMMAND]... */
#include "../bench.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <wordexp.h>

/* The time before each restart, in which the previous one can finish its work in the background. */
#define PAUSE (300 * MS)
#define TIMEOUT_S 60

/* Returns the pid that the server sends, or 0 if it closes the connection without a reply. */
static pid_t ask(const char *path)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int server = socket(AF_UNIX, SOCK_STREAM, 0);
	pid_t pid;

	MUST(server >= 0);
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	MUST(connect(server, (struct sockaddr *)&address, sizeof(address)) == 0);
	if (recv(server, &pid, sizeof(pid), MSG_WAITALL) != sizeof(pid)) {
		pid = 0;
	}
	close(server);
	return pid;
}

/* Kills the server, and returns the time until its successor has replied, in ms. */
static double recovery_ms(const char *path)
{
	pid_t victim, replier;
	uint64_t killed;

	alarm(TIMEOUT_S);
	victim = ask(path);
	MUST(victim > 1);
	sleep_ns(PAUSE);

	killed = now();
	MUST(kill(victim, SIGKILL) == 0);
	/* The dying process may still accept a connection. */
	do {
		replier = ask(path);
	} while (replier == 0 || replier == victim);
	return (double)(now() - killed) / MS;
}

/* Runs a command without a shell, discards its output, and returns how long it took, in ms. */
static double command_ms(const char *command)
{
	posix_spawn_file_actions_t actions;
	wordexp_t words;
	uint64_t started, finished;
	pid_t child;
	int status;

	MUST(wordexp(command, &words, WRDE_NOCMD) == 0 && words.we_wordc > 0);
	MUST(posix_spawn_file_actions_init(&actions) == 0);
	MUST(posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0) == 0);

	started = now();
	MUST(posix_spawnp(&child, words.we_wordv[0], &actions, NULL, words.we_wordv, environ) == 0);
	MUST(waitpid(child, &status, 0) == child && status == 0);
	finished = now();

	posix_spawn_file_actions_destroy(&actions);
	wordfree(&words);
	return (double)(finished - started) / MS;
}

/* Restarts the server with a command, and returns how long the command took, in ms. */
static double planned_restart_ms(const char *path, const char *command)
{
	pid_t predecessor, successor;
	double time_ms;

	alarm(TIMEOUT_S);
	predecessor = ask(path);
	MUST(predecessor != 0);
	sleep_ns(PAUSE);

	time_ms = command_ms(command);

	successor = ask(path);
	MUST(successor != 0 && successor != predecessor);
	return time_ms;
}

static int ascending(const void *left, const void *right)
{
	double a = *(const double *)left, b = *(const double *)right;

	return (a > b) - (a < b);
}

static void print_cell(double *times_ms, size_t count)
{
	double median;
	int decimals;

	qsort(times_ms, count, sizeof(*times_ms), ascending);
	median = times_ms[count / 2];
	decimals = median < 10 ? 1 : 0;
	printf(" %.*f ms (%.*f to %.*f) |", decimals, median, decimals, times_ms[0], decimals, times_ms[count - 1]);
}

int main(int argc, char **argv)
{
	size_t rounds = argument(argc, argv, 1);
	int servers = argc - 2;

	MUST(rounds > 0 && servers > 0);
	double times_ms[servers][rounds];
	char *sockets[servers], *commands[servers];

	for (int server = 0; server < servers; server++) {
		sockets[server] = strtok(argv[server + 2], "=");
		commands[server] = strtok(NULL, "");
	}

	/* Wait until all servers have started. */
	alarm(TIMEOUT_S);
	for (int server = 0; server < servers; server++) {
		MUST(ask(sockets[server]) != 0);
	}

	/* The servers take turns, so that a busy moment of the machine hits them all. */
	for (size_t round = 0; round < rounds; round++) {
		for (int server = 0; server < servers; server++) {
			if (commands[server] == NULL) {
				times_ms[server][round] = recovery_ms(sockets[server]);
			} else {
				times_ms[server][round] = planned_restart_ms(sockets[server], commands[server]);
			}
		}
	}

	for (int server = 0; server < servers; server++) {
		print_cell(times_ms[server], rounds);
	}
	putchar('\n');
	return 0;
}
