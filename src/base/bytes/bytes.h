/* Provides byte slices, integers with a fixed byte order, decode cursors and growable bounded
 * buffers.
 *
 * A struct bytes borrows its memory; a struct buf owns its memory. Integers on disk and between
 * nodes are little-endian; protocols that need big-endian use the _be functions.
 *
 * Invariants:
 *   1. buf: len <= cap <= max, and data is NULL only while cap is 0.
 *   2. reader: position <= end. After the first failure nothing is left to read, every read returns
 *      zero values and reader_ok() stays false. A decoder therefore needs to check only once, at
 *      its end, and a loop over the remaining bytes terminates. */
#ifndef BYTES_BYTES_H
#define BYTES_BYTES_H

#include "check/check.h"
#include "err/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* The number of elements of an array (not of a pointer to one). */
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static inline uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* A borrowed sequence of bytes, not zero-terminated. `data` may be NULL only when `len` is 0. */
struct bytes {
    const uint8_t *data;
    size_t len;
};

/* A slice of a string literal. */
#define BYTES_LITERAL(literal) ((struct bytes){(const uint8_t *)("" literal), sizeof(literal) - 1})

/* printf helper: printf("%.*s", BYTES_PRINT(slice)). */
#define BYTES_PRINT(slice) (int)(slice).len, (const char *)(slice).data

static inline struct bytes bytes_of(const void *data, size_t len)
{
    return (struct bytes){(const uint8_t *)data, len};
}

static inline struct bytes bytes_of_str(const char *text)
{
    return (struct bytes){(const uint8_t *)text, strlen(text)};
}

/* Copies the slice to `dest`. Unlike memcpy, accepts an empty slice whose data is NULL. */
static inline void bytes_copy(void *dest, struct bytes slice)
{
    if (slice.len > 0) {
        memcpy(dest, slice.data, slice.len);
    }
}

/* Returns the rest of the slice, starting at `offset` (offset <= len). */
static inline struct bytes bytes_from(struct bytes slice, size_t offset)
{
    CHECK(offset <= slice.len);
    /* Adding even 0 to a null pointer is undefined (C17 6.5.6). */
    return offset == 0 ? slice : (struct bytes){slice.data + offset, slice.len - offset};
}

bool bytes_eq(struct bytes a, struct bytes b);
bool bytes_eq_str(struct bytes a, const char *text);
/* True if the slices are equal, ignoring the case of ASCII letters. */
bool bytes_eq_nocase(struct bytes a, struct bytes b);
/* Compares the slices like memcmp and returns <0, 0 or >0. If one slice is a prefix of the other,
 * the shorter slice sorts first. */
int bytes_cmp(struct bytes a, struct bytes b);
bool bytes_has_prefix(struct bytes slice, struct bytes prefix);
/* Returns the offset of the first occurrence of `byte`, or the slice's length if there is none. */
size_t bytes_find(struct bytes slice, uint8_t byte);
/* Copies the slice into `dest` and adds a terminating zero. Returns ERR_TOO_LARGE if the slice and
 * the zero do not fit. */
ERR_CHECKED enum err bytes_to_cstr(struct bytes slice, char *dest, size_t dest_size);

static inline void put_u16(uint8_t *p, uint16_t v)
{
    memcpy(p, &v, sizeof(v));
}

static inline void put_u32(uint8_t *p, uint32_t v)
{
    memcpy(p, &v, sizeof(v));
}

static inline void put_u64(uint8_t *p, uint64_t v)
{
    memcpy(p, &v, sizeof(v));
}

static inline uint16_t get_u16(const uint8_t *p)
{
    uint16_t v;
    memcpy(&v, p, sizeof(v));
    return v;
}

static inline uint32_t get_u32(const uint8_t *p)
{
    uint32_t v;
    memcpy(&v, p, sizeof(v));
    return v;
}

static inline uint64_t get_u64(const uint8_t *p)
{
    uint64_t v;
    memcpy(&v, p, sizeof(v));
    return v;
}

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the disk format is little-endian");

/* Big-endian accessors. Keys use them, because big-endian integers sort numerically when compared
 * as bytes. */
static inline void put_u32_be(uint8_t *p, uint32_t v)
{
    put_u32(p, __builtin_bswap32(v));
}

static inline void put_u64_be(uint8_t *p, uint64_t v)
{
    put_u64(p, __builtin_bswap64(v));
}

static inline uint32_t get_u32_be(const uint8_t *p)
{
    return __builtin_bswap32(get_u32(p));
}

static inline uint64_t get_u64_be(const uint8_t *p)
{
    return __builtin_bswap64(get_u64(p));
}

/* Decode cursor over borrowed bytes. */
struct reader {
    const uint8_t *at;
    const uint8_t *end;
    bool failed;
};

static inline struct reader reader_of(struct bytes slice)
{
    return (struct reader){slice.data, slice.len == 0 ? slice.data : slice.data + slice.len, false};
}

static inline bool reader_ok(const struct reader *r)
{
    return !r->failed;
}

static inline size_t reader_left(const struct reader *r)
{
    return r->at == r->end ? 0 : (size_t)(r->end - r->at);
}

/* Consumes the next `len` bytes and returns a pointer to them. If fewer bytes remain, marks the
 * reader as failed and returns NULL. */
static inline const uint8_t *reader_take(struct reader *r, size_t len)
{
    const uint8_t *start = r->at;
    if (r->failed || len > reader_left(r)) {
        r->failed = true;
        r->at = r->end;
        return NULL;
    }
    r->at = len > 0 ? start + len : start;
    return start;
}

