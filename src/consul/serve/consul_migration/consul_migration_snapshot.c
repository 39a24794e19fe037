/* Parses state.bin from a Consul snapshot. The file has a header followed by records; each record
 * is a type byte and one MessagePack value.
 *
 * Source: the snapshots of Consul 1.7.3, and the numbers of its message types. */
#include "consul_migration/consul_migration_priv.h"
#include "mem/mem.h"
#include "text/text.h"

#include <msgpack.h>

enum {
    RECORD_REGISTER = 0,
    GO_TIME_BYTES = 15,
    RECORD_BYTES_MAX = 16 * 1024 * 1024,
    /* Limit of values per record. A value may take one byte in the file but up to 250 bytes once
     * decoded. A key has about 15 values, and a service about 100. */
    RECORD_VALUES_MAX = 20000
};

#define GO_YEAR_1970_S UINT64_C(62135596800)
#define GO_YEAR_9999_S UINT64_C(315506361600)

/* The record types that are visible through Consul's API. The other types are Consul's internal
 * bookkeeping. */
static const struct {
    uint8_t type;
    uint8_t kind;     /* enum migration_object_kind */
    const char *left; /* description for the report if the type is not migrated, otherwise NULL */
} RECORDS[] = {
    {RECORD_REGISTER, MIGRATION_NODE, NULL},
    {2, MIGRATION_KEY, NULL},
    {3, MIGRATION_SESSION, NULL},
    {7, MIGRATION_QUERY, NULL},
    {17, MIGRATION_TOKEN, NULL},
    {19, MIGRATION_POLICY, NULL},
    {23, MIGRATION_ROLE, NULL},
    {25, MIGRATION_BINDING, NULL},
    {27, MIGRATION_METHOD, NULL},
    {4, MIGRATION_KINDS, "legacy tokens (before Consul 1.4)"},
    {12, MIGRATION_KINDS, "intentions"},
    {22, MIGRATION_KINDS, "config entries"},
};

#define RECORD_TYPES (COUNT_OF(RECORDS))

struct migration_snapshot_parser {
    struct migration_record_sink *sink;
    struct buf pending; /* unparsed input, starting at a record boundary */
    uint64_t passed;    /* bytes consumed before `pending` */
    bool has_header;
    json_t *datacenter; /* the data center named by the node records; NULL if not known yet */
    /* Progress of measuring the first record in `pending`. */
    uint64_t measured; /* size in bytes so far; may exceed the bytes received */
    uint64_t values;   /* values announced so far */
    uint64_t awaited;  /* announced values that are not measured yet */
    size_t counts[RECORD_TYPES];
};

/* Returns the contents of a string or binary value. Older MessagePack encoders use the same type
 * for both. */
static struct bytes unpack_bytes(const msgpack_object *value)
{
    return value->type == MSGPACK_OBJECT_STR   ? bytes_of(value->via.str.ptr, value->via.str.size)
           : value->type == MSGPACK_OBJECT_BIN ? bytes_of(value->via.bin.ptr, value->via.bin.size)
                                               : BYTES_LITERAL("");
}

static json_t *latin1_to_json(struct bytes raw)
{
    struct buf text;
    buf_init(&text, 2 * raw.len + 4);
    CHECK_OK(text_from_latin1(raw, &text));
    json_t *string = json_stringn_nocheck((const char *)text.data, text.len);
    buf_done(&text);
    return string;
}

/* Converts a time in the format of Go's time.Time.MarshalBinary (a version byte, then seconds since
 * the year 1) to a JSON string, or to null if the time is unset. */
static json_t *go_time_to_json(struct bytes raw)
{
    char text[25];
    uint64_t seconds = raw.len >= GO_TIME_BYTES ? get_u64_be(raw.data + 1) : 0;
    bool none = raw.len == 0 || (raw.len >= GO_TIME_BYTES && seconds == 0);
    seconds = seconds <= GO_YEAR_1970_S || seconds >= GO_YEAR_9999_S ? 1 : seconds - GO_YEAR_1970_S;
    text_utc(seconds * 1000, text); /* an invalid time becomes a time in the distant past */
    return none ? json_null() : json_string(text);
}

/* Converts a MessagePack value to JSON. The recursion is bounded, because the library limits
 * nesting to 32 levels. */
