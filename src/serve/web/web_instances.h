/* Access checks for HTTP requests that change znodes, which may be instances of services
 * (catalog/instance_access.h). True: the request was rejected. Place: serve/web. */
#ifndef WEB_WEB_INSTANCES_H
#define WEB_WEB_INSTANCES_H

#include "bytes/bytes.h"

struct tree_op;
struct web_ask;

bool web_refuse_instance(const struct web_ask *ask, const struct tree_op *op);
/* For a request that can change any znode whose path begins with the prefix. */
bool web_refuse_instances_below(const struct web_ask *ask, struct bytes prefix);

#endif
