/* Finds the stored routes that refer to secrets (route_secret.h). Both functions set `*ret_id` to
 * the ID of the first such route, which is borrowed from the transaction, or to an empty slice.
 * They can return ERR_CORRUPT or ERR_IO. */
#ifndef TRAFFIC_TRAFFIC_SECRET_H
#define TRAFFIC_TRAFFIC_SECRET_H

#include "traffic/traffic.h"

/* Finds a route that refers to the secret `path`. */
ERR_CHECKED enum err traffic_find_route_with_secret(struct table_txn *txn, struct bytes path,
                                                    struct bytes *ret_id);
/* Finds a route that has references and sends requests to `service`. */
ERR_CHECKED enum err traffic_find_route_sending_secrets(struct table_txn *txn, struct bytes service,
                                                        struct bytes *ret_id);

#endif
