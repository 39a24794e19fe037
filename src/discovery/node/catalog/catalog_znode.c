/* Converts znodes that describe service instances into source entries of the catalog (ADR 0012).
 * This code never modifies the znodes. */
#include "catalog/catalog_priv.h"
#include "catalog/instance.h"
#include "level/level.h"
#include "log/log.h"
#include "text/text.h"
#include "tree/tree.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    ZNODES_MAX = 500000,
    /* Below feature level 4, a node may accept a larger Curator document without checking the
     * client's permission to register the instance. */
    DOCUMENT_THIRD_MAX = 64 * 1024,
    /* bytes of an instance ID and an interface name together */
    PROVIDER_NAMES_MAX = REGISTRY_ID_MAX + REGISTRY_NAME_MAX,
    PROVIDER_KEY_MAX = PROVIDER_NAMES_MAX + 20,
    PROTOCOLS_MAX = 128,           /* bytes of the protocol names of one port */
    PORT_PREFIX_BYTES = 1 + 8 + 1, /* of a 'b' key, before the port */
    PORT_KEY_BYTES = PORT_PREFIX_BYTES + 2,
    PROVIDED_MAX = REGISTRY_META_MAX * PROVIDER_KEY_MAX,
    /* Providers scanned per instance. Limited because each change triggers a scan. */
    PROVIDERS_SEEN_MAX = 4 * REGISTRY_META_MAX
};

static const struct bytes no_value = {NULL, 0};

/* Logs that the catalog omits an instance or a part of it. ZooKeeper's protocol has no way to warn
 * the client. */
__attribute__((format(printf, 2, 3))) static void log_omitted(struct bytes id, const char *format,
                                                              ...)
{
    char detail[ERR_NOTE_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(detail, sizeof(detail), format, args);
    va_end(args);
    log_event(LOG_INSTANCE_DATA_OMITTED, "protocol=zookeeper detail=%s instance=%.*s", detail,
              BYTES_PRINT(id));
}

/* ---- entries --------------------------------------------------------------------------------- */

struct bytes catalog_znode_entry_key(struct bytes id, uint8_t dest[1 + REGISTRY_ID_MAX])
{
    CHECK(id.len > 0 && id.len <= REGISTRY_ID_MAX);
    dest[0] = CATALOG_ZNODE_ENTRY;
    memcpy(dest + 1, id.data, id.len);
    return bytes_of(dest, 1 + id.len);
}

static enum err remove_znode_instance(struct catalog *c, struct bytes id)
{
    uint8_t key[1 + REGISTRY_ID_MAX];
    enum err err = id.len > REGISTRY_ID_MAX
                       ? ERR_NOT_FOUND
                       : table_delete(c->a.txn, TABLE_SOURCES, catalog_znode_entry_key(id, key));
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return catalog_rebuild_instance(c, CATALOG_ZOOKEEPER_NODE, id);
}

static enum err encode_znode_instance(struct catalog *c, const struct registry_instance *instance,
                                      bool out_of_service)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    struct registry_check check = {.node = instance->node,
                                   .service = instance->service,
                                   .create_index = instance->create_index};
    registry_maintenance_check(&check, instance->id,
                               BYTES_LITERAL("The instance's znode marks it as out of service."),
                               id);
    TRY(registry_entry_encode_instance(instance, &c->entry));
    if (out_of_service) {
        return registry_entry_append_check(&check, &c->entry);
    }
    return ERR_OK;
}

/* Stores the source entry of a znode instance, and rebuilds the instance. An instance that fails
 * the registry's validation is dropped. `instance` must not point into the transaction. */
