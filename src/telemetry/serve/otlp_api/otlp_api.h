/* Declares the OTLP API, which receives logs, metrics and traces. */
#ifndef OTLP_API_OTLP_API_H
#define OTLP_API_OTLP_API_H

#include "web/web_route.h"

/* The routes and the error format. Mount a copy as part of a struct telemetry_frontend. */
extern const struct web_frontend OTLP_API;

#endif
