/* Does the blocking work of eviction: measures the senders of a part, removes senders from a part,
 * and stores the list of evicted senders in the file "evicted".
 *
 *   file = { until i64 | at u64 | labels blob } | CRC-32C of the preceding bytes u32 */
#include "crc/crc32c.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "part/part_purge.h"

#define EVICTIONS_FILE "evicted"

enum {
    SHARES_MAX = 4096, /* named senders per part */
    LINE_WEIGHT = 8,   /* bytes that a line counts in addition to its text */
    EVICTIONS_FILE_BYTES_MAX = (LOGSTORE_EVICTIONS_MAX * (SENDER_LABELS_BYTES_MAX + 18)) + 4
};

static uint32_t sender_usage_lower_bound(struct part_disk_usage_by_sender shares, uint32_t id)
{
    uint32_t low = 0;
    uint32_t high = shares.count;
    while (low < high) {
        const uint32_t middle = low + ((high - low) / 2);
        if (shares.list[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct sender_part_disk_usage *sender_usage_find(struct part_disk_usage_by_sender shares,
                                                 uint32_t id)
{
    const uint32_t at = sender_usage_lower_bound(shares, id);
    return at < shares.count && shares.list[at].id == id ? &shares.list[at] : NULL;
}

/* ---- measuring ------------------------------------------------------------------------------- */

/* Collects the uncompressed size of each sender in `shares`. */
struct sender_size_scan {
    struct part_scan scan;
    struct part_disk_usage_by_sender shares;
    uint64_t total;
};

static void add_bytes_to_sender(struct sender_size_scan *self, struct bytes labels, uint64_t weight)
{
    struct part_disk_usage_by_sender *shares = &self->shares;
    uint32_t id = sender_id(labels);
    id = shares->count < SHARES_MAX || sender_usage_find(*shares, id) != NULL ? id : 0;
    const uint32_t at = sender_usage_lower_bound(*shares, id);
    struct sender_part_disk_usage *share = &shares->list[at];
    if (at == shares->count || share->id != id) {
        memmove(share + 1, share, (shares->count++ - at) * sizeof(*share));
        *share = (struct sender_part_disk_usage){.id = id};
    }
    weight = min_u64(weight, UINT32_MAX - share->bytes);
    share->bytes += (uint32_t)weight;
    self->total += weight;
}

static bool add_stream_size_to_sender(struct part_scan *scan,
                                      const struct part_stream_stats *stream)
{
    if (scan->line == NULL) {
        add_bytes_to_sender(CONTAINER_OF(scan, struct sender_size_scan, scan), stream->labels,
                            stream->labels.len + stream->text_bytes +
                                (stream->lines * LINE_WEIGHT));
    }
    return scan->line != NULL;
}

static enum err add_metadata_size_to_sender(struct part_scan *scan, const struct part_line *line)
{
    add_bytes_to_sender(CONTAINER_OF(scan, struct sender_size_scan, scan), line->labels,
                        line->line.metadata.len);
    return ERR_OK;
}

enum err senders_measure_usage_in_part(struct log_file_task *task, struct disk_file *part)
{
    struct sender_size_scan self = {.scan = {.stream = add_stream_size_to_sender}};
    self.shares.list = mem_alloc_array(SHARES_MAX + 1, sizeof(*self.shares.list));
    enum err err = files_scan_part(task, part, &self.scan);
    /* The table of streams omits metadata. Read it if the text cannot explain the file's size. */
    if (err == ERR_OK && self.total < 2 * task->info.bytes) {
        self.scan = (struct part_scan){.stream = add_stream_size_to_sender,
                                       .line = add_metadata_size_to_sender,
                                       .hints = {.no_text = true}};
        err = files_scan_part(task, part, &self.scan);
    }
    for (uint32_t i = 0; i < self.shares.count; i++) {
        struct sender_part_disk_usage *share = &self.shares.list[i];
        share->bytes = 1 + (uint32_t)(task->info.bytes * share->bytes / (self.total + 1));
    }
    task->shares.count = self.shares.count;
    task->shares.list =
        mem_resize(self.shares.list, (task->shares.count + 1) * sizeof(*self.shares.list));
    return err;
}

/* ---- the list of evictions ------------------------------------------------------------------- */

struct logstore_sender_eviction *evictions_find(struct logstore_evictions *list, uint32_t id)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (sender_id(bytes_of(list->senders[i].labels, list->senders[i].labels_len)) == id) {
            return &list->senders[i];
        }
    }
    return NULL;
}

/* Adds the stream's sender. In a full list, it replaces the least recently evicted sender. */
static struct logstore_sender_eviction *add_sender_to_eviction_list(struct logstore_evictions *list,
                                                                    struct bytes labels)
{
    uint32_t at = 0;
    if (list->count < LOGSTORE_EVICTIONS_MAX) {
        at = list->count++;
    } else {
        for (uint32_t i = 1; i < list->count; i++) {
            at = list->senders[i].at_ms < list->senders[at].at_ms ? i : at;
        }
    }
    struct logstore_sender_eviction *eviction = &list->senders[at];
    *eviction = (struct logstore_sender_eviction){0};
    eviction->labels_len = (uint8_t)sender_abridge_labels(labels, eviction->labels);
    return eviction;
}

void evictions_add(struct logstore_evictions *list, struct bytes labels, int64_t until,
                   clk_ms at_ms)
{
    struct logstore_sender_eviction *eviction = evictions_find(list, sender_id(labels));
    eviction = eviction != NULL ? eviction : add_sender_to_eviction_list(list, labels);
    eviction->until = until > eviction->until ? until : eviction->until;
    eviction->at_ms = at_ms;
}

void evictions_load(struct disk *disk, struct logstore_evictions *ret_list)
{
    struct buf file;
    buf_init(&file, EVICTIONS_FILE_BYTES_MAX);
    struct reader from = files_read_checksummed(disk, EVICTIONS_FILE, &file);
    ret_list->count = 0;
    while (reader_ok(&from) && reader_left(&from) > 0) {
        const int64_t until = (int64_t)read_u64(&from);
        const clk_ms at_ms = read_u64(&from);
        const struct bytes labels = read_blob(&from, SENDER_LABELS_BYTES_MAX);
        struct logstore_sender_eviction *eviction = add_sender_to_eviction_list(ret_list, labels);
        eviction->until = until;
        eviction->at_ms = at_ms;
    }
    buf_done(&file);
}

static enum err reuse_file_for_evictions(struct disk_file *file, struct bytes content,
                                         struct err_note *note)
{
    TRY(disk_truncate(file, content.len, note));
    TRY(disk_write(file, 0, content, note));
    TRY(disk_sync(file, note));
    TRY(disk_rename(file, EVICTIONS_FILE, note));
    return disk_sync_dir(file->disk, note);
}

enum err evictions_save(struct log_file_task *task, struct disk_file *reused)
{
    const struct logstore_evictions *list = task->evictions;
    struct buf file;
    buf_init(&file, EVICTIONS_FILE_BYTES_MAX);
    struct writer to = writer_of(&file);
    for (uint32_t i = 0; i < list->count; i++) {
        write_u64(&to, (uint64_t)list->senders[i].until);
        write_u64(&to, list->senders[i].at_ms);
        write_blob(&to, bytes_of(list->senders[i].labels, list->senders[i].labels_len));
    }
    enum err err = ERR_OK;
    if (file.len > 0) {
        write_u32(&to, crc32c(0, file.data, file.len));
        err = reused != NULL
                  ? reuse_file_for_evictions(reused, buf_bytes(&file), &task->note)
                  : disk_replace(task->disk, EVICTIONS_FILE, buf_bytes(&file), &task->note);
    }
    buf_done(&file);
    return err;
}

/* ---- evicting -------------------------------------------------------------------------------- */

struct sender_eviction_scan {
    struct part_scan scan;
    struct part_stream_keep_predicate choice;
    struct log_file_task *task;
    bool has_others; /* the part has a stream that stays */
};

static bool stream_survives_eviction(struct part_stream_keep_predicate *choice, struct bytes labels)
{
    const struct part_disk_usage_by_sender shares =
        CONTAINER_OF(choice, struct sender_eviction_scan, choice)->task->shares;
    const struct sender_part_disk_usage *share = sender_usage_find(shares, sender_id(labels));
    /* A single share with the ID 0 stands for a part that could not be measured. */
    share = share != NULL || shares.count == 1 ? share : sender_usage_find(shares, 0);
    return share == NULL || share->bytes > 0;
}

static bool record_evicted_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct sender_eviction_scan *self = CONTAINER_OF(scan, struct sender_eviction_scan, scan);
    if (stream_survives_eviction(&self->choice, stream->labels)) {
        self->has_others = true;
        return false;
    }
    evictions_add(self->task->evictions, stream->labels, stream->newest, self->task->started_ms);
    return false;
}

/* Leaves `*ret_survivors` untouched if no line stays. */
static enum err read_surviving_lines(struct log_file_task *task,
                                     struct part_remainder **ret_survivors)
{
    struct sender_eviction_scan self = {
        .scan = {.stream = record_evicted_stream, .skips_unreadable = task->salvages},
        .choice = {stream_survives_eviction},
        .task = task};
    struct disk_file *part = NULL;
    TRY(files_open(task->disk, task->key, FILE_OF_PART, &part, &task->note));
    enum err err = files_scan_part(task, part, &self.scan);
    if (self.has_others && (err == ERR_OK || (err == ERR_CORRUPT && task->salvages))) {
        err = part_remainder_read(part, &self.choice, task->salvages, &task->job.progress,
                                  ret_survivors, &task->note);
    }
    disk_close(part);
    return err;
}

static enum err write_surviving_lines(struct log_file_task *task, struct part_remainder *survivors)
{
    if (task->removes_first) {
        TRY(files_empty_part(task));
    }
    TRY(evictions_save(task, NULL));
    TRY(files_create(task->disk, task->key, FILE_OF_DRAFT, &task->file, &task->note));
    /* Once the old part is gone, a shutdown must not cancel the write. */
    TRY(part_remainder_write(survivors, task->file, task->is_removed ? NULL : &task->job.progress,
                             &task->note));
    return files_publish_draft(task);
}

enum err senders_evict_from_part(struct log_file_task *task)
{
    struct part_remainder *survivors = NULL;
    enum err err = read_surviving_lines(task, &survivors);
    task->is_unreadable = err != ERR_OK;
    if (err != ERR_OK || survivors == NULL) {
        return err;
    }
    /* If no replica can repair the part, its lost lines count as evicted. */
    if (task->salvages && !task->has_replica) {
        const uint64_t until = min_u64((uint64_t)task->info.copy.newest, CLK_MS(task->started_ms));
        evictions_add(task->evictions, SENDER_ALL, (int64_t)until, task->started_ms);
        part_remainder_mark_intact(survivors);
    }
    err = write_surviving_lines(task, survivors);
    part_remainder_free(survivors);
    return err;
}
