/* Writes the reload guard: iptables rules that drop the packets of services while the node's
 * nftables table is missing (ADR 0194). The table marks every packet that these rules select. */
#ifndef NETPLAN_NETPLAN_GUARD_H
#define NETPLAN_NETPLAN_GUARD_H

#include "netplan/netplan.h"

/* Copies the entries on which the guard depends; none if the plan has no backstop. Errors:
 * ERR_FULL. */
ERR_CHECKED enum err netplan_copy_guard_entries(struct bytes plan, struct buf *to);
/* Appends lines for iptables-restore(8) or ip6tables-restore(8) that insert the rules for those
 * entries, each with `comment`. Errors: ERR_FULL. */
ERR_CHECKED enum err netplan_write_guard_rules(struct bytes entries, bool is_v6,
                                               const char *comment, struct buf *to);

#endif