static json_t *msgpack_to_json(const msgpack_object *value)
{
    struct bytes raw = unpack_bytes(value);
    json_t *json = NULL;
    switch ((int)value->type) {
    case MSGPACK_OBJECT_BOOLEAN:
        return json_boolean(value->via.boolean);
    case MSGPACK_OBJECT_POSITIVE_INTEGER:
    case MSGPACK_OBJECT_NEGATIVE_INTEGER:
        return json_integer(value->via.i64);
    case MSGPACK_OBJECT_FLOAT32:
    case MSGPACK_OBJECT_FLOAT64:
        json = json_real(value->via.f64);
        return json != NULL ? json : json_null();
    case MSGPACK_OBJECT_STR:
    case MSGPACK_OBJECT_BIN:
        json = json_stringn(raw.len > 0 ? (const char *)raw.data : "", raw.len);
        return json != NULL ? json : latin1_to_json(raw);
    case MSGPACK_OBJECT_ARRAY:
        json = json_array();
        for (size_t i = 0; i < value->via.array.size; i++) {
            (void)json_array_append_new(json, msgpack_to_json(&value->via.array.ptr[i]));
        }
        return json;
    case MSGPACK_OBJECT_MAP:
        json = json_object();
        for (size_t i = 0; i < value->via.map.size; i++) {
            raw = unpack_bytes(&value->via.map.ptr[i].key);
            (void)json_object_setn_new(json, (const char *)raw.data, raw.len,
                                       msgpack_to_json(&value->via.map.ptr[i].val));
        }
        return json;
    default:
        return json_null();
    }
}

static const msgpack_object *find_map_field(const msgpack_object *map, const char *name)
{
    static const msgpack_object NOTHING = {.type = MSGPACK_OBJECT_NIL};
    for (size_t i = 0; map->type == MSGPACK_OBJECT_MAP && i < map->via.map.size; i++) {
        if (bytes_eq_str(unpack_bytes(&map->via.map.ptr[i].key), name)) {
            return &map->via.map.ptr[i].val;
        }
    }
    return &NOTHING;
}

static uint64_t unpack_u64(const msgpack_object *value)
{
    return value->type == MSGPACK_OBJECT_POSITIVE_INTEGER ? value->via.u64 : 0;
}

/* ---- records --------------------------------------------------------------------------------- */

static enum err emit_record(struct migration_snapshot_parser *reader,
                            enum migration_object_kind kind, const msgpack_object *packed,
                            struct err_note *note)
{
    static const char *const TIMES[] = {"CreateTime", "ExpirationTime"};
    json_t *object = kind == MIGRATION_KEY ? NULL : msgpack_to_json(packed);
    struct migration_snapshot_record record = {
        .kind = kind, .object = object, .node = object, .values = (size_t)reader->values};
    for (size_t i = 0; i < 2 && kind == MIGRATION_TOKEN; i++) {
        (void)json_object_set_new(object, TIMES[i],
                                  go_time_to_json(unpack_bytes(find_map_field(packed, TIMES[i]))));
    }
    if (kind == MIGRATION_NODE && reader->datacenter == NULL &&
        json_member_str(object, "Datacenter")[0] != '\0') {
        reader->datacenter = json_incref(json_object_get(object, "Datacenter"));
    } else if (kind == MIGRATION_POLICY) {
        migration_mark_if_for_other_dc(
            object, reader->datacenter != NULL ? json_string_value(reader->datacenter) : "");
    }
    if (kind == MIGRATION_KEY) {
        record.key = unpack_bytes(find_map_field(packed, "Key"));
        record.of_key =
            (struct kv_record){.lock_index = unpack_u64(find_map_field(packed, "LockIndex")),
                               .flags = unpack_u64(find_map_field(packed, "Flags")),
                               .session = unpack_bytes(find_map_field(packed, "Session")),
                               .value = unpack_bytes(find_map_field(packed, "Value"))};
    } else if (kind == MIGRATION_NODE && json_is_object(json_object_get(object, "Service"))) {
        record.kind = MIGRATION_SERVICE;
        record.object = json_object_get(object, "Service");
    } else if (kind == MIGRATION_NODE && json_is_object(json_object_get(object, "Check"))) {
        record.kind = MIGRATION_CHECK;
        record.object = json_object_get(object, "Check");
    }
    enum err err = migration_is_builtin(record.kind, record.object)
                       ? ERR_OK
                       : reader->sink->take(reader->sink, &record, note);
    json_decref(object);
    return err;
}

static enum err fail_invalid_snapshot(const struct migration_snapshot_parser *reader,
                                      struct err_note *note)
{
    return err_note_set(note, ERR_CORRUPT,
                        "the snapshot is not in Consul or Flotilla format (near byte %llu)",
                        (unsigned long long)reader->passed);
}

/* Decodes one complete record. The first record is the header, which has no type byte. */
static enum err migration_read_record(struct migration_snapshot_parser *reader, struct bytes record,
                                      struct err_note *note)
{
    size_t which = 0;
    size_t at = reader->has_header ? 1 : 0;
    while (which < RECORD_TYPES && RECORDS[which].type != record.data[0]) {
        which++;
    }
    if (reader->has_header && (which == RECORD_TYPES || RECORDS[which].left != NULL)) {
        (void)(which < RECORD_TYPES ? reader->counts[which]++ : 0);
        return ERR_OK;
    }
    msgpack_unpacked one;
    msgpack_unpacked_init(&one);
    bool sound =
        reader->values <= RECORD_VALUES_MAX &&
        msgpack_unpack_next(&one, (const char *)record.data, record.len, &at) ==
            MSGPACK_UNPACK_SUCCESS &&
        one.data.type == MSGPACK_OBJECT_MAP &&
        (reader->has_header || find_map_field(&one.data, "LastIndex")->type != MSGPACK_OBJECT_NIL);
    enum err err = sound ? ERR_OK : fail_invalid_snapshot(reader, note);
    if (sound && reader->has_header) {
        err = emit_record(reader, (enum migration_object_kind)RECORDS[which].kind, &one.data, note);
    }
    reader->has_header = true;
    msgpack_unpacked_destroy(&one);
    return err;
}

