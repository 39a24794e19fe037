/* Runs the periodic rounds that scrape metrics from all targets. See scrape.h. */
#include "scrape/scrape.h"

#include "http/http_client.h"
#include "level/level.h"
#include "log/log.h"
#include "mem/mem.h"
#include "member/member.h"
#include "metrics_export/metrics_export.h"
#include "process/process.h"
#include "promtext/promtext.h"
#include "scrape/scrape_redirect.h"
#include "scrape/scrape_series.h"

#include <stdio.h>

#define SCRAPE_TIMEOUT CLK_S(5) /* for one scrape, including its redirects */
#define JOB_OF_NODES   BYTES_LITERAL("flotilla")

enum {
    SCRAPES_AT_ONCE = 32,
    SCRAPE_ANSWER_MAX = 4 * 1024 * 1024,
    /* leaves space in the batch for `up` and a warning */
    SAMPLES_BYTES_MAX = BATCH_BYTES_MAX - 64 * 1024,
    REDIRECTS_MAX = 10,
    SELECTORS_BYTES_MAX = 16 * 1024,
    TARGETS_BYTES_MAX = 8 * 1024 * 1024 /* enough for about 100,000 targets */
};

enum scraper_state {
    SCRAPER_RESTS,
    SCRAPER_ASKS,
    SCRAPER_STORES
};

/* Scrapes one target at a time. A round runs several slots concurrently. */
struct scraper {
    struct scrape *scrape;
    enum scraper_state state;
    struct scrape_target target; /* points into the round's `targets` buffer */
    clk_ms began_ms;
    clk_ns until;
    uint32_t redirects;
    char url[URL_FETCH_URL_MAX + 1]; /* the URL of the current request */
    struct url_fetch visit;
    struct ingest_push push;
};

/* The scrape controller of one node. It belongs to the controller thread. */
struct scrape {
    struct controller controller;
    struct ingest *ingest;
    struct search_service *searches;
    clk_ns every;
    clk_ns next_round;
    struct loop_timer timer;
    struct url_fetcher *visitor; /* HTTP client; NULL until there is a first target */

    struct scrape_series series;
    struct search lookup;
    bool is_looking_up;
    struct ingest_push markers;
    bool is_storing_markers;

    /* State of the current scrape round. */
    struct controller_heard heard;
    struct node_look look;
    enum err found; /* result of searching the catalog for targets */
    struct buf targets;
    struct reader waiting;
    struct loop_call go_on;
    struct scraper *scrapers; /* NULL between rounds */
    size_t scraper_count;
};

static void go_on_scraping(struct loop_call *call);

/* ---- scraping one target --------------------------------------------------------------------- */

static void rest_scraper(struct scraper *scraper)
{
    scraper->state = SCRAPER_RESTS;
    loop_defer(scraper->scrape->controller.loop, &scraper->scrape->go_on, go_on_scraping);
}

static void on_samples_stored(struct ingest_push *push, enum err err)
{
    (void)err; /* The log store's status reports the error, and the next round scrapes again. */
    rest_scraper(CONTAINER_OF(push, struct scraper, push));
}

static bool begin_push(const struct scrape *scrape, struct ingest_push *push,
                       void (*done)(struct ingest_push *push, enum err err))
{
    const struct ingest_sender sender = {.name = BYTES_LITERAL("system:scrape"), .is_own = true};
    push->done = done;
    return ingest_begin(scrape->ingest, scrape->controller.edge, &sender, push) == ERR_OK;
}

static void write_scrape_failure(struct scraper *scraper, int64_t time, const char *why)
{
    const struct node_cfg *cfg = node_config(scraper->scrape->controller.node);
    struct label stream[] = {{LABEL_SERVICE, BYTES_LITERAL("flotilla-scrape")},
                             {BYTES_LITERAL("node"), bytes_of_str(cfg->name)}};
    char line[1024];
    (void)snprintf(line, sizeof(line), "WARN failed to scrape %.*s at %.*s: %s",
                   BYTES_PRINT(scraper->target.job), BYTES_PRINT(scraper->target.instance), why);
    batch_begin_stream(&scraper->push.writer, stream, COUNT_OF(stream));
    batch_add_line(&scraper->push.writer, time, bytes_of_str(line), NULL, 0);
}

/* Parses an exposition into `batch`. With ERR_OK, `note` describes the rejected samples, if any. */
static enum err parse_samples(const struct scraper *scraper, struct bytes text, struct buf *batch,
                              struct err_note *note)
{
    const struct label labels[] = {{SCRAPE_LABEL_JOB, scraper->target.job},
                                   {SCRAPE_LABEL_INSTANCE, scraper->target.instance}};
    const struct promtext_target target = {labels, COUNT_OF(labels),
                                           (int64_t)CLK_MS(scraper->began_ms)};
    struct batch_writer writer;
    batch_writer_init(&writer, batch);
    writer.has_binary_samples = scraper->push.writer.has_binary_samples;
    TRY(promtext_read(text, &target, &writer, note));
    if (writer.refused > 0) {
        (void)err_note_set(note, ERR_BAD_INPUT, "%u samples were rejected; the first: %s",
                           writer.refused, writer.why.text);
    }
    return ERR_OK;
}

