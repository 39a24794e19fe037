/* Tells containers that serve a port from workers and from containers that run once (ADR 0135).
 *
 * The instance's node decides, and records the result as the text of its report. */
#ifndef LIFECYCLE_LIFECYCLE_WORKER_H
#define LIFECYCLE_LIFECYCLE_WORKER_H

#include "fleet/fleet.h"

/* The report text of a ready instance that has never passed its readiness probe. */
#define LIFECYCLE_WORKER "running as a worker"
/* The report text of a container that has exited with code 0 without ever serving. */
#define LIFECYCLE_COMPLETED "completed"

static inline bool lifecycle_has_completed(const struct fleet_instance_report *report)
{
    return report->state == FLEET_ENDED && bytes_eq_str(report->text, LIFECYCLE_COMPLETED);
}

/* True if an instance of the service other than `number` is ready and serves a port, so that the
 * instance `number` is expected to do the same. Also true if the rows cannot be read. */
bool lifecycle_has_serving_peer(struct table_txn *txn, struct bytes name, uint32_t number);

#endif