static enum err store_znode_instance(struct catalog *c, struct registry_instance *instance,
                                     bool out_of_service)
{
    uint8_t buffer[1 + REGISTRY_ID_MAX];
    const char *reason = registry_name_length_fault(instance->service.len, c->level);
    struct bytes row = no_value;
    struct registry_instance_with_checks old = {.instance = {.create_index = c->a.index}};
    instance->node = CATALOG_ZOOKEEPER_NODE;
    instance->weight_passing = 1;
    instance->weight_warning = 1;
    instance->origin = REGISTRY_ORIGIN_ZOOKEEPER;
    reason = reason != NULL ? reason : registry_id_length_fault(instance->id.len, c->level);
    if (reason != NULL || registry_instance_check(instance, LEVEL_NEWEST, &reason) != ERR_OK) {
        metric_add(&c->unreadable, 1);
        log_omitted(instance->id, "the instance is not listed: %s", reason);
        return remove_znode_instance(c, instance->id);
    }
    const struct bytes key = catalog_znode_entry_key(instance->id, buffer);
    enum err err = table_get(c->a.txn, TABLE_SOURCES, key, &row);
    if (err == ERR_OK) {
        err = registry_entry_decode(row, &old);
    } else if (err == ERR_NOT_FOUND) {
        err = ERR_OK;
    }
    instance->create_index = old.instance.create_index;
    instance->modify_index = old.instance.modify_index;
    instance->who = instance->who.len > 0 ? instance->who : old.instance.who;
    if (err == ERR_OK) {
        err = encode_znode_instance(c, instance, out_of_service);
    }
    if (err != ERR_OK || bytes_eq(row, buf_bytes(&c->entry))) {
        return err;
    }
    instance->modify_index = c->a.index;
    TRY(encode_znode_instance(c, instance, out_of_service));
    TRY(table_put(c->a.txn, TABLE_SOURCES, key, buf_bytes(&c->entry)));
    return catalog_rebuild_instance(c, CATALOG_ZOOKEEPER_NODE, instance->id);
}

/* ---- the ports of a Dubbo application on one host -------------------------------------------- */

/* Builds the 'b' key of the instance's port. Provider URLs do not identify their process, so host
 * and application stand for it. */
static struct bytes dubbo_port_key(const struct registry_instance *instance, bool speaks_http,
                                   uint8_t dest[PORT_KEY_BYTES])
{
    const uint64_t host = hash_bytes((struct hash_seed){1, 2}, instance->address);
    dest[0] = CATALOG_ZNODE_PORT;
    put_u64(dest + 1, hash_bytes((struct hash_seed){host, 0}, instance->service));
    dest[PORT_PREFIX_BYTES - 1] = speaks_http ? 1 : 0;
    put_u16(dest + PORT_PREFIX_BYTES, instance->port);
    return bytes_of(dest, PORT_KEY_BYTES);
}

static enum err has_http_dubbo_port(struct table_txn *txn, const struct registry_instance *instance,
                                    bool *ret_any)
{
    uint8_t key[PORT_KEY_BYTES];
    struct table_scan scan;
    const struct bytes prefix =
        bytes_of(dubbo_port_key(instance, true, key).data, PORT_PREFIX_BYTES);
    const enum err err = table_scan(&scan, txn, TABLE_SOURCES, prefix);
    table_scan_end(&scan);
    *ret_any = err == ERR_OK;
    return err_ignore(err, ERR_NOT_FOUND);
}

enum err catalog_is_shadowed_dubbo_port(struct table_txn *txn,
                                        const struct registry_instance *instance,
                                        bool *ret_shadowed)
{
    *ret_shadowed = false;
    const bool is_binary = instance->origin == REGISTRY_ORIGIN_ZOOKEEPER &&
                           bytes_has_prefix(instance->id, BYTES_LITERAL("dubbo://")) &&
                           instance_http_port(instance).number == 0;
    return is_binary ? has_http_dubbo_port(txn, instance, ret_shadowed) : ERR_OK;
}

static enum err collect_dubbo_port(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    return buf_append(context, bytes_from(key, PORT_PREFIX_BYTES));
}

static enum err schedule_binary_dubbo_ports(struct catalog *c,
                                            const struct registry_instance *instance)
{
    uint8_t key[PORT_KEY_BYTES];
    struct buf ports;
    const struct bytes prefix =
        bytes_of(dubbo_port_key(instance, false, key).data, PORT_PREFIX_BYTES);
    buf_init(&ports, SIZE_MAX); /* bounded by the number of ports */
    enum err err = table_each(c->a.txn, TABLE_SOURCES, prefix, collect_dubbo_port, &ports);
    for (struct reader r = reader_of(buf_bytes(&ports)); err == ERR_OK && reader_left(&r) > 0;) {
        err = catalog_schedule_address(c, read_u16(&r), instance->address);
    }
    buf_done(&ports);
    return err;
}

