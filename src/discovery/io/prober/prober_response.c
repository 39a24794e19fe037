/* Implements the lenient reader of responses to HTTP checks. */
#include "prober/prober_response.h"

#include "check/check.h"
#include "text/text.h"

enum {
    HEAD_BYTES_MAX = 10 * 1024 * 1024,
    LINE_KEPT = 16 * 1024,
    /* This much of a body is read, so that the server does not log a broken connection. */
    BODY_READ_MAX = 1024 * 1024,
    STATUS_DIGITS = 3,
    SWITCHING_PROTOCOLS = 101
};

void probe_response_init(struct probe_response *response, size_t body_max, bool is_head)
{
    *response = (struct probe_response){.expects_no_body = is_head};
    buf_init(&response->location, LINE_KEPT);
    buf_init(&response->body, body_max);
    buf_init(&response->line, LINE_KEPT);
}

void probe_response_done(struct probe_response *response)
{
    buf_done(&response->location);
    buf_done(&response->body);
    buf_done(&response->line);
}

static void append_what_fits(struct buf *to, struct bytes data)
{
    data.len = min_u64(data.len, to->max - to->len);
    CHECK_OK(buf_append(to, data));
}

void probe_response_add_header(struct probe_response *response, struct bytes name,
                               struct bytes value)
{
    if (bytes_eq_nocase(name, BYTES_LITERAL("Location")) && response->location.len == 0) {
        append_what_fits(&response->location, value);
    } else if (bytes_eq_nocase(name, BYTES_LITERAL("Content-Length"))) {
        response->has_length = text_parse_u64(value, &response->length) == ERR_OK;
    } else if (bytes_eq_nocase(name, BYTES_LITERAL("Transfer-Encoding"))) {
        response->is_chunked = bytes_eq_nocase(value, BYTES_LITERAL("chunked"));
    } else if (bytes_eq_nocase(name, BYTES_LITERAL("Content-Encoding"))) {
        response->is_compressed = bytes_eq_nocase(value, BYTES_LITERAL("gzip"));
    }
}

void probe_response_end_head(struct probe_response *response)
{
    const uint16_t status = response->status;
    if (status < 200 && status != SWITCHING_PROTOCOLS) { /* an interim response */
        response->status = 0;
        response->has_length = response->is_chunked = response->is_compressed = false;
        buf_clear(&response->location);
        return;
    }
    enum http1_framing framing = response->has_length ? HTTP1_FRAMING_LENGTH : HTTP1_FRAMING_CLOSE;
    if (response->expects_no_body || status < 200 || status == 204 || status == 304) {
        framing = HTTP1_FRAMING_NONE;
    } else if (response->is_chunked) {
        framing = HTTP1_FRAMING_CHUNKED;
    }
    http1_body_init_framing(&response->decoder, framing, response->length, &HTTP1_LIMITS_DEFAULT);
    response->has_head = true;
    response->is_done = response->decoder.done;
    response->received = 0;
}

void probe_response_add_content(struct probe_response *response, struct bytes content)
{
    if (!response->is_compressed) {
        append_what_fits(&response->body, content);
    }
    response->received += content.len;
    response->is_done = response->is_done || response->received > BODY_READ_MAX;
}

static enum err read_status_line(struct probe_response *response, struct bytes line)
{
    struct bytes code = text_trim(bytes_from(line, bytes_find(line, ' ')));
    uint64_t status = 0;
    code.len = bytes_find(code, ' ');
    if (!bytes_has_prefix(line, BYTES_LITERAL("HTTP/")) || code.len != STATUS_DIGITS ||
        text_parse_u64(code, &status) != ERR_OK || status < 100) {
        return ERR_BAD_INPUT;
    }
    response->status = (uint16_t)status;
    return ERR_OK;
}

static enum err read_head_line(struct probe_response *response, struct bytes line)
{
    line.len -= line.len > 0 && line.data[line.len - 1] == '\r' ? 1 : 0;
    if (response->status == 0) {
        return read_status_line(response, line);
    }
    const size_t colon = bytes_find(line, ':');
    if (line.len == 0) {
        probe_response_end_head(response);
    } else if (colon < line.len) {
        probe_response_add_header(response, bytes_of(line.data, colon),
                                  text_trim(bytes_from(line, colon + 1)));
    }
    return ERR_OK;
}

enum err probe_response_feed(struct probe_response *response, struct bytes data)
{
    while (data.len > 0 && !response->has_head) {
        const size_t end = bytes_find(data, '\n');
        append_what_fits(&response->line, bytes_of(data.data, end));
        response->received += end < data.len ? end + 1 : end;
        if (response->received > HEAD_BYTES_MAX) {
            return ERR_TOO_LARGE;
        }
        if (end == data.len) {
            return ERR_OK;
        }
        TRY(read_head_line(response, buf_bytes(&response->line)));
        buf_clear(&response->line);
        data = bytes_from(data, end + 1);
    }
    while (data.len > 0 && !response->is_done) {
        size_t used = 0;
        struct bytes content = {NULL, 0};
        const enum err err = http1_body_feed(&response->decoder, data, &used, &content);
        response->is_done = err != ERR_OK || response->decoder.done;
        probe_response_add_content(response, content);
        data = bytes_from(data, used);
    }
    return ERR_OK;
}
