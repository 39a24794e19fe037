/* Parses and validates the `container` keys. See manifest_container.h. */
#include "manifest/manifest_container.h"

#include "manifest/manifest_env.h"
#include "text/text.h"

#define DIGITS  "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

enum {
    MEMORY_MIN = 8 * 1024 * 1024
};

/* clang-format off */
const char *const MANIFEST_CAPABILITY_NAMES[MANIFEST_CAPABILITIES] = {
    [0] = "CHOWN", [1] = "DAC_OVERRIDE", [3] = "FOWNER", [4] = "FSETID", [5] = "KILL", [6] = "SETGID",
    [7] = "SETUID", [8] = "SETPCAP", [10] = "NET_BIND_SERVICE", [13] = "NET_RAW", [18] = "SYS_CHROOT",
    [27] = "MKNOD", [29] = "AUDIT_WRITE", [31] = "SETFCAP"};

const char *const MANIFEST_ULIMIT_NAMES[MANIFEST_ULIMITS] = {
    "CPU", "FSIZE", "DATA", "STACK", "CORE", "RSS", "NPROC", "NOFILE", "MEMLOCK", "AS", "LOCKS",
    "SIGPENDING", "MSGQUEUE", "NICE", "RTPRIO", "RTTIME"};

/* clang-format on */

struct manifest_text_pair manifest_split_at_separator(struct bytes text, uint8_t separator)
{
    const size_t at = bytes_find(text, separator);
    return (struct manifest_text_pair){{text.data, at},
                                       bytes_from(text, at < text.len ? at + 1 : at)};
}

static bool consists_of(struct bytes text, const char *allowed)
{
    for (size_t i = 0; i < text.len; i++) {
        if (memchr(allowed, text.data[i], strlen(allowed)) == NULL) {
            return false;
        }
    }
    return text.len > 0;
}

static size_t index_of_name(struct bytes name, const char *const *names, size_t count)
{
    size_t i = 0;
    while (i < count && (names[i] == NULL || !bytes_eq_nocase(name, bytes_of_str(names[i])))) {
        i++;
    }
    return i;
}

/* Returns the bits of the allowed capabilities that `name` stands for. */
static uint64_t capability_bit(struct bytes name)
{
    if (name.len > 4 && bytes_eq_nocase(bytes_of(name.data, 4), BYTES_LITERAL("CAP_"))) {
        name = bytes_from(name, 4);
    }
    const size_t i = index_of_name(name, MANIFEST_CAPABILITY_NAMES, MANIFEST_CAPABILITIES);
    return i < MANIFEST_CAPABILITIES ? UINT64_C(1) << i : 0;
}

uint64_t manifest_effective_capabilities(const struct manifest_container *container)
{
    uint64_t set = 0;
    for (size_t i = 0; i < MANIFEST_CAPABILITIES; i++) {
        set |= (uint64_t)(MANIFEST_CAPABILITY_NAMES[i] != NULL) << i;
    }
    for (uint32_t i = 0; i < container->cap_drop.count; i++) {
        const struct bytes name = container->cap_drop.at[i].name;
        set &= bytes_eq_nocase(name, BYTES_LITERAL("ALL")) ? 0 : ~capability_bit(name);
    }
    for (uint32_t i = 0; i < container->cap_add.count; i++) {
        set |= capability_bit(container->cap_add.at[i].name);
    }
    return set;
}

const char *manifest_validate_cap_add(struct bytes text)
{
    return capability_bit(text) != 0
               ? NULL
               : "a container can have only Docker's default capabilities, such as CHOWN or SETUID";
}

const char *manifest_validate_cap_drop(struct bytes text)
{
    return consists_of(text, LETTERS "_") ? NULL : "expected ALL or a capability such as NET_RAW";
}

size_t manifest_find_ulimit(struct bytes name)
{
    return index_of_name(name, MANIFEST_ULIMIT_NAMES, MANIFEST_ULIMITS);
}

static bool parse_ulimit_value(struct bytes text, uint64_t *ret_limit)
{
    *ret_limit = MANIFEST_UNLIMITED;
    return bytes_eq_str(text, "-1") || text_parse_u64(text, ret_limit) == ERR_OK;
}

bool manifest_parse_ulimit(struct bytes text, uint64_t *ret_cur_limit, uint64_t *ret_max_limit)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(text, ':');
    return parse_ulimit_value(pair.first, ret_cur_limit) &&
           parse_ulimit_value(pair.first.len < text.len ? pair.second : text, ret_max_limit) &&
           *ret_cur_limit <= *ret_max_limit;
}

const char *manifest_validate_ulimit_name(struct bytes text)
{
    return manifest_find_ulimit(text) < MANIFEST_ULIMITS
               ? NULL
               : "expected a resource limit such as nofile, nproc, memlock or core";
}

const char *manifest_validate_ulimit(struct bytes text)
{
    uint64_t cur_limit = 0;
    uint64_t max_limit = 0;
    return manifest_parse_ulimit(text, &cur_limit, &max_limit)
               ? NULL
               : "expected LIMIT or SOFT:HARD, with SOFT at most HARD; -1 is unlimited";
}

