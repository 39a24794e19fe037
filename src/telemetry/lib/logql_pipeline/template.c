/* Parses the templates of line_format and label_format into a tree, and runs them on log lines. */
#include "logql_pipeline/template.h"

#include "text/text.h"

#include <ctype.h>

enum {
    TEMPLATE_DEPTH_MAX = 16,
    TEMPLATE_VARIABLES_MAX = 32,
    TEMPLATE_ITERATIONS_MAX = 10000 /* of all loops, for one line */
};

enum term_kind {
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

struct term {
    enum term_kind kind;
    struct datum constant;
    uint16_t index; /* index of the field or variable */
    bool is_with;
    const struct template_function *function;
    struct regex_go *regex;
    struct term *operands;
    struct term *then;
    struct term *otherwise;
    unsigned height;
    struct term *next; /* next term in the template, or next operand */
};

struct template
{
    const struct term *terms;
    size_t variable_count;
};

/* ---- parsing --------------------------------------------------------------------------------- */

struct template_source {
    struct plan *plan;
    struct bytes rest;
    unsigned depth;
    /* variable names; a name is cleared when it goes out of scope */
    struct bytes variables[TEMPLATE_VARIABLES_MAX];
    size_t variable_count;
};

static void template_is_wrong(struct template_source *source, const char *what, struct bytes word)
{
    plan_refuse(source->plan, "template: %s%.*s", what, BYTES_PRINT(word));
    source->rest.len = 0;
}

static void template_lacks(struct template_source *source, const char *what)
{
    struct bytes rest = bytes_of(source->rest.data, letters_len(source->rest, 20));
    plan_refuse(source->plan, "template: %s is expected before `%.*s`", what, BYTES_PRINT(rest));
    source->rest.len = 0;
}

/* Skips white space and returns the next byte without consuming it, or 0 at the end. */
static uint8_t sign_ahead(struct template_source *source)
{
    while (source->rest.len > 0 && isspace(source->rest.data[0])) {
        source->rest = bytes_from(source->rest, 1);
    }
    return source->rest.len > 0 ? source->rest.data[0] : 0;
}

static bool signs_are_ahead(struct template_source *source, const char *signs)
{
    return sign_ahead(source) != 0 && bytes_has_prefix(source->rest, bytes_of_str(signs));
}

static bool takes_signs(struct template_source *source, const char *signs)
{
    bool is_there = signs_are_ahead(source, signs);
    source->rest = bytes_from(source->rest, is_there ? strlen(signs) : 0);
    return is_there;
}

/* Consumes and returns the first `len` bytes plus any letters, digits and underscores that
 * follow. */
static struct bytes take_template_word(struct template_source *source, size_t len)
{
    const uint8_t *data = source->rest.data;
    while (len < source->rest.len && (isalnum(data[len]) || data[len] == '_')) {
        len++;
    }
    source->rest = bytes_from(source->rest, len);
    return bytes_of(data, len);
}

static bool takes_keyword(struct template_source *source, const char *keyword)
{
    (void)sign_ahead(source);
    struct bytes before = source->rest;
    bool is_there = bytes_eq_str(take_template_word(source, 0), keyword);
    source->rest = is_there ? source->rest : before;
    return is_there;
}

static struct term *new_term(struct template_source *source, enum term_kind kind)
{
    struct term *term = plan_take(source->plan, sizeof(*term));
    term->kind = kind;
    return term;
}

/* Decodes the next escape sequence, whose backslash was already consumed, and appends the result to
 * `to`. */
static void read_template_escape(struct template_source *source, struct buf *to)
{
    static const char names[] = "abfnrtv\\\"";
    struct bytes rest = source->rest;
    uint8_t c = rest.len > 0 ? rest.data[0] : 0;
    const char *name = c == 0 ? NULL : strchr(names, c);
    size_t len = name != NULL ? 1 : c == 'u' ? 5 : c == 'U' ? 9 : 3;
    int base = isdigit(c) ? 8 : 16;
    uint32_t letter = name == NULL ? 0 : (uint8_t) "\a\b\f\n\r\t\v\\\""[name - names];
    bool is_sound = len <= rest.len && (len > 3 || name != NULL || c == 'x' || isdigit(c));
    for (size_t i = base == 8 ? 0 : 1; is_sound && i < len; i++) {
        int digit = text_hex_digit(rest.data[i]);
        letter = letter * (uint32_t)base + (uint32_t)digit;
        is_sound = digit >= 0 && digit < base && letter <= (len > 3 ? 0x10ffffU : 0xffU);
    }
    uint8_t byte = (uint8_t)letter;
    if (is_sound &&
        (len > 3 ? text_put_letter(letter, to) : buf_append(to, bytes_of(&byte, 1))) == ERR_OK) {
        source->rest = bytes_from(rest, len);
    } else {
        template_lacks(source, "an escape");
    }
}

static struct bytes read_template_string(struct template_source *source)
{
    uint8_t quote = source->rest.data[0];
    source->rest = bytes_from(source->rest, 1);
    struct buf text;
    buf_init(&text, 4 * source->rest.len + 4);
    struct writer to = writer_of(&text);
    for (bool is_closed = false; !is_closed;) {
        if (source->rest.len == 0) {
            template_lacks(source, "the end of a string");
            break;
        }
        uint8_t c = source->rest.data[0];
        source->rest = bytes_from(source->rest, 1);
        is_closed = c == quote;
        if (c == '\\' && quote == '"') {
            read_template_escape(source, &text);
        } else if (!is_closed) {
            write_u8(&to, c);
        }
    }
    struct bytes kept = bytes_of(arena_dup(&source->plan->arena, buf_bytes(&text)), text.len);
    buf_done(&text);
    return kept;
}

static struct datum read_template_number(struct template_source *source)
{
    struct bytes word = take_template_word(source, 1);
    while (source->rest.len > 0 &&
           (source->rest.data[0] == '.' ||
            ((word.data[word.len - 1] | 0x20) == 'e' &&
             (source->rest.data[0] == '-' || source->rest.data[0] == '+')))) {
        word.len += take_template_word(source, 1).len;
    }
    struct datum number = datum_of_text(word);
    if (!logql_read_number(word, LOGQL_NUMBER, &number.real)) {
        template_is_wrong(source, "invalid number: ", word);
    }
    number.whole = datum_whole(&number);
    bool is_real = bytes_find(word, '.') < word.len || bytes_find(word, 'e') < word.len;
    number.kind = is_real ? DATUM_REAL : DATUM_WHOLE;
    return number;
}

static uint16_t declare_variable(struct template_source *source, struct bytes name)
{
    if (source->variable_count == TEMPLATE_VARIABLES_MAX) {
        template_is_wrong(source, "too many variables at ", name);
        return 0;
    }
    source->variables[source->variable_count] = name;
    return (uint16_t)source->variable_count++;
}

/* Returns 1 + the index of the variable, or 0 if none with this name is in scope. */
static size_t find_variable(const struct template_source *source, struct bytes name)
{
    size_t number = source->variable_count;
    while (number > 0 && !bytes_eq(source->variables[number - 1], name)) {
        number--;
    }
    return number;
}

static uint16_t variable_named(struct template_source *source, struct bytes name)
{
    const size_t number = find_variable(source, name);
    if (number == 0) {
        template_is_wrong(source, "undefined variable ", name);
    }
    return (uint16_t)(number > 0 ? number - 1 : 0);
}

static void end_scope(struct template_source *source, size_t scope)
{
    for (; scope < source->variable_count; scope++) {
        source->variables[scope].len = 0;
    }
}

static bool command_ends(struct template_source *source)
{
    uint8_t c = sign_ahead(source);
    return c == 0 || c == '|' || c == ')' || c == '}' || signs_are_ahead(source, "-}}");
}

/* Validates a function call once all its operands are known, and compiles its regular expression if
 * it has one. */
static void finish_call(struct template_source *source, struct term *call)
{
    if (call->kind != TERM_CALL) {
        return;
    }
    const struct template_function *function = call->function;
    size_t count = 0;
    for (const struct term *each = call->operands; each != NULL; each = each->next, count++) {
        call->height = each->height >= call->height ? each->height + 1 : call->height;
    }
    struct bytes name = bytes_of_str(function->name);
    if (count < function->least || count > function->most) {
        template_is_wrong(source, "wrong number of arguments for ", name);
    } else if (call->height > 2 * TEMPLATE_DEPTH_MAX) {
        template_is_wrong(source, "the pipeline is too long at ", name);
    } else if (function->takes_regex && call->operands != NULL) {
        if (call->operands->kind != TERM_CONSTANT || call->operands->constant.kind != DATUM_TEXT) {
            template_is_wrong(source, "a quoted regular expression must follow ", name);
        }
        call->regex = plan_regex(source->plan, call->operands->constant.text, REGEX_GO_PLAIN);
    }
}

static void read_named(struct template_source *source, struct term *term)
{
    struct bytes word = take_template_word(source, 0);
    term->function = template_function_named(word);
    if (source->plan->fields.host == NULL &&
        (bytes_eq_str(word, "now") || bytes_eq_str(word, "toDateInZone"))) {
        template_is_wrong(source, "deletions and alert templates cannot use ", word);
    } else if (term->function != NULL) {
        term->kind = TERM_CALL;
    } else if (bytes_eq_str(word, "true") || bytes_eq_str(word, "false")) {
        term->constant = (struct datum){.kind = DATUM_FLAG, .whole = word.data[0] == 't'};
    } else if (word.len > 0) {
        template_is_wrong(source, "unknown function or action ", word);
    } else {
        template_lacks(source, "a value");
    }
}

static struct term *read_pipe(struct template_source *source);

/* Parses the member accesses, such as .a.b, that follow `term`. */
static struct term *read_members(struct template_source *source, struct term *term)
{
    while (bytes_has_prefix(source->rest, BYTES_LITERAL("."))) {
        const struct bytes word = take_template_word(source, 1);
        if (term->kind == TERM_CONSTANT || (term->kind == TERM_LABEL && term->operands == NULL)) {
            template_is_wrong(
                source,
                "only the result of fromJson has fields (json joins nested names with _): ", word);
        } else if (word.len == 1) {
            template_lacks(source, "the name of a field");
        } else if (term->height > 2 * TEMPLATE_DEPTH_MAX) {
            template_is_wrong(source, "too many nested fields at ", word);
        }
        struct term *member = new_term(source, TERM_MEMBER);
        member->constant = datum_of_text(bytes_from(word, 1));
        member->operands = term;
        member->height = term->height + 1;
        term = member;
    }
    return term;
}

/* Parses one operand. Sets `*ret_is_open` if the operand is a function name, which may be followed
 * by arguments. */
static struct term *read_operand(struct template_source *source, bool *ret_is_open)
{
    uint8_t c = sign_ahead(source);
    struct term *term = new_term(source, TERM_CONSTANT);
    if (takes_signs(source, "(")) {
        term = read_pipe(source);
        if (!takes_signs(source, ")")) {
            template_lacks(source, ")");
        }
    } else if (c == '"' || c == '`') {
        term->constant = datum_of_text(read_template_string(source));
    } else if (isdigit(c) || c == '-' || c == '+') {
        term->constant = read_template_number(source);
    } else if (c == '.' || c == '$') {
        struct bytes word = take_template_word(source, signs_are_ahead(source, "$.") ? 2 : 1);
        size_t name_at = bytes_find(word, '.') + 1;
        term->kind = name_at < word.len ? TERM_LABEL : TERM_VARIABLE;
        term->index = term->kind == TERM_LABEL ? plan_field(source->plan, bytes_from(word, name_at))
                                               : variable_named(source, word);
        if (term->kind == TERM_LABEL && c == '.' && find_variable(source, BYTES_LITERAL(".")) > 0) {
            term->constant = datum_of_text(bytes_from(word, 1));
            term->operands = new_term(source, TERM_VARIABLE);
            term->operands->index = variable_named(source, BYTES_LITERAL("."));
        }
    } else {
        read_named(source, term);
    }
    if (c != '(' && bytes_has_prefix(source->rest, BYTES_LITERAL("."))) {
        finish_call(source, term);
    }
    term = read_members(source, term);
    *ret_is_open = c != '(' && term->kind == TERM_CALL;
    return term;
}

static struct term *read_pipe(struct template_source *source)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_lacks(source, "less nesting");
    }
    struct term *piped = NULL;
    do {
        bool is_open = false;
        struct term *command = read_operand(source, &is_open);
        struct term **end = &command->operands;
        for (bool is_bare = false; is_open && !command_ends(source); end = &(*end)->next) {
            *end = read_operand(source, &is_bare);
            if (is_bare) {
                finish_call(source, *end);
            }
        }
        if (is_open) {
            *end = piped;
            finish_call(source, command);
        } else if (piped != NULL) {
            template_lacks(source, "a function");
        }
        piped = command;
    } while (takes_signs(source, "|"));
    source->depth--;
    return piped;
}

