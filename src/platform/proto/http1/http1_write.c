/* Writers: heads, chunks, dates, pieces.
 *
 * Place: proto/http1. Source: RFC 9112 sections 3, 4, 5 and 7.1, RFC 9110 section 5.6.7. */
#include "http1/http1_write.h"

#include "check/check.h"
#include "http1/http1_priv.h"
#include "text/text.h"

#include <inttypes.h>

static void fail(struct writer *w, enum err err)
{
    if (w->err == ERR_OK)
        w->err = err;
}

static bool is_target(struct bytes target)
{
    for (size_t at = 0; at < target.len; ++at) {
        if (target.data[at] <= ' ' || target.data[at] == 0x7f)
            return false;
    }
    return target.len > 0;
}

void http1_write_request_line(struct writer *w, struct bytes method, struct bytes target)
{
    if (!http1_is_token(method) || !is_target(target)) {
        fail(w, ERR_BAD_INPUT);
        return;
    }
    write_raw(w, method);
    write_u8(w, ' ');
    write_raw(w, target);
    write_raw(w, BYTES_LITERAL(" HTTP/1.1\r\n"));
}

static uint8_t *put(uint8_t *to, struct bytes slice)
{
    if (slice.len > 0)
        memcpy(to, slice.data, slice.len);
    return to + slice.len;
}

void http1_write_status_line(struct writer *w, uint16_t status)
{
    CHECK(status >= 100 && status <= 999);
    char start[] = "HTTP/1.1 000 ";
    start[9] = (char)('0' + status / 100);
    start[10] = (char)('0' + status / 10 % 10);
    start[11] = (char)('0' + status % 10);
    struct bytes phrase = http1_status_phrase(status);
    uint8_t *at = writer_take(w, sizeof(start) - 1 + phrase.len + 2);
    if (at == NULL)
        return;
    at = put(at, bytes_of(start, sizeof(start) - 1));
    at = put(at, phrase);
    (void)put(at, HTTP1_CRLF);
}

/* Sixteen bytes that the compiler handles with the vector instructions of the target. */
typedef uint8_t block __attribute__((vector_size(16)));
typedef uint32_t block_of_4 __attribute__((vector_size(16)));
typedef uint64_t block_of_8 __attribute__((vector_size(16)));

/* Returns nonzero for each byte that needs a closer look: in a name, all but letters, digits and
 * '-'; in a value, control bytes. */
static inline block unusual_in(block bytes, bool is_name)
{
    if (!is_name)
        return (block)((bytes < ' ') | (bytes == 0x7f));
    block letter = (bytes | 0x20) - 'a';
    block digit = bytes - '0';
    return (block)((letter > 'z' - 'a') & (digit > 9) & (bytes != '-'));
}

/* Copies `text` and checks it with unusual_in in the same pass. Names and values are short, so
 * overlapping loads and stores of a fixed size cost less than memcpy and a loop over the bytes. */
__attribute__((always_inline)) static inline block put_checked(uint8_t *to, struct bytes text,
                                                               bool is_name)
{
    const uint8_t *from = text.data;
    size_t len = text.len;
    block unusual = {0};
    if (len >= sizeof(block)) {
        block bytes;
        size_t last = len - sizeof(bytes);
        for (size_t at = 0; at < last; at += sizeof(bytes)) {
            memcpy(&bytes, from + at, sizeof(bytes));
            memcpy(to + at, &bytes, sizeof(bytes));
            unusual |= unusual_in(bytes, is_name);
        }
        memcpy(&bytes, from + last, sizeof(bytes));
        memcpy(to + last, &bytes, sizeof(bytes));
        unusual |= unusual_in(bytes, is_name);
    } else if (len >= 8) {
        uint64_t first = get_u64(from);
        uint64_t last = get_u64(from + len - 8);
        put_u64(to, first);
        put_u64(to + len - 8, last);
        unusual = unusual_in((block)(block_of_8){first, last}, is_name);
    } else if (len >= 4) {
        uint32_t first = get_u32(from);
        uint32_t last = get_u32(from + len - 4);
        put_u32(to, first);
        put_u32(to + len - 4, last);
        unusual = unusual_in((block)(block_of_4){first, last, first, last}, is_name);
    } else if (len > 0) {
        uint32_t all = from[0] * UINT32_C(0x0101) | (uint32_t)from[len / 2] << 16 |
                       (uint32_t)from[len - 1] << 24;
        to[0] = from[0];
        to[len / 2] = from[len / 2];
        to[len - 1] = from[len - 1];
        unusual = unusual_in((block)(block_of_4){all, all, all, all}, is_name);
    }
    return unusual;
}

