/* Records the start and the end of conditions that nodes broadcast (news.h): firing alerts, open
 * circuit breakers, anomalies and hangs. A condition lasts as long as any node reports it. */
#include "changes/changes_priv.h"

#include "anomaly/anomaly.h"
#include "breaker/breaker.h"
#include "broadcast/news.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "problem_monitor/problem_monitor.h"
#include "text/text.h"

#include <stdio.h>

/* No broadcast has this topic. Hangs come from the list of problems. */
#define TOPIC_OF_HANGS ((enum news_topic)0)

struct tracked_alert_breaker_or_anomaly {
    struct map_node by_key;
    enum news_topic topic;
    bool is_reported; /* the current pass has found a fact for the condition */
    size_t len;
    uint8_t key[]; /* the fact's key */
};

struct condition_key {
    enum news_topic topic;
    struct bytes key;
};

static bool condition_matches_key(const struct map_node *node, const void *key)
{
    const struct tracked_alert_breaker_or_anomaly *one =
        CONTAINER_OF_CONST(node, struct tracked_alert_breaker_or_anomaly, by_key);
    const struct condition_key *lookup = key;
    return one->topic == lookup->topic && bytes_eq(bytes_of(one->key, one->len), lookup->key);
}

/* Adds the entry for the start or the end of a condition. `since` is empty unless an anomaly
 * starts. */
static void record_condition_start_or_end(struct changes *c,
                                          const struct tracked_alert_breaker_or_anomaly *one,
                                          bool starts, struct bytes since)
{
    static const enum log_id ANOMALY_EVENTS[ANOMALY_KINDS][2] = {
        [ANOMALY_ERRORS] = {LOG_ERRORS_ENDED, LOG_ERRORS_HIGH},
        [ANOMALY_LATENCY] = {LOG_LATENCY_ENDED, LOG_LATENCY_HIGH},
    };
    const struct bytes key = bytes_of(one->key, one->len);
    const clk_ms now_ms = loop_wall_ms(c->controller.loop);
    if (one->topic == NEWS_ALERTS) {
        const struct log_field fields[] = {{"rule", key}};
        changes_record_event(c, now_ms, starts ? LOG_RULE_FIRING : LOG_RULE_RESOLVED,
                             FIELDS(fields));
    } else if (one->topic == TOPIC_OF_HANGS) {
        const size_t end = bytes_find(key, '\n');
        const struct log_field fields[] = {{"member", bytes_of(key.data, end)},
                                           {"part", bytes_from(key, end + 1)}};
        if (starts) {
            changes_record_event(c, now_ms, LOG_PROCESS_UNRESPONSIVE, FIELDS(fields));
        }
    } else if (one->topic == NEWS_ANOMALIES) {
        const struct log_field fields[] = {{"service", bytes_from(key, 1)}, {"since", since}};
        changes_record_event(c, now_ms, ANOMALY_EVENTS[key.data[0]][starts], FIELDS_KNOWN(fields));
    } else {
        const size_t end = bytes_find(key, 0);
        const struct log_field fields[] = {
            {"service", bytes_of(key.data, end)},
            {"state", bytes_of_str(starts ? "open" : "closed")},
            {"instance", bytes_from(key, end < key.len ? end + 1 : end)},
        };
        changes_record_event(c, now_ms, LOG_BREAKER, FIELDS_KNOWN(fields));
    }
}

static void mark_condition_active(struct changes *c, enum news_topic topic, struct bytes key,
                                  struct bytes since)
{
    const struct condition_key lookup = {topic, key};
    const uint64_t hash = hash_bytes(c->seed, key) + topic;
    struct map_node *node = map_find(&c->conditions, hash, condition_matches_key, &lookup);
    if (node != NULL) {
        CONTAINER_OF(node, struct tracked_alert_breaker_or_anomaly, by_key)->is_reported = true;
    } else if (key.len > 0) {
        struct tracked_alert_breaker_or_anomaly *one = mem_alloc(sizeof(*one) + key.len);
        one->topic = topic;
        one->is_reported = true;
        one->len = key.len;
        memcpy(one->key, key.data, key.len);
        map_insert(&c->conditions, &one->by_key, hash);
        record_condition_start_or_end(c, one, true, since);
    }
}

static void visit_firing_alert(void *context, const struct news_fact *fact)
{
    mark_condition_active(context, NEWS_ALERTS, fact->key, bytes_of(NULL, 0));
}

static void visit_breaker_report(void *context, const struct news_fact *fact)
{
    struct breaker_said report;
    if (breaker_said_decode(fact->value, &report) == ERR_OK && report.state != BREAKER_CLOSED) {
        mark_condition_active(context, NEWS_BREAKERS, fact->key, bytes_of(NULL, 0));
    }
}

static void visit_anomaly_report(void *context, const struct news_fact *fact)
{
    struct changes *c = context;
    struct anomaly_fact anomaly;
    char since[CHANGES_TIME_LEN + 1];
    if (anomaly_decode(fact->key, fact->value, &anomaly)) {
        const clk_ms age_ms = (clk_ms)anomaly.report.duration_s * 1000;
        text_utc(loop_wall_ms(c->controller.loop) - age_ms, since);
        mark_condition_active(c, NEWS_ANOMALIES, fact->key, bytes_of_str(since));
    }
}

static void visit_hangs(struct changes *c)
{
    char key[2 * PROBLEM_VALUE_MAX + 2];
    const struct problem_list *problems = problems_current(c->controller.node);
    for (size_t i = 0; i < problems->count; i++) {
        const struct problem *problem = &problems->at[i];
        if (problem->code == PROBLEM_PROCESS_UNRESPONSIVE) {
            (void)snprintf(key, sizeof(key), "%.*s\n%.*s", BYTES_PRINT(problem->subject),
                           BYTES_PRINT(problem->part));
            mark_condition_active(c, TOPIC_OF_HANGS, bytes_of_str(key), bytes_of(NULL, 0));
        }
    }
}

/* Removes the conditions that the last pass did not find, and records their end if `records`. */
static void remove_ended_conditions(struct changes *c, bool records)
{
    struct map_node *next = map_next(&c->conditions, NULL);
    while (next != NULL) {
        struct tracked_alert_breaker_or_anomaly *one =
            CONTAINER_OF(next, struct tracked_alert_breaker_or_anomaly, by_key);
        next = map_next(&c->conditions, next);
        if (one->is_reported) {
            one->is_reported = false;
            continue;
        }
        if (records) {
            record_condition_start_or_end(c, one, false, bytes_of(NULL, 0));
        }
        map_remove(&c->conditions, &one->by_key);
        mem_free(one);
    }
}

void changes_scan_conditions(struct changes *c)
{
    struct node_edge *edge = c->controller.edge;
    if (node_news(edge) != NULL) {
        news_each(edge, NEWS_ANOMALIES, visit_anomaly_report, c);
        news_each(edge, NEWS_BREAKERS, visit_breaker_report, c);
        news_each(edge, NEWS_ALERTS, visit_firing_alert, c);
        visit_hangs(c);
        remove_ended_conditions(c, true);
    }
}

void changes_free_conditions(struct changes *c)
{
    remove_ended_conditions(c, false);
    map_done(&c->conditions);
}
