/*
 * The functions that the outline in docs/writing.md calls. advice.rs appends a main function with the guide's code.
 *
 * The database is a Unix socket in the working directory. It greets each client with one byte. An instance then sends
 * its number, prints the answer, and is done.
 */
#include <corosync/sam.h>

#include <err.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static unsigned int instance;
static int listener;
static int state;
static int database;

static int open_listening_socket(void) { return -1; }
static void open_log_file(void) {}
static void read_configuration(void) {}
static void start_threads(void) {}

static void reload(int number)
{
    static const char text[] = "reload\n";

    (void)number;
    (void)!write(STDOUT_FILENO, text, sizeof(text) - 1);
}

static void mask_reload(int how)
{
    sigset_t signals;

    sigemptyset(&signals);
    sigaddset(&signals, SIGHUP);
    sigprocmask(how, &signals, NULL);
}

void block_handled_signals(void) { mask_reload(SIG_BLOCK); }
void unblock_handled_signals(void) { mask_reload(SIG_UNBLOCK); }

static void install_signal_handlers(void)
{
    const struct sigaction action = { .sa_handler = reload, .sa_flags = SA_RESTART };

    sigaction(SIGHUP, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
}

static void connect_to_database(void)
{
    const struct sockaddr_un address = { .sun_family = AF_UNIX, .sun_path = "database" };
    char greeting;

    database = socket(AF_UNIX, SOCK_STREAM, 0);
    if (connect(database, (const struct sockaddr *)&address, sizeof(address)) != 0 || read(database, &greeting, 1) != 1)
        errx(EXIT_FAILURE, "cannot connect");
}

static void main_loop(void)
{
    const struct timeval heartbeat_period = { .tv_usec = 100000 };
    unsigned char byte = (unsigned char)instance;
    ssize_t length;

    setsockopt(database, SOL_SOCKET, SO_RCVTIMEO, &heartbeat_period, sizeof(heartbeat_period));
    send(database, &byte, 1, MSG_NOSIGNAL);
    do
        length = read(database, &byte, 1);
    while (length < 0 && sam_hc_send() == CS_OK);

    if (length != 1)
        errx(EXIT_FAILURE, "connection lost");
    puts(byte == instance ? "right answer" : "wrong answer");
}
