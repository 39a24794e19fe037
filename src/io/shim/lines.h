/* Output becomes lines, in which secrets are `***`.
 *
 * Lines are put together first, so it does not matter how they were written and read. A secret of
 * several lines is masked line by line, without the white space around each, and without those of
 * under four bytes when it has longer ones: a brace alone is no secret. */
#ifndef SHIM_LINES_H
#define SHIM_LINES_H

#include "shim/shim.h"

struct lines_mask {
    struct bytes *pieces; /* borrowed from the variables */
    size_t *places;       /* of each piece, where it comes next in the line at hand */
    size_t count;
    size_t longest;
};

void lines_mask_init(struct lines_mask *mask, const struct shim_variable *variables, size_t count);
void lines_mask_done(struct lines_mask *mask);

struct lines {
    struct lines_mask *mask;
    /* text: at most SHIM_LINE_MAX bytes. */
    void (*on_line)(struct lines *lines, struct bytes text);
    struct buf begun;
    size_t hidden; /* bytes at its beginning: the rest of a secret at which a line was split */
};

void lines_init(struct lines *lines, struct lines_mask *mask,
                void (*on_line)(struct lines *lines, struct bytes text));
void lines_feed(struct lines *lines, struct bytes output);
/* What has begun is a line too. Then it holds no memory, and may be fed again. */
void lines_finish(struct lines *lines);

/* Appends a line to a text, of which the last SHIM_TEXT_MAX bytes are kept. */
void lines_keep_last(struct buf *text, struct bytes line);
/* Those bytes, from the beginning of a letter on. */
struct bytes lines_last(const struct buf *text);

enum {
    LINES_LAST_ROOM = 2 * SHIM_TEXT_MAX + 1 /* the max of such a text */
};

#endif
