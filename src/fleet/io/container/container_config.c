/* Writes a container's config.json.
 *
 * Sources: the OCI runtime specification 1.0.2, config.md and config-linux.md. The standard mounts
 * and the hidden paths are Docker's. */
#include "container/container_priv.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    SHM_BYTES_BY_DEFAULT = 64 * 1024 * 1024
};

#define MASKED_PATHS                                                                               \
    "/proc/acpi,/proc/asound,/proc/interrupts,/proc/kcore,/proc/keys,/proc/latency_stats,"         \
    "/proc/sched_debug,/proc/scsi,/proc/timer_list,/proc/timer_stats,"                             \
    "/sys/devices/virtual/powercap,/sys/firmware"
#define READ_ONLY_PATHS "/proc/bus,/proc/fs,/proc/irq,/proc/sys,/proc/sysrq-trigger"
#define CLOSED          "nosuid,nodev,noexec"

/* Writes the items of a comma-separated text as strings. */
static void write_comma_list_as_strings(struct json_out *out, struct bytes items)
{
    for (struct manifest_text_pair pair = {.second = items}; pair.second.len > 0;) {
        pair = manifest_split_at_separator(pair.second, ',');
        json_out_bytes(out, pair.first);
    }
}

static void write_string_array(struct json_out *out, const char *key, struct bytes items)
{
    json_out_field_array(out, key);
    write_comma_list_as_strings(out, items);
    json_out_array_end(out);
}

/* ---- the process ----------------------------------------------------------------------------- */

static void write_command(struct json_out *out, const struct container_oci_bundle *bundle)
{
    const struct container *container = bundle->container;
    char text[sizeof("HOME=") + PATH_MAX]; /* container_open limits the working directory */
    json_out_field_array(out, "args");
    if (container_has_init(container, bundle->run)) {
        write_comma_list_as_strings(out, bundle->run->signals_group
                                             ? BYTES_LITERAL(CONTAINER_INIT_AT ",-g,--")
                                             : BYTES_LITERAL(CONTAINER_INIT_AT ",--"));
    }
    for (char *const *each = bundle->run->argv; *each != NULL; each++) {
        json_out_str(out, *each);
    }
    json_out_array_end(out);
    json_out_field_array(out, "env");
    for (char *const *each = container->variables; *each != NULL; each++) {
        json_out_str(out, *each);
    }
    if (container_getenv(container, "HOME") == NULL) {
        (void)snprintf(text, sizeof(text), "HOME=%s", bundle->user.home);
        json_out_str(out, text);
    }
    json_out_array_end(out);
    (void)snprintf(text, sizeof(text), "/%.*s", BYTES_PRINT(container->spec->workdir));
    json_out_field_str(out, "cwd", text + (text[1] == '/'));
}

