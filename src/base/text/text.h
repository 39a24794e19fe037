/* Parses and formats small text forms that several layers use: numbers, durations, sizes, hosts and
 * encodings.
 *
 * A parser must consume its whole input slice. It returns ERR_BAD_INPUT for malformed input and
 * ERR_TOO_LARGE on overflow. Encoders and decoders append either their whole result to a buffer or
 * nothing. They return ERR_BAD_INPUT for malformed input, and ERR_FULL if the buffer's limit would
 * be exceeded. Their input must not point into that buffer. */
#ifndef TEXT_TEXT_H
#define TEXT_TEXT_H

#include "bytes/bytes.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    TEXT_U64_MAX = 20, /* decimal digits of the largest uint64_t */
    TEXT_DURATION_MAX = 48
};

/* Parses an unsigned integer that consists of decimal digits only. */
ERR_CHECKED enum err text_parse_u64(struct bytes text, uint64_t *ret_value);
/* Parses a Go-style duration as Consul accepts it ("10s", "1m30s", "250ms", "1.5h", "0") into
 * milliseconds, rounded up. A sign is not accepted. As in Go, the maximum is 2^63 - 1 ns (292
 * years); above it, returns ERR_TOO_LARGE. */
ERR_CHECKED enum err text_parse_duration_ms(struct bytes text, uint64_t *ret_ms);
/* Formats a duration as Go does ("1m30s", "250ms"), zero-terminated. */
void text_duration(uint64_t ms, char dest[TEXT_DURATION_MAX]);
/* Parses "HOST:PORT" or "[v6]:PORT". Copies the host into `host`, without brackets and
 * zero-terminated; returns ERR_TOO_LARGE if it does not fit in `host_size`. Port 0 is accepted, and
 * the caller decides whether it is valid. */
ERR_CHECKED enum err text_parse_host_port(struct bytes text, char *host, size_t host_size,
                                          uint16_t *ret_port);
/* Returns the host part of "host:port" without brackets, borrowed from `address`. The port is
 * optional. */
struct bytes text_host_of(struct bytes address);
/* True for "localhost" and its subdomains, which cannot be registered (RFC 6761 section 6.3). */
bool text_is_localhost(struct bytes host);
/* True if `host` (without brackets) appears to mean the local machine: a loopback address, an
 * unspecified address, or localhost. Do not use this as a security check: it also matches names
 * such as "127.0.0.1.example", which anyone can own. */
bool text_is_this_machine(struct bytes host);
/* Returns the value (0 to 15) of an upper- or lower-case hexadecimal digit, or -1 for any other
 * byte. */
int text_hex_digit(uint8_t digit);
/* Returns the byte encoded by the %XX escape at offset `at`, or -1 if there is no valid escape
 * there. */
int text_escape_at(struct bytes text, size_t at);
/* Appends `text` with its %XX escapes decoded, and with + decoded as a space if `plus_is_space`.
 * Rejects a malformed escape. */
ERR_CHECKED enum err text_percent_decode(struct bytes text, bool plus_is_space, struct buf *to);
/* Appends `text`, encoding every byte as %XX except A-Z a-z 0-9 - _ . ~ and the bytes in `keep`. */
ERR_CHECKED enum err text_percent_encode(struct bytes text, const char *keep, struct buf *to);
/* Encode and decode standard base64 with padding (RFC 4648 section 4). The decoder accepts only the
 * canonical form that the encoder produces. */
ERR_CHECKED enum err text_base64_encode(struct bytes raw, struct buf *to);
ERR_CHECKED enum err text_base64_decode(struct bytes text, struct buf *to);
/* Formats milliseconds since 1970-01-01 UTC as a zero-terminated RFC 3339 timestamp, such as
 * "2026-11-23T04:33:43.123Z". Later times than the year 9999 are clamped to its last
 * millisecond. */
void text_utc(uint64_t unix_ms, char dest[25]);
/* Parses an RFC 3339 timestamp into milliseconds since 1970. Accepts "Z" or an offset such as
 * "+01:00", and a fraction of any length, which is truncated to milliseconds. Returns ERR_BAD_INPUT
 * if the text is malformed or the time is before 1970. */
ERR_CHECKED enum err text_parse_utc(struct bytes text, uint64_t *ret_unix_ms);
/* Like text_parse_utc, but in nanoseconds. Returns ERR_TOO_LARGE for times after the year 2554. */
ERR_CHECKED enum err text_parse_utc_ns(struct bytes text, uint64_t *ret_unix_ns);
/* Formats `value` in decimal without leading zeros. The digits are written at the end of `dest`,
 * and the result points to them. */
struct bytes text_u64(uint64_t value, char dest[TEXT_U64_MAX]);
/* Formats `value` as 16 lower-case hexadecimal digits, zero-terminated. */
void text_hex64(uint64_t value, char dest[17]);

