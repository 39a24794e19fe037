/* Settings: commands, rows and the table of known names.
 *
 * Place: core; see setting.h.
 * Body of put: version u8 = 1 or 3 | name blob | value blob; of remove: version u8 = 1 | name blob.
 * A put of version 3 may end with another blob, the value that the setting must have.
 * Body of create: version u8 = 4 | name blob | value blob.
 * Row: TABLE_SETTINGS name -> version u8 = 1 | modify u64 | value blob. */
#include "setting/setting.h"

#include "check/check.h"
#include "setting/setting_create.h"
#include "text/text.h"

enum {
    ROW_VERSION = 1,
    LARGE_BODY_VERSION = 3, /* a put whose value may have SETTING_LARGE_MAX bytes */
    CREATE_BODY_VERSION = 4
};

static const struct setting_info infos[SETTING_COUNT] = {
    [SETTING_TOMBSTONES_MAX] =
        {
            .name = "tombstones.max",
            .help = "Maximum number of tombstones kept for blocking queries; the oldest are "
                    "dropped first.",
            .fallback = 16384,
            .min = 64,
            .max = 1000000,
        },
    [SETTING_TOMBSTONES_AGE_MS] =
        {
            .name = "tombstones.age_ms",
            .help = "Age in milliseconds after which a tombstone may be dropped.",
            .fallback = 24ull * 3600 * 1000,
            .min = 60ull * 1000,
            .max = 365ull * 24 * 3600 * 1000,
        },
    [SETTING_GROUPS] =
        {
            .name = "groups.count",
            .help = "Desired number of data groups; lowering it does not remove groups.",
            .fallback = 8,
            .min = 0,
            .max = 4000,
        },
    [SETTING_GROUP_REPLICAS] =
        {
            .name = "groups.replicas",
            .help = "Replicas per data group; 2 counts as 1, and 4 as 3.",
            .fallback = 3,
            .min = 1,
            .max = 5,
        },
    [SETTING_GROUP_PATIENCE_MS] =
        {
            .name = "groups.patience_ms",
            .help =
                "Milliseconds after which the replicas of an unreachable node move to other nodes.",
            .fallback = 10ull * 60 * 1000,
            .min = 1000,
            .max = 7ull * 24 * 3600 * 1000,
        },
    [SETTING_ZOOKEEPER_FRESH] =
        {
            .name = "zookeeper.fresh_reads",
            .help = "1: ZooKeeper reads are linearizable; 0: they are served from the local node.",
            .fallback = 0,
            .min = 0,
            .max = 1,
        },
    [SETTING_INSTANCES_ROOT] =
        {
            .name = "zookeeper.instances",
            .help = "Path whose znodes are service instances in the format of Curator, Spring "
                    "Cloud and Dubbo applications; empty: disabled.",
            .path = "/services",
        },
    [SETTING_PROVIDERS_ROOT] =
        {
            .name = "zookeeper.providers",
            .help = "Path under which Dubbo registers interface providers; empty: disabled.",
            .path = "/dubbo",
        },
    [SETTING_MIRROR_SPRING] =
        {
            .name = "zookeeper.mirror.spring",
            .help = "Path under which Consul and Eureka instances are mirrored as znodes for "
                    "Spring Cloud ZooKeeper; empty: disabled.",
            .path = "",
        },
    [SETTING_MIRROR_DUBBO] =
        {
            .name = "zookeeper.mirror.dubbo",
            .help = "Path under which instances with Dubbo metadata are mirrored for Dubbo "
                    "applications.",
            .path = "",
        },
    [SETTING_MIRROR_PLAIN] =
        {
            .name = "zookeeper.mirror.plain",
            .help =
                "Path under which instances are mirrored in Curator's layout without a payload.",
            .path = "",
        },
    [SETTING_FLAP_FAILURES] =
        {
            .name = "flapping.failures",
            .help = "Failures within the window after which a flapping instance is held out of "
                    "rotation; 0: disabled.",
            .fallback = 10,
            .min = 0,
            .max = SETTING_FLAP_FAILURES_MAX,
        },
    [SETTING_FLAP_WINDOW_MS] =
        {
            .name = "flapping.window_ms",
            .help = "Window in milliseconds within which failures count as flapping.",
            .fallback = 5ull * 60 * 1000,
            .min = 1000,
            .max = 24ull * 3600 * 1000,
        },
    [SETTING_FLAP_HOLD_MS] =
        {
            .name = "flapping.hold_ms",
            .help = "Duration of the first hold in milliseconds; each further hold doubles it, up "
                    "to 16 times.",
            .fallback = 30ull * 1000,
            .min = 1000,
            .max = 3600ull * 1000,
        },
    [SETTING_SHOW_EJECTED] =
        {
            .name = "services.show_ejected",
            .help =
                "1: instances that the gateways eject are reported as ejected in every protocol.",
            .fallback = 0,
            .min = 0,
            .max = 1,
        },
    [SETTING_SESSION_TTL_MIN_MS] =
        {
            .name = "sessions.ttl_min_ms",
            .help = "Minimum TTL of a Consul session in milliseconds.",
            .fallback = 10ull * 1000,
            .min = 100,
            .max = 24ull * 3600 * 1000,
        },
    [SETTING_DEREGISTER_MIN_MS] =
        {
            .name = "checks.deregister_min_ms",
            .help = "Minimum DeregisterCriticalServiceAfter of a check in milliseconds.",
            .fallback = 60ull * 1000,
            .min = 100,
            .max = 24ull * 3600 * 1000,
        },
    [SETTING_QUEUE_MIN_REPLICAS] =
        {
            .name = "queue.min_replicas",
            .help = "Minimum replicas per stream if the cluster has enough nodes, even if the "
                    "client requests fewer; 2 counts as 3, and 4 as 5.",
            .fallback = 3,
            .min = 1,
            .max = 5,
        },
    [SETTING_FLEET_LOST_MS] =
        {
            .name = "fleet.lost_ms",
            .help =
                "Milliseconds after which the instances of an unreachable node are rescheduled.",
            .fallback = 15000,
            .min = 2000,
            .max = 86400000,
        },
    [SETTING_ENCRYPTION] =
        {
            .name = SETTING_OF_NETWORK "encryption",
            .help = "1: service traffic moves into the WireGuard tunnel once all nodes have tested "
                    "it; 2: it has moved; 0: off.",
            .max = 2,
        },
    [SETTING_PRIVATE_API] =
        {
            .name = SETTING_OF_NETWORK "private_api",
            .help = "1: with ACLs, the API tells remote clients without a token only that the "
                    "node is alive; 0: they use the anonymous token.",
            .max = 1,
        },
    [SETTING_FLEET_REBALANCE] =
        {
            .name = "fleet.rebalance",
            .help = "1: instances of deployed services move to nodes that join or return; 0: off.",
            .fallback = 1,
            .min = 0,
            .max = 1,
        },
};

