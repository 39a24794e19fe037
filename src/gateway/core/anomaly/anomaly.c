/* Implements the detection of high error rates and latency jumps, and the encoding of reports. */
#include "anomaly/anomaly.h"

#include <string.h>

enum {
    AFFECTED_SECONDS_MIN = 3,
    IDLE_MAX_S = 60,
    BASELINE_REQUESTS_MIN = 10,
    BASELINE_DECAY_S = 600,
    THRESHOLD_BUCKET_MIN = 15, /* 262 ms */
    NEW_NORMAL_S = 3600        /* a latency anomaly of this age becomes the baseline */
};

/* The share of affected requests, in percent, at which an anomaly begins. */
static const uint64_t BEGIN_PERCENT[ANOMALY_KINDS] = {[ANOMALY_ERRORS] = 5, [ANOMALY_LATENCY] = 25};

static uint64_t count_requests_at_or_above_bucket(const struct anomaly_one_second_counts *sample,
                                                  size_t first_bucket)
{
    uint64_t count = 0;
    for (size_t i = first_bucket; i < ANOMALY_BUCKETS; i++) {
        count += sample->latencies[i];
    }
    return count;
}

static uint64_t baseline_request_count(const struct anomaly_detector *detector)
{
    uint64_t size = 0;
    for (size_t i = 0; i < ANOMALY_BUCKETS; i++) {
        size += detector->baseline[i];
    }
    return size;
}

/* Returns the first bucket that counts as slow, which starts at two to four times the baseline's
 * 95th percentile. Returns ANOMALY_BUCKETS if the baseline is too small to tell. */
static size_t first_slow_bucket(const struct anomaly_detector *detector)
{
    const uint64_t size = baseline_request_count(detector);
    if (size < BASELINE_REQUESTS_MIN) {
        return ANOMALY_BUCKETS;
    }
    size_t p95 = 0;
    for (uint64_t below = detector->baseline[0]; below * 100 < size * 95;) {
        below += detector->baseline[++p95];
    }
    return p95 + 2 > THRESHOLD_BUCKET_MIN ? p95 + 2 : THRESHOLD_BUCKET_MIN;
}

/* Adds a sample that leaves the window to the baseline. Failed requests often end early, so they
 * say nothing about the usual latency. */
static void add_to_baseline(struct anomaly_detector *detector,
                            const struct anomaly_one_second_counts *sample)
{
    if (detector->is_active[ANOMALY_ERRORS] || detector->is_active[ANOMALY_LATENCY]) {
        return;
    }
    const bool decays = detector->seconds % BASELINE_DECAY_S == 0 &&
                        baseline_request_count(detector) >= (uint64_t)10 * BASELINE_REQUESTS_MIN;
    for (size_t i = 0; i < ANOMALY_BUCKETS; i++) {
        detector->baseline[i] = detector->baseline[i] / (decays ? 2 : 1) + sample->latencies[i];
    }
}

/* The totals of the window for one kind of anomaly. */
struct window_totals {
    uint64_t requests;
    uint64_t affected;
    uint32_t bad_seconds; /* samples whose own share reaches the limit */
    uint32_t oldest_bad_s;
};

static struct window_totals sum_window(const struct anomaly_detector *detector,
                                       enum anomaly_kind kind, size_t slow_from)
{
    struct window_totals totals = {0};
    for (uint32_t age = 0; age < ANOMALY_WINDOW_S && age < detector->seconds; age++) {
        const struct anomaly_one_second_counts *sample =
            &detector->window[(detector->seconds - 1 - age) % ANOMALY_WINDOW_S];
        const uint64_t requests = count_requests_at_or_above_bucket(sample, 0);
        const uint64_t affected = kind == ANOMALY_ERRORS
                                      ? sample->errors
                                      : count_requests_at_or_above_bucket(sample, slow_from);
        totals.requests += requests;
        totals.affected += affected;
        if (affected > 0 && affected * 100 >= requests * BEGIN_PERCENT[kind]) {
            totals.bad_seconds++;
            totals.oldest_bad_s = age;
        }
    }
    return totals;
}

static void update_anomaly_state(struct anomaly_detector *detector, enum anomaly_kind kind,
                                 size_t slow_from)
{
    const struct window_totals totals = sum_window(detector, kind, slow_from);
    const uint64_t limit = totals.requests * BEGIN_PERCENT[kind];
    struct anomaly_report *report = &detector->reports[kind];
    if (detector->is_active[kind]) {
        detector->is_active[kind] = totals.affected * 200 >= limit && detector->idle_s < IDLE_MAX_S;
        report->duration_s++;
    } else {
        detector->is_active[kind] =
            totals.bad_seconds >= AFFECTED_SECONDS_MIN && totals.affected * 100 >= limit;
        report->duration_s = totals.oldest_bad_s;
        report->threshold_ms =
            kind == ANOMALY_LATENCY ? (uint32_t)((UINT64_C(8) << slow_from) / 1000) : 0;
    }
    if (totals.requests > 0) {
        report->requests = (uint32_t)totals.requests;
        report->affected =
            (uint32_t)(totals.affected < totals.requests ? totals.affected : totals.requests);
    }
}

void anomaly_add_sample(struct anomaly_detector *detector,
                        const struct anomaly_one_second_counts *sample)
{
    struct anomaly_one_second_counts *slot =
        &detector->window[detector->seconds++ % ANOMALY_WINDOW_S];
    add_to_baseline(detector, slot);
    *slot = *sample;
    detector->idle_s = count_requests_at_or_above_bucket(sample, 0) > 0 ? 0 : detector->idle_s + 1;
    if (detector->is_active[ANOMALY_LATENCY] &&
        detector->reports[ANOMALY_LATENCY].duration_s >= NEW_NORMAL_S) {
        memset(detector->baseline, 0, sizeof(detector->baseline));
        detector->is_active[ANOMALY_LATENCY] = false;
    }
    const size_t slow_from = first_slow_bucket(detector);
    update_anomaly_state(detector, ANOMALY_ERRORS, slow_from);
    update_anomaly_state(detector, ANOMALY_LATENCY, slow_from);
}

/* ---- reports --------------------------------------------------------------------------------- */

struct bytes anomaly_encode_key(enum anomaly_kind kind, struct bytes service,
                                uint8_t dest[ANOMALY_NAME_MAX + 1])
{
    const size_t len = service.len < ANOMALY_NAME_MAX ? service.len : ANOMALY_NAME_MAX;
    dest[0] = (uint8_t)kind;
    memcpy(dest + 1, service.data, len);
    return bytes_of(dest, len + 1);
}

struct bytes anomaly_encode_value(const struct anomaly_report *report,
                                  uint8_t dest[ANOMALY_REPORT_BYTES])
{
    put_u32(dest, report->duration_s);
    put_u32(dest + 4, report->requests);
    put_u32(dest + 8, report->affected);
    put_u32(dest + 12, report->threshold_ms);
    return bytes_of(dest, ANOMALY_REPORT_BYTES);
}

bool anomaly_decode(struct bytes key, struct bytes value, struct anomaly_fact *ret_fact)
{
    if (key.len < 2 || key.data[0] >= ANOMALY_KINDS || value.len < ANOMALY_REPORT_BYTES) {
        return false;
    }
    *ret_fact = (struct anomaly_fact){
        .kind = (enum anomaly_kind)key.data[0],
        .service = bytes_from(key, 1),
        .report = {get_u32(value.data), get_u32(value.data + 4), get_u32(value.data + 8),
                   get_u32(value.data + 12)},
    };
    return true;
}
