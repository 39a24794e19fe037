/* Detects paths that a service could read as the path of a guarded route. */
#ifndef ROUTING_AMBIGUOUS_H
#define ROUTING_AMBIGUOUS_H

#include <stdbool.h>

struct gw_asked;
struct gw_exchange;

/* True if another common reading of the path matches a route whose guard the request has not met
 * on its own route, `ex->match`. */
bool gw_path_is_ambiguous(const struct gw_exchange *ex, const struct gw_asked *asked);

#endif
