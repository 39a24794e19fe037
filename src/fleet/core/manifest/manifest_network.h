/* Parses and validates the keys of a service file that name ports and DNS names. */
#ifndef MANIFEST_MANIFEST_NETWORK_H
#define MANIFEST_MANIFEST_NETWORK_H

#include "manifest/manifest.h"

enum {
    MANIFEST_DEFAULT_PORT = 8080
};

struct manifest_port {
    uint16_t number;    /* the service's port */
    uint16_t node_port; /* the port on a node that leads to it; 0 if the text names none */
    bool is_udp;
};

/* Parses "[OUTER:]PORT[/tcp|/udp]". Returns false if the text has another form. */
bool manifest_parse_port(struct bytes text, struct manifest_port *ret_port);

/* True if `loopback_ports` names the node port of `published`, which is an entry of `publish`. */
bool manifest_is_loopback_port(const struct manifest *manifest, struct manifest_port published);

/* Returns the version of the PROXY protocol with which connections to the published TCP port
 * `number` of the service begin, or 0 for none. */
uint8_t manifest_proxy_protocol_version(const struct manifest *manifest, uint16_t number);

/* Describes a protocol in the row's `protocol` or `needs` that requires feature level 5. Returns
 * NULL if there is none. */
const char *manifest_find_newer_protocol(struct bytes fields);
/* Returns the URL scheme of a service that is known not to speak HTTP at its main `port`, such as
 * "redis" or "tcp". Returns NULL for any other service. */
const char *manifest_non_http_scheme(const struct manifest *manifest, uint16_t port);

/* Return a message that says why one entry, or the combination of keys, is invalid; otherwise
 * NULL. */
shape_fault_fn manifest_validate_expose;
shape_fault_fn manifest_validate_publish;
shape_fault_fn manifest_validate_alias;
shape_fault_fn manifest_validate_project_name_entry;
shape_fault_fn manifest_validate_proxy_protocol;
const char *manifest_validate_network(const struct manifest *manifest);

#endif
