/* The consul subsystem's part of the replicated state machine: transactions and user events. */
#ifndef CONSUL_MACHINE_CONSUL_MACHINE_H
#define CONSUL_MACHINE_CONSUL_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands CONSUL_MACHINE;

#endif
