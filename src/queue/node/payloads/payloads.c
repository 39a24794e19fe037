/* Opens and closes the node's payload store, and maintains its metrics. */
#include "payloads/payloads.h"

#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"
#include "process/process.h"

#include <stdio.h>

enum {
    PATH_BYTES = 4096 + 16
};

struct payloads_thread_state *payloads_get_thread_state(struct node_edge *edge)
{
    struct payloads_thread_state *at =
        &node_payloads(node_edge_node(edge))->edges[node_edge_number(edge)];
    CHECK(at->edge == edge);
    return at;
}

void payloads_drop_group(struct payloads *payloads, raft_group_id group)
{
    payloads_drop_buffers(payloads, group);
    blocks_discard_group(payloads->blocks, group);
    payloads_cancel_repairs(payloads, group);
}

void payloads_set_disk_low(struct payloads *payloads, bool is_disk_low)
{
    payloads->is_disk_low = is_disk_low;
}

/* ---- metrics --------------------------------------------------------------------------------- */

static const enum metric_id payloads_metrics[PAYLOADS_METRICS] = {
    METRIC_BLOCKS_BYTES, METRIC_BLOCKS_FILES,   METRIC_BLOCKS_WRITTEN,    METRIC_BLOCKS_SYNCS,
    METRIC_BLOCKS_TAIL,  METRIC_BLOCKS_FETCHED, METRIC_BLOCKS_INCOMPLETE, METRIC_BLOCKS_UNREADABLE};

void payloads_update_metrics(struct payloads *payloads)
{
    struct blocks_stats blocks = blocks_stats(payloads->blocks);
    uint64_t pending_checks = payloads->loading != 0 ? 1 : 0;
    mutex_lock(&payloads->lock);
    uint64_t tail = payloads->tail_bytes;
    LIST_FOREACH (link, &payloads->pending_checks) {
        pending_checks++;
    }
    mutex_unlock(&payloads->lock);
    payloads_announce_incomplete(payloads, (uint32_t)pending_checks);
    const uint64_t values[PAYLOADS_METRICS] = {blocks.bytes,   blocks.files,
                                               blocks.written, blocks.syncs,
                                               tail,           payloads->fetched_bytes,
                                               pending_checks, payloads->unreadable};
    for (size_t i = 0; i < PAYLOADS_METRICS; i++) {
        metric_add(&payloads->counters[i], values[i] - metric_get(&payloads->counters[i]));
        metric_gauge_set(&payloads->gauges[i], (int64_t)values[i]);
    }
    if (blocks.damages != payloads->damages) {
        log_event(LOG_BLOCK_DAMAGED, "places=%llu files=%llu",
                  (unsigned long long)(blocks.damages - payloads->damages),
                  (unsigned long long)blocks.damaged_files);
    } else if (blocks.damages > 0 && blocks.damaged_files == 0 && payloads->damaged_files > 0) {
        log_event(LOG_DAMAGE_MENDED,
                  "detail=the corrupt blocks are no longer needed and were removed");
    }
    payloads->damages = blocks.damages;
    payloads->damaged_files = blocks.damaged_files;
}

void payloads_add_scrub_stats(const struct payloads *payloads, struct node_scrub_status *status)
{
    status->bytes += payloads->scrub_bytes;
    status->damages += payloads->damages;
    /* If no corruption was seen, the damaged files only have torn writes. */
    status->damaged_now += payloads->damages > 0 ? payloads->damaged_files : 0;
}

static void add_payloads_metrics(struct payloads *payloads)
{
    for (size_t i = 0; i < PAYLOADS_METRICS; i++) {
        struct metric_entry *entry = &payloads->entries[i];
        *entry = metric_of(payloads_metrics[i]);
        entry->metric = entry->kind == METRIC_GAUGE ? (const void *)&payloads->gauges[i]
                                                    : (const void *)&payloads->counters[i];
        metrics_add(node_metrics(payloads->node), entry);
    }
}

/* ---- the block directory --------------------------------------------------------------------- */

enum err payloads_dir_open(const char *data_dir, struct disk_loop **ret_disk, struct err_note *note)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/blocks", data_dir);
    return disk_loop_open(NULL, path, true, ret_disk, note);
}

enum err payloads_blocks_open(struct disk_loop *disk, struct block_store **ret_blocks,
                              struct err_note *note)
{
    uint32_t skip_count = 0;
    process_random(&skip_count, sizeof(skip_count));
    return blocks_open(disk_loop_base(disk), BLOCKS_FILE_BYTES, skip_count, ret_blocks, note);
}

