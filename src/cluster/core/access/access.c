/* Encodes, validates and reads access control objects (access.h).
 *
 * Fields of an object: name blob | description blob | rules blob | grants blob | secret 32 bytes |
 * local u8 | created u64 | expires u64 (wall clock, ms).
 * Grants: {kind u8 | text blob} ...
 * The rules of a token hold the texts of access_token_info.h. */
#include "access/access.h"

#include "access/access_priv.h"

enum {
    ROW_VERSION = 1
};

const struct access_id ACCESS_MANAGEMENT = {{[ACCESS_ID_BYTES - 1] = 1}};
const struct access_id ACCESS_ANONYMOUS = {{[ACCESS_ID_BYTES - 1] = 2}};

bool access_id_eq(const struct access_id *a, const struct access_id *b)
{
    return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

/* ---- grants ---------------------------------------------------------------------------------- */

enum err access_grant_add(struct buf *grants, const struct access_grant *grant)
{
    if (grant->text.len == 0 || grant->text.len > ACCESS_NAME_MAX) {
        return ERR_TOO_LARGE;
    }
    size_t before = grants->len;
    struct writer w = writer_of(grants);
    write_u8(&w, (uint8_t)grant->kind);
    write_blob(&w, grant->text);
    grants->len = w.err == ERR_OK ? grants->len : before;
    return w.err;
}

bool access_grant_next(struct bytes *grants, struct access_grant *ret_grant)
{
    struct reader r = reader_of(*grants);
    if (grants->len == 0) {
        return false;
    }
    ret_grant->kind = (enum access_grant_kind)read_u8(&r);
    ret_grant->text = read_blob(&r, ACCESS_NAME_MAX);
    *grants = reader_ok(&r) ? bytes_of(r.at, reader_left(&r)) : bytes_of(NULL, 0);
    return reader_ok(&r);
}

bool access_next_datacenter_restriction(struct bytes *grants, struct bytes *ret_datacenter)
{
    struct bytes left = *grants;
    struct access_grant grant;
    if (!access_grant_next(&left, &grant) || grant.kind != ACCESS_GRANT_ONLY_IN) {
        return false;
    }
    *grants = left;
    *ret_datacenter = grant.text;
    return true;
}

/* True if `place` names this data center. Consul lowercases its own data center name and then
 * compares exactly, so "DC1" does not match dc1. */
static bool datacenter_matches(struct bytes place, const char *datacenter)
{
    bool has_capital = false;
    for (size_t i = 0; i < place.len; i++) {
        has_capital = has_capital || (place.data[i] >= 'A' && place.data[i] <= 'Z');
    }
    return has_capital ? bytes_eq_str(place, datacenter)
                       : bytes_eq_nocase(place, bytes_of_str(datacenter));
}

bool access_applies_in_datacenter(struct bytes grants, const char *datacenter)
{
    bool is_limited = false;
    for (struct bytes place; access_next_datacenter_restriction(&grants, &place);
         is_limited = true) {
        if (datacenter_matches(place, datacenter)) {
            return true;
        }
    }
    return !is_limited;
}

/* ---- objects --------------------------------------------------------------------------------- */

struct bytes access_object_row_key(enum access_object_kind kind, const struct access_id *id,
                                   uint8_t dest[ACCESS_KEY_BYTES])
{
    dest[0] = (uint8_t)kind;
    memcpy(dest + 1, id->bytes, sizeof(id->bytes));
    return bytes_of(dest, ACCESS_KEY_BYTES);
}

void access_write_fields(struct writer *w, const struct access_object *object)
{
    write_blob(w, object->name);
    write_blob(w, object->description);
    write_blob(w, object->rules);
    write_blob(w, object->grants);
    write_raw(w, bytes_of(object->secret, sizeof(object->secret)));
    write_u8(w, object->local ? 1 : 0);
    write_u64(w, object->created_ms);
    write_u64(w, object->expires_ms);
}

static size_t max_rules_bytes_at_level(uint32_t level)
{
    return level >= LEVEL_FOURTH ? ACCESS_RULES_MAX : ACCESS_RELEASED_RULES_MAX;
}

static uint32_t grants_max(uint32_t level)
{
    return level >= LEVEL_FOURTH ? ACCESS_GRANTS_MAX : ACCESS_RELEASED_GRANTS_MAX;
}

bool access_read_fields(struct reader *r, uint32_t level, struct access_object *object)
{
    const size_t grants_bytes_max =
        ACCESS_GRANTS_BYTES_MAX -
        (size_t)(ACCESS_GRANTS_MAX - grants_max(level)) * (ACCESS_NAME_MAX + 3);
    object->name = read_blob(r, ACCESS_NAME_MAX);
    object->description = read_blob(r, ACCESS_TEXT_MAX);
    object->rules = read_blob(r, max_rules_bytes_at_level(level));
    object->grants = read_blob(r, grants_bytes_max);
    struct bytes secret = read_raw(r, sizeof(object->secret));
    object->local = read_u8(r) != 0;
    object->created_ms = read_u64(r);
    object->expires_ms = read_u64(r);
    if (!apply_body_whole(r)) {
        return false;
    }
    memcpy(object->secret, secret.data, sizeof(object->secret));
    return true;
}

/* Accepts the same names as Consul. */
bool access_name_ok(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!letter && !(c >= '0' && c <= '9') && c != '-' && c != '_') {
            return false;
        }
    }
    return name.len > 0 && name.len <= ACCESS_NAME_MAX;
}

