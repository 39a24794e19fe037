/* Receives and checks numbered messages on an edge thread, for the tests of the lanes. */
#ifndef TEST_LANES_RECEIVER_H
#define TEST_LANES_RECEIVER_H

#include "lanes/lanes.h"

#include "list/list.h"
#include "test.h"

#include <stdlib.h>

struct lane_receiver {
    struct lanes_handler handler;
    struct lanes_node_thread_address from;
    uint32_t next; /* number of the next message */
    size_t len;    /* of the last one */
    uint8_t last;  /* its last byte */
    size_t longest;
    uint32_t writable_calls;
    uint32_t losses;
};

static inline void receiver_on_message(struct lanes_handler *handler,
                                       struct lanes_node_thread_address from, struct bytes body)
{
    struct lane_receiver *receiver = CONTAINER_OF(handler, struct lane_receiver, handler);
    assert_true(body.len >= 4);
    assert_int_equal(get_u32(body.data), receiver->next);
    receiver->next++;
    receiver->from = from;
    receiver->len = body.len;
    receiver->longest = body.len > receiver->longest ? body.len : receiver->longest;
    receiver->last = body.data[body.len - 1];
}

static inline void receiver_on_writable(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    CONTAINER_OF(handler, struct lane_receiver, handler)->writable_calls++;
}

static inline void receiver_on_lost(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    CONTAINER_OF(handler, struct lane_receiver, handler)->losses++;
}

static inline void receiver_init(struct lane_receiver *receiver, struct lanes *lanes,
                                 enum lanes_message_kind kind)
{
    *receiver = (struct lane_receiver){
        .handler = {receiver_on_message, receiver_on_writable, receiver_on_lost}};
    lanes_set_handler(lanes, kind, &receiver->handler);
}

/* Sends a numbered message. `len` is from 4 to the kind's maximum. */
static inline enum err send_numbered_message(struct lanes *lanes,
                                             struct lanes_node_thread_address to,
                                             enum lanes_message_kind kind, uint32_t number,
                                             size_t len)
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
