/* Reads an untrusted zip archive that is in memory.
 *
 * The entries come from the central directory, because a writer that streams, such as Java's,
 * leaves the sizes out of the local headers. Names are returned as stored, and are not checked.
 *
 * Source: PKWARE's APPNOTE.TXT 6.3.10, sections 4.3, 4.5.3 and 4.6.9. */
#ifndef ARCHIVE_ZIP_READER_H
#define ARCHIVE_ZIP_READER_H

#include "bytes/bytes.h"

struct zip_reader {
    uint64_t count; /* the number of entries, according to the archive's end record */

    /* The remaining fields are private. */
    struct bytes file;
    struct reader directory;
    uint64_t seen;
};

/* The slices are borrowed from the archive. */
struct zip_entry {
    struct bytes name; /* UTF-8, unless the writer used its system's code page */
    uint64_t size;     /* as declared; zip_entry_read verifies it */
    bool is_directory;
    bool is_link;

    /* The remaining fields are private. */
    struct bytes packed;
    uint32_t crc;
    uint16_t method;
    uint16_t flags;
};

/* `file` is borrowed, and must be smaller than 4 GiB. All three functions fail with ERR_BAD_INPUT
 * and a note. */
ERR_CHECKED enum err zip_reader_open(struct bytes file, struct zip_reader *ret_reader,
                                     struct err_note *note);
/* Returns ERR_NOT_FOUND after exactly `count` entries. */
ERR_CHECKED enum err zip_reader_next(struct zip_reader *reader, struct zip_entry *ret_entry,
                                     struct err_note *note);
/* Replaces the contents of `to` with those of the entry, and verifies their checksum. Returns
 * ERR_TOO_LARGE with a note if they exceed the buffer's limit. */
ERR_CHECKED enum err zip_entry_read(const struct zip_entry *entry, struct buf *to,
                                    struct err_note *note);

#endif
