/* Reads the members of an untrusted tar archive in the ustar, GNU or pax format. The caller decides
 * which types, owners and paths it accepts.
 *
 * The functions return the errors of the callbacks, or ERR_BAD_INPUT with a note.
 *
 * Sources: POSIX.1-2001, pax; GNU tar's manual, "Basic Tar Format". */
#ifndef ARCHIVE_TAR_READER_H
#define ARCHIVE_TAR_READER_H

#include "archive/tar.h"

struct tar_pax_record {
    struct bytes whole; /* "LENGTH KEY=VALUE\n" */
    struct bytes key;
    struct bytes value;
};

struct tar_reader_options {
    /* Reads at most `max` bytes of the archive. A length of 0 is the end of the input. */
    enum err (*read)(void *self, uint8_t *dest, size_t max, size_t *ret_len);
    /* Receives the next member's pax records, except for path, linkpath, size, uid and gid. If it
     * is NULL, pax headers are returned as members, and long names must be in GNU tar's form. */
    enum err (*on_pax_record)(void *self, const struct tar_pax_record *record);
    void *self;
    size_t path_bytes_max; /* also for link targets; without the terminating zero */
    bool may_lack_end_marker;
    struct err_note *note;
};

struct tar_reader {
    struct tar_reader_options options;
    /* The current member, with its extension headers applied. `name` is the whole path. A zero
     * follows `name` and `target`. An ID that does not fit becomes UINT32_MAX. */
    struct tar_header member;
    bool is_at_end;
    uint64_t header_count;    /* of valid headers so far, including extension headers */
    uint8_t block[TAR_BLOCK]; /* the last header as it was read */
    size_t block_len;         /* less than TAR_BLOCK if the input ended within that header */
    /* The remaining fields are private. */
    struct buf path;
    struct buf target;
    struct buf extension;
};

void tar_reader_init(struct tar_reader *reader, struct tar_reader_options options);
void tar_reader_done(struct tar_reader *reader);
/* Reads the next member's headers, or the first block of zeros and then sets `is_at_end`. The
 * caller must have read the content of the previous member. */
ERR_CHECKED enum err tar_reader_next(struct tar_reader *reader);
/* Reads `len` bytes of content and skips their padding. So `len` must be a multiple of TAR_BLOCK,
 * except for the last part of a member. */
ERR_CHECKED enum err tar_reader_read(struct tar_reader *reader, uint8_t *dest, size_t len);
/* Returns ERR_BAD_INPUT, with the note "the archive WHY" and the path of the current member. */
enum err tar_reader_reject(const struct tar_reader *reader, const char *why);

/* Removes "." components and redundant slashes, so that the top directory becomes "". Returns false
 * if the path is absolute, contains "..", or has more than `depth_max` components. */
bool tar_confine_path(char *path, size_t depth_max);

#endif
