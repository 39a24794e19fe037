/* Implements the log store's lifecycle, its processing step (logstore_run_pending_work), and the
 * functions that readers call. See logstore.h. */
#include "logstore/logstore.h"

#include "disk_budget/inode_budget.h"
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "segment/segment.h"

#define SWEEP_EVERY        CLK_S(60)
#define ERROR_LOG_INTERVAL CLK_S(60)
#define WAITING_TURN       CLK_MS(100)

enum {
    MESSAGE_BYTES_MAX = 1024 * 1024,
    MESSAGE_BYTES_KEPT = 4096
};

/* ---- helpers shared by the log store's files ------------------------------------------------- */

void logstore_wake(struct logstore *store)
{
    store->env.wake(store->env.self);
}

void logstore_report_disk_error(struct logstore *store, const struct err_note *note)
{
    store->counts.failures++;
    if (store->now >= store->next_error_log_at) {
        store->next_error_log_at = store->now + ERROR_LOG_INTERVAL;
        log_event(LOG_LOGS_DISK_FAILED, "detail=%s", note->text);
    }
}

void logstore_suspend_writes(struct logstore *store, enum err err, const struct err_note *note)
{
    logstore_report_disk_error(store, note);
    store->refuses = err == ERR_NO_SPACE ? ERR_NO_SPACE : ERR_IO;
    store->refuses_until = store->now + LOGSTORE_PAUSE;
}

struct writer logstore_begin_message(struct logstore *store, enum logstore_message_kind kind)
{
    struct writer to = writer_of(&store->message);
    buf_clear(&store->message);
    write_u8(&to, (uint8_t)kind);
    return to;
}

bool logstore_send_message(struct logstore *store, raft_node_id to)
{
    return store->env.send(store->env.self, to, buf_bytes(&store->message));
}

void logstore_encode_file_id(struct writer *to, struct log_file_id key)
{
    write_u64(to, key.number);
    write_u64(to, key.origin);
}

struct log_file_id logstore_decode_file_id(struct reader *from)
{
    uint64_t number = read_u64(from);
    return (struct log_file_id){number, read_u64(from)};
}

void logstore_encode_replica_state(struct writer *to, struct log_file_replica copy)
{
    write_u8(to, (uint8_t)(copy.is_present | copy.is_sealed << 1 | copy.is_open << 2 |
                           copy.is_damaged << 3 | copy.is_retired << 4));
    write_u32(to, copy.covers);
    write_u64(to, (uint64_t)copy.newest);
}

struct log_file_replica logstore_decode_replica_state(struct reader *from)
{
    uint8_t flags = read_u8(from);
    struct log_file_replica copy = {.is_present = (flags & 1) != 0,
                                    .is_sealed = (flags & 2) != 0,
                                    .is_open = (flags & 4) != 0,
                                    .is_damaged = (flags & 8) != 0,
                                    .is_retired = (flags & 16) != 0};
    copy.covers = read_u32(from);
    copy.newest = (int64_t)read_u64(from);
    return copy;
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void update_store_clock(struct logstore *store)
{
    clk_ns now = store->env.now(store->env.self) - store->paused;
    if (now > store->round_at + LOGSTORE_ROUND) {
        store->paused += now - store->now;
    } else if (now > store->now) {
        store->now = now;
    }
}

static void update_retention_horizon(struct logstore *store)
{
    const enum logstore_age_basis aging = store->env.aging(store->env.self);
    const clk_ms now_ms = store->env.cluster_ms(store->env.self);
    const clk_ms from_ms = now_ms > store->cfg.retention_ms ? now_ms - store->cfg.retention_ms : 0;
    /* the longest time for which a segment accepts log lines */
    const clk_ms open_ms = store->cfg.segment_age / CLK_MS(1);
    struct segment_placement_node *self = &store->view.self;
    self->horizon = aging == LOGSTORE_BY_LINES ? (int64_t)CLK_MS(from_ms) : 0;
    self->first_kept = aging == LOGSTORE_BY_ARRIVAL && from_ms > open_ms
                           ? (from_ms - open_ms) << LOGSTORE_TIME_SHIFT
                           : 0;
}

enum err logstore_new(const struct logstore_cfg *cfg, const struct logstore_env *env,
                      struct disk *disk, struct logstore **ret_store, struct err_note *note)
{
    CHECK(cfg->segment_bytes <= SEGMENT_FULL_BYTES);
    CHECK(cfg->piece_bytes > 0 && cfg->piece_bytes <= LOGSTORE_PIECE_BYTES);
    struct logstore *store = mem_alloc(sizeof(*store));
    store->cfg = *cfg;
    store->env = *env;
    store->disk = disk;
    store->limit = store->compaction.free_bytes = UINT64_MAX;
    store->files_max = LOGSTORE_UNITS_MAX;
    store->view.self = (struct segment_placement_node){.id = cfg->node, .storage = cfg->storage_id};
    rnd_init(&store->rnd, cfg->seed);
    list_init(&store->to_evaluate);
    list_init(&store->to_send);
    list_init(&store->tasks);
    list_init(&store->incoming);
    list_init(&store->forwarding.puts);
    list_init(&store->forwarding.received);
    buf_init(&store->seal_memory, SEGMENT_BYTES_MAX);
    buf_init(&store->message, MESSAGE_BYTES_MAX);
    buf_init(&store->purging.list, DELETION_LIST_BYTES_MAX);
    copy_report_init(&store->copies.closed);
    put_queue_init(store);
    outgoing_transfers_init(store);
    enum err err = disk != NULL ? files_load_directory(store, note) : ERR_OK;
    if (err != ERR_OK) {
        logstore_free(store);
        return err;
    }
    if (store->unit_count > 0) {
        /* Scrubbing starts at a random unit, so that all parts get checked even if the node never
         * runs long enough for a full pass. */
        store->scrubbed = store->units[rnd_below(&store->rnd, store->unit_count)]->placement.key;
    }
    store->now = store->started_at = store->round_at = env->now(env->self);
    store->scrub_at = store->now + cfg->scrub_every;
    update_retention_horizon(store);
    *ret_store = store;
    return ERR_OK;
}

void logstore_stop(struct logstore *store)
{
    store->is_stopping = true;
    progress_cancel(&store->task.job.progress);
    progress_cancel(&store->compaction.task.job.progress);
    logstore_wake(store);
}

bool logstore_has_stopped(const struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        if (!outgoing_transfer_slot_is_free(&store->outgoing[i])) {
            return false;
        }
    }
    return store->is_stopping && store->task.kind == UNIT_TASK_NONE &&
           store->compaction.task.kind == UNIT_TASK_NONE && store->open.unit == NULL &&
           list_empty(&store->open.queued) && list_empty(&store->forwarding.puts) &&
           list_empty(&store->incoming);
}

