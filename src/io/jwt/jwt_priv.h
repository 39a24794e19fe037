/* JSON Web Tokens, inside.
 *
 * Place: io/jwt only. */
#ifndef JWT_JWT_PRIV_H
#define JWT_JWT_PRIV_H

#include "jwt/jwt.h"
#include "json/json_in.h"

/* Appends what base64url without padding stands for (RFC 7515 section 2); false: it is none. */
bool jwt_decode(struct bytes text, struct buf *to);

/* Empty when it is no string. */
static inline struct bytes jwt_member(const json_t *object, const char *name)
{
    return json_in_text(json_object_get(object, name));
}

#endif
