/* What sim_stream.c, the clients of streams, shares with sim_stream_model.c, which knows what must
 * come of their batches. See sim.h.
 *
 * A data group has a stream of each kind. One that is deleted is made again with the next id of its
 * kind. */
#ifndef SIM_STREAM_H
#define SIM_STREAM_H

#include "consumer/consumer.h"
#include "sim.h"

enum stream_kind {
    LOG,    /* keeps its newest messages, and has a consumer */
    QUEUE,  /* a work queue; its consumer has dead letters, and at times a copy holds it */
    KEYED,  /* keeps by interest; its consumer has them too, and goes by keys: the subjects */
    BUCKET, /* keeps the newest messages of each subject; some have a TTL */
    DEAD,   /* gets the dead letters; people replay them into the queue */
    KINDS
};

enum {
    SUBJECTS = 7,
    STEPS_MAX = 32,
    ENOUGH_BYTES = 2048, /* of an entry: the simulator's log takes twice as many */
    WINDOW_MS = 1500,
    MAX_DELIVER = 3, /* of consumers with dead letters */
    PUBLISHERS = SIM_NODES_MAX + 1
};

/* An operation of a batch. */
struct batch_step {
    uint8_t op;     /* of core/stream, or STREAM_OP_CONSUMER + a kind of core/consumer */
    uint8_t stream; /* its id */
    uint8_t other;  /* the stream that a dead letter goes to, or a replay takes it from */
    uint8_t node;   /* that publishes for the first time; 0: it is sent again */
    char subject;   /* of a purge; 0: all */
    uint8_t keep;   /* likewise */
    uint32_t seq;   /* that is answered, deleted, replayed or copied; a purge stays below it */
    uint8_t ttl_s;  /* of a publish; 0: none */
    bool ends_hold;
    uint32_t letter; /* the message's bytes follow from this number */
};

static inline enum stream_kind kind_of(uint64_t id)
{
    return (enum stream_kind)((id - 1) % KINDS);
}

static inline bool has_consumer(uint64_t id)
{
    return kind_of(id) <= KEYED;
}

static inline bool has_dead_letters(uint64_t id)
{
    return kind_of(id) == QUEUE || kind_of(id) == KEYED;
}

struct stream_model;

/* The limits of LOG (0: none) and of a subject of BUCKET. */
struct stream_model *stream_model_new(uint64_t log_messages, uint64_t history);
void stream_model_free(struct stream_model *model);
/* Its parts lie in `buffer`, which begins with its stored form. */
struct stream_message stream_model_message(uint32_t letter, uint8_t buffer[SIM_MESSAGE_MAX]);
/* Of a message that the group has stored. */
uint32_t stream_model_content_id(struct sim *sim, uint32_t group, const struct stream *stream,
                                 uint64_t seq);
/* The id that a directory would name. */
uint8_t stream_model_id(const struct sim *sim, uint32_t group, enum stream_kind kind);
/* The node is the first to have applied a batch with these steps. */
void stream_model_apply(struct sim_node *node, uint32_t group, const struct engine_entry *entry,
                        const struct batch_step *steps, uint32_t count, struct bytes reply);
/* How many messages have yet to be acknowledged or dead-lettered; `insists`: none may. */
uint64_t stream_model_waiting(struct sim *sim, uint32_t group, bool insists);

#endif
