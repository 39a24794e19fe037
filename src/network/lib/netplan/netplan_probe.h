/* What the routing rules share with the probes of public ports (ADR 0204). */
#ifndef NETPLAN_NETPLAN_PROBE_H
#define NETPLAN_NETPLAN_PROBE_H

/* The server's TCP packets with this traffic class stay outside the tunnel, so they must carry no
 * data. It is DSCP 3, which RFC 2474 reserves for local use. */
enum {
    NETPLAN_PUBLIC_PROBE_TOS = 0x0c
};

#endif
