/* Finds the list of alternatives that makes up most of a Go pattern, such as the values that
 * Grafana joins for a variable. The pattern need not be valid: compiling it reports the errors. */
#include "regex/regex_priv.h"

#include "mem/mem.h"

#include <ctype.h>
#include <stdlib.h>

enum {
    NESTING_MAX = 4 /* groups around the list */
};

static bool is_at(struct bytes text, size_t at, const char *set)
{
    return at < text.len && text.data[at] != 0 && strchr(set, text.data[at]) != NULL;
}

static size_t len_through(struct bytes text, struct bytes end)
{
    const uint8_t *found = memmem(text.data, text.len, end.data, end.len);
    return found != NULL ? (size_t)(found - text.data) + end.len : text.len;
}

static size_t class_len(struct bytes text)
{
    size_t at = is_at(text, 1, "^") ? 2 : 1;
    for (at += is_at(text, at, "]") ? 1 : 0; at < text.len && text.data[at] != ']';) {
        size_t name_end = at + 2;
        while (is_at(text, name_end, "^abcdefghijklmnopqrstuvwxyz")) {
            name_end++;
        }
        const bool is_named = bytes_has_prefix(bytes_from(text, at), BYTES_LITERAL("[:")) &&
                              is_at(text, name_end, ":") && is_at(text, name_end + 1, "]");
        at = is_named ? name_end + 2 : at + (text.data[at] == '\\' ? 2 : 1);
    }
    return min_u64(at + 1, text.len);
}

/* Returns the length of the group, class, quotation, escape or byte at the start of `text`. */
static size_t item_len(struct bytes text)
{
    size_t at = 0;
    size_t depth = 0;
    do {
        const struct bytes rest = bytes_from(text, at);
        if (rest.data[0] == '\\') {
            at += is_at(rest, 1, "Q") ? len_through(rest, BYTES_LITERAL("\\E"))
                                      : min_u64(2, rest.len);
        } else if (rest.data[0] == '[') {
            at += class_len(rest);
        } else {
            depth += rest.data[0] == '(' ? 1 : 0;
            depth -= rest.data[0] == ')' && depth > 0 ? 1 : 0;
            at++;
        }
    } while (depth > 0 && at < text.len);
    return at;
}

/* Returns the length of the "(", "(?i:", "(?P<name>" or "(?i)" at the start of `group`. */
static size_t opening_len(struct bytes group)
{
    size_t at = 1;
    while (is_at(group, 1, "?") && at < group.len && !is_at(group, at - 1, ":>)")) {
        at++;
    }
    return at;
}

static bool sets_flags(struct bytes item)
{
    return is_at(item, 0, "(") && is_at(item, opening_len(item) - 1, ")");
}

/* Returns the contents of the group that is more than half of `list` and does not repeat, or an
 * empty slice if there is no such group. */
static struct bytes main_group_contents(struct bytes list)
{
    for (struct bytes rest = list; rest.len > 0;) {
        const struct bytes item = bytes_of(rest.data, item_len(rest));
        rest = bytes_from(rest, item.len);
        const bool may_repeat =
            is_at(rest, 0, "*+?{") || bytes_has_prefix(rest, BYTES_LITERAL("\\Q"));
        if (item.len > list.len / 2 && is_at(item, 0, "(") && is_at(item, item.len - 1, ")") &&
            opening_len(item) < item.len && !may_repeat) {
            return bytes_from(bytes_of(item.data, item.len - 1), opening_len(item));
        }
    }
    return bytes_of(NULL, 0);
}

bool regex_find_alternation(struct bytes pattern, struct regex_alternation *ret_alternation)
{
    struct bytes list = pattern;
    for (size_t i = 0; i < NESTING_MAX && main_group_contents(list).len > 0; i++) {
        list = main_group_contents(list);
    }
    if (sets_flags(list)) {
        list = bytes_from(list, opening_len(list));
    }
    /* Flags would reach into the alternatives that follow them. */
    for (struct bytes rest = list; rest.len > 0; rest = bytes_from(rest, item_len(rest))) {
        if (sets_flags(rest)) {
            return false;
        }
    }
    if (list.len == 0) {
        return false;
    }
    const size_t start = (size_t)(list.data - pattern.data);
    *ret_alternation = (struct regex_alternation){bytes_of(pattern.data, start), list,
                                                  bytes_from(pattern, start + list.len)};
    return true;
}

size_t regex_alternatives_len(struct bytes list, size_t len_max)
{
    size_t len = 0;
    for (size_t at = 0; at < list.len; at += item_len(bytes_from(list, at))) {
        if (list.data[at] == '|' && at > len_max) {
            return len > 0 ? len : at;
        }
        len = list.data[at] == '|' ? at : len;
    }
    return list.len > len_max && len > 0 ? len : list.len;
}

static bool has_only_anchors_around(const struct regex_alternation *alternation)
{
    const struct bytes before =
        bytes_from(alternation->before, is_at(alternation->before, 0, "^") ? 1 : 0);
    const struct bytes after = alternation->after;
    return (alternation->before.len == 0 && after.len == 0) ||
           ((bytes_eq_str(before, "(") || bytes_eq_str(before, "(?:")) &&
            (bytes_eq_str(after, ")") || bytes_eq_str(after, ")$")));
}

static int compare_values(const void *left, const void *right)
{
    return bytes_cmp(*(const struct bytes *)left, *(const struct bytes *)right);
}

bool regex_literal_set_init(const struct regex_alternation *alternation,
                            struct regex_literal_set *ret_set)
{
    const struct bytes list = alternation->list;
    size_t count = 1;
    for (size_t at = 0; at < list.len; at++) {
        const bool is_escape = list.data[at] == '\\' && at + 1 < list.len &&
                               list.data[at + 1] < 0x80 && ispunct(list.data[at + 1]);
        if (!is_escape && is_at(list, at, "\\.+*?()[]{}^$")) {
            return false;
        }
        count += list.data[at] == '|' ? 1 : 0;
        at += is_escape ? 1 : 0;
    }
    /* U+FFFD also matches invalid UTF-8. */
    if (!has_only_anchors_around(alternation) ||
        memmem(list.data, list.len, "\xef\xbf\xbd", 3) != NULL) {
        return false;
    }
    struct bytes *values = mem_alloc(count * sizeof(*values) + list.len);
    uint8_t *text = (uint8_t *)(values + count);
    struct bytes *value = values;
    value->data = text;
    for (size_t at = 0; at < list.len; at++) {
        if (list.data[at] == '|') {
            (++value)->data = text;
        } else {
            at += list.data[at] == '\\' ? 1 : 0;
            *text++ = list.data[at];
            value->len++;
        }
    }
    qsort(values, count, sizeof(*values), compare_values);
    *ret_set = (struct regex_literal_set){values, 1};
    for (size_t i = 1; i < count; i++) {
        if (!bytes_eq(values[i], values[ret_set->count - 1])) {
            values[ret_set->count++] = values[i];
        }
    }
    return true;
}

bool regex_literal_set_contains(const struct regex_literal_set *set, struct bytes text)
{
    size_t low = 0;
    size_t high = set->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (bytes_cmp(set->values[middle], text) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < set->count && bytes_eq(set->values[low], text);
}
