/* Finds the references to secrets (secret_text.h) in the encoded fields of a route. They can be in
 * the values of the headers that the route sets, and of its conditions on headers and parameters.
 *
 * References count only in a route with `expand_secrets`, because routes from before feature level
 * 5 may have the same text as a literal value. */
#ifndef ROUTE_ROUTE_SECRET_H
#define ROUTE_ROUTE_SECRET_H

#include "route/route.h"

typedef enum err route_value_fn(void *context, struct bytes value);
/* Calls `visit` for each value that needs expansion, whether or not the route has `expand_secrets`.
 * Stops at the first result other than ERR_OK, and returns it. */
ERR_CHECKED enum err route_each_secret_value(struct bytes fields, route_value_fn *visit,
                                             void *context);
bool route_expands_secrets(struct bytes fields);
/* True if the route would have references, but lacks `expand_secrets`. */
bool route_has_literal_references(struct bytes fields);
/* Completes the fields from a file, which begin at `begin` and end `fields`: `expand_secrets` is
 * stored if the route has references, unless the file has set it to false. Returns ERR_FULL if the
 * buffer is full. */
ERR_CHECKED enum err route_decide_expansion(struct buf *fields, size_t begin);
/* Appends the field `expand_secrets`, which is the last one. Returns ERR_FULL likewise. */
ERR_CHECKED enum err route_append_expansion(bool expands, struct buf *to);

#endif
