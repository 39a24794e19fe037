/* Encodes the registration of a Nacos instance, and decodes the stored instance. */
#include "nacos_instance/nacos_instance.h"

#include "bytes/buf_local.h"
#include "level/level.h"
#include "text/text.h"

enum {
    DOCUMENT_VERSION = 1,
    FLAG_HEALTHY = 1 << 0,
    FLAG_ENABLED = 1 << 1,
    FLAG_OPERATOR_WEIGHT = 1 << 2,
    FLAG_OPERATOR_ENABLED = 1 << 3,
    /* Nacos's defaults */
    HEARTBEAT_INTERVAL_MS = 5000,
    UNHEALTHY_AFTER_MS = 15000,
    DELETED_AFTER_MS = 30000,
    PROBE_INTERVAL_MS = 3000,
    PROBE_FAILURES = 3
};

const char *nacos_instance_fault(const struct nacos_instance *instance)
{
    const struct bytes cluster = instance->cluster;
    if (!registry_id_ok(instance->ip, REGISTRY_ADDRESS_MAX) ||
        bytes_find(instance->ip, '#') < instance->ip.len) {
        return "ip is required, and must be an address or a host name of at most 255 bytes";
    }
    if (!registry_id_ok(cluster, SIZE_MAX) || bytes_find(cluster, '#') < cluster.len ||
        bytes_find(cluster, ',') < cluster.len) {
        return "clusterName must not contain '#', ',' or control characters";
    }
    return instance->weight >= 0 && instance->weight <= NACOS_WEIGHT_MAX
               ? NULL
               : "weight must be a number from 0 to 10000";
}

struct bytes nacos_instance_id(const struct nacos_instance *instance, uint8_t dest[REGISTRY_ID_MAX])
{
    char digits[TEXT_U64_MAX];
    const struct bytes parts[] = {instance->ip, text_u64(instance->port, digits), instance->cluster,
                                  instance->service};
    struct buf id = {.data = dest, .cap = REGISTRY_ID_MAX, .max = REGISTRY_ID_MAX};
    struct writer w = writer_of(&id);
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        write_raw(&w, i > 0 ? BYTES_LITERAL("#") : BYTES_LITERAL(""));
        write_raw(&w, parts[i]);
    }
    return bytes_of(dest, w.err == ERR_OK ? id.len : 0);
}

/* ---- the document ---------------------------------------------------------------------------- */

static void write_pairs(struct writer *w, struct registry_list pairs)
{
    write_varint(w, pairs.count);
    write_blob(w, pairs.items);
}

static struct registry_list read_pairs(struct reader *r)
{
    const uint32_t count = (uint32_t)read_varint(r);
    return (struct registry_list){.items = read_blob(r, reader_left(r)), .count = count};
}

static enum err encode_document(const struct nacos_instance *instance, struct buf *to)
{
    struct writer w = writer_of(to);
    uint64_t weight_bits = 0;
    memcpy(&weight_bits, &instance->weight, sizeof(weight_bits));
    write_u8(&w, DOCUMENT_VERSION);
    write_u8(&w, (uint8_t)((instance->is_healthy ? FLAG_HEALTHY : 0) |
                           (instance->is_enabled ? FLAG_ENABLED : 0) |
                           (instance->has_operator_weight ? FLAG_OPERATOR_WEIGHT : 0) |
                           (instance->has_operator_enabled ? FLAG_OPERATOR_ENABLED : 0)));
    write_u64(&w, weight_bits);
    write_blob(&w, instance->cluster);
    write_blob(&w, instance->instance_id);
    write_pairs(&w, instance->operator_meta);
    if (instance->operator_meta.count > 0) {
        write_pairs(&w, instance->meta);
    }
    return w.err;
}

