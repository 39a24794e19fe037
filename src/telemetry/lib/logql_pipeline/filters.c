/* Implements the filtering stages: line filters, label filters, `drop` and `keep`. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include <math.h>

enum {
    VALUE_SHOWN_MAX = 60 /* maximum bytes of a label value in __error_details__ */
};

static bool regex_matches_text(struct regex_go *regex, struct bytes text,
                               struct line_fields *fields)
{
    bool found = false;
    if (fields_not_aborted_or_canceled(fields)) {
        fields->err = regex_go_matches(regex, text, &found, fields->note);
    }
    return found;
}

struct string_matcher string_matcher_compile(struct pipeline_compile_context *plan,
                                             enum ql_compare_op op, struct bytes text)
{
    struct string_matcher test = {.text = text, .is_negated = op == QL_NE || op == QL_NRE};
    if (op == QL_RE || op == QL_NRE) {
        test.regex = plan_compile_regex(plan, text, REGEX_GO_WHOLE);
    } else if (op != QL_EQ && op != QL_NE) {
        plan_fail(plan, "strings can only be compared with =, !=, =~ or !~");
    }
    return test;
}

bool string_matcher_matches(const struct string_matcher *test, struct bytes value,
                            struct line_fields *fields)
{
    return test->is_negated != (test->regex == NULL
                                    ? bytes_eq(test->text, value)
                                    : regex_matches_text(test->regex, value, fields));
}

/* ---- line filters ---------------------------------------------------------------------------- */

struct line_filter_operand {
    struct bytes text;
    const struct address_range *addresses;
    struct regex_go *regex;
    const struct pattern_piece *pattern;
};

static bool run_line_filter(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct line_filter_operand *each = step->data;
    bool found = false;
    for (const struct line_filter_operand *end = each + step->count;
         each < end && !found && fields_not_aborted_or_canceled(fields); each++) {
        if (each->addresses != NULL) {
            found = address_range_occurs_in(each->addresses, fields->text);
        } else if (each->regex != NULL) {
            found = regex_matches_text(each->regex, fields->text, fields);
        } else if (step->stage->kind == LOGQL_PATTERN_FILTER) {
            found = pattern_matches(each->pattern, fields->text);
        } else {
            found = offset_in_text(fields->text, each->text) != SIZE_MAX;
        }
    }
    return found != step->stage->is_negated;
}

void prepare_line_filter_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    const struct logql_stage *stage = step->stage;
    for (const struct ql_line_filter_alternative *one = stage->operands; one != NULL;
         one = one->next) {
        step->count++;
    }
    struct line_filter_operand *each = step->data = plan_alloc(plan, step->count * sizeof(*each));
    step->run = run_line_filter;
    bool is_needed = step->count == 1 && !stage->is_negated;
    for (const struct ql_line_filter_alternative *one = stage->operands; one != NULL;
         one = one->next, each++) {
        const struct bytes *needles = &one->text;
        size_t needle_count = 0;
        if (one->is_ip) {
            each->addresses = address_range_compile(plan, one->text);
        } else if (stage->kind == LOGQL_MATCHES) {
            each->regex = plan_compile_regex(plan, one->text, REGEX_GO_ANYWHERE);
            needle_count =
                each->regex == NULL ? 0 : regex_go_required_literals(each->regex, &needles);
        } else if (stage->kind == LOGQL_PATTERN_FILTER) {
            each->pattern = pattern_compile_filter(plan, one->text, is_needed);
        } else {
            each->text = one->text;
            needle_count = 1;
        }
        for (size_t i = 0; is_needed && i < needle_count; i++) {
            plan_add_substring_hint(plan, needles[i]);
        }
    }
}

/* ---- label filters --------------------------------------------------------------------------- */

struct compiled_label_filter {
    const struct logql_label_filter *cond;
    const struct compiled_label_filter *left;
    const struct compiled_label_filter *right;
    uint16_t field;
    struct string_matcher text;
    const struct address_range *addresses;
};

bool read_field_number(struct line_fields *fields, uint16_t field, enum ql_value_unit unit,
                       const char *error, double *ret_number)
{
    struct line_field read = fields->list[field];
    if (ql_read_number(read.value, unit, ret_number)) {
        return true;
    }
    if (error != NULL) {
        read.value.len = read.value.len < VALUE_SHOWN_MAX ? read.value.len : VALUE_SHOWN_MAX;
        fields_set_error(fields, error, "%.*s is \"%.*s\", which is not a %s",
                         BYTES_PRINT(read.name),
                         BYTES_PRINT(read.value.len > 0 ? read.value : BYTES_LITERAL("")),
                         unit == QL_DURATION ? "duration"
                         : unit == QL_BYTES  ? "size"
                                             : "number");
    }
    return false;
}

