/* Renders Eureka instances, apps and lists as JSON, as XML, and as the HTML status page.
 *
 * Field names, order and types match the output of Eureka 1.10, because its clients depend on all
 * three. */
#include "eureka/eureka_instance.h"

#include "text/text.h"
#include "text/url.h"

#define EMPTY_MAP "java.util.Collections$EmptyMap"

static const char *const NEWS_NAMES[] = {"ADDED", "MODIFIED", "DELETED"};

/* The states sorted by name, which is their order in Eureka's hash code. */
static const enum registry_state STATES_BY_NAME[] = {
    REGISTRY_DOWN, REGISTRY_OUT_OF_SERVICE, REGISTRY_STARTING, REGISTRY_UNKNOWN, REGISTRY_UP};

/* ---- helpers shared by all formats ----------------------------------------------------------- */

static inline void emit(struct writer *w, const char *text)
{
    write_raw(w, bytes_of_str(text));
}

static void emit_number(struct writer *w, uint64_t number)
{
    char digits[TEXT_U64_MAX];
    write_raw(w, text_u64(number, digits));
}

static struct bytes in_capitals(struct bytes name, uint8_t dest[REGISTRY_NAME_MAX])
{
    size_t len = name.len < REGISTRY_NAME_MAX ? name.len : REGISTRY_NAME_MAX;
    for (size_t i = 0; i < len; i++) {
        uint8_t c = name.data[i];
        dest[i] = c >= 'a' && c <= 'z' ? (uint8_t)(c - 'a' + 'A') : c;
    }
    return bytes_of(dest, len);
}

static const char *center_class(enum eureka_center center)
{
    return center == EUREKA_AMAZON ? "com.netflix.appinfo.AmazonInfo"
                                   : "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo";
}

static const char *override_name(const struct eureka_now *now)
{
    return registry_state_name(now->override != 0 ? now->override : REGISTRY_UNKNOWN);
}

static const char *truth(bool on)
{
    return on ? "true" : "false";
}

/* Iterator over an instance's metadata pairs, followed by the pairs that the server adds. */
struct shown_pairs {
    struct registry_list left;
    /* name of the originating protocol; NULL if already emitted or not needed */
    const char *origin;
    bool kept;
};

static struct shown_pairs pairs_shown(const struct eureka_instance *instance)
{
    enum registry_origin origin = instance->now.origin;
    return (struct shown_pairs){
        .left = instance->meta,
        .origin = origin == REGISTRY_ORIGIN_EUREKA ? NULL : registry_origin_name(origin),
        .kept = instance->now.kept};
}

static bool next_shown(struct shown_pairs *pairs, struct registry_pair *ret_pair)
{
    while (registry_pair_next(&pairs->left, ret_pair)) {
        if (ret_pair->key.len > 0) {
            return true;
        }
    }
    if (pairs->origin != NULL) {
        *ret_pair = (struct registry_pair){BYTES_LITERAL(EUREKA_OURS "origin"),
                                           bytes_of_str(pairs->origin)};
        pairs->origin = NULL;
        return true;
    }
    bool kept = pairs->kept;
    *ret_pair = (struct registry_pair){BYTES_LITERAL(EUREKA_OURS "kept"), BYTES_LITERAL("true")};
    pairs->kept = false;
    return kept;
}

static bool shows_nothing(struct shown_pairs pairs)
{
    struct registry_pair pair;
    return !next_shown(&pairs, &pair);
}

enum {
    LEASE_FIELDS = 6
};

static const char *const LEASE_NAMES[LEASE_FIELDS] = {
    "renewalIntervalInSecs", "durationInSecs",    "registrationTimestamp",
    "lastRenewalTimestamp",  "evictionTimestamp", "serviceUpTimestamp"};

/* Fills `values` in the order of LEASE_NAMES. Heartbeats do not update lists, so the time of the
 * last change is reported as the last renewal. */
