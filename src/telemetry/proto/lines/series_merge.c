/* Merges cursors with two heaps: one orders the inputs by their next series, and the other orders
 * the inputs that have the current series by their next sample.
 *
 * Samples are copied only where inputs overlap in time. */
#include "lines/series_merge.h"

#include "lines/sample.h"
#include "mem/mem.h"

#include <math.h>

enum {
    MERGED_SAMPLES_MAX = 512
};

struct merge_input {
    struct series_cursor *cursor;
    struct bytes labels;
    struct sample_run run; /* the samples that were read but not returned yet */
};

/* A list or a binary heap, with a capacity for all inputs. */
struct input_list {
    struct merge_input **items;
    size_t count;
};

struct series_merge {
    struct series_cursor cursor; /* must be first */
    struct merge_input *inputs;
    struct input_list current;   /* the inputs that are at the current series */
    struct input_list by_labels; /* a heap of the inputs that are at later series */
    struct input_list by_time;   /* a heap of the current inputs that have a run */
    struct input_list drained;   /* the current inputs whose next run must be read */
    int64_t times[MERGED_SAMPLES_MAX];
    double values[MERGED_SAMPLES_MAX];
    struct bytes histograms[MERGED_SAMPLES_MAX];
};

/* Returns a key that sorts staleness markers first, then other NaNs, and then numbers by value. */
static uint64_t value_rank(double value)
{
    const uint64_t bits = sample_to_bits(value);
    const uint64_t sign = UINT64_C(1) << 63;
    if (isnan(value)) {
        return sample_is_staleness_marker(value) ? 0 : 1;
    }
    return (bits & sign) != 0 ? ~bits : bits | sign;
}

bool sample_replaces(double value, struct bytes histogram, double old_value,
                     struct bytes old_histogram)
{
    if (histogram.len > 0 || old_histogram.len > 0) {
        return bytes_cmp(histogram, old_histogram) > 0;
    }
    const uint64_t rank = value_rank(value);
    const uint64_t old_rank = value_rank(old_value);
    return rank != old_rank ? rank > old_rank : sample_to_bits(value) > sample_to_bits(old_value);
}

/* ---- heaps ----------------------------------------------------------------------------------- */

typedef bool input_order_fn(const struct merge_input *a, const struct merge_input *b);

static bool has_lower_labels(const struct merge_input *a, const struct merge_input *b)
{
    return bytes_cmp(a->labels, b->labels) < 0;
}

static bool has_earlier_sample(const struct merge_input *a, const struct merge_input *b)
{
    return a->run.times[0] < b->run.times[0];
}

static inline void push_input(struct input_list *heap, struct merge_input *input,
                              input_order_fn *is_before)
{
    size_t at = heap->count++;
    for (; at > 0 && is_before(input, heap->items[(at - 1) / 2]); at = (at - 1) / 2) {
        heap->items[at] = heap->items[(at - 1) / 2];
    }
    heap->items[at] = input;
}

static inline struct merge_input *pop_input(struct input_list *heap, input_order_fn *is_before)
{
    struct merge_input **items = heap->items;
    struct merge_input *first = items[0];
    struct merge_input *last = items[--heap->count];
    size_t at = 0;
    for (size_t child = 1; child < heap->count; child = 2 * at + 1) {
        if (child + 1 < heap->count && is_before(items[child + 1], items[child])) {
            child++;
        }
        if (!is_before(items[child], last)) {
            break;
        }
        items[at] = items[child];
        at = child;
    }
    items[at] = last;
    return first;
}

/* ---- series ---------------------------------------------------------------------------------- */

static enum err take_input_error(struct series_merge *self, const struct merge_input *input,
                                 enum err err)
{
    if (err != ERR_OK) {
        self->cursor.note = input->cursor->note;
    }
    return err;
}

static void postpone_current_inputs(struct series_merge *self)
{
    for (size_t i = 0; i < self->current.count; i++) {
        push_input(&self->by_labels, self->current.items[i], has_lower_labels);
    }
    self->current.count = 0;
}

/* Advances the current inputs, and keeps those with the lowest labels current. Inputs usually have
 * the same series, and then cost one comparison each. */
static enum err advance_current_inputs(struct series_merge *self)
{
    struct input_list *current = &self->current;
    const size_t count = current->count;
    current->count = 0;
    for (size_t i = 0; i < count; i++) {
        struct merge_input *input = current->items[i];
        TRY(take_input_error(self, input,
                             input->cursor->next_series(input->cursor, &input->labels)));
        if (input->labels.len == 0) {
            continue;
        }
        const int order =
            current->count == 0 ? 0 : bytes_cmp(input->labels, current->items[0]->labels);
        if (order < 0) {
            postpone_current_inputs(self);
        }
        if (order > 0) {
            push_input(&self->by_labels, input, has_lower_labels);
        } else {
            current->items[current->count++] = input;
        }
    }
    return ERR_OK;
}

