/* Declares what the HTTP APIs of logs, metrics and traces share: memory budgets, pushes,
 * parameters, queries and their JSON. loki_listener.h describes how the APIs run. */
#ifndef TELEMETRY_HTTP_TELEMETRY_HTTP_H
#define TELEMETRY_HTTP_TELEMETRY_HTTP_H

#include "otlp/otlp.h"
#include "search/search.h"
#include "web/web.h"
#include "web/web_route.h"
#include "json/json_out.h"

#include <stdatomic.h>

#define TELEMETRY_SECOND INT64_C(1000000000)
/* the beginning of the paths of OTLP's gRPC methods */
#define OTLP_GRPC_PREFIX "/opentelemetry.proto.collector."

struct ingest;
struct live_tail_service;

/* The receivers are the standard ports of OpenTelemetry and Zipkin. They only accept data, and each
 * of them accepts all three protocols. */
enum telemetry_receiver_port {
    LOKI_OTLP_HTTP,
    LOKI_OTLP_GRPC,
    LOKI_ZIPKIN,
    LOKI_RECEIVERS
};

/* Configuration of the frontends. The pointers are borrowed, and must stay valid until both the
 * frontend's listeners and the node's HTTP port are closed. */
struct telemetry_http_cfg {
    struct net_addr addr;   /* address of the plain HTTP listener; `len` 0 disables it */
    struct net_addr secure; /* address of the TLS listener; `len` 0 disables it */
    struct net_addr receivers[LOKI_RECEIVERS]; /* `len` 0 disables a receiver */
    struct tls_context *const *tls;            /* TLS contexts, indexed by edge thread number */
    struct ingest *ingest;
    struct search_service *searches;
    struct live_tail_service *tails;
};

/* The API that a request belongs to, which determines the paths and the format of error
 * responses. */
enum telemetry_api {
    TELEMETRY_API_LOKI,
    TELEMETRY_API_OTLP,
    TELEMETRY_API_PROMETHEUS,
    TELEMETRY_API_ZIPKIN,
    TELEMETRY_API_TRACES,
    TELEMETRY_API_JAEGER,
    TELEMETRY_APIS
};

/* A memory budget shared by all edge threads. */
struct telemetry_memory_budget {
    atomic_size_t used;
    size_t max;
};

enum {
    /* number of hash buckets for per-sender accounting, keyed by the sender's name */
    TELEMETRY_SENDER_BUCKETS = 1024
};

/* One edge thread's queue of pushes whose bodies have been fully received. Pushes are decoded one
 * at a time, so that ingestion knows the decoded size of the previous push when it admits the
 * next. */
struct push_decode_queue {
    struct list waiting;
    bool is_decoding;
};

/* What pushes share until they are decoded. Metrics have their own, so that a flood of logs cannot
 * delay them. */
struct push_resources {
    struct telemetry_memory_budget *bodies;
    /* bytes of `bodies` in use, for each of the TELEMETRY_SENDER_BUCKETS sender buckets */
    atomic_size_t *held;
    struct push_decode_queue *decode_queue;
};

struct telemetry_frontend {
    struct web_frontend frontend;
    enum telemetry_api api;
    const struct telemetry_http_cfg *cfg;
    struct push_resources log_pushes; /* also for spans */
    struct push_resources metric_pushes;
    struct telemetry_memory_budget *responses;
};

static inline struct telemetry_frontend *telemetry_frontend_of(const struct web_ask *request)
{
    return CONTAINER_OF(request->frontend, struct telemetry_frontend, frontend);
}

/* ---- telemetry_http.c ------------------------------------------------------------------------ */

/* Reserves `more` bytes of the memory budget for a user that already holds `held` bytes. Returns
 * false if that much is not available now. */
bool telemetry_budget_reserve(struct telemetry_memory_budget *budget, size_t held, size_t more);
void telemetry_budget_release(struct telemetry_memory_budget *budget, size_t bytes);
/* Returns whether the request is a POST with a large body or a body of unknown length. The HTTP
 * server receives small pushes completely before it passes them on, so unfinished small pushes use
 * none of the memory budget for pushes. */
bool telemetry_is_large_post(const struct http_request *request);
/* Writes the body of an error response as plain text, and returns its Content-Type. */
const char *telemetry_write_text_error(struct http_request *request, uint16_t status,
                                       const char *text);

/* These macros make the row of a route that takes pushes or reads, and a frontend's routes. */
/* clang-format off */
#define PUSH_ROUTE(path, handle) {path, WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, handle}
#define QUERY_ROUTE(path, handle) {path, WEB_GET | WEB_POST, ACCESS_LOGS, WEB_READS, handle}
#define PROJECT_QUERY_ROUTE(path, handle)                                                          \
    {path, WEB_GET | WEB_POST | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS, handle}
/* clang-format on */
#define ROUTES(rows) .routes = (rows), .route_count = COUNT_OF(rows)

/* ---- push.c ---------------------------------------------------------------------------------- */

/* Decodes an uncompressed body into `to`, on a worker thread. `now` is in ns since 1970. */
typedef enum err telemetry_decode_fn(struct bytes body, bool is_json, int64_t now,
                                     struct batch_writer *to, struct err_note *note);

/* These two handle a push in the format of the frontend's API, and an OTLP export request. */
void telemetry_handle_push(const struct web_ask *request, telemetry_decode_fn *decode);
void telemetry_handle_otlp_push(const struct web_ask *request, enum otlp_signal signal);
/* Lists a push that has been rejected for good as a problem. It is the `on_error` of a struct
 * telemetry_frontend, so that it also sees the pushes that access control rejects. */