static void close_action(struct template_source *source)
{
    if (takes_signs(source, "-}}")) {
        (void)sign_ahead(source);
    } else if (!takes_signs(source, "}}")) {
        template_lacks(source, "}}");
    }
}

/* Consumes the literal text up to the next action, and the action's opening "{{". Returns false if
 * no action follows. */
static bool open_action(struct template_source *source, struct bytes *ret_text)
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

enum list_end {
    LIST_AT_LAST,
    LIST_AT_ELSE,
    LIST_AT_END
};

static enum list_end read_terms(struct template_source *source, struct term **end);

/* Parses a conditional, from after the keyword "if" or "with" up to and including its "end". */

static struct term *read_branches(struct template_source *source, bool is_with)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_lacks(source, "less nesting");
    }
    struct term *first = NULL;
    struct term **end = &first;
    enum list_end how = LIST_AT_ELSE;
    do {
        struct term *branch = *end = new_term(source, TERM_IF);
        branch->operands = read_pipe(source);
        close_action(source);
        size_t scope = source->variable_count;
        branch->is_with = is_with;
        branch->index = is_with ? declare_variable(source, BYTES_LITERAL(".")) : 0;
        how = read_terms(source, &branch->then);
        end_scope(source, scope);
        end = &branch->otherwise;
    } while (how == LIST_AT_ELSE && takes_keyword(source, is_with ? "with" : "if"));
    if (how == LIST_AT_ELSE) {
        close_action(source);
        *end = new_term(source, TERM_IF);
        how = read_terms(source, &(*end)->then);
    }
    if (how != LIST_AT_END) {
        template_lacks(source, "{{end}}");
    }
    source->depth--;
    return first;
}

