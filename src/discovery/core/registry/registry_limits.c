/* Registry: names of enum values and the rules of form for instances and checks.
 *
 * Place: core; see registry.h. The same rules hold for what doors take in, for what commands carry
 * and for what rows contain. */
#include "check/check.h"
#include "registry/registry_priv.h"

enum {
    /* Intervals and the like: no more than a year. */
    DURATION_MAX_S = 366 * 24 * 3600
};

const char *registry_status_name(enum registry_status status)
{
    switch (status) {
    case REGISTRY_PASSING:
        return "passing";
    case REGISTRY_WARNING:
        return "warning";
    case REGISTRY_CRITICAL:
        return "critical";
    default:
        return "unknown";
    }
}

bool registry_status_parse(struct bytes name, enum registry_status *ret_status)
{
    static const enum registry_status all[] = {REGISTRY_PASSING, REGISTRY_WARNING,
                                               REGISTRY_CRITICAL};

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++) {
        if (bytes_eq_str(name, registry_status_name(all[i]))) {
            *ret_status = all[i];
            return true;
        }
    }
    return false;
}

const char *registry_origin_name(enum registry_origin origin)
{
    return origin == REGISTRY_ORIGIN_EUREKA      ? "eureka"
           : origin == REGISTRY_ORIGIN_ZOOKEEPER ? "zookeeper"
           : origin == REGISTRY_ORIGIN_FLEET     ? "fleet"
           : origin == REGISTRY_ORIGIN_NACOS     ? "nacos"
                                                 : "consul";
}

const char *registry_state_name(enum registry_state state)
{
    switch (state) {
    case REGISTRY_UP:
        return "UP";
    case REGISTRY_DOWN:
        return "DOWN";
    case REGISTRY_STARTING:
        return "STARTING";
    case REGISTRY_OUT_OF_SERVICE:
        return "OUT_OF_SERVICE";
    case REGISTRY_UNKNOWN:
    default:
        return "UNKNOWN";
    }
}

bool registry_state_parse(struct bytes name, enum registry_state *ret_state)
{
    for (int state = REGISTRY_UP; state <= REGISTRY_UNKNOWN; state++) {
        if (bytes_eq_nocase(name, bytes_of_str(registry_state_name((enum registry_state)state)))) {
            *ret_state = (enum registry_state)state;
            return true;
        }
    }
    return false;
}

const char *registry_check_type_name(enum registry_check_type type)
{
    switch (type) {
    case REGISTRY_CHECK_NONE:
        return "";
    case REGISTRY_CHECK_TTL:
        return "ttl";
    case REGISTRY_CHECK_HTTP:
        return "http";
    case REGISTRY_CHECK_TCP:
        return "tcp";
    case REGISTRY_CHECK_UDP:
        return "udp";
    case REGISTRY_CHECK_GRPC:
        return "grpc";
    case REGISTRY_CHECK_H2PING:
        return "h2ping";
    case REGISTRY_CHECK_SCRIPT:
        return "script";
    case REGISTRY_CHECK_ALIAS:
        return "alias";
    default:
        return "unknown";
    }
}

static bool no_controls(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < ' ' || text.data[i] == 0x7f) {
            return false;
        }
    }
    return true;
}

static bool no_blanks(struct bytes text)
{
    return no_controls(text) && bytes_find(text, ' ') == text.len;
}

bool registry_id_ok(struct bytes id, size_t max)
{
    return id.len > 0 && id.len <= max && no_controls(id);
}

/* ---- sizes ----------------------------------------------------------------------------------- */

enum limit {
    LIMIT_NAME,
    LIMIT_ID,
    LIMIT_ADDRESS,
    LIMIT_TAGS,
    LIMIT_TAG,
    LIMIT_META,
    LIMIT_META_KEY,
    LIMIT_META_VALUE,
    LIMIT_TAGGED,
    LIMIT_WEIGHT,
    LIMIT_KIND,
    LIMIT_DOCUMENT,
    LIMIT_CHECK_ID,
    LIMIT_CHECK_NAME,
    LIMIT_NOTES,
    LIMIT_OUTPUT,
    LIMIT_URL,
    LIMIT_METHOD,
    LIMIT_BODY,
    LIMIT_ARGS,
    LIMIT_HEADERS,
    LIMIT_HEADER_NAME,
    LIMIT_HEADER_VALUE
};

