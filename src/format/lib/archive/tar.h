/* Reads and writes tar headers, for the archive, artifact and volume modules.
 *
 * Source: POSIX.1-2001, ustar; GNU tar's manual, "Basic Tar Format". */
#ifndef ARCHIVE_TAR_H
#define ARCHIVE_TAR_H

#include "bytes/bytes.h"

enum {
    TAR_BLOCK = 512,
    TAR_NAME_BYTES = 100
};

enum tar_type {
    TAR_FILE = '0',
    TAR_HARD_LINK = '1',
    TAR_LINK = '2', /* symbolic link */
    TAR_DIRECTORY = '5',
    TAR_FIFO = '6',
    TAR_PAX = 'x',         /* the content is attributes of the next member */
    TAR_PAX_GLOBAL = 'g',  /* the content is attributes of all later members */
    TAR_LONG_TARGET = 'K', /* the content is the link target of the next member */
    TAR_LONG_NAME = 'L'    /* the content is the name of the next member */
};

struct tar_header {
    /* an enum tar_type or any other type byte; the 0 of old tar programs is read as TAR_FILE */
    uint8_t type;
    uint32_t mode;
    uint32_t user;
    uint32_t group;
    uint64_t time; /* modification time, in seconds since 1970 */
    uint64_t size;
    /* directory part of the path, without the slash before `name`; read but never written */
    struct bytes prefix;
    struct bytes name;
    struct bytes target;
};

/* Encodes a header into `block`. The name and link target are truncated to TAR_NAME_BYTES. */
void tar_header_encode(const struct tar_header *head, uint8_t block[TAR_BLOCK]);
/* Decodes a header; its slices point into `block`. Returns ERR_NOT_FOUND if the block is all zeros,
 * as at the end of an archive, or ERR_CORRUPT if its checksum is wrong. */
ERR_CHECKED enum err tar_header_decode(const uint8_t block[TAR_BLOCK], struct tar_header *ret_head);

/* Returns the number of zero bytes that pad `size` bytes of content to a whole block. */
static inline size_t tar_padding(uint64_t size)
{
    return (TAR_BLOCK - size % TAR_BLOCK) % TAR_BLOCK;
}

#endif
