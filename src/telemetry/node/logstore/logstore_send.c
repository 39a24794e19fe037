/* Sends log files to other nodes: the open segment to its follower, and up to two parts at a time.
 * Each outgoing transfer uses one of a fixed number of slots.
 *
 * The receiver responds to an offer with the offset from which to continue. The sender then reads
 * pieces from the file and sends them, at most one window ahead of what the receiver has
 * acknowledged. */
#include "logstore/logstore_priv.h"

enum {
    PIECE_HEAD_BYTES = 17
};

void outlets_init(struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_OUTLETS; i++) {
        store->outlets[i].store = store;
        buf_init(&store->outlets[i].message, PIECE_HEAD_BYTES + LOGSTORE_PIECE_BYTES);
    }
}

bool outlet_is_free(const struct outlet *outlet)
{
    return outlet->to == 0 && !outlet->is_reading;
}

void outlet_end(struct outlet *outlet)
{
    struct unit *unit = outlet->to != 0 ? units_find(outlet->store, outlet->key) : NULL;
    if (unit != NULL) {
        unit_look(outlet->store, unit);
    }
    if (outlet->to != 0 && outlet->is_offered) {
        struct writer to = logstore_begin(outlet->store, LOGSTORE_END);
        write_u64(&to, outlet->stream);
        /* If this message is not sent, the receiver abandons the transfer later. */
        (void)logstore_send(outlet->store, outlet->to);
    }
    outlet->to = 0;
    if (!outlet->is_reading) {
        disk_close(outlet->file);
        outlet->file = NULL;
        buf_done(&outlet->message);
    }
}

/* Ends a failed transfer; `doubts_file` means that the local file may be corrupt. For a part, the
 * peer is avoided for a while even in that case: a part that proves intact would otherwise be
 * resent immediately, in an endless loop. */
static void outlet_fails(struct outlet *outlet, bool doubts_file)
{
    struct unit *unit = units_find(outlet->store, outlet->key);
    if (unit != NULL && doubts_file && unit->is.mine.is_sealed == outlet->copy.is_sealed) {
        unit_doubt(outlet->store, unit);
    }
    if (outlet->copy.is_sealed || !doubts_file) {
        logstore_shun(outlet->store, outlet->to);
    }
    outlet_end(outlet);
    logstore_wake(outlet->store);
}

void outlet_begin(struct outlet *outlet, struct unit *unit, raft_node_id to)
{
    struct logstore *store = outlet->store;
    struct err_note note;
    CHECK(outlet_is_free(outlet));
    outlet->to = to;
    outlet->stream = rnd_u64(&store->rnd);
    outlet->key = unit->is.key;
    outlet->copy = unit->is.mine;
    outlet->size = unit->bytes;
    outlet->sent = outlet->taken = outlet->kept = 0;
    outlet->is_offered = outlet->is_accepted = false;
    outlet->moved_at = store->now;
    enum err err =
        files_open(store->disk, outlet->key,
                   outlet->copy.is_sealed ? FILE_OF_PART : FILE_OF_SEGMENT, &outlet->file, &note);
    if (err != ERR_OK) {
        logstore_complain(store, &note);
        outlet_fails(outlet, err != ERR_FULL);
    }
}

static void on_piece_read(struct disk_op *op, enum err err, size_t bytes)
{
    struct outlet *outlet = CONTAINER_OF(op, struct outlet, op);
    outlet->is_reading = false;
    if (outlet->to == 0) {
        outlet_end(outlet);
    } else if (err != ERR_OK || PIECE_HEAD_BYTES + bytes != outlet->message.len) {
        outlet_fails(outlet, true);
    }
    logstore_wake(outlet->store);
}

static void read_next_piece(struct outlet *outlet)
{
    const struct logstore *store = outlet->store;
    uint64_t size = outlet->size - outlet->sent;
    size = size < store->cfg.piece_bytes ? size : store->cfg.piece_bytes;
    if (outlet->sent + size >
        outlet->taken + (uint64_t)LOGSTORE_WINDOW_PIECES * store->cfg.piece_bytes) {
        return;
    }
    struct writer to = writer_of(&outlet->message);
    write_u8(&to, LOGSTORE_PIECE);
    write_u64(&to, outlet->stream);
    write_u64(&to, outlet->sent);
    outlet->iov = (struct iovec){writer_take(&to, size), size};
    CHECK(to.err == ERR_OK);
    outlet->op = (struct disk_op){.kind = DISK_READ,
                                  .file = outlet->file,
                                  .offset = outlet->sent,
                                  .iov = &outlet->iov,
                                  .iov_count = 1,
                                  .on_done = on_piece_read};
    outlet->is_reading = true;
    disk_start(store->disk, &outlet->op);
}

