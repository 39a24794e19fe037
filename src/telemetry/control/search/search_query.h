/* Defines the two forms of a search request: struct search_request is sent between nodes, and
 * struct prepared_query is the parsed form. This code uses neither threads nor lanes.
 *
 *   request  = kind u8 | dialect u8 | backward u8 | limit u32 | start, end, step, from, to i64 |
 *              [ seed 16 | is second pass u8 | overlaps blob | deletions blob ] | { text blob }
 *
 * The fields in brackets are present from feature level 3, and then `kind` has its top bit set. */
#ifndef SEARCH_SEARCH_QUERY_H
#define SEARCH_SEARCH_QUERY_H

#include "deletion/deletion.h"
#include "search/search.h"

enum {
    SEARCH_REQUEST_TEXTS_BYTES_MAX = QL_TEXT_MAX,
    SEARCH_REQUEST_OVERLAPS_BYTES_MAX = 128 * 1024,
    SEARCH_REQUEST_BYTES_MAX = SEARCH_REQUEST_TEXTS_BYTES_MAX + SEARCH_REQUEST_OVERLAPS_BYTES_MAX +
                               DELETION_LIST_BYTES_MAX + 1024
};

/* A time range that includes both `from` and `to`. It is empty if from > to. */
struct search_time_range {
    int64_t from;
    int64_t to;
};

static inline struct search_time_range time_range_intersect(struct search_time_range a,
                                                            struct search_time_range b)
{
    return (struct search_time_range){a.from > b.from ? a.from : b.from, a.to < b.to ? a.to : b.to};
}

static inline bool time_range_is_empty(struct search_time_range times)
{
    return times.from > times.to;
}

/* How a search counts equal entries once (ADR 0082). */
struct log_entry_dedup_settings {
    bool is_on;            /* false below feature level 3 */
    struct hash_seed seed; /* for entry_fingerprint; the same on all nodes */
    /* The first pass of a metric query reports extents. The second pass reports each entry in
     * `overlaps`, a sorted array of disjoint time ranges, on its own. */
    bool is_second_pass;
    struct bytes overlaps;
};

/* A search request as it is sent between nodes. The fields are as in struct search; `texts` are
 * borrowed. */
struct search_request {
    enum search_kind kind;
    enum ql_dialect dialect;
    bool backward;
    uint32_t limit;
    struct metric_eval_step_times grid;
    /* lines outside this range are ignored, even if `grid` covers them */
    struct search_time_range times;
    struct bytes texts[SEARCH_SELECTORS_MAX];
    size_t text_count;
    struct log_entry_dedup_settings dedup;
    struct bytes deletions; /* the list of deletion.h; sent only if `dedup.is_on` is set */
};

void search_request_write(const struct search_request *request, struct writer *to);
/* Decodes a search request from all remaining bytes of `from`. Returns false if the request is
 * malformed. */
bool search_request_read(struct reader *from, struct search_request *ret_request);

enum query_result_kind {
    QUERY_LINES,
    QUERY_SERIES,
    QUERY_TALLIES
};

struct prepared_query {
    enum query_result_kind kind;
    bool of_templates; /* for QUERY_TALLIES: true to count line templates, false to count streams */
    /* true to read the newest data first; false only when log lines are requested oldest first */
    bool backward;
    uint32_t limit;
    struct search_time_range times; /* time range of the log lines that affect the result */
    struct hash_seed seed;
    struct log_entry_dedup_settings dedup;
    struct arena arena;
    /* A query for lines has one pipeline, and a query for tallies has one per selector. A query for
     * time series has none here: its pipelines are made from the leaves of `evaluation`. */
    struct logql_pipeline *pipelines[SEARCH_SELECTORS_MAX];
    size_t pipeline_count;
    struct ql_log_query selectors[SEARCH_SELECTORS_MAX];
    struct metric_evaluation *evaluation; /* set only for QUERY_SERIES */
};

/* Returns the memory that the metric queries and listings of this node may use together: a quarter
 * of what the machine, the cgroup and the address space allow at the first call, from 64 MiB to
 * 4 GiB. One query may use half of it. */
size_t search_memory_max(void);
/* Parses a search request. The caller owns the resulting query, which borrows only the overlaps
 * from `request`. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`. */
ERR_CHECKED enum err prepared_query_new(const struct search_request *request, struct hash_seed seed,
                                        struct prepared_query **ret_query, struct err_note *note);
/* Frees `query`, which may be NULL. */
void prepared_query_free(struct prepared_query *query);

#endif