/* The following functions parse values that people write in files and on command lines. Units are
 * case-insensitive and may be preceded by a space. Errors are ERR_BAD_INPUT (malformed) and
 * ERR_TOO_LARGE (overflow). */

/* Parses a boolean: "true", "yes" or "on"; "false", "no" or "off". */
ERR_CHECKED enum err text_read_flag(struct bytes text, bool *ret_on);
/* True for "false", "no" and "off". */
bool text_is_off(struct bytes text);
/* Parses a whole number such as "1000" or "1_000". */
ERR_CHECKED enum err text_read_count(struct bytes text, uint64_t *ret_count);
/* Parses a size such as "512" (bytes), "10m", "10MB" or "1.5 GiB". All units are powers of 1024. */
ERR_CHECKED enum err text_read_size(struct bytes text, uint64_t *ret_bytes);
/* Parses a duration such as "250ms", "5 s" or "1h 30min" into milliseconds, rounded up. Every
 * number except "0" needs a unit. */
ERR_CHECKED enum err text_read_time_ms(struct bytes text, uint64_t *ret_ms);
/* Parses a fraction such as "20%" or "0.2" into thousandths, at most 1000. */
ERR_CHECKED enum err text_read_share(struct bytes text, uint64_t *ret_thousandths);
/* Parses a number such as "2", "0.5" or "500m" (the Kubernetes notation for CPU cores) into
 * thousandths. */
ERR_CHECKED enum err text_read_thousandths(struct bytes text, uint64_t *ret_thousandths);

/* Parses "HOST:PORT" like text_parse_host_port, and also accepts "http://HOST:PORT/". ":PORT" and
 * "*:PORT" give an empty host; the caller decides whether that means all local addresses or the
 * local machine. */
ERR_CHECKED enum err text_read_host_port(struct bytes text, char *host, size_t host_size,
                                         uint16_t *ret_port);
/* True if two setting names are equal, ignoring case and treating _ and - alike: try_timeout,
 * try-timeout and Try-Timeout all match. */
bool text_same_name(struct bytes a, struct bytes b);
/* Returns `text` without leading and trailing white space. */
struct bytes text_trim(struct bytes text);
/* Removes the next item from a comma-separated list and stores it, trimmed, in `*ret_item`. Returns
 * false when no items remain. An empty list has one empty item. */
bool text_next_item(struct bytes *list, struct bytes *ret_item);

/* ---- character encodings --------------------------------------------------------------------- */

struct text_place {
    uint32_t line;
    uint32_t column; /* line and column start at 1; columns count characters, not bytes */
};

/* Converts a file's contents to UTF-8 without a byte order mark. UTF-16 is recognized by its byte
 * order mark or by a zero byte in its first character. `*ret_text` points into `file`, or into
 * `scratch` if the file was UTF-16. Returns ERR_BAD_INPUT for invalid UTF-8 or a zero byte, with
 * its position in `*ret_bad`, or ERR_FULL if `scratch` is too small. */
ERR_CHECKED enum err text_to_utf8(struct bytes file, struct buf *scratch, struct bytes *ret_text,
                                  struct text_place *ret_bad);

/* Returns the length in bytes of the UTF-8 character at the start of `text`, or 0 if it is invalid.
 * The text must not be empty. */
size_t text_letter_len(struct bytes text);
/* Like text_letter_len, but also returns 0 for characters that a terminal would act on: control
 * characters and text direction controls. */
size_t text_shown_len(struct bytes text);
/* Replaces with '?' each byte that belongs to a control character, a text direction control or
 * invalid UTF-8. */
void text_hide_controls(uint8_t *text, size_t len);
/* Appends `code_point` (at most 0x10ffff) as UTF-8. Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err text_append_utf8(uint32_t code_point, struct buf *to);

/* Converts ISO 8859-1 (Latin-1) text to UTF-8 and appends it. Returns ERR_FULL if it does not
 * fit. */
ERR_CHECKED enum err text_from_latin1(struct bytes text, struct buf *to);

/* ---- misspellings ---------------------------------------------------------------------------- */

/* Returns the edit distance between two words, counting insertions, deletions, replacements and
 * swaps of adjacent bytes. If a word is longer than 31 bytes, returns the maximum distance. */
unsigned text_distance(struct bytes a, struct bytes b);
/* Whether `word` is probably a misspelling of `known`. */
bool text_resembles(struct bytes word, struct bytes known);

/* True if the byte continues a UTF-8 sequence, so that text must not be cut before it. */
static inline bool text_is_utf8_continuation(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

/* Returns at most the first `max` bytes of `text`, without splitting a UTF-8 character. */
static inline struct bytes text_truncate(struct bytes text, size_t max)
{
    size_t len = text.len < max ? text.len : max;
    while (len > 0 && len < text.len && text_is_utf8_continuation(text.data[len])) {
        len--;
    }
    return bytes_of(text.data, len);
}

static inline bool text_is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

#endif
