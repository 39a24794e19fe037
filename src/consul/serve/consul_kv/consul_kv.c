/* The Consul door: /v1/kv.
 *
 * Source: Consul's HTTP API, "KV Store". Ours: readers for whom other values were released
 * (core/shared_config) see these, unless they ask ?general. */
#include "consul_kv/consul_kv.h"
#include "access/access_isolation.h"
#include "check/check.h"
#include "config_release/config_release.h"
#include "consul_kv/consul_kv_missing.h"
#include "consul_kv/consul_session.h"
#include "http/http_query.h"
#include "kv/kv.h"
#include "lock/lock.h"
#include "text/text.h"
#include "web_instances/web_instances.h"

enum {
    COMMAND_MAX = KV_VALUE_MAX + KV_KEY_MAX + 256
};

/* What a client pipelines is done as if one request waited for the answer to the one before. So
 * writes may follow writes: the node's proposals keep their order up to the log, and none depends
 * on another's outcome. Reads of one kind may follow each other; a read behind a write, or a stale
 * one behind one that asks the leader, could see an older state than that. */
enum lane {
    LANE_WRITE = HTTP_LANE_ALONE + 1,
    LANE_STALE,
    LANE_READ
};

/* ---- releases -------------------------------------------------------------------------------- */

static struct bytes address_of(void *context)
{
    struct consul_read *read = context;
    struct http_request *http = read->ask.http;
    if (read->reader.data == NULL) {
        char ip[NET_IP_TEXT_MAX];
        char room[CONFIG_RELEASE_NODE_MAX];
        struct net_addr peer = http_request_peer(http);
        struct bytes reader = config_release_reader(
            read->ask.frontend->web->node, peer.len > 0 ? net_ip_format(&peer, ip) : "", room);
        read->reader.data = arena_dup(http->arena, reader);
        read->reader.len = read->reader.data != NULL ? reader.len : 0;
    }
    return read->reader;
}

/* Shared keys are tidy ones. */
static struct shared_config_ask ask_of(struct consul_read *read)
{
    return (struct shared_config_ask){.name = read->tidy.data != NULL ? read->tidy : read->ask.rest,
                                      .is_prefix = read->recurse,
                                      .address = address_of,
                                      .context = read};
}

static enum err view_of(struct consul_read *read, struct table_txn *txn,
                        struct shared_config_view *ret_view)
{
    struct shared_config_ask ask = ask_of(read);
    ret_view->index = 0;
    ret_view->count = 0;
    return read->general ? ERR_OK : shared_config_view_get(txn, &ask, ret_view);
}

static bool is_release_for(struct web_read *web_read, const struct apply_change *change)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    struct shared_config_ask ask = ask_of(read);
    return shared_config_concerns(&ask, change->key) &&
           shared_config_list_has(shared_config_news(change->more).addresses, address_of(read));
}

/* ---- GET ------------------------------------------------------------------------------------- */

void consul_write_key(struct json_out *out, struct bytes key, const struct kv_record *record)
{
    json_out_object(out);
    json_out_field_u64(out, "LockIndex", record->lock_index);
    json_out_field_bytes(out, "Key", key);
    json_out_field_u64(out, "Flags", record->flags);
    json_out_key(out, "Value");
    if (record->value.len == 0) {
        json_out_null(out);
    } else {
        json_out_base64(out, record->value);
    }
    if (record->session.len > 0) {
        json_out_field_bytes(out, "Session", record->session);
    }
    json_out_field_u64(out, "CreateIndex", record->create_index);
    json_out_field_u64(out, "ModifyIndex", record->modify_index);
    json_out_object_end(out);
}

/* One part of a list. */
struct key_list {
    const struct web_ask *ask;
    struct json_out *out;
    size_t enough; /* bytes in `out` with which the part ends */
    bool any;
    const struct shared_config_view *released;
};

static bool is_full(const struct key_list *list)
{
    return list->out->to->len >= list->enough;
}

