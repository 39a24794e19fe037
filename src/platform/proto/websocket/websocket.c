/* Parses and builds WebSocket frames on the server side (RFC 6455 section 5). */
#include "websocket/websocket.h"

#include "check/check.h"

enum {
    /* Bits in the first byte of a frame header. */
    FINAL = 0x80,
    RESERVED = 0x70,
    OPCODE = 0x0f,
    CONTROL = 0x08,
    /* Bits and length codes in the second byte of a frame header. */
    MASKED = 0x80,
    LENGTH = 0x7f,
    LENGTH_16 = 126,
    LENGTH_64 = 127,
    MASK_BYTES = 4
};

static size_t extended_length_size(const uint8_t *head)
{
    return (head[1] & LENGTH) == LENGTH_64 ? 8 : (head[1] & LENGTH) == LENGTH_16 ? 2 : 0;
}

/* True if the first two bytes of the frame header are valid for a client frame at this point in the
 * stream. */
static bool is_valid_frame_start(const struct websocket_reader *reader)
{
    const uint8_t *head = reader->head;
    int opcode = head[0] & OPCODE;
    if ((head[0] & RESERVED) != 0 || (head[1] & MASKED) == 0) {
        return false;
    }
    if ((opcode & CONTROL) != 0) {
        return opcode <= WEBSOCKET_PONG && (head[0] & FINAL) != 0 &&
               extended_length_size(head) == 0;
    }
    return opcode <= WEBSOCKET_BINARY &&
           (opcode == WEBSOCKET_CONTINUATION) == reader->is_in_message;
}

static enum err parse_header_byte(struct websocket_reader *reader, uint8_t byte)
{
    const uint8_t *head = reader->head;
    reader->head[reader->head_len++] = byte;
    if (reader->head_len == 2 && !is_valid_frame_start(reader)) {
        return ERR_BAD_INPUT;
    }
    if (reader->head_len < 2 + extended_length_size(head) + MASK_BYTES) {
        return ERR_OK;
    }
    reader->len = extended_length_size(head) == 0 ? head[1] & LENGTH : 0;
    for (size_t i = 0; i < extended_length_size(head); i++) {
        reader->len = reader->len << 8 | head[2 + i];
    }
    reader->at = 0;
    reader->is_in_frame = true;
    return reader->len > INT64_MAX ? ERR_BAD_INPUT : ERR_OK;
}

static void unmask_payload(struct websocket_reader *reader, struct bytes part, struct buf *to)
{
    const uint8_t *mask = reader->head + reader->head_len - MASK_BYTES;
    struct writer w = writer_of(to);
    uint8_t *plain = (reader->head[0] & CONTROL) != 0 ? reader->control.data + reader->at
                                                      : writer_take(&w, part.len);
    CHECK(plain != NULL);
    for (size_t i = 0; i < part.len; i++) {
        plain[i] = part.data[i] ^ mask[(reader->at + i) % MASK_BYTES];
    }
    reader->at += part.len;
}

static void end_frame(struct websocket_reader *reader)
{
    int opcode = reader->head[0] & OPCODE;
    if (opcode == WEBSOCKET_PING) {
        reader->ping = reader->control;
        reader->ping.len = (uint8_t)reader->len;
        reader->is_pinged = true;
    } else if ((opcode & CONTROL) == 0) {
        reader->is_in_message = (reader->head[0] & FINAL) == 0;
    }
    reader->is_closed = opcode == WEBSOCKET_CLOSE;
    reader->is_in_frame = false;
    reader->head_len = 0;
}

enum err websocket_read(struct websocket_reader *reader, struct bytes input, struct buf *to)
{
    while (input.len > 0 && !reader->is_closed) {
        size_t used = 1;
        if (reader->is_in_frame) {
            uint64_t left = reader->len - reader->at;
            used = left < input.len ? (size_t)left : input.len;
            unmask_payload(reader, bytes_of(input.data, used), to);
        } else if (parse_header_byte(reader, input.data[0]) != ERR_OK) {
            return ERR_BAD_INPUT;
        }
        input = bytes_from(input, used);
        if (reader->is_in_frame && reader->at == reader->len) {
            end_frame(reader);
        }
    }
    return ERR_OK;
}

size_t websocket_write_head(enum websocket_opcode opcode, uint64_t len,
                            uint8_t head[WEBSOCKET_HEAD_MAX])
{
    head[0] = (uint8_t)(FINAL | opcode);
    head[1] = len < LENGTH_16 ? (uint8_t)len : len <= UINT16_MAX ? LENGTH_16 : LENGTH_64;
    size_t count = extended_length_size(head);
    for (size_t i = 0; i < count; i++) {
        head[2 + i] = (uint8_t)(len >> 8 * (count - 1 - i));
    }
    return 2 + count;
}

struct bytes websocket_build_control_frame(enum websocket_opcode opcode, struct bytes payload,
                                           uint8_t buffer[WEBSOCKET_CONTROL_FRAME_MAX])
{
    CHECK(payload.len <= WEBSOCKET_CONTROL_MAX);
    size_t len = websocket_write_head(opcode, payload.len, buffer);
    bytes_copy(buffer + len, payload);
    return bytes_of(buffer, len + payload.len);
}