/* True if `path` has no zero byte and no component "..". */
static bool is_path_without_dot_dot(struct bytes path)
{
    for (struct manifest_text_pair step = {.second = path}; step.second.len > 0;) {
        step = manifest_split_at_separator(step.second, '/');
        if (bytes_eq_str(step.first, "..")) {
            return false;
        }
    }
    return path.len > 0 && bytes_find(path, 0) == path.len;
}

static bool is_valid_mount_target(struct bytes path)
{
    return is_path_without_dot_dot(path) && path.data[0] == '/' && !consists_of(path, "/.");
}

const char *manifest_validate_workdir(struct bytes text)
{
    return is_path_without_dot_dot(text) && text.data[0] == '/' ? NULL
                                                                : "expected an absolute path";
}

const char *manifest_validate_hostname(struct bytes text)
{
    bool ok = text.len > 0 && text.data[text.len - 1] != '.';
    for (struct manifest_text_pair label = {.second = text}; ok && label.second.len > 0;) {
        label = manifest_split_at_separator(label.second, '.');
        ok = consists_of(label.first, LETTERS DIGITS "-_");
    }
    return ok ? NULL : "expected a host name made of letters, digits, -, _ and dots";
}

const char *manifest_validate_anonymous_volume(struct bytes text)
{
    return is_valid_mount_target(text) && bytes_find(text, ':') == text.len
               ? NULL
               : "expected an absolute path other than /; named volumes belong in the service's "
                 "own \"volumes\"";
}

static bool is_tmpfs_option(struct bytes option)
{
    static const char *const flags[] = {"rw", "exec", "noexec", "nosuid", "nodev"};
    static const char *const numbers[] = {"mode", "uid", "gid"};
    const struct manifest_text_pair pair = manifest_split_at_separator(option, '=');
    return consists_of(pair.first, "abcdefghijklmnopqrstuvwxyz") &&
           (index_of_name(option, flags, COUNT_OF(flags)) < COUNT_OF(flags) ||
            (bytes_eq_str(pair.first, "size") && consists_of(pair.second, DIGITS "kKmMgG")) ||
            (index_of_name(pair.first, numbers, COUNT_OF(numbers)) < COUNT_OF(numbers) &&
             consists_of(pair.second, DIGITS)));
}

const char *manifest_validate_tmpfs(struct bytes text)
{
    struct manifest_text_pair pair = manifest_split_at_separator(text, ':');
    bool ok = is_valid_mount_target(pair.first);
    while (ok && pair.second.len > 0) {
        pair = manifest_split_at_separator(pair.second, ',');
        ok = is_tmpfs_option(pair.first);
    }
    return ok ? NULL
              : "expected /PATH or /PATH:OPTIONS, with options such as "
                "size=64m,mode=1777,uid=1000,gid=1000,exec";
}

const char *manifest_validate_hosts(struct bytes text)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(text, ':');
    return consists_of(pair.first, LETTERS DIGITS "-_.") &&
                   (bytes_eq_str(pair.second, MANIFEST_HOST_GATEWAY) ||
                    consists_of(pair.second, DIGITS "abcdefABCDEF.:"))
               ? NULL
               : "expected NAME:ADDRESS or NAME:" MANIFEST_HOST_GATEWAY;
}

const char *manifest_validate_mount(struct bytes text)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(text, ':');
    return is_path_without_dot_dot(pair.first) && pair.first.data[0] != '/' &&
                   is_valid_mount_target(pair.second) &&
                   bytes_find(pair.second, ':') == pair.second.len
               ? NULL
               : "expected PATH:/TARGET, with a PATH below \"dir\"; mounts are always read-only";
}

const char *manifest_validate_secret_mount(struct bytes text)
{
    return manifest_validate_mount(text) == NULL && bytes_find(text, '/') > bytes_find(text, ':')
               ? NULL
               : "expected NAME:/TARGET, with a NAME from \"files\"";
}

static bool parse_permission_option(struct bytes option, struct manifest_permissions *permissions)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(option, '=');
    const bool is_mode = bytes_eq_str(pair.first, "mode");
    uint32_t *field = is_mode                           ? &permissions->mode
                      : bytes_eq_str(pair.first, "uid") ? &permissions->uid
                      : bytes_eq_str(pair.first, "gid") ? &permissions->gid
                                                        : NULL;
    if (field == NULL || pair.second.len > 5 ||
        !consists_of(pair.second, is_mode ? "01234567" : DIGITS)) {
        return false;
    }
    *field = 0;
    for (size_t i = 0; i < pair.second.len; i++) {
        *field = *field * (is_mode ? 8 : 10) + (uint32_t)(pair.second.data[i] - '0');
    }
    return *field <= (is_mode ? 0777 : UINT16_MAX);
}

