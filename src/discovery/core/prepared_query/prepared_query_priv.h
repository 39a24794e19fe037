/* Internal declarations for prepared queries: row keys and command bodies. */
#ifndef PREPARED_QUERY_PREPARED_QUERY_PRIV_H
#define PREPARED_QUERY_PREPARED_QUERY_PRIV_H

#include "prepared_query/prepared_query.h"

enum {
    PREPARED_QUERY_ROW_NAME = 'n',
    PREPARED_QUERY_ROW_SESSION = 's',
    PREPARED_QUERY_ROW_HEAD = 16 /* bytes in a query row before the command body */
};

struct prepared_query_row_key {
    size_t len;
    uint8_t data[1 + PREPARED_QUERY_NAME_MAX];
};

static inline struct bytes prepared_query_key_bytes(const struct prepared_query_row_key *key)
{
    return bytes_of(key->data, key->len);
}

/* Builds the key `letter` | `id`, followed by `second` unless that is NULL. */
void prepared_query_key_of_ids(struct prepared_query_row_key *key, uint8_t letter,
                               const struct access_id *id, const struct access_id *second);
/* Builds the name index key from the first PREPARED_QUERY_NAME_MAX bytes of `name`. */
void prepared_query_key_of_name(struct prepared_query_row_key *key, struct bytes name);
/* Decodes the body of a create or update command. Returns false if it is malformed. */
bool prepared_query_body_read(struct bytes body, struct prepared_query *ret_query);

#endif
