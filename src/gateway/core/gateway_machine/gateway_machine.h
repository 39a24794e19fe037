/* The gateway subsystem's part of the replicated state machine: routes, service policies and
 * circuit breaker overrides. */
#ifndef GATEWAY_MACHINE_GATEWAY_MACHINE_H
#define GATEWAY_MACHINE_GATEWAY_MACHINE_H

#include "machine/machine_table.h"

extern const struct machine_subsystem_commands GATEWAY_MACHINE;

#endif
