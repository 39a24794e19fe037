/* Finds out when certificates expire. The call blocks. */
#ifndef TLS_TLS_EXPIRY_H
#define TLS_TLS_EXPIRY_H

#include "err/err.h"

#include <stdint.h>

/* Sets `*ret_left_s` to the seconds until the earliest expiry among the certificates in a PEM file.
 * The value is negative if a certificate has expired. Returns ERR_BAD_INPUT if the file has no
 * certificate; other errors are mapped from errno. `note` gives the cause without the file name. */
ERR_CHECKED enum err tls_seconds_to_expiry(const char *path, int64_t *ret_left_s,
                                           struct err_note *note);

#endif
