/* Encodes and decodes the keys and rows of the stream tables. stream_priv.h describes the
 * layout. */
#include "stream/stream_priv.h"

#include <stddef.h>

/* ---- keys ------------------------------------------------------------------------------------ */

struct bytes stream_key_add_bytes(struct stream_row_key *key, struct bytes text)
{
    CHECK(text.len <= sizeof(key->data) - key->len);
    bytes_copy(key->data + key->len, text);
    key->len += text.len;
    return bytes_of(key->data, key->len);
}

struct bytes stream_key_add_u32(struct stream_row_key *key, uint32_t number)
{
    uint8_t raw[sizeof(number)];
    put_u32_be(raw, number);
    return stream_key_add_bytes(key, bytes_of(raw, sizeof(raw)));
}

struct bytes stream_key_add_u64(struct stream_row_key *key, uint64_t number)
{
    uint8_t raw[sizeof(number)];
    put_u64_be(raw, number);
    return stream_key_add_bytes(key, bytes_of(raw, sizeof(raw)));
}

struct bytes stream_key_begin(struct stream_row_key *key, enum stream_row_kind part)
{
    key->data[0] = (uint8_t)part;
    key->len = 1;
    return bytes_of(key->data, key->len);
}

struct bytes stream_key_begin_with_id(struct stream_row_key *key, uint64_t id, uint8_t what)
{
    stream_key_begin(key, STREAM_PART_OWN);
    stream_key_add_u64(key, id);
    return stream_key_add_bytes(key, bytes_of(&what, 1));
}

struct bytes stream_key_begin_with_generation(struct stream_row_key *key,
                                              const struct stream *stream, uint8_t what)
{
    stream_key_begin_with_id(key, stream->id, STREAM_OWN_GENERATION);
    stream_key_add_u64(key, stream->row_generation);
    return stream_key_add_bytes(key, bytes_of(&what, 1));
}

enum err stream_seek_row(struct table_txn *txn, struct bytes key, size_t fixed,
                         struct bytes *ret_rest, struct bytes *ret_value)
{
    struct table_scan scan;
    enum err err = table_scan_from(&scan, txn, TABLE_STREAM_PARTS, bytes_of(key.data, fixed), key);
    if (err == ERR_OK) {
        *ret_rest = bytes_from(scan.key, fixed);
        *ret_value = scan.value;
    }
    table_scan_end(&scan);
    return err;
}

/* ---- stream row: version u8 | row_numbers | common prefix blob ------------------------------- */

static const size_t row_numbers[] = {
    offsetof(struct stream_row, stream.born),
    offsetof(struct stream_row, stream.messages),
    offsetof(struct stream_row, stream.bytes),
    offsetof(struct stream_row, stream.first),
    offsetof(struct stream_row, stream.last),
    offsetof(struct stream_row, stream.first_ns),
    offsetof(struct stream_row, stream.last_ns),
    offsetof(struct stream_row, stream.subjects),
    offsetof(struct stream_row, stream.interior_removals),
    offsetof(struct stream_row, stream.front_removals),
    offsetof(struct stream_row, stream.row_generation),
    offsetof(struct stream_row, last_subject_number),
    offsetof(struct stream_row, due_ms),
    offsetof(struct stream_row, sweep_subject),
    offsetof(struct stream_row, recheck_from),
    offsetof(struct stream_row, recheck_to),
    offsetof(struct stream_row, generation),
    offsetof(struct stream_row, generation_ms),
    offsetof(struct stream_row, ids),
    offsetof(struct stream_row, ids_before),
    offsetof(struct stream_row, last_id_len),
    offsetof(struct stream_row, has_own_messages),
    offsetof(struct stream_row, weight),
};

static const size_t level_4_numbers[] = {
    offsetof(struct stream_row, holds),       offsetof(struct stream_row, own_ttls),
    offsetof(struct stream_row, ttl_due_ms),  offsetof(struct stream_row, outlived),
    offsetof(struct stream_row, outlived_ns), offsetof(struct stream_row, acked),
};

void stream_row_encode(const struct stream_row *row, struct writer *w)
{
    write_u8(w, STREAM_ROW_VERSION);
    for (size_t i = 0; i < COUNT_OF(row_numbers); i++) {
        write_varint(w, get_u64((const uint8_t *)row + row_numbers[i]));
    }
    write_blob(w, bytes_of(row->stream.common, row->stream.common_len));
    const bool is_level_4 = stream_row_has_level_4_fields(row);
    if (row->aged != 0 || row->aged_ns != 0 || is_level_4) {
        write_varint(w, row->aged);
        write_varint(w, row->aged_ns);
    }
    for (size_t i = 0; is_level_4 && i < COUNT_OF(level_4_numbers); i++) {
        write_varint(w, get_u64((const uint8_t *)row + level_4_numbers[i]));
    }
}

