/* Expands the embedded templates. Values are inserted as they are, and are not expanded again. */
#include "project_template/project_template.h"

#include "manifest/manifest.h"
#include "text/text.h"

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

const char *project_template_value(const json_t *values, struct bytes key)
{
    const size_t dot = bytes_find(key, '.');
    if (dot < key.len) {
        values = json_object_getn(values, (const char *)key.data, dot);
        key = bytes_from(key, dot + 1);
    }
    return json_string_value(json_object_getn(values, (const char *)key.data, key.len));
}

/* ---- filters --------------------------------------------------------------------------------- */

/* Derives a valid service name: "My_Shop" becomes "my-shop". */
static enum err filter_name(struct bytes text, struct buf *to)
{
    char name[MANIFEST_NAME_MAX];
    size_t len = 0;
    for (size_t i = 0; i < text.len && len < sizeof(name); i++) {
        const uint8_t c = text.data[i] | (text.data[i] >= 'A' && text.data[i] <= 'Z' ? 0x20 : 0);
        if ((c >= 'a' && c <= 'z') || text_is_digit(c)) {
            name[len++] = (char)c;
        } else if (len > 0 && name[len - 1] != '-') {
            name[len++] = '-';
        }
    }
    len -= len > 0 && name[len - 1] == '-' ? 1 : 0;
    return buf_append(to, len > 0 ? bytes_of(name, len) : BYTES_LITERAL("app"));
}

static enum err filter_upper(struct bytes text, struct buf *to)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i];
        TRY(buf_printf(to, "%c", c >= 'a' && c <= 'z' ? c - 'a' + 'A' : (c == '-' ? '_' : c)));
    }
    return ERR_OK;
}

/* Adds quotes if YAML would read the text differently, in a block or in a flow sequence. */
static enum err filter_yaml(struct bytes text, struct buf *to)
{
    bool is_plain = text.len > 0 && strchr("-:*& ", text.data[0]) == NULL &&
                    strchr(": ", text.data[text.len - 1]) == NULL &&
                    memmem(text.data, text.len, ": ", 2) == NULL &&
                    !bytes_eq_nocase(text, BYTES_LITERAL("null"));
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i];
        is_plain = is_plain && (((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || text_is_digit(c) ||
                                strchr(" ./_-$=:*&()", c) != NULL);
    }
    TRY(buf_printf(to, "%s", is_plain ? "" : "'"));
    for (size_t i = 0; i < text.len; i++) {
        TRY(buf_printf(to, "%s%c", text.data[i] == '\'' ? "'" : "", text.data[i]));
    }
    return buf_printf(to, "%s", is_plain ? "" : "'");
}

static enum err filter_list(struct bytes text, struct buf *to)
{
    while (text.len > 0) {
        const size_t len = bytes_find(text, '\n');
        TRY(filter_yaml(bytes_of(text.data, len), to));
        text = bytes_from(text, min_u64(len + 1, text.len));
        TRY(buf_printf(to, "%s", text.len > 0 ? ", " : ""));
    }
    return ERR_OK;
}

static enum err filter_dir(struct bytes text, struct buf *to)
{
    while (text.len > 0 && text.data[text.len - 1] != '/') {
        text.len--;
    }
    return buf_append(to, text);
}

static enum err append_filtered(struct bytes text, struct bytes filter, struct buf *to)
{
    static const struct {
        const char *name;
        enum err (*append)(struct bytes text, struct buf *to);
    } FILTERS[] = {{"|name", filter_name},
                   {"|upper", filter_upper},
                   {"|yaml", filter_yaml},
                   {"|list", filter_list},
                   {"|dir", filter_dir}};

    for (size_t i = 0; i < COUNT_OF(FILTERS); i++) {
        if (bytes_eq_str(filter, FILTERS[i].name)) {
            return FILTERS[i].append(text, to);
        }
    }
    CHECK(filter.len == 0);
    return buf_append(to, text);
}

/* ---- placeholders ---------------------------------------------------------------------------- */

struct placeholder {
    struct bytes before;
    uint8_t sign; /* ?, * or >; otherwise 0 */
    struct bytes key;
    struct bytes filter; /* with its bar, or empty */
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
    const uint8_t sign = strchr("?*>", open[2]) != NULL ? open[2] : 0;
    struct bytes inner = bytes_from(*rest, before + (sign != 0 ? 3 : 2));
    const size_t len = bytes_find(inner, '}');
    const size_t bar = bytes_find(bytes_of(inner.data, len), '|');
    *ret_found = (struct placeholder){bytes_of(rest->data, before), sign, bytes_of(inner.data, bar),
                                      bytes_of(inner.data + bar, len - bar)};
    *rest = bytes_from(inner, len + 2);
    return true;
}

enum err project_template_expand_text(struct bytes text, const json_t *values, struct buf *to)
{
    for (struct placeholder found; take_placeholder(&text, &found);) {
        const char *value = project_template_value(values, found.key);
        TRY(buf_append(to, found.before));
        if (value != NULL && found.sign == 0) {
            TRY(append_filtered(bytes_of_str(value), found.filter, to));
        }
    }
    return buf_append(to, text);
}

static enum err repeat_line(const struct placeholder *found, struct bytes lines, size_t indent,
                            struct buf *to)
{
    while (lines.len > 0) {
        const size_t len = bytes_find(lines, '\n');
        if (len > 0) {
            TRY(buf_printf(to, "%*s%.*s", (int)indent, "", BYTES_PRINT(found->before)));
            TRY(append_filtered(bytes_of(lines.data, len), found->filter, to));
        }
        TRY(buf_printf(to, "\n"));
        lines = bytes_from(lines, min_u64(len + 1, lines.len));
    }
    return ERR_OK;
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
        const char *value = project_template_value(values, found.key);
        if (value == NULL) {
            return ERR_OK;
        }
        if (found.sign == '*') {
            return repeat_line(&found, bytes_of_str(value), indent, to);
        }
    }
    TRY(buf_printf(to, "%*s", line.len > 1 ? (int)indent : 0, ""));
    return project_template_expand_text(line, values, to);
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
