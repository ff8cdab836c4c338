/*
 * A small server that survives crashes and hangs. README.md shows how to run it.
 *
 * It tells each client which visitor it is, and closes the connection. After a crash the next instance goes on counting,
 * and no client is refused in between.
 */
#include <corosync/sam.h>

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Opens a listening socket on the loopback interface. Returns -1 on error. */
static int listen_on(unsigned short port)
{
    struct sockaddr_in address = {0};
    int on = 1;
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        bind(fd, (struct sockaddr *)&address, sizeof(address)) != 0 || listen(fd, SOMAXCONN) != 0 ||
        fcntl(fd, F_SETFL, O_NONBLOCK) != 0)
        return -1;
    return fd;
}

int main(int argc, char *argv[])
{
    int listener = listen_on(argc > 1 ? (unsigned short)atoi(argv[1]) : 7000);
    unsigned int instance;
    unsigned int visitors = 0;

    if (listener < 0) {
        perror("visitors: cannot listen");
        return EXIT_FAILURE;
    }
    if (sam_initialize(2000 /* ms */, SAM_RECOVERY_POLICY_RESTART) != CS_OK || sam_warn_signal_set(SIGUSR1) != CS_OK ||
        sam_register(&instance) != CS_OK) {
        fprintf(stderr, "visitors: cannot be supervised\n");
        return EXIT_FAILURE;
    }

    /* Every instance begins here, with the socket from above and the number that the last one has stored. */
    if (sam_data_restore(&visitors, sizeof(visitors)) != CS_OK || sam_start() != CS_OK)
        return EXIT_FAILURE;

    while (sam_hc_send() == CS_OK) {            /* a heartbeat at least every 500 ms */
        struct pollfd wanted = {listener, POLLIN, 0};
        char answer[64];
        int client;

        if (poll(&wanted, 1, 500) < 1 || (client = accept(listener, NULL, NULL)) < 0)
            continue;
        visitors++;
        if (sam_data_store(&visitors, sizeof(visitors)) == CS_OK) { /* first store, then answer */
            snprintf(answer, sizeof(answer), "visitor %u, served by instance %u\n", visitors, instance);
            send(client, answer, strlen(answer), MSG_NOSIGNAL);
        }
        close(client);
    }
    return EXIT_FAILURE;                        /* the supervisor has died */
}