/* clang-format off */
static const struct {
    size_t first; /* at the first level */
    size_t most;  /* later */
    const char *fault;
    size_t second; /* at levels 2 and 3, if that is less than `most`; otherwise 0 */
} limits[] = {
    [LIMIT_NAME] = {128, REGISTRY_NAME_MAX, "a service's name has at most 1024 bytes (128 below feature version 4)", REGISTRY_RELEASED_NAME_MAX},
    [LIMIT_ID] = {REGISTRY_ID_FIRST, REGISTRY_ID_MAX, "an instance's id has at most 1280 bytes (512 below feature version 4, 255 at version 1)", REGISTRY_RELEASED_ID_MAX},
    [LIMIT_ADDRESS] = {255, REGISTRY_ADDRESS_MAX, "an address and its tag have at most 255 bytes", 0},
    [LIMIT_TAGS] = {64, REGISTRY_TAGS_MAX, "an instance has at most 1024 tags (64 at feature version 1)", 0},
    [LIMIT_TAG] = {255, REGISTRY_TAG_MAX, "a tag has at most 8192 bytes (255 at feature version 1)", 0},
    [LIMIT_META] = {64, REGISTRY_META_MAX, "an instance has at most 4096 pairs of metadata (256 below feature version 4, 64 at version 1)", 256},
    [LIMIT_META_KEY] = {128, REGISTRY_META_KEY_MAX, "a metadata key has at most 4096 bytes (255 below feature version 4, 128 at version 1)", 255},
    [LIMIT_META_VALUE] = {512, REGISTRY_META_VALUE_MAX, "a metadata value has at most 131072 bytes (8192 below feature version 4, 512 at version 1)", 8192},
    [LIMIT_TAGGED] = {8, REGISTRY_TAGGED_MAX, "an instance has at most 64 tagged addresses (8 at feature version 1)", 0},
    [LIMIT_WEIGHT] = {65535, REGISTRY_WEIGHT_MAX, "a weight is at most 65535", 0},
    [LIMIT_KIND] = {32, REGISTRY_KIND_MAX, "a service's kind has at most 32 bytes", 0},
    [LIMIT_DOCUMENT] = {65536, REGISTRY_DOCUMENT_MAX, "a registration has at most 262144 bytes (65536 at feature version 1)", 0},
    [LIMIT_CHECK_ID] = {REGISTRY_CHECK_ID_FIRST, REGISTRY_CHECK_ID_MAX, "a check's id has at most 1408 bytes (640 below feature version 4, 320 at version 1)", REGISTRY_RELEASED_CHECK_ID_MAX},
    [LIMIT_CHECK_NAME] = {512, REGISTRY_NAMES_MAX, "a check's name has at most 1280 bytes (512 below feature version 4)", 512},
    [LIMIT_NOTES] = {REGISTRY_NOTES_FIRST, REGISTRY_NOTES_MAX, "a check's notes have at most 4096 bytes (512 at feature version 1)", 0},
    [LIMIT_OUTPUT] = {REGISTRY_OUTPUT_FIRST, REGISTRY_OUTPUT_MAX, "a check's output has at most 4160 bytes (4096 at feature version 1)", 0},
    [LIMIT_URL] = {2048, REGISTRY_URL_MAX, "a check's URL has at most 2048 bytes", 0},
    [LIMIT_METHOD] = {16, REGISTRY_METHOD_MAX, "a check's method has at most 16 bytes", 0},
    [LIMIT_BODY] = {0, REGISTRY_BODY_MAX, "a check's body has at most 65536 bytes (none at feature version 1)", 0},
    [LIMIT_ARGS] = {0, REGISTRY_ARGS_BYTES_MAX, "a script's arguments have at most 65536 bytes", 0},
    [LIMIT_HEADERS] = {16, REGISTRY_HEADERS_MAX, "a check has at most 64 headers (16 at feature version 1)", 0},
    [LIMIT_HEADER_NAME] = {128, REGISTRY_HEADER_NAME_MAX, "the name of a check's header has at most 128 bytes", 0},
    [LIMIT_HEADER_VALUE] = {512, REGISTRY_HEADER_VALUE_MAX, "the value of a check's header has at most 8192 bytes (512 at feature version 1)", 0},
};

/* clang-format on */

