/* Converts instances between Eureka and the registry: encodes the stored document, and derives what
 * Eureka clients and other protocols' clients see of each other's instances.
 *
 * Document layout:
 *   version u8 = 1 | flags u8 | data center u8 | port u16 | secure port u16
 *   country, renewal interval, lease duration, registration time, up time: varints
 *   bit mask of the strings that are present: varint | each present string: blob
 *   data center metadata, then instance metadata: each a count and a blob of pairs */
#include "eureka/eureka_instance.h"

#include "catalog/catalog_eureka_marks.h"
#include "catalog/instance.h"
#include "level/level.h"
#include "text/text.h"

enum {
    DOCUMENT_VERSION = 1,
    HAS_PORT = 1,
    HAS_SECURE_PORT = 2,
    COORDINATES = 4,
    MUST_REGISTER = 8 /* set only from feature level 3 on */
};

/* clang-format off */
const char *const EUREKA_TEXT_NAMES[EUREKA_TEXTS] = {
    "instanceId", "hostName", "app", "ipAddr", "sid", "appGroupName", "homePageUrl",
    "statusPageUrl", "healthCheckUrl", "secureHealthCheckUrl", "vipAddress", "secureVipAddress",
    "asgName"};
/* clang-format on */
const char *const EUREKA_CENTER_NAMES[EUREKA_CENTERS] = {"MyOwn", "Amazon", "Netflix"};

const struct eureka_instance EUREKA_DEFAULTS = {.port = {7001, true},
                                                .secure_port = {7002, false},
                                                .country = 1,
                                                .renew_s = 30,
                                                .lease_s = 90,
                                                .state = {.status = REGISTRY_UP}};

void eureka_scratch_init(struct eureka_scratch_buffers *scratch)
{
    scratch->tree = NULL;
    buf_init(&scratch->texts, EUREKA_DERIVED_MAX);
    buf_init(&scratch->group, EUREKA_DERIVED_MAX);
    buf_init(&scratch->meta, EUREKA_DERIVED_MAX);
    buf_init(&scratch->center_meta, EUREKA_DERIVED_MAX);
    buf_init(&scratch->tags, EUREKA_DERIVED_MAX);
    buf_init(&scratch->tagged, EUREKA_DERIVED_MAX);
    buf_init(&scratch->document, EUREKA_DERIVED_MAX);
}

void eureka_scratch_done(struct eureka_scratch_buffers *scratch)
{
    json_decref(scratch->tree);
    scratch->tree = NULL;
    buf_done(&scratch->texts);
    buf_done(&scratch->group);
    buf_done(&scratch->meta);
    buf_done(&scratch->center_meta);
    buf_done(&scratch->tags);
    buf_done(&scratch->tagged);
    buf_done(&scratch->document);
}

