/* TLS with certificates: what a server shows, whom it asks for one, and what is in those of others.
 * See tls.h. */
#include "tls/tls_priv.h"

#include "clk/clk_now.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

enum {
    PATH_LEN_MAX = 4096
};

/* Forward secrecy and authenticated encryption only (RFC 9325, section 4.2). */
static const char CIPHERS_1_2[] = "ECDHE+AESGCM:ECDHE+CHACHA20";

/* ---- what is allowed ------------------------------------------------------------------------- */

void tls_allow_certificates(SSL_CTX *ctx)
{
    int ok = SSL_CTX_set_min_proto_version(ctx, TLS1_2_VERSION) == 1 &&
             SSL_CTX_set_cipher_list(ctx, CIPHERS_1_2) == 1 && SSL_CTX_set_num_tickets(ctx, 0) == 1;
    check_allocated(ok); /* OpenSSL 3 supports all of this */
    (void)SSL_CTX_set_options(ctx,
                              SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
    (void)SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    (void)SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    /* Every certificate of a CA file is a trust anchor, as in Go's crypto/x509. Without this flag
     * OpenSSL accepts only chains that end at a self-signed one. */
    (void)X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(ctx), X509_V_FLAG_PARTIAL_CHAIN);
}

/* RFC 7301, section 3.2: the server's order counts; who offers nothing that it speaks is told. */
static int choose_protocol(SSL *ssl, const unsigned char **ret_name, unsigned char *ret_len,
                           const unsigned char *offered, unsigned int offered_len, void *self)
{
    const struct tls *tls = SSL_get_app_data(ssl);
    unsigned char *name = NULL;
    (void)self;
    if (tls->offer.len == 0) {
        return SSL_TLSEXT_ERR_NOACK;
    }
    if (SSL_select_next_proto(&name, ret_len, tls->offer.data, (unsigned)tls->offer.len, offered,
                              offered_len) != OPENSSL_NPN_NEGOTIATED) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *ret_name = name;
    return SSL_TLSEXT_ERR_OK;
}

/* Returns the handshake settings of the first file that covers `name`, or NULL. */
static SSL_CTX *file_covering(const struct tls_context *context, const char *name)
{
    for (uint32_t i = 0; i <= context->named_count; i++) {
        SSL_CTX *ctx = i == 0 ? context->ssl_ctx : context->named[i - 1];
        X509 *certificate = SSL_CTX_get0_certificate(ctx);
        if (certificate != NULL && X509_check_host(certificate, name, 0, 0, NULL) == 1) {
            return ctx;
        }
    }
    return NULL;
}

static const struct tls_identity *find_identity(const struct tls_context *context, const char *name,
                                                enum tls_identity_need need)
{
    return context->find != NULL
               ? context->find(context->find_self, bytes_of_str(name != NULL ? name : ""), need)
               : NULL;
}

