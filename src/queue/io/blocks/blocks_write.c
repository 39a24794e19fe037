/* Appends to, syncs and seals block files.
 *
 * Sealing writes a file's index and header, and happens only after the records are synced, so a
 * sealed file has no torn record. The index and header need no sync: if they are lost, the records
 * are scanned instead. */
#include "blocks/blocks_priv.h"
#include "crc/crc32c.h"
#include "mem/mem.h"

enum {
    WRITE_BYTES = 256 * 1024 /* no more records are added to a write that has reached this size */
};

/* ---- appending ------------------------------------------------------------------------------- */

struct block_append_state {
    struct stream_files *owner;
    enum blocks_age_class age;
    const struct blocks_message *next;
    const struct blocks_message *end;
    struct buf records;
};

static enum err open_for_append(struct block_append_state *a, struct disk_file **ret_file,
                                struct err_note *note)
{
    struct stream_files *owner = a->owner;
    struct block *block = owner->open[a->age];
    if (block != NULL) {
        enum err err = block_open_file(owner, block, false, ret_file, note);
        if (err == ERR_OK || err == ERR_FULL) {
            return err;
        }
        block_mark_corrupt(owner, block);
    }
    block = block_new(owner, ++owner->blocks->numbers);
    enum err err = block_open_file(owner, block, true, ret_file, note);
    if (err != ERR_OK) {
        block_delete_file_and_free(owner, block);
        return err;
    }
    owner->blocks->created_files++;
    block->state = BLOCK_OPEN;
    owner->open[a->age] = block;
    return ERR_OK;
}

static enum err append_record_batch(struct block_append_state *a, struct block *block,
                                    struct disk_file *file, struct err_note *note)
{
    static const uint8_t no_head[BLOCK_HEAD_BYTES];
    struct block_store *blocks = a->owner->blocks;
    struct writer w = writer_of_cleared_buf(&a->records);
    write_raw(&w, bytes_of(no_head, block->bytes == 0 ? sizeof(no_head) : 0));
    uint32_t offset = block->bytes + (uint32_t)a->records.len;
    const struct blocks_message *upto = a->next;
    while (upto < a->end && a->records.len < WRITE_BYTES &&
           block->bytes + a->records.len < blocks->file_bytes) {
        block_record_write(&w, block->seed, upto++);
    }
    CHECK(w.err == ERR_OK);
    TRY(disk_write(file, block->bytes, buf_bytes(&a->records), note));
    for (; a->next < upto; a->next++) {
        block_index_add(block, a->next, offset);
        offset += (uint32_t)(BLOCKS_RECORD_HEAD + a->next->bytes.len);
    }
    blocks->written += a->records.len;
    block_set_size(a->owner, block, offset);
    return ERR_OK;
}

static enum err append_to_one_file(struct block_append_state *a, struct err_note *note)
{
    struct stream_files *owner = a->owner;
    struct disk_file *file = NULL;
    TRY(open_for_append(a, &file, note));
    struct block *block = owner->open[a->age];
    enum err err = ERR_OK;
    while (err == ERR_OK && a->next < a->end && block->bytes < owner->blocks->file_bytes) {
        err = append_record_batch(a, block, file, note);
    }
    disk_close(file);
    if (block->bytes == 0) {
        block_delete_file_and_free(owner, block);
    } else if (err != ERR_OK || block->bytes >= owner->blocks->file_bytes) {
        block_close_for_appends(owner, block);
    }
    return err;
}

enum err blocks_append(struct block_store *blocks, const struct blocks_stream_key *key,
                       enum blocks_age_class age, const struct blocks_message *messages,
                       size_t count, struct err_note *note)
{
    CHECK(key->group != 0);
    if (count == 0) {
        return ERR_OK;
    }
    struct block_append_state a = {.owner = stream_files_acquire(blocks, key, true),
                                   .age = age,
                                   .next = messages,
                                   .end = messages + count};
    buf_init(&a.records, WRITE_BYTES + BLOCKS_RECORD_HEAD + BLOCKS_MESSAGE_MAX);
    enum err err = ERR_OK;
    while (err == ERR_OK && a.next < a.end) {
        err = append_to_one_file(&a, note);
    }
    stream_files_release(a.owner);
    buf_done(&a.records);
    return err;
}

