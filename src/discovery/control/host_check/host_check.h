/* Finds the Eureka instances whose IP address is wrong, and lists them at their host names.
 *
 * Spring reports the address of an arbitrary interface as `ipAddr`, and Spring's callers connect to
 * `hostName`. But a host name can also be a container's ID, which nobody can resolve. So this
 * controller, on the leader, tests each instance that reports both (ADR 0122):
 *
 *   resolve the name --> it is unknown, or has the IP address --------------------> keep the
 *   address
 *          |
 *          +--> it is a loopback name, and the IP address accepts a connection ---> keep the
 *          address
 *          |
 *          +--> the name accepts a connection --> register the instance again, at its host name
 *          |
 *          +--> otherwise test again later
 *
 * The instance is then stored like an instance that shares its IP address with others
 * (catalog_eureka_marks.h), so it stays at its host name when its client registers again. */
#ifndef HOST_CHECK_HOST_CHECK_H
#define HOST_CHECK_HOST_CHECK_H

#include "node/node.h"

struct host_check;

/* Starts the controller. The caller owns the result. */
ERR_CHECKED enum err host_check_start(struct node *node, struct host_check **ret_check);
/* Stops the controller and frees it. `on_stopped` is called on the controller thread, and `check`
 * is invalid from then on. */
void host_check_stop(struct host_check *check, void (*on_stopped)(void *self), void *self);

#endif
