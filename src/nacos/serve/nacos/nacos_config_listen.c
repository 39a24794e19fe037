/* Keeps the configuration listeners of gRPC clients, and notifies them of changes.
 *
 *   ConfigBatchListen --> watch the keys --> read them --> respond with those whose MD5 differs
 *   change of a key   --> ConfigChangeNotify, again and again until the client reads the document
 *
 * A key is watched before it is read, so no change falls between the two. A notification holds only
 * the name, and one too many costs the client a comparison. Go's SDK acknowledges a notification
 * and then loses it if a listen call is in progress, so an acknowledgement is not enough. */
#include "mem/mem.h"
#include "nacos/nacos_config_priv.h"

enum {
    REMINDERS_MAX = 3
};

#define REMINDER_INTERVAL CLK_S(3)
#define ERROR_INTERVAL    CLK_S(1)

struct nacos_config_client {
    struct list listeners;
    uint32_t count;
    clk_ns report_errors_at;
};

struct config_listener {
    struct nacos_push push; /* has the connection and the key */
    struct node_watch watch;
    struct map_node in_map;
    struct list in_client;
    struct list in_unread;
    uint64_t changed_index; /* a read at this log index or later shows the change */
    clk_ns remind_at;
    uint8_t reminders_left;
    uint16_t tenant_len;
    uint16_t group_len;
    uint16_t data_id_len;
    uint8_t text[]; /* the tenant as the client spells it, and then the key */
};

/* ---- notifications --------------------------------------------------------------------------- */

static struct nacos_config *config_of(const struct config_listener *listener)
{
    return listener->push.connection->nacos->config;
}

static void write_name(struct json_out *out, const struct nacos_document_name *name)
{
    json_out_field_bytes(out, "dataId", name->data_id);
    json_out_field_bytes(out, "group", name->group);
    json_out_field_bytes(out, "tenant", name->tenant);
}

static bool write_notification(struct nacos_push *push, struct json_out *out)
{
    const struct config_listener *listener = CONTAINER_OF(push, struct config_listener, push);
    const struct bytes data_id = bytes_from(push->name, push->name.len - listener->data_id_len);
    write_name(out,
               &(struct nacos_document_name){
                   bytes_of(listener->text, listener->tenant_len),
                   bytes_of(data_id.data - 1 - listener->group_len, listener->group_len), data_id});
    return true;
}

static const struct nacos_push_kind NOTIFICATION = {"ConfigChangeNotifyRequest", "config",
                                                    ACCESS_KEY, write_notification};

static void on_reminder(struct loop_timer *timer);

static void schedule_reminder(struct config_listener *listener, uint8_t count)
{
    struct nacos_config *config = config_of(listener);
    struct loop *loop = config->nacos->web.loop;
    listener->reminders_left = count;
    listener->remind_at = loop_now(loop) + REMINDER_INTERVAL;
    list_move_to_tail(&config->unread, &listener->in_unread);
    if (!loop_timer_is_set(&config->reminder)) {
        loop_timer_set(loop, &config->reminder, listener->remind_at, on_reminder);
    }
}

/* Reminders wait while the node has no quorum, because the client could not compare anything. */
static void on_reminder(struct loop_timer *timer)
{
    struct nacos_config *config = CONTAINER_OF(timer, struct nacos_config, reminder);
    const struct web *web = &config->nacos->web;
    const bool waits = node_is_cut_off(web->node);
    while (!list_empty(&config->unread)) {
        struct config_listener *listener =
            CONTAINER_OF(config->unread.next, struct config_listener, in_unread);
        if (listener->remind_at > loop_now(web->loop)) {
            loop_timer_set(web->loop, timer, listener->remind_at, on_reminder);
            return;
        }
        list_remove(&listener->in_unread);
        if (!waits) {
            listener->reminders_left--;
            nacos_push_send(&listener->push);
        }
        if (listener->reminders_left > 0) {
            schedule_reminder(listener, listener->reminders_left);
        }
    }
}

