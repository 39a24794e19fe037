/* The Consul door: rows of the tables as Consul's JSON objects. Lists are never null. */
#include "catalog/instance.h"
#include "check/check.h"
#include "consul_common/consul_check_def.h"
#include "consul_common/consul_common.h"
#include "consul_common/consul_mesh.h"
#include "consul_common/consul_names.h"
#include "text/text.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>

enum {
    NODE_NAME_TEXT_MAX = 32
};

static const struct bytes no_bytes = {NULL, 0};

/* A member that is not in the table (yet): what can be said of it. */
static enum err unknown_member(struct consul_view *view, uint32_t node, struct member *ret_member)
{
    const struct node_cfg *cfg = view->cfg;
    *ret_member = (struct member){.node = node, .state = MEMBER_UNSEEN};
    if (node == cfg->id) {
        ret_member->state = MEMBER_ALIVE;
        ret_member->name = bytes_of_str(cfg->name);
        ret_member->http_address = bytes_of_str(cfg->http_addr);
        ret_member->peer_address = bytes_of_str(cfg->peer_addr);
        return ERR_OK;
    }
    char *name = arena_alloc(view->arena, NODE_NAME_TEXT_MAX);
    if (name == NULL) {
        return ERR_FULL;
    }
    (void)snprintf(name, NODE_NAME_TEXT_MAX, "node-%u", node);
    ret_member->name = bytes_of_str(name);
    return ERR_OK;
}

enum err consul_member(struct consul_view *view, uint32_t node, struct member *ret_member)
{
    enum err err = catalog_member(view->txn, node, ret_member);
    return err == ERR_NOT_FOUND ? unknown_member(view, node, ret_member) : err;
}

void consul_node_id_text(const struct member *member, char id[CONSUL_NODE_ID_TEXT])
{
    id[0] = '\0';
    if (member->storage_id != 0) {
        (void)snprintf(id, CONSUL_NODE_ID_TEXT, "%08x-%04x-%04x-%04x-%012x",
                       (unsigned)(member->storage_id >> 32),
                       (unsigned)(member->storage_id >> 16 & 0xffff),
                       (unsigned)(member->storage_id & 0xffff), 0u, (unsigned)member->node);
    }
}

void consul_write_node_id(struct json_out *out, const char *key, const struct member *member)
{
    char id[CONSUL_NODE_ID_TEXT];
    consul_node_id_text(member, id);
    json_out_field_str(out, key, id);
}

uint16_t consul_port_of(struct bytes address)
{
    char host[MEMBER_ADDRESS_MAX + 1];
    uint16_t port = 0;
    return text_parse_host_port(address, host, sizeof(host), &port) == ERR_OK ? port : 0;
}

static void write_indices(struct json_out *out, uint64_t create, uint64_t modify)
{
    json_out_field_u64(out, "CreateIndex", create);
    json_out_field_u64(out, "ModifyIndex", modify);
}

enum family {
    FAMILY_NONE,
    FAMILY_IPV4,
    FAMILY_IPV6
};

/* The tags that Consul's agent gives an address by itself. */
static const char *const family_tags[][2] = {
    [FAMILY_IPV4] = {"lan_ipv4", "wan_ipv4"}, [FAMILY_IPV6] = {"lan_ipv6", "wan_ipv6"}};

static enum family family_of(struct bytes address)
{
    char text[INET6_ADDRSTRLEN];
    struct in6_addr ip;
    if (bytes_to_cstr(address, text, sizeof(text)) != ERR_OK) {
        return FAMILY_NONE;
    }
    if (inet_pton(AF_INET, text, &ip) == 1) {
        return FAMILY_IPV4;
    }
    return inet_pton(AF_INET6, text, &ip) == 1 ? FAMILY_IPV6 : FAMILY_NONE;
}

static void write_node_addresses(struct json_out *out, struct bytes address)
{
    enum family family = family_of(address);
    json_out_key(out, "TaggedAddresses");
    json_out_object(out);
    json_out_field_bytes(out, "lan", address);
    json_out_field_bytes(out, "wan", address);
    for (size_t i = 0; i < 2 && family != FAMILY_NONE; i++) {
        json_out_field_bytes(out, family_tags[family][i], address);
    }
    json_out_object_end(out);
}

