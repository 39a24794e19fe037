/* Parses stream selectors and the pipeline stages that follow them. */
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/text.h"

/* A partly parsed label filter and the depth of its tree. */
struct cond_tree {
    const struct logql_cond *root;
    unsigned depth;
};

static void limit_query_list(struct logql_parser *p, size_t count)
{
    if (count > LOGQL_LIST_MAX) {
        LOGQL_FAIL(p, ERR_TOO_LARGE, p->at, "a list can have at most %d items", LOGQL_LIST_MAX);
    }
}

/* Consumes a comparison operator whose `enum logql_compare` value is at most `last`. Returns false
 * if the current token is no such operator. */
static bool takes_compare(struct logql_parser *p, enum logql_compare last,
                          enum logql_compare *ret_op)
{
    static const char signs[][3] = {"=", "!=", "=~", "!~", ">", ">=", "<", "<="};
    for (unsigned op = 0; op <= last; op++) {
        if (logql_takes(p, signs[op])) {
            *ret_op = (enum logql_compare)op;
            return true;
        }
    }
    return false;
}

static struct bytes name_of_label(struct logql_parser *p)
{
    if (p->kind == LOGQL_WORD_STRING && p->dialect == LOGQL_OF_SAMPLES) {
        return logql_string(p);
    }
    if (bytes_find(p->word, ':') < p->word.len) {
        logql_miss(p, "the name of a label");
    }
    return logql_name(p, "the name of a label");
}

const struct logql_matcher *logql_names(struct logql_parser *p)
{
    const struct logql_matcher *first = NULL;
    const struct logql_matcher **link = &first;
    logql_expect(p, "(");
    for (size_t count = 1; !logql_sees(p, ")"); count++) {
        limit_query_list(p, count);
        struct logql_matcher *item = LOGQL_MAKE(p, matcher);
        item->name = name_of_label(p);
        *link = item;
        link = &item->next;
        if (!logql_takes(p, ",")) {
            break;
        }
    }
    if (!logql_takes(p, ")")) {
        logql_miss(p, ", or )");
    }
    return first;
}

static struct logql_matcher *parse_label_matcher(struct logql_parser *p)
{
    struct logql_matcher *matcher = LOGQL_MAKE(p, matcher);
    matcher->name = name_of_label(p);
    matcher->is_bare = !takes_compare(p, LOGQL_NRE, &matcher->op);
    if (!matcher->is_bare) {
        matcher->value = logql_string(p);
    }
    return matcher;
}

/* Converts a bare metric name into the matcher __name__="name". */
static void match_metric(struct logql_matcher *matcher, struct bytes name)
{
    *matcher = (struct logql_matcher){.name = BYTES_LITERAL("__name__"), .value = name};
}

const struct logql_matcher *logql_selector(struct logql_parser *p)
{
    const struct logql_matcher *first = NULL;
    const struct logql_matcher **link = &first;
    if (p->dialect == LOGQL_OF_SAMPLES && p->kind == LOGQL_WORD_NAME) {
        struct logql_matcher *metric = LOGQL_MAKE(p, matcher);
        match_metric(metric, logql_name(p, "the name of a metric"));
        first = metric;
        link = &metric->next;
        if (!logql_sees(p, "{")) {
            return first;
        }
    }
    if (!logql_takes(p, "{")) {
        logql_miss(p, "a selector like {app=\"web\"}");
    }
    for (size_t count = 1; !logql_sees(p, "}"); count++) {
        limit_query_list(p, count);
        bool is_quoted = p->kind == LOGQL_WORD_STRING;
        struct logql_matcher *matcher = parse_label_matcher(p);
        if (matcher->is_bare && is_quoted) {
            match_metric(matcher, matcher->name);
        } else if (matcher->is_bare) {
            logql_miss(p, "=, !=, =~ or !~");
        }
        *link = matcher;
        link = &matcher->next;
        if (!logql_takes(p, ",")) {
            break;
        }
    }
    if (!logql_takes(p, "}")) {
        logql_miss(p, ", or }");
    }
    return first;
}

/* ---- label filters --------------------------------------------------------------------------- */

