/* Loads the stored certificates for the edge threads, and reports their expiry in events and
 * metrics. Internal to the gateway frontend. */
#ifndef GATEWAY_GATEWAY_CERTIFICATES_H
#define GATEWAY_GATEWAY_CERTIFICATES_H

#include "metrics/metrics.h"
#include "proxy_state/edge.h"
#include "table/table.h"

#include <pthread.h>

struct certificate_key_encryptor;
struct gateway_tls_hosts;

struct gateway_certificates {
    struct certificate_key_encryptor *keys;
    uint16_t https_port; /* 0 if the node has no TLS listener */
    struct metrics_source source;
    pthread_mutex_t lock; /* guards `newest` against the threads that print metrics */
    /* The last table that was built, with a reference. The next build shares its certificates. */
    struct gateway_table *newest;
    /* When to build again although nothing has changed; 0 for never. Set by each build. */
    clk_ns again_in;
};

void gateway_certificates_init(struct gateway_certificates *all,
                               struct certificate_key_encryptor *keys, uint16_t https_port);
/* Builds the hosts that belong to `traffic`, or gives NULL if there are none. Runs on any thread,
 * but not at the same time as another build or gateway_certificates_keep. A certificate that cannot
 * be loaded is logged and left out. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err gateway_certificates_build(struct gateway_certificates *all,
                                                struct table_txn *txn,
                                                const struct traffic_table *traffic,
                                                struct gateway_tls_hosts **ret_hosts);
/* Takes over one reference to the newest table, and drops the previous one. Pass NULL at the
 * end. */
void gateway_certificates_keep(struct gateway_certificates *all, struct gateway_table *table);

#endif
