/* Parses the znodes in which ZooKeeper clients register service instances, and converts them to
 * registry instances.
 *
 * The code is pure: it takes bytes and returns a struct.
 *
 * Two layouts are supported:
 *   Curator        ROOT/<service>/<id>: a JSON document with address, port, and a payload with
 *                  metadata. Spring Cloud ZooKeeper and Dubbo's application-level registration
 *                  use it too; they differ in the payload's Java class.
 *   Dubbo          ROOT/<interface>/providers/<URL, percent-encoded>: the znode's name holds all
 *                  the data. A process registers each of its interfaces; together they form one
 *                  instance of its application.
 *
 * Sources: Apache Curator, x-discovery's JSON form; Dubbo's registry reference. */
#ifndef CATALOG_INSTANCE_H
#define CATALOG_INSTANCE_H

#include "registry/registry.h"

#include <jansson.h>

enum {
    /* Limit (count): The nesting depth of a Curator instance's JSON. Other protocols do not list a
     * deeper instance, and the node logs `instance_data_omitted`. */
    INSTANCE_DEPTH_MAX = 16
};

/* The components of an instance znode's path, taken from its key in TABLE_ZNODES. */
struct instance_place {
    struct bytes root;
    struct bytes service; /* service name, or interface name in the Dubbo layout */
    struct bytes name;    /* instance id, or encoded URL in the Dubbo layout */
};

/* These functions split a znode's key according to one layout. They return false if the key cannot
 * be an instance in that layout. */
bool instance_place_curator(struct bytes key, struct instance_place *ret_place);
bool instance_place_dubbo(struct bytes key, struct instance_place *ret_place);

/* The tag list of Dubbo instances: the single tag "dubbo". */
#define INSTANCE_OF_DUBBO ((struct registry_list){.items = BYTES_LITERAL("\5dubbo"), .count = 1})

struct instance_document {
    json_t *root; /* the parsed JSON; `instance` points into this and into `meta` */
    struct buf meta;
    struct registry_instance instance;
    bool out_of_service;        /* the document says that the instance must not get requests now */
    uint32_t omitted;           /* metadata pairs that are not in `instance` */
    struct bytes first_omitted; /* the key of the first such pair */
};

/* Parses a znode's data as a Curator document. Fills all fields of the instance except service, id
 * and node. Metadata that exceeds the registry's limits or is not text is omitted and counted.
 * Returns ERR_BAD_INPUT or ERR_TOO_LARGE on failure. After success, call instance_document_done. */
ERR_CHECKED enum err instance_document_read(struct bytes data, struct instance_document *ret_doc);
void instance_document_done(struct instance_document *doc);

/* A Dubbo provider: a process that serves one interface. */
struct instance_provider {
    /* application name, or the interface name if the URL has none; points into the `text` buffer */
    struct bytes application;
    char host[REGISTRY_ADDRESS_MAX + 1];
    uint16_t port;
    bool disabled; /* Dubbo's consumers do not call this provider */
};

/* Parses a Dubbo provider URL. `url` is the znode's name, and `text` receives its decoded form.
 * Returns ERR_BAD_INPUT, ERR_TOO_LARGE, or ERR_FULL if `text` is full. */
ERR_CHECKED enum err instance_provider_read(struct bytes url, struct buf *text,
                                            struct instance_provider *ret_provider);

/* True if the instance's port speaks HTTPS, by Spring Cloud's conventions: the metadata "secure" is
 * "true" or, without that key, the instance has the tag "secure=true". */
bool instance_is_secure(const struct registry_instance *instance);

#endif