/* ---- syncing --------------------------------------------------------------------------------- */

/* Seals the file by writing its index and header. If that fails, the next sync retries. */
static void block_seal(struct stream_files *owner, struct block *block)
{
    struct bytes index = block_index_as_bytes(&block->index);
    struct disk_file *file = NULL;
    uint8_t head[BLOCK_HEAD_BYTES];
    block->head.index_at = block->bytes;
    block->head.run_count = block->index.count;
    block->head.index_crc = crc32c(block->seed, index.data, index.len);
    block_header_encode(head, block->seed, &block->head);
    enum err err = block_open_file(owner, block, false, &file, NULL);
    if (err == ERR_OK) {
        err = disk_write(file, block->bytes, index, NULL);
    }
    if (err == ERR_OK) {
        err = disk_write(file, 0, bytes_of(head, sizeof(head)), NULL);
    }
    disk_close(file);
    if (err == ERR_OK) {
        owner->blocks->written += index.len + sizeof(head);
        block_set_size(owner, block, block->bytes + (uint32_t)index.len);
        block->synced = block->bytes;
        block->state = BLOCK_SEALED;
        block_unload_index(block);
    }
}

/* Syncs one file. The file set is unlocked during the sync, so `block` may have been freed on
 * return. */
static enum err block_sync(struct stream_files *owner, struct block *block, struct err_note *note)
{
    uint64_t number = block->number;
    uint32_t bytes = block->bytes;
    struct disk_file *file = NULL;
    enum err err = block_open_file(owner, block, false, &file, note);
    if (err == ERR_FULL) {
        return err;
    }
    if (err == ERR_OK) {
        stream_files_unlock(owner);
        err = disk_sync(file, note);
        disk_close(file);
        stream_files_lock(owner);
        owner->blocks->syncs++;
    }
    if (err != ERR_OK) {
        owner->blocks->poisoned = true;
        return ERR_POISONED;
    }
    block = stream_files_next_block(owner, number - 1);
    if (block != NULL && block->number == number && block->synced < bytes) {
        block->synced = bytes;
    }
    return ERR_OK;
}

enum err stream_files_sync(struct stream_files *owner, struct err_note *note)
{
    uint64_t highest = owner->blocks->numbers;
    struct block *block = stream_files_next_block(owner, 0);
    while (block != NULL && block->number <= highest) {
        if (block->synced == block->bytes) {
            block = block->link.next == &owner->files ? NULL : BLOCK_OF(block->link.next);
            continue;
        }
        uint64_t number = block->number;
        TRY(block_sync(owner, block, note));
        block = stream_files_next_block(owner, number);
    }
    LIST_FOREACH (link, &owner->files) {
        block = BLOCK_OF(link);
        if (block->state == BLOCK_CLOSED && !block->damaged && block->synced == block->bytes) {
            block_seal(owner, block);
        }
    }
    return ERR_OK;
}

enum err blocks_sync_directory(struct block_store *blocks, struct err_note *note)
{
    uint64_t names = blocks->created_files;
    if (blocks->poisoned) {
        return err_note_set(note, ERR_POISONED, "an earlier sync of a message block failed");
    }
    if (names == blocks->synced_files) {
        return ERR_OK;
    }
    if (disk_sync_dir(blocks->disk, note) != ERR_OK) {
        blocks->poisoned = true;
        return ERR_POISONED;
    }
    blocks->synced_files = names;
    return ERR_OK;
}

enum err blocks_sync(struct block_store *blocks, uint32_t group, struct err_note *note)
{
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(blocks, &count);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        bool is_meant = group == 0 || keys[i].group == group;
        struct stream_files *owner =
            is_meant ? stream_files_acquire(blocks, &keys[i], false) : NULL;
        if (owner != NULL) {
            err = stream_files_sync(owner, note);
            stream_files_release(owner);
        }
    }
    mem_free(keys);
    TRY(err);
    return blocks_sync_directory(blocks, note);
}