/* Stores the valid samples of a scrape response, and a warning about any invalid samples. If
 * ingestion has no capacity, the target gets no samples in this round. */
static void store_samples(struct scraper *scraper, enum err err, struct bytes answer,
                          struct err_note *note)
{
    if (!begin_push(scraper->scrape, &scraper->push, on_samples_stored)) {
        rest_scraper(scraper);
        return;
    }
    const int64_t time = (int64_t)CLK_MS(scraper->began_ms);
    struct scrape_series *series = &scraper->scrape->series;
    struct buf samples;
    struct buf up;
    buf_init(&samples, SAMPLES_BYTES_MAX);
    buf_init(&up, SAMPLES_BYTES_MAX);
    if (err == ERR_OK) {
        err = parse_samples(scraper, answer, &samples, note);
    }
    CHECK_OK(parse_samples(scraper, bytes_of_str(err == ERR_OK ? "up 1" : "up 0"), &up, NULL));
    /* `up` goes first, so that it takes precedence over a sample of the same name. */
    scrape_series_copy(series, &scraper->target, buf_bytes(&up), time, &scraper->push.writer);
    if (err == ERR_OK) {
        scrape_series_copy(series, &scraper->target, buf_bytes(&samples), time,
                           &scraper->push.writer);
    }
    buf_done(&samples);
    buf_done(&up);
    if (err != ERR_OK || note->text[0] != '\0') {
        write_scrape_failure(scraper, time, note->text[0] != '\0' ? note->text : err_text(err));
    }
    scraper->state = SCRAPER_STORES;
    ingest_commit(&scraper->push);
}

static void fetch_metrics(struct scraper *scraper, struct bytes url)
{
    const clk_ns now = loop_now(scraper->scrape->controller.loop);
    url_fetch_start(
        scraper->scrape->visitor, &scraper->visit,
        &(struct url_fetch_request){.url = url,
                                    .accept = BYTES_LITERAL("text/plain;version=0.0.4, */*;q=0.1"),
                                    .answer_max = SCRAPE_ANSWER_MAX,
                                    .timeout = scraper->until > now ? scraper->until - now : 1});
}

static enum err follow_redirect(struct scraper *scraper, struct err_note *note)
{
    if (scraper->redirects == REDIRECTS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "there are more than %d redirects", REDIRECTS_MAX);
    }
    if (scraper->redirects++ == 0) {
        CHECK_OK(bytes_to_cstr(scraper->target.url, scraper->url, sizeof(scraper->url)));
    }
    TRY(scrape_redirect(
        scraper->url, http_fetch_header(scraper->visit.response, BYTES_LITERAL("Location")), note));
    fetch_metrics(scraper, bytes_of_str(scraper->url));
    return ERR_OK;
}

static void on_scraped(struct url_fetch *visit, enum err err, struct bytes answer,
                       struct err_note *note)
{
    struct scraper *scraper = CONTAINER_OF(visit, struct scraper, visit);
    const uint16_t status = visit->response != NULL ? visit->response->status : 0;
    if ((status >= 301 && status <= 303) || status == 307 || status == 308) {
        err = follow_redirect(scraper, note);
        if (err == ERR_OK) {
            return;
        }
    }
    store_samples(scraper, err, answer, note);
}

static void ask_target(struct scraper *scraper)
{
    struct scrape *scrape = scraper->scrape;
    if (scrape->visitor == NULL) {
        scrape->visitor = url_fetcher_new(scrape->controller.loop);
    }
    scraper->state = SCRAPER_ASKS;
    scraper->began_ms = loop_wall_ms(scrape->controller.loop);
    scraper->until = loop_now(scrape->controller.loop) + SCRAPE_TIMEOUT;
    scraper->redirects = 0;
    scraper->visit.done = on_scraped;
    fetch_metrics(scraper, scraper->target.url);
}

static struct scrape_target target_of_this_node(const struct scrape *scrape)
{
    const struct node_cfg *cfg = node_config(scrape->controller.node);
    return (struct scrape_target){
        .job = JOB_OF_NODES, .instance = bytes_of_str(cfg->name), .asker = scrape->heard.self};
}

