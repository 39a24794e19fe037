/* Runs one search and sends a summary of its result. Defined in query.c. */
#ifndef TELEMETRY_HTTP_SUMMARY_H
#define TELEMETRY_HTTP_SUMMARY_H

#include "telemetry_http/telemetry_http.h"

/* A request for a summary. All slices are borrowed from the HTTP request. */
struct telemetry_summary_request {
    enum search_kind kind;
    struct bytes text; /* the query or selector to search for; empty selects all streams */
    struct metric_eval_step_times grid;
    uint32_t line_limit; /* number of lines to search for, if `text` is a log query */
    uint32_t limit;      /* maximum number of items in the response */
    /* For volumes, a label set with the names to group by. For the values of a field, its name. */
    struct bytes names;
    bool needs_all_names; /* streams that lack one of `names` are left out */
    bool by_label;        /* volumes are summed per label name, instead of per set of values */
    /* Writes the JSON members of the response, on a worker thread. Returns false if the memory
     * limit allowed only a part of the result to be examined. */
    bool (*write)(const struct telemetry_summary_request *summary,
                  const struct search_result *result, struct json_out *out);
};

/* Runs the search and sends the summary, or rejects the request if `params` has an error. */
void telemetry_start_summary_query(const struct web_ask *request,
                                   struct telemetry_param_parser *params,
                                   const struct telemetry_summary_request *summary);

#endif
