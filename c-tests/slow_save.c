/*
 * A program whose shutdown a test controls through files in the working directory.
 *
 * It prints its pid once it is running, and "TERM" or "INT" for each of those signals. After the first one, it exits as soon as
 * the file "saved" exists. SIGHUP makes it upgrade itself. Its arguments are any of these words:
 *
 *   plain        does not use the library
 *   callback     has a health check callback instead of sending heartbeats
 *   daemon       calls daemon(3) after sam_register
 *   unchecked    calls sam_stop before it prints its pid
 *   finalize     calls sam_finalize before it saves
 *   silent       sends no heartbeats while it saves, and dies of a second SIGTERM
 *   slow-exit    locks the file "lock"; the supervisor loses its status page, and exits only once "released" exists
 *   undumpable   is not dumpable, so that each upgrade adds a supervisor
 */
#include <corosync/sam.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <unistd.h>

static char **words;
static pid_t supervisor;
static int lock_fd;
static volatile sig_atomic_t is_stopping, is_upgrading;

static int has(const char *word)
{
    for (char **next = words; *next != NULL; next++) {
        if (strcmp(*next, word) == 0)
            return 1;
    }
    return 0;
}

static void note(int number)
{
    const char *line = number == SIGTERM ? "TERM\n" : "INT\n";

    if (number == SIGHUP)
        is_upgrading = 1;
    else if (write(STDOUT_FILENO, line, strlen(line)) > 0)
        is_stopping = 1;
}

static int is_healthy(void)
{
    return 0;
}

static void exit_slowly(void)
{
    if (getpid() != supervisor)
        return;

    for (int fd = lock_fd + 1; fd < 100; fd++)
        close(fd);
    dprintf(STDOUT_FILENO, "exiting\n");
    while (access("released", F_OK) != 0)
        usleep(10000);
}

static void start_supervision(void)
{
    int interval_ms = has("silent") ? 2000 : 600000;

    supervisor = getpid();
    if (sam_initialize(interval_ms, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_register(NULL) != CS_OK)
        exit(1);
    if (has("daemon") && daemon(1, 1) != 0)
        exit(1);
    if (has("callback") && sam_hc_callback_register(is_healthy) != CS_OK)
        exit(1);
    if (sam_start() != CS_OK || (has("unchecked") && sam_stop() != CS_OK))
        exit(1);
}

static void work(void)
{
    if (!has("callback") && !(has("silent") && is_stopping))
        sam_hc_send();
    usleep(10000);
}

int main(int argc, char **argv)
{
    struct sigaction action = {.sa_handler = note};

    (void)argc;
    words = argv + 1;
    sigaction(SIGHUP, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    action.sa_flags = has("silent") ? (int)SA_RESETHAND : 0;
    sigaction(SIGTERM, &action, NULL);

    if (has("slow-exit")) {
        lock_fd = open("lock", O_CREAT | O_WRONLY, 0600);
        if (flock(lock_fd, LOCK_EX) != 0 || atexit(exit_slowly) != 0)
            return 1;
    }
    if (has("undumpable") && prctl(PR_SET_DUMPABLE, 0) != 0)
        return 1;
    if (!has("plain"))
        start_supervision();
    dprintf(STDOUT_FILENO, "%d\n", (int)getpid());

    while (!is_stopping && !is_upgrading)
        work();
    if (is_upgrading || has("finalize"))
        sam_finalize();
    if (is_upgrading)
        execv(argv[0], argv);

    while (access("saved", F_OK) != 0)
        work();
    return 0;
}
