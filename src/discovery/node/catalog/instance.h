/* Parses the znodes in which ZooKeeper clients register service instances, and converts them to
 * registry instances.
 *
 * Also reads from an instance's metadata what its callers need: its host name, and the protocol
 * that each port speaks (ADR 0122).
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
/* The tag list of a Dubbo instance whose port speaks HTTP. */
#define INSTANCE_OF_DUBBO_HTTP                                                                     \
    ((struct registry_list){.items = BYTES_LITERAL("\5dubbo\4http"), .count = 2})

/* Metadata keys for facts that only some protocols have a field for. */
#define INSTANCE_META_HOST_NAME  BYTES_LITERAL("flotilla-host-name")
#define INSTANCE_META_HEALTH_URL BYTES_LITERAL("flotilla-health-url")
/* The protocols at the port of an interface-level Dubbo instance, separated by commas. */
#define INSTANCE_META_DUBBO_PROTOCOL BYTES_LITERAL("dubbo.protocol")
/* Spring's key for the port of the actuator endpoints. */
#define INSTANCE_META_MANAGEMENT_PORT BYTES_LITERAL("management.port")
/* The tagged address of an instance's HTTPS port. */
#define INSTANCE_TAGGED_SECURE BYTES_LITERAL("secure")

struct instance_document {
    json_t *root; /* the parsed JSON; `instance` points into this and into the buffers */
    struct buf meta;
    struct buf tagged;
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
    struct bytes protocol; /* the URL's scheme; points into the `text` buffer */
    char host[REGISTRY_ADDRESS_MAX + 1];
    uint16_t port;
    bool uses_tls;
    bool disabled; /* Dubbo's consumers do not call this provider */
};

/* Parses a Dubbo provider URL. `url` is the znode's name, and `text` receives its decoded form.
 * Returns ERR_BAD_INPUT, ERR_TOO_LARGE, or ERR_FULL if `text` is full. */
ERR_CHECKED enum err instance_provider_read(struct bytes url, struct buf *text,
                                            struct instance_provider *ret_provider);

/* True if the instance's port speaks HTTPS, by Spring Cloud's conventions: the metadata "secure" is
 * "true" or, without that key, the instance has the tag "secure=true". */
bool instance_is_secure(const struct registry_instance *instance);
/* Returns the instance's HTTPS port, which may be a second port, or 0 if there is none. */
uint16_t instance_secure_port(const struct registry_instance *instance);
/* Returns the value of a metadata key. Its `data` is NULL if the instance lacks the key. */
struct bytes instance_meta_get(const struct registry_instance *instance, struct bytes key);
/* Returns the address that callers of the instance's port must use. This is its own address, except
 * that an HTTPS port of a Eureka instance is called by the host name in its certificate. */
struct bytes instance_address_for_callers(const struct registry_instance *instance);

/* Returns the instance's weight in hundredths, because Nacos's weights are fractional. */
uint32_t instance_weight_hundredths(const struct registry_instance *instance);

/* The port of an instance's process that accepts HTTP requests. */
struct instance_http_port {
    uint16_t number;   /* 0 if there is none, as with Dubbo's binary protocol */
    bool accepts_grpc; /* the port is known to accept gRPC over HTTP/2 too */
};

/* Returns the instance's own port, unless its Dubbo metadata says that this port speaks a binary
 * protocol. In that case, returns the first HTTP port in the metadata "dubbo.endpoints". */
struct instance_http_port instance_http_port(const struct registry_instance *instance);
/* Returns the tags of a Dubbo instance, which depend on the protocol of its port. */
struct registry_list instance_dubbo_tags(const struct registry_instance *instance);

#endif
