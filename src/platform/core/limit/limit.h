/* Implements concurrency limits (bulkheads) and rate limits for requests.
 *
 * Each edge thread of the gateway has its own rate table, and its own bulkhead for each service.
 * A bulkhead enforces that thread's share of the node's limits (see limit_part).
 *
 * A bulkhead limits how many requests to a service are in progress. A few more requests can wait
 * briefly in a FIFO queue; the rest are rejected immediately. The caller owns the waiting requests
 * and the timer that ends their wait.
 *
 * Rate limits use the generic cell rate algorithm (GCRA): for each key, one timestamp records when
 * the next request would be on schedule. A request may arrive early by as much as the burst allows.
 *
 * Source: ITU-T I.371 (GCRA, virtual scheduling). The short queue follows HAProxy's model. */
#ifndef LIMIT_LIMIT_H
#define LIMIT_LIMIT_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "list/list.h"

#include <stdbool.h>
#include <stdint.h>

/* --- bulkhead --- */

/* The configurable concurrency limits of a service. They apply to each node of the cluster
 * separately. */
struct limit_cfg {
    uint32_t in_flight;          /* maximum concurrent requests to the service */
    uint32_t endpoint_in_flight; /* maximum concurrent requests to one instance */
    uint32_t queue;              /* maximum number of queued requests */
    clk_ns queue_time;           /* maximum time in the queue */
};

extern const struct limit_cfg LIMIT_CFG_DEFAULT;

enum {
    /* Queue length per edge thread for a service with default limits. It is large enough for
     * thousands of clients that open their event streams at the same moment. */
    LIMIT_BURST_QUEUE = 8192
};

bool limit_is_default(const struct limit_cfg *cfg);
/* Returns one edge thread's share of a node's limits: each count divided by `edges`, rounded up. */
struct limit_cfg limit_part(const struct limit_cfg *all, uint32_t edges);

struct bulkhead {
    struct list queue; /* of struct bulkhead_wait, oldest first */
    uint32_t queued;
    uint32_t in_flight;
};

struct bulkhead_wait {
    struct list link;
};

enum bulkhead_answer {
    BULKHEAD_ENTERED,
    BULKHEAD_WAIT, /* the request was added to the queue */
    BULKHEAD_FULL
};

void bulkhead_init(struct bulkhead *bulkhead);
/* Admits, queues or rejects a request. `room` is true if some instance could take the request. A
 * new request never overtakes queued requests. */
enum bulkhead_answer bulkhead_enter(struct bulkhead *bulkhead, const struct limit_cfg *cfg,
                                    bool room, struct bulkhead_wait *wait);
/* Releases the slot of an admitted request that has finished. */
void bulkhead_leave(struct bulkhead *bulkhead);
/* Admits the oldest queued request, removes it from the queue and returns it. Returns NULL if no
 * request can be admitted now. `room` is true if some instance could take the request. */
struct bulkhead_wait *bulkhead_next(struct bulkhead *bulkhead, const struct limit_cfg *cfg,
                                    bool room);
/* Removes a request that was not admitted from the queue. */
void bulkhead_give_up(struct bulkhead *bulkhead, struct bulkhead_wait *wait);

/* --- rates --- */

enum limit_key_kind {
    LIMIT_BY_CLIENT, /* the client's address */
    LIMIT_BY_HEADER, /* a header's value; requests without it share one limit */
    LIMIT_BY_ROUTE,  /* all requests of the route together */
    LIMIT_BY_SUBJECT /* the authenticated client */
};

/* The names of the enum limit_key_kind values, such as "client", terminated by NULL. */
extern const char *const LIMIT_BY_NAMES[];

/* The configurable rate limit of a route. */
struct limit_rate {
    uint32_t limit;      /* requests allowed per period; 0 means no limit */
    clk_ns per;          /* length of the period */
    uint32_t burst;      /* requests allowed at once; 0 means the same as `limit` */
    uint8_t by;          /* enum limit_key_kind */
    struct bytes header; /* for LIMIT_BY_HEADER: the header's name, in lower case */
};

