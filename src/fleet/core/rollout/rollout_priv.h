/* Declares the internals of the rollout module: the state of the plan being built, and of the
 * evaluation of one service.
 *
 * An evaluation copies the service's rows, changes the copies, and writes the differences to the
 * plan.
 *   rollout.c                  loads the rows and writes the plan
 *   rollout_release.c          advances the phases of a release, and sets the instance count
 *   rollout_failure.c          decides whether a candidate release has failed
 *   rollout_step.c             decides when a canary step is over
 *   rollout_release_command.c  runs the `release` command
 *   rollout_reconcile.c          starts and stops server instances to match the phase and the count
 *   rollout_rebalance.c        moves instances to even out their spread
 *   rollout_mass_failure.c     decides when unreachable nodes count as lost
 *   rollout_job.c              handles job schedules, runs and tasks
 *   rollout_capacity.c         tracks the free capacity of nodes, and places instances
 *   rollout_sidecar.c          keeps one sidecar beside each instance of another service
 *   rollout_volume.c           keeps instances on the node of their volumes
 *   rollout_stray.c            finds the databases that a release or a plan would discard
 *   rollout_anonymous.c        places instances with their predecessors' anonymous volumes
 *   rollout_instance.c         has the predicates on one instance, and deletes obsolete rows
 *   rollout_evaluation.c       maintains the state of one evaluation, for all the files above */
#ifndef ROLLOUT_ROLLOUT_PRIV_H
#define ROLLOUT_ROLLOUT_PRIV_H

#include "rollout/rollout.h"

#include "fleet/fleet_release.h"
#include "fleet/fleet_volume.h"
#include "place/place.h"

struct rollout_node_state {
    uint32_t id;
    struct bytes name;
    bool has_offer;
    struct fleet_node_capacity offer;
    bool is_lost;
    /* the node is lost or may soon be; it gets no new instances, and its instances do not count as
     * ready */
    bool is_unreachable;
    bool is_silent; /* the node has missed heartbeats, and may be about to become unreachable */
    bool was_never_reached; /* no message has come from the node since this leader was elected */
    bool is_draining;
    clk_ms steady_ms;
    /* instances on this node for which rollout_is_starting_replacement is true; valid once the
     * round's is_counted is set */
    uint32_t arrivals;
    /* resources in use; valid once the round's is_counted is set */
    struct place_resource_usage used[PLACE_SCOPES];
    /* temporary list position, used while choosing instances to stop */
    struct rollout_instance *cursor;
};

/* A warm standby: an old instance, of any service, that keeps running only to make a rollback
 * fast. */
struct rollout_warm_standby {
    struct rollout_warm_standby *next;
    struct fleet_row row;
    const struct rollout_node_state *machine;
    struct place_resource_usage use;
    bool is_evicted;
};

/* The state of one call of rollout_build_plan. */
struct rollout_planning_round {
    const struct rollout_planner_input *input;
    enum err err; /* the first error; if set, no plan is written */
    struct rollout_node_state *machines;
    /* result of the last rollout_prepare_placement; one element per machine */
    struct place_node *nodes;
    size_t machine_count;
    bool is_counted;
    struct rollout_warm_standby *warm;
    struct rollout_planned_volume_location *pins;
    bool has_listed_sidecars;
    struct rollout_sidecar_needs *sidecars; /* valid once has_listed_sidecars is set */
    struct arena round_arena;
    struct arena service_arena; /* reset before each service is evaluated */
    struct buf text;
};

/* A working copy of a release row. The lists of releases, runs and instances are all ordered newest
 * first. */
struct rollout_release {
    struct rollout_release *next;
    uint32_t number;
    struct fleet_release row;
    const struct manifest *manifest; /* loaded on demand; NULL until it is needed */
    bool is_changed;
    bool is_used;
    bool is_dropped;
};

struct rollout_job_run {
    struct rollout_job_run *next;
    uint32_t number;
    struct fleet_job_run row;
    bool is_changed;
    bool is_dropped;
};

/* A working copy of an instance's row and report. */
struct rollout_instance {
    struct rollout_instance *next;
    uint32_t number;
    struct fleet_instance row;
    struct fleet_instance_report report; /* all zero if the instance has no report yet */
    struct rollout_release *release;
    /* NULL if the instance's node is no longer a cluster member */
    struct rollout_node_state *machine;
    const struct rollout_anonymous_set *anonymous; /* NULL if the instance holds no set */
    /* row.desired before this evaluation; FLEET_DESIRED_STATES for a new instance */
    uint32_t old_desired;
    uint32_t scopes; /* how many leading elements of machine->used include this instance */
    uint8_t kind;    /* enum instance_reconcile_class; used only by rollout_reconcile.c */
    bool is_changed;
    bool is_dropped;
};

