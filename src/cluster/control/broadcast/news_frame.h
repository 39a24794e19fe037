/* The wire format of the broadcast frames that peers exchange.
 *
 * Integers are little-endian. A frame is a version (u8) followed by one section for each edge
 * thread that has facts. A section is: edge u8 | age in ms when the frame was sent u32 | the facts
 * as a blob. A fact is: topic u8 | key blob | value blob. */
#ifndef BROADCAST_NEWS_FRAME_H
#define BROADCAST_NEWS_FRAME_H

#include "broadcast/news.h"

enum {
    NEWS_VERSION = 1
};

/* Selects which facts news_frame_read visits in a frame. */
struct news_look {
    uint32_t topic;       /* 0 selects all topics */
    uint32_t skipped;     /* edge whose facts are skipped; UINT32_MAX for none */
    news_visit_fn *visit; /* NULL to only validate the frame */
    void *context;
    uint32_t node; /* the node that sent the frame */
    clk_ns age;    /* time since the frame was sent */
};

/* Parses a frame and visits the selected facts. Returns ERR_BAD_INPUT if the frame is malformed;
 * the facts before the error have then been visited. */
ERR_CHECKED enum err news_frame_read(struct bytes frame, const struct news_look *look);

#endif