static void scrape_this_node(struct scraper *scraper)
{
    const struct scrape *scrape = scraper->scrape;
    struct err_note note = {""};
    struct buf text;
    buf_init(&text, SCRAPE_ANSWER_MAX);
    scraper->target = target_of_this_node(scrape);
    scraper->began_ms = loop_wall_ms(scrape->controller.loop);
    enum err err = metrics_export_print(scrape->controller.edge, &text);
    store_samples(scraper, err, buf_bytes(&text), &note);
    buf_done(&text);
}

/* ---- ending series --------------------------------------------------------------------------- */

static void on_markers_stored(struct ingest_push *push, enum err err)
{
    (void)err; /* Without its marker, a series ends after five minutes. */
    CONTAINER_OF(push, struct scrape, markers)->is_storing_markers = false;
}

/* Stores the markers that are due. If that is not possible now, the next round stores them. */
static void store_markers(struct scrape *scrape)
{
    if (scrape->scrapers != NULL || scrape->is_storing_markers ||
        !begin_push(scrape, &scrape->markers, on_markers_stored)) {
        return;
    }
    scrape_series_write_markers(&scrape->series, &scrape->markers.writer);
    scrape->is_storing_markers = scrape->markers.writer.lines > 0;
    (scrape->is_storing_markers ? ingest_commit : ingest_cancel)(&scrape->markers);
}

static const struct search_result NOTHING_FOUND;

static void look_up_series(struct scrape *scrape);

static void on_series_found(struct search *search, enum err err, const struct search_result *result,
                            const char *why)
{
    (void)why;
    struct scrape *scrape = CONTAINER_OF(search, struct scrape, lookup);
    scrape->is_looking_up = false;
    /* The next round tries again if the node was busy. A search that exceeds a limit would do so in
     * every round, so its series are left to end after five minutes. */
    const struct search_result *failure = err == ERR_FULL ? NULL : &NOTHING_FOUND;
    scrape_series_end_lookup(&scrape->series, err == ERR_OK ? result : failure);
    if (err == ERR_OK) {
        store_markers(scrape);
        look_up_series(scrape);
    }
}

/* Searches the log store for the series of the targets that need a lookup, if there are any. */
static void look_up_series(struct scrape *scrape)
{
    if (scrape->is_looking_up) {
        return;
    }
    struct bytes selectors[SEARCH_SELECTORS_MAX];
    struct buf texts;
    buf_init(&texts, SELECTORS_BYTES_MAX);
    const int64_t time = scrape->series.round_time;
    scrape->lookup = (struct search){
        .kind = SEARCH_STREAMS,
        .dialect = QL_DIALECT_PROMQL,
        .texts = selectors,
        .text_count = scrape_series_begin_lookup(&scrape->series, &texts, selectors),
        .grid = {time - SCRAPE_LOOK_BACK, time, 0},
        .done = on_series_found};
    if (node_level(scrape->controller.node) < LEVEL_THIRD) { /* no markers are stored yet */
        scrape_series_end_lookup(&scrape->series, &NOTHING_FOUND);
    } else if (scrape->lookup.text_count > 0) {
        scrape->is_looking_up =
            search_start(scrape->searches, scrape->controller.edge, &scrape->lookup) == ERR_OK;
        if (!scrape->is_looking_up) {
            scrape_series_end_lookup(&scrape->series, NULL);
        }
    }
    buf_done(&texts);
}

/* Lists the other reachable nodes, each of which scrapes itself. */
static enum err list_other_nodes(void *context, struct table_txn *txn)
{
    struct scrape *scrape = context;
    const struct controller_heard *heard = &scrape->heard;
    for (size_t i = 0; i < heard->count; i++) {
        struct member member;
        if (heard->ids[i] != heard->self && member_get(txn, heard->ids[i], &member) == ERR_OK) {
            const struct scrape_target target = {
                .job = JOB_OF_NODES, .instance = member.name, .asker = heard->ids[i]};
            scrape_series_list(&scrape->series, &target, heard->self);
        }
    }
    return ERR_OK;
}

static void list_targets(struct scrape *scrape, bool is_complete)
{
    scrape_series_begin(&scrape->series, (int64_t)CLK_MS(loop_wall_ms(scrape->controller.loop)));
    struct scrape_target target = target_of_this_node(scrape);
    struct reader from = reader_of(buf_bytes(&scrape->targets));
    do {
        scrape_series_list(&scrape->series, &target, scrape->heard.self);
    } while (scrape_target_next(&from, &target));
    if (node_peek(scrape->controller.edge, 0, list_other_nodes, scrape) == ERR_OK && is_complete) {
        scrape_series_end_list(&scrape->series, &scrape->heard);
    }
}

/* ---- scrape rounds --------------------------------------------------------------------------- */

static void begin_round(struct loop_timer *timer)
{
    struct scrape *scrape = CONTAINER_OF(timer, struct scrape, timer);
    scrape->next_round = loop_now(scrape->controller.loop) + scrape->every;
    controller_heard_get(&scrape->controller, &scrape->heard);
    node_look_start(scrape->controller.edge, &scrape->look);
}

