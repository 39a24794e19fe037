/* Decode cursor: reads over borrowed bytes that came from a network or a disk.
 *
 * Place: base. No read goes past the end, whatever the bytes say. */
#include "bytes/bytes.h"

static void fail(struct reader *r)
{
    r->failed = true;
    r->at = r->end;
}

uint64_t read_varint(struct reader *r)
{
    if (!r->failed && reader_left(r) > 0 && r->at[0] < 0x80u) {
        return *r->at++;
    }
    uint64_t value = 0;
    const uint8_t *at = r->at;
    const uint8_t *end = r->failed ? at : r->end;
    for (unsigned shift = 0; shift < 64 && at != end; shift += 7) {
        uint8_t byte = *at++;
        /* The tenth byte carries bit 63 alone. */
        if (shift == 63 && byte > 1) {
            break;
        }
        value |= (uint64_t)(byte & 0x7fu) << shift;
        if ((byte & 0x80u) == 0) {
            r->at = at;
            return value;
        }
    }
    fail(r);
    return 0;
}

struct bytes read_raw(struct reader *r, size_t len)
{
    const uint8_t *p = reader_take(r, len);
    return p == NULL ? (struct bytes){NULL, 0} : (struct bytes){p, len};
}

struct bytes read_blob(struct reader *r, size_t max)
{
    uint64_t len = read_varint(r);
    if (len > max) {
        fail(r);
        return (struct bytes){NULL, 0};
    }
    return read_raw(r, (size_t)len);
}
