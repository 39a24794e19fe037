/* Renders Eureka instances, apps and lists as JSON, as XML, and as the HTML status page.
 *
 * Field names, order and types match the output of Eureka 1.10, because its clients depend on all
 * three. */
#include "eureka/eureka_instance.h"

#include "text/url.h"
#include "text/utf8.h"

#define EMPTY_MAP "java.util.Collections$EmptyMap"

static const char *const ACTION_TYPE_NAMES[] = {"ADDED", "MODIFIED", "DELETED"};

/* The states sorted by name, which is their order in Eureka's hash code. */
static const enum registry_state STATES_BY_NAME[] = {
    REGISTRY_DOWN, REGISTRY_OUT_OF_SERVICE, REGISTRY_STARTING, REGISTRY_UNKNOWN, REGISTRY_UP};

/* ---- helpers shared by all formats ----------------------------------------------------------- */

static inline void emit_text(struct writer *w, const char *text)
{
    write_raw(w, bytes_of_str(text));
}

static void emit_number(struct writer *w, uint64_t number)
{
    char digits[TEXT_U64_MAX];
    write_raw(w, text_u64(number, digits));
}

static struct bytes to_uppercase(struct bytes name, uint8_t dest[REGISTRY_NAME_MAX])
{
    size_t len = name.len < REGISTRY_NAME_MAX ? name.len : REGISTRY_NAME_MAX;
    for (size_t i = 0; i < len; i++) {
        uint8_t c = name.data[i];
        dest[i] = c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c;
    }
    return bytes_of(dest, len);
}

static const char *data_center_java_class(enum eureka_data_center_type center)
{
    return center == EUREKA_AMAZON ? "com.netflix.appinfo.AmazonInfo"
                                   : "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo";
}

static const char *override_name(const struct eureka_instance_status *now)
{
    return registry_state_name(now->override != 0 ? now->override : REGISTRY_UNKNOWN);
}

static const char *boolean_text(bool on)
{
    return on ? "true" : "false";
}

/* Iterator over an instance's metadata pairs, followed by the pairs that the server adds. */
struct metadata_iterator {
    struct registry_list left;
    /* name of the originating protocol; NULL if already emitted or not needed */
    const char *origin;
    bool kept;
};

static struct metadata_iterator iterate_metadata(const struct eureka_instance *instance)
{
    enum registry_origin origin = instance->state.origin;
    return (struct metadata_iterator){
        .left = instance->meta,
        .origin = origin == REGISTRY_ORIGIN_EUREKA ? NULL : registry_origin_name(origin),
        .kept = instance->state.kept};
}

static bool next_metadata_pair(struct metadata_iterator *pairs, struct registry_pair *ret_pair)
{
    while (registry_pair_next(&pairs->left, ret_pair)) {
        if (ret_pair->key.len > 0) {
            return true;
        }
    }
    if (pairs->origin != NULL) {
        *ret_pair = (struct registry_pair){BYTES_LITERAL(EUREKA_RESERVED_PREFIX "origin"),
                                           bytes_of_str(pairs->origin)};
        pairs->origin = NULL;
        return true;
    }
    bool kept = pairs->kept;
    *ret_pair =
        (struct registry_pair){BYTES_LITERAL(EUREKA_RESERVED_PREFIX "kept"), BYTES_LITERAL("true")};
    pairs->kept = false;
    return kept;
}

static bool is_metadata_empty(struct metadata_iterator pairs)
{
    struct registry_pair pair;
    return !next_metadata_pair(&pairs, &pair);
}

enum {
    LEASE_FIELDS = 6
};

static const char *const LEASE_NAMES[LEASE_FIELDS] = {
    "renewalIntervalInSecs", "durationInSecs",    "registrationTimestamp",
    "lastRenewalTimestamp",  "evictionTimestamp", "serviceUpTimestamp"};

/* Fills `values` in the order of LEASE_NAMES. Heartbeats do not update lists, so the time of the
 * last change is reported as the last renewal. */
static void fill_lease_info_values(const struct eureka_instance *instance,
                                   uint64_t values[LEASE_FIELDS])
{
    const struct eureka_instance_status *now = &instance->state;
    values[0] = instance->renew_s;
    values[1] = instance->lease_s;
    values[2] = instance->registered_ms;
    values[3] = now->updated_ms;
    values[4] = now->action_type == EUREKA_DELETED ? now->updated_ms : 0;
    values[5] = instance->up_ms;
}

