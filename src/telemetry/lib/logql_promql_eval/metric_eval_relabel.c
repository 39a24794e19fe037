/* Implements the query functions label_replace and label_join. */
#include "logql_promql_eval/metric_eval_priv.h"
#include "regex/regex_go.h"
#include "text/utf8.h"

enum err metric_eval_plan_relabel(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                  struct err_note *note)
{
    if (expr->texts->text.len == 0 || !text_is_utf8(expr->texts->text)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the destination label must have a non-empty UTF-8 name");
    }
    if (expr->kind != QL_CALL || expr->call != QL_CALL_LABEL_REPLACE) {
        return ERR_OK;
    }
    if (evaluation->replace_count == METRIC_EVAL_REPLACES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can use label_replace at most %d times",
                            METRIC_EVAL_REPLACES_MAX);
    }
    size_t number = evaluation->replace_count++;
    evaluation->replaces[number].expr = expr;
    enum err err = regex_go_new(expr->texts->next->next->next->text, REGEX_GO_WHOLE,
                                &evaluation->replaces[number].regex, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "cannot compile the regular expression of label_replace");
    }
    return ERR_OK;
}

/* Writes the new label value for a label_replace call. Returns false if the regular expression does
 * not match the source label. */
static bool write_replaced_label(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                 struct bytes labels, struct writer *to)
{
    size_t number = 0;
    while (evaluation->replaces[number].expr != expr) {
        number++;
    }
    struct regex_go *regex = evaluation->replaces[number].regex;
    const struct ql_line_filter_alternative *replacement = expr->texts->next;
    struct bytes source = labels_get(labels, replacement->next->text);
    bool fits = false;
    if (regex_go_find_first(regex, source, &fits, NULL) != ERR_OK) {
        metric_eval_fail_with_labels(
            evaluation, "the regular expression of label_replace is too expensive; simplify it",
            &(struct interned_labels){.labels = labels});
    }
    for (struct bytes rest = replacement->text; fits && rest.len > 0;) {
        write_raw(to, regex_go_next_replacement_piece(regex, &rest));
    }
    return fits;
}

static void derive_relabeled_labels(struct metric_evaluation *evaluation,
                                    const struct ql_expr *expr, struct bytes labels,
                                    struct bytes other)
{
    (void)other;
    struct writer to = writer_of(&evaluation->value);
    bool is_set = expr->call == QL_CALL_LABEL_JOIN;
    if (is_set) {
        const struct ql_line_filter_alternative *separator = expr->texts->next;
        for (const struct ql_line_filter_alternative *name = separator->next; name != NULL;
             name = name->next) {
            write_raw(&to, labels_get(labels, name->text));
            write_raw(&to, name->next != NULL ? separator->text : BYTES_LITERAL(""));
        }
    } else {
        is_set = write_replaced_label(evaluation, expr, labels, &to);
    }
    metric_eval_fail_if_labels_too_long(evaluation, to.err);
    metric_eval_add_label(evaluation, expr->texts->text, buf_bytes(&evaluation->value));
    for (struct label label; labels_next(&labels, &label);) {
        if (!is_set || !bytes_eq(label.name, expr->texts->text)) {
            metric_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

void metric_eval_relabel(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                         struct instant_vector vector)
{
    for (size_t i = 0; i < vector.count; i++) {
        vector.at[i].set = metric_eval_derive_labels(evaluation, derive_relabeled_labels, expr,
                                                     vector.at[i].set, NULL);
    }
}
