/* Implements the autoscaler. Rule numbers refer to the list in scale.h. The fast reaction follows
 * Knative's autoscaler, and the slow reaction follows that of Kubernetes. */
#include "scale/scale.h"

enum {
    PANIC_PARTS = 10, /* the panic window is the averaging window divided by this */
    UP_PARTS = 4,
    UP_LEAST = 4
};

#define TOLERANCE 0.1

/* The load recorded for one second. */
struct load_history_entry {
    /* value of each signal; for SCALE_QUEUE, the messages that arrived */
    double values[SCALE_SIGNALS];
    uint32_t count;
    uint32_t working; /* number of instances that were processing the queue at full speed */
    uint64_t done;    /* messages completed by the `working` instances */
};

/* The load history of one service, and the state of its panic mode. */
struct autoscaler {
    struct scale_cfg cfg;
    uint64_t now; /* number of samples so far, used as a clock in seconds */
    uint64_t panic_until;
    uint64_t worked_at;
    uint64_t incomplete_at; /* the last sample with a missing signal, or 0 */
    double message_rate;    /* messages that one instance processes per second; 0 if unknown */
    double stalled_s; /* instance-seconds spent on the queue since a message was last completed */
    struct load_history_entry *history; /* load history: a ring buffer of window_s entries */
    /* recent recommended counts: a ring buffer of stabilization_s + 1 entries */
    uint32_t *recommendations;
};

/* One signal's mean value, and the instance count that it recommends. */
struct per_metric_recommendation {
    double value;
    uint32_t count;
};

