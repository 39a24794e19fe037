/* Implements all blocking I/O of the log store: reading the directory at startup, and the work of
 * background tasks.
 *
 * A unit's files are named NUMBER-ORIGIN.seg, .part and .new, with both numbers in hexadecimal. A
 * part is synced before it gets its final name, and that name is synced before the segment is
 * deleted. */
#include "crc/crc32c.h"
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "part/part_purge.h"
#include "segment/segment.h"
#include "series_block/series_block.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    KEY_DIGITS = 16,
    KEY_LETTERS = 2 * KEY_DIGITS + 1
};

static const char *const ENDINGS[FILES_OF_UNIT] = {"seg", "part", "new"};

static void format_log_file_name(struct log_file_id key, enum log_file_kind which,
                                 char name[DISK_NAME_MAX])
{
    (void)snprintf(name, DISK_NAME_MAX, "%016llx-%016llx.%s", (unsigned long long)key.number,
                   (unsigned long long)key.origin, ENDINGS[which]);
}

enum err files_open(struct disk *disk, struct log_file_id key, enum log_file_kind which,
                    struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    format_log_file_name(key, which, name);
    return disk_open(disk, name, ret_file, note);
}

static enum err remove_log_file(struct disk *disk, struct log_file_id key, enum log_file_kind which,
                                struct err_note *note)
{
    char name[DISK_NAME_MAX];
    format_log_file_name(key, which, name);
    enum err err = disk_remove(disk, name, note);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Deletes a file of a unit, ignoring errors. If that fails, the file is deleted later together with
 * its unit, or at the next start. */
static void remove_log_file_ignoring_errors(struct disk *disk, struct log_file_id key,
                                            enum log_file_kind which)
{
    struct err_note ignored;
    (void)remove_log_file(disk, key, which, &ignored);
}

/* Like remove_log_file, but for background tasks, which may pause. */
static enum err remove_log_file_gradually(struct log_file_task *task, enum log_file_kind which,
                                          struct err_note *note)
{
    char name[DISK_NAME_MAX];
    format_log_file_name(task->key, which, name);
    return err_ignore(disk_remove_gradually(task->disk, name, note), ERR_NOT_FOUND);
}

enum err files_create(struct disk *disk, struct log_file_id key, enum log_file_kind which,
                      struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    format_log_file_name(key, which, name);
    TRY(remove_log_file(disk, key, which, note));
    return disk_create(disk, name, ret_file, note);
}

enum err files_empty_part(struct log_file_task *task)
{
    struct err_note ignored;
    struct disk_file *file = NULL;
    char name[DISK_NAME_MAX];
    format_log_file_name(task->key, FILE_OF_PART, name);
    /* A replacement lets the queries that have the part open read on. */
    task->is_removed =
        files_create(task->disk, task->key, FILE_OF_DRAFT, &file, &ignored) == ERR_OK &&
        disk_rename(file, name, &ignored) == ERR_OK;
    disk_close(file);
    if (task->is_removed) {
        /* Some file systems reuse the space only after a sync. A failure shows later. */
        (void)(disk_sync_dir(task->disk, &ignored) == ERR_OK);
        return ERR_OK;
    }
    /* The disk may be too full even for an empty file. */
    TRY(disk_open(task->disk, name, &file, &task->note));
    task->is_removed = true;
    const enum err err = disk_truncate(file, 0, &task->note);
    disk_close(file);
    return err;
}

/* ---- examining file contents ----------------------------------------------------------------- */

static enum err read_block_summary(struct disk_file *file, struct part_summary *ret_summary,
                                   struct err_note *note)
{
    struct series_block_summary block;
    TRY(series_block_read_summary(file, &block, note));
    *ret_summary = (struct part_summary){.segment_bytes = block.segment_bytes,
                                         .oldest = block.damaged_bytes > 0 ? 0 : block.oldest,
                                         .newest = block.newest,
                                         .damaged_bytes = block.damaged_bytes};
    return ERR_OK;
}

static enum err read_part_info(const struct logstore *store, struct disk_file *file,
                               struct log_file_content_summary *info, struct err_note *note)
{
    struct part_summary summary;
    TRY(disk_size(file, &info->bytes, note));
    TRY((store->cfg.holds_metrics ? read_block_summary : part_summary_read)(file, &summary, note));
    info->oldest = summary.oldest;
    info->copy = (struct log_file_replica){.is_present = true,
                                           .is_sealed = true,
                                           .is_damaged = summary.damaged_bytes > 0,
                                           .covers = (uint32_t)summary.segment_bytes,
                                           .newest = summary.newest};
    return ERR_OK;
}

static struct log_file_content_summary read_part_content_summary(const struct logstore *store,
                                                                 struct log_file_id key)
{
    struct err_note note;
    struct disk_file *file = NULL;
    struct log_file_content_summary info = {0};
    enum err err = files_open(store->disk, key, FILE_OF_PART, &file, &note);
    if (err == ERR_OK) {
        err = read_part_info(store, file, &info, &note);
    }
    disk_close(file);
    if (err != ERR_OK) {
        /* The error may be temporary, so unless the part is known to be corrupt, `covers` is set so
         * that no other copy replaces it. A unit's log lines are at most one day newer than its
         * creation time. */
        clk_ms began_ms = key.number >> LOGSTORE_TIME_SHIFT;
        info.copy =
            (struct log_file_replica){.is_present = true,
                                      .is_sealed = true,
                                      .is_damaged = true,
                                      .covers = err == ERR_CORRUPT ? 0 : UINT32_MAX,
                                      .newest = (int64_t)(CLK_MS(began_ms) + CLK_S(24 * 3600))};
    }
    return info;
}

static bool has_blank_sector(struct bytes all, size_t from, size_t to)
{
    static const uint8_t blank[DISK_SECTOR_BYTES];
    while (from < to && from < all.len) {
        size_t end = (from / DISK_SECTOR_BYTES + 1) * DISK_SECTOR_BYTES;
        end = end < all.len ? end : all.len;
        if (memcmp(all.data + from, blank, end - from) == 0) {
            return true;
        }
        from = end;
    }
    return false;
}

/* Returns whether the invalid record at offset `at` looks like a write torn by a crash: it contains
 * a sector that was never written, and no record of a later write follows it. */
static bool is_torn_record(struct bytes all, size_t at)
{
    struct segment_record record;
    bool has_head = segment_head_read(bytes_from(all, at), &record) == ERR_OK;
    if (!has_blank_sector(all, at, at + (has_head ? record.size : SEGMENT_HEAD_BYTES))) {
        return false;
    }
    for (size_t later = at + LOGSTORE_WRITE_BYTES; later < all.len; later++) {
        if (segment_head_read(bytes_from(all, later), &record) == ERR_OK) {
            return false;
        }
    }
    return true;
}

/* Reads a segment's records to fill in `info`, and sets `*last` to the offset of the last valid
 * record. Returns false if the segment is corrupt. */
static bool scan_segment_records(struct bytes all, struct log_file_content_summary *info,
                                 size_t *last)
{
    struct log_file_replica *copy = &info->copy;
    while (copy->covers < all.len) {
        struct segment_record record;
        enum err err = segment_record_read(bytes_from(all, copy->covers), &record);
        if (err != ERR_OK) {
            return err == ERR_INCOMPLETE || is_torn_record(all, copy->covers);
        }
        info->oldest =
            !copy->is_present || record.oldest < info->oldest ? record.oldest : info->oldest;
        copy->newest = record.newest > copy->newest ? record.newest : copy->newest;
        info->has_samples = info->has_samples || batch_has_samples(record.batch);
        *last = copy->covers;
        copy->covers += (uint32_t)record.size;
        copy->is_present = true;
    }
    return true;
}

/* Rewrites and syncs the end of a segment. The OS can return data that is not on disk: after the
 * process was killed, and indefinitely after a failed sync. Another node will rely on these bytes,
 * so they must be written again. */
static enum err rewrite_and_sync_segment_tail(struct disk_file *file, struct bytes sound,
                                              size_t last)
{
    struct err_note note;
    const size_t from = last > LOGSTORE_WRITE_BYTES ? last - LOGSTORE_WRITE_BYTES : 0;
    TRY(disk_write(file, from, bytes_from(sound, from), &note));
    return disk_sync(file, &note);
}

/* Reads a segment and fills in `info`. If the segment cannot be read, `info` is still set: it
 * then describes a corrupt segment that may contain log lines of any time. */
static enum err read_segment_content_summary(struct disk *disk, struct log_file_id key,
                                             struct log_file_content_summary *info,
                                             struct err_note *note)
{
    struct disk_file *file = NULL;
    *info = (struct log_file_content_summary){0};
    enum err err = files_open(disk, key, FILE_OF_SEGMENT, &file, note);
    if (err == ERR_OK) {
        err = disk_size(file, &info->bytes, note);
    }
    const bool fits = err == ERR_OK && info->bytes < SEGMENT_BYTES_MAX;
    size_t size = fits ? info->bytes : SEGMENT_BYTES_MAX;
    size_t last = 0;
    uint8_t *all = mem_resize(NULL, size + 1);
    if (err == ERR_OK) {
        err = disk_read(file, 0, all, size, &size, note);
    }
    if (err != ERR_OK || !scan_segment_records(bytes_of(all, size), info, &last)) {
        info->oldest = 0;
        info->copy = (struct log_file_replica){
            .is_present = true, .is_damaged = true, .covers = (uint32_t)size, .newest = INT64_MAX};
    } else if (info->copy.is_present) {
        info->copy.is_damaged =
            rewrite_and_sync_segment_tail(file, bytes_of(all, info->copy.covers), last) != ERR_OK;
    }
    mem_free(all);
    disk_close(file);
    return err;
}

/* ---- loading at startup ---------------------------------------------------------------------- */

struct reader files_read_checksummed(struct disk *disk, const char *name, struct buf *content)
{
    struct err_note ignored;
    const bool is_intact =
        disk_read_all(disk, name, content, &ignored) == ERR_OK && content->len > 4 &&
        crc32c(0, content->data, content->len - 4) == get_u32(content->data + content->len - 4);
    return reader_of(bytes_of(content->data, is_intact ? content->len - 4 : 0));
}

struct listed_file {
    struct log_file_id key;
    enum log_file_kind which;
};

static uint64_t parse_hex_in_file_name(const char *digits)
{
    uint64_t number = 0;
    for (size_t i = 0; i < KEY_DIGITS; i++) {
        number = number << 4 | ((unsigned)text_hex_digit((uint8_t)digits[i]) & 15);
    }
    return number;
}

static void collect_listed_file(void *context, const char *name)
{
    for (int which = 0; which < FILES_OF_UNIT && strlen(name) > KEY_LETTERS; which++) {
        const struct listed_file file = {
            {parse_hex_in_file_name(name), parse_hex_in_file_name(name + KEY_DIGITS + 1)},
            (enum log_file_kind)which};
        char proper[DISK_NAME_MAX];
        format_log_file_name(file.key, file.which, proper);
        if (strcmp(name, proper) == 0) {
            write_raw(context, bytes_of(&file, sizeof(file)));
        }
    }
}

static int listed_file_cmp(const void *a, const void *b)
{
    const struct listed_file *one = a;
    const struct listed_file *other = b;
    int order = segment_placement_key_cmp(one->key, other->key);
    return order != 0 ? order : (int)one->which - (int)other->which;
}

static void load_listed_log_file(struct logstore *store, struct listed_file file)
{
    struct stored_log_file *unit = log_files_get_or_create(store, file.key);
    struct log_file_content_summary info = {0};
    struct err_note note;
    if (file.which == FILE_OF_PART) {
        info = read_part_content_summary(store, file.key);
    } else if (file.which == FILE_OF_SEGMENT &&
               read_segment_content_summary(store->disk, file.key, &info, &note) != ERR_OK) {
        logstore_report_disk_error(store, &note);
    }
    const bool has_segment = unit->placement.local.is_present;
    if (!info.copy.is_present ||
        (has_segment && !replica_supersedes_old_replica(info.copy, unit->placement.local))) {
        remove_log_file_ignoring_errors(store->disk, file.key, file.which);
        return;
    }
    if (has_segment) {
        remove_log_file_ignoring_errors(store->disk, file.key, FILE_OF_SEGMENT);
    }
    log_file_set_summary(store, unit, info);
    const bool is_examined = !info.copy.is_sealed && !info.copy.is_damaged;
    if (!store->cfg.holds_metrics &&
        (info.has_samples || (!is_examined && !store->migration.is_marked))) {
        migration_set_samples(store, unit, SAMPLES_PRESENT);
    }
    unit->checks_left = info.copy.covers == UINT32_MAX ? LOGSTORE_CHECKS : 0;
    if (file.key.origin == store->cfg.storage_id) {
        store->open.last_number = file.key.number;
    }
}

enum err files_load_directory(struct logstore *store, struct err_note *note)
{
    struct buf listed;
    buf_init(&listed, (size_t)FILES_OF_UNIT * 2 * LOGSTORE_UNITS_MAX * sizeof(struct listed_file));
    struct writer to = writer_of(&listed);
    enum err err = disk_list(store->disk, collect_listed_file, &to, note);
    if (err == ERR_OK && to.err != ERR_OK) {
        err = err_note_set(note, ERR_IO, "the directory has far more files than a node stores");
    }
    size_t count = listed.len / sizeof(struct listed_file);
    if (err == ERR_OK && count > 0) {
        qsort(listed.data, count, sizeof(struct listed_file), listed_file_cmp);
        err = disk_sync_dir(store->disk, note);
    }
    store->migration.is_marked = !store->cfg.holds_metrics && migration_marker_exists(store->disk);
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        struct listed_file file;
        memcpy(&file, listed.data + i * sizeof(file), sizeof(file));
        load_listed_log_file(store, file);
    }
    buf_done(&listed);
    evictions_load(store->disk, &store->eviction.list);
    losses_load(store);
    if (store->cfg.holds_metrics) {
        compaction_load_links(store);
    }
    return err;
}

