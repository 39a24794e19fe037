/* Parses LogQL and PromQL into a syntax tree.
 *
 * Names that begin with ql_ serve both query languages, and those with logql_ only LogQL.
 * The two languages differ only in the leaves of the tree. The logql_pipeline module runs a `struct
 * ql_log_query`, and metric_eval.h covers the rest. Regular expressions, patterns and templates are
 * kept as text here.
 *
 * Sources: the manuals of Loki 3 and Prometheus 3. docs/reference/logql.md lists what is not
 * supported. */
#ifndef LOGQL_PROMQL_PARSER_QL_PARSER_H
#define LOGQL_PROMQL_PARSER_QL_PARSER_H

#include "mem/mem.h"

enum {
    /* Limit (bytes): A LogQL or PromQL query. Below feature version 4, the limit is 64 KiB. */
    QL_TEXT_MAX = 1024 * 1024,
    QL_DEPTH_MAX = 64, /* maximum depth of any syntax tree */
    LOGQL_STAGES_MAX = 64,
    QL_LIST_MAX = 256 /* maximum matchers, names or assignments in one list */
};

enum ql_dialect {
    QL_DIALECT_LOGQL,
    QL_DIALECT_PROMQL /* PromQL */
};

enum ql_compare_op {
    QL_EQ,
    QL_NE,
    QL_RE,
    QL_NRE,
    QL_GT,
    QL_GE,
    QL_LT,
    QL_LE
};

/* In all linked lists below, `next` is NULL in the last element. Strings are stored with quotes
 * removed and escapes decoded. */

/* A label matcher: name OP "value", where OP is =, !=, =~ or !~. In plain lists of label names,
 * `op` and `value` are unused. */
struct ql_matcher {
    struct bytes name;
    enum ql_compare_op op;
    struct bytes value;
    bool is_bare; /* in drop and keep stages: only a name was given */
    const struct ql_matcher *next;
};

/* One alternative of a line filter, such as "a" in |= "a" or "b". */
struct ql_line_filter_alternative {
    struct bytes text;
    bool is_ip; /* written as ip("...") */
    const struct ql_line_filter_alternative *next;
};

enum ql_value_unit {
    QL_TEXT,
    QL_NUMBER,
    QL_DURATION, /* in seconds */
    QL_BYTES,
    QL_IP
};

/* A label filter. If `left` and `right` are set, it is the AND or OR of those two filters;
 * otherwise it compares one label with a value. */
struct logql_label_filter {
    const struct logql_label_filter *left;
    const struct logql_label_filter *right;
    bool is_or;
    struct bytes name;
    enum ql_compare_op op;
    enum ql_value_unit unit;
    struct bytes text; /* value to compare with, for QL_TEXT and QL_IP */
    double number;
};

/* A name="text" argument of a json, logfmt or label_format stage. */
struct logql_assignment {
    struct bytes name;
    /* JSON path, logfmt key or template; equals `name` if only a name was given */
    struct bytes text;
    bool is_rename; /* true for the form `label_format name=other` */
    const struct logql_assignment *next;
};

enum logql_stage_kind {
    LOGQL_CONTAINS, /* |= and != use `operands`; `is_negated` means that no operand may match */
    LOGQL_MATCHES,  /* |~ and !~ use `operands` and `is_negated` */
    LOGQL_PATTERN_FILTER, /* |> and !> use `operands` and `is_negated` */
    LOGQL_JSON,           /* uses `assigns`; NULL extracts all keys */
    LOGQL_LOGFMT,  /* uses `assigns` (NULL extracts all keys), `is_strict` and `keeps_empty` */
    LOGQL_PATTERN, /* uses the stage's `text` */
    LOGQL_REGEXP,  /* uses the stage's `text` */
    LOGQL_UNPACK,
    LOGQL_FILTER,       /* uses the stage's `cond` */
    LOGQL_LINE_FORMAT,  /* uses the stage's `text` */
    LOGQL_LABEL_FORMAT, /* uses the stage's `assigns` */
    LOGQL_DECOLORIZE,
    LOGQL_DROP,  /* uses the stage's `matchers` */
    LOGQL_KEEP,  /* uses the stage's `matchers` */
    LOGQL_UNWRAP /* Uses `text` (the label name) and `unit`. Only LOGQL_FILTER stages may follow. */
};

struct logql_stage {
    enum logql_stage_kind kind;
    bool is_negated;
    bool is_strict;
    bool keeps_empty;
    enum ql_value_unit unit;
    struct bytes text;
    const struct ql_line_filter_alternative *operands;
    const struct logql_assignment *assigns;
    const struct logql_label_filter *cond;
    const struct ql_matcher *matchers;
    const struct logql_stage *next;
};

/* What the template functions `now` and `toDateInZone` need from the machine that runs a query. */
struct ql_clock_and_zone_provider {
    int64_t (*now)(void); /* in ns since 1970 */
    /* appends the rules (timezone/timezone.h) of the time zone with this IANA name */
    enum err (*zone)(struct bytes name, struct buf *to);
};

/* A log query: a stream selector, and the pipeline stages applied to each selected line. */
struct ql_log_query {
    const struct ql_clock_and_zone_provider *host; /* NULL if the query was parsed without a host */
    /* with QL_DIALECT_PROMQL there are no stages, and a line's text is the sample value */
    enum ql_dialect dialect;
    const struct ql_matcher *matchers;
    const struct logql_stage *stages;
};

/* A grouping clause: by (names) or without (names). */
struct ql_grouping {
    bool is_without;
    const struct ql_matcher *names;
};

/* Syntax tree of a metric query, which produces numbers. Defined in ql_expr.h. */
struct ql_expr;

/* A parsed query: either a log query (`log`) or a metric query (`expr`). The other field is
 * NULL. */
struct ql_query {
    const struct ql_log_query *log;
    const struct ql_expr *expr;
    /* Nodes below feature level 4 would reject the query, or read a number in it differently. */
    bool has_newer_syntax;
};

/* Parses a query. The tree is allocated in `arena` and does not reference `text`. Returns
 * ERR_BAD_INPUT with the error and its position in `note`, or ERR_TOO_LARGE if the query exceeds a
 * limit, including the arena's. */
ERR_CHECKED enum err ql_parse(struct bytes text, enum ql_dialect dialect, struct arena *arena,
                              struct ql_query *ret_query, struct err_note *note);
/* Like ql_parse, for a query that will run on log lines. `host` must outlive the result. */
ERR_CHECKED enum err ql_parse_with_time_source(const struct ql_clock_and_zone_provider *host,
                                               struct bytes text, enum ql_dialect dialect,
                                               struct arena *arena, struct ql_query *ret_query,
                                               struct err_note *note);
/* Parses a stream selector without stages; allocation and errors are as in ql_parse. A selector
 * that matches everything is allowed. */
ERR_CHECKED enum err ql_parse_selector(struct bytes text, enum ql_dialect dialect,
                                       struct arena *arena, struct ql_log_query *ret_log,
                                       struct err_note *note);
/* Parses all of `text` as a QL_NUMBER ("1.5e3", "NaN", "+Inf"), QL_DURATION ("1m30.5s") or
 * QL_BYTES ("1.5 kB", "2KiB"). Returns false if the text is not a valid value of that unit. */
bool ql_read_number(struct bytes text, enum ql_value_unit unit, double *ret_number);
/* Reads the value of a stored metric sample, in either form of lines/sample.h. */
bool ql_read_sample_value(struct bytes text, double *ret_value);

#endif