/* The state of one evaluation of one service. */
struct rollout_service_evaluation {
    struct rollout_planning_round *round;
    clk_ms now_ms;
    clk_ms due_ms;
    struct bytes name;
    struct fleet_service_desired_state service;
    struct fleet_rollout_state deployment;
    struct rollout_release *releases;
    struct rollout_job_run *runs;
    struct rollout_instance *instances;
    struct rollout_anonymous_set *anonymous;
    /* NULL if there is no stable release. deployment.stable and deployment.candidate are set from
     * this pointer and the next. */
    struct rollout_release *stable;
    struct rollout_release *candidate;
    struct rollout_analysis_result analysis;
    struct rollout_primary *primaries; /* set by rollout_follow_primaries */
    struct bytes waiting;              /* what blocks the service, as found by this evaluation */
};

/* A group of instances that is kept at a desired count: either the instances of the service's main
 * release, or the canaries that run alongside them. */
struct rollout_instance_group {
    struct rollout_release *release; /* the release to run; if NULL, `count` is 0 */
    uint32_t count;
    enum fleet_desired_state desired;
    bool is_canary;
    /* the release whose instances belong to the other group; NULL if there is no other group */
    const struct rollout_release *other_release;
    uint32_t service_count; /* number of instances that the whole service should have up */
    bool keeps_warm; /* true to keep replaced instances of the stable release as warm standbys */
    bool is_urgent; /* true to replace all instances at once, without waiting for rollout.healthy */
    /* The following fields are results, set by rollout_reconcile_group: */
    uint32_t fresh; /* number of up-to-date instances, whether running or not */
    /* number of up-to-date instances that are in the desired state and have been ready long
     * enough */
    uint32_t settled;
    uint32_t stale;    /* number of outdated instances, which serve until they are replaced */
    uint32_t replaced; /* number of outdated instances that this evaluation replaced */
    /* true if more instances are needed, but no node has or will soon have capacity */
    bool is_full;
};

enum rollout_placement_result {
    ROLLOUT_PLACED,
    ROLLOUT_PENDING, /* not placed yet, but capacity is being freed */
    ROLLOUT_FULL
};

static inline clk_ms rollout_ns_to_ms(clk_ns span)
{
    return span / CLK_MS(1);
}

/* Returns count * thousandths / 1000, rounded up. */
static inline uint32_t rollout_permille_rounded_up(uint32_t count, uint32_t thousandths)
{
    return (uint32_t)(((uint64_t)count * thousandths + 999) / 1000);
}

/* ---- rollout_evaluation.c -------------------------------------------------------------------- */

/* Allocates zeroed memory from the arena. */
void *rollout_alloc(struct arena *arena, size_t size);
/* Records `err` if it is the round's first error. Returns true if no error has occurred so far. */
bool rollout_record_error(struct rollout_planning_round *round, enum err err);
/* Returns whether `when_ms` has been reached. If not, schedules another evaluation of the service
 * for that time. */
bool rollout_is_due_else_schedule(struct rollout_service_evaluation *eval, clk_ms when_ms);
/* Formats text like printf. The result is valid until the evaluation of this service ends. */
#define ROLLOUT_FORMAT(eval, ...)                                                                  \
    rollout_copy_formatted_text(eval, buf_printf(&(eval)->round->text, __VA_ARGS__))
struct bytes rollout_copy_formatted_text(struct rollout_service_evaluation *eval, enum err err);
/* Formats a duration, such as "1m30s". The result is valid until the evaluation of this service
 * ends. */
const char *rollout_duration_text(struct rollout_service_evaluation *eval, clk_ns span);
/* Records what blocks the service. Only the first reason in an evaluation is kept. */
void rollout_set_wait_reason(struct rollout_service_evaluation *eval, struct bytes what);
/* Returns the release with this number, with its manifest loaded, or NULL if there is no such
 * release. */
struct rollout_release *rollout_find_release(struct rollout_service_evaluation *eval,
                                             uint32_t number);

