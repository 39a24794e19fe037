/* Serves the node's metrics in the Prometheus text format, for the frontends that expose them. */
#ifndef WEB_HANDLERS_WEB_METRICS_H
#define WEB_HANDLERS_WEB_METRICS_H

#include "web/web_route.h"

/* Responds with the node's metrics, appended to whatever is already in the request's `out`
 * buffer. */
void web_serve_metrics(const struct web_ask *request);

#endif
