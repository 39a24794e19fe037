/* Stops orphans: services that keep running although their node is gone (ADR 0065).
 *
 * The functions block. A shim stops when its own files disappear (see the shim module). This module
 * covers the cases that a shim cannot detect:
 *
 *   orphans_start.c    a starting server stops what its predecessor on this machine left running
 *   orphans_monitor.c  a process beside the server asks the cluster whether the node was removed */
#ifndef CLEANUP_ORPHANS_H
#define CLEANUP_ORPHANS_H

#include "disk/disk.h"
#include "node/node.h"
#include "shim/shim.h"

#include <limits.h>

/* Stops the shims of data directories that this node replaces, and waits for them. Call it before
 * the server drops root privileges. Does nothing while another server runs on the directory. */
void orphans_stop(const struct node_cfg *cfg);

/* Stops the shims that were started in the directory `shims_dir`, which may already be deleted.
 * Does not wait for them to exit. */
void orphans_stop_in_dir(int shims_dir);

/* Reads the name and the working directory of the shim `pid`. Returns false if the process is not a
 * shim or this user may not inspect it. */
bool orphans_identify_shim(pid_t pid, char ret_name[SHIM_NAME_MAX + 1], char ret_dir[PATH_MAX]);

/* Runs the orphan monitor and never returns if this process was started as a monitor; otherwise
 * returns immediately. Call it first in main. */
void orphans_monitor_main(int argc, char **argv);

#endif
