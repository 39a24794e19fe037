/* Implements TLS session tickets. A returning client resumes its last session without a signature
 * and without certificates. The session state that the server needs is in an encrypted ticket,
 * which the client keeps (RFC 5077; RFC 8446, section 2.2). TLS 1.3 still performs a new key
 * exchange.
 *
 * The ticket keys are process-wide, so any edge thread can decrypt a ticket from another thread,
 * also after the certificates were reloaded.
 *
 * Invariants:
 *   1. A key encrypts tickets for KEY_LIFETIME, and then decrypts them for another KEY_LIFETIME,
 *      which is the lifetime of a ticket. After that the key is destroyed, because with TLS 1.2 it
 *      could decrypt recorded traffic.
 *   2. A client that has presented a certificate keeps that identity on resumption only while the
 *      whole chain is valid, and only where the same CAs are trusted. Otherwise a full handshake is
 *      required. */
#include "tls/tls_priv.h"

#include "loop/loop.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <pthread.h>

enum {
    TICKET_LIFETIME_S = 2 * 60 * 60,
    /* caps the lifetime of certificates that never expire (their end date is in the year 9999) */
    DAYS_MAX = 100 * 365,
    NAME_BYTES = 16, /* size of a ticket key's name, as OpenSSL defines it */
    IV_BYTES = 16
};

#define KEY_LIFETIME CLK_S(TICKET_LIFETIME_S)

struct ticket_key {
    uint8_t name[NAME_BYTES]; /* identifies the key; unencrypted in each ticket */
    uint8_t cipher_key[32];   /* AES-256-CBC */
    uint8_t mac_key[32];      /* HMAC-SHA-256 */
};

static struct {
    pthread_mutex_t lock;
    struct ticket_key at[2]; /* at[0] encrypts new tickets; both keys decrypt */
    clk_ns since;            /* when at[0] was generated; 0 if there is no key yet */
} ring = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* ---- keys ------------------------------------------------------------------------------------ */

static void generate_ticket_key(struct ticket_key *key)
{
    int rc = RAND_priv_bytes((unsigned char *)key, sizeof(*key));
    CHECK(rc == 1); /* TLS cannot work without random numbers */
}

static void rotate_ticket_keys(clk_ns now)
{
    if (ring.since != 0 && now - ring.since < KEY_LIFETIME) {
        return;
    }
    ring.at[1] = ring.at[0];
    if (ring.since == 0 || now - ring.since >= 2 * KEY_LIFETIME) {
        generate_ticket_key(&ring.at[1]); /* a placeholder key that matches no client's ticket */
    }
    generate_ticket_key(&ring.at[0]);
    ring.since = now;
}

/* Copies the ticket key called `name` to `*ret_key`, or the current encryption key if `name` is
 * NULL. Returns false if the key is unknown or has expired. */
static bool find_ticket_key(const uint8_t *name, struct ticket_key *ret_key)
{
    bool found = false;
    (void)pthread_mutex_lock(&ring.lock);
    rotate_ticket_keys(loop_clock());
    for (size_t i = 0; i < 2 && !found; i++) {
        found = name == NULL || memcmp(ring.at[i].name, name, NAME_BYTES) == 0;
        *ret_key = ring.at[i];
    }
    (void)pthread_mutex_unlock(&ring.lock);
    return found;
}

/* Sets up the cipher and MAC to encrypt or decrypt a ticket. This is the callback for
 * SSL_CTX_set_tlsext_ticket_key_evp_cb(3). */
static int set_up_ticket_cipher(SSL *ssl, unsigned char *name, unsigned char *iv,
                                EVP_CIPHER_CTX *cipher, EVP_MAC_CTX *mac, int encrypts)
{
    struct ticket_key key;
    char digest[] = "SHA256";
    (void)ssl;
    if (!find_ticket_key(encrypts == 1 ? NULL : name, &key)) {
        return 0;
    }
    OSSL_PARAM guard[] = {
        OSSL_PARAM_construct_octet_string(OSSL_MAC_PARAM_KEY, key.mac_key, sizeof(key.mac_key)),
        OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_end()};
    bool ok = EVP_MAC_CTX_set_params(mac, guard) == 1;
    if (encrypts == 1) {
        memcpy(name, key.name, NAME_BYTES);
        ok = ok && RAND_bytes(iv, IV_BYTES) == 1;
    }
    ok =
        ok && EVP_CipherInit_ex(cipher, EVP_aes_256_cbc(), NULL, key.cipher_key, iv, encrypts) == 1;
    explicit_bzero(&key, sizeof(key));
    return ok ? 1 : -1;
}

