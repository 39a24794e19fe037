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
struct scale_moment {
    /* value of each signal; for SCALE_QUEUE, the messages that arrived */
    double values[SCALE_SIGNALS];
    uint32_t count;
    uint32_t working; /* number of instances that were processing the queue at full speed */
    uint64_t done;    /* messages completed by the `working` instances */
};

/* The load history of one service, and the state of its panic mode. */
struct scaler {
    struct scale_cfg cfg;
    uint64_t now; /* number of samples so far, used as a clock in seconds */
    uint64_t panic_until;
    uint64_t worked_at;
    double pace;      /* messages that one instance processes per second; 0 if unknown */
    double fruitless; /* instance-seconds spent on the queue since a message was last completed */
    struct scale_moment *past; /* load history: a ring buffer of window_s entries */
    uint32_t *wanted; /* recent recommended counts: a ring buffer of patience_s + 1 entries */
};

/* One signal's mean value, and the instance count that it recommends. */
struct scale_voice {
    double value;
    uint32_t wants;
};

static uint32_t higher(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint32_t lower(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* Rounds up to a whole number of instances, at most MANIFEST_COUNT_MAX. A tiny excess from
 * floating-point error does not add an instance. */
static uint32_t rounded_up(double instances)
{
    if (!(instances < MANIFEST_COUNT_MAX)) {
        return MANIFEST_COUNT_MAX;
    }
    uint32_t whole = instances > 0 ? (uint32_t)instances : 0;
    return whole + (instances - whole > 1e-6);
}

struct scale_cfg scale_cfg_of(const struct manifest *manifest)
{
    const struct manifest_scale *scale = &manifest->scale;
    double cores = manifest->limit.cpu > 0 ? manifest->limit.cpu / 1e3 : 1;
    return (struct scale_cfg){
        .min = scale->min,
        .max = scale->max,
        .window_s = (uint32_t)(scale->window / CLK_S(1)),
        .patience_s = (uint32_t)(scale->patience / CLK_S(1)),
        .idle_s = (uint32_t)((scale->idle + CLK_S(1) - 1) / CLK_S(1)),
        .targets = {[SCALE_IN_FLIGHT] = scale->on.inflight,
                    [SCALE_RPS] = scale->on.rps,
                    [SCALE_CPU] = cores * scale->on.cpu / 1e3,
                    [SCALE_QUEUE] = scale->on.queue.len > 0 ? (double)scale->on.behind / 1e9 : 0,
                    [SCALE_QUERY] = scale->on.each / 1e3}};
}

struct scaler *scaler_new(const struct scale_cfg *cfg)
{
    CHECK(cfg->window_s > 0);
    struct scaler *scaler = mem_alloc(sizeof(*scaler));
    scaler->cfg = *cfg;
    scaler->past = mem_alloc_array(cfg->window_s, sizeof(*scaler->past));
    scaler->wanted = mem_alloc_array(cfg->patience_s + 1, sizeof(*scaler->wanted));
    return scaler;
}

void scaler_free(struct scaler *scaler)
{
    if (scaler != NULL) {
        mem_free(scaler->past);
        mem_free(scaler->wanted);
        mem_free(scaler);
    }
}

bool scaler_adjust(struct scaler *scaler, const struct scale_cfg *cfg)
{
    if (cfg->window_s != scaler->cfg.window_s || cfg->patience_s != scaler->cfg.patience_s) {
        return false;
    }
    scaler->cfg = *cfg;
    return true;
}

/* ---- load history ---------------------------------------------------------------------------- */

/* Returns the number of samples available in the last 1/`parts` of the window; at least one. */
static uint32_t span_of(const struct scaler *scaler, uint32_t parts)
{
    uint32_t span = higher(scaler->cfg.window_s / parts, 1);
    return scaler->now < span ? (uint32_t)scaler->now : span;
}

static const struct scale_moment *moment_ago(const struct scaler *scaler, uint32_t seconds)
{
    return &scaler->past[(scaler->now - 1 - seconds) % scaler->cfg.window_s];
}

/* Estimates how many messages one instance processes per second. The true rate is visible only
 * while messages are waiting; at other times the observed rate is a lower bound. While no message
 * completes, the time spent so far gives an upper bound. */
static void learn_pace(struct scaler *scaler, const struct scale_sample *sample)
{
    double working = 0;
    double done = 0;
    for (uint32_t i = 0; i < span_of(scaler, 1); i++) {
        working += moment_ago(scaler, i)->working;
        done += (double)moment_ago(scaler, i)->done;
    }
    bool is_busy = sample->values[SCALE_QUEUE] > 0;
    scaler->fruitless = sample->done > 0 || !is_busy ? 0 : scaler->fruitless + sample->ready;
    if (done > 0) {
        scaler->pace = done / working;
    } else if (sample->ready > 0 && (double)sample->done / sample->ready > scaler->pace) {
        scaler->pace = (double)sample->done / sample->ready;
    } else if (sample->waits && scaler->fruitless > scaler->cfg.targets[SCALE_QUEUE] &&
               (scaler->pace <= 0 || 1 / scaler->fruitless < scaler->pace)) {
        scaler->pace = 1 / scaler->fruitless;
    }
}

static void remember_sample(struct scaler *scaler, const struct scale_sample *sample)
{
    struct scale_moment *moment = &scaler->past[scaler->now++ % scaler->cfg.window_s];
    bool is_pressed = sample->waits && sample->ready > 0;
    *moment = (struct scale_moment){.count = sample->count,
                                    .working = is_pressed ? sample->ready : 0,
                                    .done = is_pressed ? sample->done : 0};
    memcpy(moment->values, sample->values, sizeof(moment->values));
    moment->values[SCALE_QUEUE] = (double)sample->arrived;
    if (sample->has_work || sample->arrived > 0 || sample->values[SCALE_QUEUE] > 0 ||
        sample->values[SCALE_QUERY] > 0) {
        scaler->worked_at = scaler->now;
    }
    if (scaler->cfg.targets[SCALE_QUEUE] > 0) {
        learn_pace(scaler, sample);
    }
}

/* ---- recommendations from the signals (rules 1 and 2) ---------------------------------------- */

static struct scale_voice hear_signal(const struct scaler *scaler,
                                      const struct scale_sample *sample, enum scale_signal signal,
                                      uint32_t span)
{
    const double target = scaler->cfg.targets[signal];
    struct scale_voice voice = {0};
    for (uint32_t i = 0; i < span; i++) {
        voice.value += moment_ago(scaler, i)->values[signal];
    }
    voice.value /= span;
    double instances = voice.value / target;
    if (signal == SCALE_QUEUE) {
        double backlog = sample->values[SCALE_QUEUE];
        instances =
            scaler->pace > 0 ? (voice.value + backlog / target) / scaler->pace : sample->count;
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
    voice.wants = off <= TOLERANCE * sample->count + 1e-9 ? sample->count : rounded_up(instances);
    return voice;
}

/* Returns the highest instance count that any signal recommends, based on the means over the last
 * `span` seconds. Stores each signal's result in `results`. */
static uint32_t hear_signals(const struct scaler *scaler, const struct scale_sample *sample,
                             uint32_t span, struct scale_voice voices[SCALE_SIGNALS])
{
    uint32_t wants = 0;
    for (enum scale_signal signal = 0; signal < SCALE_SIGNALS; signal++) {
        voices[signal] = scaler->cfg.targets[signal] > 0 ? hear_signal(scaler, sample, signal, span)
                                                         : (struct scale_voice){0};
        wants = higher(wants, voices[signal].wants);
    }
    return wants;
}

/* ---- limits on scaling (rules 3 to 5) -------------------------------------------------------- */

static uint32_t most_up(const struct scaler *scaler)
{
    uint32_t least = UINT32_MAX;
    for (uint32_t i = 0; i < span_of(scaler, UP_PARTS); i++) {
        least = lower(least, moment_ago(scaler, i)->count);
    }
    return least + higher(least, UP_LEAST);
}

static uint32_t least_down(const struct scaler *scaler)
{
    uint32_t least = 0;
    for (uint32_t i = 0; i < span_of(scaler, 1); i++) {
        least = higher(least, (moment_ago(scaler, i)->count + 1) / 2);
    }
    for (uint32_t i = 0; i <= scaler->cfg.patience_s; i++) {
        least = higher(least, scaler->wanted[i]);
    }
    return least;
}

static bool misses_a_signal(const struct scaler *scaler, const struct scale_sample *sample)
{
    /* Request data is always required: requests keep a service from scaling to zero, whichever
     * signals it uses. */
    bool misses = sample->missing[SCALE_IN_FLIGHT];
    for (enum scale_signal signal = 0; signal < SCALE_SIGNALS; signal++) {
        misses = misses || (scaler->cfg.targets[signal] > 0 && sample->missing[signal]);
    }
    return misses;
}

static uint32_t bounded_count(const struct scaler *scaler, const struct scale_sample *sample,
                              uint32_t wants)
{
    const struct scale_cfg *cfg = &scaler->cfg;
    const uint32_t count = sample->count;
    bool is_blind = misses_a_signal(scaler, sample) || scaler->now <= cfg->window_s;
    bool is_idle = scaler->now - scaler->worked_at >= cfg->idle_s;
    if (cfg->min == 0 && (count == 0 ? scaler->worked_at < scaler->now : is_idle && !is_blind)) {
        return 0;
    }
    if (sample->failing > 1 && sample->failing > count / 2) {
        wants = count;
    } else if (wants > count) {
        wants = higher(count, lower(wants, most_up(scaler)));
    } else {
        bool stays = is_blind || scaler->now < scaler->panic_until;
        wants = stays ? count : lower(count, least_down(scaler));
    }
    return lower(higher(wants, higher(cfg->min, 1)), cfg->max);
}

/* ---- explaining a decision ------------------------------------------------------------------- */

static enum err explain_voices(const struct scaler *scaler, const struct scale_sample *sample,
                               const struct scale_voice voices[SCALE_SIGNALS], struct buf *why)
{
    static const char *const names[SCALE_SIGNALS] = {[SCALE_IN_FLIGHT] = "in-flight requests",
                                                     [SCALE_RPS] = "requests/s",
                                                     [SCALE_CPU] = "CPU cores",
                                                     [SCALE_QUERY] = "query value"};
    const char *separator = "";
    for (enum scale_signal signal = 0; signal < SCALE_SIGNALS; signal++) {
        const double target = scaler->cfg.targets[signal];
        const double value = voices[signal].value;
        const char *gap = sample->missing[signal] ? ", incomplete data" : "";
        if (target > 0 && signal == SCALE_QUEUE) {
            TRY(buf_printf(why, "%sbacklog %.0f, %.4g msg/s, capacity %.4g msg/s per instance%s",
                           separator, sample->values[signal], value, scaler->pace, gap));
        } else if (target > 0) {
            TRY(buf_printf(why, "%s%s %.*f, target %g per instance%s", separator, names[signal],
                           value < 10 ? 2 : 0, value, target, gap));
        }
        separator = target > 0 ? "; " : separator;
    }
    return ERR_OK;
}

/* Names the limit that made `count` differ from the recommendation `desired`, if there is one. */
static enum err explain_bound(const struct scaler *scaler, uint32_t count, uint32_t wants,
                              struct buf *why)
{
    if (count == 0 || count == wants) {
        return ERR_OK;
    }
    if (count == scaler->cfg.max) {
        return buf_printf(why, "; %u needed, limited by scale.max", wants);
    }
    const bool is_gradual = count < wants || count > higher(scaler->cfg.min, 1);
    return is_gradual ? buf_printf(why, "; %u needed, scaling in steps", wants) : ERR_OK;
}

uint32_t scaler_step(struct scaler *scaler, const struct scale_sample *sample, struct buf *why)
{
    struct scale_voice calm[SCALE_SIGNALS];
    struct scale_voice sharp[SCALE_SIGNALS];
    remember_sample(scaler, sample);
    uint32_t wants = hear_signals(scaler, sample, span_of(scaler, 1), calm);
    uint32_t wants_now = hear_signals(scaler, sample, span_of(scaler, PANIC_PARTS), sharp);
    if (wants_now >= 2 * higher(sample->ready, 1)) {
        scaler->panic_until = scaler->now + scaler->cfg.window_s;
    }
    bool by_panic = scaler->now < scaler->panic_until && wants_now > wants;
    wants = by_panic ? wants_now : wants;
    scaler->wanted[scaler->now % (scaler->cfg.patience_s + 1)] = wants;
    uint32_t count = bounded_count(scaler, sample, wants);
    if (count == sample->count) {
        return count;
    }
    enum err err = buf_printf(why, "scaled %s %u -> %u (", count > sample->count ? "up" : "down",
                              sample->count, count);
    if (err == ERR_OK && count == 0) {
        err = buf_printf(why, "idle for %us", scaler->cfg.idle_s);
    } else if (err == ERR_OK) {
        err = explain_voices(scaler, sample, by_panic ? sharp : calm, why);
    }
    if (err == ERR_OK) {
        err = explain_bound(scaler, count, wants, why);
    }
    if (err == ERR_OK) {
        err = buf_printf(why, "%s)", by_panic ? "; load spike" : "");
    }
    CHECK(err == ERR_OK || err == ERR_FULL);
    return count;
}