const struct setting_info *setting_info(enum setting_id id)
{
    CHECK(id < SETTING_COUNT);
    return &infos[id];
}

/* What apply demands of a name: syntax only. */
static bool name_ok(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool ok = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_' || c == '.';
        if (!ok) {
            return false;
        }
    }
    return name.len > 0 && name.len <= SETTING_NAME_MAX;
}

static enum err check_number(const struct setting_info *info, struct bytes value,
                             const char **ret_reason)
{
    uint64_t number = 0;
    if (text_parse_u64(value, &number) != ERR_OK) {
        *ret_reason = "the value must be a whole number, or a duration such as 30s for a setting "
                      "in milliseconds";
        return ERR_BAD_INPUT;
    }
    if (number < info->min || number > info->max) {
        *ret_reason = "the value is out of the setting's range";
        return ERR_TOO_LARGE;
    }
    return ERR_OK;
}

/* Empty, or "/a/b". */
static bool path_ok(struct bytes value)
{
    bool ok = value.len == 0 || (value.len > 1 && value.data[0] == '/');
    for (size_t i = 0; ok && i < value.len; i++) {
        bool slash = value.data[i] == '/';
        bool ends = i + 1 == value.len || value.data[i + 1] == '/';
        ok = value.data[i] > ' ' && value.data[i] != 0x7f && !(slash && ends);
    }
    return ok && value.len <= SETTING_VALUE_MAX;
}