static void notify(struct config_listener *listener, uint64_t index)
{
    listener->changed_index = max_u64(listener->changed_index, index);
    nacos_push_send(&listener->push);
    schedule_reminder(listener, REMINDERS_MAX);
}

static void on_key_changed(struct node_watch *watch, const struct apply_change *change)
{
    notify(CONTAINER_OF(watch, struct config_listener, watch), change->index);
}

static void on_release_changed(struct node_watch *watch, const struct apply_change *change)
{
    const struct nacos_config *config = CONTAINER_OF(watch, struct nacos_config, releases);
    const struct shared_config_canary_change update = shared_config_news(change->more);
    MAP_FOREACH (node, &config->listeners) {
        struct config_listener *listener = CONTAINER_OF(node, struct config_listener, in_map);
        if (update.addresses.len > 0 && shared_config_list_has(update.keys, listener->push.name)) {
            notify(listener, change->index);
        }
    }
}

static void on_node_event(struct node_listener *events, enum node_event event)
{
    struct nacos_config *config = CONTAINER_OF(events, struct nacos_config, events);
    if (event == NODE_EVENT_LAGGED) {
        nacos_config_forget_times(config); /* a restore may have replaced the history */
        MAP_FOREACH (node, &config->listeners) {
            notify(CONTAINER_OF(node, struct config_listener, in_map), 0);
        }
    }
}

/* ---- the set of listeners -------------------------------------------------------------------- */

struct listener_identity {
    const struct nacos_connection *connection;
    const struct nacos_wanted *wanted;
};

static uint64_t hash_identity(const struct listener_identity *identity)
{
    return hash_bytes(identity->connection->nacos->config->seed, identity->wanted->key) ^
           hash_u64(identity->connection->id);
}

static bool has_identity(const struct map_node *node, const void *key)
{
    const struct config_listener *listener =
        CONTAINER_OF_CONST(node, struct config_listener, in_map);
    const struct listener_identity *identity = key;
    return listener->push.connection == identity->connection &&
           bytes_eq(listener->push.name, identity->wanted->key) &&
           bytes_eq(bytes_of(listener->text, listener->tenant_len), identity->wanted->name.tenant);
}

static struct config_listener *find_listener(const struct nacos_call *call,
                                             const struct nacos_wanted *wanted)
{
    const struct listener_identity identity = {nacos_call_connection(call), wanted};
    struct map_node *node = identity.connection != NULL
                                ? map_find(&call->nacos->config->listeners,
                                           hash_identity(&identity), has_identity, &identity)
                                : NULL;
    return node != NULL ? CONTAINER_OF(node, struct config_listener, in_map) : NULL;
}

static struct nacos_config_client *client_of(struct nacos_connection *connection)
{
    if (connection->config == NULL) {
        connection->config = mem_alloc(sizeof(*connection->config));
        list_init(&connection->config->listeners);
    }
    return connection->config;
}

static void update_gauge(const struct nacos_config *config)
{
    metric_gauge_set(&config->nacos->stats.listeners, (int64_t)config->listeners.count);
}

/* Returns ERR_FULL if the connection or the node has too many listeners. */
static enum err add_listener(const struct nacos_call *call, const struct nacos_wanted *wanted)
{
    struct nacos_config *config = call->nacos->config;
    struct nacos_connection *connection = nacos_call_connection(call);
    struct nacos_config_client *client = client_of(connection);
    struct config_listener *listener = find_listener(call, wanted);
    if (listener != NULL) { /* the client may have a new token */
        nacos_push_init(&listener->push, call, &NOTIFICATION, listener->push.name);
        return ERR_OK;
    }
    if (client->count == NACOS_CLIENT_LISTENERS_MAX) {
        return ERR_FULL;
    }
    const struct bytes tenant = wanted->name.tenant;
    listener = mem_alloc(sizeof(*listener) + tenant.len + wanted->key.len);
    listener->watch.changed = on_key_changed;
    const enum err err =
        node_watch_add(call->nacos->web.edge, &listener->watch, TABLE_KV, wanted->key, false);
    if (err != ERR_OK) {
        mem_free(listener);
        return err;
    }
    listener->tenant_len = (uint16_t)tenant.len;
    listener->group_len = (uint16_t)wanted->name.group.len;
    listener->data_id_len = (uint16_t)wanted->name.data_id.len;
    bytes_copy(listener->text, tenant);
    bytes_copy(listener->text + tenant.len, wanted->key);
    nacos_push_init(&listener->push, call, &NOTIFICATION,
                    bytes_of(listener->text + tenant.len, wanted->key.len));
    list_init(&listener->in_unread);
    list_push_back(&client->listeners, &listener->in_client);
    client->count++;
    map_insert(&config->listeners, &listener->in_map,
               hash_identity(&(struct listener_identity){connection, wanted}));
    update_gauge(config);
    return ERR_OK;
}