/* ---- ticket lifetime ------------------------------------------------------------------------- */

/* Returns when the first certificate in the client's verified chain expires; until then, a full
 * handshake would give the same result. The time uses this process's monotonic clock, which works
 * because the ticket keys are also local to the process. */
static clk_ns client_chain_expiry(const SSL *ssl)
{
    const STACK_OF(X509) *chain = SSL_get0_verified_chain(ssl);
    clk_ns now = loop_clock();
    clk_ns end = CLK_NEVER;
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int days = 0;
        int seconds = 0;
        const ASN1_TIME *last = X509_get0_notAfter(sk_X509_value(chain, i));
        if (ASN1_TIME_diff(&days, &seconds, NULL, last) != 1 || days < 0 || seconds < 0) {
            return now;
        }
        days = days < DAYS_MAX ? days : DAYS_MAX;
        clk_ns left = CLK_S(days) * 24 * 60 * 60 + CLK_S(seconds);
        end = left < end - now ? now + left : end;
    }
    return end;
}

/* Stores the expiry time of the client's certificate chain in a new ticket. A ticket for a resumed
 * session keeps the expiry time of the original session. */
static int on_ticket_created(SSL *ssl, void *self)
{
    (void)self;
    if (SSL_session_reused(ssl) == 1) {
        return 1;
    }
    clk_ns end = client_chain_expiry(ssl);
    return SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), &end, sizeof(end));
}

/* Accepts a ticket unless its stored expiry time has passed, and always issues a new ticket. Each
 * ticket is meant for one connection; reuse would let an observer link the connections of a client
 * (RFC 8446, C.4). */
static SSL_TICKET_RETURN on_ticket_decrypted(SSL *ssl, SSL_SESSION *session,
                                             const unsigned char *name, size_t name_len,
                                             SSL_TICKET_STATUS status, void *self)
{
    void *data = NULL;
    size_t len = 0;
    clk_ns end = 0;
    (void)ssl;
    (void)name;
    (void)name_len;
    (void)self;
    if ((status == SSL_TICKET_SUCCESS || status == SSL_TICKET_SUCCESS_RENEW) &&
        SSL_SESSION_get0_ticket_appdata(session, &data, &len) == 1 && len == sizeof(end)) {
        memcpy(&end, data, sizeof(end));
    }
    return end > loop_clock() ? SSL_TICKET_RETURN_USE_RENEW : SSL_TICKET_RETURN_IGNORE_RENEW;
}

/* ---- where tickets are valid ----------------------------------------------------------------- */

/* Sets the session ID context to a hash of the trusted CA certificates, so that a session can be
 * resumed only where the same CAs are trusted. */
static void set_session_id_context(SSL_CTX *ctx)
{
    const STACK_OF(X509_OBJECT) *trusted = X509_STORE_get0_objects(SSL_CTX_get_cert_store(ctx));
    unsigned char name[EVP_MAX_MD_SIZE] = {0};
    unsigned len = 0;
    EVP_MD_CTX *digest = EVP_MD_CTX_new();
    bool ok = digest != NULL && EVP_DigestInit_ex(digest, EVP_sha256(), NULL) == 1;
    for (int i = 0; i < sk_X509_OBJECT_num(trusted); i++) {
        const X509 *authority = X509_OBJECT_get0_X509(sk_X509_OBJECT_value(trusted, i));
        ok = ok && (authority == NULL || (X509_digest(authority, EVP_sha256(), name, &len) == 1 &&
                                          EVP_DigestUpdate(digest, name, len) == 1));
    }
    ok = ok && EVP_DigestFinal_ex(digest, name, &len) == 1 &&
         SSL_CTX_set_session_id_context(ctx, name, len) == 1;
    CHECK(ok);
    EVP_MD_CTX_free(digest);
}

void tls_allow_tickets(SSL_CTX *ctx)
{
    (void)SSL_CTX_clear_options(ctx, SSL_OP_NO_TICKET);
    (void)SSL_CTX_set_timeout(ctx, TICKET_LIFETIME_S);
    /* two tickets, because browsers open several connections */
    int ok = SSL_CTX_set_num_tickets(ctx, 2) == 1 &&
             SSL_CTX_set_tlsext_ticket_key_evp_cb(ctx, set_up_ticket_cipher) == 1 &&
             SSL_CTX_set_session_ticket_cb(ctx, on_ticket_created, on_ticket_decrypted, NULL) == 1;
    CHECK(ok);
    set_session_id_context(ctx);
}
