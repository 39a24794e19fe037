/* Reads a snapshot piece by piece, to send it to a peer or into a backup.
 *
 * The consumer always gets a full file. For a chain of incremental files, the full file is
 * generated during the read, one chunk at a time, with exactly the bytes that snapshot_write would
 * have written. */
#include "store/snapshot_chain_priv.h"

#include "store/store_priv.h"

#include "mem/mem.h"

struct snapshot_source {
    struct snapshot_chain *chain;
    /* Only for a chain of incremental files: the piece generated last, and its offset in the full
     * file. */
    struct snapshot_pack pack;
    uint64_t piece_at;
};

static enum err restart_source(struct snapshot_source *source, const struct snapshot_dir *dir,
                               const char *name)
{
    struct snapshot_chain *chain = NULL;
    TRY(snapshot_chain_open(dir, name, NULL, SNAPSHOT_READ_ROWS, &chain, NULL));
    snapshot_chain_close(source->chain);
    snapshot_pack_done(&source->pack);
    source->chain = chain;
    source->piece_at = 0;
    const struct snapshot_header whole = {.group = chain->info.group, .meta = chain->info.meta};
    return snapshot_pack_begin(&source->pack, &whole);
}

enum err snapshot_source_open(struct snapshot_dir *dir, const char *name,
                              struct snapshot_source **ret_source)
{
    struct snapshot_source *source = mem_alloc(sizeof(*source));
    enum err err = restart_source(source, dir, name);
    if (err != ERR_OK) {
        snapshot_source_close(source);
        return err;
    }
    *ret_source = source;
    return ERR_OK;
}

uint64_t snapshot_source_size(const struct snapshot_source *source)
{
    return source->chain->info.size_bytes;
}

static enum err generate_next_piece(struct snapshot_source *source)
{
    struct snapshot_chain *chain = source->chain;
    enum err err = ERR_OK;
    source->piece_at += snapshot_pack_ready(&source->pack).len;
    do {
        err = snapshot_chain_next(chain, NULL);
        if (err == ERR_OK) {
            err = chain->has_ended ? snapshot_pack_end(&source->pack, &chain->info.digest)
                                   : snapshot_pack_row(&source->pack, chain->key, &chain->value);
        }
    } while (err == ERR_OK && snapshot_pack_ready(&source->pack).len == 0);
    return err;
}

/* Generates pieces until the current piece contains `offset` or is the last piece. */
static enum err generate_until_offset(struct snapshot_source *source, uint64_t offset)
{
    while (!source->chain->has_ended &&
           offset - source->piece_at >= snapshot_pack_ready(&source->pack).len) {
        TRY(generate_next_piece(source));
    }
    return ERR_OK;
}

enum err snapshot_source_read(struct snapshot_source *source, uint64_t offset, uint8_t *dest,
                              size_t len, size_t *ret_len)
{
    enum err err = ERR_OK;
    if (offset < source->piece_at) {
        err = restart_source(source, source->chain->dir, source->chain->info.name);
    }
    if (err == ERR_OK && source->chain->count == 1) {
        return fs_read_at(source->chain->files[0].fd, dest, len, offset, ret_len);
    }
    size_t done = 0;
    while (err == ERR_OK) {
        err = generate_until_offset(source, offset + done);
        struct bytes piece = snapshot_pack_ready(&source->pack);
        uint64_t at = offset + done - source->piece_at;
        if (err != ERR_OK || at >= piece.len) {
            break;
        }
        size_t more = piece.len - at < len - done ? (size_t)(piece.len - at) : len - done;
        memcpy(dest + done, piece.data + at, more);
        done += more;
        if (done == len) {
            break;
        }
    }
    *ret_len = done;
    return err;
}

void snapshot_source_close(struct snapshot_source *source)
{
    if (source != NULL) {
        snapshot_chain_close(source->chain);
        snapshot_pack_done(&source->pack);
        mem_free(source);
    }
}
