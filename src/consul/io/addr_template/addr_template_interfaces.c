/* Lists the addresses of this machine's network interfaces. */
#include "addr_template/addr_template.h"

#include "file/file.h"
#include "mem/mem.h"

#include <ifaddrs.h>
#include <netinet/in.h>
#include <stdlib.h>

enum {
    ROUTES_BYTES_MAX = 1024 * 1024
};

/* Columns of /proc/net/route. */
enum {
    ROUTE_INTERFACE = 0,
    ROUTE_GATEWAY = 2,
    ROUTE_MASK = 7
};

struct sortable_interface_address {
    struct addr_interface_address entry;
    unsigned interface; /* the interface's index */
    size_t position;    /* in the result of getifaddrs */
};

/* Removes and returns the text up to the next `separator`. */
static struct bytes take_until(struct bytes *text, uint8_t separator)
{
    struct bytes part = bytes_of(text->data, bytes_find(*text, separator));
    *text = bytes_from(*text, min_u64(part.len + 1, text->len));
    return part;
}

/* Returns the name of the interface that has the default route, or an empty slice. Prefers a route
 * with a gateway, because go-sockaddr reads only such routes. Source: proc_net(5); the kernel lists
 * its preferred route first. */
static struct bytes find_default_route_interface(struct bytes routes)
{
    struct bytes direct = BYTES_LITERAL("");
    while (routes.len > 0) {
        struct bytes line = take_until(&routes, '\n');
        struct bytes columns[ROUTE_MASK + 1];
        for (size_t i = 0; i < COUNT_OF(columns); i++) {
            columns[i] = take_until(&line, '\t');
        }
        if (!bytes_eq_str(columns[ROUTE_MASK], "00000000")) {
            continue;
        }
        if (!bytes_eq_str(columns[ROUTE_GATEWAY], "00000000")) {
            return columns[ROUTE_INTERFACE];
        }
        direct = direct.len > 0 ? direct : columns[ROUTE_INTERFACE];
    }
    return direct;
}

static struct addr_interface_address entry_from_ifaddr(const struct ifaddrs *one,
                                                       struct bytes default_name)
{
    bool is_v4 = one->ifa_addr->sa_family == AF_INET;
    size_t offset =
        is_v4 ? offsetof(struct sockaddr_in, sin_addr) : offsetof(struct sockaddr_in6, sin6_addr);
    struct addr_interface_address entry = {.len = is_v4 ? ADDR_IPV4_BYTES : ADDR_IPV6_BYTES,
                                           .flags = one->ifa_flags};
    memcpy(entry.ip, (const uint8_t *)one->ifa_addr + offset, entry.len);
    for (size_t i = 0; i < entry.len && one->ifa_netmask != NULL; i++) {
        int ones = __builtin_popcount(((const uint8_t *)one->ifa_netmask)[offset + i]);
        entry.bits = (uint8_t)(entry.bits + ones);
    }
    memcpy(entry.name, one->ifa_name, strnlen(one->ifa_name, sizeof(entry.name) - 1));
    /* An address with the label "eth0:1" belongs to eth0. */
    entry.is_default = bytes_eq(default_name, bytes_of(entry.name, strcspn(entry.name, ":")));
    return entry;
}

/* getifaddrs lists all IPv4 addresses first, so the position also orders the two families. */
static int compare_by_interface(const void *left, const void *right)
{
    const struct sortable_interface_address *a = left;
    const struct sortable_interface_address *b = right;
    if (a->interface != b->interface) {
        return a->interface < b->interface ? -1 : 1;
    }
    return (a->position > b->position) - (a->position < b->position);
}

struct addr_list addr_template_local_addresses(void)
{
    struct ifaddrs *all = NULL;
    struct buf routes;
    struct err_note note = {{0}};
    size_t count = 0;
    if (getifaddrs(&all) != 0) {
        return (struct addr_list){.count = 0};
    }
    for (const struct ifaddrs *one = all; one != NULL; one = one->ifa_next) {
        count++;
    }
    buf_init(&routes, ROUTES_BYTES_MAX);
    struct bytes default_name = file_read("/proc/net/route", &routes, &note) == ERR_OK
                                    ? find_default_route_interface(buf_bytes(&routes))
                                    : BYTES_LITERAL("");
    struct sortable_interface_address *found = mem_alloc_array(count + 1, sizeof(*found));
    struct addr_list list = {.at = mem_alloc_array(count + 1, sizeof(*list.at))};
    for (const struct ifaddrs *one = all; one != NULL; one = one->ifa_next) {
        int family = one->ifa_addr != NULL ? one->ifa_addr->sa_family : AF_UNSPEC;
        if (family == AF_INET || family == AF_INET6) {
            found[list.count] =
                (struct sortable_interface_address){.entry = entry_from_ifaddr(one, default_name),
                                                    .interface = if_nametoindex(one->ifa_name),
                                                    .position = list.count};
            list.count++;
        }
    }
    qsort(found, list.count, sizeof(*found), compare_by_interface);
    for (size_t i = 0; i < list.count; i++) {
        list.at[i] = found[i].entry;
    }
    mem_free(found);
    buf_done(&routes);
    freeifaddrs(all);
    return list;
}
