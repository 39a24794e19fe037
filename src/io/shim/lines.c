/* Splitting and masking: see lines.h. */
#include "shim/lines.h"

#include "mem/mem.h"
#include "text/text.h"

enum {
    PIECE_MIN = 4,
    PIECE_MAX = SHIM_LINE_MAX / 4 /* a longer line of a secret is several pieces */
};

static struct bytes next_secret_piece(struct bytes *rest)
{
    size_t len = bytes_find(*rest, '\n');
    struct bytes piece = {rest->data, len < PIECE_MAX ? len : PIECE_MAX};
    *rest = bytes_from(*rest, piece.len == len && len < rest->len ? len + 1 : piece.len);
    return text_trim(piece);
}

static void mask_secret(struct lines_mask *mask, struct bytes secret)
{
    size_t least = 1;
    size_t count = 1;
    for (struct bytes rest = secret; rest.len > 0; count++) {
        least = next_secret_piece(&rest).len >= PIECE_MIN ? PIECE_MIN : least;
    }
    mask->pieces = mem_resize(mask->pieces, (mask->count + count) * sizeof(*mask->pieces));
    for (struct bytes rest = secret; rest.len > 0;) {
        struct bytes piece = next_secret_piece(&rest);
        if (piece.len >= least) {
            mask->pieces[mask->count++] = piece;
            mask->longest = piece.len > mask->longest ? piece.len : mask->longest;
        }
    }
}

void lines_mask_init(struct lines_mask *mask, const struct shim_variable *variables, size_t count)
{
    *mask = (struct lines_mask){0};
    for (size_t i = 0; i < count; i++) {
        if (variables[i].form != SHIM_PLAIN) {
            mask_secret(mask, variables[i].value);
        }
    }
    mask->places = mem_alloc_array(mask->count, sizeof(*mask->places));
}

void lines_mask_done(struct lines_mask *mask)
{
    mem_free(mask->pieces);
    mem_free(mask->places);
}

void lines_init(struct lines *lines, struct lines_mask *mask,
                void (*on_line)(struct lines *lines, struct bytes text))
{
    *lines = (struct lines){.mask = mask, .on_line = on_line};
    /* So far beyond a split that each secret which begins before it is seen whole. */
    buf_init(&lines->begun, SHIM_LINE_MAX + mask->longest + 1);
}

static size_t place_of_piece(struct bytes text, size_t from, struct bytes piece)
{
    const uint8_t *at =
        from < text.len ? memmem(text.data + from, text.len - from, piece.data, piece.len) : NULL;
    return at == NULL ? SIZE_MAX : (size_t)(at - text.data);
}

/* The piece that comes first; count: there are none. */
static size_t first_secret_piece(const struct lines_mask *mask)
{
    size_t first = 0;
    for (size_t i = 1; i < mask->count; i++) {
        first = mask->places[i] < mask->places[first] ? i : first;
    }
    return first;
}

/* Stars may make a line too long. */
static void give_lines(struct lines *lines, struct bytes text)
{
    for (; text.len > SHIM_LINE_MAX; text = bytes_from(text, SHIM_LINE_MAX)) {
        lines->on_line(lines, bytes_of(text.data, SHIM_LINE_MAX));
    }
    lines->on_line(lines, text);
}

/* The first `len` bytes of the text are a line. Secrets that touch or overlap are masked as one. */
static void give_masked(struct lines *lines, struct bytes text, size_t len)
{
    struct lines_mask *mask = lines->mask;
    struct buf masked;
    buf_init(&masked, 3 * lines->begun.max);
    struct writer w = writer_of(&masked);
    size_t done = lines->hidden;
    for (size_t i = 0; i < mask->count; i++) {
        mask->places[i] = place_of_piece(text, 0, mask->pieces[i]);
    }
    for (size_t i = first_secret_piece(mask); i < mask->count && mask->places[i] < len;
         i = first_secret_piece(mask)) {
        size_t at = mask->places[i];
        if (at > done || done == 0) {
            write_raw(&w, bytes_of(text.data + done, at - done));
            write_raw(&w, BYTES_LITERAL("***"));
        }
        done = at + mask->pieces[i].len > done ? at + mask->pieces[i].len : done;
        mask->places[i] = place_of_piece(text, at + 1, mask->pieces[i]);
    }
    lines->hidden = done > len ? done - len : 0;
    if (done > 0 && done < len) {
        write_raw(&w, bytes_of(text.data + done, len - done));
    }
    CHECK(w.err == ERR_OK);
    give_lines(lines, done > 0 ? buf_bytes(&masked) : bytes_of(text.data, len));
    buf_done(&masked);
}

/* Gives the first part of a line that is too long, not within a letter; returns its bytes. */
static size_t give_first_part(struct lines *lines, struct bytes text)
{
    size_t len = SHIM_LINE_MAX;
    while (len > SHIM_LINE_MAX - 3 && (text.data[len] & 0xc0) == 0x80) {
        len--;
    }
    give_masked(lines, text, len);
    return len;
}

static void give_whole_line(struct lines *lines, struct bytes text)
{
    text.len -= text.len > 0 && text.data[text.len - 1] == '\r' ? 1 : 0;
    if (text.len > SHIM_LINE_MAX) {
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
        enum err err = buf_append(begun, part);
        CHECK(err == ERR_OK);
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
    while (last.len > 0 && (last.data[0] & 0xc0) == 0x80) {
        last = bytes_from(last, 1);
    }
    return last;
}
