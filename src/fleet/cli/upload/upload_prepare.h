/* Runs the commands of a service's `prepare` key on the user's machine. */
#ifndef UPLOAD_UPLOAD_PREPARE_H
#define UPLOAD_UPLOAD_PREPARE_H

#include "client/client.h"

/* Waits until no other deployment builds in `dir`, because its commands would delete files that
 * this one is packing. Returns a descriptor to close after the uploads, or -1 if the directory
 * cannot be locked. */
int upload_prepare_lock(const struct client *client, const char *dir);
/* Runs `command` with /bin/sh in `dir`, with $FLOTILLA_ARCHITECTURES set to `architectures`, and
 * $FLOTILLA_ARCH to the first of them as images name it. Its output goes to standard error. Prints
 * why it failed, if it did. Returns the program's exit code. */
int upload_prepare_run(const struct client *client, struct bytes command, const char *dir,
                       const char *architectures, const char *runtimes);

#endif
