/* Reads and writes WebSocket frames (RFC 6455 section 5) on the server side.
 *
 * This module is for protocols that are a byte stream. It does not report message boundaries,
 * treats text and binary messages alike, and buffers only control frames. Extensions are not
 * supported.
 *
 * Invariant: the result of reading depends only on the bytes, not on how they were split across
 * calls. */
#ifndef WEBSOCKET_WEBSOCKET_H
#define WEBSOCKET_WEBSOCKET_H

#include "bytes/bytes.h"

enum {
    WEBSOCKET_HEAD_MAX = 14,
    WEBSOCKET_CONTROL_MAX = 125, /* maximum payload bytes of a control frame */
    WEBSOCKET_CONTROL_FRAME_MAX = WEBSOCKET_HEAD_MAX + WEBSOCKET_CONTROL_MAX,
    /* Status codes for closing a connection (RFC 6455 section 7.4.1). */
    WEBSOCKET_NORMAL = 1000,
    WEBSOCKET_GOING_AWAY = 1001,
    WEBSOCKET_PROTOCOL_ERROR = 1002
};

enum websocket_opcode {
    WEBSOCKET_CONTINUATION = 0,
    WEBSOCKET_TEXT = 1,
    WEBSOCKET_BINARY = 2,
    WEBSOCKET_CLOSE = 8,
    WEBSOCKET_PING = 9,
    WEBSOCKET_PONG = 10
};

struct websocket_control_payload {
    uint8_t len;
    uint8_t data[WEBSOCKET_CONTROL_MAX];
};

/* State of the frame parser for one connection. Zero-initialize it before use. */
struct websocket_reader {
    bool is_closed; /* the client sent a Close frame; further input is ignored */
    /* A Ping frame arrived. The caller clears this flag and sends a Pong with the payload in
     * `ping`, which is from the latest Ping (RFC 6455 section 5.5.3). */
    bool is_pinged;
    struct websocket_control_payload ping;
    /* private: */
    struct websocket_control_payload control;
    uint8_t head[WEBSOCKET_HEAD_MAX];
    uint8_t head_len;
    bool is_in_frame;
    bool is_in_message;
    uint64_t len; /* length of the current frame's payload */
    uint64_t at;
};

/* Parses `input` and appends the payload of data frames to `to`, which must be able to grow by
 * input.len bytes. Returns ERR_BAD_INPUT if the client violates the protocol. The reader is then
 * unusable, and `to` holds the payload that came before the error. */
ERR_CHECKED enum err websocket_read(struct websocket_reader *reader, struct bytes input,
                                    struct buf *to);
/* Writes the frame header for an unfragmented message of `len` bytes. Returns the header's
 * length. */
size_t websocket_write_head(enum websocket_opcode opcode, uint64_t len,
                            uint8_t head[WEBSOCKET_HEAD_MAX]);
/* Builds a complete control frame in `buffer`, and returns the frame. */
struct bytes websocket_build_control_frame(enum websocket_opcode opcode, struct bytes payload,
                                           uint8_t buffer[WEBSOCKET_CONTROL_FRAME_MAX]);

#endif
