/* Defines a service instance as Eureka clients see it, and its conversions: from and to JSON and
 * XML, to a line of the HTML status page, to the binary "document" that the registry stores, and to
 * the instance that other protocols see.
 *
 * This module does not depend on the node or on HTTP requests.
 *
 *   JSON, XML --eureka_parse_registration--> struct eureka_instance --eureka_render_instance-->
 *   JSON, XML, HTML
 *                                  |           ^
 *                    eureka_to_registry    eureka_from_registry
 *                                  v           |
 *                              struct registry_instance
 *
 * Rules:
 *   1. Only fields that Eureka defines are stored and written, with the types that Eureka writes. A
 *      single other field or type makes Spring's client discard the whole list.
 *   2. The output is well formed whatever the strings contain.
 *
 * Source: Netflix Eureka 1.10 (InstanceInfo, EurekaJacksonCodec, Converters, XmlXStream). */
#ifndef EUREKA_EUREKA_INSTANCE_H
#define EUREKA_EUREKA_INSTANCE_H

#include "access/access_isolation.h"
#include "registry/registry.h"
#include "json/json_out.h"

#include <jansson.h>

enum {
    EUREKA_STATES = REGISTRY_UNKNOWN + 1, /* size of an array indexed by enum registry_state */
    EUREKA_DEPTH_MAX = 16,                /* maximum nesting depth of JSON input */
    /* Limit (count): The metadata pairs of a Eureka instance. */
    EUREKA_PAIRS_MAX = 1024,
    /* maximum size of an instance that a client registers */
    EUREKA_DOCUMENT_MAX = REGISTRY_DOCUMENT_MAX,
    EUREKA_DOCUMENT_THIRD_MAX = 64 * 1024, /* the same below feature level 4 */
    /* Size limit for converted instances; larger than any instance that other protocols allow. */
    EUREKA_DERIVED_MAX = 16 * 1024 * 1024
};

/* Prefix of the metadata keys that are reserved for the server. Such keys are not accepted from
 * clients. */
#define EUREKA_RESERVED_PREFIX "flotilla."

#define EUREKA_NO_OVERRIDE ((enum registry_state)0)

/* The string fields of an instance, in the order in which the stored document has them. */
enum eureka_string_field {
    EUREKA_ID,
    EUREKA_HOST,
    EUREKA_APP, /* accepted in any case; written in upper case */
    EUREKA_IP,
    EUREKA_SID,
    EUREKA_GROUP,
    EUREKA_HOME_URL,
    EUREKA_STATUS_URL,
    EUREKA_HEALTH_URL,
    EUREKA_SECURE_HEALTH_URL,
    EUREKA_VIP,
    EUREKA_SECURE_VIP,
    EUREKA_ASG,
    EUREKA_TEXTS
};

/* Data center types. These values are stored in documents and must not change. */
enum eureka_data_center_type {
    EUREKA_MY_OWN,
    EUREKA_AMAZON,
    EUREKA_NETFLIX,
    EUREKA_CENTERS
};

enum eureka_action_type {
    EUREKA_ADDED,
    EUREKA_MODIFIED,
    EUREKA_DELETED
};

enum eureka_format {
    EUREKA_JSON,
    EUREKA_XML,
    EUREKA_HTML,
    EUREKA_FORMS
};

/* Eureka's names for the string fields and for the data center types. */
extern const char *const EUREKA_TEXT_NAMES[EUREKA_TEXTS];
extern const char *const EUREKA_CENTER_NAMES[EUREKA_CENTERS];

struct eureka_port {
    uint16_t number;
    bool enabled;
};

/* The current state of an instance, which is not part of its stored document. */
struct eureka_instance_status {
    enum registry_state status;
    enum registry_state override;
    enum registry_origin origin;
    enum eureka_action_type action_type;
    bool kept;         /* true if the lease has expired but self-preservation keeps the instance */
    uint64_t dirty_ms; /* lastDirtyTimestamp, by the instance's own clock; 0 if not reported */
    uint64_t updated_ms;
};

/* A Eureka instance. Its byte slices are borrowed. */
struct eureka_instance {
    struct bytes texts[EUREKA_TEXTS]; /* `data` is NULL if the field is absent */
    struct eureka_port port;
    struct eureka_port secure_port;
    uint32_t country;
    enum eureka_data_center_type center;
    struct registry_list center_meta; /* data center metadata pairs; used only for Amazon */
    struct registry_list meta;
    uint32_t renew_s;
    uint32_t lease_s;
    /* The time from a heartbeat to the eviction, or 0 for `lease_s`. It is not in the document. */
    uint64_t evict_after_ms;
    uint64_t registered_ms; /* registration time; 0 if unknown */
    uint64_t up_ms;         /* when the instance was first UP; 0 if never or unknown */
    bool coordinates;
    bool must_register; /* heartbeats return 404 until the client has registered again */
    bool at_host_name;  /* other protocols see the host name as the address; not in the document */
    struct eureka_instance_status state;
};

/* Scratch memory for parsing and converting an instance. Each use invalidates the results of the
 * previous use. */
struct eureka_scratch_buffers {
    json_t *tree;
    struct buf texts;
    struct buf group;
    struct buf meta;
    struct buf center_meta;
    struct buf tags;
    struct buf tagged;
    struct buf document;
};

void eureka_scratch_init(struct eureka_scratch_buffers *scratch);
void eureka_scratch_done(struct eureka_scratch_buffers *scratch);

/* ---- eureka_instance.c ----------------------------------------------------------------------- */

/* The values that Eureka uses for fields that a client omits. */
extern const struct eureka_instance EUREKA_DEFAULTS;

