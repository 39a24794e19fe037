/* Reads a ZooKeeper server's snapshot file to find out which znodes are containers and which have a
 * TTL. The wire protocol does not reveal this.
 *
 * Source: FileSnap, DataTree and EphemeralType of ZooKeeper 3.8. In the file, the owner field of a
 * container is 0x8000000000000000. The owner field of a TTL znode has 0xff in its top byte and the
 * TTL in milliseconds in its lower 5 bytes. */
#ifndef ZOOKEEPER_CLIENT_KEEPER_KINDS_H
#define ZOOKEEPER_CLIENT_KEEPER_KINDS_H

#include "bytes/bytes.h"

enum keeper_kind {
    KEEPER_PLAIN,
    KEEPER_CONTAINER,
    KEEPER_TTL
};

struct keeper_kinds;

/* Reads an uncompressed snapshot file, "dataDir/version-2/snapshot.*". Errors: ERR_NOT_FOUND,
 * ERR_DENIED, ERR_IO, or ERR_CORRUPT if the file is not such a snapshot. */
ERR_CHECKED enum err keeper_kinds_read(const char *path, struct keeper_kinds **ret_kinds,
                                       struct err_note *note);
/* Returns the kind of the znode at `path`, and sets `*ret_ttl_ms` for KEEPER_TTL. If `kinds` is
 * NULL, every znode is reported as KEEPER_PLAIN. */
enum keeper_kind keeper_kinds_of(const struct keeper_kinds *kinds, struct bytes path,
                                 uint64_t *ret_ttl_ms);
/* Accepts NULL. */
void keeper_kinds_free(struct keeper_kinds *kinds);

#endif
