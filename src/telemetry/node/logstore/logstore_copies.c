/* Reports to the other members where this node's data has its second copy, and decides from their
 * reports whether a query can do without an unreachable member (ADR 0167).
 *
 * A report has one time range for each *partner*, the node with the other copy, and one for the
 * data that has no other copy. A node keeps the last report of each member, and relays that report
 * to the nodes that cannot reach the member.
 *
 * Invariants:
 *   1. A heartbeat follows a report that includes every put completed before the heartbeat.
 *   2. A member that sends no reports, or has not been in contact, may have the only copy of any
 *      data up to its last possible contact. */
#include "logstore/logstore_priv.h"

/* An open segment accepts data until the next report, and clocks differ by a few seconds. */
#define REPORT_MARGIN CLK_S(5)

enum {
    REPORT_HEAD_BYTES = 16,
    RANGE_BYTES = 26,
    REPORT_BYTES_MAX = REPORT_HEAD_BYTES + (SEGMENT_PLACEMENT_NODES * RANGE_BYTES)
};

struct decoded_report {
    clk_ms made_ms; /* cluster time; 0 if there is no report */
    uint64_t storage;
    struct reader ranges;
};

static struct decoded_report decode_report(struct bytes bytes)
{
    struct decoded_report report = {.ranges = reader_of(bytes)};
    report.made_ms = read_u64(&report.ranges);
    report.storage = read_u64(&report.ranges);
    return report;
}

static void encode_range(struct writer *to, struct copied_range range)
{
    write_u8(to, (uint8_t)range.partner);
    write_u64(to, range.partner_storage);
    write_u8(to, range.has_samples);
    write_u64(to, (uint64_t)range.oldest);
    write_u64(to, (uint64_t)range.newest);
}

static struct copied_range decode_range(struct reader *from)
{
    struct copied_range range = {.partner = read_u8(from)};
    range.partner_storage = read_u64(from);
    range.has_samples = read_u8(from) != 0;
    range.oldest = (int64_t)read_u64(from);
    range.newest = (int64_t)read_u64(from);
    return range;
}

static int64_t latest_unreported_time(const struct logstore *store)
{
    return (int64_t)(CLK_MS(store->env.wall_ms(store->env.self)) + REPORT_MARGIN);
}

void copy_report_init(struct buf *report)
{
    buf_init(report, REPORT_BYTES_MAX);
}

/* ---- this node's report ---------------------------------------------------------------------- */

/* Returns the range of a unit whose first `bytes` matter. Among several partners it prefers a live
 * one, and then one that stays in the cluster. */
static struct copied_range range_of_unit(const struct logstore *store,
                                         const struct stored_log_file *unit, uint32_t bytes)
{
    const struct log_file_replica needed = {.covers = bytes};
    struct copied_range range = {.has_samples = unit->samples == SAMPLES_PRESENT,
                                 .oldest = unit->oldest,
                                 .newest = unit->placement.local.newest};
    int best = 0;
    for (uint32_t i = 0; i < unit->placement.holder_count; i++) {
        const struct log_file_remote_replica *holder = &unit->placement.holders[i];
        const struct segment_placement_node *peer =
            &logstore_find_peer(store, holder->node)->placement;
        const int rank = 1 + (peer->is_live ? 2 : 0) + (store->leaves[peer->id] ? 0 : 1);
        if (rank > best && replica_covers_other_replica(holder->copy, needed)) {
            best = rank;
            range.partner = peer->id;
            range.partner_storage = peer->storage;
        }
    }
    return range;
}

/* A merged block stands for its sources, and the open segment has its own range. */
static bool is_closed_and_needed(const struct logstore *store, const struct stored_log_file *unit)
{
    return unit->placement.local.is_present && unit != store->open.unit &&
           !unit->placement.local.is_retired && compaction_find_merged_block(store, unit) == NULL;
}

static void encode_closed_units(const struct logstore *store, struct buf *to)
{
    struct copied_range by_partner[SEGMENT_PLACEMENT_NODES];
    bool is_used[SEGMENT_PLACEMENT_NODES] = {false};
    for (size_t i = 0; i < store->unit_count; i++) {
        const struct stored_log_file *unit = store->units[i];
        if (!is_closed_and_needed(store, unit)) {
            continue;
        }
        const struct copied_range range = range_of_unit(store, unit, unit->placement.local.covers);
        struct copied_range *sum = &by_partner[range.partner];
        if (!is_used[range.partner]) {
            is_used[range.partner] = true;
            *sum = range;
        }
        sum->has_samples |= range.has_samples;
        sum->oldest = range.oldest < sum->oldest ? range.oldest : sum->oldest;
        sum->newest = range.newest > sum->newest ? range.newest : sum->newest;
    }
    struct writer out = writer_of_cleared_buf(to);
    for (size_t partner = 0; partner < SEGMENT_PLACEMENT_NODES; partner++) {
        if (is_used[partner]) {
            encode_range(&out, by_partner[partner]);
        }
    }
    CHECK(out.err == ERR_OK);
}

/* Returns the range of the completed puts in the open segment, or all zeroes if there are none. */
static struct copied_range range_of_open_segment(const struct logstore *store)
{
    const struct open_segment *open = &store->open;
    if (open->unit == NULL || open->done == 0) {
        return (struct copied_range){0};
    }
    return range_of_unit(store, open->unit, (uint32_t)open->done);
}