/* What has been found so far; the first fault counts. */
struct sizes {
    uint32_t level;
    const char *fault;
};

static size_t limit_at(enum limit limit, uint32_t level)
{
    if (level <= LEVEL_FIRST) {
        return limits[limit].first;
    }
    return level < LEVEL_FOURTH && limits[limit].second > 0 ? limits[limit].second
                                                            : limits[limit].most;
}

static const char *length_fault(enum limit limit, size_t len, uint32_t level)
{
    return len > limit_at(limit, level > LEVEL_FIRST ? level : LEVEL_SECOND) ? limits[limit].fault
                                                                             : NULL;
}

const char *registry_name_length_fault(size_t len, uint32_t level)
{
    return length_fault(LIMIT_NAME, len, level);
}

const char *registry_id_length_fault(size_t len, uint32_t level)
{
    return length_fault(LIMIT_ID, len, level);
}

const char *registry_check_id_length_fault(size_t len, uint32_t level)
{
    return length_fault(LIMIT_CHECK_ID, len, level);
}

struct registry_meta_limits registry_meta_limits_at(uint32_t level)
{
    return (struct registry_meta_limits){.pairs = limit_at(LIMIT_META, level),
                                         .key = limit_at(LIMIT_META_KEY, level),
                                         .value = limit_at(LIMIT_META_VALUE, level)};
}

struct bytes registry_output_shorten(struct bytes output, size_t kept,
                                     char dest[REGISTRY_OUTPUT_MAX + 1])
{
    struct buf text = {
        .data = (uint8_t *)dest, .cap = REGISTRY_OUTPUT_MAX + 1, .max = REGISTRY_OUTPUT_MAX + 1};
    CHECK_OK(buf_printf(&text, "%.*s ... (captured %zu of %zu bytes)",
                        BYTES_PRINT(bytes_of(output.data, kept)), kept, output.len));
    return buf_bytes(&text);
}

static void hold(struct sizes *sizes, enum limit limit, size_t size)
{
    if (sizes->fault == NULL && size > limit_at(limit, sizes->level)) {
        sizes->fault = limits[limit].fault;
    }
}

static const char *instance_size_fault(const struct registry_instance *i, uint32_t level)
{
    struct sizes sizes = {.level = level};
    hold(&sizes, LIMIT_NAME, i->service.len);
    hold(&sizes, LIMIT_ID, i->id.len);
    hold(&sizes, LIMIT_ADDRESS, i->address.len);
    hold(&sizes, LIMIT_TAGS, i->tags.count);
    hold(&sizes, LIMIT_META, i->meta.count);
    hold(&sizes, LIMIT_TAGGED, i->tagged.count);
    hold(&sizes, LIMIT_WEIGHT, i->weight_passing);
    hold(&sizes, LIMIT_WEIGHT, i->weight_warning);
    hold(&sizes, LIMIT_KIND, i->kind.len);
    hold(&sizes, LIMIT_DOCUMENT, i->document.len);
    hold(&sizes, LIMIT_DOCUMENT, i->proxy.len);
    hold(&sizes, LIMIT_ADDRESS, i->socket_path.len);
    struct registry_list list = i->tags;
    struct bytes tag;
    while (sizes.fault == NULL && registry_tag_next(&list, &tag)) {
        hold(&sizes, LIMIT_TAG, tag.len);
    }
    struct registry_pair pair;
    list = i->meta;
    while (sizes.fault == NULL && registry_pair_next(&list, &pair)) {
        hold(&sizes, LIMIT_META_KEY, pair.key.len);
        hold(&sizes, LIMIT_META_VALUE, pair.value.len);
    }
    struct registry_tagged tagged;
    list = i->tagged;
    while (sizes.fault == NULL && registry_tagged_next(&list, &tagged)) {
        hold(&sizes, LIMIT_ADDRESS, tagged.tag.len);
        hold(&sizes, LIMIT_ADDRESS, tagged.address.len);
    }
    return sizes.fault;
}

