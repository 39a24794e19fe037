/* Decides whether a canary has failed: whether its responses are worse than the configured limits
 * and worse than those of the stable release.
 *
 * The release_analysis module calls it on the leader. ADR 0053 has the design decisions.
 *
 * The test uses response counts, so that a small sample gives no verdict rather than a wrong
 * verdict. A release has failed if it has at least three errors and, with 95% confidence, its error
 * rate is above both the limit and twice the stable release's rate. The same test applies to slow
 * responses, with a limit of 1%, and to new errors in the logs. */
#ifndef CANARY_CANARY_H
#define CANARY_CANARY_H

#include "manifest/manifest.h"

struct response_counts;

enum {
    CANARY_MIN_FAILURES = 3,
    /* responses needed for a release to pass, or to serve as the basis for comparison */
    CANARY_MIN_RESPONSES = 50,
    CANARY_COUNTS_BYTES = 3 * 8
};

struct canary_error_and_slow_counts {
    uint64_t responses;
    uint64_t errors;
    uint64_t slow; /* responses that were certainly slower than the p99 limit */
};

void canary_add_responses(struct canary_error_and_slow_counts *counts,
                          const struct response_counts *more, const struct manifest_fail *limit);
void canary_merge_counts(struct canary_error_and_slow_counts *counts,
                         const struct canary_error_and_slow_counts *more);

/* Returns whether the canary has failed. If so, appends the reason to `why`, as far as it fits. */
bool canary_has_failed(const struct canary_error_and_slow_counts *canary,
                       const struct canary_error_and_slow_counts *stable,
                       const struct manifest_fail *limit, struct buf *why);

/* True if the canary has enough responses, and neither its errors nor its slow responses exceed the
 * rates at which it would fail with more of them. */
bool canary_is_within_limits(const struct canary_error_and_slow_counts *canary,
                             const struct canary_error_and_slow_counts *stable,
                             const struct manifest_fail *limit);

/* Returns whether an error that the stable release never logged is evidence against the canary.
 * The error was logged `count` times in `chances` requests (or seconds), and never in the stable
 * release's `stable_chances`. Its rate must exceed the error limit, and the difference between the
 * releases must be significant. */
bool canary_is_new_log_error_significant(uint64_t count, uint64_t chances, uint64_t stable_chances,
                                         const struct manifest_fail *limit);

/* Encodes the counts into `dest`, for a deployment's `baseline` field. canary_counts_decode returns
 * zero counts for input that is not such an encoding. */
struct bytes canary_counts_encode(const struct canary_error_and_slow_counts *counts,
                                  uint8_t dest[CANARY_COUNTS_BYTES]);
struct canary_error_and_slow_counts canary_counts_decode(struct bytes baseline);

#endif