/* ---- background tasks ------------------------------------------------------------------------ */

enum err files_scan_part(struct log_file_task *task, struct disk_file *part, struct part_scan *scan)
{
    const struct part_or_segment_file file = {.file = part, .is_sealed = true};
    struct part_reader *reader = part_reader_new();
    scan->to = INT64_MAX;
    scan->progress = &task->job.progress;
    enum err err = part_scan(reader, &file, scan, &task->note);
    part_reader_free(reader);
    return err;
}

static enum err verify_part_or_block(struct log_file_task *task)
{
    return (task->store->cfg.holds_metrics ? series_block_verify : part_verify)(
        task->file, &task->job.progress, &task->note);
}

static enum err rename_temp_file_to_part(struct log_file_task *task)
{
    char name[DISK_NAME_MAX];
    if (task->adds_samples) {
        TRY(migration_remove_marker(task));
    }
    format_log_file_name(task->key, FILE_OF_PART, name);
    TRY(disk_sync(task->file, &task->note));
    TRY(disk_rename(task->file, name, &task->note));
    task->is_renamed = true;
    TRY(disk_sync_dir(task->disk, &task->note));
    struct err_note ignored;
    (void)remove_log_file_gradually(task, FILE_OF_SEGMENT, &ignored);
    return ERR_OK;
}

