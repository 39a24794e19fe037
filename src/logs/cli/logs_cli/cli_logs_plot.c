/* Prints the numeric results of `flotilla logs query` as a table or as an ASCII plot. */
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "logs_cli/logs_cli.h"
#include "text/text.h"

#include <math.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define MARKS "*o+x#@"

enum {
    PLOT_ROWS = 13,
    PLOT_AXIS = 12, /* width of the y-axis area, in columns */
    PLOT_COLUMNS_MIN = 44,
    PLOT_COLUMNS_MAX = 240,
    TERMINAL_COLUMNS_DEFAULT = 80,
    PLOTTED_MAX = sizeof(MARKS) - 1,
    UTC_SECONDS_LEN = 19
};

/* A series to plot, with the minimum and maximum of its finite values. */
struct plot_series {
    const json_t *series;
    double min;
    double max;
    size_t index;
};

struct ascii_plot {
    int64_t start;
    int64_t end;
    double low;
    double high;
    size_t columns;
    /* 1-based number of the series drawn in each cell; 0 if empty */
    uint8_t cells[PLOT_ROWS][PLOT_COLUMNS_MAX];
};

static double value_of_point(const json_t *point)
{
    const char *text = json_string_value(json_array_get(point, 1));
    return text != NULL ? strtod(text, NULL) : (double)NAN;
}

static void add_series_labels_cell(struct grid *grid, const json_t *series)
{
    const char *name = NULL;
    json_t *value = NULL;
    struct buf text;
    buf_init(&text, GRID_BYTES_MAX);
    struct writer to = writer_of(&text);
    write_u8(&to, '{');
    json_object_foreach(json_object_get(series, "metric"), name, value)
    {
        write_raw(&to, bytes_of_str(text.len > 1 ? ", " : ""));
        cli_logs_write_escaped(&to, bytes_of_str(name));
        write_raw(&to, BYTES_LITERAL("=\""));
        cli_logs_write_escaped(&to, json_in_text(value));
        write_u8(&to, '"');
    }
    grid_cell(grid, "%.*s}", BYTES_PRINT(buf_bytes(&text)));
    buf_done(&text);
}

int cli_logs_print_table(const struct cli_work *work, const json_t *result)
{
    static const char *const HEADINGS[] = {"VALUE", "SERIES"};
    bool is_scalar = json_is_number(json_array_get(result, 0));
    struct grid grid;
    grid_init(&grid, 2, HEADINGS);
    for (size_t i = 0; i < (is_scalar ? 1 : json_array_size(result)); i++) {
        const json_t *series = json_array_get(result, i);
        const json_t *histogram = json_array_get(json_object_get(series, "histogram"), 1);
        if (histogram != NULL) {
            grid_cell(&grid, "count %.15g, sum %.15g",
                      strtod(client_text(histogram, "count"), NULL),
                      strtod(client_text(histogram, "sum"), NULL));
        } else {
            grid_cell(&grid, "%.15g",
                      value_of_point(is_scalar ? result : json_object_get(series, "value")));
        }
        add_series_labels_cell(&grid, series);
    }
    return cli_print_grid(work, &grid);
}

int64_t cli_logs_plot_width(void)
{
    struct winsize size = {0};
    bool is_known = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0;
    int64_t columns = (is_known ? size.ws_col : TERMINAL_COLUMNS_DEFAULT) - PLOT_AXIS - 1;
    columns = columns < PLOT_COLUMNS_MAX ? columns : PLOT_COLUMNS_MAX;
    return columns > PLOT_COLUMNS_MIN ? columns : PLOT_COLUMNS_MIN;
}

/* Orders series by their maximum value, highest first. */
static int compare_plot_series(const void *left, const void *right)
{
    const struct plot_series *a = left;
    const struct plot_series *b = right;
    int sign = (a->max < b->max) - (a->max > b->max);
    return sign != 0 ? sign : (a->index > b->index) - (a->index < b->index);
}

/* Returns the series of `result` sorted by their maximum value, highest first. The caller owns the
 * array. */
static struct plot_series *sort_series_by_max(const json_t *result)
{
    size_t count = json_array_size(result);
    struct plot_series *all = mem_alloc_array(count + 1, sizeof(*all));
    for (size_t i = 0; i < count; i++) {
        all[i] = (struct plot_series){json_array_get(result, i), HUGE_VAL, -HUGE_VAL, i};
        const json_t *points = json_object_get(all[i].series, "values");
        for (size_t k = 0; k < json_array_size(points); k++) {
            double value = value_of_point(json_array_get(points, k));
            all[i].min = isfinite(value) && value < all[i].min ? value : all[i].min;
            all[i].max = isfinite(value) && value > all[i].max ? value : all[i].max;
        }
    }
    qsort(all, count, sizeof(*all), compare_plot_series);
    return all;
}

/* Maps `share`, a fraction from 0 to 1, to the nearest index from 0 to `count` - 1. */
static size_t fraction_to_index(double share, size_t count)
{
    share = share > 0 ? share : 0; /* also maps NaN to 0 */
    return share < 1 ? (size_t)lround(share * (double)(count - 1)) : count - 1;
}

