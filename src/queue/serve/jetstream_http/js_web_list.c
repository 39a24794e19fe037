/* Serves the HTTP queue API's list of streams, and the details of one stream with its consumers. */
#include "jetstream_api/js_streams.h"
#include "jetstream_http/js_web.h"
#include "jetstream_runtime/js_state_query.h"
#include "mem/mem.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_params.h"

#include <stdio.h>
#include <stdlib.h>

#define DEAD_SUFFIX "-dead"

enum {
    QUEUES_LISTED_MAX = 1000
};

/* The state of a list or info request, allocated by web_op_new. Its state query has two states per
 * stream: the stream's own, and that of its dead-letter stream (ID 0 if there is none). */
struct queues_ask {
    struct web_op op; /* must be the first field */
    struct web_ask ask;
    struct js_survey survey;
    uint64_t total;
    struct bytes next;
    /* a list request; STREAM.LIST permission covers all streams, including dead-letter streams */
    bool is_list;
};

static bool may_ask_of(const struct web_ask *ask, const char *verb, struct bytes stream)
{
    char subject[JS_WEB_SUBJECT_MAX];
    return web_may(ask, ACCESS_SUBJECT, ACCESS_WRITE, js_web_subject(verb, stream, subject));
}

/* ---- a stream's row -------------------------------------------------------------------------- */

static bool shows_consumers(const struct web_ask *ask, const struct js_stream *stream,
                            const struct js_state *state)
{
    return state->backlog.is_known && may_ask_of(ask, "CONSUMER.LIST", stream->name);
}

static void out_backlog(struct json_out *out, const struct js_backlog *backlog)
{
    json_out_field_u64(out, "waiting", backlog->waiting);
    json_out_field_u64(out, "unacknowledged", backlog->unacknowledged);
    json_out_field_u64(out, "redelivered", backlog->redelivered);
    if (backlog->oldest_ms >= 0) {
        json_out_field_u64(out, "oldest_waiting_ms", (uint64_t)backlog->oldest_ms);
    }
}

static void out_dead_of(struct json_out *out, const struct js_stream *stream)
{
    size_t suffix = strlen(DEAD_SUFFIX);
    struct bytes of = {stream->name.data,
                       stream->name.len > suffix ? stream->name.len - suffix : 0};
    if (bytes_eq_str(bytes_from(stream->name, of.len), DEAD_SUFFIX) &&
        js_stream_named(stream->place->edge, of) != NULL) {
        json_out_field_bytes(out, "dead_of", of);
    }
}

static void out_queue_row(struct json_out *out, const struct web_ask *ask,
                          const struct js_stream *stream, const struct js_state states[2])
{
    struct bytes subject;
    json_out_field_bytes(out, "name", stream->name);
    json_out_field_array(out, "subjects");
    for (struct bytes list = stream->config.subjects; stream_list_next(&list, &subject);) {
        json_out_bytes(out, subject);
    }
    json_out_array_end(out);
    json_out_field_str(out, "retention",
                       stream->config.retention == STREAM_LIMITS     ? "limits"
                       : stream->config.retention == STREAM_INTEREST ? "interest"
                                                                     : "workqueue");
    out_dead_of(out, stream);
    json_out_field_bool(out, "known", states[0].is_known);
    if (!states[0].is_known) {
        return;
    }
    json_out_field_u64(out, "messages", states[0].messages);
    json_out_field_u64(out, "bytes", states[0].bytes);
    json_out_field_u64(out, "consumers", states[0].consumers);
    if (states[1].is_known) {
        json_out_field_u64(out, "dead_letters", states[1].messages);
        json_out_field_u64(out, "last_letter", states[1].last);
    }
    if (states[1].is_known && states[1].messages > 0) {
        char first[25];
        text_utc(states[1].first_ns / CLK_MS(1), first);
        json_out_field_str(out, "first_letter_time", first);
    }
    if (shows_consumers(ask, stream, &states[0])) {
        out_backlog(out, &states[0].backlog);
        if (states[0].backlog.consumers < states[0].consumers) {
            json_out_field_u64(out, "consumers_omitted",
                               states[0].consumers - states[0].backlog.consumers);
        }
    }
}

/* ---- state queries --------------------------------------------------------------------------- */

static void cancel_queues(struct web_op *op)
{
    js_survey_cancel(&CONTAINER_OF(op, struct queues_ask, op)->survey);
}

static void survey_queues(struct queues_ask *queues, const struct js_stream *const *streams,
                          size_t count, void (*done)(struct js_survey *survey))
{
    struct js_survey *survey = &queues->survey;
    survey->edge = js_web_edge(&queues->ask);
    survey->done = done;
    survey->with_consumers = true;
    survey->sums_only = queues->is_list;
    survey->consumers_wish = BYTES_LITERAL("{\"oldest\":true,\"long_page\":true}");
    survey->count = 2 * count;
    survey->states = mem_alloc_array(survey->count, sizeof(*survey->states));
    for (size_t i = 0; i < count; i++) {
        char name[STREAM_NAME_MAX + sizeof(DEAD_SUFFIX)];
        (void)snprintf(name, sizeof(name), "%.*s" DEAD_SUFFIX, BYTES_PRINT(streams[i]->name));
        const struct js_stream *dead = js_stream_named(survey->edge, bytes_of_str(name));
        survey->states[2 * i].id = streams[i]->id;
        if (dead != NULL &&
            (queues->is_list || may_ask_of(&queues->ask, "STREAM.INFO", dead->name))) {
            survey->states[2 * i + 1].id = dead->id;
        }
    }
    queues->op.cancel = cancel_queues;
    queues->op.for_client_only = true;
    if (js_survey_start(survey)) {
        web_op_begin(&queues->op);
    } else {
        web_refuse(queues->ask.frontend, queues->ask.http, ERR_FULL, NULL);
    }
}

