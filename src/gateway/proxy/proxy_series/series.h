/* Keeps the metrics of each service, instance and route, for all edge threads of a node together.
 *
 * A series holds the metrics of one name. Each edge thread updates its own part of a series, called
 * a tally, with plain additions, and readers sum the tallies. An edge thread obtains a tally once
 * and keeps it, so nothing is looked up per request.
 *
 * The number of series is bounded. The first request of a service, instance or route creates its
 * series, up to GW_SERVICES_MAX, GW_INSTANCES_MAX and GW_ROUTES_MAX; further names share the series
 * "(other)". A series that no edge thread uses any more is exported one last time, so that no count
 * is lost, and then frees its slot.
 *
 * The lock guards the lists. It is held only while a list is scanned, never while metrics are
 * printed. */
#ifndef PROXY_SERIES_SERIES_H
#define PROXY_SERIES_SERIES_H

#include "metrics/metrics.h"

#include <stdbool.h>

struct gateway_series;
struct gw_series;

enum {
    GW_SERVICES_MAX = 8192,
    GW_INSTANCES_MAX = 16384,
    GW_ROUTES_MAX = 16384,
    GW_CALLS_MAX = 16384, /* pairs of a service and a caller */
    GW_RESULTS = 6
};

enum gw_series_kind {
    GW_SERIES_NODE, /* a single series for all requests */
    GW_SERIES_SERVICE,
    GW_SERIES_INSTANCE,
    GW_SERIES_ROUTE,
    GW_SERIES_CALL, /* the group is the service, and the name is its caller */
    GW_SERIES_KINDS
};

/* The gauges of a series, which are updated once a second. */
enum gw_gauge {
    GW_GAUGE_BREAKER, /* 0 closed, 1 half-open, 2 open; the worst value of all edge threads */
    GW_GAUGE_IN_FLIGHT,
    GW_GAUGE_QUEUED,  /* queued requests; services only */
    GW_GAUGE_RETRIES, /* retries left in the budget; services only */
    GW_GAUGE_RATE,    /* requests that ended in the last second; node only */
    GW_GAUGE_ERRORS,  /* 5xx responses in the last second; node only */
    GW_GAUGES
};

/* One edge thread's part of a metric series. */
struct gw_tally {
    struct gw_series *series;
    /* For services and routes: requests, indexed by the first digit of the response status, or 0 if
     * no response was sent. For instances: attempts, indexed by enum breaker_result. */
    struct metric_counter results[GW_RESULTS];
    struct metric_hist time;
    struct metric_gauge gauges[GW_GAUGES];
};

static inline void gw_tally_add(struct gw_tally *tally, unsigned result, uint64_t time_us)
{
    metric_add(&tally->results[result], 1);
    metric_hist_add(&tally->time, time_us);
}

/* Creates the set of series for `edges` edge threads, which are numbered from 0. The caller owns
 * the result. */
struct gateway_series *gateway_series_new(uint32_t edges);
/* Frees all series. Call after the edge threads that use them are freed. Accepts NULL. */
void gateway_series_free(struct gateway_series *all);
/* Adds all series to `set` as Prometheus metrics. The metrics live as long as `all`. */
void gateway_series_add_metrics(struct gateway_series *all, struct metrics_set *set);

/* Returns this edge thread's part of the series for `group` and `name` (see gw_series_group). The
 * tally is valid until gw_tally_drop. */
struct gw_tally *gw_tally_get(struct gateway_series *all, uint32_t edge, enum gw_series_kind kind,
                              struct bytes group, struct bytes name);
/* Accepts NULL. */
void gw_tally_drop(struct gw_tally *tally);
/* True if the tally belongs to the overflow series that many names share. Its gauges are then
 * meaningless. */
bool gw_tally_is_shared(const struct gw_tally *tally);

/* --- reading; any thread --- */

/* A snapshot of the list of series of one kind. */
struct gw_view {
    struct gateway_series *all;
    struct gw_series **list;
    size_t count;
};

/* Returns the current series of one kind. If `gone` is true, also includes unused series whose
 * final values have not been exported yet. */
struct gw_view gw_view_open(struct gateway_series *all, enum gw_series_kind kind, bool gone);
void gw_view_close(struct gw_view *view);

/* gw_series_group returns the service name or route ID, and gw_series_name returns the instance ID.
 * Each is empty if the kind of series has no such value. */
struct bytes gw_series_group(const struct gw_series *series);
struct bytes gw_series_name(const struct gw_series *series);
uint64_t gw_series_result(const struct gw_series *series, unsigned result);
bool gw_series_has_results(const struct gw_series *series);
int64_t gw_series_gauge(const struct gw_series *series, enum gw_gauge gauge);
/* Returns the label of a result index, such as "2xx" or "ok", as a static string. Returns NULL if
 * this kind of series has no such result. */
const char *gw_result_name(enum gw_series_kind kind, unsigned result);
/* Adds the latency histograms of the series to `*to`. */
void gw_series_time(const struct gw_series *series, struct metric_hist *to);

#endif
