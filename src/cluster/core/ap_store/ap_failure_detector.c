/* Failure detection for the AP store. Heartbeats tell which members can reach each other, which are
 * dead, and which dead members' records this node takes over (rules 3, 4 and 6 in ap_store.h). */
#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

/* a member that has sent nothing for this long has missed a heartbeat */
#define LATE_AFTER (2 * SOFT_ROUND)

void soft_peer_free(struct soft_peer *peer)
{
    soft_vector_clear(&peer->vector);
    buf_done(&peer->touches);
    mem_free(peer);
}

void soft_set_members(struct soft *soft, struct soft_now now, const uint32_t *nodes, size_t count)
{
    struct soft_set wanted = {{0}};
    soft_tick(soft, now);
    for (size_t i = 0; i < count; i++) {
        CHECK(nodes[i] >= 1 && nodes[i] <= SOFT_NODE_MAX);
        soft_set_add(&wanted, nodes[i]);
    }
    soft->member_count = 0;
    for (uint32_t node = 1; node <= SOFT_NODE_MAX; node++) {
        struct soft_peer **peer = &soft->peers[node];
        bool belongs = soft_set_has(&wanted, node) && node != soft->cfg.node;
        if (belongs && *peer == NULL) {
            *peer = mem_alloc(sizeof(**peer));
            **peer = (struct soft_peer){.node = node, .since = soft->now, .heard_real = soft->real};
            buf_init(&(*peer)->touches, SOFT_MESSAGE_MAX);
            soft->beat_at = 0;
        } else if (!belongs && *peer != NULL) {
            soft_peer_free(*peer);
            *peer = NULL;
            soft->sights[node] = SOFT_UNKNOWN;
            /* restart the wait, so that the former member's last writes can spread */
            soft->keeping.forget_at = 0;
        }
        if (belongs) {
            soft->members[soft->member_count++] = (uint8_t)node;
        }
    }
    soft->look_at = 0;
}

void soft_peer_heard(struct soft *soft, struct soft_peer *peer, uint64_t incarnation)
{
    if (peer->incarnation != incarnation) {
        soft_vector_clear(&peer->vector);
        *peer = (struct soft_peer){.node = peer->node,
                                   .incarnation = incarnation,
                                   .in_touch = peer->in_touch,
                                   .touches = peer->touches};
        soft->keeping.forget_at = 0;
        soft->beat_at = 0;
    }
    peer->heard = soft->now;
    peer->heard_real = soft->real;
    if (!soft_set_has(&soft->hears, peer->node)) {
        soft->look_at = 0;
    }
}

static bool is_heard_lately(const struct soft *soft, clk_ns when)
{
    return soft->now - when < SOFT_SILENCE;
}

bool soft_can_reach(const struct soft *soft, struct soft_dot dot)
{
    const struct soft_peer *peer = soft->peers[dot.owner];
    return peer != NULL && peer->incarnation == dot.incarnation &&
           is_heard_lately(soft, peer->heard) && soft_set_has(&peer->hears, soft->cfg.node);
}

/* ---- reachability ---------------------------------------------------------------------------- */

static enum soft_sight sight_by_others(const struct soft *soft, uint32_t node)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        const struct soft_peer *peer = soft->peers[soft->members[i]];
        if (!is_heard_lately(soft, peer->heard)) {
            continue;
        }
        /* A peer that has only just started does not change the result: it neither revives a dead
         * node nor declares a node dead. */
        bool is_unsure = !peer->has_beaten || soft_set_has(&peer->unsure, node);
        if (soft_set_has(&peer->hears, node) || (is_unsure && soft->sights[node] != SOFT_DEAD)) {
            return SOFT_SILENT;
        }
    }
    return SOFT_DEAD;
}

static void note_touch(struct soft *soft, struct soft_peer *peer)
{
    bool is_heard = is_heard_lately(soft, peer->heard);
    if (is_heard && soft_set_has(&peer->hears, soft->cfg.node)) {
        peer->in_touch = true;
    } else if (peer->in_touch &&
               (!is_heard || (peer->has_beaten && !soft_set_has(&peer->unsure, soft->cfg.node)))) {
        peer->in_touch = false;
        soft->keeping.confirmed = 0;
        soft->keeping.confirm_end = soft->store.arrival;
    }
}

