/* Validates --gateway-tcp. The ports must not include the node's own listeners: otherwise a change
 * of the gateway's configuration could take such a port and keep the node from starting. */
#include "gateway_server/gateway_tcp.h"

#include "cluster_server/listeners.h"
#include "text/text.h"

#include <string.h>

static bool parse_port_range(struct bytes text, struct gateway_allowed_tcp_ports *ranges)
{
    const size_t dash = bytes_find(text, '-');
    uint64_t first = 0;
    uint64_t last = 0;
    if (ranges->count == GATEWAY_PORT_RANGES_MAX ||
        text_parse_u64(bytes_of(text.data, dash), &first) != ERR_OK ||
        text_parse_u64(dash < text.len ? bytes_from(text, dash + 1) : text, &last) != ERR_OK ||
        first == 0 || first > last || last > UINT16_MAX) {
        return false;
    }
    ranges->at[ranges->count].first = (uint16_t)first;
    ranges->at[ranges->count++].last = (uint16_t)last;
    return true;
}

static bool parse_port_ranges(const char *text, struct gateway_allowed_tcp_ports *ranges)
{
    const char *colon = strrchr(text, ':');
    if (colon == NULL) {
        return false;
    }
    if (colon == text) {
        ranges->addr = net_addr_all(0);
    } else if (net_addr_make(bytes_of(text, (size_t)(colon - text)), 0, &ranges->addr) != ERR_OK) {
        return false;
    }
    struct bytes list = bytes_of_str(colon + 1);
    for (struct bytes item; text_next_item(&list, &item);) {
        if (!parse_port_range(item, ranges)) {
            return false;
        }
    }
    return ranges->count > 0;
}

static enum err check_listener_conflict(struct planner *p,
                                        const struct gateway_allowed_tcp_ports *ranges,
                                        const char *flag, const struct net_addr *addr)
{
    if (addr->len == 0 || !gateway_port_is_allowed(ranges, net_addr_port(addr))) {
        return ERR_OK;
    }
    return PLANNER_REJECT(p, "--gateway-tcp includes port %u, which --%s uses: leave that port out",
                          net_addr_port(addr), flag);
}

enum err gateway_plan_tcp(struct planner *p, const char *text,
                          struct gateway_allowed_tcp_ports *ret_ranges)
{
    struct gateway_allowed_tcp_ports ranges = {.count = 0};
    if (text != NULL && !text_is_off(bytes_of_str(text)) && !parse_port_ranges(text, &ranges)) {
        return PLANNER_REJECT(
            p,
            "--gateway-tcp: \"%.80s%s\" is not an address with 1 to %d ports or port "
            "ranges, such as 0.0.0.0:5432,6000-6099",
            text, strlen(text) > 80 ? "..." : "", GATEWAY_PORT_RANGES_MAX);
    }
    struct subsystem_merge rows;
    subsystem_merge_tables(p->subsystems, SUBSYSTEM_LISTENERS, &rows);
    for (size_t i = 0; i < rows.count; i++) {
        const struct configured_listener it = listeners_resolve_spec(rows.at[i], p->plans);
        TRY(check_listener_conflict(p, &ranges, it.row->name, it.addr));
    }
    TRY(check_listener_conflict(p, &ranges, "peer-listen", &p->cluster->peer));
    *ret_ranges = ranges;
    return ERR_OK;
}
