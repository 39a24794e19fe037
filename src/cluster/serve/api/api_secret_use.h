/* Decides who may store a setting that refers to a secret. Such a setting can send the value
 * anywhere, so the caller must be able to get every secret by deploying a service. */
#ifndef API_API_SECRET_USE_H
#define API_API_SECRET_USE_H

#include "web/web_access.h"

/* The end of a message that begins with what the caller has tried. */
#define API_SECRET_USE_REQUIRES                                                                    \
    "requires fleet = \"write\" without deny rules or, without ACLs, root on a node"

static inline bool api_may_use_secrets(const struct web_ask *request)
{
    const struct access_holder *caller = web_caller(request->http);
    return web_may_deploy(request) &&
           (caller == NULL || (!access_denies_any_name(caller, ACCESS_SERVICE) &&
                               !access_denies_any_name(caller, ACCESS_PROJECT) &&
                               !access_denies_any_name(caller, ACCESS_HOST_USER)));
}

#endif
