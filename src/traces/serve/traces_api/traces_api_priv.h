/* Declarations shared by the files that serve traces and the service map. */
#ifndef TRACES_API_TRACES_API_PRIV_H
#define TRACES_API_TRACES_API_PRIV_H

#include "telemetry_http/telemetry_http.h"
#include "trace/trace.h"

#define MINUTE   (60 * TELEMETRY_SECOND)
#define HOUR     (60 * MINUTE)
#define TIME_MAX (INT64_C(1) << 62)

/* Reads what `request` asks for and responds, or rejects the request if `params` has an error. */
void loki_read_traces(const struct web_ask *ask, struct telemetry_params *params,
                      const struct trace_request *request);

uint64_t duration_param_us(struct telemetry_params *params, const char *name);
void add_trace_tag(struct telemetry_params *params, struct trace_request *request,
                   struct bytes name, struct bytes value);
/* Reads all parameters tag=NAME`separator`VALUE. */
void read_tag_params(struct telemetry_params *params, char separator,
                     struct trace_request *request);
/* The whole retention period is searched, whatever range the client suggests. */
void read_trace_by_id(const struct web_ask *ask, bool as_jaeger);

#endif