static void remove_listener(struct config_listener *listener)
{
    struct nacos_config *config = config_of(listener);
    listener->push.connection->config->count--;
    nacos_push_cancel(&listener->push);
    node_watch_remove(config->nacos->web.edge, &listener->watch);
    list_remove(&listener->in_client);
    list_remove(&listener->in_unread);
    map_remove(&config->listeners, &listener->in_map);
    update_gauge(config);
    mem_free(listener);
}

void nacos_config_mark_read(const struct nacos_call *call, const struct nacos_wanted *wanted,
                            uint64_t index)
{
    struct config_listener *listener = find_listener(call, wanted);
    if (listener != NULL && index >= listener->changed_index) {
        list_remove(&listener->in_unread);
    }
}

void nacos_config_connection_closed(struct nacos_connection *connection)
{
    LIST_DRAIN (struct config_listener, listener, &connection->config->listeners, in_client) {
        remove_listener(listener);
    }
    mem_free(connection->config);
    connection->config = NULL;
}

void nacos_config_listeners_open(struct nacos_config *config)
{
    struct node_edge *edge = config->nacos->web.edge;
    list_init(&config->unread);
    config->events.event = on_node_event;
    node_listen(edge, &config->events);
    config->releases.changed = on_release_changed;
    /* The edge has no clients yet, so it is far from its limit of watches. */
    CHECK_OK(node_watch_add(edge, &config->releases, TABLE_RELEASES, bytes_of(NULL, 0), true));
}

void nacos_config_listeners_close(struct nacos_config *config)
{
    const struct web *web = &config->nacos->web;
    CHECK(config->listeners.count == 0);
    node_watch_remove(web->edge, &config->releases);
    node_unlisten(web->edge, &config->events);
    loop_timer_cancel(web->loop, &config->reminder);
    map_done(&config->listeners);
}

/* ---- ConfigBatchListenRequest ---------------------------------------------------------------- */

/* Allocated by web_op_new. An item has no key if its name is invalid or the caller may not read
 * it. */
struct listen_batch {
    struct web_read read;
    size_t count;
    struct nacos_wanted items[];
};

/* Notes what the client knows of an unchanged document. After a local read, the client must compare
 * again when the quorum is back. */
static void note_unchanged(const struct nacos_call *call, const struct nacos_wanted *item,
                           const struct node_snapshot *snapshot, bool is_local)
{
    struct config_listener *listener = find_listener(call, item);
    if (!is_local) {
        nacos_config_mark_read(call, item, snapshot->index);
    } else if (listener != NULL) {
        schedule_reminder(listener, REMINDERS_MAX);
    }
}

/* One bad item must not fail the whole batch. It is reported as changed instead, so that the client
 * reads it and logs the error. The client then listens again at once, and must not loop. */