static void lease_values(const struct eureka_instance *instance, uint64_t values[LEASE_FIELDS])
{
    const struct eureka_now *now = &instance->now;
    values[0] = instance->renew_s;
    values[1] = instance->lease_s;
    values[2] = instance->registered_ms;
    values[3] = now->updated_ms;
    values[4] = now->news == EUREKA_DELETED ? now->updated_ms : 0;
    values[5] = instance->up_ms;
}

/* Writes Eureka's hash code: each state with its instance count, such as "DOWN_1_UP_7_". */
static void emit_hash_code(struct writer *w, const struct eureka_counts *counts)
{
    for (size_t i = 0; i < COUNT_OF(STATES_BY_NAME); i++) {
        if (counts->of[STATES_BY_NAME[i]] > 0) {
            emit(w, registry_state_name(STATES_BY_NAME[i]));
            emit(w, "_");
            emit_number(w, counts->of[STATES_BY_NAME[i]]);
            emit(w, "_");
        }
    }
}

/* ---- JSON ------------------------------------------------------------------------------------ */

void eureka_json_app(struct json_out *out, struct bytes name)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    json_out_bytes(out, in_capitals(name, capitals));
}

static void json_texts(struct json_out *out, const struct eureka_instance *instance, size_t first,
                       size_t end)
{
    for (size_t i = first; i < end; i++) {
        if (i == EUREKA_APP) {
            json_out_key(out, EUREKA_TEXT_NAMES[i]);
            eureka_json_app(out, instance->texts[i]);
        } else if (instance->texts[i].data != NULL) {
            json_out_field_bytes(out, EUREKA_TEXT_NAMES[i], instance->texts[i]);
        }
    }
}

static void json_port(struct json_out *out, const char *name, struct eureka_port port)
{
    json_out_field_object(out, name);
    json_out_field_u64(out, "$", port.number);
    json_out_field_str(out, "@enabled", truth(port.enabled));
    json_out_object_end(out);
}

static void json_metadata(struct json_out *out, struct shown_pairs pairs, bool says_class)
{
    struct registry_pair pair;
    json_out_field_object(out, "metadata");
    if (says_class && shows_nothing(pairs)) {
        json_out_field_str(out, "@class", EMPTY_MAP);
    }
    while (next_shown(&pairs, &pair)) {
        json_out_key_bytes(out, pair.key);
        json_out_bytes(out, pair.value);
    }
    json_out_object_end(out);
}

void eureka_json(struct json_out *out, const struct eureka_instance *instance)
{
    const struct eureka_now *now = &instance->now;
    char digits[TEXT_U64_MAX];
    uint64_t lease[LEASE_FIELDS];
    json_out_object(out);
    json_texts(out, instance, EUREKA_ID, EUREKA_GROUP);
    json_out_field_str(out, "status", registry_state_name(now->status));
    json_out_field_str(out, "overriddenStatus", override_name(now));
    json_port(out, "port", instance->port);
    json_port(out, "securePort", instance->secure_port);
    json_out_field_u64(out, "countryId", instance->country);
    json_out_field_object(out, "dataCenterInfo");
    json_out_field_str(out, "@class", center_class(instance->center));
    json_out_field_str(out, "name", EUREKA_CENTER_NAMES[instance->center]);
    if (instance->center == EUREKA_AMAZON) {
        json_metadata(out, (struct shown_pairs){.left = instance->center_meta}, false);
    }
    json_out_object_end(out);
    json_out_field_object(out, "leaseInfo");
    lease_values(instance, lease);
    for (size_t i = 0; i < LEASE_FIELDS; i++) {
        json_out_field_u64(out, LEASE_NAMES[i], lease[i]);
    }
    json_out_object_end(out);
    json_metadata(out, pairs_shown(instance), true);
    json_texts(out, instance, EUREKA_GROUP, EUREKA_ASG);
    json_out_field_str(out, "isCoordinatingDiscoveryServer", truth(instance->coordinates));
    json_out_field_bytes(out, "lastUpdatedTimestamp", text_u64(now->updated_ms, digits));
    json_out_field_bytes(out, "lastDirtyTimestamp", text_u64(now->dirty_ms, digits));
    json_out_field_str(out, "actionType", NEWS_NAMES[now->news]);
    json_texts(out, instance, EUREKA_ASG, EUREKA_TEXTS);
    json_out_object_end(out);
}