static enum err write_key(void *context, struct bytes key)
{
    struct key_list *list = context;
    if (is_full(list)) {
        return ERR_INCOMPLETE;
    }
    if (web_may(list->ask, ACCESS_KEY, ACCESS_READ, key)) {
        list->any = true;
        json_out_bytes(list->out, key);
    }
    return list->out->err;
}

static enum err write_tree_row(void *context, struct bytes key, const struct kv_record *record)
{
    struct key_list *list = context;
    if (is_full(list)) {
        return ERR_INCOMPLETE;
    }
    if (!web_may(list->ask, ACCESS_KEY, ACCESS_READ, key)) {
        return ERR_OK;
    }
    struct kv_record seen = *record;
    shared_config_view_key(list->released, key, &seen);
    list->any = true;
    consul_write_key(list->out, key, &seen);
    return list->out->err;
}

/* The row of the key that is asked for, and its name; index_of may have found it a moment ago. */
static enum err find_row(struct consul_read *read, struct table_txn *txn)
{
    struct shared_config_view released;
    enum err err = read->has_record ? ERR_OK : kv_get(txn, read->ask.rest, &read->record);
    if (err == ERR_NOT_FOUND && read->tidy.data != NULL) {
        err = kv_get(txn, read->tidy, &read->record);
        read->ask.rest = err == ERR_OK ? read->tidy : read->ask.rest;
    }
    if (err == ERR_OK && read->is_released) {
        err = view_of(read, txn, &released);
        shared_config_view_key(&released, read->ask.rest, &read->record);
    }
    return err;
}

/* Keys, or their rows, in parts. ERR_NOT_FOUND: there is nothing under the prefix. */
static enum err render_list(struct consul_read *read, struct consul_view *view)
{
    struct shared_config_view released;
    struct key_list list = {
        .ask = &read->ask, .out = view->out, .any = read->any, .released = &released};
    enum err err = view_of(read, view->txn, &released);
    if (err != ERR_OK) {
        return err;
    }
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    list.enough = view->out->to->len + WEB_PIECE_BYTES;
    struct bytes prefix = read->ask.rest;
    err = read->keys ? kv_keys(view->txn, prefix, read->separator, write_key, &list)
                     : kv_scan(view->txn, prefix, write_tree_row, &list);
    read->any = list.any;
    read->stream.empty = !list.any;
    if (err != ERR_OK) {
        return err;
    }
    if (!list.any && read->tidy.data != NULL) {
        read->ask.rest = read->tidy;
        read->tidy.data = NULL;
        table_mark_begin(read->stream.mark, TABLE_KV);
        return ERR_INCOMPLETE;
    }
    json_out_array_end(view->out);
    /* An empty store has no keys, and that is no error; a folder that is not there is one. */
    bool may_be_empty = read->keys && prefix.len == 0;
    return list.any || may_be_empty ? ERR_OK : ERR_NOT_FOUND;
}

static enum err render_key(struct consul_read *read, struct consul_view *view)
{
    enum err err = find_row(read, view->txn);
    if (err == ERR_OK) {
        json_out_array(view->out);
        consul_write_key(view->out, read->ask.rest, &read->record);
        json_out_array_end(view->out);
        err = view->out->err;
    }
    return err;
}

/* 404 carries the index: a client that blocks on it waits for the key to appear. */
static void answer_missing(struct consul_read *read)
{
    const struct consul_headers *headers = &read->headers;
    struct http_answer answer = {
        .status = 404,
        .fields = headers->fields,
        .field_count = headers->count,
    };
    http_respond(read->ask.http, &answer);
}

/* Most of a folder was removed a moment ago, and it took several turns to see that all was. */
static void on_missing(struct web_stream *stream)
{
    answer_missing(CONTAINER_OF(stream, struct consul_read, stream));
}