bool stream_row_decode(struct bytes key, struct bytes value, struct stream_row *ret_row)
{
    struct reader r = reader_of(value);
    struct stream_row row = {.last_subject_number = 0};
    uint8_t version = read_u8(&r);
    for (size_t i = 0; i < COUNT_OF(row_numbers); i++) {
        put_u64((uint8_t *)&row + row_numbers[i], read_varint(&r));
    }
    struct bytes common = read_blob(&r, STREAM_COMMON_MAX);
    if (reader_left(&r) > 0) {
        row.aged = read_varint(&r);
        row.aged_ns = read_varint(&r);
    }
    const bool is_level_4 = reader_left(&r) > 0;
    for (size_t i = 0; is_level_4 && i < COUNT_OF(level_4_numbers); i++) {
        put_u64((uint8_t *)&row + level_4_numbers[i], read_varint(&r));
    }
    if (key.len != sizeof(uint64_t) || version != STREAM_ROW_VERSION || !apply_body_whole(&r)) {
        return false;
    }
    row.stream.id = get_u64_be(key.data);
    row.stream.has_excess_ids = row.ids_before >= STREAM_MSG_IDS;
    row.stream.common_len = (uint8_t)common.len;
    memcpy(row.stream.common, common.data, common.len);
    *ret_row = row;
    return true;
}

enum err stream_row_get(struct table_txn *txn, uint64_t id, struct stream_row *ret_row)
{
    uint8_t raw[sizeof(id)];
    put_u64_be(raw, id);
    struct bytes key = bytes_of(raw, sizeof(raw));
    struct bytes value;
    TRY(table_get(txn, TABLE_STREAMS, key, &value));
    return stream_row_decode(key, value, ret_row) ? ERR_OK : ERR_CORRUPT;
}

/* ---- ranges ---------------------------------------------------------------------------------- */

/* Stores the indexes of the set bits of `live` in `places`, in ascending order, and returns their
 * count. */
static size_t list_indexes_of_set_bits(const uint64_t live[STREAM_RANGE / 64],
                                       uint8_t places[STREAM_RANGE])
{
    size_t count = 0;
    for (unsigned word = 0; word < STREAM_RANGE / 64; word++) {
        for (uint64_t bits = live[word]; bits != 0; bits &= bits - 1) {
            places[count++] = (uint8_t)(word * 64 + (unsigned)__builtin_ctzll(bits));
        }
    }
    return count;
}

static void write_packed_int_column(struct writer *w, const uint64_t *values, size_t count)
{
    uint64_t low = UINT64_MAX;
    uint64_t high = 0;
    for (size_t i = 0; i < count; i++) {
        low = min_u64(low, values[i]);
        high = max_u64(high, values[i]);
    }
    size_t width = high == low ? 0 : 1;
    while (width > 0 && width < sizeof(uint64_t) && (high - low) >> (8 * width) != 0) {
        width *= 2;
    }
    write_varint(w, low);
    write_u8(w, (uint8_t)width);
    /* Each value is written as a full u64, and the next value overwrites its unused high bytes. */
    uint8_t packed[(STREAM_RANGE + 1) * sizeof(uint64_t)];
    for (size_t i = 0; i < count && width > 0; i++) {
        put_u64(packed + i * width, values[i] - low);
    }
    write_raw(w, bytes_of(packed, count * width));
}

static bool read_packed_int_column(struct reader *r, uint64_t *values, size_t count)
{
    uint64_t low = read_varint(r);
    size_t width = read_u8(r);
    const uint8_t *at = reader_take(r, count * width);
    if (at == NULL || width > sizeof(uint64_t) || (width & (width - 1)) != 0) {
        return false;
    }
    for (size_t i = 0; i < count; i++, at += width) {
        values[i] = low + (width == 0   ? 0
                           : width == 1 ? *at
                           : width == 2 ? get_u16(at)
                           : width == 4 ? get_u32(at)
                                        : get_u64(at));
    }
    return true;
}

void stream_meta_page_encode(const struct stream_meta_page *range, struct writer *w)
{
    uint8_t places[STREAM_RANGE];
    uint64_t columns[3][STREAM_RANGE];
    size_t count = list_indexes_of_set_bits(range->live, places);
    CHECK(count > 0);
    for (size_t i = 0; i < count; i++) {
        columns[0][i] = range->subjects[places[i]];
        columns[1][i] = range->sizes[places[i]];
        columns[2][i] = range->times_ns[places[i]];
    }
    write_u64(w, range->live[0]);
    write_u64(w, range->live[1]);
    for (size_t i = 0; i < 3; i++) {
        write_packed_int_column(w, columns[i], count);
    }
}

bool stream_meta_page_decode(uint64_t number, struct bytes value, struct stream_meta_page *range)
{
    uint8_t places[STREAM_RANGE];
    uint64_t columns[3][STREAM_RANGE];
    struct reader r = reader_of(value);
    range->number = number;
    range->live[0] = read_u64(&r);
    range->live[1] = read_u64(&r);
    size_t count = list_indexes_of_set_bits(range->live, places);
    for (size_t i = 0; i < 3; i++) {
        if (!read_packed_int_column(&r, columns[i], count)) {
            return false;
        }
    }
    for (size_t i = 0; i < count; i++) {
        range->subjects[places[i]] = (uint32_t)columns[0][i];
        range->sizes[places[i]] = (uint32_t)columns[1][i];
        range->times_ns[places[i]] = columns[2][i];
    }
    return count > 0 && apply_body_whole(&r);
}

