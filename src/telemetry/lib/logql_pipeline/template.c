/* Parses the templates of line_format and label_format into a tree, and runs them on log lines. */
#include "logql_pipeline/template.h"

#include "text/quote.h"
#include "text/text.h"

#include <ctype.h>

enum {
    TEMPLATE_DEPTH_MAX = 16,
    TEMPLATE_VARIABLES_MAX = 32,
    TEMPLATE_ITERATIONS_MAX = 10000 /* of all loops, for one line */
};

enum template_node_kind {
    TERM_CONSTANT,
    /* A label. Inside `with` and `range`, `operands` is the dot; if that is a JSON value, the term
     * is its member `constant` instead. */
    TERM_LABEL,
    TERM_MEMBER, /* the member `constant` of `operands` */
    TERM_VARIABLE,
    TERM_CALL,
    TERM_ASSIGN, /* `operands` is the value to assign */
    /* A branch. `operands` is the condition, which `with` also assigns to the dot; it is NULL for
     * an else branch. */
    TERM_IF,
    /* A loop over `operands`, which assigns the variables `index` (the dot), `index` + 1 (the key)
     * and `index` + 2 (the value). */
    TERM_RANGE
};

struct template_node {
    enum template_node_kind kind;
    struct template_value constant;
    uint16_t index; /* index of the field or variable */
    bool is_with;
    const struct template_function *function;
    struct regex_go *regex;
    struct template_node *operands;
    struct template_node *then;
    struct template_node *otherwise;
    unsigned height;
    struct template_node *next; /* next term in the template, or next operand */
};

struct template
{
    const struct template_node *terms;
    size_t variable_count;
};

/* ---- parsing --------------------------------------------------------------------------------- */

struct template_parser {
    struct pipeline_compile_context *plan;
    struct bytes rest;
    unsigned depth;
    /* variable names; a name is cleared when it goes out of scope */
    struct bytes variables[TEMPLATE_VARIABLES_MAX];
    size_t variable_count;
};

static void template_syntax_error(struct template_parser *source, const char *what,
                                  struct bytes word)
{
    plan_fail(source->plan, "template: %s%.*s", what, BYTES_PRINT(word));
    source->rest.len = 0;
}

static void template_fail_expected(struct template_parser *source, const char *what)
{
    struct bytes rest = bytes_of(source->rest.data, utf8_prefix_bytes(source->rest, 20));
    plan_fail(source->plan, "template: %s is expected before `%.*s`", what, BYTES_PRINT(rest));
    source->rest.len = 0;
}

/* Skips white space and returns the next byte without consuming it, or 0 at the end. */
static uint8_t peek_char(struct template_parser *source)
{
    while (source->rest.len > 0 && isspace(source->rest.data[0])) {
        source->rest = bytes_from(source->rest, 1);
    }
    return source->rest.len > 0 ? source->rest.data[0] : 0;
}

static bool peek_symbol(struct template_parser *source, const char *signs)
{
    return peek_char(source) != 0 && bytes_has_prefix(source->rest, bytes_of_str(signs));
}

static bool accept_symbol(struct template_parser *source, const char *signs)
{
    bool is_there = peek_symbol(source, signs);
    source->rest = bytes_from(source->rest, is_there ? strlen(signs) : 0);
    return is_there;
}

/* Consumes and returns the first `len` bytes plus any letters, digits and underscores that
 * follow. */
static struct bytes scan_template_word(struct template_parser *source, size_t len)
{
    const uint8_t *data = source->rest.data;
    while (len < source->rest.len && (isalnum(data[len]) || data[len] == '_')) {
        len++;
    }
    source->rest = bytes_from(source->rest, len);
    return bytes_of(data, len);
}

static bool accept_keyword(struct template_parser *source, const char *keyword)
{
    (void)peek_char(source);
    struct bytes before = source->rest;
    bool is_there = bytes_eq_str(scan_template_word(source, 0), keyword);
    source->rest = is_there ? source->rest : before;
    return is_there;
}

static struct template_node *new_template_node(struct template_parser *source,
                                               enum template_node_kind kind)
{
    struct template_node *term = plan_alloc(source->plan, sizeof(*term));
    term->kind = kind;
    return term;
}