static void draw_series(struct ascii_plot *plot, const json_t *series, uint8_t number)
{
    const json_t *points = json_object_get(series, "values");
    JSON_IN_FOREACH (point, points) {
        double time = json_number_value(json_array_get(point, 0)) * 1e9;
        double value = value_of_point(point);
        double across = (time - (double)plot->start) / (double)(plot->end - plot->start + 1);
        size_t row = fraction_to_index((plot->high - value) / (plot->high - plot->low), PLOT_ROWS);
        if (isfinite(value)) {
            plot->cells[row][fraction_to_index(across, plot->columns)] = number;
        }
    }
}

static enum err write_plot_row(const struct ascii_plot *plot, size_t row, struct buf *to)
{
    bool colours = cli_logs_should_use_colour();
    double value =
        plot->low + (plot->high - plot->low) / (PLOT_ROWS - 1) * (double)(PLOT_ROWS - 1 - row);
    enum err err = row % 3 == 0 ? buf_printf(to, "%*.4g |", PLOT_AXIS - 2, value)
                                : buf_printf(to, "%*s |", PLOT_AXIS - 2, "");
    int blanks = 0;
    for (size_t column = 0; column < plot->columns && err == ERR_OK; column++) {
        uint8_t number = plot->cells[row][column];
        if (number > 0) {
            err = colours ? buf_printf(to, "%*s\x1b[%dm%c\x1b[0m", blanks, "", 37 - number,
                                       MARKS[number - 1])
                          : buf_printf(to, "%*s%c", blanks, "", MARKS[number - 1]);
        }
        blanks = number > 0 ? 0 : blanks + 1;
    }
    TRY(err);
    return buf_printf(to, "\n");
}

static enum err write_plot(const struct ascii_plot *plot, struct buf *to)
{
    char rule[PLOT_COLUMNS_MAX];
    char start[25];
    char end[25];
    for (size_t row = 0; row < PLOT_ROWS; row++) {
        TRY(write_plot_row(plot, row, to));
    }
    memset(rule, '-', sizeof(rule));
    text_utc((uint64_t)(plot->start / CLI_LOGS_MS), start);
    text_utc((uint64_t)(plot->end / CLI_LOGS_MS), end);
    return buf_printf(to, "%*s%.*s\n%*s%.*sZ%*.*sZ\n\n", PLOT_AXIS, "+", (int)plot->columns, rule,
                      PLOT_AXIS, "", UTC_SECONDS_LEN, start,
                      (int)plot->columns - UTC_SECONDS_LEN - 2, UTC_SECONDS_LEN, end);
}

static int print_plot_legend(const struct cli_work *work, const struct plot_series *all,
                             size_t count)
{
    static const char *const HEADINGS[] = {"MARK", "MIN", "MAX", "LAST", "SERIES"};
    struct grid grid;
    grid_init(&grid, COUNT_OF(HEADINGS), HEADINGS);
    for (size_t i = 0; i < count; i++) {
        const json_t *points = json_object_get(all[i].series, "values");
        bool has_numbers = isfinite(all[i].max);
        grid_cell(&grid, "%c", i < PLOTTED_MAX ? MARKS[i] : ' ');
        grid_cell(&grid, "%.6g", has_numbers ? all[i].min : (double)NAN);
        grid_cell(&grid, "%.6g", has_numbers ? all[i].max : (double)NAN);
        grid_cell(&grid, "%.6g",
                  value_of_point(json_array_get(points, json_array_size(points) - 1)));
        add_series_labels_cell(&grid, all[i].series);
    }
    return cli_print_grid(work, &grid);
}

int cli_logs_print_plot(const struct cli_work *work, const json_t *result, int64_t start,
                        int64_t end)
{
    JSON_IN_FOREACH (series, result) {
        if (json_object_get(series, "histograms") != NULL) {
            return client_fail(&work->client, CLIENT_FAILED,
                               "native histograms cannot be plotted: apply histogram_quantile or "
                               "histogram_count, or use --instant or --json");
        }
    }
    size_t count = json_array_size(result);
    size_t plotted = count < PLOTTED_MAX ? count : PLOTTED_MAX;
    struct plot_series *all = sort_series_by_max(result);
    struct ascii_plot plot = {.start = start, .end = end, .columns = (size_t)cli_logs_plot_width()};
    /* the y range starts at zero, so it always includes zero */
    for (size_t i = 0; i < plotted; i++) {
        plot.low = all[i].min < plot.low ? all[i].min : plot.low;
        plot.high = all[i].max > plot.high ? all[i].max : plot.high;
    }
    plot.high = plot.high > plot.low ? plot.high : 1;
    for (size_t number = plotted; number > 0; number--) {
        draw_series(&plot, all[number - 1].series, (uint8_t)number);
    }
    struct buf text;
    buf_init(&text, GRID_BYTES_MAX);
    CHECK_OK(write_plot(&plot, &text));
    int code = client_print(&work->client, buf_bytes(&text));
    if (code == CLIENT_OK) {
        code = print_plot_legend(work, all, count);
    }
    buf_done(&text);
    mem_free(all);
    return code;
}
