/* Declares the application's part of the HTTP API: the status, the change history and the feed,
 * which all span several subsystems. */
#ifndef APP_API_APP_API_H
#define APP_API_APP_API_H

#include "api/api_read.h"
#include "change_notify/change_notify.h"

/* The components and addresses that the status response describes. */
struct app_api {
    struct logstore_controller *logs;     /* NULL if the node stores no logs */
    struct alert_rules_controller *rules; /* alerting rules; set whenever `logs` is set */
    /* The supervisor's explanation of why services are not isolated. The text is NULL until the
     * supervisor starts. */
    const char *_Atomic *isolation_gap;
    const char *_Atomic *container_gap; /* likewise, why the spawner cannot run containers */
    struct secret_manager *secrets;
    struct net_addr loki;
    struct net_addr syslog;
    struct net_addr gateway; /* the public listener if there is one */
    struct net_addr gateway_tls;
    struct net_addr reserved[64]; /* the listeners whose TCP ports no service can publish */
    size_t reserved_count;
};

/* Adds the routes to the API on `web`. `app` is borrowed until `web` is closed. */
void app_api_mount(struct web *web, struct app_api *app);

/* The sources of the feed's topics, for change_notify_open. */
extern const struct change_notify_sources API_FEED_TABLE;

/* The handlers of the routes. */
void api_status(const struct web_ask *ask);
void api_problems(const struct web_ask *request);
void api_get_change_history(const struct web_ask *request);
void api_get_offsite_backup_status(const struct web_ask *request);
void api_put_volume_backup_result(const struct web_ask *request);
void api_get_static_client(const struct web_ask *web);
void api_long_poll_changed_topics(const struct web_ask *request);
void api_relay_to_nats(const struct web_ask *request);
void api_relay_to_zookeeper(const struct web_ask *request);
/* Implements `api.answer_changes`. */
void api_respond_changes(const struct web_ask *request, struct bytes service, uint64_t since_ms);

#endif