static void offer_file(struct outlet *outlet, const struct unit *unit)
{
    struct writer to = logstore_begin(outlet->store, LOGSTORE_OFFER);
    write_u64(&to, outlet->stream);
    write_u8(&to, (uint8_t)(outlet - outlet->store->outlets));
    logstore_write_key(&to, outlet->key);
    logstore_write_copy(&to, unit->is.mine);
    write_u64(&to, outlet->copy.is_sealed ? outlet->size : 0);
    outlet->is_offered = logstore_send(outlet->store, outlet->to);
}

static void move_outlet(struct outlet *outlet)
{
    struct logstore *store = outlet->store;
    const struct unit *unit = units_find(store, outlet->key);
    const struct logstore_peer *peer = logstore_peer(store, outlet->to);
    if (store->is_stopping || !peer->is_heard || unit == NULL ||
        !copy_includes(unit->is.mine, outlet->copy) ||
        (outlet->copy.is_sealed && unit->is.mine.covers != outlet->copy.covers)) {
        outlet_end(outlet);
        return;
    }
    outlet->size = outlet->copy.is_sealed ? outlet->size : unit->is.mine.covers;
    if (outlet->kept == outlet->size) {
        outlet->moved_at = store->now;
    } else if (store->now >= outlet->moved_at + LOGSTORE_TIMEOUT) {
        outlet_fails(outlet, false);
        return;
    }
    if (!outlet->is_offered) {
        offer_file(outlet, unit);
    }
    if (outlet->message.len > 0 && !outlet->is_reading &&
        store->env.send(store->env.self, outlet->to, buf_bytes(&outlet->message))) {
        outlet->sent += outlet->message.len - PIECE_HEAD_BYTES;
        store->counts.sent_bytes += outlet->message.len - PIECE_HEAD_BYTES;
        buf_clear(&outlet->message);
    }
    if (outlet->is_accepted && outlet->message.len == 0 && outlet->sent < outlet->size) {
        read_next_piece(outlet);
    }
}

static bool is_on_its_way(const struct logstore *store, const struct unit *unit)
{
    for (size_t i = 0; i < LOGSTORE_OUTLETS; i++) {
        const struct outlet *outlet = &store->outlets[i];
        if (outlet->to != 0 && segment_placement_key_cmp(outlet->key, unit->is.key) == 0) {
            return true;
        }
    }
    return false;
}

static void send_next_part(struct logstore *store, struct outlet *outlet)
{
    while (outlet_is_free(outlet) && !list_empty(&store->sends) && !store->is_stopping) {
        struct unit *unit = CONTAINER_OF(list_pop_front(&store->sends), struct unit, link);
        struct segment_placement_step step = segment_placement_plan(&store->view, &unit->is);
        if (step.act == SEGMENT_PLACEMENT_SEND && !unit_is_busy(unit) &&
            !is_on_its_way(store, unit)) {
            outlet_begin(outlet, unit, step.to);
        }
    }
}

void outlets_turn(struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_OUTLETS; i++) {
        if (i > 0) {
            send_next_part(store, &store->outlets[i]);
        }
        if (store->outlets[i].to != 0) {
            move_outlet(&store->outlets[i]);
        }
    }
}

static void hear_verdict(struct outlet *outlet, uint8_t verdict, uint64_t taken, struct copy theirs)
{
    struct logstore *store = outlet->store;
    struct unit *unit = units_find(store, outlet->key);
    if (unit != NULL) {
        unit_set_holder(store, unit, outlet->to, theirs);
        unit->is.is_fresh = unit->is.is_fresh && !theirs.is_sealed;
    }
    if (verdict == VERDICT_OVER) {
        if (theirs.is_sealed && copy_includes(theirs, outlet->copy) &&
            outlet->key.number >> LOGSTORE_TIME_SHIFT <= store->leaves_since_ms) {
            store->handed_at = store->now;
        }
        outlet_end(outlet);
    } else if (verdict != VERDICT_GO_ON || taken > outlet->size) {
        outlet_fails(outlet, verdict == VERDICT_SPOILED);
    } else {
        outlet->sent = outlet->is_accepted ? outlet->sent : taken;
        outlet->taken = taken;
        outlet->kept = outlet->copy.is_sealed ? 0 : theirs.covers;
        outlet->is_accepted = true;
        outlet->moved_at = store->now;
    }
}

void outlets_receive(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    const uint8_t verdict = read_u8(from);
    const uint64_t taken = read_u64(from);
    const struct copy theirs = logstore_read_copy(from);
    for (size_t i = 0; i < LOGSTORE_OUTLETS && reader_ok(from); i++) {
        if (store->outlets[i].to == node && store->outlets[i].stream == stream) {
            hear_verdict(&store->outlets[i], verdict, taken, theirs);
        }
    }
}
