/* Requests, verifies and exports the certificate of a TLS client.
 *
 * A server may request a certificate in single handshakes, and verify it later against CAs of its
 * choice. Such a server must check tls_peer_is_unverified before it uses tls_names or
 * tls_peer_certificate_base64. */
#ifndef TLS_TLS_PEER_H
#define TLS_TLS_PEER_H

#include "tls/tls.h"

enum {
    TLS_PEER_DIGEST_BYTES = 32
};

/* Appends the peer's certificate in DER form, as base64. Returns ERR_NOT_FOUND if the peer has
 * presented none, or ERR_FULL. */
ERR_CHECKED enum err tls_peer_certificate_base64(const struct tls *tls, struct buf *to);

/* A set of CA certificates, each of which is a trust anchor. */
struct tls_ca_list;

/* Returns NULL if `pem` has no certificate, or a malformed one. */
struct tls_ca_list *tls_ca_list_parse(struct bytes pem);
/* Accepts NULL. */
void tls_ca_list_free(struct tls_ca_list *authorities);

/* Called at the start of a handshake. `name` is the requested server name (SNI), or empty. */
typedef void tls_hello_fn(void *self, struct tls *tls, struct bytes name);
void tls_context_on_hello(struct tls_context *context, tls_hello_fn *on_hello, void *self);
/* Asks the client for a certificate from one of `authorities`. Call it in a tls_hello_fn, any
 * number of times. The handshake also succeeds without a valid certificate, unless the context
 * requires one. The session is never resumed, because a ticket does not keep intermediate
 * certificates. */
void tls_peer_request_certificate(struct tls *tls, const struct tls_ca_list *authorities);

/* True if the session's handshake has called tls_peer_request_certificate. */
bool tls_peer_certificate_was_requested(const struct tls *tls);
/* True if the handshake has accepted any certificate, so that only tls_peer_verify can judge it. */
bool tls_peer_is_unverified(const struct tls *tls);
/* Returns the server name that the client requested, or an empty slice. The session owns it. */
struct bytes tls_peer_server_name(const struct tls *tls);
/* Hashes the certificates that the client presented. Returns false if there are none. */
bool tls_peer_chain_digest(const struct tls *tls, uint8_t dest[TLS_PEER_DIGEST_BYTES]);
/* Verifies the client's certificate, and returns for how many seconds its chain remains valid.
 * Returns ERR_DENIED with the cause in `note`. */
ERR_CHECKED enum err tls_peer_verify(const struct tls *tls, const struct tls_ca_list *authorities,
                                     uint64_t *ret_valid_s, struct err_note *note);

#endif
