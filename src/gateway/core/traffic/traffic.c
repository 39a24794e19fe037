/* Traffic: commands.
 *
 * Place: core; see traffic.h. A body begins with its version u8, which is the lowest feature level
 * that supports all of its settings. Then follow:
 *   change:    if version u64 | note blob | {table u8 | key blob | 0, or 1 and fields blob} ...
 *   rollback:  version u64
 *   order:     service blob | instance blob | order u8
 *   again:     table u8 | key blob | row blob */
#include "traffic/traffic.h"

#include "policy/policy.h"
#include "route/route.h"
#include "text/text.h"
#include "traffic/traffic_priv.h"

enum {
    /* Of the lists of one object. */
    SCRATCH_CHUNK = 16 * 1024,
    SCRATCH_MAX = 64 * SHAPE_BYTES_MAX
};

/* ---- bodies ---------------------------------------------------------------------------------- */

enum err traffic_change_begin(uint64_t if_version, struct bytes note, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_u64(&w, if_version);
    const struct bytes mark = bytes_of_str(note.len > TRAFFIC_NOTE_MAX ? "..." : "");
    const struct bytes kept = text_truncate(note, TRAFFIC_NOTE_MAX - mark.len);
    write_varint(&w, kept.len + mark.len);
    write_raw(&w, kept);
    write_raw(&w, mark);
    return w.err;
}

const struct shape_field *traffic_newer(enum table_id table, struct bytes fields, uint32_t level)
{
    return shape_newer(table == TABLE_ROUTES ? &ROUTE_SHAPE : &POLICY_SHAPE, fields, level);
}

size_t traffic_key_max(enum table_id table, uint8_t version)
{
    if (table != TABLE_POLICIES) {
        return ROUTE_ID_MAX;
    }
    return version < SHAPE_LARGE_LEVEL ? ROUTE_WAS_SERVICE_MAX : TRAFFIC_KEY_MAX;
}

/* Appends the table and key of an operation, and raises the body's version if the key needs it. */
static struct writer begin_operation(enum table_id table, struct bytes key, struct buf *to)
{
    struct writer w = writer_of(to);
    CHECK(to->len > 0); /* begun */
    if (table == TABLE_POLICIES && key.len > traffic_key_max(table, to->data[0])) {
        to->data[0] = (uint8_t)max_u64(to->data[0], SHAPE_LARGE_LEVEL);
    }
    write_u8(&w, (uint8_t)table);
    write_blob(&w, key);
    return w;
}

enum err traffic_change_put(enum table_id table, struct bytes key, struct bytes fields,
                            struct buf *to)
{
    struct writer w = begin_operation(table, key, to);
    while (to->data[0] < TRAFFIC_BODY_NEWEST && traffic_newer(table, fields, to->data[0]) != NULL) {
        to->data[0]++;
    }
    write_u8(&w, 1);
    write_blob(&w, fields);
    return w.err;
}

enum err traffic_change_remove(enum table_id table, struct bytes key, struct buf *to)
{
    struct writer w = begin_operation(table, key, to);
    write_u8(&w, 0);
    return w.err;
}

enum err traffic_rollback_encode(uint64_t version, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_u64(&w, version);
    return w.err;
}

/* ---- rules of form --------------------------------------------------------------------------- */

const char *traffic_row_fault(enum table_id table, struct bytes key, struct bytes fields,
                              uint8_t version)
{
    struct arena scratch;
    struct route route;
    struct policy policy = policy_default();
    const char *fault =
        table == TABLE_ROUTES || bytes_eq(key, POLICY_OF_ALL) ? NULL : route_service_fault(key);
    const bool is_fleets = version > TRAFFIC_BODY_FIRST && traffic_is_fleets(table, key);
    fault = table == TABLE_ROUTES
                ? route_id_fault(bytes_from(key, is_fleets ? TRAFFIC_FLEET.len : 0))
                : fault;
    if (fault == NULL && traffic_newer(table, fields, version) != NULL) {
        fault = table == TABLE_ROUTES ? "the route is malformed" : "the policy is malformed";
    }
    if (fault != NULL) {
        return fault;
    }
    arena_init(&scratch, SCRATCH_CHUNK, SCRATCH_MAX);
    enum err err = table == TABLE_ROUTES ? route_load(fields, &scratch, &route, &fault)
                                         : policy_load(fields, &scratch, &policy, &fault);
    arena_done(&scratch);
    return err == ERR_OK ? NULL : fault;
}

