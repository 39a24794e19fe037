/* Runs API work that would block an edge thread on a worker thread, with a snapshot of the state.
 *
 * The rest of the request stays on the edge thread, and only one of the two threads uses the shared
 * data at a time. Each job needs a thread and a snapshot, so only a few run at once and the others
 * are queued. A queued job is dropped if its client disconnects. */
#ifndef API_API_LOOK_H
#define API_API_LOOK_H

#include "api/api_read.h"

/* An API request whose work runs on a worker thread. Allocated by web_op_new. */
struct api_look {
    struct web_op op; /* private, except for `op.frontend` and `op.request` */
    struct web_ask ask;
    enum node_consistency consistency;
    /* Does the work, on the worker thread. The result is stored in `err`. */
    enum err (*work)(struct api_look *scan, struct table_txn *txn);
    /* Sends the response and ends the request. */
    void (*answer)(struct api_look *scan);
    /* Frees what `work` has allocated; called even if the client has disconnected. May be NULL. */
    void (*done)(struct api_look *scan);
    bool lasts; /* run even if the client disconnects while queued; set for requests that write */
    enum err err;
    struct err_note note;

    /* The remaining fields are private. */
    struct node_reading reading;
    struct node_look look;
    struct loop_call end;
    struct list turn; /* link in the queue of waiting jobs */
    bool runs;
};

void api_look_start(struct api_look *look);

#endif
