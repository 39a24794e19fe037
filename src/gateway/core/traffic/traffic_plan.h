/* Compares a desired gateway configuration (a "plan") with the current configuration.
 *
 * The caller adds all rows of a configuration file to a plan. Comparing the plan with the tables
 * gives the differences, which can be shown to the user or encoded as the body of one CHANGE
 * command. */
#ifndef TRAFFIC_TRAFFIC_PLAN_H
#define TRAFFIC_TRAFFIC_PLAN_H

#include "map/map.h"
#include "mem/mem.h"
#include "traffic/traffic.h"

struct traffic_plan {
    struct map rows; /* map of struct traffic_planned */
    struct arena arena;
    struct traffic_planned *first; /* list of the rows in insertion order */
    struct traffic_planned *last;
    bool turns_acme_off; /* the file says so, and must not keep the stored ACME settings */
    bool keeps_acme;     /* set by traffic_plan_keep_settings if ACME stays on through it */
};

struct traffic_planned {
    struct map_node by_key;
    struct traffic_planned *next;
    enum table_id table;
    struct bytes key;
    struct bytes fields;
    uint32_t line; /* line number in the configuration file */
    /* a route without `scheme` whose `match` was written with a scheme, which is ignored */
    bool drops_scheme;
};

void traffic_plan_init(struct traffic_plan *plan);
void traffic_plan_done(struct traffic_plan *plan);
/* Adds a copy of `row` to the plan. Returns ERR_EXISTS if the plan already has a row with this key,
 * and sets `*ret_line` to that row's line number. Returns ERR_FULL if the plan is too large. */
ERR_CHECKED enum err traffic_plan_add(struct traffic_plan *plan, const struct traffic_planned *row,
                                      uint32_t *ret_line);

/* Completes a file's plan with the stored settings that other commands set: `certificates` and
 * `guards` if the file lacks them, and the ACME settings if its `certificates` has no `email` or
 * `directory`. A cluster from before feature level 5 keeps only certificates that `cluster up` may
 * have turned on after `seen_version`, the version from which the file was printed, or 0. Returns
 * ERR_FULL if the plan is too large, ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err traffic_plan_keep_settings(struct traffic_plan *plan, struct table_txn *txn,
                                                uint64_t seen_version);

/* A row that differs between the plan and the current configuration. Its slices are valid only
 * during the callback. */
struct traffic_difference {
    enum table_id table;
    struct bytes key;
    const struct bytes *before; /* current fields; NULL if the row is new */
    const struct bytes *after;  /* planned fields; NULL if the row is removed */
};

typedef enum err traffic_difference_fn(void *context, const struct traffic_difference *difference);
/* Calls `visit` for each new or changed row, in the plan's order, and then for each removed row.
 * Any result of `visit` other than ERR_OK ends the iteration and is returned. Can also return
 * ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err traffic_plan_compare(const struct traffic_plan *plan, struct table_txn *txn,
                                          traffic_difference_fn *visit, void *context);

/* Like traffic_plan_compare, for the differences that a rollback to `version` would make. */
ERR_CHECKED enum err traffic_rollback_compare(uint64_t version, struct table_txn *txn,
                                              traffic_difference_fn *visit, void *context);

/* Callback for a row that `version` changed and whose current contents differ from the plan. */
typedef enum err traffic_taken_fn(void *context, const struct traffic_version *version,
                                  const struct traffic_before *row);
/* Calls `visit` for each change made after version `since` that applying the plan would undo,
 * version by version, starting with the oldest in the history. Returns the same errors as
 * traffic_plan_compare. */
ERR_CHECKED enum err traffic_plan_taken(const struct traffic_plan *plan, struct table_txn *txn,
                                        uint64_t since, traffic_taken_fn *visit, void *context);

#endif