void http1_write_field(struct writer *w, struct bytes name, struct bytes value)
{
    size_t len = name.len + value.len + 4;
    uint8_t *at = writer_take(w, len);
    if (at == NULL)
        return;
    block_of_8 unusual =
        (block_of_8)(put_checked(at, name, true) | put_checked(at + name.len + 2, value, false));
    (void)put(at + name.len, BYTES_LITERAL(": "));
    (void)put(at + len - 2, HTTP1_CRLF);
    bool is_plain = (unusual[0] | unusual[1]) == 0 && name.len > 0 && value.len > 0 &&
                    value.data[0] != ' ' && value.data[value.len - 1] != ' ';
    if (!is_plain && !(http1_is_token(name) && http1_is_field_value(value))) {
        w->to->len -= len;
        fail(w, ERR_BAD_INPUT);
    }
}

void http1_write_header(struct writer *w, enum http1_header id, struct bytes value)
{
    CHECK(id != HTTP1_HEADER_OTHER);
    http1_write_field(w, http1_header_name(id), value);
}

void http1_write_header_u64(struct writer *w, enum http1_header id, uint64_t value)
{
    char digits[TEXT_U64_MAX];
    http1_write_header(w, id, text_u64(value, digits));
}

/* Where the next run begins: at a field, or at the colon of one that has a gap before it. */
struct run_place {
    size_t index;
    bool at_colon;
};

/* The next run of neighbouring lines that are not in drop, up to a gap; false at the end. */
static bool next_run(const struct http1_head *head, const struct http1_field_set *drop,
                     struct run_place *at, struct http1_span *ret_run)
{
    size_t i = at->index;
    while (!at->at_colon && i < head->field_count && drop != NULL && http1_field_set_has(drop, i))
        ++i;
    if (i == head->field_count)
        return false;
    const struct http1_field *field = &head->fields[i];
    if (field->gap > 0 && !at->at_colon) {
        *at = (struct run_place){i, true};
        *ret_run = field->name;
        return true;
    }
    uint16_t begin = field->name.offset;
    if (at->at_colon)
        begin = (uint16_t)(begin + field->name.len + field->gap);
    uint16_t end = field->end;
    for (++i; i < head->field_count; ++i) {
        field = &head->fields[i];
        /* A field that was dropped while parsing leaves a hole. */
        if ((drop != NULL && http1_field_set_has(drop, i)) || field->name.offset != end ||
            field->gap > 0)
            break;
        end = field->end;
    }
    *at = (struct run_place){i, false};
    *ret_run = (struct http1_span){begin, (uint16_t)(end - begin)};
    return true;
}

void http1_write_fields(struct writer *w, const struct http1_head *head, const uint8_t *data,
                        const struct http1_field_set *drop)
{
    struct http1_span run;
    for (struct run_place at = {0, false}; next_run(head, drop, &at, &run);)
        write_raw(w, http1_span_bytes(run, data));
}

void http1_write_end(struct writer *w)
{
    write_raw(w, HTTP1_CRLF);
}

