/* Loads the indexes of block files, reads messages, and scrubs files for corruption.
 *
 * A record that is unreadable or has a wrong checksum is removed from the index, so callers cannot
 * tell a corrupt message from a missing one. */
#include "blocks/blocks_priv.h"
#include "crc/crc32c.h"
#include "mem/mem.h"

enum {
    PAGE_BYTES = 4096
};

/* Opens a block file for reading. If the file is missing or has an I/O error, succeeds with
 * *ret_file set to NULL; the file then reads as zeroes. */
static enum err open_for_read(const struct stream_files *owner, const struct block *block,
                              struct disk_file **ret_file)
{
    *ret_file = NULL;
    enum err err = block_open_file(owner, block, false, ret_file, NULL);
    return err == ERR_NOT_FOUND || err == ERR_IO ? ERR_OK : err;
}

/* Reads `size` bytes, and fills in zeroes for pages that cannot be read. */
static void read_or_zeroes(struct disk_file *file, uint64_t offset, uint8_t *to, size_t size)
{
    size_t got = 0;
    if (file == NULL || disk_read(file, offset, to, size, &got, NULL) == ERR_OK) {
        memset(to + got, 0, size - got);
        return;
    }
    for (size_t at = 0; at < size;) {
        size_t part = PAGE_BYTES - (offset + at) % PAGE_BYTES;
        part = part < size - at ? part : size - at;
        got = disk_read(file, offset + at, to + at, part, &got, NULL) == ERR_OK ? got : 0;
        memset(to + at + got, 0, part - got);
        at += part;
    }
}

/* ---- indexing the contents of a file --------------------------------------------------------- */

/* Rebuilds the file's index by scanning the records in its first `bytes` bytes. */
static void block_rebuild_index(struct stream_files *owner, struct block *block,
                                struct disk_file *file, uint32_t bytes)
{
    uint8_t *all = mem_resize(NULL, bytes + 1);
    read_or_zeroes(file, 0, all, bytes);
    block_index_done(&block->index);
    block->head = (struct block_header){0};
    size_t at = BLOCK_HEAD_BYTES;
    size_t valid_bytes = at;
    struct blocks_message message;
    while (block_find_next_valid_record(bytes_of(all, bytes), block->seed, &at, &message)) {
        size_t size = BLOCKS_RECORD_HEAD + message.bytes.len;
        block_index_add(block, &message, (uint32_t)(at - size));
        valid_bytes += size;
    }
    mem_free(all);
    block->state = BLOCK_CLOSED;
    block_set_size(owner, block, bytes);
    block->synced = file == NULL ? bytes : 0;
    if (valid_bytes != bytes) {
        /* The file is corrupt or has a torn write. Only the stream's rows can tell which. */
        block_mark_corrupt(owner, block);
    }
}

static enum err block_read_header_or_scan(struct stream_files *owner, struct block *block)
{
    struct disk_file *file = NULL;
    TRY(open_for_read(owner, block, &file));
    uint8_t head[BLOCK_HEAD_BYTES];
    uint64_t size = 0;
    read_or_zeroes(file, 0, head, sizeof(head));
    size = file != NULL && disk_size(file, &size, NULL) == ERR_OK ? size : 0;
    size = size < BLOCK_BYTES_MAX ? size : BLOCK_BYTES_MAX;
    if (block_header_decode(head, block->seed, &block->head)) {
        block->state = BLOCK_SEALED;
        block_set_size(owner, block, (uint32_t)size);
        block->synced = block->bytes;
    } else {
        block_rebuild_index(owner, block, file, (uint32_t)size);
    }
    disk_close(file);
    return ERR_OK;
}

enum err stream_files_load_headers(struct stream_files *owner)
{
    enum err err = ERR_OK;
    LIST_FOREACH (link, &owner->files) {
        if (err == ERR_OK && BLOCK_OF(link)->state == BLOCK_UNEXAMINED) {
            err = block_read_header_or_scan(owner, BLOCK_OF(link));
        }
    }
    return err;
}

