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
    SCRAPE_RESPONSE_MAX = 4 * 1024 * 1024,
    /* leaves space in the batch for `up` and a warning */
    SAMPLES_BYTES_MAX = BATCH_BYTES_MAX - 64 * 1024,
    REDIRECTS_MAX = 10,
    SELECTORS_BYTES_MAX = 16 * 1024,
    TARGETS_BYTES_MAX = 8 * 1024 * 1024 /* enough for about 100,000 targets */
};

enum scrape_slot_state {
    SLOT_IDLE,
    SLOT_FETCHING,
    SLOT_STORING
};

/* Scrapes one target at a time. A round runs several slots concurrently. */
struct concurrent_scrape_slot {
    struct scrape_controller *scrape;
    enum scrape_slot_state state;
    struct scrape_target target; /* points into the round's `targets` buffer */
    clk_ms began_ms;
    clk_ns deadline;
    uint32_t redirects;
    char url[URL_FETCH_URL_MAX + 1]; /* the URL of the current request */
    struct url_fetch fetch;
    struct ingest_push push;
};

/* The scrape controller of one node. It belongs to the controller thread. */
struct scrape_controller {
    struct controller controller;
    struct ingest *ingest;
    struct search_service *searches;
    struct tls_context *trust;
    clk_ns every;
    clk_ns next_round;
    struct loop_timer timer;
    struct url_fetcher *fetcher; /* HTTP client; NULL until there is a first target */

    struct scrape_series_tracker series;
    struct search lookup;
    bool is_lookup_running;
    struct ingest_push markers;
    bool is_storing_markers;

    /* State of the current scrape round. */
    struct controller_live_nodes reachable;
    struct node_look catalog_read;
    enum err found; /* result of searching the catalog for targets */
    struct buf targets;
    struct reader waiting;
    struct loop_call advance;
    struct concurrent_scrape_slot *slots; /* NULL between rounds */
    size_t slot_count;
};

static void advance_scrape_round(struct loop_call *call);

/* ---- scraping one target --------------------------------------------------------------------- */

static void release_scrape_slot(struct concurrent_scrape_slot *slot)
{
    slot->state = SLOT_IDLE;
    loop_defer(slot->scrape->controller.loop, &slot->scrape->advance, advance_scrape_round);
}

static void on_samples_stored(struct ingest_push *push, enum err err)
{
    (void)err; /* The log store's status reports the error, and the next round scrapes again. */
    release_scrape_slot(CONTAINER_OF(push, struct concurrent_scrape_slot, push));
}

static bool begin_ingest_push(const struct scrape_controller *scrape, struct ingest_push *push,
                              void (*done)(struct ingest_push *push, enum err err))
{
    const struct ingest_sender sender = {
        .name = BYTES_LITERAL("system:scrape"), .sends_metrics = true, .is_own = true};
    push->done = done;
    return ingest_begin(scrape->ingest, scrape->controller.edge, &sender, push) == ERR_OK;
}

static void write_scrape_failure_log_line(struct concurrent_scrape_slot *slot, int64_t time,
                                          const char *why)
{
    const struct node_cfg *cfg = node_config(slot->scrape->controller.node);
    struct label stream[] = {{LABEL_SERVICE, BYTES_LITERAL("flotilla-scrape")},
                             {BYTES_LITERAL("node"), bytes_of_str(cfg->name)}};
    char line[1024];
    (void)snprintf(line, sizeof(line), "WARN failed to scrape %.*s at %.*s: %s",
                   BYTES_PRINT(slot->target.job), BYTES_PRINT(slot->target.instance), why);
    batch_begin_stream(&slot->push.writer, stream, COUNT_OF(stream));
    batch_add_line(&slot->push.writer, time, bytes_of_str(line), NULL, 0);
}

/* Parses an exposition into `batch`. With ERR_OK, `note` describes the rejected samples, if any. */
static enum err parse_samples(const struct concurrent_scrape_slot *slot, struct bytes text,
                              struct buf *batch, struct err_note *note)
{
    const struct label labels[] = {{SCRAPE_LABEL_JOB, slot->target.job},
                                   {SCRAPE_LABEL_INSTANCE, slot->target.instance}};
    const struct promtext_target target = {labels, COUNT_OF(labels),
                                           (int64_t)CLK_MS(slot->began_ms)};
    struct batch_writer writer;
    batch_writer_init(&writer, batch);
    writer.has_binary_samples = slot->push.writer.has_binary_samples;
    writer.has_utf8_names = slot->push.writer.has_utf8_names;
    TRY(promtext_read(text, &target, &writer, note));
    if (writer.refused > 0) {
        (void)err_note_set(note, ERR_BAD_INPUT, "%u samples were rejected; the first: %s",
                           writer.refused, writer.why.text);
    }
    return ERR_OK;
}