/* Updates the 'b' row of a Dubbo instance. An instance without metadata has no providers left. */
static enum err index_dubbo_port(struct catalog *c, const struct registry_instance *instance)
{
    struct table_txn *txn = c->a.txn;
    uint8_t buffer[PORT_KEY_BYTES];
    const bool speaks_http = instance_http_port(instance).number != 0;
    bool had_http = false;
    bool has_http = false;
    TRY(has_http_dubbo_port(txn, instance, &had_http));
    for (int is_http = 0; is_http < 2; is_http++) {
        const struct bytes key = dubbo_port_key(instance, is_http == 1, buffer);
        TRY(instance->meta.count > 0 && speaks_http == (is_http == 1)
                ? table_put(txn, TABLE_SOURCES, key, no_value)
                : err_ignore(table_delete(txn, TABLE_SOURCES, key), ERR_NOT_FOUND));
    }
    TRY(has_http_dubbo_port(txn, instance, &has_http));
    return has_http == had_http ? ERR_OK : schedule_binary_dubbo_ports(c, instance);
}

/* ---- from a znode to an entry ---------------------------------------------------------------- */

struct instance_znode {
    enum catalog_znode_layout layout;
    struct bytes key;
    struct instance_place place;
    bool is_readable; /* the znode exists, and no ACL hides it */
    char who[32];     /* "session:0x.."; empty if the znode is not ephemeral or no longer exists */
};

/* Updates the instance for a znode in the Curator layout. The znode's path serves as the instance
 * id, because it is unique and shows where to find the znode. */
static enum err sync_curator_instance(struct catalog *c, const struct instance_znode *znode,
                                      struct bytes path)
{
    struct instance_document doc;
    struct tree_node node;
    if (!znode->is_readable) {
        return remove_znode_instance(c, path);
    }
    TRY(tree_get(c->replicated, path, &node));
    const bool is_too_large = c->level < LEVEL_FOURTH && node.data.len > DOCUMENT_THIRD_MAX;
    if (is_too_large) {
        log_omitted(
            path,
            "the instance is not listed: its data has at most %d bytes below feature version 4",
            DOCUMENT_THIRD_MAX);
    }
    if (is_too_large || instance_document_read(node.data, &doc) != ERR_OK) {
        if (!is_too_large && bytes_has_prefix(node.data, BYTES_LITERAL("{"))) {
            log_omitted(path,
                        "the instance is not listed: its data must be JSON of at most %d levels, "
                        "with an address and a port",
                        INSTANCE_DEPTH_MAX);
        }
        metric_add(&c->unreadable, 1);
        return remove_znode_instance(c, path);
    }
    if (doc.omitted > 0) {
        log_omitted(path,
                    "%u metadata pairs are not listed, first '%.*s': an instance has at most %d "
                    "pairs, with keys of 1 to %d bytes and string values of up to %d",
                    doc.omitted, BYTES_PRINT(text_truncate(doc.first_omitted, 64)),
                    REGISTRY_META_MAX, REGISTRY_META_KEY_MAX, REGISTRY_META_VALUE_MAX);
    }
    doc.instance.service = znode->place.service;
    doc.instance.id = path;
    doc.instance.who = bytes_of_str(znode->who);
    enum err err = store_znode_instance(c, &doc.instance, doc.out_of_service);
    instance_document_done(&doc);
    return err;
}

/* A Dubbo instance being assembled. The interfaces that it provides become its metadata. */
struct dubbo_instance_builder {
    struct registry_instance instance;
    struct buf meta;
    struct bytes last; /* the previous interface name; points into the table */
    size_t seen;
    bool uses_tls;
    size_t protocols_len;
    uint8_t protocols[PROTOCOLS_MAX]; /* separated by commas */
};