/* Parses the ("...") that follows the keyword `ip`, and returns the string. */
static struct bytes parse_ip_call(struct logql_parser *p)
{
    logql_expect(p, "(");
    struct bytes text = logql_string(p);
    logql_expect(p, ")");
    return text;
}

static void parse_quantity(struct logql_parser *p, struct logql_cond *cond)
{
    bool is_negative = logql_takes(p, "-");
    if (!is_negative) {
        (void)logql_takes(p, "+");
    }
    int64_t ns = 0;
    if (p->kind == LOGQL_WORD_NUMBER && logql_read_number(p->word, LOGQL_NUMBER, &cond->number)) {
        cond->unit = LOGQL_NUMBER;
    } else if (logql_read_duration(p->word, true, &ns)) {
        cond->unit = LOGQL_DURATION;
        cond->number = logql_seconds(ns);
    } else if (!is_negative && logql_read_number(p->word, LOGQL_BYTES, &cond->number)) {
        cond->unit = LOGQL_BYTES;
    } else {
        logql_miss(p, "a number, a duration like 250ms or a size like 20kB");
    }
    cond->number = is_negative ? -cond->number : cond->number;
    logql_advance(p);
}

static const struct logql_cond *parse_label_comparison(struct logql_parser *p)
{
    struct logql_cond *cond = LOGQL_MAKE(p, cond);
    cond->name = name_of_label(p);
    bool is_numeric = logql_takes(p, "==");
    if (!is_numeric && !takes_compare(p, LOGQL_LE, &cond->op)) {
        logql_miss(p, "a comparison");
    }
    is_numeric = is_numeric || cond->op >= LOGQL_GT;
    bool is_regex = cond->op == LOGQL_RE || cond->op == LOGQL_NRE;
    if (is_regex || (!is_numeric && p->kind == LOGQL_WORD_STRING)) {
        cond->text = logql_string(p);
    } else if (!is_numeric && logql_takes(p, "ip")) {
        cond->unit = LOGQL_IP;
        cond->text = parse_ip_call(p);
    } else if (!is_numeric && p->kind == LOGQL_WORD_NAME) {
        logql_miss(p, "a string in quotes, or a number");
    } else {
        parse_quantity(p, cond);
    }
    return cond;
}

static struct cond_tree join_conds(struct logql_parser *p, struct cond_tree left, bool is_or,
                                   struct cond_tree right)
{
    struct logql_cond *both = LOGQL_MAKE(p, cond);
    *both = (struct logql_cond){.left = left.root, .right = right.root, .is_or = is_or};
    unsigned depth = 1 + (left.depth > right.depth ? left.depth : right.depth);
    logql_limit_depth(p, depth);
    return (struct cond_tree){both, depth};
}

static struct cond_tree parse_label_filter(struct logql_parser *p);

/* Parses a comparison or a parenthesized filter. As in Loki, a comma or a space after the term
 * means AND, with the entire rest of the filter as its right operand. */
static struct cond_tree parse_filter_term(struct logql_parser *p)
{
    struct cond_tree term = {NULL, 1};
    if (logql_takes(p, "(")) {
        term = parse_label_filter(p);
        logql_expect(p, ")");
    } else {
        term.root = parse_label_comparison(p);
    }
    if (logql_takes(p, ",") || logql_sees(p, "(") ||
        (p->kind == LOGQL_WORD_NAME && !logql_sees(p, "and") && !logql_sees(p, "or"))) {
        term = join_conds(p, term, false, parse_label_filter(p));
    }
    return term;
}

/* Parses up to 2^height operands joined by `or` (or by `and`) into a balanced tree, because
 * generated queries contain long chains. */
static struct cond_tree parse_filter_chain(struct logql_parser *p, bool is_or, unsigned height)
{
    struct cond_tree tree =
        is_or ? parse_filter_chain(p, false, LOGQL_DEPTH_MAX) : parse_filter_term(p);
    for (unsigned h = 0; h < height && logql_takes(p, is_or ? "or" : "and"); h++) {
        (void)logql_enter(p);
        tree = join_conds(p, tree, is_or, parse_filter_chain(p, is_or, h));
        logql_leave(p);
    }
    return tree;
}

