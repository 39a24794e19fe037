/* Converts a mapping in a parsed document into a serialized row, as described by a schema
 * (shape.h).
 *
 * List fields also accept a single string, and an empty value counts as an empty list or mapping.
 * An unknown key is rejected, and the error suggests the most similar known key. */
#ifndef DOC_DOC_ROW_H
#define DOC_DOC_ROW_H

#include "doc/doc.h"
#include "shape/shape.h"

/* Serializes `map` and appends the row to `to`. `but` is an additional key that is allowed and
 * ignored because the caller handles it; it may be NULL. Returns ERR_BAD_INPUT with a note that
 * gives the line and column; also if the row exceeds the limit of the buffer. */
ERR_CHECKED enum err doc_row(const struct shape *shape, const struct doc *map, const char *but,
                             struct buf *to, struct err_note *note);
/* Checks that every key of `map` is in `known` and appears at most once. Otherwise returns
 * ERR_BAD_INPUT with a note that gives the line and column and suggests the most similar known
 * key. */
ERR_CHECKED enum err doc_check_names(const struct doc *map, const char *const *known, size_t count,
                                     struct err_note *note);

#endif