static void end_round(struct scrape *scrape)
{
    mem_free(scrape->scrapers);
    scrape->scrapers = NULL;
    scrape->scraper_count = 0;
    buf_done(&scrape->targets);
}

static bool take_own_target(struct scrape *scrape, struct scrape_target *ret_target)
{
    while (scrape_target_next(&scrape->waiting, ret_target)) {
        if (ret_target->asker == scrape->heard.self) {
            return true;
        }
    }
    return false;
}

static void go_on_scraping(struct loop_call *call)
{
    struct scrape *scrape = CONTAINER_OF(call, struct scrape, go_on);
    bool is_over = true;
    for (size_t i = 0; i < scrape->scraper_count; i++) {
        struct scraper *scraper = &scrape->scrapers[i];
        if (scraper->state == SCRAPER_RESTS && take_own_target(scrape, &scraper->target)) {
            is_over = false;
            ask_target(scraper);
        }
        is_over = is_over && scraper->state == SCRAPER_RESTS;
    }
    if (is_over) {
        end_round(scrape);
        store_markers(scrape);
        loop_timer_set(scrape->controller.loop, &scrape->timer, scrape->next_round, begin_round);
    }
}

static void look_for_targets(struct node_look *look, struct table_txn *txn)
{
    struct scrape *scrape = CONTAINER_OF(look, struct scrape, look);
    scrape->found = scrape_targets_find(txn, &scrape->heard, &scrape->targets);
}

static void on_targets_found(struct node_look *look, enum err err)
{
    struct scrape *scrape = CONTAINER_OF(look, struct scrape, look);
    if (err == ERR_OK) {
        err = scrape->found;
    }
    if (err != ERR_OK) {
        log_event(LOG_SCRAPE_INCOMPLETE, "reason=%s", err_text(err));
    }
    list_targets(scrape, err == ERR_OK);
    look_up_series(scrape);
    scrape->waiting = reader_of(buf_bytes(&scrape->targets));
    scrape->scraper_count = scrape->targets.len > 0 ? SCRAPES_AT_ONCE : 1;
    scrape->scrapers = mem_alloc_array(scrape->scraper_count, sizeof(*scrape->scrapers));
    for (size_t i = 0; i < scrape->scraper_count; i++) {
        scrape->scrapers[i].scrape = scrape;
    }
    scrape_this_node(&scrape->scrapers[0]);
    loop_defer(scrape->controller.loop, &scrape->go_on, go_on_scraping);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void open_scrape(struct controller *controller)
{
    struct scrape *scrape = CONTAINER_OF(controller, struct scrape, controller);
    loop_timer_after(controller->loop, &scrape->timer, scrape->every, begin_round);
}

static void close_scrape(struct controller *controller)
{
    struct scrape *scrape = CONTAINER_OF(controller, struct scrape, controller);
    loop_timer_cancel(controller->loop, &scrape->timer);
    loop_call_cancel(&scrape->go_on);
    node_look_stop(&scrape->look);
    for (size_t i = 0; i < scrape->scraper_count; i++) {
        struct scraper *scraper = &scrape->scrapers[i];
        if (scraper->state == SCRAPER_ASKS) {
            url_fetch_cancel(&scraper->visit);
        } else if (scraper->state == SCRAPER_STORES) {
            ingest_cancel(&scraper->push);
        }
    }
    end_round(scrape);
    search_cancel(&scrape->lookup);
    if (scrape->is_storing_markers) {
        ingest_cancel(&scrape->markers);
    }
    scrape_series_done(&scrape->series);
    if (scrape->visitor != NULL) {
        url_fetcher_close(scrape->visitor, controller_end, controller);
    } else {
        controller_end(controller);
    }
}

enum err scrape_start(struct node *node, struct ingest *ingest, struct search_service *searches,
                      clk_ns every, struct scrape **ret_scrape)
{
    static const struct controller_kind kind = {open_scrape, NULL, close_scrape};
    CHECK(every > 0);
    struct scrape *scrape = mem_alloc(sizeof(*scrape));
    scrape->ingest = ingest;
    scrape->searches = searches;
    scrape->every = every;
    process_random(&scrape->series.seed, sizeof(scrape->series.seed));
    scrape->look = (struct node_look){
        .group = CATALOG_GROUP, .look = look_for_targets, .done = on_targets_found};
    buf_init(&scrape->targets, TARGETS_BYTES_MAX);
    enum err err = controller_start(&scrape->controller, node, &kind);
    *ret_scrape = err == ERR_OK ? scrape : NULL;
    return err;
}

void scrape_stop(struct scrape *scrape, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&scrape->controller, on_stopped, self);
}
