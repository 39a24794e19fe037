/* Splits output into lines and masks the secrets in them. See line_splitter.h. */
#include "shim/line_splitter.h"

#include "mem/mem.h"
#include "text/escape.h"
#include "text/text.h"

void line_splitter_init(struct line_splitter *lines, const struct secret_redactor *redactor,
                        void (*on_line)(struct line_splitter *lines, struct bytes text))
{
    *lines = (struct line_splitter){.redactor = redactor, .on_line = on_line};
    /* The buffer extends far enough beyond the split point of an overlong line to hold all of any
     * secret that starts before that point. */
    buf_init(&lines->partial, SHIM_LINE_MAX + redactor->longest + 1);
}

/* Passes `text` to on_line, splitting it if necessary: replacing secrets with `***` can make a line
 * too long. */
static void emit_split_at_max_length(struct line_splitter *lines, struct bytes text)
{
    for (; text.len > SHIM_LINE_MAX; text = bytes_from(text, SHIM_LINE_MAX)) {
        lines->on_line(lines, bytes_of(text.data, SHIM_LINE_MAX));
    }
    lines->on_line(lines, text);
}

/* Masks the secrets in the first `len` bytes of `text` and emits the result as a line. Adjacent or
 * overlapping secrets become a single `***`. */
static void emit_redacted(struct line_splitter *lines, struct bytes text, size_t len)
{
    bool *flags = redactor_find_secrets(lines->redactor, text);
    const size_t hidden = lines->hidden;
    if (flags == NULL && hidden == 0) {
        emit_split_at_max_length(lines, bytes_of(text.data, len));
        return;
    }
    struct buf masked;
    buf_init(&masked, 3 * lines->partial.max);
    struct writer w = writer_of(&masked);
    bool is_secret = hidden > 0;
    size_t at = hidden;
    for (; at < len; at++) {
        const bool was_secret = is_secret;
        is_secret = flags != NULL && flags[at];
        if (!is_secret) {
            write_u8(&w, text.data[at]);
        } else if (!was_secret) {
            write_raw(&w, BYTES_LITERAL("***"));
        }
    }
    while (is_secret && flags != NULL && at < text.len && flags[at]) {
        at++;
    }
    lines->hidden = at - len;
    CHECK(w.err == ERR_OK);
    emit_split_at_max_length(lines, buf_bytes(&masked));
    buf_done(&masked);
    mem_free(flags);
}

/* Emits the first part of an overlong line, without splitting a UTF-8 character. Returns the length
 * of that part in bytes. */
static size_t emit_overlong_prefix(struct line_splitter *lines, struct bytes text)
{
    size_t len = SHIM_LINE_MAX;
    while (len > SHIM_LINE_MAX - 3 && text_is_utf8_continuation(text.data[len])) {
        len--;
    }
    emit_redacted(lines, text, len);
    return len;
}

static void emit_whole_line(struct line_splitter *lines, struct bytes text)
{
    text.len -= text.len > 0 && text.data[text.len - 1] == '\r' ? 1 : 0;
    while (text.len > SHIM_LINE_MAX) {
        text = bytes_from(text, emit_overlong_prefix(lines, text));
    }
    emit_redacted(lines, text, text.len);
}

void line_splitter_feed(struct line_splitter *lines, struct bytes output)
{
    struct buf *partial = &lines->partial;
    while (output.len > 0) {
        size_t free_bytes = partial->max - partial->len;
        struct bytes part = {output.data, output.len < free_bytes ? output.len : free_bytes};
        size_t len = bytes_find(part, '\n');
        bool is_whole = len < part.len;
        part.len = len;
        output = bytes_from(output, is_whole ? len + 1 : len);
        if (is_whole && partial->len == 0) {
            emit_whole_line(lines, part);
            continue;
        }
        CHECK_OK(buf_append(partial, part));
        if (is_whole) {
            line_splitter_finish(lines);
        } else if (partial->len == partial->max) {
            buf_consume(partial, emit_overlong_prefix(lines, buf_bytes(partial)));
        }
    }
}

void line_splitter_finish(struct line_splitter *lines)
{
    if (lines->partial.len > 0) {
        emit_whole_line(lines, buf_bytes(&lines->partial));
    }
    buf_done(&lines->partial);
}

void output_tail_append(struct buf *text, struct bytes line)
{
    if (text->len > SHIM_TEXT_MAX && text->len + line.len >= text->max) {
        buf_consume(text, text->len - SHIM_TEXT_MAX);
    }
    struct writer w = writer_of(text);
    const size_t start = text->len;
    write_raw(&w, bytes_from(line, line.len > SHIM_TEXT_MAX ? line.len - SHIM_TEXT_MAX : 0));
    write_u8(&w, '\n');
    CHECK(w.err == ERR_OK);
    uint8_t *added = text->data + start;
    text->len = start + text_strip_escapes(bytes_of(added, text->len - start), added).len;
}

struct bytes output_tail_get(const struct buf *text)
{
    struct bytes last = {text->data, text->len > 0 ? text->len - 1 : 0};
    last = bytes_from(last, last.len > SHIM_TEXT_MAX ? last.len - SHIM_TEXT_MAX : 0);
    while (last.len > 0 && text_is_utf8_continuation(last.data[0])) {
        last = bytes_from(last, 1);
    }
    return last;
}
