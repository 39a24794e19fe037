/* Declares what nacos.c and the files for calls, connections and login need from each other. */
#ifndef NACOS_NACOS_TRANSPORT_PRIV_H
#define NACOS_NACOS_TRANSPORT_PRIV_H

#include "nacos/nacos_priv.h"

#define NACOS_LOGIN_HINT "log in with any user name and a token's secret as the password"

/* ---- nacos_call.c ---------------------------------------------------------------------------- */

/* Mounts the frontend on `nacos->web`. */
void nacos_calls_open(struct nacos *nacos);
/* Returns the gRPC message with this type and body, which is valid until the next call. */
struct bytes nacos_wrap_message(struct nacos *nacos, const char *type, struct bytes body);
/* True if a warning about a client may be logged now, which is once in 10 seconds. */
bool nacos_may_warn(struct nacos *nacos);

/* ---- nacos_connection.c ---------------------------------------------------------------------- */

extern const struct nacos_handlers NACOS_CONNECTION_HANDLERS;

/* Makes `nacos->web` serve gRPC. */
void nacos_connections_open(struct nacos *nacos);
/* Asks every client to connect to another node. */
void nacos_connections_reset(struct nacos *nacos);
/* Binds a gRPC call to its connection, and notes that the client is alive. Returns false if the
 * client has not sent ConnectionSetupRequest. */
bool nacos_connection_attach(struct nacos_call *call);
/* Remembers the token of an admitted call, so that the connection ends when it is revoked. */
void nacos_connection_note_token(const struct nacos_call *call);

/* ---- nacos_login.c --------------------------------------------------------------------------- */

extern const struct nacos_handlers NACOS_LOGIN_HANDLERS;

/* Returns the token's secret that the call presents in one of Nacos's ways, or an empty slice. */
struct bytes nacos_presented_secret(const struct nacos_call *call);

#endif
