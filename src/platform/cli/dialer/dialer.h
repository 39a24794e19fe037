/* Provides one connection for a blocking client, with input and output buffers.
 *
 * It is built on the conn module and used by the ZooKeeper and NATS clients. A dialer has its own
 * event loop, which runs only while the caller waits, so no data is read at other times. Every wait
 * has a deadline, measured by loop_clock. */
#ifndef DIALER_DIALER_H
#define DIALER_DIALER_H

#include "conn/conn.h"

struct dialer;

/* Creates a dialer that is not yet connected. `unread_max` is the size of the largest message that
 * the caller will wait for as a whole. */
struct dialer *dialer_new(size_t unread_max);
void dialer_free(struct dialer *dialer);
/* Makes waits return ERR_CANCELED once `fd` has become readable. The descriptor is borrowed; pass
 * -1 to stop watching it. Do not set a descriptor before the first dialer_dial. */
void dialer_stop_on(struct dialer *dialer, int fd);

/* Connects to `to`, closing any previous connection. May return ERR_REFUSED, ERR_TIMEOUT,
 * ERR_CANCELED, ERR_FULL or ERR_IO. */
ERR_CHECKED enum err dialer_dial(struct dialer *dialer, const struct net_addr *to, clk_ns deadline);
/* True if the dialer is connected and the connection has not failed. */
bool dialer_is_up(const struct dialer *dialer);
/* Closes the connection, if there is one, and discards all buffered data. */
void dialer_drop(struct dialer *dialer);
/* Upgrades the connection to TLS, taking ownership of the session `tls`. Unread plaintext input is
 * discarded. */
void dialer_start_tls(struct dialer *dialer, struct tls *tls);
/* Returns the TLS session, or NULL if the connection is plaintext or closed. */
const struct tls *dialer_tls(const struct dialer *dialer);

/* Returns the output buffer. Data appended to it is sent during the next wait. */
struct buf *dialer_out(struct dialer *dialer);
/* Returns the input that has not been consumed yet. The bytes stay valid until the next wait, even
 * after dialer_take has consumed them. They remain available after the connection fails. */
struct bytes dialer_unread(const struct dialer *dialer);
void dialer_take(struct dialer *dialer, size_t size);
/* Waits until any event occurs, which need not bring new input. Without a connection, just lets
 * time pass. Returns ERR_TIMEOUT, ERR_CANCELED, or the reason why the connection failed:
 * ERR_CLOSED, ERR_FULL (too much unread input) or an error from the conn module. */
ERR_CHECKED enum err dialer_wait(struct dialer *dialer, clk_ns deadline);
/* Calls dialer_wait repeatedly until it fails, and returns that error (ERR_TIMEOUT once `until` has
 * passed). */
enum err dialer_rest(struct dialer *dialer, clk_ns until);

#endif
