/* Registry: the keys of rows and secondary indexes.
 *
 * Place: core; see registry.h.
 *
 *   TABLE_SERVICES   service key                                     -> service row
 *   TABLE_INSTANCES  service key | 0 | seat                          -> instance row
 *   TABLE_CHECKS     node u32 be | check id                          -> check row
 *   TABLE_INDEXES    'i' | instance id | 0 | node u32 be             -> service key
 *                    'n' | node u32 be | instance id                 -> service key
 *                    'c' | check id | 0 | node u32 be                -> empty
 *                    's' | service key | 0 | seat | 0 | check id     -> node u32 be
 *                    'o' | owner u32 be | node u32 be | check id     -> empty
 *                    'l' | node u32 be | check id                    -> empty; checks of the node
 *                    only
 *
 * An instance's seat is its id, and for one that is apart (registry.h) also 1 | node in decimal.
 * Names and ids have no control characters, so the bytes 0 and 1 end them without doubt. */
#include "check/check.h"
#include "registry/registry_priv.h"
#include "text/text.h"
#include "tombstone/tomb.h"

_Static_assert((int)REGISTRY_INSTANCE_KEY_MAX <= (int)REGISTRY_CHECK_ID_MAX,
               "every component fits in a part");
_Static_assert((int)REGISTRY_KEY_MAX <= (int)TABLE_MARK_KEY_MAX, "a scan can pause at every key");
_Static_assert((int)REGISTRY_NAME_MAX <= (int)TOMB_KEY_MAX, "every service can have a tombstone");

static void key_clear(struct registry_key *key)
{
    key->len = 0;
}

static void add(struct registry_key *key, struct bytes part)
{
    CHECK(part.len <= sizeof(key->data) - key->len);
    if (part.len > 0) {
        memcpy(key->data + key->len, part.data, part.len);
        key->len += part.len;
    }
}

static void add_u8(struct registry_key *key, uint8_t byte)
{
    add(key, bytes_of(&byte, 1));
}

static void add_node(struct registry_key *key, uint32_t node)
{
    uint8_t be[sizeof(node)];
    put_u32_be(be, node);
    add(key, bytes_of(be, sizeof(be)));
}

static void part_append(struct registry_part *part, struct bytes slice)
{
    CHECK(slice.len <= sizeof(part->data) - part->len);
    bytes_copy(part->data + part->len, slice);
    part->len += slice.len;
}

void registry_part_set(struct registry_part *part, struct bytes slice)
{
    part->len = 0;
    part_append(part, slice);
}

bool registry_service_key(struct bytes name, struct registry_part *ret_key)
{
    if (name.len > REGISTRY_NAME_MAX) {
        return false;
    }
    registry_part_set(ret_key, name);
    for (size_t i = 0; i < ret_key->len; i++) {
        uint8_t c = ret_key->data[i];
        if (c >= 'A' && c <= 'Z') {
            ret_key->data[i] = (uint8_t)(c | 0x20);
        }
    }
    return true;
}

void registry_key_seat(struct registry_part *key, struct bytes id, uint32_t node, bool apart)
{
    char number[TEXT_U64_MAX];
    registry_part_set(key, id);
    if (apart) {
        part_append(key, BYTES_LITERAL("\1"));
        part_append(key, text_u64(node, number));
    }
}

void registry_key_instance(struct registry_key *key, struct bytes service_key, struct bytes seat)
{
    key_clear(key);
    add(key, service_key);
    add_u8(key, 0);
    add(key, seat);
}

void registry_key_check(struct registry_key *key, uint32_t node, struct bytes check_id)
{
    key_clear(key);
    add_node(key, node);
    add(key, check_id);
}

void registry_key_by_id_prefix(struct registry_key *key, uint8_t prefix, struct bytes id)
{
    key_clear(key);
    add_u8(key, prefix);
    add(key, id);
    add_u8(key, 0);
}

void registry_key_by_id(struct registry_key *key, uint8_t prefix, struct bytes id, uint32_t node)
{
    registry_key_by_id_prefix(key, prefix, id);
    add_node(key, node);
}

void registry_key_by_node(struct registry_key *key, uint8_t prefix, uint32_t node, struct bytes id)
{
    key_clear(key);
    add_u8(key, prefix);
    add_node(key, node);
    add(key, id);
}

void registry_key_by_service_prefix(struct registry_key *key, struct bytes service_key)
{
    key_clear(key);
    add_u8(key, APPLY_INDEX_CHECK_BY_INSTANCE);
    add(key, service_key);
    add_u8(key, 0);
}

void registry_key_by_instance(struct registry_key *key, struct bytes service_key, struct bytes seat,
                              struct bytes check_id)
{
    registry_key_by_service_prefix(key, service_key);
    add(key, seat);
    add_u8(key, 0);
    add(key, check_id);
}

void registry_key_by_owner_prefix(struct registry_key *key, uint32_t owner)
{
    key_clear(key);
    add_u8(key, APPLY_INDEX_CHECK_BY_OWNER);
    add_node(key, owner);
}

void registry_key_by_owner(struct registry_key *key, uint32_t owner, uint32_t node,
                           struct bytes check_id)
{
    registry_key_by_owner_prefix(key, owner);
    add_node(key, node);
    add(key, check_id);
}

enum err registry_key_node(struct bytes key, uint32_t *ret_node)
{
    if (key.len < 2 + sizeof(*ret_node)) {
        return ERR_CORRUPT;
    }
    *ret_node = get_u32_be(key.data + key.len - sizeof(*ret_node));
    return ERR_OK;
}

bool registry_check_key_parse(struct bytes key, uint32_t *ret_node, struct bytes *ret_check_id)
{
    if (key.len <= sizeof(*ret_node)) {
        return false;
    }
    *ret_node = get_u32_be(key.data);
    *ret_check_id = bytes_from(key, sizeof(*ret_node));
    return true;
}

struct bytes registry_instance_key_id(struct bytes key)
{
    size_t zero = bytes_find(key, 0);
    struct bytes seat = bytes_from(key, zero < key.len ? zero + 1 : zero);
    return bytes_of(seat.data, bytes_find(seat, 1));
}
