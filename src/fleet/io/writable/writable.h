/* Prepares the directories below a read-only release that an instance may write to (ADR 0071).
 *
 * Paths are relative to the release. No function follows a symbolic link, because the server's user
 * controls the release. All calls block. */
#ifndef WRITABLE_WRITABLE_H
#define WRITABLE_WRITABLE_H

#include "bytes/bytes.h"

/* Removes the first path from a list in which each path is followed by a line feed. Returns false
 * if the list is empty. */
bool writable_next_path(struct bytes *list, struct bytes *ret_path);

/* Opens the directory `path` below `dir`. With `creates`, creates the missing directories. Returns
 * -1 and sets errno on failure. */
int writable_open_directory(int dir, struct bytes path, bool creates);

/* Copies the contents of the directory `from` into the directory `to`, with their modification
 * times, and makes the copies writable. Entries that exist in `to` are kept. With `shares`, files
 * keep their modes and become hard links where possible. Returns false and sets errno on failure.
 * `from` is closed. */
bool writable_copy_tree(int from, int to, bool shares);

#endif
