/* Defines the syntax tree of a metric query (a query that produces numbers).
 *
 * Only the evaluator (metric_eval.h) reads this tree. The parser has already checked the types, so
 * operands described below as scalars or vectors have that type. LOGQL_WINDOW_RAW can occur only at
 * the root. */
#ifndef LOGQL_PROMQL_PARSER_QL_EXPR_H
#define LOGQL_PROMQL_PARSER_QL_EXPR_H

#include "logql_promql_parser/ql_parser.h"

enum logql_kind {
    LOGQL_LITERAL, /* a constant; uses `number` */
    /* range function; uses `range`, `offset`, `at_modifier`, `grouping`, `parameters[0]`, and
     * either `log` or, for a subquery, `input` and `interval` */
    LOGQL_WINDOW,
    LOGQL_FOLD, /* aggregation; uses `input`, `grouping`, `parameters[0]`, `texts` */
    /* binary operator; uses `input` (left side), `right`, `is_bool`, `grouping`, `many`,
     * `included` */
    LOGQL_BINARY,
    LOGQL_CALL /* any other function; uses `input`, `parameters`, `texts` */
};

/* Range functions. Each is computed from the values of one series in the window (t - range, t]. */
enum logql_window {
    LOGQL_WINDOW_COUNT,
    LOGQL_WINDOW_BYTES,
    LOGQL_WINDOW_BYTES_RATE,
    LOGQL_WINDOW_SUM,
    LOGQL_WINDOW_SUM_RATE, /* LogQL's rate() */
    LOGQL_WINDOW_AVG,
    LOGQL_WINDOW_MIN,
    LOGQL_WINDOW_MAX,
    LOGQL_WINDOW_STDDEV,
    LOGQL_WINDOW_STDVAR,
    LOGQL_WINDOW_FIRST,
    LOGQL_WINDOW_LAST,      /* also used for a selector without a range */
    LOGQL_WINDOW_LAST_TIME, /* timestamp() of a selector without a range */
    LOGQL_WINDOW_PRESENT,
    LOGQL_WINDOW_ABSENT,
    LOGQL_WINDOW_QUANTILE,
    LOGQL_WINDOW_RATE, /* counter rate: PromQL's rate(), LogQL's rate_counter() */
    LOGQL_WINDOW_INCREASE,
    LOGQL_WINDOW_DELTA,
    LOGQL_WINDOW_IRATE,
    LOGQL_WINDOW_IDELTA,
    LOGQL_WINDOW_DERIV,
    LOGQL_WINDOW_PREDICT,
    LOGQL_WINDOW_CHANGES,
    LOGQL_WINDOW_RESETS,
    LOGQL_WINDOW_RAW /* returns the raw samples in the range */
};

/* Aggregation operators. Each combines the series of one group at one point in time. */
enum logql_fold {
    LOGQL_FOLD_SUM,
    LOGQL_FOLD_AVG,
    LOGQL_FOLD_MIN,
    LOGQL_FOLD_MAX,
    LOGQL_FOLD_COUNT,
    LOGQL_FOLD_COUNT_VALUES,
    LOGQL_FOLD_GROUP,
    LOGQL_FOLD_STDDEV,
    LOGQL_FOLD_STDVAR,
    LOGQL_FOLD_QUANTILE,
    LOGQL_FOLD_TOPK,
    LOGQL_FOLD_BOTTOMK
};

enum logql_binary {
    LOGQL_BINARY_OR,
    LOGQL_BINARY_AND,
    LOGQL_BINARY_UNLESS,
    LOGQL_BINARY_EQ,
    LOGQL_BINARY_NE,
    LOGQL_BINARY_GT,
    LOGQL_BINARY_GE,
    LOGQL_BINARY_LT,
    LOGQL_BINARY_LE,
    LOGQL_BINARY_ADD,
    LOGQL_BINARY_SUBTRACT,
    LOGQL_BINARY_MULTIPLY,
    LOGQL_BINARY_DIVIDE,
    LOGQL_BINARY_MODULO,
    LOGQL_BINARY_POWER
};

