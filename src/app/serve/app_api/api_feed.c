/* Implements the long-polling API endpoint that waits until one of the given topics has changed.
 *
 *   GET feed?topics=A,B&after=CURSOR&wait=50s   {"cursor", "changed": [..], "denied": [..]}
 *
 * A cursor is a list of numbers separated by dashes: the ID of the server process that issued it,
 * and a time for each topic. Any other value is treated as no cursor. */
#include "alert_rules/alert_store.h"
#include "app_api/app_api.h"
#include "breaker/breaker_news.h"
#include "broadcast/news.h"
#include "change_notify/change_notify.h"
#include "node/node_ext.h"
#include "text/text.h"

#include <stdio.h>

enum {
    /* enough for a cursor, or for all topic names */
    FEED_TEXT_MAX = (TOPIC_COUNT + 1) * (TEXT_U64_MAX + 1)
};

/* The name of each topic, and the resource that a caller must be allowed to read in full to be
 * notified of the topic. */
static const struct {
    const char *name;
    enum access_resource resource;
} FEED_TOPICS[TOPIC_COUNT] = {
    [TOPIC_CLUSTER] = {"cluster", ACCESS_OPERATOR},
    [TOPIC_SERVICES] = {"services", ACCESS_SERVICE},
    [TOPIC_ROUTES] = {"routes", ACCESS_GATEWAY},
    [TOPIC_BREAKERS] = {"breakers", ACCESS_GATEWAY},
    [TOPIC_FLEET] = {"fleet", ACCESS_FLEET},
    [TOPIC_QUEUES] = {"queues", ACCESS_SUBJECT},
    [TOPIC_KEYS] = {"keys", ACCESS_KEY},
    [TOPIC_TREE] = {"tree", ACCESS_ZNODE},
    [TOPIC_CHANGES] = {"changes", ACCESS_OPERATOR},
    [TOPIC_RULES] = {"rules", ACCESS_LOGS},
};

static const struct change_topic_source_table FEED_SOURCES[] = {
    {.topic = TOPIC_CLUSTER, .table = TABLE_MEMBERS},
    /* member reachability, which changes even without a leader */
    {.topic = TOPIC_CLUSTER, .table = TABLE_MEMBERS, .group = CATALOG_GROUP},
    {.topic = TOPIC_CLUSTER, .table = TABLE_GROUPS},
    {.topic = TOPIC_CLUSTER, .table = TABLE_SETTINGS},
    {.topic = TOPIC_SERVICES, .table = TABLE_INSTANCES, .group = CATALOG_GROUP},
    {.topic = TOPIC_SERVICES, .table = TABLE_CHECKS, .group = CATALOG_GROUP},
    {.topic = TOPIC_SERVICES, .table = TABLE_PLACES, .group = CATALOG_GROUP},
    {.topic = TOPIC_SERVICES, .table = TABLE_MODES, .group = CATALOG_GROUP},
    {.topic = TOPIC_SERVICES, .table = TABLE_MEMBERS, .group = CATALOG_GROUP},
    {.topic = TOPIC_ROUTES, .table = TABLE_ROUTES},
    {.topic = TOPIC_ROUTES, .table = TABLE_POLICIES},
    {.topic = TOPIC_ROUTES, .table = TABLE_TRAFFIC},
    {.topic = TOPIC_BREAKERS, .table = TABLE_ORDERS},
    {.topic = TOPIC_FLEET, .table = TABLE_FLEET},
    {.topic = TOPIC_FLEET, .table = TABLE_SEALED},
    {.topic = TOPIC_QUEUES, .table = TABLE_STREAM_NAMES},
    {.topic = TOPIC_QUEUES, .table = TABLE_GROUPS},
    {.topic = TOPIC_KEYS, .table = TABLE_KV},
    {.topic = TOPIC_KEYS, .table = TABLE_SHARED},
    {.topic = TOPIC_KEYS, .table = TABLE_RELEASES},
    {.topic = TOPIC_TREE, .table = TABLE_ZNODES},
    {.topic = TOPIC_RULES, .table = TABLE_SETTINGS, .prefix = ALERT_STORE_PREFIX},
};

/* Adds one circuit breaker's state to the digest. Counts and times are excluded, because they
 * differ in every broadcast frame. */