/* Writes Eureka's hash code: each state with its instance count, such as "DOWN_1_UP_7_". */
static void emit_apps_hashcode(struct writer *w, const struct eureka_status_counts *counts)
{
    for (size_t i = 0; i < COUNT_OF(STATES_BY_NAME); i++) {
        if (counts->of[STATES_BY_NAME[i]] > 0) {
            emit_text(w, registry_state_name(STATES_BY_NAME[i]));
            emit_text(w, "_");
            emit_number(w, counts->of[STATES_BY_NAME[i]]);
            emit_text(w, "_");
        }
    }
}

/* ---- JSON ------------------------------------------------------------------------------------ */

void eureka_write_json_app_name(struct json_out *out, struct bytes name)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    json_out_bytes(out, to_uppercase(name, capitals));
}

static void write_json_string_fields(struct json_out *out, const struct eureka_instance *instance,
                                     size_t first, size_t end)
{
    for (size_t i = first; i < end; i++) {
        if (i == EUREKA_APP) {
            json_out_key(out, EUREKA_TEXT_NAMES[i]);
            eureka_write_json_app_name(out, instance->texts[i]);
        } else if (instance->texts[i].data != NULL) {
            json_out_field_bytes(out, EUREKA_TEXT_NAMES[i], instance->texts[i]);
        }
    }
}

static void write_json_port(struct json_out *out, const char *name, struct eureka_port port)
{
    json_out_field_object(out, name);
    json_out_field_u64(out, "$", port.number);
    json_out_field_str(out, "@enabled", boolean_text(port.enabled));
    json_out_object_end(out);
}

