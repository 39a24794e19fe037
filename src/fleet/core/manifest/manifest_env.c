/* Finds the references within a value of `env`. See manifest_env.h. */
#include "manifest/manifest_env.h"

#include "access/access_needs.h"
#include "manifest/manifest_project.h"
#include "text/text.h"

static const char *const FILTERS[MANIFEST_ENV_FILTERS] = {"", "|url", "|login_suffix"};

enum {
    REFERENCE_MAX = 512 /* more than the name of any variable or secret */
};

/* True if `name` is `service` in upper case, with "_" for punctuation, and then a suffix. */
static bool is_variable_of_service(struct bytes service, struct bytes name)
{
    const struct bytes suffix = bytes_from(name, min_u64(service.len, name.len));
    bool is_match = bytes_eq_str(suffix, "_HOST") || bytes_eq_str(suffix, "_PORT") ||
                    bytes_eq_str(suffix, "_URL");
    for (size_t i = 0; is_match && i < service.len; i++) {
        const uint8_t c = service.data[i];
        const bool stays = (c >= 'A' && c <= 'Z') || text_is_digit(c);
        is_match = name.data[i] == (c >= 'a' && c <= 'z' ? c - 'a' + 'A' : stays ? c : '_');
    }
    return is_match;
}

static bool is_variable_of_listener(struct bytes name)
{
    static const char *const NAMES[] = {
        "QUEUE_URL",        "NATS_URL",       "EUREKA_URL", "EUREKA_ADDR",    "CONSUL_ADDR",
        "CONSUL_HTTP_ADDR", "ZOOKEEPER_ADDR", "NACOS_ADDR", "NACOS_USERNAME", "NACOS_PASSWORD"};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if (bytes_eq_str(name, NAMES[i])) {
            return true;
        }
    }
    return false;
}

bool manifest_env_is_from_needs(const struct manifest *manifest, struct bytes name)
{
    for (uint32_t i = 0; i < manifest->needs.count; i++) {
        const struct bytes need = manifest->needs.at[i].name;
        if (bytes_find(need, ':') < need.len
                ? is_variable_of_listener(name)
                : is_variable_of_service(need, name) ||
                      is_variable_of_service(manifest_strip_project(manifest->project, need),
                                             name)) {
            return true;
        }
    }
    return false;
}

/* Returns the reference with which `text` begins, or a part of the kind MANIFEST_ENV_LITERAL. */
static struct manifest_env_part parse_reference(const struct manifest *manifest, struct bytes text)
{
    struct manifest_env_part part = {.kind = MANIFEST_ENV_LITERAL};
    text.len = min_u64(text.len, REFERENCE_MAX);
    if (!bytes_has_prefix(text, BYTES_LITERAL("${")) || bytes_find(text, '}') == text.len) {
        return part;
    }
    part.text = bytes_from(bytes_of(text.data, bytes_find(text, '}')), 2);
    if (bytes_has_prefix(part.text, MANIFEST_SECRET)) {
        part.kind = MANIFEST_ENV_SECRET;
        const struct bytes given = bytes_from(part.text, bytes_find(part.text, '|'));
        for (enum manifest_env_filter i = MANIFEST_ENV_URL; i < MANIFEST_ENV_FILTERS; i++) {
            part.filter = bytes_eq_str(given, FILTERS[i]) ? i : part.filter;
        }
        part.text.len -= strlen(FILTERS[part.filter]);
    } else if (manifest_env_is_from_needs(manifest, part.text)) {
        part.kind = MANIFEST_ENV_VARIABLE;
    }
    return part;
}

bool manifest_env_next_part(const struct manifest *manifest, struct bytes *rest,
                            struct manifest_env_part *ret_part)
{
    if (rest->len == 0) {
        return false;
    }
    const size_t escape = bytes_has_prefix(*rest, BYTES_LITERAL("$$")) ? 1 : 0;
    struct manifest_env_part part = parse_reference(manifest, bytes_from(*rest, escape));
    size_t len = escape + part.text.len + strlen(FILTERS[part.filter]) + strlen("${}");
    if (part.kind == MANIFEST_ENV_LITERAL) {
        len = 1 + bytes_find(bytes_from(*rest, 1), '$');
        part.text = bytes_of(rest->data, len);
    } else if (escape > 0) {
        part = (struct manifest_env_part){.kind = MANIFEST_ENV_ESCAPED,
                                          .text = bytes_of(rest->data + 1, len - 1)};
    }
    *rest = bytes_from(*rest, len);
    *ret_part = part;
    return true;
}

bool manifest_env_value_has(const struct manifest *manifest, struct bytes value,
                            enum manifest_env_kind kind)
{
    for (struct manifest_env_part part; manifest_env_next_part(manifest, &value, &part);) {
        if (part.kind >= kind) {
            return true;
        }
    }
    return false;
}

