/* Requests, verifies and exports the certificate of a TLS client. */
#include "tls/tls_peer.h"

#include "mem/mem.h"
#include "text/text.h"
#include "tls/tls_priv.h"

#include <openssl/err.h>
#include <openssl/pem.h>

enum {
    CHAIN_DEPTH_MAX = 8,
    CA_NAMES_BYTES_MAX = 16 * 1024 /* with more, a request names no CA, which means any */
};

struct tls_ca_list {
    STACK_OF(X509) * certificates;
};

enum err tls_peer_certificate_base64(const struct tls *tls, struct buf *to)
{
    X509 *certificate = SSL_get0_peer_certificate(tls->ssl);
    if (certificate == NULL || SSL_get_verify_mode(tls->ssl) == SSL_VERIFY_NONE ||
        !tls_is_open(tls)) {
        return ERR_NOT_FOUND;
    }
    unsigned char *der = NULL;
    int len = i2d_X509(certificate, &der);
    enum err err = len > 0 ? text_base64_encode(bytes_of(der, (size_t)len), to) : ERR_FULL;
    OPENSSL_free(der);
    return err;
}

/* ---- CAs ------------------------------------------------------------------------------------- */

struct tls_ca_list *tls_ca_list_parse(struct bytes pem)
{
    struct tls_ca_list *authorities = mem_alloc(sizeof(*authorities));
    BIO *text = tls_pem_reader(pem);
    char no_passphrase[] = "";
    authorities->certificates = sk_X509_new_null();
    check_allocated(authorities->certificates != NULL);
    ERR_clear_error();
    for (X509 *one; (one = PEM_read_bio_X509(text, NULL, NULL, no_passphrase)) != NULL;) {
        check_allocated(sk_X509_push(authorities->certificates, one) > 0);
    }
    const bool is_complete = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    (void)BIO_free(text);
    if (!is_complete || sk_X509_num(authorities->certificates) == 0) {
        tls_ca_list_free(authorities);
        return NULL;
    }
    return authorities;
}

void tls_ca_list_free(struct tls_ca_list *authorities)
{
    if (authorities != NULL) {
        sk_X509_pop_free(authorities->certificates, X509_free);
        mem_free(authorities);
    }
}

/* ---- the handshake --------------------------------------------------------------------------- */

void tls_context_on_hello(struct tls_context *context, tls_hello_fn *on_hello, void *self)
{
    CHECK(context->kind == TLS_SERVES);
    context->on_hello = on_hello;
    context->hello_self = self;
}

int tls_on_client_hello(SSL *ssl, int *ret_alert, void *self)
{
    /* RFC 6066 section 3: the list's length, the name's type and its length. OpenSSL validates the
     * extension later, and accepts only one name. */
    const size_t header_len = 5;
    struct tls *tls = SSL_get_app_data(ssl);
    const unsigned char *data = NULL;
    size_t len = 0;
    (void)ret_alert;
    (void)self;
    if (tls->context->on_hello != NULL && !tls->peer_requested) {
        const bool has_name =
            SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_server_name, &data, &len) == 1 &&
            len > header_len;
        tls->context->on_hello(tls->context->hello_self, tls,
                               has_name ? bytes_of(data + header_len, len - header_len)
                                        : bytes_of(NULL, 0));
    }
    return SSL_CLIENT_HELLO_SUCCESS;
}

/* The client must still prove that it has the certificate's key. */
static int accept_any_chain(int is_valid, X509_STORE_CTX *store)
{
    (void)is_valid;
    (void)store;
    return 1;
}

/* Browsers offer only the certificates from the CAs that the request names. */
static void advertise_client_cas(struct tls *tls, const struct tls_ca_list *authorities)
{
    for (int i = 0; i < sk_X509_num(authorities->certificates); i++) {
        X509 *authority = sk_X509_value(authorities->certificates, i);
        tls->ca_names_len += 2 + (size_t)i2d_X509_NAME(X509_get_subject_name(authority), NULL);
        if (tls->ca_names_len > CA_NAMES_BYTES_MAX) {
            SSL_set_client_CA_list(tls->ssl, NULL);
            return;
        }
        check_allocated(SSL_add_client_CA(tls->ssl, authority) == 1);
    }
}

