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
    struct trace_edge edge;
    const struct trace_span *span;
};

static struct trace_edge *find_edge(struct trace_reading *reading, struct bytes client,
                                    struct bytes server)
{
    struct trace_edge *edges = TRACE_ITEMS(reading->edges, struct trace_edge);
    for (size_t i = 0; i < TRACE_COUNT(reading->edges, struct trace_edge); i++) {
        if (bytes_eq(edges[i].client, client) && bytes_eq(edges[i].server, server)) {
            return &edges[i];
        }
    }
    return NULL;
}

static void add_edge(struct trace_reading *reading, struct trace_edge edge)
{
    const struct bytes wanted = reading->request.service;
    if (wanted.len > 0 && !bytes_eq(edge.client, wanted) && !bytes_eq(edge.server, wanted)) {
        return;
    }
    if (TRACE_COUNT(reading->edges, struct trace_edge) == EDGES_MAX) {
        trace_reading_warn(reading, "the map is truncated at 2048 edges: select one service");
    } else if (!edge.of_gateway ||
               (trace_keep(reading, &edge.client) && trace_keep(reading, &edge.server))) {
        (void)trace_append(reading, &reading->edges, &edge, sizeof(edge));
    }
}

/* ---- the gateway's counters ------------------------------------------------------------------ */

/* Any sender of metrics can store these series, so the values are not trusted. */
static double counted_value(const struct trace_row *row, double factor)
{
    return isfinite(row->value) && row->value > 0 ? fmin(row->value * factor, 1e15) : 0;
}

static struct trace_edge edge_named_by(const struct trace_row *row)
{
    return (struct trace_edge){.client = labels_get(row->labels, BYTES_LITERAL("client")),
                               .server = labels_get(row->labels, BYTES_LITERAL("server")),
                               .of_gateway = true};
}

void trace_take_calls(struct trace_reading *reading, const struct trace_row *row)
{
    struct trace_edge edge = edge_named_by(row);
    edge.requests = counted_value(row, 1);
    if (edge.requests > 0) {
        add_edge(reading, edge);
    }
}

static struct trace_edge *edge_of_row(struct trace_reading *reading, const struct trace_row *row)
{
    const struct trace_edge named = edge_named_by(row);
    return find_edge(reading, named.client, named.server);
}

void trace_take_failed_calls(struct trace_reading *reading, const struct trace_row *row)
{
    struct trace_edge *edge = edge_of_row(reading, row);
    if (edge != NULL) {
        edge->errors = fmin(counted_value(row, 1), edge->requests);
    }
}

void trace_take_p50(struct trace_reading *reading, const struct trace_row *row)
{
    struct trace_edge *edge = edge_of_row(reading, row);
    if (edge != NULL) {
        edge->p50_us = counted_value(row, 1e6);
    }
}

void trace_take_p95(struct trace_reading *reading, const struct trace_row *row)
{
    struct trace_edge *edge = edge_of_row(reading, row);
    if (edge != NULL) {
        edge->p95_us = counted_value(row, 1e6);
    }
}

/* ---- spans ----------------------------------------------------------------------------------- */

/* Returns the database or other uninstrumented server that a client span names, borrowed from the
 * span's text and therefore without escapes. */
static struct bytes inferred_server(const struct trace_reading *reading,
                                    const struct trace_span *span)
{
    static const char *const KEYS[] = {"peer.service", "db.system.name", "db.system"};
    const struct bytes attributes = trace_member(reading, span->text, "attributes");
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const struct bytes json = trace_member(reading, attributes, KEYS[i]);
        if (json.len > 2 && json.data[0] == '"' && bytes_find(json, '\\') == json.len) {
            return bytes_of(json.data + 1, json.len - 2);
        }
    }
    return BYTES_LITERAL("");
}

static void collect_calls(struct trace_reading *reading, struct buf *calls)
{
    const struct trace_span *spans = TRACE_ITEMS(reading->spans, struct trace_span);
    for (size_t i = 0; i < TRACE_COUNT(reading->spans, struct trace_span); i++) {
        const struct trace_span *span = &spans[i];
        struct traced_call call = {.span = span};
        if (span->parent != NULL && !bytes_eq(span->parent->service, span->service)) {
            call.edge.client = span->parent->service;
            call.edge.server = span->service;
            (void)trace_append(reading, calls, &call, sizeof(call));
        }
        if (span->first_child == NULL && bytes_eq_str(span->kind, "client") &&
            !reading->request.as_jaeger) {
            call.edge.client = span->service;
            call.edge.server = inferred_server(reading, span);
            call.edge.is_inferred = true;
            (void)(call.edge.server.len > 0 && trace_append(reading, calls, &call, sizeof(call)));
        }
    }
}

static int compare_edges(const void *left, const void *right)
{
    const struct trace_edge *a = left;
    const struct trace_edge *b = right;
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
static struct trace_edge edge_of_calls(const struct traced_call *calls, size_t count)
{
    const struct trace_span *median = calls[(count - 1) / 2].span;
    const struct trace_span *slow = calls[(count * 95 - 1) / 100].span;
    struct trace_edge edge = calls[0].edge;
    edge.requests = (double)count;
    edge.p50_us = (double)median->duration_us;
    edge.p95_us = (double)slow->duration_us;
    for (size_t i = 0; i < count; i++) {
        edge.errors += calls[i].span->is_error;
    }
    return edge;
}

void trace_complete_map(struct trace_reading *reading)
{
    struct buf array;
    buf_init(&array, sizeof(struct traced_call) * 2 * TRACE_SPANS_MAX);
    collect_calls(reading, &array);
    trace_sort(&array, sizeof(struct traced_call), compare_calls);
    const struct traced_call *calls = TRACE_ITEMS(array, struct traced_call);
    const size_t count = TRACE_COUNT(array, struct traced_call);
    for (size_t first = 0, end = 0; first < count; first = end) {
        const struct trace_edge *edge = &calls[first].edge;
        end = first + 1;
        while (end < count && compare_edges(edge, &calls[end].edge) == 0) {
            end++;
        }
        if (find_edge(reading, edge->client, edge->server) == NULL) {
            add_edge(reading, edge_of_calls(&calls[first], end - first));
        }
    }
    buf_done(&array);
    trace_sort(&reading->edges, sizeof(struct trace_edge), compare_edges);
}

/* ---- the response ---------------------------------------------------------------------------- */

/* Returns the length of the time range that the spans cover, which is shorter for a sample. */
static double traced_seconds(const struct trace_reading *reading, double range_s)
{
    if (!reading->is_sample || reading->traces.len == 0) {
        return range_s;
    }
    const size_t oldest = TRACE_COUNT(reading->traces, struct trace) - 1;
    const uint64_t start_us = TRACE_ITEMS(reading->traces, struct trace)[oldest].start_us;
    return fmax((double)reading->request.end / 1e9 - (double)start_us / 1e6, 1e-3);
}

void trace_write_map(struct trace_reading *reading, struct json_out *out)
{
    const double range_s = (double)(reading->request.end - reading->request.start) / 1e9;
    const double traced_s = traced_seconds(reading, range_s);
    const struct trace_edge *edges = TRACE_ITEMS(reading->edges, struct trace_edge);
    json_out_field_double(out, "range_s", range_s);
    json_out_field_double(out, "traced_s", traced_s);
    json_out_field_array(out, "edges");
    for (size_t i = 0; i < TRACE_COUNT(reading->edges, struct trace_edge); i++) {
        const struct trace_edge *edge = &edges[i];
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
