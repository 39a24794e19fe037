/* Defines how the registry stores two facts about a Eureka instance that it has no fields for: a
 * status override of UP, and an IP address that instances on several hosts report (ADR 0092). */
#ifndef CATALOG_CATALOG_EUREKA_MARKS_H
#define CATALOG_CATALOG_EUREKA_MARKS_H

#include "registry/registry.h"

/* The maintenance reason that stands for the status override UP. The catalog does not list such a
 * maintenance check, and puts this text in the notes of the instance's "eureka:" check instead.
 * Requires feature level 3, because released versions would take the instance out of service. */
#define CATALOG_OVERRIDE_UP BYTES_LITERAL("Eureka status override: UP")

/* The tagged address that holds the reported IP address of an instance that is listed at its host
 * name. */
#define CATALOG_SHARED_IP BYTES_LITERAL("shared_ip")

/* Returns the instance's tagged address CATALOG_SHARED_IP, or an empty slice if it has none. */
struct bytes catalog_shared_ip(const struct registry_instance *instance);
/* Sets `*ret_shared` if a Eureka instance of the same service has the address and port of
 * `instance` as its shared IP address and port. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err catalog_ip_is_shared(struct table_txn *txn,
                                          const struct registry_instance *instance,
                                          bool *ret_shared);

#endif
