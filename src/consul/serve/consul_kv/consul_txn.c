/* Handles Consul's /v1/txn.
 *
 *   decode and authorize (catalog) --+-- any write --> the Raft log --+--> the reply
 *                                    +-- only reads --> a snapshot ---+
 *
 * Source: Consul's HTTP API, "Transactions". */
#include "consul_kv/consul_txn.h"
#include "consul_kv/consul_kv.h"

#include "machine/machine.h"

/* A /v1/txn request in progress. Allocated by web_op_new. */
struct txn_request {
    struct web_read read; /* must be first: it starts with the web_op */
    struct web_ask web_request;
    struct web_write write;
    struct bytes body; /* the body of a read-only transaction, in the request's arena */
};

/* ---- the response ---------------------------------------------------------------------------- */

struct txn_response {
    const struct web_ask *web_request;
    struct bytes reply;
    struct json_out out;
};

static void begin_result_object(struct json_out *out, const char *what)
{
    json_out_object(out);
    json_out_key(out, what);
}

static enum err write_node_result(const struct web_ask *web_request, struct consul_view *view,
                                  const struct external_node_node *node)
{
    struct member member = {.node = 0};
    struct buf row;
    buf_init(&row, EXTERNAL_NODE_ROW_MAX);
    enum err err = registry_is_outside(node->node) ? external_node_encode(node, &row)
                                                   : consul_member(view, node->node, &member);
    if (row.len > 0) {
        member = external_node_as_member(node, buf_bytes(&row));
    }
    if (err == ERR_OK && web_may(web_request, ACCESS_NODE, ACCESS_READ, member.name)) {
        begin_result_object(view->out, "Node");
        consul_write_node(view, &member);
        json_out_object_end(view->out);
    }
    buf_done(&row);
    return err;
}

/* Writes one result of the transaction, unless the caller lacks permission to read it. */
static enum err write_result(const struct web_ask *web_request, struct consul_view *view,
                             const struct txn_item *item)
{
    bool of_node = item->what == TXN_CHECK && item->check.instance_id.len == 0;
    struct bytes service = item->what == TXN_CHECK ? item->check.service : item->instance.service;
    if (item->what == TXN_NODE) {
        return write_node_result(web_request, view, &item->node);
    }
    if (item->what == TXN_KEY ? !web_may(web_request, ACCESS_KEY, ACCESS_READ, item->text)
        : of_node             ? !web_may(web_request, ACCESS_NODE, ACCESS_READ, item->text)
                              : !web_may(web_request, ACCESS_SERVICE, ACCESS_READ, service)) {
        return ERR_OK;
    }
    if (item->what == TXN_KEY) {
        begin_result_object(view->out, "KV");
        consul_write_key(view->out, item->text, &item->record);
    } else if (item->what == TXN_SERVICE) {
        begin_result_object(view->out, "Service");
        consul_write_service(view, &item->instance);
    } else {
        begin_result_object(view->out, "Check");
        consul_write_check_on(view, &item->check, item->text, &item->instance);
    }
    json_out_object_end(view->out);
    return ERR_OK;
}

static enum err write_results(void *context, struct table_txn *txn)
{
    struct txn_response *answer = context;
    const struct web_ask *web_request = answer->web_request;
    struct consul_view view = {.txn = txn,
                               .cfg = consul_cfg(web_request),
                               .out = &answer->out,
                               .arena = web_request->http->arena};
    struct reader reply = reader_of(answer->reply);
    struct txn_item item;
    enum err err = ERR_OK;
    json_out_array(view.out);
    while (err == ERR_OK && txn_item_next(&reply, &item)) {
        err = write_result(web_request, &view, &item);
    }
    json_out_array_end(view.out);
    json_out_key(view.out, "Errors");
    json_out_null(view.out);
    return err;
}

