/* Interprets requests for a static site: file names, content types, ranges and validators.
 *
 * Source: RFC 9110 sections 12.5.3 (Accept-Encoding), 13.1 (preconditions) and 14 (ranges). */
#ifndef STATIC_SITE_STATIC_SITE_H
#define STATIC_SITE_STATIC_SITE_H

#include "bytes/bytes.h"

/* Appends the decoded form of a request's `path` to `to`. The result starts with a slash, and has
 * no empty segment before its last. Errors: ERR_BAD_INPUT for a malformed path, ERR_DENIED if a
 * segment other than ".well-known" starts with a dot, ERR_FULL. */
ERR_CHECKED enum err static_site_decode_path(struct bytes path, struct buf *to);
/* Returns what follows the last slash. */
struct bytes static_site_file_name(struct bytes path);
/* True if `path` is `directory` or is below it. `*ret_rest` is then empty or starts with a
 * slash. */
bool static_site_is_path_in_directory(struct bytes path, struct bytes directory,
                                      struct bytes *ret_rest);
/* Returns the content type for the path's extension, or NULL if the extension is unknown. */
const char *static_site_content_type(struct bytes path);

/* Whether a file's name contains a hash of its content. */
enum static_site_name_hashing {
    STATIC_SITE_UNHASHED,
    STATIC_SITE_MAYBE_HASHED, /* index-BxK3_a9Z.js, but also my-DataGrid.js */
    STATIC_SITE_HASHED        /* main.3f2a9c1b.js */
};

enum static_site_name_hashing static_site_detect_name_hash(struct bytes path);

/* True if the value of an Accept-Encoding header lists `coding` with a weight above 0. */
bool static_site_accepts_encoding(struct bytes header, struct bytes coding);
/* True if the value of an If-None-Match or If-Match header matches `etag`. The first header takes
 * the weak comparison, which ignores the prefix W/. */
bool static_site_etag_matches(struct bytes header, struct bytes etag, bool is_weak);

/* The part of a file to send. */
struct static_site_range {
    uint16_t status; /* 200 for the whole file, 206 for a part, or 416 */
    uint64_t first;
    uint64_t len;
};

/* Applies the value of a Range header to a file of `size` bytes. Selects the whole file if the
 * value is empty, is malformed or has several ranges. */
struct static_site_range static_site_parse_range(struct bytes header, uint64_t size);

#endif
