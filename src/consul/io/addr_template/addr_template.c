/* Interprets the syntax of Go's templates: pipelines, parentheses, variables, comments, trim
 * markers, and the actions if, with and range.
 *
 * The interpreter builds no tree. It reads a branch that is not taken with `active` set to false,
 * and reads the body of a range again for each address. DEPTH_MAX bounds the recursion. */
#include "addr_template/addr_template.h"

#include "addr_template/addr_template_priv.h"

#include "text/text.h"

#include <ctype.h>

enum {
    DEPTH_MAX = 16,
    VARIABLES_MAX = 32,
    SHOWN_MAX = 24, /* bytes of the template that an error message quotes */
    ARENA_MAX = 16 * 1024 * 1024,
    BUDGET_STEPS = 500 * 1000 * 1000
};

struct template_variable {
    struct bytes name;
    struct addr_value value;
};

struct template_interpreter {
    struct addr_eval_context env;
    struct bytes rest; /* the unread part of the template */
    struct buf *out;
    bool active;
    unsigned depth;
    struct addr_value dot;
    struct template_variable variables[VARIABLES_MAX];
    size_t variable_count;
};

/* The reason why a block of text and actions ended. */
enum block_terminator {
    STOP_TEXT,
    STOP_ELSE,
    STOP_END
};

/* ---- tokens ---------------------------------------------------------------------------------- */

static enum err fail_expected(const struct template_interpreter *run, const char *what)
{
    return err_note_set(run->env.note, ERR_BAD_INPUT, "the template needs %s at \"%.*s\"", what,
                        BYTES_PRINT(text_truncate(run->rest, SHOWN_MAX)));
}

static void skip_spaces(struct template_interpreter *run)
{
    while (run->rest.len > 0 && isspace(run->rest.data[0])) {
        run->rest = bytes_from(run->rest, 1);
    }
}

static bool next_token_is(struct template_interpreter *run, const char *sign)
{
    skip_spaces(run);
    return bytes_has_prefix(run->rest, bytes_of_str(sign));
}

static bool consume_token(struct template_interpreter *run, const char *sign)
{
    bool found = next_token_is(run, sign);
    run->rest = bytes_from(run->rest, found ? strlen(sign) : 0);
    return found;
}

/* Returns the next name, number or variable without consuming it. Is empty if none follows. */
static struct bytes peek_word(struct template_interpreter *run)
{
    size_t len =
        next_token_is(run, "$") || next_token_is(run, "+") || next_token_is(run, "-") ? 1 : 0;
    while (len < run->rest.len && (isalnum(run->rest.data[len]) || run->rest.data[len] == '_')) {
        len++;
    }
    return bytes_of(run->rest.data, len);
}

static struct bytes consume_word(struct template_interpreter *run)
{
    struct bytes word = peek_word(run);
    run->rest = bytes_from(run->rest, word.len);
    return word;
}

static bool consume_keyword(struct template_interpreter *run, const char *keyword)
{
    return bytes_eq_str(peek_word(run), keyword) && consume_token(run, keyword);
}

static enum err consume_closing_braces(struct template_interpreter *run)
{
    if (consume_token(run, "-}}")) {
        skip_spaces(run);
        return ERR_OK;
    }
    return consume_token(run, "}}") ? ERR_OK : fail_expected(run, "}}");
}

/* Reads a string after its opening quote. In double quotes, \\ and \" are escapes. */
static enum err read_string(struct template_interpreter *run, uint8_t quote,
                            struct addr_value *ret_value)
{
    struct bytes text = run->rest;
    size_t end = 0;
    while (end < text.len && text.data[end] != quote) {
        end += quote == '"' && text.data[end] == '\\' ? 2 : 1;
    }
    if (end >= text.len) {
        return fail_expected(run, "a closing quote");
    }
    uint8_t *copy = arena_alloc(&run->env.arena, end + 1);
    size_t len = 0;
    if (copy == NULL) {
        return ERR_FULL;
    }
    for (size_t i = 0; i < end; i++) {
        bool escapes = quote == '"' && text.data[i] == '\\';
        i += escapes && (text.data[i + 1] == '\\' || text.data[i + 1] == '"') ? 1 : 0;
        copy[len++] = text.data[i];
    }
    run->rest = bytes_from(text, end + 1);
    *ret_value = (struct addr_value){.kind = ADDR_TEXT, .text = bytes_of(copy, len)};
    return ERR_OK;
}

