/* Sends the node's metrics as an HTTP response in the Prometheus text format. */
#include "web_handlers/web_metrics.h"

#include "metrics_export/metrics_export.h"

void web_serve_metrics(const struct web_ask *request)
{
    enum err err = metrics_export_print(request->frontend->web->edge, request->http->out);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
        return;
    }
    const struct http_answer answer = {
        .status = 200,
        .content_type = BYTES_LITERAL("text/plain; version=0.0.4; charset=utf-8"),
        .body = buf_bytes(request->http->out),
    };
    http_respond(request->http, &answer);
}
