/* Keeps one instance of a sidecar beside each instance of the service that `sidecar_of` names.
 * Those instances are its primaries (ADR 0135).
 *
 * The `run` of a sidecar's row is the number of its primary.
 *
 * Invariants:
 *   1. A primary has at most one instance of a sidecar that has not ended, on the same node.
 *   2. A sidecar outlasts the drain of its primary: it stops only once the primary has ended. */
#include "rollout/rollout_priv.h"

#include "fleet/fleet_anonymous.h"

struct rollout_primary {
    struct rollout_primary *next; /* newest first */
    uint32_t number;
    struct fleet_instance row;
    const struct rollout_node_state *machine;
};

/* What a sidecar requires of the node of each instance of the service `primary`. */
struct rollout_sidecar_needs {
    struct rollout_sidecar_needs *next;
    struct bytes primary;
    struct place_resource_usage use;
    uint32_t volume_node;    /* 0 if the sidecar has no named volume on a node */
    uint32_t anonymous_node; /* 0 if the sidecar keeps no data in anonymous volumes */
};

/* ---- the primaries --------------------------------------------------------------------------- */

/* A service that was removed and deployed again uses its instance numbers again. */
static bool is_beside(const struct rollout_instance *instance, struct bytes service,
                      const struct rollout_primary *primary)
{
    return instance->row.role == FLEET_SERVER && instance->row.run == primary->number &&
           instance->machine == primary->machine &&
           bytes_eq(instance->release->manifest->sidecar_of, service) &&
           (instance->old_desired == FLEET_DESIRED_STATES ||
            instance->row.created_index > primary->row.created_index);
}

static enum err add_primary_if_running(void *context, const struct fleet_row *row)
{
    struct rollout_service_evaluation *eval = context;
    struct fleet_row found = {.report = {.created_index = 0}};
    TRY(err_ignore(
        fleet_get_row(eval->round->input->txn, FLEET_REPORT, row->name, row->number, &found),
        ERR_NOT_FOUND));
    const struct rollout_primary primary = {
        eval->primaries, row->number, row->instance,
        rollout_find_node_state(eval->round, row->instance.node)};
    if (row->instance.role != FLEET_SERVER || primary.machine == NULL ||
        fleet_state_is_final(found.report.state)) {
        return ERR_OK;
    }
    bool counts = row->instance.desired != FLEET_GONE;
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        counts = counts || (rollout_is_alive(at) && is_beside(at, row->name, &primary));
    }
    if (counts) {
        eval->primaries = rollout_alloc(&eval->round->service_arena, sizeof(primary));
        *eval->primaries = primary;
    }
    return ERR_OK;
}

static bool is_replicated(const struct rollout_service_evaluation *eval, struct bytes service)
{
    struct fleet_row row;
    return fleet_get_row(eval->round->input->txn, FLEET_DEPLOYMENT, service, 0, &row) == ERR_OK &&
           row.deployment.count > 1;
}

/* A sidecar that must be the only writer of its volumes stays with the newest primary. */
static void keep_only_newest_primary(struct rollout_service_evaluation *eval, struct bytes service)
{
    struct rollout_primary *kept = eval->primaries;
    for (struct rollout_primary *at = kept; at != NULL; at = at->next) {
        kept = kept->row.desired == FLEET_GONE ? at : kept;
    }
    eval->primaries = kept;
    kept->next = NULL;
    if (is_replicated(eval, service)) {
        rollout_set_wait_reason(
            eval,
            ROLLOUT_FORMAT(eval,
                           "only one instance of %.*s has this sidecar, because of its "
                           "volumes: set rollout.order: start-first if instances can share them",
                           BYTES_PRINT(service)));
    }
}