static void answer_raw(struct consul_read *read, struct table_txn *txn)
{
    struct consul_headers *headers = &read->headers;
    enum err err = find_row(read, txn);
    if (err == ERR_NOT_FOUND) {
        answer_missing(read);
        return;
    }
    if (err != ERR_OK) {
        web_refuse(read->ask.frontend, read->ask.http, err, NULL);
        return;
    }
    CHECK(headers->count + 2 <= WEB_SHARED_FIELDS_MAX);
    headers->fields[headers->count++] =
        (struct http_field){BYTES_LITERAL("X-Content-Type-Options"), BYTES_LITERAL("nosniff")};
    headers->fields[headers->count++] =
        (struct http_field){BYTES_LITERAL("Content-Security-Policy"), BYTES_LITERAL("sandbox")};
    struct http_answer answer = {
        .status = 200,
        .content_type = BYTES_LITERAL("text/plain; charset=utf-8"),
        .fields = headers->fields,
        .field_count = headers->count,
        .body = read->record.value,
    };
    http_respond(read->ask.http, &answer);
}

static void answer_rows(struct consul_read *read, const struct node_snapshot *snapshot)
{
    enum err err = consul_answer_rendered(read, snapshot, &read->headers);
    if (err == ERR_NOT_FOUND) {
        answer_missing(read);
    } else if (err != ERR_OK) {
        web_refuse(read->ask.frontend, read->ask.http, err, NULL);
    }
}

static void answer(struct web_read *web_read, const struct node_snapshot *snapshot, uint64_t index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    consul_headers_make(&read->headers, read, snapshot, index);
    if (read->raw && !read->keys && !read->recurse) {
        answer_raw(read, snapshot->txn);
    } else {
        answer_rows(read, snapshot);
    }
}

/* Raises it to the last change that releases have made for this reader. */
static enum err see_releases(struct consul_read *read, struct table_txn *txn, uint64_t *index)
{
    struct shared_config_view released;
    enum err err = view_of(read, txn, &released);
    *index = released.index > *index ? released.index : *index;
    read->is_released = released.count > 0;
    return err;
}

static enum err index_of_key(struct consul_read *read, struct table_txn *txn, uint64_t *ret_index)
{
    uint64_t tidy = 0;
    read->has_record = kv_get(txn, read->ask.rest, &read->record) == ERR_OK;
    if (read->has_record && read->tidy.data == NULL) {
        *ret_index = read->record.modify_index;
        return ERR_OK;
    }
    enum err err = kv_index_of_key(txn, read->ask.rest, ret_index);
    if (err == ERR_OK && read->tidy.data != NULL) {
        err = kv_index_of_key(txn, read->tidy, &tidy);
        *ret_index = tidy > *ret_index ? tidy : *ret_index;
    }
    return err;
}

/* Called right before answer() with the same snapshot, or the read waits and is looked at anew. */
static enum err index_of(struct web_read *web_read, struct table_txn *txn, uint64_t *ret_index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    enum err err = index_of_key(read, txn, ret_index);
    return err == ERR_OK ? see_releases(read, txn, ret_index) : err;
}

static enum err index_of_list(struct web_read *web_read, struct table_txn *txn, uint64_t *ret_index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    enum err err = kv_index_of_prefix(txn, read->ask.rest, &read->runs[0]);
    if (err == ERR_OK && read->tidy.data != NULL) {
        err = kv_index_of_prefix(txn, read->tidy, &read->runs[1]);
    }
    if (err == ERR_OK) {
        const struct kv_highest *runs = read->runs;
        *ret_index = runs[1].highest > runs[0].highest ? runs[1].highest : runs[0].highest;
        /* It may be asked again, of a newer state. */
        memset(read->runs, 0, 2 * sizeof(*read->runs));
        err = see_releases(read, txn, ret_index);
    }
    return err == ERR_OK ? consul_kv_raise_index_if_missing(read, txn, ret_index) : err;
}

/* What a read of many keys needs. False: refused. */
static bool prepare_list(struct consul_read *read)
{
    struct arena *arena = read->ask.http->arena;
    read->stream.missing = on_missing;
    read->runs = arena_alloc(arena, 2 * sizeof(*read->runs));
    web_stream_scans(&read->stream, arena, TABLE_KV);
    if (read->runs == NULL || read->stream.mark == NULL) {
        web_refuse(read->ask.frontend, read->ask.http, ERR_FULL, NULL);
        return false;
    }
    memset(read->runs, 0, 2 * sizeof(*read->runs));
    read->render = render_list;
    read->read.index = index_of_list;
    read->read.told_by_topics = true;
    return true;
}

