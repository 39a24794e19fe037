/* Writes the catalog's instances in the JSON form of Nacos's Instance and ServiceInfo. */
#include "bytes/buf_local.h"
#include "catalog/catalog_paths.h"
#include "catalog/instance.h"
#include "clk/clk_now.h"
#include "nacos/nacos_naming_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    GRPC_CACHE_MS = 10000,
    HTTP_CACHE_MS = 3000 /* the interval at which HTTP clients poll */
};

/* Describes an instance as Nacos clients see it. Maintenance appears as `enabled: false`. Returns
 * ERR_NOT_FOUND if the instance is not one of `service` for them: Nacos's own names are
 * case-sensitive, and other protocols allow instances without a port. */
static enum err describe_host(struct table_txn *txn, struct bytes service,
                              const struct registry_instance *instance, enum registry_status status,
                              struct nacos_instance *ret_host)
{
    const bool is_native = instance->origin == REGISTRY_ORIGIN_NACOS;
    struct catalog_state state = {.state = REGISTRY_UP};
    struct nacos_instance host;
    if (is_native ? !bytes_eq(instance->service, service) : instance->port == 0) {
        return ERR_NOT_FOUND;
    }
    TRY(nacos_instance_decode(instance, &host));
    host.meta = instance->meta;
    host.ip = instance_address_for_callers(instance);
    if (host.ip.len == 0) {
        TRY(catalog_address(txn, instance, &host.ip));
    }
    if (status != REGISTRY_PASSING) {
        TRY(catalog_state_of(txn, instance, &state));
        if (host.is_ephemeral &&
            catalog_has_system_check(txn, instance->node, instance->id, CATALOG_LOST_MACHINE)) {
            return ERR_NOT_FOUND;
        }
    }
    if (state.kept && instance->holder != 0) {
        return ERR_NOT_FOUND; /* its connection has ended, and only an operator's values remain */
    }
    if (is_native && instance->said == REGISTRY_OUT_OF_SERVICE) {
        /* Clients skip such an instance by its weight or by `enabled`. */
        host.is_healthy = !state.fails && !state.kept && (host.is_healthy || !host.is_ephemeral);
    } else {
        host.is_healthy =
            state.state == REGISTRY_UP &&
            (status == REGISTRY_PASSING ||
             !catalog_has_system_check(txn, instance->node, instance->id, CATALOG_NO_PATH) ||
             !catalog_has_passing_instance(txn, service, REGISTRY_ORIGIN_NACOS));
        host.is_enabled = state.state != REGISTRY_OUT_OF_SERVICE;
    }
    host.is_enabled = host.is_enabled && (state.override == 0 || state.override == REGISTRY_UP);
    *ret_host = host;
    return ERR_OK;
}

