/* The sockets of the daemon. Each answers a client with the pid of the process that serves it. */
#ifndef HABITS_SOCKETS_H
#define HABITS_SOCKETS_H

/* Opens the chosen sockets. An upgraded daemon tries to bind the ports of the previous version again. */
void open_sockets(int version);

/* Serves the clients that arrive within the timeout. */
void serve_clients(int timeout_ms);

/* Opens a status port, and starts a thread that serves it. */
void start_status_thread(void);

/* Returns "open" or "released" for the TCP listener, or "none" if the daemon never had one. */
const char *listener_state(void);

#endif