static void write_pairs(struct json_out *out, const char *key, struct registry_list pairs)
{
    struct registry_pair pair;
    json_out_key(out, key);
    json_out_object(out);
    while (registry_pair_next(&pairs, &pair)) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

/* ID, Node, Address, Datacenter, TaggedAddresses and the metadata: common to several rows. */
static void write_node_head(struct consul_view *view, const struct member *member,
                            const char *meta_key)
{
    struct json_out *out = view->out;
    struct external_node_node node;
    bool is_outside = external_node_of_member(member, &node);
    if (is_outside) {
        json_out_field_bytes(out, "ID", node.id);
    } else {
        consul_write_node_id(out, "ID", member);
    }
    json_out_field_bytes(out, "Node", member->name);
    json_out_field_bytes(out, "Address", member_host(member));
    json_out_field_str(out, "Datacenter", view->cfg->datacenter);
    if (is_outside) {
        write_pairs(out, "TaggedAddresses", node.tagged);
    } else {
        write_node_addresses(out, member_host(member));
    }
    write_pairs(out, meta_key, node.meta);
}

void consul_write_node_fields(struct consul_view *view, const struct member *member)
{
    struct json_out *out = view->out;
    write_node_head(view, member, "Meta");
    write_indices(out, member->create_index, member->modify_index);
}

void consul_write_node(struct consul_view *view, const struct member *member)
{
    json_out_object(view->out);
    consul_write_node_fields(view, member);
    json_out_object_end(view->out);
}

/* ---- services -------------------------------------------------------------------------------- */

static void write_tags(struct json_out *out, const char *key,
                       const struct registry_instance *instance)
{
    json_out_key(out, key);
    json_out_array(out);
    struct registry_list tags =
        instance == NULL ? (struct registry_list){.count = 0} : instance->tags;
    struct bytes tag;
    while (registry_tag_next(&tags, &tag)) {
        json_out_bytes(out, tag);
    }
    json_out_array_end(out);
}

static void write_place(struct json_out *out, const struct registry_tagged *tagged)
{
    json_out_key_bytes(out, tagged->tag);
    json_out_object(out);
    json_out_field_bytes(out, "Address", tagged->address);
    json_out_field_u64(out, "Port", tagged->port);
    json_out_object_end(out);
}

/* Left out when there are none. */
static void write_tagged(struct json_out *out, const char *key,
                         const struct registry_instance *instance)
{
    bool is_agents = instance->node <= MEMBER_COUNT_MAX;
    enum family family = is_agents ? family_of(instance->address) : FAMILY_NONE;
    bool lacks[2] = {family != FAMILY_NONE, family != FAMILY_NONE};
    if (instance->tagged.count == 0 && family == FAMILY_NONE) {
        return;
    }
    json_out_key(out, key);
    json_out_object(out);
    struct registry_list list = instance->tagged;
    struct registry_tagged tagged;
    while (registry_tagged_next(&list, &tagged)) {
        write_place(out, &tagged);
        for (size_t i = 0; i < 2; i++) {
            lacks[i] = lacks[i] && !bytes_eq_str(tagged.tag, family_tags[family][i]);
        }
    }
    for (size_t i = 0; i < 2; i++) {
        if (lacks[i]) {
            write_place(out, &(struct registry_tagged){bytes_of_str(family_tags[family][i]),
                                                       instance->address, instance->port});
        }
    }
    json_out_object_end(out);
}

static void write_weights(struct json_out *out, const char *key,
                          const struct registry_instance *instance)
{
    json_out_key(out, key);
    json_out_object(out);
    json_out_field_u64(out, "Passing", instance->weight_passing);
    json_out_field_u64(out, "Warning", instance->weight_warning);
    json_out_object_end(out);
}

static void write_id(struct consul_view *view, const char *field, struct bytes id)
{
    uint8_t text[REGISTRY_CHECK_ID_MAX];
    json_out_field_bytes(view->out, field, consul_id_in_project(view->caller, id, text));
}

static void write_service_name(struct consul_view *view, const char *field, struct bytes name)
{
    json_out_field_bytes(view->out, field, access_name_in_project(view->caller, name));
}

/* What the agent's and the catalog's forms of a service have in common. */
static void write_service_fields(struct consul_view *view, const struct registry_instance *instance)
{
    struct json_out *out = view->out;
    if (instance->kind.len > 0) {
        json_out_field_bytes(out, "Kind", instance->kind);
    }
    write_id(view, "ID", instance->id);
    write_service_name(view, "Service", instance->service);
    write_tags(out, "Tags", instance);
    write_pairs(out, "Meta", instance->meta);
    json_out_field_u64(out, "Port", instance->port);
    json_out_field_bytes(out, "Address", instance_address_for_callers(instance));
    write_tagged(out, "TaggedAddresses", instance);
    write_weights(out, "Weights", instance);
    json_out_field_bool(out, "EnableTagOverride", instance->enable_tag_override);
}

void consul_write_agent_service(struct consul_view *view, const struct registry_instance *instance)
{
    json_out_object(view->out);
    write_service_fields(view, instance);
    consul_write_mesh(view->out, instance, CONSUL_MESH_AGENT);
}

void consul_write_service(struct consul_view *view, const struct registry_instance *instance)
{
    struct json_out *out = view->out;
    json_out_object(out);
    write_service_fields(view, instance);
    consul_write_mesh(out, instance, CONSUL_MESH_SERVICE);
    json_out_field_str(out, "PeerName", "");
    write_indices(out, instance->create_index, instance->modify_index);
    json_out_object_end(out);
}

void consul_write_catalog_row(struct consul_view *view, const struct member *member,
                              const struct registry_instance *instance)
{
    struct json_out *out = view->out;
    json_out_object(out);
    write_node_head(view, member, "NodeMeta");
    json_out_field_bytes(out, "ServiceKind", instance->kind);
    write_id(view, "ServiceID", instance->id);
    write_service_name(view, "ServiceName", instance->service);
    write_tags(out, "ServiceTags", instance);
    json_out_field_bytes(out, "ServiceAddress", instance_address_for_callers(instance));
    write_tagged(out, "ServiceTaggedAddresses", instance);
    write_weights(out, "ServiceWeights", instance);
    write_pairs(out, "ServiceMeta", instance->meta);
    json_out_field_u64(out, "ServicePort", instance->port);
    json_out_field_bool(out, "ServiceEnableTagOverride", instance->enable_tag_override);
    consul_write_mesh(out, instance, CONSUL_MESH_ROW);
    write_indices(out, instance->create_index, instance->modify_index);
    json_out_object_end(out);
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void write_duration(struct json_out *out, const char *key, uint64_t ms)
{
    char text[TEXT_DURATION_MAX];
    text_duration(ms, text);
    json_out_field_str(out, key, text);
}

/* "" when it was not given. */
static void write_duration_or_empty(struct json_out *out, const char *key, uint64_t ms)
{
    if (ms == 0) {
        json_out_field_str(out, key, "");
    } else {
        write_duration(out, key, ms);
    }
}

/* {"Name": ["value", ...]}: values of one name stand together, as they were decoded. */
static void write_check_headers(struct json_out *out, const struct registry_check_def *def,
                                bool whole)
{
    json_out_key(out, "Header");
    json_out_object(out);
    struct registry_list list = def->headers;
    struct registry_pair header;
    struct bytes name = no_bytes;
    while (registry_pair_next(&list, &header)) {
        bool again = name.len > 0 && bytes_eq(header.key, name);
        if (name.len > 0 && !again) {
            json_out_array_end(out);
        }
        if (!again) {
            json_out_key_bytes(out, header.key);
            json_out_array(out);
        }
        name = header.key;
        bool hidden = !whole && registry_name_is_secret(name);
        json_out_bytes(out, hidden ? BYTES_LITERAL("hidden") : header.value);
    }
    if (name.len > 0) {
        json_out_array_end(out);
    }
    json_out_object_end(out);
}

static void write_url(struct json_out *out, struct bytes url, bool whole)
{
    struct buf text;
    buf_init(&text, (size_t)REGISTRY_URL_MAX * 8);
    json_out_field_bytes(out, "HTTP", whole ? url : registry_url_shown(url, &text));
    buf_done(&text);
}

/* Not a script's arguments: they may hold secrets. */
static void write_check_target(struct json_out *out, const struct registry_check *check)
{
    static const char *const keys[REGISTRY_CHECK_ALIAS + 1][2] = {
        [REGISTRY_CHECK_UDP] = {"UDP", "TCPUseTLS"},
        [REGISTRY_CHECK_GRPC] = {"GRPC", "GRPCUseTLS"},
        [REGISTRY_CHECK_H2PING] = {"H2PING", "H2PingUseTLS"},
    };
    const struct registry_check_def *def = &check->def;
    struct bytes target;
    enum registry_check_type type = consul_check_target(check, &target);
    bool has_target = keys[type][0] != NULL;
    const struct bytes texts[] = {def->tcp, def->alias_node, def->alias_service};
    const char *const names[] = {"TCP", "AliasNode", "AliasService"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (texts[i].len > 0) {
            json_out_field_bytes(out, names[i], texts[i]);
        }
    }
    if (has_target) {
        json_out_field_bytes(out, keys[type][0], target);
    }
    if (def->tcp_tls) {
        json_out_field_bool(out, has_target ? keys[type][1] : "TCPUseTLS", true);
    }
}

/* An external monitor reads the definition that it runs, and writes it back with the result. It
 * therefore gets the secrets of the checks that it may write, unless a node runs them. */
static bool shows_secrets(const struct consul_view *view, const struct registry_check *check,
                          struct bytes node_name)
{
    return check->type == REGISTRY_CHECK_NONE && check->def.http.len > 0 && view->request != NULL &&
           (check->instance_id.len > 0
                ? web_may(view->request, ACCESS_SERVICE, ACCESS_WRITE, check->service)
                : web_may(view->request, ACCESS_NODE, ACCESS_WRITE, node_name));
}

/* Only what was given, as in Consul, and without its secrets unless `whole` is set. */
static void write_definition(struct json_out *out, const struct registry_check *check, bool whole)
{
    const struct registry_check_def *def = &check->def;
    json_out_key(out, "Definition");
    json_out_object(out);
    if (def->interval_ms > 0) {
        write_duration(out, "Interval", def->interval_ms);
    }
    if (def->timeout_ms > 0) {
        write_duration(out, "Timeout", def->timeout_ms);
    }
    if (def->deregister_critical_after_ms > 0) {
        write_duration(out, "DeregisterCriticalServiceAfter", def->deregister_critical_after_ms);
    }
    if (def->ttl_ms > 0) {
        write_duration(out, "TTL", def->ttl_ms);
    }
    if (def->http.len > 0) {
        write_url(out, def->http, whole);
        json_out_field_bytes(out, "Method", def->method);
        write_check_headers(out, def, whole);
        if (def->body.len > 0) {
            json_out_field_bytes(out, "Body", whole ? def->body : BYTES_LITERAL("hidden"));
        }
    }
    write_check_target(out, check);
    if (def->tls_name.len > 0) {
        json_out_field_bytes(out, "TLSServerName", def->tls_name);
    }
    if (def->tls_any) {
        json_out_field_bool(out, "TLSSkipVerify", true);
    }
    json_out_object_end(out);
}

/* One that nobody here runs is what it tells whoever watches it. */
static enum registry_check_type type_shown(const struct registry_check *check)
{
    if (check->type != REGISTRY_CHECK_NONE) {
        return check->type;
    }
    return check->def.http.len > 0  ? REGISTRY_CHECK_HTTP
           : check->def.tcp.len > 0 ? REGISTRY_CHECK_TCP
                                    : REGISTRY_CHECK_NONE;
}

void consul_write_check_on(struct consul_view *view, const struct registry_check *check,
                           struct bytes node_name, const struct registry_instance *instance)
{
    struct json_out *out = view->out;
    bool is_maintenance =
        registry_is_maintenance(check->id) || bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE);
    json_out_object(out);
    json_out_field_bytes(out, "Node", node_name);
    write_id(view, "CheckID", check->id);
    json_out_field_bytes(out, "Name", check->name);
    json_out_field_str(out, "Status", registry_status_name(check->status));
    json_out_field_bytes(out, "Notes", check->notes);
    json_out_field_bytes(out, "Output", check->output);
    write_id(view, "ServiceID", check->instance_id);
    write_service_name(view, "ServiceName", check->service);
    write_tags(out, "ServiceTags", instance);
    json_out_field_str(
        out, "Type", is_maintenance ? "maintenance" : registry_check_type_name(type_shown(check)));
    write_duration_or_empty(out, "Interval", check->def.interval_ms);
    write_duration_or_empty(out, "Timeout", check->def.timeout_ms);
    json_out_field_u64(out, "ExposedPort", 0);
    write_definition(out, check, shows_secrets(view, check, node_name));
    write_indices(out, check->create_index, check->modify_index);
    json_out_object_end(out);
}

enum err consul_write_check(struct consul_view *view, const struct registry_check *check,
                            const struct registry_instance *instance)
{
    struct member member;
    struct registry_instance found;
    enum err err = consul_member(view, check->node, &member);
    if (err == ERR_OK && instance == NULL && check->instance_id.len > 0) {
        err = registry_instance_get(view->txn, check->service, check->node, check->instance_id,
                                    &found);
        instance = err == ERR_OK ? &found : NULL;
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (err == ERR_OK) {
        bool of_node = check->instance_id.len == 0;
        consul_write_check_on(view, check, member.name, of_node ? NULL : instance);
    }
    return err;
}

enum registry_status consul_serf_status(const struct member *member, bool watched)
{
    return member->state == MEMBER_ALIVE || watched ? REGISTRY_PASSING : REGISTRY_CRITICAL;
}

void consul_write_serf(struct consul_view *view, const struct member *member, bool watched)
{
    struct bytes output = BYTES_LITERAL("Agent not live or unreachable");
    if (member->state == MEMBER_ALIVE) {
        output = BYTES_LITERAL("Agent alive and reachable");
    } else if (watched) {
        output = BYTES_LITERAL(
            "The node is unreachable; another node has taken over this service's checks");
    }
    struct registry_check serf = {
        .node = member->node,
        .id = BYTES_LITERAL("serfHealth"),
        .name = BYTES_LITERAL("Serf Health Status"),
        .notes = no_bytes,
        .type = REGISTRY_CHECK_NONE,
        .status = consul_serf_status(member, watched),
        .output = output,
        .create_index = member->create_index,
        .modify_index = member->modify_index,
    };
    consul_write_check_on(view, &serf, member->name, NULL);
}
