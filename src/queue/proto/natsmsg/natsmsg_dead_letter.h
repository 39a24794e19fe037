/* Builds the request that replays a dead letter into its original stream, using the dead letter's
 * headers.
 *
 * The module is pure. The headers are specific to Flotilla and are described in
 * docs/guides/queue.md. */
#ifndef NATSMSG_NATSMSG_DEAD_LETTER_H
#define NATSMSG_NATSMSG_DEAD_LETTER_H

#include "bytes/bytes.h"

#define NATSMSG_LETTER_HEADER "Flotilla-Dead-"
/* Error text for a dead letter that is not replayed because natsmsg_dead_letter_orig_subject
 * returned no subject. */
#define NATSMSG_LETTER_FOREIGN "its headers do not say that it is of this stream"

struct natsmsg_dead_letter {
    struct bytes stream; /* name of the stream to replay the dead letter into */
    uint64_t sequence;   /* sequence number in the dead-letter stream, STREAM-dead */
    struct bytes headers;
};

/* Returns the dead letter's original subject, unvalidated and pointing into its headers. Returns an
 * empty slice if the dead letter did not come from letter->stream. */
struct bytes natsmsg_dead_letter_orig_subject(const struct natsmsg_dead_letter *letter);

/* Builds the subject and headers of the replay request. The headers are the original message's ID
 * and fields, and are empty if it had none. Both results point into `scratch`, which is cleared
 * first. The caller sends the dead letter's data as the request body. Returns ERR_FULL if `scratch`
 * is too small. */
ERR_CHECKED enum err natsmsg_build_replay(const struct natsmsg_dead_letter *letter,
                                          struct buf *scratch, struct bytes *ret_subject,
                                          struct bytes *ret_headers);

#endif
