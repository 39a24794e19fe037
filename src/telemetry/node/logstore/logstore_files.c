/* Implements all blocking I/O of the log store: reading the directory at startup, and the work of
 * background tasks.
 *
 * A unit's files are named NUMBER-ORIGIN.seg, .part and .new, with both numbers in hexadecimal. A
 * part is synced before it gets its final name, and that name is synced before the segment is
 * deleted. */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "part/part_purge.h"
#include "segment/segment.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    KEY_DIGITS = 16,
    KEY_LETTERS = 2 * KEY_DIGITS + 1
};

static const char *const ENDINGS[FILES_OF_UNIT] = {"seg", "part", "new"};

static void name_unit_file(struct segment_placement_key key, enum unit_file which,
                           char name[DISK_NAME_MAX])
{
    (void)snprintf(name, DISK_NAME_MAX, "%016llx-%016llx.%s", (unsigned long long)key.number,
                   (unsigned long long)key.origin, ENDINGS[which]);
}

enum err files_open(struct disk *disk, struct segment_placement_key key, enum unit_file which,
                    struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    name_unit_file(key, which, name);
    return disk_open(disk, name, ret_file, note);
}

static enum err remove_unit_file(struct disk *disk, struct segment_placement_key key,
                                 enum unit_file which, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    name_unit_file(key, which, name);
    enum err err = disk_remove(disk, name, note);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Deletes a file of a unit, ignoring errors. If that fails, the file is deleted later together with
 * its unit, or at the next start. */
static void discard_unit_file(struct disk *disk, struct segment_placement_key key,
                              enum unit_file which)
{
    struct err_note ignored;
    (void)remove_unit_file(disk, key, which, &ignored);
}

enum err files_create(struct disk *disk, struct segment_placement_key key, enum unit_file which,
                      struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    name_unit_file(key, which, name);
    TRY(remove_unit_file(disk, key, which, note));
    return disk_create(disk, name, ret_file, note);
}

/* ---- examining file contents ----------------------------------------------------------------- */

static enum err read_part_facts(struct disk_file *file, struct unit_facts *facts,
                                struct err_note *note)
{
    struct part_summary summary;
    TRY(disk_size(file, &facts->bytes, note));
    TRY(part_summary_read(file, &summary, note));
    facts->oldest = summary.oldest;
    facts->copy = (struct copy){.is_there = true,
                                .is_sealed = true,
                                .is_damaged = summary.damaged_bytes > 0,
                                .covers = (uint32_t)summary.segment_bytes,
                                .newest = summary.newest};
    return ERR_OK;
}

static struct unit_facts examine_part(struct disk *disk, struct segment_placement_key key)
{
    struct err_note note;
    struct disk_file *file = NULL;
    struct unit_facts facts = {0};
    enum err err = files_open(disk, key, FILE_OF_PART, &file, &note);
    if (err == ERR_OK) {
        err = read_part_facts(file, &facts, &note);
    }
    disk_close(file);
    if (err != ERR_OK) {
        /* The error may be temporary, so unless the part is known to be corrupt, `covers` is set so
         * that no other copy replaces it. A unit's log lines are at most one day newer than its
         * creation time. */
        clk_ms began_ms = key.number >> LOGSTORE_TIME_SHIFT;
        facts.copy = (struct copy){.is_there = true,
                                   .is_sealed = true,
                                   .is_damaged = true,
                                   .covers = err == ERR_CORRUPT ? 0 : UINT32_MAX,
                                   .newest = (int64_t)(CLK_MS(began_ms) + CLK_S(24 * 3600))};
    }
    return facts;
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
static bool walk_segment(struct bytes all, struct unit_facts *facts, size_t *last)
{
    struct copy *copy = &facts->copy;
    while (copy->covers < all.len) {
        struct segment_record record;
        enum err err = segment_record_read(bytes_from(all, copy->covers), &record);
        if (err != ERR_OK) {
            return err == ERR_INCOMPLETE || is_torn_record(all, copy->covers);
        }
        facts->oldest =
            !copy->is_there || record.oldest < facts->oldest ? record.oldest : facts->oldest;
        copy->newest = record.newest > copy->newest ? record.newest : copy->newest;
        *last = copy->covers;
        copy->covers += (uint32_t)record.size;
        copy->is_there = true;
    }
    return true;
}

/* Rewrites and syncs the end of a segment. The OS can return data that is not on disk: after the
 * process was killed, and indefinitely after a failed sync. Another node will rely on these bytes,
 * so they must be written again. */
static enum err repeat_last_write(struct disk_file *file, struct bytes sound, size_t last)
{
    struct err_note note;
    const size_t from = last > LOGSTORE_WRITE_BYTES ? last - LOGSTORE_WRITE_BYTES : 0;
    TRY(disk_write(file, from, bytes_from(sound, from), &note));
    return disk_sync(file, &note);
}

/* Reads a segment and fills in `info`. If the segment cannot be read, `info` is still set: it
 * then describes a corrupt segment that may contain log lines of any time. */
static enum err examine_segment(struct disk *disk, struct segment_placement_key key,
                                struct unit_facts *facts, struct err_note *note)
{
    struct disk_file *file = NULL;
    *facts = (struct unit_facts){0};
    enum err err = files_open(disk, key, FILE_OF_SEGMENT, &file, note);
    if (err == ERR_OK) {
        err = disk_size(file, &facts->bytes, note);
    }
    const bool fits = err == ERR_OK && facts->bytes < SEGMENT_BYTES_MAX;
    size_t size = fits ? facts->bytes : SEGMENT_BYTES_MAX;
    size_t last = 0;
    uint8_t *all = mem_resize(NULL, size + 1);
    if (err == ERR_OK) {
        err = disk_read(file, 0, all, size, &size, note);
    }
    if (err != ERR_OK || !walk_segment(bytes_of(all, size), facts, &last)) {
        facts->oldest = 0;
        facts->copy = (struct copy){
            .is_there = true, .is_damaged = true, .covers = (uint32_t)size, .newest = INT64_MAX};
    } else if (facts->copy.is_there) {
        facts->copy.is_damaged =
            repeat_last_write(file, bytes_of(all, facts->copy.covers), last) != ERR_OK;
    }
    mem_free(all);
    disk_close(file);
    return err;
}

/* ---- loading at startup ---------------------------------------------------------------------- */

struct listed_file {
    struct segment_placement_key key;
    enum unit_file which;
};

static uint64_t number_in_name(const char *digits)
{
    uint64_t number = 0;
    for (size_t i = 0; i < KEY_DIGITS; i++) {
        number = number << 4 | ((unsigned)text_hex_digit((uint8_t)digits[i]) & 15);
    }
    return number;
}

static void note_listed_file(void *context, const char *name)
{
    for (int which = 0; which < FILES_OF_UNIT && strlen(name) > KEY_LETTERS; which++) {
        const struct listed_file file = {
            {number_in_name(name), number_in_name(name + KEY_DIGITS + 1)}, (enum unit_file)which};
        char proper[DISK_NAME_MAX];
        name_unit_file(file.key, file.which, proper);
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

static void load_unit_file(struct logstore *store, struct listed_file file)
{
    struct unit *unit = units_get(store, file.key);
    struct unit_facts facts = {0};
    struct err_note note;
    if (file.which == FILE_OF_PART) {
        facts = examine_part(store->disk, file.key);
    } else if (file.which == FILE_OF_SEGMENT &&
               examine_segment(store->disk, file.key, &facts, &note) != ERR_OK) {
        logstore_complain(store, &note);
    }
    const bool has_segment = unit->is.mine.is_there;
    if (!facts.copy.is_there || (has_segment && !copy_replaces(facts.copy, unit->is.mine))) {
        discard_unit_file(store->disk, file.key, file.which);
        return;
    }
    if (has_segment) {
        discard_unit_file(store->disk, file.key, FILE_OF_SEGMENT);
    }
    unit_set(store, unit, facts);
    unit->checks_left = facts.copy.covers == UINT32_MAX ? LOGSTORE_CHECKS : 0;
    if (file.key.origin == store->cfg.storage_id) {
        store->open.last_number = file.key.number;
    }
}

enum err files_load(struct logstore *store, struct err_note *note)
{
    struct buf listed;
    buf_init(&listed, (size_t)FILES_OF_UNIT * 2 * LOGSTORE_UNITS_MAX * sizeof(struct listed_file));
    struct writer to = writer_of(&listed);
    enum err err = disk_list(store->disk, note_listed_file, &to, note);
    if (err == ERR_OK && to.err != ERR_OK) {
        err = err_note_set(note, ERR_IO, "the directory has far more files than a node stores");
    }
    size_t count = listed.len / sizeof(struct listed_file);
    if (err == ERR_OK && count > 0) {
        qsort(listed.data, count, sizeof(struct listed_file), listed_file_cmp);
        err = disk_sync_dir(store->disk, note);
    }
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        struct listed_file file;
        memcpy(&file, listed.data + i * sizeof(file), sizeof(file));
        load_unit_file(store, file);
    }
    buf_done(&listed);
    return err;
}

/* ---- background tasks ------------------------------------------------------------------------ */

static enum err make_draft_the_part(struct chore *chore)
{
    char name[DISK_NAME_MAX];
    name_unit_file(chore->key, FILE_OF_PART, name);
    TRY(disk_sync(chore->file, &chore->note));
    TRY(disk_rename(chore->file, name, &chore->note));
    chore->is_renamed = true;
    TRY(disk_sync_dir(chore->disk, &chore->note));
    discard_unit_file(chore->disk, chore->key, FILE_OF_SEGMENT);
    return ERR_OK;
}

static enum err seal_unit(struct chore *chore)
{
    struct err_note *note = &chore->note;
    struct disk_file *segment = NULL;
    struct part_summary summary;
    enum err err = ERR_OK;
    if (chore->facts.copy.is_damaged && chore->facts.copy.newest == INT64_MAX) {
        /* Examine the segment again, because reading it may have failed at startup. Otherwise an
         * incomplete write at its end would count as corruption. */
        err = examine_segment(chore->disk, chore->key, &chore->facts, note);
    }
    if (err == ERR_OK) {
        err = files_open(chore->disk, chore->key, FILE_OF_SEGMENT, &segment, note);
    }
    if (err == ERR_OK) {
        err = files_create(chore->disk, chore->key, FILE_OF_DRAFT, &chore->file, note);
    }
    if (err == ERR_OK) {
        const struct part_file file = {.file = segment, .size = chore->facts.copy.covers};
        err = part_seal_using(&chore->store->seal_memory, &file, chore->file, &chore->job.progress,
                              &summary, note);
    }
    disk_close(segment);
    TRY(err);
    TRY(read_part_facts(chore->file, &chore->facts, note));
    return make_draft_the_part(chore);
}

static enum err install_part(struct chore *chore)
{
    const struct copy old = chore->facts.copy;
    TRY(part_verify(chore->file, &chore->job.progress, &chore->note));
    TRY(read_part_facts(chore->file, &chore->facts, &chore->note));
    if (!copy_replaces(chore->facts.copy, old)) {
        return err_note_set(&chore->note, ERR_CORRUPT,
                            "%s does not match the file that the peer offered", chore->file->name);
    }
    return make_draft_the_part(chore);
}

static enum err check_part(struct chore *chore)
{
    TRY(files_open(chore->disk, chore->key, FILE_OF_PART, &chore->file, &chore->note));
    disk_uncache(chore->file);
    if (chore->facts.copy.is_damaged) {
        TRY(disk_sync_dir(chore->disk, &chore->note));
    }
    TRY(read_part_facts(chore->file, &chore->facts, &chore->note));
    return part_verify(chore->file, &chore->job.progress, &chore->note);
}

static enum err purge_open_part(struct chore *chore, struct disk_file *part,
                                struct deletion_filter *filter)
{
    struct err_note *note = &chore->note;
    bool has_deleted = false;
    const struct part_file file = {.file = part, .is_sealed = true};
    TRY(part_has_deleted(&file, filter, &chore->job.progress, &has_deleted, note));
    if (!has_deleted) {
        return ERR_OK;
    }
    TRY(files_create(chore->disk, chore->key, FILE_OF_DRAFT, &chore->file, note));
    TRY(part_purge(part, filter, chore->file, &chore->job.progress, note));
    TRY(read_part_facts(chore->file, &chore->facts, note));
    return make_draft_the_part(chore);
}

static enum err purge_part(struct chore *chore)
{
    struct disk_file *part = NULL;
    struct deletion_filter *filter = NULL;
    TRY(deletion_filter_new(buf_bytes(&chore->deletions), chore->facts.oldest,
                            chore->facts.copy.newest, &chore->job.progress, &filter, &chore->note));
    enum err err = files_open(chore->disk, chore->key, FILE_OF_PART, &part, &chore->note);
    if (err == ERR_OK) {
        err = purge_open_part(chore, part, filter);
    }
    disk_close(part);
    deletion_filter_free(filter);
    return err;
}

static enum err remove_unit_files(struct chore *chore)
{
    for (int which = 0; which < FILES_OF_UNIT; which++) {
        TRY(remove_unit_file(chore->disk, chore->key, (enum unit_file)which, &chore->note));
    }
    return ERR_OK;
}

static enum err do_chore(struct chore *chore)
{
    const struct logstore_env *env = &chore->store->env;
    switch (chore->kind) {
    case CHORE_MAKE_DISK:
        return env->make_disk(env->self, &chore->disk, &chore->note);
    case CHORE_SEAL:
        return seal_unit(chore);
    case CHORE_INSTALL:
        return install_part(chore);
    case CHORE_CHECK:
        return check_part(chore);
    case CHORE_PURGE:
        return purge_part(chore);
    case CHORE_SCRAP:
        return remove_unit_file(chore->disk, chore->key, FILE_OF_DRAFT, &chore->note);
    case CHORE_REMOVE:
        return remove_unit_files(chore);
    case CHORE_NONE:
        break;
    }
    CHECK_UNREACHABLE();
}

void files_work(struct job *job)
{
    struct chore *chore = CONTAINER_OF(job, struct chore, job);
    chore->err = do_chore(chore);
    disk_close(chore->file);
    chore->file = NULL;
    if (chore->err != ERR_OK &&
        (chore->kind == CHORE_SEAL || chore->kind == CHORE_INSTALL || chore->kind == CHORE_PURGE)) {
        discard_unit_file(chore->disk, chore->key, FILE_OF_DRAFT);
    }
}
