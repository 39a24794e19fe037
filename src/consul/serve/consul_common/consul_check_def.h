/* Turns check definitions that Consul accepts into the stricter form that the registry stores. */
#ifndef CONSUL_COMMON_CONSUL_CHECK_DEF_H
#define CONSUL_COMMON_CONSUL_CHECK_DEF_H

#include "consul_common/consul_common.h"

/* The fields of a check that share `target` in the registry. */
struct consul_check_targets {
    struct bytes udp;
    struct bytes grpc;
    struct bytes h2ping;
    bool grpc_tls;
    bool h2ping_tls;
};

/* Caps the durations at the registry's limit. In the URL, writes the scheme in lower case and
 * escapes spaces, with a copy in `arena`. Returns ERR_FULL if the arena is full. */
ERR_CHECKED enum err consul_normalize_check(struct registry_check_def *def, struct arena *arena);
/* Of several things to probe, keeps the one that Consul probes: the first of HTTP, TCP, UDP, GRPC,
 * Args and H2PING. */
void consul_keep_first_target(struct registry_check_def *def, struct consul_check_targets *targets);
/* Turns a Docker check into a script check that runs its Args with "docker exec". Does nothing if
 * `container` or Args is empty. Returns ERR_FULL if the arena is full. */
ERR_CHECKED enum err consul_run_args_in_container(struct registry_check_def *def,
                                                  struct bytes container, struct arena *arena);
/* Reverses consul_run_args_in_container: removes the call of Docker from `*args`, and returns the
 * container. Returns an empty slice for any other command. */
struct bytes consul_take_container(struct registry_list *args);
/* Stores the UDP, GRPC or H2PING target of a check that only an external monitor runs. Such a check
 * has no type, and the registry stores no `target` for it. `body` therefore holds the target, and
 * `method` the name of its field. */
void consul_store_monitored_target(struct registry_check_def *def,
                                   const struct consul_check_targets *targets);
/* Gets the UDP, GRPC or H2PING target, and returns the type that it belongs to, also for a check
 * that an external monitor runs. */
enum registry_check_type consul_check_target(const struct registry_check *check,
                                             struct bytes *ret_target);

#endif