/* Chooses the certificate for the name that the client requests. */
static int choose_certificate(SSL *ssl, int *ret_alert, void *self)
{
    const struct tls *tls = SSL_get_app_data(ssl);
    const struct tls_context *context = tls->context;
    const char *name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
    const struct tls_identity *found = find_identity(context, name, TLS_IDENTITY_FOR_NAME);
    const bool is_valid = found != NULL && tls_identity_not_after(found) > clk_wall_ms();
    SSL_CTX *file = name != NULL && !is_valid ? file_covering(context, name) : NULL;
    (void)self;
    if (found == NULL && file == NULL) {
        found = find_identity(context, name,
                              SSL_get_certificate(ssl) != NULL ? TLS_IDENTITY_BEFORE_FILES
                                                               : TLS_IDENTITY_LAST_RESORT);
    }
    if (file != NULL && file != context->ssl_ctx) {
        (void)SSL_set_SSL_CTX(ssl, file);
    }
    const bool has_one = file == NULL && found != NULL ? tls_identity_present(found, ssl)
                                                       : SSL_get_certificate(ssl) != NULL;
    *ret_alert = SSL_AD_UNRECOGNIZED_NAME;
    return has_one ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

/* ---- files ----------------------------------------------------------------------------------- */

enum err tls_refuse_file(struct err_note *note, const char *file)
{
    unsigned long code = ERR_peek_error();
    const char *text = ERR_reason_error_string(code);
    if (ERR_SYSTEM_ERROR(code)) {
        text = strerrordesc_np(ERR_GET_REASON(code));
    } else if (ERR_GET_LIB(code) == ERR_LIB_PEM && ERR_GET_REASON(code) == PEM_R_NO_START_LINE) {
        text = "the file contains no certificate (PEM: -----BEGIN CERTIFICATE-----)";
    }
    ERR_clear_error();
    return err_note_set(note, ERR_BAD_INPUT, "%s: %s", file, text == NULL ? "unusable" : text);
}

/* OpenSSL would ask at the terminal, and a server would stand there, at a start or on SIGHUP. */
static int refuse_pass_phrase(char *dest, int size, int writes, void *ret_asked)
{
    (void)dest;
    (void)size;
    (void)writes;
    *(bool *)ret_asked = true;
    return -1;
}

static enum err load_key(SSL_CTX *ctx, const char *certificate, const char *file,
                         struct err_note *note)
{
    BIO *text = BIO_new_file(file, "r");
    if (text == NULL) {
        return tls_refuse_file(note, file);
    }
    bool is_locked = false;
    EVP_PKEY *key = PEM_read_bio_PrivateKey(text, NULL, refuse_pass_phrase, &is_locked);
    (void)BIO_free(text);
    enum err err = ERR_OK;
    if (key == NULL) {
        err = err_note_set(note, ERR_BAD_INPUT, "%s: %s", file,
                           is_locked ? "the key is protected by a passphrase: remove the "
                                       "passphrase with \"openssl pkey\""
                                     : "the file contains no private key (PEM)");
    } else if (X509_check_private_key(SSL_CTX_get0_certificate(ctx), key) != 1) {
        err = err_note_set(note, ERR_BAD_INPUT, "%s: the key does not match the certificate %s",
                           file, certificate);
    } else if (SSL_CTX_use_PrivateKey(ctx, key) != 1) {
        err = tls_refuse_file(note, file);
    }
    ERR_clear_error();
    EVP_PKEY_free(key);
    return err;
}

enum err tls_load_certificate(SSL_CTX *ctx, const char *certificate, const char *key,
                              struct err_note *note)
{
    if (SSL_CTX_use_certificate_chain_file(ctx, certificate) != 1) {
        return tls_refuse_file(note, certificate);
    }
    return load_key(ctx, certificate, key, note);
}

static enum err load_clients(SSL_CTX *ctx, const char *file, struct err_note *note)
{
    if (file == NULL) {
        return ERR_OK;
    }
    STACK_OF(X509_NAME) *names = SSL_load_client_CA_file(file);
    if (names == NULL || SSL_CTX_load_verify_file(ctx, file) != 1) {
        sk_X509_NAME_pop_free(names, X509_NAME_free);
        return tls_refuse_file(note, file);
    }
    SSL_CTX_set_client_CA_list(ctx, names); /* owns them now */
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    return ERR_OK;
}

/* The next path of a list with commas; false: that was the last. */
static bool next_path(struct bytes *list, char path[PATH_LEN_MAX])
{
    if (list->data == NULL) {
        return false;
    }
    const uint8_t *comma = list->len == 0 ? NULL : memchr(list->data, ',', list->len);
    size_t len = comma == NULL ? list->len : (size_t)(comma - list->data);
    (void)snprintf(path, PATH_LEN_MAX, "%.*s", (int)len, (const char *)list->data);
    *list = comma == NULL ? (struct bytes){0} : bytes_from(*list, len + 1);
    return true;
}

static enum err prepare_server(SSL_CTX *ctx, const struct tls_files *files, struct err_note *note)
{
    tls_allow_certificates(ctx);
    SSL_CTX_set_alpn_select_cb(ctx, choose_protocol, NULL);
    SSL_CTX_set_client_hello_cb(ctx, tls_on_client_hello, NULL);
    TRY(load_clients(ctx, files->clients, note));
    tls_allow_tickets(ctx);
    return ERR_OK;
}

static enum err load_all(struct tls_context *context, const struct tls_files *files,
                         struct err_note *note)
{
    struct bytes certificates = bytes_of_str(files->certificate);
    struct bytes keys = bytes_of_str(files->key);
    char certificate[PATH_LEN_MAX];
    char key[PATH_LEN_MAX];
    SSL_CTX *ctx = context->ssl_ctx;
    while (next_path(&certificates, certificate)) {
        if (!next_path(&keys, key)) {
            return err_note_set(note, ERR_BAD_INPUT, "%s: the certificate's key is missing",
                                certificate);
        }
        if (ctx == NULL && context->named_count == TLS_CERTIFICATES_MAX - 1) {
            return err_note_set(note, ERR_FULL, "%s: at most %d certificates are allowed",
                                certificate, TLS_CERTIFICATES_MAX);
        }
        if (ctx == NULL) {
            ctx = SSL_CTX_new(TLS_method());
            check_allocated(ctx != NULL);
            context->named[context->named_count++] = ctx;
        }
        TRY(tls_load_certificate(ctx, certificate, key, note));
        TRY(prepare_server(ctx, files, note));
        ctx = NULL;
    }
    return keys.data == NULL ? ERR_OK
                             : err_note_set(note, ERR_BAD_INPUT,
                                            "%.*s: the key has no certificate: list one "
                                            "certificate for each key, in the same order",
                                            (int)keys.len, (const char *)keys.data);
}

enum err tls_context_open(const struct tls_files *files, struct tls_context **ret_context,
                          struct err_note *note)
{
    struct tls_context *context = tls_context_make(TLS_SERVES);
    ERR_clear_error();
    enum err err = files->certificate != NULL ? load_all(context, files, note)
                                              : prepare_server(context->ssl_ctx, files, note);
    if (err != ERR_OK) {
        tls_context_free(context);
        return err;
    }
    (void)SSL_CTX_set_tlsext_servername_callback(context->ssl_ctx, choose_certificate);
    *ret_context = context;
    return ERR_OK;
}

/* ---- names ----------------------------------------------------------------------------------- */

typedef void (*name_fn)(void *self, enum tls_name kind, struct bytes name);

static void tell_subject(const X509_NAME *subject, name_fn on_name, void *self)
{
    BIO *text = BIO_new(BIO_s_mem());
    check_allocated(text != NULL);
    (void)X509_NAME_print_ex(text, subject, 0, XN_FLAG_RFC2253);
    char *data = NULL;
    long len = BIO_get_mem_data(text, &data);
    on_name(self, TLS_NAME_SUBJECT, bytes_of(data, len > 0 ? (size_t)len : 0));
    (void)BIO_free(text);
}

static void tell_common(const X509_NAME *subject, name_fn on_name, void *self)
{
    int last = -1;
    for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) {
        last = at;
    }
    if (last >= 0) {
        unsigned char *text = NULL;
        int len = ASN1_STRING_to_UTF8(&text,
                                      X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
        if (len > 0) {
            on_name(self, TLS_NAME_COMMON, bytes_of(text, (size_t)len));
        }
        OPENSSL_free(text);
    }
}

static void tell_others(X509 *certificate, name_fn on_name, void *self)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type = 0;
        const ASN1_STRING *text = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        enum tls_name kind = type == GEN_DNS     ? TLS_NAME_DNS
                             : type == GEN_EMAIL ? TLS_NAME_EMAIL
                                                 : TLS_NAME_URI;
        if (type == GEN_DNS || type == GEN_EMAIL || type == GEN_URI) {
            on_name(self, kind,
                    bytes_of(ASN1_STRING_get0_data(text), (size_t)ASN1_STRING_length(text)));
        }
    }
    GENERAL_NAMES_free(names);
}

void tls_names(const struct tls *tls, name_fn on_name, void *self)
{
    X509 *certificate = SSL_get0_peer_certificate(tls->ssl);
    if (certificate == NULL || SSL_get_verify_mode(tls->ssl) == SSL_VERIFY_NONE ||
        !tls_is_open(tls)) {
        return;
    }
    tell_subject(X509_get_subject_name(certificate), on_name, self);
    tell_common(X509_get_subject_name(certificate), on_name, self);
    tell_others(certificate, on_name, self);
}
