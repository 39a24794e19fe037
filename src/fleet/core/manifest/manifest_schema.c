/* Defines the schema of a service file: every field, with its type and limits.
 *
 * Field names appear in files and API responses, and field numbers in stored rows, so neither may
 * ever change its meaning. */
#include "access/access_needs.h"
#include "manifest/manifest.h"

#include "cron/cron.h"
#include "level/level.h"
#include "manifest/manifest_container.h"
#include "manifest/manifest_network.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_static.h"
#include "manifest/manifest_volume.h"
#include "route/route.h"
#include "timezone/timezone.h"

enum {
    WORD_MAX = 255,
    PATH_BYTES_MAX = 1024,
    LONG_PATH_MAX = 8192,
    NEED_MAX = 128,
    CORES_MAX = 1024 * 1000, /* in thousandths of a core */
    /* maximum duration; also rejects the value "none", so that sums of durations cannot overflow */
    LONGEST_MS = 7 * 24 * 3600 * 1000,
    MEMORY_MIN = 1024 * 1024
};

/* Limits below feature level 4. */
enum {
    OLD_COMMAND_MAX = 8192,
    OLD_ENV_MAX = 256,
    OLD_VALUE_MAX = 32 * 1024,
    OLD_ITEMS_MAX = 32,
    OLD_ARGS_MAX = 128
};

/* True if `text` has 1 to `max` bytes, all of them from a-z, 0-9 or the string `more`. If
 * `capitals` is set, A-Z is allowed too. */
static bool has_only_name_chars(struct bytes text, size_t max, bool capitals, const char *more)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool letter = (c >= 'a' && c <= 'z') || (capitals && c >= 'A' && c <= 'Z');
        if (!letter && (c < '0' || c > '9') && memchr(more, c, strlen(more)) == NULL) {
            return false;
        }
    }
    return text.len > 0 && text.len <= max;
}

const char *manifest_validate_name(struct bytes text)
{
    bool ok = has_only_name_chars(text, MANIFEST_NAME_MAX, false, "-") && text.data[0] != '-' &&
              text.data[text.len - 1] != '-';
    return ok ? NULL
              : "a name must have 1 to 63 characters from a-z, 0-9 and -, and must not begin or "
                "end with -";
}

static const char *validate_no_nul(struct bytes text)
{
    return bytes_find(text, 0) == text.len ? NULL : "the value must not contain a NUL byte";
}

/* Only containers may use . - : [ ], which manifest_load checks. */
static const char *validate_variable_name(struct bytes text)
{
    bool ok = has_only_name_chars(text, WORD_MAX, true, "_.-:[]") && text.data[0] > ':';
    return ok ? NULL : MANIFEST_VARIABLE_RULE;
}

static const char *validate_secret_reference(struct bytes text)
{
    return bytes_has_prefix(text, MANIFEST_SECRET)
               ? validate_no_nul(text)
               : "a value in files must be a secret, such as secret:shop/key";
}

static const char *validate_released_dependency(struct bytes text)
{
    if (bytes_has_prefix(text, MANIFEST_REGISTRY)) {
        const struct bytes protocol = bytes_from(text, MANIFEST_REGISTRY.len);
        return bytes_eq_str(protocol, "consul") || bytes_eq_str(protocol, "eureka") ||
                       bytes_eq_str(protocol, "zookeeper")
                   ? NULL
                   : "expected registry:consul, registry:eureka, registry:nacos or "
                     "registry:zookeeper";
    }
    bool queue = bytes_has_prefix(text, MANIFEST_QUEUE);
    struct bytes name = bytes_from(text, queue ? MANIFEST_QUEUE.len : 0);
    return has_only_name_chars(name, NEED_MAX, true, "-_.")
               ? NULL
               : "expected a service such as users, or a stream such as queue:orders";
}

static const char *validate_dependency(struct bytes text)
{
    const struct access_need need = access_need_parse(text);
    if (bytes_eq(text, ACCESS_NEED_NACOS)) {
        return NULL;
    }
    if (need.kind < ACCESS_NEED_REGISTER) {
        const bool has_kind = need.kind != ACCESS_NEED_SERVICE || bytes_find(text, ':') == text.len;
        return has_kind
                   ? validate_released_dependency(text)
                   : "expected a service such as users, or queue:STREAM, subject:SUBJECT, "
                     "key:PREFIX, znode:PATH, register:NAME, external:NAME or registry:PROTOCOL";
    }
    return text.len <= ACCESS_NEED_MAX ? access_need_validate(&need)
                                       : "an entry of \"needs\" must have at most 512 bytes";
}

