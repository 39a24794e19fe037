/* Prints rows of text as a table with aligned columns, for people to read.
 *
 * Width is measured in terminal columns, so a Chinese character counts as two. The first row holds
 * the headings. Control bytes are shown as '?', because cells contain untrusted text from service
 * registrations. */
#ifndef GRID_GRID_H
#define GRID_GRID_H

#include "bytes/bytes.h"

enum {
    GRID_COLUMNS_MAX = 16,
    GRID_BYTES_MAX = 64 * 1024 * 1024
};

struct grid {
    struct buf cells; /* text of all cells, each followed by a zero byte */
    bool is_full;     /* a cell did not fit into GRID_BYTES_MAX */
    size_t columns;
    size_t cell_count;
    size_t widths[GRID_COLUMNS_MAX];
};

/* Initializes a table. `headings` must have `columns` elements. */
void grid_init(struct grid *grid, size_t columns, const char *const *headings);
void grid_done(struct grid *grid);
/* Adds the next cell, printf style. Rows are filled from left to right. */
void grid_cell(struct grid *grid, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends the table to `to`. Each line ends in a line feed and has no trailing spaces. Returns
 * ERR_FULL if the table does not fit, or if its cells exceed GRID_BYTES_MAX. */
ERR_CHECKED enum err grid_print(const struct grid *grid, struct buf *to);

#endif
