/* Derives the address by which a reader of released configuration is identified. */
#include "config_release/config_release.h"

#include <stdio.h>

struct bytes config_release_format_node_id(uint32_t node, char buffer[CONFIG_RELEASE_NODE_MAX])
{
    (void)snprintf(buffer, CONFIG_RELEASE_NODE_MAX, "@%u", node);
    return bytes_of_str(buffer);
}

bool config_release_is_loopback(struct bytes host)
{
    return bytes_eq_str(host, "127.0.0.1") || bytes_eq_str(host, "::1") ||
           bytes_eq_str(host, "localhost");
}

struct bytes config_release_reader(const struct node *node, const char *ip,
                                   char buffer[CONFIG_RELEASE_NODE_MAX])
{
    return config_release_is_loopback(bytes_of_str(ip))
               ? config_release_format_node_id(node_config(node)->id, buffer)
               : bytes_of_str(ip);
}