static void write_json_metadata(struct json_out *out, struct metadata_iterator pairs,
                                bool says_class)
{
    struct registry_pair pair;
    json_out_field_object(out, "metadata");
    if (says_class && is_metadata_empty(pairs)) {
        json_out_field_str(out, "@class", EMPTY_MAP);
    }
    while (next_metadata_pair(&pairs, &pair)) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

void eureka_write_json_instance(struct json_out *out, const struct eureka_instance *instance)
{
    const struct eureka_instance_status *now = &instance->state;
    char digits[TEXT_U64_MAX];
    uint64_t lease[LEASE_FIELDS];
    json_out_object(out);
    write_json_string_fields(out, instance, EUREKA_ID, EUREKA_GROUP);
    json_out_field_str(out, "status", registry_state_name(now->status));
    json_out_field_str(out, "overriddenStatus", override_name(now));
    write_json_port(out, "port", instance->port);
    write_json_port(out, "securePort", instance->secure_port);
    json_out_field_u64(out, "countryId", instance->country);
    json_out_field_object(out, "dataCenterInfo");
    json_out_field_str(out, "@class", data_center_java_class(instance->center));
    json_out_field_str(out, "name", EUREKA_CENTER_NAMES[instance->center]);
    if (instance->center == EUREKA_AMAZON) {
        write_json_metadata(out, (struct metadata_iterator){.left = instance->center_meta}, false);
    }
    json_out_object_end(out);
    json_out_field_object(out, "leaseInfo");
    fill_lease_info_values(instance, lease);
    for (size_t i = 0; i < LEASE_FIELDS; i++) {
        json_out_field_u64(out, LEASE_NAMES[i], lease[i]);
    }
    json_out_object_end(out);
    write_json_metadata(out, iterate_metadata(instance), true);
    write_json_string_fields(out, instance, EUREKA_GROUP, EUREKA_ASG);
    json_out_field_str(out, "isCoordinatingDiscoveryServer", boolean_text(instance->coordinates));
    json_out_field_bytes(out, "lastUpdatedTimestamp", text_u64(now->updated_ms, digits));
    json_out_field_bytes(out, "lastDirtyTimestamp", text_u64(now->dirty_ms, digits));
    json_out_field_str(out, "actionType", ACTION_TYPE_NAMES[now->action_type]);
    write_json_string_fields(out, instance, EUREKA_ASG, EUREKA_TEXTS);
    json_out_object_end(out);
}

/* ---- XML ------------------------------------------------------------------------------------- */

/* Returns the XML escape for a code point, or NULL if it needs no escape. Most control characters
 * become U+FFFD, because XML 1.0 cannot represent them (section 2.2). */
static const char *xml_escape_for(uint32_t letter)
{
    switch (letter) {
    case '<':
        return "&lt;";
    case '>':
        return "&gt;";
    case '&':
        return "&amp;";
    case '"':
        return "&quot;";
    case '\r':
        return "&#xd;";
    case '\n':
    case '\t':
        return NULL;
    default:
        return letter < ' ' || letter == 0xfffe || letter == 0xffff ? "\xef\xbf\xbd" : NULL;
    }
}

/* Writes `text` escaped for use as XML or HTML element content, or in a double-quoted attribute. */
static void emit_escaped(struct writer *w, struct bytes text)
{
    size_t at = 0;
    while (at < text.len) {
        size_t len = text.data[at] < 0x80 ? 1 : text_letter_len(bytes_from(text, at));
        const char *escape =
            xml_escape_for(len == 0 ? 0 : text_code_point(bytes_of(text.data + at, len)));
        if (escape == NULL) {
            at += len;
            continue;
        }
        write_raw(w, bytes_of(text.data, at));
        emit_text(w, escape);
        text = bytes_from(text, at + (len == 0 ? 1 : len));
        at = 0;
    }
    write_raw(w, text);
}

/* True if the code point can appear unescaped in an XML name. Accepts only characters that every
 * edition of XML allows; outside ASCII, only common scripts (Latin-1, Cyrillic, CJK). */
static bool is_xml_name_char(uint32_t letter, bool first)
{
    bool ascii = letter < 0x80 && (letter | 0x20) >= 'a' && (letter | 0x20) <= 'z';
    bool latin = letter >= 0xc0 && letter <= 0xff && letter != 0xd7 && letter != 0xf7;
    bool inside = (letter >= '0' && letter <= '9') || letter == '-' || letter == '.';
    return ascii || latin || (letter >= 0x410 && letter <= 0x44f) ||
           (letter >= 0x4e00 && letter <= 0x9fa5) || (inside && !first);
}

static void emit_xstream_escape(struct writer *w, uint32_t unit)
{
    char digits[17];
    text_hex64(unit, digits);
    emit_text(w, "_.");
    emit_text(w, digits + 12);
}

/* Writes a metadata key as an XML element name, with XStream's escaping. Colons are escaped too,
 * because a colon would denote a namespace and make parsers reject the whole list. */
static void emit_escaped_xml_name(struct writer *w, struct bytes key)
{
    for (size_t at = 0, len = 0; at < key.len; at += len == 0 ? 1 : len) {
        len = text_letter_len(bytes_from(key, at));
        uint32_t letter = len == 0 ? 0xfffd : text_code_point(bytes_of(key.data + at, len));
        if (letter == '_' || letter == '$') {
            emit_text(w, letter == '_' ? "__" : "_-");
        } else if (is_xml_name_char(letter, at == 0)) {
            write_raw(w, bytes_of(key.data + at, len));
        } else if (letter > 0xffff) {
            emit_xstream_escape(w, 0xd800 | (letter - 0x10000) >> 10);
            emit_xstream_escape(w, 0xdc00 | (letter & 0x3ff));
        } else {
            emit_xstream_escape(w, letter);
        }
    }
}

static void write_xml_element(struct writer *w, const char *name, struct bytes text)
{
    emit_text(w, "<");
    emit_text(w, name);
    emit_text(w, ">");
    emit_escaped(w, text);
    emit_text(w, "</");
    emit_text(w, name);
    emit_text(w, ">");
}

static void write_xml_number(struct writer *w, const char *name, uint64_t number)
{
    char digits[TEXT_U64_MAX];
    write_xml_element(w, name, text_u64(number, digits));
}

static void write_xml_string_fields(struct writer *w, const struct eureka_instance *instance,
                                    size_t first, size_t end)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    for (size_t i = first; i < end; i++) {
        struct bytes text = instance->texts[i];
        if (text.data != NULL) {
            write_xml_element(w, EUREKA_TEXT_NAMES[i],
                              i == EUREKA_APP ? to_uppercase(text, capitals) : text);
        }
    }
}

static void write_xml_port(struct writer *w, const char *name, struct eureka_port port)
{
    emit_text(w, "<");
    emit_text(w, name);
    emit_text(w, port.enabled ? " enabled=\"true\">" : " enabled=\"false\">");
    emit_number(w, port.number);
    emit_text(w, "</");
    emit_text(w, name);
    emit_text(w, ">");
}

static void write_xml_metadata(struct writer *w, struct metadata_iterator pairs)
{
    struct registry_pair pair;
    if (is_metadata_empty(pairs)) {
        emit_text(w, "<metadata class=\"" EMPTY_MAP "\"/>");
        return;
    }
    emit_text(w, "<metadata>");
    while (next_metadata_pair(&pairs, &pair)) {
        emit_text(w, "<");
        emit_escaped_xml_name(w, pair.key);
        emit_text(w, ">");
        emit_escaped(w, pair.value);
        emit_text(w, "</");
        emit_escaped_xml_name(w, pair.key);
        emit_text(w, ">");
    }
    emit_text(w, "</metadata>");
}