/* Stores the valid samples of a scrape response, and a warning about any invalid samples. If
 * ingestion has no capacity, the target gets no samples in this round. */
static void store_samples(struct concurrent_scrape_slot *slot, enum err err, struct bytes response,
                          struct err_note *note)
{
    if (!begin_ingest_push(slot->scrape, &slot->push, on_samples_stored)) {
        release_scrape_slot(slot);
        return;
    }
    const int64_t time = (int64_t)CLK_MS(slot->began_ms);
    struct scrape_series_tracker *series = &slot->scrape->series;
    struct buf samples;
    struct buf up;
    buf_init(&samples, SAMPLES_BYTES_MAX);
    buf_init(&up, SAMPLES_BYTES_MAX);
    if (err == ERR_OK) {
        err = parse_samples(slot, response, &samples, note);
    }
    CHECK_OK(parse_samples(slot, bytes_of_str(err == ERR_OK ? "up 1" : "up 0"), &up, NULL));
    /* `up` goes first, so that it takes precedence over a sample of the same name. */
    scrape_series_copy_new_samples(series, &slot->target, buf_bytes(&up), time, &slot->push.writer);
    if (err == ERR_OK) {
        scrape_series_copy_new_samples(series, &slot->target, buf_bytes(&samples), time,
                                       &slot->push.writer);
    }
    buf_done(&samples);
    buf_done(&up);
    if (err != ERR_OK || note->text[0] != '\0') {
        write_scrape_failure_log_line(slot, time,
                                      note->text[0] != '\0' ? note->text : err_text(err));
    }
    slot->state = SLOT_STORING;
    ingest_commit(&slot->push);
}

static void fetch_metrics(struct concurrent_scrape_slot *slot, struct bytes url)
{
    const clk_ns now = loop_now(slot->scrape->controller.loop);
    url_fetch_start(
        slot->scrape->fetcher, &slot->fetch,
        &(struct url_fetch_request){.url = url,
                                    .accept = BYTES_LITERAL("text/plain;version=0.0.4, */*;q=0.1"),
                                    .answer_max = SCRAPE_RESPONSE_MAX,
                                    .trust = slot->scrape->trust,
                                    .timeout = slot->deadline > now ? slot->deadline - now : 1});
}

static enum err follow_redirect(struct concurrent_scrape_slot *slot, struct err_note *note)
{
    if (slot->redirects == REDIRECTS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "there are more than %d redirects", REDIRECTS_MAX);
    }
    if (slot->redirects++ == 0) {
        CHECK_OK(bytes_to_cstr(slot->target.url, slot->url, sizeof(slot->url)));
    }
    TRY(scrape_resolve_redirect(
        slot->url, http_fetch_header(slot->fetch.response, BYTES_LITERAL("Location")), note));
    fetch_metrics(slot, bytes_of_str(slot->url));
    return ERR_OK;
}

static void on_scrape_response(struct url_fetch *fetch, enum err err, struct bytes response,
                               struct err_note *note)
{
    struct concurrent_scrape_slot *slot = CONTAINER_OF(fetch, struct concurrent_scrape_slot, fetch);
    const uint16_t status = fetch->response != NULL ? fetch->response->status : 0;
    if ((status >= 301 && status <= 303) || status == 307 || status == 308) {
        err = follow_redirect(slot, note);
        if (err == ERR_OK) {
            return;
        }
    }
    store_samples(slot, err, response, note);
}

static void start_target_scrape(struct concurrent_scrape_slot *slot)
{
    struct scrape_controller *scrape = slot->scrape;
    if (scrape->fetcher == NULL) {
        scrape->fetcher = url_fetcher_new(scrape->controller.loop);
    }
    slot->state = SLOT_FETCHING;
    slot->began_ms = loop_wall_ms(scrape->controller.loop);
    slot->deadline = loop_now(scrape->controller.loop) + SCRAPE_TIMEOUT;
    slot->redirects = 0;
    slot->fetch.done = on_scrape_response;
    fetch_metrics(slot, slot->target.url);
}

static struct scrape_target target_of_this_node(const struct scrape_controller *scrape)
{
    const struct node_cfg *cfg = node_config(scrape->controller.node);
    return (struct scrape_target){.job = JOB_OF_NODES,
                                  .instance = bytes_of_str(cfg->name),
                                  .scraper_node = scrape->reachable.self};
}

static void scrape_this_node(struct concurrent_scrape_slot *slot)
{
    const struct scrape_controller *scrape = slot->scrape;
    struct err_note note = {""};
    struct buf text;
    buf_init(&text, SCRAPE_RESPONSE_MAX);
    slot->target = target_of_this_node(scrape);
    slot->began_ms = loop_wall_ms(scrape->controller.loop);
    enum err err = metrics_export_print(scrape->controller.edge, &text);
    store_samples(slot, err, buf_bytes(&text), &note);
    buf_done(&text);
}