/* Parses "$value :=" or "$key, $value :=" if present. `names` gets the key and the value. */
static void read_loop_variables(struct template_source *source, struct bytes names[2])
{
    const struct bytes before = source->rest;
    if (sign_ahead(source) == '$') {
        names[1] = take_template_word(source, 1);
        if (takes_signs(source, ",") && sign_ahead(source) == '$') {
            names[0] = names[1];
            names[1] = take_template_word(source, 1);
        }
    }
    if (!takes_signs(source, ":=")) {
        names[0].len = names[1].len = 0;
        source->rest = before;
    }
}

/* Parses a loop, from after the keyword "range" up to and including its "end". */
static struct term *read_loop(struct template_source *source)
{
    if (++source->depth > TEMPLATE_DEPTH_MAX) {
        template_lacks(source, "less nesting");
    }
    struct bytes names[2] = {BYTES_LITERAL(""), BYTES_LITERAL("")};
    struct term *loop = new_term(source, TERM_RANGE);
    read_loop_variables(source, names);
    loop->operands = read_pipe(source);
    close_action(source);
    const size_t scope = source->variable_count;
    loop->index = declare_variable(source, BYTES_LITERAL("."));
    (void)declare_variable(source, names[0]);
    (void)declare_variable(source, names[1]);
    enum list_end how = read_terms(source, &loop->then);
    end_scope(source, scope);
    if (how == LIST_AT_ELSE) {
        close_action(source);
        how = read_terms(source, &loop->otherwise);
    }
    if (how != LIST_AT_END) {
        template_lacks(source, "{{end}}");
    }
    source->depth--;
    return loop;
}

