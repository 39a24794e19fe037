/* Defines the interface through which the gateway reads stored secrets (flotilla secret set). The
 * fleet, which stores them, implements it. */
#ifndef DEPLOYMENT_SOURCE_SECRET_SOURCE_H
#define DEPLOYMENT_SOURCE_SECRET_SOURCE_H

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

#endif
