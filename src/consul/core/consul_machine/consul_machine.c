/* Lists the replicated commands (machine_table.h) and the hooks (machine_hooks.h) of the consul
 * subsystem. */
#include "consul_machine/consul_machine.h"

#include "event/event.h"
#include "machine_hooks/machine_hooks.h"
#include "restore_merge/restore_merge.h"
#include "txn/txn.h"

static const struct machine_kind TRANSACTIONS[] = {
    {TXN_CMD_RUN, 2, "txn_run", txn_apply, NULL},
};

static const struct machine_kind EVENTS[] = {
    {EVENT_CMD_FIRE, 2, "event_fire", event_apply, NULL},
};

static const struct machine_hooks HOOKS = {
    .keep = restore_preserve_agents,
    .merge = restore_merge,
};

const struct machine_subsystem_commands CONSUL_MACHINE = {
    .families[TXN_CMD_RUN >> 8] = {TRANSACTIONS, COUNT_OF(TRANSACTIONS)},
    .families[EVENT_CMD_FIRE >> 8] = {EVENTS, COUNT_OF(EVENTS)},
    .hooks = &HOOKS,
};
