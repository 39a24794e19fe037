/* Gives queries access to the files that have metric samples. See metric_files.h. */
#include "logstore_controller/metric_files.h"

#include "clk/clk_now.h"
#include "level/level.h"
#include "logstore_controller/logstore_controller_priv.h"
#include "mem/mem.h"

enum {
    EVICTION_PROBLEM_LASTS_MS = 60 * 1000,
    /* A full store evicts a block only now and then, so the problem must outlast the pauses. */
    EVICTION_PROBLEM_LASTS_IF_FULL_MS = 24 * 3600 * 1000
};

bool metric_store_is_active(const struct logstore_controller *logs)
{
    /* A node that was restored or has lost its state may not know its feature level yet. */
    return logs->had_metric_store || node_level(logs->controller.node) >= LEVEL_FOURTH;
}

int64_t metric_store_oldest_retained(const struct logstore_controller *logs)
{
    /* A jump of the wall clock must not hide samples before their retention period has passed. */
    const clk_ms now_ms = clk_cluster_offset_ms() > 0 ? clk_cluster_ms() : clk_wall_ms();
    const uint64_t retention_ms = logs->cfg.metric_retention_ms;
    return now_ms > retention_ms ? (int64_t)CLK_MS(now_ms - retention_ms) : 0;
}

struct segment_cache *metric_store_segment_cache(const struct logstore_controller *logs)
{
    return logs->segment_cache;
}

static struct logstore *store_of_file(const struct logstore_controller *logs, bool is_log_file)
{
    return is_log_file ? logs->log_store.store : logs->metric_store.store;
}

static void add_files_of_store(struct logstore_controller *logs, bool is_log_file, int64_t from,
                               int64_t to, struct metric_files *files)
{
    size_t count = 0;
    struct logstore_file_info *units =
        logstore_pin_sample_files(store_of_file(logs, is_log_file), from, to, &count);
    files->list = mem_resize(files->list, (files->count + count + 1) * sizeof(*files->list));
    for (size_t i = 0; i < count; i++) {
        files->list[files->count++] = (struct metric_file){units[i], is_log_file};
    }
    mem_free(units);
}

/* Returns the newest timestamp of the samples that either store has evicted, or 0. */
static int64_t newest_evicted_sample(const struct logstore_controller *logs)
{
    const struct logstore_evictions *of_metrics = logstore_evictions(logs->metric_store.store);
    const struct logstore_evictions *of_logs = logstore_evictions(logs->log_store.store);
    int64_t until = of_metrics->count > 0 ? of_metrics->senders[0].until : 0;
    for (uint32_t i = 0; i < of_logs->count; i++) {
        const struct logstore_sender_eviction *sender = &of_logs->senders[i];
        const struct bytes labels = bytes_of(sender->labels, sender->labels_len);
        if (sender->until > until && labels_get(labels, LABEL_METRIC).len > 0) {
            until = sender->until;
        }
    }
    return until;
}

struct metric_files *metric_files_acquire(struct logstore_controller *logs, int64_t from,
                                          int64_t to)
{
    struct metric_files *files = mem_alloc(sizeof(*files));
    const int64_t oldest = metric_store_oldest_retained(logs);
    const int64_t evicted_until = newest_evicted_sample(logs);
    from = from > oldest ? from : oldest;
    add_files_of_store(logs, false, from, to, files);
    add_files_of_store(logs, true, from, to, files);
    files->storage_id = logs->storage_id;
    files->is_whole = logstore_has_all_own_lines(logs->metric_store.store) &&
                      !logstore_lacks_own_unit_since(logs->metric_store.store, from) &&
                      logstore_has_all_own_lines(logs->log_store.store);
    files->evicted_until = from <= evicted_until && from <= to ? evicted_until : 0;
    return files;
}

void metric_files_release(struct logstore_controller *logs, struct metric_files *files)
{
    if (files == NULL) {
        return;
    }
    for (size_t i = 0; i < files->count; i++) {
        const struct metric_file *file = &files->list[i];
        logstore_unpin_file(store_of_file(logs, file->is_log_file), &file->unit);
    }
    mem_free(files->list);
    mem_free(files);
}

void metric_file_report_corrupt(struct logstore_controller *logs, const struct metric_file *file)
{
    (void)logstore_report_corrupt(store_of_file(logs, file->is_log_file), &file->unit);
}

enum err metric_file_open(struct logstore_controller *logs, const struct metric_file *file,
                          struct series_file *ret_file, struct err_note *note)
{
    struct part_or_segment_file opened;
    TRY(logstore_open_log_file(store_of_file(logs, file->is_log_file), &file->unit, &opened, note));
    const enum series_file_kind sealed = file->is_log_file ? SERIES_FILE_PART : SERIES_FILE_BLOCK;
    *ret_file = (struct series_file){.file = opened.file,
                                     .kind = opened.is_sealed ? sealed : SERIES_FILE_SEGMENT,
                                     .size = opened.size};
    return ERR_OK;
}

void metric_store_add_problems(const struct logstore_controller *logs, struct problem_list *found)
{
    const struct logstore_evictions *list = logstore_evictions(logs->metric_store.store);
    const struct logstore_sender_eviction *eviction = &list->senders[0];
    const bool is_full = logstore_used_bytes(logs->metric_store.store) >= logs->metric_limit / 2;
    const clk_ms lasts_ms = is_full ? EVICTION_PROBLEM_LASTS_IF_FULL_MS : EVICTION_PROBLEM_LASTS_MS;
    if (list->count == 0 || eviction->until < metric_store_oldest_retained(logs) ||
        clk_cluster_ms() >= eviction->at_ms + lasts_ms) {
        return;
    }
    const clk_ms until_ms = min_u64((uint64_t)eviction->until / CLK_MS(1), eviction->at_ms);
    problem_add(found, &(struct problem){
                           .code = PROBLEM_METRICS_EVICTED,
                           .params = {PROBLEM_NUMBER("limit_bytes", logs->metric_limit),
                                      PROBLEM_NUMBER("kept_ms", eviction->at_ms - until_ms)}});
}