static const char *validate_grants(struct bytes grants, uint32_t level)
{
    struct access_grant grant;
    uint32_t count = 0;
    uint32_t places = 0;
    while (access_grant_next(&grants, &grant)) {
        bool by_id = grant.kind == ACCESS_GRANT_POLICY || grant.kind == ACCESS_GRANT_ROLE;
        if (grant.kind < ACCESS_GRANT_POLICY || grant.kind > ACCESS_GRANT_ONLY_IN ||
            grant.text.len == 0 || (by_id && grant.text.len != ACCESS_ID_BYTES)) {
            return "a grant is malformed";
        }
        if (grant.kind != ACCESS_GRANT_ONLY_IN) {
            count++;
        } else if (++places > ACCESS_DATACENTERS_MAX || grant.text.len > ACCESS_DATACENTER_MAX) {
            return "at most 256 data centers are named in all, each by at most 64 bytes";
        }
    }
    if (count <= grants_max(level)) {
        return NULL;
    }
    return level >= LEVEL_FOURTH
               ? "a token or role can have at most 1024 policies, roles and identities in total"
               : "at most 64 policies, roles and identities each";
}

const char *access_validate(const struct access_object *object)
{
    return access_validate_at_level(object, LEVEL_NEWEST);
}

const char *access_validate_at_level(const struct access_object *object, uint32_t level)
{
    if (object->description.len > ACCESS_TEXT_MAX) {
        return "the description is too long: the limit is 1024 bytes";
    }
    if (object->kind == ACCESS_TOKEN) {
        return object->name.len > ACCESS_NAME_MAX
                   ? "the auth method's name is too long: the limit is 256 bytes"
                   : validate_grants(object->grants, level);
    }
    if (!access_is_kind(object->kind)) {
        return "there is no such kind of object";
    }
    if (!access_name_ok(object->name)) {
        return "a name has letters, digits, - and _, at most 256";
    }
    if (object->rules.len > max_rules_bytes_at_level(level)) {
        return "the rules are too long: the limit is 524288 bytes";
    }
    return validate_grants(object->grants, level);
}

/* ---- cluster-wide access state --------------------------------------------------------------- */

void access_write_state(struct writer *w, const struct access_state *state)
{
    write_u8(w, state->on ? 1 : 0);
    write_u8(w, state->allow ? 1 : 0);
    write_u64(w, state->since);
    write_u64(w, state->proof);
}

