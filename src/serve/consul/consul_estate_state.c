/* The estate in Consul's state.bin: a header, then records, each a byte that says its type and one
 * value of MessagePack.
 *
 * Source: the snapshots of Consul 1.7.3, and the numbers of its message types. */
#include "consul/consul_estate_priv.h"
#include "text/text.h"

#include <msgpack.h>
#include <stdio.h>

enum {
    RECORD_REGISTER = 0,
    RECORD_KEY = 2,
    RECORD_TOKEN = 17,
    RECORD_POLICY = 19,
    RECORD_ROLE = 23,
    GO_TIME_BYTES = 15,
    RECORD_BYTES_MAX = 16 * 1024 * 1024,
    /* A value may be one byte there, and is up to 250 here. A key has about 7, a service 50. */
    RECORD_VALUES_MAX = 100000,
    STATE_VALUES_MAX = 16000000
};

#define GO_YEAR_1970_S UINT64_C(62135596800)

/* What Consul's API shows and does not travel. The other types are its bookkeeping. */
static const struct {
    uint8_t type;
    const char *what;
} RECORDS_LEFT[] = {
    {3, "sessions"},         {4, "tokens of before Consul 1.4"},
    {7, "prepared queries"}, {12, "intentions"},
    {22, "config entries"},  {25, "binding rules"},
    {27, "auth methods"},
};

/* Older encoders have one type for texts and for bytes. */
static struct bytes packed_bytes(const msgpack_object *value)
{
    return value->type == MSGPACK_OBJECT_STR   ? bytes_of(value->via.str.ptr, value->via.str.size)
           : value->type == MSGPACK_OBJECT_BIN ? bytes_of(value->via.bin.ptr, value->via.bin.size)
                                               : BYTES_LITERAL("");
}

/* By one of the codings of base/text. */
static json_t *packed_coded(struct bytes raw, enum err (*code)(struct bytes raw, struct buf *to))
{
    struct buf text;
    buf_init(&text, 2 * raw.len + 4);
    enum err err = code(raw, &text);
    CHECK(err == ERR_OK);
    json_t *string = json_stringn_nocheck(text.len > 0 ? (const char *)text.data : "", text.len);
    buf_done(&text);
    return string;
}

/* Go's time.Time.MarshalBinary: a version, then seconds since the year 1. */
static json_t *packed_time(struct bytes raw)
{
    char text[25];
    uint64_t seconds = raw.len >= GO_TIME_BYTES ? get_u64_be(raw.data + 1) : 0;
    bool none = raw.len == 0 || (raw.len >= GO_TIME_BYTES && seconds == 0);
    seconds =
        seconds < GO_YEAR_1970_S || seconds > UINT64_MAX / 1000 ? 0 : seconds - GO_YEAR_1970_S;
    text_utc(seconds * 1000, text); /* what cannot be read is long over */
    return none ? json_null() : json_string(text);
}

/* The library nests 32 deep at most, and so does this. */
static json_t *packed_json(const msgpack_object *value)
{
    struct bytes raw = packed_bytes(value);
    json_t *json = NULL;
    switch ((int)value->type) {
    case MSGPACK_OBJECT_BOOLEAN:
        return json_boolean(value->via.boolean);
    case MSGPACK_OBJECT_POSITIVE_INTEGER:
    case MSGPACK_OBJECT_NEGATIVE_INTEGER:
        return json_integer(value->via.i64);
    case MSGPACK_OBJECT_STR:
    case MSGPACK_OBJECT_BIN:
        json = json_stringn(raw.len > 0 ? (const char *)raw.data : "", raw.len);
        return json != NULL ? json : packed_coded(raw, text_from_latin1);
    case MSGPACK_OBJECT_ARRAY:
        json = json_array();
        for (size_t i = 0; i < value->via.array.size; i++) {
            (void)json_array_append_new(json, packed_json(&value->via.array.ptr[i]));
        }
        return json;
    case MSGPACK_OBJECT_MAP:
        json = json_object();
        for (size_t i = 0; i < value->via.map.size; i++) {
            raw = packed_bytes(&value->via.map.ptr[i].key);
            (void)json_object_setn_new(json, (const char *)raw.data, raw.len,
                                       packed_json(&value->via.map.ptr[i].val));
        }
        return json;
    default:
        return json_null();
    }
}

static const msgpack_object *packed_field(const msgpack_object *map, const char *name)
{
    static const msgpack_object NOTHING = {.type = MSGPACK_OBJECT_NIL};
    for (size_t i = 0; map->type == MSGPACK_OBJECT_MAP && i < map->via.map.size; i++) {
        if (bytes_eq_str(packed_bytes(&map->via.map.ptr[i].key), name)) {
            return &map->via.map.ptr[i].val;
        }
    }
    return &NOTHING;
}