enum err files_publish_draft(struct log_file_task *task)
{
    TRY(read_part_info(task->store, task->file, &task->info, &task->note));
    return rename_temp_file_to_part(task);
}

static enum err write_sealed_draft(struct log_file_task *task, struct disk_file *segment)
{
    if (task->store->cfg.holds_metrics) {
        const struct series_block_target target = {.file = task->file,
                                                   .segment_bytes = task->info.copy.covers,
                                                   .progress = &task->job.progress};
        struct series_block_summary summary;
        return series_block_seal(segment, &target, &summary, &task->note);
    }
    const struct part_or_segment_file file = {.file = segment, .size = task->info.copy.covers};
    struct part_summary summary;
    return part_seal_with_buffer(&task->store->seal_memory, &file, task->file, &task->job.progress,
                                 &summary, &task->note);
}

static enum err seal_segment_into_part(struct log_file_task *task)
{
    struct err_note *note = &task->note;
    struct disk_file *segment = NULL;
    enum err err = ERR_OK;
    if (task->info.copy.is_damaged && task->info.copy.newest == INT64_MAX) {
        /* Examine the segment again, because reading it may have failed at startup. Otherwise an
         * incomplete write at its end would count as corruption. */
        err = read_segment_content_summary(task->disk, task->key, &task->info, note);
        task->adds_samples |= task->info.has_samples && !task->store->cfg.holds_metrics;
    }
    if (err == ERR_OK) {
        err = files_open(task->disk, task->key, FILE_OF_SEGMENT, &segment, note);
    }
    if (err == ERR_OK) {
        err = files_create(task->disk, task->key, FILE_OF_DRAFT, &task->file, note);
    }
    if (err == ERR_OK) {
        err = write_sealed_draft(task, segment);
    }
    disk_close(segment);
    TRY(err);
    return files_publish_draft(task);
}

