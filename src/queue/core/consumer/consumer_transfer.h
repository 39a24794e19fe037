/* Reads and sets the unacknowledged messages of a consumer, for the backup and restore of one
 * stream. */
#ifndef CONSUMER_CONSUMER_TRANSFER_H
#define CONSUMER_CONSUMER_TRANSFER_H

#include "consumer/consumer.h"

/* A message that a consumer has taken and not finished. */
struct consumer_saved_msg {
    uint64_t seq;
    uint64_t consumer_seq; /* of its first delivery */
    uint64_t deliveries;   /* 0 if the message was never sent */
    clk_ms sent_ms;        /* the start of its wait for an ack; in the future after a delayed NAK */
    uint32_t key;          /* the ordering key of a key-shared consumer */
    bool is_held;
    bool is_terminated;
};

/* consumer_each_saved_msg calls this visitor for each such message, in the order of the stream. Any
 * result but ERR_OK stops the iteration and is returned. */
typedef enum err consumer_saved_msg_fn(void *context, const struct consumer_saved_msg *msg);
ERR_CHECKED enum err consumer_each_saved_msg(struct table_txn *view,
                                             const struct consumer *consumer,
                                             consumer_saved_msg_fn *visit, void *context);

/* Appends a message to the `saved` list of a CONSUMER_OP_IMPORT, in the order of the stream. */
void consumer_saved_msg_write(struct writer *w, const struct consumer_saved_msg *msg);

#endif
