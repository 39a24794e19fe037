/* Receives log files from other nodes. 
 *
 * A segment grows in place, by whole verified records. A part is written to a temporary file (a
 * draft), which a background job verifies and installs. A new offer ends the previous transfer from
 * the same transfer slot of the sender.
 *
 *   offered --> receiving --> installing (parts only) --> ending: send the status, then free */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "segment/segment.h"

enum {
    INLETS_OF_A_PEER = 2 * LOGSTORE_OUTLETS,
    INLET_BYTES_MAX = SEGMENT_RECORD_MAX + 2 * LOGSTORE_WINDOW_PIECES * LOGSTORE_PIECE_BYTES
};

enum inlet_state {
    INLET_OFFERED,
    INLET_FLOWING,
    INLET_INSTALLING,
    INLET_ENDING
};

struct inlet {
    struct list link;
    struct logstore *store;
    raft_node_id from;
    uint64_t stream;
    uint8_t outlet;
    struct segment_placement_key key;
    struct copy offered;
    uint64_t size; /* total size in bytes, if the offered file is a part */
    enum inlet_state state;
    struct unit *unit; /* NULL until the transfer has opened the unit's file */
    enum logstore_verdict verdict;
    bool owes_answer;
    clk_ns moved_at;
    uint64_t received;
    /* value of `received` when data was last passed on for writing; acknowledged to the sender */
    uint64_t taken;
    struct buf come;
    struct buf written;
    struct iovec iov;
    struct append append;
};

static void end_inlet(struct inlet *inlet, enum logstore_verdict verdict)
{
    if (inlet->state != INLET_ENDING) {
        inlet->state = INLET_ENDING;
        inlet->verdict = verdict;
        inlet->owes_answer = true;
    }
}

static void free_inlet(struct inlet *inlet)
{
    list_remove(&inlet->link);
    buf_done(&inlet->come);
    buf_done(&inlet->written);
    mem_free(inlet);
}

void inlets_free(struct logstore *store)
{
    LIST_FOREACH_SAFE (link, after, &store->inlets) {
        free_inlet(CONTAINER_OF(link, struct inlet, link));
    }
}

/* ---- messages -------------------------------------------------------------------------------- */

void inlets_offer(struct logstore *store, raft_node_id node, struct reader *from)
{
    struct inlet offer = {.store = store, .from = node, .moved_at = store->now};
    offer.stream = read_u64(from);
    offer.outlet = read_u8(from);
    offer.key = logstore_read_key(from);
    offer.offered = logstore_read_copy(from);
    offer.size = read_u64(from);
    if (!reader_ok(from) || !offer.offered.is_there) {
        return;
    }
    size_t count = 0;
    LIST_FOREACH_ENTRY (struct inlet, other, &store->inlets, link) {
        count += other->from == node;
        if (other->from == node && (other->outlet == offer.outlet ||
                                    segment_placement_key_cmp(other->key, offer.key) == 0)) {
            end_inlet(other, VERDICT_OVER);
        }
    }
    if (count >= INLETS_OF_A_PEER) {
        /* Transfers are piling up because the disk hangs. The sender will treat this node as
         * slow. */
        return;
    }
    struct inlet *inlet = mem_alloc(sizeof(*inlet));
    *inlet = offer;
    buf_init(&inlet->come, INLET_BYTES_MAX);
    buf_init(&inlet->written, INLET_BYTES_MAX);
    append_init(&inlet->append, store);
    list_push_back(&store->inlets, &inlet->link);
    struct unit *unit = units_get(store, offer.key);
    unit->offers++;
    unit_set_holder(store, unit, node, offer.offered);
}

void inlets_piece(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    const uint64_t offset = read_u64(from);
    const struct bytes piece = read_raw(from, reader_left(from));
    LIST_FOREACH_ENTRY (struct inlet, inlet, &store->inlets, link) {
        if (inlet->from != node || inlet->stream != stream || inlet->state != INLET_FLOWING) {
            continue;
        }
        const uint64_t end = inlet->offered.is_sealed ? inlet->size : SEGMENT_BYTES_MAX;
        if (offset != inlet->received || offset + piece.len > end ||
            buf_append(&inlet->come, piece) != ERR_OK) {
            end_inlet(inlet, VERDICT_REFUSED);
        }
        inlet->received += piece.len;
        inlet->moved_at = store->now;
    }
}