bool stream_meta_page_decode_subjects(struct bytes value,
                                      struct stream_meta_page_subject_ids *range)
{
    struct reader r = reader_of(value);
    uint64_t live[STREAM_RANGE / 64];
    live[0] = read_u64(&r);
    live[1] = read_u64(&r);
    range->count = list_indexes_of_set_bits(live, range->places);
    return read_packed_int_column(&r, range->subjects, range->count);
}

enum err stream_meta_page_seek(struct table_txn *txn, const struct stream *stream, uint64_t from,
                               uint64_t *ret_number, struct bytes *ret_value)
{
    struct stream_row_key key;
    struct bytes rest;
    stream_key_begin_with_generation(&key, stream, STREAM_GEN_RANGE);
    TRY(stream_seek_row(txn, stream_key_add_u64(&key, from), STREAM_GEN_BYTES, &rest, ret_value));
    if (rest.len != sizeof(uint64_t)) {
        return ERR_CORRUPT;
    }
    *ret_number = get_u64_be(rest.data);
    return ERR_OK;
}

bool stream_decode_from_row(struct bytes key, struct bytes value, struct stream *ret_stream)
{
    struct stream_row row;
    if (!stream_row_decode(key, value, &row)) {
        return false;
    }
    *ret_stream = row.stream;
    return true;
}

bool stream_live_bitmap_decode(struct bytes key, struct bytes value,
                               struct stream_live_bitmap *ret_row)
{
    if (key.len != STREAM_GEN_BYTES + sizeof(uint64_t) || key.data[0] != STREAM_PART_OWN ||
        key.data[STREAM_OWN_BYTES - 1] != STREAM_OWN_GENERATION ||
        key.data[STREAM_GEN_BYTES - 1] != STREAM_GEN_RANGE || value.len < sizeof(ret_row->live)) {
        return false;
    }
    *ret_row = (struct stream_live_bitmap){
        .id = get_u64_be(key.data + 1),
        .row_generation = get_u64_be(key.data + STREAM_OWN_BYTES),
        .first = get_u64_be(key.data + STREAM_GEN_BYTES) * STREAM_RANGE,
        .live = {get_u64(value.data), get_u64(value.data + sizeof(uint64_t))}};
    return true;
}

/* ---- subjects -------------------------------------------------------------------------------- */

/* Encodes a subject's row:
 *   number | messages | last | heads[0], or `rest` if no heads | floor | head_count |
 *   delta from each head to the next, and finally to `rest` | gap_from | gap length */
void stream_subject_state_encode(const struct stream_subject_state *state, struct writer *w)
{
    write_varint(w, state->number);
    write_varint(w, state->messages);
    write_varint(w, state->last);
    write_varint(w, state->head_count > 0 ? state->heads[0] : state->rest);
    write_varint(w, state->floor);
    write_u8(w, (uint8_t)state->head_count);
    for (uint32_t i = 1; i <= state->head_count; i++) {
        uint64_t next = i < state->head_count ? state->heads[i] : state->rest;
        write_varint(w, next - state->heads[i - 1]);
    }
    write_varint(w, state->gap_from);
    write_varint(w, state->gap_to - state->gap_from);
    if (state->marker != 0 || state->tombstone != 0) {
        write_varint(w, state->marker);
        write_varint(w, state->tombstone);
    }
}

static bool read_subject_info(struct reader *r, struct stream_subject_info *subject)
{
    uint64_t number = read_varint(r);
    subject->number = (uint32_t)number;
    subject->messages = read_varint(r);
    subject->last = read_varint(r);
    subject->first = read_varint(r);
    return reader_ok(r) && number > 0 && number <= UINT32_MAX && subject->messages > 0;
}

bool stream_subject_decode(struct bytes value, struct stream_subject_info *subject)
{
    struct reader r = reader_of(value);
    return read_subject_info(&r, subject);
}

bool stream_subject_state_decode(struct bytes value, struct stream_subject_state *state)
{
    struct reader r = reader_of(value);
    struct stream_subject_info subject;
    bool is_valid = read_subject_info(&r, &subject);
    state->number = subject.number;
    state->messages = subject.messages;
    state->last = subject.last;
    state->rest = subject.first;
    state->floor = read_varint(&r);
    state->head_count = read_u8(&r);
    if (!is_valid || state->head_count > min_u64(STREAM_HEADS, state->messages)) {
        return false;
    }
    for (uint32_t i = 0; i < state->head_count; i++) {
        state->heads[i] = state->rest;
        state->rest += read_varint(&r);
    }
    state->gap_from = read_varint(&r);
    state->gap_to = state->gap_from + read_varint(&r);
    const bool has_markers = reader_left(&r) > 0;
    state->marker = has_markers ? read_varint(&r) : 0;
    state->tombstone = has_markers ? read_varint(&r) : 0;
    return apply_body_whole(&r);
}
