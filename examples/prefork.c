/*
 * A server with a master and worker processes, which shows the remedies of docs/adapting.md.
 *
 *     cc prefork.c $(pkg-config --cflags --libs libsam) -Wl,-rpath,$(pkg-config --variable=libdir libsam) -o prefork
 *     echo hello >greeting
 *     ./prefork 7000 greeting prefork.log &
 *     { echo ping >&0; cat; } <>/dev/tcp/127.0.0.1/7000
 *
 * A worker greets its client with the first line of the file, and then echoes one line. SIGHUP reloads the file and
 * replaces the workers, SIGUSR1 reopens the log, and SIGTERM stops the server once the accepted clients have been
 * served. Root can name a user to run as in a fourth argument.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include <corosync/sam.h>

#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define INTERVAL_MS 2000
#define TICK_MS (INTERVAL_MS / 8) /* the longest that the master or a worker waits for anything */
#define CLIENT_TIMEOUT_S 30
#define WORKERS 4
#define SLOTS 64 /* leaves room for retired workers that are still serving a client */

struct worker {
    pid_t pid; /* 0 in a free slot */
    bool is_retired;
    unsigned int turns_at_heartbeat;
};

static struct worker workers[SLOTS];
static atomic_uint *turns; /* for each slot, the turns of its worker's loop */
static char greeting[128];
static int listener = -1;
static int log_fd = -1;
static volatile sig_atomic_t must_stop, must_reload, must_reopen_log;

static void on_signal(int number)
{
    if (number == SIGHUP)
        must_reload = true;
    else if (number == SIGUSR1)
        must_reopen_log = true;
    else
        must_stop = true;
}

static void mask_signal(int how, int number)
{
    sigset_t signals;

    sigemptyset(&signals);
    sigaddset(&signals, number);
    sigprocmask(how, &signals, NULL);
}

static void open_listener(const char *port)
{
    char *end;
    long number = strtol(port, &end, 10);
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(number) };
    int on = 1;

    if (*end != '\0' || number < 1 || number > 65535)
        errx(EXIT_FAILURE, "%s is not a port", port);

    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (bind(listener, (struct sockaddr *)&address, sizeof(address)) != 0 || listen(listener, SOMAXCONN) != 0)
        err(EXIT_FAILURE, "port %s", port);
}

/* New clients are refused once the supervisor, the master and every worker have closed the socket. */
static void close_listener(void)
{
    if (listener >= 0)
        close(listener);
    listener = -1;
}

/* Keeps the old log if the new one cannot be opened. O_NOFOLLOW keeps root from giving away a link's target. */
static bool open_log(const char *path)
{
    const int flags = O_WRONLY | O_APPEND | O_NOFOLLOW | O_CLOEXEC;

    /* In a directory like /tmp, fs.protected_regular denies O_CREAT on another user's file, even to root. */
    int fd = open(path, flags);
    if (fd < 0 && errno == ENOENT)
        fd = open(path, flags | O_CREAT, 0644);

    if (fd < 0) {
        warn("%s", path);
        return false;
    }
    if (log_fd >= 0)
        close(log_fd);
    log_fd = fd;
    return true;
}

static void drop_root(const char *name)
{
    const struct passwd *user = getpwnam(name);
    struct stat log;

    if (user == NULL)
        errx(EXIT_FAILURE, "there is no user %s", name);

    /* Root has created the log, and the user must be able to reopen it. A device such as /dev/null stays as it is. */
    if (fstat(log_fd, &log) != 0 || (S_ISREG(log.st_mode) && fchown(log_fd, user->pw_uid, user->pw_gid) != 0))
        err(EXIT_FAILURE, "cannot give the log to %s", name);

    if (setgroups(0, NULL) != 0 || setgid(user->pw_gid) != 0 || setuid(user->pw_uid) != 0)
        err(EXIT_FAILURE, "cannot become %s", name);
}

/* Keeps the old greeting if the file has none. A new one is stored, so that the next instance can fall back on it. */
static void load_greeting(const char *path)
{
    FILE *file = fopen(path, "re");
    char line[sizeof(greeting)];

    if (file == NULL) {
        warn("%s", path);
        return;
    }
    if (fgets(line, sizeof(line), file) != NULL) {
        strcpy(greeting, line);
        sam_data_store(greeting, sizeof(greeting));
    } else {
        warnx("%s is empty", path);
    }
    fclose(file);
}

/* One turn of a worker's loop. Returns true if fd is readable. The timeout keeps an idle worker from looking hung. */
static bool take_turn(int slot, int fd)
{
    struct pollfd wanted = { .fd = fd, .events = POLLIN };

    atomic_fetch_add(&turns[slot], 1);
    return poll(&wanted, 1, TICK_MS) > 0;
}

static void serve_client(int slot, int client)
{
    const time_t deadline = time(NULL) + CLIENT_TIMEOUT_S;
    char line[256];
    size_t length = 0;

    send(client, greeting, strlen(greeting), MSG_NOSIGNAL);
    while (length < sizeof(line) && memchr(line, '\n', length) == NULL) {
        if (time(NULL) > deadline)
            return;
        if (must_stop)
            close_listener();
        if (!take_turn(slot, client))
            continue;

        ssize_t received = recv(client, line + length, sizeof(line) - length, 0);
        if (received <= 0)
            return;
        length += received;
    }
    send(client, line, length, MSG_NOSIGNAL);
}

/* A worker never calls the library, because its heartbeats would hide a hang of the master or of another worker. */
static void run_worker(int slot)
{
    signal(SIGQUIT, on_signal);
    mask_signal(SIG_UNBLOCK, SIGQUIT);
    close(log_fd);

    while (!must_stop) {
        if (!take_turn(slot, listener))
            continue;

        int client = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (client >= 0) {
            serve_client(slot, client);
            close(client);
        }
    }
    _exit(EXIT_SUCCESS);
}

