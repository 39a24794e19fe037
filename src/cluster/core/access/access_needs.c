/* Derives the permissions of a deployed service from its name and its `needs`. */
#include "access/access_needs.h"

#include "text/text.h"

#define READ_ONLY   BYTES_LITERAL(":ro")
#define DEAD_SUFFIX BYTES_LITERAL("-dead")
/* Spring Cloud reads the configuration of this name for every application. */
#define ALL_APPLICATIONS BYTES_LITERAL("application")

enum {
    DUBBO_REVISION_LEN = 32
};

static const char *const KIND_PREFIXES[] = {
    [ACCESS_NEED_SERVICE] = "",         [ACCESS_NEED_REGISTRY] = "registry:",
    [ACCESS_NEED_QUEUE] = "queue:",     [ACCESS_NEED_REGISTER] = "register:",
    [ACCESS_NEED_SUBJECT] = "subject:", [ACCESS_NEED_KEY] = "key:",
    [ACCESS_NEED_ZNODE] = "znode:",     [ACCESS_NEED_EXTERNAL] = "external:"};

static bool strip_prefix(struct bytes *text, struct bytes prefix)
{
    const bool fits = bytes_has_prefix(*text, prefix);
    *text = fits ? bytes_from(*text, prefix.len) : *text;
    return fits;
}

static bool strip_suffix(struct bytes *text, struct bytes suffix)
{
    const bool fits =
        text->len >= suffix.len && bytes_eq(bytes_from(*text, text->len - suffix.len), suffix);
    text->len -= fits ? suffix.len : 0;
    return fits;
}

/* Removes and returns the text before the first `separator`. */
static struct bytes take_until(struct bytes *text, uint8_t separator)
{
    const struct bytes first = bytes_of(text->data, bytes_find(*text, separator));
    *text = first.len < text->len ? bytes_from(*text, first.len + 1) : BYTES_LITERAL("");
    return first;
}

struct access_need access_need_parse(struct bytes entry)
{
    struct access_need need = {.kind = ACCESS_NEED_SERVICE, .name = entry};
    for (size_t i = 1; i < COUNT_OF(KIND_PREFIXES) && need.kind == ACCESS_NEED_SERVICE; i++) {
        if (strip_prefix(&need.name, bytes_of_str(KIND_PREFIXES[i]))) {
            need.kind = (enum access_need_kind)i;
        }
    }
    need.is_read_only = need.kind >= ACCESS_NEED_KEY && strip_suffix(&need.name, READ_ONLY);
    return need;
}

static bool has_only_visible_chars(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] == 0x7f) {
            return false;
        }
    }
    return true;
}

static bool is_wildcard(struct bytes token)
{
    return bytes_eq_str(token, "*") || bytes_eq_str(token, ">");
}

static bool is_subject_filter(struct bytes filter)
{
    bool is_valid = filter.data[filter.len - 1] != '.';
    while (filter.len > 0 && is_valid) {
        const struct bytes token = take_until(&filter, '.');
        is_valid = token.len > 0 && (filter.len == 0 || !bytes_eq_str(token, ">"));
    }
    return is_valid;
}

const char *access_need_validate(const struct access_need *need)
{
    const struct bytes name = need->name;
    if (name.len == 0 || !has_only_visible_chars(name)) {
        return "expected a name without spaces after the colon, as in key:shop/";
    }
    if (need->kind == ACCESS_NEED_SUBJECT && !is_subject_filter(name)) {
        return "expected a NATS subject, such as subject:prices.get or subject:events.>";
    }
    if (need->kind == ACCESS_NEED_KEY && name.data[0] == '/') {
        return "expected a key prefix without a leading slash, such as key:shop/";
    }
    if (need->kind == ACCESS_NEED_ZNODE &&
        (name.data[0] != '/' || (name.len > 1 && name.data[name.len - 1] == '/'))) {
        return "expected a path that begins and does not end with a slash, such as znode:/locks";
    }
    if (need->kind == ACCESS_NEED_EXTERNAL && bytes_find(name, '*') < name.len) {
        return "expected the name of one service, such as external:seata-server";
    }
    struct bytes rest = name;
    return strip_suffix(&rest, READ_ONLY) ? "only key: and znode: accept the suffix :ro" : NULL;
}

bool access_needs_next(struct bytes *needs, struct access_need *ret_need)
{
    if (needs->len == 0) {
        return false;
    }
    *ret_need = access_need_parse(take_until(needs, '\n'));
    return true;
}