bool eureka_app_to_service_key(struct bytes app, uint8_t dest[REGISTRY_NAME_MAX],
                               struct bytes *ret_key)
{
    if (app.len == 0 || app.len > REGISTRY_NAME_MAX) {
        return false;
    }
    for (size_t i = 0; i < app.len; i++) {
        uint8_t c = app.data[i];
        dest[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
    }
    *ret_key = bytes_of(dest, app.len);
    return true;
}

bool eureka_is_allowed_metadata_key(struct bytes key)
{
    return key.len > 0 && !bytes_eq_str(key, "@class") &&
           !bytes_has_prefix(key, BYTES_LITERAL(EUREKA_RESERVED_PREFIX));
}

bool eureka_is_valid_address(struct bytes host)
{
    for (size_t i = 0; i < host.len; i++) {
        if (host.data[i] <= ' ' || host.data[i] == 0x7f) {
            return false;
        }
    }
    return host.len > 0 && host.len <= REGISTRY_ADDRESS_MAX;
}

/* ---- the stored document --------------------------------------------------------------------- */

static void write_pairs(struct writer *w, const struct registry_list *pairs)
{
    write_varint(w, pairs->count);
    write_blob(w, pairs->items);
}

static struct registry_list read_pairs(struct reader *r)
{
    struct registry_list pairs = {.count = (uint32_t)read_varint(r)};
    pairs.items = read_blob(r, EUREKA_DERIVED_MAX);
    return pairs;
}

enum err eureka_document_encode(const struct eureka_instance *instance, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, DOCUMENT_VERSION);
    write_u8(&w, (uint8_t)((instance->port.enabled ? HAS_PORT : 0) |
                           (instance->secure_port.enabled ? HAS_SECURE_PORT : 0) |
                           (instance->coordinates ? COORDINATES : 0) |
                           (instance->must_register ? MUST_REGISTER : 0)));
    write_u8(&w, (uint8_t)instance->center);
    write_u16(&w, instance->port.number);
    write_u16(&w, instance->secure_port.number);
    write_varint(&w, instance->country);
    write_varint(&w, instance->renew_s);
    write_varint(&w, instance->lease_s);
    write_varint(&w, instance->registered_ms);
    write_varint(&w, instance->up_ms);
    uint64_t there = 0;
    for (unsigned i = 0; i < EUREKA_TEXTS; i++) {
        there |= instance->texts[i].data != NULL ? UINT64_C(1) << i : 0;
    }
    write_varint(&w, there);
    for (unsigned i = 0; i < EUREKA_TEXTS; i++) {
        if (instance->texts[i].data != NULL) {
            write_blob(&w, instance->texts[i]);
        }
    }
    write_pairs(&w, &instance->center_meta);
    write_pairs(&w, &instance->meta);
    return w.err;
}

bool eureka_document_decode(struct bytes document, struct eureka_instance *ret_instance)
{
    struct reader r = reader_of(document);
    uint8_t version = read_u8(&r);
    uint8_t flags = read_u8(&r);
    uint8_t center = read_u8(&r);
    struct eureka_instance instance = {.coordinates = (flags & COORDINATES) != 0,
                                       .must_register = (flags & MUST_REGISTER) != 0};
    instance.port = (struct eureka_port){read_u16(&r), (flags & HAS_PORT) != 0};
    instance.secure_port = (struct eureka_port){read_u16(&r), (flags & HAS_SECURE_PORT) != 0};
    instance.country = (uint32_t)read_varint(&r) & INT32_MAX; /* must fit in a Java int */
    instance.renew_s = (uint32_t)read_varint(&r) & INT32_MAX;
    instance.lease_s = (uint32_t)read_varint(&r) & INT32_MAX;
    instance.registered_ms = read_varint(&r) & INT64_MAX;
    instance.up_ms = read_varint(&r) & INT64_MAX;
    uint64_t there = read_varint(&r);
    for (unsigned i = 0; i < EUREKA_TEXTS; i++) {
        if ((there >> i & 1) != 0) {
            struct bytes text = read_blob(&r, EUREKA_DERIVED_MAX);
            instance.texts[i] = text.len > 0 ? text : BYTES_LITERAL("");
        }
    }
    instance.center_meta = read_pairs(&r);
    instance.meta = read_pairs(&r);
    if (!reader_ok(&r) || reader_left(&r) > 0 || version != DOCUMENT_VERSION ||
        center >= EUREKA_CENTERS || instance.texts[EUREKA_ID].len == 0) {
        return false;
    }
    instance.center = (enum eureka_data_center_type)center;
    *ret_instance = instance;
    return true;
}

/* ---- showing Eureka instances to other protocols --------------------------------------------- */

/* Returns the value for `key`, or {NULL, 0} if no pair has that key. */
static struct bytes find_metadata_value(struct registry_list pairs, struct bytes key)
{
    struct registry_pair pair;
    while (registry_pair_next(&pairs, &pair)) {
        if (bytes_eq(pair.key, key)) {
            return pair.value.len > 0 ? pair.value : BYTES_LITERAL("");
        }
    }
    return bytes_of(NULL, 0);
}

/* Writes a metadata key with only the characters that Consul allows. Any other ASCII character
 * becomes "_", as in "management_port". A byte outside ASCII becomes "_" and two hexadecimal
 * digits, so that keys in other scripts stay distinct. */
