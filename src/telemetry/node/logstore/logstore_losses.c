/* Remembers files across restarts, so that queries can warn after one was deleted.
 *
 * A record begins when a file is found corrupt, or when a start misses a file of the list of intact
 * files. The record of an absent file stands for lost data until some node has an intact copy, or
 * until the data would have expired.
 *
 * The list of intact files may lack the files of the last seconds before a crash. It never names a
 * file that the store itself has deleted. Both lists have this format:
 *
 *   file = { key | covers u32 | oldest i64 | newest i64 } | CRC-32C u32 */
#include "crc/crc32c.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

#define LOSSES_FILE "suspect"
#define LIST_FILE   "files"

enum {
    RECORD_BYTES = 36,
    LOSSES_FILE_BYTES_MAX = (LOGSTORE_UNITS_MAX * RECORD_BYTES) + 4
};

/* Returns the record of `key`, or NULL. `*ret_at` is the key's place in the list in both cases. */
static struct corrupt_file *find_record(const struct loss_state *losses, struct log_file_id key,
                                        size_t *ret_at)
{
    size_t end = losses->count;
    for (*ret_at = 0; *ret_at < end;) {
        const size_t middle = (*ret_at + end) / 2;
        const int order = segment_placement_key_cmp(losses->files[middle].key, key);
        if (order == 0) {
            *ret_at = middle;
            return &losses->files[middle];
        }
        *ret_at = order < 0 ? middle + 1 : *ret_at;
        end = order < 0 ? end : middle;
    }
    return NULL;
}

static void put_record(struct loss_state *losses, struct corrupt_file file)
{
    size_t at = 0;
    if (find_record(losses, file.key, &at) == NULL) {
        if (losses->count == LOGSTORE_UNITS_MAX) {
            return;
        }
        losses->files = mem_resize(losses->files, (losses->count + 1) * sizeof(file));
        memmove(losses->files + at + 1, losses->files + at, (losses->count++ - at) * sizeof(file));
    }
    losses->files[at] = file;
}

static void remove_record(struct loss_state *losses, size_t at)
{
    memmove(losses->files + at, losses->files + at + 1,
            (--losses->count - at) * sizeof(*losses->files));
    losses->is_unsaved = true;
}

void losses_track_local_file(struct logstore *store, const struct stored_log_file *unit,
                             struct log_file_replica was)
{
    const struct log_file_replica copy = unit->placement.local;
    store->file_list.names_removed_file |= was.is_present && !copy.is_present;
    store->file_list.is_outdated |=
        was.is_present != copy.is_present || was.is_damaged != copy.is_damaged ||
        (was.is_sealed ? was.covers != copy.covers : !unit->is_streamed);
    size_t at = 0;
    const struct corrupt_file *known = find_record(&store->losses, unit->placement.key, &at);
    if (known != NULL && known->is_deleted) {
        losses_track_replica(store, known->key, copy);
    } else if (known != NULL && !copy.is_damaged) {
        remove_record(&store->losses, at);
    } else if (known == NULL && copy.is_damaged) {
        struct corrupt_file file = {.key = unit->placement.key,
                                    .covers = copy.covers == UINT32_MAX ? 0 : copy.covers,
                                    .times = {unit->oldest, copy.newest}};
        if (!was.is_sealed) { /* The time range was not read from an intact part. */
            const int64_t now = (int64_t)CLK_MS(store->env.wall_ms(store->env.self));
            const int64_t newest = log_file_info_for_readers(store, unit).newest;
            file.times = (struct logstore_time_range){0, newest < now ? newest : now};
        }
        put_record(&store->losses, file);
        store->losses.is_unsaved = true;
    }
}

void losses_track_replica(struct logstore *store, struct log_file_id key,
                          struct log_file_replica copy)
{
    size_t at = 0;
    const struct corrupt_file *known = find_record(&store->losses, key, &at);
    if (known != NULL && known->is_deleted &&
        replica_covers_other_replica(copy, (struct log_file_replica){.covers = known->covers})) {
        remove_record(&store->losses, at);
    }
}