static void look_again_by(struct soft *soft, clk_ns since)
{
    if (is_heard_lately(soft, since) && since + SOFT_SILENCE < soft->look_at) {
        soft->look_at = since + SOFT_SILENCE;
    }
}

/* True if `node` may be alive, also according to signs of life relayed by other nodes. A node that
 * looks dead from here may be alive several hops away. Without this check, the two nodes would take
 * over each other's records forever, each time with a new lease. */
static bool may_live(const struct soft *soft, uint32_t node)
{
    return node == soft->cfg.node || is_heard_lately(soft, soft->pulses[node].rose) ||
           (soft->peers[node] != NULL && soft->sights[node] != SOFT_DEAD);
}

/* Computes the dead owners whose records this node takes over: all node ids between the previous
 * live member and this node, in circular order. */
static void find_wards(struct soft *soft)
{
    struct soft_set wards = {{0}};
    uint32_t node = soft->cfg.node;
    while ((node = node > 1 ? node - 1 : SOFT_NODE_MAX) != soft->cfg.node) {
        if (!may_live(soft, node)) {
            soft_set_add(&wards, node);
        } else if (soft->peers[node] != NULL) {
            break;
        }
    }
    if (memcmp(&wards, &soft->keeping.wards, sizeof(wards)) != 0) {
        soft->keeping.wards = wards;
        soft->keeping.orphans = 0;
    }
}

static void look_at_members(struct soft *soft)
{
    struct soft_set hears = {{0}};
    struct soft_set unsure = {{0}};
    soft->look_at = soft->now + SOFT_ROUND;
    for (uint32_t i = 0; i < soft->member_count; i++) {
        struct soft_peer *peer = soft->peers[soft->members[i]];
        enum soft_sight sight = SOFT_HEARD;
        if (is_heard_lately(soft, peer->heard)) {
            soft_set_add(&hears, peer->node);
        } else if (is_heard_lately(soft, peer->since)) {
            soft_set_add(&unsure, peer->node);
            sight = SOFT_UNKNOWN;
        } else {
            sight = sight_by_others(soft, peer->node);
        }
        soft->sights[peer->node] = (uint8_t)sight;
        note_touch(soft, peer);
        look_again_by(soft, peer->heard);
        look_again_by(soft, peer->since);
    }
    if (memcmp(&hears, &soft->hears, sizeof(hears)) != 0 ||
        memcmp(&unsure, &soft->unsure, sizeof(unsure)) != 0) {
        soft->beat_at = 0;
    }
    soft->hears = hears;
    soft->unsure = unsure;
    find_wards(soft);
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

/* A full heartbeat has a vector line, a digest and a sign of life for every member, so its size
 * grows with the cluster. Two nodes with the same summary would learn nothing from these parts, and
 * omit them (docs/adr/0104-short-heartbeats.md).
 *
 * Returns a hash of the vector, the digests and the set of nodes that have recently sent a message.
 * Returns 0 if a node shows signs of life without such a message, since signs of life must then be
 * relayed. */
static uint64_t summarize(const struct soft *soft)
{
    uint64_t sum = 0;
    for (uint32_t node = 1; node <= SOFT_NODE_MAX; node++) {
        const struct soft_peer *peer = soft->peers[node];
        if (node == soft->cfg.node || (peer != NULL && soft->now - peer->heard < LATE_AFTER)) {
            sum += hash_u64(node);
        } else if (is_heard_lately(soft, soft->pulses[node].rose)) {
            return 0;
        }
    }
    for (uint32_t i = 0; i < soft->vector.count; i++) {
        const struct soft_line *line = &soft->vector.lines[i];
        sum += hash_u64(soft_line_hash(line) ^ soft->store.digests[line->owner]);
    }
    return sum;
}

void soft_allow_short_beats(struct soft *soft)
{
    soft->has_short_beats = true;
}

/* Sends the message either to the members that have this summary, or to the other members. */
static void send_beat(struct soft *soft, const struct writer *w, uint64_t summary, bool to_equal)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        const struct soft_peer *peer = soft->peers[soft->members[i]];
        if ((summary != 0 && peer->summary == summary) == to_equal) {
            soft_send(soft, peer, w);
        }
    }
}

