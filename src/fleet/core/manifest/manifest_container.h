/* Parses and validates the values of a service file's `container` keys.
 *
 * The shim parses the same texts again with these functions, because it does not trust the server.
 * The syntax is that of the Compose specification. */
#ifndef MANIFEST_MANIFEST_CONTAINER_H
#define MANIFEST_MANIFEST_CONTAINER_H

#include "manifest/manifest.h"

enum {
    MANIFEST_CAPABILITIES = 32, /* a container can have only capabilities with lower numbers */
    MANIFEST_ULIMITS = 16
};

#define MANIFEST_UNLIMITED    UINT64_MAX
#define MANIFEST_HOST_GATEWAY "host-gateway"

/* The capabilities that a container may have (Docker's defaults) by number, without "CAP_". The
 * other entries are NULL. */
extern const char *const MANIFEST_CAPABILITY_NAMES[MANIFEST_CAPABILITIES];
/* The resource limits by their number in setrlimit(2), such as "NOFILE". */
extern const char *const MANIFEST_ULIMIT_NAMES[MANIFEST_ULIMITS];

struct manifest_text_pair {
    struct bytes first;
    struct bytes second; /* empty if the text has no separator */
};

/* Splits `text` at the first `separator`. */
struct manifest_text_pair manifest_split_at_separator(struct bytes text, uint8_t separator);
/* Returns the container's capabilities: bit N is set for capability N. */
uint64_t manifest_effective_capabilities(const struct manifest_container *container);
/* Returns the number of a resource limit, or MANIFEST_ULIMITS if the name is unknown. */
size_t manifest_find_ulimit(struct bytes name);
/* Parses "LIMIT" or "SOFT:HARD", where -1 is MANIFEST_UNLIMITED. Returns false if it is invalid. */
bool manifest_parse_ulimit(struct bytes text, uint64_t *ret_cur_limit, uint64_t *ret_max_limit);

#define MANIFEST_NOT_SET UINT32_MAX

/* An entry of container.permissions. A number that the entry omits is MANIFEST_NOT_SET. */
struct manifest_permissions {
    struct bytes path;
    uint32_t uid;
    uint32_t gid;
    uint32_t mode;
};

/* Parses "/PATH:uid=N,gid=N,mode=OCTAL". Returns false if it is invalid. */
bool manifest_parse_permissions(struct bytes text, struct manifest_permissions *ret_permissions);
/* Returns the mode of a mounted file that has no entry of its own, from that of its directory. */
uint32_t manifest_inherited_mode(uint32_t directory_mode, bool is_executable_or_directory);
/* True if `path` is `directory` or is below it. */
bool manifest_is_path_within(struct bytes path, struct bytes directory);

/* Validators of single values. */
shape_fault_fn manifest_validate_permissions;
shape_fault_fn manifest_validate_secret_mount;
shape_fault_fn manifest_validate_workdir;
shape_fault_fn manifest_validate_hostname;
shape_fault_fn manifest_validate_anonymous_volume;
shape_fault_fn manifest_validate_tmpfs;
shape_fault_fn manifest_validate_cap_add;
shape_fault_fn manifest_validate_cap_drop;
shape_fault_fn manifest_validate_ulimit_name;
shape_fault_fn manifest_validate_ulimit;
shape_fault_fn manifest_validate_hosts;
shape_fault_fn manifest_validate_mount;

/* Returns why the manifest's keys do not suit a container, or a plain process. NULL if they do. */
const char *manifest_validate_container(const struct manifest *manifest);

#endif
