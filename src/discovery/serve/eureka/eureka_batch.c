/* Handles replication batches, which a real Eureka server sends to its peers and which `flotilla
 * import eureka` also sends.
 *
 *   {"replicationList": [{"appName", "id", "action", "status", "lastDirtyTimestamp",
 *                         "instanceInfo"}, ...]}  -->  {"responseList": [{"statusCode"}, ...]}
 *
 * All changes of a batch run concurrently, because a peer waits only 200 ms by default. Changes to
 * the same instance run in order. Source: Netflix Eureka's PeerReplicationResource. */
#include "eureka/eureka_priv.h"

#include "json_in/json_in.h"
#include "web/web_access.h"

struct batch_item {
    struct eureka_change change;
    struct batch *batch;
    json_t *info;             /* the "instanceInfo" object of a registration */
    struct batch_item *after; /* the next item for the same instance */
    bool follows;             /* true if an earlier item is for the same instance */
    uint8_t key[REGISTRY_NAME_MAX];
};

/* A replication batch in progress, allocated in its request's arena. */
struct batch {
    struct web_op op;
    struct web_ask ask;
    struct node_call call;
    json_t *tree;
    size_t count;
    size_t open; /* number of items that have not finished */
    struct batch_item items[];
};

/* ---- the response ---------------------------------------------------------------------------- */

