/* Serves /jsz on the NATS monitoring port, in the format that NATS tools and exporters read.
 *
 * Every node reports all streams of the cluster. ?accounts or ?acc=NAME adds the single account,
 * ?streams (or ?config) adds its streams, and ?consumers adds their consumers. */
#include "jetstream_api/js_streams.h"
#include "jetstream_http/js_web.h"
#include "jetstream_runtime/js_state_query.h"
#include "json_in/json_member.h"
#include "mem/mem.h"
#include "member/member.h"
#include "node/node_ext.h"
#include "web/web_route.h"

/* The state of a /jsz request, allocated by web_op_new. */
struct jsz_request {
    struct web_op op; /* must be the first field */
    struct web_ask request;
    struct js_stream_states_query query;
};

static void out_jsz_usage(struct json_out *out, const struct js_stream_states_query *query,
                          const struct js_stream_totals *totals)
{
    const struct js_file_and_memory_bytes reserved = js_usage_reserved_bytes(query->edge);
    json_out_field_u64(out, "memory", totals->memory);
    json_out_field_u64(out, "storage", totals->storage);
    json_out_field_u64(out, "reserved_memory", reserved.memory);
    json_out_field_u64(out, "reserved_storage", reserved.storage);
    json_out_field_u64(out, "accounts", 1);
    json_out_field_u64(out, "ha_assets", query->edge->directory.groups.count);
    js_out_api_stats(out, query->edge);
}

static void out_jsz_stream(struct json_out *out, const struct js_stream_states_query *query,
                           const struct js_stream_stats *state)
{
    const struct js_cached_stream *stream = js_stream_by_id(query->edge, state->id);
    if (stream == NULL || !state->is_known) {
        return;
    }
    json_out_object(out);
    json_out_field_bytes(out, "name", stream->name);
    js_out_stream_info(out, query, stream, state);
    if (state->list_len > 0) {
        json_out_field_raw(out, "consumer_detail",
                           bytes_of(query->lists.data + state->list_at, state->list_len));
    }
    const uint64_t listed = state->list_len > 0 ? state->backlog.consumers : 0;
    if (query->with_consumers && listed < state->consumers) {
        json_out_field_u64(out, "consumers_omitted", state->consumers - listed);
    }
    json_out_object_end(out);
}

static void out_jsz_account(struct json_out *out, const struct js_stream_states_query *query,
                            const struct js_stream_totals *totals, bool with_streams)
{
    json_out_field_array(out, "account_details");
    json_out_object(out);
    json_out_field_str(out, "name", query->edge->account);
    json_out_field_str(out, "id", query->edge->account);
    out_jsz_usage(out, query, totals);
    if (with_streams) {
        json_out_field_array(out, "stream_detail");
        for (size_t i = 0; i < query->count; i++) {
            out_jsz_stream(out, query, &query->states[i]);
        }
        json_out_array_end(out);
    }
    json_out_object_end(out);
    json_out_array_end(out);
}

struct meta_replica_writer {
    struct json_out *out;
    const struct js_thread_state *edge;
};

static enum err out_meta_replica(void *context, const struct member *member)
{
    const struct meta_replica_writer *writer = context;
    struct json_out *out = writer->out;
    if (member->state == MEMBER_LEFT || member->node == writer->edge->self.node) {
        return ERR_OK;
    }
    const uint64_t silence_ms = node_peer_silence_ms(writer->edge->node, member->node);
    json_out_object(out);
    json_out_field_bytes(out, "name", member->name);
    json_out_field_bool(out, "current", silence_ms < NODE_SILENT_MS);
    if (silence_ms >= NODE_SILENT_MS) {
        json_out_field_bool(out, "offline", true);
    }
    json_out_field_u64(out, "active", silence_ms == UINT64_MAX ? 0 : CLK_MS(silence_ms));
    json_out_object_end(out);
    return ERR_OK;
}

static enum err out_meta_replicas(void *context, struct table_txn *txn)
{
    return member_each(txn, out_meta_replica, context);
}

/* Describes the meta group, unless the node is alone. */
static void out_jsz_meta_cluster(struct json_out *out, const struct js_thread_state *edge,
                                 const struct node_status *status)
{
    char *const *names = edge->directory.names;
    const raft_node_id leader = status->meta.leader;
    if (edge->directory.members <= 1) {
        return;
    }
    json_out_field_object(out, "meta_cluster");
    json_out_field_str(out, "name", node_config(edge->node)->datacenter);
    if (leader <= NODE_ID_MAX && names[leader] != NULL) {
        json_out_field_str(out, "leader", names[leader]);
    }
    json_out_field_u64(out, "cluster_size", edge->directory.members);
    if (leader == edge->self.node) {
        json_out_field_array(out, "replicas");
        enum err err = node_peek(edge->node_edge, 0, out_meta_replicas,
                                 &(struct meta_replica_writer){out, edge});
        (void)err; /* the rest of the report is still useful */
        json_out_array_end(out);
    }
    json_out_object_end(out);
}

