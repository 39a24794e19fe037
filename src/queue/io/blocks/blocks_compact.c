/* Reclaims disk space by deleting and compacting block files.
 *
 * A file is compacted when less than a quarter of it is still needed and that amount has not
 * changed since the previous check. A file that a queue is still working through is skipped,
 * because it can soon be deleted entirely. Small files are also merged when a stream has more than
 * SMALL_FILES of them, and a corrupt file is rewritten after its repair. */
#include "blocks/blocks_priv.h"
#include "mem/mem.h"

enum {
    WEIGH_FILES = 8, /* files checked for compaction per call */
    SPARSE_PART = 4,
    SMALL_PART = 16, /* a file is small if it is below 1/SMALL_PART of the full size */
    SMALL_FILES = 8, /* small files tolerated per stream; every restart leaves one behind */
    MOVE_SPANS = 16,
    MOVE_BYTES = 1024 * 1024
};

/* The messages of a file that are still needed and have no copy in a newer file. */
struct weight {
    struct blocks_span *spans;
    size_t count;
    uint32_t bytes;
};

static enum err block_weigh(struct shelf *shelf, struct block *block, struct blocks_judge *judge,
                            struct weight *weight)
{
    enum err err = block_wake(shelf, block);
    const struct block_stretch *stretches = block->index.at;
    weight->count = block->index.count;
    weight->spans = mem_alloc_array(weight->count, sizeof(weight->spans[0]));
    for (size_t i = 0; i < weight->count; i++) {
        struct blocks_span wanted = {0};
        struct blocks_span span = stretches[i].span;
        span.mask &=
            judge->next(judge, span.first, &wanted) ? blocks_span_at(wanted, span.first) : 0;
        weight->spans[i] = span;
    }
    if (err == ERR_OK) {
        err = shelf_lacks(shelf, block->number, weight->spans, weight->count);
    }
    for (size_t i = 0; i < weight->count; i++) {
        if (weight->spans[i].mask != 0) {
            weight->bytes += stretches[i].bytes /
                             (uint32_t)__builtin_popcountll(stretches[i].span.mask) *
                             (uint32_t)__builtin_popcountll(weight->spans[i].mask);
        }
    }
    block_rest(block);
    return err;
}

/* ---- moving messages ------------------------------------------------------------------------- */

struct moving {
    struct blocks_reader reader;
    uint64_t seqs[MOVE_SPANS * BLOCKS_SPAN];
    struct blocks_message messages[MOVE_SPANS * BLOCKS_SPAN];
    size_t taken;
    bool lacks;
    struct arena bytes;
};

static bool moving_take(struct blocks_reader *reader, size_t at, const struct bytes *message)
{
    struct moving *m = CONTAINER_OF(reader, struct moving, reader);
    if (message == NULL) {
        m->lacks = true;
        return false;
    }
    m->messages[m->taken++] = (struct blocks_message){
        reader->seqs[at], bytes_of(arena_dup(&m->bytes, *message), message->len)};
    return m->bytes.used < MOVE_BYTES;
}

static enum err move_spans(struct shelf *shelf, struct moving *m, const struct blocks_span *spans,
                           size_t count, struct err_note *note)
{
    m->reader = (struct blocks_reader){.seqs = m->seqs, .take = moving_take};
    for (size_t i = 0; i < count; i++) {
        for (uint64_t left = spans[i].mask; left != 0; left &= left - 1) {
            m->seqs[m->reader.count++] = spans[i].first + (uint64_t)__builtin_ctzll(left);
        }
    }
    enum err err = ERR_OK;
    while (err == ERR_OK && m->reader.count > 0 && !m->lacks) {
        m->taken = 0;
        arena_reset(&m->bytes);
        err = blocks_read(shelf->blocks, &shelf->key, &m->reader);
        if (err == ERR_OK) {
            err =
                blocks_append(shelf->blocks, &shelf->key, BLOCKS_OLD, m->messages, m->taken, note);
        }
        m->reader.seqs += m->taken;
        m->reader.count -= m->taken;
    }
    return err;
}

/* Moves the file's needed messages to another file, then deletes the file. The file set is unlocked
 * during the copy, so other threads may use it. If corruption is found, the file is kept until it
 * has been repaired. */
static enum err block_move(struct shelf *shelf, struct block *block, const struct weight *weight,
                           struct err_note *note)
{
    struct moving *m = mem_alloc(sizeof(*m));
    arena_init(&m->bytes, BLOCK_STRETCH_BYTES, MOVE_BYTES + 2 * BLOCKS_MESSAGE_MAX);
    block_close(shelf, block);
    shelf_unlock(shelf);
    enum err err = ERR_OK;
    for (size_t i = 0; i < weight->count && err == ERR_OK; i += MOVE_SPANS) {
        size_t left = weight->count - i;
        err = move_spans(shelf, m, weight->spans + i, left < MOVE_SPANS ? left : MOVE_SPANS, note);
    }
    shelf_lock(shelf);
    if (err == ERR_OK) {
        err = shelf_sync(shelf, note);
    }
    shelf_unlock(shelf);
    if (err == ERR_OK) {
        err = blocks_sync_names(shelf->blocks, note);
    }
    shelf_lock(shelf);
    if (err == ERR_OK && !m->lacks) {
        block_remove(shelf, block);
    }
    arena_done(&m->bytes);
    mem_free(m);
    return err;
}

