/* The OTEL_* environment variables, which make an OpenTelemetry SDK in an instance export to the
 * instance's node without any configuration.
 *
 * Source: OpenTelemetry 1.x "Environment Variable Specification" and "Protocol Exporter". */
#ifndef SUPERVISOR_SUPERVISOR_TELEMETRY_H
#define SUPERVISOR_SUPERVISOR_TELEMETRY_H

#include "supervisor/supervisor_priv.h"

enum {
    TELEMETRY_VARIABLES_MAX = 6,
    TELEMETRY_VALUE_MAX = 192
};

struct telemetry_variables {
    size_t count;

    struct telemetry_variable {
        const char *name;
        char value[TELEMETRY_VALUE_MAX];
    } at[TELEMETRY_VARIABLES_MAX];
};

/* Returns the defaults that suit the `count` variables in `given`, which take precedence over
 * them. There are none if the node's OTLP/HTTP listener is disabled. */
void supervised_otel_variables(const struct supervised_instance *it,
                               const struct shim_env_variable *given, size_t count,
                               struct telemetry_variables *ret_variables);

#endif
