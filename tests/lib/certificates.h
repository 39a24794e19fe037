/* Certificates for tests: an authority, and what it signs, as PEM files in a directory of its
 * own. */
#ifndef CERTIFICATES_H
#define CERTIFICATES_H

#include "test.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    AUTHORITY_PATH_MAX = 128,
    AUTHORITY_FILES_MAX = 32
};

struct test_ca {
    EVP_PKEY *key;
    X509 *certificate;
    char dir[32];
    char files[AUTHORITY_FILES_MAX][AUTHORITY_PATH_MAX];
    int file_count;
};

/* Borrowed until authority_done. */
static inline const char *authority_path(struct test_ca *a, const char *name, const char *ending)
{
    char path[AUTHORITY_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s.%s", a->dir, name, ending);
    for (int i = 0; i < a->file_count; i++) {
        if (strcmp(a->files[i], path) == 0) {
            return a->files[i];
        }
    }
    assert_true(a->file_count < AUTHORITY_FILES_MAX);
    memcpy(a->files[a->file_count], path, sizeof(path));
    return a->files[a->file_count++];
}

static inline void authority_write(struct test_ca *a, const char *name, X509 *certificate,
                                   EVP_PKEY *key)
{
    FILE *file = fopen(authority_path(a, name, "crt"), "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_X509(file, certificate), 1);
    assert_int_equal(fclose(file), 0);
    file = fopen(authority_path(a, name, "key"), "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL), 1);
    assert_int_equal(fclose(file), 0);
}

static inline X509 *authority_make(struct test_ca *a, const char *common, const char *others,
                                   EVP_PKEY *key)
{
    static long serial = 0;
    X509 *cert = X509_new();
    assert_non_null(cert);
    assert_int_equal(X509_set_version(cert, 2), 1);
    assert_int_equal(ASN1_INTEGER_set(X509_get_serialNumber(cert), ++serial), 1);
    assert_non_null(X509_gmtime_adj(X509_getm_notBefore(cert), -60));
    assert_non_null(X509_gmtime_adj(X509_getm_notAfter(cert), 3600));
    X509_NAME *subject = X509_get_subject_name(cert);
    assert_int_equal(X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8,
                                                (const unsigned char *)common, -1, -1, 0),
                     1);
    const X509 *issuer = a->certificate == NULL ? cert : a->certificate;
    assert_int_equal(X509_set_issuer_name(cert, X509_get_subject_name(issuer)), 1);
    assert_int_equal(X509_set_pubkey(cert, key), 1);
    int kind = a->certificate == NULL ? NID_basic_constraints : NID_subject_alt_name;
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, NULL, kind, others);
    assert_non_null(extension);
    assert_int_equal(X509_add_ext(cert, extension, -1), 1);
    X509_EXTENSION_free(extension);
    assert_true(X509_sign(cert, a->key, EVP_sha256()) > 0);
    return cert;
}

/* Its own certificate is "ca". */
static inline void authority_init(struct test_ca *a)
{
    *a = (struct test_ca){.dir = "/tmp/flotilla-ca-XXXXXX"};
    assert_non_null(mkdtemp(a->dir));
    a->key = EVP_EC_gen("P-256");
    assert_non_null(a->key);
    a->certificate = authority_make(a, "Test Authority", "critical,CA:TRUE", a->key);
    authority_write(a, "ca", a->certificate, a->key);
}

/* NAME.crt and NAME.key; others: as "DNS:a.test,IP:127.0.0.1". */
static inline void authority_sign(struct test_ca *a, const char *name, const char *others)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = authority_make(a, name, others, key);
    authority_write(a, name, certificate, key);
    X509_free(certificate);
    EVP_PKEY_free(key);
}

static inline void authority_done(struct test_ca *a)
{
    for (int i = 0; i < a->file_count; i++) {
        (void)unlink(a->files[i]);
    }
    assert_int_equal(rmdir(a->dir), 0);
    X509_free(a->certificate);
    EVP_PKEY_free(a->key);
}

#endif
