/* Makes a command that performs several operations, on any tables, atomic.
 *
 * Each operation sees the writes of the earlier operations. While an undo log is active, every
 * write by any module records what it replaces (table_undo), and change notifications are held
 * back:
 *
 *   undo_begin(&undo, a); ... ; err = undo_end(&undo, a, all succeeded);
 *
 * Every undo_begin needs an undo_end, even after an error. Memory is limited: a write that exceeds
 * the limit returns ERR_FULL, and the command must then be rejected. These limits and record sizes
 * therefore affect the results of commands in released versions, and must not change. */
#ifndef APPLY_UNDO_H
#define APPLY_UNDO_H

#include "apply/apply.h"

enum {
    /* Maximum total bytes that one command may replace or delete. */
    UNDO_REPLACED_MAX = 256 * 1024 * 1024,
    /* Maximum bytes of held-back change notifications per command. Each takes the length of its key
     * plus a few bytes. */
    UNDO_CHANGES_MAX = 32 * 1024 * 1024
};

struct apply_undo_log {
    struct buf replaced;
    struct buf tables;  /* per change: table u8 | flags u8 (1 deleted, 2 below) */
    struct buf changes; /* per change: what u8 | key blob | more blob */
    enum err err;       /* ERR_FULL if a change notification did not fit */
};

void undo_begin(struct apply_undo_log *undo, struct apply *a);
/* If `keep` is true, keeps the writes and sends the held-back change notifications. Otherwise rolls
 * back all writes. Errors: ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err undo_end(struct apply_undo_log *undo, struct apply *a, bool keep);

/* Returns the number of held-back change notifications. */
size_t undo_change_count(const struct apply_undo_log *undo);

/* Holds back a change notification until undo_end. Called by apply_report. */
void undo_hold(struct apply_undo_log *undo, const struct apply_change *change);

#endif
