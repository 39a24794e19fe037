/* Encodes rows into the bytes of a snapshot file, one chunk at a time, and predicts the size of
 * such a file. The same rows always give the same bytes. */
#include "store/snapshot_priv.h"

#include "check/check.h"
#include "crc/crc32c.h"

void snapshot_trailer_add_chunk(struct snapshot_trailer *trailer,
                                const struct snapshot_chunk *chunk,
                                const uint8_t raw[SNAPSHOT_CHUNK_HEADER], struct bytes payload)
{
    trailer->file_crc = crc32c(trailer->file_crc, raw, SNAPSHOT_CHUNK_HEADER);
    trailer->file_crc = crc32c(trailer->file_crc, payload.data, payload.len);
    trailer->chunks++;
    trailer->rows += chunk->rows;
    trailer->payload_bytes += chunk->payload_len;
}

enum err snapshot_pack_begin(struct snapshot_pack *pack, const struct snapshot_header *header)
{
    *pack = (struct snapshot_pack){.has_base = header->base.index != 0};
    buf_init(&pack->piece, SNAPSHOT_CHUNK_HEADER + SNAPSHOT_PAYLOAD_MAX + SNAPSHOT_TRAILER);
    TRY(snapshot_header_encode(header, &pack->piece));
    pack->trailer.file_crc = crc32c(0, pack->piece.data, pack->piece.len);
    return ERR_OK;
}

void snapshot_pack_done(struct snapshot_pack *pack)
{
    buf_done(&pack->piece);
}

struct bytes snapshot_pack_ready(const struct snapshot_pack *pack)
{
    return pack->rows == 0 ? buf_bytes(&pack->piece) : (struct bytes){NULL, 0};
}

static void finish_chunk(struct snapshot_pack *pack)
{
    struct bytes payload = bytes_from(buf_bytes(&pack->piece), SNAPSHOT_CHUNK_HEADER);
    const struct snapshot_chunk chunk = {.number = pack->trailer.chunks,
                                         .rows = pack->rows,
                                         .payload_len = (uint32_t)payload.len,
                                         .payload_crc = crc32c(0, payload.data, payload.len)};
    snapshot_chunk_encode(&chunk, pack->piece.data);
    snapshot_trailer_add_chunk(&pack->trailer, &chunk, pack->piece.data, payload);
    pack->rows = 0;
}

enum err snapshot_pack_row(struct snapshot_pack *pack, struct bytes key, const struct bytes *value)
{
    static const uint8_t blank_header[SNAPSHOT_CHUNK_HEADER];
    CHECK(value != NULL || pack->has_base);
    if (pack->rows == 0) {
        buf_clear(&pack->piece);
    }
    struct writer w = writer_of(&pack->piece);
    if (pack->rows++ == 0) {
        write_raw(&w, bytes_of(blank_header, sizeof(blank_header)));
    }
    write_blob(&w, bytes_from(key, TABLE_GROUP_BYTES));
    if (pack->has_base) {
        write_u8(&w, value != NULL ? SNAPSHOT_ROW_PUT : SNAPSHOT_ROW_REMOVED);
    }
    if (value != NULL) {
        write_blob(&w, *value);
    }
    /* table_put never accepts a row this large, so the state must be corrupt. */
    if (w.err == ERR_FULL || pack->piece.len > SNAPSHOT_CHUNK_HEADER + SNAPSHOT_PAYLOAD_MAX) {
        return ERR_CORRUPT;
    }
    if (w.err == ERR_OK && pack->piece.len >= SNAPSHOT_CHUNK_BYTES) {
        finish_chunk(pack);
    }
    return w.err;
}

enum err snapshot_pack_end(struct snapshot_pack *pack, const struct table_digest *digest)
{
    uint8_t raw[SNAPSHOT_TRAILER];
    if (pack->rows > 0) {
        finish_chunk(pack);
    } else {
        buf_clear(&pack->piece);
    }
    pack->trailer.digest = *digest;
    snapshot_trailer_encode(&pack->trailer, raw);
    return buf_append(&pack->piece, bytes_of(raw, sizeof(raw)));
}

/* ---- sizes ----------------------------------------------------------------------------------- */

static uint64_t encoded_blob_size(size_t len)
{
    uint64_t size = len + 1;
    for (size_t left = len >> 7; left > 0; left >>= 7) {
        size++;
    }
    return size;
}

uint64_t snapshot_row_size(struct bytes key, struct bytes value)
{
    return encoded_blob_size(key.len - TABLE_GROUP_BYTES) + encoded_blob_size(value.len);
}

struct snapshot_size_accumulator snapshot_empty_size(const struct raft_snapshot_meta *meta)
{
    struct buf header;
    buf_init(&header, SNAPSHOT_HEADER_MAX);
    /* the buffer is large enough for any configuration */
    CHECK_OK(snapshot_header_encode(&(struct snapshot_header){.meta = *meta}, &header));
    struct snapshot_size_accumulator size = {.bytes = header.len + SNAPSHOT_TRAILER};
    buf_done(&header);
    return size;
}

void snapshot_size_add_row(struct snapshot_size_accumulator *size, struct bytes key,
                           struct bytes value)
{
    uint64_t more = snapshot_row_size(key, value) + (size->chunk == 0 ? SNAPSHOT_CHUNK_HEADER : 0);
    size->rows++;
    size->bytes += more;
    size->chunk = size->chunk + more >= SNAPSHOT_CHUNK_BYTES ? 0 : size->chunk + more;
}
