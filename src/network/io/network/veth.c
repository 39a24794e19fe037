/* Creates and deletes the links of containers. See veth.h. Source: rtnetlink(7), veth(4). */
#include "network/veth.h"

#include "file/file.h"
#include "map/map.h"
#include "network/network_priv.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/ip.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/rtnetlink.h>
#include <linux/veth.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define INNER_LINK "eth0"
#define NO_VALUE   bytes_of(NULL, 0)

enum {
    RESOLV_CONF_MAX = 64 * 1024
};

uint32_t veth_hash_of_node_directory(int home)
{
    struct stat status = {0};
    (void)fstat(home, &status);
    return (uint32_t)hash_u64(hash_u64(status.st_dev) ^ status.st_ino);
}

static void put_string_attribute(struct netlink_request *request, uint16_t type, const char *name)
{
    (void)netlink_put_attribute(request, type, bytes_of(name, strlen(name) + 1));
}

bool veth_has_nft_table(uint32_t tag)
{
    const struct nfgenmsg head = {.nfgen_family = NFPROTO_INET};
    struct netlink_request request;
    char name[32];
    (void)snprintf(name, sizeof(name), NETPLAN_TABLE_FORMAT, tag);
    netlink_begin(&request, NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETTABLE, 0,
                  bytes_of(&head, sizeof(head)));
    put_string_attribute(&request, NFTA_TABLE_NAME, name);
    return netlink_call(NETLINK_NETFILTER, &request);
}

/* ---- links, addresses and routes ------------------------------------------------------------- */

static void begin_link_request(struct netlink_request *request, uint16_t type, uint16_t flags,
                               const char *name)
{
    const struct ifinfomsg head = {.ifi_flags = IFF_UP, .ifi_change = IFF_UP};
    netlink_begin(request, type, flags, bytes_of(&head, sizeof(head)));
    put_string_attribute(request, IFLA_IFNAME, name);
}

static void delete_link(const char *name)
{
    struct netlink_request request;
    begin_link_request(&request, RTM_DELLINK, 0, name);
    (void)netlink_call(NETLINK_ROUTE, &request);
}

static bool create_veth_pair(const char *name, int space)
{
    /* With a random address, udev would replace it after the container has learned it. */
    static const uint8_t hardware[] = {0x02, 0x00, 0x0a, 0xd5, 0x00, 0x01};
    const struct ifinfomsg peer_head = {0};
    struct netlink_request request;
    begin_link_request(&request, RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, name);
    (void)netlink_put_attribute(&request, IFLA_ADDRESS, bytes_of(hardware, sizeof(hardware)));
    const size_t info = netlink_put_attribute(&request, IFLA_LINKINFO, NO_VALUE);
    put_string_attribute(&request, IFLA_INFO_KIND, "veth");
    const size_t data = netlink_put_attribute(&request, IFLA_INFO_DATA, NO_VALUE);
    const size_t peer =
        netlink_put_attribute(&request, VETH_INFO_PEER, bytes_of(&peer_head, sizeof(peer_head)));
    put_string_attribute(&request, IFLA_IFNAME, INNER_LINK);
    netlink_put_u32(&request, IFLA_NET_NS_FD, (uint32_t)space);
    netlink_end_nested(&request, peer);
    netlink_end_nested(&request, data);
    netlink_end_nested(&request, info);
    return netlink_call(NETLINK_ROUTE, &request);
}

/* Configures one end of a pair. The node's end gets a route to `other`, and the container's end a
 * default route through `other`. */
