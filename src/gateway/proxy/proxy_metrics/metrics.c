/* The gateway's numbers: one set per edge, written by its thread, read by whoever prints them.
 *
 * Place: proxy/report. */
#include "proxy_metrics/metrics.h"

#include "check/check.h"
#include "mem/mem.h"
#include "proxy_series/series.h"
#include "proxy_state/edge.h"
#include "proxy_state/exchange.h"
#include "proxy_state/reason.h"
#include "proxy_state/state.h"
#include "routing/route.h"
#include "upstream/endpoint.h"
#include "upstream/release_meter.h"
#include "upstream/service.h"

#include <stdio.h>

enum {
    PLAIN_COUNT = 13,
    BREAKER_COUNT = 2 * 3 * BREAKER_CAUSES + 2,
    ENTRIES_MAX = PLAIN_COUNT + BREAKER_COUNT + GATEWAY_REASON_COUNT + HTTP1_REASON_COUNT
};

#define LOOK_EVERY CLK_S(1)

/* --- per request --- */

static struct gw_tally *make_tally(struct gateway_edge *edge, enum gw_series_kind kind,
                                   struct bytes group, struct bytes name)
{
    return gw_tally_get(edge->series, edge->own_series != NULL ? 0 : edge->number, kind, group,
                        name);
}

/* A tunnel's time is how long people talked: it says nothing of the service. */
static void tally(struct gw_tally *tally, const struct gw_exchange *ex, unsigned class, uint64_t us)
{
    metric_add(&tally->results[class], 1);
    if (!ex->tunnel) {
        metric_hist_add(&tally->time, us);
    }
}

static void tally_route(struct gw_exchange *ex, unsigned class, uint64_t us)
{
    const struct traffic_rule *rule = ex->match.rule;
    struct gw_tally **route = &ex->table->routes[rule->number];
    if (*route == NULL) {
        *route = make_tally(ex->edge, GW_SERIES_ROUTE, rule->route.id, (struct bytes){NULL, 0});
    }
    tally(*route, ex, class, us);
}

static struct gw_tally *tally_of(struct gw_service *service)
{
    if (service->tally == NULL) {
        service->tally =
            make_tally(service->edge, GW_SERIES_SERVICE, service->name, (struct bytes){NULL, 0});
    }
    return service->tally;
}

void gw_metrics_count(struct gw_exchange *ex)
{
    struct gw_metrics *m = &ex->edge->metrics;
    unsigned status = gw_exchange_outcome(ex);
    unsigned class = status < 600 ? status / 100 : 0;
    uint64_t us = (loop_now(ex->edge->loop) - ex->since) / 1000;
    metric_add(&m->requests, 1);
    metric_add(&m->bytes_in, ex->bytes_in);
    metric_add(&m->bytes_out, ex->bytes_out);
    tally(ex->edge->tally, ex, class, us);
    if (ex->match.rule != NULL) {
        tally_route(ex, class, us);
    }
    if (ex->service != NULL) {
        tally(tally_of(ex->service), ex, class, us);
        const uint8_t caller = ex->match.rule != NULL ? GW_CALLER_USER : ex->caller;
        tally(gw_caller_tally(ex->service, caller), ex, class, us);
        (void)tally_of(ex->judge); /* it may get no requests, and its breaker shall be seen */
    }
}

void gw_metrics_attempt(struct gw_exchange *ex, enum breaker_result result)
{
    struct gw_endpoint *endpoint = ex->endpoint;
    clk_ns took = loop_now(ex->edge->loop) - ex->progress;
    ex->upstream_time += took;
    if (endpoint->tally == NULL) {
        endpoint->tally = make_tally(ex->edge, GW_SERIES_INSTANCE, ex->service->name, endpoint->id);
    }
    gw_tally_add(endpoint->tally, result, took / 1000);
    if (ex->meter != NULL) {
        gw_meter_attempt(ex, result, took);
    }
}

/* --- once a second --- */

static int64_t severity(struct breaker *breaker, clk_ns now)
{
    static const int64_t of[] = {[BREAKER_CLOSED] = 0, [BREAKER_HALF_OPEN] = 1, [BREAKER_OPEN] = 2};
    return of[breaker_look(breaker, now)];
}

static void look_at_instances(const struct gw_service *service, clk_ns now)
{
    for (size_t i = 0; i < service->count; i++) {
        struct gw_endpoint *endpoint =
            CONTAINER_OF(service->endpoints[i], struct gw_endpoint, load);
        struct gw_tally *tally = endpoint->tally;
        if (tally != NULL) {
            metric_gauge_set(&tally->gauges[GW_GAUGE_BREAKER],
                             severity(&endpoint->breaker.own, now));
            metric_gauge_set(&tally->gauges[GW_GAUGE_IN_FLIGHT], endpoint->load.in_flight);
        }
    }
}

