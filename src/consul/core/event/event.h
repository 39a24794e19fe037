/* Stores Consul-compatible user events: short messages that users fire and programs wait for.
 *
 * The newest EVENT_KEPT events are kept as table rows. A restore does not change them, because they
 * describe this cluster's history and are not part of its data. Requires feature level 2.
 *
 *   command       version u8 = 2 | event
 *   TABLE_EVENTS  'e' number u64 be -> version u8 = 1 | index u64 | event
 *                 'n' -> the last number, u64
 *   event         nonce u64 | name, payload, node, service, tag blobs | audience blob */
#ifndef EVENT_EVENT_H
#define EVENT_EVENT_H

#include "apply/apply.h"

enum {
    EVENT_KEPT = 256,
    /* Limit (bytes): The name of a user event. */
    EVENT_NAME_MAX = 256,
    /* Limit (bytes): The payload of a user event. Consul allows 512 bytes. */
    EVENT_PAYLOAD_MAX = 8 * 1024,
    /* Limit (bytes): The node, service or tag filter of a user event. */
    EVENT_FILTER_MAX = 512,
    EVENT_AUDIENCE_MAX = 4096, /* in nodes */
    EVENT_COMMAND_MAX = 32 * 1024,
    EVENT_ID_TEXT = 37
};

enum {
    EVENT_CMD_FIRE = 0x1401
};

/* A user event. The slices are borrowed; in an event read from the table they point into the
 * transaction. */
struct user_event {
    uint64_t nonce; /* random */
    struct bytes name;
    struct bytes payload;
    struct bytes node_filter; /* the three filters as the sender gave them; kept for display */
    struct bytes service_filter;
    struct bytes tag_filter;
    /* the nodes that the filters selected, u32 each; unused without a filter */
    struct bytes audience;
    uint64_t number; /* sequence number from 1; this and `index` are set on apply */
    uint64_t index;
};

static inline bool event_targets_all_nodes(const struct user_event *event)
{
    return event->node_filter.len == 0 && event->service_filter.len == 0;
}

bool event_targets_node(const struct user_event *event, uint32_t node);
/* Formats the event's ID as a UUID whose two halves, combined by XOR, give the event's index.
 * Consul clients use this property to find the last event that they saw. */
void event_id_text(const struct user_event *event, char dest[EVENT_ID_TEXT]);

/* Encodes the command that fires `event`. Errors: ERR_BAD_INPUT (no name), ERR_TOO_LARGE, ERR_FULL
 * (buffer). */
ERR_CHECKED enum err event_fire_encode(const struct user_event *event, struct buf *to);
/* Applies a fire command. The result value is the event's number. Rejects an invalid command with
 * ERR_BAD_INPUT. The only change reported to watchers is the new row of TABLE_EVENTS. */
ERR_CHECKED enum err event_apply(struct apply *a, uint16_t kind, struct bytes body);

/* event_each calls a visitor for every stored event, oldest first. If the visitor returns an error,
 * event_each stops and returns that error. It can also return ERR_CORRUPT. */
typedef enum err event_visit_fn(void *context, const struct user_event *event);
ERR_CHECKED enum err event_each(struct table_txn *txn, event_visit_fn *visit, void *context);

#endif
