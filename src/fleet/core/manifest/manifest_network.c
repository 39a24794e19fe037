/* Parses and validates the network keys of a service file. See manifest_network.h. */
#include "manifest/manifest_network.h"

#include "access/access_needs.h"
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

const char *manifest_validate_project_name_entry(struct bytes text)
{
    const size_t colon = bytes_find(text, ':');
    const char *fault = manifest_validate_alias(bytes_of(text.data, colon));
    return fault == NULL && colon < text.len ? manifest_validate_name(bytes_from(text, colon + 1))
                                             : fault;
}

/* Parses "PORT[/v1|/v2]", and returns the version, or 0 if the text has another form. */
static uint8_t parse_proxy_protocol(struct bytes text, uint16_t *ret_number)
{
    const struct bytes suffix = bytes_from(text, bytes_find(text, '/'));
    if (!read_port_number(bytes_of(text.data, text.len - suffix.len), ret_number)) {
        return 0;
    }
    if (bytes_eq_str(suffix, "/v1")) {
        return 1;
    }
    return suffix.len == 0 || bytes_eq_str(suffix, "/v2") ? 2 : 0;
}

const char *manifest_validate_proxy_protocol(struct bytes text)
{
    uint16_t number = 0;
    return parse_proxy_protocol(text, &number) != 0
               ? NULL
               : "expected a port of the service, such as 443, or 443/v1 for version 1";
}

uint8_t manifest_proxy_protocol_version(const struct manifest *manifest, uint16_t number)
{
    for (uint32_t i = 0; i < manifest->proxy_protocol.count; i++) {
        uint16_t listed = 0;
        const uint8_t version = parse_proxy_protocol(manifest->proxy_protocol.at[i].name, &listed);
        if (listed == number) {
            return version;
        }
    }
    return 0;
}

static bool is_proxy_protocol_port_published(const struct manifest *m, struct bytes text)
{
    uint16_t number = 0;
    (void)parse_proxy_protocol(text, &number);
    for (uint32_t i = 0; i < m->publish.count; i++) {
        struct manifest_port port;
        if (manifest_parse_port(m->publish.at[i].name, &port) && !port.is_udp &&
            port.number == number) {
            return true;
        }
    }
    return false;
}

static bool names_node_port(struct bytes text, struct manifest_port published)
{
    struct manifest_port port;
    return manifest_parse_port(text, &port) && port.is_udp == published.is_udp &&
           port.number == (published.node_port != 0 ? published.node_port : published.number);
}

bool manifest_is_loopback_port(const struct manifest *manifest, struct manifest_port published)
{
    for (uint32_t i = 0; i < manifest->loopback_ports.count; i++) {
        if (names_node_port(manifest->loopback_ports.at[i].name, published)) {
            return true;
        }
    }
    return false;
}

static bool is_node_port_published(const struct manifest *m, struct bytes text)
{
    for (uint32_t i = 0; i < m->publish.count; i++) {
        struct manifest_port port;
        if (manifest_parse_port(m->publish.at[i].name, &port) && names_node_port(text, port)) {
            return true;
        }
    }
    return false;
}

const char *manifest_validate_network(const struct manifest *m)
{
    for (uint32_t i = 0; i < m->loopback_ports.count; i++) {
        if (!is_node_port_published(m, m->loopback_ports.at[i].name)) {
            return "each port in \"loopback_ports\" must be a node port in \"publish\": for "
                   "\"publish: 15432:5432\", write \"loopback_ports: 15432\"";
        }
    }
    for (uint32_t i = 0; i < m->proxy_protocol.count; i++) {
        if (!is_proxy_protocol_port_published(m, m->proxy_protocol.at[i].name)) {
            return "each port in \"proxy_protocol\" must be a TCP port of the service that is in "
                   "\"publish\": for \"publish: 8443:443\", write \"proxy_protocol: 443\"";
        }
    }
    /* A project reaches all ports of its workers. Nodes of feature version 3 get no projects. */
    const uint32_t aliases = m->project.len > 0 && !m->job.given ? 0 : m->aliases.count;
    if ((m->listen == MANIFEST_LISTEN_NONE || m->job.given) &&
        m->port + m->expose.count + m->publish.count + aliases > 0) {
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

/* ---- protocols ------------------------------------------------------------------------------- */

const char *manifest_find_newer_protocol(struct bytes fields)
{
    struct reader r = reader_of(fields);
    struct bytes value;
    for (const struct shape_field *field; shape_next(&MANIFEST_SHAPE, &r, &field, &value);) {
        struct reader items = reader_of(value);
        if (field->at == offsetof(struct manifest, protocol) && read_varint(&items) > MANIFEST_H2) {
            return "\"protocol\" with the value http or tcp";
        }
        while (field->at == offsetof(struct manifest, needs) && reader_ok(&items) &&
               reader_left(&items) > 0) {
            if (bytes_eq(read_blob(&items, reader_left(&items)), ACCESS_NEED_NACOS)) {
                return "registry:nacos in \"needs\"";
            }
        }
    }
    return NULL;
}

const char *manifest_non_http_scheme(const struct manifest *manifest, uint16_t port)
{
    static const struct {
        uint16_t port;
        const char *scheme;
    } WELL_KNOWN[] = {{1433, "sqlserver"}, {1521, "tcp"},     {1883, "mqtt"},     {2181, "tcp"},
                      {3306, "mysql"},     {4222, "nats"},    {5432, "postgres"}, {5672, "amqp"},
                      {6379, "redis"},     {7687, "bolt"},    {9042, "tcp"},      {11211, "tcp"},
                      {26257, "postgres"}, {27017, "mongodb"}};

    const bool is_tcp = manifest->protocol == MANIFEST_TCP;
    if (!is_tcp && (manifest_declares_http(manifest) || manifest->route.count > 0 ||
                    manifest->site.given || manifest->health.ready.get.len > 0)) {
        return NULL;
    }
    for (size_t i = 0; i < COUNT_OF(WELL_KNOWN); i++) {
        if (WELL_KNOWN[i].port == port) {
            return WELL_KNOWN[i].scheme;
        }
    }
    return is_tcp ? "tcp" : NULL;
}
