/*
 * The actions of which a hardening step consists. Each is written as NAME or NAME=NUMBER,NUMBER...;
 * tests/drop_in/hardening/steps.py combines them.
 */
#ifndef HARDENING_ACTIONS_H
#define HARDENING_ACTIONS_H

#include <stddef.h>

/* How many bytes the daemon stores in addition to its counter, and how many it allocates after sam_start. */
extern size_t extra_stored_bytes, allocated_bytes;

/* Performs an action. If that fails, records the failure and exits. Aborts if there is no such action. */
void perform(const char *action);

#endif
