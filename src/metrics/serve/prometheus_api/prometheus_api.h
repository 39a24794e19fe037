/* Declares the Prometheus HTTP API: PromQL queries and remote write. */
#ifndef PROMETHEUS_API_PROMETHEUS_API_H
#define PROMETHEUS_API_PROMETHEUS_API_H

#include "web/web_route.h"

/* The routes and the error format. Mount a copy as part of a struct telemetry_frontend. */
extern const struct web_frontend PROMETHEUS_API;

#endif
