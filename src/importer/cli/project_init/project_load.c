/* Converts a project's files to lines that the rules can search. The readers of XML and YAML accept
 * any text, because build tools fill in placeholders that strict parsers reject. */
#include "project_init/project_init_priv.h"
#include "text/text.h"

#include <fnmatch.h>

enum {
    KEY_PATH_MAX = 256,
    /* The time of a search grows with the square of a line's length. */
    SOURCE_LINE_MAX = 2048
};

/* The keys that enclose the current value. Each key ends with a dot. */
struct key_path {
    struct buf text;
    size_t depth;
    size_t start[KEY_PATH_MAX];
    size_t indent[KEY_PATH_MAX];
};

static enum err push_key(struct key_path *path, struct bytes key, size_t indent)
{
    if (path->depth == KEY_PATH_MAX) {
        return ERR_FULL;
    }
    path->start[path->depth] = path->text.len;
    path->indent[path->depth++] = indent;
    return buf_printf(&path->text, "%.*s.", BYTES_PRINT(key));
}

static void pop_key(struct key_path *path)
{
    path->text.len = path->depth > 0 ? path->start[--path->depth] : 0;
}

/* Joins the lines of `value`. In a package's script, a line break also ends a command. */
static enum err append_setting(const struct key_path *path, struct bytes value, struct buf *to)
{
    TRY(buf_append(to, bytes_of(path->text.data, path->text.len - (path->depth > 0 ? 1 : 0))));
    TRY(buf_printf(to, "="));
    const bool is_script = bytes_has_prefix(buf_bytes(&path->text), BYTES_LITERAL("scripts."));
    for (const char *gap = ""; value.len > 0;) {
        struct bytes line = project_take_line(&value);
        if (line.len > 0) {
            const uint8_t last = line.data[line.len - 1];
            line.len -= is_script && last == '\\' ? 1 : 0;
            TRY(buf_printf(to, "%s%.*s", gap, BYTES_PRINT(line)));
            gap = is_script && strchr("&|;\\", last) == NULL ? "; " : " ";
        }
    }
    return buf_printf(to, "\n");
}

static enum err flatten_json(json_t *json, struct key_path *path, struct buf *to)
{
    for (size_t i = 0; i < json_array_size(json); i++) {
        TRY(flatten_json(json_array_get(json, i), path, to));
    }
    for (void *at = json_object_iter(json); at != NULL; at = json_object_iter_next(json, at)) {
        struct bytes key = bytes_of_str(json_object_iter_key(at));
        TRY(push_key(path, project_take_line(&key), 0));
        TRY(flatten_json(json_object_iter_value(at), path, to));
        pop_key(path);
    }
    return json_is_string(json) ? append_setting(path, bytes_of_str(json_string_value(json)), to)
                                : ERR_OK;
}

/* Returns the text before `end`, and removes both from `*rest`. */
static struct bytes take_until(struct bytes *rest, const char *end)
{
    const uint8_t *at = rest->len > 0 ? memmem(rest->data, rest->len, end, strlen(end)) : NULL;
    const struct bytes taken =
        bytes_of(rest->data, at != NULL ? (size_t)(at - rest->data) : rest->len);
    *rest = bytes_from(*rest, at != NULL ? taken.len + strlen(end) : taken.len);
    return taken;
}

static enum err flatten_xml(struct bytes rest, struct key_path *path, struct buf *to)
{
    while (rest.len > 0) {
        const struct bytes value = text_trim(take_until(&rest, "<"));
        TRY(value.len > 0 ? append_setting(path, value, to) : ERR_OK);
        const bool is_comment = bytes_has_prefix(rest, BYTES_LITERAL("!--"));
        const bool is_data = bytes_has_prefix(rest, BYTES_LITERAL("![CDATA["));
        struct bytes tag = take_until(&rest, is_comment ? "-->" : (is_data ? "]]>" : ">"));
        if (tag.len == 0 || strchr("!?", tag.data[0]) != NULL) {
            continue;
        }
        /* A tag with attributes is a value of its parent. Loggers name their files that way. */
        const bool has_attributes = path->depth > 0 && bytes_find(tag, '"') < tag.len;
        TRY(has_attributes ? append_setting(path, tag, to) : ERR_OK);
        if (tag.data[tag.len - 1] == '/') {
            continue;
        }
        if (tag.data[0] == '/') {
            pop_key(path);
            continue;
        }
        tag = project_take_line(&tag);
        tag.len = min_u64(bytes_find(tag, ' '), bytes_find(tag, '\t'));
        TRY(push_key(path, tag, 0));
    }
    return ERR_OK;
}

static struct bytes unquote(struct bytes text)
{
    text = text_trim(text);
    if (text.len > 0 && (text.data[0] == '"' || text.data[0] == '\'')) {
        const struct bytes inner = bytes_from(text, 1);
        return bytes_of(inner.data, bytes_find(inner, text.data[0]));
    }
    return text_trim(take_until(&text, " #"));
}

