/* Finds out whether a deployed service would take NATS subjects from other clients. */
#ifndef ACCESS_ACCESS_SUBJECT_USE_H
#define ACCESS_ACCESS_SUBJECT_USE_H

#include "access/access_table.h"

/* True if some subject matches both filters. */
typedef bool access_overlap_fn(struct bytes a, struct bytes b);

/* True if the service `who` is not isolated, and neither a policy nor the needs of another service
 * name a subject of `filter`. A rule or an entry for all subjects names none. `filter` must be
 * valid, and its first token literal. */
bool access_may_take_unused_subjects(const struct access_holder *who, struct bytes filter,
                                     access_overlap_fn *overlaps);

#endif
