/* Keeps the node's private ports closed, and its internal containers cut off, while its nftables
 * table is missing (ADR 0194).
 *
 * The backstop is a set of IPsec policies, which no firewall program flushes and no process has to
 * keep alive. They encrypt nothing: they block the packets that lack NETPLAN_CHECKED_MARK, which
 * the table sets. So a policy may exist only while the planned table marks the packets that the
 * policy selects.
 *
 * Sources: RFC 4301 section 4.4.1, ip-xfrm(8), linux/xfrm.h. */
#include "bytes/buf_local.h"
#include "network/network_priv.h"

#include <errno.h>
#include <linux/netlink.h>
#include <linux/xfrm.h>

enum {
    /* The lowest number wins, so the policies of a VPN come first. */
    PRIORITY_ALLOW = 2130000000,
    PRIORITY_BLOCK
};

struct policy_list {
    /* The kernel ignores a selector's `user` when it matches packets, so that field holds the
     * node's tag. */
    uint32_t tag;
    struct buf *policies; /* array of struct xfrm_userpolicy_info */
};

static void append_policy(const struct policy_list *list, const struct xfrm_selector *selector,
                          uint8_t direction, uint8_t action)
{
    struct xfrm_userpolicy_info policy;
    memset(&policy, 0, sizeof(policy)); /* policies are compared as bytes, also by the kernel */
    policy.sel.family = selector->family;
    policy.sel.saddr.a4 = selector->saddr.a4;
    policy.sel.daddr.a4 = selector->daddr.a4;
    policy.sel.prefixlen_s = selector->prefixlen_s;
    policy.sel.prefixlen_d = selector->prefixlen_d;
    policy.sel.proto = selector->proto;
    policy.sel.dport = selector->dport;
    policy.sel.dport_mask = selector->dport_mask;
    policy.sel.user = list->tag;
    policy.dir = direction;
    policy.action = action;
    policy.priority = action == XFRM_POLICY_ALLOW ? PRIORITY_ALLOW : PRIORITY_BLOCK;
    CHECK_OK(buf_append(list->policies, bytes_of(&policy, sizeof(policy))));
}

/* A selector has a port and a mask, so a range is divided into aligned blocks. */
static void append_ports(const struct policy_list *list, bool is_udp, uint32_t first, uint32_t last,
                         uint8_t action)
{
    while (first <= last) {
        uint32_t count = 1;
        while (first % (2 * count) == 0 && first + 2 * count - 1 <= last) {
            count *= 2;
        }
        struct xfrm_selector selector = {.family = AF_INET,
                                         .proto = is_udp ? IPPROTO_UDP : IPPROTO_TCP,
                                         .dport = htons((uint16_t)first),
                                         .dport_mask = htons((uint16_t)~(count - 1))};
        append_policy(list, &selector, XFRM_POLICY_IN, action);
        selector.family = AF_INET6;
        append_policy(list, &selector, XFRM_POLICY_IN, action);
        first += count;
    }
}

/* Without the table, a container's packets would leave untranslated by the default route. */
static void append_containers(const struct policy_list *list, uint32_t address, uint8_t prefix_len)
{
    const struct xfrm_selector from = {
        .family = AF_INET, .saddr.a4 = htonl(address), .prefixlen_s = prefix_len};
    const struct xfrm_selector to = {
        .family = AF_INET, .daddr.a4 = htonl(address), .prefixlen_d = prefix_len};
    append_policy(list, &from, XFRM_POLICY_IN, XFRM_POLICY_BLOCK);
    append_policy(list, &from, XFRM_POLICY_FWD, XFRM_POLICY_BLOCK);
    append_policy(list, &to, XFRM_POLICY_FWD, XFRM_POLICY_BLOCK);
}

/* These containers stay cut off also on a node that has neither the firewall nor the tunnel. */
static void append_internal_containers(struct bytes plan, const struct policy_list *list)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_next_entry(&r, NETPLAN_INTERNAL, &entry);) {
        if (entry.internal.listener.port == 0) {
            append_containers(list, NETPLAN_CONTAINERS | entry.internal.slot, 32);
        }
    }
}

