/* Manages the set of files of each stream, and file names. A file is named
 * GROUP-STREAM-BORN-NUMBER.blk, with all numbers in hex. */
#include "blocks/blocks.h"

#include "blocks/blocks_priv.h"
#include "mem/mem.h"
#include "mutex/mutex.h"

#include <stdio.h>
#include <stdlib.h>

void stream_files_lock(struct stream_files *owner)
{
    mutex_lock(&owner->lock);
}

void stream_files_unlock(struct stream_files *owner)
{
    mutex_unlock(&owner->lock);
}

/* ---- files ----------------------------------------------------------------------------------- */

static void block_file_name(char name[DISK_NAME_MAX], const struct blocks_stream_key *key,
                            uint64_t number)
{
    (void)snprintf(name, DISK_NAME_MAX, "%x-%llx-%llx-%llx.blk", key->group,
                   (unsigned long long)key->stream, (unsigned long long)key->born,
                   (unsigned long long)number);
}

struct block *block_new(struct stream_files *owner, uint64_t number)
{
    struct block *block = mem_alloc(sizeof(*block));
    struct list *before = &owner->files;
    while (before->prev != &owner->files && BLOCK_OF(before->prev)->number > number) {
        before = before->prev;
    }
    block->number = number;
    block->seed = block_checksum_seed(&owner->key, number);
    list_insert_before(&block->link, before);
    owner->blocks->files++;
    return block;
}

struct block *stream_files_next_block(struct stream_files *owner, uint64_t number)
{
    LIST_FOREACH (link, &owner->files) {
        if (BLOCK_OF(link)->number > number) {
            return BLOCK_OF(link);
        }
    }
    return NULL;
}

enum err block_open_file(const struct stream_files *owner, const struct block *block, bool create,
                         struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    block_file_name(name, &owner->key, block->number);
    return create ? disk_create(owner->blocks->disk, name, ret_file, note)
                  : disk_open(owner->blocks->disk, name, ret_file, note);
}

void block_set_size(struct stream_files *owner, struct block *block, uint32_t bytes)
{
    owner->blocks->bytes += (uint64_t)bytes - block->bytes;
    block->bytes = bytes;
}

void block_close_for_appends(struct stream_files *owner, struct block *block)
{
    for (int age = 0; age < BLOCKS_AGES; age++) {
        if (block != NULL && owner->open[age] == block) {
            owner->open[age] = NULL;
            block->state = BLOCK_CLOSED;
        }
    }
}

void block_mark_corrupt(struct stream_files *owner, struct block *block)
{
    owner->blocks->damaged_files += block->damaged ? 0 : 1;
    owner->blocks->suspicions++;
    block->damaged = true;
    block_close_for_appends(owner, block);
    if (owner->open[BLOCKS_OLD] != NULL && owner->open[BLOCKS_OLD]->number < block->number) {
        /* Repaired messages must go to a newer file than the corrupt one, because compaction keeps
         * the copy in the newer file. */
        block_close_for_appends(owner, owner->open[BLOCKS_OLD]);
    }
}

static void block_free(struct stream_files *owner, struct block *block)
{
    block_close_for_appends(owner, block);
    block_set_size(owner, block, 0);
    owner->blocks->files--;
    owner->blocks->damaged_files -= block->damaged ? 1 : 0;
    list_remove(&block->link);
    block_index_done(&block->index);
    mem_free(block);
}

void block_delete_file_and_free(struct stream_files *owner, struct block *block)
{
    char name[DISK_NAME_MAX];
    block_file_name(name, &owner->key, block->number);
    block_free(owner, block);
    if (disk_remove(owner->blocks->disk, name, NULL) != ERR_OK) {
        return;
    }
}

void block_delete_file_gradually(struct stream_files *owner, struct block *block)
{
    char name[DISK_NAME_MAX];
    block_file_name(name, &owner->key, block->number);
    block_free(owner, block);
    mutex_lock(&owner->removal_lock);
    stream_files_unlock(owner);
    const enum err err = disk_remove_gradually(owner->blocks->disk, name, NULL);
    (void)err; /* the next start finds a file that remains */
    mutex_unlock(&owner->removal_lock);
    stream_files_lock(owner);
}