static void send_beats(struct soft *soft)
{
    soft_flush(soft); /* otherwise peers would pull records that are about to be pushed */
    /* Below feature level 3, heartbeats keep the timing of the released versions. */
    soft->beat_at =
        soft->now +
        (soft->has_short_beats ? clk_until_next_period(soft_clock(soft), SOFT_ROUND) : SOFT_ROUND);
    soft->pulses[soft->cfg.node] = (struct soft_pulse){soft_clock(soft), soft->now};
    const uint64_t summary = soft->has_short_beats ? summarize(soft) : 0;
    struct writer w =
        soft_begin(soft, &soft->message, soft->has_short_beats ? SOFT_SUMMARY : SOFT_BEAT);
    if (soft->has_short_beats) {
        write_u64(&w, summary);
    }
    soft_set_write(&w, &soft->hears);
    soft_set_write(&w, &soft->unsure);
    write_varint(&w, soft->mark);
    send_beat(soft, &w, summary, true);
    soft_vector_write(&w, &soft->vector);
    for (uint32_t i = 0; i < soft->vector.count; i++) {
        write_u64(&w, soft->store.digests[soft->vector.lines[i].owner]);
    }
    for (uint32_t node = 1; node <= SOFT_NODE_MAX; node++) {
        if (is_heard_lately(soft, soft->pulses[node].rose)) {
            write_u8(&w, (uint8_t)node);
            write_varint(&w, soft->pulses[node].clock);
        }
    }
    send_beat(soft, &w, summary, false);
}

static void take_pulse(struct soft *soft, uint32_t node, clk_ms clock)
{
    if (clock > soft->pulses[node].clock) {
        soft->pulses[node] = (struct soft_pulse){clock, soft->now};
    }
}

/* Updates the peer's latest mark whose writes this node has. Also checks the previous heartbeat,
 * because under continuous writes a node is always slightly behind the newest heartbeat. */
static void note_mark(const struct soft *soft, struct soft_peer *peer, uint64_t mark)
{
    if (soft_vector_covers(&soft->vector, &soft->said)) {
        peer->mark_had = mark;
    } else if (soft_vector_covers(&soft->vector, &peer->vector)) {
        peer->mark_had = peer->mark;
    }
    peer->mark = mark;
}

/* A received heartbeat. Its vector is in store->received_vector. */
struct beat {
    struct soft_set hears;
    struct soft_set unsure;
    uint64_t mark;
    uint64_t digest;     /* the sum of the digests of all owners */
    struct soft_set odd; /* owners whose digests differ from this node's */
};

static struct beat read_beat_head(struct reader *r)
{
    struct beat beat = {.digest = 0};
    soft_set_read(r, &beat.hears);
    soft_set_read(r, &beat.unsure);
    beat.mark = read_varint(r);
    return beat;
}

static bool read_beat_rest(struct soft *soft, struct reader *r, struct beat *beat)
{
    if (!soft_vector_read(r, &soft->said)) {
        return false;
    }
    for (uint32_t i = 0; i < soft->said.count; i++) {
        uint32_t owner = soft->said.lines[i].owner;
        uint64_t digest = read_u64(r);
        beat->digest += digest;
        if (digest != soft->store.digests[owner]) {
            soft_set_add(&beat->odd, owner);
        }
    }
    while (reader_left(r) > 0) {
        const uint32_t node = read_u8(r);
        take_pulse(soft, node, read_varint(r));
    }
    return reader_ok(r);
}

static void note_reach(struct soft *soft, struct soft_peer *peer, const struct beat *beat)
{
    if (!peer->has_beaten || memcmp(&beat->hears, &peer->hears, sizeof(peer->hears)) != 0 ||
        memcmp(&beat->unsure, &peer->unsure, sizeof(peer->unsure)) != 0) {
        soft->look_at = 0;
    }
    peer->hears = beat->hears;
    peer->unsure = beat->unsure;
}

