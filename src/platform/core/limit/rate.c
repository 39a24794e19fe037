/* Rates.
 *
 * Place: core/limit; see limit.h. */
#include "check/check.h"
#include "limit/limit.h"

#include <string.h>

/* No time is longer: a year. Sums of a few stay far from the end of clk_ns. */
#define LONGEST CLK_S(365 * 86400)

enum {
    WORTH_PART = 32, /* of the rate: what is worth telling at first */
    WORTH_MAX = 4,   /* doublings */
    PARTS_MAX = 256  /* of a rate: no edge has less */
};

const char *const LIMIT_BY_NAMES[] = {"client", "header", "route", "subject", NULL};

/* --- places --- */

static struct limit_bucket *place_of(const struct limit_table *table, uint64_t key)
{
    CHECK(table->count >= LIMIT_WAYS && (table->count & (table->count - 1)) == 0);
    return &table->buckets[key & (table->count - 1) & ~(uint64_t)(LIMIT_WAYS - 1)];
}

static struct limit_bucket *find(const struct limit_table *table, uint64_t key)
{
    struct limit_bucket *place = place_of(table, key);
    for (size_t i = 0; i < LIMIT_WAYS; i++) {
        if (place[i].key == key) {
            return &place[i];
        }
    }
    return NULL;
}

/* The one in the key's place that is due first: it is missed least. */
static struct limit_bucket *idlest(const struct limit_table *table, uint64_t key)
{
    struct limit_bucket *place = place_of(table, key);
    struct limit_bucket *bucket = place;
    for (size_t i = 1; i < LIMIT_WAYS; i++) {
        bucket = place[i].due < bucket->due ? &place[i] : bucket;
    }
    return bucket;
}

static struct limit_bucket *find_or_make(struct limit_table *table, uint64_t key)
{
    struct limit_bucket *bucket = find(table, key);
    if (bucket == NULL) {
        bucket = idlest(table, key);
        *bucket = (struct limit_bucket){.key = key, .known = bucket->known};
    }
    return bucket;
}

/* --- taking --- */

/* Goes on to now: what lies behind without a request due is idle time. */
static void go_on(struct limit_bucket *bucket, clk_ns now)
{
    if (bucket->due < now) {
        clk_ns idle = bucket->idle + (now - bucket->due);
        bucket->idle = idle < LIMIT_LATE ? idle : LIMIT_LATE;
        bucket->due = now;
    }
}

static clk_ns times(clk_ns interval, uint32_t count)
{
    return count < LONGEST / interval ? count * interval : LONGEST;
}

/* More was taken than the rate allows, here or by all together, and it will be `excess` until a
 * request is on time. How long an edge waits for its turn all the same: where n of them do, they
 * keep to the rate together when the excess is n - 1 seconds. With more they take less, and with
 * less more. A rate of less than one in a second, or an edge that is alone, gains nothing: the
 * request is on time before. */
static clk_ns turn_after(clk_ns interval, clk_ns excess)
{
    clk_ns parts = excess / LIMIT_TELL;
    clk_ns rest = (clk_ns)((double)(excess % LIMIT_TELL) * (double)interval / (double)LIMIT_TELL);
    return parts < PARTS_MAX ? interval * (1 + parts) + rest : interval * PARTS_MAX;
}

bool limit_take(struct limit_table *table, const struct limit_rate *rate, uint64_t key, clk_ns now,
                clk_ns *ret_wait)
{
    CHECK(rate->limit > 0 && rate->per > 0);
    struct limit_bucket *bucket = find_or_make(table, key | 1);
    clk_ns interval = rate->per > rate->limit ? rate->per / rate->limit : 1;
    uint32_t burst = rate->burst > 0 ? rate->burst : rate->limit;
    clk_ns early = times(interval, burst - 1);
    go_on(bucket, now);
    bucket->burst = times(interval, burst);
    if (bucket->due - now <= early) {
        bucket->refused = 0;
    } else {
        clk_ns excess = bucket->due - now - early;
        bucket->refused = bucket->refused != 0 ? bucket->refused : now;
        clk_ns turn = bucket->refused + turn_after(interval, excess);
        if (now < turn) {
            *ret_wait = excess < turn - now ? excess : turn - now;
            return false;
        }
        bucket->refused = now;
    }
    bucket->due += interval;
    bucket->taken += bucket->taken < LONGEST ? interval : 0;
    return true;
}

/* --- telling --- */

/* The next time more is worth telling when there was too much, and less when there was little. */
static void weigh(struct limit_table *table)
{
    if (table->seen > LIMIT_TOLD_MAX) {
        table->worth += table->worth < WORTH_MAX ? 1 : 0;
    } else if (table->seen < LIMIT_TOLD_MAX / 4) {
        table->worth -= table->worth > 0 ? 1 : 0;
    }
}

static bool is_worth_telling(const struct limit_bucket *bucket, uint32_t worth, clk_ns now)
{
    if (bucket->taken * WORTH_PART < LIMIT_TELL) {
        return false;
    }
    clk_ns used = bucket->due > now ? bucket->due - now : 0;
    used = used > bucket->taken ? used : bucket->taken;
    clk_ns all = bucket->burst > LIMIT_TELL ? bucket->burst : LIMIT_TELL;
    return worth == 0 || used >= (all / WORTH_PART) << worth;
}

bool limit_tell(struct limit_table *table, size_t *at, clk_ns now, struct limit_told *ret_told)
{
    if (*at == 0) {
        table->seen = 0;
        table->number++;
    }
    while (*at < table->count) {
        struct limit_bucket *bucket = &table->buckets[(*at)++];
        struct limit_told told = {
            .slot = *at - 1, .before = bucket->before, .number = table->number};
        if (is_worth_telling(bucket, table->worth, now) && ++table->seen <= LIMIT_TOLD_MAX) {
            clk_ns taken = bucket->taken / CLK_MS(1);
            told.taken = taken < UINT32_MAX ? (uint32_t)taken : UINT32_MAX;
        }
        bool was_known = bucket->known;
        bucket->taken = 0;
        bucket->before = told.taken;
        bucket->known = told.taken > 0 || told.before > 0;
        if (bucket->known || was_known) {
            told.key = bucket->known ? bucket->key : 0;
            *ret_told = told;
            return true;
        }
    }
    weigh(table);
    return false;
}

/* --- hearing --- */

void limit_hear(struct limit_table *table, const struct limit_told *told, uint8_t last, clk_ns now)
{
    uint64_t key = told->key | 1;
    bool missed = (uint8_t)(told->number - last) > 1;
    clk_ns taken = CLK_MS(told->taken) + (missed ? CLK_MS(told->before) : 0);
    struct limit_bucket *bucket = find(table, key);
    if (told->number == last || taken == 0 || (bucket == NULL && idlest(table, key)->due >= now)) {
        return;
    }
    bucket = bucket != NULL ? bucket : find_or_make(table, key);
    go_on(bucket, now);
    clk_ns late = taken < bucket->idle ? taken : bucket->idle;
    clk_ns due = bucket->due + (taken - late);
    bucket->idle -= late;
    bucket->due = due - now < LONGEST ? due : now + LONGEST;
}
