/* Finds the earliest expiry time among the certificates in a PEM file. */
#include "tls/tls_expiry.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdio.h>
#include <string.h>

enum {
    DAY_S = 86400
};

enum err tls_seconds_to_expiry(const char *path, int64_t *ret_left_s, struct err_note *note)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return err_note_set(note, err_from_errno(errno), "%s", strerrordesc_np(errno));
    }
    int64_t least = INT64_MAX;
    for (X509 *one; (one = PEM_read_X509(file, NULL, NULL, NULL)) != NULL; X509_free(one)) {
        int days = 0;
        int seconds = 0;
        if (ASN1_TIME_diff(&days, &seconds, NULL, X509_get0_notAfter(one)) == 1) {
            int64_t left = (int64_t)days * DAY_S + seconds;
            least = left < least ? left : least;
        }
    }
    ERR_clear_error();
    (void)fclose(file);
    if (least == INT64_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the file contains no certificate");
    }
    *ret_left_s = least;
    return ERR_OK;
}
