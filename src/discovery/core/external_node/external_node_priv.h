/* Internal declarations for external nodes: the keys of the indexes by name and by id. */
#ifndef EXTERNAL_NODE_EXTERNAL_NODE_PRIV_H
#define EXTERNAL_NODE_EXTERNAL_NODE_PRIV_H

#include "external_node/external_node.h"

enum {
    EXTERNAL_NODE_BY_NAME = 'a',
    EXTERNAL_NODE_BY_ID = 'i'
};

struct external_node_index_key_buf {
    size_t len;
    uint8_t data[1 + EXTERNAL_NODE_NAME_MAX];
};

/* Builds an index key from `letter` and `text` in lower case. Requires text.len <=
 * EXTERNAL_NODE_NAME_MAX. The result points into `key`. */
struct bytes external_node_index_key(struct external_node_index_key_buf *key, uint8_t letter,
                                     struct bytes text);

#endif
