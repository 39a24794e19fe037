/* Finds the totals that several processes have written under one source (ADR 0141).
 *
 * The total of one process falls only at a reset. A fall is not taken for a reset if a sample next
 * to it has come sooner than a process can restart, or if the total soon falls again from at least
 * the same height.
 *
 * An up-down counter may fall at any time. Its workers show in the times of their samples instead:
 * they have started together, so they export in regular rounds. */
#include "source_merge/source_merge_priv.h"

#include <math.h>
#include <stdlib.h>

#define RESTART_MIN_NS INT64_C(1000000000)
#define ROUND_GAP_NS   INT64_C(500000000) /* the samples of one round are closer than this */

static bool is_fall(const struct source_sample *samples, uint32_t at)
{
    const struct source_sample *sample = &samples[at];
    return sample->source != 0 && !sample_source_is_level(sample->source) &&
           sample->previous != NO_SAMPLE && samples[sample->previous].source == sample->source &&
           sample->value < samples[sample->previous].value;
}

static bool follows_at_once(const struct source_sample *samples, uint32_t at)
{
    return at != NO_SAMPLE && samples[at].previous != NO_SAMPLE &&
           has_sample_value(&samples[samples[at].previous]) &&
           samples[at].time - samples[samples[at].previous].time < RESTART_MIN_NS;
}

/* Compares the fall with the next two, because the workers need not report in a fixed order. */
static bool falls_again(const struct source_sample *samples, uint32_t fall)
{
    const double height = samples[samples[fall].previous].value;
    unsigned falls = 0;
    for (uint32_t at = samples[fall].next;
         at != NO_SAMPLE && falls < 2 && samples[at].time - samples[fall].time < SOURCE_LIVE_NS;
         at = samples[at].next) {
        if (is_fall(samples, at) && samples[samples[at].previous].value >= height) {
            return true;
        }
        falls += is_fall(samples, at) ? 1 : 0;
    }
    return false;
}

/* True if three evenly spaced rounds in a row have several samples. One process that also exports
 * on demand does not cause that. A round of zeros has the right sum. */
static bool has_rounds(const struct source_sample *samples, uint32_t first)
{
    int64_t starts[3] = {0, 0, samples[first].time};
    unsigned rounds = 0;
    bool has_several = false;
    for (uint32_t at = samples[first].next; at != NO_SAMPLE; at = samples[at].next) {
        const struct source_sample *sample = &samples[at];
        const struct source_sample *previous = &samples[sample->previous];
        if (sample->time - previous->time >= ROUND_GAP_NS || !has_sample_value(previous)) {
            rounds = has_several ? rounds : 0;
            has_several = false;
            memmove(starts, starts + 1, 2 * sizeof(*starts));
            starts[2] = sample->time;
        } else if (!has_several && fabs(sample->value) + fabs(previous->value) > 0) {
            has_several = true;
            const int64_t interval = starts[2] - starts[1];
            if (++rounds >= 3 && llabs(starts[1] - starts[0] - interval) <= interval / 20) {
                return true;
            }
        }
    }
    return false;
}

bool source_merge_find_overwritten(struct source_merge *merge)
{
    uint32_t count = 0;
    struct source_sample *samples = merge_samples(merge, &count);
    bool is_found = false;
    for (uint32_t i = 0; i < count; i++) {
        struct source_sample *sample = &samples[i];
        const uint32_t previous = sample->previous;
        is_found |= previous == NO_SAMPLE && sample_source_is_level(sample->source) &&
                    has_rounds(samples, i);
        if (is_fall(samples, i) &&
            (follows_at_once(samples, i) || follows_at_once(samples, sample->next) ||
             falls_again(samples, i))) {
            is_found = true;
            sample->conflict = i;
            for (uint32_t at = i; at != NO_SAMPLE && !samples[at].is_overwritten &&
                                  sample->time - samples[at].time < SOURCE_LIVE_NS;
                 at = samples[at].previous) {
                samples[at].is_overwritten = true;
            }
        } else if (previous != NO_SAMPLE && samples[previous].conflict != NO_SAMPLE) {
            sample->conflict = samples[previous].conflict;
            sample->is_overwritten = sample->time - samples[sample->conflict].time < SOURCE_LIVE_NS;
        }
    }
    return is_found;
}
