/* Maps Nacos's login to Flotilla's tokens, and serves the health routes that need no token.
 *
 * The password is a token's secret, and the access token that the client gets is the same secret.
 * There is no session, so a login holds on every node and across restarts, and ends when the token
 * is revoked. The user name is not used. */
#include "nacos/nacos_transport_priv.h"

enum {
    TOKEN_TTL_S = 18000 /* Nacos's default; clients log in again shortly before it has passed */
};

static void handle_login(struct nacos_call *call);

struct bytes nacos_presented_secret(const struct nacos_call *call)
{
    /* The Node.js SDK never logs in, and sends its password with each request. */
    const struct bytes password = nacos_param(call, "password");
    if (call->handler->handle == handle_login) {
        return password; /* the Go SDK also sends its old access token */
    }
    struct bytes token = nacos_header(call, "accessToken");
    if (token.len == 0) {
        token = nacos_param(call, "accessToken");
    }
    return token.len > 0 ? token : password;
}

static void handle_login(struct nacos_call *call)
{
    const struct bytes password = nacos_param(call, "password");
    const struct access_holder *who = web_caller(call->ask.http);
    if (web_asks(&call->ask) && who == NULL) {
        if (call->ask.caught_up) {
            nacos_fail(call, NACOS_NO_RIGHT, "no token has this secret: " NACOS_LOGIN_HINT);
        } else {
            web_catch_up(&call->ask); /* another node may have created the token a moment ago */
        }
        return;
    }
    if (password.len == 0 && who != NULL && access_id_eq(&who->id, &ACCESS_ANONYMOUS)) {
        nacos_fail(call, NACOS_NO_RIGHT, "the password is missing: " NACOS_LOGIN_HINT);
        return;
    }
    struct json_out out;
    nacos_response_begin(call, &out);
    json_out_field_bytes(&out, "accessToken",
                         password.len > 0 ? password : BYTES_LITERAL("anonymous"));
    json_out_field_u64(&out, "tokenTtl", TOKEN_TTL_S);
    json_out_field_bool(&out, "globalAdmin", false);
    json_out_field_bytes(&out, "username", nacos_param(call, "username"));
    nacos_response_send(call, &out);
}

static void handle_health(struct nacos_call *call)
{
    nacos_respond_ok(call, "OK");
}

/* clang-format off */
static const struct nacos_handler HANDLERS[] = {
    {NULL, NULL, "/nacos/v1/auth/login", WEB_GET | WEB_POST, ACCESS_SERVICE, WEB_OPEN, handle_login},
    {NULL, NULL, "/nacos/v1/auth/users/login", WEB_GET | WEB_POST, ACCESS_SERVICE, WEB_OPEN, handle_login},
    {NULL, NULL, "/nacos/v3/auth/user/login", WEB_GET | WEB_POST, ACCESS_SERVICE, WEB_OPEN, handle_login},
    {NULL, NULL, "/nacos/v1/console/health/liveness", WEB_GET, ACCESS_SERVICE, WEB_OPEN, handle_health},
    {NULL, NULL, "/nacos/v1/console/health/readiness", WEB_GET, ACCESS_SERVICE, WEB_OPEN, handle_health},
};
/* clang-format on */

const struct nacos_handlers NACOS_LOGIN_HANDLERS = {HANDLERS, COUNT_OF(HANDLERS)};
