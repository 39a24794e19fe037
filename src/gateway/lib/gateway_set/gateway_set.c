/* Implements the decisions about public gateways, and the encoding of their reports. Later versions
 * may append fields to a report. */
#include "gateway_set/gateway_set.h"

#include "check/check.h"
#include "map/map.h"

enum {
    SILENT_ROUNDS = 5,
    /* A dead peer's last report lacks no service, so it must be outdated before it can make this
     * node unready. */
    CURRENT_ROUNDS = 2,
    UNREADY_ROUNDS = CURRENT_ROUNDS + 1,
    STABLE_ROUNDS = 2,
    FAILED_PROBES_MAX = 3,
    /* Ten minutes. After that, reloading the nodes accepts a port that was closed on purpose. */
    SUCCESS_ROUNDS = 300,
    RETRY_ROUNDS = 5, /* per failure in a row; enough for another node to take over */
    BACKOFF_MAX = 6
};

static void write_success(struct writer *w, struct gateway_probe_success success)
{
    write_u64(w, success.address_hash);
    write_u32(w, success.rounds_left);
}

static struct gateway_probe_success read_success(struct reader *r)
{
    const uint64_t address_hash = read_u64(r);
    return (struct gateway_probe_success){address_hash, read_u32(r)};
}

static void keep_newer(struct gateway_probe_success *kept, struct gateway_probe_success other)
{
    *kept = other.rounds_left > kept->rounds_left ? other : *kept;
}

void gateway_set_write_report(const struct gateway_set *set, uint32_t peer, struct buf *to)
{
    struct writer w = writer_of_cleared_buf(to);
    write_blob(&w, bytes_of_str(set->own.address));
    write_u8(&w, set->own.lacks_address);
    write_u8(&w, set->own.is_blocked);
    write_u8(&w, set->own.is_unready);
    write_u8(&w, set->own.offers_command);
    write_u32(&w, set->own.missing_routes);
    write_u32(&w, set->own.missing_services);
    write_u32(&w, set->own.runs);
    write_u8(&w, (uint8_t)set->peers[peer].port);
    write_success(&w, set->peers[peer].success_at_peer);
    write_success(&w, set->peers[peer].success_at_self);
    CHECK_OK(w.err);
}

void gateway_set_read_report(struct gateway_set *set, uint32_t from, struct bytes body)
{
    struct gateway_report report = {0};
    struct reader r = reader_of(body);
    const struct bytes address = read_blob(&r, GATEWAY_ADDRESS_MAX);
    report.lacks_address = read_u8(&r) != 0;
    report.is_blocked = read_u8(&r) != 0;
    report.is_unready = read_u8(&r) != 0;
    report.offers_command = read_u8(&r) != 0;
    report.missing_routes = read_u32(&r);
    report.missing_services = read_u32(&r);
    report.runs = read_u32(&r);
    const uint8_t our_port = read_u8(&r);
    const struct gateway_probe_success at_self = read_success(&r);
    const struct gateway_probe_success at_peer = read_success(&r);
    if (!reader_ok(&r) || from >= GATEWAY_SET_NODES || our_port > GATEWAY_PORT_LOST ||
        bytes_to_cstr(address, report.address, sizeof(report.address)) != ERR_OK) {
        return;
    }
    struct gateway_set_peer *peer = &set->peers[from];
    if (report.runs != peer->report.runs) {
        set->published = 0;
    }
    peer->report = report;
    peer->our_port = (enum gateway_port_state)our_port;
    peer->rounds_left = SILENT_ROUNDS;
    keep_newer(&peer->success_at_self, at_self);
    keep_newer(&peer->success_at_peer, at_peer);
}

void gateway_set_count_probe(struct gateway_set_peer *peer, bool has_connected)
{
    const uint64_t hash = hash_bytes((struct hash_seed){0, 0}, bytes_of_str(peer->report.address));
    struct gateway_probe_success *success = &peer->success_at_peer;
    peer->failed_probes = has_connected ? 0 : peer->failed_probes + 1;
    if (has_connected) {
        peer->port = GATEWAY_PORT_OPEN;
        *success = (struct gateway_probe_success){hash, SUCCESS_ROUNDS};
    } else if (success->rounds_left > 0 && success->address_hash == hash &&
               (peer->port == GATEWAY_PORT_UNKNOWN || peer->failed_probes >= FAILED_PROBES_MAX)) {
        peer->port = GATEWAY_PORT_LOST;
    }
}

/* Returns NULL unless the node is this one, or a member that reports. */
static const struct gateway_report *live_report(const struct gateway_set *set, uint32_t id)
{
    const struct gateway_set_peer *peer = &set->peers[id];
    if (id == set->self) {
        return &set->own;
    }
    return peer->is_member && peer->rounds_left > 0 ? &peer->report : NULL;
}

static bool has_current_report(const struct gateway_set_peer *peer)
{
    return peer->rounds_left >= SILENT_ROUNDS - CURRENT_ROUNDS;
}