static enum err merge_next_series(struct series_cursor *cursor, struct bytes *ret_labels)
{
    struct series_merge *self = (void *)cursor;
    struct input_list *current = &self->current;
    struct input_list *later = &self->by_labels;
    self->by_time.count = self->drained.count = 0;
    TRY(advance_current_inputs(self));
    if (current->count > 0 && later->count > 0 &&
        has_lower_labels(later->items[0], current->items[0])) {
        postpone_current_inputs(self);
    }
    while (later->count > 0 &&
           (current->count == 0 || bytes_eq(later->items[0]->labels, current->items[0]->labels))) {
        current->items[current->count++] = pop_input(later, has_lower_labels);
    }
    for (size_t i = 0; i < current->count; i++) {
        self->drained.items[self->drained.count++] = current->items[i];
    }
    *ret_labels = current->count > 0 ? current->items[0]->labels : (struct bytes){0};
    return ERR_OK;
}

/* ---- samples --------------------------------------------------------------------------------- */

/* Removes the first `count` samples from the run of an input that is in neither list. */
static void consume_samples(struct series_merge *self, struct merge_input *input, size_t count)
{
    struct sample_run *run = &input->run;
    run->times += count;
    run->values += count;
    run->histograms = run->histograms != NULL ? run->histograms + count : NULL;
    run->count -= count;
    if (run->count > 0) {
        push_input(&self->by_time, input, has_earlier_sample);
    } else {
        self->drained.items[self->drained.count++] = input;
    }
}

/* Copies samples in order of time. Stops when a run is used up, because that input's next run may
 * come before the others. */
static struct sample_run interleave_runs(struct series_merge *self)
{
    size_t count = 0;
    bool has_histogram = false;
    while (self->by_time.count > 0) {
        const struct sample_run *run = &self->by_time.items[0]->run;
        const struct bytes histogram =
            run->histograms != NULL ? run->histograms[0] : (struct bytes){0};
        const bool is_new = count == 0 || run->times[0] != self->times[count - 1];
        if (is_new && (self->drained.count > 0 || count == MERGED_SAMPLES_MAX)) {
            break;
        }
        count += is_new ? 1 : 0;
        if (is_new || sample_replaces(run->values[0], histogram, self->values[count - 1],
                                      self->histograms[count - 1])) {
            self->times[count - 1] = run->times[0];
            self->values[count - 1] = run->values[0];
            self->histograms[count - 1] = histogram;
            has_histogram |= histogram.len > 0;
        }
        consume_samples(self, pop_input(&self->by_time, has_earlier_sample), 1);
    }
    return (struct sample_run){self->times, self->values, has_histogram ? self->histograms : NULL,
                               count};
}

static bool first_run_overlaps_others(const struct input_list *heap)
{
    const struct sample_run *run = &heap->items[0]->run;
    const int64_t newest = run->times[run->count - 1];
    return (heap->count > 1 && heap->items[1]->run.times[0] <= newest) ||
           (heap->count > 2 && heap->items[2]->run.times[0] <= newest);
}

static enum err merge_next_samples(struct series_cursor *cursor, struct sample_run *ret_run)
{
    struct series_merge *self = (void *)cursor;
    const size_t drained = self->drained.count;
    self->drained.count = 0;
    for (size_t i = 0; i < drained; i++) {
        struct merge_input *input = self->drained.items[i];
        TRY(take_input_error(self, input, input->cursor->next_samples(input->cursor, &input->run)));
        if (input->run.count > 0) {
            push_input(&self->by_time, input, has_earlier_sample);
        }
    }
    if (self->by_time.count == 0) {
        *ret_run = (struct sample_run){0};
    } else if (first_run_overlaps_others(&self->by_time)) {
        *ret_run = interleave_runs(self);
    } else {
        struct merge_input *input = pop_input(&self->by_time, has_earlier_sample);
        *ret_run = input->run;
        consume_samples(self, input, input->run.count);
    }
    return ERR_OK;
}

struct series_cursor *series_merge_new(struct series_cursor *const *inputs, size_t count)
{
    struct series_merge *self = mem_alloc(sizeof(*self));
    self->cursor.next_series = merge_next_series;
    self->cursor.next_samples = merge_next_samples;
    self->inputs = mem_alloc_array(count, sizeof(*self->inputs));
    struct merge_input **items = mem_alloc_array(4 * count, sizeof(struct merge_input *));
    self->current = (struct input_list){items, count};
    self->by_labels.items = items + count;
    self->by_time.items = items + 2 * count;
    self->drained.items = items + 3 * count;
    for (size_t i = 0; i < count; i++) {
        self->inputs[i].cursor = inputs[i];
        items[i] = &self->inputs[i];
    }
    return &self->cursor;
}

void series_merge_free(struct series_cursor *merged)
{
    struct series_merge *self = (void *)merged;
    if (self != NULL) {
        mem_free(self->current.items);
        mem_free(self->inputs);
        mem_free(self);
    }
}
