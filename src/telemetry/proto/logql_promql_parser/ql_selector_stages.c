/* Parses stream selectors and the pipeline stages that follow them. */
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/text.h"

/* A partly parsed label filter and the depth of its tree. */
struct label_filter_tree {
    const struct logql_label_filter *root;
    unsigned depth;
};

static void check_list_length(struct ql_parser *p, size_t count)
{
    if (count > QL_LIST_MAX) {
        QL_FAIL(p, ERR_TOO_LARGE, p->at, "a list can have at most %d items", QL_LIST_MAX);
    }
}

/* Consumes a comparison operator whose `enum ql_compare_op` value is at most `last`. Returns false
 * if the current token is no such operator. */
static bool accept_compare_op(struct ql_parser *p, enum ql_compare_op last,
                              enum ql_compare_op *ret_op)
{
    static const char signs[][3] = {"=", "!=", "=~", "!~", ">", ">=", "<", "<="};
    for (unsigned op = 0; op <= last; op++) {
        if (ql_accept(p, signs[op])) {
            *ret_op = (enum ql_compare_op)op;
            return true;
        }
    }
    return false;
}

static struct bytes parse_label_name(struct ql_parser *p)
{
    if (p->kind == QL_TOKEN_STRING && p->dialect == QL_DIALECT_PROMQL) {
        return ql_parse_string(p);
    }
    if (bytes_find(p->token, ':') < p->token.len) {
        ql_fail_expected(p, "the name of a label");
    }
    return ql_parse_name(p, "the name of a label");
}

const struct ql_matcher *ql_parse_label_names(struct ql_parser *p)
{
    const struct ql_matcher *first = NULL;
    const struct ql_matcher **link = &first;
    ql_expect(p, "(");
    for (size_t count = 1; !ql_token_is(p, ")"); count++) {
        check_list_length(p, count);
        struct ql_matcher *item = QL_NEW_NODE(p, matcher);
        item->name = parse_label_name(p);
        *link = item;
        link = &item->next;
        if (!ql_accept(p, ",")) {
            break;
        }
    }
    if (!ql_accept(p, ")")) {
        ql_fail_expected(p, ", or )");
    }
    return first;
}

static struct ql_matcher *parse_label_matcher(struct ql_parser *p)
{
    struct ql_matcher *matcher = QL_NEW_NODE(p, matcher);
    matcher->name = parse_label_name(p);
    matcher->is_bare = !accept_compare_op(p, QL_NRE, &matcher->op);
    if (!matcher->is_bare) {
        matcher->value = ql_parse_string(p);
    }
    return matcher;
}

/* Converts a bare metric name into the matcher __name__="name". */
static void set_metric_name_matcher(struct ql_matcher *matcher, struct bytes name)
{
    *matcher = (struct ql_matcher){.name = BYTES_LITERAL("__name__"), .value = name};
}

/* Replaces the text from offset `start` to `end` in a query that is being rewritten. */
static void rewrite_text(struct ql_parser *p, size_t start, size_t end, const char *before,
                         struct bytes text, const char *after)
{
    if (p->err == ERR_OK && start >= p->copied) {
        write_raw(&p->rewritten, bytes_of(p->text.data + p->copied, start - p->copied));
        write_raw(&p->rewritten, bytes_of_str(before));
        write_raw(&p->rewritten, text);
        write_raw(&p->rewritten, bytes_of_str(after));
        p->copied = end;
    }
}

/* Rewrites the matcher that has just been parsed, and that begins at offset `start`. */
static void rewrite_matcher(struct ql_parser *p, const struct ql_matcher *matcher, size_t start)
{
    const struct bytes value = p->rewrite->replace_value(p->rewrite->context, matcher);
    if (value.len > 0) {
        rewrite_text(p, start, start, "", matcher->name, matcher->op == QL_EQ ? "=" : "!=");
        rewrite_text(p, start, p->at, "\"", value, "\"");
    }
}

