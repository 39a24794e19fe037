/* Converts the ID of a token, policy or role to text and back. */
#include "access/access_table.h"
#include "text/text.h"

static bool uuid_has_dash_before(size_t byte)
{
    return byte == 4 || byte == 6 || byte == 8 || byte == 10;
}

void access_id_text(const struct access_id *id, char dest[ACCESS_ID_TEXT])
{
    static const char digits[] = "0123456789abcdef";
    char *at = dest;
    for (size_t i = 0; i < sizeof(id->bytes); i++) {
        if (uuid_has_dash_before(i)) {
            *at++ = '-';
        }
        *at++ = digits[id->bytes[i] >> 4];
        *at++ = digits[id->bytes[i] & 15];
    }
    *at = '\0';
}

bool access_id_parse(struct bytes text, struct access_id *ret_id)
{
    struct access_id id = {{0}};
    const uint8_t *at = text.data;
    if (text.len != ACCESS_ID_TEXT - 1) {
        return false;
    }
    for (size_t i = 0; i < sizeof(id.bytes); i++) {
        if (uuid_has_dash_before(i) && *at++ != '-') {
            return false;
        }
        int high = text_hex_digit(*at++);
        int low = text_hex_digit(*at++);
        if (high < 0 || low < 0) {
            return false;
        }
        id.bytes[i] = (uint8_t)(high << 4 | low);
    }
    *ret_id = id;
    return true;
}
