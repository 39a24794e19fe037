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
    TRANSFERS_PER_PEER = 2 * LOGSTORE_SEND_SLOTS,
    INCOMING_BYTES_MAX = SEGMENT_RECORD_MAX + 2 * LOGSTORE_WINDOW_PIECES * LOGSTORE_PIECE_BYTES
};

enum incoming_transfer_state {
    INCOMING_OFFERED,
    INCOMING_RECEIVING,
    INCOMING_INSTALLING,
    INCOMING_ENDING
};

struct incoming_transfer {
    struct list link;
    struct logstore *store;
    raft_node_id from;
    uint64_t stream;
    uint8_t sender_slot;
    struct log_file_id key;
    struct log_file_replica offered;
    uint64_t size; /* total size in bytes, if the offered file is a part */
    enum incoming_transfer_state state;
    struct stored_log_file *unit; /* NULL until the transfer has opened the unit's file */
    enum transfer_status status;
    bool owes_ack;
    clk_ns progress_at;
    uint64_t received;
    /* value of `received` when data was last passed on for writing; acknowledged to the sender */
    uint64_t acked;
    struct buf pending;
    struct buf written;
    struct iovec iov;
    struct log_file_append append;
};

static void end_transfer(struct incoming_transfer *transfer, enum transfer_status status)
{
    if (transfer->state != INCOMING_ENDING) {
        transfer->state = INCOMING_ENDING;
        transfer->status = status;
        transfer->owes_ack = true;
    }
}

static void free_transfer(struct incoming_transfer *transfer)
{
    list_remove(&transfer->link);
    buf_done(&transfer->pending);
    buf_done(&transfer->written);
    mem_free(transfer);
}

void incoming_transfers_free(struct logstore *store)
{
    LIST_FOREACH_SAFE (link, after, &store->incoming) {
        free_transfer(CONTAINER_OF(link, struct incoming_transfer, link));
    }
}

/* ---- messages -------------------------------------------------------------------------------- */

void incoming_transfers_on_offer(struct logstore *store, raft_node_id node, struct reader *from)
{
    struct incoming_transfer offer = {.store = store, .from = node, .progress_at = store->now};
    offer.stream = read_u64(from);
    offer.sender_slot = read_u8(from);
    offer.key = logstore_decode_file_id(from);
    offer.offered = logstore_decode_replica_state(from);
    offer.size = read_u64(from);
    if (!reader_ok(from) || !offer.offered.is_present) {
        return;
    }
    size_t count = 0;
    LIST_FOREACH_ENTRY (struct incoming_transfer, other, &store->incoming, link) {
        count += other->from == node;
        if (other->from == node && (other->sender_slot == offer.sender_slot ||
                                    segment_placement_key_cmp(other->key, offer.key) == 0)) {
            end_transfer(other, TRANSFER_DONE);
        }
    }
    if (count >= TRANSFERS_PER_PEER) {
        /* Transfers are piling up because the disk hangs. The sender will treat this node as
         * slow. */
        return;
    }
    struct incoming_transfer *transfer = mem_alloc(sizeof(*transfer));
    *transfer = offer;
    buf_init(&transfer->pending, INCOMING_BYTES_MAX);
    buf_init(&transfer->written, INCOMING_BYTES_MAX);
    append_init(&transfer->append, store);
    list_push_back(&store->incoming, &transfer->link);
    struct stored_log_file *unit = log_files_get_or_create(store, offer.key);
    unit->offers++;
    log_file_set_remote_replica(store, unit, node, offer.offered);
}

void incoming_transfers_on_piece(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    const uint64_t offset = read_u64(from);
    const struct bytes piece = read_raw(from, reader_left(from));
    LIST_FOREACH_ENTRY (struct incoming_transfer, transfer, &store->incoming, link) {
        if (transfer->from != node || transfer->stream != stream ||
            transfer->state != INCOMING_RECEIVING) {
            continue;
        }
        const uint64_t end = transfer->offered.is_sealed ? transfer->size : SEGMENT_BYTES_MAX;
        if (offset != transfer->received || offset + piece.len > end ||
            buf_append(&transfer->pending, piece) != ERR_OK) {
            end_transfer(transfer, TRANSFER_REJECTED);
        }
        transfer->received += piece.len;
        transfer->progress_at = store->now;
    }
}

