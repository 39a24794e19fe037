/* Defines a helper shared by the source files of the JSON Web Token module. */
#ifndef JWT_JWT_PRIV_H
#define JWT_JWT_PRIV_H

#include "json_in/json_member.h"
#include "jwt/jwt.h"

#endif