void logstore_free(struct logstore *store)
{
    for (size_t i = 0; i < LOGSTORE_SEND_SLOTS; i++) {
        disk_close(store->outgoing[i].file);
        buf_done(&store->outgoing[i].message);
    }
    disk_close(store->task.file);
    buf_done(&store->task.deletions);
    buf_done(&store->task.losses);
    buf_done(&store->task.file_list);
    mem_free(store->losses.files);
    buf_done(&store->seal_memory);
    buf_done(&store->purging.list);
    buf_done(&store->copies.closed);
    eviction_free(store);
    forwarding_free(store);
    incoming_transfers_free(store);
    log_files_free(store);
    logstore_peers_free(store);
    buf_done(&store->message);
    mem_free(store);
}

clk_ns logstore_run_pending_work(struct logstore *store)
{
    update_store_clock(store);
    const bool is_round = store->now >= store->round_at;
    if (is_round) {
        store->round_at = store->now + clk_until_next_period(store->env.cluster_ms(store->env.self),
                                                             LOGSTORE_ROUND);
        update_retention_horizon(store);
        buf_recycle(&store->message, MESSAGE_BYTES_KEPT);
    } else if (store->view.self.horizon != 0 &&
               store->env.aging(store->env.self) != LOGSTORE_BY_LINES) {
        /* The wall clock has stepped. Until the next round, new lines would look expired. */
        update_retention_horizon(store);
    }
    if (store->now >= store->sweep_at) {
        store->sweep_at = store->now + SWEEP_EVERY;
        log_files_recheck_all_placements(store);
        losses_expire(store);
    }
    if (store->now >= store->refuses_until) {
        store->refuses = ERR_OK;
    }
    logstore_update_peer_status(store, is_round);
    if (store->cfg.holds_metrics) {
        compaction_advance(store, is_round);
    }
    log_files_run_eviction_and_placement(store);
    incoming_transfers_process(store);
    forwarding_send_puts_and_acks(store);
    advance_puts_and_open_segment(store);
    outgoing_transfers_process(store);
    log_file_tasks_start_next(store);
    copy_report_update(store, is_round);
    inventory_send_pending(store);
    if (!list_empty(&store->to_evaluate)) {
        logstore_wake(store);
    }
    bool is_soon = !list_empty(&store->open.synced) && store->now + WAITING_TURN < store->round_at;
    return (is_soon ? store->now + WAITING_TURN : store->round_at) + store->paused;
}

void logstore_set_disk_limit(struct logstore *store, uint64_t bytes)
{
    store->limit = bytes;
    logstore_wake(store);
}

