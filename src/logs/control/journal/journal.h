/* Feeds the node's own logs into the log store: its events, and its gateway's access log.
 *
 * The journal is created before the node and outlives it, so that startup events are kept too.
 * Writers never wait: lines are buffered briefly, and the controller thread then turns them into a
 * batch. At most JOURNAL_BYTES_MAX bytes are buffered; further lines are dropped and counted. */
#ifndef JOURNAL_JOURNAL_H
#define JOURNAL_JOURNAL_H

#include "ingest/ingest.h"

enum {
    JOURNAL_BYTES_MAX = 4 * 1024 * 1024
};

struct journal;

/* Creates a journal and subscribes it to the process's event log. Only one journal may exist at a
 * time. The caller owns the result. */
struct journal *journal_new(void);
/* Frees the journal. It must be stopped, and no thread may still add lines to it. */
void journal_free(struct journal *journal);

/* journal_start and journal_stop must alternate, and may be called on any thread. Lines buffered
 * before the stop are passed to the log store; later lines wait for the next start. */
void journal_start(struct journal *journal, struct node *node, struct ingest *ingest);
void journal_stop(struct journal *journal, void (*on_stopped)(void *self), void *self);

/* Copies packs of access log entries (request_pack.h) into the journal. `self` points to a struct
 * journal. May be called on any thread. */
void journal_add_access_log(void *self, struct bytes packs);

#endif