static void answer_queues(struct js_survey *survey)
{
    struct queues_ask *queues = CONTAINER_OF(survey, struct queues_ask, survey);
    struct json_out out;
    web_op_end(&queues->op);
    web_object_begin(&queues->ask, &out);
    json_out_field_u64(&out, "total", queues->total);
    if (queues->next.len > 0) {
        json_out_field_bytes(&out, "next", queues->next);
    }
    json_out_field_array(&out, "streams");
    for (size_t i = 0; i < survey->count; i += 2) {
        const struct js_stream *stream = js_stream_of(survey->edge, survey->states[i].id);
        if (stream != NULL) {
            json_out_object(&out);
            out_queue_row(&out, &queues->ask, stream, &survey->states[i]);
            json_out_object_end(&out);
        }
    }
    json_out_array_end(&out);
    web_answer_object(&queues->ask, &out);
}

static int by_name_of_stream(const void *a, const void *b)
{
    return bytes_cmp((*(const struct js_stream *const *)a)->name,
                     (*(const struct js_stream *const *)b)->name);
}

void js_web_list(const struct web_ask *ask)
{
    struct map *all = &js_web_edge(ask)->directory.by_id;
    struct bytes from = {NULL, 0};
    uint64_t limit = QUEUES_LISTED_MAX;
    if (web_refuse_access(ask, ACCESS_SUBJECT, ACCESS_WRITE,
                          BYTES_LITERAL("$JS.API.STREAM.LIST")) ||
        !web_params_text(ask, "from", STREAM_NAME_MAX, &from) ||
        !web_params_count(ask, "limit", QUEUES_LISTED_MAX, &limit)) {
        return;
    }
    struct queues_ask *queues =
        web_op_new(ask->frontend, ask->http, sizeof(*queues) + STREAM_NAME_MAX);
    if (queues == NULL) {
        return;
    }
    const struct js_stream **streams = mem_alloc_array(all->count, sizeof(struct js_stream *));
    size_t count = 0;
    MAP_FOREACH (node, all) {
        streams[count] = CONTAINER_OF(node, struct js_stream, by_id);
        queues->total += !streams[count]->deleting;
        count += !streams[count]->deleting && bytes_cmp(streams[count]->name, from) >= 0;
    }
    qsort(streams, count, sizeof(struct js_stream *), by_name_of_stream);
    if (count > limit) {
        uint8_t *behind = (uint8_t *)(queues + 1);
        queues->next = js_keep_bytes(&behind, streams[limit]->name);
    }
    queues->ask = *ask;
    queues->is_list = true;
    survey_queues(queues, streams, count < limit ? count : limit, answer_queues);
    mem_free(streams);
}

static void answer_queue(struct js_survey *survey)
{
    struct queues_ask *queues = CONTAINER_OF(survey, struct queues_ask, survey);
    const struct js_state *state = &survey->states[0];
    const struct js_stream *stream = js_stream_of(survey->edge, state->id);
    struct json_out out;
    web_op_end(&queues->op);
    if (stream == NULL || !state->is_known) {
        web_refuse(queues->ask.frontend, queues->ask.http,
                   stream == NULL ? ERR_NOT_FOUND : ERR_NO_LEADER, "%s",
                   stream == NULL
                       ? "the stream has just been deleted"
                       : "the stream's data group is not responding: see flotilla groups");
        return;
    }
    web_object_begin(&queues->ask, &out);
    out_queue_row(&out, &queues->ask, stream, survey->states);
    js_out_stream_info(&out, stream, state);
    if (shows_consumers(&queues->ask, stream, state)) {
        json_out_field_raw(&out, "consumer_detail",
                           state->list_len == 0
                               ? BYTES_LITERAL("[]")
                               : bytes_of(survey->lists.data + state->list_at, state->list_len));
    }
    web_answer_object(&queues->ask, &out);
}

void js_web_info(const struct web_ask *ask, struct bytes name)
{
    char subject[JS_WEB_SUBJECT_MAX];
    if (web_refuse_access(ask, ACCESS_SUBJECT, ACCESS_WRITE,
                          js_web_subject("STREAM.INFO", name, subject))) {
        return;
    }
    const struct js_stream *stream = js_web_stream(ask, name);
    struct queues_ask *queues =
        stream != NULL ? web_op_new(ask->frontend, ask->http, sizeof(*queues)) : NULL;
    if (queues != NULL) {
        queues->ask = *ask;
        survey_queues(queues, &stream, 1, answer_queue);
    }
}
