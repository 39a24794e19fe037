/* Keeps the records of list reads in a table that drops the least recently read service.
 *
 * A record is encoded as: key u64 | for each protocol {period_ms varint | remaining_ms varint}.
 * Released versions fix the number of protocols in a record. So the reads of Nacos clients have
 * their own record, under a key that those versions never look up, and use its first slot. */
#include "discovery/discovery_list_reads.h"

#include "discovery/discovery_priv.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "setting/setting.h"

#define ALL_SERVICES UINT64_C(0)
#define DUBBO_SUFFIX BYTES_LITERAL("/providers")

enum {
    RECORDS_MAX = 16384,
    SLOTS = LIST_NACOS,
    KEY_NAME_BYTES = 256, /* longer names share the key of their beginning */
    PERIOD_MAX_MS = 10 * 60 * 1000
};

/* How the clients of a protocol cache a list. */
static const struct {
    clk_ns period;
    /* A watching client does not repeat its read until the list changes. It needs this long to
     * notice a change, however old its last read is. */
    clk_ns reaction;
} CACHING[LIST_PROTOCOLS] = {
    [LIST_EUREKA] = {LIST_READS_EUREKA_CACHE, 0},
    /* Spring's load balancer caches a list for 35 s. */
    [LIST_CONSUL] = {CLK_S(40), CLK_S(2)},
    /* The JVM caches an address for 30 s, whatever its TTL. */
    [LIST_DNS] = {CLK_S(35), 0},
    /* Dubbo may delay a notification by 5 s. */
    [LIST_ZOOKEEPER] = {CLK_S(40), CLK_S(10)},
    /* As for Consul. The frontend repeats the read of a subscriber. */
    [LIST_NACOS] = {CLK_S(40), 0},
};

struct list_read_record {
    struct map_node by_key;
    struct list by_age;
    struct list unsent;
    clk_ns period[SLOTS]; /* 0 if no client of the protocol has listed the service */
    clk_ns until[SLOTS];  /* when the newest list expires */
};

struct list_reads {
    pthread_mutex_t lock; /* guards all other fields */
    struct map records;
    struct list by_age;
    struct list unsent;
};

struct list_reads *list_reads_new(void)
{
    struct list_reads *reads = mem_alloc(sizeof(*reads));
    (void)pthread_mutex_init(&reads->lock, NULL);
    list_init(&reads->by_age);
    list_init(&reads->unsent);
    return reads;
}

static void drop_oldest_record(struct list_reads *reads)
{
    struct list_read_record *record =
        CONTAINER_OF(list_pop_front(&reads->by_age), struct list_read_record, by_age);
    list_remove(&record->unsent);
    map_remove(&reads->records, &record->by_key);
    mem_free(record);
}

void list_reads_free(struct list_reads *reads)
{
    while (reads->records.count > 0) {
        drop_oldest_record(reads);
    }
    map_done(&reads->records);
    (void)pthread_mutex_destroy(&reads->lock);
    mem_free(reads);
}

struct list_reads *list_reads_of(const struct node *node)
{
    const struct discovery *discovery = node_discovery(node);
    return discovery != NULL ? discovery->list_reads : NULL;
}

uint64_t list_reads_key(struct bytes name)
{
    uint8_t lower[KEY_NAME_BYTES];
    const size_t len = min_u64(name.len, sizeof(lower));
    for (size_t i = 0; i < len; i++) {
        const uint8_t letter = name.data[i];
        lower[i] = letter >= 'A' && letter <= 'Z' ? (uint8_t)(letter - 'A' + 'a') : letter;
    }
    return len > 0 ? hash_bytes((struct hash_seed){1, 2}, bytes_of(lower, len)) : ALL_SERVICES;
}

static bool record_has_key(const struct map_node *node, const void *key)
{
    return node->hash == *(const uint64_t *)key;
}

static struct list_read_record *find_record(const struct list_reads *reads, uint64_t key)
{
    struct map_node *node = map_find(&reads->records, key, record_has_key, &key);
    return node != NULL ? CONTAINER_OF(node, struct list_read_record, by_key) : NULL;
}

static uint64_t record_key_for(uint64_t key, enum list_protocol protocol)
{
    return protocol == LIST_NACOS ? ~key : key;
}

/* `until` is 0 for a list that has expired. */
static struct list_read_record *extend_record(struct list_reads *reads, uint64_t key,
                                              size_t protocol, clk_ns period, clk_ns until)
{
    struct list_read_record *record = find_record(reads, key);
    if (record == NULL) {
        if (reads->records.count == RECORDS_MAX) {
            drop_oldest_record(reads);
        }
        record = mem_alloc(sizeof(*record));
        list_init(&record->unsent);
        list_push_back(&reads->by_age, &record->by_age);
        map_insert(&reads->records, &record->by_key, key);
    }
    if (until > record->until[protocol] || record->period[protocol] == 0) {
        record->until[protocol] = until;
        record->period[protocol] = period;
        list_move_to_tail(&reads->by_age, &record->by_age);
    }
    return record;
}

