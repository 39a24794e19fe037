/* Manages the set of files of each stream, and file names. A file is named
 * GROUP-STREAM-BORN-NUMBER.blk, with all numbers in hex. */
#include "blocks/blocks.h"

#include "blocks/blocks_priv.h"
#include "mem/mem.h"
#include "mutex/mutex.h"

#include <stdio.h>
#include <stdlib.h>

void shelf_lock(struct shelf *shelf)
{
    mutex_lock(&shelf->lock);
}

void shelf_unlock(struct shelf *shelf)
{
    mutex_unlock(&shelf->lock);
}

/* ---- files ----------------------------------------------------------------------------------- */

static void block_name(char name[DISK_NAME_MAX], const struct blocks_key *key, uint64_t number)
{
    (void)snprintf(name, DISK_NAME_MAX, "%x-%llx-%llx-%llx.blk", key->group,
                   (unsigned long long)key->stream, (unsigned long long)key->born,
                   (unsigned long long)number);
}

struct block *block_new(struct shelf *shelf, uint64_t number)
{
    struct block *block = mem_alloc(sizeof(*block));
    struct list *before = &shelf->files;
    while (before->prev != &shelf->files && BLOCK_OF(before->prev)->number > number) {
        before = before->prev;
    }
    block->number = number;
    block->seed = block_file_seed(&shelf->key, number);
    list_insert_before(&block->link, before);
    shelf->blocks->files++;
    return block;
}

struct block *shelf_after(struct shelf *shelf, uint64_t number)
{
    LIST_FOREACH (link, &shelf->files) {
        if (BLOCK_OF(link)->number > number) {
            return BLOCK_OF(link);
        }
    }
    return NULL;
}

enum err block_file(const struct shelf *shelf, const struct block *block, bool create,
                    struct disk_file **ret_file, struct err_note *note)
{
    char name[DISK_NAME_MAX];
    block_name(name, &shelf->key, block->number);
    return create ? disk_create(shelf->blocks->disk, name, ret_file, note)
                  : disk_open(shelf->blocks->disk, name, ret_file, note);
}

void block_resize(struct shelf *shelf, struct block *block, uint32_t bytes)
{
    shelf->blocks->bytes += (uint64_t)bytes - block->bytes;
    block->bytes = bytes;
}

void block_close(struct shelf *shelf, struct block *block)
{
    for (int age = 0; age < BLOCKS_AGES; age++) {
        if (block != NULL && shelf->open[age] == block) {
            shelf->open[age] = NULL;
            block->state = BLOCK_CLOSED;
        }
    }
}

void block_distrust(struct shelf *shelf, struct block *block)
{
    shelf->blocks->damaged_files += block->damaged ? 0 : 1;
    shelf->blocks->doubts++;
    block->damaged = true;
    block_close(shelf, block);
    if (shelf->open[BLOCKS_OLD] != NULL && shelf->open[BLOCKS_OLD]->number < block->number) {
        /* Repaired messages must go to a newer file than the corrupt one, because compaction keeps
         * the copy in the newer file. */
        block_close(shelf, shelf->open[BLOCKS_OLD]);
    }
}

static void block_free(struct shelf *shelf, struct block *block)
{
    block_close(shelf, block);
    block_resize(shelf, block, 0);
    shelf->blocks->files--;
    shelf->blocks->damaged_files -= block->damaged ? 1 : 0;
    list_remove(&block->link);
    block_index_done(&block->index);
    mem_free(block);
}