/* The line "---" precedes each document. An item of a list has the key of the list. */
static enum err flatten_yaml(struct bytes rest, struct key_path *path, struct buf *to)
{
    TRY(buf_printf(to, "---\n"));
    while (rest.len > 0) {
        const uint8_t *start = rest.data;
        struct bytes line = project_take_line(&rest);
        if (line.len == 0 || line.data[0] == '#') {
            continue;
        }
        const bool is_item = bytes_has_prefix(line, BYTES_LITERAL("- "));
        line = text_trim(bytes_from(line, is_item ? 2 : 0));
        const size_t indent = (size_t)(line.data - start);
        while (path->depth > 0 && path->indent[path->depth - 1] >= indent) {
            pop_key(path);
        }
        const size_t colon = bytes_find(line, ':');
        if (bytes_has_prefix(line, BYTES_LITERAL("---"))) {
            TRY(buf_printf(to, "---\n"));
        } else if (colon + 1 == line.len ||
                   (colon < line.len && strchr(" \t", line.data[colon + 1]) != NULL)) {
            const struct bytes value = unquote(bytes_from(line, colon + 1));
            TRY(push_key(path, unquote(bytes_of(line.data, colon)), indent));
            TRY(value.len > 0 && value.data[0] != '#' ? append_setting(path, value, to) : ERR_OK);
        } else {
            TRY(append_setting(path, unquote(line), to));
        }
    }
    return ERR_OK;
}

static enum err flatten_properties(struct bytes rest, struct buf *to)
{
    TRY(buf_printf(to, "---\n"));
    while (rest.len > 0) {
        const struct bytes line = project_take_line(&rest);
        const size_t sign = min_u64(bytes_find(line, '='), bytes_find(line, ':'));
        if (sign < line.len && strchr("#!", line.data[0]) == NULL) {
            const struct bytes key = text_trim(bytes_of(line.data, sign));
            const struct bytes value = text_trim(bytes_from(line, sign + 1));
            TRY(buf_printf(to, "%.*s=%.*s\n", BYTES_PRINT(key), BYTES_PRINT(value)));
        }
    }
    return ERR_OK;
}

/* Keeps the indentation, and removes empty lines, lines longer than `max`, and the white space at
 * the end of each line. */
static enum err append_lines(struct bytes rest, size_t max, struct buf *to)
{
    while (rest.len > 0) {
        const uint8_t *start = rest.data;
        const struct bytes line = project_take_line(&rest);
        if (line.len > 0 && line.len <= max) {
            TRY(buf_printf(to, "%.*s\n", (int)(line.data + line.len - start), (const char *)start));
        }
    }
    return ERR_OK;
}

/* YAML also ends a line at U+0085, U+2028 and U+2029, so they would split a line of the result. */
static void blank_line_separators(struct buf *text, size_t from)
{
    static const char *const SEPARATORS[] = {"\xc2\x85", "\xe2\x80\xa8", "\xe2\x80\xa9"};
    for (size_t i = 0; i < COUNT_OF(SEPARATORS) && from < text->len; i++) {
        const size_t len = strlen(SEPARATORS[i]);
        uint8_t *at = text->data + from;
        while ((at = memmem(at, (size_t)(text->data + text->len - at), SEPARATORS[i], len)) !=
               NULL) {
            memset(at, ' ', len);
        }
    }
}

enum err project_load_file(struct detected_project *p, const char *name, struct buf *to)
{
    const size_t start = to->len;
    const struct bytes text = project_read_file(p, name);
    struct key_path path = {.depth = 0};
    json_t *json = NULL;
    enum err err = ERR_OK;
    buf_init(&path.text, to->max);
    if (fnmatch("*.json", name, 0) == 0) {
        if (text_trim(text).len > 0 && client_parse(text_trim(text), &json) != ERR_OK) {
            project_warn_of_file(p, name, "it is not valid JSON");
        }
        err = flatten_json(json, &path, to);
    } else if (fnmatch("*.xml", name, 0) == 0) {
        err = flatten_xml(text, &path, to);
    } else if (fnmatch("*.yml", name, 0) == 0 || fnmatch("*.yaml", name, 0) == 0) {
        if (project_text_matches(text, "^\t+ *[^#[:space:]]")) {
            project_warn_of_file(p, name,
                                 "it is indented with tabs, which YAML forbids. Use spaces");
        } else {
            err = flatten_yaml(text, &path, to);
        }
    } else if (fnmatch("*.properties", name, 0) == 0) {
        err = flatten_properties(text, to);
    } else {
        /* A long line is minified or generated code, except in a Procfile and the like. */
        const bool is_code = fnmatch("*.@(?([cm])[jt]s?(x)|go|py|php)", name, FNM_EXTMATCH) == 0;
        err = append_lines(text, is_code ? SOURCE_LINE_MAX : SIZE_MAX, to);
    }
    blank_line_separators(to, start);
    json_decref(json);
    buf_done(&path.text);
    return err;
}
