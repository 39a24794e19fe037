/* Remembers corrupt files across restarts, so that queries can warn after one was deleted.
 *
 * A record begins when a file is found corrupt. If the file is absent at a later start, the record
 * stands for lost data until some node has an intact copy, or until the data would have expired.
 *
 *   file = { key | covers u32 | oldest i64 | newest i64 } | CRC-32C u32 */
#include "crc/crc32c.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"

#define LOSSES_FILE "suspect"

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

size_t logstore_lost_ranges(const struct logstore *store, struct logstore_time_range *ret_ranges,
                            size_t capacity)
{
    size_t count = 0;
    for (size_t at = store->losses.count; at-- > 0;) {
        const struct corrupt_file *file = &store->losses.files[at];
        if (file->is_deleted && count < capacity) {
            ret_ranges[count++] = file->times;
        } else if (file->is_deleted) {
            struct logstore_time_range *last = &ret_ranges[count - 1];
            last->oldest = file->times.oldest < last->oldest ? file->times.oldest : last->oldest;
            last->newest = file->times.newest > last->newest ? file->times.newest : last->newest;
        }
    }
    return count;
}

void losses_load(struct logstore *store)
{
    struct buf content;
    buf_init(&content, LOSSES_FILE_BYTES_MAX);
    struct reader from = files_read_checksummed(store->disk, LOSSES_FILE, &content);
    while (reader_left(&from) >= RECORD_BYTES) {
        struct corrupt_file file = {.key = logstore_decode_file_id(&from)};
        file.covers = read_u32(&from);
        file.times.oldest = (int64_t)read_u64(&from);
        file.times.newest = (int64_t)read_u64(&from);
        struct stored_log_file *unit = log_files_find(store, file.key);
        const struct log_file_replica copy =
            unit != NULL ? unit->placement.local : (struct log_file_replica){0};
        file.is_deleted = !copy.is_present || (!copy.is_damaged && copy.covers < file.covers);
        put_record(&store->losses, file);
        if (copy.is_sealed) { /* The start has read only the part's header. */
            log_file_suspect_corruption(store, unit);
        }
    }
    buf_done(&content);
}

void losses_encode(const struct loss_state *losses, struct buf *ret_content)
{
    buf_init(ret_content, LOSSES_FILE_BYTES_MAX);
    struct writer to = writer_of(ret_content);
    for (size_t i = 0; i < losses->count; i++) {
        logstore_encode_file_id(&to, losses->files[i].key);
        write_u32(&to, losses->files[i].covers);
        write_u64(&to, (uint64_t)losses->files[i].times.oldest);
        write_u64(&to, (uint64_t)losses->files[i].times.newest);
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