/* ---- streams --------------------------------------------------------------------------------- */

uint64_t blocks_key_hash(const struct blocks_stream_key *key)
{
    return hash_u64(hash_u64(hash_u64(key->group) ^ key->stream) ^ key->born);
}

static bool stream_files_has_key(const struct map_node *node, const void *key)
{
    return blocks_key_eq(&CONTAINER_OF_CONST(node, struct stream_files, by_key)->key, key);
}

static struct stream_files *stream_files_find(struct block_store *blocks,
                                              const struct blocks_stream_key *key)
{
    struct map_node *node =
        map_find(&blocks->streams, blocks_key_hash(key), stream_files_has_key, key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct stream_files, by_key);
}

static struct stream_files *stream_files_new(struct block_store *blocks,
                                             const struct blocks_stream_key *key)
{
    struct stream_files *owner = mem_alloc(sizeof(*owner));
    owner->blocks = blocks;
    owner->key = *key;
    list_init(&owner->files);
    list_init(&owner->trashed);
    (void)pthread_mutex_init(&owner->lock, NULL);
    (void)pthread_mutex_init(&owner->removal_lock, NULL);
    map_insert(&blocks->streams, &owner->by_key, blocks_key_hash(key));
    return owner;
}

static void stream_files_discard(struct stream_files *owner)
{
    map_remove(&owner->blocks->streams, &owner->by_key);
    list_push_back(&owner->blocks->trash, &owner->trashed);
}

/* Frees a stream's file set, which must be on the trash list and have no users. */
static void stream_files_free(struct stream_files *owner)
{
    LIST_FOREACH_SAFE (link, after, &owner->files) {
        block_free(owner, BLOCK_OF(link));
    }
    list_remove(&owner->trashed);
    (void)pthread_mutex_destroy(&owner->lock);
    (void)pthread_mutex_destroy(&owner->removal_lock);
    mem_free(owner);
}

struct stream_files *stream_files_acquire(struct block_store *blocks,
                                          const struct blocks_stream_key *key, bool make)
{
    mutex_lock(&blocks->lock);
    struct stream_files *owner = stream_files_find(blocks, key);
    owner = owner == NULL && make ? stream_files_new(blocks, key) : owner;
    if (owner != NULL) {
        owner->users++;
    }
    mutex_unlock(&blocks->lock);
    if (owner != NULL) {
        stream_files_lock(owner);
    }
    return owner;
}

void stream_files_release(struct stream_files *owner)
{
    struct block_store *blocks = owner->blocks;
    stream_files_unlock(owner);
    mutex_lock(&blocks->lock);
    if (--owner->users == 0 && list_empty(&owner->files)) {
        if (!list_linked(&owner->trashed)) {
            stream_files_discard(owner);
        }
        stream_files_free(owner);
    }
    mutex_unlock(&blocks->lock);
}

struct blocks_stream_key *blocks_list_streams(struct block_store *blocks, size_t *ret_count)
{
    mutex_lock(&blocks->lock);
    struct blocks_stream_key *keys = mem_alloc_array(blocks->streams.count, sizeof(*keys));
    size_t count = 0;
    MAP_FOREACH (node, &blocks->streams) {
        keys[count++] = CONTAINER_OF(node, struct stream_files, by_key)->key;
    }
    mutex_unlock(&blocks->lock);
    *ret_count = count;
    return keys;
}

void blocks_discard_stream(struct block_store *blocks, const struct blocks_stream_key *key)
{
    mutex_lock(&blocks->lock);
    struct stream_files *owner = stream_files_find(blocks, key);
    if (owner != NULL) {
        stream_files_discard(owner);
    }
    mutex_unlock(&blocks->lock);
}

