/* Defines the syntax tree of a metric query (a query that produces numbers).
 *
 * Only the evaluator (metric_eval.h) reads this tree. The parser has already checked the types, so
 * operands described below as scalars or vectors have that type. QL_RANGE_RAW can occur only at
 * the root. */
#ifndef LOGQL_PROMQL_PARSER_QL_EXPR_H
#define LOGQL_PROMQL_PARSER_QL_EXPR_H

#include "logql_promql_parser/ql_parser.h"

/* How far back a PromQL selector without a range finds a sample. */
#define QL_LOOKBACK_NS (300 * INT64_C(1000000000))

enum ql_expr_kind {
    QL_LITERAL, /* a constant; uses `number`, or `string` at the root */
    /* range function; uses `range`, `offset`, `at_modifier`, `grouping`, `parameters[0]`, and
     * either `log` or, for a subquery, `input` and `interval` */
    QL_RANGE,
    QL_AGGREGATE, /* aggregation; uses `input`, `grouping`, `parameters[0]`, `texts` */
    /* binary operator; uses `input` (left side), `right`, `is_bool`, `grouping`, `many`,
     * `included` */
    QL_BINARY,
    QL_CALL /* any other function; uses `input`, `parameters`, `texts` */
};

/* Range functions. Each is computed from the values of one series in the window (t - range, t]. */
enum ql_range_function {
    QL_RANGE_COUNT,
    QL_RANGE_BYTES,
    QL_RANGE_BYTES_RATE,
    QL_RANGE_SUM,
    QL_RANGE_SUM_RATE, /* LogQL's rate() */
    QL_RANGE_AVG,
    QL_RANGE_MIN,
    QL_RANGE_MAX,
    QL_RANGE_STDDEV,
    QL_RANGE_STDVAR,
    QL_RANGE_FIRST,
    QL_RANGE_LAST,      /* also used for a selector without a range */
    QL_RANGE_LAST_TIME, /* timestamp() of a selector without a range */
    QL_RANGE_PRESENT,
    QL_RANGE_ABSENT,
    QL_RANGE_QUANTILE,
    QL_RANGE_RATE, /* counter rate: PromQL's rate(), LogQL's rate_counter() */
    QL_RANGE_INCREASE,
    QL_RANGE_DELTA,
    QL_RANGE_IRATE,
    QL_RANGE_IDELTA,
    QL_RANGE_DERIV,
    QL_RANGE_PREDICT,
    QL_RANGE_CHANGES,
    QL_RANGE_RESETS,
    QL_RANGE_SMOOTHED, /* a smoothed selector without a range */
    QL_RANGE_RAW       /* returns the raw samples in the range */
};

/* Aggregation operators. Each combines the series of one group at one point in time. */
enum ql_aggregation {
    QL_AGGREGATE_SUM,
    QL_AGGREGATE_AVG,
    QL_AGGREGATE_MIN,
    QL_AGGREGATE_MAX,
    QL_AGGREGATE_COUNT,
    QL_AGGREGATE_COUNT_VALUES,
    QL_AGGREGATE_GROUP,
    QL_AGGREGATE_STDDEV,
    QL_AGGREGATE_STDVAR,
    QL_AGGREGATE_QUANTILE,
    QL_AGGREGATE_TOPK,
    QL_AGGREGATE_BOTTOMK
};

enum ql_binary_op {
    QL_BINARY_OR,
    QL_BINARY_AND,
    QL_BINARY_UNLESS,
    QL_BINARY_EQ,
    QL_BINARY_NE,
    QL_BINARY_GT,
    QL_BINARY_GE,
    QL_BINARY_LT,
    QL_BINARY_LE,
    QL_BINARY_TRIM_UPPER, /* </ removes the observations of a histogram above a bound */
    QL_BINARY_TRIM_LOWER,
    QL_BINARY_ADD,
    QL_BINARY_SUBTRACT,
    QL_BINARY_MULTIPLY,
    QL_BINARY_DIVIDE,
    QL_BINARY_MODULO,
    QL_BINARY_ATAN2,
    QL_BINARY_POWER
};