bool manifest_parse_permissions(struct bytes text, struct manifest_permissions *ret_permissions)
{
    size_t options = text.len; /* a file's name may have a colon */
    while (options > 0 && text.data[options - 1] != ':') {
        options--;
    }
    struct manifest_permissions parsed = {bytes_of(text.data, options > 0 ? options - 1 : 0),
                                          MANIFEST_NOT_SET, MANIFEST_NOT_SET, MANIFEST_NOT_SET};
    struct manifest_text_pair pair = {.second = bytes_from(text, options)};
    bool ok = pair.second.len > 0 && is_valid_mount_target(parsed.path);
    while (ok && pair.second.len > 0) {
        pair = manifest_split_at_separator(pair.second, ',');
        ok = parse_permission_option(pair.first, &parsed);
    }
    if (ok) {
        *ret_permissions = parsed;
    }
    return ok;
}

const char *manifest_validate_permissions(struct bytes text)
{
    struct manifest_permissions permissions;
    return manifest_parse_permissions(text, &permissions)
               ? NULL
               : "expected /PATH:OPTIONS, with options such as uid=999,gid=999,mode=0400; an ID is "
                 "at most 65535, and a mode at most 0777";
}

uint32_t manifest_inherited_mode(uint32_t directory_mode, bool is_executable_or_directory)
{
    return directory_mode & (is_executable_or_directory ? 0777 : 0666);
}

bool manifest_is_path_within(struct bytes path, struct bytes directory)
{
    while (directory.len > 0 && directory.data[directory.len - 1] == '/') {
        directory.len--;
    }
    return bytes_has_prefix(path, directory) &&
           (path.len == directory.len || path.data[directory.len] == '/');
}

static bool is_within_a_target(struct bytes path, const struct shape_list *mounts)
{
    bool found = false;
    for (uint32_t i = 0; i < mounts->count && !found; i++) {
        found = manifest_is_path_within(
            path, manifest_split_at_separator(mounts->at[i].name, ':').second);
    }
    return found;
}

static bool has_secret_file(const struct manifest *m, struct bytes name)
{
    bool found = false;
    for (uint32_t i = 0; i < m->files.count && !found; i++) {
        found = bytes_eq(m->files.at[i].name, name);
    }
    return found;
}

static const char *validate_mounted_files(const struct manifest *m)
{
    const struct manifest_container *container = &m->container;
    const struct bytes secrets = BYTES_LITERAL("/run/secrets/");
    for (uint32_t i = 0; i < container->secrets.count; i++) {
        const struct bytes entry = container->secrets.at[i].name;
        if (!has_secret_file(m, manifest_split_at_separator(entry, ':').first)) {
            return "\"container.secrets\" names a secret that is not in \"files\"";
        }
    }
    for (uint32_t i = 0; i < container->permissions.count; i++) {
        struct manifest_permissions entry;
        if (manifest_parse_permissions(container->permissions.at[i].name, &entry) &&
            !is_within_a_target(entry.path, &container->mounts) &&
            !(bytes_has_prefix(entry.path, secrets) &&
              has_secret_file(m, bytes_from(entry.path, secrets.len)))) {
            return "a path in \"container.permissions\" must be in a target of "
                   "\"container.mounts\", or be /run/secrets/NAME with a NAME from \"files\"";
        }
    }
    return NULL;
}

static bool fits_probe_command_size_limit(const struct shape_list *args)
{
    size_t size = 0;
    for (uint32_t i = 0; i < args->count; i++) {
        size += args->at[i].name.len + 1;
    }
    return size <= MANIFEST_PROBE_MAX;
}

const char *manifest_validate_container(const struct manifest *m)
{
    const struct manifest_health *health = &m->health;
    if (m->password.given && (!manifest_is_container(m) || manifest_env_password(m).len == 0)) {
        return "\"password\" needs a container, and a \"variable\" that \"env\" sets";
    }
    if (!manifest_is_container(m)) {
        return m->container.given ? "\"container\" needs \"image\" or \"build\""
               : health->worker_after != 0
                   ? "\"health.worker_after\" needs \"image\" or \"build\": use \"listen: none\""
               : health->ready.exec.count > 0 || health->live.exec.count > 0
                   ? "a probe with \"exec\" needs \"image\" or \"build\": use \"run\""
                   : NULL;
    }
    if (m->user.len > 0) {
        return "\"user\" names a user of the node: with an image, use \"container.user\"";
    }
    if (m->run.len > 0 && m->container.args.count > 0) {
        return "\"run\" and \"container.args\" both replace the image's command: use one of them";
    }
    if (m->container.mounts.count > 0 && m->dir.len == 0) {
        return "\"container.mounts\" takes its files from \"dir\": add \"dir: .\"";
    }
    const char *fault = validate_mounted_files(m);
    if (fault != NULL) {
        return fault;
    }
    if (m->listen == MANIFEST_LISTEN_INHERIT || health->ready.notify ||
        (health->watchdog != 0 && health->watchdog != CLK_NEVER)) {
        return "a container cannot use \"listen: inherit\", \"notify\" or \"health.watchdog\"";
    }
    if (m->limit.memory != 0 && m->limit.memory < MEMORY_MIN) {
        return "\"limit.memory\" of a container must be at least 8MiB";
    }
    return fits_probe_command_size_limit(&health->ready.exec) &&
                   fits_probe_command_size_limit(&health->live.exec)
               ? NULL
               : "a probe's \"exec\" exceeds the limit of 8192 bytes";
}
