/* The token of scheduled backups and restores, which has every permission on its own node.
 *
 * It is a file in the data directory, whose reader can change the node's files anyway. It differs
 * from the node's key, because clients send that key with their requests and scripts copy it. */
#ifndef TOKEN_CACHE_TOKEN_CACHE_OFFSITE_H
#define TOKEN_CACHE_TOKEN_CACHE_OFFSITE_H

#include "node/node.h"
#include "secret/secret.h"

/* Reads the token of the node in `data_dir`, and creates its file if necessary. Returns the same
 * errors as secret_file_new. */
ERR_CHECKED enum err token_cache_offsite_token(const char *data_dir, char dest[SECRET_TEXT_MAX],
                                               struct err_note *note);
/* True if `field` is this node's token. Reads the file on each call. */
bool token_cache_offsite_token_matches(const struct node *node, struct bytes field);

#endif
