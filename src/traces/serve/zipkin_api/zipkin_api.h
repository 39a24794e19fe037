/* Declares the Zipkin API, which receives spans. */
#ifndef ZIPKIN_API_ZIPKIN_API_H
#define ZIPKIN_API_ZIPKIN_API_H

#include "web/web_route.h"

/* The routes and the error format. Mount a copy as part of a struct telemetry_frontend. */
extern const struct web_frontend ZIPKIN_API;

#endif