static enum err write_responses(void *self, struct table_txn *txn)
{
    const struct batch *batch = self;
    struct json_out out;
    web_object_begin(&batch->ask, &out);
    json_out_field_array(&out, "responseList");
    for (size_t i = 0; i < batch->count; i++) {
        const struct eureka_change *change = &batch->items[i].change;
        struct eureka_instance ours;
        json_out_object(&out);
        json_out_field_u64(&out, "statusCode",
                           change->err == ERR_OK ? 200 : eureka_status_of(change->err));
        if (change->err == ERR_CONFLICT && change->action == EUREKA_HEARTBEAT &&
            eureka_own(txn, change->app, change->id, &ours) == ERR_OK) {
            json_out_key(&out, "responseEntity");
            eureka_json(&out, &ours);
        }
        /* Add the error text only on the API port, because Eureka's parser rejects unknown
         * fields. */
        if (change->err != ERR_OK && eureka_frontend_of(&batch->ask)->lists == NULL) {
            json_out_field_str(&out, "error", change->text);
        }
        json_out_object_end(&out);
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    return out.err;
}

static void answer_batch(struct batch *batch)
{
    struct web_ask ask = batch->ask;
    enum err err = node_peek(ask.frontend->web->edge, CATALOG_GROUP, write_responses, batch);
    json_decref(batch->tree);
    web_op_end(&batch->op);
    const struct eureka_answer answer = {
        .status = 200, .type = EUREKA_TYPES[EUREKA_JSON], .body = buf_bytes(ask.http->out)};
    if (err == ERR_OK) {
        eureka_respond(&ask, &answer);
    } else {
        eureka_refuse(&ask, err, NULL);
    }
}

static void cancel_batch(struct web_op *op)
{
    struct batch *batch = CONTAINER_OF(op, struct batch, op);
    for (size_t i = 0; i < batch->count; i++) {
        eureka_change_cancel(&batch->items[i].change);
    }
    json_decref(batch->tree);
}

/* ---- running the items ----------------------------------------------------------------------- */

static void fail_item(struct batch_item *item, enum err err, const char *text)
{
    const uint8_t *copy = arena_dup(item->batch->ask.http->arena, bytes_of(text, strlen(text) + 1));
    item->change.err = err;
    item->change.text = copy != NULL ? (const char *)copy : err_text(err);
}

/* Starts the item's change. Returns true if the change has already finished. */
static bool start_item(struct batch_item *item)
{
    struct eureka_change *change = &item->change;
    if (change->err != ERR_OK || change->action != EUREKA_REGISTER) {
        return change->err != ERR_OK || eureka_change_start(change);
    }
    struct eureka_room room;
    struct eureka_instance instance;
    struct err_note note = {{0}};
    bool ended = true;
    eureka_room_init(&room);
    enum err err = eureka_read_object(item->info, change->app, &room, &instance, &note);
    if (err != ERR_OK) {
        fail_item(item, err, note.text);
    } else if (!bytes_eq(instance.texts[EUREKA_ID], change->id)) {
        fail_item(item, ERR_BAD_INPUT, "id does not match instanceInfo");
    } else if (eureka_denied_vip(&item->batch->ask, &instance).len > 0) {
        fail_item(item, ERR_DENIED,
                  "the token lacks 'service:write' on a name in vipAddress or secureVipAddress");
    } else {
        change->instance = &instance;
        ended = eureka_change_start(change);
        change->instance = NULL;
    }
    eureka_room_done(&room);
    return ended;
}

/* Runs this item and the later items for the same instance, until an item does not finish
 * immediately. */
static void run_items(struct batch_item *item)
{
    for (; item != NULL && start_item(item); item = item->after) {
        item->batch->open--;
    }
}

static void on_item_done(struct eureka_change *change)
{
    struct batch_item *item = CONTAINER_OF(change, struct batch_item, change);
    item->batch->open--;
    run_items(item->after);
    if (item->batch->open == 0) {
        answer_batch(item->batch);
    }
}

static void read_item(struct batch *batch, const json_t *row, struct batch_item *item)
{
    struct eureka_change *change = &item->change;
    struct bytes action = json_in_text(json_object_get(row, "action"));
    *item = (struct batch_item){.batch = batch, .info = json_object_get(row, "instanceInfo")};
    *change = (struct eureka_change){.frontend = eureka_frontend_of(&batch->ask),
                                     .call = &batch->call,
                                     .id = json_in_text(json_object_get(row, "id")),
                                     .replicated = true,
                                     .done = on_item_done};
    while (change->action < EUREKA_METADATA &&
           !bytes_eq_str(action, EUREKA_ACTION_NAMES[change->action])) {
        change->action++;
    }
    (void)eureka_number(json_object_get(row, "lastDirtyTimestamp"), &change->dirty_ms);
    const bool has_state =
        registry_state_parse(json_in_text(json_object_get(row, "status")), &change->state);
    if (!eureka_key(json_in_text(json_object_get(row, "appName")), item->key, &change->app) ||
        change->id.len == 0 || change->action == EUREKA_METADATA) {
        fail_item(item, ERR_BAD_INPUT, "appName, id and a valid action are required");
    } else if (change->action == EUREKA_OVERRIDE && !has_state) {
        fail_item(item, ERR_BAD_INPUT, "unknown status");
    } else if (!web_may(&batch->ask, ACCESS_SERVICE, ACCESS_WRITE, change->app)) {
        fail_item(item, ERR_DENIED, "the token lacks write permission for this service");
    }
}

static void link_item(struct batch_item *items, size_t number)
{
    struct batch_item *item = &items[number];
    for (size_t i = number; i-- > 0 && !item->follows;) {
        if (bytes_eq(items[i].change.id, item->change.id) &&
            bytes_eq(items[i].change.app, item->change.app)) {
            items[i].after = item;
            item->follows = true;
        }
    }
}

static void run_batch(struct batch *batch, const json_t *rows)
{
    batch->call = web_registrar(batch->ask.http);
    batch->op.cancel = cancel_batch;
    web_op_begin(&batch->op);
    metric_add(&eureka_frontend_of(&batch->ask)->stats.taken, batch->count);
    for (size_t i = 0; i < batch->count; i++) {
        read_item(batch, json_array_get(rows, i), &batch->items[i]);
        link_item(batch->items, i);
    }
    batch->open = batch->count;
    for (size_t i = 0; i < batch->count; i++) {
        if (!batch->items[i].follows) {
            run_items(&batch->items[i]);
        }
    }
    if (batch->open == 0) {
        answer_batch(batch);
    }
}

void eureka_batch(const struct web_ask *ask)
{
    struct err_note note = {{0}};
    struct bytes body;
    json_t *tree = NULL;
    if ((!web_may_all(ask, ACCESS_SERVICE, ACCESS_WRITE, bytes_of(NULL, 0)) &&
         web_challenge_password(ask)) ||
        !eureka_request_body(ask, &body)) {
        return;
    }
    enum err err = json_in_parse(body, EUREKA_DEPTH_MAX, &tree, &note);
    const json_t *rows = json_object_get(tree, "replicationList");
    size_t count = json_array_size(rows);
    if (err == ERR_OK && (!json_is_array(rows) || count > EUREKA_BATCH_MAX)) {
        err = err_note_set(&note, ERR_BAD_INPUT,
                           "replicationList must be a list of at most %d items", EUREKA_BATCH_MAX);
    }
    struct batch *batch = NULL;
    if (err == ERR_OK) {
        batch =
            web_op_new(ask->frontend, ask->http, sizeof(*batch) + count * sizeof(*batch->items));
    } else {
        eureka_refuse(ask, err, "%s", note.text);
    }
    if (batch == NULL) {
        json_decref(tree);
        return;
    }
    batch->ask = *ask;
    batch->tree = tree;
    batch->count = count;
    run_batch(batch, rows);
}