/* ---- XML ------------------------------------------------------------------------------------- */

/* Decodes the UTF-8 character of `len` bytes at the start of `text` into a code point. */
static uint32_t letter_at(struct bytes text, size_t len)
{
    uint32_t letter = len == 1 ? text.data[0] : text.data[0] & (0x7fu >> len);
    for (size_t i = 1; i < len; i++) {
        letter = letter << 6 | (text.data[i] & 0x3fu);
    }
    return letter;
}

/* Returns the XML escape for a code point, or NULL if it needs no escape. Most control characters
 * become U+FFFD, because XML 1.0 cannot represent them (section 2.2). */
static const char *escape_of(uint32_t letter)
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
        const char *escape = escape_of(len == 0 ? 0 : letter_at(bytes_from(text, at), len));
        if (escape == NULL) {
            at += len;
            continue;
        }
        write_raw(w, bytes_of(text.data, at));
        emit(w, escape);
        text = bytes_from(text, at + (len == 0 ? 1 : len));
        at = 0;
    }
    write_raw(w, text);
}

/* True if the code point can appear unescaped in an XML name. Accepts only characters that every
 * edition of XML allows; outside ASCII, only common scripts (Latin-1, Cyrillic, CJK). */
static bool stands_in_name(uint32_t letter, bool first)
{
    bool ascii = letter < 0x80 && (letter | 0x20) >= 'a' && (letter | 0x20) <= 'z';
    bool latin = letter >= 0xc0 && letter <= 0xff && letter != 0xd7 && letter != 0xf7;
    bool inside = (letter >= '0' && letter <= '9') || letter == '-' || letter == '.';
    return ascii || latin || (letter >= 0x410 && letter <= 0x44f) ||
           (letter >= 0x4e00 && letter <= 0x9fa5) || (inside && !first);
}

static void emit_unit(struct writer *w, uint32_t unit)
{
    char digits[17];
    text_hex64(unit, digits);
    emit(w, "_.");
    emit(w, digits + 12);
}

/* Writes a metadata key as an XML element name, with XStream's escaping. Colons are escaped too,
 * because a colon would denote a namespace and make parsers reject the whole list. */
static void emit_coded(struct writer *w, struct bytes key)
{
    for (size_t at = 0, len = 0; at < key.len; at += len == 0 ? 1 : len) {
        len = text_letter_len(bytes_from(key, at));
        uint32_t letter = len == 0 ? 0xfffd : letter_at(bytes_from(key, at), len);
        if (letter == '_' || letter == '$') {
            emit(w, letter == '_' ? "__" : "_-");
        } else if (stands_in_name(letter, at == 0)) {
            write_raw(w, bytes_of(key.data + at, len));
        } else if (letter > 0xffff) {
            emit_unit(w, 0xd800 | (letter - 0x10000) >> 10);
            emit_unit(w, 0xdc00 | (letter & 0x3ff));
        } else {
            emit_unit(w, letter);
        }
    }
}

static void xml_element(struct writer *w, const char *name, struct bytes text)
{
    emit(w, "<");
    emit(w, name);
    emit(w, ">");
    emit_escaped(w, text);
    emit(w, "</");
    emit(w, name);
    emit(w, ">");
}

static void xml_number(struct writer *w, const char *name, uint64_t number)
{
    char digits[TEXT_U64_MAX];
    xml_element(w, name, text_u64(number, digits));
}

static void xml_texts(struct writer *w, const struct eureka_instance *instance, size_t first,
                      size_t end)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    for (size_t i = first; i < end; i++) {
        struct bytes text = instance->texts[i];
        if (text.data != NULL) {
            xml_element(w, EUREKA_TEXT_NAMES[i],
                        i == EUREKA_APP ? in_capitals(text, capitals) : text);
        }
    }
}

