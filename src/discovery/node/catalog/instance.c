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

bool instance_is_secure(const struct registry_instance *instance)
{
    struct registry_pair pair;
    struct bytes tag;
    for (struct registry_list meta = instance->meta; registry_pair_next(&meta, &pair);) {
        if (bytes_eq_str(pair.key, "secure")) {
            return parse_java_boolean(pair.value);
        }
    }
    for (struct registry_list tags = instance->tags; registry_tag_next(&tags, &tag);) {
        if (bytes_eq_nocase(tag, BYTES_LITERAL("secure=true"))) {
            return true;
        }
    }
    return false;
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
    enum err err = ERR_OK;
    if (port != 0 && port == secure_port && json_object_get(metadata, "secure") == NULL) {
        const struct registry_pair pair = {BYTES_LITERAL("secure"), BYTES_LITERAL("true")};
        err = registry_pair_add(&ret_doc->instance.meta, &pair, &ret_doc->meta);
    }
    if (err == ERR_OK) {
        err = read_metadata(metadata, ret_doc);
    }
    struct bytes class = json_in_text(json_object_get(payload, "@class"));
    if (bytes_has_prefix(class, BYTES_LITERAL("org.apache.dubbo."))) {
        ret_doc->instance.tags = INSTANCE_OF_DUBBO;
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
    (void)split_off_before(&rest, ':');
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