/* Includes long-lived responses other than WebSockets, as the gauges of the instances do. */
static int64_t in_flight_of(const struct gw_service *service)
{
    int64_t count = service->bulkhead.in_flight + service->direct_calls;
    for (size_t i = 0; i < service->count; i++) {
        count += CONTAINER_OF(service->endpoints[i], struct gw_endpoint, load)->streams;
    }
    return count;
}

static void look_at(struct gw_service *service, clk_ns now)
{
    struct gw_tally *tally = service->tally;
    if (tally != NULL) {
        uint64_t retries = retry_left(&service->budget, &service->traffic->policy.retry, now);
        metric_gauge_set(&tally->gauges[GW_GAUGE_BREAKER], severity(&service->breaker.own, now));
        metric_gauge_set(&tally->gauges[GW_GAUGE_IN_FLIGHT], in_flight_of(service));
        metric_gauge_set(&tally->gauges[GW_GAUGE_QUEUED], service->bulkhead.queued);
        metric_gauge_set(&tally->gauges[GW_GAUGE_RETRIES], (int64_t)retries);
    }
    look_at_instances(service, now);
}

/* How much came since the last look. */
static void note_rate(struct gateway_edge *edge)
{
    struct gw_tally *tally = edge->tally;
    uint64_t requests = metric_get(&edge->metrics.requests);
    uint64_t errors = metric_get(&tally->results[5]);
    metric_gauge_set(&tally->gauges[GW_GAUGE_RATE], (int64_t)(requests - edge->requests_seen));
    metric_gauge_set(&tally->gauges[GW_GAUGE_ERRORS], (int64_t)(errors - edge->errors_seen));
    edge->requests_seen = requests;
    edge->errors_seen = errors;
}

static void on_look(struct loop_timer *timer)
{
    struct gateway_edge *edge = CONTAINER_OF(timer, struct gateway_edge, look);
    clk_ns now = loop_now(edge->loop);
    note_rate(edge);
    MAP_FOREACH (node, &edge->services) {
        look_at(CONTAINER_OF(node, struct gw_service, by_name), now);
    }
    loop_timer_set(edge->loop, timer, now + LOOK_EVERY, on_look);
}

void gw_metrics_init(struct gateway_edge *edge, struct gateway_series *series)
{
    edge->own_series = series == NULL ? gateway_series_new(1) : NULL;
    edge->series = series == NULL ? edge->own_series : series;
    edge->tally =
        make_tally(edge, GW_SERIES_NODE, (struct bytes){NULL, 0}, (struct bytes){NULL, 0});
}

void gw_metrics_start(struct gateway_edge *edge)
{
    loop_timer_set(edge->loop, &edge->look, loop_now(edge->loop) + LOOK_EVERY, on_look);
}

void gw_metrics_stop(struct gateway_edge *edge)
{
    loop_timer_cancel(edge->loop, &edge->look);
}

/* --- registration --- */

struct registrar {
    struct gateway_edge *edge;
    struct metrics_set *set;
    size_t count;
};

/* label may be NULL: the edge's number is always one. */
static void add(struct registrar *to, struct metric_entry form, const char *label,
                const char *value)
{
    struct gw_metrics *m = &to->edge->metrics;
    CHECK(to->count < ENTRIES_MAX);
    char *labels = m->labels[to->count];
    size_t size = sizeof(m->labels[0]);
    unsigned edge = to->edge->number;
    int len = label == NULL ? snprintf(labels, size, "edge=\"%u\"", edge)
                            : snprintf(labels, size, "edge=\"%u\",%s=\"%s\"", edge, label, value);
    CHECK(len > 0 && (size_t)len < size);
    struct metric_entry *entry = &m->entries[to->count++];
    *entry = form;
    entry->labels = labels;
    metrics_add(to->set, entry);
}

