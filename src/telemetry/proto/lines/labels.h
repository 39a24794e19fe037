/* Encodes and reads label sets (name/value pairs). The same encoding is used to store, send and
 * compare a set.
 *
 * A stream's labels, a log line's metadata and the labels of a series are all label sets.
 *
 *   labels = { name blob | value blob }, by ascending name, each name once, no empty value
 *
 * Equal sets therefore have equal bytes, and a missing label is the same as a label with an empty
 * value. */
#ifndef LINES_LABELS_H
#define LINES_LABELS_H

#include "bytes/bytes.h"

/* marks a stream of metric samples rather than log lines */
#define LABEL_METRIC  BYTES_LITERAL("__name__")
#define LABEL_SERVICE BYTES_LITERAL("service_name")
/* marks a stream of spans (span.h) */
#define LABEL_SPAN BYTES_LITERAL("__span__")
/* A stream label's value that stands for the values beyond the limit on label cardinality. Each
 * line of such a stream has its own value in its metadata, under the label's name. */
#define LABEL_VALUE_OVERFLOW BYTES_LITERAL("__overflow__")

struct label {
    struct bytes name;
    struct bytes value;
};

/* Appends the encoded label set to `to`. Sorts `list` in place. If a name occurs more than once,
 * its first non-empty value is used. Returns ERR_FULL if `to` is full. */
ERR_CHECKED enum err labels_encode(struct label *list, size_t count, struct buf *to);
/* Removes the next label from the front of `*labels`; the result points into the input. Returns
 * false at the end of the set or on malformed input. */
bool labels_next(struct bytes *labels, struct label *ret_label);
/* Returns the value of the label `name`, or an empty value if the set has no such label. */
struct bytes labels_get(struct bytes labels, struct bytes name);
/* True if a label of the set has the value LABEL_VALUE_OVERFLOW. */
bool labels_have_overflow(struct bytes labels);
/* Appends the label set in selector syntax: {a="b", c="d"}. Returns ERR_FULL if `to` is full. */
ERR_CHECKED enum err labels_print(struct bytes labels, struct buf *to);
/* True if `name` matches [A-Za-z_][A-Za-z0-9_]*. */
bool label_name_is_valid(struct bytes name);
/* True if `name` is valid UTF-8 and not empty. From feature level 4 on, the labels of a metric
 * series may have such names. */
bool label_name_is_valid_utf8(struct bytes name);
/* Appends a sanitized copy of `name`, which must not be empty. Each invalid character becomes '_',
 * and a leading digit gets a '_' in front. Returns ERR_FULL if `to` is full. */
ERR_CHECKED enum err label_name_sanitize(struct bytes name, struct buf *to);

#endif
