/* Chooses the labels of loopback targets (ADR 0144). Such a target gets an `instance` label that
 * names its node, unless the store has its `up` series only with the loopback address. */
#include "scrape/scrape_priv.h"

#define STORED_SERIES_LOOKBACK ((int64_t)CLK_S(30 * 24 * 3600))
/* The last attempt reads fewer files, so that an old corrupt file does not undo a renaming. */
#define LAST_ATTEMPT_LOOKBACK ((int64_t)CLK_S(3600))

enum {
    SELECTORS_BYTES_MAX = 256 * 1024,
    /* After this many inconclusive searches, a target is scraped with the labels of the file. */
    SEARCH_ATTEMPTS_MAX = 4
};

/* The caller frees `ret_series`. */
static struct bytes encode_up_series(struct bytes labels, struct buf *ret_series)
{
    struct label list[SCRAPE_TARGET_LABELS_MAX + 1] = {{LABEL_METRIC, BYTES_LITERAL("up")}};
    size_t count = 1;
    while (count < COUNT_OF(list) && labels_next(&labels, &list[count])) {
        count++;
    }
    buf_init(ret_series, BATCH_BYTES_MAX);
    CHECK_OK(labels_encode(list, count, ret_series));
    return buf_bytes(ret_series);
}

static bool has_up_series(const struct search_result *result, struct bytes labels)
{
    struct buf series;
    const struct bytes key = encode_up_series(labels, &series);
    size_t at = 0;
    while (at < result->tally_count && !bytes_eq(result->tallies[at].key, key)) {
        at++;
    }
    buf_done(&series);
    return at < result->tally_count;
}

/* `result` is NULL if the search has failed. Only a complete one shows that a target is new. */
static void end_label_search(struct scrape_controller *scrape, const struct search_result *result,
                             bool is_complete)
{
    scrape->is_label_search_running = false;
    for (struct tracked_target *at = scrape_next_target(scrape, NULL); at != NULL;
         at = scrape_next_target(scrape, at)) {
        if (at->label_search != LOOKUP_RUNNING) {
            continue;
        }
        const bool has_address = result != NULL && has_up_series(result, at->labels);
        if ((is_complete && !has_address) ||
            (result != NULL && has_up_series(result, at->node_labels))) {
            at->labels = at->node_labels;
        } else if (!has_address && ++at->failed_label_searches < SEARCH_ATTEMPTS_MAX) {
            at->label_search = LOOKUP_DUE;
            continue;
        }
        at->label_search = LOOKUP_NONE;
        if (at->is_own) {
            scrape_run_schedule(at, CLK_NEVER);
        }
    }
}

static void on_label_search_done(struct search *search, enum err err,
                                 const struct search_result *result, const char *why)
{
    (void)why;
    struct scrape_controller *scrape = CONTAINER_OF(search, struct scrape_controller, label_search);
    const bool is_complete = err == ERR_OK && !result->is_truncated && !result->is_partial &&
                             search->grid.end - search->grid.start == STORED_SERIES_LOOKBACK;
    end_label_search(scrape, err == ERR_OK ? result : NULL, is_complete);
    if (is_complete) {
        scrape_choose_loopback_labels(scrape);
    }
}

static enum err print_up_selector(struct bytes labels, struct buf *texts, size_t *ret_len)
{
    struct buf series;
    const size_t start = texts->len;
    const enum err err = labels_print(encode_up_series(labels, &series), texts);
    buf_done(&series);
    *ret_len = texts->len - start;
    return err;
}

void scrape_choose_loopback_labels(struct scrape_controller *scrape)
{
    if (scrape->is_label_search_running) {
        return;
    }
    struct bytes selectors[SEARCH_SELECTORS_MAX];
    struct buf texts;
    buf_init(&texts, SELECTORS_BYTES_MAX);
    size_t count = 0;
    int64_t lookback = STORED_SERIES_LOOKBACK;
    for (struct tracked_target *at = scrape_next_target(scrape, NULL);
         at != NULL && count + 2 <= SEARCH_SELECTORS_MAX; at = scrape_next_target(scrape, at)) {
        if (at->label_search != LOOKUP_DUE) {
            continue;
        }
        if (print_up_selector(at->labels, &texts, &selectors[count].len) != ERR_OK ||
            print_up_selector(at->node_labels, &texts, &selectors[count + 1].len) != ERR_OK) {
            break;
        }
        at->label_search = LOOKUP_RUNNING;
        count += 2;
        if (at->failed_label_searches == SEARCH_ATTEMPTS_MAX - 1) {
            lookback = LAST_ATTEMPT_LOOKBACK;
        }
    }
    for (size_t i = 0, start = 0; i < count; start += selectors[i++].len) {
        selectors[i].data = texts.data + start;
    }
    const int64_t now = (int64_t)CLK_MS(loop_wall_ms(scrape->controller.loop));
    scrape->label_search = (struct search){.kind = SEARCH_STREAMS,
                                           .dialect = QL_DIALECT_PROMQL,
                                           .texts = selectors,
                                           .text_count = count,
                                           .grid = {now - lookback, now, 0},
                                           .is_urgent = true,
                                           .done = on_label_search_done};
    scrape->is_label_search_running = count > 0;
    if (count > 0 && search_start(scrape->cfg.searches, scrape->controller.edge,
                                  &scrape->label_search) != ERR_OK) {
        end_label_search(scrape, NULL, false);
    }
    buf_done(&texts);
}
