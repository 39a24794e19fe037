/* Reads the rows of a snapshot by merging its file with the chain of base files that it depends
 * on. */
#include "store/snapshot_chain_priv.h"

#include "check/check.h"
#include "mem/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>

static enum err describe_chain_error(const struct snapshot_chain *chain,
                                     const struct snapshot_input *in, enum err err,
                                     struct err_note *note)
{
    if (err == ERR_OK) {
        return ERR_OK;
    }
    /* An uploaded file is named without a path, because local paths mean nothing to the client that
     * sent it. */
    const char *path = chain->dir != NULL ? chain->dir->path : "";
    const char *slash = chain->dir != NULL ? "/" : "";
    if (in->problem == NULL) {
        return err_note_set(note, err, "%s%s%s: %s", path, slash, in->name, err_text(err));
    }
    return err_note_set(note, err, "%s%s%s: %s (in the part at byte %llu of %llu)", path, slash,
                        in->name, in->problem, (unsigned long long)in->piece,
                        (unsigned long long)in->end);
}

/* ---- opening --------------------------------------------------------------------------------- */

/* Adds a file to the chain and takes ownership of `fd`. If `fd` is -1, returns the error in
 * errno. */
static enum err add_chain_file(struct snapshot_chain *chain, int fd, const char *name,
                               const struct snapshot_part *part, struct err_note *note)
{
    if (fd < 0) {
        return err_note_set(note, err_from_errno(errno), "%s/%s: %s",
                            chain->dir != NULL ? chain->dir->path : "", name,
                            strerrordesc_np(errno));
    }
    chain->is_taken[chain->count] = true;
    struct snapshot_input *in = &chain->files[chain->count++];
    return describe_chain_error(chain, in, snapshot_input_open(in, fd, name, part), note);
}

static bool snapshot_file_was_deleted(const struct snapshot_input *in)
{
    struct stat st;
    return fstat(in->fd, &st) == 0 && st.st_nlink == 0;
}

static bool is_expected_base(const struct snapshot_input *in, const struct snapshot_header *of)
{
    return in->header.group == of->group && in->header.meta.index == of->base.index &&
           in->header.meta.term == of->base.term &&
           table_digest_eq(&in->trailer.digest, &of->base.digest);
}

static enum err open_base_file(struct snapshot_chain *chain, struct err_note *note)
{
    struct snapshot_input *above = &chain->files[chain->count - 1];
    const struct snapshot_header *header = &above->header;
    char name[SNAPSHOT_NAME_MAX];
    snapshot_name(header->group, header->base.index, header->base.term, "", name);
    if (chain->dir == NULL) {
        return err_note_set(note, ERR_CORRUPT,
                            "%s is an incremental snapshot based on %s: create a full snapshot "
                            "with flotilla cluster snapshot save",
                            above->name, name);
    }
    if (chain->count == SNAPSHOT_CHAIN_MAX) {
        enum err err = snapshot_input_set_corrupt(&chain->files[0],
                                                  "its chain of incremental snapshots is too long");
        return describe_chain_error(chain, &chain->files[0], err, note);
    }
    int fd = openat(chain->dir->fd, name, O_RDONLY | O_CLOEXEC);
    enum err err = add_chain_file(chain, fd, name, NULL, note);
    struct snapshot_input *base = &chain->files[chain->count - 1];
    if (err == ERR_OK) {
        err = describe_chain_error(chain, base, snapshot_input_read_trailer(base), note);
    }
    if ((err == ERR_NOT_FOUND && !snapshot_file_was_deleted(above)) ||
        (err == ERR_OK && !is_expected_base(base, header))) {
        return err_note_set(
            note, ERR_CORRUPT, "%s/%s is an incremental snapshot based on %s, which %s",
            chain->dir->path, above->name, name,
            err == ERR_OK ? "belongs to a different state" : "is not in the same directory");
    }
    return err;
}

static void fill_chain_info(struct snapshot_chain *chain)
{
    const struct snapshot_input *top = &chain->files[0];
    struct snapshot_info *info = &chain->info;
    memcpy(info->name, top->name, sizeof(info->name));
    info->group = top->header.group;
    info->meta = top->header.meta;
    info->base = top->header.base.index;
    info->root = chain->files[chain->count - 1].header.meta.index;
    info->file_bytes = top->end - top->begin;
    info->size_bytes = info->base != 0 ? top->header.size_bytes : info->file_bytes;
    if (info->base != 0) { /* only the declared size of an incremental snapshot needs verifying */
        chain->size = snapshot_empty_size(&info->meta);
    }
}

static enum err chain_new(const struct snapshot_dir *dir, int fd, const char *name,
                          const struct snapshot_part *part, struct snapshot_chain **ret_chain,
                          struct err_note *note)
{
    int cause = errno;
    struct snapshot_chain *chain = mem_alloc(sizeof(*chain));
    chain->dir = dir;
    chain->verifies = true;
    errno = cause;
    enum err err = add_chain_file(chain, fd, name, part, note);
    while (err == ERR_OK && chain->files[chain->count - 1].header.base.index != 0) {
        err = open_base_file(chain, note);
    }
    if (err != ERR_OK) {
        snapshot_chain_close(chain);
        return err;
    }
    fill_chain_info(chain);
    *ret_chain = chain;
    return ERR_OK;
}