static void respond_to_batch(struct web_read *read, const struct node_snapshot *snapshot,
                             uint64_t index)
{
    const struct listen_batch *batch = CONTAINER_OF(read, struct listen_batch, read);
    struct nacos_call *call = nacos_call_of(read->op.request);
    const bool is_local = read->consistency == NODE_STALE;
    struct nacos_connection *connection = nacos_call_connection(call);
    const clk_ns now = loop_now(call->nacos->web.loop);
    const bool reports_errors =
        connection != NULL && now >= client_of(connection)->report_errors_at;
    struct json_out out;
    (void)index;
    nacos_response_begin(call, &out);
    json_out_field_array(&out, "changedConfigs");
    for (size_t i = 0; i < batch->count; i++) {
        const struct nacos_wanted *item = &batch->items[i];
        struct nacos_document document;
        const bool is_bad = item->key.len == 0 ||
                            nacos_config_get(call, snapshot->txn, item->key, &document) != ERR_OK ||
                            !document.digest.is_text;
        if (is_bad ? reports_errors : nacos_config_differs(&document, item->md5, is_local)) {
            json_out_object(&out);
            write_name(&out, &item->name);
            json_out_object_end(&out);
        } else if (!is_bad) {
            note_unchanged(call, item, snapshot, is_local);
        }
        if (is_bad && reports_errors) {
            connection->config->report_errors_at = now + ERROR_INTERVAL;
        }
    }
    json_out_array_end(&out);
    nacos_response_send(call, &out);
}

static bool copy_field(struct arena *arena, const json_t *object, const char *name,
                       struct bytes *ret_text)
{
    const struct bytes text = json_in_text(json_object_get(object, name));
    *ret_text = bytes_of(arena_dup(arena, text), text.len);
    return ret_text->data != NULL;
}

/* Adds or removes the listener of one entry of configListenContexts. */
static enum err apply_item(struct nacos_call *call, const json_t *context, bool listens,
                           struct nacos_wanted *item)
{
    struct arena *arena = call->ask.http->arena;
    struct err_note note = {{0}};
    if (!copy_field(arena, context, "tenant", &item->name.tenant) ||
        !copy_field(arena, context, "group", &item->name.group) ||
        !copy_field(arena, context, "dataId", &item->name.data_id) ||
        !copy_field(arena, context, "md5", &item->md5)) {
        return ERR_FULL;
    }
    const enum err err = nacos_config_resolve(call, item, &note);
    if (err != ERR_OK) {
        return err == ERR_FULL ? err : ERR_OK;
    }
    if (listens && web_may(&call->ask, ACCESS_KEY, ACCESS_READ, item->key)) {
        return add_listener(call, item);
    }
    struct config_listener *listener = find_listener(call, item);
    if (listener != NULL) {
        remove_listener(listener);
    }
    item->key.len = 0;
    return ERR_OK;
}

void nacos_config_listen(struct nacos_call *call)
{
    const json_t *contexts = json_object_get(call->json, "configListenContexts");
    const bool listens = !json_is_false(json_object_get(call->json, "listen"));
    if (contexts != NULL && !json_is_array(contexts) && !json_is_null(contexts)) {
        nacos_fail(call, NACOS_INVALID_PARAM, "configListenContexts must be an array");
        return;
    }
    const size_t count = min_u64(json_array_size(contexts), NACOS_CLIENT_LISTENERS_MAX);
    struct listen_batch *batch = web_op_new(call->ask.frontend, call->ask.http,
                                            sizeof(*batch) + count * sizeof(batch->items[0]));
    if (batch == NULL) {
        return;
    }
    enum err err = count < json_array_size(contexts) ? ERR_FULL : ERR_OK;
    for (; batch->count < count && err == ERR_OK; batch->count++) {
        err = apply_item(call, json_array_get(contexts, batch->count), listens,
                         &batch->items[batch->count]);
    }
    if (err != ERR_OK) {
        nacos_fail(call, NACOS_OVER_THRESHOLD,
                   "too many listeners on this node, or more than %d on this connection",
                   NACOS_CLIENT_LISTENERS_MAX);
    } else if (!listens) {
        nacos_respond_ok(call, "");
    } else {
        batch->read.consistency = NODE_CONSISTENT;
        batch->read.falls_back = true;
        batch->read.answer = respond_to_batch;
        web_read_start(&batch->read);
    }
}