bool access_needs_have(struct bytes needs, enum access_need_kind kind, struct bytes name)
{
    for (struct access_need need; access_needs_next(&needs, &need);) {
        if (need.kind == kind && bytes_eq_nocase(need.name, name)) {
            return true;
        }
    }
    return false;
}

/* ---- subjects -------------------------------------------------------------------------------- */

/* True if `filter` matches every subject that `wanted` stands for. */
static bool filter_covers(struct bytes filter, const struct access_rule *wanted)
{
    struct bytes rest = wanted->name;
    while (filter.len > 0) {
        const struct bytes allowed = take_until(&filter, '.');
        if (bytes_eq_str(allowed, ">")) {
            return rest.len > 0 || wanted->is_prefix;
        }
        const bool is_last = bytes_find(rest, '.') == rest.len;
        const struct bytes token = take_until(&rest, '.');
        if (token.len == 0 || bytes_eq_str(token, ">") || (is_last && wanted->is_prefix) ||
            !(bytes_eq_str(allowed, "*") || bytes_eq(allowed, token))) {
            return false;
        }
    }
    return rest.len == 0 && !wanted->is_prefix;
}

/* True for the inbox of one client. Its random second token keeps other clients out. */
static bool is_single_inbox(const struct access_rule *wanted)
{
    struct bytes rest = wanted->name;
    if (!strip_prefix(&rest, BYTES_LITERAL("_INBOX.")) ||
        (wanted->is_prefix && bytes_find(rest, '.') == rest.len)) {
        return false;
    }
    const struct bytes token = take_until(&rest, '.');
    return token.len > 0 && !is_wildcard(token);
}

/* Returns the stream that a subject of JetStream's protocol is about, or an empty slice. */
static struct bytes stream_of_subject(struct bytes subject)
{
    /* The first match counts. `skipped` tokens are between the prefix and the stream. */
    static const struct {
        const char *prefix;
        unsigned skipped;
    } forms[] = {{"$JS.ACK.", 0},
                 {"$JS.FC.", 0},
                 {"$JS.API.DIRECT.GET.", 0},
                 {"$JS.API.STREAM.MSG.", 1},
                 {"$JS.API.STREAM.LEADER.", 1},
                 {"$JS.API.STREAM.", 1},
                 {"$JS.API.CONSUMER.MSG.", 1},
                 {"$JS.API.CONSUMER.DURABLE.", 1},
                 {"$JS.API.CONSUMER.", 1},
                 {"$JS.EVENT.ADVISORY.CONSUMER.", 1}};

    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        if (strip_prefix(&subject, bytes_of_str(forms[i].prefix))) {
            const bool is_open = forms[i].skipped > 0 && is_wildcard(take_until(&subject, '.'));
            const struct bytes stream = take_until(&subject, '.');
            return is_open || is_wildcard(stream) ? BYTES_LITERAL("") : stream;
        }
    }
    return BYTES_LITERAL("");
}

static bool stream_covers(struct bytes stream, const struct access_rule *wanted)
{
    if (wanted->is_prefix) {
        return false;
    }
    /* Clients look up a subject's stream. A subscriber would see the lookups of others. */
    if (bytes_eq_str(wanted->name, "$JS.API.INFO") ||
        bytes_eq_str(wanted->name, "$JS.API.STREAM.NAMES")) {
        return wanted->level == ACCESS_WRITE;
    }
    struct bytes named = stream_of_subject(wanted->name);
    return bytes_eq(named, stream) ||
           (strip_suffix(&named, DEAD_SUFFIX) && bytes_eq(named, stream));
}

/* ---- permissions ----------------------------------------------------------------------------- */

/* True for the keys and znodes that Spring Cloud reads for the application `name`: config/NAME/,
 * config/NAME,PROFILE/ and config/NAME.yml. The prefix of a znode stands for its subtree. */
static bool is_configuration_of(struct bytes name, const struct access_rule *wanted)
{
    struct bytes rest = wanted->name;
    const bool is_znode = wanted->resource == ACCESS_ZNODE;
    if (!strip_prefix(&rest, bytes_of_str(is_znode ? "/config/" : "config/")) ||
        !strip_prefix(&rest, name)) {
        return false;
    }
    return rest.len == 0 ? is_znode || !wanted->is_prefix
                         : rest.data[0] == '/' || rest.data[0] == ',' || rest.data[0] == '.';
}

