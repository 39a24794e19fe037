/* Applies a LogQL stream selector and its pipeline stages (see ql_parser.h) to log lines.
 *
 * This module makes no system calls. Only one thread may use a pipeline at a time. Only the labels
 * that the query needs are extracted from a line. */
#ifndef LOGQL_PIPELINE_LOGQL_PIPELINE_H
#define LOGQL_PIPELINE_LOGQL_PIPELINE_H

#include "lines/batch.h"
#include "lines/hints.h"
#include "logql_promql_parser/ql_parser.h"
#include "progress/progress.h"

struct logql_pipeline;

/* What the pipeline outputs for a line that passes its filters. */
enum logql_pipeline_output_kind {
    LOGQL_PIPELINE_LINES, /* the line's text and all labels */
    LOGQL_PIPELINE_COUNT, /* the series labels and the value 1 */
    LOGQL_PIPELINE_BYTES, /* the series labels and the length of the text */
    LOGQL_PIPELINE_VALUE, /* the series labels and the unwrapped value or sample value */
    LOGQL_PIPELINE_LATEST /* like LOGQL_PIPELINE_VALUE, but staleness markers pass too */
};

/* The result for one line. It points into the pipeline and into the input line, and is valid until
 * the next call on the pipeline. Label sets are encoded as in labels.h. */
struct logql_pipeline_result {
    bool passes; /* if false, the other fields are not set */
    /* Output for LOGQL_PIPELINE_LINES. A label name appears in at most one of the three label
     * sets. */
    struct bytes text;
    struct bytes stream;
    struct bytes metadata; /* includes detected_level */
    struct bytes parsed;
    /* Output for goals other than LOGQL_PIPELINE_LINES. For a line with __error__, `series` has all
     * labels, regardless of the grouping. The exception is a count of lines or bytes with by
     * (__error__), where such a line is grouped like any other. */
    struct bytes series;
    double value;
    bool has_error;
};

/* Creates a pipeline. `log` and `grouping` must outlive it. `grouping` selects the labels that a
 * series keeps; NULL keeps all. Returns ERR_BAD_INPUT and sets `note` if a regular expression,
 * pattern or template is invalid, or if every matcher of the selector accepts an empty value.
 * Returns ERR_TOO_LARGE if the query exceeds a limit. */
ERR_CHECKED enum err logql_pipeline_new(const struct ql_log_query *log,
                                        enum logql_pipeline_output_kind goal,
                                        const struct ql_grouping *grouping,
                                        struct logql_pipeline **ret_pipeline,
                                        struct err_note *note);
/* Frees the pipeline. Accepts NULL. */
void logql_pipeline_free(struct logql_pipeline *pipeline);
/* Makes the pipeline check `progress` for cancellation. After cancellation, a line stops within one
 * search or function call, and regular expression matchers accept every stream. `progress` must
 * stay valid while lines and streams are passed in. */
void logql_pipeline_watch_cancel(struct logql_pipeline *pipeline, const struct progress *progress);
/* Sets `*ret_matches` to whether the selector matches a stream. Streams of metric samples match
 * only PromQL queries, and streams of spans match only selectors that require LABEL_SPAN. Returns
 * ERR_TOO_LARGE and sets `note` if a regular expression is too expensive, or ERR_CANCELED. */
ERR_CHECKED enum err logql_pipeline_match_stream(struct logql_pipeline *pipeline,
                                                 struct bytes labels, bool *ret_matches,
                                                 struct err_note *note);
/* Like logql_pipeline_match_stream, for callers that then read the stream's lines. If matching
 * fails with an error, returns true, and logql_pipeline_run reports the error on the stream's first
 * line. */
bool logql_pipeline_selects_stream(struct logql_pipeline *pipeline, struct bytes labels);
/* Returns whether the selector may match a stream of the sender (sender.h) that has a stream with
 * these abridged labels. Matchers on the sender's name decide. Without such a matcher, a PromQL
 * selector matches every sender, and a LogQL selector is compared with `labels`. */
bool logql_pipeline_selects_sender(struct logql_pipeline *pipeline, struct bytes labels);
/* Returns hints that let a scan skip lines that cannot match. They are valid until the pipeline is
 * freed. */
struct part_search_hints logql_pipeline_scan_hints(const struct logql_pipeline *pipeline);
/* Runs the stages on one line of a selected stream. Returns ERR_TOO_LARGE and sets `note` if the
 * line exceeds a limit on work or memory, or ERR_CANCELED. */
ERR_CHECKED enum err logql_pipeline_run(struct logql_pipeline *pipeline, struct bytes labels,
                                        const struct log_entry *line,
                                        struct logql_pipeline_result *ret_out,
                                        struct err_note *note);

#endif