/* Clients put slashes before and between (spring.config.import=consul:/app gives /v1/kv//app/), and
 * Consul sends them to the tidy path by a redirect that not all follow. A key may be called so
 * here, and is what is meant then. */
static struct bytes tidy_of(struct bytes key, struct arena *arena)
{
    bool tidy = key.len == 0 || key.data[0] != '/';
    for (size_t i = 1; i < key.len; i++) {
        tidy = tidy && !(key.data[i - 1] == '/' && key.data[i] == '/');
    }
    uint8_t *copy = tidy ? NULL : arena_alloc(arena, key.len);
    size_t len = 0;
    for (size_t i = 0; copy != NULL && i < key.len; i++) {
        if (key.data[i] != '/' || (len > 0 && copy[len - 1] != '/')) {
            copy[len++] = key.data[i];
        }
    }
    return bytes_of(copy, len);
}

/* Whether the caller may not read the key, nor what it stands for: tidy_of. */
static bool refuse_reader(struct web_ask *ask)
{
    if (web_may(ask, ACCESS_KEY, ACCESS_READ, ask->rest)) {
        return false;
    }
    struct bytes tidy = tidy_of(ask->rest, ask->http->arena);
    if (tidy.data != NULL) {
        ask->rest = tidy;
    }
    if (access_isolation_hides_configuration(
            web_calling_service(ask->http),
            &(struct access_rule){ACCESS_KEY, ACCESS_READ, false, ask->rest})) {
        http_respond(ask->http, &(struct http_answer){.status = 404});
        return true;
    }
    return web_refuse_access(ask, ACCESS_KEY, ACCESS_READ, ask->rest);
}

static void get(struct web_ask *ask)
{
    struct http_query query = ask->http->query;
    bool keys = http_query_has(query, "keys");
    bool recurse = http_query_has(query, "recurse");
    if (!keys && !recurse && ask->rest.len > 0 && refuse_reader(ask)) {
        return;
    }
    if (ask->rest.len == 0 && !keys && !recurse) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Missing key name");
        return;
    }
    struct consul_read *read = consul_read_new(ask);
    if (read == NULL) {
        return;
    }
    read->keys = keys;
    read->recurse = recurse;
    read->raw = http_query_has(query, "raw");
    read->general = keys || http_query_has(query, "general");
    (void)web_param(ask, "separator", &read->separator);
    read->render = render_key;
    read->read.of_key = !keys && !recurse;
    read->read.answer = answer;
    read->read.index = index_of;
    if ((keys || recurse) && !prepare_list(read)) {
        return;
    }
    consul_read_watch(read, TABLE_KV, ask->rest, keys || recurse);
    read->tidy = tidy_of(ask->rest, ask->http->arena);
    if (read->tidy.data != NULL && !keys && !recurse &&
        !web_may(ask, ACCESS_KEY, ACCESS_READ, read->tidy)) {
        read->tidy = bytes_of(NULL, 0);
    }
    if (read->tidy.data != NULL) {
        consul_read_watch(read, TABLE_KV, read->tidy, keys || recurse);
    }
    if (keys || recurse) {
        consul_kv_watch_parent_if_missing(read);
    }
    if (!read->general) {
        consul_read_watch(read, TABLE_RELEASES, bytes_of(NULL, 0), true);
        read->read.topics[read->read.topic_count - 1].concerns = is_release_for;
    }
    consul_read_start(read);
}

/* ---- PUT and DELETE -------------------------------------------------------------------------- */

static void answer_flag(struct web_write *write, const struct node_result *result)
{
    struct web_ask ask = {.frontend = write->op.frontend, .http = write->op.request};
    web_answer_text(&ask, 200, "application/json", result->verdict.value != 0 ? "true" : "false");
}

