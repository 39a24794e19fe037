/* Maps one subject to another, for a stream's `republish` and `subject_transform` settings and for
 * the `subject_transforms` of its origins.
 *
 * These functions are pure. `from` is a subject filter. Each token of `to` is literal text or one
 * of:
 *
 *   $1, {{wildcard(1)}}    the token that the first `*` matched
 *   {{partition(8,1,2)}}   0 to 7, from an FNV-1a hash of what the first two `*` matched
 *   {{left(1,3)}}          the first 3 bytes of that token; `right` takes the last bytes
 *   {{splitFromLeft(1,3)}} that token as two tokens, cut after 3 bytes; also `splitFromRight`
 *   {{sliceFromLeft(1,3)}} that token cut every 3 bytes; also `sliceFromRight`
 *   {{split(1,-)}}         that token cut at each `-`
 *   >                      what `>` matched; must end both `from` and `to`, or neither
 *
 * Source: NATS ADR-30. */
#ifndef JETSTREAM_PROTOCOL_JS_MAPPING_H
#define JETSTREAM_PROTOCOL_JS_MAPPING_H

#include "bytes/bytes.h"

enum {
    /* Limit (bytes): The `src`, `dest` and result of a subject transform or of `republish`. */
    JS_MAPPING_MAX = 4096
};

struct js_subject_mapping {
    struct bytes from; /* empty if there is no mapping */
    struct bytes to;
};

/* True if the mapping is well-formed. Below feature level 4, `to` must use every `*` in `from`, and
 * its only functions are `wildcard` and `partition`. */
bool js_mapping_is_valid(const struct js_subject_mapping *mapping, bool is_level_4);
/* True if the mapping is invalid because of its length or its number of wildcards. */
bool js_mapping_is_too_large(const struct js_subject_mapping *mapping);
/* Returns a filter that matches every subject that this valid mapping can produce. The result
 * points into `dest`. */
struct bytes js_mapping_output_filter(const struct js_subject_mapping *mapping,
                                      uint8_t dest[JS_MAPPING_MAX]);
/* Applies a valid mapping to `subject`. The result points into `dest`, and is empty if the subject
 * does not match or the result is too long. */
struct bytes js_mapping_apply(const struct js_subject_mapping *mapping, struct bytes subject,
                              uint8_t dest[JS_MAPPING_MAX]);

#endif