void inlets_end(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    LIST_FOREACH_ENTRY (struct inlet, inlet, &store->inlets, link) {
        if (inlet->from == node && inlet->stream == stream) {
            end_inlet(inlet, VERDICT_OVER);
            inlet->owes_answer = false;
        }
    }
}

void inlets_lost(struct logstore *store, raft_node_id node)
{
    LIST_FOREACH_ENTRY (struct inlet, inlet, &store->inlets, link) {
        if (inlet->from == node) {
            end_inlet(inlet, VERDICT_OVER);
            inlet->owes_answer = false;
        }
    }
}

static void answer_outlet(struct inlet *inlet, const struct unit *unit)
{
    struct writer to = logstore_begin(inlet->store, LOGSTORE_ANSWER);
    write_u64(&to, inlet->stream);
    write_u8(&to, (uint8_t)inlet->verdict);
    write_u64(&to, inlet->taken);
    logstore_write_copy(&to, unit->is.mine);
    inlet->owes_answer = !logstore_send(inlet->store, inlet->from);
}

/* ---- writing the file ------------------------------------------------------------------------ */

/* Returns whether received data may be written now. Rejects the transfer if writing is not expected
 * to become possible soon. */
static bool inlet_has_room(struct inlet *inlet)
{
    enum err room = units_room(inlet->store);
    if (room != ERR_OK && room != ERR_FULL) {
        end_inlet(inlet, VERDICT_REFUSED);
    }
    return room == ERR_OK;
}

static void open_inlet_file(struct inlet *inlet, struct unit *unit)
{
    struct logstore *store = inlet->store;
    const bool is_part = inlet->offered.is_sealed;
    const bool goes_on = !is_part && unit->is.mine.is_there;
    struct err_note note;
    enum err err = (goes_on ? files_open : files_create)(
        store->disk, inlet->key, is_part ? FILE_OF_DRAFT : FILE_OF_SEGMENT, &unit->file, &note);
    if (err != ERR_OK) {
        logstore_fail(store, err, &note);
        if (goes_on) {
            unit_doubt(store, unit);
        }
        end_inlet(inlet, VERDICT_REFUSED);
        return;
    }
    unit->is_streamed = true;
    unit->has_draft = is_part;
    inlet->unit = unit;
    inlet->received = inlet->taken = goes_on ? unit->is.mine.covers : 0;
    inlet->state = INLET_FLOWING;
    inlet->owes_answer = true;
}

static void judge_offer(struct inlet *inlet, struct unit *unit)
{
    struct logstore *store = inlet->store;
    const struct copy mine = unit->is.mine;
    if (unit_is_busy(unit)) {
        return;
    }
    if (inlet->offered.is_sealed ? !copy_replaces(inlet->offered, mine)
                                 : mine.is_sealed || mine.is_damaged) {
        end_inlet(inlet, VERDICT_OVER);
        return;
    }
    if (inlet->size > store->limit / 2) {
        units_raise_floor(store, inlet->key.number, inlet->size);
    }
    if (!segment_placement_is_wanted(&store->view.self, inlet->key, inlet->offered)) {
        end_inlet(inlet, VERDICT_REFUSED);
    } else if (inlet_has_room(inlet)) {
        store->wants_disk = store->disk == NULL;
        if (store->disk != NULL) {
            open_inlet_file(inlet, unit);
        }
    }
}

/* Adds the complete records received so far to the next write. Returns false if a record is
 * corrupt. */
static bool gather_records(struct inlet *inlet)
{
    struct append *append = &inlet->append;
    while (append->bytes < LOGSTORE_WRITE_BYTES) {
        struct segment_record record;
        enum err err =
            segment_record_read(bytes_from(buf_bytes(&inlet->come), append->bytes), &record);
        if (err != ERR_OK) {
            return err == ERR_INCOMPLETE;
        }
        append_add(append, record.size, record.oldest, record.newest);
    }
    return true;
}

