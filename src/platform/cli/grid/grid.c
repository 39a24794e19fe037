/* Collecting cells, then printing them as wide as the widest of their column. */
#include "grid/grid.h"

#include "mem/mem.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    WIDTH_MAX = 1024, /* a wider cell is shown in full, but its column does not grow with it */
    GAP = 2
};

/* First and last characters that take two columns of a terminal: Unicode's East Asian Width W and
 * F, as far as names are written with them. */
static const uint32_t WIDE[][2] = {
    {0x1100, 0x115f}, {0x2e80, 0x303e}, {0x3041, 0xa4cf},   {0xac00, 0xd7a3},   {0xf900, 0xfaff},
    {0xfe30, 0xfe6f}, {0xff01, 0xff60}, {0x1f300, 0x1f64f}, {0x1f900, 0x1f9ff}, {0x20000, 0x3fffd}};

static size_t columns_of(uint32_t character)
{
    for (size_t i = 0; i < sizeof(WIDE) / sizeof(WIDE[0]); i++) {
        if (character >= WIDE[i][0] && character <= WIDE[i][1]) {
            return 2;
        }
    }
    return 1;
}

static size_t text_width(const uint8_t *text, size_t len)
{
    size_t width = 0;
    size_t at = 0;
    while (at < len) {
        uint8_t first = text[at++];
        uint32_t character = first < 0xe0   ? first & 0x1fu
                             : first < 0xf0 ? first & 0x0fu
                                            : first & 7u;
        while (at < len && (text[at] & 0xc0u) == 0x80u) {
            character = character << 6 | (text[at++] & 0x3fu);
        }
        width += columns_of(character); /* of ASCII some bits are gone: it is narrow all the same */
    }
    return width;
}

static void add_cell(struct grid *grid, const char *text)
{
    size_t len = strlen(text);
    if (buf_reserve(&grid->cells, len + 1) != ERR_OK) {
        grid->is_full = true;
        return;
    }
    uint8_t *to = grid->cells.data + grid->cells.len;
    memcpy(to, text, len + 1);
    text_hide_controls(to, len);
    grid->cells.len += len + 1;
    size_t column = grid->cell_count++ % grid->columns;
    size_t width = min_u64(text_width(to, len), WIDTH_MAX);
    if (width > grid->widths[column]) {
        grid->widths[column] = width;
    }
}

void grid_init(struct grid *grid, size_t columns, const char *const *headings)
{
    CHECK(columns > 0 && columns <= GRID_COLUMNS_MAX);
    *grid = (struct grid){.columns = columns};
    buf_init(&grid->cells, GRID_BYTES_MAX);
    for (size_t i = 0; i < columns; i++) {
        add_cell(grid, headings[i]);
    }
}

void grid_done(struct grid *grid)
{
    buf_done(&grid->cells);
}

void grid_cell(struct grid *grid, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    CHECK(len >= 0);
    char *text = mem_alloc((size_t)len + 1);
    va_start(args, format);
    (void)vsnprintf(text, (size_t)len + 1, format, args);
    va_end(args);
    add_cell(grid, text);
    mem_free(text);
}

enum err grid_print(const struct grid *grid, struct buf *to)
{
    enum err err = grid->is_full ? ERR_FULL : ERR_OK;
    size_t owed = 0; /* spaces before the next cell of this line that is not empty */
    const char *text = (const char *)grid->cells.data;
    for (size_t i = 0; i < grid->cell_count && err == ERR_OK; i++) {
        size_t column = i % grid->columns;
        size_t len = strlen(text);
        if (len > 0) {
            err = buf_printf(to, "%*s%s", (int)owed, "", text);
            owed = 0;
        }
        owed +=
            grid->widths[column] + GAP - min_u64(text_width((const uint8_t *)text, len), WIDTH_MAX);
        if (err == ERR_OK && column + 1 == grid->columns) {
            err = buf_append(to, BYTES_LITERAL("\n"));
            owed = 0;
        }
        text += len + 1;
    }
    return err;
}
