/* Counts each service's instances by health status, for the node's Prometheus metrics. */
#include "catalog/catalog_priv.h"

#include <string.h>

enum {
    SERVICES_MAX = 5000,  /* services reported; each gets one line per health status */
    INSTANCES_MAX = 20000 /* instances counted; limited because other clients wait meanwhile */
};

struct service_metrics_scan {
    struct buf *out;
    struct table_txn *txn;
    uint32_t shown;
    uint32_t omitted;
    uint32_t counted;                       /* instances counted so far */
    uint64_t counts[REGISTRY_CRITICAL + 1]; /* instances of the current service, by status */
};

static enum err count_instance(void *context, const struct registry_instance *instance,
                               enum registry_status status)
{
    struct service_metrics_scan *services = context;
    (void)instance;
    services->counts[status]++;
    services->counted++;
    return ERR_OK;
}

/* Escapes a label value as the Prometheus exposition format requires (section "Text format
 * details"). */
static void escape_label_value(struct bytes name, char *dest, size_t size)
{
    size_t len = 0;
    for (size_t i = 0; i < name.len && len + 3 < size; i++) {
        uint8_t c = name.data[i];
        if (c == '"' || c == '\\' || c == '\n') {
            dest[len++] = '\\';
        }
        dest[len++] = c == '\n' ? 'n' : (char)c;
    }
    dest[len] = '\0';
}

static enum err print_service_metrics(void *context, const struct registry_service *service)
{
    struct service_metrics_scan *services = context;
    const struct catalog_ask query = {.service = service->key,
                                      .visit = count_instance,
                                      .context = services,
                                      .audience = CATALOG_FOR_MONITORING};
    char name[2 * REGISTRY_NAME_MAX + 1];
    if (services->shown == SERVICES_MAX || services->counted >= INSTANCES_MAX) {
        services->omitted++;
        return ERR_OK;
    }
    services->shown++;
    memset(services->counts, 0, sizeof(services->counts));
    enum err err = catalog_instances(services->txn, &query);
    escape_label_value(service->name, name, sizeof(name));
    for (enum registry_status i = REGISTRY_PASSING; i <= REGISTRY_CRITICAL && err == ERR_OK; i++) {
        if (services->counts[i] > 0) {
            err = buf_printf(services->out, "%s{service=\"%s\",status=\"%s\"} %llu\n",
                             metric_of(METRIC_SERVICE_INSTANCES).name, name,
                             registry_status_name(i), (unsigned long long)services->counts[i]);
        }
    }
    return err;
}

enum err catalog_print_metrics(struct table_txn *txn, struct buf *to)
{
    const struct metric_entry instances = metric_of(METRIC_SERVICE_INSTANCES);
    const struct metric_entry cut = metric_of(METRIC_SERVICES_NOT_SHOWN);
    struct service_metrics_scan services = {.out = to, .txn = txn};
    TRY(metrics_print_head(&instances, to));
    TRY(registry_services(txn, print_service_metrics, &services));
    TRY(metrics_print_head(&cut, to));
    return buf_printf(to, "%s %u\n", cut.name, services.omitted);
}