void telemetry_report_rejected_push(struct web_frontend *frontend, struct http_request *request,
                                    uint16_t status, const char *reason, const char *text);
/* Returns whether the request's Content-Type is application/json. Any other push is treated as
 * protobuf. */
bool telemetry_is_json(const struct http_request *request);

/* ---- params.c -------------------------------------------------------------------------------- */

/* Parses the parameters of a request from its form body and its query string. The first error is
 * kept in `err` and `note`, and an invalid parameter is replaced by its default. A parameter with
 * an empty value counts as absent. */
struct telemetry_param_parser {
    const struct http_request *request;
    int64_t now; /* current time, in ns since 1970 */
    enum err err;
    struct err_note note;
};

struct telemetry_param_parser telemetry_params_of(const struct web_ask *request);
/* Records a parameter error with a formatted message, unless an earlier error is already
 * recorded. */
void telemetry_params_fail(struct telemetry_param_parser *params, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Returns the percent-decoded value of a parameter, borrowed from the request. The result is empty
 * if the parameter is absent. */
struct bytes telemetry_param(struct telemetry_param_parser *params, const char *name);
/* Appends all values of the parameter `name` to `values`, which already has `count` entries, and
 * returns the new count. */
size_t telemetry_param_all_values(struct telemetry_param_parser *params, const char *name,
                                  struct bytes *values, size_t count, size_t max);
/* Returns an integer parameter in the range 1 to `max`, or `fallback` if the parameter is absent or
 * invalid. */
uint32_t telemetry_param_bounded_uint(struct telemetry_param_parser *params, const char *name,
                                      uint32_t fallback, uint32_t max);
/* Returns a time parameter in ns since 1970. Accepts seconds (up to ten digits, or with a decimal
 * point), nanoseconds, or RFC 3339. Times and durations are clamped so that adding them cannot
 * overflow. */
int64_t telemetry_param_time(struct telemetry_param_parser *params, const char *name,
                             int64_t fallback);
/* Returns a duration parameter in ns. Accepts a number of seconds, or a form like "1m30s". */
int64_t telemetry_param_duration(struct telemetry_param_parser *params, const char *name,
                                 int64_t fallback);
/* Returns the time range given by the parameters "start", "end" and "since". The result's `step` is
 * 0. */
struct metric_eval_step_times telemetry_param_range(struct telemetry_param_parser *params,
                                                    int64_t default_since);
/* Returns the parameter "step" in ns. The default depends on the length of `range`. */
int64_t telemetry_param_step(struct telemetry_param_parser *params,
                             struct metric_eval_step_times range);
/* Returns the NAME of a path that ends in NAME/values. For any other path, rejects the request and
 * returns an empty name. */
struct bytes telemetry_label_name_in_path(const struct web_ask *request);

/* ---- result_json.c (pure functions, for any thread) ------------------------------------------ */

/* Returns whether the client wants structured metadata and parsed labels listed with each log line,
 * instead of merged into the stream's labels. */
bool loki_wants_categorized_labels(const struct http_request *request);
/* Writes a label set as a JSON object. */
void telemetry_write_label_set(struct json_out *out, struct bytes labels);
/* Writes log lines as a JSON array of {"stream", "values"} objects. The lines of each stream keep
 * their order. */
void loki_write_lines(struct json_out *out, const struct search_line *lines, size_t count,
                      bool categories);
/* Writes the JSON members "resultType" and "result" for the result of a metric query. */
void telemetry_write_series(struct json_out *out, const struct metric_eval_result *result,
                            bool instant);
/* Writes the text of each annotation whose bit is set as an element of the open array. */
void telemetry_write_annotations(struct json_out *out, unsigned annotations);
/* Writes the label sets of the result's streams as a JSON array. This function and the next write
 * at most `limit` items, and return true if they have omitted some. */
bool telemetry_write_stream_label_sets(struct json_out *out, const struct search_result *result,
                                       size_t limit);
/* Writes a JSON array of the values that the result's streams have for the label `name`. If `name`
 * is empty, writes their label names instead. */
bool telemetry_list_label_names_or_values(struct json_out *out, const struct search_result *result,
                                          struct bytes name, size_t limit);
/* Writes the JSON members of the index/stats response: totals over the result's streams. */
void loki_write_index_stats(struct json_out *out, const struct search_result *result);

/* The position of an item in a result, and a size to order it by. */
struct telemetry_result_sort_entry {
    size_t index;
    double size;
};

/* Sorts by descending size, and then by position. */
void telemetry_sort_by_size_descending(struct telemetry_result_sort_entry *ranks, size_t count);
/* Writes the result's line templates (patterns) as a JSON array, the most frequent first. */
void loki_write_patterns(struct json_out *out, const struct search_result *result);

/* ---- query.c --------------------------------------------------------------------------------- */

/* Sends the error response for a query or tail request that has failed. */
void telemetry_reject_query(struct web_frontend *frontend, struct http_request *request,
                            enum err err, const char *why);
void telemetry_handle_query(const struct web_ask *request);
void telemetry_handle_query_range(const struct web_ask *request);
void telemetry_handle_labels(const struct web_ask *request);
void telemetry_handle_label_values(const struct web_ask *request);
void telemetry_handle_series(const struct web_ask *request);
void loki_handle_index_stats(const struct web_ask *request);
void loki_handle_patterns(const struct web_ask *request);

#endif