static void write_consul_safe_key(struct writer *w, struct bytes key)
{
    static const char digits[] = "0123456789ABCDEF";
    for (size_t i = 0; i < key.len; i++) {
        uint8_t c = key.data[i];
        bool fits = (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '-';
        write_u8(w, fits ? c : '_');
        if (c >= 0x80) {
            write_u8(w, (uint8_t)digits[c >> 4]);
            write_u8(w, (uint8_t)digits[c & 0xf]);
        }
    }
}

/* Collects the metadata and tags that other protocols' clients see. */
struct metadata_conversion {
    struct registry_meta_limits limits;
    struct eureka_scratch_buffers *scratch;
    struct registry_instance *instance;
    struct eureka_omitted_metadata omitted;
};

static void count_omitted_metadata(struct metadata_conversion *view, struct bytes key)
{
    if (view->omitted.count++ == 0) {
        view->omitted.first = key;
    }
}

/* Adds a metadata pair, unless it exceeds a limit or another key has the same spelling in
 * Consul. */
static void add_converted_metadata(struct metadata_conversion *view, struct registry_pair pair)
{
    uint8_t text[REGISTRY_META_KEY_MAX];
    struct buf key = {.data = text, .cap = view->limits.key, .max = view->limits.key};
    struct registry_list *shown = &view->instance->meta;
    struct writer w = writer_of(&key);
    write_consul_safe_key(&w, pair.key);
    const struct registry_pair renamed = {buf_bytes(&key), pair.value};
    const struct bytes other = find_metadata_value(*shown, renamed.key);
    if (w.err == ERR_OK && other.data != NULL && bytes_eq(other, pair.value)) {
        return;
    }
    if (w.err != ERR_OK || other.data != NULL || shown->count == view->limits.pairs ||
        pair.key.len == 0 || pair.value.len > view->limits.value) {
        count_omitted_metadata(view, pair.key);
        return;
    }
    CHECK_OK(registry_pair_add(shown, &renamed, &view->scratch->meta));
}

static void add_converted_tag(struct metadata_conversion *view, struct bytes key, struct bytes tag)
{
    struct registry_list *tags = &view->instance->tags;
    if (tag.len > REGISTRY_TAG_MAX || tags->count == REGISTRY_TAGS_MAX) {
        count_omitted_metadata(view, key);
    } else if (tag.len > 0) {
        CHECK_OK(registry_tag_add(tags, tag, &view->scratch->tags));
    }
}

/* Adds a pair that the client did not send in this form, if the key is unused and the pair fits the
 * limits. */
static void add_extra_metadata(struct metadata_conversion *view, struct registry_pair pair)
{
    struct registry_list *shown = &view->instance->meta;
    if (pair.value.data != NULL && shown->count < view->limits.pairs &&
        pair.key.len <= view->limits.key && pair.value.len <= view->limits.value &&
        find_metadata_value(*shown, pair.key).data == NULL) {
        CHECK_OK(registry_pair_add(shown, &pair, &view->scratch->meta));
    }
}

/* Adds the host name and the health URL, and each key with a dot in its original spelling. */
static void derive_extra_metadata(struct metadata_conversion *view,
                                  const struct eureka_instance *instance)
{
    const struct bytes host = instance->texts[EUREKA_HOST];
    const struct bytes secure_url = instance->texts[EUREKA_SECURE_HEALTH_URL];
    const struct bytes url = secure_url.len > 0 && instance->secure_port.enabled
                                 ? secure_url
                                 : instance->texts[EUREKA_HEALTH_URL];
    struct registry_pair pair;
    if (eureka_is_valid_address(host) && !bytes_eq_nocase(host, instance->texts[EUREKA_IP])) {
        add_extra_metadata(view, (struct registry_pair){INSTANCE_META_HOST_NAME, host});
    }
    if (url.len > 0 && url.len <= REGISTRY_URL_MAX) {
        add_extra_metadata(view, (struct registry_pair){INSTANCE_META_HEALTH_URL, url});
    }
    for (struct registry_list all = instance->meta; registry_pair_next(&all, &pair);) {
        if (bytes_find(pair.key, '.') < pair.key.len) {
            add_extra_metadata(view, pair);
        }
    }
}

static bool has_lowercase_letter(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] >= 'a' && text.data[i] <= 'z') {
            return true;
        }
    }
    return false;
}

