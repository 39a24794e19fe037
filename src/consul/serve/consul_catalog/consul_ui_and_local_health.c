/* Implements Consul's summaries of the catalog: a service's health as an HTTP status for load
 * balancers, the lists for Consul's web UI (/v1/internal/ui), and usage counts.
 *
 * Source: Consul's HTTP API, "Get local service health" and "Usage". The UI lists match Consul 1.7,
 * plus the counts that later versions of the UI read. */
#include "consul_catalog/consul_aggregate.h"
#include "consul_catalog/consul_catalog.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    /* the most nodes that one step of a scan returns */
    PAGE_NODES_MAX = TABLE_CHUNK_ROWS + MEMBER_COUNT_MAX
};

/* ---- a service's health on this node --------------------------------------------------------- */

struct local_service_health_writer {
    struct consul_view view;
    const struct registry_instance *instance;
    uint32_t node;
    bool in_maintenance; /* the current instance is in maintenance mode */
    const char *word;    /* name of the worst status so far; NULL before the first instance */
    enum registry_status worst;
};

static enum err write_local_check(void *context, const struct registry_check *check)
{
    struct local_service_health_writer *local = context;
    local->in_maintenance = local->in_maintenance || registry_is_maintenance(check->id) ||
                            bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE);
    return consul_write_check(&local->view, check, local->instance);
}

static enum err write_local_health(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    struct local_service_health_writer *local = context;
    struct json_out *out = local->view.out;
    if (instance->node != local->node) {
        return ERR_OK;
    }
    local->instance = instance;
    local->in_maintenance = false;
    json_out_object(out);
    json_out_key(out, "Service");
    consul_write_agent_service(&local->view, instance);
    json_out_object_end(out);
    json_out_field_array(out, "Checks");
    enum err err = registry_instance_checks(local->view.txn, instance, write_local_check, local);
    json_out_array_end(out);
    const char *word = local->in_maintenance ? "maintenance" : registry_status_name(status);
    json_out_field_str(out, "AggregatedStatus", word);
    json_out_object_end(out);
    if (status > local->worst || local->in_maintenance) {
        local->worst = status;
        local->word = word;
    }
    return err;
}

static void respond_with_health(const struct web_ask *request,
                                const struct local_service_health_writer *local, bool by_id)
{
    static const uint16_t statuses[] = {
        [0] = 404, [REGISTRY_PASSING] = 200, [REGISTRY_WARNING] = 429, [REGISTRY_CRITICAL] = 503};
    char missing[CONSUL_NAME_MAX + 32];
    struct bytes format = http_request_header(request->http, BYTES_LITERAL("Accept"));
    (void)web_param(request, "format", &format);
    bool as_text =
        bytes_eq_str(format, "text") || bytes_has_prefix(format, BYTES_LITERAL("text/plain"));
    (void)snprintf(missing, sizeof(missing),
                   by_id ? "ServiceId %.*s not found" : "ServiceName %.*s Not Found",
                   BYTES_PRINT(request->rest));
    struct bytes word = bytes_of_str(local->word != NULL ? local->word : missing);
    const struct http_field reason = {BYTES_LITERAL("X-Consul-Reason"), word};
    http_respond(request->http,
                 &(struct http_answer){
                     .status = statuses[local->worst],
                     .content_type = bytes_of_str(as_text ? "text/plain" : "application/json"),
                     .fields = &reason,
                     .field_count = 1,
                     .body = as_text ? word : buf_bytes(request->http->out)});
}

static enum err write_health_by_id(const struct web_ask *request,
                                   struct local_service_health_writer *local)
{
    struct registry_instance instance;
    enum registry_status status = REGISTRY_CRITICAL;
    enum err err = registry_instance_on(local->view.txn, local->node, request->rest, &instance);
    if (err == ERR_NOT_FOUND ||
        (err == ERR_OK && !web_may(request, ACCESS_SERVICE, ACCESS_READ, instance.service))) {
        json_out_raw(local->view.out, BYTES_LITERAL("{\"AggregatedStatus\":\"critical\","
                                                    "\"Service\":null,\"Checks\":null}"));
        return ERR_OK;
    }
    TRY(err);
    TRY(registry_instance_status(local->view.txn, &instance, &status));
    return write_local_health(local, &instance, status);
}

