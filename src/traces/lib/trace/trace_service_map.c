/* Builds the service map from the gateway's counters and from a sample of recent spans.
 *
 * The gateway counts every call, so its figures are used for each pair of services that it knows.
 * Spans add the calls that bypass the gateway. */
#include "trace/trace_priv.h"

#include <math.h>

enum {
    EDGES_MAX = 2048
};

/* One call that the spans show. */
struct traced_call {
    struct service_map_edge edge;
    const struct trace_span *span;
};

static struct service_map_edge *find_edge(struct trace_lookup *lookup, struct bytes client,
                                          struct bytes server)
{
    struct service_map_edge *edges = TRACE_ITEMS(lookup->edges, struct service_map_edge);
    for (size_t i = 0; i < TRACE_COUNT(lookup->edges, struct service_map_edge); i++) {
        if (bytes_eq(edges[i].client, client) && bytes_eq(edges[i].server, server)) {
            return &edges[i];
        }
    }
    return NULL;
}

static void add_edge(struct trace_lookup *lookup, struct service_map_edge edge)
{
    const struct bytes wanted = lookup->request.service;
    if (wanted.len > 0 && !bytes_eq(edge.client, wanted) && !bytes_eq(edge.server, wanted)) {
        return;
    }
    if (TRACE_COUNT(lookup->edges, struct service_map_edge) == EDGES_MAX) {
        trace_lookup_warn(lookup, "the map is truncated at 2048 edges: select one service");
    } else if (!edge.of_gateway ||
               (trace_arena_copy(lookup, &edge.client) && trace_arena_copy(lookup, &edge.server))) {
        (void)trace_array_append(lookup, &lookup->edges, &edge, sizeof(edge));
    }
}

/* ---- the gateway's counters ------------------------------------------------------------------ */

/* Any sender of metrics can store these series, so the values are not trusted. */
static double sanitize_metric_value(const struct trace_result_row *row, double factor)
{
    return isfinite(row->value) && row->value > 0 ? fmin(row->value * factor, 1e15) : 0;
}

static struct service_map_edge edge_from_labels(const struct trace_result_row *row)
{
    return (struct service_map_edge){.client = labels_get(row->labels, BYTES_LITERAL("client")),
                                     .server = labels_get(row->labels, BYTES_LITERAL("server")),
                                     .of_gateway = true};
}

void trace_add_call_count(struct trace_lookup *lookup, const struct trace_result_row *row)
{
    struct service_map_edge edge = edge_from_labels(row);
    edge.requests = sanitize_metric_value(row, 1);
    if (edge.requests > 0) {
        add_edge(lookup, edge);
    }
}

static struct service_map_edge *find_edge_of_metric_series(struct trace_lookup *lookup,
                                                           const struct trace_result_row *row)
{
    const struct service_map_edge named = edge_from_labels(row);
    return find_edge(lookup, named.client, named.server);
}

void trace_set_failed_calls(struct trace_lookup *lookup, const struct trace_result_row *row)
{
    struct service_map_edge *edge = find_edge_of_metric_series(lookup, row);
    if (edge != NULL) {
        edge->errors = fmin(sanitize_metric_value(row, 1), edge->requests);
    }
}

void trace_set_p50_latency(struct trace_lookup *lookup, const struct trace_result_row *row)
{
    struct service_map_edge *edge = find_edge_of_metric_series(lookup, row);
    if (edge != NULL) {
        edge->p50_us = sanitize_metric_value(row, 1e6);
    }
}

void trace_set_p95_latency(struct trace_lookup *lookup, const struct trace_result_row *row)
{
    struct service_map_edge *edge = find_edge_of_metric_series(lookup, row);
    if (edge != NULL) {
        edge->p95_us = sanitize_metric_value(row, 1e6);
    }
}

/* ---- spans ----------------------------------------------------------------------------------- */

/* Returns the database or other uninstrumented server that a client span names, borrowed from the
 * span's text and therefore without escapes. */
static struct bytes uninstrumented_server_of_span(const struct trace_lookup *lookup,
                                                  const struct trace_span *span)
{
    static const char *const KEYS[] = {"peer.service", "db.system.name", "db.system"};
    const struct bytes attributes = trace_json_member(lookup, span->text, "attributes");
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const struct bytes json = trace_json_member(lookup, attributes, KEYS[i]);
        if (json.len > 2 && json.data[0] == '"' && bytes_find(json, '\\') == json.len) {
            return bytes_of(json.data + 1, json.len - 2);
        }
    }
    return BYTES_LITERAL("");
}