static void xml_port(struct writer *w, const char *name, struct eureka_port port)
{
    emit(w, "<");
    emit(w, name);
    emit(w, port.enabled ? " enabled=\"true\">" : " enabled=\"false\">");
    emit_number(w, port.number);
    emit(w, "</");
    emit(w, name);
    emit(w, ">");
}

static void xml_metadata(struct writer *w, struct shown_pairs pairs)
{
    struct registry_pair pair;
    if (shows_nothing(pairs)) {
        emit(w, "<metadata class=\"" EMPTY_MAP "\"/>");
        return;
    }
    emit(w, "<metadata>");
    while (next_shown(&pairs, &pair)) {
        emit(w, "<");
        emit_coded(w, pair.key);
        emit(w, ">");
        emit_escaped(w, pair.value);
        emit(w, "</");
        emit_coded(w, pair.key);
        emit(w, ">");
    }
    emit(w, "</metadata>");
}

static void xml_instance(struct writer *w, const struct eureka_instance *instance)
{
    const struct eureka_now *now = &instance->now;
    uint64_t lease[LEASE_FIELDS];
    emit(w, "<instance>");
    xml_texts(w, instance, EUREKA_ID, EUREKA_GROUP);
    xml_element(w, "status", bytes_of_str(registry_state_name(now->status)));
    xml_element(w, "overriddenstatus", bytes_of_str(override_name(now)));
    xml_port(w, "port", instance->port);
    xml_port(w, "securePort", instance->secure_port);
    xml_number(w, "countryId", instance->country);
    emit(w, "<dataCenterInfo class=\"");
    emit(w, center_class(instance->center));
    emit(w, "\">");
    xml_element(w, "name", bytes_of_str(EUREKA_CENTER_NAMES[instance->center]));
    if (instance->center == EUREKA_AMAZON) {
        xml_metadata(w, (struct shown_pairs){.left = instance->center_meta});
    }
    emit(w, "</dataCenterInfo><leaseInfo>");
    lease_values(instance, lease);
    for (size_t i = 0; i < LEASE_FIELDS; i++) {
        xml_number(w, LEASE_NAMES[i], lease[i]);
    }
    emit(w, "</leaseInfo>");
    xml_metadata(w, pairs_shown(instance));
    xml_texts(w, instance, EUREKA_GROUP, EUREKA_ASG);
    xml_element(w, "isCoordinatingDiscoveryServer", bytes_of_str(truth(instance->coordinates)));
    xml_number(w, "lastUpdatedTimestamp", now->updated_ms);
    xml_number(w, "lastDirtyTimestamp", now->dirty_ms);
    xml_element(w, "actionType", bytes_of_str(NEWS_NAMES[now->news]));
    xml_texts(w, instance, EUREKA_ASG, EUREKA_TEXTS);
    emit(w, "</instance>\n");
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

static void html_counts(struct writer *w, const struct eureka_counts *counts)
{
    for (size_t i = COUNT_OF(STATES_BY_NAME); i-- > 0;) {
        if (counts->of[STATES_BY_NAME[i]] > 0) {
            emit(w, "<div>");
            emit(w, registry_state_name(STATES_BY_NAME[i]));
            emit(w, " (");
            emit_number(w, counts->of[STATES_BY_NAME[i]]);
            emit(w, ")</div>");
        }
    }
}

static void html_top(struct writer *w, const struct eureka_head *head)
{
    emit(w, PAGE_TOP);
    emit_escaped(w, head->node);
    emit(w, "<tr><th>Consistency<td>");
    emit_escaped(w, head->consistency);
    emit(w, "<tr><th>Replicas<td>");
    emit_escaped(w, head->peers.len > 0 ? head->peers : BYTES_LITERAL("cluster nodes only"));
    emit(w, "<tr><th>Instances<td>");
    html_counts(w, &head->counts);
    emit(w, "<tr><th>Self-preservation<td>");
    if (head->counts.kept == 0) {
        emit(w, "inactive");
    } else {
        emit(w, "<mark>active: ");
        emit_number(w, head->counts.kept);
        emit(w, "</mark> with expired leases kept temporarily, because less than half of their "
                "service would remain without them");
    }
    emit(w, "</table>\n<h2>Instances currently registered</h2>\n"
            "<table><tr><th>Application<th>Status<th>Instances\n");
}

static void html_instance(struct writer *w, const struct eureka_instance *instance)
{
    const struct eureka_now *now = &instance->now;
    struct bytes url = instance->texts[EUREKA_STATUS_URL];
    struct text_url parts;
    url = url.len > 0 ? url : instance->texts[EUREKA_HOME_URL];
    /* Link only HTTP and HTTPS URLs, because the URL comes from a client. */
    bool links = text_url_split(url, &parts);
    emit(w, "<li><b class=\"");
    emit(w, registry_state_name(now->status));
    emit(w, "\">");
    emit(w, registry_state_name(now->status));
    emit(w, links ? "</b> <a rel=\"noreferrer\" href=\"" : "</b> <a");
    emit_escaped(w, links ? url : BYTES_LITERAL(""));
    emit(w, links ? "\">" : ">");
    emit_escaped(w, instance->texts[EUREKA_ID]);
    emit(w, "</a> <small>");
    emit_escaped(w, instance->texts[EUREKA_IP]);
    emit(w, ":");
    bool secure = instance->secure_port.enabled && !instance->port.enabled;
    emit_number(w, secure ? instance->secure_port.number : instance->port.number);
    emit(w, ", by ");
    emit(w, registry_origin_name(now->origin));
    emit(w, now->override != 0 ? ", overridden</small>" : "</small>");
    emit(w, now->kept ? " <mark>lease ended, kept</mark>\n" : "\n");
}

/* ---- entry points for all formats ------------------------------------------------------------ */

void eureka_render(struct writer *w, enum eureka_form form, const struct eureka_instance *instance)
{
    if (form == EUREKA_JSON) {
        struct json_out out;
        json_out_init(&out, w->to, false);
        eureka_json(&out, instance);
        if (w->err == ERR_OK) {
            w->err = out.err;
        }
    } else if (form == EUREKA_XML) {
        xml_instance(w, instance);
    } else {
        html_instance(w, instance);
    }
}

void eureka_render_app(struct writer *w, enum eureka_form form, struct bytes name,
                       const struct eureka_counts *counts)
{
    uint8_t capitals[REGISTRY_NAME_MAX];
    if (form == EUREKA_JSON) {
        struct json_out out;
        emit(w, "{\"name\":");
        json_out_init(&out, w->to, false);
        eureka_json_app(&out, name);
        if (w->err == ERR_OK) {
            w->err = out.err;
        }
        emit(w, ",\"instance\":[");
    } else if (form == EUREKA_XML) {
        emit(w, "<application>");
        xml_element(w, "name", in_capitals(name, capitals));
        emit(w, "\n");
    } else {
        emit(w, "<tr>");
        xml_element(w, "th", in_capitals(name, capitals));
        emit(w, "<td>");
        html_counts(w, counts);
        emit(w, "<td><ul>");
    }
}

void eureka_render_app_end(struct writer *w, enum eureka_form form)
{
    static const char *const ends[EUREKA_FORMS] = {"]}", "</application>\n", "</ul>\n"};
    emit(w, ends[form]);
}

void eureka_render_list(struct writer *w, enum eureka_form form, const struct eureka_head *head)
{
    if (form == EUREKA_HTML) {
        html_top(w, head);
        return;
    }
    bool json = form == EUREKA_JSON;
    emit(w, json ? "{\"applications\":{\"versions__delta\":\"" : "<applications><versions__delta>");
    emit_number(w, head->version);
    emit(w, json ? "\",\"apps__hashcode\":\"" : "</versions__delta><apps__hashcode>");
    emit_hash_code(w, &head->counts);
    emit(w, json ? "\",\"application\":[" : "</apps__hashcode>\n");
}

void eureka_render_list_end(struct writer *w, enum eureka_form form)
{
    static const char *const ends[EUREKA_FORMS] = {"]}}", "</applications>\n", "</table></html>\n"};
    emit(w, ends[form]);
}
