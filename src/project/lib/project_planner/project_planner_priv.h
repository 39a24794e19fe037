/* Declares the state in which one step of one deployment is planned. */
#ifndef PROJECT_PLANNER_PROJECT_PLANNER_PRIV_H
#define PROJECT_PLANNER_PROJECT_PLANNER_PRIV_H

#include "fleet/deployment_step.h"

struct planned_service {
    struct deployment_service row;
    struct manifest manifest; /* of the row; zero if the row has no content */
    struct deployment_member member;
    bool has_processes;
    bool can_serve; /* the serving release has a ready instance, or needs none */
    bool has_completed;
    bool has_ready_instance;          /* of the live release */
    bool has_crashed;                 /* an instance of the live release was restarted */
    bool is_awaited;                  /* a released service lists it in `after` */
    struct deployment_step_item next; /* the service's part of the step */
    /* The input of planner_order: */
    bool wants_turn;   /* the service has yet to begin its change */
    bool is_busy;      /* its change is in progress */
    bool is_leaving;   /* a rollback removes it */
    bool is_returning; /* a rollback brings it back */
    /* The result of planner_order: */
    bool is_blocked;
};

struct project_plan {
    struct table_txn *txn;
    clk_ms now_ms;
    struct deployment_project project;
    struct deployment next;           /* the record, with the state that the step gives it */
    bool has_successor;               /* a later deployment is queued */
    struct planned_service *services; /* sorted by name */
    size_t count;
    struct arena arena;
    struct buf scratch;
    enum err err; /* the first error; the step is then discarded */
};

#define SERVICES_FOREACH(p, s)                                                                     \
    for (struct planned_service * (s) = (p)->services; (s) < (p)->services + (p)->count; (s)++)
/* Formats a text that lasts as long as the plan. */
#define PLANNER_FORMAT(p, ...) planner_take_scratch(p, buf_printf(&(p)->scratch, __VA_ARGS__))

/* True if a failure rolls the deployment back or halts it. Otherwise the other services
 * continue. */
static inline bool planner_is_strict(const struct project_plan *p)
{
    return p->next.kind == DEPLOYMENT_ROLLBACK ||
           (p->next.kind == DEPLOYMENT_DEPLOY && p->next.is_atomic && p->next.base > 0);
}

/* ---- project_planner_service.c --------------------------------------------------------------- */

/* Returns true for ERR_OK. Records every other error but ERR_NOT_FOUND in the plan. */
bool planner_found(struct project_plan *p, enum err err);
/* Moves the scratch buffer's contents into the arena. `err` is the result of writing them. */
struct bytes planner_take_scratch(struct project_plan *p, enum err err);
void planner_load_services(struct project_plan *p);
/* Returns NULL if the deployment has no such service. */
struct planned_service *planner_find(const struct project_plan *p, struct bytes name);
/* Takes the next service of the deployment from a list of names. Returns NULL at the end. */
struct planned_service *planner_next_listed(const struct project_plan *p, struct bytes *list);
/* True if the project has made no progress for longer than the service needs to start or stop. */
bool planner_is_overdue(const struct project_plan *p, const struct planned_service *s);
/* True if the deployment has a release for the service, but has not begun it. */
bool planner_is_unreleased(const struct planned_service *s);
/* True if the service still runs an earlier release, and that release has no volume, as with the
 * proxy of a database. Its predecessors can then run beside it. */
bool planner_runs_earlier_proxy(const struct planned_service *s);
bool planner_serves_new_release(const struct planned_service *s);
void planner_start_release(struct project_plan *p, struct planned_service *s);
/* Releases the next member or the proxy of each database whose data is converted already. Returns
 * false if none is due. */
bool planner_continue_conversions(struct project_plan *p);
/* True if the service is the first member of a database that gets `ha`, and none of that
 * database's services has failed. */
bool planner_can_finish_conversion(const struct project_plan *p, const struct planned_service *s);
void planner_fail(struct planned_service *s, struct bytes reason);
void planner_send_order(struct project_plan *p, struct planned_service *s,
                        enum fleet_operation operation);
/* Gives the content the environment's current values. Otherwise fails the service. */
bool planner_resolve(struct project_plan *p, struct planned_service *s,
                     struct fleet_release *release);
void planner_send_release(struct project_plan *p, struct planned_service *s,
                          enum deployment_command command, const struct fleet_release *release);
/* Returns the manifest with `auth`, if it has a route without one. */
struct bytes planner_protect_route(struct project_plan *p, struct bytes manifest,
                                   struct bytes auth);
/* Returns the manifest with the `private_paths` of the manifest `source` added to its route. */
struct bytes planner_keep_private_paths(struct project_plan *p, struct bytes manifest,
                                        struct bytes source);
/* True if the release of `s` succeeds `old`, or takes over one of its routes. */
bool planner_is_successor(const struct planned_service *s, const struct deployment_service *old);
/* Returns the `auth`, if any, of a successor of `old`. */
struct bytes planner_auth_of_successor(const struct project_plan *p,
                                       const struct deployment_service *old);
/* Updates the state of a service whose release the deployment has created or found. */
void planner_follow_release(struct project_plan *p, struct planned_service *s);

/* ---- project_planner_order.c ----------------------------------------------------------------- */

/* Sets `is_blocked` of each service that must wait for another one. Unless a service is busy, at
 * least one that wants its turn is not blocked. */
void planner_order(struct project_plan *p, bool callers_first);

/* ---- project_planner_queue.c ----------------------------------------------------------------- */

/* Ends or restarts the services for which a queued deployment must not wait. */
void planner_yield_to_queue(struct project_plan *p);

/* ---- project_planner_rollback.c -------------------------------------------------------------- */

/* Plans a step of a deployment in the state DEPLOYMENT_ROLLING_BACK. */
void planner_roll_back(struct project_plan *p);

#endif