static void write_privileges(struct json_out *out, const struct container_oci_bundle *bundle)
{
    static const char *const sets[] = {"bounding", "effective", "permitted"};
    json_out_field_object(out, "user");
    json_out_field_u64(out, "uid", bundle->user.uid);
    json_out_field_u64(out, "gid", bundle->user.gid);
    json_out_field_array(out, "additionalGids");
    for (size_t i = 0; i < bundle->user.group_count; i++) {
        json_out_u64(out, bundle->user.groups[i]);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    json_out_field_bool(out, "noNewPrivileges", !container_may_gain_privileges(bundle->container));
    json_out_field_object(out, "capabilities");
    for (size_t set = 0; set < COUNT_OF(sets); set++) {
        json_out_field_array(out, sets[set]);
        for (size_t i = 0; i < MANIFEST_CAPABILITIES; i++) {
            char name[32];
            if (MANIFEST_CAPABILITY_NAMES[i] != NULL &&
                (bundle->container->spec->capabilities >> i & 1) != 0) {
                (void)snprintf(name, sizeof(name), "CAP_%s", MANIFEST_CAPABILITY_NAMES[i]);
                json_out_str(out, name);
            }
        }
        json_out_array_end(out);
    }
    json_out_object_end(out);
}

static void write_rlimits(struct json_out *out, const struct container_rlimit *limits)
{
    json_out_field_array(out, "rlimits");
    for (size_t i = 0; i < MANIFEST_ULIMITS; i++) {
        char name[32];
        if (limits[i].is_set) {
            (void)snprintf(name, sizeof(name), "RLIMIT_%s", MANIFEST_ULIMIT_NAMES[i]);
            json_out_object(out);
            json_out_field_str(out, "type", name);
            json_out_field_u64(out, "soft", limits[i].value.rlim_cur);
            json_out_field_u64(out, "hard", limits[i].value.rlim_max);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
}

/* ---- mounts ---------------------------------------------------------------------------------- */

/* Writes a mount. If `type` is a path, it is the source of a bind mount. */
static void write_mount(struct json_out *out, struct bytes target, const char *type,
                        const char *options, struct bytes more_options)
{
    json_out_object(out);
    json_out_field_bytes(out, "destination", target);
    json_out_field_str(out, "type", type[0] == '/' ? "bind" : type);
    json_out_field_str(out, "source", type);
    json_out_field_array(out, "options");
    write_comma_list_as_strings(out, bytes_of_str(options));
    write_comma_list_as_strings(out, more_options);
    json_out_array_end(out);
    json_out_object_end(out);
}

static void write_mounts(struct json_out *out, const struct container_oci_bundle *bundle)
{
    static const char *const standard[][3] = {
        {"/proc", "proc", CLOSED},
        {"/dev", "tmpfs", "nosuid,mode=755,size=64m"},
        {"/dev/pts", "devpts", "nosuid,noexec,newinstance,ptmxmode=0666,mode=0620,gid=5"},
        {"/dev/mqueue", "mqueue", CLOSED},
        {"/sys", "sysfs", CLOSED ",ro"},
        {"/sys/fs/cgroup", "cgroup", CLOSED ",ro"}};
    const struct bytes none = {NULL, 0};
    const uint64_t shm_size = bundle->container->spec->shm_size;
    char text[sizeof(CONTAINER_BUNDLE) + 32];
    json_out_field_array(out, "mounts");
    for (size_t i = 0; i < COUNT_OF(standard); i++) {
        write_mount(out, bytes_of_str(standard[i][0]), standard[i][1], standard[i][2], none);
    }
    (void)snprintf(text, sizeof(text), "size=%" PRIu64,
                   shm_size > 0 ? shm_size : SHM_BYTES_BY_DEFAULT);
    write_mount(out, BYTES_LITERAL("/dev/shm"), "tmpfs", CLOSED ",mode=1777", bytes_of_str(text));
    for (size_t i = 0; i < bundle->mount_count; i++) {
        const struct container_mount *mount = &bundle->mounts[i];
        (void)snprintf(text, sizeof(text), CONTAINER_BUNDLE "/%d", mount->tree);
        write_mount(out, mount->target, mount->tree < 0 ? "tmpfs" : text,
                    mount->tree < 0 ? CLOSED : "bind", mount->options);
    }
    json_out_array_end(out);
}

/* ---- isolation ------------------------------------------------------------------------------- */

/* A sidecar also joins the user namespace, which owns the network namespace. The runtime sees the
 * caller as process 1. */
static void write_shared_namespace_path(struct json_out *out, const struct container *container,
                                        const char *type)
{
    const bool is_user = strcmp(type, "user") == 0;
    char path[32];
    if (container->spec->network_pid != 0 && (is_user || strcmp(type, "network") == 0)) {
        (void)snprintf(path, sizeof(path), "/proc/1/fd/%d",
                       is_user ? container->primary.user_namespace
                               : container->primary.network_namespace);
        json_out_field_str(out, "path", path);
    }
}

static void write_namespaces_and_id_mappings(struct json_out *out,
                                             const struct container *container)
{
    static const char *const mappings[] = {"uidMappings", "gidMappings"};
    static const char *const spaces[] = {"user", "mount", "pid", "ipc", "uts", "cgroup", "network"};
    for (size_t i = 0; i < COUNT_OF(mappings); i++) {
        json_out_field_array(out, mappings[i]);
        json_out_object(out);
        json_out_field_u64(out, "containerID", 0);
        json_out_field_u64(out, "hostID", MANIFEST_CONTAINER_ID_BASE);
        json_out_field_u64(out, "size", CONTAINER_IDS);
        json_out_object_end(out);
        json_out_array_end(out);
    }
    json_out_field_array(out, "namespaces");
    for (size_t i = 0; i < COUNT_OF(spaces); i++) {
        json_out_object(out);
        json_out_field_str(out, "type", spaces[i]);
        write_shared_namespace_path(out, container, spaces[i]);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    if (container->spec->network_pid == 0) {
        json_out_field_object(out, "sysctl");
        json_out_field_str(out, "net.ipv4.ip_unprivileged_port_start", "0");
        json_out_field_str(out, "net.ipv4.ping_group_range", "0 65535");
        json_out_object_end(out);
    }
    write_string_array(out, "maskedPaths", BYTES_LITERAL(MASKED_PATHS));
    write_string_array(out, "readonlyPaths", BYTES_LITERAL(READ_ONLY_PATHS));
    container_seccomp_write(out);
}

enum err container_config_write(const struct container_oci_bundle *bundle, struct buf *to,
                                struct err_note *note)
{
    const struct container *container = bundle->container;
    struct container_rlimit limits[MANIFEST_ULIMITS];
    struct json_out out;
    TRY(container_resolve_rlimits(container, limits, note));
    container_warn_of_lowered_rlimits(container);
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "ociVersion", "1.0.2");
    json_out_field_bytes(&out, "hostname", container->spec->hostname);
    json_out_field_object(&out, "root");
    json_out_field_str(&out, "path", CONTAINER_ROOTFS);
    json_out_field_bool(&out, "readonly", container->spec->read_only);
    json_out_object_end(&out);
    json_out_field_object(&out, "process");
    write_command(&out, bundle);
    write_privileges(&out, bundle);
    write_rlimits(&out, limits);
    json_out_object_end(&out);
    write_mounts(&out, bundle);
    json_out_field_object(&out, "linux");
    write_namespaces_and_id_mappings(&out, container);
    json_out_object_end(&out);
    json_out_object_end(&out);
    if (out.err != ERR_OK) {
        return err_note_set(note, out.err, "the container's environment is too large");
    }
    return ERR_OK;
}
