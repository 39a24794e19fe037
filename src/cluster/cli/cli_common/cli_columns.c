/* Prints tables that are described by a list of columns, and the two-column tables of the help. */
#include "check/check.h"
#include "cli_common/cli_common.h"
#include "cli_common/cli_markdown.h"
#include "grid/grid.h"

#include <stdarg.h>
#include <stdio.h>

void cli_text_cell(struct grid *grid, const json_t *object, const char *key)
{
    grid_cell(grid, "%s", client_text(object, key));
}

int cli_print_columns(const struct cli_work *work, const struct cli_column *columns, size_t count,
                      const json_t *rows)
{
    const char *headings[GRID_COLUMNS_MAX] = {NULL};
    struct grid grid;
    CHECK(count <= GRID_COLUMNS_MAX);
    for (size_t k = 0; k < count; k++) {
        headings[k] = columns[k].heading;
    }
    grid_init(&grid, count, headings);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        for (size_t k = 0; k < count; k++) {
            columns[k].cell(&grid, json_array_get(rows, i), columns[k].key);
        }
    }
    return cli_print_grid(work, &grid);
}

void cli_write_help_row(struct writer *w, const char *left, size_t column, const char *text)
{
    size_t at = strlen(left) + 2;
    CLI_WRITE(w, "  %s", left);
    for (bool is_first = true; text[0] != '\0'; is_first = false) {
        size_t len = strcspn(text, " ");
        if ((is_first && at >= column) || (at > column && at + 1 + len > CLI_HELP_COLUMNS)) {
            CLI_WRITE(w, "\n");
            at = 0;
        }
        size_t blanks = at < column ? column - at : 1;
        CLI_WRITE(w, "%*s%.*s", (int)blanks, "", (int)len, text);
        at += blanks + len;
        text += len + strspn(text + len, " ");
    }
    CLI_WRITE(w, "\n");
}

void cli_write_markdown_row(struct writer *w, const char *left, size_t column, const char *format,
                            ...)
{
    char text[2048];
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    CHECK(len >= 0 && (size_t)len < sizeof(text));
    char *to = text;
    bool is_code = false;
    for (const char *at = text; *at != '\0'; at++) {
        if (*at == '`') {
            is_code = !is_code;
        } else if (!is_code && at[0] == ']' && at[1] == '(') {
            at = strchr(at, ')');
            CHECK(at != NULL);
        } else if (is_code || *at != '[') {
            *to++ = *at;
        }
    }
    *to = '\0';
    cli_write_help_row(w, left, column, text);
}
