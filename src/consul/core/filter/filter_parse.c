/* Parses a filter expression into a tree of terms, and type-checks each match against the row
 * type. */
#include "filter/filter_priv.h"

#include "text/text.h"

enum {
    SHOWN_MAX = 64 /* bytes of a name or value quoted in an error message */
};

#define SHOWN(text)                                                                                \
    (int)((text).len < SHOWN_MAX ? (text).len : SHOWN_MAX), (const char *)(text).data

struct filter_parser {
    const struct filter_cfg *cfg;
    struct bytes text;
    size_t at;
    uint32_t depth;
    uint32_t patterns;
    struct err_note *note;
};

/* A selector or a literal value. A selector may also be used as a value. */
struct filter_operand {
    struct bytes text; /* for a selector: its names joined with dots */
    size_t count;      /* number of names in `path`; 0 if this is not a selector */
    struct bytes path[FILTER_PATH_MAX];
};

/* ---- tokens ---------------------------------------------------------------------------------- */

static enum err syntax_error(const struct filter_parser *p, const char *why)
{
    size_t line = 1;
    size_t column = 1;
    for (size_t i = 0; i < p->at; i++) {
        uint8_t c = p->text.data[i];
        line += c == '\n' ? 1 : 0;
        column = c == '\n' ? 1 : column + (!text_is_utf8_continuation(c) ? 1 : 0);
    }
    (void)err_note_set(p->note, ERR_BAD_INPUT, "%zu:%zu (%zu): %s", line, column, p->at, why);
    return ERR_BAD_INPUT;
}

static uint8_t peek_byte(const struct filter_parser *p)
{
    return p->at < p->text.len ? p->text.data[p->at] : 0;
}

static void skip_whitespace(struct filter_parser *p)
{
    while (filter_is_space(peek_byte(p))) {
        p->at++;
    }
}

