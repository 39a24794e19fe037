/* Internal helpers of the route module for validating and comparing paths. A validator returns an
 * error message, or NULL if the text is valid. */
#ifndef ROUTE_ROUTE_PRIV_H
#define ROUTE_ROUTE_PRIV_H

#include "route/route.h"

shape_fault_fn route_path_fault;
/* Validates a path that begins with a slash and may contain stars. */
shape_fault_fn route_pattern_fault;

/* Returns `path` without a trailing "/", which has no meaning in a prefix. */
struct bytes route_without_slash(struct bytes path);
/* True if `path` equals `prefix` or is below it. `prefix` must have no trailing "/". */
bool route_path_is_below(struct bytes path, struct bytes prefix);

#endif