void logstore_set_disk_full(struct logstore *store, bool is_full)
{
    store->is_disk_full = is_full;
    logstore_wake(store);
}

void logstore_set_free_inodes(struct logstore *store, uint64_t free_inodes, uint64_t reserve)
{
    const uint64_t least = budget_min_free_inodes(BUDGET_LOGS, reserve);
    store->lacks_inodes = free_inodes < least;
    /* The inodes of the files that are being deleted are not free yet. */
    if (store->leaving == 0) {
        /* Eviction begins earlier than the rejection of writes. A store with few files is not the
         * cause of a shortage, and keeps them. */
        const uint64_t stays = least + (reserve / 4);
        const uint64_t all = store->held + min_u64(free_inodes, stays + LOGSTORE_UNITS_MAX);
        const uint64_t allowed = max_u64(all - min_u64(all, stays), reserve);
        store->files_max = reserve > 0 ? min_u64(allowed, LOGSTORE_UNITS_MAX) : LOGSTORE_UNITS_MAX;
    }
    logstore_wake(store);
}

uint64_t logstore_used_bytes(const struct logstore *store)
{
    return store->used;
}

void logstore_on_peer_message(struct logstore *store, raft_node_id from, struct bytes message)
{
    struct logstore_peer *peer = logstore_find_peer(store, from);
    struct reader reader = reader_of(message);
    if (peer == NULL || store->is_stopping) {
        return;
    }
    update_store_clock(store);
    peer->last_contact_at = store->now;
    peer->is_reachable = true;
    switch (read_u8(&reader)) {
    case LOGSTORE_INVENTORY:
        inventory_receive(store, peer, &reader);
        break;
    case LOGSTORE_OFFER:
        incoming_transfers_on_offer(store, from, &reader);
        break;
    case LOGSTORE_PIECE:
        incoming_transfers_on_piece(store, from, &reader);
        break;
    case LOGSTORE_ACK:
        outgoing_transfers_on_ack(store, from, &reader);
        break;
    case LOGSTORE_END:
        incoming_transfers_on_end(store, from, &reader);
        break;
    case LOGSTORE_FORWARD:
        forwarding_on_piece(store, from, &reader);
        break;
    case LOGSTORE_FORWARDED:
        forwarding_on_result(store, from, &reader);
        break;
    case LOGSTORE_COPIES:
        copy_report_receive(store, peer, &reader);
        break;
    default:
        break;
    }
    logstore_wake(store);
}

/* ---- functions for readers ------------------------------------------------------------------- */

/* Returns the description of a unit for readers. The time range of a corrupt unit is widened: the
 * lost lines may have other timestamps than the remaining lines, and a search for those times must
 * also notice the corruption. A block whose header was read while it was intact keeps its range. */
struct logstore_file_info log_file_info_for_readers(const struct logstore *store,
                                                    const struct stored_log_file *unit)
{
    const struct log_file_replica local_copy = unit->placement.local;
    const int64_t ended = (int64_t)(CLK_MS(unit->placement.key.number >> LOGSTORE_TIME_SHIFT) +
                                    store->cfg.segment_age);
    const bool is_known = store->cfg.holds_metrics && local_copy.is_sealed && unit->oldest > 0;
    const bool is_widened = local_copy.is_damaged && !is_known;
    return (struct logstore_file_info){
        .origin = unit->placement.key.origin,
        .number = unit->placement.key.number,
        .oldest = is_widened ? 0 : unit->oldest,
        .newest = is_widened && ended > local_copy.newest ? ended : local_copy.newest,
        .is_sealed = local_copy.is_sealed,
        .size = local_copy.is_sealed ? unit->bytes : local_copy.covers};
}

static bool log_file_overlaps_time_range(const struct logstore *store,
                                         const struct stored_log_file *unit, int64_t from,
                                         int64_t to)
{
    const struct logstore_file_info listed = log_file_info_for_readers(store, unit);
    return unit->placement.local.is_present && listed.oldest <= to && listed.newest >= from;
}

struct logstore_file_info *logstore_list_files_in_range(const struct logstore *store, int64_t from,
                                                        int64_t to, size_t *ret_count)
{
    size_t count = 0;
    for (size_t i = 0; i < store->unit_count; i++) {
        count += log_file_overlaps_time_range(store, store->units[i], from, to);
    }
    struct logstore_file_info *found = mem_alloc_array(count, sizeof(*found));
    *ret_count = count;
    for (size_t i = 0, at = 0; at < count; i++) {
        if (log_file_overlaps_time_range(store, store->units[i], from, to)) {
            found[at++] = log_file_info_for_readers(store, store->units[i]);
        }
    }
    return found;
}