/* The rate limiter's state for one key: a client, a header value or a route. Usage is measured in
 * time: each request costs one interval (period / limit). */
struct limit_bucket {
    uint64_t key; /* 0 if the bucket is unused */
    /* when the next request would be on schedule; includes usage reported by other edge threads */
    clk_ns due;
    /* recent unused time, up to LIMIT_LATE; late usage reports are charged to it first */
    clk_ns idle;
    /* when the current wait for a turn began, while the rate is exceeded; 0 if within the rate */
    clk_ns refused;
    clk_ns burst;    /* cost of a full burst, as time */
    clk_ns taken;    /* cost, as time, of the requests not yet reported to other edge threads */
    uint32_t before; /* usage in the previous report, in ms */
    bool known;      /* other edge threads hold a report for this slot */
};

enum {
    LIMIT_WAYS = 4,
    LIMIT_TOLD_MAX = 1024 /* most keys with new usage in one report */
};

/* A hash table of rate limit buckets. Each hash position holds four keys. When a position is full,
 * the bucket with the earliest `due` time is evicted, which resets the limit for its key. */
struct limit_table {
    struct limit_bucket *buckets; /* allocated and zeroed by the caller */
    size_t count;                 /* a power of two, at least LIMIT_WAYS */
    uint32_t worth; /* how many times the threshold for reporting a key has been doubled */
    uint32_t seen;  /* keys that reached the reporting threshold in the last report */
    uint8_t number; /* sequence number of the last report */
};

/* Charges one request to the rate limit of `key`, a hash that is the same on all edge threads.
 * rate->limit must be above 0. Returns false if the limit is exceeded, and sets *ret_wait to the
 * time until a request is allowed again. */
bool limit_take(struct limit_table *table, const struct limit_rate *rate, uint64_t key, clk_ns now,
                clk_ns *ret_wait);

/* A rate limit applies to all edge threads of all nodes together. Each edge thread reports its
 * usage every second. Usage reported by other threads advances the time at which the next request
 * is due, as if these requests had arrived locally.
 *
 *   1. A client that stays within the rate is never rejected, whichever edge threads it reaches.
 *      Reports arrive late, so reported usage is first charged to the time in which the key was
 *      idle locally, up to LIMIT_LATE.
 *   2. In the long run, all edge threads together admit no more than the rate. If they admit too
 *      much before they receive each other's reports, they admit less afterwards. Until the excess
 *      is made up, each thread admits an equal share of the rate, evenly spaced, so no thread waits
 *      long and none restarts with a burst.
 *
 * Each request is reported twice, so that one lost message does no harm. A key that uses less than
 * 1/32 of its rate is not reported. If more than LIMIT_TOLD_MAX keys remain, a key must also have
 * used 1/16 of its burst; this threshold doubles as needed, up to 1/2. */

#define LIMIT_TELL CLK_S(1) /* interval between usage reports */
#define LIMIT_LATE CLK_S(3) /* longest delay of a report that causes no wrongful rejection */

struct limit_told {
    size_t slot;    /* index in the sender's table; replaces the earlier report for this slot */
    uint64_t key;   /* 0 if the slot has nothing to report any more */
    uint32_t taken; /* usage since the previous report, in ms (each request costs period / limit) */
    uint32_t before; /* the value of `taken` in the previous report */
    uint8_t number;  /* sequence number of the report; the same for all of its entries */
};

/* Iterates over the usage entries to report to other edge threads. `*at` is the cursor and must
 * start at 0. Returns false if there are no more entries. Run a full iteration about every
 * LIMIT_TELL. */
bool limit_tell(struct limit_table *table, size_t *at, clk_ns now, struct limit_told *ret_told);
/* Applies usage that another edge thread reported. A key that is not in the table is added for
 * later requests, unless its hash position is full of active keys. `last` is the previous sequence
 * number received from that thread; a report with the same number is ignored. */
void limit_hear(struct limit_table *table, const struct limit_told *told, uint8_t last, clk_ns now);

#endif
