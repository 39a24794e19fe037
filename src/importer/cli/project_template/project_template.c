/* Expands the embedded templates. Values are inserted as they are, and are not expanded again. */
#include "project_template/project_template.h"

enum {
    TEMPLATE_NAME_MAX = 64
};

struct bytes project_template_content(const char *name)
{
    size_t i = 0;
    while (i < PROJECT_TEMPLATE_COUNT && strcmp(PROJECT_TEMPLATES[i].name, name) != 0) {
        i++;
    }
    CHECK(i < PROJECT_TEMPLATE_COUNT);
    return PROJECT_TEMPLATES[i].content;
}

static const char *value_of(const json_t *values, struct bytes key)
{
    return json_string_value(json_object_getn(values, (const char *)key.data, key.len));
}

struct placeholder {
    struct bytes before;
    uint8_t sign; /* ? or >; otherwise 0 */
    struct bytes key;
};

/* Removes the next placeholder, and the text before it, from `*rest`. */
static bool take_placeholder(struct bytes *rest, struct placeholder *ret_found)
{
    const uint8_t *open = rest->len > 0 ? memmem(rest->data, rest->len, "{{", 2) : NULL;
    if (open == NULL) {
        return false;
    }
    open += open[2] == '{' ? 1 : 0; /* the first brace belongs to the text */
    const size_t before = (size_t)(open - rest->data);
    const uint8_t sign = strchr("?>", open[2]) != NULL ? open[2] : 0;
    struct bytes inner = bytes_from(*rest, before + (sign != 0 ? 3 : 2));
    const size_t len = bytes_find(inner, '}');
    *ret_found =
        (struct placeholder){bytes_of(rest->data, before), sign, bytes_of(inner.data, len)};
    *rest = bytes_from(inner, len + 2);
    return true;
}

static enum err expand_text(struct bytes text, const json_t *values, struct buf *to)
{
    for (struct placeholder found; take_placeholder(&text, &found);) {
        const char *value = value_of(values, found.key);
        TRY(buf_append(to, found.before));
        if (value != NULL && found.sign == 0) {
            TRY(buf_append(to, bytes_of_str(value)));
        }
    }
    return buf_append(to, text);
}

static enum err expand_indented(struct bytes text, size_t indent, const json_t *values,
                                struct buf *to);

static enum err expand_template_line(struct bytes line, size_t indent, const json_t *values,
                                     struct buf *to)
{
    struct bytes rest = line;
    for (struct placeholder found; take_placeholder(&rest, &found);) {
        if (found.sign == '>') {
            char name[TEMPLATE_NAME_MAX];
            CHECK_OK(bytes_to_cstr(found.key, name, sizeof(name)));
            return expand_indented(project_template_content(name), indent + found.before.len,
                                   values, to);
        }
        if (value_of(values, found.key) == NULL) {
            return ERR_OK;
        }
    }
    TRY(buf_printf(to, "%*s", line.len > 1 ? (int)indent : 0, ""));
    return expand_text(line, values, to);
}

static enum err expand_indented(struct bytes text, size_t indent, const json_t *values,
                                struct buf *to)
{
    while (text.len > 0) {
        const size_t len = min_u64(bytes_find(text, '\n') + 1, text.len);
        TRY(expand_template_line(bytes_of(text.data, len), indent, values, to));
        text = bytes_from(text, len);
    }
    return ERR_OK;
}

enum err project_template_expand(const char *name, const json_t *values, struct buf *to)
{
    return expand_indented(project_template_content(name), 0, values, to);
}
