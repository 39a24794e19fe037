/* Writes to the service registry and renews leases on behalf of HTTP requests.
 *
 * A write goes to the store that holds the service (see discovery.h), and its response says which
 * store that was. */
#ifndef WEB_REGISTRY_WEB_REGISTRY_H
#define WEB_REGISTRY_WEB_REGISTRY_H

#include "discovery/discovery.h"
#include "web/web_write.h"

/* These functions add the X-Flotilla-Consistency header to whatever response the request gets.
 * web_set_consistency_header describes a write in the given mode. web_tell_consistency describes a
 * catalog snapshot, for one service or, if `service` is empty, for all. */
void web_set_consistency_header(struct web_frontend *frontend, struct http_request *request,
                                enum registry_mode mode);
void web_tell_consistency(const struct web_ask *request, const struct node_snapshot *snapshot,
                          struct bytes service);

/* A `may_write` function for struct discovery_pending_write. `request` is a struct web_ask. */
bool web_may_write_service(const void *request, struct bytes service);

/* A write that may be a client's registry command. Allocate it with web_op_new. */
struct web_registration {
    struct web_write write;                 /* must be the first member */
    struct discovery_pending_write pending; /* private */
};

/* Like web_write_start, but sends a client's registry command to the store of its service. */
void web_registration_start(struct web_registration *registration, enum err err, uint16_t kind,
                            struct bytes body);

/* A lease renewal on behalf of an HTTP request. Allocate it with web_op_new. */
struct web_renew {
    struct web_op op;        /* private except for `frontend` and `request` */
    struct node_lease lease; /* its byte slices are borrowed until the renewal ends */
    /* Called with the result; must end the request. ERR_NOT_FOUND means that the check definitely
     * does not exist. Other errors are those of node_lease_update. */
    void (*done)(struct web_renew *renew, enum err err);

    /* The remaining fields are private. */
    struct node_call call;
    struct node_lease_update update;
    struct node_reading reading;
    struct loop_timer timer;

    enum web_renew_state {
        WEB_RENEW_SENT,
        WEB_RENEW_READING,
        WEB_RENEW_PAUSED
    } step;

    bool caught_up;
    uint32_t pauses;
    clk_ns deadline; /* for all attempts */
};

/* Starts renewing a check's lease. If this node does not know the check, which may just have been
 * registered through another node, it catches up with the leader and tries again. It also retries
 * briefly if the check's owner has not set the check up yet, and, if the owner has died, until the
 * check has a new owner. */
void web_renew_start(struct web_renew *renew);

#endif