enum ql_instant_function {
    QL_CALL_NEGATE, /* unary minus; also applies to scalars */
    QL_CALL_ABS,
    QL_CALL_CEIL,
    QL_CALL_FLOOR,
    QL_CALL_ROUND,
    QL_CALL_SQRT,
    QL_CALL_EXP,
    QL_CALL_LN,
    QL_CALL_LOG2,
    QL_CALL_LOG10,
    QL_CALL_SGN,
    QL_CALL_SIN,
    QL_CALL_COS,
    QL_CALL_TAN,
    QL_CALL_ASIN,
    QL_CALL_ACOS,
    QL_CALL_ATAN,
    QL_CALL_SINH,
    QL_CALL_COSH,
    QL_CALL_TANH,
    QL_CALL_ASINH,
    QL_CALL_ACOSH,
    QL_CALL_ATANH,
    QL_CALL_DEG,
    QL_CALL_RAD,
    QL_CALL_CLAMP,
    QL_CALL_CLAMP_MIN,
    QL_CALL_CLAMP_MAX,
    QL_CALL_TIMESTAMP,
    QL_CALL_TIME,
    QL_CALL_PI,
    QL_CALL_VECTOR,
    QL_CALL_SCALAR,
    QL_CALL_ABSENT,
    QL_CALL_HISTOGRAM_QUANTILE,
    QL_CALL_HISTOGRAM_FRACTION,
    QL_CALL_HISTOGRAM_COUNT,
    QL_CALL_HISTOGRAM_SUM,
    QL_CALL_HISTOGRAM_AVG,
    QL_CALL_HISTOGRAM_STDDEV,
    QL_CALL_HISTOGRAM_STDVAR,
    QL_CALL_LABEL_REPLACE,
    QL_CALL_LABEL_JOIN,
    QL_CALL_SORT,
    QL_CALL_SORT_DESC,
    /* These four occur only in durations. */
    QL_CALL_STEP,
    QL_CALL_QUERY_RANGE,
    QL_CALL_MIN_OF,
    QL_CALL_MAX_OF,
    /* The date functions must stay last in this enum. Without an argument they use the time of the
     * evaluation step. */
    QL_CALL_MINUTE,
    QL_CALL_HOUR,
    QL_CALL_DAY_OF_WEEK,
    QL_CALL_DAY_OF_MONTH,
    QL_CALL_DAY_OF_YEAR,
    QL_CALL_DAYS_IN_MONTH,
    QL_CALL_MONTH,
    QL_CALL_YEAR
};

/* Which side of a binary operation may have several series that match one series of the other side
 * (group_left or group_right). */
enum ql_group_side {
    QL_MANY_NONE,
    QL_MANY_LEFT,
    QL_MANY_RIGHT
};

/* The @ modifier, which replaces the time of the evaluation step with a fixed time. */
enum ql_at_modifier {
    QL_AT_NONE,
    QL_AT_TIME,
    QL_AT_START, /* of the whole query, also inside a subquery */
    QL_AT_END
};

/* The modifiers that let a selector use the samples just outside its range. */
enum ql_range_extension {
    QL_EXTENSION_NONE,
    QL_EXTENSION_ANCHORED, /* the values at both ends are those of the latest samples */
    QL_EXTENSION_SMOOTHED  /* the values at both ends are interpolated */
};

struct ql_expr {
    enum ql_dialect dialect;
    enum ql_expr_kind kind;

    union {
        unsigned op;
        enum ql_range_function window;
        enum ql_aggregation aggregation;
        enum ql_binary_op binary;
        enum ql_instant_function call;
    };

    unsigned depth;
    bool is_scalar;
    bool is_string;   /* a string literal, which is evaluated like a scalar */
    bool is_selector; /* a plain selector, written without a function or a range */
    bool is_bool;
    enum ql_group_side many;
    double number;
    struct bytes string;
    const struct ql_expr *input;
    const struct ql_expr *right;
    const struct ql_expr *parameters[2]; /* scalar arguments; NULL if absent */
    const struct ql_line_filter_alternative *texts;
    /* The by/without clause. NULL only for a range function without such a clause. In binary
     * operations, on () is stored as by () and ignoring () as without (). */
    const struct ql_grouping *grouping;
    const struct ql_matcher *included;
    struct ql_log_query log;
    bool is_unwrapped; /* the log pipeline has an unwrap stage */
    int64_t range;     /* window length in ns, > 0 */
    int64_t offset;
    int64_t interval; /* a subquery's step in ns, > 0 */
    /* If not NULL, these expressions give `range`, `offset` and `interval` in seconds. They may
     * depend on the query's steps, so the evaluator computes them. */
    const struct ql_expr *range_expr;
    const struct ql_expr *offset_expr;
    const struct ql_expr *interval_expr;
    enum ql_range_extension extension;
    enum ql_at_modifier at_modifier;
    int64_t at_time; /* for QL_AT_TIME, in ns since 1970 */
};

static inline double ql_ns_to_seconds(int64_t ns)
{
    int64_t whole = ns / 1000000000;
    return (double)whole + (double)(ns % 1000000000) / 1e9;
}

static inline bool ql_is_set_operator(enum ql_binary_op binary)
{
    return binary <= QL_BINARY_UNLESS;
}

static inline bool ql_is_trim_operator(enum ql_binary_op binary)
{
    return binary == QL_BINARY_TRIM_UPPER || binary == QL_BINARY_TRIM_LOWER;
}

static inline bool ql_is_comparison(enum ql_binary_op binary)
{
    return binary >= QL_BINARY_EQ && binary <= QL_BINARY_LE;
}

#endif
