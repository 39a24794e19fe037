/* Splits output into lines and masks the secrets in them. See line_splitter.h. */
#include "shim/line_splitter.h"

#include "mem/mem.h"
#include "text/text.h"

void lines_init(struct lines *lines, const struct mask *mask,
                void (*on_line)(struct lines *lines, struct bytes text))
{
    *lines = (struct lines){.mask = mask, .on_line = on_line};
    /* The buffer extends far enough beyond the split point of an overlong line to hold all of any
     * secret that starts before that point. */
    buf_init(&lines->begun, SHIM_LINE_MAX + mask->longest + 1);
}

/* Passes `text` to on_line, splitting it if necessary: replacing secrets with `***` can make a line
 * too long. */
static void give_lines(struct lines *lines, struct bytes text)
{
    for (; text.len > SHIM_LINE_MAX; text = bytes_from(text, SHIM_LINE_MAX)) {
        lines->on_line(lines, bytes_of(text.data, SHIM_LINE_MAX));
    }
    lines->on_line(lines, text);
}

/* Masks the secrets in the first `len` bytes of `text` and emits the result as a line. Adjacent or
 * overlapping secrets become a single `***`. */
static void give_masked(struct lines *lines, struct bytes text, size_t len)
{
    bool *flags = mask_find(lines->mask, text);
    const size_t hidden = lines->hidden;
    if (flags == NULL && hidden == 0) {
        give_lines(lines, bytes_of(text.data, len));
        return;
    }
    struct buf masked;
    buf_init(&masked, 3 * lines->begun.max);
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
    give_lines(lines, buf_bytes(&masked));
    buf_done(&masked);
    mem_free(flags);
}

/* Emits the first part of an overlong line, without splitting a UTF-8 character. Returns the length
 * of that part in bytes. */
static size_t give_first_part(struct lines *lines, struct bytes text)
{
    size_t len = SHIM_LINE_MAX;
    while (len > SHIM_LINE_MAX - 3 && text_is_continuation(text.data[len])) {
        len--;
    }
    give_masked(lines, text, len);
    return len;
}

static void give_whole_line(struct lines *lines, struct bytes text)
{
    text.len -= text.len > 0 && text.data[text.len - 1] == '\r' ? 1 : 0;
    while (text.len > SHIM_LINE_MAX) {
        text = bytes_from(text, give_first_part(lines, text));
    }
    give_masked(lines, text, text.len);
}

void lines_feed(struct lines *lines, struct bytes output)
{
    struct buf *begun = &lines->begun;
    while (output.len > 0) {
        size_t room = begun->max - begun->len;
        struct bytes part = {output.data, output.len < room ? output.len : room};
        size_t len = bytes_find(part, '\n');
        bool is_whole = len < part.len;
        part.len = len;
        output = bytes_from(output, is_whole ? len + 1 : len);
        if (is_whole && begun->len == 0) {
            give_whole_line(lines, part);
            continue;
        }
        CHECK_OK(buf_append(begun, part));
        if (is_whole) {
            lines_finish(lines);
        } else if (begun->len == begun->max) {
            buf_consume(begun, give_first_part(lines, buf_bytes(begun)));
        }
    }
}

void lines_finish(struct lines *lines)
{
    if (lines->begun.len > 0) {
        give_whole_line(lines, buf_bytes(&lines->begun));
    }
    buf_done(&lines->begun);
}

void lines_keep_last(struct buf *text, struct bytes line)
{
    if (text->len > SHIM_TEXT_MAX && text->len + line.len >= text->max) {
        buf_consume(text, text->len - SHIM_TEXT_MAX);
    }
    struct writer w = writer_of(text);
    write_raw(&w, bytes_from(line, line.len > SHIM_TEXT_MAX ? line.len - SHIM_TEXT_MAX : 0));
    write_u8(&w, '\n');
    CHECK(w.err == ERR_OK);
}

struct bytes lines_last(const struct buf *text)
{
    struct bytes last = {text->data, text->len > 0 ? text->len - 1 : 0};
    last = bytes_from(last, last.len > SHIM_TEXT_MAX ? last.len - SHIM_TEXT_MAX : 0);
    while (last.len > 0 && text_is_continuation(last.data[0])) {
        last = bytes_from(last, 1);
    }
    return last;
}
