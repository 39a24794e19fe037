/* Implements the lifecycle of one watch and its blocking query, with retries. */
#include "agent_watch/agent_watch_priv.h"

#include "http/http_client.h"
#include "log/log.h"

#include <stdio.h>

#define QUERY_WAIT    "60s"
#define QUERY_TIMEOUT CLK_S(75)
#define QUERY_PAUSE   CLK_MS(10)
#define RETRY_FIRST   CLK_MS(250)

enum {
    RETRY_DOUBLINGS = 4,
    /* Failures are logged from this many in a row, so that a start or an election is not. */
    FAILURES_LOGGED = 3
};

static void start_blocking_query(struct loop_timer *timer);

static void log_watch_failure(const struct agent_watch *watch, const char *step,
                              const char *failure)
{
    struct bytes target = json_in_text(json_object_get(watch->spec, "target"));
    log_event(LOG_WATCH_FAILED, "path=%.*s step=%s detail=%s",
              BYTES_PRINT(bytes_of(target.data, bytes_find(target, '?'))), step, failure);
}

static void watch_free_if_idle(struct agent_watch *watch)
{
    if (watch->fetcher != NULL || watch->is_running_script) {
        return;
    }
    list_remove(&watch->link);
    json_decref(watch->spec);
    json_decref(watch->last_event);
    buf_done(&watch->data);
    mem_free(watch->fields);
    mem_free(watch);
}

void agent_watch_handler_done(struct agent_watch *watch, const char *failure)
{
    if (watch->is_stopping) {
        watch_free_if_idle(watch);
        return;
    }
    if (failure != NULL) {
        log_watch_failure(watch, "handler", failure);
    }
    loop_timer_after(watch->loop, &watch->pause, QUERY_PAUSE, start_blocking_query);
}

static void watch_retry(struct agent_watch *watch, const struct err_note *note)
{
    unsigned doublings = watch->failures < RETRY_DOUBLINGS ? watch->failures : RETRY_DOUBLINGS;
    if (++watch->failures >= FAILURES_LOGGED && strcmp(note->text, watch->logged.text) != 0) {
        log_watch_failure(watch, "query", note->text);
        watch->logged = *note;
    }
    watch->index[0] = '\0'; /* the cluster may come back with lower indexes */
    loop_timer_after(watch->loop, &watch->pause, RETRY_FIRST << doublings, start_blocking_query);
}

static void watch_on_response(struct url_fetch *fetch, enum err err, struct bytes body,
                              struct err_note *note)
{
    struct agent_watch *watch = CONTAINER_OF(fetch, struct agent_watch, fetch);
    const struct http_fetch *response = fetch->response;
    bool is_absent =
        response != NULL && response->status == 404 &&
        (agent_watch_has_type(watch, "key") || agent_watch_has_type(watch, "keyprefix"));
    watch->is_fetching = false;
    if (response == NULL || (err != ERR_OK && !is_absent)) {
        watch_retry(watch, note);
        return;
    }
    struct bytes index = http_fetch_header(response, BYTES_LITERAL("X-Consul-Index"));
    bool has_moved = !bytes_eq_str(index, watch->index) && !bytes_eq_str(index, "0");
    err = index.len > 0 ? bytes_to_cstr(index, watch->index, sizeof(watch->index)) : ERR_BAD_INPUT;
    if (err == ERR_OK) {
        err = agent_watch_update_handler_input(watch, body);
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        (void)err_note_set(note, err, "cannot use the response: %s", err_text(err));
        watch_retry(watch, note);
        return;
    }
    watch->failures = 0;
    watch->logged.text[0] = '\0';
    if (err == ERR_OK) {
        agent_watch_run_handler(watch);
    } else {
        /* The longer pause bounds the rate of a query that does not block. */
        loop_timer_after(watch->loop, &watch->pause, has_moved ? QUERY_PAUSE : RETRY_FIRST,
                         start_blocking_query);
    }
}

static void start_blocking_query(struct loop_timer *timer)
{
    struct agent_watch *watch = CONTAINER_OF(timer, struct agent_watch, pause);
    struct bytes token = json_in_text(json_object_get(watch->spec, "token"));
    char url[URL_FETCH_URL_MAX + 1];
    (void)snprintf(url, sizeof(url), "%s%swait=" QUERY_WAIT "%s%s", watch->origin,
                   json_string_value(json_object_get(watch->spec, "target")),
                   watch->index[0] != '\0' ? "&index=" : "", watch->index);
    watch->fields = mem_resize(watch->fields, sizeof(*watch->fields));
    watch->fields[0] = (struct http_field){BYTES_LITERAL("X-Consul-Token"), token};
    /* The listener is this process's own, and its certificate rarely names the address. */
    watch->custom = (struct url_fetch_overrides){.method = HTTP1_METHOD_GET,
                                                 .fields = watch->fields,
                                                 .field_count = token.len > 0 ? 1 : 0,
                                                 .unverified = true};
    watch->fetch.done = watch_on_response;
    watch->is_fetching = true;
    url_fetch_start(watch->fetcher, &watch->fetch,
                    &(struct url_fetch_request){.url = bytes_of_str(url),
                                                .custom = &watch->custom,
                                                .answer_max = AGENT_WATCH_DATA_MAX,
                                                .timeout = QUERY_TIMEOUT});
}

void agent_watch_open(struct list *list, struct loop *loop, const char *origin, json_t *spec)
{
    struct agent_watch *watch = mem_alloc(sizeof(*watch));
    watch->loop = loop;
    watch->origin = origin;
    watch->spec = json_incref(spec);
    watch->fetcher = url_fetcher_new(loop);
    buf_init(&watch->data, AGENT_WATCH_DATA_MAX);
    list_push_back(list, &watch->link);
    loop_timer_set(loop, &watch->pause, 0, start_blocking_query);
}

static void watch_on_fetcher_closed(void *self)
{
    struct agent_watch *watch = self;
    watch->fetcher = NULL;
    watch_free_if_idle(watch);
}

void agent_watch_close(struct agent_watch *watch, bool abandons_script)
{
    if (abandons_script && watch->is_running_script) {
        process_forget(&watch->script);
    }
    if (watch->is_stopping) {
        return;
    }
    watch->is_stopping = true;
    loop_timer_cancel(watch->loop, &watch->pause);
    if (watch->is_fetching) {
        url_fetch_cancel(&watch->fetch);
    }
    url_fetcher_close(watch->fetcher, watch_on_fetcher_closed, watch);
}
