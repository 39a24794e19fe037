/* Parses the paths, Curator documents and Dubbo URLs with which ZooKeeper clients register service
 * instances. */
#include "catalog/instance.h"

#include "json_in/json_in.h"
#include "text/text.h"

/* ---- paths ----------------------------------------------------------------------------------- */

/* Removes the last component from `path`, and returns it in `*ret_part`. Returns false if there is
 * none. */
static bool pop_last_path_component(struct bytes *path, struct bytes *ret_part)
{
    size_t at = path->len;
    while (at > 0 && path->data[at - 1] != '/') {
        at--;
    }
    if (at == 0 || at == path->len) {
        return false;
    }
    *ret_part = bytes_from(*path, at);
    path->len = at - 1;
    return true;
}

/* Splits a TABLE_ZNODES key into parent path and name. In these keys, a 0 byte replaces the last
 * slash of the path. */
static bool split_znode_key(struct bytes key, struct instance_place *place)
{
    size_t zero = bytes_find(key, 0);
    place->root = bytes_of(key.data, zero);
    place->name = zero < key.len ? bytes_from(key, zero + 1) : place->name;
    return zero < key.len;
}

bool instance_place_curator(struct bytes key, struct instance_place *ret_place)
{
    return split_znode_key(key, ret_place) &&
           pop_last_path_component(&ret_place->root, &ret_place->service);
}

bool instance_place_dubbo(struct bytes key, struct instance_place *ret_place)
{
    struct bytes kind;
    return split_znode_key(key, ret_place) && pop_last_path_component(&ret_place->root, &kind) &&
           bytes_eq_str(kind, "providers") &&
           pop_last_path_component(&ret_place->root, &ret_place->service);
}

/* ---- conventions of Java clients ------------------------------------------------------------- */

/* Parses a boolean as Java's Boolean.parseBoolean does. */
static bool parse_java_boolean(struct bytes text)
{
    return bytes_eq_nocase(text, BYTES_LITERAL("true"));
}

struct bytes instance_meta_get(const struct registry_instance *instance, struct bytes key)
{
    struct registry_pair pair;
    for (struct registry_list meta = instance->meta; registry_pair_next(&meta, &pair);) {
        if (bytes_eq(pair.key, key)) {
            return pair.value.len > 0 ? pair.value : BYTES_LITERAL("");
        }
    }
    return bytes_of(NULL, 0);
}

bool instance_is_secure(const struct registry_instance *instance)
{
    const struct bytes secure = instance_meta_get(instance, BYTES_LITERAL("secure"));
    struct bytes tag;
    if (secure.data != NULL) {
        return parse_java_boolean(secure);
    }
    for (struct registry_list tags = instance->tags; registry_tag_next(&tags, &tag);) {
        if (bytes_eq_nocase(tag, BYTES_LITERAL("secure=true"))) {
            return true;
        }
    }
    return false;
}

uint16_t instance_secure_port(const struct registry_instance *instance)
{
    struct registry_tagged tagged;
    if (instance_is_secure(instance)) {
        return instance->port;
    }
    for (struct registry_list all = instance->tagged; registry_tagged_next(&all, &tagged);) {
        if (bytes_eq(tagged.tag, INSTANCE_TAGGED_SECURE)) {
            return tagged.port;
        }
    }
    return 0;
}

struct bytes instance_address_for_callers(const struct registry_instance *instance)
{
    if (instance->origin != REGISTRY_ORIGIN_EUREKA || !instance_is_secure(instance)) {
        return instance->address;
    }
    const struct bytes name = instance_meta_get(instance, INSTANCE_META_HOST_NAME);
    return name.len > 0 ? name : instance->address;
}

uint32_t instance_weight_hundredths(const struct registry_instance *instance)
{
    return instance->origin == REGISTRY_ORIGIN_NACOS
               ? instance->weight_hundredths
               : 100 * (uint32_t)max_u64(instance->weight_passing, 1);
}

/* ---- Dubbo's protocols ----------------------------------------------------------------------- */

/* Describes a port with this Dubbo protocol. An unknown protocol is assumed to be based on HTTP, as
 * "rest", "jsonrpc", "hessian" and "webservice" are. */
static struct instance_http_port describe_dubbo_port(struct bytes protocol, uint16_t number)
{
    static const char *const binary[] = {"dubbo", "rmi",   "thrift",   "native-thrift",
                                         "avro",  "redis", "memcached"};
    for (size_t i = 0; i < COUNT_OF(binary); i++) {
        if (bytes_eq_str(protocol, binary[i])) {
            return (struct instance_http_port){.number = 0};
        }
    }
    return (struct instance_http_port){number, bytes_eq_str(protocol, "tri") ||
                                                   bytes_eq_str(protocol, "grpc")};
}