/* Notes the protocol of one provider. `row` is the provider's value in TABLE_SOURCES. */
static void add_dubbo_protocol(struct dubbo_instance_builder *provided, struct bytes row)
{
    const struct bytes protocol = bytes_from(row, 1);
    struct bytes known = bytes_of(provided->protocols, provided->protocols_len);
    provided->uses_tls = provided->uses_tls || row.data[0] != 0;
    for (struct bytes one; known.len > 0 && text_next_item(&known, &one);) {
        if (bytes_eq(one, protocol)) {
            return;
        }
    }
    if (provided->protocols_len + 1 + protocol.len <= PROTOCOLS_MAX) {
        if (provided->protocols_len > 0) {
            provided->protocols[provided->protocols_len++] = ',';
        }
        bytes_copy(provided->protocols + provided->protocols_len, protocol);
        provided->protocols_len += protocol.len;
    }
}

/* Adds the metadata and tags that say what the port speaks, if the interfaces leave space. */
static enum err describe_dubbo_protocols(struct dubbo_instance_builder *provided)
{
    struct registry_list *meta = &provided->instance.meta;
    const struct registry_pair pairs[] = {
        {INSTANCE_META_DUBBO_PROTOCOL, bytes_of(provided->protocols, provided->protocols_len)},
        {BYTES_LITERAL("secure"), BYTES_LITERAL("true")}};
    for (size_t i = 0; i < (provided->uses_tls ? 2u : 1u) && meta->count < REGISTRY_META_MAX; i++) {
        TRY(registry_pair_add(meta, &pairs[i], &provided->meta));
    }
    provided->instance.tags = instance_dubbo_tags(&provided->instance);
    return ERR_OK;
}

static bool has_meta_value(struct registry_list meta, struct bytes value)
{
    for (struct registry_pair pair; registry_pair_next(&meta, &pair);) {
        if (bytes_eq(pair.value, value)) {
            return true;
        }
    }
    return false;
}

/* Adds one provider's interface to the instance's metadata. Returns ERR_INCOMPLETE to stop the scan
 * at a limit. */
static enum err add_dubbo_interface(void *context, struct bytes key, struct bytes value)
{
    struct dubbo_instance_builder *provided = context;
    add_dubbo_protocol(provided, value);
    struct registry_list *meta = &provided->instance.meta;
    struct bytes interface = bytes_from(key, 1 + provided->instance.id.len + 1);
    interface.len = bytes_find(interface, 0);
    /* The providers of an interface are adjacent only if their keys are short enough to sort. */
    const bool again = (meta->count > 0 && bytes_eq(provided->last, interface)) ||
                       (key.len > TABLE_KEY_ORDERED && has_meta_value(*meta, interface));
    provided->last = interface;
    if (++provided->seen > PROVIDERS_SEEN_MAX || (!again && meta->count == REGISTRY_META_MAX)) {
        return ERR_INCOMPLETE;
    }
    if (again) {
        return ERR_OK;
    }
    char name[32];
    (void)snprintf(name, sizeof(name), "dubbo.interface.%u", meta->count + 1);
    const struct registry_pair pair = {bytes_of_str(name), interface};
    return registry_pair_add(meta, &pair, &provided->meta);
}

/* Builds a Dubbo instance from all of its providers, or removes the instance if there are none.
 * `prefix` is the key prefix of the providers' rows. */
static enum err rebuild_dubbo_instance(struct catalog *c, struct bytes prefix,
                                       const struct instance_provider *provider, struct bytes who)
{
    struct dubbo_instance_builder provided = {
        .instance =
            {
                .service = provider->application,
                .id = bytes_of(prefix.data + 1, prefix.len - 2),
                .address = bytes_of_str(provider->host),
                .port = provider->port,
                .who = who,
            },
    };
    buf_init(&provided.meta, PROVIDED_MAX);
    enum err err = table_each(c->a.txn, TABLE_SOURCES, prefix, add_dubbo_interface, &provided);
    if (err == ERR_INCOMPLETE) {
        log_omitted(provided.instance.id,
                    "some interfaces are not listed: an instance lists at most %d, from at most %d "
                    "provider URLs",
                    REGISTRY_META_MAX, PROVIDERS_SEEN_MAX);
    }
    err = err_ignore(err, ERR_INCOMPLETE);
    const bool has_providers = provided.instance.meta.count > 0;
    if (err == ERR_OK && has_providers) {
        err = describe_dubbo_protocols(&provided);
    }
    if (err == ERR_OK) {
        err = index_dubbo_port(c, &provided.instance);
    }
    if (err == ERR_OK) {
        err = has_providers ? store_znode_instance(c, &provided.instance, false)
                            : remove_znode_instance(c, provided.instance.id);
    }
    buf_done(&provided.meta);
    return err;
}