/* If no slot is free or the fork fails, the master tries again at its next tick. */
static void start_missing_workers(void)
{
    int missing = WORKERS;

    for (int slot = 0; slot < SLOTS; slot++) {
        if (workers[slot].pid != 0 && !workers[slot].is_retired)
            missing--;
    }

    for (int slot = 0; slot < SLOTS && missing > 0; slot++) {
        if (workers[slot].pid != 0)
            continue;

        atomic_store(&turns[slot], 1);
        pid_t pid = fork();
        if (pid == 0)
            run_worker(slot);
        if (pid < 0) {
            warn("cannot start a worker");
            return;
        }
        workers[slot] = (struct worker){ .pid = pid };
        missing--;
    }
}

/* Tells every worker to exit once it has served its client. The master itself keeps the signal blocked. */
static void retire_workers(void)
{
    kill(0, SIGQUIT);

    for (int slot = 0; slot < SLOTS; slot++)
        workers[slot].is_retired = true;
}

/* Frees the slots of the workers that have exited, and returns the number of the others. It must not block. */
static int reap_workers(void)
{
    int running = 0;

    for (int slot = 0; slot < SLOTS; slot++) {
        if (workers[slot].pid == 0)
            continue;
        if (waitpid(workers[slot].pid, NULL, WNOHANG) == 0)
            running++;
        else
            workers[slot].pid = 0;
    }
    return running;
}

/* Sends a heartbeat if every worker has taken a turn since the last one. A hung worker thus restarts the instance. */
static void send_heartbeat_if_all_work(void)
{
    for (int slot = 0; slot < SLOTS; slot++) {
        if (workers[slot].pid != 0 && atomic_load(&turns[slot]) == workers[slot].turns_at_heartbeat)
            return;
    }

    for (int slot = 0; slot < SLOTS; slot++)
        workers[slot].turns_at_heartbeat = atomic_load(&turns[slot]);
    if (sam_hc_send() != CS_OK)
        must_stop = true; /* the supervisor has died */
}

static void run_master(const char *greeting_path, const char *log_path)
{
    while (!must_stop) {
        if (must_reopen_log) {
            must_reopen_log = false;
            if (open_log(log_path))
                dprintf(log_fd, "log reopened\n");
        }

        /* The listener stays open: the supervisor has it too, so a new socket could not take its place. */
        if (must_reload) {
            must_reload = false;
            load_greeting(greeting_path);
            retire_workers();
            dprintf(log_fd, "reloaded\n");
        }

        reap_workers();
        start_missing_workers();
        send_heartbeat_if_all_work();
        poll(NULL, 0, TICK_MS);
    }
}

/* SAM_KILL_GROUP kills the workers that outlive the master, so the master waits for them. */
static void drain_workers(void)
{
    close_listener();
    retire_workers();
    while (reap_workers() > 0) {
        send_heartbeat_if_all_work();
        poll(NULL, 0, TICK_MS);
    }
}

int main(int argc, char **argv)
{
    unsigned int instance;

    if (argc != 4 && argc != 5)
        errx(EXIT_FAILURE, "usage: prefork PORT GREETING_FILE LOG_FILE [USER]");
    open_listener(argv[1]);

    /* These stay pending until they have a handler. SIGTERM and SIGINT still end a start that hangs. */
    mask_signal(SIG_BLOCK, SIGHUP);
    mask_signal(SIG_BLOCK, SIGUSR1);
    mask_signal(SIG_BLOCK, SIGQUIT);

    /* The workers of a master that has crashed must not keep running. SIGUSR1 is taken, so SIGRTMIN is the warning. */
    setenv("SAM_KILL_GROUP", "1", 0);
    setenv("SAM_START_TIMEOUT", "30s", 0);
    /* The drain sends heartbeats, so a master that is silent during a stop hangs. */
    setenv("SAM_SHUTDOWN_TIME", "0", 0);
    if (sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_warn_signal_set(SIGRTMIN) != CS_OK ||
        sam_register(&instance) != CS_OK)
        errx(EXIT_FAILURE, "cannot be supervised");

    /* Otherwise the signal of retire_workers would reach the supervisor, which would take it for a request to stop. */
    if (setpgid(0, 0) != 0)
        err(EXIT_FAILURE, "setpgid");

    /* All instances share the socket, so its backlog is whatever the last one has set. */
    if (listen(listener, SOMAXCONN) != 0)
        err(EXIT_FAILURE, "listen");

    turns = mmap(NULL, SLOTS * sizeof(*turns), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (turns == MAP_FAILED)
        err(EXIT_FAILURE, "mmap");

    if (!open_log(argv[3]))
        return EXIT_FAILURE;
    if (argc == 5)
        drop_root(argv[4]);

    sam_data_restore(greeting, sizeof(greeting));
    load_greeting(argv[2]);
    if (greeting[0] == '\0')
        return EXIT_FAILURE;

    /* The workers inherit the handlers and the mask, so both come first. */
    signal(SIGTERM, on_signal);
    signal(SIGINT, on_signal);
    signal(SIGHUP, on_signal);
    signal(SIGUSR1, on_signal);
    mask_signal(SIG_UNBLOCK, SIGHUP);
    mask_signal(SIG_UNBLOCK, SIGUSR1);

    if (sam_start() != CS_OK)
        errx(EXIT_FAILURE, "cannot start health checking");
    dprintf(log_fd, "instance %u serves\n", instance);
    run_master(argv[2], argv[3]);

    dprintf(log_fd, "instance %u stops\n", instance);
    drain_workers();
    return sam_stop() == CS_OK ? EXIT_SUCCESS : EXIT_FAILURE;
}
