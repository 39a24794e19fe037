/* Reads key-value lists in JSON: the responses of /v1/kv and the files written by `consul kv
 * export`.
 *
 * A list may be too large to hold in memory, so its text is kept in a memory-mapped file and parsed
 * one entry at a time. */
#ifndef KV_CLI_CLI_KV_ROWS_H
#define KV_CLI_CLI_KV_ROWS_H

#include "kv_cli/kv_cli.h"

/* The complete text of a file or of a response body. Initialize to zero. */
struct cli_mapped_text {
    struct bytes text; /* UTF-8; valid until cli_mapped_text_done */
    /* The remaining fields are private to cli_kv_rows.c. */
    void *map;
    size_t size;
    struct buf wide; /* holds the converted text if the input was UTF-16 */
};

/* Reads the file at `path`, or standard input if `path` is "-". Prints any error and returns the
 * exit code. */
int cli_mapped_text_read(const struct cli_work *work, const char *path,
                         struct cli_mapped_text *ret_text);
/* Sends a GET request and stores the response body in `ret_text`, which stays empty unless the
 * status is 2xx. The status and headers are stored in `ret_reply`; free it with http_reply_done.
 * Prints nothing: errors are described in `note`. */
ERR_CHECKED enum err cli_mapped_text_fetch(const struct client *client, struct bytes target,
                                           uint64_t timeout_s, struct cli_mapped_text *ret_text,
                                           struct http_reply *ret_reply, struct err_note *note);
void cli_mapped_text_done(struct cli_mapped_text *text);

/* True if a /v1/kv response means "no such key". A 404 from an unrelated HTTP server does not
 * count. */
bool cli_kv_is_none(const struct http_reply *reply);

struct cli_kv_row {
    struct bytes key; /* `key` and `value` are valid only during the callback */
    struct bytes value;
    uint64_t flags;
    uint64_t index; /* ModifyIndex; 0 if the entry has none */
};

/* Callback for each entry of a list. Any result other than ERR_OK stops the iteration, and
 * cli_kv_rows returns that result. */
typedef enum err cli_kv_row_fn(void *context, const struct cli_kv_row *row, struct err_note *note);
/* Calls `visit` for each entry of the JSON list in `text`. Fails with ERR_BAD_INPUT and a note such
 * as "line 3: ..." if the list is malformed, or with ERR_TOO_LARGE if a size limit is exceeded. */
ERR_CHECKED enum err cli_kv_rows(struct bytes text, cli_kv_row_fn *visit, void *context,
                                 struct err_note *note);
/* Writes the /v1/kv request target for `key`, followed by `suffix`, to `dest`. CLIENT_TARGET_MAX
 * bytes are enough for any valid key. */
void cli_kv_target(struct bytes key, const char *suffix, char dest[CLIENT_TARGET_MAX]);

/* cli_kv_parse parses a /v1/kv response, and turns numbers that may be too large for jansson into
 * strings. cli_kv_print_json prints such JSON with the flags converted back to numbers. */
ERR_CHECKED enum err cli_kv_parse(struct bytes text, json_t **ret_rows);
int cli_kv_print_json(const struct client *client, const json_t *json);

#endif
