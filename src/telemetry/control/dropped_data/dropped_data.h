/* Lists the problem `telemetry_dropped` for each service whose logs, metrics or spans this node has
 * recently discarded. A problem clears DROPPED_DATA_LISTED_S after the last loss. */
#ifndef DROPPED_DATA_DROPPED_DATA_H
#define DROPPED_DATA_DROPPED_DATA_H

#include "node/node.h"

enum {
    DROPPED_DATA_LISTED_S = 300,
    /* Problems with a name of their own. Further services share one problem for each signal. */
    DROPPED_DATA_SERVICES_MAX = 64
};

enum dropped_signal {
    DROPPED_LOGS,
    DROPPED_METRICS,
    DROPPED_TRACES,
    DROPPED_SIGNALS
};

/* Data that is lost for good. A request that its sender will retry is not a loss. */
struct dropped_data_report {
    enum dropped_signal signal;
    struct bytes service; /* the service or job; if empty, the problem is named after the sender */
    struct bytes sender;  /* a token, an address or a scrape target */
    uint64_t entries;     /* log entries, samples or spans */
    uint64_t batches;     /* whole requests or connections, whose entries were not counted */
    const char *reason;
};

struct dropped_data;

/* Starts the controller. Error: ERR_FULL. */
ERR_CHECKED enum err dropped_data_start(struct node *node, struct dropped_data **ret_dropped);
void dropped_data_stop(struct dropped_data *dropped, void (*on_stopped)(void *self), void *self);

/* Records a loss, on any thread, and copies the texts. Does nothing if both counts are 0. */
void dropped_data_record(struct dropped_data *dropped, const struct dropped_data_report *report);

#endif
