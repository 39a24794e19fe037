/* Encodes what a token records about itself for people.
 *
 * A token has no rules, so these texts are stored in that field, which every version replicates:
 *   spelled ID [ newline | owner | newline | creator ] */
#ifndef ACCESS_ACCESS_TOKEN_INFO_H
#define ACCESS_ACCESS_TOKEN_INFO_H

#include "access/access.h"
#include "mem/mem.h"

/* Each text may be empty. Only `creator` may contain a newline. */
struct access_token_info {
    struct bytes spelled_id; /* the token's ID, if the client wrote it with capital letters */
    struct bytes owner;      /* the person or machine that the token is for */
    struct bytes creator;    /* the label or the ID of the token that created this one */
};

/* The result borrows from the token. */
struct access_token_info access_token_info_of(const struct access_object *token);
/* Sets `token->rules`, which is allocated in `arena`. Error: ERR_FULL. */
ERR_CHECKED enum err access_token_set_info(struct access_object *token,
                                           const struct access_token_info *info,
                                           struct arena *arena);
/* Returns the token's owner and description as one text in `arena`, or else names its creator. The
 * text's `data` is NULL if the arena is full. */
struct bytes access_token_label(const struct access_object *token, struct arena *arena);

#endif
