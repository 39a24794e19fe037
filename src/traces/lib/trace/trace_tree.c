/* Arranges spans as trees, and places log lines between them.
 *
 * Senders may repeat spans, omit parents, or name parents that form a cycle. Every distinct span
 * appears exactly once all the same. Clocks are not corrected. */
#include "text/text.h"
#include "trace/trace_priv.h"

#include <stdlib.h>

enum {
    /* Some SDKs and the access log round times to milliseconds. */
    CLOCK_SLACK_US = 1000
};

static int compare_u64(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static bool is_server_span(const struct trace_span *span)
{
    return bytes_eq_str(span->kind, "server");
}

/* Returns 0 for duplicates. A server span sorts after the client span whose ID it shares. */
static int compare_span_identities(const void *left, const void *right)
{
    const struct trace_span *a = left;
    const struct trace_span *b = right;
    int order = bytes_cmp(a->trace_id, b->trace_id);
    order = order != 0 ? order : bytes_cmp(a->id, b->id);
    order = order != 0 ? order : (int)is_server_span(a) - (int)is_server_span(b);
    order = order != 0 ? order : bytes_cmp(a->kind, b->kind);
    order = order != 0 ? order : bytes_cmp(a->service, b->service);
    /* A client that retries with the same ID reaches a server twice. */
    return order != 0 ? order : compare_u64(a->start_us, b->start_us);
}

static int compare_span_starts(const void *left, const void *right)
{
    const struct trace_span *a = *(struct trace_span *const *)left;
    const struct trace_span *b = *(struct trace_span *const *)right;
    const int order = compare_u64(a->start_us, b->start_us);
    return order != 0 ? order : compare_span_identities(a, b);
}

static int compare_traces_newest_first(const void *left, const void *right)
{
    const struct trace *a = left;
    const struct trace *b = right;
    const int order = compare_u64(b->start_us, a->start_us);
    return order != 0 ? order : bytes_cmp(a->spans[0]->trace_id, b->spans[0]->trace_id);
}

/* Returns the last span with this ID among the sorted spans of one trace, or NULL. */
static struct trace_span *find_span(struct trace_span *spans, size_t count, struct bytes id)
{
    size_t low = 0;
    while (low < count) {
        const size_t middle = low + (count - low) / 2;
        if (bytes_cmp(spans[middle].id, id) <= 0) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low > 0 && bytes_eq(spans[low - 1].id, id) ? &spans[low - 1] : NULL;
}

/* In Zipkin, a server span may share the ID of its client span. The server then becomes a child of
 * the client, and the parent of all spans that name the ID. As in Jaeger, spans with a repeated ID
 * get the lowest unused IDs. */
static void link_parents(struct trace_span *spans, size_t count)
{
    uint64_t unused = 0;
    for (size_t i = 0, first = 0; i < count; i++) {
        struct trace_span *span = &spans[i];
        first = bytes_eq(span->id, spans[first].id) ? first : i;
        const bool is_shared = is_server_span(span) && !is_server_span(&spans[first]);
        span->parent = is_shared ? &spans[first] : find_span(spans, count, span->parent_id);
        for (bool is_taken = first != i; is_taken;) {
            text_hex64(++unused, span->new_id);
            is_taken = find_span(spans, count, bytes_of_str(span->new_id)) != NULL;
        }
    }
    for (size_t i = 0; i < count; i++) {
        spans[i].id = spans[i].new_id[0] != '\0' ? bytes_of_str(spans[i].new_id) : spans[i].id;
    }
}

static void break_parent_cycles(struct trace_span *const *spans, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct trace_span *span = spans[i];
        for (; span != NULL && span->visit == 0; span = span->parent) {
            span->visit = i + 1;
        }
        if (span != NULL && span->visit == i + 1) {
            span->parent = NULL;
        }
    }
}

static struct trace_span *next_in_waterfall(struct trace_span *span)
{
    if (span->first_child != NULL) {
        return span->first_child;
    }
    while (span != NULL && span->next_sibling == NULL) {
        span = span->parent;
    }
    return span != NULL ? span->next_sibling : NULL;
}

static struct trace build_span_tree(struct trace_span *spans, size_t count,
                                    struct trace_span **order)
{
    struct trace trace = {.spans = order, .count = count, .start_us = UINT64_MAX};
    link_parents(spans, count);
    for (size_t i = 0; i < count; i++) {
        order[i] = &spans[i];
        trace.start_us = min_u64(trace.start_us, spans[i].start_us);
        trace.end_us = max_u64(trace.end_us, spans[i].start_us + spans[i].duration_us);
    }
    qsort(order, count, sizeof(struct trace_span *), compare_span_starts);
    break_parent_cycles(order, count);
    struct trace_span *span = NULL;
    for (size_t i = count; i-- > 0;) {
        struct trace_span *parent = order[i]->parent;
        struct trace_span **first = parent != NULL ? &parent->first_child : &span;
        order[i]->next_sibling = *first;
        *first = order[i];
    }
    for (size_t i = 0; span != NULL; span = next_in_waterfall(span)) {
        if (span->parent != NULL) {
            span->depth = span->parent->depth + 1;
            span->parent_id = span->parent->id;
        }
        order[i++] = span;
    }
    return trace;
}

void trace_build_span_trees(struct trace_lookup *lookup)
{
    trace_array_sort(&lookup->spans, sizeof(struct trace_span), compare_span_identities);
    struct trace_span *spans = TRACE_ITEMS(lookup->spans, struct trace_span);
    size_t count = 0;
    for (size_t i = 0; i < TRACE_COUNT(lookup->spans, struct trace_span); i++) {
        if (count == 0 || compare_span_identities(&spans[count - 1], &spans[i]) != 0) {
            spans[count++] = spans[i];
        } else if (spans[i].text.len > spans[count - 1].text.len) {
            spans[count - 1] = spans[i]; /* a search first reads its matches without their text */
        }
    }
    lookup->spans.len = count * sizeof(*spans);
    lookup->order = mem_alloc_array(count, sizeof(struct trace_span *));
    for (size_t first = 0, end = 0; first < count; first = end) {
        end = first + 1;
        while (end < count && bytes_eq(spans[end].trace_id, spans[first].trace_id)) {
            end++;
        }
        const struct trace trace =
            build_span_tree(&spans[first], end - first, &lookup->order[first]);
        (void)trace_array_append(lookup, &lookup->traces, &trace, sizeof(trace));
    }
    trace_array_sort(&lookup->traces, sizeof(struct trace), compare_traces_newest_first);
}

/* ---- log lines ------------------------------------------------------------------------------- */

/* Returns the index of the span that most likely wrote the line, or the number of spans. That is
 * the span which the line's metadata names, or else the innermost span of the line's service that
 * was running, or else the one that ended last before the line. */
static size_t find_span_of_log(const struct trace *trace, const struct trace_log_entry *log)
{
    const struct bytes id = labels_get(log->metadata, SPAN_ID);
    const struct bytes service = labels_get(log->labels, LABEL_SERVICE);
    size_t best = trace->count;
    uint64_t best_gap = UINT64_MAX;
    for (size_t i = 0; i < trace->count; i++) {
        const struct trace_span *span = trace->spans[i];
        if (bytes_eq(span->id, id)) {
            return i;
        }
        if (!bytes_eq(span->service, service) && !bytes_eq(span->callee, service)) {
            continue;
        }
        const uint64_t end_us = span->start_us + span->duration_us + CLOCK_SLACK_US;
        const uint64_t gap = log->time_us < span->start_us ? span->start_us - log->time_us
                                                           : max_u64(log->time_us, end_us) - end_us;
        if (gap <= best_gap) {
            best = i;
            best_gap = gap;
        }
    }
    return best;
}

/* A line is shown below its span, before the first descendant that starts later. */
static void assign_log_to_span(const struct trace *trace, struct trace_log_entry *log)
{
    const size_t writer = find_span_of_log(trace, log);
    log->span = writer < trace->count ? trace->spans[writer] : NULL;
    for (log->position = log->span != NULL ? writer + 1 : 0; log->position < trace->count;
         log->position++) {
        const struct trace_span *span = trace->spans[log->position];
        const bool is_outside = log->span != NULL && span->depth <= log->span->depth;
        if (is_outside || span->start_us > log->time_us) {
            break;
        }
    }
}

static int compare_logs(const void *left, const void *right)
{
    const struct trace_log_entry *a = left;
    const struct trace_log_entry *b = right;
    int order = compare_u64(a->position, b->position);
    order = order != 0 ? order : compare_u64(a->time_us, b->time_us);
    return order != 0 ? order : compare_u64(a->arrival, b->arrival);
}

void trace_assign_logs_to_spans(struct trace_lookup *lookup, const struct trace *trace)
{
    struct trace_log_entry *logs = TRACE_ITEMS(lookup->logs, struct trace_log_entry);
    for (size_t i = 0; i < TRACE_COUNT(lookup->logs, struct trace_log_entry); i++) {
        assign_log_to_span(trace, &logs[i]);
    }
    trace_array_sort(&lookup->logs, sizeof(*logs), compare_logs);
}