/* The integer readers (like the integer writers) are inline because every message and table row is
 * made of integers. */
static inline uint8_t read_u8(struct reader *r)
{
    const uint8_t *p = reader_take(r, 1);
    return p == NULL ? 0 : *p;
}

static inline uint16_t read_u16(struct reader *r)
{
    const uint8_t *p = reader_take(r, sizeof(uint16_t));
    return p == NULL ? 0 : get_u16(p);
}

static inline uint32_t read_u32(struct reader *r)
{
    const uint8_t *p = reader_take(r, sizeof(uint32_t));
    return p == NULL ? 0 : get_u32(p);
}

static inline uint64_t read_u64(struct reader *r)
{
    const uint8_t *p = reader_take(r, sizeof(uint64_t));
    return p == NULL ? 0 : get_u64(p);
}

/* Reads a LEB128 varint of at most 10 bytes. A longer or overflowing value marks the reader as
 * failed. */
uint64_t read_varint(struct reader *r);
/* Consumes and returns the next `len` bytes, borrowed from the input. */
struct bytes read_raw(struct reader *r, size_t len);
/* Reads a varint length, then that many bytes. A length above `max` marks the reader as failed. */
struct bytes read_blob(struct reader *r, size_t max);

/* A growable buffer with a hard size limit. Its memory is allocated through mem.h. */
struct buf {
    uint8_t *data;
    size_t len;
    size_t cap;
    size_t max;
};

/* Initializes an empty buffer without allocating. `max` is the size limit in bytes and must be >
 * 0. */
void buf_init(struct buf *b, size_t max);
/* Frees the memory; the buffer may be used again. Accepts NULL. */
void buf_done(struct buf *b);

/* Empties the buffer but keeps its memory. */
static inline void buf_clear(struct buf *b)
{
    b->len = 0;
}

/* Empties the buffer for reuse. Also frees its memory if the capacity exceeds `keep` bytes. */
void buf_recycle(struct buf *b, size_t keep);
/* Frees the memory of a buffer that is empty and has grown beyond a few kilobytes. */
void buf_release_if_empty(struct buf *b);

static inline struct bytes buf_bytes(const struct buf *b)
{
    return (struct bytes){b->data, b->len};
}

/* Grows the buffer. This is the slow path of buf_reserve, used when the capacity is too small. */
ERR_CHECKED enum err buf_grow(struct buf *b, size_t extra);

/* Ensures capacity for `extra` more bytes after `len`. The caller fills them and then increases
 * `len`. Returns ERR_FULL if the size would exceed `max`. */
ERR_CHECKED static inline enum err buf_reserve(struct buf *b, size_t extra)
{
    return extra <= b->cap - b->len ? ERR_OK : buf_grow(b, extra);
}

/* Appends a copy of the slice. If it does not fit, appends nothing and returns ERR_FULL. The slice
 * must not point into this buffer. */
ERR_CHECKED static inline enum err buf_append(struct buf *b, struct bytes slice)
{
    enum err err = buf_reserve(b, slice.len);
    if (err == ERR_OK && slice.len > 0) {
        memcpy(b->data + b->len, slice.data, slice.len);
        b->len += slice.len;
    }
    return err;
}

/* Appends printf-style formatted text, without a terminating zero. If the text does not fit,
 * appends nothing and returns ERR_FULL. */
ERR_CHECKED enum err buf_printf(struct buf *b, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Drops the first count bytes (count <= len), moving the rest down. */
void buf_consume(struct buf *b, size_t count);

/* An encoder that appends to a buffer. It records the first error, after which writes do
 * nothing. */
struct writer {
    struct buf *to;
    enum err err;
};

static inline struct writer writer_of(struct buf *to)
{
    return (struct writer){to, ERR_OK};
}

/* Empties the buffer and returns a writer for it. */
static inline struct writer writer_of_cleared_buf(struct buf *to)
{
    buf_clear(to);
    return writer_of(to);
}

/* Appends `len` bytes for the caller to fill, and returns a pointer to them. Returns NULL if the
 * buffer is full or an earlier write failed. */
static inline uint8_t *writer_take(struct writer *w, size_t len)
{
    if (w->err == ERR_OK) {
        w->err = buf_reserve(w->to, len);
    }
    if (w->err != ERR_OK) {
        return NULL;
    }
    uint8_t *start = w->to->data + w->to->len;
    w->to->len += len;
    return start;
}

static inline void write_u8(struct writer *w, uint8_t v)
{
    uint8_t *p = writer_take(w, sizeof(v));
    if (p != NULL) {
        *p = v;
    }
}

static inline void write_u16(struct writer *w, uint16_t v)
{
    uint8_t *p = writer_take(w, sizeof(v));
    if (p != NULL) {
        put_u16(p, v);
    }
}

static inline void write_u32(struct writer *w, uint32_t v)
{
    uint8_t *p = writer_take(w, sizeof(v));
    if (p != NULL) {
        put_u32(p, v);
    }
}

static inline void write_u64(struct writer *w, uint64_t v)
{
    uint8_t *p = writer_take(w, sizeof(v));
    if (p != NULL) {
        put_u64(p, v);
    }
}

void write_varint(struct writer *w, uint64_t v);
void write_raw(struct writer *w, struct bytes slice);
void write_blob(struct writer *w, struct bytes slice);

#endif
