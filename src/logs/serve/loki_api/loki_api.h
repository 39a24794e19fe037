/* Declares the Loki API: pushes, LogQL queries, tailing and deletion. */
#ifndef LOKI_API_LOKI_API_H
#define LOKI_API_LOKI_API_H

#include "web/web_route.h"

/* The routes and the error format. Mount a copy as part of a struct telemetry_frontend. */
extern const struct web_frontend LOKI_API;

#endif