static bool index_is_valid(const struct block *block)
{
    struct bytes bytes = block_index_as_bytes(&block->index);
    for (uint32_t i = 0; i < block->index.count; i++) {
        const struct block_index_entry *run = &block->index.at[i];
        if ((uint64_t)run->offset + run->bytes > block->head.index_at) {
            return false;
        }
    }
    return crc32c(block->seed, bytes.data, bytes.len) == block->head.index_crc;
}

enum err block_load_index(struct stream_files *owner, struct block *block)
{
    struct block_index *index = &block->index;
    struct disk_file *file = NULL;
    if (block->state != BLOCK_SEALED || index->at != NULL) {
        return ERR_OK;
    }
    TRY(open_for_read(owner, block, &file));
    index->count = block->head.run_count;
    index->at = mem_alloc_array(index->count, sizeof(index->at[0]));
    read_or_zeroes(file, block->head.index_at, (uint8_t *)index->at,
                   block_index_as_bytes(index).len);
    if (!index_is_valid(block)) {
        /* The file will be sealed again later. */
        block_rebuild_index(owner, block, file, block->head.index_at);
    }
    disk_close(file);
    return ERR_OK;
}

void block_unload_index(struct block *block)
{
    if (block != NULL && block->state == BLOCK_SEALED && !block->damaged) {
        block_index_done(&block->index);
    }
}

static bool block_may_contain(const struct block *block, uint64_t first, uint64_t last)
{
    return block->head.first <= last && first <= block->head.last;
}

static enum err block_find_missing_seqs(struct stream_files *owner, struct block *block,
                                        struct blocks_seq_mask *spans, size_t count)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK && spans[i].first <= block->head.last; i++) {
        uint64_t first = spans[i].first;
        if (spans[i].mask != 0 && block_may_contain(block, first, first + (BLOCKS_SPAN - 1))) {
            err = block_load_index(owner, block);
            spans[i].mask &= ~block_index_present_seq_mask(&block->index, first);
        }
    }
    block_unload_index(block);
    return err;
}

enum err stream_files_find_missing_seqs(struct stream_files *owner, uint64_t above,
                                        struct blocks_seq_mask *spans, size_t count)
{
    enum err err = stream_files_load_headers(owner);
    LIST_FOREACH (link, &owner->files) {
        struct block *block = BLOCK_OF(link);
        if (err == ERR_OK && count > 0 && block->number > above &&
            block_may_contain(block, spans[0].first, spans[count - 1].first + (BLOCKS_SPAN - 1))) {
            err = block_find_missing_seqs(owner, block, spans, count);
        }
    }
    return err;
}