/* ---- ending series --------------------------------------------------------------------------- */

static void on_stale_markers_stored(struct ingest_push *push, enum err err)
{
    (void)err; /* Without its marker, a series ends after five minutes. */
    CONTAINER_OF(push, struct scrape_controller, markers)->is_storing_markers = false;
}

/* Stores the markers that are due. If that is not possible now, the next round stores them. */
static void store_stale_markers(struct scrape_controller *scrape)
{
    if (scrape->slots != NULL || scrape->is_storing_markers ||
        !begin_ingest_push(scrape, &scrape->markers, on_stale_markers_stored)) {
        return;
    }
    scrape_series_mark_stale(&scrape->series, &scrape->markers.writer);
    scrape->is_storing_markers = scrape->markers.writer.lines > 0;
    (scrape->is_storing_markers ? ingest_commit : ingest_cancel)(&scrape->markers);
}

static const struct search_result NOTHING_FOUND;

static void start_series_lookup(struct scrape_controller *scrape);

static void on_stored_series_lookup_done(struct search *search, enum err err,
                                         const struct search_result *result, const char *why)
{
    (void)why;
    struct scrape_controller *scrape = CONTAINER_OF(search, struct scrape_controller, lookup);
    scrape->is_lookup_running = false;
    /* The next round tries again if the node was busy. A search that exceeds a limit would do so in
     * every round, so its series are left to end after five minutes. */
    const struct search_result *failure = err == ERR_FULL ? NULL : &NOTHING_FOUND;
    scrape_series_end_stored_lookup(&scrape->series, err == ERR_OK ? result : failure);
    if (err == ERR_OK) {
        store_stale_markers(scrape);
        start_series_lookup(scrape);
    }
}

/* Searches the log store for the series of the targets that need a lookup, if there are any. */
static void start_series_lookup(struct scrape_controller *scrape)
{
    if (scrape->is_lookup_running) {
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
        .text_count = scrape_series_begin_stored_lookup(&scrape->series, &texts, selectors),
        .grid = {time - SCRAPE_LOOKBACK, time, 0},
        .done = on_stored_series_lookup_done};
    if (node_level(scrape->controller.node) < LEVEL_THIRD) { /* no markers are stored yet */
        scrape_series_end_stored_lookup(&scrape->series, &NOTHING_FOUND);
    } else if (scrape->lookup.text_count > 0) {
        scrape->is_lookup_running =
            search_start(scrape->searches, scrape->controller.edge, &scrape->lookup) == ERR_OK;
        if (!scrape->is_lookup_running) {
            scrape_series_end_stored_lookup(&scrape->series, NULL);
        }
    }
    buf_done(&texts);
}

/* Lists the other reachable nodes, each of which scrapes itself. */
static enum err register_other_node_targets(void *context, struct table_txn *txn)
{
    struct scrape_controller *scrape = context;
    const struct controller_live_nodes *reachable = &scrape->reachable;
    for (size_t i = 0; i < reachable->count; i++) {
        struct member member;
        if (reachable->ids[i] != reachable->self &&
            member_get(txn, reachable->ids[i], &member) == ERR_OK) {
            const struct scrape_target target = {
                .job = JOB_OF_NODES, .instance = member.name, .scraper_node = reachable->ids[i]};
            scrape_series_register_target(&scrape->series, &target, reachable->self);
        }
    }
    return ERR_OK;
}

static void register_round_targets(struct scrape_controller *scrape, bool is_complete)
{
    scrape_series_begin_round(&scrape->series,
                              (int64_t)CLK_MS(loop_wall_ms(scrape->controller.loop)));
    struct scrape_target target = target_of_this_node(scrape);
    struct reader from = reader_of(buf_bytes(&scrape->targets));
    do {
        scrape_series_register_target(&scrape->series, &target, scrape->reachable.self);
    } while (scrape_target_next(&from, &target));
    if (node_peek(scrape->controller.edge, 0, register_other_node_targets, scrape) == ERR_OK &&
        is_complete) {
        scrape_series_mark_unlisted_targets(&scrape->series, &scrape->reachable);
    }
}

/* ---- scrape rounds --------------------------------------------------------------------------- */

static void begin_scrape_round(struct loop_timer *timer)
{
    struct scrape_controller *scrape = CONTAINER_OF(timer, struct scrape_controller, timer);
    scrape->next_round = loop_now(scrape->controller.loop) + scrape->every;
    controller_live_nodes_get(&scrape->controller, &scrape->reachable);
    node_look_start(scrape->controller.edge, &scrape->catalog_read);
}

static void end_scrape_round(struct scrape_controller *scrape)
{
    mem_free(scrape->slots);
    scrape->slots = NULL;
    scrape->slot_count = 0;
    buf_done(&scrape->targets);
}

