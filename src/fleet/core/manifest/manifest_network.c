/* Parses and validates the network keys of a service file. See manifest_network.h. */
#include "manifest/manifest_network.h"

#include "text/text.h"

enum {
    ALIAS_MAX = 253
};

static bool read_port_number(struct bytes text, uint16_t *ret_number)
{
    uint64_t number = 0;
    const bool ok = text_parse_u64(text, &number) == ERR_OK && number > 0 && number <= UINT16_MAX;
    *ret_number = (uint16_t)number;
    return ok;
}

bool manifest_parse_port(struct bytes text, struct manifest_port *ret_port)
{
    const struct bytes numbers = bytes_of(text.data, bytes_find(text, '/'));
    const struct bytes protocol = bytes_from(text, numbers.len);
    const size_t colon = bytes_find(numbers, ':');
    const bool has_node_port = colon < numbers.len;
    *ret_port = (struct manifest_port){.is_udp = bytes_eq_str(protocol, "/udp")};
    return (protocol.len == 0 || ret_port->is_udp || bytes_eq_str(protocol, "/tcp")) &&
           (!has_node_port || read_port_number(bytes_of(text.data, colon), &ret_port->node_port)) &&
           read_port_number(bytes_from(numbers, has_node_port ? colon + 1 : 0), &ret_port->number);
}

const char *manifest_validate_expose(struct bytes text)
{
    struct manifest_port port;
    return manifest_parse_port(text, &port) && port.node_port == 0
               ? NULL
               : "expected a port from 1 to 65535, such as 9090 or 53/udp";
}

const char *manifest_validate_publish(struct bytes text)
{
    struct manifest_port port;
    return manifest_parse_port(text, &port)
               ? NULL
               : "expected NODE_PORT:PORT or PORT, such as 8000:80 or 53/udp; the server flag "
                 "--publish-address sets the address";
}

const char *manifest_validate_alias(struct bytes text)
{
    size_t label = 0;
    bool ok = text.len <= ALIAS_MAX;
    for (size_t i = 0; i < text.len && ok; i++) {
        const uint8_t c = text.data[i];
        ok = c == '.' ? label > 0
                      : label < MANIFEST_NAME_MAX &&
                            ((c >= 'a' && c <= 'z') || text_is_digit(c) || c == '-' || c == '_');
        label = c == '.' ? 0 : label + 1;
    }
    return ok && label > 0 ? NULL : "an alias must be a DNS name made of a-z, 0-9, -, _ and dots";
}

const char *manifest_validate_network(const struct manifest *m)
{
    if ((m->listen == MANIFEST_LISTEN_NONE || m->job.given) &&
        m->port + m->expose.count + m->publish.count + m->aliases.count > 0) {
        return "port, expose, publish and aliases are not allowed in a job or with \"listen: "
               "none\"";
    }
    if (manifest_is_container(m)) {
        return NULL;
    }
    if (m->expose.count > 0) {
        return "\"expose\" needs \"image\" or \"build\": other services reach only the $PORT of a "
               "process";
    }
    for (uint32_t i = 0; i < m->publish.count; i++) {
        struct manifest_port port;
        if (manifest_parse_port(m->publish.at[i].name, &port) &&
            (port.is_udp || port.number != (m->port != 0 ? m->port : MANIFEST_DEFAULT_PORT))) {
            return "a process can publish only the TCP port that \"port\" names (default 8080), "
                   "as in \"port: 5432\" with \"publish: 15432:5432\"";
        }
    }
    return NULL;
}
