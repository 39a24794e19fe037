/* Rates of routes: how many requests of a client, a header's value, or all together.
 *
 * Place: proxy/choose, over core/limit. Each edge counts for itself and tells the others what it
 * takes, so that a rate holds for the whole cluster, approximately. */
#include "routing/rate.h"

#include "mem/mem.h"
#include "proxy_headers/identity.h"
#include "proxy_state/edge.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "routing/route.h"
#include "upstream/breaker.h"

enum {
    BUCKETS = 8192, /* keys at a time: 448 KiB, for edges that need it */
    KEY_LEN = 2,
    VALUE_LEN = 17 /* the key's hash u64, taken u32, before u32, number u8 */
};

/* What was heard of another edge last: it is heard again until there is something new. */
struct gw_rate_ear {
    uint32_t look; /* that brought the number */
    uint8_t number;
    uint8_t last; /* the number before */
};

static struct limit_table *table_of(struct gateway_edge *edge)
{
    if (edge->rates.buckets == NULL) {
        edge->rates.buckets = mem_alloc_array(BUCKETS, sizeof(*edge->rates.buckets));
        edge->rates.count = BUCKETS;
    }
    return &edge->rates;
}

/* What the rate is kept by. */
static struct bytes subject_of(const struct gw_exchange *ex, const struct limit_rate *rate,
                               const struct http1_head *head, const uint8_t *data)
{
    struct bytes value = {NULL, 0};
    if (rate->by == LIMIT_BY_CLIENT) {
        value = ex->ip;
    } else if (rate->by == LIMIT_BY_SUBJECT) {
        value = gw_identity_subject(ex);
        value = value.len > 0 ? value : ex->ip;
    } else if (rate->by == LIMIT_BY_HEADER && !gw_identity_header(ex, rate->header, &value)) {
        value = http1_head_find(head, data, rate->header);
    }
    return value;
}

/* Counts the request against the route's limit, and sets `*is_taken`; or rejects the request. */
static bool take(struct gw_exchange *ex, const struct route *route, const struct http1_head *head,
                 const uint8_t *data, bool *is_taken)
{
    static const struct hash_seed same_everywhere = {0, 0};
    struct gateway_edge *edge = ex->edge;
    uint64_t key = hash_u64(hash_bytes(same_everywhere, route->id) ^
                            hash_bytes(same_everywhere, subject_of(ex, &route->rate, head, data)));
    clk_ns wait = 0;
    if (limit_take(table_of(edge), &route->rate, key, loop_now(edge->loop), &wait)) {
        *is_taken = true;
        gw_tell(edge, false);
        return true;
    }
    ex->go_on_at = loop_now(edge->loop) + wait;
    gw_exchange_refuse(ex, GATEWAY_REASON_RATE_LIMITED, NULL);
    return false;
}

bool gw_rate_allows(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct traffic_rule *rule = ex->match.rule;
    return rule == NULL || rule->route.rate.limit == 0 || ex->rate_taken ||
           take(ex, &rule->route, head, data, &ex->rate_taken);
}

bool gw_guard_rate_allows(struct gw_exchange *ex, const struct http1_head *head,
                          const uint8_t *data)
{
    const struct route *route = &ex->guard->route;
    return route->rate.limit == 0 || ex->guard_rate_taken ||
           take(ex, route, head, data, &ex->guard_rate_taken);
}

bool gw_rates_tell(struct gateway_edge *edge)
{
    clk_ns now = loop_now(edge->loop);
    struct limit_told told;
    bool any = false;
    if (now - edge->rates_told < LIMIT_TELL / 2) {
        return true; /* breakers were in a hurry; each time must be heard before the next */
    }
    edge->rates_told = now;
    for (size_t at = 0; limit_tell(&edge->rates, &at, now, &told);) {
        uint8_t key[KEY_LEN];
        uint8_t value[VALUE_LEN];
        put_u16(key, (uint16_t)told.slot);
        put_u64(value, told.key);
        put_u32(value + 8, told.taken);
        put_u32(value + 12, told.before);
        value[16] = told.number;
        edge->voice.say(edge->voice.self, GATEWAY_ON_RATES, bytes_of(key, KEY_LEN),
                        bytes_of(value, told.key != 0 ? VALUE_LEN : 0));
        any = true;
    }
    return any;
}

/* The number that was heard of this edge before the present look. */
static uint8_t last_of(struct gateway_edge *edge, const struct gateway_word *word, uint8_t number)
{
    if (edge->rate_ears == NULL) {
        edge->rate_ears =
            mem_alloc_array(GATEWAY_NODES_MAX * GATEWAY_EDGES_MAX, sizeof(*edge->rate_ears));
    }
    struct gw_rate_ear *ear = &edge->rate_ears[word->node * GATEWAY_EDGES_MAX + word->edge];
    if (ear->number != number) {
        *ear = (struct gw_rate_ear){edge->looks, number, ear->number};
    }
    return ear->look == edge->looks ? ear->last : number;
}

void gw_rate_hear(struct gateway_edge *edge, const struct gateway_word *word)
{
    if (word->value.len == VALUE_LEN) {
        const uint8_t *value = word->value.data;
        const struct limit_told told = {.key = get_u64(value),
                                        .taken = get_u32(value + 8),
                                        .before = get_u32(value + 12),
                                        .number = value[16]};
        limit_hear(table_of(edge), &told, last_of(edge, word, told.number), loop_now(edge->loop));
    }
}

void gw_rates_done(struct gateway_edge *edge)
{
    mem_free(edge->rates.buckets);
    mem_free(edge->rate_ears);
}
