/* Compares, encodes and decodes the records of the AP store. docs/internals/disk-format.md has the
 * byte layout. */
#include "ap_store/ap_store_priv.h"

enum {
    RECORD_IS_ONE = 1, /* always set, so that a zero byte can end a list of records */
    RECORD_LAPSED = 2,
    RECORD_GONE = 4,
    RECORD_HAS_ORIGIN = 8, /* the record's origin differs from its dot */
    RECORD_CHOICES = RECORD_LAPSED | RECORD_GONE | RECORD_HAS_ORIGIN
};

bool ap_write_id_eq(struct ap_write_id a, struct ap_write_id b)
{
    return a.owner == b.owner && a.incarnation == b.incarnation && a.counter == b.counter;
}

bool ap_record_supersedes(const struct soft_record *a, const struct soft_record *b)
{
    const uint64_t pairs[][2] = {{a->stamp, b->stamp},
                                 {a->seen, b->seen},
                                 {a->term, b->term},
                                 {a->dot.owner, b->dot.owner},
                                 {a->dot.incarnation, b->dot.incarnation},
                                 {a->dot.counter, b->dot.counter}};
    for (size_t i = 0; i < COUNT_OF(pairs); i++) {
        if (pairs[i][0] != pairs[i][1]) {
            return pairs[i][0] > pairs[i][1];
        }
    }
    return false;
}

void ap_write_id_encode(struct writer *w, struct ap_write_id dot)
{
    write_u8(w, (uint8_t)dot.owner);
    write_u64(w, dot.incarnation);
    write_varint(w, dot.counter);
}

bool ap_write_id_decode(struct reader *r, struct ap_write_id *ret_dot)
{
    ret_dot->owner = read_u8(r);
    ret_dot->incarnation = read_u64(r);
    ret_dot->counter = read_varint(r);
    return ret_dot->owner != 0 && ret_dot->incarnation != 0 && ret_dot->counter != 0 &&
           (ret_dot->incarnation | ret_dot->counter) < AP_NUMBER_LIMIT;
}

void ap_record_write(struct writer *w, const struct soft_record *record)
{
    const bool has_origin = !ap_write_id_eq(record->origin, record->dot);
    write_u8(w, (uint8_t)(RECORD_IS_ONE | (has_origin ? RECORD_HAS_ORIGIN : 0) |
                          (record->lapsed ? RECORD_LAPSED : 0) | (record->gone ? RECORD_GONE : 0)));
    ap_write_id_encode(w, record->dot);
    if (has_origin) {
        ap_write_id_encode(w, record->origin);
    }
    write_varint(w, record->stamp);
    write_varint(w, record->seen);
    write_varint(w, record->term);
    write_varint(w, record->lease_ms);
    write_blob(w, record->key);
    write_blob(w, record->value);
}

bool ap_record_read(struct reader *r, struct soft_record *ret_record)
{
    uint8_t flags = read_u8(r);
    struct soft_record record = {.lapsed = (flags & RECORD_LAPSED) != 0,
                                 .gone = (flags & RECORD_GONE) != 0};
    bool has_dot = ap_write_id_decode(r, &record.dot);
    record.origin = record.dot;
    has_dot =
        has_dot && ((flags & RECORD_HAS_ORIGIN) == 0 || ap_write_id_decode(r, &record.origin));
    record.stamp = read_varint(r);
    record.seen = read_varint(r);
    uint64_t term = read_varint(r);
    record.term = (uint32_t)term;
    record.lease_ms = read_varint(r);
    record.key = read_blob(r, AP_KEY_MAX);
    record.value = read_blob(r, record.gone && !record.lapsed ? 0 : AP_VALUE_MAX);
    *ret_record = record;
    return reader_ok(r) && has_dot && (flags & ~RECORD_CHOICES) == RECORD_IS_ONE &&
           term <= UINT32_MAX && (record.stamp | record.seen) < AP_NUMBER_LIMIT;
}
