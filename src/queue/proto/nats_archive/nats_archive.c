/* Implements the entries of a stream's backup, and the S2 stream format around them. */
#include "nats_archive/nats_archive.h"

#include "bytes/word.h"
#include "crc/crc32c.h"

#define ARCHIVE_MAGIC    "NATSARC1"
#define S2_STREAM_ID     "S2sTwO"
#define SNAPPY_STREAM_ID "sNaPpY"

enum {
    FRAME_COMPRESSED = 0x00,
    FRAME_UNCOMPRESSED = 0x01,
    FRAME_FIRST_SKIPPABLE = 0x80,
    FRAME_STREAM_ID = 0xff,
    FRAME_CHECKSUM_BYTES = 4,
    S2_BLOCK_MAX = 4 * 1024 * 1024,
    WRITTEN_BLOCK_MAX = 64 * 1024,
    ENTRY_HEAD_MAX = 5 * 10, /* five varints */
    TAG_LITERAL = 0,
    TAG_COPY_1 = 1,
    TAG_COPY_2 = 2,
    LITERAL_INLINE_MAX = 59
};

static uint32_t frame_checksum(struct bytes plain)
{
    const uint32_t crc = crc32c(0, plain.data, plain.len);
    return (uint32_t)((crc >> 15 | (uint64_t)crc << 17) + 0xa282ead8U);
}

/* ---- writing --------------------------------------------------------------------------------- */

static void write_frame_head(struct writer *framed, uint32_t type, size_t len)
{
    write_u32(framed, type | (uint32_t)len << 8);
}

void nats_archive_write_frames(struct writer *framed, struct bytes plain)
{
    while (plain.len > 0) {
        const struct bytes block = bytes_of(plain.data, min_u64(plain.len, WRITTEN_BLOCK_MAX));
        write_frame_head(framed, FRAME_UNCOMPRESSED, FRAME_CHECKSUM_BYTES + block.len);
        write_u32(framed, frame_checksum(block));
        write_raw(framed, block);
        plain = bytes_from(plain, block.len);
    }
}

void nats_archive_write_start(struct writer *framed)
{
    write_frame_head(framed, FRAME_STREAM_ID, strlen(S2_STREAM_ID));
    write_raw(framed, BYTES_LITERAL(S2_STREAM_ID));
    nats_archive_write_frames(framed, BYTES_LITERAL(ARCHIVE_MAGIC));
}

void nats_archive_write_entry(struct writer *plain, const struct nats_archive_entry *entry)
{
    write_varint(plain, entry->name.len);
    write_varint(plain, zigzag_encode(entry->time_ns));
    write_varint(plain, entry->sequence);
    write_varint(plain, entry->headers.len);
    write_varint(plain, entry->data.len);
    write_raw(plain, entry->name);
    write_raw(plain, entry->headers);
    write_raw(plain, entry->data);
}

/* ---- S2 blocks ------------------------------------------------------------------------------- */

static size_t read_little_endian(struct reader *r, size_t count)
{
    size_t value = 0;
    for (size_t i = 0; i < count; i++) {
        value |= (size_t)read_u8(r) << 8 * i;
    }
    return value;
}

/* Returns the length of the copy that begins with `tag`. Updates `*offset`, unless the copy repeats
 * the previous offset. */
static size_t read_copy(struct reader *r, size_t tag, size_t *offset)
{
    static const size_t REPEAT_BASES[] = {4, 1 << 8, 1 << 16};
    if ((tag & 3) != TAG_COPY_1) {
        *offset = read_little_endian(r, (tag & 3) == TAG_COPY_2 ? 2 : 4);
        return 1 + (tag >> 2);
    }
    const size_t distance = (tag >> 5) << 8 | read_u8(r);
    const size_t code = tag >> 2 & 7;
    if (distance != 0) {
        *offset = distance;
    } else if (code > 4) {
        return 4 + REPEAT_BASES[code - 5] + read_little_endian(r, code - 4);
    }
    return 4 + code;
}

/* Decodes the elements of a block into exactly `size` bytes at `dest`. */
static enum err decode_block(struct reader *r, uint8_t *dest, size_t size)
{
    size_t at = 0;
    size_t offset = 0;
    while (reader_left(r) > 0) {
        const size_t tag = read_u8(r);
        if ((tag & 3) == TAG_LITERAL) {
            const size_t code = tag >> 2;
            const size_t len =
                1 + (code <= LITERAL_INLINE_MAX ? code
                                                : read_little_endian(r, code - LITERAL_INLINE_MAX));
            const struct bytes literal = read_raw(r, len);
            if (!reader_ok(r) || len > size - at) {
                return ERR_CORRUPT;
            }
            bytes_copy(dest + at, literal);
            at += len;
            continue;
        }
        const size_t len = read_copy(r, tag, &offset);
        if (!reader_ok(r) || offset == 0 || offset > at || len > size - at) {
            return ERR_CORRUPT;
        }
        for (const size_t end = at + len; at < end; at++) { /* the ranges may overlap */
            dest[at] = dest[at - offset];
        }
    }
    return at == size ? ERR_OK : ERR_CORRUPT;
}

