/* Declarations shared by the files that serve traces and the service map. */
#ifndef LOKI_LOKI_TRACES_PRIV_H
#define LOKI_LOKI_TRACES_PRIV_H

#include "loki/loki_priv.h"
#include "trace/trace.h"

/* Returns the routes and the error format of LOKI_API_TRACES or LOKI_API_JAEGER. */
struct web_frontend loki_trace_routes(enum loki_api api);
/* Reads what `request` asks for and responds, or rejects the request if `params` has an error. */
void loki_read_traces(const struct web_ask *ask, struct loki_params *params,
                      const struct trace_request *request);

#endif