/* Appends the instance's binary document, which holds every field except `state` and
 * `at_host_name`. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err eureka_document_encode(const struct eureka_instance *instance, struct buf *to);
/* Decodes a binary document. The result's slices point into `document`, and its `state` is zero.
 * Returns false if the document is invalid or has a newer format version. */
bool eureka_document_decode(struct bytes document, struct eureka_instance *ret_instance);

/* The metadata pairs and tags of an instance that clients of other protocols cannot see. */
struct eureka_omitted_metadata {
    uint32_t count;
    struct bytes first; /* the key of the first; borrowed like the converted instance */
};

/* Converts a Eureka instance to a registry instance, with its document and the tags and metadata
 * that clients of other protocols see. The caller must set the node. The result borrows from
 * `instance` and `scratch`. The limits are those of the feature level `level`. Returns
 * ERR_TOO_LARGE if the instance is too large. */
ERR_CHECKED enum err eureka_to_registry(const struct eureka_instance *instance, uint32_t level,
                                        struct eureka_scratch_buffers *scratch,
                                        struct registry_instance *ret_instance,
                                        struct eureka_omitted_metadata *ret_omitted);

/* Returns the name of the service with this key as the instance spells it. App names are in upper
 * case, so only a virtual address keeps the spelling. Returns `key` if none does. */
struct bytes eureka_service_name(const struct eureka_instance *instance, struct bytes key);
/* True if the registry accepts `host` as an address. */
bool eureka_is_valid_address(struct bytes host);

/* The location of an instance that was registered through another protocol. */
struct eureka_instance_node_and_address {
    struct bytes node; /* name of the instance's node */
    struct bytes address;
    struct bytes health_url;  /* empty if unknown */
    uint16_t management_port; /* 0 if unknown */
};

/* Builds a Eureka document, in `scratch`, for an instance that was registered through another
 * protocol. Returns ERR_FULL if the document is too large. */
ERR_CHECKED enum err eureka_from_registry(const struct registry_instance *instance,
                                          const struct eureka_instance_node_and_address *place,
                                          struct eureka_scratch_buffers *scratch,
                                          struct bytes *ret_document);
/* True if `id` is the ID that eureka_from_registry gives this instance on the node named `node`. */
bool eureka_is_derived_id(struct bytes id, const struct registry_instance *instance,
                          struct bytes node);

/* True if a client's metadata pair with this key is stored. Rejects empty keys, reserved keys, and
 * "@class", which Java clients read as a type name. */
bool eureka_is_allowed_metadata_key(struct bytes key);
/* Converts an app name to the registry's service key, which is stored in `dest`. Returns false if
 * the name is empty or too long. */
bool eureka_app_to_service_key(struct bytes app, uint8_t dest[REGISTRY_NAME_MAX],
                               struct bytes *ret_key);

/* ---- eureka_names.c -------------------------------------------------------------------------- */

/* access_cluster_name or access_name_in_project. */
typedef struct bytes eureka_rename_fn(const struct access_holder *who, struct bytes name);

/* Converts the instance's app name and virtual addresses for the caller `who`, which may be NULL.
 * The instance then also borrows from `who` and `texts`. Returns ERR_FULL if `texts` is full. */
ERR_CHECKED enum err eureka_rename(struct eureka_instance *instance,
                                   const struct access_holder *who, eureka_rename_fn *rename,
                                   struct buf *texts);

/* ---- eureka_parse.c -------------------------------------------------------------------------- */

/* Parses a JSON or XML registration for the app named `app`. The result borrows from `scratch`. In
 * its `state`, only `status`, `override` and `dirty_ms` are set. Returns ERR_BAD_INPUT with a note,
 * which uses Eureka's own error message if there is such a message. */
ERR_CHECKED enum err eureka_parse_registration(struct bytes body, struct bytes app,
                                               struct eureka_scratch_buffers *scratch,
                                               struct eureka_instance *ret_instance,
                                               struct err_note *note);
/* Like eureka_parse_registration, but reads an already parsed JSON object. The result also borrows
 * from that object. */
ERR_CHECKED enum err eureka_parse_instance_object(json_t *object, struct bytes app,
                                                  struct eureka_scratch_buffers *scratch,
                                                  struct eureka_instance *ret_instance,
                                                  struct err_note *note);
/* Reads a non-negative integer from a JSON number or string. Returns false for any other value. */
bool eureka_parse_number(const json_t *value, uint64_t *ret_number);

/* ---- eureka_render.c: each function appends to the writer ------------------------------------ */

/* The number of instances in each state. */
struct eureka_status_counts {
    uint32_t of[EUREKA_STATES];
    uint32_t kept;
};

struct eureka_list_header {
    struct eureka_status_counts counts;
    uint64_t version;
    /* These fields are used only by the HTML status page. */
    struct bytes node;
    struct bytes consistency;
    struct bytes peers;
};

/* The next four functions write the opening and closing text of a list of apps, and of one app's
 * instances. In JSON the caller must also write commas between apps and between instances. */
void eureka_render_list_begin(struct writer *w, enum eureka_format form,
                              const struct eureka_list_header *head);
void eureka_render_list_end(struct writer *w, enum eureka_format form);
void eureka_render_app_begin(struct writer *w, enum eureka_format form, struct bytes name,
                             const struct eureka_status_counts *counts);
void eureka_render_app_end(struct writer *w, enum eureka_format form);
void eureka_render_instance(struct writer *w, enum eureka_format form,
                            const struct eureka_instance *instance);
/* Writes an app name as a JSON string, in upper case as Eureka does. */
void eureka_write_json_app_name(struct json_out *out, struct bytes name);
void eureka_write_json_instance(struct json_out *out, const struct eureka_instance *instance);

#endif