static enum err append_data_frame(struct buf *plain, struct bytes body, bool is_compressed)
{
    struct reader r = reader_of(body);
    const uint32_t checksum = read_u32(&r);
    const uint64_t size = is_compressed ? read_varint(&r) : reader_left(&r);
    if (!reader_ok(&r) || size > S2_BLOCK_MAX) {
        return ERR_CORRUPT;
    }
    TRY(buf_reserve(plain, size + 1));
    uint8_t *dest = plain->data + plain->len;
    if (is_compressed) {
        TRY(decode_block(&r, dest, size));
    } else {
        bytes_copy(dest, read_raw(&r, size));
    }
    plain->len += size;
    return frame_checksum(bytes_of(dest, size)) == checksum ? ERR_OK : ERR_CORRUPT;
}

/* Decodes one frame of the input into reader->plain. */
static enum err decode_next_frame(struct nats_archive_reader *reader)
{
    struct reader r = reader_of(bytes_from(buf_bytes(&reader->input), reader->input_at));
    const uint32_t head = read_u32(&r);
    const uint32_t type = head & 0xff;
    if (reader_ok(&r) && !reader->has_stream_id && type != FRAME_STREAM_ID) {
        return ERR_CORRUPT;
    }
    const struct bytes body = read_raw(&r, head >> 8);
    if (!reader_ok(&r)) {
        return ERR_INCOMPLETE;
    }
    reader->input_at += sizeof(head) + body.len;
    if (type == FRAME_STREAM_ID) {
        reader->has_stream_id =
            bytes_eq_str(body, S2_STREAM_ID) || bytes_eq_str(body, SNAPPY_STREAM_ID);
        return reader->has_stream_id ? ERR_OK : ERR_CORRUPT;
    }
    if (type > FRAME_UNCOMPRESSED) {
        return type >= FRAME_FIRST_SKIPPABLE ? ERR_OK : ERR_CORRUPT;
    }
    if (reader->plain_at > 0) {
        buf_consume(&reader->plain, reader->plain_at);
        reader->plain_at = 0;
    }
    return append_data_frame(&reader->plain, body, type == FRAME_COMPRESSED);
}

/* ---- reading entries ------------------------------------------------------------------------- */

void nats_archive_reader_init(struct nats_archive_reader *reader)
{
    *reader = (struct nats_archive_reader){.input_at = 0};
    buf_init(&reader->input, 2 * (size_t)NATS_ARCHIVE_INPUT_MAX);
    buf_init(&reader->plain, ENTRY_HEAD_MAX + NATS_ARCHIVE_ENTRY_MAX + S2_BLOCK_MAX + 1);
}

void nats_archive_reader_done(struct nats_archive_reader *reader)
{
    buf_done(&reader->input);
    buf_done(&reader->plain);
}

size_t nats_archive_waiting_bytes(const struct nats_archive_reader *reader)
{
    return reader->input.len - reader->input_at;
}

enum err nats_archive_feed(struct nats_archive_reader *reader, struct bytes input)
{
    const size_t waiting = nats_archive_waiting_bytes(reader);
    if (waiting + input.len > NATS_ARCHIVE_INPUT_MAX) {
        return ERR_FULL;
    }
    if (reader->input_at > waiting) {
        buf_consume(&reader->input, reader->input_at);
        reader->input_at = 0;
    }
    return buf_append(&reader->input, input);
}

static enum err read_decoded_entry(struct nats_archive_reader *reader,
                                   struct nats_archive_entry *ret_entry)
{
    const struct bytes decoded = bytes_from(buf_bytes(&reader->plain), reader->plain_at);
    struct reader r = reader_of(decoded);
    if (!reader->has_magic && !bytes_eq_str(read_raw(&r, strlen(ARCHIVE_MAGIC)), ARCHIVE_MAGIC)) {
        return reader_ok(&r) ? ERR_UNSUPPORTED : ERR_INCOMPLETE;
    }
    struct nats_archive_entry entry;
    const uint64_t name_len = read_varint(&r);
    entry.time_ns = zigzag_decode(read_varint(&r));
    entry.sequence = read_varint(&r);
    const uint64_t headers_len = read_varint(&r);
    const uint64_t data_len = read_varint(&r);
    if (!reader_ok(&r)) {
        return decoded.len < strlen(ARCHIVE_MAGIC) + ENTRY_HEAD_MAX ? ERR_INCOMPLETE : ERR_CORRUPT;
    }
    if (max_u64(name_len, max_u64(headers_len, data_len)) > NATS_ARCHIVE_ENTRY_MAX ||
        name_len + headers_len + data_len > NATS_ARCHIVE_ENTRY_MAX) {
        return ERR_TOO_LARGE;
    }
    entry.name = read_raw(&r, name_len);
    entry.headers = read_raw(&r, headers_len);
    entry.data = read_raw(&r, data_len);
    if (!reader_ok(&r)) {
        return ERR_INCOMPLETE;
    }
    reader->has_magic = true;
    reader->plain_at += decoded.len - reader_left(&r);
    *ret_entry = entry;
    return ERR_OK;
}

enum err nats_archive_next(struct nats_archive_reader *reader, struct nats_archive_entry *ret_entry)
{
    for (;;) {
        const enum err err = read_decoded_entry(reader, ret_entry);
        if (err != ERR_INCOMPLETE) {
            return err;
        }
        TRY(decode_next_frame(reader));
    }
}