static void write_errors(struct txn_response *answer)
{
    struct json_out *out = &answer->out;
    struct reader reply = reader_of(answer->reply);
    struct txn_item item;
    json_out_null(out);
    json_out_field_array(out, "Errors");
    while (txn_item_next(&reply, &item)) {
        json_out_object(out);
        json_out_field_u64(out, "OpIndex", item.op);
        json_out_field_bytes(out, "What", item.text);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

/* Sends the response to a transaction. `read` is the snapshot of a read-only transaction, otherwise
 * NULL. */
static void send_txn_response(const struct web_ask *web_request, struct bytes reply, bool failed,
                              const struct node_snapshot *read)
{
    struct txn_response answer = {.web_request = web_request, .reply = reply};
    char contact[TEXT_U64_MAX];
    struct http_field fields[2];
    enum err err = ERR_OK;
    web_json_object_begin(web_request, &answer.out);
    json_out_key(&answer.out, "Results");
    if (failed) {
        write_errors(&answer);
    } else {
        err = node_peek(web_request->frontend->web->edge, 0, write_results, &answer);
    }
    if (err != ERR_OK || answer.out.err != ERR_OK) {
        web_refuse(web_request->frontend, web_request->http,
                   read != NULL ? ERR_TOO_LARGE : ERR_UNKNOWN, NULL);
        return;
    }
    if (read != NULL) {
        json_out_field_u64(&answer.out, "Index", 0);
        json_out_field_u64(&answer.out, "LastContact", 0);
        json_out_field_bool(&answer.out, "KnownLeader", read->known_leader);
        json_out_field_str(&answer.out, "ConsistencyLevel", "");
        fields[0] = (struct http_field){BYTES_LITERAL("X-Consul-KnownLeader"),
                                        bytes_of_str(read->known_leader ? "true" : "false")};
        fields[1] = (struct http_field){BYTES_LITERAL("X-Consul-LastContact"),
                                        text_u64(read->last_contact_ms, contact)};
    }
    json_out_object_end(&answer.out);
    http_respond(web_request->http,
                 &(struct http_answer){.status = failed ? 409 : 200,
                                       .content_type = BYTES_LITERAL("application/json"),
                                       .fields = fields,
                                       .field_count = read != NULL ? 2 : 0,
                                       .body = buf_bytes(web_request->http->out)});
}

/* ---- running --------------------------------------------------------------------------------- */

static void on_txn_applied(struct web_write *write, const struct node_result *result)
{
    const struct txn_request *request = CONTAINER_OF(write, struct txn_request, write);
    send_txn_response(&request->web_request, result->reply, result->verdict.value == TXN_FAILED,
                      NULL);
}

static void run_read_only_txn(struct web_read *read, const struct node_snapshot *snapshot,
                              uint64_t index)
{
    (void)index;
    const struct txn_request *request = CONTAINER_OF(read, struct txn_request, read);
    const struct web_ask *web_request = &request->web_request;
    struct apply_result verdict;
    struct buf reply;
    buf_init(&reply, MACHINE_REPLY_MAX);
    enum err err = txn_run_read_only(snapshot->txn, request->body, &reply, &verdict);
    if (err != ERR_OK) {
        web_refuse(web_request->frontend, web_request->http, err, NULL);
    } else if (verdict.err != ERR_OK) {
        web_refuse(web_request->frontend, web_request->http, verdict.err, "%s", verdict.reason);
    } else {
        send_txn_response(web_request, buf_bytes(&reply), verdict.value == TXN_FAILED, snapshot);
    }
    buf_done(&reply);
}

static void start_txn(struct txn_request *request, const struct consul_txn *txn)
{
    const struct web_ask *web_request = &request->web_request;
    struct bytes body = buf_bytes(&txn->ops.body);
    if (txn->errors.len > 0) {
        send_txn_response(web_request, buf_bytes(&txn->errors), true, NULL);
    } else if (!txn->writes) {
        request->body = bytes_of(arena_dup(web_request->http->arena, body), body.len);
        request->body.len = request->body.data != NULL ? body.len : 0;
        request->read.group = 0;
        request->read.consistency =
            http_query_has(web_request->http->query, "stale") ? NODE_STALE : NODE_CONSISTENT;
        request->read.answer = run_read_only_txn;
        web_read_start(&request->read);
    } else if (!txn->adds_data || !web_refuse_data(web_request)) {
        request->write.op =
            (struct web_op){.frontend = web_request->frontend, .request = web_request->http};
        request->write.done = on_txn_applied;
        web_write_start(&request->write, ERR_OK, TXN_CMD_RUN, body);
    }
}

/* Decodes and starts the transaction. Registry writes are decoded again after a consistent read,
 * because the owner and storage mode of a service must come from an up-to-date catalog. Key
 * operations do not need that read. */
static void decode_and_start_txn(struct web_read *read, const struct node_snapshot *snapshot,
                                 uint64_t index)
{
    (void)index;
    struct txn_request *request = CONTAINER_OF(read, struct txn_request, read);
    struct consul_txn txn = {.count = 0};
    consul_ops_init(&txn.ops, &request->web_request);
    buf_init(&txn.errors, MACHINE_REPLY_MAX);
    enum err err = consul_txn_decode(&txn, snapshot->txn);
    if (err != ERR_OK) {
        consul_ops_refuse(&txn.ops, err);
    } else if (txn.lacks_session) {
        web_catch_up(&request->web_request);
    } else if (txn.writes_registry && read->consistency == NODE_STALE) {
        read->consistency = NODE_CONSISTENT;
        web_read_start(read);
    } else {
        start_txn(request, &txn);
    }
    buf_done(&txn.errors);
    consul_ops_done(&txn.ops);
}

void consul_txn(const struct web_ask *web_request)
{
    struct txn_request *request =
        consul_refuse_scope(web_request)
            ? NULL
            : web_op_new(web_request->frontend, web_request->http, sizeof(*request));
    if (request != NULL) {
        request->web_request = *web_request;
        request->read.group = CATALOG_GROUP;
        request->read.consistency = NODE_STALE;
        request->read.answer = decode_and_start_txn;
        web_read_start(&request->read);
    }
}