void incoming_transfers_on_end(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t stream = read_u64(from);
    LIST_FOREACH_ENTRY (struct incoming_transfer, transfer, &store->incoming, link) {
        if (transfer->from == node && transfer->stream == stream) {
            end_transfer(transfer, TRANSFER_DONE);
            transfer->owes_ack = false;
        }
    }
}

void incoming_transfers_drop_peer(struct logstore *store, raft_node_id node)
{
    LIST_FOREACH_ENTRY (struct incoming_transfer, transfer, &store->incoming, link) {
        if (transfer->from == node) {
            end_transfer(transfer, TRANSFER_DONE);
            transfer->owes_ack = false;
        }
    }
}

bool incoming_transfers_reject_segments(struct logstore *store)
{
    bool has_any = false;
    LIST_FOREACH_ENTRY (struct incoming_transfer, transfer, &store->incoming, link) {
        if (transfer->unit != NULL && !transfer->offered.is_sealed) {
            end_transfer(transfer, TRANSFER_REJECTED);
            has_any = true;
        }
    }
    return has_any;
}

static void send_transfer_ack(struct incoming_transfer *transfer,
                              const struct stored_log_file *unit)
{
    struct writer to = logstore_begin_message(transfer->store, LOGSTORE_ACK);
    write_u64(&to, transfer->stream);
    write_u8(&to, (uint8_t)transfer->status);
    write_u64(&to, transfer->acked);
    logstore_encode_replica_state(&to, unit->placement.local);
    transfer->owes_ack = !logstore_send_message(transfer->store, transfer->from);
}

/* ---- writing the file ------------------------------------------------------------------------ */

/* Returns whether received data may be written now. Rejects the transfer if writing is not expected
 * to become possible soon. */
static bool transfer_may_write(struct incoming_transfer *transfer)
{
    enum err writable = logstore_check_writable(transfer->store);
    if (writable != ERR_OK && writable != ERR_FULL) {
        end_transfer(transfer, TRANSFER_REJECTED);
    }
    return writable == ERR_OK;
}

static void open_transfer_file(struct incoming_transfer *transfer, struct stored_log_file *unit)
{
    struct logstore *store = transfer->store;
    const bool is_part = transfer->offered.is_sealed;
    const bool resumes = !is_part && unit->placement.local.is_present;
    struct err_note note;
    enum err err = (resumes ? files_open : files_create)(
        store->disk, transfer->key, is_part ? FILE_OF_DRAFT : FILE_OF_SEGMENT, &unit->file, &note);
    if (err != ERR_OK) {
        logstore_suspend_writes(store, err, &note);
        if (resumes) {
            log_file_suspect_corruption(store, unit);
        }
        end_transfer(transfer, TRANSFER_REJECTED);
        return;
    }
    unit->is_streamed = true;
    unit->has_draft = is_part;
    transfer->unit = unit;
    transfer->received = transfer->acked = resumes ? unit->placement.local.covers : 0;
    transfer->state = INCOMING_RECEIVING;
    transfer->owes_ack = true;
}

static void accept_or_reject_offer(struct incoming_transfer *transfer, struct stored_log_file *unit)
{
    struct logstore *store = transfer->store;
    const struct log_file_replica local_copy = unit->placement.local;
    if (log_file_is_busy(unit)) {
        return;
    }
    if (transfer->offered.is_sealed ? !replica_supersedes_old_replica(transfer->offered, local_copy)
                                    : local_copy.is_sealed || local_copy.is_damaged) {
        end_transfer(transfer, TRANSFER_DONE);
        return;
    }
    if (transfer->size > store->limit / 2) {
        log_files_raise_eviction_floor(store, transfer->key.number, transfer->size);
    }
    if (!segment_placement_node_would_keep(&store->view.self, transfer->key, transfer->offered)) {
        end_transfer(transfer, TRANSFER_REJECTED);
    } else if (transfer_may_write(transfer)) {
        store->wants_disk = store->disk == NULL;
        if (store->disk != NULL) {
            open_transfer_file(transfer, unit);
        }
    }
}

/* Adds the complete records received so far to the next write. Returns false if a record is
 * corrupt. */
static bool collect_complete_records(struct incoming_transfer *transfer)
{
    struct log_file_append *append = &transfer->append;
    while (append->bytes < LOGSTORE_WRITE_BYTES) {
        struct segment_record record;
        enum err err =
            segment_record_read(bytes_from(buf_bytes(&transfer->pending), append->bytes), &record);
        if (err != ERR_OK) {
            return err == ERR_INCOMPLETE;
        }
        append_add_record(append, &record);
    }
    return true;
}