static void out_jsz_config(struct json_out *out, const struct js_thread_state *edge,
                           const struct node_status *status, const struct js_stream_totals *totals)
{
    json_out_field_object(out, "config");
    json_out_field_u64(out, "max_memory", edge->store_max.memory);
    json_out_field_u64(out, "max_storage",
                       edge->store_max.storage != 0 ? edge->store_max.storage
                                                    : status->room.free_bytes + totals->storage);
    json_out_field_str(out, "store_dir", node_config(edge->node)->data_dir);
    json_out_object_end(out);
}

static void out_jsz(struct json_out *out, const struct js_stream_states_query *query,
                    bool with_account, bool with_streams)
{
    struct js_thread_state *edge = query->edge;
    const struct js_stream_totals totals = js_state_query_totals(query);
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(edge->node_edge, status);
    out_jsz_config(out, edge, status, &totals);
    out_jsz_usage(out, query, &totals);
    json_out_field_u64(out, "streams", query->count);
    json_out_field_u64(out, "consumers", totals.consumers);
    json_out_field_u64(out, "messages", totals.messages);
    json_out_field_u64(out, "bytes", totals.memory + totals.storage);
    out_jsz_meta_cluster(out, edge, status);
    if (with_streams || with_account) {
        out_jsz_account(out, query, &totals, with_streams);
    }
    mem_free(status);
}

static void respond_jsz(struct js_stream_states_query *query)
{
    struct jsz_request *jsz = CONTAINER_OF(query, struct jsz_request, query);
    const struct web_ask *request = &jsz->request;
    struct bytes account;
    struct json_out out;
    web_op_end(&jsz->op);
    web_json_object_begin(request, &out);
    json_out_field_str(&out, "server_id", query->edge->server_id);
    js_out_time(&out, "now", CLK_MS(loop_wall_ms(query->edge->loop)));
    out_jsz(&out, query,
            web_flag(request, "accounts") || (web_param(request, "acc", &account) &&
                                              bytes_eq_str(account, query->edge->account)),
            web_flag(request, "streams") || web_flag(request, "consumers") ||
                web_flag(request, "config"));
    json_out_object_end(&out);
    web_answer_json(request, &out, NULL, 0);
}

static void cancel_jsz(struct web_op *op)
{
    js_state_query_cancel(&CONTAINER_OF(op, struct jsz_request, op)->query);
}

static enum err read_members(void *edge, struct table_txn *txn)
{
    return js_directory_reload_cluster_info(edge, txn);
}

/* True if the stream counts on this node. Tools add up the reports of all nodes, so a stream counts
 * on num_replicas nodes, as in nats-server: its leader, and the first other members of its
 * group. */
static bool counts_on_this_node(const struct js_thread_state *edge,
                                const struct js_cached_stream *stream)
{
    const struct group_observed *seen = &stream->group_state->row.seen;
    uint32_t rank = seen->leader != 0 ? 1 : 0;
    for (uint32_t i = 0; i < seen->member_count && rank < stream->config.replicas; i++) {
        if (seen->members[i].node == edge->self.node) {
            return true;
        }
        rank += seen->members[i].node != seen->leader;
    }
    return seen->leader == edge->self.node || edge->directory.members <= 1;
}

/* Starts the query for a report. Returns false if too many queries are in progress. */
static bool start_jsz_query(struct js_stream_states_query *query, bool covers_cluster)
{
    struct js_thread_state *edge = query->edge;
    if (edge->directory.groups.count == 0) {
        /* The directory follows the members only while streams exist. */
        enum err err = node_peek(edge->node_edge, 0, read_members, edge);
        (void)err; /* the members that were read last are reported */
    }
    query->consumer_list_body = BYTES_LITERAL("{\"long_page\":true}");
    js_state_query_select_all_streams(query);
    size_t kept = 0;
    for (size_t i = 0; i < query->count; i++) {
        if (covers_cluster ||
            counts_on_this_node(edge, js_stream_by_id(edge, query->states[i].id))) {
            query->states[kept++] = query->states[i];
        }
    }
    query->count = kept;
    return js_state_query_start(query);
}

