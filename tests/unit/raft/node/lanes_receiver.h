/* Receives and checks numbered messages on an edge thread, for the tests of the lanes. */
#ifndef TEST_LANES_RECEIVER_H
#define TEST_LANES_RECEIVER_H

#include "lanes/lanes.h"

#include "list/list.h"
#include "test.h"

#include <stdlib.h>

struct ear {
    struct lanes_handler handler;
    struct lanes_address from;
    uint32_t next; /* number of the next message */
    size_t len;    /* of the last one */
    uint8_t last;  /* its last byte */
    size_t longest;
    uint32_t rooms;
    uint32_t losses;
};

static inline void ear_message(struct lanes_handler *handler, struct lanes_address from,
                               struct bytes body)
{
    struct ear *ear = CONTAINER_OF(handler, struct ear, handler);
    assert_true(body.len >= 4);
    assert_int_equal(get_u32(body.data), ear->next);
    ear->next++;
    ear->from = from;
    ear->len = body.len;
    ear->longest = body.len > ear->longest ? body.len : ear->longest;
    ear->last = body.data[body.len - 1];
}

static inline void ear_room(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    CONTAINER_OF(handler, struct ear, handler)->rooms++;
}

static inline void ear_lost(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    CONTAINER_OF(handler, struct ear, handler)->losses++;
}

static inline void ear_open(struct ear *ear, struct lanes *lanes, enum lanes_kind kind)
{
    *ear = (struct ear){.handler = {ear_message, ear_room, ear_lost}};
    lanes_set_handler(lanes, kind, &ear->handler);
}

/* Sends a numbered message. `len` is from 4 to the kind's maximum. */
static inline enum err ear_tell(struct lanes *lanes, struct lanes_address to, enum lanes_kind kind,
                                uint32_t number, size_t len)
{
    uint8_t small[256] = {0};
    uint8_t *body = len <= sizeof(small) ? small : calloc(1, len);
    assert_true(body != NULL && len >= 4);
    put_u32(body, number);
    body[len - 1] = len > 4 ? 9 : body[3];
    enum err err = lanes_send(lanes, to, kind, bytes_of(body, len));
    if (body != small) {
        free(body);
    }
    return err;
}

#endif
