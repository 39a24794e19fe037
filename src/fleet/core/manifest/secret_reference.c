/* Parses and encodes the names of secrets. See secret_reference.h. */
#include "manifest/secret_reference.h"

#include "text/text.h"

bool secret_reference_path_is_valid(struct bytes path)
{
    bool valid = path.len > 0 && path.len <= SECRET_STORE_PATH_MAX;
    for (size_t i = 0; valid && i < path.len; i++) {
        const uint8_t c = path.data[i];
        const bool is_inside = i > 0 && i + 1 < path.len && path.data[i - 1] != '/';
        valid = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                c == '_' || c == '.' || c == '-' || (c == '/' && is_inside);
    }
    return valid;
}

bool secret_reference_parse(struct bytes text, struct secret_reference *ret_name)
{
    uint64_t version = 0;
    if (!bytes_has_prefix(text, MANIFEST_SECRET)) {
        return false;
    }
    text = bytes_from(text, MANIFEST_SECRET.len);
    const struct bytes path = bytes_of(text.data, bytes_find(text, '#'));
    if (!secret_reference_path_is_valid(path) ||
        (path.len < text.len &&
         (text_parse_u64(bytes_from(text, path.len + 1), &version) != ERR_OK || version == 0 ||
          version > UINT32_MAX))) {
        return false;
    }
    *ret_name = (struct secret_reference){path, (uint32_t)version};
    return true;
}

void secret_reference_write(struct writer *w, struct secret_reference pin)
{
    write_blob(w, pin.path);
    write_varint(w, pin.version);
}

bool secret_reference_read(struct reader *r, struct secret_reference *ret_pin)
{
    const struct bytes path = read_blob(r, SECRET_STORE_PATH_MAX);
    const uint64_t version = read_varint(r);
    *ret_pin = (struct secret_reference){path, (uint32_t)version};
    return reader_ok(r) && secret_reference_path_is_valid(path) && version > 0 &&
           version <= UINT32_MAX;
}

size_t secret_reference_count_pins(struct bytes pins, struct bytes path)
{
    struct secret_reference pin;
    size_t count = 0;
    for (struct reader r = reader_of(pins); secret_reference_read(&r, &pin);) {
        count += bytes_eq(pin.path, path);
    }
    return count;
}

uint32_t secret_reference_pinned_version(struct bytes pins, struct bytes path)
{
    struct reader r = reader_of(pins);
    struct secret_reference pin;
    uint32_t highest = 0;
    while (secret_reference_read(&r, &pin)) {
        highest = pin.version > highest && bytes_eq(pin.path, path) ? pin.version : highest;
    }
    return highest;
}
