/* Evaluates the address templates of Consul's settings, which select among a machine's addresses.
 *
 *   {{ GetPrivateIP }}    {{ GetInterfaceIP "eth0" }}:8301
 *   {{ GetAllInterfaces | include "network" "10.0.0.0/8" | sort "size,address" | attr "address" }}
 *
 * Source: HashiCorp's go-sockaddr, and Go's text/template. */
#ifndef ADDR_TEMPLATE_ADDR_TEMPLATE_H
#define ADDR_TEMPLATE_ADDR_TEMPLATE_H

#include "bytes/bytes.h"

#include <net/if.h>

enum {
    ADDR_IPV4_BYTES = 4,
    ADDR_IPV6_BYTES = 16
};

/* An address of a network interface. */
struct addr_interface_address {
    uint8_t ip[ADDR_IPV6_BYTES]; /* in network byte order */
    uint8_t len;                 /* ADDR_IPV4_BYTES or ADDR_IPV6_BYTES */
    uint8_t bits;                /* length of the network prefix */
    bool is_default;             /* the interface has the default route */
    unsigned flags;              /* the interface's IFF_* flags */
    char name[IF_NAMESIZE];
};

struct addr_list {
    struct addr_interface_address *at;
    size_t count;
};

/* Returns this machine's addresses in the order of their interfaces, with IPv4 first on each
 * interface. The list is empty if the system does not report them. The caller frees `at`. */
struct addr_list addr_template_local_addresses(void);

/* Appends the result of the template `text` for a machine with the addresses `all`. Fails with
 * ERR_BAD_INPUT and a note, also if the template needs too much time or memory or fills `to`. */
ERR_CHECKED enum err addr_template_render(struct bytes text, struct addr_list all, struct buf *to,
                                          struct err_note *note);

#endif