const struct ql_matcher *ql_parse_matchers(struct ql_parser *p)
{
    const struct ql_matcher *first = NULL;
    const struct ql_matcher **link = &first;
    const size_t name_end = p->at + p->token.len;
    if (p->dialect == QL_DIALECT_PROMQL && p->kind == QL_TOKEN_NAME) {
        struct ql_matcher *metric = QL_NEW_NODE(p, matcher);
        set_metric_name_matcher(metric, ql_parse_name(p, "the name of a metric"));
        first = metric;
        link = &metric->next;
    }
    const bool has_braces = ql_token_is(p, "{");
    if (p->rewrite != NULL && has_braces) {
        rewrite_text(p, p->at, p->at + 1, "{", p->rewrite->matcher, ",");
    } else if (p->rewrite != NULL && first != NULL) {
        /* A comment may follow the name, so the braces come directly after it. */
        rewrite_text(p, name_end, name_end, "{", p->rewrite->matcher, "}");
    }
    if (first != NULL && !has_braces) {
        return first;
    }
    if (!ql_accept(p, "{")) {
        ql_fail_expected(p, "a selector like {app=\"web\"}");
    }
    for (size_t count = 1; !ql_token_is(p, "}"); count++) {
        check_list_length(p, count);
        bool is_quoted = p->kind == QL_TOKEN_STRING;
        const size_t start = p->at;
        struct ql_matcher *matcher = parse_label_matcher(p);
        if (matcher->is_bare && is_quoted) {
            set_metric_name_matcher(matcher, matcher->name);
        } else if (matcher->is_bare) {
            ql_fail_expected(p, "=, !=, =~ or !~");
        } else if (p->rewrite != NULL && matcher->op <= QL_NE) {
            rewrite_matcher(p, matcher, start);
        }
        *link = matcher;
        link = &matcher->next;
        if (!ql_accept(p, ",")) {
            break;
        }
    }
    if (!ql_accept(p, "}")) {
        ql_fail_expected(p, ", or }");
    }
    return first;
}

/* ---- label filters --------------------------------------------------------------------------- */

/* Parses the ("...") that follows the keyword `ip`, and returns the string. */
static struct bytes parse_ip_call(struct ql_parser *p)
{
    ql_expect(p, "(");
    struct bytes text = ql_parse_string(p);
    ql_expect(p, ")");
    return text;
}

static void parse_number_duration_or_bytes(struct ql_parser *p, struct logql_label_filter *cond)
{
    bool is_negative = ql_accept(p, "-");
    if (!is_negative) {
        (void)ql_accept(p, "+");
    }
    int64_t ns = 0;
    if (p->kind == QL_TOKEN_NUMBER && ql_read_number(p->token, QL_NUMBER, &cond->number)) {
        cond->unit = QL_NUMBER;
    } else if (ql_read_duration(p->token, true, &ns)) {
        cond->unit = QL_DURATION;
        cond->number = ql_ns_to_seconds(ns);
    } else if (!is_negative && ql_read_number(p->token, QL_BYTES, &cond->number)) {
        cond->unit = QL_BYTES;
    } else {
        ql_fail_expected(p, "a number, a duration like 250ms or a size like 20kB");
    }
    cond->number = is_negative ? -cond->number : cond->number;
    ql_next_token(p);
}

static const struct logql_label_filter *parse_label_comparison(struct ql_parser *p)
{
    struct logql_label_filter *cond = QL_NEW_NODE(p, cond);
    cond->name = parse_label_name(p);
    bool is_numeric = ql_accept(p, "==");
    if (!is_numeric && !accept_compare_op(p, QL_LE, &cond->op)) {
        ql_fail_expected(p, "a comparison");
    }
    is_numeric = is_numeric || cond->op >= QL_GT;
    bool is_regex = cond->op == QL_RE || cond->op == QL_NRE;
    if (is_regex || (!is_numeric && p->kind == QL_TOKEN_STRING)) {
        cond->text = ql_parse_string(p);
    } else if (!is_numeric && ql_accept(p, "ip")) {
        cond->unit = QL_IP;
        cond->text = parse_ip_call(p);
    } else if (!is_numeric && p->kind == QL_TOKEN_NAME) {
        ql_fail_expected(p, "a string in quotes, or a number");
    } else {
        parse_number_duration_or_bytes(p, cond);
    }
    return cond;
}

static struct label_filter_tree join_label_filters(struct ql_parser *p,
                                                   struct label_filter_tree left, bool is_or,
                                                   struct label_filter_tree right)
{
    struct logql_label_filter *both = QL_NEW_NODE(p, cond);
    *both = (struct logql_label_filter){.left = left.root, .right = right.root, .is_or = is_or};
    unsigned depth = 1 + (left.depth > right.depth ? left.depth : right.depth);
    ql_fail_if_too_deep(p, depth);
    return (struct label_filter_tree){both, depth};
}

static struct label_filter_tree parse_label_filter(struct ql_parser *p);

/* Parses a comparison or a parenthesized filter. As in Loki, a comma or a space after the term
 * means AND, with the entire rest of the filter as its right operand. */
