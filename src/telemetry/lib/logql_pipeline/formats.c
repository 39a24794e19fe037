/* Implements the stages that rewrite a line or its labels: line_format, label_format and
 * decolorize. */
#include "logql_pipeline/template.h"
#include "text/escape.h"

static bool run_line_format(const struct pipeline_step *step, struct line_fields *fields)
{
    (void)template_run(step->data, fields, &fields->text);
    return true;
}

void prepare_line_format_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->data = template_compile(plan, step->stage->text);
    step->run = run_line_format;
    plan->text_is_changed = true;
}

struct label_format_assignment {
    uint16_t field;
    uint16_t from; /* the field to rename; used if `template` is NULL */
    const struct template *template;
    struct bytes made; /* the template's output for the current line */
    bool is_made;
};

static bool run_label_format(const struct pipeline_step *step, struct line_fields *fields)
{
    struct label_format_assignment *end =
        (struct label_format_assignment *)step->data + step->count;
    bool are_made = false;
    for (struct label_format_assignment *each = step->data; each < end; each++) {
        if (each->template == NULL) {
            if (fields->list[each->from].source != FIELD_UNSET) {
                fields_set(fields, each->field, fields->list[each->from].value);
                fields_drop(fields, each->from);
            }
            continue;
        }
        /* Run all templates when the first is reached, so that they all see the same label
         * values. */
        for (struct label_format_assignment *later = each; !are_made && later < end; later++) {
            later->is_made =
                later->template != NULL && template_run(later->template, fields, &later->made);
        }
        are_made = true;
        fields_set(fields, each->is_made ? each->field : FIELD_NONE, each->made);
    }
    return true;
}

void prepare_label_format_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->count = step_count_assignments(plan, step);
    struct label_format_assignment *format = step->data =
        plan_alloc(plan, step->count * sizeof(*format));
    step->run = run_label_format;
    plan->labels_are_made = true;
    for (const struct logql_assignment *each = step->stage->assigns; each != NULL;
         each = each->next, format++) {
        format->field = plan_declare_field(plan, each->name);
        if (each->is_rename) {
            format->from = plan_declare_field(plan, each->text);
        } else {
            format->template = template_compile(plan, each->text);
        }
    }
}

static bool run_decolorize(const struct pipeline_step *step, struct line_fields *fields)
{
    (void)step;
    struct bytes text = fields->text;
    uint8_t *plain = bytes_find(text, '\033') < text.len ? fields_alloc(fields, text.len) : NULL;
    fields->text = plain != NULL ? text_strip_escapes(text, plain) : text;
    return true;
}

void prepare_decolorize_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->run = run_decolorize;
    plan->text_is_changed = true;
}
