/* Stores the service summaries in a sorted array, protected by a mutex. */
#include "service_summary/service_summary.h"

#include "mem/mem.h"
#include "mutex/mutex.h"

#include <string.h>

enum {
    INITIAL_CAPACITY = 64
};

struct service_summary_table {
    pthread_mutex_t lock;
    struct service_summary_row **rows;
    size_t count;
    size_t capacity;
};

struct service_summary_table *service_summary_new(void)
{
    struct service_summary_table *service_summary = mem_alloc(sizeof(*service_summary));
    CHECK(pthread_mutex_init(&service_summary->lock, NULL) == 0);
    return service_summary;
}

void service_summary_free(struct service_summary_table *service_summary)
{
    for (size_t i = 0; i < service_summary->count; i++) {
        mem_free(service_summary->rows[i]);
    }
    mem_free(service_summary->rows);
    (void)pthread_mutex_destroy(&service_summary->lock);
    mem_free(service_summary);
}

/* ---- writing --------------------------------------------------------------------------------- */

static void add_to_counts(struct service_summary_counts *counts,
                          const struct service_summary_instance_traits *instance, int by)
{
    CHECK(instance->status <= REGISTRY_CRITICAL && instance->origin <= REGISTRY_ORIGIN_LAST);
    counts->status[instance->status] += (uint32_t)by;
    counts->origin[instance->origin] += (uint32_t)by;
    counts->available += instance->mode == REGISTRY_AP ? (uint32_t)by : 0;
    counts->all += (uint32_t)by;
}

void service_summary_count_instance(struct service_summary_counts *counts,
                                    const struct service_summary_instance_traits *instance)
{
    add_to_counts(counts, instance, 1);
}

void service_summary_uncount_instance(struct service_summary_counts *counts,
                                      const struct service_summary_instance_traits *instance)
{
    add_to_counts(counts, instance, -1);
}

static enum service_summary_health
health_state_from_counts(const struct service_summary_counts *counts)
{
    const uint32_t *of = counts->status;
    return of[REGISTRY_PASSING] + of[REGISTRY_WARNING] == 0   ? SERVICE_SUMMARY_FAILING
           : of[REGISTRY_WARNING] + of[REGISTRY_CRITICAL] > 0 ? SERVICE_SUMMARY_DEGRADED
                                                              : SERVICE_SUMMARY_PASSING;
}

static struct bytes service_row_key(const struct service_summary_row *row)
{
    return bytes_of(row->key, row->key_len);
}

/* Returns the index of the first row whose key is not less than `key`. */
static size_t find_service_row_position(const struct service_summary_table *service_summary,
                                        struct bytes key)
{
    size_t from = 0;
    size_t to = service_summary->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (bytes_cmp(service_row_key(service_summary->rows[middle]), key) < 0) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

static void insert_service_row(struct service_summary_table *service_summary, size_t at,
                               struct bytes key)
{
    const size_t each = sizeof(struct service_summary_row *);
    if (service_summary->count == service_summary->capacity) {
        service_summary->capacity =
            service_summary->capacity == 0 ? INITIAL_CAPACITY : 2 * service_summary->capacity;
        service_summary->rows = mem_resize(service_summary->rows, service_summary->capacity * each);
    }
    memmove(&service_summary->rows[at + 1], &service_summary->rows[at],
            (service_summary->count++ - at) * each);
    struct service_summary_row *row = mem_alloc(sizeof(*row));
    row->state = SERVICE_SUMMARY_STATES;
    row->key_len = key.len;
    memcpy(row->key, key.data, key.len);
    service_summary->rows[at] = row;
}

static void remove_service_row(struct service_summary_table *service_summary, size_t at)
{
    mem_free(service_summary->rows[at]);
    memmove(&service_summary->rows[at], &service_summary->rows[at + 1],
            (--service_summary->count - at) * sizeof(struct service_summary_row *));
}

bool service_summary_put(struct service_summary_table *service_summary, struct bytes key,
                         const struct service_summary_counts *counts, clk_ms time_ms)
{
    CHECK(key.len <= REGISTRY_NAME_MAX);
    mutex_lock(&service_summary->lock);
    const size_t at = find_service_row_position(service_summary, key);
    const bool is_there =
        at < service_summary->count && bytes_eq(service_row_key(service_summary->rows[at]), key);
    const bool differs =
        is_there ? memcmp(&service_summary->rows[at]->counts, counts, sizeof(*counts)) != 0
                 : counts->all > 0;
    if (differs && counts->all == 0) {
        remove_service_row(service_summary, at);
    } else if (differs) {
        if (!is_there) {
            insert_service_row(service_summary, at, key);
        }
        struct service_summary_row *row = service_summary->rows[at];
        const enum service_summary_health state = health_state_from_counts(counts);
        row->since_ms = state != row->state ? time_ms : row->since_ms;
        row->state = state;
        row->counts = *counts;
    }
    mutex_unlock(&service_summary->lock);
    return differs;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Adds the matching services to the page's totals, and stores each row's state in `states`. A row
 * that does not match gets SERVICE_SUMMARY_STATES. */
static void filter_and_total_rows(const struct service_summary_table *service_summary,
                                  const struct service_summary_query *query, uint8_t *states,
                                  struct service_summary_page *page)
{
    uint8_t lower[REGISTRY_NAME_MAX];
    const size_t len = query->search.len;
    for (size_t i = 0; i < len && i < sizeof(lower); i++) {
        const uint8_t byte = query->search.data[i];
        lower[i] = byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte - 'A' + 'a') : byte;
    }
    for (size_t i = 0; i < service_summary->count; i++) {
        const struct service_summary_row *row = service_summary->rows[i];
        const bool fits = (len == 0 || (len <= row->key_len &&
                                        memmem(row->key, row->key_len, lower, len) != NULL)) &&
                          (query->may_include == NULL ||
                           query->may_include(query->context, service_row_key(row)));
        states[i] = (uint8_t)(fits ? row->state : SERVICE_SUMMARY_STATES);
        page->services[row->state] += fits ? 1 : 0;
        for (size_t s = REGISTRY_PASSING; fits && s <= REGISTRY_CRITICAL; s++) {
            page->instances[s] += row->counts.status[s];
        }
    }
}

struct service_summary_page service_summary_read(struct service_summary_table *service_summary,
                                                 const struct service_summary_query *query,
                                                 struct service_summary_row *rows)
{
    struct service_summary_page page = {.count = 0};
    uint64_t skipped = 0;
    mutex_lock(&service_summary->lock);
    uint8_t *states = mem_alloc(service_summary->count + 1);
    filter_and_total_rows(service_summary, query, states, &page);
    for (unsigned state = 0; state < SERVICE_SUMMARY_STATES; state++) {
        if ((query->states >> state & 1) == 0) {
            continue;
        }
        page.matching += page.services[state];
        for (size_t i = 0; i < service_summary->count && page.count < query->limit; i++) {
            if (states[i] == state && skipped++ >= query->offset) {
                rows[page.count++] = *service_summary->rows[i];
            }
        }
    }
    mutex_unlock(&service_summary->lock);
    mem_free(states);
    return page;
}
