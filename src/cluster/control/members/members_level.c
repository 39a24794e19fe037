/* Raises the cluster's feature level (see level.h). Every node tracks whether the binaries of all
 * members support a higher level, and since when, so that a new leader does not restart the waiting
 * period. Only the leader proposes the raise. */
#include "members/members_priv.h"

#include "clk/clk_now.h"
#include "level/level_origin.h"
#include "level/level_upgrade.h"

#include <stdio.h>

#define STARTUP_WAIT_MAX CLK_S(2)

struct feature_level_scan {
    struct node_reading reading;
    struct members *members;
    struct level_raise_inputs view;
    /* lowest feature level of any binary that has run on a member's data directory */
    uint32_t lowest;
    bool is_founding; /* the cluster is new, and was not created from another cluster's data */
    uint32_t origin;  /* see level_read_origin */
    /* the node that supports the lowest feature level or has not reported one; 0 if none */
    raft_node_id behind;
    char name[MEMBER_NAME_MAX + 1]; /* name of the node `behind` */
    enum err err;
};

static void on_level_raised(struct node_proposal *proposal, enum err err,
                            const struct node_result *result)
{
    (void)err;
    (void)result;
    CONTAINER_OF(proposal, struct members, raise)->raising = false;
}

/* Encodes the next command of a raise. A founding cluster records its origin first, because
 * clients wait only for the raise. */
static enum err encode_raise_step(const struct feature_level_scan *scan, struct buf *to)
{
    const uint32_t level = scan->view.known;
    if (!scan->is_founding) {
        return level_upgrade_encode(level, clk_meta_ms(), to);
    }
    return scan->origin == 0 ? level_origin_encode(level, to) : level_raise_encode(level, to);
}

static void propose_level_raise(struct members *members, const struct feature_level_scan *scan)
{
    struct node_call call = members_call(members);
    struct buf body;
    buf_init(&body, MEMBERS_BODY_MAX);
    members->raise.done = on_level_raised;
    const enum err err = encode_raise_step(scan, &body);
    members->raising = err == ERR_OK && node_propose(members->edge, &call, SETTING_CMD_PUT,
                                                     buf_bytes(&body), &members->raise) == ERR_OK;
    buf_done(&body);
}

/* ---- collecting the feature levels that members support -------------------------------------- */

static void add_node_to_scan(struct feature_level_scan *scan, raft_node_id id, struct bytes name)
{
    const struct node_status *status = &scan->members->status;
    const struct node_peer_status *peer = node_status_peer(status, id);
    bool self = id == status->self;
    uint32_t lowest = self ? status->lowest_level : peer != NULL ? peer->lowest_level : 0;
    uint32_t knows = self ? LEVEL_NEWEST : peer != NULL ? peer->level : 0;
    scan->lowest = lowest < scan->lowest ? lowest : scan->lowest;
    if (knows < scan->view.known) {
        scan->view.known = knows;
        scan->behind = id;
        (void)snprintf(scan->name, sizeof(scan->name), "%.*s", BYTES_PRINT(name));
    }
}

/* Includes a member in the feature level check. A member without storage is skipped: it must join
 * again, and is checked then. */
static enum err add_member_to_scan(void *context, const struct member *member)
{
    if (!member_is_gone(member) && member->storage_id != 0) {
        add_node_to_scan(context, member->node, member->name);
    }
    return ERR_OK;
}

static void on_level_snapshot(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct feature_level_scan *scan = CONTAINER_OF(reading, struct feature_level_scan, reading);
    const struct raft_view *meta = &scan->members->status.meta;
    if (err == ERR_OK) {
        err = level_raise_inputs_read(snapshot->txn, &scan->view);
    }
    if (err == ERR_OK) {
        err = level_read_origin(snapshot->txn, &scan->origin);
    }
    scan->err = err;
    scan->view.known = LEVEL_NEWEST;
    scan->lowest = LEVEL_NEWEST;
    for (uint32_t i = 0; i < meta->config.count; i++) {
        add_node_to_scan(scan, meta->config.members[i].node, BYTES_LITERAL(""));
    }
    if (scan->err == ERR_OK) {
        scan->err = member_each_row(snapshot->txn, add_member_to_scan, scan);
    }
    /* A cluster counts as new only while it has just its founding members, because later members
     * may have replaced nodes that ran an older version. */
    bool only_founders = meta->config.count == 1 || meta->config_index <= 1;
    scan->view.is_new = only_founders && scan->lowest >= scan->view.known;
    /* A restore or a recovery appends a configuration to the log of the former cluster. */
    scan->is_founding = scan->view.is_new && meta->config_index <= 1;
}