struct bytes eureka_service_name(const struct eureka_instance *instance, struct bytes key)
{
    struct bytes names = instance->texts[EUREKA_VIP].len > 0 ? instance->texts[EUREKA_VIP]
                                                             : instance->texts[EUREKA_SECURE_VIP];
    for (struct bytes name; names.len > 0 && text_next_item(&names, &name);) {
        /* A name in upper case only repeats the app name. */
        if (bytes_eq_nocase(name, key) && has_lowercase_letter(name)) {
            return name;
        }
    }
    return key;
}

/* Derives the instance's tags by Spring Cloud's conventions: "secure=true", "zone=...", and the
 * items of the "tags" metadata. */
static void derive_tags(struct metadata_conversion *view, const struct eureka_instance *instance,
                        bool secure)
{
    struct eureka_scratch_buffers *scratch = view->scratch;
    struct bytes zone = find_metadata_value(instance->meta, BYTES_LITERAL("zone"));
    struct bytes list = find_metadata_value(instance->meta, BYTES_LITERAL("tags"));
    struct bytes tag;
    buf_clear(&scratch->tags);
    buf_clear(&scratch->texts);
    if (secure) {
        add_converted_tag(view, BYTES_LITERAL("secure"), BYTES_LITERAL("secure=true"));
    }
    if (zone.len > 0 && buf_printf(&scratch->texts, "zone=%.*s", BYTES_PRINT(zone)) == ERR_OK) {
        add_converted_tag(view, BYTES_LITERAL("zone"), buf_bytes(&scratch->texts));
    }
    while (list.len > 0 && text_next_item(&list, &tag)) {
        add_converted_tag(view, BYTES_LITERAL("tags"), tag);
    }
}

enum err eureka_to_registry(const struct eureka_instance *instance, uint32_t level,
                            struct eureka_scratch_buffers *scratch,
                            struct registry_instance *ret_instance,
                            struct eureka_omitted_metadata *ret_omitted)
{
    /* Spring enables both ports with the same number, unless the plain port is switched off. */
    bool secure =
        instance->secure_port.enabled &&
        (!instance->port.enabled || instance->port.number == instance->secure_port.number);
    struct registry_instance made = {.service = instance->texts[EUREKA_APP],
                                     .id = instance->texts[EUREKA_ID],
                                     .address = instance->texts[EUREKA_IP],
                                     .port = instance->port.enabled ? instance->port.number : 0,
                                     .weight_passing = 1,
                                     .weight_warning = 1,
                                     .origin = REGISTRY_ORIGIN_EUREKA,
                                     .said = instance->state.status,
                                     .lease_ms = instance->evict_after_ms != 0
                                                     ? instance->evict_after_ms
                                                     : (uint64_t)instance->lease_s * 1000,
                                     .dirty_ms = instance->state.dirty_ms};
    buf_clear(&scratch->document);
    buf_clear(&scratch->meta);
    buf_clear(&scratch->tagged);
    enum err err = eureka_document_encode(instance, &scratch->document);
    made.port = secure ? instance->secure_port.number : made.port;
    if (err == ERR_OK && instance->at_host_name) {
        const struct registry_tagged tagged = {CATALOG_SHARED_IP, made.address, made.port};
        made.address = instance->texts[EUREKA_HOST];
        err = registry_tagged_add(&made.tagged, &tagged, &scratch->tagged);
    }
    if (err == ERR_OK && instance->secure_port.enabled) {
        const struct registry_tagged tagged = {INSTANCE_TAGGED_SECURE, made.address,
                                               instance->secure_port.number};
        err = registry_tagged_add(&made.tagged, &tagged, &scratch->tagged);
    }
    const size_t most = level < LEVEL_FOURTH ? EUREKA_DOCUMENT_THIRD_MAX : EUREKA_DOCUMENT_MAX;
    if (err != ERR_OK || scratch->document.len > most || instance->meta.count > EUREKA_PAIRS_MAX) {
        return ERR_TOO_LARGE;
    }
    struct registry_pair pair = {BYTES_LITERAL("secure"), BYTES_LITERAL("true")};
    struct metadata_conversion view = {
        .limits = registry_meta_limits_at(level), .scratch = scratch, .instance = &made};
    if (secure) {
        add_converted_metadata(&view, pair);
    }
    for (struct registry_list all = instance->meta; registry_pair_next(&all, &pair);) {
        add_converted_metadata(&view, pair);
    }
    derive_extra_metadata(&view, instance);
    derive_tags(&view, instance, secure);
    *ret_omitted = view.omitted;
    made.document = buf_bytes(&scratch->document);
    *ret_instance = made;
    return ERR_OK;
}

