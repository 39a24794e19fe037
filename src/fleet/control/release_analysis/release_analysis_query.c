/* Runs the periodic log and metric queries for autoscaling and canary analysis, and limits how many
 * run at once. */
#include "alert_rules/rule.h"
#include "log/log.h"
#include "release_analysis/release_analysis_priv.h"

/* minimum pause between two runs of a query; the one-second tick rounds it up to 2 s */
#define QUERY_PAUSE CLK_MS(1500)
#define QUERY_TIME  CLK_S(10)

enum {
    PAUSE_PER_WORK = 4,
    SEARCHES_AT_ONCE = 8, /* limit over all services, which leaves capacity for users' searches */
    /* leaves space for substituting release numbers into the query */
    QUERY_TEXT_MAX = 2 * MANIFEST_QUERY_MAX
};

void release_analysis_query_init(struct release_analysis_query *query, struct advised *advised,
                                 void (*done)(struct advised *advised,
                                              const struct search_result *result))
{
    *query = (struct release_analysis_query){.advised = advised, .done = done};
    list_init(&query->turn);
    buf_init(&query->text, QUERY_TEXT_MAX);
}

void release_analysis_query_end(struct release_analysis_query *query)
{
    query->advised->advice->searches -= query->runs;
    list_remove(&query->turn);
    search_cancel(&query->search);
    buf_done(&query->text);
}

bool release_analysis_query_is_due(const struct release_analysis_query *query)
{
    return !query->runs && list_empty(&query->turn) &&
           loop_now(advised_loop(query->advised)) >= query->due;
}

static void finish_advice_query(struct release_analysis_query *query, enum err err,
                                const struct search_result *result, const char *why)
{
    const clk_ns now = loop_now(advised_loop(query->advised));
    const clk_ns pause = PAUSE_PER_WORK * (now - query->began);
    const bool is_wrong = err == ERR_BAD_INPUT || err == ERR_TOO_LARGE;
    if (is_wrong && !query->has_complained) {
        log_event(LOG_SIGNAL_UNREADABLE, "service=%.*s query=%.*s reason=%s",
                  BYTES_PRINT(query->advised->name), BYTES_PRINT(buf_bytes(&query->text)), why);
    }
    query->has_complained = is_wrong;
    query->has_ended = true;
    query->due = now + (pause > QUERY_PAUSE ? pause : QUERY_PAUSE);
    query->done(query->advised, err == ERR_OK ? result : NULL);
}

static void on_advice_found(struct search *search, enum err err, const struct search_result *result,
                            const char *why)
{
    struct release_analysis_query *query =
        CONTAINER_OF(search, struct release_analysis_query, search);
    struct release_analysis *advice = query->advised->advice;
    query->runs = false;
    advice->searches--;
    finish_advice_query(query, err, result, why);
    release_analysis_queries_take_turns(advice);
}

void release_analysis_queries_take_turns(struct release_analysis *advice)
{
    while (advice->searches < SEARCHES_AT_ONCE && !list_empty(&advice->queries)) {
        struct release_analysis_query *query =
            CONTAINER_OF(advice->queries.next, struct release_analysis_query, turn);
        if (search_start(advice->cfg.searches, advice->cfg.edge, &query->search) != ERR_OK) {
            return;
        }
        list_remove(&query->turn);
        query->began = loop_now(advised_loop(query->advised));
        query->runs = true;
        advice->searches++;
    }
}

void release_analysis_query_start(struct release_analysis_query *query, struct search search)
{
    query->asked = buf_bytes(&query->text);
    query->search = search;
    query->search.texts = &query->asked;
    query->search.text_count = 1;
    query->search.time = QUERY_TIME;
    query->search.done = on_advice_found;
    list_push_back(&query->advised->advice->queries, &query->turn);
}

void release_analysis_query_numbers(struct release_analysis_query *query)
{
    if (query->text.len == 0 || !release_analysis_query_is_due(query)) {
        return;
    }
    const int64_t now = (int64_t)CLK_MS(loop_wall_ms(advised_loop(query->advised)));
    struct search search = {.kind = SEARCH_QUERY, .grid = {now, now, 0}, .limit = 1};
    struct err_note note = {{0}};
    if (rule_detect_dialect(buf_bytes(&query->text), &search.dialect, &note) == ERR_OK) {
        release_analysis_query_start(query, search);
    } else {
        query->began = loop_now(advised_loop(query->advised));
        finish_advice_query(query, ERR_BAD_INPUT, NULL, note.text);
    }
}
