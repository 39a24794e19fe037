/* Defines how a stream says that each of its stored lines is a pack of access log entries
 * (request_pack.h). Such streams are written only from feature level 3 on.
 *
 * The stream's first label is LABEL_PACKED. A sender cannot produce that: log streams reject names
 * that begin with two underscores, and in a metric series LABEL_METRIC sorts before it. Readers
 * remove the label and render the entries, so queries see an ordinary stream. */
#ifndef LINES_PACKED_H
#define LINES_PACKED_H

#include "lines/labels.h"

#define LABEL_PACKED         ((struct label){BYTES_LITERAL("__packed__"), BYTES_LITERAL("1")})
#define LABEL_PACKED_ENCODED BYTES_LITERAL("\012__packed__\0011")

static inline bool labels_have_access_log_pack_mark(struct bytes labels)
{
    const struct bytes mark = LABEL_PACKED_ENCODED;
    return labels.len >= mark.len && memcmp(labels.data, mark.data, mark.len) == 0;
}

/* Returns the labels that queries see. */
static inline struct bytes labels_without_pack_mark(struct bytes labels)
{
    return labels_have_access_log_pack_mark(labels) ? bytes_from(labels, LABEL_PACKED_ENCODED.len)
                                                    : labels;
}

#endif
