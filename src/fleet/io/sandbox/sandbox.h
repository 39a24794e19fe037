/* Cuts a plain process off from its machine, so that the scratch copy of a database cannot reach
 * the real one. Both functions require root, and set errno if they return false. */
#ifndef SANDBOX_SANDBOX_H
#define SANDBOX_SANDBOX_H

#include <stdbool.h>

/* Makes all files read-only, except those in /dev/shm and in the directory `writable`, and hides
 * the machine's Unix sockets. Call it in a new mount namespace, before sandbox_leave_network. */
bool sandbox_seal_files(const char *writable);
/* Moves the caller into new network and IPC namespaces, with only a loopback interface. */
bool sandbox_leave_network(void);

#endif