/* What Dubbo's metadata says about the ports of a process. One port can have several protocols. */
struct dubbo_ports {
    bool is_own_listed;
    struct instance_http_port own;
    struct instance_http_port other; /* the first other HTTP port */
};

static void add_dubbo_port(struct dubbo_ports *ports, bool is_own, struct instance_http_port port)
{
    struct instance_http_port *kept = is_own ? &ports->own : &ports->other;
    ports->is_own_listed = ports->is_own_listed || is_own;
    if (kept->number == 0 || (kept->number == port.number && port.accepts_grpc)) {
        *kept = port;
    }
}

/* "dubbo.endpoints" has the form [{"port":20880,"protocol":"dubbo"},...]. */
static void read_dubbo_endpoints(const struct registry_instance *instance,
                                 struct dubbo_ports *ports)
{
    const struct bytes text = instance_meta_get(instance, BYTES_LITERAL("dubbo.endpoints"));
    json_t *endpoints = NULL;
    if (text.len == 0 || json_in_parse(text, INSTANCE_DEPTH_MAX, &endpoints, NULL) != ERR_OK) {
        return;
    }
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        const json_t *endpoint = json_array_get(endpoints, i);
        const json_int_t port = json_integer_value(json_object_get(endpoint, "port"));
        const struct bytes protocol = json_in_text(json_object_get(endpoint, "protocol"));
        if (port > 0 && port <= UINT16_MAX) {
            add_dubbo_port(ports, port == instance->port,
                           describe_dubbo_port(protocol, (uint16_t)port));
        }
    }
    json_decref(endpoints);
}

static struct dubbo_ports read_dubbo_ports(const struct registry_instance *instance)
{
    struct dubbo_ports ports = {.is_own_listed = false};
    struct bytes protocols = instance_meta_get(instance, INSTANCE_META_DUBBO_PROTOCOL);
    for (struct bytes protocol; protocols.len > 0 && text_next_item(&protocols, &protocol);) {
        add_dubbo_port(&ports, true, describe_dubbo_port(protocol, instance->port));
    }
    read_dubbo_endpoints(instance, &ports);
    return ports;
}

struct instance_http_port instance_http_port(const struct registry_instance *instance)
{
    const struct dubbo_ports ports = read_dubbo_ports(instance);
    if (!ports.is_own_listed) {
        return (struct instance_http_port){.number = instance->port};
    }
    return ports.own.number != 0 ? ports.own : ports.other;
}

struct registry_list instance_dubbo_tags(const struct registry_instance *instance)
{
    return read_dubbo_ports(instance).own.number != 0 ? INSTANCE_OF_DUBBO_HTTP : INSTANCE_OF_DUBBO;
}

/* ---- Curator's document ---------------------------------------------------------------------- */

/* True if the metadata marks the instance as out of service: Spring's key "instance_status" is set
 * to something other than "UP". */
static bool is_marked_out_of_service(const json_t *metadata)
{
    struct bytes status = json_in_text(json_object_get(metadata, "instance_status"));
    return status.len > 0 && !bytes_eq_str(status, "UP");
}

static enum err read_metadata(const json_t *metadata, struct instance_document *doc)
{
    struct registry_list *meta = &doc->instance.meta;
    enum err err = ERR_OK;
    json_t *tree = (json_t *)(uintptr_t)metadata; /* the JSON iterator needs a non-const pointer */
    const char *name;
    json_t *value;
    json_object_foreach(tree, name, value)
    {
        struct registry_pair pair = {bytes_of_str(name), json_in_text(value)};
        bool fits = pair.key.len > 0 && pair.key.len <= REGISTRY_META_KEY_MAX &&
                    pair.value.len <= REGISTRY_META_VALUE_MAX;
        if (err == ERR_OK && fits && json_is_string(value) && meta->count < REGISTRY_META_MAX) {
            err = registry_pair_add(meta, &pair, &doc->meta);
        } else if (!json_is_null(value) && doc->omitted++ == 0) {
            doc->first_omitted = pair.key;
        }
    }
    return err;
}

