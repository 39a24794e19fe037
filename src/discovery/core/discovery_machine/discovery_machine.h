/* The discovery subsystem's part of the replicated state machine: services, checks, locks, external
 * nodes, prepared queries and coordinates. */
#ifndef DISCOVERY_MACHINE_DISCOVERY_MACHINE_H
#define DISCOVERY_MACHINE_DISCOVERY_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands DISCOVERY_MACHINE;

#endif
