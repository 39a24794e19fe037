/* Lets an outgoing TLS session connect to an outdated server. Only health checks use this. */
#ifndef TLS_TLS_LEGACY_H
#define TLS_TLS_LEGACY_H

#include "tls/tls.h"

/* Also accepts a TLS 1.2 server that has only CBC ciphers or RSA key exchange, or lacks RFC 5746.
 * Call this on a session from tls_dial, before the handshake. */
void tls_allow_legacy_server(struct tls *tls);

#endif