/* Moves the first 'd' row out of TABLE_SOURCES. Returns ERR_NOT_FOUND if there is none. */
static enum err pop_pending_dubbo_rebuild(struct catalog *c, struct buf *key, struct buf *value)
{
    static const uint8_t letter = CATALOG_ZNODE_DUE;
    const struct bytes prefix = bytes_of(&letter, 1);
    struct table_scan scan;
    buf_clear(key);
    buf_clear(value);
    enum err err = table_scan_from(&scan, c->a.txn, TABLE_SOURCES, prefix, prefix);
    if (err == ERR_OK) {
        err = buf_append(key, scan.key);
    }
    if (err == ERR_OK) {
        err = buf_append(value, scan.value);
    }
    table_scan_end(&scan);
    TRY(err);
    return table_delete(c->a.txn, TABLE_SOURCES, buf_bytes(key));
}

enum err catalog_rebuild_dubbo_instances(struct catalog *c)
{
    struct buf value;
    enum err err = ERR_OK;
    buf_init(&value, TABLE_VALUE_MAX);
    while (c->providers_due && err == ERR_OK &&
           (err = pop_pending_dubbo_rebuild(c, &c->key, &value)) == ERR_OK) {
        struct instance_provider provider;
        struct reader r = reader_of(buf_bytes(&value));
        const struct bytes who = read_blob(&r, value.len);
        c->a.principal = read_blob(&r, value.len);
        c->key.data[0] = CATALOG_ZNODE_PROVIDER;
        err = instance_provider_read(read_blob(&r, value.len), &c->text, &provider);
        if (err == ERR_OK) {
            err = rebuild_dubbo_instance(c, buf_bytes(&c->key), &provider, who);
        }
    }
    c->providers_due = false;
    c->a.principal = no_value;
    buf_done(&value);
    return err_ignore(err, ERR_NOT_FOUND);
}

/* Schedules the rebuilding of a provider's instance. An instance is rebuilt once per transaction,
 * because each rebuild reads all of its providers. `key` is the instance's 'd' key. */
static enum err schedule_dubbo_rebuild(struct catalog *c, struct bytes key,
                                       const struct instance_znode *znode)
{
    struct bytes row;
    if (znode->who[0] == '\0' && table_get(c->a.txn, TABLE_SOURCES, key, &row) == ERR_OK) {
        return ERR_OK; /* Keep the session of a provider that exists. */
    }
    struct writer w = writer_of_cleared_buf(&c->record);
    write_blob(&w, bytes_of_str(znode->who));
    write_blob(&w, c->a.principal);
    write_blob(&w, znode->place.name);
    c->providers_due = true;
    TRY(w.err);
    return table_put(c->a.txn, TABLE_SOURCES, key, buf_bytes(&c->record));
}