/* ---- choosing files to compact --------------------------------------------------------------- */

static bool block_is_small(const struct shelf *shelf, const struct block *block)
{
    return block->state != BLOCK_OPEN && block->bytes < shelf->blocks->file_bytes / SMALL_PART;
}

static bool shelf_is_crowded(struct shelf *shelf)
{
    uint32_t small = 0;
    LIST_FOREACH (link, &shelf->files) {
        small += block_is_small(shelf, BLOCK_OF(link)) ? 1 : 0;
    }
    return small > SMALL_FILES;
}

/* Deletes one file that holds no needed message, and returns whether there was such a file. Only
 * one is deleted per call, because a deletion takes milliseconds while the file set is locked. */
static bool remove_unwanted(struct shelf *shelf, struct blocks_judge *judge)
{
    LIST_FOREACH (link, &shelf->files) {
        struct block *block = BLOCK_OF(link);
        struct blocks_span wanted = {0};
        if ((!block->damaged || judge->whole) &&
            (!judge->next(judge, block->head.first, &wanted) || wanted.first > block->head.last)) {
            block_remove(shelf, block);
            return true;
        }
    }
    return false;
}

static enum err block_tidy(struct shelf *shelf, struct block *block, struct blocks_judge *judge,
                           bool crowded, struct err_note *note)
{
    struct weight weight = {0};
    enum err err = block_weigh(shelf, block, judge, &weight);
    bool sparse = weight.bytes < block->bytes / SPARSE_PART &&
                  block->bytes - weight.bytes > shelf->blocks->file_bytes / SMALL_PART / SMALL_PART;
    bool rests = block->weighed == weight.bytes + 1;
    bool moves =
        weight.bytes == 0 || (sparse && rests) || (crowded && block_is_small(shelf, block));
    block->weighed = weight.bytes + 1;
    if (err == ERR_OK && (block->damaged ? judge->whole : moves)) {
        err = block_move(shelf, block, &weight, note);
    } else if (sparse && !block->damaged) {
        shelf->restless = true;
    }
    mem_free(weight.spans);
    return err;
}

/* True if a closed, intact file is not yet sealed. Files from earlier starts count too: sealing
 * them saves the next start from scanning them. */
static bool shelf_has_unsealed(struct shelf *shelf)
{
    LIST_FOREACH (link, &shelf->files) {
        if (BLOCK_OF(link)->state == BLOCK_CLOSED && !BLOCK_OF(link)->damaged) {
            return true;
        }
    }
    return false;
}

enum err blocks_tidy(struct blocks *blocks, const struct blocks_key *key,
                     struct blocks_judge *judge, struct err_note *note)
{
    struct shelf *shelf = shelf_take(blocks, key, true);
    enum err err = shelf_see(shelf);
    bool crowded = shelf_is_crowded(shelf);
    judge->busy = err == ERR_OK && remove_unwanted(shelf, judge);
    judge->again = true;
    for (int i = 0; i < WEIGH_FILES && err == ERR_OK && !judge->busy; i++) {
        struct block *block = shelf_after(shelf, shelf->weighed);
        shelf->weighed = block != NULL ? block->number : 0;
        if (block == NULL) {
            judge->again = shelf->restless;
            shelf->restless = false;
            break;
        }
        err = block_tidy(shelf, block, judge, crowded, note);
    }
    if (err == ERR_OK && !judge->busy && shelf_has_unsealed(shelf)) {
        err = shelf_sync(shelf, note);
    }
    shelf_give(shelf);
    return err;
}

/* ---- truncating a stream --------------------------------------------------------------------- */

struct cutting {
    struct blocks_judge judge;
    uint64_t last;
};

static bool cutting_next(struct blocks_judge *judge, uint64_t from, struct blocks_span *ret_span)
{
    uint64_t last = CONTAINER_OF(judge, struct cutting, judge)->last;
    uint64_t more = last - from;
    *ret_span = (struct blocks_span){
        from, more < BLOCKS_SPAN ? UINT64_MAX >> (BLOCKS_SPAN - 1 - more) : UINT64_MAX};
    return from <= last;
}

enum err blocks_cut(struct blocks *blocks, const struct blocks_key *key, uint64_t last,
                    struct err_note *note)
{
    struct cutting cutting = {.judge.next = cutting_next, .last = last};
    struct shelf *shelf = shelf_take(blocks, key, true);
    enum err err = shelf_see(shelf);
    struct block *block = NULL;
    uint64_t number = 0;
    block_close(shelf, shelf->open[BLOCKS_OLD]);
    while (err == ERR_OK && (block = shelf_after(shelf, number)) != NULL) {
        struct weight weight = {0};
        number = block->number;
        if (block->head.last > last) {
            err = block_weigh(shelf, block, &cutting.judge, &weight);
            if (err == ERR_OK) {
                err = block_move(shelf, block, &weight, note);
            }
            /* Visit this number again. If the move found corruption, the file still exists, and the
             * next attempt moves it without the corrupt records. */
            number--;
        }
        mem_free(weight.spans);
    }
    blocks->names++;
    shelf_give(shelf);
    return err;
}
