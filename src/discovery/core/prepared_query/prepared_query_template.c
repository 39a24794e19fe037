/* Substitutes the variables in prepared query templates. Of Consul's template language, HIL, only
 * what the Consul manual shows is supported: there are no operators. */
#include "prepared_query/prepared_query.h"
#include "text/text.h"

struct template_expansion {
    const struct prepared_query_template_values *variables;
    struct bytes prefix;
    struct arena *arena;
    struct err_note *note;
    struct buf text;
};

/* Looks up the value of a template variable. Returns false if the name is unknown. A capture group
 * that the regular expression does not have is empty. */
static bool lookup_template_variable(const struct template_expansion *f, struct bytes name,
                                     struct bytes *ret_value)
{
    const struct bytes call = BYTES_LITERAL("match(");
    struct bytes requested_name = f->variables->requested_name;
    uint64_t group = 0;
    *ret_value = bytes_of(NULL, 0);
    if (bytes_eq_str(name, "name.full")) {
        *ret_value = requested_name;
    } else if (bytes_eq_str(name, "name.prefix")) {
        *ret_value = f->prefix;
    } else if (bytes_eq_str(name, "name.suffix")) {
        *ret_value = bytes_from(requested_name, f->prefix.len);
    } else if (bytes_has_prefix(name, call) && name.data[name.len - 1] == ')') {
        struct bytes number = text_trim(bytes_of(name.data + call.len, name.len - call.len - 1));
        if (text_parse_u64(number, &group) != ERR_OK || group >= PREPARED_QUERY_GROUPS_MAX) {
            return false;
        }
        *ret_value = f->variables->groups[group];
    } else {
        return bytes_eq_str(name, "agent.segment");
    }
    return true;
}

/* Writes `text` to f->text with its variables substituted. */
static enum err expand_text(struct template_expansion *f, struct bytes text)
{
    enum err err = ERR_OK;
    buf_clear(&f->text);
    for (struct bytes rest = text; rest.len > 0 && err == ERR_OK;) {
        size_t taken = 1 + bytes_find(bytes_from(rest, 1), '$');
        struct bytes value = bytes_of(rest.data, taken);
        if (bytes_has_prefix(rest, BYTES_LITERAL("$${"))) {
            taken = 3;
            value = BYTES_LITERAL("${");
        } else if (bytes_has_prefix(rest, BYTES_LITERAL("${"))) {
            taken = 1 + bytes_find(rest, '}');
            if (taken > rest.len || !lookup_template_variable(
                                        f, text_trim(bytes_of(rest.data + 2, taken - 3)), &value)) {
                return err_note_set(f->note, ERR_BAD_INPUT,
                                    "Bad evaluation for '%.*s': the supported variables are "
                                    "${name.full}, ${name.prefix}, ${name.suffix}, "
                                    "${agent.segment} and ${match(0)} to ${match(15)}",
                                    BYTES_PRINT(text));
            }
        }
        err = buf_append(&f->text, value);
        rest = bytes_from(rest, taken);
    }
    return err;
}

static enum err copy_to_arena(struct template_expansion *f, struct bytes text,
                              struct bytes *ret_text)
{
    const uint8_t *copy = arena_dup(f->arena, text);
    *ret_text = bytes_of(copy, copy == NULL ? 0 : text.len);
    return copy == NULL ? ERR_FULL : ERR_OK;
}

static enum err expand_field(struct template_expansion *f, struct bytes *field)
{
    TRY(expand_text(f, *field));
    return copy_to_arena(f, buf_bytes(&f->text), field);
}

/* Substitutes the variables in one of the query's lists. In key-value pairs, only the values are
 * expanded. */
static enum err expand_list(struct template_expansion *f, struct prepared_query *query,
                            enum prepared_query_list_field which)
{
    struct registry_list from = query->lists[which];
    struct registry_list to = {.count = 0};
    struct registry_pair pair;
    struct buf items;
    bool has_pairs = which >= PREPARED_QUERY_NODE_META;
    enum err err = ERR_OK;
    buf_init(&items, PREPARED_QUERY_BODY_MAX);
    while (err == ERR_OK &&
           (has_pairs ? registry_pair_next(&from, &pair) : registry_tag_next(&from, &pair.value))) {
        err = expand_text(f, pair.value);
        pair.value = buf_bytes(&f->text);
        if (err == ERR_OK &&
            (pair.value.len > 0 || which != PREPARED_QUERY_TAGS || !query->removes_empty_tags)) {
            err = has_pairs ? registry_pair_add(&to, &pair, &items)
                            : registry_tag_add(&to, pair.value, &items);
        }
    }
    if (err == ERR_OK) {
        err = copy_to_arena(f, buf_bytes(&items), &to.items);
    }
    query->lists[which] = to;
    buf_done(&items);
    return err;
}

enum err prepared_query_expand_template(struct prepared_query *query,
                                        const struct prepared_query_template_values *variables,
                                        struct arena *arena, struct err_note *note)
{
    CHECK(variables->requested_name.len >= query->name.len);
    struct template_expansion f = {
        .variables = variables, .prefix = query->name, .arena = arena, .note = note};
    buf_init(&f.text, PREPARED_QUERY_BODY_MAX);
    enum err err = expand_field(&f, &query->service);
    if (err == ERR_OK) {
        err = expand_field(&f, &query->near);
    }
    for (size_t i = 0; i < PREPARED_QUERY_LISTS && err == ERR_OK; i++) {
        err = expand_list(&f, query, (enum prepared_query_list_field)i);
    }
    buf_done(&f.text);
    return err;
}