static const char *validate_user_name(struct bytes text)
{
    return has_only_name_chars(text, 32, true, "-_.")
               ? NULL
               : "a user name must have 1 to 32 characters from letters, digits and - _ .";
}

static const char *validate_port_name(struct bytes text)
{
    return has_only_name_chars(text, 32, false, "_") && text.data[0] > '9'
               ? NULL
               : "port numbers are assigned automatically: listen on $PORT and use \"route\" to "
                 "expose it, or name an extra port, such as admin for $PORT_ADMIN";
}

static const char *validate_label_text(struct bytes text)
{
    return has_only_name_chars(text, MANIFEST_NAME_MAX, true, "-_./")
               ? NULL
               : "a label must have 1 to 63 characters from letters, digits and - _ . /";
}

static const char *validate_required_label(struct bytes text)
{
    size_t sign = bytes_find(text, '=');
    bool ok = sign < text.len && validate_label_text(bytes_of(text.data, sign)) == NULL &&
              validate_label_text(bytes_from(text, sign + 1)) == NULL;
    return ok ? NULL : "expected a label and its value, such as disk=ssd";
}

static const char *validate_probe_path(struct bytes text)
{
    bool ok = has_only_name_chars(text, PATH_BYTES_MAX, true, "-._~!$&'()*+,;=:@/?%") &&
              text.data[0] == '/';
    return ok ? NULL : "expected a URL path such as /ready";
}

static const char *validate_metrics_path(struct bytes text)
{
    return validate_probe_path(text) == NULL ? NULL
                                             : "expected a URL path such as /actuator/prometheus";
}

static const char *validate_meta_key(struct bytes text)
{
    if (bytes_has_prefix(text, BYTES_LITERAL("flotilla-")) ||
        bytes_eq_str(text, "container_ports")) {
        return "container_ports and keys that begin with flotilla- are reserved: use another key";
    }
    return has_only_name_chars(text, WORD_MAX, true, "-_./")
               ? NULL
               : "a metadata key must have 1 to 255 characters from letters, digits and - _ . /";
}

static const char *validate_digest(struct bytes text)
{
    bool ok = text.len == 64;
    for (size_t i = 0; i < text.len && ok; i++) {
        ok = memchr("0123456789abcdef", text.data[i], 16) != NULL;
    }
    return ok ? NULL : "expected a SHA-256, as 64 lower-case hexadecimal digits";
}

static const char *validate_probe_host(struct bytes text)
{
    return has_only_name_chars(text, WORD_MAX, true, "-._:[]")
               ? NULL
               : "expected a host name such as shop.example.com, with or without a port";
}

static const char *validate_time_zone(struct bytes text)
{
    return has_only_name_chars(text, MANIFEST_NAME_MAX, true, "/-+_")
               ? NULL
               : "expected an IANA time zone such as Europe/Berlin";
}

static const char *validate_canary_step(struct bytes text)
{
    struct manifest_canary_step step;
    return manifest_parse_canary_step(text, &step) ? NULL
                                                   : "expected a step such as \"25% for 2m\"";
}

static const char *const LISTEN_NAMES[] = {"port", "inherit", "none", NULL};
static const char *const WHEN_NAMES[] = {"always", "on-failure", "never", NULL};
static const char *const SIGNAL_NAMES[] = {"SIGTERM", "SIGINT",  "SIGQUIT", "SIGHUP",
                                           "SIGUSR1", "SIGUSR2", NULL};
static const char *const PROTOCOL_NAMES[] = {"http1", "h2", "http", "tcp", NULL};
static const char *const INIT_NAMES[] = {"true", "false", "auto", NULL};
static const char *const PRIVILEGE_NAMES[] = {"auto", "true", "false", NULL};
static const char *const ORDER_NAMES[] = {"start-first", "stop-first", "auto", NULL};
static const char *const PULL_NAMES[] = {"always", "missing", "never", NULL};
static const char *const LOW_TRAFFIC_NAMES[] = {"promote", "wait", "rollback", NULL};

/* Defines a schema field that is named after its struct member. `part` is the suffix of the
 * struct's name: `_limit` selects struct manifest_limit. */
