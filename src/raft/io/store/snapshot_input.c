/* Reads and validates a single snapshot file row by row. */
#include "store/snapshot_input_priv.h"

#include "store/store_priv.h"

#include "check/check.h"
#include "crc/crc32c.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

enum err snapshot_input_set_corrupt(struct snapshot_input *in, const char *problem)
{
    in->problem = problem;
    return ERR_CORRUPT;
}

static enum err read_exactly(struct snapshot_input *in, uint64_t at, void *dest, size_t len)
{
    size_t got = 0;
    if (len <= in->end - at) {
        TRY(fs_read_at(in->fd, dest, len, at, &got));
    }
    if (got < len) {
        return snapshot_input_set_corrupt(in, "the file is truncated");
    }
    return ERR_OK;
}

static enum err read_file_header(struct snapshot_input *in)
{
    uint8_t raw[SNAPSHOT_HEADER_MAX];
    size_t got = 0;
    size_t len = 0;
    TRY(fs_read_at(in->fd, raw, sizeof(raw), in->begin, &got));
    enum err err = snapshot_header_decode(bytes_of(raw, got), &in->header, &len);
    if (err != ERR_OK) {
        in->problem = err == ERR_MISMATCH ? "its format belongs to a different Flotilla version"
                                          : "its header is corrupt";
        return err;
    }
    in->at = in->begin + len;
    in->seen.file_crc = crc32c(0, raw, len);
    if (in->end - in->begin < len + SNAPSHOT_TRAILER) {
        return snapshot_input_set_corrupt(in, "the file is truncated");
    }
    return ERR_OK;
}

enum err snapshot_input_open(struct snapshot_input *in, int fd, const char *name,
                             const struct snapshot_part *part)
{
    struct stat st;
    *in = (struct snapshot_input){.fd = fd};
    buf_init(&in->payload, SNAPSHOT_PAYLOAD_MAX);
    CHECK_OK(bytes_to_cstr(bytes_of_str(name), in->name, sizeof(in->name)));
    if (fstat(fd, &st) != 0) {
        return err_from_errno(errno);
    }
    in->begin = part != NULL ? part->offset : 0;
    in->end = part != NULL ? part->offset + part->size : (uint64_t)st.st_size;
    return read_file_header(in);
}

void snapshot_input_close(struct snapshot_input *in)
{
    buf_done(&in->payload);
    (void)close(in->fd);
}

enum err snapshot_input_read_trailer(struct snapshot_input *in)
{
    uint8_t raw[SNAPSHOT_TRAILER];
    in->piece = in->end - SNAPSHOT_TRAILER;
    enum err err = read_exactly(in, in->piece, raw, sizeof(raw));
    if (err == ERR_OK && snapshot_trailer_decode(raw, &in->trailer) != ERR_OK) {
        return snapshot_input_set_corrupt(in, "its trailer is corrupt");
    }
    return err;
}

static enum err verify_trailer(struct snapshot_input *in)
{
    if (in->end - in->at < SNAPSHOT_TRAILER) {
        in->piece = in->at;
        return snapshot_input_set_corrupt(in, "the file is truncated");
    }
    TRY(snapshot_input_read_trailer(in));
    if (in->trailer.chunks != in->seen.chunks || in->trailer.rows != in->seen.rows ||
        in->trailer.payload_bytes != in->seen.payload_bytes) {
        return snapshot_input_set_corrupt(in, "its counts are wrong");
    }
    if (in->trailer.file_crc != in->seen.file_crc) {
        return snapshot_input_set_corrupt(in, "its checksum is wrong");
    }
    in->at = in->end;
    in->has_ended = true;
    return ERR_OK;
}

static enum err read_chunk_payload(struct snapshot_input *in, const struct snapshot_chunk *chunk)
{
    if (chunk->payload_len > in->end - in->at) {
        return snapshot_input_set_corrupt(in, "the file is truncated");
    }
    buf_clear(&in->payload);
    TRY(buf_reserve(&in->payload, chunk->payload_len));
    TRY(read_exactly(in, in->at, in->payload.data, chunk->payload_len));
    in->at += chunk->payload_len;
    in->payload.len = chunk->payload_len;
    if (crc32c(0, in->payload.data, in->payload.len) != chunk->payload_crc) {
        return snapshot_input_set_corrupt(in, "a chunk's rows are corrupt");
    }
    return ERR_OK;
}

static enum err read_next_chunk(struct snapshot_input *in)
{
    uint8_t raw[SNAPSHOT_CHUNK_HEADER];
    struct snapshot_chunk chunk;
    in->piece = in->at;
    TRY(read_exactly(in, in->at, raw, sizeof(raw)));
    if (snapshot_chunk_decode(raw, &chunk) != ERR_OK) {
        return snapshot_input_set_corrupt(in, "a chunk's header is corrupt");
    }
    if (chunk.number != in->seen.chunks || chunk.rows == 0) {
        return snapshot_input_set_corrupt(in, "a chunk is missing or out of place");
    }
    in->at += sizeof(raw);
    TRY(read_chunk_payload(in, &chunk));
    snapshot_trailer_add_chunk(&in->seen, &chunk, raw, buf_bytes(&in->payload));
    in->rest = reader_of(buf_bytes(&in->payload));
    in->rows_left = chunk.rows;
    return ERR_OK;
}

/* Decodes the next row of the chunk. Keys must be strictly ascending, which also guarantees that
 * they are unique. */
static enum err decode_next_row(struct snapshot_input *in)
{
    struct reader *r = &in->rest;
    struct bytes key = read_blob(r, TABLE_STORED_KEY_MAX - TABLE_GROUP_BYTES);
    uint8_t kind = in->header.base.index != 0 ? read_u8(r) : SNAPSHOT_ROW_PUT;
    in->is_removed = kind == SNAPSHOT_ROW_REMOVED;
    in->value = in->is_removed ? (struct bytes){NULL, 0} : read_blob(r, SNAPSHOT_ROW_MAX);
    if (!reader_ok(r) || key.len == 0 || kind > SNAPSHOT_ROW_PUT) {
        return snapshot_input_set_corrupt(in, "a row is malformed");
    }
    struct bytes last = bytes_of(in->key, in->key_len);
    if (in->key_len > 0 && bytes_cmp(bytes_from(last, TABLE_GROUP_BYTES), key) >= 0) {
        return snapshot_input_set_corrupt(in, "its rows are out of order");
    }
    put_u32_be(in->key, in->header.group);
    memcpy(in->key + TABLE_GROUP_BYTES, key.data, key.len);
    in->key_len = TABLE_GROUP_BYTES + key.len;
    if (--in->rows_left == 0 && reader_left(r) > 0) {
        return snapshot_input_set_corrupt(in, "a chunk has extra bytes after its rows");
    }
    return ERR_OK;
}

/* The trailer is located from the file's size alone, so a corrupt length field cannot hide it. */
bool snapshot_input_is_before_chunk(const struct snapshot_input *in)
{
    return in->rows_left == 0 && in->end - in->at > SNAPSHOT_TRAILER;
}

enum err snapshot_input_next_row(struct snapshot_input *in)
{
    CHECK(!in->has_ended);
    if (snapshot_input_is_before_chunk(in)) {
        TRY(read_next_chunk(in));
    }
    return in->rows_left > 0 ? decode_next_row(in) : verify_trailer(in);
}
