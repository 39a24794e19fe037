/* Validates the project keys of a service file, and converts names. See manifest_project.h. */
#include "manifest/manifest_project.h"

#include "text/text.h"

struct bytes manifest_project_label(struct bytes project, char dest[MANIFEST_NAME_MAX])
{
    size_t len = 0;
    for (size_t i = 0; i < project.len && len < MANIFEST_NAME_MAX; i++) {
        dest[len++] = (char)(project.data[i] == '_' ? '-' : project.data[i]);
    }
    return bytes_of(dest, len);
}

struct bytes manifest_strip_project(struct bytes project, struct bytes name)
{
    char text[MANIFEST_NAME_MAX];
    const struct bytes label = manifest_project_label(project, text);
    const bool has_label = label.len > 0 && name.len > label.len + 1 &&
                           bytes_has_prefix(name, label) && name.data[label.len] == '-';
    return bytes_from(name, has_label ? label.len + 1 : 0);
}

static bool list_has(const struct shape_list *list, struct bytes name)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (bytes_eq(list->at[i].name, name)) {
            return true;
        }
    }
    return false;
}

bool manifest_has_need(const struct manifest *manifest, struct bytes entry)
{
    bool found = false;
    for (uint32_t i = 0; i < manifest->needs.count && !found; i++) {
        found = bytes_eq(manifest->needs.at[i].name, entry);
    }
    return found;
}

bool manifest_is_volume_external(const struct manifest *manifest, struct bytes name)
{
    return list_has(&manifest->external_volumes, name);
}

struct bytes manifest_short_volume(const struct manifest *manifest, struct bytes name)
{
    return manifest_is_volume_external(manifest, name)
               ? name
               : manifest_strip_project(manifest->project, name);
}

struct bytes manifest_short_need(const struct manifest *manifest, struct bytes need)
{
    const struct bytes name = manifest_strip_project(manifest->project, need);
    return name.len == need.len || list_has(&manifest->needs, name) ? BYTES_LITERAL("") : name;
}

const char *manifest_validate_project_name(struct bytes text)
{
    bool ok = text.len > 0 && text.len <= MANIFEST_NAME_MAX;
    for (size_t i = 0; i < text.len && ok; i++) {
        const uint8_t c = text.data[i];
        ok = (c >= 'a' && c <= 'z') || text_is_digit(c) || (i > 0 && (c == '-' || c == '_'));
    }
    return ok ? NULL
              : "a project's name must have 1 to 63 characters from a-z, 0-9, - and _, and must "
                "begin with a letter or a digit";
}

bool manifest_row_has(struct bytes row, size_t offset, struct bytes *ret_value)
{
    const struct shape_field *field = MANIFEST_SHAPE.fields;
    struct bytes value;
    while (field->at != offset) {
        field++;
    }
    return shape_find(&MANIFEST_SHAPE, row, field, ret_value != NULL ? ret_value : &value);
}

bool manifest_row_is_second_edition(struct bytes row)
{
    struct bytes edition;
    return manifest_row_has(row, offsetof(struct manifest, edition), &edition) && edition.len > 0 &&
           edition.data[0] >= 2;
}

struct bytes manifest_base_project(const struct manifest *manifest)
{
    const size_t suffix = manifest->environment.len + (manifest->environment.len > 0);
    return bytes_of(manifest->project.data, manifest->project.len - suffix);
}

/* With such a key, a node would scrape another service's metrics for this one. */
static bool is_key_of_scraped_port(struct bytes key)
{
    return bytes_eq_str(key, "metrics_port") || bytes_eq_str(key, "management_port") ||
           bytes_eq_str(key, "prometheus_port") || bytes_eq_str(key, "prometheus.port");
}

const char *manifest_validate_project(const struct manifest *manifest)
{
    const struct bytes project = manifest->project;
    const struct bytes environment = manifest->environment;
    if (project.len == 0 && manifest->short_name.len + manifest->external_volumes.count > 0) {
        return "\"short_name\" and \"external_volumes\" need \"project\"";
    }
    if (project.len == 0 && manifest->isolated) {
        return "\"isolated\" needs \"project\"";
    }
    if (environment.len > 0 &&
        (!manifest->isolated || project.len < environment.len + 2 ||
         project.data[project.len - environment.len - 1] != '-' ||
         !bytes_eq(bytes_from(project, project.len - environment.len), environment))) {
        return "\"environment\" is set by flotilla deploy --env: remove it from the file";
    }
    if (manifest->preview && environment.len == 0) {
        return "production cannot be a preview: move \"preview\" to a block of \"environments\"";
    }
    if (manifest->expires > 0 && !manifest->preview) {
        return "\"expires\" needs \"preview: true\" in the same block of \"environments\"";
    }
    for (uint32_t i = 0; manifest->isolated && i < manifest->meta.count; i++) {
        if (is_key_of_scraped_port(manifest->meta.at[i].name)) {
            return "\"meta\" of an isolated service cannot name the port of its metrics: add "
                   "\"ports: [metrics]\" instead, and listen on $PORT_METRICS";
        }
    }
    return NULL;
}

