/* Decodes the parameters of Nacos requests. */
#include "nacos/nacos_params.h"

#include "http/http_query.h"
#include "text/text.h"

enum {
    JSON_NESTING_MAX = 32,
    NAME_SHOWN_MAX = 64
};

static enum err reject_size(struct err_note *note)
{
    (void)err_note_set(note, ERR_FULL, "the request needs too much memory");
    return ERR_FULL;
}

static enum err allocate_params(size_t count, struct arena *arena, struct nacos_params *ret_params,
                                struct err_note *note)
{
    if (count > NACOS_PARAMS_MAX) {
        (void)err_note_set(note, ERR_BAD_INPUT, "the request has %zu parameters; the limit is %d",
                           count, NACOS_PARAMS_MAX);
        return ERR_BAD_INPUT;
    }
    *ret_params =
        (struct nacos_params){arena_alloc(arena, (count + 1) * sizeof(*ret_params->at)), 0};
    return ret_params->at == NULL ? reject_size(note) : ERR_OK;
}

static void add_param(struct nacos_params *params, struct bytes name, struct bytes value)
{
    params->at[params->count++] =
        (struct nacos_param){name, value.len > 0 ? value : BYTES_LITERAL("")};
}

static size_t count_form_params(struct bytes text)
{
    size_t count = 0;
    for (struct http_param raw; http_query_next(&text, &raw);) {
        count++;
    }
    return count;
}

static enum err add_form_params(struct bytes text, struct arena *arena, struct nacos_params *params,
                                struct err_note *note)
{
    for (struct http_param raw; http_query_next(&text, &raw);) {
        struct bytes name;
        struct bytes value = {0};
        enum err err = http_percent_decode(raw.name, HTTP_PLUS_IS_SPACE, arena, &name);
        if (err == ERR_OK) {
            err = http_percent_decode(raw.value, HTTP_PLUS_IS_SPACE, arena, &value);
        }
        if (err == ERR_FULL) {
            return reject_size(note);
        }
        if (err != ERR_OK) {
            return err_note_set(note, err,
                                "the parameter \"%.*s\" has a malformed escape: write %% as %%25",
                                BYTES_PRINT(text_truncate(raw.name, NAME_SHOWN_MAX)));
        }
        add_param(params, name, value);
    }
    return ERR_OK;
}

enum err nacos_params_from_form(struct bytes query, struct bytes form, struct arena *arena,
                                struct nacos_params *ret_params, struct err_note *note)
{
    struct nacos_params params = {0};
    TRY(allocate_params(count_form_params(query) + count_form_params(form), arena, &params, note));
    TRY(add_form_params(query, arena, &params, note));
    TRY(add_form_params(form, arena, &params, note));
    *ret_params = params;
    return ERR_OK;
}

/* Estimates the number of values before parsing, because a tree takes up to 80 times the memory of
 * its text. Every value but the first follows a comma or an opening bracket. */
static size_t count_json_values(struct bytes text)
{
    size_t count = 1;
    bool is_quoted = false;
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t byte = text.data[i];
        i += is_quoted && byte == '\\';
        is_quoted ^= byte == '"';
        count += !is_quoted && (byte == ',' || byte == '[' || byte == '{');
    }
    return count;
}

enum err nacos_json_parse(struct bytes text, json_t **ret_root, struct err_note *note)
{
    json_t *root = NULL;
    if (text.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the message has no JSON body");
    }
    if (text.len > NACOS_JSON_VALUES_MAX && count_json_values(text) > NACOS_JSON_VALUES_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the JSON body has more than %d values",
                            NACOS_JSON_VALUES_MAX);
    }
    const enum err err = json_in_parse(text, JSON_NESTING_MAX, &root, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "the body is not valid JSON");
    }
    if (!json_is_object(root)) {
        json_decref(root);
        return err_note_set(note, ERR_BAD_INPUT, "the body is not a JSON object");
    }
    *ret_root = root;
    return ERR_OK;
}

static enum err copy_text(struct bytes text, struct arena *arena, struct bytes *ret_copy)
{
    const uint8_t *copy = text.len == 0 ? (const uint8_t *)"" : arena_dup(arena, text);
    if (copy == NULL) {
        return ERR_FULL;
    }
    *ret_copy = bytes_of(copy, text.len);
    return ERR_OK;
}

static enum err add_json_param(const char *key, const json_t *field, struct arena *arena,
                               struct nacos_params *params)
{
    uint8_t digits[64];
    struct buf spelled = {digits, 0, sizeof(digits), sizeof(digits)};
    struct bytes name;
    struct bytes value;
    if (!json_is_string(field)) {
        TRY(json_in_write(field, &spelled));
    }
    TRY(copy_text(bytes_of_str(key), arena, &name));
    TRY(copy_text(json_is_string(field) ? json_in_text(field) : buf_bytes(&spelled), arena,
                  &value));
    add_param(params, name, value);
    return ERR_OK;
}

enum err nacos_params_from_json(json_t *object, struct arena *arena,
                                struct nacos_params *ret_params, struct err_note *note)
{
    struct nacos_params params = {0};
    TRY(allocate_params(json_object_size(object), arena, &params, note));
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const json_t *field = json_object_iter_value(at);
        if ((json_is_string(field) || json_is_number(field) || json_is_boolean(field)) &&
            add_json_param(json_object_iter_key(at), field, arena, &params) != ERR_OK) {
            return reject_size(note);
        }
    }
    *ret_params = params;
    return ERR_OK;
}

struct bytes nacos_params_find(const struct nacos_params *params, const char *name)
{
    const struct bytes wanted = bytes_of_str(name);
    for (size_t i = 0; i < params->count; i++) {
        if (bytes_eq(params->at[i].name, wanted)) {
            return params->at[i].value;
        }
    }
    return (struct bytes){NULL, 0};
}
