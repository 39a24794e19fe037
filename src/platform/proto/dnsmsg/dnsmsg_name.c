/* Converts, joins and compares DNS names in wire format. */
#include "dnsmsg/dnsmsg.h"

bool dnsmsg_name_from_text(struct bytes text, struct dnsmsg_name *ret_name)
{
    text.len -= text.len > 0 && text.data[text.len - 1] == '.' ? 1 : 0;
    if (text.len == 0 || text.len + 2 > DNSMSG_NAME_MAX) {
        return false;
    }
    for (size_t at = 0; at <= text.len;) {
        size_t len = bytes_find(bytes_from(text, at), '.');
        if (len == 0 || len > DNSMSG_LABEL_MAX) {
            return false;
        }
        ret_name->wire[at] = (uint8_t)len;
        memcpy(ret_name->wire + at + 1, text.data + at, len);
        at += len + 1;
    }
    ret_name->wire[text.len + 1] = 0;
    ret_name->len = (uint8_t)(text.len + 2);
    return true;
}

bool dnsmsg_name_join(struct bytes front, struct bytes back, struct dnsmsg_name *ret_name)
{
    CHECK(front.len > 0 && back.len > 0);
    if (front.len - 1 + back.len > DNSMSG_NAME_MAX) {
        return false;
    }
    memcpy(ret_name->wire, front.data, front.len - 1);
    memcpy(ret_name->wire + front.len - 1, back.data, back.len);
    ret_name->len = (uint8_t)(front.len - 1 + back.len);
    return true;
}

/* Length bytes need no special handling: a label has at most 63 bytes, so its length is never the
 * code of an ASCII letter. */
void dnsmsg_name_lower(const struct dnsmsg_name *name, struct dnsmsg_name *ret_name)
{
    size_t len = name->len;
    for (size_t i = 0; i < len; i++) {
        uint8_t c = name->wire[i];
        ret_name->wire[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    ret_name->len = (uint8_t)len;
}

bool dnsmsg_name_is_in_zone(const struct dnsmsg_name *name, struct bytes zone,
                            struct bytes ret_labels[DNSMSG_LABELS_MAX], size_t *ret_count)
{
    CHECK(zone.len > 0);
    size_t count = 0;
    size_t at = 0;
    for (; name->len - at > zone.len; at += 1u + name->wire[at]) {
        ret_labels[count++] = bytes_of(name->wire + at + 1, name->wire[at]);
    }
    *ret_count = count;
    return bytes_eq(bytes_of(name->wire + at, name->len - at), zone);
}