struct manifest_offer manifest_parse_offer(struct bytes entry)
{
    const struct bytes thing = bytes_of(entry.data, bytes_find(entry, ' '));
    const struct bytes rest = text_trim(bytes_from(entry, thing.len));
    const size_t colon = bytes_find(thing, ':');
    const bool has_to = bytes_has_prefix(rest, BYTES_LITERAL("to "));
    return (struct manifest_offer){bytes_of(thing.data, colon),
                                   bytes_from(thing, min_u64(colon + 1, thing.len)),
                                   has_to ? text_trim(bytes_from(rest, 3)) : BYTES_LITERAL("")};
}

const char *manifest_validate_offer(struct bytes text)
{
    static const char *const KINDS[] = {"secret",  "volume", "host", "queue",
                                        "subject", "key",    "znode"};
    const struct manifest_offer offer = manifest_parse_offer(text);
    struct bytes fixed = offer.projects;
    fixed.len -= fixed.len > 0 && fixed.data[fixed.len - 1] == '*';
    bool is_known = bytes_eq(offer.kind, MANIFEST_OFFER_SERVICE) && offer.name.len == 0;
    for (size_t i = 0; i < COUNT_OF(KINDS); i++) {
        is_known = is_known || (bytes_eq_str(offer.kind, KINDS[i]) && offer.name.len > 0);
    }
    if (!is_known) {
        return "an offer must begin with service, secret:PATH, volume:NAME, host:NAME, "
               "queue:STREAM, subject:SUBJECT, key:PREFIX or znode:PATH";
    }
    return bytes_eq_str(offer.projects, "*") || manifest_validate_project_name(fixed) == NULL
               ? NULL
               : "expected one project after \"to\", as in \"service to shop-staging\", "
                 "\"service to shop-*\" or \"service to *\"";
}

static bool is_host_variable(struct bytes name)
{
    static const char *const PARTS[] = {"HOST", "ADDR", "SERVER"};
    for (size_t at = 0; at < name.len; at++) {
        for (size_t i = 0; i < COUNT_OF(PARTS); i++) {
            if (bytes_has_prefix(bytes_from(name, at), bytes_of_str(PARTS[i]))) {
                return true;
            }
        }
    }
    return false;
}

/* Returns the host of a URL or of HOST:PORT. Returns any other text only if `may_be_bare`. */
static struct bytes host_of_address(struct bytes text, bool may_be_bare)
{
    const size_t slash = bytes_find(text, '/');
    const bool is_url =
        slash > 0 && bytes_has_prefix(bytes_from(text, slash - 1), BYTES_LITERAL("://"));
    text = is_url ? bytes_from(text, slash + 2) : text;
    text.len = min_u64(bytes_find(text, '/'), bytes_find(text, '?'));
    while (bytes_find(text, '@') < text.len) {
        text = bytes_from(text, bytes_find(text, '@') + 1);
    }
    const size_t colon = bytes_find(text, ':');
    const bool has_port = colon + 1 < text.len && text_is_digit(text.data[colon + 1]);
    return bytes_of(text.data,
                    is_url || has_port || (may_be_bare && colon == text.len) ? colon : 0);
}

void manifest_find_service_hosts(const struct manifest *manifest, const struct shape_item *variable,
                                 void (*found)(void *self, struct bytes service), void *self)
{
    const bool may_be_bare = is_host_variable(variable->name);
    struct bytes address;
    for (struct bytes list = variable->text; text_next_item(&list, &address);) {
        const struct bytes host = host_of_address(address, may_be_bare);
        for (uint32_t i = 0; i < manifest->project_names.count && host.len > 0; i++) {
            const struct bytes entry = manifest->project_names.at[i].name;
            const size_t colon = bytes_find(entry, ':');
            if (bytes_eq_nocase(host, bytes_of(entry.data, colon))) {
                found(self, colon < entry.len ? bytes_from(entry, colon + 1) : entry);
                break;
            }
        }
    }
}
