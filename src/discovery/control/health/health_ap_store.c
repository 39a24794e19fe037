/* Writes check results to the AP store, and copies them from there to the Raft log.
 *
 * From feature level 2 on, every result goes to the AP store, and the catalog shows it. The owner
 * of a CP check then copies what the catalog shows to the log. The copy is needed for backups, for
 * a cluster that has lost all AP records, and for the command that removes long-critical instances.
 * At feature level 1 the log is authoritative, and the AP store holds only the failures that cannot
 * be logged for lack of a quorum. */
#include "discovery/discovery.h"
#include "health/health_priv.h"
#include "level/level.h"

#define COPY_AGAIN CLK_S(2)
#define UNSTORED   BYTES_LITERAL("It fails; there is no leader to store why")

bool health_is_soft(const struct health *health)
{
    return node_level(health->node) > LEVEL_FIRST;
}

/* Builds a registry_check from an owned check, to pass to the discovery module. Only some of the
 * fields are filled in. */
static struct registry_check to_registry_check(const struct owned *owned,
                                               enum registry_status status, struct bytes output)
{
    return (struct registry_check){.node = owned->node,
                                   .id = bytes_of_str(owned->id),
                                   .type = owned->type,
                                   .instance_id = bytes_of_str(owned->instance_id),
                                   .status = status,
                                   .output = output,
                                   .def = {.ttl_ms = owned->ttl_ms},
                                   .epoch = owned->epoch};
}

enum err health_soft_judge(struct owned *owned, enum registry_status status, struct bytes output)
{
    const struct registry_check check = to_registry_check(owned, status, output);
    return discovery_judge(owned->health->node, &check);
}

enum err health_soft_begin_ttl(struct owned *owned)
{
    size_t len = owned->output_len == SIZE_MAX ? 0 : owned->output_len;
    const struct registry_check check =
        to_registry_check(owned, owned->status, bytes_of(owned->output, len));
    return discovery_start_check_ttl(owned->health->node, &check);
}

bool health_soft_reap(struct owned *owned)
{
    struct registry_check check = to_registry_check(owned, owned->status, bytes_of(NULL, 0));
    /* The key of a Eureka instance includes its service. to_registry_check omits the service, so a
     * passing probe does not renew the instance's lease. */
    check.service = bytes_of_str(owned->service);
    return discovery_reap_ap_instance(owned->health->node, &check);
}

bool health_is_note(struct bytes output)
{
    /* Match a suffix, because the output of an expired TTL check also ends with the note. */
    return output.len >= UNSTORED.len &&
           bytes_eq(bytes_from(output, output.len - UNSTORED.len), UNSTORED);
}

void health_note_unstored(struct owned *owned, bool fails)
{
    const struct registry_check check = to_registry_check(owned, REGISTRY_CRITICAL, UNSTORED);
    if (fails && !owned->is_noted) {
        owned->is_noted = discovery_judge(owned->health->node, &check) == ERR_OK;
    } else if (!fails && owned->is_noted) {
        owned->is_noted = false;
        discovery_remove_check_result(owned->health->node, &check);
    }
}

/* ---- copying results to the Raft log --------------------------------------------------------- */

struct check_result_raft_update {
    struct owned *owned;
    struct registry_check shown;
    struct buf body; /* the update command; empty if the log needs no update */
};

static enum err encode_update_if_raft_differs(void *context, struct table_txn *replicated)
{
    struct check_result_raft_update *copying = context;
    const struct registry_check *shown = &copying->shown;
    struct registry_check stored;
    enum err err = registry_check_get(replicated, shown->node, shown->id, &stored);
    if (err != ERR_OK || stored.create_index != shown->create_index ||
        (stored.status == shown->status && bytes_eq(stored.output, shown->output))) {
        return err;
    }
    const struct registry_update update = {.node = shown->node,
                                           .check_id = shown->id,
                                           .status = shown->status,
                                           .output = shown->output};
    return registry_update_encode(&update, &copying->body);
}

static enum err compare_catalog_check_with_raft(void *context, struct table_txn *catalog)
{
    struct check_result_raft_update *copying = context;
    const struct owned *owned = copying->owned;
    TRY(registry_check_get(catalog, owned->node, bytes_of_str(owned->id), &copying->shown));
    return copying->shown.owner == node_config(owned->health->node)->id
               ? node_peek(owned->health->edge, 0, encode_update_if_raft_differs, copying)
               : ERR_OK;
}

static void copy_check_result_to_raft_log(struct loop_timer *timer)
{
    struct owned *owned = CONTAINER_OF(timer, struct owned, copy_timer);
    struct health *health = owned->health;
    struct check_result_raft_update copying = {.owned = owned};
    buf_init(&copying.body, (size_t)REGISTRY_OUTPUT_MAX + 4096);
    enum err err =
        node_peek(health->edge, CATALOG_GROUP, compare_catalog_check_with_raft, &copying);
    bool differs = err == ERR_OK && copying.body.len > 0;
    if (differs && owned->proposals == 0 && !node_is_cut_off(health->node)) {
        err = health_propose(owned, REGISTRY_CMD_CHECK_UPDATE, &copying.body, NULL, NULL);
    }
    if (differs || err == ERR_FULL) { /* Check again later that the update has reached the log. */
        loop_timer_after(health->loop, timer, COPY_AGAIN, copy_check_result_to_raft_log);
    }
    buf_done(&copying.body);
}

void health_copy_to_log(struct owned *owned)
{
    struct loop *loop = owned->health->loop;
    if (health_is_soft(owned->health)) {
        loop_timer_set(loop, &owned->copy_timer, loop_now(loop), copy_check_result_to_raft_log);
    }
}
