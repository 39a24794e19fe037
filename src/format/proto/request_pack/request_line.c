/* Renders an entry of the access log as JSON. docs/reference/gateway.md describes the fields. */
#include "request_pack/request_line.h"

#include "bytes/word.h"
#include "text/text.h"

#define PUT(at, literal) put_bytes((at), BYTES_LITERAL(literal))
#define LEN(literal)     (sizeof(literal) - 1)

/* A line without its values and without its optional fields. */
#define EMPTY_LINE                                                                                 \
    "{\"time\":\"0000-00-00T00:00:00.000Z\",\"request_id\":\"\",\"trace_id\":\"\","                \
    "\"span_id\":\"\",\"sampled\":true,\"client\":\"\",\"method\":\"\",\"host\":\"\","             \
    "\"path\":\"\",\"status\":,\"reason\":\"\",\"route\":\"\",\"service\":\"\","                   \
    "\"endpoint\":\"\",\"attempts\":,\"duration_us\":,\"first_byte_us\":,\"upstream_us\":,"        \
    "\"bytes_in\":,\"bytes_out\":}"

enum {
    TRACE_ID_DIGITS = 2 * REQUEST_TRACE_ID_BYTES,
    SPAN_ID_DIGITS = 2 * REQUEST_SPAN_ID_BYTES
};

void request_id_from_hex(const void *digits, size_t size, uint8_t *id)
{
    for (size_t i = 0; i < size; i += 4) {
        const uint64_t text = get_u64((const uint8_t *)digits + 2 * i);
        uint64_t word = (text & EACH_BYTE(0x0f)) + (text >> 6 & EACH_BYTE(1)) * 9;
        word = (word << 4 | word >> 8) & UINT64_C(0x00ff00ff00ff00ff);
        word = (word | word >> 8) & UINT64_C(0x0000ffff0000ffff);
        put_u32(id + i, (uint32_t)(word | word >> 16));
    }
}

void request_id_to_hex(const uint8_t *id, size_t size, uint8_t *digits)
{
    for (size_t i = 0; i < size; i += 4) {
        uint64_t word = get_u32(id + i);
        word = (word | word << 16) & UINT64_C(0x0000ffff0000ffff);
        word = (word | word << 8) & UINT64_C(0x00ff00ff00ff00ff);
        word = (word >> 4 | word << 8) & EACH_BYTE(0x0f);
        const uint64_t letters = (word + EACH_BYTE(6)) >> 4 & EACH_BYTE(1);
        put_u64(digits + 2 * i, word + EACH_BYTE('0') + letters * ('a' - '0' - 10));
    }
}

static inline size_t count_digits(uint64_t value)
{
    size_t count = 1;
    for (; value >= 10000; value /= 10000) {
        count += 4;
    }
    return count + (value >= 10) + (value >= 100) + (value >= 1000);
}

/* Each of the put functions writes at `at` and returns the end of what it has written. */
static inline uint8_t *put_bytes(uint8_t *at, struct bytes text)
{
    bytes_copy(at, text);
    return at + text.len;
}

static uint8_t *put_number(uint8_t *at, uint64_t value)
{
    uint8_t *end = at + count_digits(value);
    for (uint8_t *digit = end; digit > at; value /= 10) {
        *--digit = (uint8_t)('0' + value % 10);
    }
    return end;
}

static uint8_t *put_hex_id(uint8_t *at, const uint8_t *id, size_t size)
{
    request_id_to_hex(id, size, at);
    return at + 2 * size;
}

static uint8_t *put_time_and_ids(uint8_t *at, const struct request_entry *entry)
{
    const bool has_trace = (entry->flags & REQUEST_HAS_TRACE) != 0;
    char stamp[25];
    text_utc(entry->time_ms, stamp);
    at = put_bytes(PUT(at, "{\"time\":\""), bytes_of(stamp, sizeof(stamp) - 1));
    at = PUT(at, "\",\"request_id\":\"");
    at = (entry->flags & REQUEST_ID_IS_TRACE_ID) != 0
             ? put_hex_id(at, entry->trace_id, REQUEST_TRACE_ID_BYTES)
             : put_bytes(at, entry->texts[REQUEST_ID]);
    at = PUT(at, "\",\"trace_id\":\"");
    at = has_trace ? put_hex_id(at, entry->trace_id, REQUEST_TRACE_ID_BYTES) : at;
    at = PUT(at, "\",\"span_id\":\"");
    at = has_trace ? put_hex_id(at, entry->span_id, REQUEST_SPAN_ID_BYTES) : at;
    if ((entry->flags & REQUEST_HAS_PARENT) != 0) {
        at = put_hex_id(PUT(at, "\",\"parent_id\":\""), entry->parent_id, REQUEST_SPAN_ID_BYTES);
    }
    return (entry->flags & REQUEST_IS_SAMPLED) != 0 ? PUT(at, "\",\"sampled\":true")
                                                    : PUT(at, "\",\"sampled\":false");
}

