/* The bytes of news.
 *
 * Place: control/news; news_priv.h has the layout. */
#include "broadcast/news_frame.h"

#include "broadcast/news_priv.h"

static bool read_fact(struct reader *r, const struct news_look *look, struct news_fact *fact)
{
    uint8_t topic = read_u8(r);
    fact->key = read_blob(r, NEWS_KEY_MAX);
    fact->value = read_blob(r, NEWS_VALUE_MAX);
    if (reader_ok(r) && look->visit != NULL && fact->edge != look->skipped &&
        (look->topic == 0 || look->topic == topic)) {
        look->visit(look->context, fact);
    }
    return reader_ok(r);
}

enum err news_frame_read(struct bytes frame, const struct news_look *look)
{
    struct reader r = reader_of(frame);
    if (read_u8(&r) != NEWS_VERSION) {
        return ERR_BAD_INPUT;
    }
    /* In their order, each once: so a frame has its greatest length. */
    for (uint32_t next = 0; reader_left(&r) > 0;) {
        struct news_fact fact = {.node = look->node, .edge = read_u8(&r)};
        if (fact.edge < next || fact.edge >= NODE_EDGES_MAX) {
            return ERR_BAD_INPUT;
        }
        next = fact.edge + 1;
        fact.age = look->age + CLK_MS(read_u32(&r));
        struct reader facts = reader_of(read_blob(&r, NEWS_BYTES_MAX));
        while (reader_left(&facts) > 0) {
            if (!read_fact(&facts, look, &fact)) {
                return ERR_BAD_INPUT;
            }
        }
    }
    return reader_ok(&r) ? ERR_OK : ERR_BAD_INPUT;
}

void news_frame_write(struct news_hub *hub, clk_ns now)
{
    /* The first edge speaks for the duties: level 1 refuses the number that they have when there
     * are NODE_EDGES_MAX others. Their facts have no age. */
    struct buf *first = &hub->facts[0];
    size_t len = first->len;
    enum err err = buf_append(first, buf_bytes(&hub->own));
    CHECK(err == ERR_OK); /* news_put leaves room for it */
    buf_clear(&hub->frame);
    struct writer w = writer_of(&hub->frame);
    write_u8(&w, NEWS_VERSION);
    hub->empty = true;
    for (uint32_t i = 0; i < NODE_EDGES_MAX; i++) {
        if (hub->facts[i].len > 0) {
            hub->empty = false;
            write_u8(&w, (uint8_t)i);
            write_u32(&w, (uint32_t)((now - hub->said[i]) / CLK_MS(1)));
            write_blob(&w, buf_bytes(&hub->facts[i]));
        }
    }
    CHECK(w.err == ERR_OK); /* NEWS_FRAME_MAX is for the most that all may say */
    first->len = len;
}