/* ---- reporting and raising the feature level ------------------------------------------------- */

static void publish_why_level_raise_waits(struct members *members,
                                          const struct feature_level_scan *scan, clk_ns now)
{
    struct node_rise rise = {.known = scan->view.known};
    const struct level_raise_inputs *view = &scan->view;
    if (view->known == 0) {
        (void)snprintf(rise.wait, sizeof(rise.wait),
                       "node %u has not reported its feature version: start or remove it",
                       scan->behind);
    } else if (view->known <= view->active) {
        (void)snprintf(rise.wait, sizeof(rise.wait), "node %u supports no higher feature version",
                       scan->behind);
    } else if (view->is_held) {
        (void)snprintf(rise.wait, sizeof(rise.wait), "it is pinned until you raise it");
    } else if (view->is_new) {
        (void)snprintf(rise.wait, sizeof(rise.wait),
                       "the cluster is new, so it is being raised now");
    } else {
        clk_ns waited = now - view->known_since;
        clk_ns left = waited < LEVEL_RAISE_DELAY ? LEVEL_RAISE_DELAY - waited : 0;
        (void)snprintf(rise.wait, sizeof(rise.wait), "it will be raised automatically in %llu min",
                       (unsigned long long)(left / CLK_S(60)) + 1);
    }
    node_note_rise(members->edge, &rise);
}

/* Ends the startup wait STARTUP_WAIT_MAX after a leader became known. Client writes wait for a new
 * cluster to raise its feature level, but must not keep waiting if it cannot be raised now. The
 * wait continues while the raise is on its way, however slow the disks are. */
static void end_startup_wait_if_due(struct members *members, const struct level_raise_inputs *view,
                                    clk_ns now)
{
    const struct node_status *status = &members->status;
    const bool is_coming = level_raise_is_due(view, now) || status->applied == 0;
    if (status->boot_count > 1 && view->known == LEVEL_FIRST) {
        node_end_startup_wait(members->node);
    } else if (status->meta.leader == 0) {
        members->led_since = 0;
    } else if (members->led_since == 0) {
        members->led_since = now;
    } else if (!is_coming && now - members->led_since >= STARTUP_WAIT_MAX) {
        node_end_startup_wait(members->node);
    }
}

void members_level_tick(struct members *members)
{
    clk_ns now = loop_now(members->loop);
    struct feature_level_scan scan = {.reading = {.done = on_level_snapshot}, .members = members};
    if (node_level(members->node) == LEVEL_NEWEST) {
        return;
    }
    node_status_get(members->edge, &members->status);
    struct node_call call = members_call(members);
    enum err err = node_read(members->edge, &call, NODE_STALE, &scan.reading);
    if (err != ERR_OK || scan.err != ERR_OK) {
        return;
    }
    level_track_highest_common(&members->all_know, scan.view.known, now);
    scan.view.known_since = members->all_know.since;
    if (node_is_young(members->node)) {
        end_startup_wait_if_due(members, &scan.view, now);
    }
    /* Writes may have stopped waiting for a new cluster's raise, so look again soon. */
    if (scan.is_founding && level_raise_is_due(&scan.view, now)) {
        members->hurries_until = max_u64(members->hurries_until, now + 1);
    }
    publish_why_level_raise_waits(members, &scan, now);
    if (!members->raising && node_is_leader(members->node) && level_raise_is_due(&scan.view, now)) {
        propose_level_raise(members, &scan);
    }
}
