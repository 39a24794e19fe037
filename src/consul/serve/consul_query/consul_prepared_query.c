/* Reads, explains and executes Consul prepared queries.
 *
 * Source: Consul's HTTP API, "Prepared Query". Status codes and error messages match Consul
 * 1.7.3. */
#include "consul_catalog/consul_catalog.h"
#include "consul_query/consul_query.h"

#include "clk/clk_now.h"
#include "coordinate_controller/coordinate_controller.h"
#include "query_controller/query_controller.h"
#include "token_cache/token_cache.h"

enum {
    ROWS_PER_PART = 32,
    ORDERED_PER_PART = 1024,
    RESULT_ROWS_MAX = 100000 /* rows per response; this many fit into a request's memory */
};

/* ---- definitions ----------------------------------------------------------------------------- */

static void write_query_list_field(struct json_out *out, const char *key,
                                   const struct prepared_query *query,
                                   enum prepared_query_list_field which)
{
    struct registry_list list = query->lists[which];
    struct registry_pair pair;
    json_out_key(out, key);
    if (which < PREPARED_QUERY_NODE_META) {
        json_out_array(out);
        while (registry_tag_next(&list, &pair.value)) {
            json_out_bytes(out, pair.value);
        }
        json_out_array_end(out);
        return;
    }
    json_out_object(out);
    while (registry_pair_next(&list, &pair)) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

static void write_query_dns(struct json_out *out, const struct prepared_query *query)
{
    json_out_field_object(out, "DNS");
    json_out_field_bytes(out, "TTL", query->ttl);
    json_out_object_end(out);
}

static void write_query(struct json_out *out, const struct prepared_query *query)
{
    char id[ACCESS_ID_TEXT];
    json_out_object(out);
    access_id_text(&query->id, id);
    json_out_field_str(out, "ID", id);
    json_out_field_bytes(out, "Name", query->name);
    access_id_text(&query->session, id);
    json_out_field_str(out, "Session", query->has_session ? id : "");
    json_out_field_str(out, "Token", query->has_token ? CONSUL_HIDDEN_TOKEN : "");
    json_out_field_object(out, "Template");
    json_out_field_str(out, "Type", query->is_template ? "name_prefix_match" : "");
    json_out_field_bytes(out, "Regexp", query->expression);
    json_out_field_bool(out, "RemoveEmptyTags", query->removes_empty_tags);
    json_out_object_end(out);
    json_out_field_object(out, "Service");
    json_out_field_bytes(out, "Service", query->service);
    json_out_field_object(out, "Failover");
    json_out_field_u64(out, "NearestN", query->nearest_datacenters);
    write_query_list_field(out, "Datacenters", query, PREPARED_QUERY_DATACENTERS);
    json_out_object_end(out);
    json_out_field_bool(out, "OnlyPassing", query->only_passing);
    write_query_list_field(out, "IgnoreCheckIDs", query, PREPARED_QUERY_IGNORED);
    json_out_field_bytes(out, "Near", query->near);
    write_query_list_field(out, "Tags", query, PREPARED_QUERY_TAGS);
    write_query_list_field(out, "NodeMeta", query, PREPARED_QUERY_NODE_META);
    write_query_list_field(out, "ServiceMeta", query, PREPARED_QUERY_SERVICE_META);
    json_out_field_bool(out, "Connect", query->connect);
    json_out_object_end(out);
    write_query_dns(out, query);
    json_out_field_u64(out, "CreateIndex", query->create_index);
    json_out_field_u64(out, "ModifyIndex", query->modify_index);
    json_out_object_end(out);
}

/* Returns whether a list may show the query to the caller. The ID of an unnamed query gives full
 * access to it, so such a query is listed only for callers with ACL write permission. */
static bool may_list_query(const struct web_ask *request, const struct prepared_query *query)
{
    return prepared_query_is_named(query)
               ? web_may(request, ACCESS_QUERY, ACCESS_READ, query->name)
               : web_may(request, ACCESS_ACL, ACCESS_WRITE, bytes_of(NULL, 0));
}

static enum err queries_blocking_index(struct web_read *read, struct table_txn *txn,
                                       uint64_t *ret_index)
{
    (void)read;
    return prepared_query_modify_index(txn, ret_index);
}

struct query_list_writer {
    struct consul_read *read;
    struct json_out *out;
};

static enum err write_listed_query(void *context, const struct prepared_query *query)
{
    const struct query_list_writer *listing = context;
    if (may_list_query(&listing->read->ask, query)) {
        write_query(listing->out, query);
    }
    return ERR_OK;
}

static enum err render_queries(struct consul_read *read, struct consul_view *view)
{
    struct query_list_writer listing = {read, view->out};
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    TRY(prepared_query_each(view->txn, write_listed_query, &listing));
    json_out_array_end(view->out);
    return ERR_OK;
}

void consul_queries(const struct web_ask *request)
{
    if (request->http->method == HTTP1_METHOD_POST) {
        consul_query_change(request, NULL);
        return;
    }
    struct consul_read *read = consul_read_new(request);
    if (read != NULL) {
        read->render = render_queries;
        read->read.index = queries_blocking_index;
        consul_read_scans(read, TABLE_QUERIES);
        consul_read_watch(read, TABLE_QUERIES, bytes_of(NULL, 0), true);
        consul_read_start(read);
    }
}

/* Rejects the request if `err` is an error. Returns true if it was rejected. */
static bool reject_if_query_read_failed(const struct web_ask *request, enum err err,
                                        const struct err_note *note)
{
    if (err == ERR_NOT_FOUND) {
        web_refuse(request->frontend, request->http, err, "Query not found");
    } else if (err != ERR_OK && note != NULL && note->text[0] != '\0') {
        web_refuse(request->frontend, request->http, ERR_REFUSED, "%s", note->text);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
    return err != ERR_OK;
}

static void respond_with_query(struct web_read *web_read, const struct node_snapshot *snapshot,
                               uint64_t index)
{
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    const struct web_ask *request = &read->ask;
    struct access_id id;
    struct prepared_query query;
    struct json_out out;
    enum err err = access_id_parse(request->rest, &id)
                       ? prepared_query_get(snapshot->txn, &id, &query)
                       : ERR_NOT_FOUND;
    if (err != ERR_OK) {
        (void)reject_if_query_read_failed(request, err, NULL);
        return;
    }
    if (prepared_query_is_named(&query) &&
        web_refuse_access(request, ACCESS_QUERY, ACCESS_READ, query.name)) {
        return;
    }
    consul_headers_make(&read->headers, read, snapshot, index);
    web_json_begin(request, &out);
    json_out_array(&out);
    write_query(&out, &query);
    json_out_array_end(&out);
    web_answer_json(request, &out, read->headers.fields, read->headers.count);
}

/* Writes the fields in which Consul's response bodies repeat the response headers. */
static void write_query_meta(struct json_out *out, const struct consul_read *read,
                             const struct node_snapshot *snapshot)
{
    json_out_field_u64(out, "Index", 0);
    json_out_field_u64(out, "LastContact",
                       snapshot->had_leader ? CLK_MS(snapshot->last_contact_ms) : 0);
    json_out_field_bool(out, "KnownLeader", snapshot->known_leader);
    json_out_field_str(out, "ConsistencyLevel",
                       read->read.consistency == NODE_STALE ? "stale" : read->label);
}

static bool resolve_requested_query(const struct web_ask *request, struct prepared_query *ret_query)
{
    struct err_note note = {{0}};
    enum err err = query_controller_resolve(request->frontend->web->edge, request->rest,
                                            request->http->arena, ret_query, &note);
    return !reject_if_query_read_failed(request, err, &note);
}

static void respond_to_explain(struct web_read *web_read, const struct node_snapshot *snapshot,
                               uint64_t index)
{
    (void)index;
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    const struct web_ask *request = &read->ask;
    struct prepared_query query;
    struct json_out out;
    if (!resolve_requested_query(request, &query) ||
        (prepared_query_is_named(&query)
             ? web_refuse_access(request, ACCESS_QUERY, ACCESS_READ, query.name)
             : web_refuse_access(request, ACCESS_ACL, ACCESS_WRITE, bytes_of(NULL, 0)))) {
        return;
    }
    consul_headers_make(&read->headers, read, snapshot, snapshot->index);
    web_json_object_begin(request, &out);
    json_out_key(&out, "Query");
    write_query(&out, &query);
    write_query_meta(&out, read, snapshot);
    json_out_object_end(&out);
    web_answer_json(request, &out, read->headers.fields, read->headers.count);
}

/* ---- executing ------------------------------------------------------------------------------- */

struct query_result_instance {
    uint64_t rank; /* sort key: distance first, then a random number */
    uint32_t node;
    bool watched;
    struct bytes id; /* borrowed from the snapshot */
};

/* The execution of a prepared query. This struct and its rows are in the request's arena. Each
 * phase may take several calls of render():
 *
 *   select (`rows` is a max-heap by rank) --> sort (the heap shrinks) --> write */
struct prepared_query_execution {
    struct prepared_query query;
    struct node_snapshot state; /* the snapshot's metadata only, without its tables */
    const struct web_ask *request;
    /* the token in effect for the current step; NULL if ACLs are disabled */
    const struct access_holder *who;
    struct rtt_sort_reference_node origin;
    struct query_result_instance *rows;
    size_t capacity;
    size_t limit; /* 0 for no limit */
    size_t count;
    size_t heaped;
    size_t written;
    bool is_chosen;
};

/* Replaces the top of the heap with `row` and sifts the row down. */
static void heap_sift_down(struct prepared_query_execution *run, struct query_result_instance row)
{
    size_t at = 0;
    for (size_t below = 1; below < run->heaped; below = 2 * at + 1) {
        bool is_right =
            below + 1 < run->heaped && run->rows[below + 1].rank > run->rows[below].rank;
        below += is_right ? 1 : 0;
        if (run->rows[below].rank <= row.rank) {
            break;
        }
        run->rows[at] = run->rows[below];
        at = below;
    }
    run->rows[at] = row;
}

static enum err heap_add_row(struct prepared_query_execution *run, struct query_result_instance row)
{
    if (run->count == run->capacity) {
        if (run->count == run->limit && row.rank < run->rows[0].rank) {
            heap_sift_down(run, row);
        }
        return run->count == run->limit ? ERR_OK : ERR_TOO_LARGE;
    }
    size_t at = run->count++;
    for (; at > 0 && run->rows[(at - 1) / 2].rank < row.rank; at = (at - 1) / 2) {
        run->rows[at] = run->rows[(at - 1) / 2];
    }
    run->rows[at] = row;
    run->heaped = run->count;
    return ERR_OK;
}

static enum err add_result_row(void *context, const struct catalog_healthy_instance *healthy)
{
    struct prepared_query_execution *run = context;
    const struct registry_instance *instance = healthy->instance;
    if (run->who != NULL &&
        (!access_may(run->who, ACCESS_SERVICE, ACCESS_READ, instance->service) ||
         !access_may(run->who, ACCESS_NODE, ACCESS_READ, healthy->member->name))) {
        return ERR_OK;
    }
    uint64_t near = coordinate_controller_rtt_rank(&run->origin, instance->node);
    uint64_t chance = rnd_u64(loop_rnd(run->request->frontend->web->loop));
    return heap_add_row(run, (struct query_result_instance){.rank = near << 32 | chance >> 32,
                                                            .node = instance->node,
                                                            .watched = healthy->watched,
                                                            .id = instance->id});
}

/* Selects the token for the execution: the query's own token if it has any, otherwise the caller's.
 * Returns false if that token is not valid. */
static bool select_query_token(struct prepared_query_execution *run)
{
    const struct web *web = run->request->frontend->web;
    const struct access_table *table = token_cache_table_unconfirmed(web->edge);
    bool has_own = run->query.has_token && access_is_on(table);
    run->who = has_own ? access_by_secret(table, run->query.token, clk_cluster_ms())
                       : web_caller(run->request->http);
    return run->who != NULL || !access_is_on(table);
}

/* Selects and sorts the result rows. Returns ERR_INCOMPLETE if it must be called again. */
static enum err select_and_sort_rows(struct prepared_query_execution *run,
                                     struct table_txn *catalog)
{
    if (!run->is_chosen) {
        if (!select_query_token(run)) {
            return ERR_DENIED;
        }
        consul_record_list_read(run->request, run->query.service);
        TRY(query_controller_run(catalog, &run->query, add_result_row, run));
        run->is_chosen = true;
    }
    for (size_t i = 0; i < ORDERED_PER_PART && run->heaped > 1; i++) {
        const struct query_result_instance last = run->rows[--run->heaped];
        run->rows[run->heaped] = run->rows[0];
        heap_sift_down(run, last);
    }
    return run->heaped > 1 ? ERR_INCOMPLETE : ERR_OK;
}

/* Returns the client's IP address: the first entry of X-Forwarded-For if present, otherwise the
 * peer address. */
static struct bytes ip_of_caller(const struct web_ask *request, char dest[NET_IP_TEXT_MAX])
{
    struct bytes list = http_request_header(request->http, BYTES_LITERAL("X-Forwarded-For"));
    struct bytes first;
    struct net_addr peer = http_request_peer(request->http);
    return list.len > 0 && text_next_item(&list, &first) ? first
                                                         : bytes_of_str(net_ip_format(&peer, dest));
}

static enum err begin_execution(struct prepared_query_execution *run, struct table_txn *catalog)
{
    const struct web_ask *request = run->request;
    struct bytes near = {NULL, 0};
    char ip[NET_IP_TEXT_MAX];
    struct catalog_ap_cp_instance_counts count;
    near = web_param(request, "near", &near) && near.len > 0 ? near : run->query.near;
    run->origin = coordinate_controller_find_origin(request->frontend->web->edge, catalog, near,
                                                    ip_of_caller(request, ip));
    TRY(catalog_count_instances(catalog, run->query.service, &count));
    uint64_t most = count.available + count.consistent;
    /* the service may be "consul", which lists the members */
    most = most == 0 ? MEMBER_COUNT_MAX : most;
    most = run->limit > 0 && run->limit < most ? run->limit : most;
    run->capacity = most < RESULT_ROWS_MAX ? most : RESULT_ROWS_MAX;
    run->rows = arena_alloc(request->http->arena, run->capacity * sizeof(*run->rows));
    return run->rows == NULL ? ERR_FULL : ERR_OK;
}

static enum err write_result_row(struct consul_view *view,
                                 const struct prepared_query_execution *run,
                                 const struct query_result_instance *row)
{
    struct member member;
    struct registry_instance instance;
    enum err err = consul_member(view, row->node, &member);
    if (err == ERR_OK) {
        err = registry_instance_get(view->txn, run->query.service, row->node, row->id, &instance);
    }
    if (err == ERR_NOT_FOUND) {
        instance = catalog_member_as_instance(&member);
    } else if (err != ERR_OK) {
        return err;
    }
    return consul_write_health(view, &member, &instance, row->watched);
}

static enum err render_query_results(struct consul_read *read, struct consul_view *view)
{
    struct prepared_query_execution *run = read->progress;
    struct json_out *out = view->out;
    TRY(select_and_sort_rows(run, view->txn));
    if (consul_begins(read)) {
        json_out_object(out);
        json_out_field_bytes(out, "Service", run->query.service);
        json_out_field_array(out, "Nodes");
    }
    for (size_t i = 0; i < ROWS_PER_PART && run->written < run->count; i++) {
        TRY(write_result_row(view, run, &run->rows[run->written++]));
    }
    if (run->written < run->count) {
        return ERR_INCOMPLETE;
    }
    json_out_array_end(out);
    write_query_dns(out, &run->query);
    json_out_field_str(out, "Datacenter", view->cfg->datacenter);
    json_out_field_u64(out, "Failovers", 0); /* there are no other data centers to fail over to */
    write_query_meta(out, read, &run->state);
    json_out_object_end(out);
    return ERR_OK;
}

static void respond_to_execute(struct web_read *web_read, const struct node_snapshot *snapshot,
                               uint64_t index)
{
    (void)index;
    struct consul_read *read = CONTAINER_OF(web_read, struct consul_read, read);
    const struct web_ask *request = &read->ask;
    struct bytes text = {NULL, 0};
    uint64_t limit = 0;
    if (web_param(request, "limit", &text) && text.len > 0 &&
        text_parse_u64(text, &limit) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Bad limit: expected a number");
        return;
    }
    struct prepared_query_execution *run = arena_alloc(request->http->arena, sizeof(*run));
    if (run == NULL) {
        (void)reject_if_query_read_failed(request, ERR_FULL, NULL);
        return;
    }
    *run =
        (struct prepared_query_execution){.request = request, .state = *snapshot, .limit = limit};
    if (!resolve_requested_query(request, &run->query)) {
        return;
    }
    if (!select_query_token(run)) {
        web_refuse_status(request->frontend, request->http, 403, "unknown_token", "ACL not found");
        return;
    }
    run->query.connect = run->query.connect || web_flag(request, "connect");
    read->progress = run;
    consul_read_scans(read, TABLE_INSTANCES);
    read->render = render_query_results;
    consul_headers_make(&read->headers, read, snapshot, snapshot->index);
    web_tell_consistency(request, snapshot, bytes_of(NULL, 0));
    enum err err = begin_execution(run, snapshot->txn);
    if (err == ERR_OK) {
        err = consul_answer_rendered(read, snapshot, &read->headers);
    }
    (void)reject_if_query_read_failed(request, err, NULL);
}

/* ---- paths ----------------------------------------------------------------------------------- */

static bool strip_path_suffix(struct bytes *path, struct bytes end)
{
    bool has = path->len >= end.len && bytes_eq(bytes_from(*path, path->len - end.len), end);
    path->len -= has ? end.len : 0;
    return has;
}

void consul_query(const struct web_ask *request)
{
    struct web_ask named = *request;
    struct access_id id;
    bool executes = strip_path_suffix(&named.rest, BYTES_LITERAL("/execute"));
    bool explains = !executes && strip_path_suffix(&named.rest, BYTES_LITERAL("/explain"));
    bool changes =
        request->http->method == HTTP1_METHOD_PUT || request->http->method == HTTP1_METHOD_DELETE;
    if (changes && !access_id_parse(request->rest, &id)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "a prepared query can only be modified by ID");
        return;
    }
    if (changes) {
        consul_query_change(request, &id);
        return;
    }
    if (named.rest.len > CONSUL_NAME_MAX && consul_refuse_name(&named, "query's name")) {
        return;
    }
    struct consul_read *read =
        executes || explains ? consul_services_read_new(&named) : consul_read_new(&named);
    if (read == NULL || (executes && !consul_read_cached(read))) {
        return;
    }
    read->read.answer = executes   ? respond_to_execute
                        : explains ? respond_to_explain
                                   : respond_with_query;
    if (executes || explains) {
        read->read.min_index = 0;
    } else {
        read->read.index = queries_blocking_index;
        consul_read_watch_id(read, TABLE_QUERIES, PREPARED_QUERY_ROW_QUERY, named.rest);
    }
    web_read_start(&read->read);
}