static const char *check_size_fault(const struct registry_check *c, uint32_t level)
{
    struct sizes sizes = {.level = level};
    hold(&sizes, LIMIT_CHECK_ID, c->id.len);
    hold(&sizes, LIMIT_CHECK_NAME, c->name.len);
    hold(&sizes, LIMIT_NOTES, c->notes.len);
    hold(&sizes, LIMIT_NAME, c->service.len);
    hold(&sizes, LIMIT_ID, c->instance_id.len);
    hold(&sizes, LIMIT_OUTPUT, c->output.len);
    hold(&sizes, LIMIT_URL, c->def.http.len);
    hold(&sizes, LIMIT_METHOD, c->def.method.len);
    hold(&sizes, LIMIT_ADDRESS, c->def.tcp.len);
    hold(&sizes, LIMIT_ADDRESS, c->def.tls_name.len);
    hold(&sizes, LIMIT_URL, c->def.target.len);
    hold(&sizes, LIMIT_ARGS, c->def.args.items.len);
    hold(&sizes, LIMIT_ADDRESS, c->def.alias_node.len);
    hold(&sizes, LIMIT_ID, c->def.alias_service.len);
    hold(&sizes, LIMIT_ID, c->def.alias_token.len);
    hold(&sizes, LIMIT_BODY, c->def.body.len);
    hold(&sizes, LIMIT_HEADERS, c->def.headers.count);
    struct registry_list list = c->def.headers;
    struct registry_pair header;
    while (sizes.fault == NULL && registry_pair_next(&list, &header)) {
        hold(&sizes, LIMIT_HEADER_NAME, header.key.len);
        hold(&sizes, LIMIT_HEADER_VALUE, header.value.len);
    }
    return sizes.fault;
}

/* ---- forms ----------------------------------------------------------------------------------- */

static bool duration_ok(uint64_t ms)
{
    return ms <= (uint64_t)DURATION_MAX_S * 1000;
}

static const char *origin_fault(const struct registry_instance *i, uint32_t level)
{
    if (i->who.len > (level == LEVEL_FIRST ? 0 : REGISTRY_WHO_MAX)) {
        return "who has registered it cannot be kept";
    }
    if (level == LEVEL_FIRST && registry_says_mesh(i)) {
        return "what it says for a mesh cannot be kept";
    }
    if (i->origin == REGISTRY_ORIGIN_CONSUL) {
        return NULL;
    }
    if (i->origin == REGISTRY_ORIGIN_NACOS && level >= LEVEL_FIFTH) {
        return i->said >= REGISTRY_UP && i->said <= REGISTRY_UNKNOWN && duration_ok(i->lease_ms) &&
                       duration_ok(i->grace_ms) && i->weight_hundredths <= 100 * REGISTRY_WEIGHT_MAX
                   ? NULL
                   : "an instance of Nacos needs a status, a weight and timeouts of at most a year";
    }
    if (level == LEVEL_FIRST || i->origin < REGISTRY_ORIGIN_EUREKA ||
        i->origin > REGISTRY_ORIGIN_FLEET) {
        return "the origin is not known";
    }
    bool leased = i->said >= REGISTRY_UP && i->said <= REGISTRY_UNKNOWN && i->lease_ms > 0 &&
                  duration_ok(i->lease_ms);
    return i->origin == REGISTRY_ORIGIN_EUREKA && !leased
               ? "an instance of Eureka needs a status, and a lease of at most a year"
               : NULL;
}

static const char *instance_form_fault(const struct registry_instance *i, uint32_t level)
{
    if (i->node == 0) {
        return "an instance needs a node";
    }
    if (!registry_id_ok(i->service, REGISTRY_NAME_MAX)) {
        return "a service needs a name without control characters";
    }
    if (!registry_id_ok(i->id, REGISTRY_ID_MAX)) {
        return "an instance needs an id without control characters";
    }
    if (!no_blanks(i->address)) {
        return "an address may not have blanks or control characters";
    }
    struct registry_list list = i->meta;
    struct registry_pair pair;
    while (registry_pair_next(&list, &pair)) {
        if (!registry_id_ok(pair.key, REGISTRY_META_KEY_MAX)) {
            return "a metadata key must not be empty or have control characters";
        }
    }
    struct registry_tagged tagged;
    list = i->tagged;
    while (registry_tagged_next(&list, &tagged)) {
        if (!registry_id_ok(tagged.tag, REGISTRY_TAG_MAX) || !no_blanks(tagged.address)) {
            return "a tagged address needs a tag, and no blanks or control characters";
        }
    }
    return origin_fault(i, level);
}

