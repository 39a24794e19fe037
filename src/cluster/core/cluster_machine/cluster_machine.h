/* The cluster subsystem's part of the replicated state machine: members, data groups, restores,
 * garbage collection and access control. */
#ifndef CLUSTER_MACHINE_CLUSTER_MACHINE_H
#define CLUSTER_MACHINE_CLUSTER_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands CLUSTER_MACHINE;

#endif