struct local_health_request {
    const struct web_ask *request;
    bool by_id;
};

static enum err respond_local_health(void *context, struct table_txn *txn)
{
    const struct local_health_request *question = context;
    const struct web_ask *request = question->request;
    struct json_out out;
    struct local_service_health_writer local = {
        .view = {.txn = txn,
                 .cfg = consul_cfg(request),
                 .out = &out,
                 .arena = request->http->arena,
                 .caller = web_calling_service(request->http)},
        .node = consul_self(request)};
    web_json_begin(request, &out);
    enum err err = ERR_OK;
    if (question->by_id) {
        TRY(write_health_by_id(request, &local));
    } else {
        json_out_array(&out);
        err = registry_service_instances(txn, request->rest, false, write_local_health, &local);
        json_out_array_end(&out);
    }
    TRY(err);
    TRY(out.err);
    respond_with_health(request, &local, question->by_id);
    return ERR_OK;
}

static void handle_local_health(const struct web_ask *request, bool by_id)
{
    struct local_health_request question = {request, by_id};
    if (consul_refuse_scope(request) ||
        consul_refuse_name(request, by_id ? "serviceID" : "service Name") ||
        (!by_id && web_refuse_access(request, ACCESS_SERVICE, ACCESS_READ, request->rest))) {
        return;
    }
    enum err err = registry_id_ok(request->rest, CONSUL_NAME_MAX)
                       ? node_peek(request->frontend->web->edge, CATALOG_GROUP,
                                   respond_local_health, &question)
                       : ERR_BAD_INPUT;
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
}

void consul_agent_health_by_id(const struct web_ask *request)
{
    handle_local_health(request, true);
}

void consul_agent_health_by_name(const struct web_ask *request)
{
    handle_local_health(request, false);
}

/* ---- services for Consul's web UI ------------------------------------------------------------ */

enum summary_string_list_kind {
    SUMMARY_TAGS,
    SUMMARY_NODES,
    SUMMARY_SOURCES
};

struct ui_service_summary {
    struct consul_sums sums;
    struct bytes kind;
    uint64_t instances;
    uint64_t checks[REGISTRY_CRITICAL + 1];
};

static int compare_texts(const void *left, const void *right)
{
    const struct consul_service_string_set_entry *a = left;
    const struct consul_service_string_set_entry *b = right;
    return bytes_cmp(bytes_of(a->data, a->len), bytes_of(b->data, b->len));
}

static void write_summary_list(const struct consul_sums *sums, const char *key,
                               enum summary_string_list_kind list)
{
    struct json_out *out = sums->view->out;
    json_out_field_array(out, key);
    for (size_t i = 0; i < sums->count; i++) {
        if (sums->texts[i].list == list) {
            json_out_bytes(out, bytes_of(sums->texts[i].data, sums->texts[i].len));
        }
    }
    json_out_array_end(out);
}

static enum err count_check_status(void *context, const struct registry_check *check)
{
    struct ui_service_summary *sum = context;
    sum->checks[check->status]++;
    return ERR_OK;
}

