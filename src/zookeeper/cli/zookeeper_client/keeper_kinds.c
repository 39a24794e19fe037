/* Reading a server's snapshot file for the owners of its nodes. */
#include "zookeeper_client/keeper_kinds.h"

#include "jute/jute_request.h"
#include "mem/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MAGIC = 0x5a4b534e, /* "ZKSN" */
    SESSION_BYTES = 12,
    STAT_BYTES = 60, /* czxid, mzxid, ctime, mtime, three versions, owner, pzxid */
    OWNER_AT = 44,
    ACL_MIN = 12
};

#define CONTAINER_OWNER 0x8000000000000000u
#define TTL_MARK        0xffu
#define TTL_MASK        0xffffffffffu

struct special {
    struct bytes path; /* in the mapped file */
    uint64_t owner;
};

struct keeper_kinds {
    void *map;
    size_t size;
    struct special *at; /* sorted by path */
    size_t count;
    size_t room;
};

static bool is_special(uint64_t owner)
{
    return owner == CONTAINER_OWNER || owner >> 56 == TTL_MARK;
}

static void add(struct keeper_kinds *kinds, struct bytes path, uint64_t owner)
{
    if (kinds->count == kinds->room) {
        kinds->room = kinds->room == 0 ? 64 : 2 * kinds->room;
        kinds->at = mem_resize(kinds->at, kinds->room * sizeof(*kinds->at));
    }
    kinds->at[kinds->count++] = (struct special){.path = path, .owner = owner};
}

static int compare(const void *a, const void *b)
{
    return bytes_cmp(((const struct special *)a)->path, ((const struct special *)b)->path);
}

/* What is in front of the nodes. */
static void pass_head(struct reader *r)
{
    (void)read_raw(r, 2 * sizeof(uint64_t)); /* magic, version, database id */
    uint32_t sessions = jute_read_count(r, SESSION_BYTES);
    (void)read_raw(r, (size_t)sessions * SESSION_BYTES);
    uint32_t lists = jute_read_count(r, ACL_MIN);
    for (uint32_t i = 0; i < lists && reader_ok(r); i++) {
        (void)jute_read_long(r);
        (void)jute_read_acls(r);
    }
}

/* False: the file ends before its last node. */
static bool read_nodes(struct keeper_kinds *kinds, struct reader r)
{
    pass_head(&r);
    while (reader_ok(&r)) {
        struct bytes path = jute_read_buffer(&r);
        if (bytes_eq_str(path, "/")) { /* the root itself is named "" */
            return reader_ok(&r);
        }
        (void)jute_read_buffer(&r);
        (void)jute_read_long(&r);
        struct bytes stat = read_raw(&r, STAT_BYTES);
        uint64_t owner = reader_ok(&r) ? get_u64_be(stat.data + OWNER_AT) : 0;
        if (is_special(owner)) {
            add(kinds, path, owner);
        }
    }
    return false;
}

static enum err map_file(struct keeper_kinds *kinds, const char *path, struct err_note *note)
{
    struct stat stat;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool ok = fd >= 0 && fstat(fd, &stat) == 0;
    void *map = MAP_FAILED;
    if (ok && stat.st_size > 0) {
        map = mmap(NULL, (size_t)stat.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
        ok = map != MAP_FAILED;
    }
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (!ok) {
        return err_note_set(note, err_from_errno(cause), "%s: %s", path, strerrordesc_np(cause));
    }
    kinds->map = map == MAP_FAILED ? NULL : map;
    kinds->size = map == MAP_FAILED ? 0 : (size_t)stat.st_size;
    return ERR_OK;
}

enum err keeper_kinds_read(const char *path, struct keeper_kinds **ret_kinds, struct err_note *note)
{
    struct keeper_kinds *kinds = mem_alloc(sizeof(*kinds));
    enum err err = map_file(kinds, path, note);
    struct bytes file = bytes_of(kinds->map, kinds->size);
    if (err == ERR_OK && (file.len < sizeof(uint32_t) || get_u32_be(file.data) != MAGIC ||
                          !read_nodes(kinds, reader_of(file)))) {
        err = err_note_set(note, ERR_CORRUPT,
                           "%s: not a complete, uncompressed ZooKeeper snapshot file", path);
    }
    if (err != ERR_OK) {
        keeper_kinds_free(kinds);
        return err;
    }
    if (kinds->count > 0) {
        qsort(kinds->at, kinds->count, sizeof(*kinds->at), compare);
    }
    *ret_kinds = kinds;
    return ERR_OK;
}

enum keeper_kind keeper_kinds_of(const struct keeper_kinds *kinds, struct bytes path,
                                 uint64_t *ret_ttl_ms)
{
    const struct special wanted = {.path = path};
    const struct special *found =
        kinds == NULL || kinds->count == 0
            ? NULL
            : bsearch(&wanted, kinds->at, kinds->count, sizeof(*kinds->at), compare);
    if (found == NULL) {
        return KEEPER_PLAIN;
    }
    if (found->owner == CONTAINER_OWNER) {
        return KEEPER_CONTAINER;
    }
    *ret_ttl_ms = found->owner & TTL_MASK;
    return KEEPER_TTL;
}

void keeper_kinds_free(struct keeper_kinds *kinds)
{
    if (kinds == NULL) {
        return;
    }
    if (kinds->map != NULL) {
        (void)munmap(kinds->map, kinds->size);
    }
    mem_free(kinds->at);
    mem_free(kinds);
}