void losses_expire(struct logstore *store)
{
    for (size_t at = store->losses.count; at-- > 0;) {
        const struct corrupt_file *file = &store->losses.files[at];
        if (file->is_deleted && (file->times.newest < store->view.self.horizon ||
                                 file->key.number < store->view.self.first_kept)) {
            remove_record(&store->losses, at);
        }
    }
}

/* True if queries read a replica in place of the corrupt part, and all replicas are shorter. */
static bool has_only_shorter_replicas(const struct logstore *store, const struct corrupt_file *file)
{
    const struct stored_log_file *unit = log_files_find(store, file->key);
    uint64_t longest = 0;
    for (uint32_t i = 0;
         unit != NULL && unit->placement.local.is_sealed && i < unit->placement.holder_count; i++) {
        const struct log_file_replica copy = unit->placement.holders[i].copy;
        longest = max_u64(longest, copy.is_damaged ? 0 : copy.covers);
    }
    return longest > 0 && longest < file->covers && unit->placement.local.is_damaged;
}

size_t logstore_lost_ranges(const struct logstore *store, struct logstore_time_range *ret_ranges,
                            size_t capacity)
{
    size_t count = 0;
    for (size_t at = store->losses.count; at-- > 0;) {
        const struct corrupt_file *file = &store->losses.files[at];
        const bool is_lost = file->is_deleted || has_only_shorter_replicas(store, file);
        if (is_lost && count < capacity) {
            ret_ranges[count++] = file->times;
        } else if (is_lost) {
            struct logstore_time_range *last = &ret_ranges[count - 1];
            last->oldest = file->times.oldest < last->oldest ? file->times.oldest : last->oldest;
            last->newest = file->times.newest > last->newest ? file->times.newest : last->newest;
        }
    }
    return count;
}

static void load_record(struct logstore *store, struct corrupt_file file, bool was_intact)
{
    struct stored_log_file *unit = log_files_find(store, file.key);
    struct log_file_content_summary info =
        unit != NULL ? log_file_get_summary(unit) : (struct log_file_content_summary){0};
    const struct log_file_replica copy = info.copy;
    const bool has_corrupt_header = copy.is_sealed && copy.is_damaged && copy.covers == 0;
    file.is_deleted = !copy.is_present || (!copy.is_damaged && copy.covers < file.covers);
    if (has_corrupt_header) { /* A shorter replica must not replace the part. */
        info.copy.covers = file.covers;
        log_file_set_summary(store, unit, info);
    }
    if (!was_intact || file.is_deleted || has_corrupt_header) {
        put_record(&store->losses, file);
        store->losses.is_unsaved |= was_intact;
    }
    if (!was_intact && copy.is_sealed) { /* The start has read only the part's header. */
        log_file_suspect_corruption(store, unit);
    }
}

static void load_records(struct logstore *store, bool were_intact)
{
    struct buf content;
    buf_init(&content, LOSSES_FILE_BYTES_MAX);
    struct reader from =
        files_read_checksummed(store->disk, were_intact ? LIST_FILE : LOSSES_FILE, &content);
    store->file_list.is_kept |= were_intact && content.len > 0;
    while (reader_left(&from) >= RECORD_BYTES) {
        struct corrupt_file file = {.key = logstore_decode_file_id(&from)};
        file.covers = read_u32(&from);
        file.times.oldest = (int64_t)read_u64(&from);
        file.times.newest = (int64_t)read_u64(&from);
        if (file.times.newest == INT64_MAX) {
            file.times.newest = (int64_t)CLK_MS(store->env.wall_ms(store->env.self));
        }
        load_record(store, file, were_intact);
    }
    buf_done(&content);
}

void losses_load(struct logstore *store)
{
    load_records(store, true);
    load_records(store, false);
    store->file_list.is_outdated = true;
}

