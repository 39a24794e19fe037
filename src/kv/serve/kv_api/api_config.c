/* Implements the API endpoints for shared configuration: the overview, multi-key changes, and
 * releases. A release gives new values to selected readers only.
 *
 *   GET    config                  shared prefixes, open releases and the newest version
 *   PUT    config/values/PREFIX    {"values": {NAME: text, {"base64"} or null}}, as one change
 *   PUT    config/releases/PREFIX  {"label", "service", "values"}
 *   DELETE config/releases/PREFIX  withdraws the release; its readers get the common values again
 *   PUT    config/promote/PREFIX   gives the release's values to all readers
 *
 * The full key is PREFIX followed by NAME. */
#include "kv_api/api_config.h"
#include "clk/clk_now.h"
#include "json_in/json_in.h"
#include "text/utf8.h"
#include "web/web_json.h"
#include "web_instances/web_instances.h"

enum {
    VALUES_SHOWN_MAX = 4 * 1024 * 1024 /* response size in bytes from which values are omitted */
};

/* ---- shared helpers -------------------------------------------------------------------------- */

void api_config_write_value(struct json_out *out, const char *name,
                            const struct shared_config_value *value)
{
    bool fits = out->to->len + value->data.len < VALUES_SHOWN_MAX;
    json_out_key(out, name);
    if (!value->exists) {
        json_out_null(out);
    } else if (fits && text_is_plain_utf8(value->data)) {
        json_out_bytes(out, value->data);
    } else {
        json_out_object(out);
        json_out_field_u64(out, "bytes", value->data.len);
        if (fits) {
            json_out_field_base64(out, "base64", value->data);
        }
        json_out_object_end(out);
    }
}

/* State of the write that proposes a configuration command built on a worker thread. Allocated by
 * web_op_new. */
struct config_write {
    struct web_write write; /* must be the first member */
    struct api_config_task *task;
};

static void send_response(struct api_config_task *task)
{
    web_send_json_object(&task->base.ask, &task->out);
}

static void on_config_written(struct web_write *write, const struct node_result *result)
{
    struct api_config_task *task = CONTAINER_OF(write, struct config_write, write)->task;
    json_out_field_u64(&task->out, "index", result->index);
    task->write_result(&task->out, result);
    send_response(task);
}

static void on_config_task_done(struct api_look *base)
{
    struct api_config_task *task = CONTAINER_OF(base, struct api_config_task, base);
    const struct web_ask *request = &base->ask;
    struct buf command = task->command; /* copied, because responding may free the request */
    if (base->err != ERR_OK) {
        const char *note = base->note.text;
        web_refuse(request->frontend, request->http, base->err, "%s",
                   note[0] != '\0' ? note : err_text(base->err));
    } else if (task->kind == 0) {
        send_response(task);
    } else if (!web_refuse_data(request)) {
        struct config_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
        if (write != NULL) {
            write->task = task;
            write->write.done = on_config_written;
            web_write_start(&write->write, ERR_OK, task->kind, buf_bytes(&command));
        }
    }
    buf_done(&command);
}

static void free_task_command(struct api_look *task)
{
    buf_done(&CONTAINER_OF(task, struct api_config_task, base)->command);
}

struct api_config_task *api_config_task_new(const struct web_ask *request,
                                            enum err (*work)(struct api_look *, struct table_txn *))
{
    struct api_config_task *task = web_op_new(request->frontend, request->http, sizeof(*task));
    if (task == NULL) {
        return NULL;
    }
    bool reads = request->http->method != HTTP1_METHOD_PUT;
    task->base.ask = *request;
    task->base.consistency = reads && web_flag(request, "stale") ? NODE_STALE : NODE_CONSISTENT;
    task->base.work = work;
    task->base.answer = on_config_task_done;
    task->base.done = free_task_command;
    task->base.lasts = !reads;
    buf_init(&task->command, SHARED_CONFIG_COMMAND_MAX);
    web_json_object_begin(request, &task->out);
    return task;
}

bool api_config_parse_number(struct api_config_task *task, const char *name, size_t slot)
{
    const struct web_ask *request = &task->base.ask;
    struct bytes text;
    task->given[slot] = web_param(request, name, &text);
    if (task->given[slot] && text_parse_u64(text, &task->numbers[slot]) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s must be a whole number",
                   name);
        return false;
    }
    return true;
}

