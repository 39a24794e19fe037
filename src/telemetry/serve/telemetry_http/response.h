/* Sends the JSON response of a query, within the node's memory budget for responses. */
#ifndef TELEMETRY_HTTP_RESPONSE_H
#define TELEMETRY_HTTP_RESPONSE_H

#include "telemetry_http/telemetry_http.h"

enum {
    TELEMETRY_RESPONSE_MAX = 64 * 1024 * 1024
};

/* Ends the request with `text`, or rejects it if the budget is used up. Takes ownership of the
 * buffer's memory. Defined in query.c. */
void telemetry_respond_json(struct telemetry_frontend *frontend, struct http_request *request,
                            struct buf *text, bool is_partial);

#endif