/* ---- rollout_instance.c ---------------------------------------------------------------------- */

bool rollout_has_ended(const struct rollout_instance *instance);
bool rollout_is_lost(const struct rollout_instance *instance);
/* For an instance that runs once: true if its node has not recorded that it will start it. */
bool rollout_is_unclaimed(const struct rollout_instance *instance);
/* For an instance that runs once: true if it has never started and never will. A node starts such
 * an instance only if one snapshot shows both its claim and a row that is not FLEET_GONE. */
bool rollout_is_withdrawn(const struct rollout_instance *instance);
/* True if the instance is wanted and has neither ended nor been lost. */
bool rollout_is_alive(const struct rollout_instance *instance);
bool rollout_is_ready(const struct rollout_instance *instance);
/* True if the instance is ready and receives requests. */
bool rollout_is_serving(const struct rollout_instance *instance);
/* True if the instance is a canary or a standby that cannot be hidden from ZooKeeper clients. */
bool rollout_has_own_znode(const struct rollout_instance *instance);
/* True if a test or task has exited with code 0 and was not told to stop. */
bool rollout_exited_successfully(const struct rollout_instance *instance);
/* True if the instance's last termination was the release's fault, rather than a lost node or an
 * expired lease. */
bool rollout_exited_by_own_fault(const struct rollout_instance *instance);
/* True if the node has given up on the instance for a reason that is not the release's fault. */
bool rollout_cannot_start(const struct rollout_instance *instance);
/* Returns whether the instance may still be running. If false, a successor may start, even if
 * either instance is exclusive. */
bool rollout_may_be_running(struct rollout_service_evaluation *eval,
                            const struct rollout_instance *instance);
/* Records, as the reason for waiting, that `cause` requires the instance to end first. */
void rollout_explain_awaited_exit(struct rollout_service_evaluation *eval, const char *cause,
                                  const struct rollout_instance *instance);
/* True if `exclusive` or a volume requires a new instance of this release to wait until another
 * instance has ended. Records that as the reason for waiting. */
bool rollout_awaits_old_instance_exit(struct rollout_service_evaluation *eval,
                                      const struct rollout_release *release);
/* Describes an instance's condition, e.g. "shop-3 on n2 ended with exit code 1: ", followed by the
 * tail of its report's text. */
struct bytes rollout_describe_instance(struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance);
void rollout_set_desired(struct rollout_service_evaluation *eval, struct rollout_instance *instance,
                         enum fleet_desired_state desired);
/* Adds a new instance of `release` on `machine` to the plan. Its `role`, `run`, `task` and
 * `desired` are copied from `prototype`. */
void rollout_add_instance(struct rollout_service_evaluation *eval, struct rollout_release *release,
                          struct rollout_node_state *machine,
                          const struct fleet_instance *prototype);
/* Stops tests whose results are no longer needed, records when leases were revoked, and deletes
 * obsolete rows. */
void rollout_clean_up_rows(struct rollout_service_evaluation *eval);

/* ---- rollout_capacity.c ---------------------------------------------------------------------- */

void rollout_load_node_states(struct rollout_planning_round *round);
/* Returns the machine with this node ID, or NULL if that node is not a cluster member. */
struct rollout_node_state *rollout_find_node_state(const struct rollout_planning_round *round,
                                                   uint32_t id);
/* Returns a human-readable reason why the machine accepts no instances, or an empty string if it
 * accepts them. */
struct bytes rollout_ineligibility_reason(const struct rollout_node_state *machine);
/* Returns how many of the usage totals in enum place_counted_instances include this instance,
 * counting from PLACE_NOW. */
uint32_t rollout_usage_scopes_of_instance(const struct fleet_instance *instance, uint32_t state,
                                          uint32_t stable);
/* True while a new leader cannot yet tell the nodes that are down from the healthy ones. */
bool rollout_awaits_first_contact(struct rollout_service_evaluation *eval);
/* True if placement should wait briefly for reachable nodes that have not announced their capacity
 * yet. */
bool rollout_awaits_node_offers(struct rollout_service_evaluation *eval,
                                const struct rollout_release *release);
/* Fills round->nodes with each node's usage and eligibility, in order to place instances of this
 * release and role. */
void rollout_prepare_placement(struct rollout_service_evaluation *eval,
                               const struct rollout_release *release,
                               enum fleet_instance_role role);