/* ---- variables ------------------------------------------------------------------------------- */

static enum err find_variable(struct template_interpreter *run, struct bytes name,
                              size_t *ret_index)
{
    for (size_t i = run->variable_count; i > 0; i--) {
        if (bytes_eq(run->variables[i - 1].name, name)) {
            *ret_index = i - 1;
            return ERR_OK;
        }
    }
    return err_note_set(run->env.note, ERR_BAD_INPUT, "the variable %.*s is not defined",
                        BYTES_PRINT(name));
}

/* Declares a variable, unless `name` is empty. */
static enum err declare_variable(struct template_interpreter *run, struct bytes name,
                                 struct addr_value value)
{
    if (name.len > 0 && run->variable_count == VARIABLES_MAX) {
        return ERR_FULL;
    }
    if (name.len > 0) {
        run->variables[run->variable_count++] =
            (struct template_variable){.name = name, .value = value};
    }
    return ERR_OK;
}

/* Consumes "$NAME" and `sign` if both follow, and returns the name. Otherwise the name is empty. */
static struct bytes consume_assignment_target(struct template_interpreter *run, const char *sign)
{
    struct bytes before = run->rest;
    struct bytes name = next_token_is(run, "$") ? consume_word(run) : BYTES_LITERAL("");
    if (name.len > 0 && consume_token(run, sign)) {
        return name;
    }
    run->rest = before;
    return BYTES_LITERAL("");
}

/* ---- pipelines ------------------------------------------------------------------------------- */

static enum err evaluate_pipeline(struct template_interpreter *run, struct addr_value *value);

static bool is_function(struct bytes word)
{
    return word.len > 0 && isalpha(word.data[0]);
}

static enum err evaluate_operand(struct template_interpreter *run, struct addr_value *value)
{
    *value = (struct addr_value){.kind = ADDR_TEXT, .text = BYTES_LITERAL("")};
    TRY(addr_charge_eval_steps(&run->env, 1));
    if (consume_token(run, "(")) {
        TRY(evaluate_pipeline(run, value));
        return consume_token(run, ")") ? ERR_OK : fail_expected(run, ")");
    }
    if (consume_token(run, "\"")) {
        return read_string(run, '"', value);
    }
    if (consume_token(run, "`")) {
        return read_string(run, '`', value);
    }
    if (consume_token(run, ".")) {
        *value = run->dot;
        return run->rest.len > 0 && isalpha(run->rest.data[0])
                   ? fail_expected(run, "attr \"NAME\" instead of a field")
                   : ERR_OK;
    }
    struct bytes word = consume_word(run);
    size_t index = 0;
    if (word.len == 0) {
        return fail_expected(run, "a function or a value");
    }
    if (is_function(word)) {
        return run->active ? addr_call_function(&run->env, word, value, 0, value) : ERR_OK;
    }
    if (word.data[0] != '$') {
        *value = (struct addr_value){.kind = ADDR_NUMBER, .text = word};
        return ERR_OK;
    }
    TRY(find_variable(run, word, &index));
    *value = run->variables[index].value;
    return ERR_OK;
}

/* Reads a function call. If `is_piped`, `*value` is passed as the last argument. */
static enum err evaluate_function_call(struct template_interpreter *run, bool is_piped,
                                       struct addr_value *value)
{
    struct addr_value args[ADDR_ARGS_MAX + 1];
    size_t count = 0;
    if (!is_function(peek_word(run))) {
        return fail_expected(run, "a function");
    }
    struct bytes name = consume_word(run);
    while (!next_token_is(run, "|") && !next_token_is(run, ")") && !next_token_is(run, "}}") &&
           !next_token_is(run, "-}}") && run->rest.len > 0) {
        if (count == ADDR_ARGS_MAX) {
            return fail_expected(run, "fewer arguments");
        }
        TRY(evaluate_operand(run, &args[count++]));
    }
    args[count] = *value;
    count += is_piped ? 1 : 0;
    return run->active ? addr_call_function(&run->env, name, args, count, value) : ERR_OK;
}

