/* Reads instances (nacos_input.h). A null value counts as absent. */
#include "nacos/nacos_input.h"

#include "bytes/buf_local.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    METADATA_DEPTH_MAX = 2,
    NUMBER_TEXT_MAX = 64,
    QUOTED_MAX = 64
};

static enum err reject_value(struct err_note *note, const char *name, const char *expected)
{
    return err_note_set(note, ERR_BAD_INPUT, "%s must be %s", name, expected);
}

/* Applies the defaults that depend on what was read, and validates the instance. */
static enum err finish_instance(struct nacos_instance *instance, int64_t port,
                                struct err_note *note)
{
    if (port < 0 || port > UINT16_MAX) {
        return reject_value(note, "port", "a number from 0 to 65535");
    }
    instance->port = (uint16_t)port;
    if (instance->cluster.len == 0) {
        instance->cluster = NACOS_DEFAULT_CLUSTER;
    }
    const char *fault = nacos_instance_fault(instance);
    return fault == NULL ? ERR_OK : err_note_set(note, ERR_BAD_INPUT, "%s", fault);
}

static int64_t parse_port(struct bytes text)
{
    uint64_t port = 0;
    return text_parse_u64(text, &port) == ERR_OK ? (int64_t)min_u64(port, INT32_MAX) : -1;
}