/* A node without a quorum cannot know whether the silent nodes serve. It assumes so if it has lost
 * a route since their last report. The loss of an inner service, which visitors may not need,
 * counts only while such a node's public port is open. */
static bool serves_more(const struct gateway_set *set, const struct gateway_set_peer *peer)
{
    const struct gateway_report *other = &peer->report;
    const bool is_current = has_current_report(peer);
    if (other->is_blocked || (is_current ? other->address[0] == '\0' : !set->is_cut_off)) {
        return false;
    }
    if (other->missing_routes != set->own.missing_routes) {
        return other->missing_routes < set->own.missing_routes;
    }
    return other->missing_services < set->own.missing_services &&
           (is_current || peer->port == GATEWAY_PORT_OPEN);
}

/* The counts do not tell which services visitors need. So gateways that lack a service themselves
 * take this node's visitors only if they are the majority of the other gateways. */
static bool are_visitors_better_off_elsewhere(const struct gateway_set *set)
{
    int lead = 0;
    for (uint32_t id = 0; id < GATEWAY_SET_NODES; id++) {
        const struct gateway_set_peer *peer = &set->peers[id];
        const struct gateway_report *other = &peer->report;
        if (peer->is_member && serves_more(set, peer)) {
            if (other->missing_routes == 0 && other->missing_services == 0) {
                return true;
            }
            lead++;
        } else if (peer->is_member && has_current_report(peer) && other->address[0] != '\0') {
            lead--;
        }
    }
    return lead > 0;
}

static void evaluate_own_gateway(struct gateway_set *set)
{
    bool is_seen_as[GATEWAY_PORT_LOST + 1] = {false};
    for (uint32_t id = 0; id < GATEWAY_SET_NODES; id++) {
        struct gateway_set_peer *peer = &set->peers[id];
        if (peer->is_member) {
            peer->rounds_left -= peer->rounds_left > 0 ? 1 : 0;
            peer->success_at_peer.rounds_left -= peer->success_at_peer.rounds_left > 0 ? 1 : 0;
            peer->success_at_self.rounds_left -= peer->success_at_self.rounds_left > 0 ? 1 : 0;
            is_seen_as[peer->rounds_left > 0 ? peer->our_port : GATEWAY_PORT_UNKNOWN] = true;
        }
    }
    set->worse_rounds = are_visitors_better_off_elsewhere(set) ? set->worse_rounds + 1 : 0;
    set->own.is_unready = set->worse_rounds >= UNREADY_ROUNDS;
    set->own.is_blocked = is_seen_as[GATEWAY_PORT_LOST] && !is_seen_as[GATEWAY_PORT_OPEN];
}

/* If all ports look blocked, a firewall probably admits visitors but not the other nodes. */
size_t gateway_set_working(const struct gateway_set *set,
                           const struct gateway_report *ret_reports[GATEWAY_SET_NODES])
{
    size_t count = 0;
    for (int pass = 0; pass < 2 && count == 0; pass++) {
        for (uint32_t id = 0; id < GATEWAY_SET_NODES; id++) {
            const struct gateway_report *report = live_report(set, id);
            if (report != NULL && report->address[0] != '\0' && !report->is_unready &&
                (!report->is_blocked || pass > 0)) {
                ret_reports[count++] = report;
            }
        }
    }
    return count;
}

static bool is_publisher(const struct gateway_set *set)
{
    for (uint32_t id = 0; id <= set->self; id++) {
        const struct gateway_report *report = live_report(set, id);
        if (report != NULL && report->offers_command) {
            return id == set->self;
        }
    }
    return false;
}

bool gateway_set_step(struct gateway_set *set)
{
    set->rounds++;
    evaluate_own_gateway(set);
    set->own.offers_command =
        set->has_command && !set->is_cut_off && set->rounds >= set->retry_round;
    if (!is_publisher(set)) {
        set->digest = set->published = 0;
        set->failures = set->own.offers_command ? 0 : set->failures;
        return false;
    }
    const struct gateway_report *working[GATEWAY_SET_NODES];
    const size_t count = gateway_set_working(set, working);
    uint64_t digest = 0;
    for (size_t i = 0; i < count; i++) {
        digest = hash_bytes((struct hash_seed){digest, 0}, bytes_of_str(working[i]->address));
    }
    set->stable_rounds = digest == set->digest ? set->stable_rounds + 1 : 0;
    set->digest = digest;
    if (count == 0 || digest == set->published || set->is_running ||
        set->stable_rounds < STABLE_ROUNDS || set->rounds < SILENT_ROUNDS) {
        return false;
    }
    set->published = digest;
    set->is_running = true;
    return true;
}

void gateway_set_end_run(struct gateway_set *set, bool has_succeeded)
{
    set->is_running = false;
    set->own.runs++;
    set->failures = has_succeeded ? 0 : set->failures + 1;
    set->retry_round = set->rounds + RETRY_ROUNDS * (uint32_t)min_u64(set->failures, BACKOFF_MAX);
}