enum err setting_check(struct bytes name, struct bytes value, const char **ret_reason)
{
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        if (!bytes_eq_str(name, infos[i].name)) {
            continue;
        }
        if (infos[i].path == NULL) {
            return check_number(&infos[i], value, ret_reason);
        }
        *ret_reason = "the value must be empty or a path such as \"/services\"";
        return path_ok(value) ? ERR_OK : ERR_BAD_INPUT;
    }
    *ret_reason = "unknown setting";
    return ERR_NOT_FOUND;
}

static enum err limits(uint8_t version, struct bytes name, struct bytes value)
{
    if (!name_ok(name)) {
        return name.len > SETTING_NAME_MAX ? ERR_TOO_LARGE : ERR_BAD_INPUT;
    }
    const size_t max = version >= LARGE_BODY_VERSION ? SETTING_LARGE_MAX : SETTING_VALUE_MAX;
    return value.len > max ? ERR_TOO_LARGE : ERR_OK;
}

static enum err encode_put(uint8_t version, struct bytes name, struct bytes value, struct buf *to)
{
    TRY(limits(version, name, value));
    struct writer w = writer_of(to);
    write_u8(&w, version);
    write_blob(&w, name);
    write_blob(&w, value);
    return w.err;
}

enum err setting_put_encode(struct bytes name, struct bytes value, struct buf *to)
{
    return encode_put(APPLY_BODY_VERSION, name, value, to);
}

enum err setting_put_large_encode(struct bytes name, struct bytes value, struct buf *to)
{
    return encode_put(LARGE_BODY_VERSION, name, value, to);
}

enum err setting_replace_encode(struct bytes name, struct bytes previous, struct bytes value,
                                struct buf *to)
{
    TRY(setting_put_large_encode(name, value, to));
    struct writer w = writer_of(to);
    write_blob(&w, previous);
    return w.err;
}

enum err setting_create_encode(struct bytes name, struct bytes value, struct buf *to)
{
    return encode_put(CREATE_BODY_VERSION, name, value, to);
}

enum err setting_remove_encode(struct bytes name, struct buf *to)
{
    enum err err = limits(APPLY_BODY_VERSION, name, (struct bytes){NULL, 0});
    if (err != ERR_OK) {
        return err;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, name);
    return w.err;
}

static enum err row_value(struct bytes row, struct bytes *ret_value)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    (void)read_u64(&r);
    *ret_value = read_blob(&r, SETTING_LARGE_MAX);
    return version == ROW_VERSION && apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

enum err setting_again_encode(struct bytes name, struct bytes row, struct buf *to)
{
    struct bytes value;
    enum err err = row_value(row, &value);
    if (err != ERR_OK || limits(LARGE_BODY_VERSION, name, value) != ERR_OK) {
        return ERR_CORRUPT;
    }
    return value.len > SETTING_VALUE_MAX ? setting_put_large_encode(name, value, to)
                                         : setting_put_encode(name, value, to);
}

enum err setting_store(struct apply *a, struct bytes name, struct bytes value)
{
    buf_clear(a->record);
    struct writer w = writer_of(a->record);
    write_u8(&w, ROW_VERSION);
    write_u64(&w, a->index);
    write_blob(&w, value);
    if (w.err != ERR_OK) {
        return w.err;
    }
    a->result->value = 1;
    return apply_put(a, TABLE_SETTINGS, name, buf_bytes(a->record));
}

static enum err apply_setting_remove(struct apply *a, struct bytes name)
{
    struct bytes row;
    enum err err = table_get(a->txn, TABLE_SETTINGS, name, &row);
    if (err == ERR_NOT_FOUND) {
        return apply_refuse_about(a, ERR_NOT_FOUND, "the setting is not set", name);
    }
    if (err != ERR_OK) {
        return err;
    }
    a->result->value = 1;
    return apply_delete(a, TABLE_SETTINGS, name);
}