static void add_breaker_to_digest(void *context, const struct news_fact *fact)
{
    struct breaker_said report;
    if (breaker_said_decode(fact->value, &report) != ERR_OK ||
        (report.state == BREAKER_CLOSED && report.order == BREAKER_AUTO)) {
        return;
    }
    const struct hash_seed how = {(uint64_t)fact->node << 32 | fact->edge,
                                  (uint64_t)report.trips << 16 | (uint64_t)report.state << 8 |
                                      report.order};
    *(uint64_t *)context += hash_bytes(how, fact->key);
}

static uint64_t digest_breakers(struct node_edge *edge)
{
    uint64_t digest = 0;
    news_each_told(edge, NEWS_BREAKERS, add_breaker_to_digest, &digest);
    return digest;
}

const struct change_notify_sources API_FEED_TABLE = {FEED_SOURCES, COUNT_OF(FEED_SOURCES),
                                                     TOPIC_BREAKERS, digest_breakers};

/* State of one long-polling request. Allocated by web_op_new. */
struct changed_topics_long_poll {
    struct web_op op; /* must be the first member */
    struct web_ask request;
    topic_set requested;
    uint64_t process;
    struct change_notify_cursor cursor;
    struct change_notify_wait wait;
    struct loop_timer timeout;
};

/* ---- parsing the request --------------------------------------------------------------------- */

static void reject_unknown_topic(const struct web_ask *request, struct bytes name)
{
    char known[FEED_TEXT_MAX];
    int len = 0;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        len += snprintf(known + len, sizeof(known) - (size_t)len, "%s%s", i > 0 ? ", " : "",
                        FEED_TOPICS[i].name);
    }
    web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
               "topics must be a comma-separated list of %s, not \"%.*s\"", known,
               BYTES_PRINT(name));
}

/* Parses the `topics` parameter; the default is all topics. Returns 0 after sending an error
 * response. */
static topic_set parse_topics(const struct web_ask *request)
{
    struct bytes list = {NULL, 0};
    struct bytes name = BYTES_LITERAL("");
    topic_set topics = 0;
    if (!web_param(request, "topics", &list)) {
        return TOPIC_BIT(TOPIC_COUNT) - 1;
    }
    while (text_next_item(&list, &name)) {
        int i = 0;
        while (i < TOPIC_COUNT && !bytes_eq_str(name, FEED_TOPICS[i].name)) {
            i++;
        }
        if (i == TOPIC_COUNT) {
            topics = 0;
            break;
        }
        topics |= TOPIC_BIT(i);
    }
    if (topics == 0) {
        reject_unknown_topic(request, name);
    }
    return topics;
}

static void parse_cursor(struct changed_topics_long_poll *poll, struct bytes text)
{
    uint64_t numbers[TOPIC_COUNT + 1];
    for (int i = 0; i <= TOPIC_COUNT; i++) {
        size_t end = i < TOPIC_COUNT ? bytes_find(text, '-') : text.len;
        if (text_parse_u64(bytes_of(text.data, end), &numbers[i]) != ERR_OK) {
            return;
        }
        text = bytes_from(text, end < text.len ? end + 1 : end);
    }
    for (int i = 0; i < TOPIC_COUNT && numbers[0] == poll->process; i++) {
        poll->cursor.reported[i] = numbers[i + 1];
    }
}

/* Returns an ID for this server process. It is derived from the process's random key, because a
 * restored data directory repeats its boot counts. */
static uint64_t server_run_random_id(const struct web *web)
{
    const uint8_t *key = node_key(node_edge_node(web->edge));
    const struct hash_seed seed = {get_u64(key), get_u64(key + sizeof(uint64_t))};
    return hash_bytes(seed, BYTES_LITERAL("feed"));
}

static topic_set allowed_topics(const struct changed_topics_long_poll *poll)
{
    const struct bytes all = {NULL, 0};
    topic_set allowed = 0;
    for (int i = 0; i < TOPIC_COUNT; i++) {
        const enum access_resource resource = FEED_TOPICS[i].resource;
        if ((poll->requested & TOPIC_BIT(i)) != 0 &&
            (access_resource_has_names(resource)
                 ? web_allows_whole_prefix(&poll->request, resource, ACCESS_READ, all)
                 : web_may(&poll->request, resource, ACCESS_READ, all))) {
            allowed |= TOPIC_BIT(i);
        }
    }
    return allowed;
}

/* ---- the response ---------------------------------------------------------------------------- */

static void write_topics(struct json_out *out, const char *key, topic_set topics)
{
    json_out_key(out, key);
    json_out_array(out);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        if ((topics & TOPIC_BIT(i)) != 0) {
            json_out_str(out, FEED_TOPICS[i].name);
        }
    }
    json_out_array_end(out);
}