/* ---- showing other protocols' instances to Eureka -------------------------------------------- */

static enum err derive_eureka_metadata(const struct registry_instance *instance,
                                       uint16_t management_port,
                                       struct eureka_scratch_buffers *scratch,
                                       struct registry_list *ret_meta)
{
    struct registry_pair pair;
    struct bytes tags_key = BYTES_LITERAL("consul-tags");
    enum err err = ERR_OK;
    buf_clear(&scratch->meta);
    for (struct registry_list all = instance->meta;
         err == ERR_OK && registry_pair_next(&all, &pair);) {
        if (eureka_is_allowed_metadata_key(pair.key) && !bytes_eq(pair.key, tags_key)) {
            err = registry_pair_add(ret_meta, &pair, &scratch->meta);
        }
    }
    if (err == ERR_OK && management_port != 0 &&
        instance_meta_get(instance, INSTANCE_META_MANAGEMENT_PORT).data == NULL) {
        char digits[TEXT_U64_MAX];
        pair = (struct registry_pair){INSTANCE_META_MANAGEMENT_PORT,
                                      text_u64(management_port, digits)};
        err = registry_pair_add(ret_meta, &pair, &scratch->meta);
    }
    struct writer w = writer_of_cleared_buf(&scratch->tags);
    struct bytes tag;
    for (struct registry_list all = instance->tags; registry_tag_next(&all, &tag);) {
        write_raw(&w, scratch->tags.len > 0 ? BYTES_LITERAL(",") : BYTES_LITERAL(""));
        write_raw(&w, tag);
    }
    pair = (struct registry_pair){tags_key, buf_bytes(&scratch->tags)};
    TRY(err);
    TRY(w.err);
    if (pair.value.len > 0) {
        return registry_pair_add(ret_meta, &pair, &scratch->meta);
    }
    return ERR_OK;
}

/* A registry ID is unique only within its node, so the derived ID includes the node's name:
 * "n1:web:web-1". */
bool eureka_is_derived_id(struct bytes id, const struct registry_instance *instance,
                          struct bytes node)
{
    size_t id_at = node.len + 1 + instance->service.len + 1;
    return id.len == id_at + instance->id.len && bytes_has_prefix(id, node) &&
           id.data[node.len] == ':' && id.data[id_at - 1] == ':' &&
           bytes_eq_nocase(bytes_of(id.data + node.len + 1, instance->service.len),
                           instance->service) &&
           bytes_eq(bytes_from(id, id_at), instance->id);
}

/* Sets the ports of `made`. Eureka clients call over HTTP, so a port with a binary protocol is
 * replaced by the HTTP port of the same process, or else is not enabled. */
static void derive_ports(const struct registry_instance *instance, struct eureka_instance *made)
{
    const uint16_t http = instance_http_port(instance).number;
    const bool is_secure = instance_is_secure(instance);
    const uint16_t secure = is_secure ? http : instance_secure_port(instance);
    made->port = (struct eureka_port){http != 0 ? http : instance->port, !is_secure && http != 0};
    made->secure_port = (struct eureka_port){secure != 0 ? secure : 443, secure != 0};
}