/* Parses an action up to, but not including, its closing "}}". Returns NULL if the action is a
 * comment. */

static struct term *read_action(struct template_source *source)
{
    if (takes_signs(source, "/*")) {
        size_t at = offset_in_text(source->rest, BYTES_LITERAL("*/"));
        source->rest = bytes_from(source->rest, at == SIZE_MAX ? source->rest.len : at + 2);
        return NULL;
    }
    if (takes_keyword(source, "range")) {
        return read_loop(source);
    }
    bool is_with = takes_keyword(source, "with");
    if (is_with || takes_keyword(source, "if")) {
        return read_branches(source, is_with);
    }
    struct bytes before = source->rest;
    struct bytes name = take_template_word(source, sign_ahead(source) == '$');
    bool declares = takes_signs(source, ":=");
    if (!bytes_has_prefix(name, BYTES_LITERAL("$")) || !(declares || takes_signs(source, "="))) {
        source->rest = before;
        return read_pipe(source);
    }
    struct term *assign = new_term(source, TERM_ASSIGN);
    assign->operands = read_pipe(source);
    assign->index = declares ? declare_variable(source, name) : variable_named(source, name);
    return assign;
}

/* Parses terms until "else", "end" or the end of the template, and returns which was reached. The
 * keyword is consumed, but the "}}" after it is not. */

