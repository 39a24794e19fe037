/* The table from which the state machine learns its commands.
 *
 * Each subsystem with replicated state exports one constant struct machine_subsystem_commands, in
 * its module core/SUBSYSTEM_machine. The module app_machine lists them.
 *
 * The high byte of a command kind is its family, which belongs to one subsystem. The low byte
 * numbers the family's commands from 1, without gaps. Both bytes are array indexes, so the time for
 * a lookup does not depend on the number of commands. To add a command, append a row to its
 * family's array. */
#ifndef MACHINE_MACHINE_TABLE_H
#define MACHINE_MACHINE_TABLE_H

#include "apply/apply.h"

enum {
    MACHINE_FAMILIES = 32, /* families are numbered below this */
    MACHINE_SUBSYSTEMS_MAX = 15
};

/* Applies one command, following the rules in apply.h. */
typedef enum err machine_apply_fn(struct apply *a, uint16_t kind, struct bytes body);

/* One kind of command. A released row never changes. */
struct machine_kind {
    uint16_t kind;
    uint8_t level;    /* the feature level that introduced the kind (level.h) */
    const char *name; /* shown in logs and WAL dumps */
    machine_apply_fn *apply;
    /* Applies the command when it recreates a row of a backup. NULL if a restore may not contain
     * this kind. */
    machine_apply_fn *restore;
};

struct machine_command_family {
    const struct machine_kind *kinds; /* in the order of their numbers */
    size_t count;
};

struct machine_hooks;

struct machine_subsystem_commands {
    struct machine_command_family families[MACHINE_FAMILIES]; /* indexed by family */
    /* Callbacks for the cluster subsystem, which defines their type. May be NULL. */
    const struct machine_hooks *hooks;
};

struct machine_table {
    /* ends with NULL */
    const struct machine_subsystem_commands *subsystems[MACHINE_SUBSYSTEMS_MAX + 1];
};

/* The commands of the raft subsystem: MACHINE_CMD_CANCELED and those of settings. */
extern const struct machine_subsystem_commands RAFT_MACHINE;

/* Returns the row of a command kind, or NULL if the table has no such kind. */
const struct machine_kind *machine_kind_find(const struct machine_table *table, uint16_t kind);
/* Returns the name of a command kind for logs and metrics, as a static string: "kv_put", "canceled"
 * and so on, or "unknown". */
const char *machine_kind_name(const struct machine_table *table, uint16_t kind);
/* Returns the feature level that introduced the command kind. The result is above LEVEL_NEWEST if
 * this binary does not know the kind. */
uint32_t machine_kind_level(const struct machine_table *table, uint16_t kind);
/* Returns the feature level that a command requires: the level of its kind or the version of its
 * body, whichever is higher. A body's version number equals the level that introduced that
 * version. */
uint32_t machine_level(const struct machine_table *table, uint16_t kind, struct bytes body);

#endif