static enum err verify_and_install_received_part(struct log_file_task *task)
{
    const struct log_file_replica old = task->info.copy;
    TRY(verify_part_or_block(task));
    TRY(read_part_info(task->store, task->file, &task->info, &task->note));
    if (!replica_supersedes_old_replica(task->info.copy, old)) {
        return err_note_set(&task->note, ERR_CORRUPT,
                            "%s does not match the file that the peer offered", task->file->name);
    }
    if (!task->store->cfg.holds_metrics) {
        TRY(migration_part_has_samples(task, task->file, &task->adds_samples));
    }
    return rename_temp_file_to_part(task);
}

static enum err verify_stored_part(struct log_file_task *task)
{
    TRY(files_open(task->disk, task->key, FILE_OF_PART, &task->file, &task->note));
    disk_uncache(task->file);
    if (task->info.copy.is_damaged) {
        TRY(disk_sync_dir(task->disk, &task->note));
    }
    TRY(read_part_info(task->store, task->file, &task->info, &task->note));
    return verify_part_or_block(task);
}

static enum err purge_deleted_lines_from_part(struct log_file_task *task, struct disk_file *part,
                                              struct deletion_filter *filter)
{
    struct err_note *note = &task->note;
    bool has_deleted = false;
    const struct part_or_segment_file file = {.file = part, .is_sealed = true};
    TRY(part_has_deleted_lines(&file, filter, &task->job.progress, &has_deleted, note));
    if (!has_deleted) {
        return ERR_OK;
    }
    TRY(files_create(task->disk, task->key, FILE_OF_DRAFT, &task->file, note));
    TRY(part_purge(part, filter, task->file, &task->job.progress, note));
    return files_publish_draft(task);
}

