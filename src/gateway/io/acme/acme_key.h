/* The cryptography of an ACME client, by OpenSSL: P-256 keys, signed requests (JWS), certificate
 * signing requests, and the check of an issued chain. No function takes more than a few
 * milliseconds. Functions that append to a buffer return ERR_FULL if the result does not fit, and
 * ERR_IO if OpenSSL fails.
 *
 * Sources: RFC 8555 sections 6.2, 7.3.4 and 8.4, RFC 7515, RFC 7518 section 3.4, RFC 7638, RFC
 * 2986. */
#ifndef ACME_ACME_KEY_H
#define ACME_ACME_KEY_H

#include "bytes/bytes.h"
#include "clk/clk.h"

enum {
    ACME_KEY_PEM_MAX = 1024,
    ACME_THUMBPRINT_LEN = 43,
    ACME_CHAIN_LENGTH_MAX = 32 /* certificates */
};

struct acme_key;

/* Generates a private key, which the caller owns. */
ERR_CHECKED enum err acme_key_new(struct acme_key **ret_key);
/* Reads the output of acme_key_write_pem. Returns ERR_BAD_INPUT for anything but a P-256 key. */
ERR_CHECKED enum err acme_key_parse_pem(struct bytes pem, struct acme_key **ret_key);
/* Returns a copy that the caller owns, or NULL if `key` is NULL or OpenSSL fails. */
struct acme_key *acme_key_copy(const struct acme_key *key);
/* Frees the key. Accepts NULL. */
void acme_key_free(struct acme_key *key);
/* Appends the private key as PEM (PKCS #8). The caller must erase the text after use. */
ERR_CHECKED enum err acme_key_write_pem(const struct acme_key *key, struct buf *to);
/* Returns the key's JWK thumbprint in base64url, borrowed from the key. */
struct bytes acme_key_thumbprint(const struct acme_key *key);

struct acme_request_to_sign {
    const char *url;
    const char *nonce;
    const char *account;  /* the account's URL; if empty, the public key is sent instead */
    struct bytes payload; /* JSON; empty to read the resource (POST-as-GET) */
};

/* Appends the message as a flattened JWS, signed with ES256. */
ERR_CHECKED enum err acme_key_sign(const struct acme_key *key,
                                   const struct acme_request_to_sign *message, struct buf *to);

/* The credentials of an account that exists outside ACME. `key_id` is empty if there are none. */
struct acme_external_account_binding {
    struct bytes key_id;
    struct bytes mac_key; /* decoded */
};

/* Appends the JWS that binds this key to the external account, for a newAccount request to
 * `url`. */
ERR_CHECKED enum err acme_key_write_eab_jws(const struct acme_key *key,
                                            const struct acme_external_account_binding *binding,
                                            const char *url, struct buf *to);
/* Writes the zero-terminated value of the TXT record for a DNS-01 challenge with this token. */
ERR_CHECKED enum err acme_key_dns01_txt_value(const struct acme_key *key, struct bytes token,
                                              char dest[ACME_THUMBPRINT_LEN + 1]);
/* Appends a certificate signing request for `host` and this key, in base64url. */
ERR_CHECKED enum err acme_key_write_csr(const struct acme_key *key, const char *host,
                                        struct buf *to);

/* A certificate's validity period, in wall time. */
struct acme_validity {
    clk_ms not_before_ms;
    clk_ms not_after_ms;
};

/* Checks that the PEM text `chain` begins with a certificate for this key and `host`, and that each
 * certificate is signed by the next. Appends the certificates to `to` without any other text.
 * Returns ERR_BAD_INPUT with a note otherwise. */
ERR_CHECKED enum err acme_key_validate_and_copy_chain(const struct acme_key *key, const char *host,
                                                      struct bytes chain, struct buf *to,
                                                      struct acme_validity *ret_validity,
                                                      struct err_note *note);

#endif