static bool is_granted_to_every_service(struct bytes service, const struct access_rule *wanted)
{
    if (wanted->resource == ACCESS_SERVICE) {
        return wanted->level == ACCESS_READ && !wanted->is_prefix &&
               bytes_eq_nocase(wanted->name, service);
    }
    if (wanted->resource == ACCESS_KEY || wanted->resource == ACCESS_ZNODE) {
        return wanted->level < ACCESS_WRITE && (is_configuration_of(service, wanted) ||
                                                is_configuration_of(ALL_APPLICATIONS, wanted));
    }
    /* Consul's lists omit the instances on nodes that the caller cannot read. */
    return (wanted->resource == ACCESS_NODE && wanted->level == ACCESS_READ) ||
           wanted->resource == ACCESS_LOGS_INTAKE;
}

static bool znode_covers(struct bytes path, const struct access_rule *wanted)
{
    struct bytes rest = wanted->name;
    return strip_prefix(&rest, path) && (rest.len == 0 || rest.data[0] == '/' || path.len == 1);
}

/* True if the need grants the access `level` to some names of the resource. */
static bool need_concerns(const struct access_need *need, enum access_resource resource,
                          enum access_level level)
{
    const bool may_write = !need->is_read_only;
    switch (need->kind) {
    case ACCESS_NEED_SERVICE:
    case ACCESS_NEED_EXTERNAL:
    case ACCESS_NEED_REGISTRY:
        return resource == ACCESS_SERVICE && level == ACCESS_READ;
    case ACCESS_NEED_REGISTER:
        return resource == ACCESS_SERVICE;
    case ACCESS_NEED_QUEUE:
    case ACCESS_NEED_SUBJECT:
        return resource == ACCESS_SUBJECT;
    case ACCESS_NEED_KEY:
        return (resource == ACCESS_KEY && (may_write || level < ACCESS_WRITE)) ||
               (resource == ACCESS_SESSION && may_write);
    case ACCESS_NEED_ZNODE:
        return resource == ACCESS_ZNODE && (may_write || level < ACCESS_WRITE);
    }
    return false;
}

static bool need_covers_name(const struct access_need *need, const struct access_rule *wanted)
{
    switch (need->kind) {
    case ACCESS_NEED_REGISTRY:
        return true;
    case ACCESS_NEED_SERVICE:
    case ACCESS_NEED_EXTERNAL:
    case ACCESS_NEED_REGISTER:
        return !wanted->is_prefix && bytes_eq_nocase(wanted->name, need->name);
    case ACCESS_NEED_QUEUE:
        return is_single_inbox(wanted) || stream_covers(need->name, wanted);
    case ACCESS_NEED_SUBJECT:
        return is_single_inbox(wanted) || filter_covers(need->name, wanted);
    case ACCESS_NEED_KEY:
        return wanted->resource == ACCESS_SESSION || bytes_has_prefix(wanted->name, need->name);
    case ACCESS_NEED_ZNODE:
        return znode_covers(need->name, wanted);
    }
    return false;
}

static bool is_granted_by_entry(struct bytes needs, const struct access_rule *wanted)
{
    for (struct access_need need; access_needs_next(&needs, &need);) {
        if (need_concerns(&need, wanted->resource, wanted->level) &&
            need_covers_name(&need, wanted)) {
            return true;
        }
    }
    return false;
}

bool access_needs_allow(struct bytes service, struct bytes needs, const struct access_rule *wanted)
{
    return is_granted_by_entry(needs, wanted) || is_granted_to_every_service(service, wanted);
}

bool access_needs_allow_isolated(struct bytes service, struct bytes needs,
                                 const struct access_rule *wanted)
{
    return is_granted_by_entry(needs, wanted) || (is_granted_to_every_service(service, wanted) &&
                                                  !is_configuration_of(ALL_APPLICATIONS, wanted));
}

struct bytes access_nacos_prefix(struct bytes isolated_project, char dest[ACCESS_NEED_MAX + 1])
{
    struct buf prefix = {.data = (uint8_t *)dest, .cap = ACCESS_NEED_MAX, .max = ACCESS_NEED_MAX};
    struct writer w = writer_of(&prefix);
    /* A project's keys begin with its label, which has "-" for "_". */
    for (size_t i = 0; i < isolated_project.len; i++) {
        write_u8(&w, isolated_project.data[i] == '_' ? '-' : isolated_project.data[i]);
    }
    write_raw(&w, bytes_of_str(isolated_project.len > 0 ? "/nacos/" : "nacos/"));
    CHECK(w.err == ERR_OK); /* the name of a project is much shorter */
    dest[prefix.len] = '\0';
    return buf_bytes(&prefix);
}