static struct label_filter_tree parse_filter_term(struct ql_parser *p)
{
    struct label_filter_tree term = {NULL, 1};
    if (ql_accept(p, "(")) {
        term = parse_label_filter(p);
        ql_expect(p, ")");
    } else {
        term.root = parse_label_comparison(p);
    }
    if (ql_accept(p, ",") || ql_token_is(p, "(") ||
        (p->kind == QL_TOKEN_NAME && !ql_token_is(p, "and") && !ql_token_is(p, "or"))) {
        term = join_label_filters(p, term, false, parse_label_filter(p));
    }
    return term;
}

/* Parses up to 2^height operands joined by `or` (or by `and`) into a balanced tree, because
 * generated queries contain long chains. */
static struct label_filter_tree parse_filter_chain(struct ql_parser *p, bool is_or, unsigned height)
{
    struct label_filter_tree tree =
        is_or ? parse_filter_chain(p, false, QL_DEPTH_MAX) : parse_filter_term(p);
    for (unsigned h = 0; h < height && ql_accept(p, is_or ? "or" : "and"); h++) {
        (void)ql_enter_nesting(p);
        tree = join_label_filters(p, tree, is_or, parse_filter_chain(p, is_or, h));
        ql_leave_nesting(p);
    }
    return tree;
}

static struct label_filter_tree parse_label_filter(struct ql_parser *p)
{
    struct label_filter_tree tree = {0};
    if (ql_enter_nesting(p)) {
        tree = parse_filter_chain(p, true, QL_DEPTH_MAX);
    }
    ql_leave_nesting(p);
    return tree;
}

/* ---- stages ---------------------------------------------------------------------------------- */

static void parse_line_filter_alternatives(struct ql_parser *p, struct logql_stage *stage)
{
    const struct ql_line_filter_alternative **link = &stage->operands;
    do {
        struct ql_line_filter_alternative *operand = QL_NEW_NODE(p, operand);
        if (stage->kind != LOGQL_CONTAINS && ql_token_is(p, "ip")) {
            QL_FAIL(p, ERR_BAD_INPUT, p->at, "ip() can only be used with |= and !=");
        }
        operand->is_ip = ql_accept(p, "ip");
        operand->text = operand->is_ip ? parse_ip_call(p) : ql_parse_string(p);
        *link = operand;
        link = &operand->next;
    } while (ql_accept(p, "or"));
}

static void reject_bad_label_format_target(struct ql_parser *p,
                                           const struct logql_assignment *earlier)
{
    for (; p->err == ERR_OK && earlier != NULL; earlier = earlier->next) {
        if (bytes_eq(earlier->name, p->token)) {
            ql_fail_expected(p, "a label that this label_format does not already set");
        }
    }
    if (bytes_eq_str(p->token, "__error__")) {
        ql_fail_expected(p, "a label that may be set");
    }
}

static void parse_assignments(struct ql_parser *p, struct logql_stage *stage)
{
    bool is_format = stage->kind == LOGQL_LABEL_FORMAT;
    const struct logql_assignment **link = &stage->assigns;
    size_t count = 0;
    do {
        check_list_length(p, ++count);
        if (is_format) {
            reject_bad_label_format_target(p, stage->assigns);
        }
        struct logql_assignment *assign = QL_NEW_NODE(p, assign);
        assign->name = parse_label_name(p);
        assign->text = assign->name;
        if (is_format || ql_token_is(p, "=")) {
            ql_expect(p, "=");
            assign->is_rename = is_format && p->kind == QL_TOKEN_NAME;
            assign->text = assign->is_rename ? parse_label_name(p) : ql_parse_string(p);
        }
        *link = assign;
        link = &assign->next;
    } while (ql_accept(p, ","));
}

static void parse_extraction_args(struct ql_parser *p, struct logql_stage *stage)
{
    while (stage->kind == LOGQL_LOGFMT && bytes_has_prefix(p->token, BYTES_LITERAL("--"))) {
        if (ql_accept(p, "--strict")) {
            stage->is_strict = true;
        } else if (ql_accept(p, "--keep-empty")) {
            stage->keeps_empty = true;
        } else {
            ql_fail_expected(p, "--strict or --keep-empty");
        }
    }
    if (p->kind == QL_TOKEN_NAME) {
        parse_assignments(p, stage);
    }
}

static void parse_drop_keep_matchers(struct ql_parser *p, struct logql_stage *stage)
{
    const struct ql_matcher **link = &stage->matchers;
    size_t count = 0;
    do {
        check_list_length(p, ++count);
        struct ql_matcher *matcher = parse_label_matcher(p);
        *link = matcher;
        link = &matcher->next;
    } while (ql_accept(p, ","));
}