void blocks_discard_group(struct block_store *blocks, uint32_t group)
{
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(blocks, &count);
    for (size_t i = 0; i < count; i++) {
        if (group == 0 || keys[i].group == group) {
            blocks_discard_stream(blocks, &keys[i]);
        }
    }
    mem_free(keys);
}

bool blocks_delete_discarded(struct block_store *blocks)
{
    struct stream_files *owner = NULL;
    mutex_lock(&blocks->lock);
    LIST_FOREACH (link, &blocks->trash) {
        if (CONTAINER_OF(link, struct stream_files, trashed)->users == 0) {
            owner = CONTAINER_OF(link, struct stream_files, trashed);
            owner->users++;
            break;
        }
    }
    mutex_unlock(&blocks->lock);
    if (owner == NULL) {
        return false;
    }
    stream_files_lock(owner);
    block_delete_file_gradually(owner, BLOCK_OF(owner->files.next));
    stream_files_release(owner);
    return true;
}

bool blocks_has_discarded(struct block_store *blocks)
{
    mutex_lock(&blocks->lock);
    const bool has_discarded = !list_empty(&blocks->trash);
    mutex_unlock(&blocks->lock);
    return has_discarded;
}

/* ---- opening and closing --------------------------------------------------------------------- */

/* Registers a file found in the directory at startup. Ignores any name that is not exactly a block
 * file name. */
static void register_found_file(void *context, const char *name)
{
    struct block_store *blocks = context;
    uint64_t parts[4] = {0};
    const char *at = name;
    for (size_t i = 0; i < 4 && *at != '\0'; i++) {
        char *end = NULL;
        parts[i] = strtoull(at, &end, 16);
        at = *end == '-' ? end + 1 : end;
    }
    const struct blocks_stream_key key = {(uint32_t)parts[0], parts[1], parts[2]};
    char same[DISK_NAME_MAX];
    block_file_name(same, &key, parts[3]);
    if (strcmp(same, name) != 0 || key.group == 0 || parts[3] == 0 || parts[3] > INT64_MAX) {
        return;
    }
    struct stream_files *owner = stream_files_find(blocks, &key);
    (void)block_new(owner != NULL ? owner : stream_files_new(blocks, &key), parts[3]);
    blocks->numbers = parts[3] > blocks->numbers ? parts[3] : blocks->numbers;
}

enum err blocks_open(struct disk *disk, uint32_t file_bytes, uint32_t skip_count,
                     struct block_store **ret_blocks, struct err_note *note)
{
    CHECK(file_bytes > BLOCK_HEAD_BYTES && file_bytes <= BLOCKS_FILE_BYTES);
    struct block_store *blocks = mem_alloc(sizeof(*blocks));
    blocks->disk = disk;
    blocks->file_bytes = file_bytes;
    list_init(&blocks->trash);
    (void)pthread_mutex_init(&blocks->lock, NULL);
    enum err err = disk_list(disk, register_found_file, blocks, note);
    if (err != ERR_OK) {
        blocks_close(blocks);
        return err;
    }
    blocks->numbers += skip_count;
    /* Force a directory sync, because a killed process may not have synced the file names. */
    blocks->created_files = blocks->files;
    *ret_blocks = blocks;
    return ERR_OK;
}

void blocks_close(struct block_store *blocks)
{
    if (blocks == NULL) {
        return;
    }
    blocks_discard_group(blocks, 0);
    LIST_FOREACH_SAFE (link, after, &blocks->trash) {
        stream_files_free(CONTAINER_OF(link, struct stream_files, trashed));
    }
    map_done(&blocks->streams);
    (void)pthread_mutex_destroy(&blocks->lock);
    mem_free(blocks);
}

struct blocks_stats blocks_stats(struct block_store *blocks)
{
    return (struct blocks_stats){.files = blocks->files,
                                 .bytes = blocks->bytes,
                                 .written = blocks->written,
                                 .syncs = blocks->syncs,
                                 .damages = blocks->damages,
                                 .suspicions = blocks->suspicions,
                                 .damaged_files = blocks->damaged_files};
}