struct bytes request_line_render(const struct request_entry *entry,
                                 uint8_t buffer[REQUEST_LINE_BYTES_MAX])
{
    const struct bytes *texts = entry->texts;
    const uint64_t *numbers = entry->numbers;
    uint8_t *at = put_time_and_ids(buffer, entry);
    at = put_bytes(PUT(at, ",\"client\":\""), texts[REQUEST_CLIENT]);
    at = put_bytes(PUT(at, "\",\"method\":\""), texts[REQUEST_METHOD]);
    at = put_bytes(PUT(at, "\",\"host\":\""), texts[REQUEST_HOST]);
    at = put_bytes(PUT(at, "\",\"path\":\""), texts[REQUEST_PATH]);
    at = put_number(PUT(at, "\",\"status\":"), numbers[REQUEST_STATUS]);
    if ((entry->flags & REQUEST_HAS_GRPC_STATUS) != 0) {
        at = put_number(PUT(at, ",\"grpc_status\":"), numbers[REQUEST_GRPC_STATUS]);
    }
    at = put_bytes(PUT(at, ",\"reason\":\""), texts[REQUEST_REASON]);
    if (texts[REQUEST_SUBJECT].len > 0) {
        at = put_bytes(PUT(at, "\",\"subject\":\""), texts[REQUEST_SUBJECT]);
    }
    at = put_bytes(PUT(at, "\",\"route\":\""), texts[REQUEST_ROUTE]);
    at = put_bytes(PUT(at, "\",\"service\":\""), texts[REQUEST_SERVICE]);
    at = put_bytes(PUT(at, "\",\"endpoint\":\""), texts[REQUEST_ENDPOINT]);
    at = put_number(PUT(at, "\",\"attempts\":"), numbers[REQUEST_ATTEMPTS]);
    if (texts[REQUEST_BREAKER].len > 0) {
        at = put_bytes(PUT(at, ",\"breaker\":\""), texts[REQUEST_BREAKER]);
        at = PUT(at, "\"");
    }
    at = put_number(PUT(at, ",\"duration_us\":"), numbers[REQUEST_DURATION_US]);
    at = put_number(PUT(at, ",\"first_byte_us\":"), numbers[REQUEST_FIRST_BYTE_US]);
    at = put_number(PUT(at, ",\"upstream_us\":"), numbers[REQUEST_UPSTREAM_US]);
    at = put_number(PUT(at, ",\"bytes_in\":"), numbers[REQUEST_BYTES_IN]);
    at = put_number(PUT(at, ",\"bytes_out\":"), numbers[REQUEST_BYTES_OUT]);
    return bytes_of(buffer, (size_t)(PUT(at, "}") - buffer));
}

size_t request_line_json_size(const struct request_entry *entry)
{
    const struct bytes *texts = entry->texts;
    const unsigned flags = entry->flags;
    size_t size = LEN(EMPTY_LINE);
    size += (flags & REQUEST_ID_IS_TRACE_ID) != 0 ? TRACE_ID_DIGITS : texts[REQUEST_ID].len;
    for (size_t i = REQUEST_ID + 1; i < REQUEST_TEXTS; i++) {
        size += texts[i].len;
    }
    size += count_digits(entry->numbers[REQUEST_STATUS]);
    for (size_t i = REQUEST_ATTEMPTS; i < REQUEST_NUMBERS; i++) {
        size += count_digits(entry->numbers[i]);
    }
    if ((flags & REQUEST_HAS_GRPC_STATUS) != 0) {
        size += LEN(",\"grpc_status\":") + count_digits(entry->numbers[REQUEST_GRPC_STATUS]);
    }
    size += (flags & REQUEST_HAS_TRACE) != 0 ? TRACE_ID_DIGITS + SPAN_ID_DIGITS : 0;
    size += (flags & REQUEST_HAS_PARENT) != 0 ? LEN(",\"parent_id\":\"\"") + SPAN_ID_DIGITS : 0;
    size += (flags & REQUEST_IS_SAMPLED) != 0 ? 0 : LEN("false") - LEN("true");
    size += texts[REQUEST_SUBJECT].len > 0 ? LEN(",\"subject\":\"\"") : 0;
    return size + (texts[REQUEST_BREAKER].len > 0 ? LEN(",\"breaker\":\"\"") : 0);
}

unsigned request_line_optional_field_mask(const struct request_entry *entry)
{
    return (entry->flags & (REQUEST_HAS_PARENT | REQUEST_IS_SAMPLED | REQUEST_HAS_GRPC_STATUS)) |
           (entry->texts[REQUEST_SUBJECT].len > 0 ? 1 : 0) |
           (entry->texts[REQUEST_BREAKER].len > 0 ? 16 : 0);
}
