/* The file server that runs as an instance of a static site (ADR 0079).
 *
 * It serves its working directory on $HOST:$PORT. Its shim keeps the descriptors below open, and
 * passes them at every start. They need no path, so the instance's user needs no access to the
 * directories above them.
 *
 *   3      the Flotilla binary
 *   4, 5   the directories of earlier releases, newest first, if there are any */
#ifndef STATIC_SERVER_STATIC_SERVER_H
#define STATIC_SERVER_STATIC_SERVER_H

#include "manifest/manifest.h"

enum {
    STATIC_SERVER_EARLIER_MAX = 2
};

/* Appends the shell command that starts the server. `artifacts` has `count` hashes: that of the
 * instance's own release, and then one for each directory of an earlier release. */
ERR_CHECKED enum err static_server_build_command_line(const struct manifest_static *site,
                                                      const struct bytes *artifacts, size_t count,
                                                      struct buf *to);

/* Runs the server and never returns if the arguments are from such a command. */
void static_server_main(int argc, char **argv);

#endif