#define FIELD(part, member, its_number, its_kind)                                                  \
    .name = #member, .number = (its_number), .kind = SHAPE_##its_kind,                             \
    .at = offsetof(struct manifest##part, member)
#define TIME(part, member, its_number, least_ms)                                                   \
    FIELD(part, member, its_number, TIME), .least = (least_ms), .most = LONGEST_MS
#define TEXT(part, member, its_number, its_max)                                                    \
    FIELD(part, member, its_number, TEXT), .most = (its_max), .fault = validate_no_nul
#define PRIVATE .privacy = SHAPE_PRIVATE
#define COMMAND(part, member, its_number)                                                          \
    TEXT(part, member, its_number, MANIFEST_COMMAND_MAX), .was_most = OLD_COMMAND_MAX, PRIVATE
#define ITEMS .items = MANIFEST_ITEMS_MAX, .was_items = OLD_ITEMS_MAX
#define VARIABLES(part, member, its_number)                                                        \
    FIELD(part, member, its_number, MAP), .of = SHAPE_TEXT, .items = MANIFEST_ENV_MAX,             \
        .was_items = OLD_ENV_MAX, .most = MANIFEST_VALUE_MAX, .was_most = OLD_VALUE_MAX,           \
        .form = SHAPE_CASED, .fault = validate_variable_name, .text_fault = validate_no_nul,       \
        .privacy = SHAPE_PRIVATE_VARIABLE
#define THIRD(part, member, its_number, its_kind)                                                  \
    FIELD(part, member, its_number, its_kind), .level = LEVEL_THIRD
#define FOURTH(part, member, its_number, its_kind)                                                 \
    FIELD(part, member, its_number, its_kind), .level = LEVEL_FOURTH
#define ARG_LIST(part, member, its_number)                                                         \
    THIRD(part, member, its_number, TEXTS), .items = MANIFEST_ARGS_MAX, .was_items = OLD_ARGS_MAX, \
        .most = MANIFEST_VALUE_MAX, .was_most = OLD_COMMAND_MAX, .fault = validate_no_nul, PRIVATE
#define LIST(part, member, its_number, its_fault)                                                  \
    THIRD(part, member, its_number, TEXTS), ITEMS, .most = PATH_BYTES_MAX, .fault = (its_fault)

/* clang-format off */
static const struct shape_field LIMIT_FIELDS[] = {
    {FIELD(_limit, cpu, 1, AMOUNT), .most = CORES_MAX},
    {FIELD(_limit, cpu_max, 2, AMOUNT), .least = 10, .most = CORES_MAX},
    {FIELD(_limit, memory, 3, SIZE), .least = MEMORY_MIN, .most = UINT64_C(1) << 46},
    {FIELD(_limit, pids, 4, COUNT), .least = 1, .most = 4 * 1024 * 1024},
    {THIRD(_limit, files, 5, COUNT), .least = 16, .most = 1024 * 1024 * 1024},
    {FIELD(_limit, disk, 6, SIZE), .level = LEVEL_FOURTH, .least = 1024 * 1024, .most = UINT64_C(1) << 50},
};
static const struct shape LIMIT = SHAPE_OF(LIMIT_FIELDS);

static const struct shape_field PLACE_FIELDS[] = {
    {FIELD(_place, spread, 1, TEXT), .fault = validate_label_text},
    {FIELD(_place, require, 2, TEXTS), ITEMS, .fault = validate_required_label},
    {FIELD(_place, per_node, 3, COUNT), .least = 1, .most = MANIFEST_COUNT_MAX},
    {FIELD(_place, replica_group, 4, TEXT), .level = LEVEL_FIFTH, .fault = manifest_validate_name},
};
static const struct shape PLACE = SHAPE_OF(PLACE_FIELDS);

static const struct shape_field PROBE_FIELDS[] = {
    {FIELD(_probe, get, 1, TEXT), .fault = validate_probe_path, .privacy = SHAPE_PRIVATE_QUERY},
    {TEXT(_probe, run, 2, MANIFEST_PROBE_MAX), PRIVATE},
    {FIELD(_probe, notify, 3, FLAG)},
    {TIME(_probe, every, 4, 50)},
    {TIME(_probe, timeout, 5, 10)},
    {FIELD(_probe, fails, 6, COUNT), .least = 1, .most = 1000},
    {THIRD(_probe, host, 7, TEXT), .fault = validate_probe_host},
    {ARG_LIST(_probe, exec, 8)},
    {THIRD(_probe, grpc, 9, FLAG)},
    {THIRD(_probe, service, 10, TEXT), .most = WORD_MAX, .fault = validate_no_nul},
};
static const struct shape PROBE = SHAPE_OF(PROBE_FIELDS);

static const struct shape_field HEALTH_FIELDS[] = {
    {FIELD(_health, ready, 1, PART), .part = &PROBE,
     .given = offsetof(struct manifest_health, ready.given)},
    {FIELD(_health, live, 2, PART), .part = &PROBE,
     .given = offsetof(struct manifest_health, live.given)},
    {TIME(_health, start, 3, 100)},
    {TIME(_health, watchdog, 4, 100)},
    {TIME(_health, worker_after, 10, 100), .level = LEVEL_FOURTH},
};
static const struct shape HEALTH = SHAPE_OF(HEALTH_FIELDS);

static const struct shape_field RESTART_FIELDS[] = {
    {FIELD(_restart, when, 1, CHOICE), .names = WHEN_NAMES},
    {FIELD(_restart, budget, 2, COUNT), .most = 100},
    {TIME(_restart, within, 3, 1000)},
};
static const struct shape RESTART = SHAPE_OF(RESTART_FIELDS);

static const struct shape_field STOP_FIELDS[] = {
    {TIME(_stop, drain, 1, 0)},
    {FIELD(_stop, signal, 2, CHOICE), .names = SIGNAL_NAMES},
    {TIME(_stop, grace, 3, 0)},
    {TIME(_stop, delay, 4, 0), .level = LEVEL_FOURTH},
};
static const struct shape STOP = SHAPE_OF(STOP_FIELDS);

static const struct shape_field TEST_FIELDS[] = {
    {COMMAND(_test, gate, 1)},
    {COMMAND(_test, smoke, 2)},
    {TIME(_test, timeout, 3, 100)},
};
static const struct shape TEST = SHAPE_OF(TEST_FIELDS);

static const struct shape_field TARGET_FIELDS[] = {
    {FIELD(_targets, inflight, 1, COUNT), .least = 1, .most = 1000000},
    {FIELD(_targets, rps, 2, COUNT), .least = 1, .most = 10000000},
    {FIELD(_targets, cpu, 3, SHARE), .least = 10, .most = 1000},
    {FIELD(_targets, queue, 4, TEXT), .most = 2 * WORD_MAX + 1, .fault = validate_no_nul},
    {TIME(_targets, behind, 5, 100)},
    {TEXT(_targets, query, 6, MANIFEST_QUERY_MAX)},
    {FIELD(_targets, each, 7, AMOUNT), .least = 1},
};
static const struct shape TARGETS = SHAPE_OF(TARGET_FIELDS);

static const struct shape_field SCALE_FIELDS[] = {
    {FIELD(_scale, min, 1, COUNT), .most = MANIFEST_COUNT_MAX},
    {FIELD(_scale, max, 2, COUNT), .least = 1, .most = MANIFEST_COUNT_MAX},
    {FIELD(_scale, on, 3, PART), .part = &TARGETS},
    {FIELD(_scale, window, 4, TIME), .least = 1000, .most = 600000},
    {FIELD(_scale, patience, 5, TIME), .most = 3600000},
    {TIME(_scale, idle, 6, 100)},
    {FIELD(_scale, hold, 7, TIME), .least = 100, .most = 600000},
    {FIELD(_scale, held, 8, COUNT), .least = 1, .most = 100000},
};
static const struct shape SCALE = SHAPE_OF(SCALE_FIELDS);

static const struct shape_field FAIL_FIELDS[] = {
    {FIELD(_fail, errors, 1, SHARE), .most = 1000},
    {TIME(_fail, p99, 2, 1)},
    {FIELD(_fail, restarts, 3, COUNT), .most = 1000},
    {FIELD(_fail, new_logs, 4, FLAG)},
    {TEXT(_fail, query, 5, MANIFEST_QUERY_MAX)},
};
static const struct shape FAIL = SHAPE_OF(FAIL_FIELDS);

static const struct shape_field ROLLOUT_FIELDS[] = {
    {FIELD(_rollout, steps, 1, TEXTS), .items = MANIFEST_STEPS_MAX, .was_items = 16,
     .fault = validate_canary_step},
    {FIELD(_rollout, fail, 2, PART), .part = &FAIL},
    {FIELD(_rollout, low_traffic, 3, CHOICE), .names = LOW_TRAFFIC_NAMES},
    {TIME(_rollout, hold_max, 4, 0)},
    {TIME(_rollout, healthy, 5, 0)},
    {TIME(_rollout, deadline, 6, 1000)},
    {FIELD(_rollout, batch, 7, SHARE), .least = 1, .most = 1000},
    {TIME(_rollout, watch, 8, 0)},
    {FIELD(_rollout, warm, 9, SHARE), .most = 1000},
    {THIRD(_rollout, sticky, 10, FLAG)},
    {FOURTH(_rollout, order, 11, CHOICE), .names = ORDER_NAMES, .most = MANIFEST_ORDER_UNSET - 1},
    {TIME(_rollout, verify_timeout, 12, 100), .level = LEVEL_FIFTH},
};
static const struct shape ROLLOUT = SHAPE_OF(ROLLOUT_FIELDS);

static const struct shape_field JOB_FIELDS[] = {
    {FIELD(_job, schedule, 1, TEXT), .most = WORD_MAX, .fault = cron_validation_error},
    {FIELD(_job, count, 2, COUNT), .least = 1, .most = MANIFEST_COUNT_MAX},
    {FIELD(_job, each_node, 3, FLAG)},
    {FIELD(_job, parallel, 4, COUNT), .least = 1, .most = MANIFEST_COUNT_MAX},
    {FIELD(_job, retries, 5, COUNT), .most = MANIFEST_RETRIES_MAX, .was_most = 10},
    {TIME(_job, timeout, 6, 100)},
    {THIRD(_job, timezone, 7, TEXT), .fault = validate_time_zone},
};
static const struct shape JOB = SHAPE_OF(JOB_FIELDS);

static const struct shape_field BUILD_FIELDS[] = {
    {TEXT(_build, context, 1, LONG_PATH_MAX)},
    {TEXT(_build, file, 2, LONG_PATH_MAX)},
    {FIELD(_build, target, 3, TEXT), .most = WORD_MAX, .fault = validate_no_nul},
    {VARIABLES(_build, args, 4)},
};
static const struct shape BUILD = SHAPE_OF(BUILD_FIELDS);

static const struct shape_field CONTAINER_FIELDS[] = {
    {ARG_LIST(_container, entrypoint, 1)},
    {ARG_LIST(_container, args, 2)},
    {FIELD(_container, user, 3, TEXT), .most = WORD_MAX, .fault = validate_no_nul},
    {FIELD(_container, workdir, 4, TEXT), .most = PATH_BYTES_MAX, .fault = manifest_validate_workdir},
    {FIELD(_container, read_only, 5, FLAG)},
    {LIST(_container, tmpfs, 6, manifest_validate_tmpfs)},
    {FIELD(_container, shm_size, 7, SIZE), .least = MEMORY_MIN, .most = UINT64_C(1) << 46},
    {LIST(_container, cap_add, 8, manifest_validate_cap_add)},
    {LIST(_container, cap_drop, 9, manifest_validate_cap_drop)},
    {FIELD(_container, ulimits, 10, MAP), .of = SHAPE_TEXT, .items = OLD_ITEMS_MAX,
     .most = WORD_MAX, .fault = manifest_validate_ulimit_name, .text_fault = manifest_validate_ulimit},
    {LIST(_container, hosts, 11, manifest_validate_hosts)},
    {LIST(_container, mounts, 12, manifest_validate_mount)},
    {FOURTH(_container, hostname, 13, TEXT), .most = MANIFEST_NAME_MAX, .fault = manifest_validate_hostname},
    {FOURTH(_container, volumes, 14, TEXTS), .items = MANIFEST_VOLUMES_MAX, .most = PATH_BYTES_MAX,
     .fault = manifest_validate_anonymous_volume},
    {FOURTH(_container, init, 20, CHOICE), .names = INIT_NAMES},
    {FOURTH(_container, healthcheck, 21, FLAG)},
    {FOURTH(_container, port_variables, 22, FLAG)},
    {FOURTH(_container, stdin_open, 30, FLAG)},
    {FOURTH(_container, permissions, 40, TEXTS), .items = MANIFEST_PERMISSIONS_MAX, .most = LONG_PATH_MAX,
     .fault = manifest_validate_permissions},
    {FOURTH(_container, keep_permissions, 41, FLAG)},
    {FOURTH(_container, secrets, 42, TEXTS), .items = MANIFEST_ITEMS_MAX, .most = PATH_BYTES_MAX,
     .fault = manifest_validate_secret_mount},
    {FOURTH(_container, no_new_privileges, 43, CHOICE), .names = PRIVILEGE_NAMES},
    {FIELD(_container, internal, 50, FLAG), .level = LEVEL_SIXTH},
};
static const struct shape CONTAINER = SHAPE_OF(CONTAINER_FIELDS);

static const struct shape_field GATEWAY_FIELDS[] = {
    {FIELD(_gateway, timeout, 1, TIME), .least = 1},
    {FIELD(_gateway, try_timeout, 2, TIME), .least = 1},
    {FIELD(_gateway, idle_timeout, 3, TIME), .least = 1},
    {FIELD(_gateway, tunnel_timeout, 4, TIME), .least = 1},
    {FIELD(_gateway, body_timeout, 5, TIME), .least = 1, .most = 86400000},
};
static const struct shape GATEWAY = SHAPE_OF(GATEWAY_FIELDS);

static const struct shape_field STATIC_FIELDS[] = {
    {FIELD(_static, spa, 1, FLAG)},
    {FIELD(_static, base, 2, TEXT), .most = MANIFEST_STATIC_PATH_MAX,
     .fault = manifest_validate_static_path},
    {FIELD(_static, immutable, 3, TEXTS), .items = MANIFEST_IMMUTABLE_MAX, .was_items = 16,
     .most = MANIFEST_STATIC_PATH_MAX, .fault = manifest_validate_static_path},
};
static const struct shape STATIC = SHAPE_OF(STATIC_FIELDS);

static const struct shape_field BACKUP_FIELDS[] = {
    {TEXT(_backup, prepare, 1, OLD_COMMAND_MAX), PRIVATE},
    {TEXT(_backup, dump, 2, OLD_COMMAND_MAX), PRIVATE},
    {TEXT(_backup, restore, 3, OLD_COMMAND_MAX), PRIVATE},
    {FIELD(_backup, staged, 4, TEXTS), .items = MANIFEST_VOLUMES_MAX, .most = MANIFEST_NAME_MAX,
     .fault = manifest_validate_name},
    {FIELD(_backup, skip, 5, FLAG), .level = LEVEL_FIFTH},
    {TEXT(_backup, verify, 6, OLD_COMMAND_MAX), .level = LEVEL_FIFTH, PRIVATE},
    {FIELD(_backup, covers, 7, TEXTS), .level = LEVEL_FIFTH, .items = OLD_ITEMS_MAX,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_covered_path},
    {FIELD(_backup, scratch, 8, FLAG), .level = LEVEL_FIFTH},
};
static const struct shape BACKUP = SHAPE_OF(BACKUP_FIELDS);

static const struct shape_field PASSWORD_FIELDS[] = {
    {FIELD(_password, variable, 1, TEXT), .fault = validate_variable_name},
    {TEXT(_password, apply, 2, OLD_COMMAND_MAX), PRIVATE},
};
static const struct shape PASSWORD = SHAPE_OF(PASSWORD_FIELDS);

static const struct shape_field VOLUME_GROUP_FIELDS[] = {
    {FIELD(_volume_group, volumes, 1, TEXTS), .items = MANIFEST_ITEMS_MAX, .fault = manifest_validate_name},
    {FIELD(_volume_group, require, 2, TEXTS), .items = MANIFEST_ITEMS_MAX, .most = PATH_BYTES_MAX,
     .fault = validate_no_nul},
    {FIELD(_volume_group, memory, 3, SIZE), .least = 1},
    {FIELD(_volume_group, cpu, 4, AMOUNT), .least = 1},
};
static const struct shape VOLUME_GROUP = SHAPE_OF(VOLUME_GROUP_FIELDS);

static const struct shape_field FIELDS[] = {
    {FIELD(, name, 1, TEXT), .fault = manifest_validate_name},
    {COMMAND(, run, 2)},
    {TEXT(, dir, 3, LONG_PATH_MAX)},
    {FIELD(, ignore, 4, TEXTS), ITEMS, .most = WORD_MAX, .fault = validate_no_nul},
    {VARIABLES(, env, 5)},
    {FIELD(, files, 6, MAP), .of = SHAPE_TEXT, ITEMS, .most = OLD_VALUE_MAX,
     .fault = validate_variable_name, .text_fault = validate_secret_reference},
    {FOURTH(, needs, 7, TEXTS), ITEMS, .fault = validate_dependency,
     .was_fault = validate_released_dependency},
    {FIELD(, user, 8, TEXT), .fault = validate_user_name},
    {FIELD(, listen, 9, CHOICE), .names = LISTEN_NAMES},
    {FIELD(, ports, 10, TEXTS), .items = MANIFEST_PORTS_MAX - 1, .was_items = 7,
     .form = SHAPE_LOWER, .fault = validate_port_name},
    {FIELD(, tags, 11, TEXTS), ITEMS, .most = WORD_MAX, .fault = validate_no_nul},
    {THIRD(, route, 12, TEXTS), .items = ROUTE_MATCH_MAX, .was_items = ROUTE_WAS_ITEMS_MAX,
     .form = SHAPE_LOWER_HOST,
     .fault = route_match_fault, .was_fault = route_match_was_fault},
    {FIELD(, exclusive, 13, FLAG)},
    {TIME(, lease, 14, 1000)},
    {FIELD(, limit, 15, PART), .part = &LIMIT},
    {FIELD(, place, 16, PART), .part = &PLACE},
    {FIELD(, health, 17, PART), .part = &HEALTH},
    {FIELD(, restart, 18, PART), .part = &RESTART},
    {FIELD(, stop, 19, PART), .part = &STOP},
    {FIELD(, test, 20, PART), .part = &TEST},
    {FIELD(, scale, 21, PART), .part = &SCALE},
    {FIELD(, rollout, 22, PART), .part = &ROLLOUT},
    {FIELD(, job, 23, PART), .part = &JOB, .given = offsetof(struct manifest, job.given)},
    {THIRD(, image, 24, TEXT), .most = PATH_BYTES_MAX, .fault = validate_no_nul},
    {THIRD(, image_blobs, 25, TEXTS), .items = MANIFEST_BLOBS_MAX, .fault = validate_digest},
    {THIRD(, build, 26, PART), .part = &BUILD, .given = offsetof(struct manifest, build.given)},
    {THIRD(, container, 27, PART), .part = &CONTAINER,
     .given = offsetof(struct manifest, container.given)},
    {THIRD(, volumes, 28, TEXTS), .items = MANIFEST_VOLUMES_MAX, .was_items = 8,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_volume},
    {THIRD(, writable, 29, TEXTS), .items = MANIFEST_WRITABLE_MAX, .was_items = 16,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_writable},
    {THIRD(, port, 30, COUNT), .least = 1, .most = UINT16_MAX},
    {THIRD(, expose, 31, TEXTS), .items = MANIFEST_CONTAINER_PORTS_MAX, .was_items = OLD_ITEMS_MAX,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_expose},
    {LIST(, publish, 32, manifest_validate_publish)},
    {LIST(, aliases, 33, manifest_validate_alias)},
    {COMMAND(, release, 34), .level = LEVEL_THIRD},
    {.name = "static", .number = 50, .kind = SHAPE_PART, .at = offsetof(struct manifest, site),
     .level = LEVEL_THIRD, .part = &STATIC, .given = offsetof(struct manifest, site.given)},
    {THIRD(, gateway, 60, PART), .part = &GATEWAY, .given = offsetof(struct manifest, gateway.given)},
    {THIRD(, protocol, 70, CHOICE), .names = PROTOCOL_NAMES},
    {THIRD(, auth, 80, TEXT), .form = SHAPE_LOWER, .fault = route_id_fault},
    {FIELD(, backup, 85, PART), .level = LEVEL_FOURTH, .part = &BACKUP,
     .given = offsetof(struct manifest, backup.given)},
    {FIELD(, meta, 95, MAP), .level = LEVEL_FOURTH, .of = SHAPE_TEXT, .form = SHAPE_CASED,
     .items = MANIFEST_META_MAX, .most = MANIFEST_META_VALUE_MAX, .fault = validate_meta_key,
     .text_fault = validate_no_nul},
    {FIELD(, metrics, 96, TEXT), .level = LEVEL_FOURTH, .fault = validate_metrics_path},
    {FOURTH(, project, 100, TEXT), .fault = manifest_validate_project_name},
    {FOURTH(, short_name, 101, TEXT), .fault = manifest_validate_name},
    {FOURTH(, external_volumes, 102, TEXTS), .items = MANIFEST_VOLUMES_MAX,
     .fault = manifest_validate_name},
    {FOURTH(, sidecar_of, 110, TEXT), .fault = manifest_validate_name},
    {FOURTH(, sidecar_waits, 111, FLAG)},
    {FOURTH(, project_names, 120, TEXTS), .items = 8 * MANIFEST_ITEMS_MAX, .most = PATH_BYTES_MAX,
     .fault = manifest_validate_project_name_entry},
    {FOURTH(, proxy_protocol, 121, TEXTS), ITEMS, .fault = manifest_validate_proxy_protocol},
    {FOURTH(, loopback_ports, 122, TEXTS), ITEMS, .fault = manifest_validate_expose},
    {FOURTH(, image_digest, 140, TEXT), .fault = validate_digest},
    {FOURTH(, pull, 141, CHOICE), .names = PULL_NAMES},
    {FOURTH(, seed, 142, MAP), .of = SHAPE_TEXT, .form = SHAPE_CASED, .items = MANIFEST_VOLUMES_MAX,
     .most = LONG_PATH_MAX, .fault = manifest_validate_name, .text_fault = validate_no_nul},
    {FOURTH(, image_capabilities, 143, FLAG)},
    {FOURTH(, prepare, 150, TEXTS), PRIVATE, .items = MANIFEST_ITEMS_MAX, .most = MANIFEST_COMMAND_MAX,
     .fault = validate_no_nul},
    {FOURTH(, gitignore, 151, FLAG)},
    {FOURTH(, include, 152, TEXTS), .items = MANIFEST_ITEMS_MAX, .most = WORD_MAX, .fault = validate_no_nul},
    {FOURTH(, private_paths, 153, TEXTS), .items = ROUTE_PRIVATE_PATHS_MAX, .fault = route_private_path_fault},
    {FOURTH(, withhold_registration, 170, FLAG)},
    {FIELD(, expand_env, 171, FLAG), .level = LEVEL_FIFTH},
    {FIELD(, private_tmp, 172, FLAG), .level = LEVEL_FIFTH},
    {FIELD(, isolated, 173, FLAG), .level = LEVEL_FIFTH},
    {FIELD(, environment, 174, TEXT), .level = LEVEL_FIFTH, .fault = manifest_validate_name},
    {FIELD(, offer, 175, TEXTS), .level = LEVEL_FIFTH, .items = MANIFEST_ITEMS_MAX,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_offer},
    {FIELD(, shareable_volumes, 180, TEXTS), .level = LEVEL_FIFTH, .items = MANIFEST_VOLUMES_MAX,
     .fault = manifest_validate_name},
    /* Not below `rollout`, which scripts append to the files of `flotilla init`. */
    {.name = "adaptive_rollout", .number = 181, .kind = SHAPE_FLAG, .level = LEVEL_FIFTH,
     .at = offsetof(struct manifest, rollout.adaptive)},
    {.name = "verify_route", .number = 182, .kind = SHAPE_FLAG, .level = LEVEL_FIFTH,
     .at = offsetof(struct manifest, rollout.verify)},
    {FIELD(, edition, 190, COUNT), .level = LEVEL_SIXTH, .least = 1, .most = 2},
    {FIELD(, preview, 191, FLAG), .level = LEVEL_SIXTH},
    {FIELD(, expires, 192, TIME), .level = LEVEL_SIXTH, .least = 1000,
     .most = UINT64_C(365) * 24 * 3600 * 1000},
    {FIELD(, password, 193, PART), .level = LEVEL_SIXTH, .part = &PASSWORD,
     .given = offsetof(struct manifest, password.given)},
    {FIELD(, disposable, 196, TEXTS), .level = LEVEL_SIXTH, .items = MANIFEST_ITEMS_MAX,
     .most = PATH_BYTES_MAX, .fault = manifest_validate_disposable},
    {FIELD(, borrowed_needs, 198, TEXTS), .level = LEVEL_SIXTH, .items = MANIFEST_ITEMS_MAX,
     .fault = validate_dependency},
    {VARIABLES(, variables, 199), .level = LEVEL_SIXTH},
    {FOURTH(, volume_group, 200, PART), .part = &VOLUME_GROUP,
     .given = offsetof(struct manifest, volume_group.given)},
    {THIRD(, timezone_rules, MANIFEST_RULES_FIELD, TEXT), .most = TIMEZONE_RULES_MAX,
     .fault = timezone_validation_error},
};
/* clang-format on */

const struct shape MANIFEST_SHAPE = SHAPE_OF(FIELDS);

const char *manifest_field_key(const struct shape_field *field)
{
    return bytes_eq_str(bytes_of_str(field->name), MANIFEST_WINDOW_FIELD) ? MANIFEST_WINDOW_KEY
                                                                          : field->name;
}
