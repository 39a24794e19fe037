/* Records who made an administrative change, as the event `audit` in the node's log.
 *
 * The frontends start a record where they check access, so a handler need not know of it. A record
 * never contains a query string or a body, because those can hold secrets. */
#ifndef AUDIT_AUDIT_H
#define AUDIT_AUDIT_H

#include "access/access_table.h"
#include "http/http_server.h"

struct audit_caller {
    struct bytes id;   /* of the token, or "anonymous" */
    struct bytes name; /* for people: the token's owner and description, a service or a user */
    struct net_addr address;
};

/* Describes the holder of a token, which is NULL if ACLs are disabled. Borrows from `holder`. */
struct audit_caller audit_caller_of(const struct access_holder *holder, struct net_addr address);

/* True for a token that can see deployments or projects, as the contexts of operators can. Its
 * deletions of keys, znodes, registrations and consumers are recorded. Those of applications are
 * not, because locks and temporary consumers cause them all the time. `holder` may be NULL. */
bool audit_is_operator(const struct access_holder *holder);

/* Records a request whose outcome the frontend does not learn. */
void audit_record(const struct audit_caller *caller, struct bytes protocol, struct bytes target);

/* Records the request when it ends, unless its status is 4xx and it therefore changed nothing.
 * Copies the texts. Does nothing if the request is already observed. */
void audit_observe_request(struct http_request *request, const struct audit_caller *caller,
                           struct bytes target);
/* Adds to an observed request what its path does not tell, such as the name of a service. */
void audit_set_detail(struct http_request *request, struct bytes detail);
/* Drops the record of a request that changes nothing, or that continues a recorded one. */
void audit_omit_request(struct http_request *request);

#endif