/* Measures the next MessagePack value of the current record. Records are measured before decoding,
 * because the library allocates memory for as many values as a list announces. Returns false if the
 * value's header has not arrived yet. Source: MessagePack specification, "Formats". */
static bool measure_next_value(struct migration_snapshot_parser *reader, struct bytes rest)
{
    /* Indexed by the format byte minus 0xc0: LENGTH is the size of the length field, and FIXED is
     * the number of bytes that follow in addition to that length. */
    static const uint8_t LENGTH[32] = {0, 0, 0, 0, 1, 2, 4, 1, 2, 4, 0, 0, 0, 0, 0, 0,
                                       0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 2, 4, 2, 4};
    static const uint8_t FIXED[32] = {0, 0, 0, 0, 0, 0, 0, 1, 1,  1, 4, 8, 1, 2, 4, 8,
                                      1, 2, 4, 8, 2, 3, 5, 9, 17, 0, 0, 0, 0, 0, 0, 0};
    uint8_t first = rest.data[0];
    bool is_long = first >= 0xc0 && first < 0xe0;
    size_t head = 1 + (is_long ? LENGTH[first & 0x1f] : 0U);
    uint64_t count = first < 0x80 || first >= 0xc0 ? 0U : first & (first < 0xa0 ? 0x0fU : 0x1fU);
    if (rest.len < head) {
        return false;
    }
    for (size_t i = 1; i < head; i++) {
        count = count << 8 | rest.data[i];
    }
    bool is_map = (first >= 0x80 && first < 0x90) || first == 0xde || first == 0xdf;
    bool is_list = (first >= 0x90 && first < 0xa0) || first == 0xdc || first == 0xdd;
    uint64_t inside = is_map ? 2 * count : is_list ? count : 0;
    reader->measured +=
        head + (is_long ? FIXED[first & 0x1f] : 0U) + (is_map || is_list ? 0 : count);
    reader->values += inside;
    reader->awaited += inside - 1;
    return true;
}

/* Decodes all complete records at the start of `*rest`, and advances `*rest` past them. */
static enum err migration_read_records(struct migration_snapshot_parser *reader, struct bytes *rest,
                                       struct err_note *note)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && rest->len > 0) {
        if (reader->values == 0) {
            reader->measured = reader->has_header ? 1 : 0;
            reader->values = 1;
            reader->awaited = 1;
        }
        while (reader->awaited > 0 && reader->measured < rest->len &&
               measure_next_value(reader, bytes_from(*rest, (size_t)reader->measured))) {
        }
        if (reader->measured + reader->awaited > RECORD_BYTES_MAX) {
            return fail_invalid_snapshot(reader, note);
        }
        if (reader->awaited > 0 || reader->measured > rest->len) {
            break;
        }
        err = migration_read_record(reader, bytes_of(rest->data, (size_t)reader->measured), note);
        *rest = bytes_from(*rest, (size_t)reader->measured);
        reader->passed += reader->measured;
        reader->values = 0;
    }
    return err;
}

struct migration_snapshot_parser *migration_reader_new(struct migration_record_sink *sink)
{
    struct migration_snapshot_parser *reader = mem_alloc(sizeof(*reader));
    reader->sink = sink;
    buf_init(&reader->pending, MIGRATION_STATE_MAX);
    return reader;
}

enum err migration_reader_feed(struct migration_snapshot_parser *reader, struct bytes piece,
                               struct err_note *note)
{
    if (reader->passed + reader->pending.len + piece.len > MIGRATION_STATE_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "the Consul state exceeds %d MiB",
                            MIGRATION_STATE_MAX >> 20);
    }
    enum err err = buf_append(&reader->pending, piece);
    struct bytes rest = buf_bytes(&reader->pending);
    if (err == ERR_OK) {
        err = migration_read_records(reader, &rest, note);
    }
    if (rest.len < reader->pending.len) {
        buf_consume(&reader->pending, reader->pending.len - rest.len);
    }
    return err;
}

enum err migration_reader_end(struct migration_snapshot_parser *reader,
                              struct migration_report *report, struct err_note *note)
{
    if (!reader->has_header || reader->pending.len > 0) {
        return fail_invalid_snapshot(reader, note);
    }
    for (size_t i = 0; i < RECORD_TYPES; i++) {
        migration_report_skipped_count(report, RECORDS[i].left, reader->counts[i],
                                       "this type of data is not migrated");
    }
    return ERR_OK;
}

void migration_reader_free(struct migration_snapshot_parser *reader)
{
    if (reader != NULL) {
        buf_done(&reader->pending);
        json_decref(reader->datacenter);
        mem_free(reader);
    }
}