static enum err evaluate_pipeline(struct template_interpreter *run, struct addr_value *value)
{
    *value = (struct addr_value){.kind = ADDR_TEXT, .text = BYTES_LITERAL("")};
    if (++run->depth > DEPTH_MAX) {
        return ERR_FULL;
    }
    if (is_function(peek_word(run))) {
        TRY(evaluate_function_call(run, false, value));
    } else {
        TRY(evaluate_operand(run, value));
    }
    while (consume_token(run, "|")) {
        TRY(evaluate_function_call(run, true, value));
    }
    run->depth--;
    return ERR_OK;
}

/* ---- actions --------------------------------------------------------------------------------- */

static enum err evaluate_block(struct template_interpreter *run, enum block_terminator *ret_stop);
static enum err evaluate_control_action(struct template_interpreter *run, struct bytes keyword);

/* Reads a block with its own variables and `dot`, and evaluates the block if `is_taken`. */
static enum err evaluate_branch(struct template_interpreter *run, bool is_taken,
                                struct addr_value dot, enum block_terminator *ret_stop)
{
    bool was_active = run->active;
    struct addr_value outer_dot = run->dot;
    size_t outer_count = run->variable_count;
    run->active = was_active && is_taken;
    run->dot = dot;
    TRY(evaluate_block(run, ret_stop));
    run->active = was_active;
    run->dot = outer_dot;
    run->variable_count = outer_count;
    return ERR_OK;
}

/* Reads the body of a range. `index` and `item` name its variables, and may be empty. */
static enum err evaluate_range_loop(struct template_interpreter *run, struct bytes index,
                                    struct bytes item, struct addr_value over,
                                    enum block_terminator *ret_stop)
{
    struct bytes body = run->rest;
    size_t outer_count = run->variable_count;
    size_t count = run->active ? over.list.count : 0;
    if (run->active && over.kind != ADDR_LIST) {
        return fail_expected(run, "a list of addresses for range");
    }
    for (size_t i = 0; i == 0 || i < count; i++) {
        char digits[TEXT_U64_MAX];
        struct addr_value one = {.kind = ADDR_LIST, .text = BYTES_LITERAL("")};
        struct addr_value number = {.kind = ADDR_NUMBER, .text = text_u64(i, digits)};
        one.list = i < count ? (struct addr_list){.at = &over.list.at[i], .count = 1} : one.list;
        number.text.data = arena_dup(&run->env.arena, number.text);
        if (number.text.data == NULL) {
            return ERR_FULL;
        }
        TRY(declare_variable(run, index, number));
        TRY(declare_variable(run, item, one));
        run->rest = body;
        TRY(evaluate_branch(run, i < count, one, ret_stop));
        TRY(addr_charge_eval_steps(&run->env, (body.len - run->rest.len) / 8));
        run->variable_count = outer_count;
    }
    return ERR_OK;
}

/* Reads from after the word "else" to the end of the control action. */
static enum err evaluate_else_branch(struct template_interpreter *run, bool is_taken,
                                     enum block_terminator *ret_stop)
{
    if (bytes_eq_str(peek_word(run), "if") || bytes_eq_str(peek_word(run), "with")) {
        bool was_active = run->active;
        run->active = was_active && is_taken;
        TRY(evaluate_control_action(run, consume_word(run)));
        run->active = was_active;
        *ret_stop = STOP_END;
        return ERR_OK;
    }
    TRY(consume_closing_braces(run));
    return evaluate_branch(run, is_taken, run->dot, ret_stop);
}