void rollout_follow_primaries(struct rollout_service_evaluation *eval,
                              const struct rollout_release *release)
{
    const struct rollout_planner_input *input = eval->round->input;
    const struct bytes service = release->manifest->sidecar_of;
    uint32_t count = 0;
    if (input->follows_instances != NULL) {
        input->follows_instances(input->self, eval->name);
    }
    rollout_record_error(eval->round, fleet_each_row(input->txn, FLEET_INSTANCE, service,
                                                     add_primary_if_running, eval));
    const bool hands_over_data = release->manifest->rollout.order == MANIFEST_STOP_FIRST &&
                                 rollout_has_anonymous_data(eval) && !is_replicated(eval, service);
    if (eval->primaries != NULL &&
        (hands_over_data || manifest_is_sole_writer(release->manifest))) {
        keep_only_newest_primary(eval, service);
    }
    for (struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        const struct rollout_primary *primary = eval->primaries;
        while (primary != NULL && !is_beside(at, service, primary)) {
            primary = primary->next;
        }
        if (primary == NULL && at->row.role == FLEET_SERVER) {
            rollout_set_desired(eval, at, FLEET_GONE);
        }
    }
    for (const struct rollout_primary *at = eval->primaries; at != NULL; at = at->next) {
        count++;
    }
    if (count != eval->deployment.count) {
        eval->deployment.count = count;
        eval->deployment.count_ms = eval->now_ms;
        eval->deployment.count_reason =
            ROLLOUT_FORMAT(eval, "one for each instance of %.*s", BYTES_PRINT(service));
    }
}

void rollout_add_sidecars(struct rollout_service_evaluation *eval, struct rollout_release *release)
{
    for (const struct rollout_primary *primary = eval->primaries; primary != NULL;
         primary = primary->next) {
        bool is_wanted = primary->row.desired != FLEET_GONE;
        for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
            is_wanted = is_wanted && !(is_beside(at, release->manifest->sidecar_of, primary) &&
                                       (at->row.desired != FLEET_GONE || !rollout_has_ended(at)));
        }
        if (!is_wanted || rollout_awaits_old_instance_exit(eval, release)) {
            continue;
        }
        const struct fleet_instance prototype = {
            .role = FLEET_SERVER, .run = primary->number, .desired = FLEET_SERVING};
        struct rollout_node_state *machine =
            rollout_find_node_state(eval->round, primary->machine->id);
        /* A draining node stays open for as long as the primary runs there. */
        const bool is_draining = machine->is_draining;
        machine->is_draining = false;
        rollout_prepare_placement(eval, release, FLEET_SERVER);
        machine->is_draining = is_draining;
        rollout_place_instance(eval, release, &prototype, machine);
    }
}

/* ---- the service of the primaries ------------------------------------------------------------ */

/* Loads the release that the service `name` runs or is about to run. Returns false if there is
 * none. */
static bool load_current_manifest(struct rollout_planning_round *round, struct bytes name,
                                  struct arena *arena, struct manifest *ret_manifest)
{
    struct table_txn *txn = round->input->txn;
    struct fleet_row row;
    const char *reason = NULL;
    enum err err = fleet_get_row(txn, FLEET_SERVICE, name, 0, &row);
    if (err == ERR_OK) {
        err = fleet_get_row(txn, FLEET_RELEASE, name, row.service.last_release, &row);
    }
    if (err == ERR_OK && row.release.phase > FLEET_STABLE) {
        err = fleet_get_row(txn, FLEET_DEPLOYMENT, name, 0, &row);
        if (err == ERR_OK) {
            err = fleet_get_row(txn, FLEET_RELEASE, name, row.deployment.stable, &row);
        }
    }
    rollout_record_error(round, err_ignore(err, ERR_NOT_FOUND));
    return err == ERR_OK &&
           manifest_load(row.release.manifest, arena, ret_manifest, &reason) == ERR_OK;
}

struct bytes rollout_find_primary_failure(struct rollout_service_evaluation *eval)
{
    const struct bytes service = eval->candidate->manifest->sidecar_of;
    struct manifest primary;
    if (service.len == 0) {
        return BYTES_LITERAL("");
    }
    if (!load_current_manifest(eval->round, service, &eval->round->service_arena, &primary)) {
        return ROLLOUT_FORMAT(eval, "sidecar_of: %.*s has no working release: deploy it first",
                              BYTES_PRINT(service));
    }
    if (!manifest_is_container(&primary) || primary.job.given || primary.sidecar_of.len > 0) {
        return ROLLOUT_FORMAT(eval,
                              "sidecar_of: %.*s is a plain process, a job or a sidecar: name a "
                              "service that has a container network of its own",
                              BYTES_PRINT(service));
    }
    /* The instances use the primary's network, but each of these commands has its own. */
    const struct manifest *own = eval->candidate->manifest;
    const bool has_commands = own->release.len + own->test.gate.len + own->test.smoke.len > 0;
    if (own->container.internal != primary.container.internal &&
        (own->container.internal || has_commands)) {
        return ROLLOUT_FORMAT(eval, "sidecar_of: set container.internal to the value that %.*s has",
                              BYTES_PRINT(service));
    }
    return BYTES_LITERAL("");
}

