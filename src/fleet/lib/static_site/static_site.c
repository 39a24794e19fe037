/* Interprets requests for a static site. See static_site.h. */
#include "static_site/static_site.h"

#include "text/text.h"

enum {
    HASH_CHARACTERS = 8 /* the shortest hash that common bundlers put into file names */
};

#define UTF8 "; charset=utf-8"

/* clang-format off */
static const char *const TYPES[][2] = {
    {"html", "text/html" UTF8},      {"htm", "text/html" UTF8},
    {"js", "text/javascript" UTF8},  {"mjs", "text/javascript" UTF8},
    {"cjs", "text/javascript" UTF8}, {"css", "text/css" UTF8},
    {"txt", "text/plain" UTF8},      {"md", "text/markdown" UTF8},
    {"csv", "text/csv" UTF8},        {"vtt", "text/vtt" UTF8},
    {"ics", "text/calendar" UTF8},   {"json", "application/json"},
    {"map", "application/json"},     {"webmanifest", "application/manifest+json"},
    {"wasm", "application/wasm"},    {"xml", "application/xml"},
    {"rss", "application/rss+xml"},  {"atom", "application/atom+xml"},
    {"yaml", "application/yaml"},    {"yml", "application/yaml"},
    {"pdf", "application/pdf"},      {"zip", "application/zip"},
    {"gz", "application/gzip"},      {"tar", "application/x-tar"},
    {"svg", "image/svg+xml"},        {"png", "image/png"},
    {"jpg", "image/jpeg"},           {"jpeg", "image/jpeg"},
    {"gif", "image/gif"},            {"webp", "image/webp"},
    {"avif", "image/avif"},          {"ico", "image/x-icon"},
    {"woff", "font/woff"},           {"woff2", "font/woff2"},
    {"ttf", "font/ttf"},             {"otf", "font/otf"},
    {"mp4", "video/mp4"},            {"webm", "video/webm"},
    {"mp3", "audio/mpeg"},           {"m4a", "audio/mp4"},
    {"ogg", "audio/ogg"},            {"wav", "audio/wav"},
    {"m3u8", "application/vnd.apple.mpegurl"},
};

/* clang-format on */

/* ---- paths ----------------------------------------------------------------------------------- */

static bool has_hidden_segment(struct bytes path)
{
    while (path.len > 0) {
        path = bytes_from(path, 1);
        const struct bytes segment = bytes_of(path.data, bytes_find(path, '/'));
        if (segment.len > 0 && segment.data[0] == '.' && !bytes_eq_str(segment, ".well-known")) {
            return true;
        }
        path = bytes_from(path, segment.len);
    }
    return false;
}

enum err static_site_decode_path(struct bytes path, struct buf *to)
{
    const size_t start = to->len;
    if (!bytes_has_prefix(path, BYTES_LITERAL("/"))) {
        return ERR_BAD_INPUT;
    }
    TRY(text_percent_decode(path, false, to));
    size_t end = start + 1;
    for (size_t i = end; i < to->len; i++) {
        if (to->data[i] != '/' || to->data[end - 1] != '/') {
            to->data[end++] = to->data[i];
        }
    }
    const struct bytes decoded = bytes_of(to->data + start, end - start);
    const enum err err = bytes_find(decoded, 0) < decoded.len ? ERR_BAD_INPUT
                         : has_hidden_segment(decoded)        ? ERR_DENIED
                                                              : ERR_OK;
    to->len = err == ERR_OK ? end : start;
    return err;
}

/* Returns what follows the last `sign`, or all of `text` if it has none. */
static struct bytes suffix_after_last(struct bytes text, uint8_t sign)
{
    size_t at = text.len;
    while (at > 0 && text.data[at - 1] != sign) {
        at--;
    }
    return bytes_from(text, at);
}

struct bytes static_site_file_name(struct bytes path)
{
    return suffix_after_last(path, '/');
}

bool static_site_is_path_in_directory(struct bytes path, struct bytes directory,
                                      struct bytes *ret_rest)
{
    directory.len -= directory.len > 0 && directory.data[directory.len - 1] == '/' ? 1 : 0;
    if (!bytes_has_prefix(path, directory) ||
        (path.len > directory.len && path.data[directory.len] != '/')) {
        return false;
    }
    *ret_rest = bytes_from(path, directory.len);
    return true;
}

const char *static_site_content_type(struct bytes path)
{
    const struct bytes name = static_site_file_name(path);
    const struct bytes extension = suffix_after_last(name, '.');
    for (size_t i = 0; i < COUNT_OF(TYPES) && extension.len < name.len; i++) {
        if (bytes_eq_nocase(extension, bytes_of_str(TYPES[i][0]))) {
            return TYPES[i][1];
        }
    }
    return NULL;
}

