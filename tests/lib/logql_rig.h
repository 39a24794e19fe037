/* A metric query over lines in memory: parser, pipeline and evaluator, put together as a search
 * does, with every cell written and read on its way. */
#ifndef LOGQL_RIG_H
#define LOGQL_RIG_H

#include "logql_promql_eval/metric_eval.h"

struct logql_rig_line {
    struct bytes labels;
    struct log_entry line;
};

struct logql_rig {
    const struct logql_rig_line *lines;
    size_t count;
    enum ql_dialect dialect;
    struct metric_eval_step_times grid;
    size_t memory_max;
    bool is_backward; /* the lines come in the other order, each in a cell of its own */
};

/* Appends a row for each series: its labels (or "scalar"), and SECONDS:VALUE for each point. Or
 * the note, with the error. */
enum err logql_rig_query(const struct logql_rig *rig, struct bytes query, struct buf *to);

/* Runs a log query on all lines. Appends a row for each line that passes: its time in ns, its text
 * in hexadecimal, and its stream labels, metadata and parsed labels. Or the note, with the
 * error. */
enum err logql_rig_select(const struct logql_rig *rig, struct bytes query, struct buf *to);

#endif