static enum err summarize_instance(struct consul_sums *sums,
                                   const struct registry_instance *instance)
{
    struct ui_service_summary *sum = CONTAINER_OF(sums, struct ui_service_summary, sums);
    struct registry_list tags = instance->tags;
    struct registry_list meta = instance->meta;
    struct registry_pair pair;
    struct member member;
    enum err err = consul_member(sums->view, instance->node, &member);
    if (err != ERR_OK || !consul_shows_node(sums->read, &member)) {
        return err;
    }
    sum->instances++;
    sum->kind = instance->kind;
    bool watched = false;
    err = registry_instance_checks(sums->view->txn, instance, count_check_status, sum);
    if (err == ERR_OK && !registry_is_outside(member.node)) {
        err = catalog_is_watched(sums->view->txn, instance, &watched);
        sum->checks[consul_serf_status(&member, watched)]++;
    }
    if (err == ERR_OK) {
        err = consul_sums_keep(sums, SUMMARY_NODES, member.name);
    }
    while (err == ERR_OK && registry_tag_next(&tags, &pair.key)) {
        err = consul_sums_keep(sums, SUMMARY_TAGS, pair.key);
    }
    while (err == ERR_OK && registry_pair_next(&meta, &pair)) {
        err = bytes_eq_str(pair.key, "external-source")
                  ? consul_sums_keep(sums, SUMMARY_SOURCES, pair.value)
                  : ERR_OK;
    }
    return err;
}

static void write_service_summary(struct consul_sums *sums)
{
    struct ui_service_summary *sum = CONTAINER_OF(sums, struct ui_service_summary, sums);
    struct json_out *out = sums->view->out;
    if (sum->instances == 0) {
        return;
    }
    qsort(sums->texts, sums->count, sizeof(*sums->texts), compare_texts);
    json_out_object(out);
    if (sum->kind.len > 0) {
        json_out_field_bytes(out, "Kind", sum->kind);
    }
    json_out_field_bytes(out, "Name", sums->name);
    json_out_field_str(out, "Datacenter", sums->view->cfg->datacenter);
    write_summary_list(sums, "Tags", SUMMARY_TAGS);
    write_summary_list(sums, "Nodes", SUMMARY_NODES);
    write_summary_list(sums, "ExternalSources", SUMMARY_SOURCES);
    json_out_field_u64(out, "InstanceCount", sum->instances);
    json_out_field_u64(out, "ChecksPassing", sum->checks[REGISTRY_PASSING]);
    json_out_field_u64(out, "ChecksWarning", sum->checks[REGISTRY_WARNING]);
    json_out_field_u64(out, "ChecksCritical", sum->checks[REGISTRY_CRITICAL]);
    json_out_object_end(out);
    *sum = (struct ui_service_summary){.sums = *sums};
}

static enum err render_ui_services(struct consul_read *read, struct consul_view *view)
{
    struct consul_sums *sums = consul_sums_of(read, view, sizeof(struct ui_service_summary));
    if (sums == NULL) {
        return ERR_FULL;
    }
    if (consul_begins(read)) {
        sums->add = summarize_instance;
        sums->write = write_service_summary;
        json_out_array(view->out);
        TRY(consul_sum_members(sums));
    }
    TRY(consul_sum_services(sums));
    json_out_array_end(view->out);
    return ERR_OK;
}

static void start_ui_read(const struct web_ask *request, enum table_id scans,
                          enum err (*render)(struct consul_read *read, struct consul_view *view))
{
    struct bytes filter;
    if (web_param(request, "filter", &filter) && filter.len > 0) {
        web_refuse_status(request->frontend, request->http, 400, "not_built",
                          "this endpoint does not support filter: use /v1/catalog or /v1/health");
        return;
    }
    struct consul_read *read = consul_services_read_new(request);
    if (read != NULL) {
        read->render = render;
        read->shows_checks = true;
        read->missing = "there is no node ";
        consul_read_scans(read, scans);
        consul_start_on_all(read, request->rest.len > 0);
    }
}

void consul_ui_services(const struct web_ask *request)
{
    start_ui_read(request, TABLE_INSTANCES, render_ui_services);
}

/* ---- nodes for Consul's web UI --------------------------------------------------------------- */

/* The progress of the UI's node list, kept between calls of render(). A node with thousands of
 * services takes many calls. */
struct ui_node_list_progress {
    struct consul_read *read;
    struct consul_view *view;
    /* scan position in the current node; its table shows whether services or checks are next */
    struct table_mark of_rows;
    bool has_more;  /* more nodes follow those in `nodes` */
    bool is_inside; /* the current node's JSON object is open */
    size_t count;
    size_t written;
    struct member nodes[PAGE_NODES_MAX];
};

