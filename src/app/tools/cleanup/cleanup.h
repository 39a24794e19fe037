/* Cleans up after nodes that will not run again, by stopping their services.
 *
 * The functions block. Shims outlive their node and get no signal when it exits. The caller
 * therefore takes each node's place, stops its shims as the node would, and removes their
 * records. */
#ifndef CLEANUP_CLEANUP_H
#define CLEANUP_CLEANUP_H

#include "process/process.h"

/* Takes the lock file `dir`/`name` with process_lock_take, waiting a limited time for a holder that
 * is about to exit. */
ERR_CHECKED enum err cleanup_lock_directory(struct process_lock *lock, const char *dir,
                                            const char *name, struct err_note *note);
/* Stops the services of the nodes with the data directories `dirs`. If services may still be
 * running, prints a warning prefixed with `title` to standard error. */
void cleanup_stop_services(const char *title, const char *const *dirs, uint32_t count);

#endif
