/* Allocates the ports of a node's service instances. See port_allocator.h. */
#include "port_allocator/port_allocator.h"

#include "mem/mem.h"
#include "net/net_error.h"

#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    PORT_TRIES = 256 /* maximum number of ports tried per call, since each try costs system calls */
};

struct port_in_cooldown {
    struct list link;
    int claim;
    clk_ns until;
};

/* Reserves port `number` on this machine by binding an abstract Unix socket. Returns ERR_IN_USE if
 * the port is already reserved, or ERR_FULL if no socket can be created. */
static enum err claim_port(uint16_t number, int *ret_claim)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    const int len =
        snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "flotilla-port-%u", number);
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return ERR_FULL;
    }
    if (bind(fd, (const struct sockaddr *)&name,
             (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len)) != 0) {
        (void)close(fd);
        return ERR_IN_USE;
    }
    *ret_claim = fd;
    return ERR_OK;
}

/* Tests whether the port can be bound without SO_REUSEADDR, as some programs do it. Lingering
 * connections therefore make the port count as in use. */
static enum err try_bind_port(const struct net_addr *host, uint16_t number)
{
    const struct net_addr addr = net_addr_with_port(host, number);
    int fd = -1;
    TRY(net_socket(&addr, &fd));
    enum err err = bind(fd, &addr.sa.any, addr.len) == 0 ? ERR_OK : net_err_from_errno(errno);
    (void)close(fd);
    return err;
}

/* Tests the port at both `host` and the wildcard address, because many programs ignore $HOST and
 * listen on all addresses. */
static enum err try_bind_host_and_wildcard(const struct net_addr *host, uint16_t number)
{
    const struct net_addr all = net_addr_all(0);
    TRY(try_bind_port(host, number));
    return try_bind_port(&all, number);
}

bool port_is_free(const struct allocated_port *port, const struct net_addr *host)
{
    return port->claim >= 0 && try_bind_host_and_wildcard(host, port->number) == ERR_OK;
}

enum err ports_allocate(struct port_allocator *ports, const struct net_addr *host,
                        struct allocated_port *ret_port, struct err_note *note)
{
    return ports_allocate_matching(ports, host, NULL, NULL, ret_port, note);
}

enum err ports_allocate_matching(struct port_allocator *ports, const struct net_addr *host,
                                 bool (*is_wanted)(const void *context, uint16_t number),
                                 const void *context, struct allocated_port *ret_port,
                                 struct err_note *note)
{
    enum err err = ERR_IN_USE;
    for (uint32_t i = 0, tries = 0;
         tries < PORT_TRIES && i <= (uint32_t)(ports->last - ports->first); i++) {
        struct allocated_port port = {.number = ports->next};
        ports->next = port.number == ports->last ? ports->first : (uint16_t)(port.number + 1);
        if (is_wanted != NULL && !is_wanted(context, port.number)) {
            continue;
        }
        tries++;
        err = claim_port(port.number, &port.claim);
        if (err == ERR_OK) {
            err = try_bind_host_and_wildcard(host, port.number);
            if (err == ERR_OK) {
                *ret_port = port;
                return ERR_OK;
            }
            (void)close(port.claim);
        }
        if (err != ERR_IN_USE) {
            return err_note_set(note, err, "cannot bind port %u: %s", port.number,
                                net_error_text(err));
        }
    }
    return err_note_set(note, err, "waiting for a free port from %u to %u (--fleet-ports)",
                        ports->first, ports->last);
}

struct allocated_port ports_reserve_after_restart(uint16_t number)
{
    struct allocated_port port = {.number = number, .claim = -1};
    enum err err = claim_port(number, &port.claim);
    (void)err; /* the running process keeps the port even if the reservation fails */
    return port;
}

static void free_cooled_ports(struct port_allocator *ports, clk_ns now);

static void on_cooldown_expired(struct loop_timer *timer)
{
    struct port_allocator *ports = CONTAINER_OF(timer, struct port_allocator, timer);
    free_cooled_ports(ports, loop_now(ports->loop));
}

static void free_cooled_ports(struct port_allocator *ports, clk_ns now)
{
    LIST_FOREACH_SAFE (link, after, &ports->cooling) {
        struct port_in_cooldown *cooling = CONTAINER_OF(link, struct port_in_cooldown, link);
        if (cooling->until > now) {
            loop_timer_set(ports->loop, &ports->timer, cooling->until, on_cooldown_expired);
            return;
        }
        list_remove(link);
        (void)close(cooling->claim);
        mem_free(cooling);
    }
}

void ports_release(struct port_allocator *ports, struct allocated_port *port)
{
    if (port->number != 0 && port->claim >= 0) {
        struct port_in_cooldown *cooling = mem_alloc(sizeof(*cooling));
        cooling->claim = port->claim;
        cooling->until = loop_now(ports->loop) + PORTS_COOLING;
        list_push_back(&ports->cooling, &cooling->link);
        free_cooled_ports(ports, loop_now(ports->loop));
    }
    port->number = 0;
}

void ports_init(struct port_allocator *ports, struct loop *loop, uint16_t first, uint16_t last)
{
    CHECK(first > 0 && first <= last);
    *ports = (struct port_allocator){.loop = loop, .first = first, .last = last};
    /* Start at a random port, to avoid reusing the ports that were allocated before a restart. */
    ports->next = (uint16_t)(first + rnd_u64(loop_rnd(loop)) % ((uint32_t)(last - first) + 1));
    list_init(&ports->cooling);
}

void ports_done(struct port_allocator *ports)
{
    free_cooled_ports(ports, CLK_NEVER);
    loop_timer_cancel(ports->loop, &ports->timer);
}