enum err blocks_find_missing_seqs(struct block_store *blocks, const struct blocks_stream_key *key,
                                  struct blocks_seq_mask *spans, size_t count)
{
    struct stream_files *owner = stream_files_acquire(blocks, key, false);
    if (owner == NULL) {
        return ERR_OK;
    }
    enum err err = stream_files_find_missing_seqs(owner, 0, spans, count);
    stream_files_release(owner);
    return err;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* State of a read: the open file and the one run of records that is loaded in memory. */
struct block_read_state {
    struct stream_files *owner;
    struct block *block; /* the block that `file` belongs to */
    struct disk_file *file;
    struct buf bytes;
    struct blocks_seq_mask span;
    struct bytes messages[BLOCKS_SPAN];
};

static enum err read_record_run(struct block_read_state *r, struct block *block,
                                struct block_index_entry *run)
{
    if (block != r->block) {
        disk_close(r->file);
        r->block = NULL;
        TRY(open_for_read(r->owner, block, &r->file));
        r->block = block;
    }
    CHECK_OK(buf_reserve(&r->bytes, run->bytes + 1));
    read_or_zeroes(r->file, run->offset, r->bytes.data, run->bytes);
    r->span = (struct blocks_seq_mask){.first = run->span.first};
    struct bytes records = bytes_of(r->bytes.data, run->bytes);
    struct blocks_message message;
    size_t at = 0;
    while (block_find_next_valid_record(records, block->seed, &at, &message)) {
        uint64_t bit = message.seq - r->span.first;
        if (bit < BLOCKS_SPAN) {
            r->span.mask |= UINT64_C(1) << bit;
            r->messages[bit] = message.bytes;
        }
    }
    if ((run->span.mask & ~r->span.mask) != 0) {
        run->span.mask &= r->span.mask;
        r->owner->blocks->damages++;
        block_mark_corrupt(r->owner, block);
    }
    return ERR_OK;
}

static const struct bytes *find_loaded_message(const struct block_read_state *r, uint64_t seq)
{
    return (blocks_seq_mask_rebase(r->span, seq) & 1) != 0 ? &r->messages[seq - r->span.first]
                                                           : NULL;
}

/* Searches the stream's files, newest first, until message `seq` is loaded or no file is left that
 * may contain it. */
static enum err load_message(struct block_read_state *r, uint64_t seq)
{
    struct list *files = &r->owner->files;
    for (struct list *link = files->prev; link != files && find_loaded_message(r, seq) == NULL;
         link = link->prev) {
        struct block *block = BLOCK_OF(link);
        if (!block_may_contain(block, seq, seq)) {
            continue;
        }
        TRY(block_load_index(r->owner, block));
        struct block_index_entry *run = NULL;
        while (find_loaded_message(r, seq) == NULL &&
               (run = block_index_find(&block->index, seq)) != NULL) {
            TRY(read_record_run(r, block, run));
        }
    }
    return ERR_OK;
}

static enum err block_read_begin(struct block_read_state *r, struct block_store *blocks,
                                 const struct blocks_stream_key *key)
{
    *r = (struct block_read_state){.owner = stream_files_acquire(blocks, key, true)};
    buf_init(&r->bytes, BLOCK_BYTES_MAX + 1);
    return stream_files_load_headers(r->owner);
}

static void block_read_end(struct block_read_state *r)
{
    disk_close(r->file);
    buf_done(&r->bytes);
    LIST_FOREACH (link, &r->owner->files) {
        block_unload_index(BLOCK_OF(link));
    }
    stream_files_release(r->owner);
}

enum err blocks_read(struct block_store *blocks, const struct blocks_stream_key *key,
                     struct blocks_read_request *reader)
{
    struct block_read_state r;
    enum err err = block_read_begin(&r, blocks, key);
    bool more = true;
    for (size_t i = 0; i < reader->count && more && err == ERR_OK; i++) {
        err = load_message(&r, reader->seqs[i]);
        more = err == ERR_OK &&
               reader->on_message(reader, i, find_loaded_message(&r, reader->seqs[i]));
    }
    block_read_end(&r);
    return err;
}

/* Drops the file from the page cache. The scrubber calls this before reading, so that it checks the
 * disk rather than the cache, and afterwards, so that it does not fill the cache. */
static void block_drop_page_cache(const struct stream_files *owner, const struct block *block)
{
    struct disk_file *file = NULL;
    if (block_open_file(owner, block, false, &file, NULL) == ERR_OK) {
        disk_uncache(file);
        disk_close(file);
    }
}

enum err blocks_scrub(struct block_store *blocks, const struct blocks_stream_key *key,
                      struct blocks_scrub_cursor *scrub, size_t bytes)
{
    struct block_read_state r;
    enum err err = block_read_begin(&r, blocks, key);
    uint64_t until = scrub->bytes + bytes;
    while (err == ERR_OK && scrub->bytes < until) {
        struct block *block = stream_files_next_block(r.owner, scrub->file);
        scrub->is_finished = block == NULL;
        if (scrub->is_finished) {
            break;
        }
        if (scrub->run == 0) {
            block_drop_page_cache(r.owner, block);
        }
        err = block_load_index(r.owner, block);
        while (err == ERR_OK && scrub->bytes < until && scrub->run < block->index.count) {
            struct block_index_entry *run = &block->index.at[scrub->run++];
            scrub->bytes += run->bytes;
            err = read_record_run(&r, block, run);
        }
        if (err == ERR_OK && scrub->run >= block->index.count) {
            block_drop_page_cache(r.owner, block);
            scrub->file = block->number;
            scrub->run = 0;
        }
    }
    block_read_end(&r);
    return err;
}
