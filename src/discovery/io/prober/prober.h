/* The prober runs health checks periodically on an event loop, and reports their status and output.
 *
 * It does not depend on the node or the cluster state. The health module gives it the checks that a
 * node owns; an agent gives it the checks of its machine. There is one prober per loop.
 *
 *   timer -> [wait for a slot] -> [resolve host] -> probe -> thresholds -> on_verdict -> timer
 *
 *   HTTP    2xx is passing, 429 warning         gRPC    grpc.health.v1 returns SERVING
 *   TCP     the connection succeeds             H2PING  an HTTP/2 PING is acknowledged
 *   UDP     an empty datagram is not rejected   script  exit 0 is passing, 1 warning
 *
 * Every other outcome is critical. TTL and alias checks need no probe, and are left to the caller.
 *
 * Invariants:
 *   1. A check has at most one attempt in progress. The first attempt starts within half a second;
 *      if many checks are added together it may take longer, up to their interval. After that, each
 *      check runs at a random offset within its interval.
 *   2. Services often register before they listen, so a critical check that has never passed is
 *      retried after 1 s, 2 s, 4 s, ... up to its interval.
 *   3. Beyond PROBER_ATTEMPTS_MAX concurrent attempts, or PROBER_SCRIPTS_MAX scripts, checks wait
 *      for a free slot. The timeout starts when the check gets the slot.
 *   4. A program is started only if may_run_script is set.
 *   5. A timeout is ignored if this process was too slow to give the target half of it
 *      (suspicion.h). An overloaded process must not declare all of its targets dead. */
#ifndef PROBER_PROBER_H
#define PROBER_PROBER_H

#include "loop/loop.h"
#include "registry/registry.h"

struct prober;
struct probe;
struct tls_context;

enum {
    PROBER_ATTEMPTS_MAX = 4096,
    PROBER_SCRIPTS_MAX = 64,
    /* bytes kept of a response body or of a script's output, as in Consul */
    PROBER_OUTPUT_KEPT = 4096
};

/* Creates a prober, which the caller owns. `trust` comes from tls_context_trust and must stay valid
 * until the on_closed callback of prober_close. */
struct prober *prober_new(struct loop *loop, struct tls_context *trust);
/* Closes the prober. All probes must have been stopped. `on_closed` is called from the loop after
 * the prober has been freed. */
void prober_close(struct prober *prober, void (*on_closed)(void *self), void *self);

/* True if the prober can run checks of this type. */
bool prober_runs(enum registry_check_type type);

struct probe_cfg {
    /* The check's type, definition and current status. It must pass registry_check_check. The
     * prober makes a copy. */
    const struct registry_check *check;
    /* If false, a script check is critical, with an output that explains why. */
    bool may_run_script;
    /* Set this to a static string if the check belongs to another machine, otherwise NULL. If set,
     * a host name that resolves to a loopback address is not probed; the check becomes critical
     * with this string as its output. */
    const char *not_here;
    /* Called from the loop after each attempt whose result passes the success and failure
     * thresholds, even if nothing has changed. `output` is valid only during the call; it has at
     * most def.output_max bytes from the target, plus one line from the prober. The callback may
     * stop the probe. */
    void (*on_verdict)(void *self, enum registry_status status, struct bytes output);
    void *self;
};

/* Starts running a check periodically. The prober owns the returned probe, which is valid until
 * probe_stop. */
struct probe *probe_start(struct prober *prober, const struct probe_cfg *cfg);
/* Stops a probe: on_verdict is not called again, and a running script is killed with its children.
 * Accepts NULL. */
void probe_stop(struct probe *probe);
/* True if the target has refused the connection of the last attempt. */
bool probe_was_refused(const struct probe *probe);
/* True if `check` would be probed in the same way as the probe's own check. Only thresholds, output
 * limit and status may differ. */
bool probe_is_like(const struct probe *probe, const struct registry_check *check);
/* Updates the probe's thresholds, output limit and status from `check`, which must satisfy
 * probe_is_like. */
void probe_adjust(struct probe *probe, const struct registry_check *check);
/* Treats the check as if it had never passed, so that failures are retried quickly. Call it when
 * the check's service may be about to start. */
void probe_again(struct probe *probe);

#endif
