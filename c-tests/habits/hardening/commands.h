/*
 * A thread that runs shell commands on request, as a daemon's thread for housekeeping does.
 */
#ifndef HARDENING_COMMANDS_H
#define HARDENING_COMMANDS_H

void start_command_thread(void);

/*
 * Has the thread collect the status of its previous command and run another, and waits until that one has exited.
 * Works from any descendant of the thread's process. Does nothing if there is no such thread.
 */
void run_next_command(void);

#endif