static void collect_calls(struct trace_lookup *lookup, struct buf *calls)
{
    const struct trace_span *spans = TRACE_ITEMS(lookup->spans, struct trace_span);
    for (size_t i = 0; i < TRACE_COUNT(lookup->spans, struct trace_span); i++) {
        const struct trace_span *span = &spans[i];
        struct traced_call call = {.span = span};
        if (span->parent != NULL && !bytes_eq(span->parent->service, span->service)) {
            call.edge.client = span->parent->service;
            call.edge.server = span->service;
            (void)trace_array_append(lookup, calls, &call, sizeof(call));
        }
        if (span->first_child == NULL && bytes_eq_str(span->kind, "client") &&
            !lookup->request.as_jaeger) {
            call.edge.client = span->service;
            call.edge.server = uninstrumented_server_of_span(lookup, span);
            call.edge.is_inferred = true;
            (void)(call.edge.server.len > 0 &&
                   trace_array_append(lookup, calls, &call, sizeof(call)));
        }
    }
}

static int compare_edges(const void *left, const void *right)
{
    const struct service_map_edge *a = left;
    const struct service_map_edge *b = right;
    const int order = bytes_cmp(a->client, b->client);
    return order != 0 ? order : bytes_cmp(a->server, b->server);
}

static int compare_calls(const void *left, const void *right)
{
    const struct traced_call *a = left;
    const struct traced_call *b = right;
    const int order = compare_edges(&a->edge, &b->edge);
    return order != 0 ? order
                      : (a->span->duration_us > b->span->duration_us) -
                            (a->span->duration_us < b->span->duration_us);
}

/* `calls` belong to one edge and are sorted by duration. */
static struct service_map_edge summarize_calls(const struct traced_call *calls, size_t count)
{
    const struct trace_span *median = calls[(count - 1) / 2].span;
    const struct trace_span *slow = calls[(count * 95 - 1) / 100].span;
    struct service_map_edge edge = calls[0].edge;
    edge.requests = (double)count;
    edge.p50_us = (double)median->duration_us;
    edge.p95_us = (double)slow->duration_us;
    for (size_t i = 0; i < count; i++) {
        edge.errors += calls[i].span->is_error;
    }
    return edge;
}

void trace_add_span_edges_to_map(struct trace_lookup *lookup)
{
    struct buf array;
    buf_init(&array, sizeof(struct traced_call) * 2 * TRACE_SPANS_MAX);
    collect_calls(lookup, &array);
    trace_array_sort(&array, sizeof(struct traced_call), compare_calls);
    const struct traced_call *calls = TRACE_ITEMS(array, struct traced_call);
    const size_t count = TRACE_COUNT(array, struct traced_call);
    for (size_t first = 0, end = 0; first < count; first = end) {
        const struct service_map_edge *edge = &calls[first].edge;
        end = first + 1;
        while (end < count && compare_edges(edge, &calls[end].edge) == 0) {
            end++;
        }
        if (find_edge(lookup, edge->client, edge->server) == NULL) {
            add_edge(lookup, summarize_calls(&calls[first], end - first));
        }
    }
    buf_done(&array);
    trace_array_sort(&lookup->edges, sizeof(struct service_map_edge), compare_edges);
}

/* ---- the response ---------------------------------------------------------------------------- */

/* Returns the length of the time range that the spans cover, which is shorter for a sample. */
static double seconds_covered_by_spans(const struct trace_lookup *lookup, double range_s)
{
    if (!lookup->is_sample || lookup->traces.len == 0) {
        return range_s;
    }
    const size_t oldest = TRACE_COUNT(lookup->traces, struct trace) - 1;
    const uint64_t start_us = TRACE_ITEMS(lookup->traces, struct trace)[oldest].start_us;
    return fmax((double)lookup->request.end / 1e9 - (double)start_us / 1e6, 1e-3);
}

void trace_write_service_map(struct trace_lookup *lookup, struct json_out *out)
{
    const double range_s = (double)(lookup->request.end - lookup->request.start) / 1e9;
    const double traced_s = seconds_covered_by_spans(lookup, range_s);
    const struct service_map_edge *edges = TRACE_ITEMS(lookup->edges, struct service_map_edge);
    json_out_field_double(out, "range_s", range_s);
    json_out_field_double(out, "traced_s", traced_s);
    json_out_field_array(out, "edges");
    for (size_t i = 0; i < TRACE_COUNT(lookup->edges, struct service_map_edge); i++) {
        const struct service_map_edge *edge = &edges[i];
        json_out_object(out);
        json_out_field_bytes(out, "client", edge->client);
        json_out_field_bytes(out, "server", edge->server);
        json_out_field_str(out, "source", edge->of_gateway ? "gateway" : "traces");
        json_out_field_bool(out, "inferred", edge->is_inferred);
        json_out_field_u64(out, "requests", (uint64_t)fmax(floor(edge->requests + 0.5), 1));
        json_out_field_u64(out, "errors", (uint64_t)floor(edge->errors + 0.5));
        json_out_field_double(out, "rate",
                              edge->requests / (edge->of_gateway ? range_s : traced_s));
        json_out_field_u64(out, "p50_us", (uint64_t)floor(edge->p50_us + 0.5));
        json_out_field_u64(out, "p95_us", (uint64_t)floor(edge->p95_us + 0.5));
        json_out_object_end(out);
    }
    json_out_array_end(out);
}