static bool next_local_target(struct scrape_controller *scrape, struct scrape_target *ret_target)
{
    while (scrape_target_next(&scrape->waiting, ret_target)) {
        if (ret_target->scraper_node == scrape->reachable.self) {
            return true;
        }
    }
    return false;
}

static void advance_scrape_round(struct loop_call *call)
{
    struct scrape_controller *scrape = CONTAINER_OF(call, struct scrape_controller, advance);
    bool is_over = true;
    for (size_t i = 0; i < scrape->slot_count; i++) {
        struct concurrent_scrape_slot *slot = &scrape->slots[i];
        if (slot->state == SLOT_IDLE && next_local_target(scrape, &slot->target)) {
            is_over = false;
            start_target_scrape(slot);
        }
        is_over = is_over && slot->state == SLOT_IDLE;
    }
    if (is_over) {
        end_scrape_round(scrape);
        store_stale_markers(scrape);
        loop_timer_set(scrape->controller.loop, &scrape->timer, scrape->next_round,
                       begin_scrape_round);
    }
}

static void find_catalog_targets(struct node_look *read, struct table_txn *txn)
{
    struct scrape_controller *scrape = CONTAINER_OF(read, struct scrape_controller, catalog_read);
    scrape->found = scrape_targets_find(txn, &scrape->reachable, &scrape->targets);
}

static void on_targets_found(struct node_look *read, enum err err)
{
    struct scrape_controller *scrape = CONTAINER_OF(read, struct scrape_controller, catalog_read);
    if (err == ERR_OK) {
        err = scrape->found;
    }
    if (err != ERR_OK) {
        log_event(LOG_SCRAPE_INCOMPLETE, "reason=%s", err_text(err));
    }
    register_round_targets(scrape, err == ERR_OK);
    start_series_lookup(scrape);
    scrape->waiting = reader_of(buf_bytes(&scrape->targets));
    scrape->slot_count = scrape->targets.len > 0 ? SCRAPES_AT_ONCE : 1;
    scrape->slots = mem_alloc_array(scrape->slot_count, sizeof(*scrape->slots));
    for (size_t i = 0; i < scrape->slot_count; i++) {
        scrape->slots[i].scrape = scrape;
    }
    scrape_this_node(&scrape->slots[0]);
    loop_defer(scrape->controller.loop, &scrape->advance, advance_scrape_round);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void open_scrape_controller(struct controller *controller)
{
    struct scrape_controller *scrape =
        CONTAINER_OF(controller, struct scrape_controller, controller);
    loop_timer_after(controller->loop, &scrape->timer, scrape->every, begin_scrape_round);
}

static void close_scrape_controller(struct controller *controller)
{
    struct scrape_controller *scrape =
        CONTAINER_OF(controller, struct scrape_controller, controller);
    loop_timer_cancel(controller->loop, &scrape->timer);
    loop_call_cancel(&scrape->advance);
    node_look_stop(&scrape->catalog_read);
    for (size_t i = 0; i < scrape->slot_count; i++) {
        struct concurrent_scrape_slot *slot = &scrape->slots[i];
        if (slot->state == SLOT_FETCHING) {
            url_fetch_cancel(&slot->fetch);
        } else if (slot->state == SLOT_STORING) {
            ingest_cancel(&slot->push);
        }
    }
    end_scrape_round(scrape);
    search_cancel(&scrape->lookup);
    if (scrape->is_storing_markers) {
        ingest_cancel(&scrape->markers);
    }
    scrape_series_done(&scrape->series);
    if (scrape->fetcher != NULL) {
        url_fetcher_close(scrape->fetcher, controller_end, controller);
    } else {
        controller_end(controller);
    }
}

enum err scrape_start(struct node *node, struct ingest *ingest, struct search_service *searches,
                      struct tls_context *trust, clk_ns every,
                      struct scrape_controller **ret_scrape)
{
    static const struct controller_kind kind = {open_scrape_controller, NULL,
                                                close_scrape_controller};
    CHECK(every > 0);
    struct scrape_controller *scrape = mem_alloc(sizeof(*scrape));
    scrape->ingest = ingest;
    scrape->searches = searches;
    scrape->trust = trust;
    scrape->every = every;
    process_random(&scrape->series.seed, sizeof(scrape->series.seed));
    scrape->catalog_read = (struct node_look){
        .group = CATALOG_GROUP, .look = find_catalog_targets, .done = on_targets_found};
    buf_init(&scrape->targets, TARGETS_BYTES_MAX);
    enum err err = controller_start(&scrape->controller, node, &kind);
    *ret_scrape = err == ERR_OK ? scrape : NULL;
    return err;
}

void scrape_stop(struct scrape_controller *scrape, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&scrape->controller, on_stopped, self);
}
