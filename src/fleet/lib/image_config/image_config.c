/* Parses the configuration of a container image. See image_config.h. */
#include "image_config/image_config.h"

#include "json_in/json_in.h"

enum {
    CONFIG_DEPTH_MAX = 32
};

/* The state of one parse. It keeps the first error, so that callers check only once. */
struct config_reader {
    struct arena *arena;
    struct err_note *note;
    enum err err;
};

static void reject_config(struct config_reader *r, enum err err, const char *key, const char *why)
{
    if (r->err == ERR_OK) {
        r->err = err_note_set(r->note, err, "%s %s", key, why);
    }
}

static bool is_absent(const json_t *value)
{
    return value == NULL || json_is_null(value);
}

static struct bytes copy_config_text(struct config_reader *r, const char *key, struct bytes text)
{
    const uint8_t *copy = text.len > 0 ? arena_dup(r->arena, text) : (const uint8_t *)"";
    if (copy == NULL) {
        reject_config(r, ERR_FULL, key, "is too large");
    } else if (bytes_find(text, 0) < text.len) {
        reject_config(r, ERR_BAD_INPUT, key, "contains a NUL byte");
    }
    return bytes_of(copy, copy != NULL ? text.len : 0);
}

static struct bytes read_config_text(struct config_reader *r, const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    if (!is_absent(value) && !json_is_string(value)) {
        reject_config(r, ERR_BAD_INPUT, key, "must be a string");
    }
    return copy_config_text(r, key, json_in_text(value));
}

/* Reads the strings of an array, or the keys of an object. `*ret_items` has one spare item before
 * it. */
static size_t read_array_strings_or_object_keys(struct config_reader *r, const json_t *object,
                                                const char *key, struct bytes **ret_items)
{
    json_t *value = json_object_get(object, key);
    const size_t count = json_array_size(value) + json_object_size(value);
    if (!is_absent(value) && !json_is_array(value) && !json_is_object(value)) {
        reject_config(r, ERR_BAD_INPUT, key, "must be a list");
    }
    struct bytes *items = arena_alloc(r->arena, (count + 1) * sizeof(*items));
    if (items == NULL) {
        reject_config(r, ERR_FULL, key, "is too large");
        return 0;
    }
    *ret_items = ++items;
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        *items++ = copy_config_text(r, key, bytes_of_str(json_object_iter_key(at)));
    }
    JSON_IN_FOREACH (item, value) {
        if (!json_is_string(item)) {
            reject_config(r, ERR_BAD_INPUT, key, "must be a list of strings");
        }
        *items++ = copy_config_text(r, key, json_in_text(item));
    }
    return count;
}

static struct image_string_list read_config_list(struct config_reader *r, const json_t *object,
                                                 const char *key)
{
    struct bytes *items = NULL;
    const size_t count = read_array_strings_or_object_keys(r, object, key, &items);
    return (struct image_string_list){items, count};
}

static uint64_t read_config_number(struct config_reader *r, const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    if ((!is_absent(value) && !json_is_integer(value)) || json_integer_value(value) < 0) {
        reject_config(r, ERR_BAD_INPUT, key, "must be a whole number that is not negative");
    }
    return (uint64_t)json_integer_value(value);
}

static struct image_healthcheck read_config_healthcheck(struct config_reader *r,
                                                        const json_t *object)
{
    struct image_healthcheck health = {
        .interval = read_config_number(r, object, "Interval"),
        .timeout = read_config_number(r, object, "Timeout"),
        .start_period = read_config_number(r, object, "StartPeriod"),
        .retries = (uint32_t)min_u64(read_config_number(r, object, "Retries"), UINT32_MAX)};
    struct bytes *test = NULL;
    const size_t count = read_array_strings_or_object_keys(r, object, "Test", &test);
    if (count > 1 && bytes_eq_str(test[0], "CMD")) {
        health.command = (struct image_string_list){test + 1, count - 1};
    } else if (count > 1 && bytes_eq_str(test[0], "CMD-SHELL")) {
        test[-1] = BYTES_LITERAL("/bin/sh");
        test[0] = BYTES_LITERAL("-c");
        health.command = (struct image_string_list){test - 1, count + 1};
    } else if (count > 0 && !bytes_eq_str(test[0], "NONE")) {
        reject_config(r, ERR_BAD_INPUT, "Test",
                      "must be NONE, or CMD or CMD-SHELL followed by a command");
    }
    return health;
}

enum err image_config_parse(struct bytes json, struct arena *arena, struct image_config *ret_config,
                            struct err_note *note)
{
    struct config_reader r = {arena, note, ERR_OK};
    struct image_config config = {0};
    json_t *root = NULL;
    r.err = json_in_parse(json, CONFIG_DEPTH_MAX, &root, note);
    const json_t *settings = json_object_get(root, "config");
    config.os = read_config_text(&r, root, "os");
    config.architecture = read_config_text(&r, root, "architecture");
    if (config.os.len == 0 || config.architecture.len == 0) {
        reject_config(&r, ERR_BAD_INPUT, "os or architecture", "is missing");
    }
    config.entrypoint = read_config_list(&r, settings, "Entrypoint");
    config.cmd = read_config_list(&r, settings, "Cmd");
    config.env = read_config_list(&r, settings, "Env");
    config.user = read_config_text(&r, settings, "User");
    config.workdir = read_config_text(&r, settings, "WorkingDir");
    config.stop_signal = read_config_text(&r, settings, "StopSignal");
    config.ports = read_config_list(&r, settings, "ExposedPorts");
    config.volumes = read_config_list(&r, settings, "Volumes");
    config.health = read_config_healthcheck(&r, json_object_get(settings, "Healthcheck"));
    for (size_t i = 0; i < config.env.count; i++) {
        const size_t equals = bytes_find(config.env.items[i], '=');
        if (equals == 0 || equals == config.env.items[i].len) {
            reject_config(&r, ERR_BAD_INPUT, "Env", "must have items of the form NAME=VALUE");
        }
    }
    json_decref(root);
    if (r.err != ERR_OK) {
        return err_note_wrap(note, r.err, "the image's configuration is invalid");
    }
    *ret_config = config;
    return ERR_OK;
}

struct bytes image_architecture(struct bytes machine)
{
    static const char NAMES[][2][12] = {{"x86_64", "amd64"}, {"aarch64", "arm64"},
                                        {"armv7l", "arm"},   {"armv8l", "arm"},
                                        {"i686", "386"},     {"loongarch64", "loong64"}};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if (bytes_eq_str(machine, NAMES[i][0])) {
            return bytes_of_str(NAMES[i][1]);
        }
    }
    return machine;
}