void block_remove(struct shelf *shelf, struct block *block)
{
    char name[DISK_NAME_MAX];
    block_name(name, &shelf->key, block->number);
    block_free(shelf, block);
    if (disk_remove(shelf->blocks->disk, name, NULL) != ERR_OK) {
        return;
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

uint64_t blocks_key_hash(const struct blocks_key *key)
{
    return hash_u64(hash_u64(hash_u64(key->group) ^ key->stream) ^ key->born);
}

static bool shelf_is(const struct map_node *node, const void *key)
{
    return blocks_key_eq(&CONTAINER_OF_CONST(node, struct shelf, by_key)->key, key);
}

static struct shelf *shelf_find(struct blocks *blocks, const struct blocks_key *key)
{
    struct map_node *node = map_find(&blocks->shelves, blocks_key_hash(key), shelf_is, key);
    return node == NULL ? NULL : CONTAINER_OF(node, struct shelf, by_key);
}

static struct shelf *shelf_new(struct blocks *blocks, const struct blocks_key *key)
{
    struct shelf *shelf = mem_alloc(sizeof(*shelf));
    shelf->blocks = blocks;
    shelf->key = *key;
    list_init(&shelf->files);
    list_init(&shelf->trashed);
    (void)pthread_mutex_init(&shelf->lock, NULL);
    map_insert(&blocks->shelves, &shelf->by_key, blocks_key_hash(key));
    return shelf;
}

static void shelf_trash(struct shelf *shelf)
{
    map_remove(&shelf->blocks->shelves, &shelf->by_key);
    list_push_back(&shelf->blocks->trash, &shelf->trashed);
}

/* Frees a stream's file set, which must be on the trash list and have no users. */
static void shelf_free(struct shelf *shelf)
{
    LIST_FOREACH_SAFE (link, after, &shelf->files) {
        block_free(shelf, BLOCK_OF(link));
    }
    list_remove(&shelf->trashed);
    (void)pthread_mutex_destroy(&shelf->lock);
    mem_free(shelf);
}

struct shelf *shelf_take(struct blocks *blocks, const struct blocks_key *key, bool make)
{
    mutex_lock(&blocks->lock);
    struct shelf *shelf = shelf_find(blocks, key);
    shelf = shelf == NULL && make ? shelf_new(blocks, key) : shelf;
    if (shelf != NULL) {
        shelf->users++;
    }
    mutex_unlock(&blocks->lock);
    if (shelf != NULL) {
        shelf_lock(shelf);
    }
    return shelf;
}

void shelf_give(struct shelf *shelf)
{
    struct blocks *blocks = shelf->blocks;
    shelf_unlock(shelf);
    mutex_lock(&blocks->lock);
    if (--shelf->users == 0 && list_empty(&shelf->files)) {
        if (!list_linked(&shelf->trashed)) {
            shelf_trash(shelf);
        }
        shelf_free(shelf);
    }
    mutex_unlock(&blocks->lock);
}

struct blocks_key *blocks_keys(struct blocks *blocks, size_t *ret_count)
{
    mutex_lock(&blocks->lock);
    struct blocks_key *keys = mem_alloc_array(blocks->shelves.count, sizeof(*keys));
    size_t count = 0;
    MAP_FOREACH (node, &blocks->shelves) {
        keys[count++] = CONTAINER_OF(node, struct shelf, by_key)->key;
    }
    mutex_unlock(&blocks->lock);
    *ret_count = count;
    return keys;
}

void blocks_forget(struct blocks *blocks, const struct blocks_key *key)
{
    mutex_lock(&blocks->lock);
    struct shelf *shelf = shelf_find(blocks, key);
    if (shelf != NULL) {
        shelf_trash(shelf);
    }
    mutex_unlock(&blocks->lock);
}

void blocks_forget_group(struct blocks *blocks, uint32_t group)
{
    size_t count = 0;
    struct blocks_key *keys = blocks_keys(blocks, &count);
    for (size_t i = 0; i < count; i++) {
        if (group == 0 || keys[i].group == group) {
            blocks_forget(blocks, &keys[i]);
        }
    }
    mem_free(keys);
}

bool blocks_sweep(struct blocks *blocks)
{
    struct shelf *shelf = NULL;
    mutex_lock(&blocks->lock);
    LIST_FOREACH (link, &blocks->trash) {
        if (CONTAINER_OF(link, struct shelf, trashed)->users == 0) {
            shelf = CONTAINER_OF(link, struct shelf, trashed);
            shelf->users++;
            break;
        }
    }
    mutex_unlock(&blocks->lock);
    if (shelf == NULL) {
        return false;
    }
    shelf_lock(shelf);
    block_remove(shelf, BLOCK_OF(shelf->files.next));
    shelf_give(shelf);
    return true;
}

/* ---- opening and closing --------------------------------------------------------------------- */

/* Registers a file found in the directory at startup. Ignores any name that is not exactly a block
 * file name. */
static void blocks_meet(void *context, const char *name)
{
    struct blocks *blocks = context;
    uint64_t parts[4] = {0};
    const char *at = name;
    for (size_t i = 0; i < 4 && *at != '\0'; i++) {
        char *end = NULL;
        parts[i] = strtoull(at, &end, 16);
        at = *end == '-' ? end + 1 : end;
    }
    const struct blocks_key key = {(uint32_t)parts[0], parts[1], parts[2]};
    char same[DISK_NAME_MAX];
    block_name(same, &key, parts[3]);
    if (strcmp(same, name) != 0 || key.group == 0 || parts[3] == 0 || parts[3] > INT64_MAX) {
        return;
    }
    struct shelf *shelf = shelf_find(blocks, &key);
    (void)block_new(shelf != NULL ? shelf : shelf_new(blocks, &key), parts[3]);
    blocks->numbers = parts[3] > blocks->numbers ? parts[3] : blocks->numbers;
}

enum err blocks_open(struct disk *disk, uint32_t file_bytes, uint32_t leap,
                     struct blocks **ret_blocks, struct err_note *note)
{
    CHECK(file_bytes > BLOCK_HEAD_BYTES && file_bytes <= BLOCKS_FILE_BYTES);
    struct blocks *blocks = mem_alloc(sizeof(*blocks));
    blocks->disk = disk;
    blocks->file_bytes = file_bytes;
    list_init(&blocks->trash);
    (void)pthread_mutex_init(&blocks->lock, NULL);
    enum err err = disk_list(disk, blocks_meet, blocks, note);
    if (err != ERR_OK) {
        blocks_close(blocks);
        return err;
    }
    blocks->numbers += leap;
    /* Force a directory sync, because a killed process may not have synced the file names. */
    blocks->names = blocks->files;
    *ret_blocks = blocks;
    return ERR_OK;
}

void blocks_close(struct blocks *blocks)
{
    if (blocks == NULL) {
        return;
    }
    blocks_forget_group(blocks, 0);
    LIST_FOREACH_SAFE (link, after, &blocks->trash) {
        shelf_free(CONTAINER_OF(link, struct shelf, trashed));
    }
    map_done(&blocks->shelves);
    (void)pthread_mutex_destroy(&blocks->lock);
    mem_free(blocks);
}

struct blocks_stats blocks_stats(struct blocks *blocks)
{
    return (struct blocks_stats){.files = blocks->files,
                                 .bytes = blocks->bytes,
                                 .written = blocks->written,
                                 .syncs = blocks->syncs,
                                 .damages = blocks->damages,
                                 .doubts = blocks->doubts,
                                 .damaged_files = blocks->damaged_files};
}
