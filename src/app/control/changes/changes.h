/* The change history: recent changes in the cluster as this node saw them, so that an operator can
 * find out what happened before a failure.
 *
 * It runs on the controller thread. Every node applies every change, so any node can serve the
 * history. It records services whose last healthy instance fails; instances that are registered,
 * change, fail, recover, are overridden or held back, or are removed; and changes of consistency
 * modes, members, leaders, settings and the gateway configuration's version. Those entries are
 * also logged as events (events.h). Deployments, key writes, alerts, circuit breakers and anomalies
 * are recorded without being logged.
 *
 * Invariants:
 *   1. Memory and file are limited to CHANGES_ENTRIES entries of CHANGES_ENTRY_BYTES each. The
 *      newer half of the entries is always kept. From the older half, the oldest entry of the
 *      service with the most entries is evicted first. Key writes have CHANGES_KEY_ENTRIES further
 *      entries, so they evict nothing else; there the first path segment with the most entries
 *      gives way.
 *   2. A crash loses only the last moments of the file. The file is a diagnostic aid, and nothing
 *      depends on it.
 *   3. The state at startup is not reported as a change, except for the node's own restart. The
 *      node scans everything once and reports differences from then on. The event "node_started"
 *      marks the gap.
 *   4. Changes of services are recorded even without a quorum. */
#ifndef CHANGES_CHANGES_H
#define CHANGES_CHANGES_H

#include "access/access_rules.h"
#include "node/node.h"

enum {
    /* Limit (count): The entries in a node's change history, without key writes. A query warns if
     * entries of its period were evicted. */
    CHANGES_ENTRIES = 2048,
    CHANGES_KEY_ENTRIES = 512,
    CHANGES_SLOTS = CHANGES_ENTRIES + CHANGES_KEY_ENTRIES,
    CHANGES_ENTRY_BYTES = 512
};

#define CHANGES_FILE "changes"

struct changes;

/* Has the controller thread open the change history and start recording. Returns ERR_FULL if that
 * thread's queue is full. */
ERR_CHECKED enum err changes_start(struct node *node, struct changes **ret_changes);
/* Closes and frees the change history. Calls `on_stopped` on the controller thread, after pending
 * file writes have finished. */
void changes_stop(struct changes *changes, void (*on_stopped)(void *self), void *self);

/* Start and stop recording key writes. Call both on the thread of one edge that serves clients,
 * while the history is open. */
void changes_watch_keys(struct changes *changes, struct node_edge *edge);
void changes_unwatch_keys(struct changes *changes, struct node_edge *edge);

struct changes_filter {
    clk_ms since_ms;      /* earliest wall-clock time to include */
    struct bytes service; /* include only this service; empty for all */
    struct bytes event;   /* include only this event; empty for all */
    bool is_brief;        /* omit the starts and stops of deployed instances */
    /* Returns whether `reader` may read `name`, or all names that begin with it if `is_prefix`. */
    bool (*may_read)(const void *reader, enum access_resource resource, struct bytes name,
                     bool is_prefix);
    const void *reader;
};

/* Appends the changes that match `filter` to `to`, oldest first, as comma-separated JSON objects.
 * May be called from any thread while the history is open. Returns ERR_FULL if the buffer is
 * full. Sets `*ret_has_evicted` to whether entries of the period may have been evicted. */
ERR_CHECKED enum err changes_read(struct node *node, const struct changes_filter *filter,
                                  struct buf *to, bool *ret_has_evicted);

struct service_summary_table;

/* Returns the summary of each service's state at the last scan. May be called from any thread. The
 * change history must be open, and the result is valid until it is closed. */
struct service_summary_table *changes_service_summary_table(struct node *node);

#endif
