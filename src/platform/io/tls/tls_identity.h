/* A certificate chain with its private key, loaded from memory, which a server context can present
 * beside the certificates of its files.
 *
 * An identity is immutable and reference-counted, so all threads share one copy. A handshake takes
 * its own references to the certificates and the key, so an identity may be freed at any time. */
#ifndef TLS_TLS_IDENTITY_H
#define TLS_TLS_IDENTITY_H

#include "clk/clk.h"
#include "tls/tls.h"

struct tls_identity;

/* Reads all certificates in `chain`, leaf first, and the first private key in `key`. Both are PEM,
 * and may be the same text. Returns ERR_BAD_INPUT with a note. */
ERR_CHECKED enum err tls_identity_parse(struct bytes chain, struct bytes key,
                                        struct tls_identity **ret_identity, struct err_note *note);
/* Takes another reference, and returns `identity`. */
struct tls_identity *tls_identity_ref(struct tls_identity *identity);
/* Drops a reference. Accepts NULL. */
void tls_identity_unref(struct tls_identity *identity);

/* The validity period of the leaf certificate, in milliseconds since the Unix epoch. */
clk_ms tls_identity_not_before(const struct tls_identity *identity);
clk_ms tls_identity_not_after(const struct tls_identity *identity);
/* Returns the leaf's DNS name at `index`, or an empty slice after the last name. The identity owns
 * the bytes. */
struct bytes tls_identity_dns_name(const struct tls_identity *identity, size_t index);
/* Returns ERR_BAD_INPUT with a note if a server could not present the identity, for example because
 * its key is too short. */
ERR_CHECKED enum err tls_identity_check_usable(const struct tls_identity *identity,
                                               struct err_note *note);
/* Appends the chain and the key as PEM. Returns ERR_FULL if either does not fit. */
ERR_CHECKED enum err tls_identity_write_pem(const struct tls_identity *identity, struct buf *chain,
                                            struct buf *key);

/* What a handshake needs an identity for. */
enum tls_identity_need {
    TLS_IDENTITY_FOR_NAME,     /* to cover the name */
    TLS_IDENTITY_BEFORE_FILES, /* nothing covers the name; the first file is the alternative */
    TLS_IDENTITY_LAST_RESORT   /* nothing covers the name, and there is no file */
};

/* Returns the identity for a client, or NULL. `name` is the name that the client requests (SNI), or
 * empty. */
typedef const struct tls_identity *tls_identity_find_fn(void *self, struct bytes name,
                                                        enum tls_identity_need need);
/* Makes a context from tls_context_open call `find` in each handshake. The identity found takes
 * precedence over the context's files, unless it has expired and a file covers the name. The
 * callback survives tls_context_renew. */
void tls_context_find_with(struct tls_context *context, tls_identity_find_fn *find, void *self);

#endif