static void write_xml_instance(struct writer *w, const struct eureka_instance *instance)
{
    const struct eureka_instance_status *now = &instance->state;
    uint64_t lease[LEASE_FIELDS];
    emit_text(w, "<instance>");
    write_xml_string_fields(w, instance, EUREKA_ID, EUREKA_GROUP);
    write_xml_element(w, "status", bytes_of_str(registry_state_name(now->status)));
    write_xml_element(w, "overriddenstatus", bytes_of_str(override_name(now)));
    write_xml_port(w, "port", instance->port);
    write_xml_port(w, "securePort", instance->secure_port);
    write_xml_number(w, "countryId", instance->country);
    emit_text(w, "<dataCenterInfo class=\"");
    emit_text(w, data_center_java_class(instance->center));
    emit_text(w, "\">");
    write_xml_element(w, "name", bytes_of_str(EUREKA_CENTER_NAMES[instance->center]));
    if (instance->center == EUREKA_AMAZON) {
        write_xml_metadata(w, (struct metadata_iterator){.left = instance->center_meta});
    }
    emit_text(w, "</dataCenterInfo><leaseInfo>");
    fill_lease_info_values(instance, lease);
    for (size_t i = 0; i < LEASE_FIELDS; i++) {
        write_xml_number(w, LEASE_NAMES[i], lease[i]);
    }
    emit_text(w, "</leaseInfo>");
    write_xml_metadata(w, iterate_metadata(instance));
    write_xml_string_fields(w, instance, EUREKA_GROUP, EUREKA_ASG);
    write_xml_element(w, "isCoordinatingDiscoveryServer",
                      bytes_of_str(boolean_text(instance->coordinates)));
    write_xml_number(w, "lastUpdatedTimestamp", now->updated_ms);
    write_xml_number(w, "lastDirtyTimestamp", now->dirty_ms);
    write_xml_element(w, "actionType", bytes_of_str(ACTION_TYPE_NAMES[now->action_type]));
    write_xml_string_fields(w, instance, EUREKA_ASG, EUREKA_TEXTS);
    emit_text(w, "</instance>\n");
}

/* ---- the HTML status page -------------------------------------------------------------------- */

static const char PAGE_TOP[] =
    "<!DOCTYPE html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>Eureka - Flotilla</title>"
    "<meta name=\"viewport\" content=\"width=device-width\"><style>"
    ":root{color-scheme:light dark}body{font:15px/1.5 system-ui,sans-serif;max-width:70em;"
    "margin:2em auto;padding:0 1em}table{border-collapse:collapse;width:100%}"
    "th,td{text-align:left;vertical-align:top;padding:.4em 1em .4em 0;border-top:1px solid #8884;"
    "overflow-wrap:anywhere}th{min-width:10em}ul{margin:0;padding:0;list-style:none}"
    "b{color:#d33}b.UP{color:#2a4}small{opacity:.7}mark{padding:0 .3em}"
    "</style>\n<h1>Eureka <small>on Flotilla</small></h1>\n<table><tr><th>Node<td>";

static void write_html_status_counts(struct writer *w, const struct eureka_status_counts *counts)
{
    for (size_t i = COUNT_OF(STATES_BY_NAME); i-- > 0;) {
        if (counts->of[STATES_BY_NAME[i]] > 0) {
            emit_text(w, "<div>");
            emit_text(w, registry_state_name(STATES_BY_NAME[i]));
            emit_text(w, " (");
            emit_number(w, counts->of[STATES_BY_NAME[i]]);
            emit_text(w, ")</div>");
        }
    }
}

static void write_html_page_header(struct writer *w, const struct eureka_list_header *head)
{
    emit_text(w, PAGE_TOP);
    emit_escaped(w, head->node);
    emit_text(w, "<tr><th>Consistency<td>");
    emit_escaped(w, head->consistency);
    emit_text(w, "<tr><th>Replicas<td>");
    emit_escaped(w, head->peers.len > 0 ? head->peers : BYTES_LITERAL("cluster nodes only"));
    emit_text(w, "<tr><th>Instances<td>");
    write_html_status_counts(w, &head->counts);
    emit_text(w, "<tr><th>Self-preservation<td>");
    if (head->counts.kept == 0) {
        emit_text(w, "inactive");
    } else {
        emit_text(w, "<mark>active: ");
        emit_number(w, head->counts.kept);
        emit_text(w,
                  "</mark> with expired leases kept temporarily, because less than half of their "
                  "service would remain without them");
    }
    emit_text(w, "</table>\n<h2>Instances currently registered</h2>\n"
                 "<table><tr><th>Application<th>Status<th>Instances\n");
}