static void parse_unwrap(struct ql_parser *p, struct logql_stage *stage)
{
    size_t at = p->at;
    bool is_size = ql_token_is(p, "bytes");
    bool is_time = ql_token_is(p, "duration") || ql_token_is(p, "duration_seconds");
    stage->unit = QL_NUMBER;
    stage->text = parse_label_name(p);
    if (ql_accept(p, "(")) {
        if (!is_size && !is_time) {
            ql_seek_token(p, at);
            ql_fail_expected(p, "bytes, duration or duration_seconds");
        }
        stage->unit = is_size ? QL_BYTES : QL_DURATION;
        stage->text = parse_label_name(p);
        ql_expect(p, ")");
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
static void reject_unknown_stage(struct ql_parser *p)
{
    size_t at = p->at;
    struct bytes word = p->token;
    if (p->kind != QL_TOKEN_NAME) {
        if (!ql_token_is(p, "(")) {
            ql_fail_expected(p, "a stage like json, or a filter like status >= 500");
        }
        return;
    }
    ql_next_token(p);
    enum ql_compare_op op = QL_EQ;
    bool is_compared = ql_token_is(p, "==") || accept_compare_op(p, QL_LE, &op);
    for (size_t kind = LOGQL_JSON; !is_compared && kind <= LOGQL_UNWRAP; kind++) {
        if (kind != LOGQL_FILTER && text_resembles(word, bytes_of_str(stage_names[kind]))) {
            QL_FAIL(p, ERR_BAD_INPUT, at, "unknown stage %.*s: did you mean %s?", BYTES_PRINT(word),
                    stage_names[kind]);
        }
    }
    ql_seek_token(p, at);
}

/* Parses the stage or label filter that follows a "|". */
static void parse_named_stage(struct ql_parser *p, struct logql_stage *stage)
{
    enum logql_stage_kind kind = LOGQL_FILTER;
    for (unsigned i = LOGQL_JSON; i <= LOGQL_UNWRAP && kind == LOGQL_FILTER; i++) {
        if (i != LOGQL_FILTER && ql_accept(p, stage_names[i])) {
            kind = (enum logql_stage_kind)i;
        }
    }
    stage->kind = kind;
    if (kind == LOGQL_JSON || kind == LOGQL_LOGFMT) {
        parse_extraction_args(p, stage);
    } else if (kind == LOGQL_PATTERN || kind == LOGQL_REGEXP || kind == LOGQL_LINE_FORMAT) {
        stage->text = ql_parse_string(p);
    } else if (kind == LOGQL_LABEL_FORMAT) {
        parse_assignments(p, stage);
    } else if (kind == LOGQL_DROP || kind == LOGQL_KEEP) {
        parse_drop_keep_matchers(p, stage);
    } else if (kind == LOGQL_UNWRAP) {
        parse_unwrap(p, stage);
    } else if (kind == LOGQL_FILTER) {
        reject_unknown_stage(p);
        stage->cond = parse_label_filter(p).root;
    }
}

/* Parses the next pipeline stage. Returns NULL if no stage follows. */
static struct logql_stage *parse_stage(struct ql_parser *p)
{
    static const char filters[][3] = {"|=", "!=", "|~", "!~", "|>", "!>"};
    for (unsigned i = 0; i < COUNT_OF(filters); i++) {
        if (ql_accept(p, filters[i])) {
            struct logql_stage *stage = QL_NEW_NODE(p, stage);
            stage->kind = (enum logql_stage_kind)(LOGQL_CONTAINS + i / 2);
            stage->is_negated = i % 2 == 1;
            parse_line_filter_alternatives(p, stage);
            return stage;
        }
    }
    if (!ql_accept(p, "|")) {
        return NULL;
    }
    struct logql_stage *stage = QL_NEW_NODE(p, stage);
    parse_named_stage(p, stage);
    return stage;
}

bool logql_parse_stages(struct ql_parser *p, struct ql_log_query *log)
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
            QL_FAIL(p, ERR_TOO_LARGE, at, "a pipeline can have at most %d stages",
                    LOGQL_STAGES_MAX);
        }
        if (is_unwrapped && stage->kind != LOGQL_FILTER) {
            QL_FAIL(p, ERR_BAD_INPUT, at, "only label filters may follow unwrap");
        }
        is_unwrapped = is_unwrapped || stage->kind == LOGQL_UNWRAP;
        *link = stage;
        link = &stage->next;
    }
}
