/* Declarations shared by the files that serve traces and the service map. */
#ifndef TRACES_API_TRACES_API_PRIV_H
#define TRACES_API_TRACES_API_PRIV_H

#include "telemetry_http/telemetry_http.h"
#include "trace/trace.h"

#define MINUTE   (60 * TELEMETRY_SECOND)
#define HOUR     (60 * MINUTE)
#define TIME_MAX (INT64_C(1) << 62)

/* Reads what `request` asks for and responds, or rejects the request if `params` has an error. */
void traces_api_start_lookup(const struct web_ask *web_request,
                             struct telemetry_param_parser *params,
                             const struct trace_request *request);

uint64_t traces_api_duration_param(struct telemetry_param_parser *params, const char *name);
void traces_api_add_tag(struct telemetry_param_parser *params, struct trace_request *request,
                        struct bytes name, struct bytes value);
/* Reads all parameters tag=NAME`separator`VALUE. */
void traces_api_read_tags(struct telemetry_param_parser *params, char separator,
                          struct trace_request *request);
/* The whole retention period is searched, whatever range the client suggests. */
void traces_api_get_by_id(const struct web_ask *web_request, bool as_jaeger);

#endif
