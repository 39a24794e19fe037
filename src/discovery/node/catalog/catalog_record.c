/* Encodes and decodes the keys and values of the registry's records in the AP store. */
#include "catalog/catalog_record.h"

#include "ap_store/ap_store.h"
#include "catalog/catalog_priv.h"
#include "machine/machine.h"

#include <assert.h>

static_assert(CATALOG_KEY_MAX >= 1 + 4 + 8 + REGISTRY_CHECK_ID_MAX, "the key of health fits, too");
static_assert((int)CATALOG_KEY_MAX <= (int)AP_KEY_MAX, "the AP store accepts every key");

static bool key_has_generation(enum catalog_ap_record_kind kind)
{
    return kind == CATALOG_RECORD_LEASE || kind == CATALOG_RECORD_HEALTH;
}

static bool key_has_service(const struct catalog_about *record_id)
{
    return !key_has_generation(record_id->kind) && record_id->node >= CATALOG_EUREKA_NODES;
}

struct bytes catalog_record_key(const struct catalog_about *record_id,
                                uint8_t dest[CATALOG_KEY_MAX])
{
    struct buf key = {.data = dest, .cap = CATALOG_KEY_MAX, .max = CATALOG_KEY_MAX};
    struct writer w = writer_of(&key);
    const uint32_t node = key_has_service(record_id)
                              ? catalog_eureka_node_range_start(record_id->node)
                              : record_id->node;
    write_u8(&w, (uint8_t)record_id->kind);
    write_u32(&w, __builtin_bswap32(node));
    if (key_has_generation(record_id->kind)) {
        write_u64(&w, record_id->generation);
    }
    write_raw(&w, record_id->id);
    if (key_has_service(record_id)) {
        write_u8(&w, 0);
        catalog_write_lowercase(&w, record_id->service);
    }
    if (record_id->kind == CATALOG_RECORD_REMARK) {
        write_u8(&w, 0);
        write_raw(&w, record_id->name);
    }
    CHECK(w.err == ERR_OK);
    return buf_bytes(&key);
}

/* Removes the last component and the 0 byte before it from `parts`, and returns that component.
 * Returns an empty slice if there is only one component. */
static struct bytes pop_last_key_component(struct bytes *parts)
{
    size_t begin = parts->len;
    while (begin > 0 && parts->data[begin - 1] != 0) {
        begin--;
    }
    const struct bytes last = bytes_from(*parts, begin > 0 ? begin : parts->len);
    parts->len = begin > 0 ? begin - 1 : parts->len;
    return last;
}

bool catalog_key_parse(struct bytes key, struct catalog_about *ret_about)
{
    struct reader r = reader_of(key);
    uint8_t kind = read_u8(&r);
    if (kind != CATALOG_RECORD_INSTANCE && kind != CATALOG_RECORD_LEASE &&
        kind != CATALOG_RECORD_HEALTH && kind != CATALOG_RECORD_REMARK &&
        kind != CATALOG_RECORD_PROCESS) {
        return false;
    }
    struct catalog_about record_id = {.kind = (enum catalog_ap_record_kind)kind};
    record_id.node = __builtin_bswap32(read_u32(&r));
    record_id.generation = key_has_generation(record_id.kind) ? read_u64(&r) : 0;
    record_id.id = read_raw(&r, reader_left(&r));
    bool is_sound = reader_ok(&r) && record_id.node != 0;
    if (is_sound && kind == CATALOG_RECORD_REMARK) {
        record_id.name = pop_last_key_component(&record_id.id);
        is_sound = registry_id_ok(record_id.name, CATALOG_SYSTEM_CHECK_NAME_MAX);
    }
    if (is_sound && key_has_service(&record_id)) {
        const uint32_t block = record_id.node;
        record_id.service = pop_last_key_component(&record_id.id);
        record_id.node = catalog_eureka_pseudo_node(record_id.service);
        is_sound = registry_id_ok(record_id.service, REGISTRY_NAME_MAX) &&
                   catalog_eureka_node_range_start(record_id.node) == block;
    }
    size_t most = kind == CATALOG_RECORD_HEALTH ? REGISTRY_CHECK_ID_MAX : REGISTRY_ID_MAX;
    *ret_about = record_id;
    return is_sound && registry_id_ok(record_id.id, most);
}

struct bytes catalog_check_result_encode(const struct catalog_check_result *verdict,
                                         uint8_t dest[CATALOG_CHECK_RESULT_MAX])
{
    CHECK(verdict->output.len <= REGISTRY_OUTPUT_MAX);
    dest[0] = (uint8_t)verdict->status;
    bytes_copy(dest + 1, verdict->output);
    return bytes_of(dest, 1 + verdict->output.len);
}

bool catalog_check_result_parse(struct bytes value, struct catalog_check_result *ret_verdict)
{
    if (value.len == 0 || value.len > CATALOG_CHECK_RESULT_MAX ||
        value.data[0] < REGISTRY_PASSING || value.data[0] > REGISTRY_CRITICAL) {
        return false;
    }
    *ret_verdict =
        (struct catalog_check_result){(enum registry_status)value.data[0], bytes_from(value, 1)};
    return true;
}

enum err catalog_instance_record_encode(const struct catalog_ap_instance_value *held,
                                        struct buf *to)
{
    struct writer w = writer_of_cleared_buf(to);
    write_blob(&w, held->who);
    write_raw(&w, held->entry);
    return w.err;
}

struct catalog_ap_instance_value catalog_instance_record_parse(struct bytes value)
{
    struct reader r = reader_of(value);
    struct catalog_ap_instance_value held = {.who = read_blob(&r, MACHINE_PRINCIPAL_MAX)};
    held.entry = read_raw(&r, reader_left(&r));
    return held;
}
