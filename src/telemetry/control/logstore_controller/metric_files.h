/* Lists and opens the files on this node that a PromQL query must read (ADR 0137): the blocks and
 * segments of the metric store, and the log files whose samples have not been moved there yet.
 *
 * The files may overlap in any way, because readers count each timestamp of a series once. */
#ifndef LOGSTORE_CONTROLLER_METRIC_FILES_H
#define LOGSTORE_CONTROLLER_METRIC_FILES_H

#include "logstore_controller/logstore_controller.h"
#include "series_block/series_reader.h"

struct metric_file {
    /* Copies on different nodes have equal `unit.origin`, `unit.number` and `is_log_file`. */
    struct logstore_file_info unit;
    bool is_log_file;
};

struct metric_files {
    struct metric_file *list;
    size_t count;
    uint64_t storage_id; /* the origin of this node's own files */
    /* True if this node's own files have every sample that it ever ingested, except for those
     * deleted by retention or eviction. A query then need not read their copies on other nodes. */
    bool is_whole;
    /* Samples up to this time (ns) may be missing, because this node has deleted them for lack of
     * disk space. 0 if that does not concern the requested time range. */
    int64_t evicted_until;
};

/* ---- on the controller thread ---------------------------------------------------------------- */

/* Lists the files that have samples in from..to, inclusive, and within the retention period. They
 * include every completed push. Compaction, migration and retention do not delete a listed file
 * until metric_files_release, so release the list when the query ends or times out. */
struct metric_files *metric_files_acquire(struct logstore_controller *logs, int64_t from,
                                          int64_t to);
/* Frees the list. Files that were opened stay readable. Accepts NULL. */
void metric_files_release(struct logstore_controller *logs, struct metric_files *files);
/* Reports that a reader found the file corrupt or missing. */
void metric_file_report_corrupt(struct logstore_controller *logs, const struct metric_file *file);

/* ---- on any thread --------------------------------------------------------------------------- */

/* Returns whether samples go to the metric store, so that PromQL queries must use this interface.
 * That is the case from feature version 4. */
bool metric_store_is_active(const struct logstore_controller *logs);
/* Returns the earliest time (ns) within the retention period of metrics. Files may still have older
 * samples, which queries must not show. */
int64_t metric_store_oldest_retained(const struct logstore_controller *logs);
/* Returns the cache for a struct series_selection over these files. */
struct segment_cache *metric_store_segment_cache(const struct logstore_controller *logs);
/* Opens a file of a list that has not been released; blocks. If a segment has been sealed since it
 * was listed, the sealed file is opened. The caller closes `ret_file->file` with disk_close.
 * Returns ERR_NOT_FOUND if the file was deleted behind the store's back, or ERR_IO. */
ERR_CHECKED enum err metric_file_open(struct logstore_controller *logs,
                                      const struct metric_file *file, struct series_file *ret_file,
                                      struct err_note *note);

#endif
