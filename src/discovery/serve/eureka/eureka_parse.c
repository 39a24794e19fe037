/* Parses a Eureka instance from JSON or XML. The xml module converts XML to a JSON tree, so both
 * formats share one parser.
 *
 * The parser accepts what existing clients send, even where Eureka rejects it: a port as a plain
 * number, numbers and booleans as strings, a data center without its class. Fields that Eureka does
 * not define are dropped. */
#include "eureka/eureka_instance.h"

#include "json_in/json_in.h"
#include "text/text.h"
#include "xml/xml_in.h"

enum {
    LEASE_MAX_S = 365 * 24 * 3600
};

/* Parser state. Only the first error is recorded, and nothing more is read after it. */
struct instance_parser {
    struct err_note *note;
    enum err err;
    bool xml;
    struct buf *scratch;
};

static bool is_xml_body(struct bytes body)
{
    for (size_t i = 0; i < body.len; i++) {
        uint8_t c = body.data[i];
        /* This is the first character after any white space and byte order mark. */
        if (c > ' ' && c < 0x7f) {
            return c == '<';
        }
    }
    return false;
}

static void set_field_error(struct instance_parser *r, const char *name, const char *wanted)
{
    if (r->err == ERR_OK) {
        r->err = err_note_set(r->note, ERR_BAD_INPUT, "%.100s must be %s", name, wanted);
    }
}

/* Returns the named member of `object`, or NULL if it is missing, null or blank (such as an empty
 * XML element). */
static json_t *get_nonblank_member(const json_t *object, const char *name)
{
    json_t *value = json_object_get(object, name);
    bool is_blank = json_is_string(value) && text_trim(json_in_text(value)).len == 0;
    return json_is_null(value) || is_blank ? NULL : value;
}

bool eureka_parse_number(const json_t *value, uint64_t *ret_number)
{
    uint64_t number = 0;
    if (json_is_integer(value) && json_integer_value(value) >= 0) {
        number = (uint64_t)json_integer_value(value);
    } else if (text_parse_u64(text_trim(json_in_text(value)), &number) != ERR_OK ||
               number > INT64_MAX) {
        return false;
    }
    *ret_number = number;
    return true;
}

/* Reads a lease field in seconds. As in Eureka, a value of 0 or less selects the default,
 * `otherwise`. */
static uint32_t read_lease_seconds(struct instance_parser *r, const json_t *lease, const char *name,
                                   uint32_t otherwise)
{
    const json_t *value = get_nonblank_member(lease, name);
    uint64_t seconds = 0;
    bool negative =
        json_integer_value(value) < 0 || bytes_has_prefix(json_in_text(value), BYTES_LITERAL("-"));
    if (value != NULL && !negative && !eureka_parse_number(value, &seconds)) {
        set_field_error(r, name, "a whole number of seconds");
    }
    return seconds == 0 ? otherwise : (uint32_t)(seconds < LEASE_MAX_S ? seconds : LEASE_MAX_S);
}

/* Eureka counts a renewed lease twice, and applications depend on that (Netflix/eureka#531). An
 * instance that declares an interval longer than its lease gets that interval and one lease. */
static void read_lease(struct instance_parser *r, const json_t *lease,
                       struct eureka_instance *instance)
{
    const uint32_t declared_s = read_lease_seconds(r, lease, "renewalIntervalInSecs", 0);
    instance->renew_s = declared_s != 0 ? declared_s : instance->renew_s;
    instance->lease_s = read_lease_seconds(r, lease, "durationInSecs", instance->lease_s);
    instance->evict_after_ms =
        1000 * min_u64(instance->lease_s + max_u64(instance->lease_s, declared_s), LEASE_MAX_S);
}

static bool read_boolean(struct instance_parser *r, const json_t *object, const char *name,
                         bool otherwise)
{
    const json_t *value = get_nonblank_member(object, name);
    bool on = value == NULL ? otherwise : json_is_true(value);
    if (value != NULL && !json_is_boolean(value) &&
        text_read_flag(text_trim(json_in_text(value)), &on) != ERR_OK) {
        set_field_error(r, name, "true or false");
    }
    return on;
}