/* Like text_decode_go_escape, but reads half of a UTF-16 surrogate pair as U+FFFD. Released
 * versions accepted such an escape, so stored rules may have one. */
static size_t decode_template_escape(struct bytes rest, struct buf *to)
{
    const size_t len = text_decode_go_escape(rest, to);
    const size_t at = bytes_has_prefix(rest, BYTES_LITERAL("U0000")) ? 5 : 1;
    bool is_surrogate = len == 0 && rest.len >= at + 4 && (at == 5 || rest.data[0] == 'u');
    /* These are the only code points of four digits that the decoder rejects. */
    for (size_t i = at; is_surrogate && i < at + 4; i++) {
        is_surrogate = text_hex_digit(rest.data[i]) >= 0;
    }
    return is_surrogate && text_append_utf8(0xfffd, to) == ERR_OK ? at + 4 : len;
}

static struct bytes read_template_string(struct template_parser *source)
{
    uint8_t quote = source->rest.data[0];
    source->rest = bytes_from(source->rest, 1);
    struct buf text;
    buf_init(&text, 4 * source->rest.len + 4);
    struct writer to = writer_of(&text);
    for (bool is_closed = false; !is_closed;) {
        if (source->rest.len == 0) {
            template_fail_expected(source, "the end of a string");
            break;
        }
        uint8_t c = source->rest.data[0];
        source->rest = bytes_from(source->rest, 1);
        is_closed = c == quote;
        if (c == '\\' && quote == '"') {
            const size_t len = decode_template_escape(source->rest, &text);
            source->rest = bytes_from(source->rest, len);
            if (len == 0) {
                template_fail_expected(source, "an escape");
            }
        } else if (!is_closed) {
            write_u8(&to, c);
        }
    }
    struct bytes kept = bytes_of(arena_dup(&source->plan->arena, buf_bytes(&text)), text.len);
    buf_done(&text);
    return kept;
}

static struct template_value read_template_number(struct template_parser *source)
{
    struct bytes word = scan_template_word(source, 1);
    while (source->rest.len > 0 &&
           (source->rest.data[0] == '.' ||
            ((word.data[word.len - 1] | 0x20) == 'e' &&
             (source->rest.data[0] == '-' || source->rest.data[0] == '+')))) {
        word.len += scan_template_word(source, 1).len;
    }
    struct template_value number = datum_of_text(word);
    if (!ql_read_number(word, QL_NUMBER, &number.real)) {
        template_syntax_error(source, "invalid number: ", word);
    }
    number.integer = datum_to_integer(&number);
    bool is_real = bytes_find(word, '.') < word.len || bytes_find(word, 'e') < word.len;
    number.kind = is_real ? DATUM_REAL : DATUM_INTEGER;
    return number;
}

static uint16_t declare_variable(struct template_parser *source, struct bytes name)
{
    if (source->variable_count == TEMPLATE_VARIABLES_MAX) {
        template_syntax_error(source, "too many variables at ", name);
        return 0;
    }
    source->variables[source->variable_count] = name;
    return (uint16_t)source->variable_count++;
}

/* Returns 1 + the index of the variable, or 0 if none with this name is in scope. */
static size_t find_variable(const struct template_parser *source, struct bytes name)
{
    size_t number = source->variable_count;
    while (number > 0 && !bytes_eq(source->variables[number - 1], name)) {
        number--;
    }
    return number;
}

static uint16_t resolve_variable(struct template_parser *source, struct bytes name)
{
    const size_t number = find_variable(source, name);
    if (number == 0) {
        template_syntax_error(source, "undefined variable ", name);
    }
    return (uint16_t)(number > 0 ? number - 1 : 0);
}

static void end_scope(struct template_parser *source, size_t scope)
{
    for (; scope < source->variable_count; scope++) {
        source->variables[scope].len = 0;
    }
}

static bool at_command_end(struct template_parser *source)
{
    uint8_t c = peek_char(source);
    return c == 0 || c == '|' || c == ')' || c == '}' || peek_symbol(source, "-}}");
}

/* Validates a function call once all its operands are known, and compiles its regular expression if
 * it has one. */
