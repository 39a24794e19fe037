/* Implements the `pattern` and `regexp` parser stages, which extract labels from a line using
 * captures. */
#include "logql_pipeline/logql_pipeline_priv.h"

/* One element of a pattern: either literal text or a <name> capture. The two kinds alternate in the
 * list. */
struct pattern_piece {
    struct bytes text; /* the literal text; empty for a capture */
    uint16_t field;    /* field that receives the capture; FIELD_NONE for <_> */
    struct pattern_piece *next;
};

/* Returns the name of the <name> capture at the start of `text`, or an empty name if the text does
 * not start with a capture. */
static struct bytes peek_capture_name(struct bytes text)
{
    size_t len = 1;
    while (text.data[0] == '<' && len < text.len && text.data[len] != '>' &&
           text.data[len] != '<') {
        len++;
    }
    struct bytes name = bytes_of(text.data + 1, len - 1);
    bool is_one = len > 1 && len < text.len && text.data[len] == '>' && label_name_is_valid(name);
    return bytes_of(name.data, is_one ? name.len : 0);
}

/* Splits a pattern into literal texts and captures. Sets `*ret_names` to the number of named
 * captures. */
static struct pattern_piece *parse_pattern(struct pipeline_compile_context *plan, struct bytes text,
                                           size_t *ret_names)
{
    struct pattern_piece before = {.text = BYTES_LITERAL("<")};
    struct pattern_piece *last = &before;
    bool is_taken[FIELDS_NAMED_MAX] = {false};
    *ret_names = 0;
    while (text.len > 0 && plan->err == ERR_OK) {
        struct bytes name = peek_capture_name(text);
        if (name.len > 0 && last->text.len == 0) {
            plan_fail(plan, "the pattern needs literal text before <%.*s>", BYTES_PRINT(name));
        }
        if (name.len > 0 || last == &before || last->text.len == 0) {
            last = last->next = plan_alloc(plan, sizeof(*last));
            *last = (struct pattern_piece){.text = bytes_of(text.data, 0), .field = FIELD_NONE};
        }
        if (name.len > 0 && !bytes_eq_str(name, "_")) {
            last->field = plan_declare_field(plan, name);
            if (is_taken[last->field]) {
                plan_fail(plan, "the pattern contains <%.*s> twice", BYTES_PRINT(name));
            }
            is_taken[last->field] = true;
            ++*ret_names;
        }
        last->text.len += name.len == 0;
        text = bytes_from(text, name.len > 0 ? name.len + 2 : 1);
    }
    return before.next;
}

const struct pattern_piece *pattern_compile_filter(struct pipeline_compile_context *plan,
                                                   struct bytes text, bool is_needed)
{
    size_t names = 0;
    const struct pattern_piece *pattern = parse_pattern(plan, text, &names);
    if (names > 0) {
        plan_fail(plan,
                  "a line filter pattern can only use <_>; use `| pattern` for named captures");
    }
    for (const struct pattern_piece *each = pattern; is_needed && each != NULL; each = each->next) {
        plan_add_substring_hint(plan, each->text);
    }
    return pattern;
}

/* True if `text` matches the pattern of a line filter. As in Loki, each literal is matched at its
 * first occurrence, a leading literal may occur anywhere in the text, and <_> must match at least
 * one byte. */
bool pattern_matches(const struct pattern_piece *pattern, struct bytes text)
{
    bool is_open = false;
    for (; pattern != NULL; pattern = pattern->next) {
        size_t at = offset_in_text(text, pattern->text);
        if (at == SIZE_MAX || (is_open && at == 0)) {
            return false;
        }
        is_open = pattern->text.len == 0;
        text = bytes_from(text, at + pattern->text.len);
    }
    return is_open == (text.len > 0);
}

static void set_label_from_capture(struct line_fields *fields, uint16_t field, struct bytes value)
{
    field = fields_add_suffix_if_name_taken(fields, field);
    if (field != FIELD_NONE && !fields->list[field].was_parsed) {
        fields_set(fields, field, value);
    }
}

static bool run_pattern(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct pattern_piece *piece = step->data;
    struct bytes text = fields->text;
    if (text.len == 0 || !bytes_has_prefix(text, piece->text)) {
        return true;
    }
    text = bytes_from(text, piece->text.len);
    for (piece = piece->text.len > 0 ? piece->next : piece; piece != NULL;
         piece = piece->next->next) {
        size_t at = piece->next == NULL ? SIZE_MAX : offset_in_text(text, piece->next->text);
        set_label_from_capture(fields, piece->field,
                               bytes_of(text.data, at < text.len ? at : text.len));
        if (at == SIZE_MAX) {
            break;
        }
        text = bytes_from(text, at + piece->next->text.len);
    }
    return true;
}

void prepare_pattern_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    size_t names = 0;
    step->data = parse_pattern(plan, step->stage->text, &names);
    step->run = run_pattern;
    plan->labels_are_made = true;
    if (names == 0) {
        plan_fail(plan, "a pattern needs at least one <name>");
    }
}

struct named_groups {
    struct regex_go *regex;
    uint16_t fields[]; /* the field for each capture group, starting with group 1 */
};

static bool run_regexp(const struct pipeline_step *step, struct line_fields *fields)
{
    const struct named_groups *groups = step->data;
    bool found = false;
    fields->err = regex_go_find_first(groups->regex, fields->text, &found, fields->note);
    for (size_t i = 0; found && i < step->count; i++) {
        set_label_from_capture(fields, groups->fields[i], regex_go_group(groups->regex, i + 1));
    }
    return true;
}

void prepare_regexp_step(struct pipeline_compile_context *plan, struct pipeline_step *step)
{
    struct regex_go *regex = plan_compile_regex(plan, step->stage->text, REGEX_GO_PLAIN);
    step->count = regex == NULL ? 0 : regex_go_group_count(regex);
    struct named_groups *groups =
        plan_alloc(plan, sizeof(*groups) + step->count * sizeof(uint16_t));
    groups->regex = regex;
    step->data = groups;
    step->run = run_regexp;
    plan->labels_are_made = true;
    bool has_name = false;
    for (size_t i = 0; i < step->count; i++) {
        struct bytes name = regex_go_group_name(regex, i + 1);
        groups->fields[i] = name.len > 0 ? plan_declare_field(plan, name) : FIELD_NONE;
        has_name |= name.len > 0;
        if (name.len > 0 && !label_name_is_valid(name)) {
            plan_fail(plan, "%.*s is not a valid label name", BYTES_PRINT(name));
        }
    }
    if (!has_name) {
        plan_fail(plan, "regexp needs at least one named group: (?P<name>...)");
    }
}