static struct cond_tree parse_label_filter(struct logql_parser *p)
{
    struct cond_tree tree = {0};
    if (logql_enter(p)) {
        tree = parse_filter_chain(p, true, LOGQL_DEPTH_MAX);
    }
    logql_leave(p);
    return tree;
}

/* ---- stages ---------------------------------------------------------------------------------- */

static void parse_line_operands(struct logql_parser *p, struct logql_stage *stage)
{
    const struct logql_operand **link = &stage->operands;
    do {
        struct logql_operand *operand = LOGQL_MAKE(p, operand);
        if (stage->kind != LOGQL_CONTAINS && logql_sees(p, "ip")) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, p->at, "ip() can only be used with |= and !=");
        }
        operand->is_ip = logql_takes(p, "ip");
        operand->text = operand->is_ip ? parse_ip_call(p) : logql_string(p);
        *link = operand;
        link = &operand->next;
    } while (logql_takes(p, "or"));
}

static void refuse_second_format(struct logql_parser *p, const struct logql_assign *earlier)
{
    for (; p->err == ERR_OK && earlier != NULL; earlier = earlier->next) {
        if (bytes_eq(earlier->name, p->word)) {
            logql_miss(p, "a label that this label_format does not already set");
        }
    }
    if (bytes_eq_str(p->word, "__error__")) {
        logql_miss(p, "a label that may be set");
    }
}

static void parse_assigns(struct logql_parser *p, struct logql_stage *stage)
{
    bool is_format = stage->kind == LOGQL_LABEL_FORMAT;
    const struct logql_assign **link = &stage->assigns;
    size_t count = 0;
    do {
        limit_query_list(p, ++count);
        if (is_format) {
            refuse_second_format(p, stage->assigns);
        }
        struct logql_assign *assign = LOGQL_MAKE(p, assign);
        assign->name = name_of_label(p);
        assign->text = assign->name;
        if (is_format || logql_sees(p, "=")) {
            logql_expect(p, "=");
            assign->is_rename = is_format && p->kind == LOGQL_WORD_NAME;
            assign->text = assign->is_rename ? name_of_label(p) : logql_string(p);
        }
        *link = assign;
        link = &assign->next;
    } while (logql_takes(p, ","));
}

static void parse_extraction(struct logql_parser *p, struct logql_stage *stage)
{
    while (stage->kind == LOGQL_LOGFMT && bytes_has_prefix(p->word, BYTES_LITERAL("--"))) {
        if (logql_takes(p, "--strict")) {
            stage->is_strict = true;
        } else if (logql_takes(p, "--keep-empty")) {
            stage->keeps_empty = true;
        } else {
            logql_miss(p, "--strict or --keep-empty");
        }
    }
    if (p->kind == LOGQL_WORD_NAME) {
        parse_assigns(p, stage);
    }
}

static void parse_dropped(struct logql_parser *p, struct logql_stage *stage)
{
    const struct logql_matcher **link = &stage->matchers;
    size_t count = 0;
    do {
        limit_query_list(p, ++count);
        struct logql_matcher *matcher = parse_label_matcher(p);
        *link = matcher;
        link = &matcher->next;
    } while (logql_takes(p, ","));
}

static void parse_unwrap(struct logql_parser *p, struct logql_stage *stage)
{
    size_t at = p->at;
    bool is_size = logql_sees(p, "bytes");
    bool is_time = logql_sees(p, "duration") || logql_sees(p, "duration_seconds");
    stage->unit = LOGQL_NUMBER;
    stage->text = name_of_label(p);
    if (logql_takes(p, "(")) {
        if (!is_size && !is_time) {
            logql_return(p, at);
            logql_miss(p, "bytes, duration or duration_seconds");
        }
        stage->unit = is_size ? LOGQL_BYTES : LOGQL_DURATION;
        stage->text = name_of_label(p);
        logql_expect(p, ")");
    }
}

static const char stage_names[][16] = {
    [LOGQL_JSON] = "json",
    [LOGQL_LOGFMT] = "logfmt",
    [LOGQL_PATTERN] = "pattern",
    [LOGQL_REGEXP] = "regexp",
    [LOGQL_UNPACK] = "unpack",
    [LOGQL_LINE_FORMAT] = "line_format",
    [LOGQL_LABEL_FORMAT] = "label_format",
    [LOGQL_DECOLORIZE] = "decolorize",
    [LOGQL_DROP] = "drop",
    [LOGQL_KEEP] = "keep",
    [LOGQL_UNWRAP] = "unwrap",
};

