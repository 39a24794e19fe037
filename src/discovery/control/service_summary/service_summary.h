/* Keeps a health summary of each service, so that ten thousand services can be listed without
 * reading their instances.
 *
 * The changes module, which examines every changed instance, updates the summaries; any thread may
 * read them. They cover what that module tracks: the catalog as of a moment ago.
 *
 * Rows are kept in key order. A read scans all rows once and needs no sorting. */
#ifndef SERVICE_SUMMARY_SERVICE_SUMMARY_H
#define SERVICE_SUMMARY_SERVICE_SUMMARY_H

#include "registry/registry.h"

/* The overall health of a service. Services are listed in the order of these values. */
enum service_summary_health {
    SERVICE_SUMMARY_FAILING,  /* all instances are critical */
    SERVICE_SUMMARY_DEGRADED, /* some instances are not passing */
    SERVICE_SUMMARY_PASSING,
    SERVICE_SUMMARY_STATES
};

struct service_summary_instance_traits {
    /* enum registry_status; 0 for a duplicate registration that another instance hides */
    uint8_t status;
    uint8_t origin; /* enum registry_origin */
    uint8_t mode;   /* enum registry_mode */
};

/* Instance counts, broken down by each field of struct service_summary_instance_traits. */
struct service_summary_counts {
    uint32_t status[REGISTRY_CRITICAL + 1];
    uint32_t origin[REGISTRY_ORIGIN_LAST + 1];
    uint32_t available; /* instances in AP mode */
    uint32_t all;
};

void service_summary_count_instance(struct service_summary_counts *counts,
                                    const struct service_summary_instance_traits *instance);
void service_summary_uncount_instance(struct service_summary_counts *counts,
                                      const struct service_summary_instance_traits *instance);

struct service_summary_table;

struct service_summary_table *service_summary_new(void);
void service_summary_free(struct service_summary_table *service_summary);
/* Sets a service's counts, or removes the service if it has no instances. If this changes the
 * service's state, `time_ms` is recorded as the start of the new state (0 if unknown). Returns
 * whether anything changed. */
bool service_summary_put(struct service_summary_table *service_summary, struct bytes key,
                         const struct service_summary_counts *counts, clk_ms time_ms);

struct service_summary_row {
    struct service_summary_counts counts;
    enum service_summary_health state;
    clk_ms since_ms; /* when the service entered `state`; 0 if unknown */
    size_t key_len;
    uint8_t key[REGISTRY_NAME_MAX];
};

struct service_summary_query {
    struct bytes search; /* substring that the service name must contain, ignoring case */
    /* Returns whether a service is included at all; NULL includes all services. It must not call
     * functions of this module. */
    bool (*may_include)(const void *context, struct bytes key);
    const void *context;
    unsigned states; /* the states to list, one bit for each enum service_summary_health */
    uint64_t offset;
    size_t limit;
};

struct service_summary_page {
    /* Totals over all services that match `search`. */
    uint64_t services[SERVICE_SUMMARY_STATES];
    uint64_t instances[REGISTRY_CRITICAL + 1];
    uint64_t matching; /* number of those services whose state is in `states` */
    size_t count;      /* number of rows returned */
};

/* Reads one page of service summaries into `rows`, which must have space for query->limit rows. */
struct service_summary_page service_summary_read(struct service_summary_table *service_summary,
                                                 const struct service_summary_query *query,
                                                 struct service_summary_row *rows);

#endif
