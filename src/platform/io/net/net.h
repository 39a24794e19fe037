/* Parses and formats IP addresses, sets socket options, and opens listening sockets with helpful
 * error messages.
 *
 * All calls are synchronous; the event loop is built on top of them. An address is an IPv4 or IPv6
 * address with a port. */
#ifndef NET_NET_H
#define NET_NET_H

#include "bytes/bytes.h"
#include "err/err.h"

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

struct net_addr {
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } sa;

    socklen_t len; /* bytes of sa in use; 0: no address */
};

enum {
    NET_IP_TEXT_MAX = 46,   /* with the terminating zero */
    NET_ADDR_TEXT_MAX = 56, /* "[ip]:port" with the terminating zero */
};

/* Parses a numeric address such as "127.0.0.1:8500" or "[::1]:8500". Does not resolve names.
 * Returns ERR_BAD_INPUT if the text is invalid. */
ERR_CHECKED enum err net_addr_parse(struct bytes text, struct net_addr *ret_addr);
/* Builds an address from a numeric host and a port. An IPv6 host may have brackets, and "localhost"
 * means 127.0.0.1. Returns ERR_BAD_INPUT if the host is invalid. */
ERR_CHECKED enum err net_addr_make(struct bytes host, uint16_t port, struct net_addr *ret_addr);
/* Returns [::1]:port if `host` is "localhost", as a second address to try for servers that listen
 * only on IPv6. Returns an empty address for any other host. */
struct net_addr net_addr_other(struct bytes host, uint16_t port);
/* Resolves a host name to at most `max` addresses with getaddrinfo. BLOCKS, so use it only on
 * background threads and in the CLI. Fails with ERR_NOT_FOUND, ERR_TIMEOUT (a temporary resolver
 * failure) or ERR_IO. */
ERR_CHECKED enum err net_resolve(const char *host, uint16_t port, struct net_addr *ret_addrs,
                                 size_t max, size_t *ret_count, struct err_note *note);
/* Formats an address as "127.0.0.1:8500" or "[::1]:8500", or as "-" if it is empty. Returns
 * `dest`. */
const char *net_addr_format(const struct net_addr *addr, char dest[NET_ADDR_TEXT_MAX]);
/* Formats the IP address without the port and without brackets. Returns `dest`. */
const char *net_ip_format(const struct net_addr *addr, char dest[NET_IP_TEXT_MAX]);
uint16_t net_addr_port(const struct net_addr *addr);
/* Returns a copy of `addr` with the given port. */
struct net_addr net_addr_with_port(const struct net_addr *addr, uint16_t port);
bool net_addr_eq(const struct net_addr *a, const struct net_addr *b);
/* True for 127.0.0.0/8 and ::1. */
bool net_addr_is_loopback(const struct net_addr *addr);
/* True for the wildcard addresses 0.0.0.0 and ::, which are for listening and do not identify a
 * host. */
bool net_addr_is_any(const struct net_addr *addr);

/* Returns the wildcard address for listening on all interfaces: [::], which also accepts IPv4, or
 * 0.0.0.0 on a machine without IPv6. */
struct net_addr net_addr_all(uint16_t port);
/* Finds the local address that this machine would use to reach `other`. The port of the result is
 * meaningless. No packet is sent. Returns ERR_IO if there is no route; other errors are as for
 * net_socket. */
ERR_CHECKED enum err net_addr_toward(const struct net_addr *other, struct net_addr *ret_addr);
/* Converts an IPv4-mapped address (::ffff:a.b.c.d), which is how a dual-stack socket reports an
 * IPv4 client, to a.b.c.d. Other addresses are unchanged. This is applied to every address that
 * comes from a socket or a PROXY protocol header. */
void net_addr_unmap(struct net_addr *addr);

