/* Chooses the telemetry settings of an instance. See supervisor_telemetry.h. */
#include "supervisor/supervisor_telemetry.h"

#include "ingest/ingest_service.h"
#include "level/level_upgrade.h"
#include "manifest/manifest_password.h"
#include "secret_manager/secret_manager.h"
#include "secret_store/secret_store.h"
#include "service_file/span_destination.h"
#include "shim/secret_redaction.h"
#include "supervisor/supervisor_network.h"
#include "text/text.h"
#include "token_cache/token_cache_sender.h"

#include <stdarg.h>
#include <stdio.h>

/* Logback's pattern for the level, followed by the IDs that the OpenTelemetry agent puts into the
 * MDC. Without these IDs it prints the level alone, as Spring Boot's default does. */
#define SPRING_LEVEL_PATTERN "%5p%replace( [%X{trace_id}-%X{span_id}]){' \\[-\\]',''}"

/* What the variables of the service file and the image say about telemetry. */
struct given_settings {
    struct bytes attributes;
    bool has_otlp_endpoint;
    /* the application sends its spans elsewhere, or does not send any */
    bool has_span_destination;
};

__attribute__((format(printf, 3, 4))) static void
add_default_variable(struct telemetry_variables *to, const char *name, const char *format, ...)
{
    CHECK(to->count < TELEMETRY_VARIABLES_MAX);
    struct telemetry_variable *variable = &to->at[to->count++];
    variable->name = name;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(variable->value, sizeof(variable->value), format, arguments);
    va_end(arguments);
}