enum logql_call {
    LOGQL_CALL_NEGATE, /* unary minus; also applies to scalars */
    LOGQL_CALL_ABS,
    LOGQL_CALL_CEIL,
    LOGQL_CALL_FLOOR,
    LOGQL_CALL_ROUND,
    LOGQL_CALL_SQRT,
    LOGQL_CALL_EXP,
    LOGQL_CALL_LN,
    LOGQL_CALL_LOG2,
    LOGQL_CALL_LOG10,
    LOGQL_CALL_SGN,
    LOGQL_CALL_CLAMP,
    LOGQL_CALL_CLAMP_MIN,
    LOGQL_CALL_CLAMP_MAX,
    LOGQL_CALL_TIMESTAMP,
    LOGQL_CALL_TIME,
    LOGQL_CALL_VECTOR,
    LOGQL_CALL_SCALAR,
    LOGQL_CALL_ABSENT,
    LOGQL_CALL_HISTOGRAM_QUANTILE,
    LOGQL_CALL_LABEL_REPLACE,
    LOGQL_CALL_LABEL_JOIN,
    LOGQL_CALL_SORT,
    LOGQL_CALL_SORT_DESC,
    /* The date functions must stay last in this enum. Without an argument they use the time of the
     * evaluation step. */
    LOGQL_CALL_MINUTE,
    LOGQL_CALL_HOUR,
    LOGQL_CALL_DAY_OF_WEEK,
    LOGQL_CALL_DAY_OF_MONTH,
    LOGQL_CALL_MONTH,
    LOGQL_CALL_YEAR
};

/* Which side of a binary operation may have several series that match one series of the other side
 * (group_left or group_right). */
enum logql_many {
    LOGQL_MANY_NONE,
    LOGQL_MANY_LEFT,
    LOGQL_MANY_RIGHT
};

/* The @ modifier, which replaces the time of the evaluation step with a fixed time. */
enum logql_pin {
    LOGQL_PIN_NONE,
    LOGQL_PIN_TIME,
    LOGQL_PIN_START, /* of the whole query, also inside a subquery */
    LOGQL_PIN_END
};

struct logql_expr {
    enum logql_dialect dialect;
    enum logql_kind kind;

    union {
        unsigned op;
        enum logql_window window;
        enum logql_fold fold;
        enum logql_binary binary;
        enum logql_call call;
    };

    unsigned depth;
    bool is_scalar;
    bool is_selector; /* a plain selector, written without a function or a range */
    bool is_bool;
    enum logql_many many;
    double number;
    const struct logql_expr *input;
    const struct logql_expr *right;
    const struct logql_expr *parameters[2]; /* scalar arguments; NULL if absent */
    const struct logql_operand *texts;
    /* The by/without clause. NULL only for a range function without such a clause. In binary
     * operations, on () is stored as by () and ignoring () as without (). */
    const struct logql_grouping *grouping;
    const struct logql_matcher *included;
    struct logql_log log;
    bool is_unwrapped; /* the log pipeline has an unwrap stage */
    int64_t range;     /* window length in ns, > 0 */
    int64_t offset;
    int64_t interval; /* a subquery's step in ns, > 0 */
    enum logql_pin pin;
    int64_t pin_time; /* for LOGQL_PIN_TIME, in ns since 1970 */
};

static inline double logql_seconds(int64_t ns)
{
    int64_t whole = ns / 1000000000;
    return (double)whole + (double)(ns % 1000000000) / 1e9;
}

static inline bool logql_is_of_sets(enum logql_binary binary)
{
    return binary <= LOGQL_BINARY_UNLESS;
}

static inline bool logql_is_comparison(enum logql_binary binary)
{
    return binary >= LOGQL_BINARY_EQ && binary <= LOGQL_BINARY_LE;
}

#endif
