/* Exports the certificate that a TLS peer has presented. */
#ifndef TLS_TLS_PEER_H
#define TLS_TLS_PEER_H

#include "tls/tls.h"

/* Appends the peer's certificate in DER form, as base64. Returns ERR_NOT_FOUND if the peer has no
 * verified certificate, or ERR_FULL. */
ERR_CHECKED enum err tls_peer_base64(const struct tls *tls, struct buf *to);

#endif