static enum err write_ui_service(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    const struct ui_node_list_progress *rows = context;
    (void)status;
    if (consul_shows_service(rows->read, instance->service)) {
        consul_write_service(rows->view, instance);
    }
    return rows->view->out->err;
}

static enum err write_ui_check(void *context, const struct registry_check *check)
{
    const struct ui_node_list_progress *rows = context;
    return consul_shows_check(rows->read, rows->view->txn, check)
               ? consul_write_check(rows->view, check, NULL)
               : ERR_OK;
}

static enum err begin_ui_node(struct ui_node_list_progress *rows, const struct member *member)
{
    const struct registry_instance server = catalog_member_as_instance(member);
    json_out_object(rows->view->out);
    consul_write_node_fields(rows->view, member);
    json_out_field_array(rows->view->out, "Services");
    table_mark_begin(&rows->of_rows, TABLE_INDEXES);
    rows->is_inside = true;
    return registry_is_outside(member->node) ? ERR_OK
                                             : write_ui_service(rows, &server, REGISTRY_PASSING);
}

/* Writes a node with its services and checks. Returns ERR_INCOMPLETE if it must be called again for
 * the same node. */
static enum err write_ui_node(struct ui_node_list_progress *rows, const struct member *member)
{
    struct consul_view *view = rows->view;
    enum err err = rows->is_inside ? ERR_OK : begin_ui_node(rows, member);
    view->txn->mark = &rows->of_rows;
    TRY(err);
    if (rows->of_rows.table == TABLE_INDEXES) {
        TRY(registry_node_instances(view->txn, member->node, write_ui_service, rows));
    }
    if (rows->of_rows.table == TABLE_INDEXES) {
        json_out_array_end(view->out);
        json_out_field_array(view->out, "Checks");
        if (!registry_is_outside(member->node)) {
            consul_write_serf(view, member, false);
        }
        table_mark_begin(&rows->of_rows, TABLE_CHECKS);
    }
    TRY(registry_node_checks(view->txn, member->node, write_ui_check, rows));
    json_out_array_end(view->out);
    json_out_object_end(view->out);
    rows->is_inside = false;
    return ERR_OK;
}

static enum err add_node_to_ui_batch(void *context, const struct member *member)
{
    struct ui_node_list_progress *rows = context;
    if (rows->count == PAGE_NODES_MAX) {
        return ERR_FULL; /* the scan was not split, because allocating its mark failed */
    }
    if (consul_shows_node(rows->read, member)) {
        rows->nodes[rows->count++] = *member;
    }
    return ERR_OK;
}

/* Returns the progress of the node list, allocating it on the first call. Returns NULL if out of
 * memory. */
static struct ui_node_list_progress *get_or_create_node_list_progress(struct consul_read *read,
                                                                      struct consul_view *view)
{
    struct ui_node_list_progress *rows = read->progress;
    if (rows == NULL && (rows = arena_alloc(view->arena, sizeof(*rows))) != NULL) {
        memset(rows, 0, sizeof(*rows)); /* a compound literal may be built on the stack */
        rows->read = read;
        rows->has_more = true;
        read->progress = rows;
    }
    if (rows != NULL) {
        rows->view = view;
    }
    return rows;
}

static enum err render_ui_nodes(struct consul_read *read, struct consul_view *view)
{
    struct ui_node_list_progress *rows = get_or_create_node_list_progress(read, view);
    if (rows == NULL) {
        return ERR_FULL;
    }
    if (consul_begins(read)) {
        json_out_array(view->out);
    }
    enum err err = ERR_OK;
    if (rows->written < rows->count) {
        err = write_ui_node(rows, &rows->nodes[rows->written]);
        rows->written += err == ERR_OK ? 1 : 0;
    } else if (rows->has_more) {
        rows->count = 0;
        rows->written = 0;
        err = external_node_any_each(view->txn, add_node_to_ui_batch, rows);
        rows->has_more = err == ERR_INCOMPLETE;
    } else {
        json_out_array_end(view->out);
        return ERR_OK;
    }
    TRY(err);
    return ERR_INCOMPLETE;
}