/* Updates round->nodes as if `instance` were stopping, so that its resources count as soon to be
 * free. */
void rollout_subtract_usage(struct rollout_service_evaluation *eval,
                            const struct rollout_release *release,
                            const struct rollout_instance *instance);
/* Starts one instance on the best machine according to the last rollout_prepare_placement, or on
 * `only` if that is not NULL. If the instance does not fit now, records the reason for waiting. */
enum rollout_placement_result rollout_place_instance(struct rollout_service_evaluation *eval,
                                                     struct rollout_release *release,
                                                     const struct fleet_instance *prototype,
                                                     const struct rollout_node_state *only);
/* Records, as the reason for waiting, why each node in the last rollout_prepare_placement that
 * cannot take an instance rejects it. */
void rollout_explain_rejections(struct rollout_service_evaluation *eval,
                                const struct rollout_release *release);

/* ---- rollout_sidecar.c ----------------------------------------------------------------------- */

static inline bool rollout_is_sidecar(const struct rollout_release *release)
{
    return release != NULL && release->manifest->sidecar_of.len > 0;
}

/* Sets the service's count to the number of primaries of the sidecar `release`, and stops the
 * instances that have no primary. */
void rollout_follow_primaries(struct rollout_service_evaluation *eval,
                              const struct rollout_release *release);
/* Starts an instance of `release` beside each primary that has none. */
void rollout_add_sidecars(struct rollout_service_evaluation *eval, struct rollout_release *release);
/* Returns why the candidate cannot be a sidecar of its service, or an empty string. */
struct bytes rollout_find_primary_failure(struct rollout_service_evaluation *eval);
/* True if the candidate is a sidecar of a service that is stopped or scaled to zero. */
bool rollout_has_idle_primary(struct rollout_service_evaluation *eval);
/* Closes the nodes in round->nodes that do not have the volumes of the service's sidecars. */
void rollout_restrict_to_sidecar_volumes(struct rollout_service_evaluation *eval,
                                         const struct manifest *manifest);
/* Returns the resources that the sidecars of one instance of the service use. Call this after
 * rollout_prepare_placement. */
struct place_resource_usage rollout_sidecar_usage(const struct rollout_service_evaluation *eval);

/* ---- rollout_volume.c ------------------------------------------------------------------------ */

bool rollout_has_volumes(const struct rollout_instance *instance);
/* Closes the nodes in round->nodes that do not have the manifest's volumes. If their node cannot be
 * used, records that as the reason for waiting. */
void rollout_restrict_to_volume_node(struct rollout_service_evaluation *eval,
                                     const struct manifest *manifest);
/* Ties the volumes of a new instance to its node for the rest of this plan. */
void rollout_pin_volumes(struct rollout_service_evaluation *eval,
                         const struct rollout_instance *instance);
/* True if a rival (manifest_database.h) may still run, or starts in this plan. Records that as the
 * reason for waiting. */
bool rollout_awaits_rival_exit(struct rollout_service_evaluation *eval,
                               const struct manifest *manifest);
/* Records, as the reason for waiting, that the instance's volumes are on a lost node. */
void rollout_explain_lost_volumes(struct rollout_service_evaluation *eval,
                                  const struct rollout_instance *instance);
/* Appends the volumes of a new instance to the plan. */
ERR_CHECKED enum err rollout_append_volume_assignments(const struct rollout_instance *instance,
                                                       struct buf *to);

/* ---- rollout_stray.c ------------------------------------------------------------------------- */

/* True if the instance has `edition: 2`, and a stray database or user content. Neither
 * autoscaling nor rebalancing may stop it. */
bool rollout_has_protected_data(const struct rollout_instance *instance);
uint32_t rollout_count_protected_instances(const struct rollout_service_evaluation *eval);

/* ---- rollout_failure.c ----------------------------------------------------------------------- */

/* True if the release is a rollback or can keep the stable release's instances. Such a release has
 * run before and needs no testing. */
bool rollout_has_run_before(const struct rollout_service_evaluation *eval,
                            const struct rollout_release *release);
/* Returns the duration of the current canary step or monitoring period, measured from step_ms. */
clk_ns rollout_step_duration(const struct rollout_service_evaluation *eval);
/* True if the candidate has had too few requests for a verdict. Always false for a service without
 * a port, which receives no requests. */