/* As deep as packed_json. */
static size_t packed_count(const msgpack_object *value)
{
    size_t count = 1;
    for (size_t i = 0; value->type == MSGPACK_OBJECT_ARRAY && i < value->via.array.size; i++) {
        count += packed_count(&value->via.array.ptr[i]);
    }
    for (size_t i = 0; value->type == MSGPACK_OBJECT_MAP && i < value->via.map.size; i++) {
        count += packed_count(&value->via.map.ptr[i].val);
    }
    return count;
}

static json_t *packed_key(const msgpack_object *record)
{
    const msgpack_object *flags = packed_field(record, "Flags");
    struct bytes key = packed_bytes(packed_field(record, "Key"));
    unsigned long long number = flags->type == MSGPACK_OBJECT_POSITIVE_INTEGER ? flags->via.u64 : 0;
    return json_pack("{sososo}", "Key",
                     json_stringn_nocheck(key.len > 0 ? (const char *)key.data : "", key.len),
                     "Flags", json_sprintf("%llu", number), "Value",
                     packed_coded(packed_bytes(packed_field(record, "Value")), text_base64_encode));
}

static void estate_take_record(struct estate *estate, uint8_t type, const msgpack_object *record)
{
    json_t *thing = type == RECORD_KEY ? packed_key(record) : packed_json(record);
    const json_t *service = json_object_get(thing, "Service");
    const json_t *check = json_object_get(thing, "Check");
    if (type == RECORD_TOKEN) {
        (void)json_object_set_new(
            thing, "ExpirationTime",
            packed_time(packed_bytes(packed_field(record, "ExpirationTime"))));
    }
    if (type != RECORD_REGISTER) {
        estate_add(estate,
                   type == RECORD_KEY      ? ESTATE_KEY
                   : type == RECORD_TOKEN  ? ESTATE_TOKEN
                   : type == RECORD_POLICY ? ESTATE_POLICY
                                           : ESTATE_ROLE,
                   thing, NULL);
    } else if (json_is_object(service)) {
        estate_add(estate, ESTATE_SERVICE, service, thing);
    } else if (json_is_object(check)) {
        estate_add(estate, ESTATE_CHECK, check, thing);
    } else {
        estate_add(estate, ESTATE_NODE, thing, NULL);
    }
    json_decref(thing);
}

static void estate_tell_left(const size_t counts[UINT8_MAX + 1], struct estate_report *report)
{
    for (size_t i = 0; i < sizeof(RECORDS_LEFT) / sizeof(RECORDS_LEFT[0]); i++) {
        char number[TEXT_U64_MAX + 16];
        (void)snprintf(number, sizeof(number), "(%zu of them)", counts[RECORDS_LEFT[i].type]);
        if (counts[RECORDS_LEFT[i].type] > 0) {
            report->left_out(report, RECORDS_LEFT[i].what, bytes_of_str(number),
                             BYTES_LITERAL("such things do not travel"));
        }
    }
}

static bool packed_next(struct bytes state, size_t *at, msgpack_unpacked *ret_one)
{
    const char *data = state.len > 0 ? (const char *)state.data : "";
    size_t end = state.len - *at > RECORD_BYTES_MAX ? *at + RECORD_BYTES_MAX : state.len;
    return msgpack_unpack_next(ret_one, data, end, at) == MSGPACK_UNPACK_SUCCESS;
}

enum err estate_of_state(struct bytes state, struct estate *estate, struct estate_report *report,
                         struct err_note *note)
{
    size_t counts[UINT8_MAX + 1] = {0};
    size_t at = 0;
    size_t values = 0;
    msgpack_unpacked one;
    msgpack_unpacked_init(&one);
    bool sound = packed_next(state, &at, &one) &&
                 packed_field(&one.data, "LastIndex")->type != MSGPACK_OBJECT_NIL;
    while (sound && at < state.len) {
        uint8_t type = state.data[at++];
        bool travels = type == RECORD_REGISTER || type == RECORD_KEY || type == RECORD_TOKEN ||
                       type == RECORD_POLICY || type == RECORD_ROLE;
        sound = packed_next(state, &at, &one);
        size_t more = sound && travels ? packed_count(&one.data) : 0;
        values += more;
        sound = sound && more <= RECORD_VALUES_MAX && values <= STATE_VALUES_MAX;
        counts[type]++;
        if (sound && travels) {
            estate_take_record(estate, type, &one.data);
        }
    }
    msgpack_unpacked_destroy(&one);
    if (values > STATE_VALUES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "Consul's state has more than %d values",
                            STATE_VALUES_MAX);
    }
    if (!sound) {
        return err_note_set(note, ERR_CORRUPT,
                            "its state is neither Consul's nor Flotilla's, near byte %zu", at);
    }
    estate_tell_left(counts, report);
    return ERR_OK;
}