static void write_what_has_come(struct inlet *inlet)
{
    struct append *append = &inlet->append;
    if (inlet->offered.is_sealed) {
        append->bytes = inlet->come.len;
    } else if (!gather_records(inlet)) {
        end_inlet(inlet, VERDICT_SPOILED);
        return;
    }
    /* After a small amount of data the sender still has most of its flow-control window, so the
     * acknowledgement can wait until the write completes. */
    inlet->owes_answer = inlet->owes_answer ||
                         (append->bytes == 0 && inlet->taken != inlet->received) ||
                         append->bytes >= inlet->store->cfg.piece_bytes;
    inlet->taken = inlet->received;
    if (append->bytes == 0) {
        return;
    }
    const struct buf full = inlet->come;
    inlet->come = inlet->written;
    inlet->written = full;
    buf_clear(&inlet->come);
    CHECK_OK(buf_append(&inlet->come, bytes_from(buf_bytes(&full), append->bytes)));
    inlet->iov = (struct iovec){full.data, append->bytes};
    append_start(append, inlet->unit, &inlet->iov, 1);
}

static void let_inlet_flow(struct inlet *inlet)
{
    struct logstore *store = inlet->store;
    if (inlet->append.is_under_way) {
        return;
    }
    if (inlet->come.len > 0) {
        if (inlet_has_room(inlet)) {
            write_what_has_come(inlet);
        }
    } else if (inlet->offered.is_sealed && inlet->received == inlet->size) {
        inlet->state = INLET_INSTALLING;
        chores_add(store, inlet->unit, CHORE_INSTALL);
    } else if (store->now >= inlet->moved_at + LOGSTORE_ROUND) {
        buf_done(&inlet->come);
        buf_done(&inlet->written);
    }
}

/* ---- advancing the transfers ----------------------------------------------------------------- */

static bool inlet_is_forsaken(const struct inlet *inlet, const struct unit *unit)
{
    const struct logstore *store = inlet->store;
    if (inlet->state == INLET_FLOWING && !inlet->offered.is_sealed) {
        return !segment_placement_at(&unit->is, inlet->from).is_open || unit->is.mine.is_damaged;
    }
    return store->now >= inlet->moved_at + 2 * LOGSTORE_TIMEOUT;
}

static void move_inlet(struct inlet *inlet, struct unit *unit)
{
    if (inlet->append.has_ended) {
        inlet->owes_answer = inlet->owes_answer || inlet->state == INLET_FLOWING;
        if (append_finish(&inlet->append, unit) != ERR_OK) {
            end_inlet(inlet, VERDICT_REFUSED);
        }
    }
    if (inlet->state == INLET_OFFERED) {
        judge_offer(inlet, unit);
    }
    if (inlet->state == INLET_FLOWING) {
        let_inlet_flow(inlet);
    }
    if (inlet->state == INLET_INSTALLING && unit->chore == CHORE_NONE) {
        end_inlet(inlet, unit->installed == ERR_OK        ? VERDICT_OVER
                         : unit->installed == ERR_CORRUPT ? VERDICT_SPOILED
                                                          : VERDICT_REFUSED);
    }
}

void inlets_turn(struct logstore *store)
{
    LIST_FOREACH_ENTRY_SAFE (struct inlet, inlet, &store->inlets, link) {
        struct unit *unit = units_find(store, inlet->key);
        const struct logstore_peer *peer = logstore_peer(store, inlet->from);
        const bool is_gone = store->is_stopping || peer == NULL || !peer->is_heard;
        if (is_gone || inlet_is_forsaken(inlet, unit)) {
            end_inlet(inlet, store->is_stopping ? VERDICT_REFUSED : VERDICT_OVER);
        }
        move_inlet(inlet, unit);
        if (inlet->owes_answer) {
            answer_outlet(inlet, unit);
        }
        if (inlet->state == INLET_ENDING && !inlet->append.is_under_way &&
            (is_gone || !inlet->owes_answer)) {
            unit->offers--;
            (inlet->unit != NULL ? unit_release : unit_look)(store, unit);
            free_inlet(inlet);
            logstore_wake(store);
        }
    }
}