/* ---- change ---------------------------------------------------------------------------------- */

struct word {
    enum table_id table;
    struct bytes key;
    bool there;
    struct bytes fields;
};

static bool read_word(struct reader *r, uint8_t version, struct word *ret_word)
{
    struct word word = {.table = (enum table_id)read_u8(r)};
    word.key = read_blob(r, traffic_key_max(word.table, version));
    uint8_t there = read_u8(r);
    word.there = there == 1;
    if (word.there) {
        word.fields = read_blob(r, reader_left(r));
    }
    *ret_word = word;
    return reader_ok(r) && there <= 1 &&
           (word.table == TABLE_ROUTES || word.table == TABLE_POLICIES);
}

/* What the words add to the tables at most. */
struct growth {
    uint8_t version; /* of the body */
    uint32_t routes;
    uint32_t policies;
    uint64_t bytes;
};

static enum err check_word(struct apply *a, const struct word *word, struct growth *growth)
{
    const char *fault =
        word->there ? traffic_row_fault(word->table, word->key, word->fields, growth->version)
                    : NULL;
    if (fault != NULL) {
        return apply_refuse_about(a, ERR_BAD_INPUT, fault, word->key);
    }
    struct traffic_row old = {.created = 0};
    enum err err = traffic_get(a->txn, word->table, word->key, &old);
    if (err == ERR_NOT_FOUND && !word->there) {
        return apply_refuse_about(a, ERR_NOT_FOUND,
                                  word->table == TABLE_ROUTES ? "no such route"
                                                              : "the service has no gateway policy",
                                  word->key);
    }
    if (traffic_is_fleets(word->table, word->key)) {
        return apply_refuse_about(a, ERR_CONFLICT, "the route is managed by a service file",
                                  word->key);
    }
    if (word->there) {
        bool new = err == ERR_NOT_FOUND;
        uint64_t more = word->key.len + word->fields.len;
        uint64_t less = new ? 0 : old.key.len + old.fields.len;
        growth->routes += new && word->table == TABLE_ROUTES ? 1 : 0;
        growth->policies += new && word->table == TABLE_POLICIES ? 1 : 0;
        growth->bytes += more > less ? more - less : 0;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err check_room(struct apply *a, const struct growth *growth)
{
    struct traffic_state state;
    enum err err = traffic_state(a->txn, &state);
    if (err != ERR_OK) {
        return err;
    }
    if (growth->routes > 0 && state.routes + growth->routes > TRAFFIC_ROUTES_MAX) {
        return apply_refuse(a, ERR_FULL, "the change would exceed the limit of 16384 routes");
    }
    if (growth->policies > 0 && state.policies + growth->policies > TRAFFIC_POLICIES_MAX) {
        return apply_refuse(
            a, ERR_FULL,
            "the change would exceed the limit of 16384 services with their own gateway settings");
    }
    if (growth->bytes > 0 && state.bytes + growth->bytes > TRAFFIC_BYTES_MAX) {
        return apply_refuse(a, ERR_FULL,
                            "the change would make the configuration larger than 4 MiB");
    }
    return ERR_OK;
}

/* Everything that could speak against it, before the first write. */
static enum err check_words(struct apply *a, struct reader r, uint8_t version)
{
    struct growth growth = {.version = version};
    struct word word;
    enum err err = ERR_OK;
    while (reader_left(&r) > 0 && err == ERR_OK && a->result->err == ERR_OK) {
        err = read_word(&r, version, &word)
                  ? check_word(a, &word, &growth)
                  : apply_refuse(a, ERR_BAD_INPUT, "the change is malformed");
    }
    if (err == ERR_OK && a->result->err == ERR_OK && !reader_ok(&r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the change is malformed");
    }
    return err == ERR_OK && a->result->err == ERR_OK ? check_room(a, &growth) : err;
}

static enum err do_words(struct apply *a, struct bytes note, struct reader *r)
{
    struct traffic_work work;
    struct word word;
    enum err err = traffic_work_begin(a, note, &work);
    while (err == ERR_OK && reader_left(r) > 0 && read_word(r, TRAFFIC_BODY_NEWEST, &word)) {
        err = traffic_work_set(&work, word.table, word.key, word.there ? &word.fields : NULL, 0);
    }
    if (err == ERR_OK) {
        err = traffic_work_end(&work);
    }
    traffic_work_done(&work);
    return err;
}

static enum err apply_change(struct apply *a, struct reader *r, uint8_t version)
{
    struct traffic_state state;
    uint64_t if_version = read_u64(r);
    struct bytes note = read_blob(r, TRAFFIC_NOTE_MAX);
    if (!reader_ok(r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the change is malformed");
    }
    enum err err = traffic_state(a->txn, &state);
    if (err == ERR_OK && if_version != 0 && if_version != state.version) {
        return apply_refuse(a, ERR_CONFLICT, "the configuration was changed concurrently");
    }
    if (err == ERR_OK) {
        err = check_words(a, *r, version);
    }
    return err == ERR_OK && a->result->err == ERR_OK ? do_words(a, note, r) : err;
}

/* ---- again ----------------------------------------------------------------------------------- */

enum err traffic_again_encode(enum table_id table, struct bytes key, struct bytes row,
                              struct buf *to)
{
    uint8_t version = TRAFFIC_BODY_FIRST;
    while (!traffic_stored_ok(table, key, row, version)) {
        if (++version > TRAFFIC_BODY_NEWEST) {
            return ERR_CORRUPT;
        }
    }
    struct writer w = writer_of(to);
    write_u8(&w, version);
    write_u8(&w, (uint8_t)table);
    write_blob(&w, key);
    write_blob(&w, row);
    return w.err;
}

static enum err apply_again(struct apply *a, struct reader *r, uint8_t version)
{
    enum table_id table = (enum table_id)read_u8(r);
    struct bytes key = read_blob(r, reader_left(r));
    struct bytes row = read_blob(r, reader_left(r));
    if (!apply_body_whole(r) || !traffic_stored_ok(table, key, row, version)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the row is malformed");
    }
    a->result->value = 1;
    if (traffic_is_fleets(table, key)) {
        return traffic_put_fleets(a, key, row);
    }
    return table == TABLE_ORDERS ? apply_put(a, table, key, row)
                                 : traffic_put_again(a, table, key, row);
}

/* ---- dispatch -------------------------------------------------------------------------------- */

enum err traffic_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r = reader_of(body);
    uint8_t version = read_u8(&r);
    bool grows = kind == TRAFFIC_CMD_CHANGE || kind == TRAFFIC_CMD_AGAIN;
    uint8_t newest = grows ? TRAFFIC_BODY_NEWEST : TRAFFIC_BODY_FIRST;
    const bool is_long_order = kind == TRAFFIC_CMD_ORDER && version == SHAPE_LARGE_LEVEL;
    if (reader_ok(&r) && !is_long_order && (version < TRAFFIC_BODY_FIRST || version > newest)) {
        return ERR_UNSUPPORTED;
    }
    switch (kind) {
    case TRAFFIC_CMD_CHANGE:
        return apply_change(a, &r, version);
    case TRAFFIC_CMD_ROLLBACK:
        return traffic_apply_rollback(a, &r);
    case TRAFFIC_CMD_ORDER:
        return traffic_apply_order(a, &r, version);
    case TRAFFIC_CMD_AGAIN:
        return apply_again(a, &r, version);
    default:
        return ERR_UNSUPPORTED;
    }
}