/* Reads from after the word "if", "with" or "range" to the matching {{ end }}. */
static enum err evaluate_control_action(struct template_interpreter *run, struct bytes keyword)
{
    bool is_range = bytes_eq_str(keyword, "range");
    struct bytes index = is_range ? consume_assignment_target(run, ",") : BYTES_LITERAL("");
    struct bytes name = consume_assignment_target(run, ":=");
    size_t outer_count = run->variable_count;
    struct addr_value value;
    enum block_terminator stop = STOP_TEXT;
    run->depth++;
    TRY(evaluate_pipeline(run, &value));
    TRY(consume_closing_braces(run));
    if (is_range) {
        TRY(evaluate_range_loop(run, index, name, value, &stop));
    } else {
        TRY(declare_variable(run, name, value));
        TRY(evaluate_branch(run, addr_value_is_truthy(&value),
                            bytes_eq_str(keyword, "with") ? value : run->dot, &stop));
    }
    if (stop == STOP_ELSE) {
        TRY(evaluate_else_branch(run, !addr_value_is_truthy(&value), &stop));
    }
    run->depth--;
    run->variable_count = outer_count;
    return stop == STOP_END ? ERR_OK : fail_expected(run, "{{ end }}");
}

/* Reads an action other than "else" and "end", after its opening braces. */
static enum err evaluate_action(struct template_interpreter *run)
{
    struct bytes word = peek_word(run);
    if (bytes_eq_str(word, "if") || bytes_eq_str(word, "with") || bytes_eq_str(word, "range")) {
        return evaluate_control_action(run, consume_word(run));
    }
    if (consume_token(run, "/*")) {
        while (run->rest.len > 0 && !consume_token(run, "*/")) {
            run->rest = bytes_from(run->rest, min_u64(run->rest.len, 1));
        }
        return consume_closing_braces(run);
    }
    struct bytes declared = consume_assignment_target(run, ":=");
    struct bytes assigned =
        declared.len == 0 ? consume_assignment_target(run, "=") : BYTES_LITERAL("");
    struct addr_value value;
    size_t index = 0;
    TRY(evaluate_pipeline(run, &value));
    TRY(consume_closing_braces(run));
    TRY(declare_variable(run, declared, value));
    if (assigned.len > 0) {
        TRY(find_variable(run, assigned, &index));
        run->variables[index].value = run->active ? value : run->variables[index].value;
    }
    bool prints = run->active && declared.len + assigned.len == 0;
    return prints ? addr_print(&run->env, &value, run->out) : ERR_OK;
}

static enum err evaluate_block(struct template_interpreter *run, enum block_terminator *ret_stop)
{
    for (;;) {
        const uint8_t *open =
            run->rest.len > 0 ? memmem(run->rest.data, run->rest.len, "{{", 2) : NULL;
        struct bytes text = run->rest;
        text.len = open != NULL ? (size_t)(open - text.data) : text.len;
        run->rest = bytes_from(run->rest, text.len + (open != NULL ? 2 : 0));
        bool trims = run->rest.len > 1 && run->rest.data[0] == '-' && isspace(run->rest.data[1]);
        run->rest = bytes_from(run->rest, trims ? 1 : 0);
        while (trims && text.len > 0 && isspace(text.data[text.len - 1])) {
            text.len--;
        }
        if (run->active) {
            TRY(buf_append(run->out, text));
        }
        if (open == NULL || consume_keyword(run, "else")) {
            *ret_stop = open == NULL ? STOP_TEXT : STOP_ELSE;
            return ERR_OK;
        }
        if (consume_keyword(run, "end")) {
            *ret_stop = STOP_END;
            return consume_closing_braces(run);
        }
        TRY(evaluate_action(run));
    }
}

enum err addr_template_render(struct bytes text, struct addr_list all, struct buf *to,
                              struct err_note *note)
{
    struct addr_value root = {.kind = ADDR_LIST, .text = BYTES_LITERAL(""), .list = all};
    struct template_interpreter run = {.env = {.all = all, .budget = BUDGET_STEPS, .note = note},
                                       .rest = text,
                                       .out = to,
                                       .active = true,
                                       .dot = root,
                                       .variables = {{.name = BYTES_LITERAL("$"), .value = root}},
                                       .variable_count = 1};
    enum block_terminator stop = STOP_TEXT;
    arena_init(&run.env.arena, 16 * 1024, ARENA_MAX);
    enum err err = evaluate_block(&run, &stop);
    arena_done(&run.env.arena);
    if (err == ERR_OK && stop != STOP_TEXT) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the template has {{ else }} or {{ end }} without if, with or range");
    }
    return err == ERR_OK || err == ERR_BAD_INPUT
               ? err
               : err_note_set(note, ERR_BAD_INPUT,
                              "the template is too complex, or its result is too long");
}
