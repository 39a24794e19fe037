/* Implements the stages that rewrite a line or its labels: line_format, label_format and
 * decolorize. */
#include "logql_pipeline/template.h"

static bool run_line_format(const struct step *step, struct fields *fields)
{
    (void)template_run(step->own, fields, &fields->text);
    return true;
}

void step_line_format(struct plan *plan, struct step *step)
{
    step->own = template_of(plan, step->stage->text);
    step->run = run_line_format;
    plan->text_is_changed = true;
}

struct label_format {
    uint16_t field;
    uint16_t from; /* the field to rename; used if `template` is NULL */
    const struct template *template;
    struct bytes made; /* the template's output for the current line */
    bool is_made;
};

static bool run_label_format(const struct step *step, struct fields *fields)
{
    struct label_format *end = (struct label_format *)step->own + step->count;
    bool are_made = false;
    for (struct label_format *each = step->own; each < end; each++) {
        if (each->template == NULL) {
            if (fields->list[each->from].source != FIELD_UNSET) {
                fields_set(fields, each->field, fields->list[each->from].value);
                fields_drop(fields, each->from);
            }
            continue;
        }
        /* Run all templates when the first is reached, so that they all see the same label
         * values. */
        for (struct label_format *later = each; !are_made && later < end; later++) {
            later->is_made =
                later->template != NULL && template_run(later->template, fields, &later->made);
        }
        are_made = true;
        fields_set(fields, each->is_made ? each->field : FIELD_NONE, each->made);
    }
    return true;
}

void step_label_format(struct plan *plan, struct step *step)
{
    step->count = step_count_assigns(plan, step);
    struct label_format *format = step->own = plan_take(plan, step->count * sizeof(*format));
    step->run = run_label_format;
    plan->labels_are_made = true;
    for (const struct logql_assign *each = step->stage->assigns; each != NULL;
         each = each->next, format++) {
        format->field = plan_field(plan, each->name);
        if (each->is_rename) {
            format->from = plan_field(plan, each->text);
        } else {
            format->template = template_of(plan, each->text);
        }
    }
}

static size_t end_of_range(struct bytes text, size_t at, uint8_t low, uint8_t high)
{
    while (at < text.len && text.data[at] >= low && text.data[at] <= high) {
        at++;
    }
    return at;
}

/* Returns the length of the terminal escape sequence at the start of `text`, which begins with ESC,
 * or 0 if the sequence is invalid (ECMA-48 sections 5.4 and 5.6). */
static size_t escape_sequence_len(struct bytes text)
{
    uint8_t kind = text.len > 1 ? text.data[1] : 0;
    if (kind == ']') {
        size_t end = end_of_range(text, 2, ' ', 0xff);
        struct bytes rest = bytes_from(text, end);
        return bytes_has_prefix(rest, BYTES_LITERAL("\a"))       ? end + 1
               : bytes_has_prefix(rest, BYTES_LITERAL("\033\\")) ? end + 2
                                                                 : 0;
    }
    size_t end = kind == '[' ? end_of_range(text, 2, ' ', '?') : end_of_range(text, 1, '!', '/');
    return end < text.len && text.data[end] >= '0' && text.data[end] <= '~' ? end + 1 : 0;
}

static bool run_decolorize(const struct step *step, struct fields *fields)
{
    (void)step;
    struct bytes text = fields->text;
    uint8_t *plain = bytes_find(text, '\033') < text.len ? fields_take(fields, text.len) : NULL;
    size_t len = 0;
    for (size_t at = 0; plain != NULL && at < text.len;) {
        size_t sequence = text.data[at] == '\033' ? escape_sequence_len(bytes_from(text, at)) : 0;
        if (sequence == 0) {
            plain[len++] = text.data[at++];
        }
        at += sequence;
    }
    fields->text = plain != NULL ? bytes_of(plain, len) : text;
    return true;
}

void step_decolorize(struct plan *plan, struct step *step)
{
    step->run = run_decolorize;
    plan->text_is_changed = true;
}