/* Reports a parse error if the next token can start neither a stage nor a label filter. A name
 * without a comparison operator that resembles a stage name is reported as a misspelled stage. */
static void refuse_unknown_stage(struct logql_parser *p)
{
    size_t at = p->at;
    struct bytes word = p->word;
    if (p->kind != LOGQL_WORD_NAME) {
        if (!logql_sees(p, "(")) {
            logql_miss(p, "a stage like json, or a filter like status >= 500");
        }
        return;
    }
    logql_advance(p);
    enum logql_compare op = LOGQL_EQ;
    bool is_compared = logql_sees(p, "==") || takes_compare(p, LOGQL_LE, &op);
    for (size_t kind = LOGQL_JSON; !is_compared && kind <= LOGQL_UNWRAP; kind++) {
        if (kind != LOGQL_FILTER && text_resembles(word, bytes_of_str(stage_names[kind]))) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, at, "unknown stage %.*s: did you mean %s?",
                       BYTES_PRINT(word), stage_names[kind]);
        }
    }
    logql_return(p, at);
}

/* Parses the stage or label filter that follows a "|". */
static void parse_named_stage(struct logql_parser *p, struct logql_stage *stage)
{
    enum logql_stage_kind kind = LOGQL_FILTER;
    for (unsigned i = LOGQL_JSON; i <= LOGQL_UNWRAP && kind == LOGQL_FILTER; i++) {
        if (i != LOGQL_FILTER && logql_takes(p, stage_names[i])) {
            kind = (enum logql_stage_kind)i;
        }
    }
    stage->kind = kind;
    if (kind == LOGQL_JSON || kind == LOGQL_LOGFMT) {
        parse_extraction(p, stage);
    } else if (kind == LOGQL_PATTERN || kind == LOGQL_REGEXP || kind == LOGQL_LINE_FORMAT) {
        stage->text = logql_string(p);
    } else if (kind == LOGQL_LABEL_FORMAT) {
        parse_assigns(p, stage);
    } else if (kind == LOGQL_DROP || kind == LOGQL_KEEP) {
        parse_dropped(p, stage);
    } else if (kind == LOGQL_UNWRAP) {
        parse_unwrap(p, stage);
    } else if (kind == LOGQL_FILTER) {
        refuse_unknown_stage(p);
        stage->cond = parse_label_filter(p).root;
    }
}

/* Parses the next pipeline stage. Returns NULL if no stage follows. */
static struct logql_stage *parse_stage(struct logql_parser *p)
{
    static const char filters[][3] = {"|=", "!=", "|~", "!~", "|>", "!>"};
    for (unsigned i = 0; i < COUNT_OF(filters); i++) {
        if (logql_takes(p, filters[i])) {
            struct logql_stage *stage = LOGQL_MAKE(p, stage);
            stage->kind = (enum logql_stage_kind)(LOGQL_CONTAINS + i / 2);
            stage->is_negated = i % 2 == 1;
            parse_line_operands(p, stage);
            return stage;
        }
    }
    if (!logql_takes(p, "|")) {
        return NULL;
    }
    struct logql_stage *stage = LOGQL_MAKE(p, stage);
    parse_named_stage(p, stage);
    return stage;
}

bool logql_stages(struct logql_parser *p, struct logql_log *log)
{
    const struct logql_stage **link = &log->stages;
    bool is_unwrapped = false;
    for (size_t count = 1;; count++) {
        size_t at = p->at;
        struct logql_stage *stage = parse_stage(p);
        if (stage == NULL) {
            return is_unwrapped;
        }
        if (count > LOGQL_STAGES_MAX) {
            LOGQL_FAIL(p, ERR_TOO_LARGE, at, "a pipeline can have at most %d stages",
                       LOGQL_STAGES_MAX);
        }
        if (is_unwrapped && stage->kind != LOGQL_FILTER) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, at, "only label filters may follow unwrap");
        }
        is_unwrapped = is_unwrapped || stage->kind == LOGQL_UNWRAP;
        *link = stage;
        link = &stage->next;
    }
}
