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

void outgoing_transfers_init(struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        store->outgoing[i].store = store;
        buf_init(&store->outgoing[i].message, PIECE_HEAD_BYTES + LOGSTORE_PIECE_BYTES);
    }
}

bool outgoing_transfer_slot_is_free(const struct outgoing_transfer *transfer)
{
    return transfer->to == 0 && !transfer->is_reading;
}

void outgoing_transfer_end(struct outgoing_transfer *transfer)
{
    struct stored_log_file *unit =
        transfer->to != 0 ? log_files_find(transfer->store, transfer->key) : NULL;
    if (unit != NULL) {
        log_file_queue_placement_check(transfer->store, unit);
    }
    if (transfer->to != 0 && transfer->is_offered) {
        struct writer to = logstore_begin_message(transfer->store, LOGSTORE_END);
        write_u64(&to, transfer->stream);
        /* If this message is not sent, the receiver abandons the transfer later. */
        (void)logstore_send_message(transfer->store, transfer->to);
    }
    transfer->to = 0;
    if (!transfer->is_reading) {
        disk_close(transfer->file);
        transfer->file = NULL;
        buf_done(&transfer->message);
    }
}

/* Ends a failed transfer; `suspects_file` means that the local file may be corrupt. For a part, the
 * peer is avoided for a while even in that case: a part that proves intact would otherwise be
 * resent immediately, in an endless loop. */
static void fail_transfer(struct outgoing_transfer *transfer, bool suspects_file)
{
    struct stored_log_file *unit = log_files_find(transfer->store, transfer->key);
    if (unit != NULL && suspects_file &&
        unit->placement.local.is_sealed == transfer->copy.is_sealed) {
        log_file_suspect_corruption(transfer->store, unit);
    }
    if (transfer->copy.is_sealed || !suspects_file) {
        logstore_avoid_peer(transfer->store, transfer->to);
    }
    outgoing_transfer_end(transfer);
    logstore_wake(transfer->store);
}

void outgoing_transfer_begin(struct outgoing_transfer *transfer, struct stored_log_file *unit,
                             raft_node_id to)
{
    struct logstore *store = transfer->store;
    struct err_note note;
    CHECK(outgoing_transfer_slot_is_free(transfer));
    transfer->to = to;
    transfer->stream = rnd_u64(&store->rnd);
    transfer->key = unit->placement.key;
    transfer->copy = unit->placement.local;
    transfer->size = unit->bytes;
    transfer->sent = transfer->acked = transfer->synced = 0;
    transfer->is_offered = transfer->is_accepted = false;
    transfer->progress_at = store->now;
    enum err err = files_open(store->disk, transfer->key,
                              transfer->copy.is_sealed ? FILE_OF_PART : FILE_OF_SEGMENT,
                              &transfer->file, &note);
    if (err != ERR_OK) {
        logstore_report_disk_error(store, &note);
        fail_transfer(transfer, err != ERR_FULL);
    }
}

static void on_piece_read(struct disk_op *op, enum err err, size_t bytes)
{
    struct outgoing_transfer *transfer = CONTAINER_OF(op, struct outgoing_transfer, op);
    transfer->is_reading = false;
    if (transfer->to == 0) {
        outgoing_transfer_end(transfer);
    } else if (err != ERR_OK || PIECE_HEAD_BYTES + bytes != transfer->message.len) {
        fail_transfer(transfer, true);
    }
    logstore_wake(transfer->store);
}

static void read_next_piece(struct outgoing_transfer *transfer)
{
    const struct logstore *store = transfer->store;
    uint64_t size = transfer->size - transfer->sent;
    size = size < store->cfg.piece_bytes ? size : store->cfg.piece_bytes;
    if (transfer->sent + size >
        transfer->acked + (uint64_t)LOGSTORE_WINDOW_PIECES * store->cfg.piece_bytes) {
        return;
    }
    struct writer to = writer_of(&transfer->message);
    write_u8(&to, LOGSTORE_PIECE);
    write_u64(&to, transfer->stream);
    write_u64(&to, transfer->sent);
    transfer->iov = (struct iovec){writer_take(&to, size), size};
    CHECK(to.err == ERR_OK);
    transfer->op = (struct disk_op){.kind = DISK_READ,
                                    .file = transfer->file,
                                    .offset = transfer->sent,
                                    .iov = &transfer->iov,
                                    .iov_count = 1,
                                    .on_done = on_piece_read};
    transfer->is_reading = true;
    disk_start(store->disk, &transfer->op);
}

