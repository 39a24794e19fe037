/* Writes a JSON tree as YAML for people to read and edit. */
#include "compose/compose_priv.h"

#include "text/utf8.h"

#include <stdio.h>

enum {
    LINE_COLUMNS = 100
};

/* True if YAML reads `text` as this string without quotes, also inside of brackets. */
static bool is_plain_yaml_scalar(struct bytes text)
{
    static const char PLAIN[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
                                "./_-=+:@ ";
    const char *at = (const char *)text.data;
    return text.len > 0 && strspn(at, PLAIN) == text.len && strchr("-=:@ ", at[0]) == NULL &&
           strchr(": ", at[text.len - 1]) == NULL && strstr(at, ": ") == NULL &&
           !bytes_eq_nocase(text, BYTES_LITERAL("null"));
}

/* `text` is valid UTF-8 and ends with a zero byte, like every string of jansson. */
static void write_scalar(struct writer *w, struct bytes text)
{
    if (is_plain_yaml_scalar(text)) {
        write_raw(w, text);
        return;
    }
    write_u8(w, '"');
    while (text.len > 0) {
        const struct bytes letter = bytes_of(text.data, max_u64(text_letter_len(text), 1));
        const unsigned code = text_code_point(letter);
        /* YAML reads U+2028 and U+2029 as line breaks, and forbids the other three. */
        const bool is_special =
            code == 0x2028 || code == 0x2029 || code == 0xfeff || code == 0xfffe || code == 0xffff;
        char escape[16];
        if (code == '"' || code == '\\' || code == '\n') {
            write_u8(w, '\\');
            write_u8(w, code == '\n' ? 'n' : (uint8_t)code);
        } else if (is_special || text_shown_len(text) == 0) {
            (void)snprintf(escape, sizeof(escape), code > 0xffff ? "\\U%08x" : "\\u%04x", code);
            write_raw(w, bytes_of_str(escape));
        } else {
            write_raw(w, letter);
        }
        text = bytes_from(text, letter.len);
    }
    write_u8(w, '"');
}

/* Writes a value on one line. */
static void write_flow_style(struct compose_project *project, struct writer *w, json_t *value)
{
    const char *key;
    json_t *item;
    size_t count = 0;
    if (json_is_object(value)) {
        write_u8(w, '{');
        json_object_foreach(value, key, item)
        {
            write_raw(w, bytes_of(", ", count++ > 0 ? 2 : 0));
            write_scalar(w, bytes_of_str(key));
            write_raw(w, BYTES_LITERAL(": "));
            write_flow_style(project, w, item);
        }
        write_u8(w, '}');
    } else if (json_is_array(value)) {
        write_u8(w, '[');
        json_array_foreach(value, count, item)
        {
            write_raw(w, bytes_of(", ", count > 0 ? 2 : 0));
            write_flow_style(project, w, item);
        }
        write_u8(w, ']');
    } else if (json_is_string(value)) {
        write_scalar(w, json_in_text(value));
    } else if (json_is_number(value)) {
        write_raw(w, bytes_of_str(compose_sprintf(project, "%.15g", json_number_value(value))));
    } else {
        write_raw(w, bytes_of_str(json_is_null(value)   ? "null"
                                  : json_is_true(value) ? "true"
                                                        : "false"));
    }
}

/* A service, its environment and mappings that contain mappings have a line for each key. */
static bool needs_block_style(const char *key, json_t *value)
{
    const char *name;
    json_t *item;
    json_object_foreach(value, name, item)
    {
        if (json_is_object(item) || strcmp(key, "env") == 0 || strcmp(name, "image") == 0) {
            return true;
        }
    }
    return false;
}

/* Writes a script of `backup` as a literal block. Returns false for any other value. */
static bool write_script(struct writer *w, const char *prefix, const char *key, struct bytes text)
{
    bool is_script =
        (strcmp(key, "dump") == 0 || strcmp(key, "restore") == 0 || strcmp(key, "verify") == 0) &&
        text.len > 2 && text.data[0] > ' ' && text.data[text.len - 2] > ' ' &&
        text.data[text.len - 1] == '\n';
    for (size_t i = 0; is_script && i < text.len; i++) {
        is_script = text.data[i] == '\n' || (text.data[i] >= ' ' && text.data[i] <= '~');
    }
    write_raw(w, bytes_of_str(is_script ? " |\n" : ""));
    while (is_script && text.len > 0) {
        const size_t len = bytes_find(text, '\n') + 1;
        write_raw(w, bytes_of_str(prefix));
        write_raw(w, bytes_of(text.data, len));
        text = bytes_from(text, len);
    }
    return is_script;
}

void compose_write_yaml(struct compose_project *project, struct writer *w, const char *prefix,
                        json_t *map)
{
    const char *deeper = compose_sprintf(project, "%s  ", prefix);
    const char *key;
    json_t *value;
    json_object_foreach(map, key, value)
    {
        const size_t line_start = w->to->len;
        write_raw(w, bytes_of_str(prefix));
        write_scalar(w, bytes_of_str(key));
        write_u8(w, ':');
        if (write_script(w, deeper, key, json_in_text(value))) {
            continue;
        }
        const size_t value_start = w->to->len;
        write_u8(w, ' ');
        write_flow_style(project, w, value);
        const bool has_items = json_object_size(value) + json_array_size(value) > 0;
        if (has_items &&
            (w->to->len - line_start > LINE_COLUMNS || needs_block_style(key, value))) {
            w->to->len = value_start;
            write_u8(w, '\n');
            for (size_t i = 0; i < json_array_size(value); i++) {
                write_raw(w, bytes_of_str(compose_sprintf(project, "%s- ", deeper)));
                write_flow_style(project, w, json_array_get(value, i));
                write_u8(w, '\n');
            }
            compose_write_yaml(project, w, deeper, value);
        } else {
            write_u8(w, '\n');
        }
    }
}