static enum err apply_setting_replace(struct apply *a, struct bytes name, struct bytes previous,
                                      struct bytes value)
{
    struct bytes stored = {NULL, 0};
    const enum err err = setting_text(a->txn, name, &stored);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return err == ERR_OK && bytes_eq(stored, previous)
               ? setting_store(a, name, value)
               : apply_refuse_about(a, ERR_CONFLICT, "the setting has changed", name);
}

enum err setting_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    if (kind != SETTING_CMD_PUT && kind != SETTING_CMD_REMOVE) {
        return ERR_UNSUPPORTED;
    }
    struct reader r;
    uint8_t version = 0;
    const uint8_t newest = kind == SETTING_CMD_PUT ? LARGE_BODY_VERSION : APPLY_BODY_VERSION;
    enum err err = apply_body_open_up_to(newest, body, &r, &version);
    if (err != ERR_OK) {
        return err;
    }
    if (version > APPLY_BODY_VERSION && version < LARGE_BODY_VERSION) {
        return ERR_UNSUPPORTED;
    }
    struct bytes name = read_blob(&r, body.len);
    struct bytes value = kind == SETTING_CMD_PUT ? read_blob(&r, body.len) : (struct bytes){0};
    const bool replaces = version == LARGE_BODY_VERSION && reader_left(&r) > 0;
    struct bytes previous = replaces ? read_blob(&r, body.len) : (struct bytes){0};
    if (!apply_body_whole(&r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the setting command is malformed");
    }
    err = limits(version, name, value);
    if (err != ERR_OK) {
        return apply_refuse(a, err, "the setting's name or value is not allowed");
    }
    if (replaces) {
        return apply_setting_replace(a, name, previous, value);
    }
    return kind == SETTING_CMD_PUT ? setting_store(a, name, value) : apply_setting_remove(a, name);
}

enum err setting_create_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    struct bytes stored;
    uint8_t version = 0;
    (void)kind;
    TRY(apply_body_open_up_to(CREATE_BODY_VERSION, body, &r, &version));
    const struct bytes name = read_blob(&r, body.len);
    const struct bytes value = read_blob(&r, body.len);
    if (version != CREATE_BODY_VERSION || !apply_body_whole(&r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the setting command is malformed");
    }
    enum err err = limits(version, name, value);
    if (err != ERR_OK) {
        return apply_refuse(a, err, "the setting's name or value is not allowed");
    }
    err = setting_text(a->txn, name, &stored);
    return err == ERR_NOT_FOUND ? setting_store(a, name, value) : err;
}

enum err setting_store_u64(struct apply *a, enum setting_id id, uint64_t value)
{
    struct err_note text = {{0}};
    CHECK(value <= setting_info(id)->max);
    (void)err_note_set(&text, ERR_OK, "%llu", (unsigned long long)value);
    return setting_store(a, bytes_of_str(setting_info(id)->name), bytes_of_str(text.text));
}

enum err setting_text(struct table_txn *txn, struct bytes name, struct bytes *ret_text)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_SETTINGS, name, &row);
    return err == ERR_OK ? row_value(row, ret_text) : err;
}

enum err setting_path(struct table_txn *txn, enum setting_id id, struct bytes *ret_path)
{
    const struct setting_info *info = setting_info(id);
    struct bytes text;
    CHECK(info->path != NULL);
    enum err err = setting_text(txn, bytes_of_str(info->name), &text);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && !path_ok(text))) {
        *ret_path = bytes_of_str(info->path);
        return ERR_OK;
    }
    if (err == ERR_OK) {
        *ret_path = text;
    }
    return err;
}

enum err setting_u64(struct table_txn *txn, enum setting_id id, uint64_t *ret_value)
{
    const struct setting_info *info = setting_info(id);
    struct bytes text;
    CHECK(info->path == NULL);
    enum err err = setting_text(txn, bytes_of_str(info->name), &text);
    if (err == ERR_NOT_FOUND) {
        *ret_value = info->fallback;
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return err;
    }
    uint64_t value = 0;
    if (text_parse_u64(text, &value) != ERR_OK) {
        value = info->fallback;
    }
    value = value < info->min ? info->min : value;
    *ret_value = value > info->max ? info->max : value;
    return ERR_OK;
}
