/* The settings that make an instance observable without any configuration: the environment
 * variables with which OpenTelemetry SDKs and Spring Boot export to the instance's node (ADR 0128),
 * and the metadata that selects its metrics.
 *
 * Source: OpenTelemetry 1.x "Environment Variable Specification" and "Protocol Exporter"; Spring
 * Boot 2.7, 3.5 and 4.2; Spring Cloud Sleuth 3.1. */
#ifndef SUPERVISOR_SUPERVISOR_TELEMETRY_H
#define SUPERVISOR_SUPERVISOR_TELEMETRY_H

#include "supervisor/supervisor_priv.h"

#define TELEMETRY_RESOURCE_VARIABLE "OTEL_RESOURCE_ATTRIBUTES"

enum {
    TELEMETRY_VARIABLES_MAX = 14,
    TELEMETRY_VALUE_MAX = 384
};

struct telemetry_variables {
    size_t count;

    struct telemetry_variable {
        const char *name;
        char value[TELEMETRY_VALUE_MAX];
    } at[TELEMETRY_VARIABLES_MAX];
};

/* Reads whether the instances of `release` get the variables for Spring Boot. They do not if its
 * service file and its files were already deployed below feature level 4: the variables would
 * override settings that have worked, without a warning from `flotilla deploy`. */
ERR_CHECKED enum err supervised_gets_spring_variables(struct table_txn *txn,
                                                      const struct fleet_row *release,
                                                      bool *ret_gets);
/* Returns the defaults that suit the `count` variables in `given`, which take precedence over
 * them. TELEMETRY_RESOURCE_VARIABLE has only the attributes that its given value lacks. There are
 * no exporter settings if the node's OTLP/HTTP listener is disabled. */
void supervised_telemetry_variables(const struct supervised_instance *it,
                                    const struct shim_env_variable *given, size_t count,
                                    bool with_spring, struct telemetry_variables *ret_variables);
/* Adds the service file's `meta` and `metrics` to `meta`, like registry_pair_add. */
ERR_CHECKED enum err supervised_add_file_meta(const struct supervised_instance *it,
                                              struct registry_list *meta, struct buf *to);

/* Has the secrets of the instance's release, and its token, masked in the telemetry that its
 * service sends to this node. Call when the instance starts or has been adopted. */
void supervised_mask_secrets_in_telemetry(struct supervised_instance *it, struct table_txn *txn);

#endif