/* Made by web_op_new. */
struct removal {
    struct web_write write; /* first */
    struct bytes prefix;
};

static void remove_tree(struct removal *removal)
{
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    uint16_t kind =
        node_kind(removal->write.op.frontend->web->node, KV_CMD_REMOVE_TREE, KV_CMD_DELETE_TREE);
    enum err err = kind == KV_CMD_REMOVE_TREE
                       ? kv_remove_tree_encode(removal->prefix, KV_AT_ONCE, &body)
                       : kv_delete_tree_encode(removal->prefix, &body);
    web_write_start(&removal->write, err, kind, buf_bytes(&body));
    buf_done(&body);
}

/* Else the result's value is a number of keys. */
static void on_removed(struct web_write *write, const struct node_result *result)
{
    struct web_ask ask = {.frontend = write->op.frontend, .http = write->op.request};
    if (result->verdict.value == SHARED_CONFIG_UNFINISHED) {
        remove_tree(CONTAINER_OF(write, struct removal, write));
    } else {
        web_answer_text(&ask, 200, "application/json", "true");
    }
}

/* An unsigned number in the query. False: refused. */
static bool number_param(const struct web_ask *ask, const char *name, bool *ret_has,
                         uint64_t *ret_number)
{
    struct bytes value;
    *ret_has = web_param(ask, name, &value);
    if (*ret_has && text_parse_u64(value, ret_number) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid %s: \"%.*s\"", name,
                   BYTES_PRINT(value));
        return false;
    }
    return true;
}

static void answer_claim(struct web_write *write, const struct node_result *result)
{
    struct web_ask ask = {.frontend = write->op.frontend, .http = write->op.request};
    struct bytes id;
    if (result->verdict.value == LOCK_NO_SESSION && web_param(&ask, "acquire", &id)) {
        web_refuse_status(ask.frontend, ask.http, 500, "invalid_session",
                          "invalid session \"%.*s\"", BYTES_PRINT(id));
    } else {
        web_answer_text(&ask, 200, "application/json",
                        result->verdict.value == LOCK_DONE ? "true" : "false");
    }
}

/* Returns true if it has ended the request, or will run its handler again later. */
static bool reject_foreign_session(const struct web_ask *request, struct bytes id)
{
    const enum err err = consul_session_check_use(request, id);
    if (err == ERR_INCOMPLETE) {
        web_catch_up(request);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, err == ERR_DENIED ? "%s" : NULL,
                   CONSUL_FOREIGN_SESSION);
    }
    return err != ERR_OK;
}

/* A put with ?acquire or ?release. */
static void claim_key(const struct web_ask *ask, const struct kv_put *put, bool acquires)
{
    struct lock_claim claim = {.key = put->key, .value = put->value, .flags = put->flags};
    struct bytes id = {NULL, 0};
    (void)web_param(ask, acquires ? "acquire" : "release", &id);
    if (put->has_cas || (acquires && http_query_has(ask->http->query, "release"))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Conflicting flags: %.*s",
                   BYTES_PRINT(ask->http->query.text));
        return;
    }
    if (!access_id_parse(id, &claim.session)) {
        if (acquires || id.len == 0) {
            web_refuse_status(ask->frontend, ask->http, 500, "invalid_session", "%s",
                              id.len == 0 ? "missing session" : CONSUL_NO_SESSION_ID);
        } else {
            web_answer_text(ask, 200, "application/json", "false");
        }
        return;
    }
    struct web_write *write = reject_foreign_session(ask, id)
                                  ? NULL
                                  : web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    write->done = answer_claim;
    enum err err = lock_claim_encode(&claim, &body);
    web_write_start(write, err, acquires ? LOCK_CMD_ACQUIRE : LOCK_CMD_RELEASE, buf_bytes(&body));
    buf_done(&body);
}