static void read_port(struct instance_parser *r, const json_t *object, const char *name,
                      struct eureka_port *port)
{
    const json_t *value = get_nonblank_member(object, name);
    uint64_t number = port->number;
    if (json_is_object(value)) {
        port->enabled = read_boolean(r, value, "@enabled", port->enabled);
        value = get_nonblank_member(value, "$");
    }
    if (value != NULL && (!eureka_parse_number(value, &number) || number > UINT16_MAX)) {
        set_field_error(r, name, "a number from 0 to 65535");
    }
    port->number = (uint16_t)number;
}

/* Parses an instance status, or returns `otherwise` if `value` is NULL. As in Eureka, an
 * unrecognized name means UNKNOWN. */
static enum registry_state parse_instance_status(const json_t *value, enum registry_state otherwise)
{
    enum registry_state state = REGISTRY_UNKNOWN;
    (void)registry_state_parse(text_trim(json_in_text(value)), &state);
    return value == NULL ? otherwise : state;
}

/* Returns the member's value as a JSON string; a number or boolean is replaced in the tree by its
 * text. Returns NULL for any other type. */
static const json_t *coerce_to_string(json_t *object, void *member)
{
    json_t *value = json_object_iter_value(member);
    if (json_is_integer(value)) {
        value = json_sprintf("%" JSON_INTEGER_FORMAT, json_integer_value(value));
    } else if (json_is_real(value)) {
        value = json_sprintf("%.15g", json_real_value(value));
    } else if (json_is_boolean(value)) {
        value = json_string(json_is_true(value) ? "true" : "false");
    } else {
        return json_is_string(value) ? value : NULL;
    }
    int rc = json_object_iter_set_new(object, member, value);
    CHECK(rc == 0);
    return value;
}

/* ---- metadata -------------------------------------------------------------------------------- */

/* Returns the UTF-16 code unit encoded by a leading "_.XXXX" escape in `name`, or 0 if `name` does
 * not start with such an escape. */
static uint32_t parse_xstream_escape(struct bytes name)
{
    uint32_t unit = 0;
    if (name.len < 6 || !bytes_has_prefix(name, BYTES_LITERAL("_."))) {
        return 0;
    }
    for (size_t i = 2; i < 6; i++) {
        size_t digit = bytes_find(BYTES_LITERAL("0123456789abcdef"), name.data[i] | 0x20);
        if (digit == 16) {
            return 0;
        }
        unit = unit << 4 | (uint32_t)digit;
    }
    return unit;
}

/* Consumes one character of an XML element name, decodes XStream's name escaping, and appends the
 * character to `to`. */
static enum err decode_xml_name_char(struct bytes *name, struct buf *to)
{
    uint32_t unit = parse_xstream_escape(*name);
    uint32_t second = unit == 0 ? 0 : parse_xstream_escape(bytes_from(*name, 6));
    if ((unit & 0xfc00) == 0xd800 && (second & 0xfc00) == 0xdc00) {
        *name = bytes_from(*name, 12);
        return text_append_utf8(0x10000 + ((unit & 0x3ff) << 10 | (second & 0x3ff)), to);
    }
    if (unit != 0 && (unit & 0xf800) != 0xd800) {
        *name = bytes_from(*name, 6);
        return text_append_utf8(unit, to);
    }
    bool dollar = bytes_has_prefix(*name, BYTES_LITERAL("_-"));
    struct bytes letter = dollar ? BYTES_LITERAL("$") : bytes_of(name->data, 1);
    *name = bytes_from(*name, dollar || bytes_has_prefix(*name, BYTES_LITERAL("__")) ? 2 : 1);
    return buf_append(to, letter);
}

static struct bytes decode_xml_metadata_key(struct instance_parser *r, struct bytes name)
{
    buf_clear(r->scratch);
    while (name.len > 0 && r->err == ERR_OK) {
        if (decode_xml_name_char(&name, r->scratch) != ERR_OK) {
            set_field_error(r, "a metadata key", "shorter");
        }
    }
    return buf_bytes(r->scratch);
}