enum err nacos_instance_decode(const struct registry_instance *stored,
                               struct nacos_instance *ret_instance)
{
    struct nacos_instance instance = {.service = stored->service,
                                      .ip = stored->address,
                                      .port = stored->port,
                                      .cluster = NACOS_DEFAULT_CLUSTER,
                                      .weight = (double)max_u64(stored->weight_passing, 1),
                                      .is_healthy = true,
                                      .is_enabled = true,
                                      .is_ephemeral = !registry_is_persistent(stored),
                                      .meta = stored->meta,
                                      .holder = stored->holder};
    if (stored->origin == REGISTRY_ORIGIN_NACOS) {
        struct reader r = reader_of(stored->document);
        const uint8_t version = read_u8(&r);
        const uint8_t flags = read_u8(&r);
        const uint64_t weight_bits = read_u64(&r);
        memcpy(&instance.weight, &weight_bits, sizeof(weight_bits));
        instance.is_healthy = (flags & FLAG_HEALTHY) != 0;
        instance.is_enabled = (flags & FLAG_ENABLED) != 0;
        instance.has_operator_weight = (flags & FLAG_OPERATOR_WEIGHT) != 0;
        instance.has_operator_enabled = (flags & FLAG_OPERATOR_ENABLED) != 0;
        instance.cluster = read_blob(&r, reader_left(&r));
        instance.instance_id = read_blob(&r, reader_left(&r));
        instance.operator_meta = read_pairs(&r);
        instance.meta = instance.operator_meta.count > 0 ? read_pairs(&r) : stored->meta;
        if (!reader_ok(&r) || version != DOCUMENT_VERSION ||
            nacos_instance_fault(&instance) != NULL) {
            return ERR_CORRUPT;
        }
    }
    *ret_instance = instance;
    return ERR_OK;
}

void nacos_instance_keep_operator_values(struct nacos_instance *instance,
                                         const struct nacos_instance *previous)
{
    instance->has_operator_weight = previous->has_operator_weight;
    instance->has_operator_enabled = previous->has_operator_enabled;
    instance->operator_meta = previous->operator_meta;
    if (previous->has_operator_weight) {
        instance->weight = previous->weight;
    }
    if (previous->has_operator_enabled) {
        instance->is_enabled = previous->is_enabled;
    }
}

/* ---- the registration ------------------------------------------------------------------------ */

static bool find_value(struct registry_list pairs, struct bytes key, struct bytes *ret_value)
{
    for (struct registry_pair pair; registry_pair_next(&pairs, &pair);) {
        if (bytes_eq(pair.key, key)) {
            *ret_value = pair.value;
            return true;
        }
    }
    return false;
}

/* Nacos, too, uses its default if the value is not a number. */
static uint64_t read_duration_ms(struct registry_list meta, const char *key, uint64_t default_ms)
{
    struct bytes value;
    uint64_t ms = 0;
    return find_value(meta, bytes_of_str(key), &value) && text_parse_u64(value, &ms) == ERR_OK &&
                   ms > 0
               ? ms
               : default_ms;
}

uint64_t nacos_instance_heartbeat_interval_ms(struct registry_list meta)
{
    return read_duration_ms(meta, "preserved.heart.beat.interval", HEARTBEAT_INTERVAL_MS);
}

static void choose_lease(const struct nacos_instance *instance, struct registry_instance *stored)
{
    if (instance->holder != 0) {
        /* The record keeps an operator's values while the client reconnects. */
        const bool is_updated = instance->has_operator_weight || instance->has_operator_enabled ||
                                instance->operator_meta.count > 0;
        stored->lease_ms = NACOS_HELD_LEASE_MS;
        stored->grace_ms = is_updated ? DELETED_AFTER_MS : 0;
    } else if (instance->is_ephemeral) {
        const uint64_t deleted_ms =
            read_duration_ms(stored->meta, "preserved.ip.delete.timeout", DELETED_AFTER_MS);
        stored->lease_ms = min_u64(
            read_duration_ms(stored->meta, "preserved.heart.beat.timeout", UNHEALTHY_AFTER_MS),
            deleted_ms);
        stored->grace_ms = deleted_ms - stored->lease_ms;
    }
}

