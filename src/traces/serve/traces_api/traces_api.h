/* Declares the APIs that read traces and the service map: Flotilla's own, and Jaeger's query
 * API. */
#ifndef TRACES_API_TRACES_API_H
#define TRACES_API_TRACES_API_H

#include "web/web_route.h"

/* The routes and the error formats. Mount a copy as part of a struct telemetry_frontend. */
extern const struct web_frontend TRACES_API;
extern const struct web_frontend JAEGER_API;

#endif
