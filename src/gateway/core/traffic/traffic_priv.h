/* Internal declarations of the traffic module, used while a configuration change is being
 * applied. */
#ifndef TRAFFIC_TRAFFIC_PRIV_H
#define TRAFFIC_TRAFFIC_PRIV_H

#include "traffic/traffic.h"

enum {
    TRAFFIC_ROW_VERSION = 1,
    TRAFFIC_ROW_HEAD_MAX = 1 + 10 + 10,
    TRAFFIC_NUMBER_BYTES = 8,
    /* Versions of command bodies. Each version number equals the cluster feature level that the
     * body requires. */
    TRAFFIC_BODY_FIRST = APPLY_BODY_VERSION,
    TRAFFIC_BODY_NEWEST = 5
};

/* A configuration version that is being created. No version is written if `rows` stays 0. */
struct traffic_work {
    struct apply *a;
    struct traffic_state state; /* its `version` is the version being created */
    uint32_t rows;
    struct bytes note;
    struct buf old; /* copy of the row being replaced */
    struct buf new;
};

ERR_CHECKED enum err traffic_work_begin(struct apply *a, struct bytes note,
                                        struct traffic_work *work);
/* Frees the buffers of `work` without writing anything. Must always be called. */
void traffic_work_done(struct traffic_work *work);
/* Sets a row, or deletes it if `fields` is NULL, and saves its previous contents in the history. If
 * `created` is 0, an existing row keeps its creation version and a new row gets this version. The
 * arguments must not point into the transaction's memory. */
ERR_CHECKED enum err traffic_work_set(struct traffic_work *work, enum table_id table,
                                      struct bytes key, const struct bytes *fields,
                                      uint64_t created);
/* Writes the record of the new version if any row changed, and removes old versions from the
 * history. */
ERR_CHECKED enum err traffic_work_end(struct traffic_work *work);

/* Restores an already validated row from another state (a backup) unchanged, and adds it to the
 * totals. For the state row, only the version numbers are restored. */
ERR_CHECKED enum err traffic_put_again(struct apply *a, enum table_id table, struct bytes key,
                                       struct bytes row);
/* Stores the route row of a deployed service, or deletes it if `row` is empty. */
ERR_CHECKED enum err traffic_put_fleets(struct apply *a, struct bytes key, struct bytes row);
/* Adds the number of deployed services' routes to `*routes`. */
ERR_CHECKED enum err traffic_add_fleets(struct table_txn *txn, uint32_t *routes);
ERR_CHECKED enum err traffic_apply_rollback(struct apply *a, struct reader *r);
ERR_CHECKED enum err traffic_apply_order(struct apply *a, struct reader *r, uint8_t version);

/* Validates a route or policy row for a command body of the given version. Returns an error
 * message, or NULL if the row is valid. */
const char *traffic_row_fault(enum table_id table, struct bytes key, struct bytes fields,
                              uint8_t version);
/* True if a stored row of any of the gateway's tables is valid in a command body of the given
 * version. */
bool traffic_stored_ok(enum table_id table, struct bytes key, struct bytes value, uint8_t version);

/* Returns the maximum length of a key of TABLE_ROUTES or TABLE_POLICIES in a body of this
 * version. */
size_t traffic_key_max(enum table_id table, uint8_t version);
/* Returns the lowest body version that can hold the order. */
uint8_t traffic_order_version(const struct traffic_order *order);

/* An encoded key of TABLE_TRAFFIC. */
struct traffic_key {
    uint8_t data[TRAFFIC_NUMBER_BYTES + 1 + TRAFFIC_KEY_MAX];
    size_t len;
};

static inline struct bytes traffic_key_bytes(const struct traffic_key *key)
{
    return bytes_of(key->data, key->len);
}

struct traffic_key traffic_key_of(uint64_t number);
struct traffic_key traffic_key_of_row(uint64_t number, enum table_id table, struct bytes key);

ERR_CHECKED enum err traffic_order_decode(struct bytes key, struct bytes value,
                                          struct traffic_order *ret_order);
ERR_CHECKED enum err traffic_state_decode(struct bytes value, struct traffic_state *ret_state);
ERR_CHECKED enum err traffic_version_decode(struct bytes key, struct bytes value,
                                            struct traffic_version *ret_version);

#endif
