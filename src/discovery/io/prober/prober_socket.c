/* Implements the TCP and UDP checks of the prober.
 *
 * UDP has no connection, so the check sends an empty datagram. Only "port unreachable" (RFC 1122
 * section 4.1.3.1) shows that no process is listening. As in Consul, the check passes on any
 * response, and also if nothing arrives before the timeout. */
#include "mem/mem.h"
#include "prober/prober_priv.h"
#include "tls/tls_legacy.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static void report_connect_success(struct probe *probe)
{
    char text[PROBE_TEXT_MAX];
    struct bytes at = probe->kind == &PROBE_TCP ? probe->def.tcp : probe->def.target;
    (void)snprintf(text, sizeof(text), "%s %.*s: Success", probe->kind->verb, BYTES_PRINT(at));
    probe_finish_attempt(probe, REGISTRY_PASSING, bytes_of_str(text));
}

/* ---- TCP ------------------------------------------------------------------------------------- */

struct tcp_attempt {
    struct probe *probe;
    struct conn conn;
    enum err result;
    char refusal[TLS_REASON_MAX];
};

static void on_tcp_closed(struct conn *conn)
{
    struct tcp_attempt *tcp = CONTAINER_OF(conn, struct tcp_attempt, conn);
    if (tcp->result == ERR_OK) {
        report_connect_success(tcp->probe);
    } else {
        probe_try_next_address_or_fail(tcp->probe, tcp->result, tcp->refusal);
    }
}

static void cancel_tcp_attempt(struct probe *probe)
{
    struct tcp_attempt *tcp = probe->attempt;
    if (!conn_is_closing(&tcp->conn)) {
        conn_close(&tcp->conn, on_tcp_closed);
    }
}

static void on_tcp_connect(struct conn *conn, enum err err)
{
    struct tcp_attempt *tcp = CONTAINER_OF(conn, struct tcp_attempt, conn);
    tcp->result = err;
    if (conn_tls(conn) != NULL) {
        (void)snprintf(tcp->refusal, sizeof(tcp->refusal), "%s", tls_reason(conn_tls(conn)));
    }
    cancel_tcp_attempt(tcp->probe);
}

static void start_tcp_attempt(struct probe *probe)
{
    struct prober *prober = probe->prober;
    struct tls *tls = NULL;
    if (probe->def.tcp_tls) {
        if (tls_dial(prober->trust, probe_tls_name(probe), probe->def.tls_any, &tls) != ERR_OK) {
            probe_fail(probe, "the TLS server name is invalid");
            return;
        }
        tls_allow_legacy_server(tls);
    }
    struct tcp_attempt *tcp = mem_alloc(sizeof(*tcp));
    probe->attempt = tcp;
    tcp->probe = probe;
    conn_connect(&tcp->conn, prober->loop, &probe->addr, tls, probe_connect_timeout(probe),
                 on_tcp_connect);
}

const struct probe_type_ops PROBE_TCP = {"TCP connect", start_tcp_attempt, cancel_tcp_attempt};

/* ---- UDP ------------------------------------------------------------------------------------- */

struct udp_attempt {
    struct probe *probe;
    struct loop_watch watch;
    struct loop_timer timer;
    int fd;
    enum err result;
    bool is_ending;
};

static void cancel_udp_attempt(struct probe *probe)
{
    struct udp_attempt *udp = probe->attempt;
    if (!udp->is_ending) {
        udp->is_ending = true;
        loop_watch_stop(&udp->watch);
    }
}

static void on_udp_timeout(struct loop_timer *timer)
{
    cancel_udp_attempt(CONTAINER_OF(timer, struct udp_attempt, timer)->probe);
}

static void on_udp_ready(struct loop_watch *watch, enum err err)
{
    struct udp_attempt *udp = CONTAINER_OF(watch, struct udp_attempt, watch);
    if (err == ERR_OK) {
        uint8_t byte;
        ssize_t got = recv(udp->fd, &byte, sizeof(byte), 0);
        if (got >= 0 || errno != EAGAIN) {
            udp->result = got >= 0 ? ERR_OK : net_err_from_errno(errno);
            cancel_udp_attempt(udp->probe);
        }
        return;
    }
    loop_timer_cancel(udp->probe->prober->loop, &udp->timer);
    (void)close(udp->fd);
    err = err == ERR_CANCELED ? udp->result : err;
    if (err == ERR_OK) {
        report_connect_success(udp->probe);
    } else {
        probe_try_next_address_or_fail(udp->probe, err, "");
    }
}

static void start_udp_attempt(struct probe *probe)
{
    struct loop *loop = probe->prober->loop;
    const struct net_addr *addr = &probe->addr;
    int fd = socket(addr->sa.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, &addr->sa.any, addr->len) != 0 || send(fd, "", 0, 0) != 0) {
        enum err err = net_err_from_errno(errno);
        if (fd >= 0) {
            (void)close(fd);
        }
        probe_try_next_address_or_fail(probe, err, "");
        return;
    }
    struct udp_attempt *udp = mem_alloc(sizeof(*udp));
    probe->attempt = udp;
    udp->probe = probe;
    udp->fd = fd;
    loop_watch_start(loop, &udp->watch, fd, on_udp_ready);
    loop_timer_after(loop, &udp->timer, CLK_MS(probe->def.timeout_ms), on_udp_timeout);
}

const struct probe_type_ops PROBE_UDP = {"UDP connect", start_udp_attempt, cancel_udp_attempt};