static void write_host_fields(struct json_out *out, const struct nacos_instance *host,
                              struct bytes grouped)
{
    uint8_t id[REGISTRY_ID_MAX];
    char weight[32];
    struct nacos_instance named = *host;
    struct registry_pair pair;
    named.service = grouped;
    json_out_field_bytes(out, "instanceId",
                         host->instance_id.len > 0 ? host->instance_id
                                                   : nacos_instance_id(&named, id));
    json_out_field_bytes(out, "ip", host->ip);
    json_out_field_u64(out, "port", host->port);
    (void)snprintf(weight, sizeof(weight), "%.15g", host->weight);
    json_out_field_raw(out, "weight", bytes_of_str(weight));
    json_out_field_bool(out, "healthy", host->is_healthy);
    json_out_field_bool(out, "enabled", host->is_enabled);
    json_out_field_bool(out, "ephemeral", host->is_ephemeral);
    json_out_field_bytes(out, "clusterName", host->cluster);
    json_out_field_bytes(out, "serviceName", grouped);
    json_out_field_object(out, "metadata");
    for (struct registry_list meta = host->meta; registry_pair_next(&meta, &pair);) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

/* ---- lists ----------------------------------------------------------------------------------- */

struct hosts_rendering {
    struct table_txn *txn;
    struct nacos_hosts *hosts;
    struct json_out out;
};

static bool is_in_clusters(struct bytes cluster, struct bytes clusters)
{
    bool is_found = clusters.len == 0;
    for (struct bytes item; !is_found && clusters.len > 0 && text_next_item(&clusters, &item);) {
        is_found = bytes_eq(item, cluster);
    }
    return is_found;
}

/* As in Nacos, a list omits disabled instances. */
static enum err render_host(void *context, const struct registry_instance *instance,
                            enum registry_status status)
{
    struct hosts_rendering *rendering = context;
    struct nacos_hosts *hosts = rendering->hosts;
    struct nacos_instance host;
    const enum err err =
        describe_host(rendering->txn, hosts->list->service, instance, status, &host);
    if (err != ERR_OK || !host.is_enabled || (hosts->healthy_only && !host.is_healthy) ||
        !is_in_clusters(host.cluster, hosts->list->clusters)) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    hosts->count++;
    hosts->last_ip = host.ip;
    hosts->last_port = host.port;
    json_out_object(&rendering->out);
    write_host_fields(&rendering->out, &host, hosts->list->grouped);
    json_out_object_end(&rendering->out);
    return rendering->out.err;
}

enum err nacos_render_hosts(struct table_txn *txn, struct nacos_hosts *hosts, struct buf *to)
{
    struct hosts_rendering rendering = {.txn = txn, .hosts = hosts};
    const struct catalog_ask query = {hosts->list->service, REGISTRY_ORIGIN_NACOS, render_host,
                                      &rendering, CATALOG_FOR_CLIENTS};
    json_out_init(&rendering.out, to, false);
    json_out_array(&rendering.out);
    TRY(catalog_instances(txn, &query));
    json_out_array_end(&rendering.out);
    return rendering.out.err;
}

/* Clients ignore a list whose lastRefTime is not above that of the previous one, which may have
 * come from another node. So it is the cluster's time of sending, not that of the last change. */
void nacos_render_service_fields(struct json_out *out, struct nacos_list *list, bool is_grpc)
{
    const struct nacos_name name = nacos_name_decode(list->grouped);
    list->version_ms = max_u64(list->version_ms, clk_cluster_ms());
    json_out_field_bytes(out, "name", is_grpc ? name.service : list->grouped);
    json_out_field_bytes(out, "groupName", name.group);
    json_out_field_bytes(out, "clusters", list->clusters);
    json_out_field_u64(out, "cacheMillis", is_grpc ? GRPC_CACHE_MS : HTTP_CACHE_MS);
    json_out_field_u64(out, "lastRefTime", list->version_ms);
    json_out_field_str(out, "checksum", "");
    json_out_field_bool(out, "allIPs", false);
    json_out_field_bool(out, "reachProtectionThreshold", false);
    json_out_field_bool(out, "valid", true);
}

void nacos_render_departed_host(struct json_out *out, const struct nacos_list *list)
{
    const struct nacos_instance host = {.ip = bytes_of_str(list->last_ip),
                                        .port = list->last_port,
                                        .cluster = NACOS_DEFAULT_CLUSTER,
                                        .is_ephemeral = true};
    json_out_array(out);
    json_out_object(out);
    write_host_fields(out, &host, list->grouped);
    json_out_object_end(out);
    json_out_array_end(out);
}

/* ---- one instance ---------------------------------------------------------------------------- */

struct host_search {
    struct nacos_call *call;
    struct table_txn *txn;
    struct nacos_target target;
    struct nacos_instance wanted;
};

/* Returns ERR_EXISTS once it has responded. */
static enum err respond_if_wanted(void *context, const struct registry_instance *instance,
                                  enum registry_status status)
{
    struct host_search *search = context;
    const struct nacos_name *name = &search->target.name;
    BUF_LOCAL(grouped, SIZE_MAX); /* bounded by the request */
    struct nacos_instance host;
    struct json_out out;
    const enum err err =
        describe_host(search->txn, search->target.service, instance, status, &host);
    if (err != ERR_OK || host.port != search->wanted.port ||
        !bytes_eq(host.ip, search->wanted.ip) || !bytes_eq(host.cluster, search->wanted.cluster)) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    TRY(buf_printf(&grouped, "%.*s@@%.*s", BYTES_PRINT(name->group), BYTES_PRINT(name->service)));
    nacos_response_begin(search->call, &out);
    json_out_field_bytes(&out, "service", buf_bytes(&grouped));
    write_host_fields(&out, &host, buf_bytes(&grouped));
    nacos_response_send(search->call, &out);
    return ERR_EXISTS;
}

static enum err find_host(void *context, struct table_txn *txn)
{
    struct host_search *search = context;
    const struct catalog_ask query = {search->target.service, REGISTRY_ORIGIN_NACOS,
                                      respond_if_wanted, search, CATALOG_FOR_CLIENTS};
    search->txn = txn;
    return catalog_instances(txn, &query);
}

void nacos_handle_http_get_instance(struct nacos_call *call)
{
    BUF_LOCAL(meta, NACOS_REQUEST_MAX);
    struct host_search search = {.call = call};
    struct err_note note = {.text = ""};
    if (!nacos_target_read(call, ACCESS_READ, BYTES_LITERAL(""), &search.target)) {
        return;
    }
    if (nacos_input_params(&call->params, &meta, &search.wanted, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return;
    }
    const enum err err = node_peek(call->nacos->web.edge, CATALOG_GROUP, find_host, &search);
    if (err == ERR_OK) {
        call->result = NACOS_RESULT_NO_INSTANCE;
        nacos_fail(call, NACOS_NOT_FOUND, "the service has no instance %.*s:%u in this cluster",
                   BYTES_PRINT(search.wanted.ip), search.wanted.port);
    } else if (err != ERR_EXISTS) {
        web_refuse(call->ask.frontend, call->ask.http, err, NULL);
    }
}

/* ---- one service ----------------------------------------------------------------------------- */

struct service_query {
    struct table_txn *txn;
    struct nacos_target target;
    json_t *clusters; /* an object whose keys are the names found */
    bool is_ephemeral;
};

static enum err add_cluster(void *context, const struct registry_instance *instance,
                            enum registry_status status)
{
    struct service_query *query = context;
    struct nacos_instance host;
    const enum err err = describe_host(query->txn, query->target.service, instance, status, &host);
    if (err == ERR_OK) {
        query->is_ephemeral = query->is_ephemeral && host.is_ephemeral;
        check_allocated(json_object_setn_new_nocheck(query->clusters,
                                                     (const char *)host.cluster.data,
                                                     host.cluster.len, json_null()) == 0);
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err find_clusters(void *context, struct table_txn *txn)
{
    struct service_query *query = context;
    query->txn = txn;
    return catalog_instances(txn,
                             &(struct catalog_ask){query->target.service, REGISTRY_ORIGIN_NACOS,
                                                   add_cluster, query, CATALOG_FOR_CLIENTS});
}

/* Flotilla stores nothing about a service, so all settings have Nacos's defaults. */
static void send_service(struct nacos_call *call, const struct service_query *query)
{
    const struct nacos_name *name = &query->target.name;
    const bool is_map = call->open_api != 0;
    struct json_out out;
    nacos_response_begin(call, &out);
    json_out_field_bytes(&out, is_map ? "namespace" : "namespaceId", name->namespace);
    json_out_field_bytes(&out, "groupName", name->group);
    json_out_field_bytes(&out, is_map ? "serviceName" : "name", name->service);
    json_out_field_raw(&out, "protectThreshold", BYTES_LITERAL("0.0"));
    json_out_field_raw(&out, "metadata", BYTES_LITERAL("{}"));
    json_out_field_raw(&out, "selector",
                       BYTES_LITERAL("{\"type\":\"none\",\"contextType\":\"NONE\"}"));
    if (is_map) {
        json_out_field_bool(&out, "ephemeral", query->is_ephemeral);
        json_out_field_object(&out, "clusterMap");
    } else {
        json_out_field_array(&out, "clusters");
    }
    for (void *at = json_object_iter(query->clusters); at != NULL;
         at = json_object_iter_next(query->clusters, at)) {
        if (is_map) {
            json_out_key_bytes(&out, bytes_of_str(json_object_iter_key(at)));
        }
        json_out_object(&out);
        json_out_field_str(&out, is_map ? "clusterName" : "name", json_object_iter_key(at));
        json_out_field_raw(&out, "healthChecker", BYTES_LITERAL("{\"type\":\"TCP\"}"));
        json_out_field_raw(&out, "metadata", BYTES_LITERAL("{}"));
        json_out_object_end(&out);
    }
    (is_map ? json_out_object_end : json_out_array_end)(&out);
    nacos_response_send(call, &out);
}

void nacos_handle_http_get_service(struct nacos_call *call)
{
    struct service_query query = {.is_ephemeral = true};
    const struct nacos_name *name = &query.target.name;
    if (!nacos_target_read(call, ACCESS_READ, BYTES_LITERAL(""), &query.target)) {
        return;
    }
    query.clusters = json_object();
    const enum err err = node_peek(call->nacos->web.edge, CATALOG_GROUP, find_clusters, &query);
    if (err != ERR_OK) {
        web_refuse(call->ask.frontend, call->ask.http, err, NULL);
    } else if (json_object_size(query.clusters) > 0) {
        send_service(call, &query);
    } else {
        /* Clients match on Nacos's status and on the first words. */
        call->result = NACOS_RESULT_NO_SERVICE;
        nacos_fail(call, NACOS_INVALID_PARAM,
                   "service not found, namespace: %.*s, serviceName: %.*s@@%.*s",
                   BYTES_PRINT(name->namespace), BYTES_PRINT(name->group),
                   BYTES_PRINT(name->service));
    }
    json_decref(query.clusters);
}