bool rollout_has_idle_primary(struct rollout_service_evaluation *eval)
{
    struct table_txn *txn = eval->round->input->txn;
    const struct bytes service = eval->candidate->manifest->sidecar_of;
    struct fleet_row wanted;
    struct fleet_row planned;
    return service.len > 0 && eval->primaries == NULL &&
           fleet_get_row(txn, FLEET_SERVICE, service, 0, &wanted) == ERR_OK &&
           fleet_get_row(txn, FLEET_DEPLOYMENT, service, 0, &planned) == ERR_OK &&
           (wanted.service.stopped ||
            (planned.deployment.count == 0 && planned.deployment.candidate == 0));
}

/* ---- placing primaries ----------------------------------------------------------------------- */

struct sidecar_search {
    struct rollout_planning_round *round;
    struct arena arena;
};

static enum err note_anonymous_data(void *context, const struct fleet_row *row)
{
    struct rollout_sidecar_needs *needs = context;
    if (row->anonymous.detached_ms == 0 && fleet_anonymous_has_data(&row->anonymous)) {
        needs->anonymous_node = row->anonymous.node;
    }
    return ERR_OK;
}

static enum err list_if_sidecar(void *context, const struct fleet_row *row)
{
    struct sidecar_search *search = context;
    struct rollout_planning_round *round = search->round;
    struct manifest manifest;
    struct fleet_row found;
    arena_reset(&search->arena);
    if (row->service.removed ||
        !load_current_manifest(round, row->name, &search->arena, &manifest) ||
        manifest.sidecar_of.len == 0) {
        return ERR_OK;
    }
    struct rollout_sidecar_needs *needs = rollout_alloc(&round->round_arena, sizeof(*needs));
    *needs = (struct rollout_sidecar_needs){.next = round->sidecars,
                                            .primary = manifest.sidecar_of,
                                            .use = place_resources_per_instance(&manifest)};
    round->sidecars = needs;
    for (uint32_t i = 0; i < manifest.volumes.count && needs->volume_node == 0; i++) {
        const struct bytes name = manifest_volume_at(&manifest, i).name;
        const enum err err = fleet_get_row(round->input->txn, FLEET_VOLUME, name, 0, &found);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        needs->volume_node = err == ERR_OK ? found.volume.home.node : 0;
    }
    return manifest.rollout.order == MANIFEST_STOP_FIRST && manifest.volumes.count == 0
               ? fleet_each_row(round->input->txn, FLEET_ANONYMOUS, row->name, note_anonymous_data,
                                needs)
               : ERR_OK;
}

void rollout_restrict_to_sidecar_volumes(struct rollout_service_evaluation *eval,
                                         const struct manifest *manifest)
{
    struct rollout_planning_round *round = eval->round;
    if (!round->has_listed_sidecars) {
        struct sidecar_search search = {.round = round};
        manifest_arena_init(&search.arena);
        rollout_record_error(round, fleet_each_row(round->input->txn, FLEET_SERVICE,
                                                   BYTES_LITERAL(""), list_if_sidecar, &search));
        arena_done(&search.arena);
        round->has_listed_sidecars = true;
    }
    /* As for a service's own anonymous volumes, failover and named volumes take precedence. */
    const bool stays_with_data = eval->deployment.count <= 1 && manifest->scale.max <= 1 &&
                                 !manifest->exclusive && manifest->volumes.count == 0;
    for (const struct rollout_sidecar_needs *at = round->sidecars; at != NULL; at = at->next) {
        const uint32_t node =
            stays_with_data && at->anonymous_node != 0 ? at->anonymous_node : at->volume_node;
        for (size_t i = 0; node != 0 && i < round->machine_count; i++) {
            if (bytes_eq(at->primary, eval->name) && round->machines[i].id != node) {
                round->nodes[i].closed = BYTES_LITERAL("does not have the volumes of its sidecar");
            }
        }
    }
}

struct place_resource_usage rollout_sidecar_usage(const struct rollout_service_evaluation *eval)
{
    struct place_resource_usage use = {0};
    for (const struct rollout_sidecar_needs *at = eval->round->sidecars; at != NULL;
         at = at->next) {
        if (bytes_eq(at->primary, eval->name)) {
            place_add_usage(&use, at->use);
        }
    }
    return use;
}
