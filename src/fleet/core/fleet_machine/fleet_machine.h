/* The fleet subsystem's part of the replicated state machine: deployed services and their
 * secrets. */
#ifndef FLEET_MACHINE_FLEET_MACHINE_H
#define FLEET_MACHINE_FLEET_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands FLEET_MACHINE;

#endif