static void handle_jsz(const struct web_ask *request)
{
    struct jsz_request *jsz = web_op_new(request->frontend, request->http, sizeof(*jsz));
    if (jsz == NULL) {
        return;
    }
    jsz->request = *request;
    jsz->op.cancel = cancel_jsz;
    jsz->op.for_client_only = true;
    jsz->query.edge = CONTAINER_OF(request->frontend, struct js_thread_state, monitor);
    jsz->query.done = respond_jsz;
    jsz->query.with_consumers = web_flag(request, "consumers");
    jsz->query.with_origins =
        jsz->query.with_consumers || web_flag(request, "streams") || web_flag(request, "config");
    if (start_jsz_query(&jsz->query, true)) {
        web_op_begin(&jsz->op);
    } else {
        web_refuse(request->frontend, request->http, ERR_FULL, NULL);
    }
}

/* ---- the same report for the system account -------------------------------------------------- */

/* A JSZ or VARZ request from a NATS client. The two slices point behind the struct. */
struct jsz_report {
    struct js_stream_states_query query;
    struct json_out begun; /* the writer's state after `head` */
    struct bytes head;
    struct bytes reply;
    bool is_varz;
    bool with_account;
    bool with_streams;
};

static void out_varz_jetstream(struct json_out *out, const struct js_stream_states_query *query)
{
    const struct js_stream_totals totals = js_state_query_totals(query);
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(query->edge->node_edge, status);
    json_out_field_object(out, "jetstream");
    out_jsz_config(out, query->edge, status, &totals);
    json_out_field_object(out, "stats");
    out_jsz_usage(out, query, &totals);
    json_out_object_end(out);
    json_out_object_end(out);
    mem_free(status);
}

/* Sends the report, or else `error` if it is not NULL. Returns false if nothing was sent because
 * the report is too large. */
static bool send_jsz_report(const struct jsz_report *report, const char *error)
{
    struct buf text;
    struct json_out out = report->begun;
    buf_init(&text, JS_RESPONSE_MAX);
    out.to = &text;
    out.err = buf_append(&text, report->head);
    if (error == NULL && report->is_varz) {
        out_varz_jetstream(&out, &report->query);
    } else if (error == NULL) {
        out_jsz(&out, &report->query, report->with_account, report->with_streams);
    }
    json_out_object_end(&out);
    if (error != NULL) {
        js_out_error(&out, JS_ERR_NO_RESOURCES, error);
    }
    json_out_object_end(&out);
    if (out.err == ERR_OK) {
        js_publish_to_subscribers(report->query.edge, report->reply,
                                  &(struct js_msg){.data = buf_bytes(&text)});
    }
    buf_done(&text);
    return out.err == ERR_OK;
}

static void on_jsz_report_queried(struct js_stream_states_query *query)
{
    struct jsz_report *report = CONTAINER_OF(query, struct jsz_report, query);
    if (!send_jsz_report(report, NULL)) {
        (void)send_jsz_report(report, "the response is too large: omit the consumers or streams");
    }
    mem_free(report);
}

void js_monitor_report(struct js_thread_state *edge, const struct json_out *begun, bool is_varz,
                       struct bytes options, struct bytes reply)
{
    struct jsz_report *report = mem_alloc(sizeof(*report) + begun->to->len + reply.len);
    uint8_t *at = (uint8_t *)(report + 1);
    json_t *root = js_body_parse(options);
    const struct bytes account = json_member_text(root, "account");
    report->begun = *begun;
    report->is_varz = is_varz;
    report->head = js_append_bytes(&at, buf_bytes(begun->to));
    report->reply = js_append_bytes(&at, reply);
    if ((account.len == 0 || bytes_eq_str(account, edge->account)) &&
        json_integer_value(json_object_get(root, "offset")) == 0) {
        report->query.with_consumers = json_member_is_true(root, "consumer");
        report->with_account = account.len > 0 || json_member_is_true(root, "accounts");
        report->with_streams = report->query.with_consumers || json_member_is_true(root, "streams");
        report->query.with_origins = report->with_streams;
    }
    json_decref(root);
    report->query.edge = edge;
    report->query.done = on_jsz_report_queried;
    if (!start_jsz_query(&report->query, false)) {
        (void)send_jsz_report(report, "too many reports are in progress: try again");
        mem_free(report);
    }
}

void js_monitor_mount(struct js_thread_state *edge, struct web *web, const char *server_id)
{
    static const struct web_route routes[] = {
        {"/jsz", WEB_GET, ACCESS_AGENT, WEB_READS, handle_jsz}};
    edge->server_id = server_id;
    edge->monitor =
        (struct web_frontend){.errors = WEB_ERRORS_JSON, .routes = routes, .route_count = 1};
    web_mount(web, BYTES_LITERAL("/jsz"), &edge->monitor);
}