static void validate_call_and_compile_regex(struct template_parser *source,
                                            struct template_node *call)
{
    if (call->kind != TERM_CALL) {
        return;
    }
    const struct template_function *function = call->function;
    size_t count = 0;
    for (const struct template_node *each = call->operands; each != NULL;
         each = each->next, count++) {
        call->height = each->height >= call->height ? each->height + 1 : call->height;
    }
    struct bytes name = bytes_of_str(function->name);
    if (count < function->min_operands || count > function->max_operands) {
        template_syntax_error(source, "wrong number of arguments for ", name);
    } else if (call->height > 2 * TEMPLATE_DEPTH_MAX) {
        template_syntax_error(source, "the pipeline is too long at ", name);
    } else if (function->takes_regex && call->operands != NULL) {
        if (call->operands->kind != TERM_CONSTANT || call->operands->constant.kind != DATUM_TEXT) {
            template_syntax_error(source, "a quoted regular expression must follow ", name);
        }
        call->regex =
            plan_compile_regex(source->plan, call->operands->constant.text, REGEX_GO_PLAIN);
    }
}

static void read_function_or_bool(struct template_parser *source, struct template_node *term)
{
    struct bytes word = scan_template_word(source, 0);
    term->function = template_function_named(word);
    if (source->plan->fields.host == NULL &&
        (bytes_eq_str(word, "now") || bytes_eq_str(word, "toDateInZone"))) {
        template_syntax_error(source, "deletions and alert templates cannot use ", word);
    } else if (term->function != NULL) {
        term->kind = TERM_CALL;
    } else if (bytes_eq_str(word, "true") || bytes_eq_str(word, "false")) {
        term->constant =
            (struct template_value){.kind = DATUM_BOOL, .integer = word.data[0] == 't'};
    } else if (word.len > 0) {
        template_syntax_error(source, "unknown function or action ", word);
    } else {
        template_fail_expected(source, "a value");
    }
}

static struct template_node *read_pipeline(struct template_parser *source);

/* Parses the member accesses, such as .a.b, that follow `term`. */
static struct template_node *parse_member_accesses(struct template_parser *source,
                                                   struct template_node *term)
{
    while (bytes_has_prefix(source->rest, BYTES_LITERAL("."))) {
        const struct bytes word = scan_template_word(source, 1);
        if (term->kind == TERM_CONSTANT || (term->kind == TERM_LABEL && term->operands == NULL)) {
            template_syntax_error(
                source,
                "only the result of fromJson has fields (json joins nested names with _): ", word);
        } else if (word.len == 1) {
            template_fail_expected(source, "the name of a field");
        } else if (term->height > 2 * TEMPLATE_DEPTH_MAX) {
            template_syntax_error(source, "too many nested fields at ", word);
        }
        struct template_node *member = new_template_node(source, TERM_MEMBER);
        member->constant = datum_of_text(bytes_from(word, 1));
        member->operands = term;
        member->height = term->height + 1;
        term = member;
    }
    return term;
}

/* Parses one operand. Sets `*ret_is_open` if the operand is a function name, which may be followed
 * by arguments. */
static struct template_node *read_operand(struct template_parser *source, bool *ret_is_open)
{
    uint8_t c = peek_char(source);
    struct template_node *term = new_template_node(source, TERM_CONSTANT);
    if (accept_symbol(source, "(")) {
        term = read_pipeline(source);
        if (!accept_symbol(source, ")")) {
            template_fail_expected(source, ")");
        }
    } else if (c == '"' || c == '`') {
        term->constant = datum_of_text(read_template_string(source));
    } else if (isdigit(c) || c == '-' || c == '+') {
        term->constant = read_template_number(source);
    } else if (c == '.' || c == '$') {
        struct bytes word = scan_template_word(source, peek_symbol(source, "$.") ? 2 : 1);
        size_t name_at = bytes_find(word, '.') + 1;
        term->kind = name_at < word.len ? TERM_LABEL : TERM_VARIABLE;
        term->index = term->kind == TERM_LABEL
                          ? plan_declare_field(source->plan, bytes_from(word, name_at))
                          : resolve_variable(source, word);
        if (term->kind == TERM_LABEL && c == '.' && find_variable(source, BYTES_LITERAL(".")) > 0) {
            term->constant = datum_of_text(bytes_from(word, 1));
            term->operands = new_template_node(source, TERM_VARIABLE);
            term->operands->index = resolve_variable(source, BYTES_LITERAL("."));
        }
    } else {
        read_function_or_bool(source, term);
    }
    if (c != '(' && bytes_has_prefix(source->rest, BYTES_LITERAL("."))) {
        validate_call_and_compile_regex(source, term);
    }
    term = parse_member_accesses(source, term);
    *ret_is_open = c != '(' && term->kind == TERM_CALL;
    return term;
}

