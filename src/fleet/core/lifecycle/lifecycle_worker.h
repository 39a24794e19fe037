/* Tells containers that serve a port from workers and from containers that run once (ADR 0135).
 *
 * The instance's node decides, and records the result as the text of its report. */
#ifndef LIFECYCLE_LIFECYCLE_WORKER_H
#define LIFECYCLE_LIFECYCLE_WORKER_H

#include "fleet/fleet.h"

/* The report text of a ready instance that has never passed its readiness probe. */
#define LIFECYCLE_WORKER "running as a worker"
/* The report text of a ready instance that has no declared port, but accepts connections. */
#define LIFECYCLE_LISTENING "listening on an undeclared port"
/* The report text of a container that has exited with code 0 without ever serving. */
#define LIFECYCLE_COMPLETED "completed"

static inline bool lifecycle_has_completed(const struct fleet_instance_report *report)
{
    /* The text of a failed instance is its last output, which may be the same word. */
    return report->state == FLEET_ENDED && report->cause == FLEET_EXITED &&
           report->exit_code == 0 && bytes_eq_str(report->text, LIFECYCLE_COMPLETED);
}

/* True if the node keeps probing an instance that is ready as a worker. Within a project, others
 * can call any port that the instance opens. */
static inline bool lifecycle_watches_workers(const struct manifest *manifest)
{
    return manifest->health.worker_after != 0 || manifest->project.len > 0;
}

/* True if an instance of the service other than `number` is ready and serves a port, so that the
 * instance `number` is expected to do the same. With `is_undeclared`, only an undeclared port
 * counts. Also true if the rows cannot be read. */
bool lifecycle_has_serving_peer(struct table_txn *txn, struct bytes name, uint32_t number,
                                bool is_undeclared);

#endif