static enum err open_and_purge_part(struct log_file_task *task)
{
    struct disk_file *part = NULL;
    struct deletion_filter *filter = NULL;
    TRY(deletion_filter_new(buf_bytes(&task->deletions), task->info.oldest, task->info.copy.newest,
                            &task->job.progress, &filter, &task->note));
    enum err err = files_open(task->disk, task->key, FILE_OF_PART, &part, &task->note);
    if (err == ERR_OK) {
        err = purge_deleted_lines_from_part(task, part, filter);
    }
    disk_close(part);
    deletion_filter_free(filter);
    return err;
}

/* Opens the unit's part for `process`, and replaces the part if that function writes a draft. */
static enum err process_part(struct log_file_task *task,
                             enum err (*process)(struct log_file_task *task,
                                                 struct disk_file *part))
{
    struct disk_file *part = NULL;
    TRY(files_open(task->disk, task->key, FILE_OF_PART, &part, &task->note));
    enum err err = process(task, part);
    disk_close(part);
    if (err != ERR_OK || task->file == NULL) {
        return err;
    }
    return files_publish_draft(task);
}

/* Turns the unit's file into the list of evictions, which needs no free inode and no free block.
 * Until the last step, a crash leaves a corrupt part, so it cannot hide the loss. */
static enum err save_evictions_in_place_of_log_file(struct log_file_task *task)
{
    struct disk_file *file = NULL;
    enum err err = files_open(task->disk, task->key, FILE_OF_PART, &file, &task->note);
    if (err == ERR_NOT_FOUND) { /* A shortened segment would look intact. */
        char name[DISK_NAME_MAX];
        format_log_file_name(task->key, FILE_OF_PART, name);
        TRY(files_open(task->disk, task->key, FILE_OF_SEGMENT, &file, &task->note));
        err = disk_rename(file, name, &task->note);
        err = err == ERR_OK ? disk_sync_dir(task->disk, &task->note) : err;
    }
    err = err == ERR_OK ? evictions_save(task, file) : err;
    disk_close(file);
    return err;
}

