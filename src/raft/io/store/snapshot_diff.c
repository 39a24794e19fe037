/* Compares the current state with an earlier snapshot, and chooses the base for an incremental
 * snapshot (ADR 0031). */
#include "store/snapshot_diff_priv.h"

/* ---- comparing ------------------------------------------------------------------------------- */

struct diff_cursor {
    bool has_ended;
    struct bytes key;
    struct bytes value;
};

/* Moves `row` to the group's first row in the current state if `first` is true, and otherwise to
 * the next row. */
static enum err advance_state_cursor(struct table_txn *view, bool first, struct diff_cursor *row)
{
    uint8_t raw[TABLE_GROUP_BYTES];
    put_u32_be(raw, view->group);
    struct bytes prefix = bytes_of(raw, sizeof(raw));
    enum err err = first ? view->backend->seek(view->self, 0, prefix, &row->key, &row->value)
                         : view->backend->next(view->self, 0, &row->key, &row->value);
    row->has_ended = err != ERR_OK || !bytes_has_prefix(row->key, prefix);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err advance_snapshot_cursor(struct snapshot_chain *chain, struct diff_cursor *row)
{
    if (chain != NULL && snapshot_chain_next(chain, NULL) != ERR_OK) {
        return ERR_IO;
    }
    *row = chain != NULL ? (struct diff_cursor){chain->has_ended, chain->key, chain->value}
                         : (struct diff_cursor){.has_ended = true};
    return ERR_OK;
}

/* Returns the pair of values for the smaller of the two current keys. At least one side must have
 * rows left. */
static struct snapshot_pair pair_current_and_base_row(const struct diff_cursor *now,
                                                      const struct diff_cursor *before)
{
    int order = now->has_ended ? 1 : -1;
    if (!now->has_ended && !before->has_ended) {
        order = bytes_cmp(now->key, before->key);
    }
    return (struct snapshot_pair){.key = order <= 0 ? now->key : before->key,
                                  .now = order <= 0 ? &now->value : NULL,
                                  .before = order >= 0 ? &before->value : NULL,
                                  .is_same = order == 0 && bytes_eq(now->value, before->value)};
}

enum err snapshot_diff_run(const struct snapshot_diff *diff)
{
    struct diff_cursor now = {0};
    struct diff_cursor before = {0};
    TRY(advance_state_cursor(diff->view, true, &now));
    TRY(advance_snapshot_cursor(diff->before, &before));
    while (!(now.has_ended && before.has_ended)) {
        const struct snapshot_pair pair = pair_current_and_base_row(&now, &before);
        if (progress_is_canceled(diff->progress)) {
            return ERR_CANCELED;
        }
        TRY(diff->each(diff->context, &pair));
        if (pair.now != NULL) {
            TRY(advance_state_cursor(diff->view, false, &now));
        }
        if (pair.before != NULL) {
            TRY(advance_snapshot_cursor(diff->before, &before));
        }
    }
    return ERR_OK;
}

/* ---- choosing a base ------------------------------------------------------------------------- */

/* "Waste" is the disk space that a chain of files uses beyond a full snapshot of the same state:
 * rows that were later replaced or removed. Waste is limited to the state's size divided by these
 * values, which bounds disk usage and startup time. */
enum {
    WASTE_PART = 2,
    /* used when disk space is low, so that deleting data really frees space */
    WASTE_PART_SHORT = 32
};

struct diff_size_estimate {
    struct snapshot_size_accumulator whole;
    uint64_t waste;
    /* limit derived from the base's size; above it the comparison stops early */
    uint64_t waste_max;
};

static enum err add_row_pair_to_size_estimate(void *context, const struct snapshot_pair *pair)
{
    struct diff_size_estimate *weight = context;
    if (pair->now != NULL) {
        snapshot_size_add_row(&weight->whole, pair->key, *pair->now);
    } else {
        weight->waste += snapshot_row_size(pair->key, (struct bytes){NULL, 0});
    }
    if (pair->before != NULL && !pair->is_same) {
        weight->waste += snapshot_row_size(pair->key, *pair->before);
    }
    return weight->waste <= weight->waste_max ? ERR_OK : ERR_FULL;
}

/* Returns whether an incremental snapshot on this base is worthwhile, and if so records the base in
 * `header`. This is a dry run that reads every byte of the base chain, so corruption there leads to
 * a full snapshot. */
static bool is_incremental_worthwhile(struct snapshot_diff diff, struct snapshot_header *header)
{
    const struct snapshot_chain *chain = diff.before;
    uint64_t on_disk = 0;
    for (uint32_t i = 0; i < chain->count; i++) {
        on_disk += chain->files[i].end;
    }
    uint64_t size = chain->info.size_bytes;
    uint64_t part = chain->dir->is_short ? WASTE_PART_SHORT : WASTE_PART;
    struct diff_size_estimate weight = {.whole = snapshot_empty_size(&header->meta),
                                        .waste = on_disk > size ? on_disk - size : 0,
                                        .waste_max = size / part};
    diff.each = add_row_pair_to_size_estimate;
    diff.context = &weight;
    /* A file smaller than one chunk is as cheap to write in full as incrementally. */
    if (size < SNAPSHOT_CHUNK_BYTES || chain->count == SNAPSHOT_CHAIN_MAX ||
        snapshot_diff_run(&diff) != ERR_OK || weight.waste > weight.whole.bytes / part) {
        return false;
    }
    header->base = (struct snapshot_base){.index = chain->info.meta.index,
                                          .term = chain->info.meta.term,
                                          .digest = chain->info.digest};
    header->rows = weight.whole.rows;
    header->size_bytes = weight.whole.bytes;
    return true;
}

/* Tries the snapshot `name` as the base. Returns it opened, or NULL if it is unsuitable. Overwrites
 * `name` with the full file at the end of its chain, or with "" if it is itself a full file. */
static struct snapshot_chain *try_snapshot_as_base(struct snapshot_dir *dir,
                                                   char name[SNAPSHOT_NAME_MAX],
                                                   struct snapshot_diff *diff,
                                                   struct snapshot_header *header)
{
    struct snapshot_chain *again = NULL;
    diff->before = NULL;
    enum err err = snapshot_chain_open(dir, name, NULL, SNAPSHOT_READ_ROWS, &diff->before, NULL);
    if (err == ERR_OK) {
        err = snapshot_chain_open(dir, name, NULL, SNAPSHOT_READ_ROWS, &again, NULL);
    }
    name[0] = '\0';
    if (err == ERR_OK && again->count > 1) {
        memcpy(name, again->files[again->count - 1].name, SNAPSHOT_NAME_MAX);
    }
    if (err != ERR_OK || !is_incremental_worthwhile(*diff, header)) {
        snapshot_chain_close(again);
        again = NULL;
    }
    snapshot_chain_close(diff->before);
    return again;
}

/* Tries the newest snapshot as the base, and then the full file at the end of its chain. The full
 * file is better when the same rows change repeatedly, because the waste is then in the files in
 * between. */
struct snapshot_chain *snapshot_diff_choose(struct snapshot_dir *dir, struct table_txn *view,
                                            struct progress *progress,
                                            struct snapshot_header *header)
{
    struct snapshot_info newest;
    size_t count = 0;
    /* Write a full file if a snapshot at this index or later exists. A newer file may use a file of
     * this name as its base, and its chain must not become longer. */
    if (snapshot_list(dir, header->group, NULL, 1, &newest, &count) != ERR_OK || count == 0 ||
        newest.meta.index >= header->meta.index) {
        return NULL;
    }
    struct snapshot_diff diff = {.view = view, .progress = progress};
    struct snapshot_chain *base = NULL;
    while (base == NULL && newest.name[0] != '\0') {
        base = try_snapshot_as_base(dir, newest.name, &diff, header);
    }
    return base;
}