enum err instance_document_read(struct bytes data, struct instance_document *ret_doc)
{
    json_t *root = NULL;
    TRY(json_in_parse(data, INSTANCE_DEPTH_MAX, &root, NULL));
    struct bytes address = json_in_text(json_object_get(root, "address"));
    json_int_t port = json_integer_value(json_object_get(root, "port")); /* 0 if the port is null */
    json_int_t secure_port = json_integer_value(json_object_get(root, "sslPort"));
    port = port != 0 ? port : secure_port;
    if (address.len == 0 || port < 0 || port > UINT16_MAX) {
        json_decref(root);
        return ERR_BAD_INPUT;
    }
    const json_t *payload = json_object_get(root, "payload");
    const json_t *metadata = json_object_get(payload, "metadata");
    *ret_doc = (struct instance_document){
        .root = root,
        .instance = {.address = address, .port = (uint16_t)port},
        .out_of_service =
            is_marked_out_of_service(metadata) || json_is_false(json_object_get(root, "enabled")),
    };
    buf_init(&ret_doc->meta, SIZE_MAX); /* bounded by `data` */
    buf_init(&ret_doc->tagged, SIZE_MAX);
    enum err err = ERR_OK;
    if (secure_port > 0 && secure_port <= UINT16_MAX && secure_port != port) {
        const struct registry_tagged tagged = {INSTANCE_TAGGED_SECURE, address,
                                               (uint16_t)secure_port};
        err = registry_tagged_add(&ret_doc->instance.tagged, &tagged, &ret_doc->tagged);
    } else if (port != 0 && port == secure_port && json_object_get(metadata, "secure") == NULL) {
        const struct registry_pair pair = {BYTES_LITERAL("secure"), BYTES_LITERAL("true")};
        err = registry_pair_add(&ret_doc->instance.meta, &pair, &ret_doc->meta);
    }
    if (err == ERR_OK) {
        err = read_metadata(metadata, ret_doc);
    }
    struct bytes class = json_in_text(json_object_get(payload, "@class"));
    if (bytes_has_prefix(class, BYTES_LITERAL("org.apache.dubbo."))) {
        ret_doc->instance.tags = instance_dubbo_tags(&ret_doc->instance);
    }
    if (err != ERR_OK) {
        instance_document_done(ret_doc);
    }
    return err;
}

void instance_document_done(struct instance_document *doc)
{
    json_decref(doc->root);
    doc->root = NULL;
    buf_done(&doc->meta);
    buf_done(&doc->tagged);
}

/* ---- Dubbo's URL ----------------------------------------------------------------------------- */

/* Returns the text before the first occurrence of `byte`, and advances `*text` past that byte.
 * Returns all of the text if the byte does not occur. */
static struct bytes split_off_before(struct bytes *text, uint8_t byte)
{
    size_t at = bytes_find(*text, byte);
    struct bytes before = bytes_of(text->data, at);
    *text = bytes_from(*text, at < text->len ? at + 1 : at);
    return before;
}

/* The decoded URL has the form protocol://[user@]host:port/interface?name=value&... */
enum err instance_provider_read(struct bytes url, struct buf *text,
                                struct instance_provider *ret_provider)
{
    struct instance_provider provider = {.port = 0};
    buf_clear(text);
    enum err err = text_percent_decode(url, false, text);
    struct bytes rest = buf_bytes(text);
    provider.protocol = split_off_before(&rest, ':');
    if (err != ERR_OK || !bytes_has_prefix(rest, BYTES_LITERAL("//"))) {
        return err == ERR_OK ? ERR_BAD_INPUT : err;
    }
    struct bytes query = bytes_from(rest, 2);
    struct bytes place = split_off_before(&query, '?');
    struct bytes authority = split_off_before(&place, '/');
    if (bytes_find(authority, '@') < authority.len) {
        (void)split_off_before(&authority, '@');
    }
    /* Default to the interface: Dubbo for Node.js sends no application name. */
    provider.application = place;
    struct bytes disabled = {NULL, 0};
    struct bytes enabled = {NULL, 0};
    while (query.len > 0) {
        struct bytes value = split_off_before(&query, '&');
        struct bytes name = split_off_before(&value, '=');
        if (bytes_eq_str(name, "application")) {
            provider.application = value;
        } else if (bytes_eq_str(name, "disabled")) {
            disabled = value;
        } else if (bytes_eq_str(name, "enabled")) {
            enabled = value;
        } else if (bytes_eq_str(name, "ssl-enabled")) {
            provider.uses_tls = parse_java_boolean(value);
        }
    }
    /* As in Dubbo's RegistryDirectory, "disabled" takes precedence and an empty value is absent. */
    provider.disabled = disabled.len > 0 ? parse_java_boolean(disabled)
                                         : enabled.len > 0 && !parse_java_boolean(enabled);
    err = text_parse_host_port(authority, provider.host, sizeof(provider.host), &provider.port);
    /* The application name becomes part of the instance id. A zero byte would truncate the id,
     * which could then match another instance. */
    size_t end = bytes_find(provider.application, 0);
    if (err == ERR_OK && (end == 0 || end < provider.application.len)) {
        err = ERR_BAD_INPUT;
    }
    if (err == ERR_OK) {
        *ret_provider = provider;
    }
    return err;
}
