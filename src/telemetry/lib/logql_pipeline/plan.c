/* Provides the helpers for preparing pipeline stages: allocation, fields, regular expressions, scan
 * hints and errors. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include <stdarg.h>
#include <stdio.h>

void *plan_alloc(struct pipeline_compile_context *plan, size_t size)
{
    /* The arena needs no limit, because its size depends on the query, whose length is limited. */
    void *memory = arena_alloc(&plan->arena, size);
    CHECK(memory != NULL);
    return memset(memory, 0, size);
}

void plan_fail(struct pipeline_compile_context *plan, const char *format, ...)
{
    if (plan->err != ERR_OK) {
        return;
    }
    char why[ERR_NOTE_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(why, sizeof(why), format, arguments);
    va_end(arguments);
    plan->err = err_note_set(plan->note, ERR_BAD_INPUT, "%s", why);
}

uint16_t plan_declare_field(struct pipeline_compile_context *plan, struct bytes name)
{
    uint16_t field = FIELD_ERROR;
    if (plan->err == ERR_OK) {
        plan->err = fields_declare_query_label(&plan->fields, name, &field, plan->note);
    }
    return field;
}

struct regex_go *plan_compile_regex(struct pipeline_compile_context *plan, struct bytes pattern,
                                    enum regex_go_match_mode mode)
{
    struct regex_go *regex = NULL;
    if (plan->regex_count == PLAN_REGEXES_MAX) {
        plan_fail(plan, "a pipeline can have at most %d regular expressions", PLAN_REGEXES_MAX);
    }
    if (plan->err == ERR_OK) {
        plan->err = regex_go_new(pattern, mode, &regex, plan->note);
        plan->regexes[plan->regex_count++] = regex;
    }
    return regex;
}

void plan_add_substring_hint(struct pipeline_compile_context *plan, struct bytes needle)
{
    if (!plan->text_is_changed && needle.len > 0 && plan->needle_count < PLAN_HINTS_MAX) {
        plan->needles[plan->needle_count++] = needle;
    }
}

size_t step_count_assignments(struct pipeline_compile_context *plan,
                              const struct pipeline_step *step)
{
    size_t count = 0;
    for (const struct logql_assignment *each = step->stage->assigns; each != NULL;
         each = each->next) {
        count++;
    }
    if (count > PLAN_ASSIGNS_MAX) {
        plan_fail(plan, "a stage can set at most %d labels by name", PLAN_ASSIGNS_MAX);
    }
    return count;
}

size_t count_label_matchers(const struct ql_matcher *matcher)
{
    size_t count = 0;
    for (; matcher != NULL; matcher = matcher->next) {
        count++;
    }
    return count;
}