static enum err sync_dubbo_provider(struct catalog *c, const struct instance_znode *znode)
{
    struct instance_provider provider;
    char id[REGISTRY_ID_MAX + 1];
    char row[PROVIDER_KEY_MAX];
    bool readable = instance_provider_read(znode->place.name, &c->text, &provider) == ERR_OK;
    int len = 0;
    int row_len = 0;
    if (readable) {
        uint64_t hash = hash_bytes((struct hash_seed){1, 2}, znode->place.name);
        len = snprintf(id, sizeof(id), "dubbo://%s:%u/%.*s", provider.host, provider.port,
                       BYTES_PRINT(provider.application));
        row_len = snprintf(row, sizeof(row), "%c%s%c%.*s%c%016llx", CATALOG_ZNODE_PROVIDER, id, 0,
                           BYTES_PRINT(znode->place.service), 0, (unsigned long long)hash);
    }
    if (!readable || len >= (int)sizeof(id) || row_len >= (int)sizeof(row)) {
        metric_add(&c->unreadable, znode->is_readable ? 1 : 0);
        if (readable && znode->is_readable) {
            log_omitted(bytes_of_str(id),
                        "a provider is not listed: the instance ID has at most %d bytes, and "
                        "together with the interface name at most %d",
                        REGISTRY_ID_MAX, PROVIDER_NAMES_MAX);
        }
        return ERR_OK;
    }
    struct bytes key = bytes_of(row, (size_t)row_len);
    const struct bytes protocol = text_truncate(provider.protocol, PROTOCOLS_MAX - 1);
    uint8_t value[PROTOCOLS_MAX] = {provider.uses_tls};
    bytes_copy(value + 1, protocol);
    enum err err = znode->is_readable && !provider.disabled
                       ? table_put(c->a.txn, TABLE_SOURCES, key, bytes_of(value, 1 + protocol.len))
                       : table_delete(c->a.txn, TABLE_SOURCES, key);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    row[0] = CATALOG_ZNODE_DUE;
    return schedule_dubbo_rebuild(c, bytes_of(row, 1 + (size_t)len + 1), znode);
}

static enum err read_znode_state(const struct catalog *c, struct instance_znode *znode,
                                 struct bytes path)
{
    static const struct tree_client anybody = {.session = 0};
    const struct catalog_znode_root *root = &c->roots[znode->layout];
    struct tree_node node;
    if (root->len == 0 || !bytes_eq(znode->place.root, bytes_of(root->path, root->len))) {
        /* The znode is not under the configured root, so it is no longer an instance. */
        return ERR_OK;
    }
    enum err err = tree_get(c->replicated, path, &node);
    znode->is_readable = err == ERR_OK && !tree_is_mirrored(node.stat.owner) &&
                         (c->has_tokens || tree_may(node.acl, &anybody, TREE_READ));
    if (znode->is_readable && node.stat.owner != 0) {
        (void)snprintf(znode->who, sizeof(znode->who), "session:0x%llx",
                       (unsigned long long)node.stat.owner);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Tracks which znodes exist, so that a later pass notices when a znode is deleted or the root
 * changes. Beyond ZNODES_MAX, a new znode is treated as nonexistent. */
static enum err record_znode_existence(struct catalog *c, struct instance_znode *znode)
{
    struct bytes value;
    struct writer w = writer_of(&c->key);
    buf_clear(&c->key);
    write_u8(&w, CATALOG_ZNODE_KNOWN);
    write_u8(&w, (uint8_t)znode->layout);
    write_raw(&w, znode->key);
    const struct bytes row = buf_bytes(&c->key);
    enum err err = w.err;
    if (err == ERR_OK) {
        err = table_get(c->a.txn, TABLE_SOURCES, row, &value);
    }
    bool known = err == ERR_OK;
    if ((!known && err != ERR_NOT_FOUND) || known == znode->is_readable) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (known) {
        c->znodes--;
        return table_delete(c->a.txn, TABLE_SOURCES, row);
    }
    if (c->znodes == ZNODES_MAX) {
        metric_add(&c->refused, 1);
        log_omitted(znode->place.name,
                    "the instance is not listed: the catalog tracks at most %d znodes", ZNODES_MAX);
        znode->is_readable = false;
        return ERR_OK;
    }
    c->znodes++;
    return table_put(c->a.txn, TABLE_SOURCES, row, no_value);
}

enum err catalog_sync_znode(struct catalog *c, enum catalog_znode_layout layout, struct bytes key)
{
    TREE_TEXT(text);
    struct instance_znode znode = {.layout = layout, .key = key};
    bool curator = layout == CATALOG_CURATOR;
    if (!(curator ? instance_place_curator(key, &znode.place)
                  : instance_place_dubbo(key, &znode.place))) {
        return ERR_OK;
    }
    const struct bytes path = tree_path_of_key(key, &text);
    TRY(read_znode_state(c, &znode, path));
    TRY(record_znode_existence(c, &znode));
    return curator ? sync_curator_instance(c, &znode, path) : sync_dubbo_provider(c, &znode);
}