static enum err merge_metadata(const struct nacos_instance *instance, struct buf *items,
                               struct registry_list *ret_meta)
{
    struct registry_list merged = instance->operator_meta;
    struct registry_pair pair;
    struct bytes value;
    if (merged.count == 0) {
        *ret_meta = instance->meta;
        return ERR_OK;
    }
    TRY(buf_append(items, merged.items));
    for (struct registry_list own = instance->meta; registry_pair_next(&own, &pair);) {
        if (!find_value(instance->operator_meta, pair.key, &value)) {
            TRY(registry_pair_add(&merged, &pair, items));
        }
    }
    *ret_meta = merged;
    return ERR_OK;
}

/* The probe of a persistent instance decides about its health, and starts from the client's
 * report. */
static enum err describe_probe(const struct nacos_instance *instance, struct buf *target,
                               struct registry_check *ret_check)
{
    const bool needs_brackets =
        bytes_find(instance->ip, ':') < instance->ip.len && instance->ip.data[0] != '[';
    TRY(buf_printf(target, "%s%.*s%s:%u", needs_brackets ? "[" : "", BYTES_PRINT(instance->ip),
                   needs_brackets ? "]" : "", instance->port));
    *ret_check = (struct registry_check){.type = REGISTRY_CHECK_TCP,
                                         .status = instance->is_healthy ? REGISTRY_PASSING
                                                                        : REGISTRY_CRITICAL,
                                         .def = {.interval_ms = PROBE_INTERVAL_MS,
                                                 .timeout_ms = PROBE_INTERVAL_MS,
                                                 .failures_before_critical = PROBE_FAILURES,
                                                 .tcp = buf_bytes(target)}};
    return ERR_OK;
}

static enum registry_state reported_state(const struct nacos_instance *instance, bool has_probe)
{
    if (!instance->is_enabled || instance->weight <= 0) {
        return REGISTRY_OUT_OF_SERVICE;
    }
    return instance->is_healthy || has_probe ? REGISTRY_UP : REGISTRY_DOWN;
}

enum err nacos_instance_encode(const struct nacos_instance *instance, uint32_t node, struct buf *to,
                               const char **ret_reason)
{
    uint8_t id[REGISTRY_ID_MAX];
    BUF_LOCAL(document, SIZE_MAX); /* these three are bounded by the instance */
    BUF_LOCAL(meta, SIZE_MAX);
    BUF_LOCAL(target, SIZE_MAX);
    const bool has_probe = !instance->is_ephemeral && instance->port != 0;
    const uint32_t hundredths = (uint32_t)max_u64((uint64_t)(instance->weight * 100 + 0.5), 1);
    const uint32_t weight = (uint32_t)max_u64((hundredths + 50) / 100, 1);
    struct registry_instance stored = {.service = instance->service,
                                       .id = nacos_instance_id(instance, id),
                                       .node = node,
                                       .address = instance->ip,
                                       .port = instance->port,
                                       .weight_passing = weight,
                                       .weight_warning = weight,
                                       .weight_hundredths = hundredths,
                                       .origin = REGISTRY_ORIGIN_NACOS,
                                       .said = reported_state(instance, has_probe),
                                       .holder = instance->holder};
    struct registry_check probe;
    if (stored.id.len == 0) {
        *ret_reason = "an instance's address, cluster and service name have at most 1270 bytes";
        return ERR_TOO_LARGE;
    }
    if (max_u64(instance->meta.count, instance->operator_meta.count) > REGISTRY_META_MAX) {
        *ret_reason = "an instance has at most 4096 pairs of metadata";
        return ERR_TOO_LARGE;
    }
    TRY(encode_document(instance, &document));
    TRY(merge_metadata(instance, &meta, &stored.meta));
    stored.document = buf_bytes(&document);
    choose_lease(instance, &stored);
    TRY(registry_instance_check(&stored, LEVEL_FIFTH, ret_reason));
    if (has_probe) {
        TRY(describe_probe(instance, &target, &probe));
        TRY(registry_check_check(&probe, LEVEL_FIFTH, ret_reason));
    }
    const struct registry_register command = {.level = LEVEL_FIFTH,
                                              .instance = &stored,
                                              .checks = &probe,
                                              .check_count = has_probe ? 1 : 0};
    return registry_register_encode(&command, to);
}
