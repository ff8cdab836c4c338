/* Usage: finishing WORD...
 *
 * A daemon with an interval of a second that has work to finish when it is stopped or has crashed. It builds against either
 * library, and a test controls it through files in the working directory. Each instance prints "ready ID PID".
 *
 * At SIGTERM, SIGINT or SIGQUIT, it leaves its loop and prints "saving". Without heartbeats, it then waits for the file "finish", and
 * prints "saved". A second SIGTERM kills it. If the file "resume" appears meanwhile, it sends heartbeats again.
 *
 *   callback   a callback checks the progress of the loop, and prints "unhealthy" when that fails
 *   no-root    it changes to another user after sam_register
 *   early      it installs its handler for SIGQUIT before sam_register
 *   blocking   it blocks SIGQUIT from before sam_register until the handler is installed
 *   failing    it exits with 1 after its save
 *
 * With the following words, the first instance binds a socket after sam_register, and forks a child. A later
 * instance begins by printing whether it can bind that socket, and whether the file "record" exists.
 *
 *   worker     the child waits for the file "finish", and then creates "record" and exits
 *   exec       the child executes sleep(1)
 *   closing    the child closes all its descriptors, and stays
 *
 * At SIGUSR1, an instance exits with 0. At SIGUSR2, it forks a child that exits at once, and prints "forked". */
#include <corosync/sam.h>

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { INTERVAL_MS = 1000, PAUSE_MS = 10, NOBODY = 65534, MAX_DESCRIPTOR = 100 };

static char **words;
static volatile sig_atomic_t is_stopping, must_fork;

static bool has(const char *word)
{
    for (char **next = words; *next != NULL; next++) {
        if (strcmp(*next, word) == 0)
            return true;
    }
    return false;
}

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

static void note(int number)
{
    if (number == SIGUSR1)
        _exit(0);
    if (number == SIGUSR2)
        must_fork = 1;
    else
        is_stopping = 1;
}

static int check_progress(void)
{
    if (!is_stopping)
        return 0;

    dprintf(STDOUT_FILENO, "unhealthy\n");
    return -1;
}

/* An abstract name is free again once the last process has closed its socket, like a port. */
static bool bind_socket(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (getcwd(address.sun_path + 1, sizeof(address.sun_path) - 1) == NULL)
        return false;
    return bind(listener, (struct sockaddr *)&address, sizeof(address)) == 0;
}

static void run_child(void)
{
    if (has("exec"))
        execlp("sleep", "sleep", "1000", (char *)NULL);
    for (int fd = STDERR_FILENO + 1; has("closing") && fd < MAX_DESCRIPTOR; fd++)
        close(fd);

    while (!exists("finish"))
        poll(NULL, 0, PAUSE_MS);
    _exit(creat("record", 0644) < 0);
}

static void fork_briefly(void)
{
    pid_t child = fork();

    if (child == 0)
        _exit(0);
    waitpid(child, NULL, 0);
    must_fork = 0;
    dprintf(STDOUT_FILENO, "forked\n");
}

static void save(void)
{
    dprintf(STDOUT_FILENO, "saving\n");
    while (!exists("finish")) {
        if (exists("resume"))
            sam_hc_send();
        poll(NULL, 0, PAUSE_MS);
    }
    dprintf(STDOUT_FILENO, "saved\n");
}

int main(int argc, char **argv)
{
    unsigned id;
    sigset_t quit;

    (void)argc;
    words = argv + 1;
    /* The background jobs of a script ignore SIGQUIT. */
    signal(SIGQUIT, has("early") ? note : SIG_DFL);
    sigemptyset(&quit);
    sigaddset(&quit, SIGQUIT);
    if (has("blocking"))
        sigprocmask(SIG_BLOCK, &quit, NULL);
    if (sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(&id) != CS_OK)
        return 1;
    if (has("no-root") && setuid(NOBODY) != 0)
        return 1;

    if (has("worker") || has("exec") || has("closing")) {
        bool is_bound = bind_socket();

        if (id > 1)
            dprintf(STDOUT_FILENO, "%s, %s\n", is_bound ? "bound" : "in use", exists("record") ? "record" : "no record");
        else if (fork() == 0)
            run_child();
    }

    sigaction(SIGTERM, &(struct sigaction){.sa_handler = note, .sa_flags = (int)SA_RESETHAND}, NULL);
    sigaction(SIGINT, &(struct sigaction){.sa_handler = note}, NULL);
    sigaction(SIGQUIT, &(struct sigaction){.sa_handler = note}, NULL);
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = note}, NULL);
    sigaction(SIGUSR2, &(struct sigaction){.sa_handler = note}, NULL);
    sigprocmask(SIG_UNBLOCK, &quit, NULL);
    /* corosync's libsam raises this signal once its supervisor is gone. */
    signal(SIGPIPE, SIG_IGN);
    if ((has("callback") && sam_hc_callback_register(check_progress) != CS_OK) || sam_start() != CS_OK)
        return 1;
    dprintf(STDOUT_FILENO, "ready %u %d\n", id, (int)getpid());

    while (!is_stopping) {
        if (!has("callback"))
            sam_hc_send();
        if (must_fork)
            fork_briefly();
        poll(NULL, 0, PAUSE_MS);
    }
    save();
    return has("failing");
}