/* True if `text` ends with a word of at least 8 hexadecimal digits. A word of digits alone may be a
 * date, and a word of letters alone may be text. */
static bool ends_with_hex_hash(struct bytes text)
{
    const struct bytes word = suffix_after_last(suffix_after_last(text, '.'), '-');
    size_t digits = 0;
    size_t letters = 0;
    for (size_t i = 0; i < word.len; i++) {
        digits += text_is_digit(word.data[i]);
        letters += word.data[i] >= 'a' && word.data[i] <= 'f';
    }
    return word.len >= HASH_CHARACTERS && digits > 0 && letters > 0 && digits + letters == word.len;
}

/* True if `text` ends with 8 characters that can be a hash by Vite, Rollup or esbuild. */
static bool ends_with_short_hash(struct bytes text, bool is_code)
{
    if (text.len < HASH_CHARACTERS) {
        return false;
    }
    const size_t start = text.len - HASH_CHARACTERS;
    bool is_mixed = false;
    for (size_t i = start; i < text.len; i++) {
        const uint8_t c = text.data[i];
        is_mixed = is_mixed || text_is_digit(c) || (c >= 'A' && c <= 'Z');
    }
    return start == 0 ? is_mixed && is_code
                      : (is_mixed || is_code) &&
                            (text.data[start - 1] == '-' || text.data[start - 1] == '.');
}

enum static_site_name_hashing static_site_detect_name_hash(struct bytes path)
{
    const struct bytes name = static_site_file_name(path);
    const struct bytes extension = suffix_after_last(name, '.');
    const bool is_code = bytes_eq_str(extension, "js") || bytes_eq_str(extension, "mjs") ||
                         bytes_eq_str(extension, "css");
    enum static_site_name_hashing found = STATIC_SITE_UNHASHED;
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == '.' && ends_with_hex_hash(bytes_of(name.data, i))) {
            return STATIC_SITE_HASHED;
        }
        if (name.data[i] == '.' && ends_with_short_hash(bytes_of(name.data, i), is_code)) {
            found = STATIC_SITE_MAYBE_HASHED;
        }
    }
    return found;
}

/* ---- headers --------------------------------------------------------------------------------- */

bool static_site_accepts_encoding(struct bytes header, struct bytes coding)
{
    for (struct bytes item; header.len > 0 && text_next_item(&header, &item);) {
        const size_t end = bytes_find(item, ';');
        bool has_weight = end == item.len;
        for (size_t i = end; i < item.len; i++) {
            has_weight = has_weight || (item.data[i] >= '1' && item.data[i] <= '9');
        }
        if (bytes_eq_nocase(text_trim(bytes_of(item.data, end)), coding)) {
            return has_weight;
        }
    }
    return false;
}

bool static_site_etag_matches(struct bytes header, struct bytes etag, bool is_weak)
{
    for (struct bytes item; header.len > 0 && text_next_item(&header, &item);) {
        const size_t mark = is_weak && bytes_has_prefix(item, BYTES_LITERAL("W/")) ? 2 : 0;
        if (bytes_eq(bytes_from(item, mark), etag) || bytes_eq_str(item, "*")) {
            return true;
        }
    }
    return false;
}

/* Parses a position of a range. A number that overflows is beyond the end of any file. */
static bool parse_range_position(struct bytes text, uint64_t *ret_position)
{
    bool ok = text.len > 0;
    for (size_t i = 0; i < text.len; i++) {
        ok = ok && text_is_digit(text.data[i]);
    }
    if (ok && text_parse_u64(text, ret_position) != ERR_OK) {
        *ret_position = UINT64_MAX;
    }
    return ok;
}

struct static_site_range static_site_parse_range(struct bytes header, uint64_t size)
{
    const struct static_site_range whole = {200, 0, size};
    const struct bytes unit = BYTES_LITERAL("bytes=");
    const size_t dash = bytes_find(header, '-');
    if (size == 0 || dash == header.len || dash < unit.len ||
        !bytes_eq_nocase(bytes_of(header.data, unit.len), unit)) {
        return whole;
    }
    const struct bytes from = text_trim(bytes_of(header.data + unit.len, dash - unit.len));
    const struct bytes to = bytes_from(header, dash + 1);
    uint64_t first = 0;
    uint64_t last = UINT64_MAX;
    if (from.len == 0) {
        uint64_t suffix = 0;
        if (!parse_range_position(to, &suffix)) {
            return whole;
        }
        first = size - min_u64(suffix, size);
    } else if (!parse_range_position(from, &first) ||
               (to.len > 0 && !parse_range_position(to, &last)) || last < first) {
        return whole;
    }
    return first < size
               ? (struct static_site_range){206, first, min_u64(last, size - 1) - first + 1}
               : (struct static_site_range){416, 0, 0};
}