static enum err append_origin(struct buf *to, bool is_secure, struct bytes address, uint16_t port)
{
    const bool bracketed = bytes_find(address, ':') < address.len;
    return buf_printf(to, "%s://%s%.*s%s:%u", is_secure ? "https" : "http", bracketed ? "[" : "",
                      BYTES_PRINT(address), bracketed ? "]" : "", port);
}

/* Appends the URL that Spring's client registers by default. Spring Boot Admin fails on an instance
 * without a health URL. */
static enum err append_default_health_url(const struct registry_instance *instance,
                                          const struct eureka_instance_node_and_address *place,
                                          uint16_t port, struct buf *to)
{
    const struct bytes base = instance_meta_get(instance, BYTES_LITERAL("management.context-path"));
    TRY(append_origin(to, instance_is_secure(instance), place->address,
                      place->management_port != 0 ? place->management_port : port));
    TRY(buf_append(to,
                   bytes_has_prefix(base, BYTES_LITERAL("/")) ? base : BYTES_LITERAL("/actuator")));
    return buf_append(to, to->data[to->len - 1] == '/' ? BYTES_LITERAL("health")
                                                       : BYTES_LITERAL("/health"));
}

/* Sets the ID and the URLs of `made`, which then point into `texts` or `place`. */
static enum err derive_id_and_urls(const struct registry_instance *instance,
                                   const struct eureka_instance_node_and_address *place,
                                   struct buf *texts, struct eureka_instance *made)
{
    const bool has_http = made->port.enabled || made->secure_port.enabled;
    const uint16_t port = made->port.enabled ? made->port.number : made->secure_port.number;
    buf_clear(texts);
    TRY(buf_printf(texts, "%.*s:%.*s:%.*s", BYTES_PRINT(place->node),
                   BYTES_PRINT(made->texts[EUREKA_APP]), BYTES_PRINT(instance->id)));
    const size_t home_at = texts->len;
    TRY(append_origin(texts, !made->port.enabled, place->address, port));
    TRY(buf_append(texts, BYTES_LITERAL("/")));
    const size_t health_at = texts->len;
    TRY(append_default_health_url(instance, place, port, texts));
    made->texts[EUREKA_ID] = bytes_of(texts->data, home_at);
    if (has_http) {
        made->texts[EUREKA_HOME_URL] = bytes_of(texts->data + home_at, health_at - home_at);
        made->texts[EUREKA_HEALTH_URL] = bytes_from(buf_bytes(texts), health_at);
    }
    if (place->health_url.len > 0) {
        made->texts[EUREKA_HEALTH_URL] = place->health_url;
    }
    if (bytes_has_prefix(made->texts[EUREKA_HEALTH_URL], BYTES_LITERAL("https:"))) {
        made->texts[EUREKA_SECURE_HEALTH_URL] = made->texts[EUREKA_HEALTH_URL];
    }
    return ERR_OK;
}

enum err eureka_from_registry(const struct registry_instance *instance,
                              const struct eureka_instance_node_and_address *place,
                              struct eureka_scratch_buffers *scratch, struct bytes *ret_document)
{
    uint8_t lower[REGISTRY_NAME_MAX];
    struct eureka_instance made = EUREKA_DEFAULTS;
    made.texts[EUREKA_APP] = BYTES_LITERAL("");
    (void)eureka_app_to_service_key(instance->service, lower, &made.texts[EUREKA_APP]);
    derive_ports(instance, &made);
    TRY(derive_id_and_urls(instance, place, &scratch->texts, &made));
    TRY(derive_eureka_metadata(instance, place->management_port, scratch, &made.meta));
    made.texts[EUREKA_HOST] = made.texts[EUREKA_IP] = place->address;
    /* Clients look a service up by its virtual address, and some of them compare its case. */
    made.texts[EUREKA_VIP] = made.texts[EUREKA_SECURE_VIP] = instance->service;
    buf_clear(&scratch->document);
    TRY(eureka_document_encode(&made, &scratch->document));
    *ret_document = buf_bytes(&scratch->document);
    return ERR_OK;
}
