/* The API door: the replicated settings.
 *
 *   GET    settings        those that this program knows, with their values
 *   PUT    settings/NAME   {"value": N}, {"value": "30s"} or {"value": "/path"}
 *   DELETE settings/NAME   the default again */
#include "cluster_api/cluster_api.h"
#include "json_in/json_in.h"
#include "level/level.h"
#include "setting/setting.h"
#include "text/text.h"
#include "web/web_json.h"

#include <stdio.h>

enum {
    COMMAND_MAX = SETTING_NAME_MAX + SETTING_VALUE_MAX + 16
};

static enum err write_number(struct json_out *out, struct table_txn *txn, enum setting_id id)
{
    const struct setting_info *info = setting_info(id);
    uint64_t value = 0;
    enum err err = setting_u64(txn, id, &value);
    json_out_field_u64(out, "value", value);
    json_out_field_u64(out, "default", info->fallback);
    json_out_field_u64(out, "min", info->min);
    json_out_field_u64(out, "max", info->max);
    return err;
}

static enum err write_path(struct json_out *out, struct table_txn *txn, enum setting_id id)
{
    struct bytes value = {NULL, 0};
    enum err err = setting_path(txn, id, &value);
    json_out_field_bytes(out, "value", value);
    json_out_field_str(out, "default", setting_info(id)->path);
    return err;
}

static enum err render_settings(struct api_read *read, struct json_out *out,
                                const struct node_snapshot *snapshot, uint64_t index)
{
    (void)read;
    (void)index;
    enum err err = ERR_OK;
    json_out_object(out);
    json_out_key(out, "settings");
    json_out_array(out);
    for (int i = 0; i < SETTING_COUNT && err == ERR_OK; i++) {
        const struct setting_info *info = setting_info((enum setting_id)i);
        json_out_object(out);
        json_out_field_str(out, "name", info->name);
        err = info->path == NULL ? write_number(out, snapshot->txn, (enum setting_id)i)
                                 : write_path(out, snapshot->txn, (enum setting_id)i);
        json_out_field_str(out, "help", info->help);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    return err;
}

void api_settings(const struct web_ask *ask)
{
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->render = render_settings;
        api_read_start(read);
    }
}

/* Converts a duration with a unit to a number of milliseconds in `digits`, if the setting `name` is
 * in milliseconds. Returns any other value unchanged. Only the number is replicated, so nodes of
 * older versions can read it. */
static struct bytes in_stored_unit(struct bytes name, struct bytes value, char digits[TEXT_U64_MAX])
{
    const struct bytes suffix = BYTES_LITERAL("_ms");
    uint64_t ms = 0;
    bool is_duration =
        name.len > suffix.len && bytes_eq(bytes_from(name, name.len - suffix.len), suffix);
    return is_duration && text_read_time_ms(value, &ms) == ERR_OK ? text_u64(ms, digits) : value;
}

/* The setting's value as text, in the request's arena. False: refused. */
static bool read_value(const struct web_ask *ask, struct bytes *ret_value)
{
    json_t *root = NULL;
    struct err_note note = {{0}};
    const json_t *value = NULL;
    const char *reason = "\"value\" must be a whole number or a string";
    const struct web_field fields[] = {{"value", WEB_ANY, &value}};
    enum err err = web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, fields, 1, &note);
        reason = err == ERR_OK ? reason : note.text;
    }
    if (err == ERR_OK) {
        char number[24];
        (void)snprintf(number, sizeof(number), "%lld", (long long)json_integer_value(value));
        struct bytes text = json_is_integer(value) ? bytes_of_str(number) : json_in_text(value);
        char digits[TEXT_U64_MAX];
        text = in_stored_unit(ask->rest, text, digits);
        *ret_value = bytes_of(arena_dup(ask->http->arena, text), text.len);
        err = json_is_integer(value) || json_is_string(value)
                  ? setting_check(ask->rest, text, &reason)
                  : ERR_BAD_INPUT;
        err = ret_value->data == NULL ? ERR_FULL : err;
    }
    if (err == ERR_BAD_INPUT && ret_value->len > SETTING_VALUE_MAX) {
        web_refuse(ask->frontend, ask->http, err, "the value is too long: the limit is %d bytes",
                   SETTING_VALUE_MAX);
    } else if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", root == NULL ? note.text : reason);
    }
    json_decref(root);
    return err == ERR_OK;
}

void api_setting(const struct web_ask *ask)
{
    struct bytes value = {NULL, 0};
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    if (level_is_row(ask->rest)) {
        web_refuse(ask->frontend, ask->http, ERR_CONFLICT,
                   "the cluster's feature version can only be raised");
    } else if (bytes_has_prefix(ask->rest, BYTES_LITERAL(SETTING_OF_NETWORK)) &&
               node_level(ask->frontend->web->node) < LEVEL_FIFTH) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, WEB_NOT_YET);
    } else if (ask->http->method == HTTP1_METHOD_DELETE) {
        enum err err = setting_remove_encode(ask->rest, &body);
        web_propose(ask, SETTING_CMD_REMOVE, err, &body);
    } else if (read_value(ask, &value)) {
        enum err err = setting_put_encode(ask->rest, value, &body);
        web_propose(ask, SETTING_CMD_PUT, err, &body);
    }
    buf_done(&body);
}