enum err registry_instance_check(const struct registry_instance *instance, uint32_t level,
                                 const char **ret_reason)
{
    const char *fault = instance_size_fault(instance, level);
    enum err err = ERR_TOO_LARGE;
    if (fault == NULL) {
        fault = instance_form_fault(instance, level);
        err = ERR_BAD_INPUT;
    }
    if (fault == NULL) {
        return ERR_OK;
    }
    *ret_reason = fault;
    return err;
}

static const char *script_fault(const struct registry_check_def *def)
{
    struct registry_list args = def->args;
    struct bytes arg;
    if (!registry_tag_next(&args, &arg) || arg.len == 0) {
        return "a script check needs a program";
    }
    do {
        if (bytes_find(arg, 0) < arg.len) {
            return "a script's arguments may not have a zero byte";
        }
    } while (registry_tag_next(&args, &arg));
    return def->interval_ms > 0 ? NULL : "a script check needs an interval above zero";
}

static const char *definition_fault(const struct registry_check *c)
{
    const struct registry_check_def *def = &c->def;
    if (!duration_ok(def->interval_ms) || !duration_ok(def->timeout_ms) ||
        !duration_ok(def->ttl_ms) || !duration_ok(def->deregister_critical_after_ms)) {
        return "a check's durations are at most a year";
    }
    switch (c->type) {
    case REGISTRY_CHECK_NONE:
        return NULL;
    case REGISTRY_CHECK_TTL:
        return def->ttl_ms > 0 ? NULL : "a TTL check needs a TTL above zero";
    case REGISTRY_CHECK_HTTP:
        if (def->http.len == 0 || !no_blanks(def->http)) {
            return "an HTTP check needs a URL without blanks";
        }
        return def->interval_ms > 0 ? NULL : "an HTTP check needs an interval above zero";
    case REGISTRY_CHECK_TCP:
        if (def->tcp.len == 0 || !no_blanks(def->tcp)) {
            return "a TCP check needs an address without blanks";
        }
        return def->interval_ms > 0 ? NULL : "a TCP check needs an interval above zero";
    case REGISTRY_CHECK_UDP:
    case REGISTRY_CHECK_GRPC:
    case REGISTRY_CHECK_H2PING:
        if (def->target.len == 0 || !no_blanks(def->target)) {
            return "a UDP, gRPC or H2PING check needs an address without blanks";
        }
        return def->interval_ms > 0 ? NULL : "such a check needs an interval above zero";
    case REGISTRY_CHECK_SCRIPT:
        return script_fault(def);
    case REGISTRY_CHECK_ALIAS:
        return def->alias_node.len + def->alias_service.len > 0 && no_controls(def->alias_node) &&
                       no_controls(def->alias_service)
                   ? NULL
                   : "an alias check needs a node or a service, without control characters";
    default:
        return "the type of the check is not known";
    }
}

static const char *check_form_fault(const struct registry_check *c)
{
    if (!no_controls(c->id) || !no_controls(c->name)) {
        return "a check's id and name may not have control characters";
    }
    if (c->status < REGISTRY_PASSING || c->status > REGISTRY_CRITICAL) {
        return "a check's status must be passing, warning or critical";
    }
    if (!no_controls(c->service) || !no_controls(c->instance_id)) {
        return "a service's name and id may not have control characters";
    }
    if (!no_blanks(c->def.method) || !no_blanks(c->def.tls_name)) {
        return "a check's method and server name may not have blanks";
    }
    struct registry_list list = c->def.headers;
    struct registry_pair header;
    while (registry_pair_next(&list, &header)) {
        if (!registry_id_ok(header.key, REGISTRY_HEADER_NAME_MAX) || !no_controls(header.value)) {
            return "a check's headers need names, and may not have control characters";
        }
    }
    return definition_fault(c);
}

enum err registry_check_check(const struct registry_check *check, uint32_t level,
                              const char **ret_reason)
{
    const char *fault = check_size_fault(check, level);
    enum err err = ERR_TOO_LARGE;
    if (fault == NULL) {
        fault = level == LEVEL_FIRST && check->type > REGISTRY_CHECK_TCP
                    ? "this kind of check begins with level 2"
                    : check_form_fault(check);
        err = ERR_BAD_INPUT;
    }
    if (fault == NULL) {
        return ERR_OK;
    }
    *ret_reason = fault;
    return err;
}
