/* The autoscaler: computes how many instances a service needs from one sample of its load per
 * second.
 *
 * The release_analysis module supplies the samples, on the leader. ADR 0053 has the design
 * decisions. A signal is a load metric, and W is the averaging window.
 *
 *   1. Each signal recommends ceil(its mean over W / its target) instances, or the current
 *      count if the difference is within 10%. The highest recommendation is used.
 *   2. Panic mode starts when the means over W/10 recommend twice the number of ready instances.
 *      The higher of the two recommendations then applies, and there is no scale-down until W
 *      has passed without that condition.
 *   3. Per W/4, scale-up adds at most four instances or doubles the count, whichever is more.
 *      Scale-down goes no lower than the highest recommendation during the stabilization window,
 *      and at most halves the count per W.
 *   4. There is no scale-down until all signals have been complete for W, which also applies
 *      to a new leader. The count does not change while most instances are failing, because too
 *      few instances is seldom the cause.
 *   5. If min is 0, the last instance stops after `idle` without work, and new work starts it. */
#ifndef SCALE_SCALE_H
#define SCALE_SCALE_H

#include "manifest/manifest.h"

struct autoscaler;

enum scale_load_metric {
    SCALE_IN_FLIGHT, /* requests in progress, averaged over this second */
    SCALE_RPS,
    SCALE_CPU, /* cores in use, summed over the instances that were measured */
    SCALE_QUEUE,
    SCALE_QUERY,
    SCALE_SIGNALS
};

struct scale_cfg {
    uint32_t min;
    uint32_t max;
    uint32_t window_s;
    uint32_t stabilization_s;
    uint32_t idle_s;
    /* Target value per instance for each signal; 0 if the signal is not used. For SCALE_QUEUE, the
     * number of seconds within which the backlog should be processed. */
    double targets[SCALE_SIGNALS];
};

struct scale_sample {
    uint32_t count; /* the service's current instance count */
    uint32_t ready;
    uint32_t failing;
    uint32_t measured; /* number of instances whose CPU usage is known */
    bool has_work;     /* true if there was a request or an open tunnel in this second */
    /* The value of each signal. For SCALE_QUEUE, the number of messages that are not yet fully
     * processed. */
    double values[SCALE_SIGNALS];
    /* true if the signal's data is missing or incomplete; its value is then a lower bound */
    bool missing[SCALE_SIGNALS];
    /* Numbers of queue messages that arrived and that were completed in this second. */
    uint64_t arrived;
    uint64_t done;
    /* true if a message stayed undelivered for the whole second, so the instances are working at
     * full speed */
    bool waits;
};

struct scale_cfg scale_cfg_from_manifest(const struct manifest *manifest);

/* Creates an autoscaler. The caller frees it with autoscaler_free. */
struct autoscaler *autoscaler_new(const struct scale_cfg *cfg);
/* Frees the autoscaler. Accepts NULL. */
void autoscaler_free(struct autoscaler *scaler);
/* Applies a new configuration and keeps the load history. Returns false and changes nothing if
 * `window_s` or `stabilization_s` differs. */
bool autoscaler_reconfigure(struct autoscaler *scaler, const struct scale_cfg *cfg);

/* Adds one sample and returns the desired instance count. If the count changes, appends the reason
 * with all inputs to `why`, as far as it fits: `4->5: 212 requests under way need 5 instances at 50
 * each; 4 ready before`. */
uint32_t autoscaler_step(struct autoscaler *scaler, const struct scale_sample *sample,
                         struct buf *why);

#endif
