/* Defines the interface through which the gateway, alerting and the scraper read stored secrets
 * (flotilla secret set). The fleet, which stores them, implements it. */
#ifndef NODE_HOOKS_SECRET_SOURCE_H
#define NODE_HOOKS_SECRET_SOURCE_H

#include "bytes/bytes.h"

struct table_txn;

enum {
    SECRET_SOURCE_VALUE_MAX = 64 * 1024
};

struct secret_source {
    void *self;
    /* Appends the value that `reference` ("secret:PATH") names. Any thread may call it. On failure
     * `note` gives the cause. NULL if the node stores no secrets. */
    enum err (*open)(void *self, struct table_txn *txn, struct bytes reference, struct buf *to,
                     struct err_note *note);
};

/* A source, together with the transaction that it reads. */
struct secret_source_read {
    const struct secret_source *source;
    struct table_txn *txn;
};

/* A secret_text_open_fn whose context is a struct secret_source_read. */
static inline enum err secret_source_open(void *context, struct bytes reference, struct buf *to,
                                          struct err_note *note)
{
    const struct secret_source_read *read = context;
    return read->source->open != NULL
               ? read->source->open(read->source->self, read->txn, reference, to, note)
               : err_note_set(note, ERR_NOT_FOUND, "this node stores no secrets");
}

#endif
