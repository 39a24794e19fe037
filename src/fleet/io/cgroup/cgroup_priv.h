/* Helpers that the source files of the cgroup module share. */
#ifndef CGROUP_CGROUP_PRIV_H
#define CGROUP_CGROUP_PRIV_H

#include "bytes/bytes.h"
#include "cgroup/cgroup.h"

/* Initializes `ret_text` with the contents of the file `name` in `dir`, or as empty if the file
 * cannot be read. The caller frees the buffer. */
void cgroup_read_file(const char *dir, const char *name, struct buf *ret_text);
/* Writes formatted text to the file `name` in `dir`. Returns false and sets errno on failure. */
bool cgroup_write_file(const char *dir, const char *name, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Returns the part of `*text` before the next `end` byte, and advances `*text` past that byte. */
struct bytes cgroup_next_token(struct bytes *text, uint8_t end);
/* Returns the number that follows `key` in a file of "key number" lines, or 0 if it is missing. If
 * `key` is NULL, the file holds a single number. */
uint64_t cgroup_read_counter(const char *dir, const char *name, const char *key);

#endif