/* Opens a non-blocking, close-on-exec stream socket that listens on `addr`. The caller owns it.
 * Accepted sockets inherit TCP_NODELAY. [::] also accepts IPv4; other IPv6 addresses do not.
 *
 * Fails with ERR_IN_USE, ERR_DENIED, ERR_BAD_INPUT (the address is not local), ERR_FULL (out of
 * descriptors) or ERR_IO. `note` then names the address and the cause ("listen on 127.0.0.1:8500:
 * port 8500 is in use"). */
ERR_CHECKED enum err net_listen(const struct net_addr *addr, bool reuse_port, int *ret_fd,
                                struct err_note *note);
/* Checks that no other process listens on `addr`. Call this before several sockets of this process
 * share the address with SO_REUSEPORT, because the kernel would not report the conflict then.
 * Replaces port 0 with a free port. Errors are as for net_listen. */
ERR_CHECKED enum err net_settle(struct net_addr *addr, struct err_note *note);
/* Opens a non-blocking, close-on-exec UDP socket bound to `addr`. Address families and errors are
 * as for net_listen. */
ERR_CHECKED enum err net_udp_bind(const struct net_addr *addr, int *ret_fd, struct err_note *note);
/* Like net_udp_bind, but for a server's listener: several sockets may share `addr`, and they are
 * handed over to the next process in an upgrade. If `addr` is a wildcard address, each datagram is
 * received together with its destination address. */
ERR_CHECKED enum err net_udp_listen(const struct net_addr *addr, int *ret_fd,
                                    struct err_note *note);
/* Creates a non-blocking, close-on-exec stream socket with TCP_NODELAY, for connecting to `addr`.
 * Fails with ERR_FULL or ERR_IO. */
ERR_CHECKED enum err net_socket(const struct net_addr *addr, int *ret_fd);

/* The functions below hand listening sockets, with their pending connections, from one process to
 * its successor. Any thread may call them. */

enum {
    NET_HANDED_MAX = 1024 /* above all listeners of 16 I/O threads plus the gateway's TCP ports */
};

/* Duplicates all listening sockets of this process, including those from net_udp_listen, into
 * `ret_fds`. The caller owns the duplicates. Returns their number. */
size_t net_copy_listeners(int ret_fds[NET_HANDED_MAX]);
/* Registers a listening socket inherited from the previous process. The next net_listen for its
 * address returns this socket instead of a new one. Takes ownership of `fd`, and closes it if
 * NET_HANDED_MAX sockets are already registered. */
void net_hand(int fd);
/* Returns how many inherited sockets for `addr` have not been claimed by net_listen yet. */
uint32_t net_handed(const struct net_addr *addr);
/* Claims an inherited TCP listening socket for `addr`, which the caller then owns. Returns -1 if
 * there is none. Used by net_listen. */
int net_take_handed(const struct net_addr *addr);
/* Like net_take_handed, but for a UDP socket. Used by net_udp_listen. */
int net_take_handed_udp(const struct net_addr *addr);
/* Closes the inherited listening sockets that have not been claimed. */
void net_drop_handed(void);

/* Maps errno values of socket calls: ECONNREFUSED is ERR_REFUSED, ECONNRESET and EPIPE are
 * ERR_CLOSED, ETIMEDOUT is ERR_TIMEOUT, EMFILE and ENFILE are ERR_FULL, EADDRINUSE is ERR_IN_USE;
 * others as err_from_errno. */
enum err net_err_from_errno(int errno_value);

ERR_CHECKED enum err net_local_addr(int fd, struct net_addr *ret_addr);
ERR_CHECKED enum err net_peer_addr(int fd, struct net_addr *ret_addr);
/* Limits the socket's kernel send buffer to about `bytes`. Otherwise the kernel may buffer
 * megabytes for a slow peer. */
void net_bound_unsent(int fd, int bytes);
/* Enables detection of a dead peer (TCP keep-alive and TCP_USER_TIMEOUT). Probes start after
 * `idle_s` seconds without traffic, and a dead peer is detected within about `idle_s` more.
 * Failures to set the options are ignored. */
void net_set_keepalive(int fd, unsigned idle_s);

#endif
