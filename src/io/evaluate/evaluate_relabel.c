/* label_replace and label_join.
 *
 * Place: io. A replacement has $1, $name and ${name} for groups and $$ for a dollar, as in Go. */
#include "evaluate/evaluate_priv.h"
#include "regex/regex_go.h"
#include "text/text.h"

enum err evaluate_plan_relabel(struct evaluation *evaluation, const struct logql_expr *expr,
                               struct err_note *note)
{
    struct bytes name = expr->texts->text;
    for (size_t len = 1; len > 0 && name.len > 0; name = bytes_from(name, len)) {
        len = text_letter_len(name);
    }
    if (expr->texts->text.len == 0 || name.len > 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the label to set needs a name, in UTF-8");
    }
    if (expr->call != LOGQL_CALL_LABEL_REPLACE) {
        return ERR_OK;
    }
    if (evaluation->replace_count == EVALUATE_REPLACES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query has label_replace at most %d times",
                            EVALUATE_REPLACES_MAX);
    }
    size_t number = evaluation->replace_count++;
    evaluation->replaces[number].expr = expr;
    enum err err = regex_go_new(expr->texts->next->next->next->text, REGEX_GO_WHOLE,
                                &evaluation->replaces[number].regex, note);
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "the expression of label_replace");
}

/* Takes what follows a dollar off the text; empty, and nothing is taken: it names no group. */
static struct bytes take_group_name(struct bytes *text)
{
    size_t brace = text->len > 0 && text->data[0] == '{';
    size_t end = brace;
    while (end < text->len && (label_name_is_valid(bytes_of(text->data + end, 1)) ||
                               (text->data[end] >= '0' && text->data[end] <= '9'))) {
        end++;
    }
    if (end == brace || (brace && (end == text->len || text->data[end] != '}'))) {
        return bytes_of(NULL, 0);
    }
    struct bytes name = bytes_of(text->data + brace, end - brace);
    *text = bytes_from(*text, end + brace);
    return name;
}

static struct bytes group_called(const struct regex_go *regex, struct bytes name)
{
    uint64_t group = 1;
    if (text_parse_u64(name, &group) != ERR_OK) {
        while (group <= regex_go_groups(regex) && !bytes_eq(regex_go_name(regex, group), name)) {
            group++;
        }
    }
    return regex_go_group(regex, group);
}

static void expand_replacement(const struct regex_go *regex, struct bytes text, struct writer *to)
{
    for (;;) {
        size_t dollar = bytes_find(text, '$');
        write_raw(to, bytes_of(text.data, dollar));
        if (dollar == text.len) {
            return;
        }
        text = bytes_from(text, dollar + 1);
        struct bytes name = take_group_name(&text);
        if (name.len == 0) {
            write_u8(to, '$');
            text = bytes_from(text, text.len > 0 && text.data[0] == '$');
        } else {
            write_raw(to, group_called(regex, name));
        }
    }
}

/* False: the expression does not fit. */
static bool write_replaced(struct evaluation *evaluation, const struct logql_expr *expr,
                           struct bytes labels, struct writer *to)
{
    size_t number = 0;
    while (evaluation->replaces[number].expr != expr) {
        number++;
    }
    struct regex_go *regex = evaluation->replaces[number].regex;
    const struct logql_operand *replacement = expr->texts->next;
    struct bytes source = labels_get(labels, replacement->next->text);
    bool fits = false;
    if (regex_go_first(regex, source, &fits, NULL) != ERR_OK) {
        evaluate_refuse(evaluation, "the expression of label_replace costs too much; simplify it",
                        &(struct label_set){.labels = labels});
    } else if (fits) {
        expand_replacement(regex, replacement->text, to);
    }
    return fits;
}

static void labels_with_one_set(struct evaluation *evaluation, const struct logql_expr *expr,
                                struct bytes labels, struct bytes other)
{
    (void)other;
    struct writer to = writer_of(&evaluation->value);
    bool is_set = expr->call == LOGQL_CALL_LABEL_JOIN;
    if (is_set) {
        const struct logql_operand *separator = expr->texts->next;
        for (const struct logql_operand *name = separator->next; name != NULL; name = name->next) {
            write_raw(&to, labels_get(labels, name->text));
            write_raw(&to, name->next != NULL ? separator->text : BYTES_LITERAL(""));
        }
    } else {
        is_set = write_replaced(evaluation, expr, labels, &to);
    }
    evaluate_check_labels(evaluation, to.err);
    evaluate_add_label(evaluation, expr->texts->text, buf_bytes(&evaluation->value));
    for (struct label label; labels_next(&labels, &label);) {
        if (!is_set || !bytes_eq(label.name, expr->texts->text)) {
            evaluate_add_label(evaluation, label.name, label.value);
        }
    }
}

void evaluate_relabel(struct evaluation *evaluation, const struct logql_expr *expr,
                      struct vector vector)
{
    for (size_t i = 0; i < vector.count; i++) {
        vector.at[i].set =
            evaluate_derive(evaluation, labels_with_one_set, expr, vector.at[i].set, NULL);
    }
}
