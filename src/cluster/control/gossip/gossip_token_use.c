/* Shares the last uses of ACL tokens (token_use.h) through the AP store.
 *
 * Record: 'u' | token ID -> time u64 | address. Older versions replicate and ignore it. A node that
 * knows a later use than the record writes the record again, so concurrent writes converge. */
#include "gossip/gossip_priv.h"

#include "clk/clk_now.h"
#include "level/level.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "token_use/token_use.h"

#define SYNC_INTERVAL CLK_S(1)

enum {
    RECORD_KIND = 'u',
    KEY_BYTES = 1 + ACCESS_ID_BYTES,
    REWRITE_AFTER_MS = 30000 /* the age at which a record is replaced by a later use */
};

bool gossip_take_token_use(const struct soft_record *record)
{
    if (record->key.len != KEY_BYTES || record->key.data[0] != RECORD_KIND) {
        return false;
    }
    struct reader r = reader_of(record->value);
    struct token_use use = {.time_ms = read_u64(&r)};
    const struct bytes address = read_raw(&r, reader_left(&r));
    memcpy(use.token.bytes, record->key.data + 1, ACCESS_ID_BYTES);
    if (record->gone) {
        token_use_forget(&use.token);
    } else if (reader_ok(&r) &&
               bytes_to_cstr(address, use.address, sizeof(use.address)) == ERR_OK) {
        token_use_merge_published(&use);
    }
    return true;
}

static enum err sync_token_use(struct gossip *gossip, struct table_txn *txn,
                               const struct token_use *use)
{
    const struct node *node = gossip->controller.node;
    const struct ap_clock_readings now = gossip_read_clocks(gossip);
    uint8_t key[KEY_BYTES] = {RECORD_KIND};
    uint8_t value[sizeof(uint64_t) + sizeof(use->address)];
    struct access_object token;
    memcpy(key + 1, use->token.bytes, ACCESS_ID_BYTES);
    const enum err err = access_get(txn, ACCESS_TOKEN, &use->token, &token);
    if (err == ERR_NOT_FOUND && use->published_ms == 0) {
        token_use_forget(&use->token);
    } else if (err == ERR_NOT_FOUND && node_is_leader(node)) {
        /* A follower may have the record before it has the token. */
        return ap_store_remove(gossip->store, now, bytes_of(key, sizeof(key)));
    } else if (err == ERR_OK && use->time_ms > use->published_ms &&
               (gossip->is_stopping || now.wall >= use->published_ms + REWRITE_AFTER_MS) &&
               node_level(node) >= LEVEL_FIFTH) {
        put_u64(value, use->time_ms);
        memcpy(value + sizeof(uint64_t), use->address, sizeof(use->address));
        const struct ap_write_request write = {
            .key = bytes_of(key, sizeof(key)),
            .value = bytes_of(value, sizeof(uint64_t) + strlen(use->address))};
        return ap_store_put(gossip->store, now, &write);
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err sync_token_uses(void *context, struct table_txn *txn)
{
    size_t count = 0;
    struct token_use *uses = token_use_list(&count);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = sync_token_use(context, txn, &uses[i]);
    }
    mem_free(uses);
    return err;
}

void gossip_sync_token_uses(struct gossip *gossip)
{
    const clk_ns now = loop_now(gossip->controller.loop);
    if (now >= gossip->token_uses_at || gossip->is_stopping) {
        const enum err err = node_peek(gossip->controller.edge, 0, sync_token_uses, gossip);
        gossip->token_uses_at = now + (err == ERR_OK ? SYNC_INTERVAL : 10 * SYNC_INTERVAL);
    }
}