void tls_peer_request_certificate(struct tls *tls, const struct tls_ca_list *authorities)
{
    tls->peer_requested = true;
    (void)SSL_set_options(tls->ssl, SSL_OP_NO_TICKET);
    (void)SSL_set_num_tickets(tls->ssl, 0);
    if ((SSL_get_verify_mode(tls->ssl) & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) == 0) {
        tls->peer_unverified = true;
        SSL_set_verify(tls->ssl, SSL_VERIFY_PEER, accept_any_chain);
        advertise_client_cas(tls, authorities);
    }
}

/* ---- the established session ----------------------------------------------------------------- */

bool tls_peer_certificate_was_requested(const struct tls *tls)
{
    return tls->peer_requested;
}

bool tls_peer_is_unverified(const struct tls *tls)
{
    return tls->peer_unverified;
}

struct bytes tls_peer_server_name(const struct tls *tls)
{
    const char *name = SSL_get_servername(tls->ssl, TLSEXT_NAMETYPE_host_name);
    return name != NULL ? bytes_of_str(name) : bytes_of(NULL, 0);
}

bool tls_peer_chain_digest(const struct tls *tls, uint8_t dest[TLS_PEER_DIGEST_BYTES])
{
    const X509 *leaf = SSL_get0_peer_certificate(tls->ssl);
    const STACK_OF(X509) *others = SSL_get_peer_cert_chain(tls->ssl);
    uint8_t pair[2 * TLS_PEER_DIGEST_BYTES];
    bool ok = leaf != NULL && tls_is_open(tls) && X509_digest(leaf, EVP_sha256(), dest, NULL) == 1;
    for (int i = 0; ok && i < sk_X509_num(others); i++) {
        memcpy(pair + TLS_PEER_DIGEST_BYTES, dest, TLS_PEER_DIGEST_BYTES);
        ok = X509_digest(sk_X509_value(others, i), EVP_sha256(), pair, NULL) == 1 &&
             EVP_Digest(pair, sizeof(pair), dest, NULL, EVP_sha256(), NULL) == 1;
    }
    return ok;
}

static uint64_t seconds_to_chain_expiry(const STACK_OF(X509) * chain)
{
    uint64_t least = UINT32_MAX;
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int days = 0;
        int seconds = 0;
        const ASN1_TIME *end = X509_get0_notAfter(sk_X509_value(chain, i));
        const bool is_ahead =
            ASN1_TIME_diff(&days, &seconds, NULL, end) == 1 && days >= 0 && seconds >= 0;
        least = min_u64(least, is_ahead ? (uint64_t)days * 86400 + (uint64_t)seconds : 0);
    }
    return least;
}

enum err tls_peer_verify(const struct tls *tls, const struct tls_ca_list *authorities,
                         uint64_t *ret_valid_s, struct err_note *note)
{
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    check_allocated(store != NULL &&
                    X509_STORE_CTX_init(store, NULL, SSL_get0_peer_certificate(tls->ssl),
                                        SSL_get_peer_cert_chain(tls->ssl)) == 1 &&
                    X509_STORE_CTX_set_default(store, "ssl_client") == 1);
    X509_STORE_CTX_set0_trusted_stack(store, authorities->certificates);
    X509_STORE_CTX_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
    X509_STORE_CTX_set_depth(store, CHAIN_DEPTH_MAX);
    X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(store),
                                     SSL_get_security_level(tls->ssl));
    enum err err = ERR_OK;
    if (X509_verify_cert(store) == 1) {
        *ret_valid_s = seconds_to_chain_expiry(X509_STORE_CTX_get0_chain(store));
    } else {
        err = err_note_set(note, ERR_DENIED, "%s",
                           X509_verify_cert_error_string(X509_STORE_CTX_get_error(store)));
    }
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return err;
}
