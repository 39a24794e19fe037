/* Implements the index and the watches of a read of a prefix without keys. */
#include "consul_kv/consul_kv_missing.h"

enum {
    /* Every write to the Raft log raises the index of a missing prefix. Without this delay, a
     * client of a busy cluster would repeat its read as fast as it can. */
    OUTDATED_WAIT_MS = 100
};

static enum err stop_at_first_key(void *context, struct bytes key, const struct kv_record *record)
{
    (void)context;
    (void)key;
    (void)record;
    return ERR_EXISTS;
}

/* The mark bounds the scan. A prefix with many rows that await garbage collection therefore does
 * not count as missing yet. */
static bool has_no_keys(struct table_txn *txn, struct bytes prefix)
{
    struct table_mark mark;
    table_mark_begin(&mark, TABLE_KV);
    txn->mark = &mark;
    const enum err err = kv_scan(txn, prefix, stop_at_first_key, NULL);
    txn->mark = NULL;
    return err == ERR_OK;
}

static bool is_prefix_missing(const struct consul_read *read, struct table_txn *txn)
{
    return read->ask.rest.len > 0 && has_no_keys(txn, read->ask.rest) &&
           (read->tidy.data == NULL || has_no_keys(txn, read->tidy));
}

enum err consul_kv_raise_index_if_missing(const struct consul_read *read, struct table_txn *txn,
                                          uint64_t *index)
{
    uint64_t applied = 0;
    if (is_prefix_missing(read, txn)) {
        TRY(table_applied(txn, &applied));
    }
    *index = max_u64(*index, applied);
    return ERR_OK;
}

/* Returns "config/" for "config/cart/" and "config/cart.yml". A top-level prefix is returned as it
 * is, so that its readers do not wake for every key. */
static struct bytes parent_folder(struct bytes prefix)
{
    size_t len = prefix.len > 0 ? prefix.len - 1 : 0;
    while (len > 0 && prefix.data[len - 1] != '/') {
        len--;
    }
    return len > 0 ? bytes_of(prefix.data, len) : prefix;
}

struct missing_prefix_lookup {
    const struct consul_read *read;
    uint64_t applied;
};

static enum err find_missing_prefix(void *context, struct table_txn *txn)
{
    struct missing_prefix_lookup *lookup = context;
    return is_prefix_missing(lookup->read, txn) ? table_applied(txn, &lookup->applied) : ERR_EXISTS;
}

void consul_kv_watch_parent_if_missing(struct consul_read *read)
{
    struct missing_prefix_lookup lookup = {.read = read};
    if (read->read.min_index == 0 ||
        node_peek(read->ask.frontend->web->edge, 0, find_missing_prefix, &lookup) != ERR_OK) {
        return;
    }
    if (lookup.applied > read->read.min_index) {
        read->read.min_index = UINT64_MAX; /* only the timeout ends the wait */
        read->read.wait_ms = min_u64(read->read.wait_ms, OUTDATED_WAIT_MS);
        return;
    }
    for (size_t i = 0; i < read->read.topic_count; i++) {
        read->read.topics[i].key = parent_folder(read->read.topics[i].key);
    }
    read->read.told_by_topics = false; /* the prefix may have keys by the time of the read */
}
