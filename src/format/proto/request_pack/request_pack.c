/* Encodes and decodes the packs of the access log. See request_pack.h. */
#include "request_pack/request_pack.h"

enum {
    AT_SIZE = 0,
    AT_LINE_BYTES = 4,
    AT_TIME = 8,
    AT_LAST_ENTRY = 16,
    HEAD_BYTES = 17,
    CHANGED_MASK = (1 << REQUEST_TEXTS) - 1
};

/* ---- writing --------------------------------------------------------------------------------- */

static inline uint8_t *put_varint(uint8_t *at, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) {
        *at++ = (uint8_t)(value | 0x80);
    }
    *at++ = (uint8_t)value;
    return at;
}

/* Compares like bytes_eq. The texts are short, so a call to memcmp would take most of the time. */
static inline bool is_same_text(struct bytes a, struct bytes b)
{
    if (a.len != b.len) {
        return false;
    }
    uint64_t difference = 0;
    if (a.len < sizeof(uint64_t)) {
        for (size_t i = 0; i < a.len; i++) {
            difference |= a.data[i] ^ b.data[i];
        }
        return difference == 0;
    }
    const size_t last = a.len - sizeof(uint64_t);
    for (size_t i = 0; i < last; i += sizeof(uint64_t)) {
        difference |= get_u64(a.data + i) ^ get_u64(b.data + i);
    }
    return difference == 0 && get_u64(a.data + last) == get_u64(b.data + last);
}

/* Counts one more entry in the last pack, or starts a pack if that is not possible. */
static void extend_or_start_pack(struct access_log_pack_writer *packer, uint64_t time_ms)
{
    uint8_t *pack = packer->pack;
    if (pack != NULL && get_u64(pack + AT_TIME) == time_ms &&
        pack[AT_LAST_ENTRY] < REQUEST_PACK_ENTRIES_MAX - 1) {
        pack[AT_LAST_ENTRY]++;
        return;
    }
    pack = packer->end;
    memset(pack, 0, HEAD_BYTES);
    put_u64(pack + AT_TIME, time_ms);
    *packer = (struct access_log_pack_writer){.pack = pack, .end = pack + HEAD_BYTES};
}

void request_packer_add(struct access_log_pack_writer *packer, const struct request_entry *entry)
{
    extend_or_start_pack(packer, entry->time_ms);
    uint8_t *at = packer->end + sizeof(uint16_t);
    if ((entry->flags & REQUEST_HAS_TRACE) != 0) {
        memcpy(at, entry->trace_id, REQUEST_TRACE_ID_BYTES);
        memcpy(at + REQUEST_TRACE_ID_BYTES, entry->span_id, REQUEST_SPAN_ID_BYTES);
        at += REQUEST_TRACE_ID_BYTES + REQUEST_SPAN_ID_BYTES;
    }
    if ((entry->flags & REQUEST_HAS_PARENT) != 0) {
        memcpy(at, entry->parent_id, REQUEST_SPAN_ID_BYTES);
        at += REQUEST_SPAN_ID_BYTES;
    }
    unsigned changed = 0;
    size_t text_bytes = 0;
    for (unsigned i = 0; i < REQUEST_TEXTS; i++) {
        const struct bytes text = entry->texts[i];
        text_bytes += text.len;
        CHECK(text_bytes <= REQUEST_TEXTS_BYTES_MAX);
        if (!is_same_text(text, packer->texts[i])) {
            changed |= 1u << i;
            at = put_varint(at, text.len);
            bytes_copy(at, text);
            packer->texts[i] = bytes_of(at, text.len);
            at += text.len;
        }
    }
    for (size_t i = 0; i < REQUEST_NUMBERS; i++) {
        at = put_varint(at, entry->numbers[i]);
    }
    uint8_t *pack = packer->pack;
    put_u16(packer->end, (uint16_t)(changed | entry->flags << REQUEST_TEXTS));
    put_u32(pack + AT_SIZE, (uint32_t)(at - pack));
    put_u32(pack + AT_LINE_BYTES,
            get_u32(pack + AT_LINE_BYTES) + (uint32_t)request_line_json_size(entry));
    packer->end = at;
}

/* ---- reading --------------------------------------------------------------------------------- */

bool request_pack_next(struct bytes *packs, struct request_pack *ret_pack)
{
    if (packs->len < HEAD_BYTES) {
        return false;
    }
    const uint8_t *head = packs->data;
    const struct request_pack pack = {.whole = bytes_of(head, get_u32(head + AT_SIZE)),
                                      .time_ms = get_u64(head + AT_TIME),
                                      .count = head[AT_LAST_ENTRY] + 1u,
                                      .line_bytes = get_u32(head + AT_LINE_BYTES)};
    if (pack.whole.len < HEAD_BYTES || pack.whole.len > packs->len ||
        pack.line_bytes > pack.count * REQUEST_LINE_BYTES_MAX) {
        return false;
    }
    *packs = bytes_from(*packs, pack.whole.len);
    *ret_pack = pack;
    return true;
}

void request_cursor_init(struct request_cursor *cursor, const struct request_pack *pack)
{
    *cursor = (struct request_cursor){.entry = {.time_ms = pack->time_ms},
                                      .from = reader_of(bytes_from(pack->whole, HEAD_BYTES)),
                                      .left = pack->count};
}

/* Reads a varint, with an inline path for the values below 16,384. */
static inline uint64_t read_short_varint(struct reader *from)
{
    const uint8_t *at = from->at;
    if (reader_left(from) < 2 || (at[0] & at[1]) >= 0x80) {
        return read_varint(from);
    }
    if (at[0] < 0x80) {
        from->at += 1;
        return at[0];
    }
    from->at += 2;
    return (at[0] & 0x7fu) | (unsigned)at[1] << 7;
}

static inline void read_id(struct reader *from, uint8_t *id, size_t size)
{
    const uint8_t *stored = reader_take(from, size);
    if (stored != NULL) {
        memcpy(id, stored, size);
    }
}

bool request_cursor_next(struct request_cursor *cursor)
{
    struct request_entry *entry = &cursor->entry;
    struct reader *from = &cursor->from;
    if (cursor->left == 0) {
        return false;
    }
    const unsigned bits = read_u16(from);
    cursor->changed = bits & CHANGED_MASK;
    entry->flags = bits >> REQUEST_TEXTS;
    if ((entry->flags & REQUEST_HAS_TRACE) != 0) {
        read_id(from, entry->trace_id, REQUEST_TRACE_ID_BYTES);
        read_id(from, entry->span_id, REQUEST_SPAN_ID_BYTES);
    } else if ((entry->flags & REQUEST_ID_IS_TRACE_ID) != 0) {
        return false;
    }
    if ((entry->flags & REQUEST_HAS_PARENT) != 0) {
        read_id(from, entry->parent_id, REQUEST_SPAN_ID_BYTES);
    }
    for (unsigned rest = cursor->changed; rest != 0; rest &= rest - 1) {
        struct bytes *text = &entry->texts[__builtin_ctz(rest)];
        cursor->text_bytes -= text->len;
        *text = read_blob(from, REQUEST_TEXTS_BYTES_MAX);
        cursor->text_bytes += text->len;
    }
    for (size_t i = 0; i < REQUEST_NUMBERS; i++) {
        entry->numbers[i] = read_short_varint(from);
    }
    if (!reader_ok(from) || cursor->text_bytes > REQUEST_TEXTS_BYTES_MAX) {
        return false;
    }
    cursor->left--;
    return true;
}

bool request_cursor_is_at_end(const struct request_cursor *cursor)
{
    return cursor->left == 0 && reader_left(&cursor->from) == 0;
}