static void write_received_data(struct incoming_transfer *transfer)
{
    struct log_file_append *append = &transfer->append;
    if (transfer->offered.is_sealed) {
        append->bytes = transfer->pending.len;
    } else if (!collect_complete_records(transfer)) {
        end_transfer(transfer, TRANSFER_CORRUPT);
        return;
    }
    /* After a small amount of data the sender still has most of its flow-control window, so the
     * acknowledgement can wait until the write completes. */
    transfer->owes_ack = transfer->owes_ack ||
                         (append->bytes == 0 && transfer->acked != transfer->received) ||
                         append->bytes >= transfer->store->cfg.piece_bytes;
    transfer->acked = transfer->received;
    if (append->bytes == 0) {
        return;
    }
    const struct buf full = transfer->pending;
    transfer->pending = transfer->written;
    transfer->written = full;
    buf_clear(&transfer->pending);
    CHECK_OK(buf_append(&transfer->pending, bytes_from(buf_bytes(&full), append->bytes)));
    transfer->iov = (struct iovec){full.data, append->bytes};
    append_start(append, transfer->unit, &transfer->iov, 1);
}

static void continue_receiving(struct incoming_transfer *transfer)
{
    struct logstore *store = transfer->store;
    if (transfer->append.is_in_flight) {
        return;
    }
    if (transfer->pending.len > 0) {
        if (transfer_may_write(transfer)) {
            write_received_data(transfer);
        }
    } else if (transfer->offered.is_sealed && transfer->received == transfer->size) {
        transfer->state = INCOMING_INSTALLING;
        log_file_queue_task(store, transfer->unit, UNIT_TASK_INSTALL);
    } else if (store->now >= transfer->progress_at + LOGSTORE_ROUND) {
        buf_done(&transfer->pending);
        buf_done(&transfer->written);
    }
}

/* ---- advancing the transfers ----------------------------------------------------------------- */

static bool transfer_is_abandoned(const struct incoming_transfer *transfer,
                                  const struct stored_log_file *unit)
{
    const struct logstore *store = transfer->store;
    if (transfer->state == INCOMING_RECEIVING && !transfer->offered.is_sealed) {
        return !segment_placement_replica_on_node(&unit->placement, transfer->from).is_open ||
               unit->placement.local.is_damaged;
    }
    return store->now >= transfer->progress_at + 2 * LOGSTORE_TIMEOUT;
}

static void advance_incoming_transfer(struct incoming_transfer *transfer,
                                      struct stored_log_file *unit)
{
    if (transfer->append.has_ended) {
        transfer->owes_ack = transfer->owes_ack || transfer->state == INCOMING_RECEIVING;
        if (append_finish(&transfer->append, unit) != ERR_OK) {
            end_transfer(transfer, TRANSFER_REJECTED);
        }
    }
    if (transfer->state == INCOMING_OFFERED) {
        accept_or_reject_offer(transfer, unit);
    }
    if (transfer->state == INCOMING_RECEIVING) {
        continue_receiving(transfer);
    }
    if (transfer->state == INCOMING_INSTALLING && unit->task == UNIT_TASK_NONE) {
        end_transfer(transfer, unit->installed == ERR_OK        ? TRANSFER_DONE
                               : unit->installed == ERR_CORRUPT ? TRANSFER_CORRUPT
                                                                : TRANSFER_REJECTED);
    }
}

void incoming_transfers_process(struct logstore *store)
{
    LIST_FOREACH_ENTRY_SAFE (struct incoming_transfer, transfer, &store->incoming, link) {
        struct stored_log_file *unit = log_files_find(store, transfer->key);
        const struct logstore_peer *peer = logstore_find_peer(store, transfer->from);
        const bool is_gone = store->is_stopping || peer == NULL || !peer->is_reachable;
        if (is_gone || transfer_is_abandoned(transfer, unit)) {
            end_transfer(transfer, store->is_stopping ? TRANSFER_REJECTED : TRANSFER_DONE);
        }
        advance_incoming_transfer(transfer, unit);
        if (transfer->owes_ack) {
            send_transfer_ack(transfer, unit);
        }
        if (transfer->state == INCOMING_ENDING && !transfer->append.is_in_flight &&
            (is_gone || !transfer->owes_ack)) {
            unit->offers--;
            (transfer->unit != NULL ? log_file_end_writing : log_file_queue_placement_check)(store,
                                                                                             unit);
            free_transfer(transfer);
            logstore_wake(store);
        }
    }
}
