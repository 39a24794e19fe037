/* The naive model of searches: see search_model.h. */
#include "search_model.h"

#include "segment/segment.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    RANGE_S = 5,
    STEP_S = 2,
    ALL_LINES_MAX = MODEL_BATCHES_MAX * MODEL_LINES_MAX
};

#define ALL "{app=~\"a|b|c\"}"

static const char *const TEXTS[MODEL_QUERIES] = {
    [MODEL_LINES] = ALL,
    [MODEL_ERRORS_WITHOUT_APP] = ALL " |= \"error\" | drop app, service_name",
    [MODEL_COUNTS] = "sum by (app) (count_over_time(" ALL "[5s]))",
    [MODEL_TWO_LEAVES] = "sum by (app) (count_over_time(" ALL "[5s])) + "
                         "sum by (app) (count_over_time(" ALL "[5s]))",
    [MODEL_MEDIAN] = "quantile_over_time(0.5, " ALL " | logfmt | unwrap n [5s]) by (app)",
    [MODEL_STREAMS] = ALL};

uint64_t model_seed(void)
{
    const char *seed = getenv("FLOTILLA_TEST_SEED");
    return seed != NULL ? strtoull(seed, NULL, 10) : 1;
}

static void begin_record(struct buf *record, struct batch_writer *writer)
{
    static const uint8_t head[SEGMENT_HEAD_BYTES];
    buf_init(record, SEGMENT_RECORD_MAX);
    assert_int_equal(buf_append(record, bytes_of(head, sizeof(head))), ERR_OK);
    batch_writer_init(writer, record);
}

static void make_batch(struct model *model, struct model_batch *batch, int first_number)
{
    struct rnd *rnd = &model->rnd;
    struct batch_writer writer;
    begin_record(&batch->record, &writer);
    batch->counts = true;
    batch->count = rnd_range(rnd, 1, MODEL_LINES_MAX);
    int around = (int)rnd_below(rnd, MODEL_SECONDS - 2);
    for (size_t i = 0; i < batch->count; i++) {
        struct model_line *line = &batch->lines[i];
        line->second = around + (int)rnd_below(rnd, 3);
        line->app = (char)('a' + rnd_below(rnd, 3));
        line->is_error = rnd_below(rnd, 2) == 0;
        line->number = first_number + (int)i;
        char text[64];
        (void)snprintf(text, sizeof(text), "n=%d is=%s", line->number,
                       line->is_error ? "error" : "fine");
        batch_begin_stream(&writer, &(struct label){BYTES_LITERAL("app"), bytes_of(&line->app, 1)},
                           1);
        batch_add_line(&writer, model->zero + line->second * SECOND, bytes_of_str(text), NULL, 0);
    }
    segment_record_finish(batch->record.data, batch->record.len, bytes_of(NULL, 0));
    struct segment_record record;
    assert_int_equal(segment_record_read(buf_bytes(&batch->record), &record), ERR_OK);
    for (size_t i = 0; i < batch->count; i++) {
        batch->lines[i].id = record.id;
    }
}

void model_init(struct model *model, int64_t zero, size_t count)
{
    model->zero = zero;
    model->count = count;
    for (size_t i = 0; i < count; i++) {
        make_batch(model, &model->batches[i], (int)i * 100);
    }
}

void model_done(struct model *model)
{
    for (size_t i = 0; i < model->count; i++) {
        buf_done(&model->batches[i].record);
    }
}

void model_bulk(struct buf *record, const char *app, int64_t time, size_t lines, size_t bytes)
{
    struct batch_writer writer;
    begin_record(record, &writer);
    batch_begin_stream(&writer, &(struct label){BYTES_LITERAL("app"), bytes_of_str(app)}, 1);
    char *text = mem_alloc(bytes + 1);
    for (size_t i = 0; i < lines; i++) {
        (void)snprintf(text, bytes + 1, "%-*zu", (int)bytes, i);
        batch_add_line(&writer, time, bytes_of(text, bytes), NULL, 0);
    }
    mem_free(text);
    assert_int_equal(writer.lines, lines);
    segment_record_finish(record->data, record->len, bytes_of(NULL, 0));
}

struct search_request model_search_request(struct model *model, enum model_query query)
{
    struct rnd *rnd = &model->rnd;
    int64_t start = (int64_t)rnd_below(rnd, 6);
    int64_t end = MODEL_SECONDS - (int64_t)rnd_below(rnd, 6);
    if (query == MODEL_STREAMS) { /* they go by whole files */
        start = 0;
        end = MODEL_SECONDS;
    }
    return (struct search_request){
        .kind = query == MODEL_STREAMS ? SEARCH_STREAMS : SEARCH_QUERY,
        .backward = rnd_below(rnd, 2) == 0,
        .limit = (uint32_t)rnd_range(rnd, 1, rnd_below(rnd, 4) == 0 ? ALL_LINES_MAX : 30),
        .grid = {model->zero + start * SECOND, model->zero + end * SECOND, STEP_S * SECOND},
        .times = {0, INT64_MAX},
        .texts = {bytes_of_str(TEXTS[query])},
        .text_count = 1};
}