static void put(const struct web_ask *ask)
{
    struct kv_put put = {.key = ask->rest, .value = ask->http->body};
    bool has_flags = false;
    if (!number_param(ask, "flags", &has_flags, &put.flags) ||
        !number_param(ask, "cas", &put.has_cas, &put.cas)) {
        return;
    }
    if (put.value.len > KV_VALUE_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_TOO_LARGE,
                   "Request body(%zu bytes) too large, max size: %d bytes", put.value.len,
                   KV_VALUE_MAX);
        return;
    }
    if (web_refuse_data(ask)) {
        return;
    }
    bool acquires = http_query_has(ask->http->query, "acquire");
    if (acquires || http_query_has(ask->http->query, "release")) {
        claim_key(ask, &put, acquires);
        return;
    }
    struct web_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    write->done = answer_flag;
    enum err err = kv_put_encode(&put, &body);
    web_write_start(write, err, KV_CMD_PUT, buf_bytes(&body));
    buf_done(&body);
}

static void delete (const struct web_ask *ask)
{
    struct kv_delete del = {.key = ask->rest};
    bool recurse = http_query_has(ask->http->query, "recurse");
    if (!number_param(ask, "cas", &del.has_cas, &del.cas)) {
        return;
    }
    if (recurse && del.has_cas) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "Cannot use cas with recurse, conflicting semantics.");
        return;
    }
    struct removal *removal = web_op_new(ask->frontend, ask->http, sizeof(*removal));
    if (removal == NULL) {
        return;
    }
    removal->write.done = recurse ? on_removed : answer_flag;
    if (recurse) {
        removal->prefix = ask->rest;
        remove_tree(removal);
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = kv_delete_encode(&del, &body);
    web_write_start(&removal->write, err, KV_CMD_DELETE, buf_bytes(&body));
    buf_done(&body);
}

static bool refuse_key_change(const struct web_ask *ask, bool tree)
{
    const struct web_change change = {.kind = tree ? WEB_CHANGE_KEYS_BELOW : WEB_CHANGE_KEY,
                                      .name = ask->rest,
                                      .value = ask->http->body};
    return (tree ? web_refuse_access_below(ask, ACCESS_KEY, ACCESS_WRITE, ask->rest)
                 : web_refuse_access(ask, ACCESS_KEY, ACCESS_WRITE, ask->rest)) ||
           web_refuse_instances(ask, &change);
}

void consul_kv(const struct web_ask *ask)
{
    if (ask->rest.len > KV_KEY_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_TOO_LARGE, "the key exceeds %d bytes", KV_KEY_MAX);
        return;
    }
    if (ask->http->method == HTTP1_METHOD_GET || ask->http->method == HTTP1_METHOD_HEAD) {
        struct web_ask copy = *ask;
        get(&copy);
        return;
    }
    if (consul_refuse_scope(ask)) {
        return;
    }
    bool tree =
        ask->http->method == HTTP1_METHOD_DELETE && http_query_has(ask->http->query, "recurse");
    if (ask->rest.len == 0 && !tree) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Missing key name");
    } else if (refuse_key_change(ask, tree)) {
        return;
    } else if (ask->http->method == HTTP1_METHOD_PUT) {
        put(ask);
    } else {
        delete (ask);
    }
}

uint8_t consul_kv_lane(const struct http_request *request)
{
    struct http_query query = request->query;
    if (!bytes_has_prefix(request->path, BYTES_LITERAL("/v1/kv/"))) {
        return HTTP_LANE_ALONE;
    }
    if (request->method == HTTP1_METHOD_DELETE && http_query_has(query, "recurse")) {
        return HTTP_LANE_ALONE; /* it may be several commands */
    }
    if (request->method == HTTP1_METHOD_PUT || request->method == HTTP1_METHOD_DELETE) {
        return LANE_WRITE;
    }
    /* Those that wait for a change hold up what follows anyway; those of many keys are large. */
    if ((request->method != HTTP1_METHOD_GET && request->method != HTTP1_METHOD_HEAD) ||
        http_query_has(query, "index") || http_query_has(query, "recurse") ||
        http_query_has(query, "keys")) {
        return HTTP_LANE_ALONE;
    }
    return http_query_has(query, "stale") ? LANE_STALE : LANE_READ;
}