void consul_ui_nodes(const struct web_ask *request)
{
    start_ui_read(request, TABLE_NODES, render_ui_nodes);
}

static enum err render_ui_node(struct consul_read *read, struct consul_view *view)
{
    struct ui_node_list_progress *rows = get_or_create_node_list_progress(read, view);
    struct member member;
    if (rows == NULL) {
        return ERR_FULL;
    }
    TRY(external_node_any_find(view->txn, read->ask.rest, &member));
    if (!consul_shows_node(read, &member)) {
        return ERR_NOT_FOUND;
    }
    return write_ui_node(rows, &member);
}

void consul_ui_node(const struct web_ask *request)
{
    if (!consul_refuse_name(request, "node name")) {
        start_ui_read(request, TABLE_NODES, render_ui_node);
    }
}

/* ---- usage ----------------------------------------------------------------------------------- */

static enum err count_node(void *context, const struct member *member)
{
    (void)member;
    (*(uint64_t *)context)++;
    return ERR_OK;
}

static enum err count_service(void *context, const struct registry_service *service)
{
    /* "consul" is already counted */
    *(uint64_t *)context += bytes_eq_str(service->key, "consul") ? 0 : 1;
    return ERR_OK;
}

/* The running usage counts, kept between calls of render(). */
struct node_and_service_counts {
    struct table_mark mark;
    uint64_t nodes;
    uint64_t services;
};

static enum err count_nodes_and_services(struct node_and_service_counts *so_far,
                                         struct table_txn *txn)
{
    txn->mark = &so_far->mark;
    if (so_far->mark.table == TABLE_SERVICES) {
        return registry_services(txn, count_service, &so_far->services);
    }
    TRY(external_node_any_each(txn, count_node, &so_far->nodes));
    table_mark_begin(&so_far->mark, TABLE_SERVICES);
    return ERR_INCOMPLETE;
}

/* Writes the usage counts. The servers count as instances of the service "consul", which is not
 * billable. */
static enum err render_operator_usage_counts(struct consul_read *read, struct consul_view *view)
{
    struct json_out *out = view->out;
    struct catalog_ap_cp_instance_counts count = {0, 0};
    uint64_t servers = 0;
    struct node_and_service_counts *so_far = read->progress;
    if (so_far == NULL) {
        read->progress = so_far = arena_alloc(view->arena, sizeof(*so_far));
        if (so_far == NULL) {
            return ERR_FULL;
        }
        *so_far = (struct node_and_service_counts){.services = 1};
        table_mark_begin(&so_far->mark, TABLE_NODES);
    }
    TRY(count_nodes_and_services(so_far, view->txn));
    TRY(member_each(view->txn, count_node, &servers));
    TRY(catalog_count_instances(view->txn, bytes_of(NULL, 0), &count));
    json_out_object(out);
    json_out_field_object(out, "Usage");
    json_out_field_object(out, view->cfg->datacenter);
    json_out_field_u64(out, "Nodes", so_far->nodes);
    json_out_field_u64(out, "Services", so_far->services);
    json_out_field_u64(out, "ServiceInstances", count.available + count.consistent + servers);
    json_out_field_raw(out, "ConnectServiceInstances", BYTES_LITERAL("{}"));
    json_out_field_u64(out, "BillableServiceInstances", count.available + count.consistent);
    json_out_object_end(out);
    json_out_object_end(out);
    json_out_field_bool(out, "KnownLeader", !node_is_cut_off(read->ask.frontend->web->node));
    json_out_object_end(out);
    return ERR_OK;
}

void consul_usage(const struct web_ask *request)
{
    struct consul_read *read = consul_services_read_new(request);
    if (read != NULL) {
        read->render = render_operator_usage_counts;
        consul_start_on_all(read, false);
    }
}
