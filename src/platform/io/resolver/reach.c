/* Chooses a reachable address of a host by making staggered connection attempts.
 *
 * Source: RFC 8305 section 5. An attempt starts when the previous attempt has failed or has taken
 * 250 ms, and the earlier attempts continue. */
#include "resolver/reach.h"

#include "check/check.h"
#include "net/net_set.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

enum {
    ATTEMPT_DELAY_MS = 250
};

/* Starts a non-blocking connect to `addr`. Returns the socket, or -1 if the attempt failed
 * immediately. */
static int start_connect_attempt(const struct net_addr *addr)
{
    int fd = -1;
    if (net_socket(addr, &fd) != ERR_OK) {
        return -1;
    }
    if (connect(fd, &addr->sa.any, addr->len) != 0 && errno != EINPROGRESS) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

/* Checks the poll results and closes the attempts that have failed. Returns true and sets
 * *ret_index if an attempt has connected. */
static bool find_connected_and_close_failed(struct pollfd *attempts, size_t count, size_t *pending,
                                            size_t *ret_index)
{
    for (size_t i = 0; i < count; i++) {
        if (attempts[i].fd < 0 || attempts[i].revents == 0) {
            continue;
        }
        if ((attempts[i].revents & (POLLERR | POLLHUP)) == 0) {
            *ret_index = i;
            return true;
        }
        (void)close(attempts[i].fd);
        attempts[i].fd = -1;
        (*pending)--;
    }
    return false;
}

/* Returns the index of the first address that accepts a connection, or 0 if none does within
 * `timeout`. */
static size_t find_first_reachable(const struct reach *reach, clk_ns timeout)
{
    struct pollfd attempts[REACH_ADDRS_MAX];
    size_t started = 0;
    size_t pending = 0;
    size_t index = 0;
    for (clk_ns waited = 0; waited < timeout && (pending > 0 || started < reach->count);) {
        if (started < reach->count) {
            int fd = start_connect_attempt(&reach->addrs[started]);
            attempts[started++] = (struct pollfd){.fd = fd, .events = POLLOUT};
            pending += fd >= 0 ? 1 : 0;
        }
        if (pending > 0 && poll(attempts, started, ATTEMPT_DELAY_MS) <= 0) {
            waited += CLK_MS(ATTEMPT_DELAY_MS);
        } else if (find_connected_and_close_failed(attempts, started, &pending, &index)) {
            break;
        }
    }
    for (size_t i = 0; i < started; i++) {
        if (attempts[i].fd >= 0) {
            (void)close(attempts[i].fd);
        }
    }
    return index;
}

bool reach_is_local_addr(const struct net_addr *addr)
{
    const struct net_addr any_port = net_addr_with_port(addr, 0);
    struct err_note unused = {{0}};
    int fd = -1;
    if (addr->len == 0 || net_udp_bind(&any_port, &fd, &unused) != ERR_OK) {
        return false;
    }
    (void)close(fd);
    return true;
}

bool reach_is_private_addr(const struct net_addr *addr)
{
    struct ip_set networks = {NULL, 0};
    struct err_note unused;
    CHECK_OK(net_set_parse(REACH_PRIVATE_NETWORKS, &networks, &unused));
    const bool is_private = net_addr_is_loopback(addr) || net_set_has(&networks, addr);
    net_set_done(&networks);
    return is_private;
}

bool reach_is_not_private_to_public(const struct net_addr *former, const struct net_addr *addr)
{
    return former->len == 0 || !reach_is_private_addr(former) || reach_is_private_addr(addr);
}

enum err reach_find(const char *host, uint16_t port, clk_ns timeout, struct reach *ret_reach,
                    struct err_note *note)
{
    struct reach reach = {.count = 0};
    enum err err = net_addr_make(bytes_of_str(host), port, &reach.addrs[0]);
    if (err == ERR_OK) {
        reach.addrs[1] = net_addr_other(bytes_of_str(host), port);
        reach.count = reach.addrs[1].len > 0 ? 2 : 1;
    } else {
        err = net_resolve(host, port, reach.addrs, REACH_ADDRS_MAX, &reach.count, note);
    }
    TRY(err);
    size_t index = reach.count > 1 ? find_first_reachable(&reach, timeout) : 0;
    *ret_reach = reach;
    ret_reach->addrs[0] = reach.addrs[index];
    ret_reach->addrs[index] = reach.addrs[0];
    return ERR_OK;
}