void list_reads_record(struct list_reads *reads, enum list_protocol protocol, struct bytes service,
                       clk_ns ttl, clk_ns now)
{
    if (reads == NULL) {
        return;
    }
    const uint64_t key = record_key_for(list_reads_key(service), protocol);
    const clk_ns period = min_u64(CACHING[protocol].period + ttl, CLK_MS(PERIOD_MAX_MS));
    mutex_lock(&reads->lock);
    struct list_read_record *record =
        extend_record(reads, key, (size_t)protocol % SLOTS, period, now + period);
    list_move_to_tail(&reads->unsent, &record->unsent);
    mutex_unlock(&reads->lock);
}

/* Returns NAME if `path` is ROOT/NAME for the root in this setting; otherwise an empty name. */
static struct bytes name_below_root(struct table_txn *txn, enum setting_id setting,
                                    struct bytes path)
{
    struct bytes root = {NULL, 0};
    if (setting_path(txn, setting, &root) != ERR_OK || root.len == 0 || path.len <= root.len ||
        !bytes_has_prefix(path, root) || path.data[root.len] != '/') {
        return bytes_of(NULL, 0);
    }
    const struct bytes name = bytes_from(path, root.len + 1);
    return bytes_find(name, '/') < name.len ? bytes_of(NULL, 0) : name;
}

struct bytes list_reads_record_znode(struct list_reads *reads, struct table_txn *txn,
                                     struct bytes path, clk_ns now)
{
    static const enum setting_id CURATOR_ROOTS[] = {SETTING_INSTANCES_ROOT, SETTING_MIRROR_SPRING,
                                                    SETTING_MIRROR_DUBBO, SETTING_MIRROR_PLAIN};

    const size_t stem = path.len - min_u64(path.len, DUBBO_SUFFIX.len);
    struct bytes name = {NULL, 0};
    if (bytes_eq(bytes_from(path, stem), DUBBO_SUFFIX)) {
        name = name_below_root(txn, SETTING_PROVIDERS_ROOT, bytes_of(path.data, stem));
    }
    for (size_t i = 0; i < COUNT_OF(CURATOR_ROOTS) && name.len == 0; i++) {
        name = name_below_root(txn, CURATOR_ROOTS[i], path);
    }
    if (name.len > 0) {
        list_reads_record(reads, LIST_ZOOKEEPER, name, 0, now);
    }
    return name;
}

static void raise_expiry_by_key(const struct list_reads *reads, uint64_t key, clk_ns unlisted_at,
                                struct list_cache_expiry *expiry)
{
    for (enum list_protocol protocol = LIST_EUREKA; protocol < LIST_PROTOCOLS; protocol++) {
        const struct list_read_record *record = find_record(reads, record_key_for(key, protocol));
        const size_t slot = (size_t)protocol % SLOTS;
        if (record == NULL || record->period[slot] == 0) {
            continue;
        }
        const clk_ns at = max_u64(min_u64(record->until[slot], unlisted_at + record->period[slot]),
                                  unlisted_at + CACHING[protocol].reaction);
        if (at > expiry->at) {
            *expiry = (struct list_cache_expiry){at, protocol};
        }
    }
}

void list_reads_raise_expiry(struct list_reads *reads, uint64_t key, clk_ns unlisted_at,
                             struct list_cache_expiry *expiry)
{
    if (reads != NULL) {
        mutex_lock(&reads->lock);
        raise_expiry_by_key(reads, key, unlisted_at, expiry);
        raise_expiry_by_key(reads, ALL_SERVICES, unlisted_at, expiry);
        mutex_unlock(&reads->lock);
    }
}

static void encode_record(const struct list_read_record *record, clk_ns now, struct writer *w)
{
    write_u64(w, record->by_key.hash);
    for (size_t i = 0; i < SLOTS; i++) {
        write_varint(w, record->period[i] / CLK_MS(1));
        write_varint(w, (record->until[i] - min_u64(record->until[i], now)) / CLK_MS(1));
    }
}

void list_reads_encode(struct list_reads *reads, bool all, clk_ns now, struct writer *w)
{
    if (reads == NULL) {
        return;
    }
    mutex_lock(&reads->lock);
    for (struct list *link; (link = list_pop_front(&reads->unsent)) != NULL;) {
        if (!all) {
            encode_record(CONTAINER_OF(link, struct list_read_record, unsent), now, w);
        }
    }
    if (all) {
        LIST_FOREACH (link, &reads->by_age) {
            encode_record(CONTAINER_OF(link, struct list_read_record, by_age), now, w);
        }
    }
    mutex_unlock(&reads->lock);
}

void list_reads_merge(struct list_reads *reads, struct reader *r, clk_ns now)
{
    if (reads == NULL) {
        return;
    }
    mutex_lock(&reads->lock);
    while (reader_left(r) > 0 && reader_ok(r)) {
        const uint64_t key = read_u64(r);
        for (size_t i = 0; i < SLOTS; i++) {
            const clk_ms period_ms = min_u64(read_varint(r), PERIOD_MAX_MS);
            const clk_ms remaining_ms = min_u64(read_varint(r), period_ms);
            if (reader_ok(r) && period_ms > 0) {
                (void)extend_record(reads, key, i, CLK_MS(period_ms),
                                    remaining_ms > 0 ? now + CLK_MS(remaining_ms) : 0);
            }
        }
    }
    mutex_unlock(&reads->lock);
}