static void discard_groups_without_replica(struct payloads *payloads,
                                           const struct payloads_cfg *cfg)
{
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(payloads->blocks, &count);
    for (size_t i = 0; i < count; i++) {
        if (!cfg->has_replica(cfg->node, keys[i].group)) {
            blocks_discard_stream(payloads->blocks, &keys[i]);
        }
    }
    mem_free(keys);
}

/* Schedules a check for missing payloads in every replica that has streams. A replica without
 * streams will receive all its messages from the Raft log. */
static enum err schedule_startup_repairs(struct payloads *payloads)
{
    struct store_reader *view = payloads->writer_view;
    uint32_t group = GROUP_FIRST_ID - 1;
    TRY(store_read_begin(view));
    enum err err = ERR_OK;
    while ((err = store_next_group(view, group, &group)) == ERR_OK) {
        struct table_txn txn;
        store_read_tables(view, group, &txn);
        if (payloads_rows_any(&txn) != ERR_NOT_FOUND) {
            payloads_schedule_repair(payloads, group);
        }
    }
    store_read_end(view);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

enum err payloads_open(const struct payloads_cfg *cfg, struct payloads **ret_payloads,
                       struct err_note *note)
{
    struct payloads *payloads = mem_alloc(sizeof(*payloads));
    payloads->node = cfg->node;
    payloads->store = cfg->store;
    (void)pthread_mutex_init(&payloads->writing, NULL);
    (void)pthread_mutex_init(&payloads->lock, NULL);
    list_init(&payloads->tail_list);
    list_init(&payloads->pending_checks);
    list_init(&payloads->exports);
    list_init(&payloads->offloaded);
    list_init(&payloads->query_list);
    enum err err = payloads_dir_open(node_config(cfg->node)->data_dir, &payloads->disk, note);
    if (err == ERR_OK) {
        err = payloads_blocks_open(payloads->disk, &payloads->blocks, note);
    }
    if (err == ERR_OK && blocks_stats(payloads->blocks).files == 0) {
        /* The block directory may have just been created, so sync its parent. */
        err = disk_sync_dir(node_disk(cfg->node), note);
    }
    if (err == ERR_OK) {
        err = store_reader_new(cfg->store, &payloads->writer_view);
    }
    if (err == ERR_OK) {
        discard_groups_without_replica(payloads, cfg);
        err = cfg->lacks_state ? ERR_OK : payloads_truncate_diverged(payloads, note);
    }
    if (err == ERR_OK) {
        err = schedule_startup_repairs(payloads);
    }
    if (err != ERR_OK) {
        payloads_close(payloads);
        payloads_free(payloads);
        return err;
    }
    add_payloads_metrics(payloads);
    *ret_payloads = payloads;
    return ERR_OK;
}

void payloads_register_edge(struct payloads *payloads, struct node_edge *edge)
{
    struct payloads_thread_state *at = &payloads->edges[node_edge_number(edge)];
    *at = (struct payloads_thread_state){.payloads = payloads, .edge = edge};
    list_init(&at->reads);
    list_init(&at->waiting);
    list_init(&at->peer_reads);
    request_table_init(&at->requests, loop_rnd(node_edge_loop(edge)));
    payloads_lane_start(at);
    if (edge == node_duties(payloads->node)) {
        payloads_repair_start(payloads);
        payloads_maintenance_start(payloads);
    }
}

void payloads_unregister_edge(struct payloads *payloads, struct node_edge *edge)
{
    struct payloads_thread_state *at = &payloads->edges[node_edge_number(edge)];
    if (at->edge == NULL) {
        return;
    }
    if (edge == node_duties(payloads->node)) {
        payloads_offload_stop(payloads);
        payloads_maintenance_stop(payloads);
        payloads_repair_stop(payloads);
        payloads_free_replica_checks(payloads);
    }
    payloads_lane_stop(at);
    payloads_reads_stop(at);
    at->edge = NULL;
}

void payloads_close(struct payloads *payloads)
{
    if (payloads != NULL) {
        payloads_drop_buffers(payloads, 0);
        payloads_cancel_repairs(payloads, 0);
        map_done(&payloads->tails);
        store_reader_free(payloads->writer_view);
        blocks_close(payloads->blocks);
        disk_loop_close(payloads->disk);
    }
}

void payloads_free(struct payloads *payloads)
{
    if (payloads != NULL) {
        (void)pthread_mutex_destroy(&payloads->writing);
        (void)pthread_mutex_destroy(&payloads->lock);
        mem_free(payloads);
    }
}
