/*
 * A server that keeps a locked pid file, drops its privileges, and upgrades itself without refusing a client.
 *
 *     cc upgrade.c $(pkg-config --cflags --libs libsam) -Wl,-rpath,$(pkg-config --variable=libdir libsam) -o upgrade
 *     ./upgrade upgrade.pid 7000 &
 *     kill -HUP $(cat upgrade.pid)       # executes ./upgrade again, which may be a new version
 *     kill $(cat upgrade.pid)
 *
 * The first supervisor stays for as long as the service runs. It holds the lock, and the pid file names it. So only the
 * first version takes the lock and binds the port, which is also the only one that starts as root.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include <corosync/sam.h>

#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <grp.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <unistd.h>

#define INTERVAL_MS 10000
#define LISTENER_VARIABLE "UPGRADE_LISTENER"
#define PROGRAM_VARIABLE "UPGRADE_PROGRAM"

/* Instances do not inherit a lock of lockf(3), so one that is left behind cannot prevent the next start. */
static void lock_pid_file(const char *path)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);

    if (fd < 0)
        err(EXIT_FAILURE, "%s", path);
    if (lockf(fd, F_TLOCK, 0) != 0)
        errx(EXIT_FAILURE, "already running");
    if (ftruncate(fd, 0) != 0 || dprintf(fd, "%ld\n", (long)getpid()) < 0)
        err(EXIT_FAILURE, "%s", path);
}

/* Opens a socket that stays open across execve(2), and tells later versions its number. */
static int open_listener(int port)
{
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    int on = 1;
    char number[16];

    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 || listen(fd, SOMAXCONN) != 0)
        err(EXIT_FAILURE, "port %d", port);

    snprintf(number, sizeof(number), "%d", fd);
    setenv(LISTENER_VARIABLE, number, 1);
    return fd;
}

static void drop_privileges(void)
{
    if (geteuid() != 0)
        return;

    const struct passwd *user = getpwnam("nobody");
    if (user == NULL || setgroups(0, NULL) != 0 || setgid(user->pw_gid) != 0 || setuid(user->pw_uid) != 0)
        err(EXIT_FAILURE, "cannot become nobody");
}

static void answer_client(int listener)
{
    int client = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    char answer[64];

    if (client < 0)
        return;
    send(client, answer, snprintf(answer, sizeof(answer), "pid %ld uid %ld\n", (long)getpid(), (long)getuid()),
         MSG_NOSIGNAL);
    close(client);
}

/* Serves clients until one of the signals arrives, and returns its number. */
static int serve(int listener, const sigset_t *signals)
{
    struct pollfd fds[] = { { listener, POLLIN, 0 }, { signalfd(-1, signals, SFD_CLOEXEC), POLLIN, 0 } };
    struct signalfd_siginfo received;

    for (;;) {
        if (sam_hc_send() != CS_OK)
            errx(EXIT_FAILURE, "the supervisor has died");
        if (poll(fds, 2, INTERVAL_MS / 4) <= 0)
            continue;

        if (fds[0].revents != 0)
            answer_client(listener);
        if (fds[1].revents != 0 && read(fds[1].fd, &received, sizeof(received)) > 0)
            return (int)received.ssi_signo;
    }
}

int main(int argc, char **argv)
{
    const char *inherited = getenv(LISTENER_VARIABLE);
    sigset_t signals;
    int listener;

    if (argc != 3)
        errx(EXIT_FAILURE, "usage: upgrade PID_FILE PORT");

    /* Blocked signals stay pending across execve(2), so none is lost or fatal during an upgrade. */
    sigemptyset(&signals);
    sigaddset(&signals, SIGHUP);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    setenv("SAM_START_TIMEOUT", "30s", 0);      /* a blocked SIGTERM cannot stop a start that hangs */

    /* AT_EXECFN is the path that was given to execve(2): after the search of PATH, and with its symbolic links.
     * An upgrade executes that path, so a change to a wrapper script that has started the server has no effect.
     * Later versions keep the first value, because after a failed upgrade theirs is /proc/self/exe. */
    setenv(PROGRAM_VARIABLE, (const char *)getauxval(AT_EXECFN), 0);
    const char *program = getenv(PROGRAM_VARIABLE);

    if (inherited != NULL) {
        listener = atoi(inherited);
    } else {
        lock_pid_file(argv[1]);
        listener = open_listener(atoi(argv[2]));
    }

    if (sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_warn_signal_set(SIGUSR1) != CS_OK ||
        sam_register(NULL) != CS_OK)
        errx(EXIT_FAILURE, "cannot be supervised");
    drop_privileges();
    if (sam_start() != CS_OK)
        errx(EXIT_FAILURE, "cannot start health checking");

    int received = serve(listener, &signals);
    sam_finalize();
    if (received == SIGTERM)
        return EXIT_SUCCESS;

    /* execvp(3) would not fail on an empty file or one for another architecture, but run it as a shell script. */
    execv(program, argv);

    /* After sam_finalize, an exit would stop the service. This path works even if the file has been removed,
     * but ps(1) then shows the name "exe". */
    warn("keeping the old version: %s", program);
    execv("/proc/self/exe", argv);
    err(EXIT_FAILURE, "/proc/self/exe");
}
