/* Fuzz target: whatever peers tell, a frame is read or refused, and breakers that hear of it keep
 * to their rules. */
#include "anomaly/anomaly.h"
#include "breaker/breaker_news.h"
#include "broadcast/news_frame.h"
#include "check/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void hear(void *context, const struct news_fact *fact)
{
    struct breaker_others *others = context;
    struct breaker_said said;
    CHECK(fact->key.len <= NEWS_KEY_MAX && fact->value.len <= NEWS_VALUE_MAX);
    struct anomaly_fact anomaly;
    if (anomaly_decode(fact->key, fact->value, &anomaly)) {
        CHECK(anomaly.kind < ANOMALY_KINDS && anomaly.service.len == fact->key.len - 1);
    }
    if (breaker_said_decode(fact->value, &said) == ERR_OK) {
        uint8_t again[BREAKER_SAID_BYTES];
        breaker_said_encode(&said, again);
        const struct breaker_who who = {fact->edge % 3, fact->edge};
        breaker_others_add(others, &who, &said, CLK_S(1000) - fact->age % CLK_S(1000));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct breaker_others others = {.self = {1, 7}};
    const struct news_look look = {
        .topic = NEWS_BREAKERS, .skipped = 9, .visit = hear, .context = &others};
    struct rnd rnd;
    struct breaker breaker;
    rnd_init(&rnd, size);
    breaker_init(&breaker, BREAKER_ENDPOINT, CLK_S(990));
    if (news_frame_read(bytes_of(data, size), &look) != ERR_OK) {
        return 0;
    }
    const struct breaker_now now = {
        .cfg = &BREAKER_CFG_DEFAULT, .now = CLK_S(1000), .rnd = &rnd, .may_open = true};
    (void)breaker_hear(&breaker, &others, &now, CLK_S(30));
    CHECK(breaker.probing == 0 && breaker_look(&breaker, now.now) <= BREAKER_HALF_OPEN);
    (void)breaker_may_pass(&breaker, now.cfg, now.now + CLK_S(100), true);
    return 0;
}