static enum list_end read_terms(struct template_source *source, struct term **end)
{
    for (;;) {
        struct bytes text;
        bool has_action = open_action(source, &text);
        if (text.len > 0) {
            *end = new_term(source, TERM_CONSTANT);
            (*end)->constant = datum_of_text(text);
            end = &(*end)->next;
        }
        if (!has_action) {
            return LIST_AT_LAST;
        }
        bool is_else = takes_keyword(source, "else");
        if (is_else || takes_keyword(source, "end")) {
            return is_else ? LIST_AT_ELSE : LIST_AT_END;
        }
        *end = read_action(source);
        end = *end == NULL ? end : &(*end)->next;
        close_action(source);
    }
}

struct template *template_of(struct plan *plan, struct bytes text)
{
    struct template_source source = {.plan = plan, .rest = text};
    struct term *terms = NULL;
    if (read_terms(&source, &terms) != LIST_AT_LAST) {
        plan_refuse(plan, "template: else or end without a matching if");
    }
    struct template *template = plan_take(plan, sizeof(*template));
    *template = (struct template){terms, source.variable_count};
    return template;
}

/* ---- running --------------------------------------------------------------------------------- */

struct template_work {
    struct growing out;
    struct datum variables[TEMPLATE_VARIABLES_MAX];
    uint32_t iterations;
    bool has_failed;
};