size_t http1_chunk_head(uint64_t len, uint8_t dest[HTTP1_CHUNK_HEAD_MAX])
{
    CHECK(len > 0);
    size_t digits = (size_t)(67 - __builtin_clzll(len)) / 4;
    for (size_t at = digits; at > 0; len >>= 4)
        dest[--at] = (uint8_t) "0123456789abcdef"[len & 0x0f];
    dest[digits] = '\r';
    dest[digits + 1] = '\n';
    return digits + 2;
}

void http1_write_chunk(struct writer *w, struct bytes content)
{
    if (content.len == 0)
        return;
    uint8_t head[HTTP1_CHUNK_HEAD_MAX];
    size_t head_len = http1_chunk_head(content.len, head);
    write_raw(w, (struct bytes){head, head_len});
    write_raw(w, content);
    write_raw(w, HTTP1_CRLF);
}

void http1_write_last_chunk(struct writer *w)
{
    write_raw(w, HTTP1_LAST_CHUNK);
}

static void two_digits(uint8_t *dest, uint64_t value)
{
    dest[0] = (uint8_t)('0' + value / 10 % 10);
    dest[1] = (uint8_t)('0' + value % 10);
}

void http1_format_date(uint64_t unix_s, uint8_t dest[HTTP1_DATE_LEN])
{
    static const char weekdays[] = "ThuFriSatSunMonTueWed";
    static const char months[] = "MarAprMayJunJulAugSepOctNovDecJanFeb";
    uint64_t days = unix_s / 86400;
    uint64_t second = unix_s % 86400;
    /* Counted from 1 March of year 0, a leap day is the last day of its year and a day's number
     * gives its month by a straight line: the Gregorian calendar repeats after 146097 days. */
    uint64_t day = days + 719468;
    uint64_t era = day / 146097;
    uint64_t day_of_era = day % 146097;
    uint64_t year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36524 - day_of_era / 146096) / 365;
    uint64_t day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    uint64_t month = (5 * day_of_year + 2) / 153; /* 0 is March */
    uint64_t year = era * 400 + year_of_era + (month >= 10 ? 1 : 0);
    CHECK(year < 10000);

    memcpy(dest, "Thu, 01 Jan 1970 00:00:00 GMT", HTTP1_DATE_LEN);
    memcpy(dest, weekdays + days % 7 * 3, 3);
    two_digits(dest + 5, day_of_year - (153 * month + 2) / 5 + 1);
    memcpy(dest + 8, months + month * 3, 3);
    two_digits(dest + 12, year / 100);
    two_digits(dest + 14, year % 100);
    two_digits(dest + 17, second / 3600);
    two_digits(dest + 20, second / 60 % 60);
    two_digits(dest + 23, second % 60);
}

void http1_pieces_init(struct http1_pieces *pieces, struct iovec *list, size_t max)
{
    *pieces = (struct http1_pieces){.list = list, .max = max};
}

void http1_pieces_add(struct http1_pieces *pieces, struct bytes slice)
{
    if (slice.len == 0 || pieces->full)
        return;
    struct iovec *last = pieces->count > 0 ? &pieces->list[pieces->count - 1] : NULL;
    if (last != NULL && (const uint8_t *)last->iov_base + last->iov_len == slice.data) {
        last->iov_len += slice.len;
    } else if (pieces->count < pieces->max) {
        /* iov_base is not const because readv shares the struct; writers only read. */
        pieces->list[pieces->count++] = (struct iovec){(void *)(uintptr_t)slice.data, slice.len};
    } else {
        pieces->full = true;
        return;
    }
    pieces->total += slice.len;
}

void http1_pieces_add_fields(struct http1_pieces *pieces, const struct http1_head *head,
                             const uint8_t *data, const struct http1_field_set *drop)
{
    struct http1_span run;
    for (struct run_place at = {0, false}; next_run(head, drop, &at, &run);)
        http1_pieces_add(pieces, http1_span_bytes(run, data));
}
