/* What the tests of streams share: batches and directory commands, run on a world. */
#ifndef STREAM_TEST_H
#define STREAM_TEST_H

#include "stream/stream.h"
#include "world.h"

enum {
    STREAM_TEST_ID = 7
};

/* Applies the batch and empties it; the reader stands at the first result. */
struct reader stream_test_run(struct world *w, struct stream_op_batch *batch);
/* The same for a batch of one operation. */
struct stream_op_result stream_test_run_one_op(struct world *w, struct stream_op_batch *batch);
/* Gives a stream this configuration, as a new version; a name is filled in. */
void stream_test_configure(struct world *w, uint64_t id, struct stream_config config);
struct stream_op_result stream_test_publish(struct world *w, uint64_t id,
                                            const struct stream_publish *publish);
/* So many messages, of the subjects "s.0", "s.1", ... in turn. */
void stream_test_fill(struct world *w, uint64_t id, uint32_t count, uint32_t subjects);
/* Ticks until nothing is due; returns how many it took. */
uint32_t stream_test_run_ticks(struct world *w);
struct stream stream_test_get(struct world *w, uint64_t id);
/* Makes a data group that serves; returns its id. */
uint32_t stream_test_group(struct world *w);
size_t stream_test_count_rows(struct world *w, enum table_id table);

#endif