/* ---- what is expected ------------------------------------------------------------------------ */

#define SAY(text, ...) assert_int_equal(buf_printf(text, __VA_ARGS__), ERR_OK)

static char *end_text(struct buf *text)
{
    char *copy = mem_dup_bytes(buf_bytes(text));
    buf_done(text);
    return copy;
}

static int by_order_of_lines(const void *left, const void *right)
{
    const struct model_line *a = left;
    const struct model_line *b = right;
    int by_id = memcmp(&a->id, &b->id, sizeof(a->id));
    return a->second != b->second ? a->second - b->second
           : a->app != b->app     ? a->app - b->app
           : by_id != 0           ? by_id
                                  : a->number - b->number;
}

/* Those of the times from..to, as they were sent; app 0: of all. Their count. */
static size_t lines_of(const struct model *model, char app, struct search_time_range times,
                       struct model_line *lines)
{
    size_t count = 0;
    for (const struct model_batch *b = model->batches; b < model->batches + model->count; b++) {
        for (size_t i = 0; b->counts && i < b->count; i++) {
            int64_t time = model->zero + b->lines[i].second * SECOND;
            if (time >= times.from && time <= times.to && (app == 0 || app == b->lines[i].app)) {
                lines[count++] = b->lines[i];
            }
        }
    }
    return count;
}

static void expect_lines(const struct model *model, enum model_query query,
                         const struct search_request *question, struct buf *text)
{
    static struct model_line lines[ALL_LINES_MAX];
    size_t count = lines_of(
        model, 0, (struct search_time_range){question->grid.start, question->grid.end - 1}, lines);
    qsort(lines, count, sizeof(*lines), by_order_of_lines);
    uint32_t shown = 0;
    for (size_t i = 0; i < count && shown < question->limit; i++) {
        const struct model_line *line = &lines[question->backward ? count - 1 - i : i];
        if (query == MODEL_LINES || line->is_error) {
            SAY(text, "%d %.*s n=%d is=%s\n", line->second, query == MODEL_LINES, &line->app,
                line->number, line->is_error ? "error" : "fine");
            shown++;
        }
    }
}

static void expect_series(const struct model *model, enum model_query query,
                          const struct metric_eval_step_times *grid, char app, struct buf *text)
{
    static struct model_line lines[ALL_LINES_MAX];
    for (int64_t at = grid->start; at <= grid->end; at += grid->step) {
        size_t count =
            lines_of(model, app, (struct search_time_range){at - RANGE_S * SECOND + 1, at}, lines);
        if (count > 0) {
            int middles = lines[(count - 1) / 2].number + lines[count / 2].number;
            SAY(text, "%c %d %g\n", app, (int)((at - model->zero) / SECOND),
                query == MODEL_MEDIAN ? middles / 2.0
                                      : (double)count * (query == MODEL_COUNTS ? 1 : 2));
        }
    }
}

char *model_expected(const struct model *model, enum model_query query,
                     const struct search_request *question)
{
    static struct model_line lines[ALL_LINES_MAX];
    struct buf text;
    buf_init(&text, MODEL_TEXT_MAX);
    if (query <= MODEL_ERRORS_WITHOUT_APP) {
        expect_lines(model, query, question, &text);
    }
    for (char app = 'a'; query > MODEL_ERRORS_WITHOUT_APP && app <= 'c'; app++) {
        if (query != MODEL_STREAMS) {
            expect_series(model, query, &question->grid, app, &text);
        } else if (lines_of(model, app, (struct search_time_range){0, INT64_MAX}, lines) > 0) {
            SAY(&text, "%c\n", app);
        }
    }
    return end_text(&text);
}

static struct bytes app_of(struct bytes labels)
{
    return labels_get(labels, BYTES_LITERAL("app"));
}

char *model_shown(const struct model *model, const struct search_result *result)
{
    struct buf text;
    buf_init(&text, MODEL_TEXT_MAX);
    struct writer to = writer_of(&text);
    for (size_t i = 0; i < result->line_count; i++) {
        const struct search_line *line = &result->lines[i];
        to.err = buf_printf(&text, "%d %.*s %.*s\n", (int)((line->time - model->zero) / SECOND),
                            BYTES_PRINT(app_of(line->stream)),
                            line->text.len < 32 ? (int)line->text.len : 32, line->text.data);
    }
    for (size_t i = 0; result->has_series && i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        for (size_t j = 0; j < series->count; j++) {
            to.err = buf_printf(&text, "%.*s %d %g\n", BYTES_PRINT(app_of(series->labels)),
                                (int)((series->points[j].time - model->zero) / SECOND),
                                series->points[j].value);
        }
    }
    for (size_t i = 0; i < result->tally_count; i++) {
        to.err = buf_printf(&text, "%.*s\n", BYTES_PRINT(app_of(result->tallies[i].key)));
    }
    CHECK(to.err == ERR_OK); /* on an edge, too, where nothing may be asserted */
    return end_text(&text);
}