static bool compare_filter_number(double value, enum ql_compare_op op, double limit)
{
    bool is_less = isless(value, limit);
    bool is_more = isgreater(value, limit);
    bool is_same = !is_less && !is_more && !isunordered(value, limit);
    return op == QL_NE ? !is_same
                       : (is_less && (op == QL_LT || op == QL_LE)) ||
                             (is_more && (op == QL_GT || op == QL_GE)) ||
                             (is_same && op != QL_LT && op != QL_GT);
}

/* Evaluates a label filter. A value that cannot be parsed passes the filter and sets __error__, so
 * only a filter on __error__ removes such a line. */
static bool label_filter_matches(const struct compiled_label_filter *test,
                                 struct line_fields *fields)
{
    const struct logql_label_filter *cond = test->cond;
    if (test->left != NULL) {
        bool left = label_filter_matches(test->left, fields);
        if (left && cond->is_or) {
            return true;
        }
        /* The right operand is evaluated even if the left one is false, because it may set
         * __error__. */
        return label_filter_matches(test->right, fields) && (left || cond->is_or);
    }
    if (!fields_not_aborted_or_canceled(fields)) {
        return false;
    }
    const struct line_field *field = &fields->list[test->field];
    if (cond->unit == QL_TEXT) {
        return string_matcher_matches(&test->text, field->value, fields);
    }
    if (cond->unit == QL_IP) {
        return fields_have_error(fields) ||
               (field->source != FIELD_UNSET &&
                address_range_occurs_in(test->addresses, field->value) == (cond->op == QL_EQ));
    }
    double value = 0;
    const char *error = fields_have_error(fields) ? NULL : "LabelFilterErr";
    return field->source != FIELD_UNSET &&
           (!read_field_number(fields, test->field, cond->unit, error, &value) ||
            compare_filter_number(value, cond->op, cond->number));
}

static bool run_label_filter(const struct pipeline_step *step, struct line_fields *fields)
{
    return label_filter_matches(step->data, fields);
}

static struct compiled_label_filter *compile_label_filter(struct pipeline_compile_context *plan,
                                                          const struct logql_label_filter *cond,
                                                          bool is_needed)
{
    struct compiled_label_filter *test = plan_alloc(plan, sizeof(*test));
    test->cond = cond;
    if (cond->left != NULL) {
        test->left = compile_label_filter(plan, cond->left, is_needed && !cond->is_or);
        test->right = compile_label_filter(plan, cond->right, is_needed && !cond->is_or);
        return test;
    }
    test->field = plan_declare_field(plan, cond->name);
    if (cond->unit == QL_IP) {
        test->addresses = address_range_compile(plan, cond->text);
    } else if (cond->unit == QL_TEXT) {
        test->text = string_matcher_compile(plan, cond->op, cond->text);
    }
    bool is_stored = test->field > FIELD_DETAILS && !bytes_eq(cond->name, LABEL_LEVEL);
    if (is_needed && is_stored && cond->unit == QL_TEXT && cond->op == QL_EQ &&
        cond->text.len > 0 && plan->label_count < PLAN_HINTS_MAX) {
        plan->labels[plan->label_count++] = (struct label){cond->name, cond->text};
    }
    return test;
}

void prepare_label_filter_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    step->data = compile_label_filter(plan, step->stage->cond, !plan->labels_are_made);
    step->run = run_label_filter;
}

/* ---- drop and keep --------------------------------------------------------------------------- */

struct drop_keep_matcher {
    uint16_t field;
    bool is_bare;
    struct string_matcher test;
};

static bool drop_keep_matches(const struct drop_keep_matcher *chosen, struct line_fields *fields)
{
    return chosen->is_bare ||
           string_matcher_matches(&chosen->test, fields->list[chosen->field].value, fields);
}

static bool run_drop(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct drop_keep_matcher *list = step->data;
    for (size_t i = 0; i < step->count; i++) {
        if (drop_keep_matches(&list[i], fields)) {
            fields_drop(fields, list[i].field);
        }
    }
    return true;
}

static bool run_keep(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct drop_keep_matcher *list = step->data;
    bool stays[FIELDS_NAMED_MAX] = {[FIELD_ERROR] = true, [FIELD_DETAILS] = true};
    for (size_t i = 0; i < step->count; i++) {
        stays[list[i].field] |= drop_keep_matches(&list[i], fields);
    }
    for (uint16_t field = 0; field < fields_active_count(fields); field++) {
        if (field >= fields->named || !stays[field]) {
            fields_drop(fields, field);
        }
    }
    return true;
}

void prepare_drop_or_keep_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    const struct ql_matcher *matchers = step->stage->matchers;
    step->count = count_label_matchers(matchers);
    struct drop_keep_matcher *each = step->data = plan_alloc(plan, step->count * sizeof(*each));
    step->run = step->stage->kind == LOGQL_DROP ? run_drop : run_keep;
    for (; matchers != NULL; matchers = matchers->next, each++) {
        each->field = plan_declare_field(plan, matchers->name);
        each->is_bare = matchers->is_bare;
        if (!each->is_bare) {
            each->test = string_matcher_compile(plan, matchers->op, matchers->value);
        }
    }
}
