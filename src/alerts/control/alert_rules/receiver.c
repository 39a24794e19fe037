/* Reads the stored receivers. See receiver.h. */
#include "alert_rules/receiver.h"

#include "map/map.h"

enum err receiver_get(struct table_txn *txn, struct bytes name, struct receiver *ret_receiver)
{
    struct bytes value;
    TRY(alert_store_get(txn, ALERT_ITEM_RECEIVER, name, &value));
    return receiver_decode(name, value, ret_receiver) ? ERR_OK : ERR_NOT_FOUND;
}

enum err receiver_of_rule(struct table_txn *txn, const struct rule *rule,
                          struct receiver *ret_receiver)
{
    if (rule->webhook.len > 0) {
        *ret_receiver = (struct receiver){.name = BYTES_LITERAL("webhook"),
                                          .format = receiver_format_of_url(rule->webhook),
                                          .repeat_ms = RECEIVER_REPEAT_DEFAULT_MS,
                                          .url = rule->webhook};
        return ERR_OK;
    }
    return receiver_get(txn, receiver_name_of_rule(rule), ret_receiver);
}

static enum err add_receiver_to_routing(void *context, const char *name, struct bytes value)
{
    struct receiver_routing *routing = context;
    struct receiver receiver;
    if (receiver_decode(bytes_of_str(name), value, &receiver)) {
        const uint64_t hash = hash_bytes((struct hash_seed){routing->hash, 0}, receiver.name);
        routing->hash = hash_bytes((struct hash_seed){hash, 0}, receiver.matchers) | 1;
        routing->has_matchers = routing->has_matchers || receiver.matchers.len > 0;
    }
    return ERR_OK;
}

enum err receiver_routing_get(struct table_txn *txn, const struct rule *rule,
                              struct receiver_routing *ret_routing)
{
    const struct hash_seed seed = {rule->webhook.len > 0, 0};
    struct receiver_routing routing = {.hash = hash_bytes(seed, rule->receiver) | 1};
    TRY(alert_store_for_each(txn, ALERT_ITEM_RECEIVER, add_receiver_to_routing, &routing));
    *ret_routing = routing;
    return ERR_OK;
}
