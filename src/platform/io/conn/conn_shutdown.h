/* Lets a relay wait until it has passed on the end of a stream, with or without TLS. */
#ifndef CONN_CONN_SHUTDOWN_H
#define CONN_CONN_SHUTDOWN_H

#include "conn/conn.h"

/* Like conn_shutdown. With TLS, the session's last record counts in conn_unsent but belongs to no
 * send, so `on_shutdown_sent` is called when that record has been sent, unless the connection is
 * closing. */
void conn_shutdown_then(struct conn *conn, void (*on_shutdown_sent)(struct conn *conn));

#endif