/* ---- GET config ------------------------------------------------------------------------------ */

static void write_values_and_readers(const struct web_ask *request,
                                     const struct shared_config_canary_release *release,
                                     struct json_out *out)
{
    struct shared_config_key_write item;
    struct shared_config_canary_client reader;
    json_out_field_array(out, "values");
    for (struct reader r = reader_of(release->items); shared_config_key_write_next(&r, &item);) {
        if (web_may(request, ACCESS_KEY, ACCESS_READ, item.key)) {
            json_out_object(out);
            json_out_field_bytes(out, "key", item.key);
            api_config_write_value(out, "value", &item.value);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    json_out_key(out, "readers");
    if (!release->has_readers) {
        json_out_null(out);
        return;
    }
    json_out_array(out);
    for (struct reader r = reader_of(release->readers); shared_config_reader_next(&r, &reader);) {
        if (reader.reads) {
            json_out_bytes(out, reader.address);
        }
    }
    json_out_array_end(out);
}

static enum err write_open_release_json(void *context,
                                        const struct shared_config_canary_release *release)
{
    struct api_read *read = context;
    struct json_out *out = &read->stream.out;
    char time[25];
    if (release->items.len == 0 || !web_may(&read->ask, ACCESS_KEY, ACCESS_READ, release->prefix)) {
        return ERR_OK;
    }
    text_utc(clk_meta_date(release->time_ms), time);
    json_out_object(out);
    json_out_field_bytes(out, "prefix", release->prefix);
    json_out_field_bytes(out, "label", release->label);
    json_out_field_bytes(out, "service", release->service);
    json_out_field_str(out, "time", time);
    json_out_field_bytes(out, "who", release->who);
    write_values_and_readers(&read->ask, release, out);
    json_out_object_end(out);
    return out->err;
}

static enum err render_config_overview(struct api_read *read, struct json_out *out,
                                       const struct node_snapshot *snapshot, uint64_t index)
{
    struct shared_config_history history;
    struct bytes list = {NULL, 0};
    struct bytes joining = {NULL, 0};
    struct bytes prefix;
    (void)index;
    TRY(shared_config_history_get(snapshot->txn, &history));
    TRY(shared_config_get_prefixes(snapshot->txn, &list));
    TRY(shared_config_get_merging_prefix(snapshot->txn, &joining));
    json_out_object(out);
    json_out_field_u64(out, "version", history.last);
    json_out_field_array(out, "shares");
    for (struct reader r = reader_of(list); shared_config_next_name(&r, &prefix);) {
        if (web_may(&read->ask, ACCESS_KEY, ACCESS_READ, prefix)) {
            json_out_object(out);
            json_out_field_bytes(out, "prefix", prefix);
            json_out_field_bool(out, "joining", bytes_eq(prefix, joining));
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    json_out_field_array(out, "releases");
    enum err err = shared_config_each_release(snapshot->txn, write_open_release_json, read);
    json_out_array_end(out);
    json_out_object_end(out);
    return err;
}

void api_config_get_overview(const struct web_ask *request)
{
    api_read_render(request, render_config_overview);
}

/* ---- values in a request body ---------------------------------------------------------------- */

/* Encodes one key and its JSON value as an item, and appends it to `items`. `scratch` is a
 * temporary buffer. */
static enum err encode_key_write_from_json(struct bytes prefix, const char *name,
                                           const json_t *value, struct buf *scratch,
                                           struct buf *items)
{
    const json_t *coded = json_object_get(value, "base64");
    if (!json_is_null(value) && !json_is_string(value) && !json_is_string(coded)) {
        return ERR_BAD_INPUT;
    }
    buf_clear(scratch);
    enum err err = buf_append(scratch, prefix);
    if (err == ERR_OK) {
        err = buf_append(scratch, bytes_of_str(name));
    }
    size_t key_len = scratch->len;
    if (err == ERR_OK) {
        err = coded != NULL ? text_base64_decode(json_in_text(coded), scratch)
                            : buf_append(scratch, json_in_text(value));
    }
    if (err != ERR_OK || key_len > KV_KEY_MAX || scratch->len - key_len > KV_VALUE_MAX) {
        return err == ERR_BAD_INPUT ? err : ERR_TOO_LARGE;
    }
    const struct shared_config_key_write item = {
        .key = bytes_of(scratch->data, key_len),
        .value = {.exists = !json_is_null(value), .data = bytes_from(buf_bytes(scratch), key_len)},
        .keeps_flags = !json_is_null(value)};
    return shared_config_key_write_append(&item, items) == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}

static enum err parse_values_into_key_writes(struct bytes prefix, const json_t *values,
                                             struct buf *items, struct err_note *note)
{
    const char *name = NULL;
    json_t *value = NULL;
    struct buf scratch;
    enum err err = ERR_OK;
    if (json_object_size(values) == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "\"values\" must contain at least one key");
    }
    buf_init(&scratch, KV_KEY_MAX + KV_VALUE_MAX);
    json_object_foreach((json_t *)(uintptr_t)values, name, value)
    {
        err = encode_key_write_from_json(prefix, name, value, &scratch, items);
        if (err != ERR_OK) {
            err = err_note_set(note, err, "\"%.100s\": %s", name,
                               err == ERR_BAD_INPUT
                                   ? "a value must be a string, {\"base64\": \"...\"} or null"
                                   : "the key exceeds 1024 bytes or the value exceeds 512 KiB");
            break;
        }
    }
    buf_done(&scratch);
    return err;
}

/* Parses the values in the request body, and proposes them as a change or a release, depending on
 * `kind`. */
static void propose_values(const struct web_ask *request, uint16_t kind)
{
    struct shared_config_canary_release release = {.prefix = request->rest};
    struct err_note note = {{0}};
    const json_t *values = NULL;
    json_t *root = NULL;
    struct buf items;
    struct buf body;
    const struct web_field fields[] = {{"values", WEB_OBJECT, &values},
                                       {"label", WEB_STRING, &release.label},
                                       {"service", WEB_STRING, &release.service}};
    buf_init(&items, SHARED_CONFIG_STEP_BYTES);
    buf_init(&body, SHARED_CONFIG_COMMAND_MAX);
    enum err err = web_json_parse(request->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, fields, kind == SHARED_CONFIG_CMD_RELEASE ? 3 : 1, &note);
    }
    if (err == ERR_OK) {
        err = parse_values_into_key_writes(request->rest, values, &items, &note);
    }
    release.items = buf_bytes(&items);
    const struct web_change change = {.kind = WEB_CHANGE_ITEMS, .value = release.items};
    if (err == ERR_OK) {
        err = web_check_instance_acls(request, &change, &note);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
    } else if (kind == SHARED_CONFIG_CMD_RELEASE) {
        web_propose(request, kind, shared_config_release_encode(&release, &body), &body);
    } else {
        struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
        err = shared_config_key_writes_encode(SHARED_CONFIG_BY_SET, release.items, &body);
        if (write != NULL) {
            write->done = api_answer_version;
            web_write_start(write, err, kind, buf_bytes(&body));
        }
    }
    json_decref(root);
    buf_done(&items);
    buf_done(&body);
}

void api_config_set_values(const struct web_ask *request)
{
    if (!web_refuse_data(request)) {
        propose_values(request, SHARED_CONFIG_CMD_CHANGE);
    }
}

/* ---- releases -------------------------------------------------------------------------------- */

static void propose_release_end(const struct web_ask *request, uint16_t kind)
{
    struct buf body;
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        buf_init(&body, SHARED_CONFIG_COMMAND_MAX);
        write->done = kind == SHARED_CONFIG_CMD_PROMOTE ? api_answer_version : web_answer_index;
        enum err err = shared_config_prefix_encode(request->rest, &body);
        web_write_start(write, err, kind, buf_bytes(&body));
        buf_done(&body);
    }
}

void api_config_open_or_withdraw_release(const struct web_ask *request)
{
    if (request->http->method == HTTP1_METHOD_DELETE) {
        propose_release_end(request, SHARED_CONFIG_CMD_WITHDRAW);
    } else if (!web_refuse_data(request)) {
        propose_values(request, SHARED_CONFIG_CMD_RELEASE);
    }
}

void api_config_promote(const struct web_ask *request)
{
    propose_release_end(request, SHARED_CONFIG_CMD_PROMOTE);
}
