/* Implements the header fields of gRPC calls; see grpc_call.h. */
#include "grpc/grpc_call.h"

#include "text/text.h"

enum {
    TIMEOUT_VALUE_MAX = 99999999
};

static const struct {
    char letter;
    uint64_t us;
} UNITS[] = {{'u', 1}, {'m', 1000}, {'S', 1000000}, {'M', 60000000}, {'H', UINT64_C(3600000000)}};

bool grpc_is_content_type(struct bytes type)
{
    const struct bytes name = BYTES_LITERAL("application/grpc");
    return bytes_has_prefix(type, name) &&
           (type.len == name.len || type.data[name.len] == '+' || type.data[name.len] == ';');
}

enum grpc_status grpc_status_read(struct bytes text)
{
    uint64_t number = 0;
    bool is_known = text_parse_u64(text, &number) == ERR_OK && number < GRPC_STATUS_COUNT;
    return is_known ? (enum grpc_status)number : GRPC_UNKNOWN;
}

/* The table is that of google.rpc.Code, except that UNIMPLEMENTED is 404: a client that calls an
 * unknown method does not show that the server is failing. */
uint16_t grpc_status_to_http(enum grpc_status status)
{
    static const uint16_t statuses[GRPC_STATUS_COUNT] = {
        200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 404, 500, 503, 500, 401};
    return statuses[status];
}

enum grpc_status grpc_status_from_http(uint16_t status)
{
    switch (status) {
    case 400:
        return GRPC_INVALID_ARGUMENT;
    case 401:
        return GRPC_UNAUTHENTICATED;
    case 403:
        return GRPC_PERMISSION_DENIED;
    case 404:
    case 501:
        return GRPC_UNIMPLEMENTED;
    case 408:
    case 504:
        return GRPC_DEADLINE_EXCEEDED;
    case 413:
    case 429:
    case 431:
        return GRPC_RESOURCE_EXHAUSTED;
    case 502:
    case 503:
        return GRPC_UNAVAILABLE;
    default:
        return GRPC_INTERNAL;
    }
}

bool grpc_timeout_read(struct bytes text, uint64_t *ret_us)
{
    uint64_t value = 0;
    if (text.len < 2 || text.len > GRPC_TIMEOUT_MAX ||
        text_parse_u64(bytes_of(text.data, text.len - 1), &value) != ERR_OK) {
        return false;
    }
    const char letter = (char)text.data[text.len - 1];
    if (letter == 'n') {
        *ret_us = (value + 999) / 1000;
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(UNITS); i++) {
        if (UNITS[i].letter == letter) {
            *ret_us = value * UNITS[i].us;
            return true;
        }
    }
    return false;
}

struct bytes grpc_timeout_write(uint64_t us, char dest[GRPC_TIMEOUT_MAX])
{
    size_t unit = 0;
    while (unit + 1 < COUNT_OF(UNITS) && us > TIMEOUT_VALUE_MAX * UNITS[unit].us) {
        unit++;
    }
    const uint64_t value = us / UNITS[unit].us + (us % UNITS[unit].us > 0);
    char digits[TEXT_U64_MAX];
    const struct bytes text = text_u64(min_u64(value, TIMEOUT_VALUE_MAX), digits);
    bytes_copy(dest, text);
    dest[text.len] = UNITS[unit].letter;
    return bytes_of(dest, text.len + 1);
}
