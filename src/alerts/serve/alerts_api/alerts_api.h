/* Declares the alerts subsystem's part of the HTTP API. */
#ifndef ALERTS_API_ALERTS_API_H
#define ALERTS_API_ALERTS_API_H

#include "alert_rules/alert_store.h"
#include "api/api_read.h"
#include "web/web_json.h"

struct alert;
struct alert_rules_controller;
struct rule;

/* Adds the routes to the API on `web`. `rules` is NULL if the node stores no logs. */
void logs_api_mount(struct web *web, struct alert_rules_controller *rules);

/* The handlers of the routes. */
void alerts_api_list_rules(const struct web_ask *request);
void alerts_api_change_rule(const struct web_ask *request);
void alerts_api_set_builtin_rule(const struct web_ask *request);
void alerts_api_list_alerts(const struct web_ask *request);
void alerts_api_change_receiver(const struct web_ask *request);
void alerts_api_change_silence(const struct web_ask *request);
void alerts_api_test_notification(const struct web_ask *request);

/* Starts a read whose `render` calls alerts_api_write_rules. The list has the stored rules, and the
 * built-in ones if `has_builtin`. */
void alerts_api_read_rules(const struct web_ask *request, bool has_builtin, api_render_fn *render);
/* Writes a piece of the JSON fields "rules" and "next_page". Returns ERR_INCOMPLETE if it must be
 * called again. */
ERR_CHECKED enum err alerts_api_write_rules(struct api_read *read, struct table_txn *txn,
                                            struct json_out *out);
/* Writes the field "annotations" of an alert, without what the caller may not read. */
void alerts_api_write_annotations(const struct web_ask *request, const struct rule *rule,
                                  const struct alert *alert, struct json_out *out);

/* The paths "rules" and "alerts" of the Prometheus HTTP API. */
struct prometheus_rules_api {
    struct web_frontend frontend;
    struct alert_rules_controller *rules;
};

/* Mounts the paths beside those of `prometheus`, whose format of errors they get. `has_root_paths`
 * adds those without the prefix /prometheus. `api` must outlive `web`. */
void prometheus_rules_api_mount(struct prometheus_rules_api *api, struct web *web,
                                const struct web_frontend *prometheus,
                                struct alert_rules_controller *rules, bool has_root_paths);

/* A PUT request for an item of alerting, while it is converted to a command. */
struct alert_put_request {
    const struct web_ask *request;
    const json_t *body;
    struct buf *command;
    struct err_note *note;
};

/* Handles a PUT or DELETE request for the item that the path names. For a PUT, `encode` is called
 * with a struct alert_put_request and writes the body of the SETTING_CMD_PUT. */
void alerts_api_put_or_delete_item(const struct web_ask *request, enum alert_store_item_kind item,
                                   node_peek_fn *encode);
/* Returns ERR_TOO_LARGE, with the reason in the note, if the request would store more than `max`
 * items of its kind. */
ERR_CHECKED enum err alerts_api_check_item_limit(const struct alert_put_request *put,
                                                 struct table_txn *txn,
                                                 enum alert_store_item_kind item, size_t max);

#endif