static void encode_record(struct writer *to, struct corrupt_file file)
{
    logstore_encode_file_id(to, file.key);
    write_u32(to, file.covers);
    write_u64(to, (uint64_t)file.times.oldest);
    write_u64(to, (uint64_t)file.times.newest);
}

void losses_encode(const struct loss_state *losses, struct buf *ret_content)
{
    buf_init(ret_content, LOSSES_FILE_BYTES_MAX);
    struct writer to = writer_of(ret_content);
    for (size_t i = 0; i < losses->count; i++) {
        encode_record(&to, losses->files[i]);
    }
    if (losses->count > 0) {
        write_u32(&to, crc32c(0, ret_content->data, ret_content->len));
    }
}

enum err losses_save(struct log_file_task *task)
{
    if (task->losses.len > 0) {
        return disk_replace(task->disk, LOSSES_FILE, buf_bytes(&task->losses), &task->note);
    }
    TRY(err_ignore(disk_remove(task->disk, LOSSES_FILE, &task->note), ERR_NOT_FOUND));
    return disk_sync_dir(task->disk, &task->note);
}

/* ---- the list of intact files ---------------------------------------------------------------- */

void logstore_keep_file_list(struct logstore *store)
{
    store->file_list.is_kept = true;
}

bool file_list_is_due(const struct logstore *store)
{
    const struct file_list_state *list = &store->file_list;
    /* Until the losses are saved, the old list is the only evidence of them. */
    return list->is_kept && list->is_outdated && !store->losses.is_unsaved && store->disk != NULL &&
           (store->is_stopping || store->now >= list->save_at);
}

void file_list_begin_task(struct logstore *store, struct log_file_task *task)
{
    struct file_list_state *list = &store->file_list;
    const bool removes =
        task->kind == UNIT_TASK_REMOVE && list->is_kept && list->names_removed_file;
    if (task->kind != UNIT_TASK_SAVE_FILE_LIST && !removes) {
        return;
    }
    list->is_outdated = removes; /* That task may delete the list instead. */
    list->names_removed_file = false;
    buf_init(&task->file_list, LOSSES_FILE_BYTES_MAX);
    struct writer to = writer_of(&task->file_list);
    for (size_t i = 0; i < min_u64(store->unit_count, LOGSTORE_UNITS_MAX); i++) {
        const struct stored_log_file *unit = store->units[i];
        const struct log_file_replica copy = unit->placement.local;
        struct corrupt_file file = {.key = unit->placement.key,
                                    .times = {unit->oldest, copy.newest},
                                    .covers = copy.covers};
        if (unit->is_streamed && !copy.is_sealed) { /* The segment may yet get data of any time. */
            file.times = (struct logstore_time_range){0, INT64_MAX};
        }
        if (copy.is_present && !copy.is_damaged) {
            encode_record(&to, file);
        }
    }
    write_u32(&to,
              task->file_list.len > 0 ? crc32c(0, task->file_list.data, task->file_list.len) : 0);
}

void file_list_fail_task(struct logstore *store, const struct log_file_task *task)
{
    if (task->file_list.len > 0) {
        store->file_list.is_outdated = !store->is_stopping;
        store->file_list.names_removed_file = true;
    }
}

enum err file_list_save(struct log_file_task *task)
{
    const enum err err =
        task->file_list.len == 0
            ? ERR_OK
            : disk_replace(task->disk, LIST_FILE, buf_bytes(&task->file_list), &task->note);
    if (err == ERR_OK || task->kind != UNIT_TASK_REMOVE) {
        return err;
    }
    /* A full disk must not prevent the deletion that frees it. */
    TRY(err_ignore(disk_remove(task->disk, LIST_FILE, &task->note), ERR_NOT_FOUND));
    return err_ignore(disk_sync_dir(task->disk, &task->note), ERR_NO_SPACE);
}