static void offer_file(struct outgoing_transfer *transfer, const struct stored_log_file *unit)
{
    struct writer to = logstore_begin_message(transfer->store, LOGSTORE_OFFER);
    write_u64(&to, transfer->stream);
    write_u8(&to, (uint8_t)(transfer - transfer->store->outgoing));
    logstore_encode_file_id(&to, transfer->key);
    logstore_encode_replica_state(&to, unit->placement.local);
    write_u64(&to, transfer->copy.is_sealed ? transfer->size : 0);
    transfer->is_offered = logstore_send_message(transfer->store, transfer->to);
}

static void advance_outgoing_transfer(struct outgoing_transfer *transfer)
{
    struct logstore *store = transfer->store;
    const struct stored_log_file *unit = log_files_find(store, transfer->key);
    const struct logstore_peer *peer = logstore_find_peer(store, transfer->to);
    if (store->is_stopping || !peer->is_reachable || unit == NULL ||
        !replica_covers_other_replica(unit->placement.local, transfer->copy) ||
        (transfer->copy.is_sealed && unit->placement.local.covers != transfer->copy.covers)) {
        outgoing_transfer_end(transfer);
        return;
    }
    transfer->size = transfer->copy.is_sealed ? transfer->size : unit->placement.local.covers;
    if (transfer->synced == transfer->size) {
        transfer->progress_at = store->now;
    } else if (store->now >= transfer->progress_at + LOGSTORE_TIMEOUT) {
        fail_transfer(transfer, false);
        return;
    }
    if (!transfer->is_offered) {
        offer_file(transfer, unit);
    }
    if (transfer->message.len > 0 && !transfer->is_reading &&
        store->env.send(store->env.self, transfer->to, buf_bytes(&transfer->message))) {
        transfer->sent += transfer->message.len - PIECE_HEAD_BYTES;
        store->counts.sent_bytes += transfer->message.len - PIECE_HEAD_BYTES;
        buf_clear(&transfer->message);
    }
    if (transfer->is_accepted && transfer->message.len == 0 && transfer->sent < transfer->size) {
        read_next_piece(transfer);
    }
}

static bool is_being_sent(const struct logstore *store, const struct stored_log_file *unit)
{
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        const struct outgoing_transfer *transfer = &store->outgoing[i];
        if (transfer->to != 0 &&
            segment_placement_key_cmp(transfer->key, unit->placement.key) == 0) {
            return true;
        }
    }
    return false;
}

static void send_next_part(struct logstore *store, struct outgoing_transfer *transfer)
{
    while (outgoing_transfer_slot_is_free(transfer) && !list_empty(&store->to_send) &&
           !store->is_stopping) {
        struct stored_log_file *unit =
            CONTAINER_OF(list_pop_front(&store->to_send), struct stored_log_file, link);
        struct segment_placement_decision step =
            segment_placement_plan(&store->view, &unit->placement);
        if (step.action == SEGMENT_PLACEMENT_SEND && !log_file_is_busy(unit) &&
            !is_being_sent(store, unit)) {
            outgoing_transfer_begin(transfer, unit, step.to);
        }
    }
}

void outgoing_transfers_process(struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        if (i > 0) {
            send_next_part(store, &store->outgoing[i]);
        }
        if (store->outgoing[i].to != 0) {
            advance_outgoing_transfer(&store->outgoing[i]);
        }
    }
}

static void apply_transfer_ack(struct outgoing_transfer *transfer, uint8_t status, uint64_t taken,
                               struct log_file_replica peer_copy)
{
    struct logstore *store = transfer->store;
    struct stored_log_file *unit = log_files_find(store, transfer->key);
    if (unit != NULL) {
        log_file_set_remote_replica(store, unit, transfer->to, peer_copy);
        unit->placement.is_fresh = unit->placement.is_fresh && !peer_copy.is_sealed;
    }
    if (status == TRANSFER_DONE) {
        if (peer_copy.is_sealed && replica_covers_other_replica(peer_copy, transfer->copy) &&
            transfer->key.number >> LOGSTORE_TIME_SHIFT <= store->leaves_since_ms) {
            store->handed_at = store->now;
        }
        outgoing_transfer_end(transfer);
    } else if (status != TRANSFER_CONTINUE || taken > transfer->size) {
        fail_transfer(transfer, status == TRANSFER_CORRUPT);
    } else {
        transfer->sent = transfer->is_accepted ? transfer->sent : taken;
        transfer->acked = taken;
        transfer->synced = transfer->copy.is_sealed ? 0 : peer_copy.covers;
        transfer->is_accepted = true;
        transfer->progress_at = store->now;
    }
}

void outgoing_transfers_on_ack(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    const uint8_t status = read_u8(from);
    const uint64_t taken = read_u64(from);
    const struct log_file_replica peer_copy = logstore_decode_replica_state(from);
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS && reader_ok(from); i++) {
        if (store->outgoing[i].to == node && store->outgoing[i].stream == stream) {
            apply_transfer_ack(&store->outgoing[i], status, taken, peer_copy);
        }
    }
}
