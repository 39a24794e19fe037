/* Decides which log lines are deleted (ADR 0082).
 *
 * A deletion is a log query with a time range; it covers the lines that the query returns. Searches
 * and the log store get all deletions as one encoded list. deletion_row.h has the replicated form.
 *
 *   list = { from i64 | to i64 | created u64 | query blob }
 *
 * This module makes no system calls. */
#ifndef DELETION_DELETION_H
#define DELETION_DELETION_H

#include "clk/clk.h"
#include "logql_pipeline/logql_pipeline.h"
#include "mem/mem.h"

enum {
    DELETIONS_MAX = 100,
    /* Concurrent requests can exceed DELETIONS_MAX, so readers accept more. */
    DELETIONS_READ_MAX = 128,
    DELETION_QUERY_MAX = 960,
    DELETION_LIST_BYTES_MAX = DELETIONS_READ_MAX * 1024
};

struct deletion_request {
    int64_t from; /* `from` and `to` are in ns since 1970, both inclusive */
    int64_t to;
    clk_ms created;     /* cluster time of the request */
    struct bytes query; /* borrowed */
};

void deletion_write(const struct deletion_request *deletion, struct writer *to);
/* Removes the next deletion from the front of `*list`. Returns false at the end of the list or on
 * malformed input. */
bool deletion_next(struct bytes *list, struct deletion_request *ret_deletion);
bool deletion_list_has(struct bytes list, const struct deletion_request *deletion);
/* Returns whether the time range of some deletion intersects from..to. */
bool deletion_list_overlaps(struct bytes list, int64_t from, int64_t to);

struct deletion_matcher {
    int64_t from;
    int64_t to;
    struct logql_pipeline *pipeline;
    bool selects; /* true if the selector matches the current stream */
};

/* The parsed queries of a list of deletions. Only one thread may use them at a time. */
struct deletion_filter {
    struct arena arena;
    struct deletion_matcher matchers[DELETIONS_READ_MAX];
    size_t count;
    uint64_t stream; /* 1 + the number of the stream that `selects` describes; 0 if unknown */
};

/* Parses the deletions in `list` that intersect from..to. The filter borrows `progress`, which may
 * be NULL. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`, if one of them is not
 * a valid log query. */
ERR_CHECKED enum err deletion_filter_new(struct bytes list, int64_t from, int64_t to,
                                         const struct progress *progress,
                                         struct deletion_filter **ret_filter,
                                         struct err_note *note);
/* Frees `filter`, which may be NULL. */
void deletion_filter_free(struct deletion_filter *filter);
/* Sets `selects` in each matcher, and returns whether some deletion selects the stream. Call it at
 * least once in each scan, before deletion_filter_line_is_deleted. */
bool deletion_filter_select_stream(struct deletion_filter *filter, struct bytes labels);
/* Returns whether a line is deleted. Within a scan, equal `stream` numbers must imply equal labels.
 * A deletion does not cover a line on which its query exceeds a limit or sets __error__: such a
 * line passes label filters without having been compared. */
bool deletion_filter_line_is_deleted(struct deletion_filter *filter, uint32_t stream,
                                     struct bytes labels, const struct log_entry *line);

#endif