static struct datum value_of_term(struct template_work *work, const struct term *term)
{
    struct fields *fields = work->out.fields;
    if ((term->kind == TERM_MEMBER || term->kind == TERM_LABEL) && term->operands != NULL) {
        const struct datum whole = value_of_term(work, term->operands);
        if (term->kind == TERM_MEMBER || whole.kind == DATUM_JSON) {
            return json_member(&whole, &term->constant, fields);
        }
    }
    if (term->kind != TERM_CALL) {
        return term->kind == TERM_LABEL      ? datum_of_text(fields->list[term->index].value)
               : term->kind == TERM_VARIABLE ? work->variables[term->index]
                                             : term->constant;
    }
    const struct template_function *function = term->function;
    struct datum operands[TEMPLATE_OPERANDS_MAX];
    struct template_call call = {
        .fields = fields, .operands = operands, .variant = function->variant, .regex = term->regex};
    for (const struct term *each = term->operands; each != NULL; each = each->next) {
        struct datum operand = operands[call.count++] = value_of_term(work, each);
        /* "and" and "or" short-circuit: they return the first operand that decides the result. */
        if (function->call == NULL &&
            (each->next == NULL || datum_is_true(&operand) == (function->variant != 0))) {
            return operand;
        }
    }
    if (work->has_failed || !fields_go_on(fields) || function->call == NULL) {
        return term->constant;
    }
    struct datum value = function->call(&call);
    if (call.wrong != NULL) {
        fields_fail(fields, "TemplateFormatErr", "%s: %s", function->name, call.wrong);
        work->has_failed = true;
    }
    return value;
}

static void run_terms(struct template_work *work, const struct term *term);

static void run_loop(struct template_work *work, const struct term *loop)
{
    struct fields *fields = work->out.fields;
    struct datum *variables = &work->variables[loop->index];
    const struct datum all = value_of_term(work, loop->operands);
    struct json_members members = json_members_of(&all, fields);
    const char *wrong = all.kind != DATUM_JSON && datum_is_true(&all)
                            ? "expected an array or an object from fromJson"
                            : NULL;
    while (wrong == NULL && !work->has_failed && fields_go_on(fields) &&
           json_members_next(&members, &variables[1], &variables[2])) {
        variables[0] = variables[2];
        wrong = ++work->iterations > TEMPLATE_ITERATIONS_MAX ? "more than 10000 iterations" : NULL;
        run_terms(work, wrong == NULL ? loop->then : NULL);
    }
    if (wrong != NULL) {
        fields_fail(fields, "TemplateFormatErr", "range: %s", wrong);
        work->has_failed = true;
    } else if (members.count == 0) {
        run_terms(work, loop->otherwise);
    }
}

static void run_terms(struct template_work *work, const struct term *term)
{
    for (; term != NULL; term = term->next) {
        const struct term *branch = term;
        while (term->kind == TERM_IF && branch != NULL && branch->operands != NULL) {
            struct datum value = value_of_term(work, branch->operands);
            if (datum_is_true(&value)) {
                if (branch->is_with) {
                    work->variables[branch->index] = value;
                }
                break;
            }
            branch = branch->otherwise;
        }
        if (term->kind == TERM_IF && branch != NULL) {
            run_terms(work, branch->then);
        } else if (term->kind == TERM_RANGE) {
            run_loop(work, term);
        } else if (term->kind == TERM_ASSIGN) {
            work->variables[term->index] = value_of_term(work, term->operands);
        } else if (term->kind != TERM_IF) {
            struct datum value = value_of_term(work, term);
            growing_add(&work->out, datum_text(&value, work->out.fields));
        }
    }
}

bool template_run(const struct template *template, struct fields *fields, struct bytes *ret_text)
{
    struct template_work work;
    work.out = (struct growing){.fields = fields};
    work.iterations = 0;
    work.has_failed = false;
    memset(work.variables, 0, template->variable_count * sizeof(work.variables[0]));
    run_terms(&work, template->terms);
    if (!work.has_failed) {
        *ret_text = growing_text(&work.out);
    }
    return !work.has_failed;
}
