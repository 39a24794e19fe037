/* Expands the embedded templates. Values are inserted as they are, and are not expanded again. */
#include "project_init/project_template.h"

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

static enum err expand_indented(struct bytes text, size_t indent, const json_t *values,
                                struct buf *to);

static enum err expand_template_line(struct bytes line, size_t indent, const json_t *values,
                                     struct buf *to)
{
    const size_t start = to->len;
    TRY(buf_printf(to, "%*s", line.len > 1 ? (int)indent : 0, ""));
    for (const uint8_t *open; (open = memmem(line.data, line.len, "{{", 2)) != NULL;) {
        const size_t before = (size_t)(open - line.data);
        const bool is_condition = open[2] == '?';
        const struct bytes key = bytes_from(line, before + (is_condition ? 3 : 2));
        const size_t key_len = bytes_find(key, '}');
        if (open[2] == '>') {
            char name[TEMPLATE_NAME_MAX];
            CHECK_OK(bytes_to_cstr(bytes_of(key.data + 1, key_len - 1), name, sizeof(name)));
            to->len = start;
            return expand_indented(project_template_content(name), indent + before, values, to);
        }
        const char *value =
            json_string_value(json_object_getn(values, (const char *)key.data, key_len));
        if (value == NULL) {
            to->len = start;
            return ERR_OK;
        }
        TRY(buf_printf(to, "%.*s%s", (int)before, (const char *)line.data,
                       is_condition ? "" : value));
        line = bytes_from(key, key_len + 2);
    }
    return buf_append(to, line);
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