static bool configure_veth_end(const char *name, uint32_t own, uint32_t other)
{
    const bool is_outer = own == NETPLAN_GATEWAY;
    const struct ifaddrmsg address = {
        .ifa_family = AF_INET, .ifa_prefixlen = 32, .ifa_index = if_nametoindex(name)};
    const struct rtmsg route = {.rtm_family = AF_INET,
                                .rtm_dst_len = is_outer ? 32 : 0,
                                .rtm_table = RT_TABLE_MAIN,
                                .rtm_protocol = RTPROT_STATIC,
                                .rtm_scope = is_outer ? RT_SCOPE_LINK : RT_SCOPE_UNIVERSE,
                                .rtm_type = RTN_UNICAST,
                                .rtm_flags = is_outer ? 0 : RTNH_F_ONLINK};
    struct netlink_request request;
    netlink_begin(&request, RTM_NEWADDR, NLM_F_CREATE, bytes_of(&address, sizeof(address)));
    netlink_put_u32(&request, IFA_LOCAL, htonl(own));
    /* The option lets packets from and to loopback addresses pass. */
    if (!netlink_set_link_option(name, IPV4_DEVCONF_ROUTE_LOCALNET, 1) ||
        !netlink_call(NETLINK_ROUTE, &request)) {
        return false;
    }
    netlink_begin(&request, RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL,
                  bytes_of(&route, sizeof(route)));
    netlink_put_u32(&request, is_outer ? RTA_DST : RTA_GATEWAY, htonl(other));
    netlink_put_u32(&request, RTA_OIF, address.ifa_index);
    return netlink_call(NETLINK_ROUTE, &request);
}

/* Sends the container's packets for 127.0.0.11 to the node. The route is more specific than the
 * one that keeps 127.0.0.0/8 in the container. */
static bool route_docker_dns_to_node(uint32_t own)
{
    const struct rtmsg route = {.rtm_family = AF_INET,
                                .rtm_dst_len = 32,
                                .rtm_table = RT_TABLE_LOCAL,
                                .rtm_protocol = RTPROT_STATIC,
                                .rtm_type = RTN_UNICAST,
                                .rtm_flags = RTNH_F_ONLINK};
    struct netlink_request request;
    netlink_begin(&request, RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL,
                  bytes_of(&route, sizeof(route)));
    netlink_put_u32(&request, RTA_DST, htonl(NETPLAN_DOCKER_DNS));
    netlink_put_u32(&request, RTA_GATEWAY, htonl(NETPLAN_GATEWAY));
    netlink_put_u32(&request, RTA_PREFSRC, htonl(own));
    netlink_put_u32(&request, RTA_OIF, if_nametoindex(INNER_LINK));
    return netlink_call(NETLINK_ROUTE, &request);
}

/* The node's table drops a container's IPv6 packets, but the backstop knows only IPv4 addresses.
 * A kernel without IPv6 has no such setting. */
static void disable_ipv6(const char *name)
{
    char path[64];
    (void)snprintf(path, sizeof(path), "/proc/sys/net/ipv6/conf/%s/disable_ipv6", name);
    const int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        const ssize_t written = write(fd, "1", 1);
        (void)written; /* the table still drops the packets */
        (void)close(fd);
    }
}

static bool configure_container_end(int space, uint32_t address)
{
    const int own = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    if (own < 0) {
        return false;
    }
    bool ok = setns(space, CLONE_NEWNET) == 0 &&
              configure_veth_end(INNER_LINK, address, NETPLAN_GATEWAY) &&
              route_docker_dns_to_node(address);
    const int cause = errno;
    ok = setns(own, CLONE_NEWNET) == 0 && ok;
    (void)close(own);
    errno = cause;
    return ok;
}