static bool is_name_start(uint8_t c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

static bool is_name_char(uint8_t c)
{
    return is_name_start(c) || text_is_digit(c) || c == '_' || c == '/';
}

static struct bytes consume_while(struct filter_parser *p, bool (*fits)(uint8_t c))
{
    size_t from = p->at;
    while (fits(peek_byte(p))) {
        p->at++;
    }
    return bytes_of(p->text.data + from, p->at - from);
}

/* Skips white space, then consumes `word` if it comes next. `word` is an operator symbol or a
 * keyword; a keyword must match a whole word. */
static bool consume_keyword(struct filter_parser *p, const char *word)
{
    struct bytes wanted = bytes_of_str(word);
    skip_whitespace(p);
    if (!bytes_has_prefix(bytes_from(p->text, p->at), wanted)) {
        return false;
    }
    p->at += wanted.len;
    if (is_name_start(wanted.data[0]) && (is_name_char(peek_byte(p)) || peek_byte(p) == '.')) {
        p->at -= wanted.len;
        return false;
    }
    return true;
}

/* ---- operands -------------------------------------------------------------------------------- */

static enum err parse_string(struct filter_parser *p, struct bytes *ret_text)
{
    bool is_raw = peek_byte(p) == '`';
    size_t end = filter_string_end(p->text, p->at);
    if (end == p->text.len) {
        p->at = end;
        return syntax_error(p, "rule \"string\": Unterminated string literal");
    }
    *ret_text = bytes_of(p->text.data + p->at + 1, end - p->at - 1);
    if (!is_raw) {
        uint8_t *dest = arena_alloc(p->cfg->arena, ret_text->len + 1);
        if (dest == NULL) {
            return ERR_FULL;
        }
        if (!filter_unescape(*ret_text, dest, ret_text)) {
            return syntax_error(p, "rule \"string\": invalid syntax");
        }
    }
    p->at = end + 1;
    return ERR_OK;
}

static enum err parse_number(struct filter_parser *p, struct bytes *ret_text)
{
    size_t from = p->at;
    p->at += peek_byte(p) == '-' ? 1 : 0;
    struct bytes whole = consume_while(p, text_is_digit);
    bool is_good = whole.len == 1 || (whole.len > 1 && whole.data[0] != '0');
    if (is_good && peek_byte(p) == '.') {
        p->at++;
        is_good = consume_while(p, text_is_digit).len > 0;
    }
    if (!is_good ||
        (p->at < p->text.len && !filter_is_space(peek_byte(p)) && peek_byte(p) != ')')) {
        return syntax_error(p, "rule \"number\": Invalid number literal");
    }
    *ret_text = bytes_of(p->text.data + from, p->at - from);
    return ERR_OK;
}

/* Parses one step of a selector: ".name" or "[string]". */
static enum err parse_selector_step(struct filter_parser *p, struct bytes *ret_name)
{
    if (p->text.data[p->at++] == '.') {
        *ret_name = consume_while(p, is_name_char);
        return ret_name->len > 0 ? ERR_OK : syntax_error(p, "no match found, expected: [a-zA-Z]");
    }
    skip_whitespace(p);
    if (peek_byte(p) != '"' && peek_byte(p) != '`') {
        return syntax_error(p, "rule \"index\": Invalid index");
    }
    enum err err = parse_string(p, ret_name);
    if (err == ERR_OK && !consume_keyword(p, "]")) {
        return syntax_error(p, "rule \"index\": Unclosed index expression");
    }
    return err;
}

static enum err parse_selector(struct filter_parser *p, struct filter_operand *operand)
{
    operand->path[operand->count++] = consume_while(p, is_name_char);
    size_t size = operand->path[0].len;
    while (peek_byte(p) == '.' || peek_byte(p) == '[') {
        if (operand->count == FILTER_PATH_MAX) {
            return err_note_set(p->note, ERR_BAD_INPUT,
                                "a selector has too many components: the limit is %d",
                                FILTER_PATH_MAX);
        }
        TRY(parse_selector_step(p, &operand->path[operand->count]));
        size += 1 + operand->path[operand->count++].len;
    }
    uint8_t *joined = arena_alloc(p->cfg->arena, size + 1);
    if (joined == NULL) {
        return ERR_FULL;
    }
    operand->text = bytes_of(joined, size);
    for (size_t i = 0; i < operand->count; i++) {
        memcpy(joined, operand->path[i].data, operand->path[i].len);
        joined += operand->path[i].len;
        *joined++ = '.';
    }
    return ERR_OK;
}

static enum err parse_operand(struct filter_parser *p, struct filter_operand *operand)
{
    skip_whitespace(p);
    uint8_t c = peek_byte(p);
    if (is_name_start(c)) {
        return parse_selector(p, operand);
    }
    if (c == '"' || c == '`') {
        return parse_string(p, &operand->text);
    }
    return c == '-' || text_is_digit(c)
               ? parse_number(p, &operand->text)
               : syntax_error(p, "no match found, expected: a selector, a number or a string");
}

/* ---- types ----------------------------------------------------------------------------------- */

const struct filter_type *filter_field_type(const struct filter_type *record, struct bytes name)
{
    for (const struct filter_schema_field *field = record->fields; field->name != NULL; field++) {
        if (bytes_eq_str(name, field->name)) {
            return field->type;
        }
    }
    return NULL;
}

static enum err resolve_selector_type(const struct filter_parser *p,
                                      const struct filter_operand *selector,
                                      const struct filter_type **ret_type)
{
    const struct filter_type *type = p->cfg->row;
    struct bytes so_far = bytes_of(selector->text.data, 0);
    for (size_t i = 0; i < selector->count; i++) {
        so_far.len += selector->path[i].len + (i > 0 ? 1 : 0);
        type = type->kind == FILTER_LIST ? type->of : type;
        if (type->kind == FILTER_RECORD) {
            type = filter_field_type(type, selector->path[i]);
        } else {
            type = type->kind == FILTER_MAP ? type->of : NULL;
        }
        if (type == NULL) {
            (void)err_note_set(p->note, ERR_BAD_INPUT, "Selector \"%.*s\" is not valid",
                               SHOWN(so_far));
            return ERR_BAD_INPUT;
        }
    }
    *ret_type = type;
    return ERR_OK;
}

static bool type_supports_operator(const struct filter_type *type, enum filter_op op)
{
    switch (type->kind) {
    case FILTER_TEXT:
        return true;
    case FILTER_NUMBER:
    case FILTER_FLAG:
        return op == FILTER_OP_EQUAL;
    case FILTER_MAP:
        return op == FILTER_OP_IN || op == FILTER_OP_EMPTY;
    case FILTER_LIST:
        return op == FILTER_OP_EMPTY || (op == FILTER_OP_IN && type->of->kind == FILTER_TEXT);
    case FILTER_RECORD:
    default:
        return false;
    }
}

static enum err compile_pattern(struct filter_parser *p, struct filter_comparison *match)
{
    if (++p->patterns > FILTER_PATTERNS_MAX) {
        return err_note_set(p->note, ERR_BAD_INPUT,
                            "the filter has more than %d regular expressions", FILTER_PATTERNS_MAX);
    }
    enum err err = p->cfg->patterns->compile(match->value, p->cfg->arena, &match->regex, p->note);
    return err != ERR_BAD_INPUT
               ? err
               : err_note_wrap(p->note, err, "Failed to compile regular expression \"%.*s\"",
                               SHOWN(match->value));
}

static enum err type_check_match(struct filter_parser *p, const struct filter_operand *selector,
                                 struct filter_comparison *match)
{
    static const char *const names[][2] = {[FILTER_OP_EQUAL] = {"Equal", "Not Equal"},
                                           [FILTER_OP_IN] = {"In", "Not In"},
                                           [FILTER_OP_EMPTY] = {"Is Empty", "Is Not Empty"},
                                           [FILTER_OP_MATCHES] = {"Matches", "Not Matches"}};
    const struct filter_type *type = NULL;
    TRY(resolve_selector_type(p, selector, &type));
    if (!type_supports_operator(type, match->op)) {
        return err_note_set(p->note, ERR_BAD_INPUT,
                            "Invalid match operator \"%s\" for selector \"%.*s\"",
                            names[match->op][match->negated], SHOWN(selector->text));
    }
    match->path_len = (uint8_t)selector->count;
    memcpy(match->path, selector->path, sizeof(match->path));
    bool is_flag = type->kind == FILTER_FLAG;
    if (!is_flag && type->kind != FILTER_NUMBER) {
        return match->op == FILTER_OP_MATCHES ? compile_pattern(p, match) : ERR_OK;
    }
    enum err err = ERR_OK;
    if (is_flag) {
        err = filter_truth(match->value, &match->flag) ? ERR_OK : ERR_BAD_INPUT;
    } else {
        err = filter_parse_integer(match->value, &match->number);
    }
    if (err == ERR_OK) {
        return ERR_OK;
    }
    return err_note_set(
        p->note, ERR_BAD_INPUT,
        "Failed to coerce value \"%.*s\" for selector \"%.*s\": strconv.%s: parsing \"%.*s\": %s",
        SHOWN(match->value), SHOWN(selector->text), is_flag ? "ParseBool" : "ParseInt",
        SHOWN(match->value), err == ERR_TOO_LARGE ? "value out of range" : "invalid syntax");
}

/* ---- terms ----------------------------------------------------------------------------------- */

/* Parses the operator of a match. Sets `*ret_turned` if the selector is the right operand, as with
 * "in". */
static enum err parse_operator(struct filter_parser *p, struct filter_comparison *match,
                               bool *ret_turned)
{
    match->negated = consume_keyword(p, "!=");
    if (match->negated || consume_keyword(p, "==")) {
        match->op = FILTER_OP_EQUAL;
        return ERR_OK;
    }
    bool is = consume_keyword(p, "is");
    match->negated = consume_keyword(p, "not");
    if (is) {
        match->op = FILTER_OP_EMPTY;
        return consume_keyword(p, "empty") ? ERR_OK
                                           : syntax_error(p, "no match found, expected: \"empty\"");
    }
    *ret_turned = consume_keyword(p, "in");
    if (*ret_turned || consume_keyword(p, "contains")) {
        match->op = FILTER_OP_IN;
        return ERR_OK;
    }
    match->op = FILTER_OP_MATCHES;
    return consume_keyword(p, "matches")
               ? ERR_OK
               : syntax_error(p, "no match found, expected: \"!=\", \"==\", \"contains\", \"in\", "
                                 "\"is\", \"matches\" or \"not\"");
}

static enum err parse_match(struct filter_parser *p, struct filter_expression_node *term)
{
    struct filter_operand left = {.count = 0};
    struct filter_operand right = {.count = 0};
    bool turned = false;
    struct filter_comparison *match = arena_alloc(p->cfg->arena, sizeof(*match));
    if (match == NULL) {
        return ERR_FULL;
    }
    *match = (struct filter_comparison){.op = FILTER_OP_EQUAL};
    term->match = match;
    TRY(parse_operand(p, &left));
    TRY(parse_operator(p, match, &turned));
    if (match->op != FILTER_OP_EMPTY) {
        TRY(parse_operand(p, &right));
    }
    const struct filter_operand *selector = turned ? &right : &left;
    match->value = turned ? left.text : right.text;
    return selector->count > 0 ? type_check_match(p, selector, match)
                               : syntax_error(p, "rule \"match\": Invalid selector");
}

static enum err parse_term_list(struct filter_parser *p, bool any,
                                struct filter_expression_node *term);

static enum err parse_unary_term(struct filter_parser *p, struct filter_expression_node *term)
{
    while (consume_keyword(p, "not")) {
        term->inverted = !term->inverted;
    }
    if (!consume_keyword(p, "(")) {
        return parse_match(p, term);
    }
    if (++p->depth > FILTER_DEPTH_MAX) {
        return err_note_set(p->note, ERR_BAD_INPUT,
                            "parentheses are nested too deeply: the limit is %d levels",
                            FILTER_DEPTH_MAX);
    }
    enum err err = parse_term_list(p, true, term);
    p->depth--;
    if (err == ERR_OK && !consume_keyword(p, ")")) {
        return syntax_error(p, "rule \"grouping\": Unmatched parentheses");
    }
    return err;
}

static enum err parse_term_list(struct filter_parser *p, bool any,
                                struct filter_expression_node *term)
{
    struct filter_expression_node **last = &term->first;
    enum err err = ERR_OK;
    term->any = any;
    do {
        struct filter_expression_node *part = arena_alloc(p->cfg->arena, sizeof(*part));
        if (part == NULL) {
            return ERR_FULL;
        }
        *part = (struct filter_expression_node){.match = NULL};
        *last = part;
        last = &part->next;
        err = any ? parse_term_list(p, false, part) : parse_unary_term(p, part);
    } while (err == ERR_OK && consume_keyword(p, any ? "or" : "and"));
    return err;
}

enum err filter_compile(struct bytes text, const struct filter_cfg *cfg, struct filter **ret_filter,
                        struct err_note *note)
{
    struct filter_parser p = {.cfg = cfg, .text = text, .note = note};
    struct filter *filter = arena_alloc(cfg->arena, sizeof(*filter));
    if (filter == NULL) {
        return ERR_FULL;
    }
    *filter = (struct filter){.cfg = *cfg};
    TRY(parse_term_list(&p, true, &filter->root));
    if (p.at < text.len) {
        return syntax_error(&p, "no match found, expected: \"and\", \"or\" or EOF");
    }
    *ret_filter = filter;
    return ERR_OK;
}
