/* Private helpers shared by the JSON and protobuf decoders of Loki push requests. */
#ifndef LOKIMSG_LOKIMSG_PRIV_H
#define LOKIMSG_LOKIMSG_PRIV_H

#include "lokimsg/lokimsg.h"

/* The labels of a stream, or the metadata of a line. Pairs that do not fit in `list` are counted
 * but not stored. This is safe because the batch writer reads no more pairs than fit. */
struct lokimsg_label_list {
    struct label list[BATCH_METADATA_MAX];
    size_t count;
};

_Static_assert(BATCH_LABELS_MAX <= BATCH_METADATA_MAX, "labels have room");

static inline void lokimsg_add_label(struct lokimsg_label_list *pairs, struct bytes name,
                                     struct bytes value)
{
    if (pairs->count < BATCH_METADATA_MAX) {
        pairs->list[pairs->count] = (struct label){name, value};
    }
    pairs->count++;
}

#endif
