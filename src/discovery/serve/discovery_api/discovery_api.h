/* Declares the discovery subsystem's part of the HTTP API: services, their instances and their
 * health. */
#ifndef DISCOVERY_API_DISCOVERY_API_H
#define DISCOVERY_API_DISCOVERY_API_H

#include "api/api_read.h"

/* Adds the routes to the API on `web`, and sets the hooks of `web` that the registry needs. */
void discovery_api_mount(struct web *web);

/* The handlers of the routes. */
void api_services(const struct web_ask *ask);
void api_handle_service(const struct web_ask *request);
void api_get_service_summary(const struct web_ask *request);
/* Handles a GET of one service. The caller's permission to read the service must already be
 * checked. */
void api_service_read(const struct web_ask *ask, struct bytes name);

#endif
