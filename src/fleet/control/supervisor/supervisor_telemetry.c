/* Chooses the OTEL_* variables of an instance. See supervisor_telemetry.h. */
#include "supervisor/supervisor_telemetry.h"

#include "supervisor/supervisor_network.h"
#include "token_cache/token_cache_sender.h"

#include <stdarg.h>
#include <stdio.h>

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

static void add_exporter_variables(const struct supervised_instance *it,
                                   struct telemetry_variables *to)
{
    const struct supervisor *s = it->supervisor;
    const struct net_addr seen = supervised_reachable_listener_addr(it, &s->deps.otlp);
    char addr[NET_ADDR_TEXT_MAX];
    char key[TOKEN_CACHE_SENDER_MAX];
    add_default_variable(to, "OTEL_EXPORTER_OTLP_ENDPOINT", "http://%s",
                         net_addr_format(&seen, addr));
    add_default_variable(to, "OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    /* The instance's output is stored already. */
    add_default_variable(to, "OTEL_LOGS_EXPORTER", "none");
    /* The key is given even without ACLs, because they may be enabled while the instance runs. An
     * unreadable key file must not keep the instance from starting. */
    if (token_cache_service_telemetry_key(s->controller.node, bytes_of_str(it->key.name), key) ==
        ERR_OK) {
        add_default_variable(to, "OTEL_EXPORTER_OTLP_HEADERS", TOKEN_CACHE_SENDER "=%s", key);
    }
}

void supervised_otel_variables(const struct supervised_instance *it,
                               const struct shim_env_variable *given, size_t count,
                               struct telemetry_variables *ret_variables)
{
    ret_variables->count = 0;
    if (it->supervisor->deps.otlp.len == 0) {
        return;
    }
    bool has_name = false;
    bool has_endpoint = false;
    for (const struct shim_env_variable *one = given; one < given + count; one++) {
        has_name |= bytes_eq_str(one->name, "OTEL_RESOURCE_ATTRIBUTES") &&
                    contains_text(one->value, "service.name=");
        has_endpoint |= bytes_has_prefix(one->name, BYTES_LITERAL("OTEL_EXPORTER_OTLP_")) &&
                        contains_text(one->name, "_ENDPOINT");
    }
    /* OTEL_SERVICE_NAME would override the attribute. */
    if (!has_name) {
        add_default_variable(ret_variables, "OTEL_SERVICE_NAME", "%s", it->key.name);
    }
    add_default_variable(ret_variables, "OTEL_RESOURCE_ATTRIBUTES",
                         "service.instance.id=%.*s,service.version=%u", BYTES_PRINT(it->id),
                         it->memo.release);
    /* Another collector may expect gRPC or logs, and must not see the sender key. */
    if (!has_endpoint) {
        add_exporter_variables(it, ret_variables);
    }
}