static void note_beat(struct soft *soft, struct soft_peer *peer, const struct beat *beat)
{
    note_reach(soft, peer, beat);
    note_mark(soft, peer, beat->mark);
    const struct soft_vector before = peer->vector;
    peer->vector = soft->said;
    soft->said = before;
    peer->has_beaten = true;
    peer->digest = beat->digest;
    soft_outlive_vector(soft, &peer->vector);
    soft->vector_unsaved |= soft_vector_join_names(&soft->vector, &peer->vector);
    soft_pull_if_behind(soft, peer, &before);
    soft_audit_if_odd(soft, peer, &beat->odd);
}

bool soft_take_beat(struct soft *soft, struct soft_peer *peer, struct reader *r)
{
    struct beat beat = read_beat_head(r);
    if (!read_beat_rest(soft, r, &beat)) {
        return false;
    }
    note_beat(soft, peer, &beat);
    return true;
}

bool soft_take_summary(struct soft *soft, struct soft_peer *peer, clk_ms clock, struct reader *r)
{
    const uint64_t summary = read_u64(r);
    struct beat beat = read_beat_head(r);
    const bool is_full = reader_left(r) > 0;
    if (is_full ? !read_beat_rest(soft, r, &beat) : !reader_ok(r) || summary == 0) {
        return false;
    }
    peer->summary = summary;
    take_pulse(soft, peer->node, clock);
    if (is_full) {
        note_beat(soft, peer, &beat);
    } else if (summary == summarize(soft)) {
        soft_vector_copy(&soft->said, &soft->vector);
        for (uint32_t i = 0; i < soft->said.count; i++) {
            beat.digest += soft->store.digests[soft->said.lines[i].owner];
        }
        note_beat(soft, peer, &beat);
    } else if (peer->has_beaten) {
        /* This node has changed since its last heartbeat, so the next heartbeats are full. */
        note_reach(soft, peer, &beat);
    }
    return true;
}

void soft_members_turn(struct soft *soft)
{
    if (soft->now >= soft->look_at || soft->now >= soft->beat_at) {
        look_at_members(soft);
    }
    if (soft->now >= soft->beat_at) {
        send_beats(soft);
    }
}

void soft_mark(struct soft *soft, uint64_t mark)
{
    soft->mark = mark > soft->mark ? mark : soft->mark;
}

uint32_t soft_lacks_before(const struct soft *soft, uint64_t mark)
{
    for (uint32_t i = 0; i < soft->member_count; i++) {
        if (soft->peers[soft->members[i]]->mark_had < mark) {
            return soft->members[i];
        }
    }
    return 0;
}

/* ---- inspection ------------------------------------------------------------------------------ */

static const struct soft_peer *peer_if_member(const struct soft *soft, uint32_t node)
{
    return node <= SOFT_NODE_MAX ? soft->peers[node] : NULL;
}

enum soft_sight soft_sight(const struct soft *soft, uint32_t node)
{
    return node <= SOFT_NODE_MAX ? (enum soft_sight)soft->sights[node] : SOFT_UNKNOWN;
}

bool soft_is_member(const struct soft *soft, uint32_t node)
{
    return node == soft->cfg.node || peer_if_member(soft, node) != NULL;
}

bool soft_hears(const struct soft *soft, uint32_t node, uint32_t other)
{
    const struct soft_peer *peer = peer_if_member(soft, node);
    if (node == soft->cfg.node) {
        return soft_sight(soft, other) == SOFT_HEARD;
    }
    return peer != NULL && peer->has_beaten && other <= SOFT_NODE_MAX &&
           (other == node || soft_set_has(&peer->hears, other));
}

uint64_t soft_digest_at(const struct soft *soft, uint32_t node)
{
    const struct soft_peer *peer = peer_if_member(soft, node);
    return node == soft->cfg.node ? soft->counts.digest : peer != NULL ? peer->digest : 0;
}

clk_ns soft_heard_at(const struct soft *soft, uint32_t node)
{
    const struct soft_peer *peer = peer_if_member(soft, node);
    return (peer != NULL ? peer->heard_real : soft->real) - SOFT_EPOCH;
}
