/* Shows Eureka clients what the other registrations of a process add to its Eureka registration
 * (ADR 0121): their metadata and, for a container, the address at which other machines reach it. */
#include "eureka/eureka_priv.h"

#include "catalog/instance.h"
#include "text/text.h"
#include "text/url.h"

static bool skip_past_key(struct registry_list *pairs, struct bytes key)
{
    for (struct registry_pair pair; registry_pair_next(pairs, &pair);) {
        if (bytes_eq(pair.key, key)) {
            return true;
        }
    }
    return false;
}

/* `merged` begins with the keys of `stored`, in their order. */
static enum err add_merged_metadata(struct eureka_instance *instance,
                                    const struct registry_instance *stored,
                                    const struct registry_instance *merged, struct buf *to)
{
    const struct registry_list own = instance->meta;
    struct registry_list converted = stored->meta;
    struct registry_pair pair;
    const struct bytes management_port = instance_meta_get(merged, INSTANCE_META_MANAGEMENT_PORT);
    buf_clear(to);
    instance->meta = (struct registry_list){.count = 0};
    for (struct registry_list all = own; registry_pair_next(&all, &pair);) {
        if (bytes_eq(pair.key, INSTANCE_META_MANAGEMENT_PORT) && management_port.len > 0) {
            pair.value = management_port;
        }
        TRY(registry_pair_add(&instance->meta, &pair, to));
    }
    for (struct registry_list all = merged->meta; registry_pair_next(&all, &pair);) {
        struct registry_list written = own;
        if (!skip_past_key(&converted, pair.key) && eureka_is_allowed_metadata_key(pair.key) &&
            !skip_past_key(&written, pair.key)) {
            TRY(registry_pair_add(&instance->meta, &pair, to));
        }
    }
    return ERR_OK;
}

/* Returns 0 if the instance names no management port. */
static uint16_t management_port_of(const struct registry_instance *instance)
{
    uint64_t port = 0;
    const struct bytes text = instance_meta_get(instance, INSTANCE_META_MANAGEMENT_PORT);
    return text_parse_u64(text, &port) == ERR_OK && port <= UINT16_MAX ? (uint16_t)port : 0;
}

/* Replaces the registered address and port, also in the URLs that have that port or the management
 * port. */
static enum err move_to_address(struct eureka_instance *instance,
                                const struct registry_instance *stored,
                                const struct registry_instance *merged, struct buf *texts)
{
    size_t ends[EUREKA_TEXTS] = {0};
    const bool is_v6 = bytes_find(merged->address, ':') < merged->address.len;
    buf_clear(texts);
    for (size_t i = EUREKA_HOME_URL; i <= EUREKA_SECURE_HEALTH_URL; i++) {
        char host[REGISTRY_ADDRESS_MAX + 1];
        struct text_url url;
        uint16_t port = 0;
        if (text_url_split(instance->texts[i], &url) &&
            text_parse_host_port(url.authority, host, sizeof(host), &port) == ERR_OK &&
            (port == stored->port || port == management_port_of(stored))) {
            TRY(buf_printf(
                texts, "%s://%s%.*s%s:%u%.*s", url.tls ? "https" : "http", is_v6 ? "[" : "",
                BYTES_PRINT(merged->address), is_v6 ? "]" : "",
                (unsigned)(port == stored->port ? merged->port : management_port_of(merged)),
                BYTES_PRINT(url.path)));
        }
        ends[i] = texts->len;
    }
    for (size_t i = EUREKA_HOME_URL; i <= EUREKA_SECURE_HEALTH_URL; i++) {
        if (ends[i] > ends[i - 1]) {
            instance->texts[i] = bytes_of(texts->data + ends[i - 1], ends[i] - ends[i - 1]);
        }
    }
    instance->texts[EUREKA_HOST] = instance->texts[EUREKA_IP] = merged->address;
    (instance->port.enabled ? &instance->port : &instance->secure_port)->number = merged->port;
    return ERR_OK;
}

struct bytes eureka_merged_document(struct table_txn *txn, const struct registry_instance *merged,
                                    struct eureka_scratch_buffers *scratch)
{
    struct registry_instance stored;
    struct eureka_instance instance;
    if (registry_instance_on(txn, merged->node, merged->id, &stored) != ERR_OK) {
        return merged->document;
    }
    const bool is_moved = merged->port != stored.port || !bytes_eq(merged->address, stored.address);
    if ((!is_moved && bytes_eq(merged->meta.items, stored.meta.items)) ||
        !eureka_document_decode(merged->document, &instance)) {
        return merged->document;
    }
    buf_clear(&scratch->document);
    enum err err = add_merged_metadata(&instance, &stored, merged, &scratch->meta);
    if (err == ERR_OK && is_moved) {
        err = move_to_address(&instance, &stored, merged, &scratch->texts);
    }
    if (err == ERR_OK) {
        err = eureka_document_encode(&instance, &scratch->document);
    }
    return err == ERR_OK ? buf_bytes(&scratch->document) : merged->document;
}
