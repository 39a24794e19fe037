/* The kv subsystem's part of the replicated state machine: keys, znodes and their sessions, and
 * shared configuration. */
#ifndef KV_MACHINE_KV_MACHINE_H
#define KV_MACHINE_KV_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands KV_MACHINE;

#endif