/* Returns -1, which is no valid weight, if the text is not a number. */
static double parse_weight(struct bytes text)
{
    char copy[NUMBER_TEXT_MAX];
    char *end = copy;
    const double weight =
        bytes_to_cstr(text, copy, sizeof(copy)) == ERR_OK ? strtod(copy, &end) : 0;
    return end != copy && *end == '\0' ? weight : -1;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static const json_t *get_field(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    return json_is_null(value) ? NULL : value;
}

static enum err read_json_bool(const json_t *object, const char *name, bool *ret_value,
                               struct err_note *note)
{
    const json_t *value = get_field(object, name);
    if (value != NULL && !json_is_boolean(value)) {
        return reject_value(note, name, "true or false");
    }
    *ret_value = !json_is_false(value);
    return ERR_OK;
}

/* Like Nacos, accepts numbers and booleans, and stores them as text. */
static enum err read_json_metadata(const json_t *object, struct buf *items,
                                   struct registry_list *meta, struct err_note *note)
{
    BUF_LOCAL(spelled, NUMBER_TEXT_MAX);
    json_t *tree = (json_t *)(uintptr_t)object; /* the JSON iterator needs a non-const pointer */
    if (object != NULL && !json_is_object(object) && !json_is_null(object)) {
        return reject_value(note, "metadata", "an object");
    }
    for (void *item = json_object_iter(tree); item != NULL;
         item = json_object_iter_next(tree, item)) {
        const json_t *value = json_object_iter_value(item);
        struct registry_pair pair = {bytes_of_str(json_object_iter_key(item)), json_in_text(value)};
        if (json_is_object(value) || json_is_array(value)) {
            return err_note_set(note, ERR_BAD_INPUT, "the metadata \"%.*s\" must be a string",
                                BYTES_PRINT(text_truncate(pair.key, QUOTED_MAX)));
        }
        if (json_is_number(value) || json_is_boolean(value)) {
            buf_clear(&spelled);
            TRY(json_in_write(value, &spelled));
            pair.value = buf_bytes(&spelled);
        }
        if (!json_is_null(value)) {
            TRY(registry_pair_add(meta, &pair, items));
        }
    }
    return ERR_OK;
}

enum err nacos_input_json(const json_t *object, struct buf *meta,
                          struct nacos_instance *ret_instance, struct err_note *note)
{
    const json_t *port = get_field(object, "port");
    const json_t *weight = get_field(object, "weight");
    const json_t *cluster = get_field(object, "clusterName");
    struct nacos_instance instance = {
        .ip = json_in_text(get_field(object, "ip")),
        /* The second name is that of a heartbeat. */
        .cluster = json_in_text(cluster != NULL ? cluster : get_field(object, "cluster")),
        .instance_id = json_in_text(get_field(object, "instanceId")),
        .weight = weight == NULL           ? 1
                  : json_is_number(weight) ? json_number_value(weight)
                                           : parse_weight(json_in_text(weight))};
    if (!json_is_object(object)) {
        return reject_value(note, "an instance", "a JSON object");
    }
    buf_clear(meta);
    TRY(read_json_bool(object, "healthy", &instance.is_healthy, note));
    TRY(read_json_bool(object, "enabled", &instance.is_enabled, note));
    TRY(read_json_bool(object, "ephemeral", &instance.is_ephemeral, note));
    TRY(read_json_metadata(get_field(object, "metadata"), meta, &instance.meta, note));
    TRY(finish_instance(
        &instance,
        json_is_integer(port) ? json_integer_value(port) : parse_port(json_in_text(port)), note));
    *ret_instance = instance;
    return ERR_OK;
}

/* ---- parameters ------------------------------------------------------------------------------ */

enum err nacos_input_bool(const struct nacos_params *params, const char *name, bool *value,
                          struct err_note *note)
{
    const struct bytes text = nacos_params_find(params, name);
    const bool is_true = bytes_eq_nocase(text, BYTES_LITERAL("true"));
    if (text.len > 0 && !is_true && !bytes_eq_nocase(text, BYTES_LITERAL("false"))) {
        return reject_value(note, name, "true or false");
    }
    *value = text.len > 0 ? is_true : *value;
    return ERR_OK;
}

static enum err parse_assignments(struct bytes text, json_t *object, struct err_note *note)
{
    for (struct bytes item; text.len > 0 && text_next_item(&text, &item);) {
        const size_t equals = bytes_find(item, '=');
        const char *start = (const char *)item.data;
        if (equals == item.len || bytes_find(item, 0) < item.len ||
            json_object_setn_new(object, start, equals,
                                 json_stringn(start + equals + 1, item.len - equals - 1)) != 0) {
            return reject_value(note, "metadata", "a JSON object, or KEY=VALUE pairs with commas");
        }
    }
    return ERR_OK;
}

static enum err read_metadata_param(struct bytes text, struct buf *items,
                                    struct registry_list *meta, struct err_note *note)
{
    json_t *object = NULL;
    enum err err = ERR_OK;
    if (bytes_has_prefix(text, BYTES_LITERAL("{")) || bytes_eq_str(text, "null")) {
        if (json_in_parse(text, METADATA_DEPTH_MAX, &object, note) != ERR_OK) {
            return err_note_wrap(note, ERR_BAD_INPUT, "metadata");
        }
    } else {
        object = json_object();
        err = parse_assignments(text, object, note);
    }
    if (err == ERR_OK) {
        err = read_json_metadata(object, items, meta, note);
    }
    json_decref(object);
    return err;
}

enum err nacos_input_params(const struct nacos_params *params, struct buf *meta,
                            struct nacos_instance *ret_instance, struct err_note *note)
{
    const struct bytes weight = nacos_params_find(params, "weight");
    const struct bytes cluster = nacos_params_find(params, "clusterName");
    struct nacos_instance instance = {
        .ip = nacos_params_find(params, "ip"),
        .cluster = cluster.len > 0 ? cluster : nacos_params_find(params, "cluster"),
        .weight = weight.len > 0 ? parse_weight(weight) : 1,
        .is_healthy = true,
        .is_enabled = true,
        .is_ephemeral = true};
    buf_clear(meta);
    TRY(nacos_input_bool(params, "healthy", &instance.is_healthy, note));
    TRY(nacos_input_bool(params, "enable", &instance.is_enabled, note));
    TRY(nacos_input_bool(params, "enabled", &instance.is_enabled, note));
    TRY(nacos_input_bool(params, "ephemeral", &instance.is_ephemeral, note));
    TRY(read_metadata_param(text_trim(nacos_params_find(params, "metadata")), meta, &instance.meta,
                            note));
    TRY(finish_instance(&instance, parse_port(nacos_params_find(params, "port")), note));
    *ret_instance = instance;
    return ERR_OK;
}
