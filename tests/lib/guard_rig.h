/* Sends a request, written as one line, through route matching and the search for guards. */
#ifndef GUARD_RIG_H
#define GUARD_RIG_H

#include "traffic/traffic_guard.h"

enum {
    GUARD_RIG_PATH_MAX = 256
};

struct guard_outcome {
    struct traffic_match match;
    struct traffic_guards guards;
    char path[GUARD_RIG_PATH_MAX]; /* normalized */
};

/* `line` is "METHOD SCHEME://HOST/PATH[?QUERY] [NAME:VALUE]". Returns false if the gateway would
 * reject the path, or if no route matches. */
bool guard_rig_request(const struct traffic_table *table, const char *line,
                       struct guard_outcome *ret_verdict);

#endif
