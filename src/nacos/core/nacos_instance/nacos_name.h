/* Converts between Nacos's service names and the registry's (ADR 0187).
 *
 *   orders                            in the public namespace and the default group
 *   GROUP@@orders                     in another group of the public namespace
 *   NAMESPACE##GROUP@@orders          in another namespace
 *   PROJECT##NAMESPACE##GROUP@@name   private to an isolated project
 *
 * Only the last part may contain '@' or '#', so no two names have the same form. */
#ifndef NACOS_INSTANCE_NACOS_NAME_H
#define NACOS_INSTANCE_NACOS_NAME_H

#include "registry/registry.h"

#define NACOS_PUBLIC_NAMESPACE BYTES_LITERAL("public")
#define NACOS_DEFAULT_GROUP    BYTES_LITERAL("DEFAULT_GROUP")

/* All slices are borrowed. Only `project` may be empty. */
struct nacos_name {
    struct bytes project;
    struct bytes namespace;
    struct bytes group;
    struct bytes service;
};

/* Returns NULL if the name is valid, and otherwise a static string that names the violated rule. */
const char *nacos_name_fault(const struct nacos_name *name);
/* Appends the registry's form of a valid name. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err nacos_name_encode(const struct nacos_name *name, struct buf *to);
/* Splits the name of any service of the registry, or a client's GROUP@@NAME. */
struct nacos_name nacos_name_decode(struct bytes text);
/* Returns the key of a service of the registry: its name in lower case. */
struct bytes nacos_name_key(struct bytes service, uint8_t dest[REGISTRY_NAME_MAX]);
/* True for the names that Dubbo uses besides those of applications. */
bool nacos_name_is_dubbo(struct bytes service);

#endif
