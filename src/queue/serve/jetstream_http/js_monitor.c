/* Serves /jsz on the NATS monitoring port, in the format that NATS tools and exporters read.
 *
 * Every node reports all streams of the cluster. ?accounts or ?acc=NAME adds the single account,
 * ?streams (or ?config) adds its streams, and ?consumers adds their consumers. */
#include "jetstream_api/js_streams.h"
#include "jetstream_http/js_web.h"
#include "jetstream_runtime/js_state_query.h"
#include "mem/mem.h"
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
    js_out_stream_info(out, stream, state);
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
    json_out_object_end(out);
}

static void respond_jsz(struct js_stream_states_query *query)
{
    struct jsz_request *jsz = CONTAINER_OF(query, struct jsz_request, query);
    const struct web_ask *request = &jsz->request;
    struct js_thread_state *edge = query->edge;
    const struct js_stream_totals totals = js_state_query_totals(query);
    bool with_streams = web_flag(request, "streams") || web_flag(request, "consumers") ||
                        web_flag(request, "config");
    struct node_status *status = mem_alloc(sizeof(*status));
    struct bytes account;
    struct json_out out;
    node_status_get(edge->node_edge, status);
    web_op_end(&jsz->op);
    web_json_object_begin(request, &out);
    json_out_field_str(&out, "server_id", edge->server_id);
    js_out_time(&out, "now", CLK_MS(loop_wall_ms(edge->loop)));
    json_out_field_object(&out, "config");
    json_out_field_u64(&out, "max_memory", edge->store_max.memory);
    json_out_field_u64(&out, "max_storage",
                       edge->store_max.storage != 0 ? edge->store_max.storage
                                                    : status->room.free_bytes + totals.storage);
    json_out_field_str(&out, "store_dir", node_config(edge->node)->data_dir);
    json_out_object_end(&out);
    out_jsz_usage(&out, query, &totals);
    json_out_field_u64(&out, "streams", query->count);
    json_out_field_u64(&out, "consumers", totals.consumers);
    json_out_field_u64(&out, "messages", totals.messages);
    json_out_field_u64(&out, "bytes", totals.memory + totals.storage);
    out_jsz_meta_cluster(&out, edge, status);
    if (with_streams || web_flag(request, "accounts") ||
        (web_param(request, "acc", &account) && bytes_eq_str(account, edge->account))) {
        out_jsz_account(&out, query, &totals, with_streams);
    }
    json_out_object_end(&out);
    mem_free(status);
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

static void handle_jsz(const struct web_ask *request)
{
    struct js_thread_state *edge = CONTAINER_OF(request->frontend, struct js_thread_state, monitor);
    if (edge->directory.groups.count == 0) {
        /* The directory follows the members only while streams exist. */
        enum err err = node_peek(edge->node_edge, 0, read_members, edge);
        (void)err; /* the members that were read last are reported */
    }
    struct jsz_request *jsz = web_op_new(request->frontend, request->http, sizeof(*jsz));
    if (jsz == NULL) {
        return;
    }
    jsz->request = *request;
    jsz->op.cancel = cancel_jsz;
    jsz->op.for_client_only = true;
    jsz->query.edge = edge;
    jsz->query.done = respond_jsz;
    jsz->query.with_consumers = web_flag(request, "consumers");
    jsz->query.consumer_list_body = BYTES_LITERAL("{\"long_page\":true}");
    js_state_query_select_all_streams(&jsz->query);
    if (js_state_query_start(&jsz->query)) {
        web_op_begin(&jsz->op);
    } else {
        web_refuse(request->frontend, request->http, ERR_FULL, NULL);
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