static uint32_t larger_count(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint32_t smaller_count(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* Rounds up to a whole number of instances, at most MANIFEST_COUNT_MAX. A tiny excess from
 * floating-point error does not add an instance. */
static uint32_t round_up_count(double instances)
{
    if (!(instances < MANIFEST_COUNT_MAX)) {
        return MANIFEST_COUNT_MAX;
    }
    uint32_t whole = instances > 0 ? (uint32_t)instances : 0;
    return whole + (instances - whole > 1e-6);
}

struct scale_cfg scale_cfg_from_manifest(const struct manifest *manifest)
{
    const struct manifest_scale *scale = &manifest->scale;
    double cores = manifest->limit.cpu > 0 ? manifest->limit.cpu / 1e3 : 1;
    return (struct scale_cfg){
        .min = scale->min,
        .max = scale->max,
        .window_s = (uint32_t)(scale->window / CLK_S(1)),
        .stabilization_s = (uint32_t)(scale->patience / CLK_S(1)),
        .idle_s = (uint32_t)((scale->idle + CLK_S(1) - 1) / CLK_S(1)),
        .targets = {[SCALE_IN_FLIGHT] = scale->on.inflight,
                    [SCALE_RPS] = scale->on.rps,
                    [SCALE_CPU] = cores * scale->on.cpu / 1e3,
                    [SCALE_QUEUE] = scale->on.queue.len > 0 ? (double)scale->on.behind / 1e9 : 0,
                    [SCALE_QUERY] = scale->on.each / 1e3}};
}

struct autoscaler *autoscaler_new(const struct scale_cfg *cfg)
{
    CHECK(cfg->window_s > 0);
    struct autoscaler *scaler = mem_alloc(sizeof(*scaler));
    scaler->cfg = *cfg;
    scaler->history = mem_alloc_array(cfg->window_s, sizeof(*scaler->history));
    scaler->recommendations =
        mem_alloc_array(cfg->stabilization_s + 1, sizeof(*scaler->recommendations));
    return scaler;
}

void autoscaler_free(struct autoscaler *scaler)
{
    if (scaler != NULL) {
        mem_free(scaler->history);
        mem_free(scaler->recommendations);
        mem_free(scaler);
    }
}

bool autoscaler_reconfigure(struct autoscaler *scaler, const struct scale_cfg *cfg)
{
    if (cfg->window_s != scaler->cfg.window_s ||
        cfg->stabilization_s != scaler->cfg.stabilization_s) {
        return false;
    }
    scaler->cfg = *cfg;
    return true;
}

/* ---- load history ---------------------------------------------------------------------------- */

/* Returns the number of samples available in the last 1/`parts` of the window; at least one. */
static uint32_t sample_count_in_window_fraction(const struct autoscaler *scaler, uint32_t parts)
{
    uint32_t span = larger_count(scaler->cfg.window_s / parts, 1);
    return scaler->now < span ? (uint32_t)scaler->now : span;
}

static const struct load_history_entry *history_entry_at(const struct autoscaler *scaler,
                                                         uint32_t seconds)
{
    return &scaler->history[(scaler->now - 1 - seconds) % scaler->cfg.window_s];
}

/* Estimates how many messages one instance processes per second. The true rate is visible only
 * while messages are waiting; at other times the observed rate is a lower bound. While no message
 * completes, the time spent so far gives an upper bound. */
static void estimate_instance_message_rate(struct autoscaler *scaler,
                                           const struct scale_sample *sample)
{
    double working = 0;
    double done = 0;
    for (uint32_t i = 0; i < sample_count_in_window_fraction(scaler, 1); i++) {
        working += history_entry_at(scaler, i)->working;
        done += (double)history_entry_at(scaler, i)->done;
    }
    bool is_busy = sample->values[SCALE_QUEUE] > 0;
    scaler->stalled_s = sample->done > 0 || !is_busy ? 0 : scaler->stalled_s + sample->ready;
    if (done > 0) {
        scaler->message_rate = done / working;
    } else if (sample->ready > 0 && (double)sample->done / sample->ready > scaler->message_rate) {
        scaler->message_rate = (double)sample->done / sample->ready;
    } else if (sample->waits && scaler->stalled_s > scaler->cfg.targets[SCALE_QUEUE] &&
               (scaler->message_rate <= 0 || 1 / scaler->stalled_s < scaler->message_rate)) {
        scaler->message_rate = 1 / scaler->stalled_s;
    }
}

static void record_sample(struct autoscaler *scaler, const struct scale_sample *sample)
{
    struct load_history_entry *entry = &scaler->history[scaler->now++ % scaler->cfg.window_s];
    bool is_pressed = sample->waits && sample->ready > 0;
    *entry = (struct load_history_entry){.count = sample->count,
                                         .working = is_pressed ? sample->ready : 0,
                                         .done = is_pressed ? sample->done : 0};
    memcpy(entry->values, sample->values, sizeof(entry->values));
    entry->values[SCALE_QUEUE] = (double)sample->arrived;
    if (sample->has_work || sample->arrived > 0 || sample->values[SCALE_QUEUE] > 0 ||
        sample->values[SCALE_QUERY] > 0) {
        scaler->worked_at = scaler->now;
    }
    if (scaler->cfg.targets[SCALE_QUEUE] > 0) {
        estimate_instance_message_rate(scaler, sample);
    }
}

/* ---- recommendations from the signals (rules 1 and 2) ---------------------------------------- */

static struct per_metric_recommendation recommend_for_signal(const struct autoscaler *scaler,
                                                             const struct scale_sample *sample,
                                                             enum scale_load_metric signal,
                                                             uint32_t span)
{
    const double target = scaler->cfg.targets[signal];
    struct per_metric_recommendation result = {0};
    for (uint32_t i = 0; i < span; i++) {
        result.value += history_entry_at(scaler, i)->values[signal];
    }
    result.value /= span;
    double instances = result.value / target;
    if (signal == SCALE_QUEUE) {
        double backlog = sample->values[SCALE_QUEUE];
        instances = scaler->message_rate > 0
                        ? (result.value + backlog / target) / scaler->message_rate
                        : sample->count;
        /* A message is handled by only one instance, so the backlog caps the count. This removes
         * idle instances even when their processing rate is unknown. */
        instances = instances < backlog ? instances : backlog;
    } else if (signal == SCALE_CPU && instances < sample->count &&
               sample->measured < sample->count) {
        /* When scaling down, count the instances that were not measured as fully used. */
        instances += sample->count - sample->measured;
        instances = instances < sample->count ? instances : sample->count;
    }
    double off = instances > sample->count ? instances - sample->count : sample->count - instances;
    result.count =
        off <= TOLERANCE * sample->count + 1e-9 ? sample->count : round_up_count(instances);
    return result;
}

/* Returns the highest instance count that any signal recommends, based on the means over the last
 * `span` seconds. Stores each signal's result in `results`. */
static uint32_t recommend_instance_count(const struct autoscaler *scaler,
                                         const struct scale_sample *sample, uint32_t span,
                                         struct per_metric_recommendation results[SCALE_SIGNALS])
{
    uint32_t desired = 0;
    for (enum scale_load_metric signal = 0; signal < SCALE_SIGNALS; signal++) {
        results[signal] = scaler->cfg.targets[signal] > 0
                              ? recommend_for_signal(scaler, sample, signal, span)
                              : (struct per_metric_recommendation){0};
        desired = larger_count(desired, results[signal].count);
    }
    return desired;
}

/* ---- limits on scaling (rules 3 to 5) -------------------------------------------------------- */

static uint32_t highest_count_after_scale_up(const struct autoscaler *scaler)
{
    uint32_t min = UINT32_MAX;
    for (uint32_t i = 0; i < sample_count_in_window_fraction(scaler, UP_PARTS); i++) {
        min = smaller_count(min, history_entry_at(scaler, i)->count);
    }
    return min + larger_count(min, UP_LEAST);
}

static uint32_t lowest_count_after_scale_down(const struct autoscaler *scaler)
{
    uint32_t min = 0;
    for (uint32_t i = 0; i < sample_count_in_window_fraction(scaler, 1); i++) {
        min = larger_count(min, (history_entry_at(scaler, i)->count + 1) / 2);
    }
    for (uint32_t i = 0; i <= scaler->cfg.stabilization_s; i++) {
        min = larger_count(min, scaler->recommendations[i]);
    }
    return min;
}

static bool is_any_signal_missing(const struct autoscaler *scaler,
                                  const struct scale_sample *sample)
{
    /* Request data is always required: requests keep a service from scaling to zero, whichever
     * signals it uses. */
    bool misses = sample->missing[SCALE_IN_FLIGHT];
    for (enum scale_load_metric signal = 0; signal < SCALE_SIGNALS; signal++) {
        misses = misses || (scaler->cfg.targets[signal] > 0 && sample->missing[signal]);
    }
    return misses;
}

static uint32_t apply_scaling_limits(const struct autoscaler *scaler,
                                     const struct scale_sample *sample, uint32_t desired)
{
    const struct scale_cfg *cfg = &scaler->cfg;
    const uint32_t count = sample->count;
    bool has_no_data = scaler->now - scaler->incomplete_at <= cfg->window_s;
    bool is_idle = scaler->now - scaler->worked_at >= cfg->idle_s;
    if (cfg->min == 0 && (count == 0 ? scaler->worked_at < scaler->now : is_idle && !has_no_data)) {
        return 0;
    }
    if (sample->failing > 1 && sample->failing > count / 2) {
        desired = count;
    } else if (desired > count) {
        desired = larger_count(count, smaller_count(desired, highest_count_after_scale_up(scaler)));
    } else {
        bool stays = has_no_data || scaler->now < scaler->panic_until;
        desired = stays ? count : smaller_count(count, lowest_count_after_scale_down(scaler));
    }
    return smaller_count(larger_count(desired, larger_count(cfg->min, 1)), cfg->max);
}

/* ---- explaining a decision ------------------------------------------------------------------- */

static enum err explain_signals(const struct autoscaler *scaler, const struct scale_sample *sample,
                                const struct per_metric_recommendation results[SCALE_SIGNALS],
                                struct buf *why)
{
    static const char *const names[SCALE_SIGNALS] = {[SCALE_IN_FLIGHT] = "in-flight requests",
                                                     [SCALE_RPS] = "requests/s",
                                                     [SCALE_CPU] = "CPU cores",
                                                     [SCALE_QUERY] = "query value"};
    const char *separator = "";
    for (enum scale_load_metric signal = 0; signal < SCALE_SIGNALS; signal++) {
        const double target = scaler->cfg.targets[signal];
        const double value = results[signal].value;
        const char *gap = sample->missing[signal] ? ", incomplete data" : "";
        if (target > 0 && signal == SCALE_QUEUE) {
            TRY(buf_printf(why, "%sbacklog %.0f, %.4g msg/s, capacity %.4g msg/s per instance%s",
                           separator, sample->values[signal], value, scaler->message_rate, gap));
        } else if (target > 0) {
            TRY(buf_printf(why, "%s%s %.*f, target %g per instance%s", separator, names[signal],
                           value < 10 ? 2 : 0, value, target, gap));
        }
        separator = target > 0 ? "; " : separator;
    }
    return ERR_OK;
}

/* Names the limit that made `count` differ from the recommendation `desired`, if there is one. */
static enum err explain_scaling_limit(const struct autoscaler *scaler, uint32_t count,
                                      uint32_t desired, struct buf *why)
{
    if (count == 0 || count == desired) {
        return ERR_OK;
    }
    if (count == scaler->cfg.max) {
        return buf_printf(why, "; %u needed, limited by scale.max", desired);
    }
    const bool is_gradual = count < desired || count > larger_count(scaler->cfg.min, 1);
    return is_gradual ? buf_printf(why, "; %u needed, scaling in steps", desired) : ERR_OK;
}

uint32_t autoscaler_step(struct autoscaler *scaler, const struct scale_sample *sample,
                         struct buf *why)
{
    struct per_metric_recommendation stable[SCALE_SIGNALS];
    struct per_metric_recommendation panic[SCALE_SIGNALS];
    record_sample(scaler, sample);
    if (is_any_signal_missing(scaler, sample)) {
        scaler->incomplete_at = scaler->now;
    }
    uint32_t desired = recommend_instance_count(scaler, sample,
                                                sample_count_in_window_fraction(scaler, 1), stable);
    uint32_t panic_desired = recommend_instance_count(
        scaler, sample, sample_count_in_window_fraction(scaler, PANIC_PARTS), panic);
    if (panic_desired >= 2 * larger_count(sample->ready, 1)) {
        scaler->panic_until = scaler->now + scaler->cfg.window_s;
    }
    bool by_panic = scaler->now < scaler->panic_until && panic_desired > desired;
    desired = by_panic ? panic_desired : desired;
    scaler->recommendations[scaler->now % (scaler->cfg.stabilization_s + 1)] = desired;
    uint32_t count = apply_scaling_limits(scaler, sample, desired);
    if (count == sample->count) {
        return count;
    }
    enum err err = buf_printf(why, "scaled %s %u -> %u (", count > sample->count ? "up" : "down",
                              sample->count, count);
    if (err == ERR_OK && count == 0) {
        err = buf_printf(why, "idle for %us", scaler->cfg.idle_s);
    } else if (err == ERR_OK) {
        err = explain_signals(scaler, sample, by_panic ? panic : stable, why);
    }
    if (err == ERR_OK) {
        err = explain_scaling_limit(scaler, count, desired, why);
    }
    if (err == ERR_OK) {
        err = buf_printf(why, "%s)", by_panic ? "; load spike" : "");
    }
    CHECK(err == ERR_OK || err == ERR_FULL);
    return count;
}
