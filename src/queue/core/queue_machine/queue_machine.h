/* The queue subsystem's part of the replicated state machine: streams and their consumers. */
#ifndef QUEUE_MACHINE_QUEUE_MACHINE_H
#define QUEUE_MACHINE_QUEUE_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands QUEUE_MACHINE;

#endif
