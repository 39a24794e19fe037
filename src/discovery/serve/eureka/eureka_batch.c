/* Handles replication batches, which a real Eureka server sends to its peers and which `flotilla
 * import eureka` also sends.
 *
 *   {"replicationList": [{"appName", "id", "action", "status", "lastDirtyTimestamp",
 *                         "instanceInfo"}, ...]}  -->  {"responseList": [{"statusCode"}, ...]}
 *
 * All changes of a batch run concurrently, because a peer waits only 200 ms by default. Changes to
 * the same instance run in order. Source: Netflix Eureka's PeerReplicationResource. */
#include "eureka/eureka_priv.h"

#include "json_in/json_member.h"
#include "web/web_access.h"

struct replication_batch_item {
    struct eureka_instance_operation change;
    struct replication_batch *batch;
    json_t *info;                         /* the "instanceInfo" object of a registration */
    struct replication_batch_item *after; /* the next item for the same instance */
    bool follows;                         /* true if an earlier item is for the same instance */
    uint8_t key[REGISTRY_NAME_MAX];
};

/* A replication batch in progress, allocated in its request's arena. */
struct replication_batch {
    struct web_op op;
    struct web_ask request;
    struct node_call call;
    json_t *tree;
    size_t count;
    size_t open; /* number of items that have not finished */
    struct replication_batch_item items[];
};

/* ---- the response ---------------------------------------------------------------------------- */

