/* Assembles a Eureka response body, plain or gzip, from pre-rendered pieces and the text between
 * them. */
#include "eureka/eureka_body.h"

#include <zlib.h>

enum {
    OWN_MAX = 256 * 1024 * 1024,
    STORED_HEAD = 5,
    STORED_MAX = 65535
};

/* One segment of a response body: a pre-rendered piece or, if `piece` is NULL, a range of the
 * body's `texts`. */
struct body_segment {
    struct eureka_rendered_fragment *piece;
    size_t at;
    size_t len;
};

static struct body_segment *body_segments(const struct eureka_response_body_builder *body,
                                          size_t *ret_count)
{
    *ret_count = body->parts.len / sizeof(struct body_segment);
    return (struct body_segment *)(void *)body->parts.data;
}

static bool add_body_segment(struct eureka_response_body_builder *body, struct body_segment part)
{
    if (body->text.err == ERR_OK) {
        body->text.err = buf_append(&body->parts, bytes_of(&part, sizeof(part)));
    }
    return body->text.err == ERR_OK;
}

/* Writes the header of a stored (uncompressed) deflate block (RFC 1951 section 3.2.4). */
static void write_stored_block_header(struct writer *w, size_t len, bool last)
{
    write_u8(w, last);
    write_u16(w, (uint16_t)len);
    write_u16(w, (uint16_t)~len);
}

/* Starts a run of text. For gzip, writes a placeholder block header, which end_text_segment fills
 * in once the length is known. */
static void begin_text_segment(struct eureka_response_body_builder *body)
{
    body->text_from = body->texts.len;
    if (body->gzip) {
        write_stored_block_header(&body->text, 0, false);
    }
}

static void end_text_segment(struct eureka_response_body_builder *body)
{
    size_t head = body->gzip ? STORED_HEAD : 0;
    if (body->text.err != ERR_OK || body->texts.len - body->text_from == head) {
        body->texts.len = body->text_from;
        return;
    }
    uint8_t *text = body->texts.data + body->text_from;
    size_t len = body->texts.len - body->text_from - head;
    if (body->gzip) {
        CHECK(len <= STORED_MAX);
        put_u16(text + 1, (uint16_t)len);
        put_u16(text + 3, (uint16_t)~len);
        body->crc = (uint32_t)crc32_z(body->crc, text + head, len);
    }
    body->plain_len += len;
    (void)add_body_segment(body, (struct body_segment){.at = body->text_from, .len = head + len});
}

struct eureka_response_body_builder *eureka_body_new(struct eureka_registry_cache *view, bool gzip)
{
    struct eureka_response_body_builder *body = mem_alloc(sizeof(*body));
    body->view = view;
    body->gzip = gzip;
    list_init(&body->link);
    buf_init(&body->texts, OWN_MAX);
    buf_init(&body->parts, OWN_MAX);
    body->text = writer_of(&body->texts);
    begin_text_segment(body);
    return body;
}

void eureka_body_append_fragment(struct eureka_response_body_builder *body,
                                 struct eureka_rendered_fragment *piece)
{
    end_text_segment(body);
    if (body->gzip) {
        body->crc = (uint32_t)crc32_combine_op(body->crc, piece->crc, piece->crc_op);
    }
    body->plain_len += piece->plain_len;
    if (!add_body_segment(body, (struct body_segment){.piece = piece, .len = piece->len})) {
        eureka_rendered_fragment_unref(body->view, piece);
    }
    begin_text_segment(body);
}

static void write_gzip_trailer(struct eureka_response_body_builder *body, struct bytes front)
{
    size_t at = body->texts.len;
    uLong front_crc = crc32_z(0, front.data, front.len);
    write_stored_block_header(&body->text, 0, true);
    write_u32(&body->text, (uint32_t)crc32_combine(front_crc, body->crc, (z_off_t)body->plain_len));
    write_u32(&body->text, (uint32_t)(front.len + body->plain_len));
    (void)add_body_segment(body, (struct body_segment){.at = at, .len = body->texts.len - at});
}

enum err eureka_body_finish(struct eureka_response_body_builder *body, struct bytes front)
{
    CHECK(front.len <= STORED_MAX);
    end_text_segment(body);
    if (body->gzip) {
        write_gzip_trailer(body, front);
    }
    size_t front_at = body->texts.len;
    if (body->gzip) {
        write_raw(&body->text, BYTES_LITERAL("\x1f\x8b\x08\0\0\0\0\0\0\xff"));
        write_stored_block_header(&body->text, front.len, false);
    }
    write_raw(&body->text, front);
    if (body->text.err != ERR_OK) {
        return body->text.err;
    }
    size_t count = 0;
    const struct body_segment *parts = body_segments(body, &count);
    struct iovec *all = mem_alloc_array(count + 1, sizeof(*all));
    size_t used = 0;
    if (body->texts.len > front_at) {
        all[used++] = (struct iovec){body->texts.data + front_at, body->texts.len - front_at};
    }
    for (size_t i = 0; i < count; i++) {
        uint8_t *data = parts[i].piece != NULL ? parts[i].piece->data : body->texts.data;
        all[used++] = (struct iovec){data + parts[i].at, parts[i].len};
    }
    body->loan.pieces = all;
    body->loan.count = used;
    body->own_bytes = body->texts.cap + body->parts.cap + (count + 1) * sizeof(*all);
    return ERR_OK;
}

void eureka_body_free(struct eureka_response_body_builder *body)
{
    if (body == NULL) {
        return;
    }
    size_t count = 0;
    const struct body_segment *parts = body_segments(body, &count);
    for (size_t i = 0; i < count; i++) {
        if (parts[i].piece != NULL) {
            eureka_rendered_fragment_unref(body->view, parts[i].piece);
        }
    }
    mem_free(body->loan.pieces);
    buf_done(&body->texts);
    buf_done(&body->parts);
    mem_free(body);
}
