/* For the tests of control/search: batches, and what a search must say of them, found naively.
 *
 * Results are compared as texts. Times are whole seconds from `zero`, so that many are equal. */
#ifndef SEARCH_MODEL_H
#define SEARCH_MODEL_H

#include "rnd/rnd.h"
#include "search/search_query.h"
#include "test.h"

#define SECOND INT64_C(1000000000)

enum {
    MODEL_BATCHES_MAX = 64,
    MODEL_LINES_MAX = 12, /* of a batch */
    MODEL_SECONDS = 20,
    MODEL_TEXT_MAX = 32 * 1024 * 1024
};

struct model_line {
    int second;
    char app; /* a, b or c */
    bool is_error;
    int number; /* rises as they are sent */
    struct batch_id id;
};

struct model_batch {
    struct buf record;
    struct model_line lines[MODEL_LINES_MAX];
    size_t count;
    bool counts; /* in what is expected */
};

struct model {
    struct rnd rnd;
    int64_t zero;
    struct model_batch batches[MODEL_BATCHES_MAX];
    size_t count;
};

enum model_query {
    MODEL_LINES,
    MODEL_ERRORS_WITHOUT_APP, /* streams that the pipeline makes equal */
    MODEL_COUNTS,
    MODEL_TWO_LEAVES,
    MODEL_MEDIAN, /* each value in a cell of its own */
    MODEL_STREAMS,
    MODEL_QUERIES
};

/* With so many batches, which all count. */
void model_init(struct model *model, int64_t zero, size_t count);
void model_done(struct model *model);
/* Limit, direction and times are random. */
struct search_request model_search_request(struct model *model, enum model_query query);
/* Both are owned by the caller (mem_free). */
char *model_expected(const struct model *model, enum model_query query,
                     const struct search_request *question);
char *model_shown(const struct model *model, const struct search_result *result);

/* A record of so many lines {app="APP"} of that time, each "<n>" with spaces to so many bytes. */
void model_bulk(struct buf *record, const char *app, int64_t time, size_t lines, size_t bytes);
uint64_t model_seed(void);

/* search_nodes.c: the cases with whole nodes; how many have failed. */
int search_nodes_run(void);

#endif