static struct template_node *read_pipeline(struct template_parser *source)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_fail_expected(source, "less nesting");
    }
    struct template_node *piped = NULL;
    do {
        bool is_open = false;
        struct template_node *command = read_operand(source, &is_open);
        struct template_node **end = &command->operands;
        for (bool is_bare = false; is_open && !at_command_end(source); end = &(*end)->next) {
            *end = read_operand(source, &is_bare);
            if (is_bare) {
                validate_call_and_compile_regex(source, *end);
            }
        }
        if (is_open) {
            *end = piped;
            validate_call_and_compile_regex(source, command);
        } else if (piped != NULL) {
            template_fail_expected(source, "a function");
        }
        piped = command;
    } while (accept_symbol(source, "|"));
    source->depth--;
    return piped;
}

static void close_action(struct template_parser *source)
{
    if (accept_symbol(source, "-}}")) {
        (void)peek_char(source);
    } else if (!accept_symbol(source, "}}")) {
        template_fail_expected(source, "}}");
    }
}

/* Consumes the literal text up to the next action, and the action's opening "{{". Returns false if
 * no action follows. */
static bool read_text_and_open_action(struct template_parser *source, struct bytes *ret_text)
{
    size_t at = offset_in_text(source->rest, BYTES_LITERAL("{{"));
    *ret_text = bytes_of(source->rest.data, at == SIZE_MAX ? source->rest.len : at);
    struct bytes rest = bytes_from(source->rest, at == SIZE_MAX ? source->rest.len : at + 2);
    bool trims = rest.len > 1 && rest.data[0] == '-' && isspace(rest.data[1]);
    while (trims && ret_text->len > 0 && isspace(ret_text->data[ret_text->len - 1])) {
        ret_text->len--;
    }
    source->rest = bytes_from(rest, trims);
    return at != SIZE_MAX;
}

enum node_list_terminator {
    LIST_AT_LAST,
    LIST_AT_ELSE,
    LIST_AT_END
};

static enum node_list_terminator read_node_list(struct template_parser *source,
                                                struct template_node **end);

/* Parses a conditional, from after the keyword "if" or "with" up to and including its "end". */

static struct template_node *parse_if_or_with_branches(struct template_parser *source, bool is_with)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_fail_expected(source, "less nesting");
    }
    struct template_node *first = NULL;
    struct template_node **end = &first;
    enum node_list_terminator how = LIST_AT_ELSE;
    do {
        struct template_node *branch = *end = new_template_node(source, TERM_IF);
        branch->operands = read_pipeline(source);
        close_action(source);
        size_t scope = source->variable_count;
        branch->is_with = is_with;
        branch->index = is_with ? declare_variable(source, BYTES_LITERAL(".")) : 0;
        how = read_node_list(source, &branch->then);
        end_scope(source, scope);
        end = &branch->otherwise;
    } while (how == LIST_AT_ELSE && accept_keyword(source, is_with ? "with" : "if"));
    if (how == LIST_AT_ELSE) {
        close_action(source);
        *end = new_template_node(source, TERM_IF);
        how = read_node_list(source, &(*end)->then);
    }
    if (how != LIST_AT_END) {
        template_fail_expected(source, "{{end}}");
    }
    source->depth--;
    return first;
}

/* Parses "$value :=" or "$key, $value :=" if present. `names` gets the key and the value. */
static void read_loop_variables(struct template_parser *source, struct bytes names[2])
{
    const struct bytes before = source->rest;
    if (peek_char(source) == '$') {
        names[1] = scan_template_word(source, 1);
        if (accept_symbol(source, ",") && peek_char(source) == '$') {
            names[0] = names[1];
            names[1] = scan_template_word(source, 1);
        }
    }
    if (!accept_symbol(source, ":=")) {
        names[0].len = names[1].len = 0;
        source->rest = before;
    }
}