static void close_chain_files_beyond(struct snapshot_chain *chain, uint32_t count)
{
    while (chain->count > count) {
        snapshot_input_close(&chain->files[--chain->count]);
    }
}

enum err snapshot_chain_open(const struct snapshot_dir *dir, const char *name,
                             const struct snapshot_part *part, enum snapshot_read_mode reading,
                             struct snapshot_chain **ret_chain, struct err_note *note)
{
    int fd = openat(dir->fd, name, O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && reading == SNAPSHOT_READ_FILE) {
        /* read from the disk, not the page cache */
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    }
    enum err err = chain_new(dir, fd, name, part, ret_chain, note);
    if (err == ERR_OK && reading == SNAPSHOT_READ_ROWS) {
        (*ret_chain)->verifies = false;
    }
    if (err == ERR_OK && reading == SNAPSHOT_READ_FILE) {
        (*ret_chain)->verifies = (*ret_chain)->count == 1;
        close_chain_files_beyond(*ret_chain, 1);
    }
    return err;
}

enum err snapshot_chain_of_upload(const struct snapshot_upload *upload,
                                  const struct snapshot_part *part,
                                  struct snapshot_chain **ret_chain, struct err_note *note)
{
    int fd = fcntl(upload->fd, F_DUPFD_CLOEXEC, 0);
    return chain_new(NULL, fd, "the backup", part, ret_chain, note);
}

void snapshot_chain_close(struct snapshot_chain *chain)
{
    if (chain != NULL) {
        close_chain_files_beyond(chain, 0);
        mem_free(chain);
    }
}

/* ---- rows ------------------------------------------------------------------------------------ */

static void copy_trailer_info(struct snapshot_chain *chain)
{
    const struct snapshot_input *top = &chain->files[0];
    chain->info.digest = top->trailer.digest;
    chain->info.rows = chain->info.base != 0 ? top->header.rows : top->trailer.rows;
}

enum err snapshot_chain_peek(struct snapshot_chain *chain, struct err_note *note)
{
    enum err err = snapshot_input_read_trailer(&chain->files[0]);
    copy_trailer_info(chain);
    return describe_chain_error(chain, &chain->files[0], err, note);
}

static enum err finish_chain_and_verify_digest(struct snapshot_chain *chain, struct err_note *note)
{
    struct snapshot_input *top = &chain->files[0];
    const struct snapshot_info *info = &chain->info;
    enum err err = ERR_OK;
    copy_trailer_info(chain);
    chain->has_ended = true;
    if (chain->verifies && !table_digest_eq(&chain->digest, &info->digest)) {
        err = snapshot_input_set_corrupt(top, "its rows do not match its digest");
    } else if (chain->verifies && info->base != 0 &&
               (chain->size.rows != info->rows || chain->size.bytes != info->size_bytes)) {
        err = snapshot_input_set_corrupt(top, "its counts are wrong");
    }
    return describe_chain_error(chain, top, err, note);
}

static struct bytes current_key(const struct snapshot_input *in)
{
    return bytes_of(in->key, in->key_len);
}

/* Advances to the next key. *ret_newest is the newest file that has this key, or NULL at the
 * end. */
static enum err advance_to_next_key(struct snapshot_chain *chain,
                                    struct snapshot_input **ret_newest, struct err_note *note)
{
    struct snapshot_input *least = NULL;
    for (uint32_t i = 0; i < chain->count; i++) {
        struct snapshot_input *in = &chain->files[i];
        enum err err = chain->is_taken[i] ? snapshot_input_next_row(in) : ERR_OK;
        if (err != ERR_OK) {
            return describe_chain_error(chain, in, err, note);
        }
        int order = 1;
        if (!in->has_ended) {
            order = least != NULL ? bytes_cmp(current_key(in), current_key(least)) : -1;
        }
        if (order < 0) {
            memset(chain->is_taken, 0, i * sizeof(chain->is_taken[0]));
            least = in;
        }
        chain->is_taken[i] = order <= 0;
    }
    *ret_newest = least;
    return ERR_OK;
}

enum err snapshot_chain_next(struct snapshot_chain *chain, struct err_note *note)
{
    CHECK(!chain->has_ended);
    struct snapshot_input *in = NULL;
    do {
        TRY(advance_to_next_key(chain, &in, note));
    } while (in != NULL && in->is_removed);
    if (in == NULL) {
        return finish_chain_and_verify_digest(chain, note);
    }
    chain->key = current_key(in);
    chain->value = in->value;
    if (!chain->verifies) {
        return ERR_OK;
    }
    if (chain->info.base != 0) {
        snapshot_size_add_row(&chain->size, chain->key, chain->value);
    }
    if (table_digest_add_stored(&chain->digest, chain->key, chain->value) != ERR_OK) {
        enum err err = snapshot_input_set_corrupt(in, "a row does not belong to any table");
        return describe_chain_error(chain, in, err, note);
    }
    return ERR_OK;
}