static enum err write_responses(void *self, struct table_txn *txn)
{
    const struct replication_batch *batch = self;
    struct json_out out;
    web_json_object_begin(&batch->request, &out);
    json_out_field_array(&out, "responseList");
    for (size_t i = 0; i < batch->count; i++) {
        const struct eureka_instance_operation *change = &batch->items[i].change;
        struct eureka_instance ours;
        json_out_object(&out);
        json_out_field_u64(&out, "statusCode",
                           change->err == ERR_OK ? 200 : eureka_http_status_for_error(change->err));
        if (change->err == ERR_CONFLICT && change->action == EUREKA_HEARTBEAT &&
            eureka_get_native_instance(txn, change->app, change->id, &ours) == ERR_OK) {
            json_out_key(&out, "responseEntity");
            eureka_write_json_instance(&out, &ours);
        }
        /* Add the error text only on the API port, because Eureka's parser rejects unknown
         * fields. */
        if (change->err != ERR_OK && eureka_frontend_of(&batch->request)->lists == NULL) {
            json_out_field_str(&out, "error", change->text);
        }
        json_out_object_end(&out);
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    return out.err;
}

static void answer_batch(struct replication_batch *batch)
{
    struct web_ask request = batch->request;
    enum err err = node_peek(request.frontend->web->edge, CATALOG_GROUP, write_responses, batch);
    json_decref(batch->tree);
    web_op_end(&batch->op);
    const struct eureka_response answer = {
        .status = 200, .type = EUREKA_TYPES[EUREKA_JSON], .body = buf_bytes(request.http->out)};
    if (err == ERR_OK) {
        eureka_respond(&request, &answer);
    } else {
        eureka_respond_error(&request, err, NULL);
    }
}

static void cancel_batch(struct web_op *op)
{
    struct replication_batch *batch = CONTAINER_OF(op, struct replication_batch, op);
    for (size_t i = 0; i < batch->count; i++) {
        eureka_change_cancel(&batch->items[i].change);
    }
    json_decref(batch->tree);
}

/* ---- running the items ----------------------------------------------------------------------- */

static void fail_batch_item(struct replication_batch_item *item, enum err err, const char *text)
{
    const uint8_t *copy =
        arena_dup(item->batch->request.http->arena, bytes_of(text, strlen(text) + 1));
    item->change.err = err;
    item->change.text = copy != NULL ? (const char *)copy : err_text(err);
}

/* Starts the item's change. Returns true if the change has already finished. */
static bool start_batch_item(struct replication_batch_item *item)
{
    struct eureka_instance_operation *change = &item->change;
    if (change->err != ERR_OK || change->action != EUREKA_REGISTER) {
        return change->err != ERR_OK || eureka_change_start(change);
    }
    struct eureka_scratch_buffers scratch;
    struct eureka_instance instance;
    struct err_note note = {{0}};
    bool ended = true;
    eureka_scratch_init(&scratch);
    enum err err =
        eureka_parse_instance_object(item->info, change->app, &scratch, &instance, &note);
    if (err != ERR_OK) {
        fail_batch_item(item, err, note.text);
    } else if (!bytes_eq(instance.texts[EUREKA_ID], change->id)) {
        fail_batch_item(item, ERR_BAD_INPUT, "id does not match instanceInfo");
    } else if (eureka_find_denied_vip(&item->batch->request, &instance).len > 0) {
        fail_batch_item(
            item, ERR_DENIED,
            "the token lacks 'service:write' on a name in vipAddress or secureVipAddress");
    } else {
        change->instance = &instance;
        ended = eureka_change_start(change);
        change->instance = NULL;
    }
    eureka_scratch_done(&scratch);
    return ended;
}

/* Runs this item and the later items for the same instance, until an item does not finish
 * immediately. */
static void run_items_of_instance(struct replication_batch_item *item)
{
    for (; item != NULL && start_batch_item(item); item = item->after) {
        item->batch->open--;
    }
}

static void on_item_done(struct eureka_instance_operation *change)
{
    struct replication_batch_item *item =
        CONTAINER_OF(change, struct replication_batch_item, change);
    item->batch->open--;
    run_items_of_instance(item->after);
    if (item->batch->open == 0) {
        answer_batch(item->batch);
    }
}

static void parse_batch_item(struct replication_batch *batch, const json_t *row,
                             struct replication_batch_item *item)
{
    struct eureka_instance_operation *change = &item->change;
    struct bytes action = json_member_text(row, "action");
    *item = (struct replication_batch_item){.batch = batch,
                                            .info = json_object_get(row, "instanceInfo")};
    *change = (struct eureka_instance_operation){.frontend = eureka_frontend_of(&batch->request),
                                                 .call = &batch->call,
                                                 .id = json_member_text(row, "id"),
                                                 .replicated = true,
                                                 .done = on_item_done};
    while (change->action < EUREKA_METADATA &&
           !bytes_eq_str(action, EUREKA_ACTION_NAMES[change->action])) {
        change->action++;
    }
    (void)eureka_parse_number(json_object_get(row, "lastDirtyTimestamp"), &change->dirty_ms);
    const bool has_state = registry_state_parse(json_member_text(row, "status"), &change->state);
    if (!eureka_app_to_service_key(json_member_text(row, "appName"), item->key, &change->app) ||
        change->id.len == 0 || change->action == EUREKA_METADATA) {
        fail_batch_item(item, ERR_BAD_INPUT, "appName, id and a valid action are required");
    } else if (change->action == EUREKA_OVERRIDE && !has_state) {
        fail_batch_item(item, ERR_BAD_INPUT, "unknown status");
    } else if (!web_may(&batch->request, ACCESS_SERVICE, ACCESS_WRITE, change->app)) {
        fail_batch_item(item, ERR_DENIED, "the token lacks write permission for this service");
    }
}

static void chain_item_by_instance(struct replication_batch_item *items, size_t number)
{
    struct replication_batch_item *item = &items[number];
    for (size_t i = number; i-- > 0 && !item->follows;) {
        if (bytes_eq(items[i].change.id, item->change.id) &&
            bytes_eq(items[i].change.app, item->change.app)) {
            items[i].after = item;
            item->follows = true;
        }
    }
}

static void run_batch(struct replication_batch *batch, const json_t *rows)
{
    batch->call = web_registrar(batch->request.http);
    batch->op.cancel = cancel_batch;
    web_op_begin(&batch->op);
    metric_add(&eureka_frontend_of(&batch->request)->stats.taken, batch->count);
    for (size_t i = 0; i < batch->count; i++) {
        parse_batch_item(batch, json_array_get(rows, i), &batch->items[i]);
        chain_item_by_instance(batch->items, i);
    }
    batch->open = batch->count;
    for (size_t i = 0; i < batch->count; i++) {
        if (!batch->items[i].follows) {
            run_items_of_instance(&batch->items[i]);
        }
    }
    if (batch->open == 0) {
        answer_batch(batch);
    }
}

void eureka_handle_batch(const struct web_ask *request)
{
    struct err_note note = {{0}};
    struct bytes body;
    json_t *tree = NULL;
    if ((!web_allows_whole_prefix(request, ACCESS_SERVICE, ACCESS_WRITE, bytes_of(NULL, 0)) &&
         web_send_basic_auth_challenge(request)) ||
        !eureka_decompressed_request_body(request, &body)) {
        return;
    }
    enum err err = json_in_parse(body, EUREKA_DEPTH_MAX, &tree, &note);
    const json_t *rows = json_object_get(tree, "replicationList");
    size_t count = json_array_size(rows);
    if (err == ERR_OK && (!json_is_array(rows) || count > EUREKA_BATCH_MAX)) {
        err = err_note_set(&note, ERR_BAD_INPUT,
                           "replicationList must be a list of at most %d items", EUREKA_BATCH_MAX);
    }
    struct replication_batch *batch = NULL;
    if (err == ERR_OK) {
        batch = web_op_new(request->frontend, request->http,
                           sizeof(*batch) + count * sizeof(*batch->items));
    } else {
        eureka_respond_error(request, err, "%s", note.text);
    }
    if (batch == NULL) {
        json_decref(tree);
        return;
    }
    batch->request = *request;
    batch->tree = tree;
    batch->count = count;
    run_batch(batch, rows);
}