/* The range includes the tunnel's own port, so a node without its table decrypts nothing. */
static void list_planned_policies(struct bytes plan, const struct policy_list *list)
{
    struct reader r = reader_of(plan);
    struct netplan_port_range range;
    if (!netplan_find_port_range(plan, &range)) {
        return;
    }
    if (!netplan_has_backstop(plan)) {
        append_internal_containers(plan, list);
        return;
    }
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        const struct netplan_firewall_port *port = &entry.firewall_port;
        if ((entry.kind == NETPLAN_OPEN_PORT && netplan_range_has_port(&range, port->number)) ||
            entry.kind == NETPLAN_CLOSED_PORT) {
            append_ports(list, port->is_udp, port->number, port->number,
                         entry.kind == NETPLAN_OPEN_PORT ? XFRM_POLICY_ALLOW : XFRM_POLICY_BLOCK);
        }
    }
    append_ports(list, true, range.first, range.last, XFRM_POLICY_BLOCK);
    if (netplan_has_kind(plan, NETPLAN_FIREWALL)) {
        append_ports(list, false, range.first, range.last, XFRM_POLICY_BLOCK);
    }
    if (netplan_has_containers(plan)) {
        append_containers(list, NETPLAN_CONTAINERS, 16);
    }
}

static void note_installed_policy(void *context, struct bytes payload)
{
    const struct policy_list *list = context;
    struct xfrm_userpolicy_info policy = {0};
    memcpy(&policy, payload.data, min_u64(payload.len, sizeof(policy)));
    if (policy.sel.user == list->tag &&
        (policy.priority == PRIORITY_ALLOW || policy.priority == PRIORITY_BLOCK)) {
        append_policy(list, &policy.sel, policy.dir, policy.action);
    }
}

/* A kernel without IPv6 rejects the policies of that family, and does not need them. */
static bool change_policy(uint16_t type, const struct xfrm_userpolicy_info *policy)
{
    const struct xfrm_mark unchecked = {.v = 0, .m = NETPLAN_CHECKED_MARK};
    struct xfrm_userpolicy_id id = {.dir = policy->dir};
    struct netlink_request request;
    memcpy(&id.sel, &policy->sel, sizeof(id.sel));
    netlink_begin(&request, type, 0,
                  type == XFRM_MSG_NEWPOLICY ? bytes_of(policy, sizeof(*policy))
                                             : bytes_of(&id, sizeof(id)));
    (void)netlink_put_attribute(&request, XFRMA_MARK, bytes_of(&unchecked, sizeof(unchecked)));
    return netlink_call(NETLINK_XFRM, &request) || errno == EEXIST || errno == EAFNOSUPPORT;
}

/* Adds or deletes each policy that `except` lacks. Returns false and sets errno on failure. */
static bool change_policies(uint16_t type, const struct buf *policies, const struct buf *except)
{
    const struct xfrm_userpolicy_info *all = (const void *)policies->data;
    for (size_t i = 0; i < policies->len / sizeof(*all); i++) {
        const bool is_excepted =
            except->len > 0 && memmem(except->data, except->len, &all[i], sizeof(*all)) != NULL;
        if (!is_excepted && !change_policy(type, &all[i])) {
            return false;
        }
    }
    return true;
}

void backstop_update(struct router *router, bool is_table_current)
{
    const struct xfrm_userpolicy_id any = {0};
    struct netlink_request request;
    BUF_LOCAL(planned, SIZE_MAX);
    BUF_LOCAL(installed, SIZE_MAX);
    list_planned_policies(buf_bytes(&router->plan),
                          &(struct policy_list){router->node.tag, &planned});
    if (planned.len == 0 && !router->firewall.may_have_backstop) {
        return;
    }
    netlink_begin(&request, XFRM_MSG_GETPOLICY, NLM_F_DUMP, bytes_of(&any, sizeof(any)));
    netlink_dump(NETLINK_XFRM, &request, router->buffer, sizeof(router->buffer),
                 note_installed_policy, &(struct policy_list){router->node.tag, &installed});
    router->firewall.may_have_backstop = planned.len > 0 || installed.len > 0;
    if (!change_policies(XFRM_MSG_DELPOLICY, &installed, &planned) ||
        (is_table_current && !change_policies(XFRM_MSG_NEWPOLICY, &planned, &installed))) {
        (void)err_note_set(&router->failure, ERR_IO,
                           "cannot set the IPsec policies that keep private ports closed during a "
                           "reload of the firewall: %s. Run \"modprobe xfrm_user\"",
                           strerrordesc_np(errno));
    }
}