bool rollout_has_low_traffic(const struct rollout_service_evaluation *eval);
/* True if the canary step has lasted for its own duration and for rollout.hold_max. */
bool rollout_has_step_reached_max_duration(struct rollout_service_evaluation *eval);
#define ROLLOUT_CANNOT_MEASURE "cannot measure "
/* Returns ROLLOUT_CANNOT_MEASURE and the check that holds the candidate back for lack of data, or
 * an empty string. */
struct bytes rollout_describe_missing_data(struct rollout_service_evaluation *eval);
/* Returns why the candidate has failed, or an empty string. */
struct bytes rollout_find_candidate_failure(struct rollout_service_evaluation *eval);

/* ---- rollout_release_command.c --------------------------------------------------------------- */

/* True if the instance runs the `release` command. */
bool rollout_is_release_command(const struct rollout_instance *instance);
/* True for a running release command, which is left to finish even if its release has ended. */
bool rollout_should_let_command_finish(const struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance);
/* True for a release command that may have started, but whose result is unknown. */
bool rollout_command_is_lost(const struct rollout_instance *instance);
/* Starts the candidate's release command when needed. Returns true once it has succeeded. */
bool rollout_run_release_command(struct rollout_service_evaluation *eval);

/* ---- rollout_anonymous.c --------------------------------------------------------------------- */

/* Loads the service's anonymous volumes. Call this after its instances have been loaded. */
ERR_CHECKED enum err rollout_load_anonymous(struct rollout_service_evaluation *eval);
/* True if an instance has, or may get, an anonymous volume with data. */
bool rollout_has_anonymous_data(const struct rollout_service_evaluation *eval);
/* True if the instance must stay on its node, because its anonymous volumes are there. */
bool rollout_is_pinned_by_data(const struct rollout_service_evaluation *eval,
                               const struct rollout_instance *instance);
/* Returns the instance of this `kind` whose data is the newest, or NULL unless such an
 * instance has data and stops first. */
struct rollout_instance *rollout_find_newest_data(const struct rollout_service_evaluation *eval,
                                                  uint8_t kind);
/* If some nodes have data for the release's next server instance, closes the other nodes in
 * round->nodes. Call this again after each placement. */
void rollout_restrict_to_anonymous_data(struct rollout_service_evaluation *eval,
                                        const struct rollout_release *release);
/* Decides which vacant sets the service no longer needs. */
void rollout_detach_anonymous(struct rollout_service_evaluation *eval);
ERR_CHECKED enum err rollout_append_changed_sets(const struct rollout_service_evaluation *eval,
                                                 struct buf *to);

/* ---- rollout_rebalance.c --------------------------------------------------------------------- */

/* True if the instance is a rebalancing replacement that is still starting, and so counts against
 * its node's limit on concurrent moves. */
bool rollout_is_starting_replacement(const struct fleet_instance *instance, uint32_t state,
                                     clk_ms now_ms);
/* True if the instance is a failed rebalancing replacement, whose row is kept to delay the next
 * move to its node. */
bool rollout_is_failed_move(const struct rollout_service_evaluation *eval,
                            const struct rollout_instance *instance);
/* Completes or cancels the move in progress when that is due. */
void rollout_advance_move(struct rollout_service_evaluation *eval,
                          const struct rollout_instance_group *group);
/* Starts moving an instance if the service has no other change in progress and is unevenly
 * spread. */
void rollout_start_move(struct rollout_service_evaluation *eval,
                        const struct rollout_instance_group *group);

/* ---- rollout_reconcile.c, rollout_release.c, rollout_job.c ----------------------------------- */

/* Starts and stops instances to bring `group` toward its desired count, as far as is safe now. */
void rollout_reconcile_group(struct rollout_service_evaluation *eval,
                             struct rollout_instance_group *group);
/* Advances the service's releases by one step, and adjusts its server instances to match. */
void rollout_advance_releases(struct rollout_service_evaluation *eval);
void rollout_schedule_job_run(struct rollout_service_evaluation *eval);
void rollout_advance_job_runs(struct rollout_service_evaluation *eval);

/* ---- rollout_step.c -------------------------------------------------------------------------- */

/* True if clients list the service, and their lists contain none of the serving canaries. */
bool rollout_are_canaries_withheld(const struct rollout_service_evaluation *eval);
/* Returns how the running canary step, whose time is `hold`, has ended; NULL while it continues. */
const char *rollout_judge_step(struct rollout_service_evaluation *eval, clk_ns hold);

#endif