static enum err remove_all_forms_of_log_file(struct log_file_task *task)
{
    TRY(file_list_save(task));
    if (task->evictions != NULL && evictions_save(task, NULL) != ERR_OK) {
        TRY(save_evictions_in_place_of_log_file(task));
    }
    for (int which = 0; which < FILES_OF_UNIT; which++) {
        TRY(remove_log_file(task->disk, task->key, (enum log_file_kind)which, &task->note));
    }
    return ERR_OK;
}

static enum err dispatch_task(struct log_file_task *task)
{
    const struct logstore_env *env = &task->store->env;
    switch (task->kind) {
    case UNIT_TASK_CREATE_DIR:
        return env->make_disk(env->self, &task->disk, &task->note);
    case UNIT_TASK_MARK_MIGRATED:
        return migration_create_marker(task);
    case UNIT_TASK_SAVE_LOSSES:
        return losses_save(task);
    case UNIT_TASK_SAVE_FILE_LIST:
        return file_list_save(task);
    case UNIT_TASK_SEAL:
        return seal_segment_into_part(task);
    case UNIT_TASK_INSTALL:
        return verify_and_install_received_part(task);
    case UNIT_TASK_CHECK:
        return verify_stored_part(task);
    case UNIT_TASK_PURGE:
        return open_and_purge_part(task);
    case UNIT_TASK_MEASURE:
        return process_part(task, senders_measure_usage_in_part);
    case UNIT_TASK_EVICT:
        return senders_evict_from_part(task);
    case UNIT_TASK_STRIP:
        return process_part(task, migration_strip_part);
    case UNIT_TASK_DISCARD_DRAFT:
        return remove_log_file(task->disk, task->key, FILE_OF_DRAFT, &task->note);
    case UNIT_TASK_REMOVE:
        return remove_all_forms_of_log_file(task);
    case UNIT_TASK_MERGE:
    case UNIT_TASK_NONE:
        break;
    }
    CHECK_UNREACHABLE();
}

void files_close_draft(struct log_file_task *task)
{
    const enum log_file_task_kind kind = task->kind;
    disk_close(task->file);
    task->file = NULL;
    if (task->err != ERR_OK &&
        (kind == UNIT_TASK_SEAL || kind == UNIT_TASK_INSTALL || kind == UNIT_TASK_PURGE ||
         kind == UNIT_TASK_EVICT || kind == UNIT_TASK_STRIP || kind == UNIT_TASK_MERGE)) {
        remove_log_file_ignoring_errors(task->disk, task->key, FILE_OF_DRAFT);
    }
}

void files_run_task(struct job *job)
{
    struct log_file_task *task = CONTAINER_OF(job, struct log_file_task, job);
    task->err = dispatch_task(task);
    files_close_draft(task);
}