static void respond_to_poll(const struct changed_topics_long_poll *poll, topic_set changed)
{
    char cursor[FEED_TEXT_MAX];
    int len = snprintf(cursor, sizeof(cursor), "%llu", (unsigned long long)poll->process);
    for (int i = 0; i < TOPIC_COUNT; i++) {
        len += snprintf(cursor + len, sizeof(cursor) - (size_t)len, "-%llu",
                        (unsigned long long)poll->cursor.reported[i]);
    }
    struct json_out out;
    web_json_object_begin(&poll->request, &out);
    json_out_field_str(&out, "cursor", cursor);
    write_topics(&out, "changed", changed);
    write_topics(&out, "denied", poll->requested & ~poll->wait.wanted);
    web_send_json_object(&poll->request, &out);
}

static void reject_too_many_pollers(const struct changed_topics_long_poll *poll, enum err err)
{
    web_refuse(poll->request.frontend, poll->request.http, err,
               "too many clients are waiting for changes on this node: try again in a moment, or "
               "use another node");
}

/* Responds if a topic has changed, an error occurred, or `in_any_case` is true. Returns false if no
 * response was sent and the request keeps waiting. */
static bool respond_if_changed(struct changed_topics_long_poll *poll, bool in_any_case)
{
    topic_set changed = 0;
    poll->wait.wanted = allowed_topics(poll);
    enum err err = change_notify_watch_and_poll(poll->request.frontend->web->edge,
                                                poll->wait.wanted, &poll->cursor, &changed);
    if (err != ERR_OK) {
        reject_too_many_pollers(poll, err);
    } else if (changed != 0 || in_any_case) {
        respond_to_poll(poll, changed);
    } else {
        return false;
    }
    return true;
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void release_poll_timer_and_slot(struct changed_topics_long_poll *poll)
{
    loop_timer_cancel(poll->request.frontend->web->loop, &poll->timeout);
    web_waits_count(poll->request.frontend->web, -1);
}

static void finish_poll_and_respond(struct change_notify_wait *wait)
{
    struct changed_topics_long_poll *poll =
        CONTAINER_OF(wait, struct changed_topics_long_poll, wait);
    release_poll_timer_and_slot(poll);
    web_op_end(&poll->op);
    if (!web_refuse_anew(&poll->request)) {
        (void)respond_if_changed(poll, true);
    }
}

static void on_poll_timeout(struct loop_timer *timer)
{
    struct changed_topics_long_poll *poll =
        CONTAINER_OF(timer, struct changed_topics_long_poll, timeout);
    change_notify_cancel(poll->request.frontend->web->edge, &poll->wait);
    finish_poll_and_respond(&poll->wait);
}

static void cancel_poll(struct web_op *op)
{
    struct changed_topics_long_poll *poll = CONTAINER_OF(op, struct changed_topics_long_poll, op);
    change_notify_cancel(op->frontend->web->edge, &poll->wait);
    release_poll_timer_and_slot(poll);
}

static void begin_poll(struct changed_topics_long_poll *poll, uint64_t wait_ms)
{
    struct web *web = poll->request.frontend->web;
    poll->wait.changed = finish_poll_and_respond;
    enum err err = change_notify_wait(web->edge, &poll->wait);
    if (err != ERR_OK) {
        reject_too_many_pollers(poll, err);
        return;
    }
    poll->op.cancel = cancel_poll;
    poll->op.for_client_only = true;
    poll->op.is_endless = true;
    web_op_begin(&poll->op);
    web_waits_count(web, 1);
    http_request_rests(poll->op.request);
    loop_timer_after(web->loop, &poll->timeout, CLK_MS(wait_ms), on_poll_timeout);
}

void api_long_poll_changed_topics(const struct web_ask *request)
{
    struct bytes after;
    uint64_t wait_ms = 0;
    const topic_set requested = parse_topics(request);
    struct changed_topics_long_poll *poll =
        requested != 0 && api_read_wait(request, &wait_ms)
            ? web_op_new(request->frontend, request->http, sizeof(*poll))
            : NULL;
    if (poll == NULL) {
        return;
    }
    poll->request = *request;
    poll->requested = requested;
    poll->process = server_run_random_id(request->frontend->web);
    const bool has_cursor = web_param(request, "after", &after) && after.len > 0;
    if (has_cursor) {
        parse_cursor(poll, after);
    }
    if (!respond_if_changed(poll, !has_cursor || wait_ms == 0)) {
        begin_poll(poll, wait_ms);
    }
}