static void read_meta_pair(struct instance_parser *r, json_t *object, void *member,
                           struct registry_list *pairs, struct buf *to)
{
    const char *name = json_object_iter_key(member);
    struct registry_pair pair = {.key = bytes_of_str(name)};
    bool is_markup = r->xml && (name[0] == '@' || name[0] == '$');
    pair.key = r->xml ? decode_xml_metadata_key(r, pair.key) : pair.key;
    if (is_markup || !eureka_is_allowed_metadata_key(pair.key) ||
        json_is_null(json_object_iter_value(member))) {
        return;
    }
    const json_t *value = coerce_to_string(object, member);
    pair.value = json_in_text(value);
    if (value == NULL) {
        set_field_error(r, name, "a string, like every metadata value");
    } else if (registry_pair_add(pairs, &pair, to) != ERR_OK) {
        set_field_error(r, "metadata", "smaller");
    }
}

static struct registry_list read_metadata(struct instance_parser *r, const json_t *holder,
                                          struct buf *to)
{
    struct registry_list pairs = {.count = 0};
    json_t *object = get_nonblank_member(holder, "metadata");
    if (object != NULL && !json_is_object(object)) {
        set_field_error(r, "metadata", "an object");
    }
    buf_clear(to);
    for (void *member = json_object_iter(object); member != NULL && r->err == ERR_OK;
         member = json_object_iter_next(object, member)) {
        read_meta_pair(r, object, member, &pairs, to);
    }
    return pairs;
}

/* ---- the instance ---------------------------------------------------------------------------- */

static void read_string_fields(struct instance_parser *r, json_t *object,
                               struct eureka_instance *instance)
{
    for (size_t i = 0; i < EUREKA_TEXTS; i++) {
        void *member = json_object_iter_at(object, EUREKA_TEXT_NAMES[i]);
        if (member == NULL || json_is_null(json_object_iter_value(member))) {
            continue;
        }
        const json_t *value = coerce_to_string(object, member);
        if (value == NULL) {
            set_field_error(r, EUREKA_TEXT_NAMES[i], "a string");
        }
        struct bytes text = r->xml ? text_trim(json_in_text(value)) : json_in_text(value);
        instance->texts[i] = text.len > 0 ? text : BYTES_LITERAL("");
    }
    struct bytes sid = instance->texts[EUREKA_SID];
    if (bytes_eq_str(sid, "na") || bytes_eq_str(sid, "unknown")) {
        instance->texts[EUREKA_SID] = bytes_of(NULL, 0);
    }
}

/* Converts appGroupName to upper case in `to`, as Eureka's InstanceInfo.Builder does. */
static enum err uppercase_app_group(struct bytes *group, struct buf *to, struct err_note *note)
{
    struct writer w = writer_of_cleared_buf(to);
    for (size_t i = 0; i < group->len; i++) {
        uint8_t c = group->data[i];
        write_u8(&w, c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c);
    }
    if (w.err != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "appGroupName is too long");
    }
    *group = group->len > 0 ? buf_bytes(to) : *group;
    return ERR_OK;
}

static void read_data_center_info(struct instance_parser *r, const json_t *center,
                                  struct eureka_scratch_buffers *scratch,
                                  struct eureka_instance *instance)
{
    struct bytes name = text_trim(json_in_text(json_object_get(center, "name")));
    size_t i = 0;
    while (i < EUREKA_CENTERS && !bytes_eq_nocase(name, bytes_of_str(EUREKA_CENTER_NAMES[i]))) {
        i++;
    }
    if (i == EUREKA_CENTERS) {
        set_field_error(r, "the name of dataCenterInfo", "MyOwn, Amazon or Netflix");
        return;
    }
    instance->center = (enum eureka_data_center_type)i;
    if (instance->center == EUREKA_AMAZON) {
        instance->center_meta = read_metadata(r, center, &scratch->center_meta);
    }
}

/* Chooses an ID for an instance without an instanceId: Amazon's "instance-id" if present, otherwise
 * the host name. */
static void fill_in_missing_instance_id(struct eureka_instance *instance)
{
    struct bytes *id = &instance->texts[EUREKA_ID];
    struct registry_list pairs = instance->center_meta;
    struct registry_pair pair;
    while (id->len == 0 && registry_pair_next(&pairs, &pair)) {
        *id = bytes_eq_str(pair.key, "instance-id") ? pair.value : *id;
    }
    *id = id->len > 0 ? *id : instance->texts[EUREKA_HOST];
}