/* Dubbo's revisions are MD5 hashes. */
static bool is_dubbo_revision(struct bytes text)
{
    bool is_hash = text.len == DUBBO_REVISION_LEN;
    for (size_t i = 0; i < text.len && is_hash; i++) {
        is_hash = text_hex_digit(text.data[i]) >= 0;
    }
    return is_hash;
}

bool access_is_dubbo_metadata(struct bytes document)
{
    (void)take_until(&document, '/');
    const struct bytes group = take_until(&document, '/');
    bool found = bytes_eq_str(group, "mapping") || is_dubbo_revision(group);
    for (unsigned field = 0; document.len > 0 && !found; field++) {
        const struct bytes text = take_until(&document, ':');
        found = field > 0 && document.len > 0 &&
                (bytes_eq_str(text, "provider") || bytes_eq_str(text, "consumer"));
    }
    return found;
}

bool access_needs_allow_nacos(struct bytes isolated_project, struct bytes needs,
                              const struct access_rule *wanted)
{
    char text[ACCESS_NEED_MAX + 1];
    struct bytes document = wanted->name;
    bool is_needed = false;
    while (wanted->resource == ACCESS_KEY && needs.len > 0 && !is_needed) {
        is_needed = bytes_eq(take_until(&needs, '\n'), ACCESS_NEED_NACOS);
    }
    return is_needed && strip_prefix(&document, access_nacos_prefix(isolated_project, text)) &&
           (wanted->level < ACCESS_WRITE ||
            (!wanted->is_prefix && access_is_dubbo_metadata(document)));
}

bool access_needs_allow_any_name(struct bytes needs, enum access_resource resource,
                                 enum access_level level)
{
    for (struct access_need need; access_needs_next(&needs, &need);) {
        if (need_concerns(&need, resource, level)) {
            return true;
        }
    }
    return resource == ACCESS_SERVICE || resource == ACCESS_LOGS_INTAKE ||
           (level == ACCESS_READ &&
            (resource == ACCESS_KEY || resource == ACCESS_ZNODE || resource == ACCESS_NODE));
}

bool access_needs_allow_znode_below(struct bytes needs, enum access_level level, struct bytes path)
{
    for (struct access_need need; access_needs_next(&needs, &need);) {
        if (need_concerns(&need, ACCESS_ZNODE, level) &&
            znode_covers(path, &(struct access_rule){.name = need.name})) {
            return true;
        }
    }
    return false;
}

/* ---- the entry for a permission -------------------------------------------------------------- */

static bool write_entry(enum access_need_kind kind, struct bytes name, const char *suffix,
                        char dest[ACCESS_NEED_MAX + 1])
{
    struct buf entry = {.data = (uint8_t *)dest, .cap = ACCESS_NEED_MAX, .max = ACCESS_NEED_MAX};
    struct writer w = writer_of(&entry);
    write_raw(&w, bytes_of_str(KIND_PREFIXES[kind]));
    write_raw(&w, name);
    write_raw(&w, bytes_of_str(suffix));
    dest[entry.len] = '\0';
    return w.err == ERR_OK && name.len > 0 && has_only_visible_chars(name);
}

bool access_need_for_permission(const struct access_rule *wanted, char dest[ACCESS_NEED_MAX + 1])
{
    const bool writes = wanted->level == ACCESS_WRITE;
    const struct bytes name = wanted->name;
    const enum access_resource resource = wanted->resource;
    if (resource == ACCESS_SERVICE && (wanted->is_prefix || name.len == 0)) {
        return !writes && write_entry(ACCESS_NEED_REGISTRY, BYTES_LITERAL("consul"), "", dest);
    }
    if (resource == ACCESS_SERVICE) {
        return write_entry(writes ? ACCESS_NEED_REGISTER : ACCESS_NEED_SERVICE, name, "", dest);
    }
    if (resource == ACCESS_KEY || resource == ACCESS_ZNODE) {
        return write_entry(resource == ACCESS_KEY ? ACCESS_NEED_KEY : ACCESS_NEED_ZNODE, name,
                           writes ? "" : ":ro", dest);
    }
    if (resource == ACCESS_SESSION) {
        return write_entry(ACCESS_NEED_KEY, BYTES_LITERAL("PREFIX"), "", dest);
    }
    if (resource == ACCESS_SUBJECT && stream_of_subject(name).len > 0) {
        return write_entry(ACCESS_NEED_QUEUE, stream_of_subject(name), "", dest);
    }
    return resource == ACCESS_SUBJECT &&
           write_entry(ACCESS_NEED_SUBJECT, name, wanted->is_prefix ? ">" : "", dest);
}