static bool contains_text(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

static struct given_settings read_given_settings(const struct shim_env_variable *given,
                                                 size_t count)
{
    struct given_settings settings = {.attributes = BYTES_LITERAL("")};
    for (size_t i = 0; i < count; i++) {
        const struct shim_env_variable *one = &given[i];
        if (bytes_eq_str(one->name, TELEMETRY_RESOURCE_VARIABLE)) {
            settings.attributes = one->value;
        }
        settings.has_otlp_endpoint |=
            bytes_has_prefix(one->name, BYTES_LITERAL("OTEL_EXPORTER_OTLP_")) &&
            contains_text(one->name, "_ENDPOINT");
        settings.has_span_destination |= span_destination_is_set_by(one->name, one->value);
    }
    return settings;
}

static bool has_attribute(struct bytes attributes, const char *key)
{
    for (struct bytes pair; text_next_item(&attributes, &pair);) {
        if (bytes_eq_str(text_trim(bytes_of(pair.data, bytes_find(pair, '='))), key)) {
            return true;
        }
    }
    return false;
}

static void add_resource_variables(const struct supervised_instance *it, struct bytes attributes,
                                   struct telemetry_variables *to)
{
    const bool has_instance = has_attribute(attributes, "service.instance.id");
    const bool has_version = has_attribute(attributes, "service.version");
    /* OTEL_SERVICE_NAME would override the attribute. */
    if (!has_attribute(attributes, "service.name")) {
        add_default_variable(to, "OTEL_SERVICE_NAME", "%s", it->key.name);
    }
    if (!has_instance && !has_version) {
        add_default_variable(to, TELEMETRY_RESOURCE_VARIABLE,
                             "service.instance.id=%.*s,service.version=%u", BYTES_PRINT(it->id),
                             it->memo.release);
    } else if (!has_instance) {
        add_default_variable(to, TELEMETRY_RESOURCE_VARIABLE, "service.instance.id=%.*s",
                             BYTES_PRINT(it->id));
    } else if (!has_version) {
        add_default_variable(to, TELEMETRY_RESOURCE_VARIABLE, "service.version=%u",
                             it->memo.release);
    }
}

static void add_otel_exporter_variables(const char *addr, const char *key,
                                        struct telemetry_variables *to)
{
    add_default_variable(to, "OTEL_EXPORTER_OTLP_ENDPOINT", "http://%s", addr);
    add_default_variable(to, "OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    /* The instance's output is stored already. */
    add_default_variable(to, "OTEL_LOGS_EXPORTER", "none");
    if (key[0] != '\0') {
        add_default_variable(to, "OTEL_EXPORTER_OTLP_HEADERS", TOKEN_CACHE_SENDER "=%s", key);
    }
}

/* Zipkin's senders have neither headers nor a resource, so the URL carries the sender key, the
 * instance and the release. An endpoint on the command line therefore replaces the key too. */
static void add_spring_exporter_variables(const struct supervised_instance *it, const char *addr,
                                          const char *key, struct telemetry_variables *to)
{
    char query[TELEMETRY_VALUE_MAX];
    (void)snprintf(query, sizeof(query), "instance=%.*s&release=%u&" TOKEN_CACHE_SENDER "=%s",
                   BYTES_PRINT(it->id), it->memo.release, key);
    /* Boot 3 */
    add_default_variable(to, "MANAGEMENT_OTLP_TRACING_ENDPOINT", "http://%s/v1/traces?%s", addr,
                         query);
    add_default_variable(to, "MANAGEMENT_ZIPKIN_TRACING_ENDPOINT", "http://%s/api/v2/spans?%s",
                         addr, query);
    /* Boot 4 */
    add_default_variable(to, "MANAGEMENT_OPENTELEMETRY_TRACING_EXPORT_OTLP_ENDPOINT",
                         "http://%s/v1/traces?%s", addr, query);
    add_default_variable(to, "MANAGEMENT_TRACING_EXPORT_ZIPKIN_ENDPOINT",
                         "http://%s/api/v2/spans?%s", addr, query);
    /* Sleuth appends its path to this URL, where it becomes the value of an unused parameter. */
    add_default_variable(to, "SPRING_ZIPKIN_BASEURL", "http://%s/api/v2/spans?%s&path=/", addr,
                         query);
    /* By default Sleuth reads only B3 headers, and the gateway sends traceparent. */
    add_default_variable(to, "SPRING_SLEUTH_PROPAGATION_TYPE", "B3,W3C");
}

static void add_exporter_variables(const struct supervised_instance *it, bool with_spring,
                                   struct telemetry_variables *to)
{
    const struct supervisor *s = it->supervisor;
    const struct net_addr seen = supervised_reachable_listener_addr(it, &s->deps.otlp);
    char text[NET_ADDR_TEXT_MAX];
    const char *addr = net_addr_format(&seen, text);
    char key[TOKEN_CACHE_SENDER_MAX];
    char owner[TOKEN_CACHE_SENDER_MAX];
    (void)snprintf(owner, sizeof(owner), "%s%c%.*s", it->key.name,
                   it->manifest.isolated ? TOKEN_CACHE_SENDER_PROJECT : '\0',
                   BYTES_PRINT(it->manifest.project));
    /* The key is given even without ACLs, because they may be enabled while the instance runs. An
     * unreadable key file must not keep the instance from starting. */
    if (token_cache_service_telemetry_key(s->controller.node, bytes_of_str(owner), key) != ERR_OK) {
        key[0] = '\0';
    }
    add_otel_exporter_variables(addr, key, to);
    if (with_spring) {
        add_spring_exporter_variables(it, addr, key, to);
    }
}

struct older_release_search {
    const struct fleet_release *release;
    clk_ms upgraded_ms;
};

/* Returns ERR_EXISTS if the row is from before the upgrade, and differs at most in its secrets. */
static enum err match_older_release(void *context, const struct fleet_row *row)
{
    const struct older_release_search *search = context;
    const bool matches = row->release.created_ms < search->upgraded_ms &&
                         bytes_eq(row->release.manifest, search->release->manifest) &&
                         bytes_eq(row->release.artifact, search->release->artifact);
    return matches ? ERR_EXISTS : ERR_OK;
}

enum err supervised_gets_spring_variables(struct table_txn *txn, const struct fleet_row *release,
                                          bool *ret_gets)
{
    struct older_release_search search = {.release = &release->release};
    TRY(level_read_upgrade_time(txn, LEVEL_FOURTH, &search.upgraded_ms));
    const enum err err =
        fleet_each_row(txn, FLEET_RELEASE, release->name, match_older_release, &search);
    *ret_gets = err == ERR_OK;
    return err_ignore(err, ERR_EXISTS);
}

static void add_spring_default_variables(struct telemetry_variables *to)
{
    /* Spring Boot honours forwarding headers on the platforms that it detects. This variable is the
     * only sign of a platform that all versions know and that has no other effect. Unlike
     * SERVER_FORWARD_HEADERS_STRATEGY, it yields to the application's own configuration. */
    add_default_variable(to, "HC_LANDSCAPE", "flotilla");
    /* Logback reads this variable only if logging.pattern.level is not set. */
    add_default_variable(to, "LOG_LEVEL_PATTERN", "%s", SPRING_LEVEL_PATTERN);
}

void supervised_telemetry_variables(const struct supervised_instance *it,
                                    const struct shim_env_variable *given, size_t count,
                                    bool with_spring, struct telemetry_variables *ret_variables)
{
    ret_variables->count = 0;
    if (with_spring) {
        add_spring_default_variables(ret_variables);
    }
    if (it->supervisor->deps.otlp.len == 0) {
        return;
    }
    const struct given_settings settings = read_given_settings(given, count);
    add_resource_variables(it, settings.attributes, ret_variables);
    /* Another collector may expect gRPC or logs, and must not see the sender key. */
    if (!settings.has_otlp_endpoint) {
        add_exporter_variables(it, with_spring && !settings.has_span_destination, ret_variables);
    }
}

static void *create_redactor(const struct bytes *values, size_t count)
{
    struct secret_redactor *redactor = mem_alloc(sizeof(*redactor));
    struct shim_env_variable *variables = mem_alloc_array(count, sizeof(*variables));
    for (size_t i = 0; i < count; i++) {
        variables[i] = (struct shim_env_variable){.value = values[i], .form = SHIM_MASK};
    }
    redactor_init(redactor, variables, count);
    mem_free(variables);
    return redactor;
}

static bool *find_secrets(const void *redactor, struct bytes text)
{
    return redactor_find_secrets(redactor, text);
}

static void destroy_redactor(void *redactor)
{
    redactor_done(redactor);
    mem_free(redactor);
}

/* Appends the value of each secret that `pins` names. An instance cannot have started with a secret
 * that this node cannot decrypt. */
static void write_pinned_secrets(const struct supervised_instance *it, struct table_txn *txn,
                                 struct bytes pins, struct writer *to)
{
    struct reader from = reader_of(pins);
    struct buf text = {.max = SIZE_MAX};
    struct buf value = {.max = SECRET_STORE_VALUE_MAX};
    struct err_note note;
    for (struct secret_reference pin; secret_reference_read(&from, &pin);) {
        buf_clear(&text);
        CHECK_OK(buf_printf(&text, "secret:%.*s#%u", BYTES_PRINT(pin.path), pin.version));
        if (secret_manager_decrypt(it->supervisor->deps.secrets, txn, NULL, buf_bytes(&text),
                                   &value, &note) == ERR_OK &&
            value.len > 0) {
            write_blob(to, buf_bytes(&value));
            explicit_bzero(value.data, value.len);
        }
        buf_clear(&value);
    }
    buf_done(&text);
    buf_done(&value);
}

/* Decodes the release's own manifest, because an adopted instance does not have one yet. */
static void write_plain_passwords(struct bytes encoded_manifest, struct writer *to)
{
    struct manifest manifest;
    struct arena arena;
    struct buf passwords = {0};
    const char *reason = NULL;
    manifest_arena_init(&arena);
    if (manifest_load(encoded_manifest, &arena, &manifest, &reason) == ERR_OK) {
        manifest_list_plain_passwords(&manifest, &passwords);
    }
    if (passwords.len > 0) {
        write_blob(to, buf_bytes(&passwords));
    }
    buf_done(&passwords);
    arena_done(&arena);
}

void supervised_mask_secrets_in_telemetry(struct supervised_instance *it, struct table_txn *txn)
{
    static const struct ingest_secret_finder FINDER = {create_redactor, find_secrets,
                                                       destroy_redactor};
    const struct bytes name = bytes_of_str(it->key.name);
    struct fleet_row row;
    struct buf values = {.max = SIZE_MAX};
    struct writer to = writer_of(&values);
    if (fleet_get_row(txn, FLEET_RELEASE, name, it->memo.release, &row) == ERR_OK) {
        write_pinned_secrets(it, txn, row.release.secrets, &to);
        write_plain_passwords(row.release.manifest, &to);
    }
    struct service_identity identity = {0};
    char token[ACCESS_ID_TEXT];
    if (service_identity_derive(&identity, it->supervisor->controller.node, it->id, it->memo.born,
                                token)) {
        write_blob(&to, bytes_of_str(token));
        explicit_bzero(token, sizeof(token));
    }
    struct ingest_secrets *previous = it->masked_secrets;
    it->masked_secrets = ingest_add_secrets(name, buf_bytes(&values), &FINDER);
    ingest_remove_secrets(previous);
    if (values.len > 0) {
        explicit_bzero(values.data, values.len);
    }
    buf_done(&values);
}

enum err supervised_add_file_meta(const struct supervised_instance *it, struct registry_list *meta,
                                  struct buf *to)
{
    const struct manifest *m = &it->manifest;
    for (uint32_t i = 0; i < m->meta.count; i++) {
        const struct registry_pair pair = {m->meta.at[i].name, m->meta.at[i].text};
        TRY(registry_pair_add(meta, &pair, to));
    }
    const struct registry_pair path = {MANIFEST_META_METRICS, m->metrics};
    return m->metrics.len > 0 ? registry_pair_add(meta, &path, to) : ERR_OK;
}
