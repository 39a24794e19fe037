/* Ports for the servers of a test program, on 127.0.0.1.
 *
 * Programs run side by side, and a port that was found free can be taken before it is used. So
 * each process has some of its own, above those that the kernel gives to others. Its claim is a
 * socket on the first of them, which stays open and is never given out. */
#ifndef TEST_PORT_H
#define TEST_PORT_H

#include "net/net.h"
#include "test.h"

#include <unistd.h>

enum {
    TEST_PORTS_FROM = 61000,
    TEST_PORTS = 15, /* of a process; they are used again and again */
    TEST_PORT_SETS = 300
};

/* -1: it is taken. */
static inline int test_port_listen(unsigned port)
{
    struct net_addr addr;
    struct err_note note;
    int fd = -1;
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), (uint16_t)port, &addr), ERR_OK);
    return net_listen(&addr, false, &fd, &note) == ERR_OK ? fd : -1;
}

static inline unsigned test_ports_claim(void)
{
    for (unsigned tries = 0; tries < TEST_PORT_SETS; tries++) {
        unsigned set = ((unsigned)getpid() + tries) % TEST_PORT_SETS;
        if (test_port_listen(TEST_PORTS_FROM + set * TEST_PORTS) >= 0) {
            return TEST_PORTS_FROM + set * TEST_PORTS;
        }
    }
    fail_msg("all ports from %d on are claimed", TEST_PORTS_FROM);
    return 0;
}

static inline uint16_t test_port(void)
{
    static unsigned first;
    static unsigned next;
    first = first != 0 ? first : test_ports_claim();
    for (int tries = 1; tries < TEST_PORTS; tries++) {
        unsigned port = first + 1 + next++ % (TEST_PORTS - 1);
        int fd = test_port_listen(port);
        if (fd >= 0) {
            (void)close(fd);
            return (uint16_t)port;
        }
    }
    fail_msg("none of the ports from %u on is free", first);
    return 0;
}

#endif