bool access_read_state(struct reader *r, struct access_state *state)
{
    state->on = read_u8(r) != 0;
    state->allow = read_u8(r) != 0;
    state->since = read_u64(r);
    state->proof = read_u64(r);
    return reader_ok(r);
}

enum err access_state_get(struct table_txn *txn, struct access_state *ret_state)
{
    struct bytes row;
    struct access_state state = {.on = false};
    enum err err = table_get(txn, TABLE_ACCESS, ACCESS_STATE_KEY, &row);
    if (err == ERR_OK) {
        struct reader r = reader_of(row);
        uint8_t version = read_u8(&r);
        (void)access_read_state(&r, &state);
        state.tokens = read_u32(&r);
        state.policies = read_u32(&r);
        state.roles = read_u32(&r);
        err = version == ROW_VERSION && apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        *ret_state = state;
        return ERR_OK;
    }
    return err;
}

/* ---- reading --------------------------------------------------------------------------------- */

enum err access_row_decode(struct bytes key, struct bytes row, struct access_object *ret_object)
{
    struct access_object object;
    struct reader r = reader_of(row);
    if (key.len != ACCESS_KEY_BYTES || read_u8(&r) != ROW_VERSION) {
        return ERR_CORRUPT;
    }
    object.kind = (enum access_object_kind)key.data[0];
    memcpy(object.id.bytes, key.data + 1, sizeof(object.id.bytes));
    object.create_index = read_u64(&r);
    object.modify_index = read_u64(&r);
    if (!access_read_fields(&r, LEVEL_NEWEST, &object) || access_validate(&object) != NULL) {
        return ERR_CORRUPT;
    }
    *ret_object = object;
    return ERR_OK;
}

enum err access_decode_object_from_reply(struct bytes reply, struct access_object *ret_object)
{
    return reply.len < ACCESS_KEY_BYTES
               ? ERR_CORRUPT
               : access_row_decode(bytes_of(reply.data, ACCESS_KEY_BYTES),
                                   bytes_from(reply, ACCESS_KEY_BYTES), ret_object);
}

enum err access_get(struct table_txn *txn, enum access_object_kind kind, const struct access_id *id,
                    struct access_object *ret_object)
{
    uint8_t bytes[ACCESS_KEY_BYTES];
    struct bytes row;
    struct bytes key = access_object_row_key(kind, id, bytes);
    TRY(table_get(txn, TABLE_ACCESS, key, &row));
    return access_row_decode(key, row, ret_object);
}

struct object_visitor {
    access_visit_fn *visit;
    void *context;
};

static enum err visit_object_row(void *context, struct bytes key, struct bytes row)
{
    const struct object_visitor *walk = context;
    struct access_object object;
    TRY(access_row_decode(key, row, &object));
    return walk->visit(walk->context, &object);
}

enum err access_each(struct table_txn *txn, enum access_object_kind kind, access_visit_fn *visit,
                     void *context)
{
    uint8_t prefix = (uint8_t)kind;
    struct object_visitor walk = {visit, context};
    return table_each(txn, TABLE_ACCESS, bytes_of(&prefix, 1), visit_object_row, &walk);
}

struct acl_object_search_by_name {
    struct bytes name;
    struct access_id id;
};

static enum err match_object_name(void *context, const struct access_object *object)
{
    struct acl_object_search_by_name *search = context;
    if (!bytes_eq_nocase(object->name, search->name)) {
        return ERR_OK;
    }
    search->id = object->id;
    return ERR_EXISTS;
}

enum err access_find_by_name(struct table_txn *txn, enum access_object_kind kind, struct bytes name,
                             struct access_object *ret_object)
{
    struct acl_object_search_by_name search = {.name = name};
    enum err err = access_each(txn, kind, match_object_name, &search);
    if (err == ERR_EXISTS) {
        return access_get(txn, kind, &search.id, ret_object);
    }
    return err == ERR_OK ? ERR_NOT_FOUND : err;
}
