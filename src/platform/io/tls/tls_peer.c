/* Exports the certificate that a TLS peer has presented. */
#include "tls/tls_peer.h"

#include "text/text.h"
#include "tls/tls_priv.h"

enum err tls_peer_base64(const struct tls *tls, struct buf *to)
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