struct logstore_file_info *logstore_pin_sample_files(struct logstore *store, int64_t from,
                                                     int64_t to, size_t *ret_count)
{
    const bool is_all = store->cfg.holds_metrics;
    const size_t capacity = is_all ? store->held : store->migration.counts[SAMPLES_PRESENT];
    struct logstore_file_info *found = mem_alloc_array(capacity, sizeof(*found));
    size_t count = 0;
    for (size_t i = 0; i < store->unit_count && count < capacity; i++) {
        struct stored_log_file *unit = store->units[i];
        if ((is_all || unit->samples == SAMPLES_PRESENT) &&
            log_file_overlaps_time_range(store, unit, from, to)) {
            unit->readers++;
            found[count++] = log_file_info_for_readers(store, unit);
        }
    }
    *ret_count = count;
    return found;
}

void logstore_unpin_file(struct logstore *store, const struct logstore_file_info *unit)
{
    log_file_unpin(store, log_files_find(store, (struct log_file_id){unit->number, unit->origin}));
}

bool logstore_lacks_own_unit_since(const struct logstore *store, int64_t from)
{
    for (size_t i = 0; i < store->unit_count; i++) {
        const struct log_file_replica_set *unit = &store->units[i]->placement;
        if (unit->key.origin != store->cfg.storage_id || unit->local.is_present) {
            continue;
        }
        for (uint32_t k = 0; k < unit->holder_count; k++) {
            if (unit->holders[k].copy.newest >= from) {
                return true;
            }
        }
    }
    return false;
}

bool logstore_has_all_own_lines(const struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        if (!store->view.peers[i]->is_listed) {
            return false;
        }
    }
    for (size_t i = 0; i < store->unit_count; i++) {
        if (segment_placement_lacks_own_lines(&store->view, &store->units[i]->placement)) {
            return false;
        }
    }
    return store->knows_members && !store->is_overrun;
}

bool logstore_report_corrupt(struct logstore *store, const struct logstore_file_info *unit)
{
    struct stored_log_file *found =
        log_files_find(store, (struct log_file_id){unit->number, unit->origin});
    if (found != NULL) {
        log_file_suspect_corruption(store, found);
        logstore_wake(store);
    }
    return found != NULL && found->placement.local.is_present;
}

enum err logstore_open_log_file(const struct logstore *store, const struct logstore_file_info *unit,
                                struct part_or_segment_file *ret_file, struct err_note *note)
{
    const struct log_file_id key = {unit->number, unit->origin};
    struct part_or_segment_file found = {.size = unit->size};
    if (store->disk == NULL) {
        return ERR_NOT_FOUND;
    }
    enum err err = unit->is_sealed
                       ? ERR_NOT_FOUND
                       : files_open(store->disk, key, FILE_OF_SEGMENT, &found.file, note);
    /* Sealing names the part before it deletes the segment, so try the part next. */
    if (err == ERR_NOT_FOUND) {
        found.is_sealed = true;
        err = files_open(store->disk, key, FILE_OF_PART, &found.file, note);
    }
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? err : ERR_IO;
    }
    *ret_file = found;
    return ERR_OK;
}

static uint64_t unreplicated_bytes(const struct logstore *store, const struct stored_log_file *unit)
{
    const struct log_file_replica local_copy = unit->placement.local;
    uint64_t here = local_copy.is_open ? store->open.done : local_copy.covers;
    uint64_t elsewhere = segment_placement_replicated_bytes(&store->view, &unit->placement);
    if (elsewhere >= here) {
        return 0;
    }
    return local_copy.is_sealed ? unit->bytes : here - elsewhere;
}

struct logs_status logstore_status(const struct logstore *store)
{
    enum err writable = logstore_check_writable(store);
    const bool accepts =
        writable == ERR_FULL || (writable == ERR_NO_SPACE && forwarding_choose_peer(store) != 0);
    struct logs_status status = {.disk_bytes = store->used,
                                 .units = store->held,
                                 .follower = replica_node_of_open_segment(store),
                                 .refuses = accepts ? ERR_OK : writable};
    for (size_t i = 0; i < store->unit_count; i++) {
        const struct stored_log_file *unit = store->units[i];
        if (!unit->placement.local.is_present) {
            continue;
        }
        if (unit->oldest > 0 && (status.oldest == 0 || unit->oldest < status.oldest)) {
            status.oldest = unit->oldest;
        }
        status.alone_bytes += unreplicated_bytes(store, unit);
        status.damaged += unit->placement.local.is_damaged;
    }
    status.is_handing_over = store->view.is_leaving && status.alone_bytes > 0 &&
                             store->now < store->handed_at + store->cfg.repair_delay;
    return status;
}

const struct logstore_evictions *logstore_evictions(const struct logstore *store)
{
    return &store->eviction.list;
}

struct logstore_counts logstore_get_counters(const struct logstore *store)
{
    return store->counts;
}
