/* Writes the request that notifies a receiver of a rule's alerts, and checks the response. This
 * code makes no requests, and may be called on any thread. */
#ifndef ALERT_RULES_NOTIFICATION_H
#define ALERT_RULES_NOTIFICATION_H

#include "alert_rules/alerts.h"
#include "alert_rules/receiver.h"

enum {
    /* Alertmanager lets a firing alert expire, so the alert is sent again at this interval. */
    NOTIFICATION_RESEND_MS = 60000
};

struct notification {
    const struct receiver *receiver;
    const struct rule *rule;
    const struct alert_set *alerts; /* those that alert_is_in_notification selects are sent */
    const char *console;            /* HOST:PORT of this node's console, for links */
    clk_ms now_ms;                  /* cluster time */
};

/* The URL and the JSON body of a POST request. */
struct notification_request {
    struct buf url;
    struct buf body;
};

/* Builds the request. The caller frees it with notification_request_free, also after a failure.
 * Returns ERR_TOO_LARGE with the reason in `note`. */
ERR_CHECKED enum err notification_build_request(const struct notification *notification,
                                                struct notification_request *ret_request,
                                                struct err_note *note);
/* Like notification_build_request, for one firing alert of the rule instead of
 * `notification->alerts`. */
ERR_CHECKED enum err notification_build_always_firing(const struct notification *notification,
                                                      struct notification_request *ret_request,
                                                      struct err_note *note);
/* Like notification_build_request, for a firing alert named "flotilla-test". */
ERR_CHECKED enum err notification_build_test_request(const struct receiver *receiver,
                                                     const char *console, clk_ms now_ms,
                                                     struct notification_request *ret_request,
                                                     struct err_note *note);
void notification_request_free(struct notification_request *request);

/* Examines the body of a 2xx response, in which some services report an error. Returns ERR_DENIED
 * with the service's error code in `note`. The note has no text from the response, which could
 * repeat the URL. */
ERR_CHECKED enum err notification_check_response(enum receiver_format format, struct bytes body,
                                                 struct err_note *note);

#endif
