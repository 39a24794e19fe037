/* Finds the receivers that refer to a secret, without decrypting their credentials.
 *
 * The value of such a receiver (receiver_config.h) begins with RECEIVER_VERSION_FIFTH and a blob
 * that lists the secrets, each as "${secret:PATH}". */
#ifndef RECEIVER_SECRETS_RECEIVER_SECRETS_H
#define RECEIVER_SECRETS_RECEIVER_SECRETS_H

#include "setting/setting.h"

/* The beginning of the name of a setting that stores a receiver. */
#define RECEIVER_SETTING_PREFIX "logs.dest."

enum {
    RECEIVER_VERSION_FIFTH = 5
};

/* Sets `dest` to the name of the first receiver that refers to the secret `path`, or to "". Can
 * return ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err receiver_find_with_secret(struct table_txn *txn, struct bytes path,
                                               char dest[SETTING_NAME_MAX]);

#endif