enum err veth_create_container_link(int home, uint32_t slot, pid_t pid, struct err_note *note)
{
    const uint32_t tag = veth_hash_of_node_directory(home);
    char name[IF_NAMESIZE];
    char path[64];
    if (slot < NETPLAN_SLOT_MIN || slot > UINT16_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "invalid network slot %u", slot);
    }
    if (!veth_has_nft_table(tag)) {
        return err_note_set(note, ERR_NOT_FOUND,
                            "cannot connect the container: the nftables table " NETPLAN_TABLE_FORMAT
                            " is not loaded. See the node's warning in flotilla ps",
                            tag);
    }
    struct err_note failure = {"the setting cannot be written"};
    if (!forwarding_enable(&failure)) {
        return err_note_set(note, ERR_DENIED,
                            "cannot enable IP forwarding for containers (%.120s). Run: sysctl -w "
                            "net.ipv4.ip_forward=1",
                            failure.text);
    }
    (void)snprintf(name, sizeof(name), NETPLAN_LINK_FORMAT "%04x", tag, slot);
    (void)snprintf(path, sizeof(path), "/proc/%d/ns/net", (int)pid);
    delete_link(name); /* the namespace of the previous run may still exist */
    const int space = open(path, O_RDONLY | O_CLOEXEC);
    const bool ok = space >= 0 && create_veth_pair(name, space) &&
                    configure_veth_end(name, NETPLAN_GATEWAY, NETPLAN_CONTAINERS | slot) &&
                    configure_container_end(space, NETPLAN_CONTAINERS | slot);
    const int cause = errno;
    if (space >= 0) {
        (void)close(space);
    }
    disable_ipv6(name);
    return ok ? ERR_OK
              : err_note_set(note, err_from_errno(cause),
                             "cannot create the container's network interface %s: %s. The node "
                             "needs the veth kernel module, CAP_NET_ADMIN and CAP_SYS_PTRACE",
                             name, strerrordesc_np(cause));
}

static bool plan_has_container_slot(struct bytes plan, unsigned long slot)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if ((entry.kind == NETPLAN_HOST_PORT && entry.host_port.slot == slot) ||
            (entry.kind == NETPLAN_OVERLAY_LINK && entry.overlay.at.port == slot)) {
            return true;
        }
    }
    return false;
}

void veth_delete_stale_links(uint32_t tag, struct bytes plan)
{
    char prefix[IF_NAMESIZE];
    const size_t len = (size_t)snprintf(prefix, sizeof(prefix), NETPLAN_LINK_FORMAT, tag);
    struct if_nameindex *links = if_nameindex();
    if (links == NULL) {
        return;
    }
    for (const struct if_nameindex *link = links; link->if_name != NULL; link++) {
        if (strncmp(link->if_name, prefix, len) == 0 &&
            !plan_has_container_slot(plan, strtoul(link->if_name + len, NULL, 16))) {
            delete_link(link->if_name);
        }
    }
    if_freenameindex(links);
}

/* ---- the container's view -------------------------------------------------------------------- */

void veth_address_text(uint32_t slot, char dest[VETH_ADDRESS_MAX])
{
    (void)snprintf(dest, VETH_ADDRESS_MAX, NETPLAN_IP, NETPLAN_IP_PRINT(NETPLAN_CONTAINERS | slot));
}

void veth_read_resolv_conf(const char *keyword, void (*visit)(void *context, struct bytes value),
                           void *context)
{
    struct buf file;
    buf_init(&file, RESOLV_CONF_MAX);
    struct bytes rest =
        file_read("/etc/resolv.conf", &file, NULL) == ERR_OK ? buf_bytes(&file) : NO_VALUE;
    while (rest.len > 0) {
        const struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        rest = bytes_from(rest, min_u64(line.len + 1, rest.len));
        if (bytes_has_prefix(line, bytes_of_str(keyword))) {
            visit(context, text_trim(bytes_from(line, strlen(keyword))));
        }
    }
    buf_done(&file);
}

static void write_dns_search_line(void *writer, struct bytes domains)
{
    write_raw(writer, BYTES_LITERAL("search "));
    write_raw(writer, domains);
    write_u8(writer, '\n');
}

enum err veth_write_resolv_conf(struct buf *to)
{
    struct writer w = writer_of(to);
    /* ndots:0 makes resolvers try a service's name before the search domains. */
    write_raw(&w, BYTES_LITERAL("nameserver " VETH_GATEWAY_TEXT "\noptions ndots:0\n"));
    veth_read_resolv_conf("search", write_dns_search_line, &w);
    return w.err;
}