static enum err check_required_fields(const struct eureka_instance *instance, const json_t *center,
                                      struct bytes app, struct err_note *note)
{
    const struct bytes *texts = instance->texts;
    const char *missing = text_trim(texts[EUREKA_ID]).len == 0          ? "instanceId"
                          : text_trim(texts[EUREKA_HOST]).len == 0      ? "hostname"
                          : text_trim(texts[EUREKA_IP]).len == 0        ? "ip address"
                          : text_trim(texts[EUREKA_APP]).len == 0       ? "appName"
                          : !json_is_object(center)                     ? "dataCenterInfo"
                          : get_nonblank_member(center, "name") == NULL ? "dataCenterInfo Name"
                                                                        : NULL;
    if (missing != NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "Missing %s", missing);
    }
    return bytes_eq_nocase(app, texts[EUREKA_APP])
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "Mismatched appName, expecting %.*s but was %.*s", BYTES_PRINT(app),
                              BYTES_PRINT(texts[EUREKA_APP]));
}

static void read_status_fields(struct instance_parser *r, const json_t *object,
                               struct eureka_instance_status *now)
{
    const json_t *override = get_nonblank_member(object, "overriddenStatus");
    const json_t *dirty = get_nonblank_member(object, "lastDirtyTimestamp");
    now->status = parse_instance_status(get_nonblank_member(object, "status"), REGISTRY_UP);
    now->override = parse_instance_status(
        override != NULL ? override : get_nonblank_member(object, "overriddenstatus"),
        REGISTRY_UNKNOWN);
    if (now->override == REGISTRY_UNKNOWN) {
        now->override = EUREKA_NO_OVERRIDE;
    }
    if (dirty != NULL && !eureka_parse_number(dirty, &now->dirty_ms)) {
        set_field_error(r, "lastDirtyTimestamp", "a whole number of milliseconds");
    }
}

static enum err read_instance_object(json_t *object, bool xml, struct bytes app,
                                     struct eureka_scratch_buffers *scratch,
                                     struct eureka_instance *ret_instance, struct err_note *note)
{
    if (!json_is_object(object)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the body must be {\"instance\": {...}} or <instance>...</instance>");
    }
    struct instance_parser r = {.note = note, .xml = xml, .scratch = &scratch->texts};
    struct eureka_instance instance = EUREKA_DEFAULTS;
    const json_t *center = get_nonblank_member(object, "dataCenterInfo");
    const json_t *lease = get_nonblank_member(object, "leaseInfo");
    uint64_t country = instance.country;
    read_string_fields(&r, object, &instance);
    TRY(uppercase_app_group(&instance.texts[EUREKA_GROUP], &scratch->group, note));
    read_port(&r, object, "port", &instance.port);
    read_port(&r, object, "securePort", &instance.secure_port);
    read_status_fields(&r, object, &instance.state);
    /* an invalid value is ignored, because the field is never used */
    (void)eureka_parse_number(get_nonblank_member(object, "countryId"), &country);
    instance.country = (uint32_t)country & INT32_MAX;
    read_lease(&r, lease, &instance);
    instance.coordinates = read_boolean(&r, object, "isCoordinatingDiscoveryServer", false);
    instance.meta = read_metadata(&r, object, &scratch->meta);
    if (get_nonblank_member(center, "name") != NULL) {
        read_data_center_info(&r, center, scratch, &instance);
    }
    fill_in_missing_instance_id(&instance);
    TRY(r.err);
    TRY(check_required_fields(&instance, center, app, note));
    *ret_instance = instance;
    return ERR_OK;
}

enum err eureka_parse_instance_object(json_t *object, struct bytes app,
                                      struct eureka_scratch_buffers *scratch,
                                      struct eureka_instance *ret_instance, struct err_note *note)
{
    return read_instance_object(object, false, app, scratch, ret_instance, note);
}

enum err eureka_parse_registration(struct bytes body, struct bytes app,
                                   struct eureka_scratch_buffers *scratch,
                                   struct eureka_instance *ret_instance, struct err_note *note)
{
    bool xml = is_xml_body(body);
    json_decref(scratch->tree);
    scratch->tree = NULL;
    if (xml) {
        TRY(xml_in_parse(body, &scratch->tree, note));
    } else {
        TRY(json_in_parse(body, EUREKA_DEPTH_MAX, &scratch->tree, note));
    }
    return read_instance_object(json_object_get(scratch->tree, "instance"), xml, app, scratch,
                                ret_instance, note);
}