/* Parses a loop, from after the keyword "range" up to and including its "end". */
static struct template_node *parse_range_loop(struct template_parser *source)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_fail_expected(source, "less nesting");
    }
    struct bytes names[2] = {BYTES_LITERAL(""), BYTES_LITERAL("")};
    struct template_node *loop = new_template_node(source, TERM_RANGE);
    read_loop_variables(source, names);
    loop->operands = read_pipeline(source);
    close_action(source);
    const size_t scope = source->variable_count;
    loop->index = declare_variable(source, BYTES_LITERAL("."));
    (void)declare_variable(source, names[0]);
    (void)declare_variable(source, names[1]);
    enum node_list_terminator how = read_node_list(source, &loop->then);
    end_scope(source, scope);
    if (how == LIST_AT_ELSE) {
        close_action(source);
        how = read_node_list(source, &loop->otherwise);
    }
    if (how != LIST_AT_END) {
        template_fail_expected(source, "{{end}}");
    }
    source->depth--;
    return loop;
}

/* Parses an action up to, but not including, its closing "}}". Returns NULL if the action is a
 * comment. */

static struct template_node *read_action(struct template_parser *source)
{
    if (accept_symbol(source, "/*")) {
        size_t at = offset_in_text(source->rest, BYTES_LITERAL("*/"));
        source->rest = bytes_from(source->rest, at == SIZE_MAX ? source->rest.len : at + 2);
        return NULL;
    }
    if (accept_keyword(source, "range")) {
        return parse_range_loop(source);
    }
    bool is_with = accept_keyword(source, "with");
    if (is_with || accept_keyword(source, "if")) {
        return parse_if_or_with_branches(source, is_with);
    }
    struct bytes before = source->rest;
    struct bytes name = scan_template_word(source, peek_char(source) == '$');
    bool declares = accept_symbol(source, ":=");
    if (!bytes_has_prefix(name, BYTES_LITERAL("$")) || !(declares || accept_symbol(source, "="))) {
        source->rest = before;
        return read_pipeline(source);
    }
    struct template_node *assign = new_template_node(source, TERM_ASSIGN);
    assign->operands = read_pipeline(source);
    assign->index = declares ? declare_variable(source, name) : resolve_variable(source, name);
    return assign;
}

/* Parses terms until "else", "end" or the end of the template, and returns which was reached. The
 * keyword is consumed, but the "}}" after it is not. */

static enum node_list_terminator read_node_list(struct template_parser *source,
                                                struct template_node **end)
{
    for (;;) {
        struct bytes text;
        bool has_action = read_text_and_open_action(source, &text);
        if (text.len > 0) {
            *end = new_template_node(source, TERM_CONSTANT);
            (*end)->constant = datum_of_text(text);
            end = &(*end)->next;
        }
        if (!has_action) {
            return LIST_AT_LAST;
        }
        bool is_else = accept_keyword(source, "else");
        if (is_else || accept_keyword(source, "end")) {
            return is_else ? LIST_AT_ELSE : LIST_AT_END;
        }
        *end = read_action(source);
        end = *end == NULL ? end : &(*end)->next;
        close_action(source);
    }
}

struct template *template_compile(struct pipeline_compile_context *plan, struct bytes text)
{
    struct template_parser source = {.plan = plan, .rest = text};
    struct template_node *terms = NULL;
    if (read_node_list(&source, &terms) != LIST_AT_LAST) {
        plan_fail(plan, "template: else or end without a matching if");
    }
    struct template *template = plan_alloc(plan, sizeof(*template));
    *template = (struct template){terms, source.variable_count};
    return template;
}

/* ---- running --------------------------------------------------------------------------------- */

struct template_run_state {
    struct text_builder out;
    struct template_value variables[TEMPLATE_VARIABLES_MAX];
    uint32_t iterations;
    bool has_failed;
};