bool manifest_env_has(const struct manifest *manifest, enum manifest_env_kind kind)
{
    for (uint32_t i = 0; i < manifest->env.count; i++) {
        if (manifest_env_value_has(manifest, manifest->env.at[i].text, kind)) {
            return true;
        }
    }
    return false;
}

bool manifest_env_has_filter(const struct manifest *manifest)
{
    for (uint32_t i = 0; i < manifest->env.count; i++) {
        struct bytes rest = manifest->env.at[i].text;
        for (struct manifest_env_part part; manifest_env_next_part(manifest, &rest, &part);) {
            if (part.filter != MANIFEST_ENV_UNFILTERED) {
                return true;
            }
        }
    }
    return false;
}

struct bytes manifest_env_password(const struct manifest *manifest)
{
    for (uint32_t i = 0; i < manifest->env.count; i++) {
        if (bytes_eq(manifest->env.at[i].name, manifest->password.variable)) {
            return manifest->env.at[i].text;
        }
    }
    return BYTES_LITERAL("");
}

bool manifest_env_gets_cli_token(const struct manifest *manifest)
{
    bool found = false;
    for (uint32_t i = 0; i < manifest->needs.count && !found; i++) {
        found = access_need_parse(manifest->needs.at[i].name).kind >= ACCESS_NEED_REGISTER;
    }
    return found;
}

static enum err escape_references(const struct manifest *manifest, struct arena *arena,
                                  struct bytes *value)
{
    if (!manifest->expand_env || !manifest_env_value_has(manifest, *value, MANIFEST_ENV_ESCAPED)) {
        return ERR_OK;
    }
    uint8_t *escaped = arena_alloc(arena, 2 * value->len);
    size_t len = 0;
    if (escaped == NULL) {
        return ERR_FULL;
    }
    struct bytes rest = *value;
    for (struct manifest_env_part part; manifest_env_next_part(manifest, &rest, &part);
         *value = rest) {
        if (part.kind != MANIFEST_ENV_LITERAL) {
            escaped[len++] = '$';
        }
        bytes_copy(escaped + len, bytes_of(value->data, value->len - rest.len));
        len += value->len - rest.len;
    }
    *value = bytes_of(escaped, len);
    return ERR_OK;
}

enum err manifest_env_merge_variables(struct manifest *manifest, struct arena *arena)
{
    const struct shape_list file = manifest->env;
    const struct shape_list given = manifest->variables;
    if (given.count == 0) {
        return ERR_OK;
    }
    struct shape_item *merged = arena_alloc(arena, (file.count + given.count) * sizeof(*merged));
    if (merged == NULL) {
        return ERR_FULL;
    }
    for (uint32_t i = 0; i < file.count; i++) {
        merged[i] = file.at[i];
    }
    manifest->env.at = merged;
    manifest->variables.count = 0;
    for (uint32_t i = 0; i < given.count; i++) {
        uint32_t place = 0;
        while (place < file.count && !bytes_eq(file.at[place].name, given.at[i].name)) {
            place++;
        }
        place = place < file.count ? place : manifest->env.count++;
        merged[place] = given.at[i];
        TRY(escape_references(manifest, arena, &merged[place].text));
    }
    return ERR_OK;
}

static struct bytes skip_characters(struct bytes text, const char *characters)
{
    while (text.len > 0 && text.data[0] != 0 && strchr(characters, text.data[0]) != NULL) {
        text = bytes_from(text, 1);
    }
    return text;
}

/* True if `text` begins with "secret" or "secrets" in any case, one of `separators`, and a name. A
 * slash does not count before a name with a dot, which is probably that of a file. */
static bool begins_like_secret(struct bytes text, const char *separators)
{
    const struct bytes word = BYTES_LITERAL("secret");
    if (text.len < word.len || !bytes_eq_nocase(bytes_of(text.data, word.len), word)) {
        return false;
    }
    const struct bytes rest = skip_characters(bytes_from(text, word.len), "sS ");
    const struct bytes name = skip_characters(rest, separators);
    return name.len > 0 && name.len < rest.len &&
           (rest.data[0] != '/' || bytes_find(name, '.') == name.len);
}

bool manifest_env_has_mistyped_secret(struct bytes value)
{
    if (bytes_has_prefix(value, MANIFEST_SECRET)) {
        return false; /* the node rejects a malformed path */
    }
    bool found = begins_like_secret(skip_characters(value, " \"'{"), ":/");
    for (size_t i = 0; i < value.len && !found; i++) {
        const struct bytes rest = bytes_from(value, i);
        /* ${SECRET:x} is a placeholder with a default, which shells and Spring expand. */
        found = rest.data[0] == '$' &&
                !(bytes_has_prefix(rest, BYTES_LITERAL("${secret:")) &&
                  bytes_find(rest, '}') < rest.len) &&
                !bytes_has_prefix(rest, BYTES_LITERAL("${SECRET")) &&
                begins_like_secret(skip_characters(bytes_from(rest, 1), "{( "),
                                   bytes_has_prefix(rest, BYTES_LITERAL("${{")) ? ":/." : ":/");
    }
    return found;
}
