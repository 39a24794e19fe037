/* The permissions of a deployed service, which follow from its name and its `needs` (ADR 0149).
 *
 *   always           discovering itself, reading its keys and znodes under config/, and sending
 *                    telemetry
 *   NAME             discovering that service
 *   registry:KIND    discovering all services
 *   registry:nacos   also reading Nacos's configuration documents, and writing those that Dubbo
 *                    maintains
 *   register:NAME    registering instances under that name; the fleet adds the service's own
 *   external:NAME    discovering a service that Flotilla does not deploy, even from an isolated
 *                    project
 *   queue:STREAM     the JetStream API of the stream and of its dead letters, and reply inboxes
 *   subject:FILTER   publishing and subscribing, and reply inboxes
 *   key:PREFIX[:ro]  the keys with that prefix; without :ro also sessions
 *   znode:PATH[:ro]  the znode and those below it
 *
 * The subjects of a stream change at run time, so the NATS frontend adds them. */
#ifndef ACCESS_ACCESS_NEEDS_H
#define ACCESS_ACCESS_NEEDS_H

#include "access/access_rules.h"

enum {
    /* Limit (bytes): An entry of `needs` that names keys, znodes or subjects. */
    ACCESS_NEED_MAX = 512
};

#define ACCESS_NEED_NACOS BYTES_LITERAL("registry:nacos")

enum access_need_kind {
    ACCESS_NEED_SERVICE,
    ACCESS_NEED_REGISTRY,
    ACCESS_NEED_QUEUE,
    /* The following kinds need feature level 4. */
    ACCESS_NEED_REGISTER,
    ACCESS_NEED_EXTERNAL, /* needs feature level 6 */
    ACCESS_NEED_SUBJECT,
    ACCESS_NEED_KEY,
    ACCESS_NEED_ZNODE
};

struct access_need {
    enum access_need_kind kind;
    struct bytes name; /* without the kind and without ":ro"; borrowed from the entry */
    bool is_read_only;
};

/* Splits an entry of `needs`. An entry of no known kind is taken for a service's name. */
struct access_need access_need_parse(struct bytes entry);
/* Returns a message that says why a need of a kind from feature level 4 is invalid, or NULL. */
const char *access_need_validate(const struct access_need *need);
/* Removes the first entry from a list in which a newline follows each entry. Returns false if the
 * list is empty. */
bool access_needs_next(struct bytes *needs, struct access_need *ret_need);

/* True if the list has an entry of this kind with this name, ignoring case. */
bool access_needs_have(struct bytes needs, enum access_need_kind kind, struct bytes name);

/* True if the service with this list of needs has the permission `wanted`. If `wanted` is a prefix
 * rule, the service must have the permission for every name with that prefix. */
bool access_needs_allow(struct bytes service, struct bytes needs, const struct access_rule *wanted);
/* Likewise, for an isolated service, which lacks config/application. The caller checks whether a
 * service in `wanted` is separated. */
bool access_needs_allow_isolated(struct bytes service, struct bytes needs,
                                 const struct access_rule *wanted);
/* Writes the prefix of the keys that hold the Nacos documents of an isolated project, or of all
 * other clients if `isolated_project` is empty. Returns the prefix, which is in `dest`. */
struct bytes access_nacos_prefix(struct bytes isolated_project, char dest[ACCESS_NEED_MAX + 1]);
/* True if NAMESPACE/GROUP/DATA_ID is a document that Dubbo applications write: the mapping of an
 * interface to applications, a definition such as INTERFACE:VERSION:GROUP:provider:APP, or, with
 * metadata-type=remote, an application's metadata, whose group is its revision. */
bool access_is_dubbo_metadata(struct bytes document);
/* True if `needs` has registry:nacos, and that entry grants `wanted`. The two functions above do
 * not include this permission, because it depends on the project. */
bool access_needs_allow_nacos(struct bytes isolated_project, struct bytes needs,
                              const struct access_rule *wanted);
/* True if the service has the access `level` to at least one name of the resource. */
bool access_needs_allow_any_name(struct bytes needs, enum access_resource resource,
                                 enum access_level level);

/* True if `needs` grants the access `level` to a znode below `path`. */
bool access_needs_allow_znode_below(struct bytes needs, enum access_level level, struct bytes path);

/* Writes the entry of `needs` that grants `wanted`, such as "key:shop/:ro". Returns false if no
 * entry can grant it. A subject that a stream stores yields a "subject:" entry, although the
 * "queue:" entry of that stream grants it too. */
bool access_need_for_permission(const struct access_rule *wanted, char dest[ACCESS_NEED_MAX + 1]);

#endif
