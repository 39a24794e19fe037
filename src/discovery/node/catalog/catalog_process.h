/* Describes a deployed process to the catalog, so that the registrations that the process makes
 * itself share the state of its deployed instance (ADR 0121).
 *
 * The supervisor writes the description to the AP store before it starts the process, and renews it
 * until the process has ended. Nodes below feature level 4 ignore the record.
 *
 *   key:    'x' | node u32 be | the first host port, in decimal
 *   value:  visibility u8 | service, id, address, container address, container name blobs |
 *           machine names blob | {host port u16 | container port u16} for each port */
#ifndef CATALOG_CATALOG_PROCESS_H
#define CATALOG_CATALOG_PROCESS_H

#include "catalog/catalog_record.h"

/* As the last of a process's machine names, which older versions take for a name that never
 * matches: the first port is open only at the process's `address`. */
#define CATALOG_PROCESS_BOUND "(bound)"
/* Likewise, at any position: Nacos clients see only the process's own Nacos registrations. */
#define CATALOG_PROCESS_NACOS "(nacos)"

enum {
    CATALOG_PROCESS_LEASE_MS = 30 * 1000,
    /* How long a record outlasts its lease. The registrations that a killed process leaves behind
     * stay hidden for this time. */
    CATALOG_PROCESS_KEPT_MS = 10 * 60 * 1000
};

/* Who may send requests to a deployed process. Operators see its registrations in any case. */
enum catalog_visibility {
    CATALOG_VISIBLE_TO_NOBODY,
    CATALOG_VISIBLE_TO_GATEWAY, /* only under the deployed name, where release weights apply */
    CATALOG_VISIBLE_TO_ALL
};

struct catalog_process_port {
    uint16_t host;
    uint16_t container; /* 0 unless the host port leads to a port of a container */
};

/* All slices are borrowed. */
struct catalog_process {
    enum catalog_visibility visibility;
    /* the service, id and address of the deployed instance */
    struct bytes service;
    struct bytes id;
    struct bytes address;
    struct bytes container_address; /* empty unless the process runs in a container */
    struct bytes container_name;
    struct bytes machine_names; /* other host names and IP addresses, each as a blob */
    /* written by catalog_process_write_port; the first port is that of the deployed instance */
    struct bytes ports;
};

void catalog_process_write_port(struct writer *ports, struct catalog_process_port port);
/* Builds the key of the record for the process whose deployed instance has `port` on `node`. */
struct bytes catalog_process_key(uint32_t node, uint16_t port, uint8_t dest[CATALOG_KEY_MAX]);
/* Encodes a record's value into `to`, which is emptied first. Returns ERR_FULL if `to` is full. */
ERR_CHECKED enum err catalog_process_encode(const struct catalog_process *process, struct buf *to);

/* Visits all registrations of the process whose deployed instance has `port` on `node`, under any
 * service name and including the deployed one. Visits nothing if the process has no record. */
ERR_CHECKED enum err catalog_process_registrations(struct table_txn *txn, uint32_t node,
                                                   uint16_t port, registry_instance_fn *visit,
                                                   void *context);
/* Like catalog_doubles, but includes all service names if `instance` belongs to a deployed
 * process. */
ERR_CHECKED enum err catalog_process_peers(struct table_txn *txn,
                                           const struct registry_instance *instance,
                                           registry_instance_fn *visit, void *context);
/* Gets the id of the deployed instance whose process `instance` belongs to. Returns ERR_NOT_FOUND
 * if there is no such process. */
ERR_CHECKED enum err catalog_process_id_of(struct table_txn *txn,
                                           const struct registry_instance *instance,
                                           struct bytes *ret_id);
/* Sets `*ret_uses_nacos` if the deployed instance `id`, with `port` on `node`, has a record with
 * CATALOG_PROCESS_NACOS. */
ERR_CHECKED enum err catalog_process_uses_nacos(struct table_txn *txn, uint32_t node, uint16_t port,
                                                struct bytes id, bool *ret_uses_nacos);
/* Sets `*ret_has_port` if a process on `node` has this host port. */
ERR_CHECKED enum err catalog_process_has_port(struct table_txn *txn, uint32_t node, uint16_t port,
                                              bool *ret_has_port);

#endif
