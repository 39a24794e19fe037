/* Makes the values of a series: at each sample, the sum of the totals of the live sources and of
 * all increments so far. */
#include "source_merge/source_merge_priv.h"

/* A series of increments repeats its value at the multiples of this time, so that it stays
 * visible. */
#define DELTA_REPEAT_NS (240 * INT64_C(1000000000))

struct live_sum {
    struct source_merge *merge;
    struct source_sample *samples;
    uint32_t counted;     /* the number of totals in the sum */
    uint32_t oldest;      /* no earlier sample is counted */
    uint32_t replaceable; /* no earlier sample can be replaced by a new source */
};

static void uncount_total(struct live_sum *sum, uint32_t at)
{
    struct source_merge *merge = sum->merge;
    if (!sum->samples[at].is_counted) {
        return;
    }
    sum->samples[at].is_counted = false;
    if (--sum->counted == 0 && merge->last_delta_at < 0) {
        merge->total.value = 0; /* discards rounding errors */
        merge->total.has_histogram = false;
    } else {
        source_merge_add(merge, &sum->samples[at], -1);
    }
}

/* A process that reports only once, as in PHP, is one of many and has no successor. */
static bool is_replaceable(const struct live_sum *sum, const struct source_sample *sample)
{
    const bool is_only_sample =
        sample->previous != NO_SAMPLE && is_start_marker(&sum->samples[sample->previous]);
    return sample->is_counted && sample->next == NO_SAMPLE &&
           (!is_only_sample || sample_source_is_level(sample->source));
}

/* A new source replaces one source that had ended before its start, as after a restart. */
static void uncount_predecessor(struct live_sum *sum, uint32_t marker)
{
    while (sum->replaceable < marker && !is_replaceable(sum, &sum->samples[sum->replaceable])) {
        sum->replaceable++;
    }
    if (sum->replaceable < marker) {
        uncount_total(sum, sum->replaceable);
    }
}

static void count_sample(struct live_sum *sum, uint32_t at)
{
    struct source_sample *sample = &sum->samples[at];
    while (sum->samples[sum->oldest].time <= sample->time - SOURCE_LIVE_NS) {
        uncount_total(sum, sum->oldest++);
    }
    if (sample->previous != NO_SAMPLE && is_start_marker(&sum->samples[sample->previous])) {
        uncount_predecessor(sum, sample->previous);
    } else if (sample->previous != NO_SAMPLE) {
        uncount_total(sum, sample->previous);
    }
    if (!has_sample_value(sample)) {
        return;
    }
    source_merge_add(sum->merge, sample, 1);
    if (sample_source_is_delta(sample->source)) {
        sum->merge->last_delta_at = sample->time;
    } else {
        sample->is_counted = true;
        sum->counted++;
    }
}

/* Repeats the total of the increments at times in [from, until). */
static void repeat_total(struct source_merge *merge, int64_t from, int64_t until)
{
    if (merge->last_delta_at < 0) {
        return;
    }
    for (int64_t time = (from + DELTA_REPEAT_NS - 1) / DELTA_REPEAT_NS * DELTA_REPEAT_NS;
         time < until && time - merge->last_delta_at < DELTA_LIVE_NS; time += DELTA_REPEAT_NS) {
        source_merge_emit_total(merge, time);
    }
}

void source_merge_make_values(struct source_merge *merge)
{
    uint32_t count = 0;
    struct live_sum sum = {.merge = merge, .samples = merge_samples(merge, &count)};
    int64_t repeat_from = merge->plan.from;
    for (uint32_t i = 0; i < count && merge->err == ERR_OK; i++) {
        const struct source_sample *sample = &sum.samples[i];
        if (is_start_marker(sample)) {
            continue;
        }
        repeat_total(merge, repeat_from, sample->time);
        repeat_from = sample->time + 1;
        count_sample(&sum, i);
        if (sum.counted > 0 || merge->last_delta_at >= 0) {
            source_merge_emit_total(merge, sample->time);
        } else {
            source_merge_emit(merge, sample->time, sample_from_bits(SAMPLE_STALE_BITS),
                              BYTES_LITERAL(""));
        }
    }
    repeat_total(merge, repeat_from, merge->plan.to < INT64_MAX ? merge->plan.to + 1 : INT64_MAX);
}
