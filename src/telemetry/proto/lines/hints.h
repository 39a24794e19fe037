/* Hints that a query gives to the reader of a part, so that it can skip blocks that cannot
 * match. */
#ifndef LINES_HINTS_H
#define LINES_HINTS_H

#include "lines/labels.h"

/* Properties of every log line that the query can match. All pointers are borrowed. */
struct part_search_hints {
    const struct bytes *needles; /* substrings that the line's text contains */
    size_t needle_count;
    /* Values that occur, under any name, in the line's metadata or in its stream's labels. */
    const struct label *labels;
    size_t label_count;
    bool no_text;     /* the query does not read the text, so its data pointer may be NULL */
    bool no_metadata; /* the query does not read the metadata, so it may be passed as empty */
    bool no_samples;  /* the query matches no stream that has LABEL_METRIC */
    /* values that occur, under any name, in the stream's labels */
    const struct bytes *stream_values;
    size_t stream_value_count;
};

#endif
