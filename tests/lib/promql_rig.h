/* Runs a PromQL query over samples in memory as a cluster does, and returns the response of the
 * HTTP API. The series are read from cursors by two evaluations, and one sends its partial result
 * to the other. */
#ifndef PROMQL_RIG_H
#define PROMQL_RIG_H

#include "logql_rig.h"

/* Appends the JSON response to `to`, or the error's message. The lines of the rig are samples in
 * any order; of two with the same labels and time, the later line counts. */
enum err promql_rig_query(const struct logql_rig *rig, struct bytes query, struct buf *to);

#endif
