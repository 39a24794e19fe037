/* Defines a helper shared by the source files of the JSON Web Token module. */
#ifndef JWT_JWT_PRIV_H
#define JWT_JWT_PRIV_H

#include "json_in/json_in.h"
#include "jwt/jwt.h"

/* Returns the string member `name` of a JSON object, or an empty slice if it is missing or not a
 * string. */
static inline struct bytes jwt_string_member(const json_t *object, const char *name)
{
    return json_in_text(json_object_get(object, name));
}

#endif