static void write_html_instance(struct writer *w, const struct eureka_instance *instance)
{
    const struct eureka_instance_status *now = &instance->state;
    struct bytes url = instance->texts[EUREKA_STATUS_URL];
    struct text_url parts;
    url = url.len > 0 ? url : instance->texts[EUREKA_HOME_URL];
    /* Link only HTTP and HTTPS URLs, because the URL comes from a client. */
    bool links = text_url_split(url, &parts);
    emit_text(w, "<li><b class=\"");
    emit_text(w, registry_state_name(now->status));
    emit_text(w, "\">");
    emit_text(w, registry_state_name(now->status));
    emit_text(w, links ? "</b> <a rel=\"noreferrer\" href=\"" : "</b> <a");
    emit_escaped(w, links ? url : BYTES_LITERAL(""));
    emit_text(w, links ? "\">" : ">");
    emit_escaped(w, instance->texts[EUREKA_ID]);
    emit_text(w, "</a> <small>");
    emit_escaped(w, instance->texts[EUREKA_IP]);
    emit_text(w, ":");
    bool secure = instance->secure_port.enabled && !instance->port.enabled;
    emit_number(w, secure ? instance->secure_port.number : instance->port.number);
    emit_text(w, ", by ");
    emit_text(w, registry_origin_name(now->origin));
    emit_text(w, now->override != 0 ? ", overridden</small>" : "</small>");
    emit_text(w, now->kept ? " <mark>lease ended, kept</mark>\n" : "\n");
}

/* ---- entry points for all formats ------------------------------------------------------------ */

void eureka_render_instance(struct writer *w, enum eureka_format form,
                            const struct eureka_instance *instance)
{
    if (form == EUREKA_JSON) {
        struct json_out out;
        json_out_init(&out, w->to, false);
        eureka_write_json_instance(&out, instance);
        if (w->err == ERR_OK) {
            w->err = out.err;
        }
    } else if (form == EUREKA_XML) {
        write_xml_instance(w, instance);
    } else {
        write_html_instance(w, instance);
    }
}

void eureka_render_app_begin(struct writer *w, enum eureka_format form, struct bytes name,
                             const struct eureka_status_counts *counts)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    if (form == EUREKA_JSON) {
        struct json_out out;
        emit_text(w, "{\"name\":");
        json_out_init(&out, w->to, false);
        eureka_write_json_app_name(&out, name);
        if (w->err == ERR_OK) {
            w->err = out.err;
        }
        emit_text(w, ",\"instance\":[");
    } else if (form == EUREKA_XML) {
        emit_text(w, "<application>");
        write_xml_element(w, "name", to_uppercase(name, capitals));
        emit_text(w, "\n");
    } else {
        emit_text(w, "<tr>");
        write_xml_element(w, "th", to_uppercase(name, capitals));
        emit_text(w, "<td>");
        write_html_status_counts(w, counts);
        emit_text(w, "<td><ul>");
    }
}

void eureka_render_app_end(struct writer *w, enum eureka_format form)
{
    static const char *const ends[EUREKA_FORMS] = {"]}", "</application>\n", "</ul>\n"};
    emit_text(w, ends[form]);
}

void eureka_render_list_begin(struct writer *w, enum eureka_format form,
                              const struct eureka_list_header *head)
{
    if (form == EUREKA_HTML) {
        write_html_page_header(w, head);
        return;
    }
    bool json = form == EUREKA_JSON;
    emit_text(w, json ? "{\"applications\":{\"versions__delta\":\""
                      : "<applications><versions__delta>");
    emit_number(w, head->version);
    emit_text(w, json ? "\",\"apps__hashcode\":\"" : "</versions__delta><apps__hashcode>");
    emit_apps_hashcode(w, &head->counts);
    emit_text(w, json ? "\",\"application\":[" : "</apps__hashcode>\n");
}

void eureka_render_list_end(struct writer *w, enum eureka_format form)
{
    static const char *const ends[EUREKA_FORMS] = {"]}}", "</applications>\n", "</table></html>\n"};
    emit_text(w, ends[form]);
}
