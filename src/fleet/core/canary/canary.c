/* Implements the statistical test that compares a canary's errors and slow responses with the
 * limits and with the stable release. */
#include "canary/canary.h"

#include "counts/counts.h"

#include <inttypes.h>

#define Z_SQUARED          2.7055 /* square of the z-score for a one-sided 95% confidence bound */
#define SIGNIFICANCE_LEVEL 0.01   /* significance level for new errors in the logs */
#define SLOW_SHARE         0.01   /* fraction of responses that a p99 limit allows to be slower */

void canary_add_responses(struct canary_error_and_slow_counts *counts,
                          const struct response_counts *more, const struct manifest_fail *limit)
{
    counts->responses += more->attempts;
    counts->errors += more->errors;
    for (uint32_t i = 0; i < COUNTS_BUCKETS && limit->p99 > 0; i++) {
        counts->slow += counts_bucket_floor(i) >= limit->p99 ? more->latency[i] : 0;
    }
}

void canary_merge_counts(struct canary_error_and_slow_counts *counts,
                         const struct canary_error_and_slow_counts *more)
{
    counts->responses += more->responses;
    counts->errors += more->errors;
    counts->slow += more->slow;
}

static double percent_of(uint64_t some, uint64_t all)
{
    return all > 0 ? 100.0 * (double)some / (double)all : 0;
}

static double allowed_share(double limit, double stable_percent)
{
    return 2 * stable_percent / 100 > limit ? 2 * stable_percent / 100 : limit;
}

/* True if, with 95% confidence, the rate of bad responses exceeds both `limit` and twice the stable
 * release's rate. Uses the score test, which needs no square root: the test rejects a rate exactly
 * when the lower end of Wilson's interval is above that rate (Wilson, "Probable inference ...",
 * JASA 22, 1927). */
static bool is_significantly_above(uint64_t bad, uint64_t responses, double limit,
                                   double stable_percent)
{
    double share = allowed_share(limit, stable_percent);
    double expected = (double)responses * share;
    double excess = (double)bad - expected;
    return bad >= CANARY_MIN_FAILURES && excess > 0 &&
           excess * excess > Z_SQUARED * expected * (1 - share);
}

bool canary_has_failed(const struct canary_error_and_slow_counts *canary,
                       const struct canary_error_and_slow_counts *stable,
                       const struct manifest_fail *limit, struct buf *why)
{
    const double errors = percent_of(stable->errors, stable->responses);
    const double slow = percent_of(stable->slow, stable->responses);
    enum err err = ERR_OK;
    if (is_significantly_above(canary->errors, canary->responses, limit->errors / 1e3, errors)) {
        err =
            buf_printf(why,
                       "%" PRIu64 " of %" PRIu64
                       " responses were errors (%.1f%%; limit %g%%, stable release %.1f%%)",
                       canary->errors, canary->responses,
                       percent_of(canary->errors, canary->responses), limit->errors / 10.0, errors);
    } else if (is_significantly_above(canary->slow, canary->responses, SLOW_SHARE, slow)) {
        err = buf_printf(why,
                         "%" PRIu64 " of %" PRIu64 " responses took more than %" PRIu64
                         "ms (%.1f%%; the p99 limit allows 1%%, stable release %.1f%%)",
                         canary->slow, canary->responses, limit->p99 / CLK_MS(1),
                         percent_of(canary->slow, canary->responses), slow);
    } else {
        return false;
    }
    CHECK(err == ERR_OK || err == ERR_FULL);
    return true;
}

bool canary_is_within_limits(const struct canary_error_and_slow_counts *canary,
                             const struct canary_error_and_slow_counts *stable,
                             const struct manifest_fail *limit)
{
    const double responses = (double)canary->responses;
    const double errors = percent_of(stable->errors, stable->responses);
    const double slow = percent_of(stable->slow, stable->responses);
    return canary->responses >= CANARY_MIN_RESPONSES &&
           (double)canary->errors <= responses * allowed_share(limit->errors / 1e3, errors) &&
           (double)canary->slow <= responses * allowed_share(SLOW_SHARE, slow);
}

/* If both releases were equally prone to the error, each occurrence would hit the canary in
 * proportion to its chances. The probability that all of them do is the p-value of the conditional
 * test for two Poisson rates (Przyborowski and Wilenski, Biometrika 31, 1940). A stable release
 * with little traffic counts as CANARY_MIN_RESPONSES clean requests, or no canary could fail
 * against it. */
bool canary_is_new_log_error_significant(uint64_t count, uint64_t chances, uint64_t stable_chances,
                                         const struct manifest_fail *limit)
{
    count = min_u64(count, chances);
    double factor =
        (double)chances / (double)(chances + max_u64(stable_chances, CANARY_MIN_RESPONSES));
    double probability = 1;
    for (uint64_t exponent = count; exponent > 0; exponent /= 2) {
        probability *= exponent % 2 == 1 ? factor : 1;
        factor *= factor;
    }
    return probability < SIGNIFICANCE_LEVEL &&
           is_significantly_above(count, chances, limit->errors / 1e3, 0);
}

struct bytes canary_counts_encode(const struct canary_error_and_slow_counts *counts,
                                  uint8_t dest[CANARY_COUNTS_BYTES])
{
    put_u64(dest, counts->responses);
    put_u64(dest + 8, counts->errors);
    put_u64(dest + 16, counts->slow);
    return bytes_of(dest, CANARY_COUNTS_BYTES);
}

struct canary_error_and_slow_counts canary_counts_decode(struct bytes baseline)
{
    struct reader r = reader_of(baseline);
    struct canary_error_and_slow_counts counts = {.responses = read_u64(&r)};
    counts.errors = read_u64(&r);
    counts.slow = read_u64(&r);
    return reader_ok(&r) ? counts : (struct canary_error_and_slow_counts){0};
}