void copy_report_update(struct logstore *store, bool is_round)
{
    struct own_copy_report *own = &store->copies;
    const struct copied_range open = range_of_open_segment(store);
    const bool has_new_open_range = open.partner != own->open.partner ||
                                    open.oldest != own->open.oldest ||
                                    open.newest > own->open.newest;
    if (!is_round && !has_new_open_range && !own->is_outdated) {
        return;
    }
    if (is_round || own->is_outdated) {
        encode_closed_units(store, &own->closed);
        own->is_outdated = false;
    }
    own->open = open;
    if (open.newest != 0) {
        const int64_t latest = latest_unreported_time(store);
        own->open.newest = open.newest > latest ? open.newest : latest;
    }
    own->made_ms = max_u64(own->made_ms + 1, store->env.cluster_ms(store->env.self));
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        logstore_find_peer(store, store->view.peers[i]->id)->is_due = true;
    }
}

bool copy_reports_send(struct logstore *store, const struct logstore_peer *peer)
{
    const struct own_copy_report *own = &store->copies;
    struct writer to = logstore_begin_message(store, LOGSTORE_COPIES);
    write_u8(&to, (uint8_t)store->cfg.node);
    write_u64(&to, own->made_ms);
    write_u64(&to, store->cfg.storage_id);
    write_raw(&to, buf_bytes(&own->closed));
    if (own->open.newest != 0) {
        encode_range(&to, own->open);
    }
    bool is_sent = logstore_send_message(store, peer->placement.id);
    for (uint32_t i = 0; i < store->view.peer_count && is_sent; i++) {
        const struct logstore_peer *other = logstore_find_peer(store, store->view.peers[i]->id);
        if (other != peer && other->copy_report.len > 0 &&
            !segment_placement_node_reaches(&peer->placement, &other->placement)) {
            to = logstore_begin_message(store, LOGSTORE_COPIES);
            write_u8(&to, (uint8_t)other->placement.id);
            write_raw(&to, buf_bytes(&other->copy_report));
            is_sent = logstore_send_message(store, peer->placement.id);
        }
    }
    return is_sent;
}

/* ---- the reports of other members ------------------------------------------------------------ */

void copy_report_receive(struct logstore *store, struct logstore_peer *sender, struct reader *from)
{
    struct logstore_peer *subject = logstore_find_peer(store, read_u8(from));
    const struct bytes report = read_raw(from, reader_left(from));
    if (subject == NULL || report.len < REPORT_HEAD_BYTES || report.len > REPORT_BYTES_MAX ||
        (report.len - REPORT_HEAD_BYTES) % RANGE_BYTES != 0) {
        return;
    }
    const bool is_newer =
        decode_report(report).made_ms > decode_report(buf_bytes(&subject->copy_report)).made_ms;
    if (subject == sender || (is_newer && !subject->is_reachable)) {
        buf_clear(&subject->copy_report);
        CHECK_OK(buf_append(&subject->copy_report, report));
    }
    sender->sends_copy_reports = true;
}

void copy_report_assume_no_copies(struct logstore *store, struct logstore_peer *peer)
{
    struct writer to = writer_of_cleared_buf(&peer->copy_report);
    write_u64(&to, store->env.cluster_ms(store->env.self));
    write_u64(&to, peer->placement.storage);
    encode_range(&to, (struct copied_range){.newest = latest_unreported_time(store)});
    CHECK(to.err == ERR_OK);
}

/* True if the range's partner has responded, or has a clearly later report than `made_ms`. That
 * report then says where the same data has its copies, which may have been recreated since. */
static bool is_accounted_for(const struct logstore *store, const struct logstore_query_scope *scope,
                             struct copied_range range, clk_ms made_ms)
{
    if (range.partner == store->cfg.node) {
        return scope->has_responded[range.partner] &&
               range.partner_storage == store->cfg.storage_id;
    }
    const struct logstore_peer *partner = logstore_find_peer(store, range.partner);
    if (partner == NULL) {
        return false;
    }
    const struct decoded_report report = decode_report(buf_bytes(&partner->copy_report));
    return report.storage == range.partner_storage &&
           (scope->has_responded[range.partner] ||
            report.made_ms > made_ms + (REPORT_MARGIN / CLK_MS(1)));
}

bool logstore_may_lack_data_of(const struct logstore *store, raft_node_id node,
                               const struct logstore_query_scope *scope)
{
    const struct logstore_peer *peer = logstore_find_peer(store, node);
    if (peer == NULL) {
        return true;
    }
    if (peer->copy_report.len == 0) {
        return !scope->only_samples &&
               scope->from <= (int64_t)(CLK_MS(peer->added_wall_ms) + REPORT_MARGIN);
    }
    struct decoded_report report = decode_report(buf_bytes(&peer->copy_report));
    while (reader_left(&report.ranges) > 0) {
        const struct copied_range range = decode_range(&report.ranges);
        if (range.oldest <= scope->to && range.newest >= scope->from &&
            (range.has_samples || !scope->only_samples) &&
            !is_accounted_for(store, scope, range, report.made_ms)) {
            return true;
        }
    }
    return false;
}
