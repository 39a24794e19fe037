/* Streams and consumers in memory, changed by batches: what the tests of core/consumer run on. */
#ifndef CONSUMER_RIG_H
#define CONSUMER_RIG_H

#include "consumer/consumer.h"
#include "test.h"

enum {
    RIG_STREAM = 1,
    RIG_DEAD = 2
};

struct rig {
    struct table_backend counting; /* the memory's, and it counts */
    struct table_mem *mem;
    struct table_txn txn;
    uint64_t index;
    clk_ms now_ms;
    struct stream_op_batch batch;
    struct buf record;
    struct buf reply;
    struct reader results; /* of the last entry, as far as they are not read */
};

/* Of the last entry. */
struct rig_cost {
    uint64_t reads;
    uint64_t writes;
    uint64_t consumer_writes;
    uint64_t consumer_bytes;
};

extern struct rig_cost rig_cost;

struct rig *rig_new(void);
void rig_free(struct rig *r);
/* For cmocka; the rig is *state. */
int rig_set_up(void **state);
int rig_tear_down(void **state);
#define RIG_TEST(name) cmocka_unit_test_setup_teardown(name, rig_set_up, rig_tear_down)

/* These add to the batch. */
void rig_publish(struct rig *r, const char *subject, size_t size);
void rig_add(struct rig *r, const struct consumer_op *op);
/* The batch is an entry; ticks follow until nothing is due. */
void rig_run(struct rig *r);
struct stream_op_result rig_stream_result(struct rig *r);
struct consumer_op_result rig_result(struct rig *r);

/* These are entries of their own. */
void rig_stream(struct rig *r, uint64_t id, struct stream_config config);
struct consumer_op_result rig_do(struct rig *r, const struct consumer_op *op);
struct consumer_op_result rig_put(struct rig *r, const struct consumer_config *config);

struct stream rig_state(struct rig *r, uint64_t id);
struct consumer rig_consumer(struct rig *r, struct bytes name);
struct consumer_ack_pending_status rig_consumer_status(struct rig *r, struct bytes name);

#endif