static void add_plain(struct registrar *to)
{
    const struct gw_metrics *m = &to->edge->metrics;

    const struct {
        enum metric_id id;
        const void *metric;
    } rows[] = {
        {METRIC_GW_REQUESTS, &m->requests},
        {METRIC_GW_RECEIVED, &m->bytes_in},
        {METRIC_GW_SENT, &m->bytes_out},
        {METRIC_GW_RETRIES, &m->retries},
        {METRIC_GW_CONNECTS, &m->connects},
        {METRIC_GW_REUSES, &m->reuses},
        {METRIC_GW_RETRIES_SPENT, &m->retries_spent},
        {METRIC_GW_PANICS, &m->panics},
        {METRIC_GW_EJECT_REFUSED, &m->ejections_refused},
        {METRIC_GW_MIRRORED, &m->mirrored},
        {METRIC_GW_MIRRORS_LOST, &m->mirrors_lost},
        {METRIC_GW_CLIENTS, &m->clients},
        {METRIC_GW_UPSTREAMS, &m->upstreams},
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct metric_entry form = metric_of(rows[i].id);
        form.metric = rows[i].metric;
        add(to, form, NULL, NULL);
    }
}

static void add_breakers(struct registrar *to)
{
    static const char *const labels[2][3] = {
        {"scope=\"service\",from=\"closed\",to=\"open\",reason",
         "scope=\"service\",from=\"half_open\",to=\"open\",reason",
         "scope=\"service\",from=\"half_open\",to=\"closed\",reason"},
        {"scope=\"endpoint\",from=\"closed\",to=\"open\",reason",
         "scope=\"endpoint\",from=\"half_open\",to=\"open\",reason",
         "scope=\"endpoint\",from=\"half_open\",to=\"closed\",reason"}};
    static const char *const causes[BREAKER_CAUSES] = {"others", "silence", "answers"};
    const struct gw_metrics *m = &to->edge->metrics;
    struct metric_entry form = metric_of(METRIC_GW_BREAKERS);
    for (size_t scope = 0; scope < 2; scope++) {
        for (size_t i = 0; i < (size_t)3 * BREAKER_CAUSES; i++) {
            form.metric = &m->breaker_changes[scope][BREAKER_OPENED + i / 3][i % 3];
            add(to, form, labels[scope][i / 3], causes[i % 3]);
        }
    }
    form = metric_of(METRIC_GW_PROBES);
    form.metric = &m->probes[0];
    add(to, form, "result", "failed");
    form.metric = &m->probes[1];
    add(to, form, "result", "ok");
}

static void add_labelled(struct registrar *to)
{
    const struct gw_metrics *m = &to->edge->metrics;
    struct metric_entry form = metric_of(METRIC_GW_REASONS);
    for (enum gateway_reason i = GATEWAY_REASON_NO_ROUTE; i < GATEWAY_REASON_COUNT; i++) {
        form.metric = &m->reasons[i];
        add(to, form, "reason", gateway_reason_name(i));
    }
    for (enum http1_reason i = HTTP1_REASON_NONE + 1; i < HTTP1_REASON_COUNT; i++) {
        form.metric = &m->malformed[i];
        add(to, form, "reason", http1_reason_name(i));
    }
}

void gateway_edge_add_metrics(struct gateway_edge *edge, struct metrics_set *set)
{
    struct gw_metrics *m = &edge->metrics;
    CHECK(m->entries == NULL);
    m->entries = mem_alloc_array(ENTRIES_MAX, sizeof(*m->entries));
    m->labels = mem_alloc_array(ENTRIES_MAX, sizeof(*m->labels));
    struct registrar to = {.edge = edge, .set = set};
    add_plain(&to);
    add_breakers(&to);
    add_labelled(&to);
    if (edge->own_series != NULL) {
        gateway_series_add_metrics(edge->own_series, set);
    }
}

void gw_metrics_done(struct gateway_edge *edge)
{
    mem_free(edge->metrics.entries);
    mem_free(edge->metrics.labels);
    edge->metrics.entries = NULL;
    edge->metrics.labels = NULL;
    gw_tally_drop(edge->tally);
    gateway_series_free(edge->own_series);
}

struct gateway_stats gateway_edge_stats(const struct gateway_edge *edge)
{
    const struct gw_metrics *m = &edge->metrics;
    struct gateway_stats stats = {
        .requests = metric_get(&m->requests),
        .retries = metric_get(&m->retries),
        .connects = metric_get(&m->connects),
        .reuses = metric_get(&m->reuses),
        .clients = edge->client_count,
        .upstreams = edge->upstream_count,
        .upstreams_idle = edge->idle_count,
        .buffers = edge->outs,
        .buffers_peak = edge->outs_peak,
        .held = edge->held,
    };
    for (enum gateway_reason i = GATEWAY_REASON_NONE; i < GATEWAY_REASON_COUNT; i++) {
        stats.refused += metric_get(&m->reasons[i]);
    }
    return stats;
}
