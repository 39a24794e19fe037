/* Connection functions of the NATS client that its JetStream API code needs. Private to this
 * module. */
#ifndef NATS_CLIENT_NATS_CLIENT_PRIV_H
#define NATS_CLIENT_NATS_CLIENT_PRIV_H

#include "nats_client/nats_client.h"

/* Closes the connection. Outstanding responses are not delivered on the next connection. */
void nats_client_disconnect(struct nats_client *nats_client);
/* Prepares a retry after ERR_NO_LEADER: switches to the next server, if there are several, and
 * waits briefly. Returns false without waiting if the operation that started at `began` (a
 * loop_clock time) has reached its timeout. */
bool nats_client_fail_over_and_pause(struct nats_client *nats_client, clk_ns began);
/* Records the value that nats_client_error_cause returns. */
void nats_client_set_error_cause(struct nats_client *nats_client,
                                 enum nats_client_error_cause cause);
/* Parses a JSON object, which the caller owns. Returns NULL if `text` is not a JSON object. */
json_t *nats_client_parse_json_object(struct bytes text);

#endif