static struct template_value evaluate_node(struct template_run_state *state,
                                           const struct template_node *term)
{
    struct line_fields *fields = state->out.fields;
    if ((term->kind == TERM_MEMBER || term->kind == TERM_LABEL) && term->operands != NULL) {
        const struct template_value whole = evaluate_node(state, term->operands);
        if (term->kind == TERM_MEMBER || whole.kind == DATUM_JSON) {
            return json_find_member(&whole, &term->constant, fields);
        }
    }
    if (term->kind != TERM_CALL) {
        return term->kind == TERM_LABEL      ? datum_of_text(fields->list[term->index].value)
               : term->kind == TERM_VARIABLE ? state->variables[term->index]
                                             : term->constant;
    }
    const struct template_function *function = term->function;
    struct template_value operands[TEMPLATE_OPERANDS_MAX];
    struct template_call call = {
        .fields = fields, .operands = operands, .variant = function->variant, .regex = term->regex};
    for (const struct template_node *each = term->operands; each != NULL; each = each->next) {
        struct template_value operand = operands[call.count++] = evaluate_node(state, each);
        /* "and" and "or" short-circuit: they return the first operand that decides the result. */
        if (function->call == NULL &&
            (each->next == NULL || datum_is_true(&operand) == (function->variant != 0))) {
            return operand;
        }
    }
    if (state->has_failed || !fields_not_aborted_or_canceled(fields) || function->call == NULL) {
        return term->constant;
    }
    struct template_value value = function->call(&call);
    if (call.error != NULL) {
        fields_set_error(fields, "TemplateFormatErr", "%s: %s", function->name, call.error);
        state->has_failed = true;
    }
    return value;
}

static void run_node_list(struct template_run_state *state, const struct template_node *term);

static void run_loop(struct template_run_state *state, const struct template_node *loop)
{
    struct line_fields *fields = state->out.fields;
    struct template_value *variables = &state->variables[loop->index];
    const struct template_value all = evaluate_node(state, loop->operands);
    struct json_member_iterator members = json_members_of(&all, fields);
    const char *error = all.kind != DATUM_JSON && datum_is_true(&all)
                            ? "expected an array or an object from fromJson"
                            : NULL;
    while (error == NULL && !state->has_failed && fields_not_aborted_or_canceled(fields) &&
           json_members_next(&members, &variables[1], &variables[2])) {
        variables[0] = variables[2];
        error = ++state->iterations > TEMPLATE_ITERATIONS_MAX ? "more than 10000 iterations" : NULL;
        run_node_list(state, error == NULL ? loop->then : NULL);
    }
    if (error != NULL) {
        fields_set_error(fields, "TemplateFormatErr", "range: %s", error);
        state->has_failed = true;
    } else if (members.count == 0) {
        run_node_list(state, loop->otherwise);
    }
}

static void run_node_list(struct template_run_state *state, const struct template_node *term)
{
    for (; term != NULL; term = term->next) {
        const struct template_node *branch = term;
        while (term->kind == TERM_IF && branch != NULL && branch->operands != NULL) {
            struct template_value value = evaluate_node(state, branch->operands);
            if (datum_is_true(&value)) {
                if (branch->is_with) {
                    state->variables[branch->index] = value;
                }
                break;
            }
            branch = branch->otherwise;
        }
        if (term->kind == TERM_IF && branch != NULL) {
            run_node_list(state, branch->then);
        } else if (term->kind == TERM_RANGE) {
            run_loop(state, term);
        } else if (term->kind == TERM_ASSIGN) {
            state->variables[term->index] = evaluate_node(state, term->operands);
        } else if (term->kind != TERM_IF) {
            struct template_value value = evaluate_node(state, term);
            text_builder_add(&state->out, datum_to_text(&value, state->out.fields));
        }
    }
}

bool template_run(const struct template *template, struct line_fields *fields,
                  struct bytes *ret_text)
{
    struct template_run_state state;
    state.out = (struct text_builder){.fields = fields};
    state.iterations = 0;
    state.has_failed = false;
    memset(state.variables, 0, template->variable_count * sizeof(state.variables[0]));
    run_node_list(&state, template->terms);
    if (!state.has_failed) {
        *ret_text = text_builder_bytes(&state.out);
    }
    return !state.has_failed;
}
