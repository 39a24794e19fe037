/* Checks the listeners of all subsystems before anything is opened.
 *
 * A port that the user configured must be free. A listener on a default port is disabled if another
 * process uses that port, so that a new version with an additional listener can still start next to
 * existing software; the log and the status report this. */
#ifndef CLUSTER_SERVER_LISTENERS_H
#define CLUSTER_SERVER_LISTENERS_H

#include "cluster_server/cluster_settings.h"

/* A listener's definition, with the address and the TLS setting that the subsystem's validated
 * settings (its plan; see subsystem.h) give it. */
struct configured_listener {
    const struct listener_spec *row;
    void *plan;            /* the plan of its subsystem */
    struct net_addr *addr; /* points into `plan` */
    bool unnamed;
    bool has_tls;
};

/* Looks up a row of SUBSYSTEM_LISTENERS in `plans`, the application's struct of all plans. */
struct configured_listener listeners_resolve_spec(struct subsystem_spec_ref row, void *plans);
/* Disables the listeners that yield their default port to another listener, and publishes the
 * addresses of the rest. Fails with ERR_BAD_INPUT if two listeners have the same address. */
ERR_CHECKED enum err listeners_resolve_conflicts(struct planner *p);
/* Probes the ports and updates the plans for default ports that are in use. Fails with ERR_IN_USE
 * and a note that names the setting and the process if a configured port is in use, or with an
 * error of net_settle. */
ERR_CHECKED enum err listeners_probe(const struct subsystem_entry *subsystems, void *plans,
                                     struct validated_cluster_settings *cluster,
                                     struct err_note *note);
/* Returns how many sockets the first LISTENER_PER_EDGE listener that has any has inherited from the
 * previous process. */
uint32_t listeners_count_inherited_sockets(const struct subsystem_entry *subsystems, void *plans);
/* Logs that the listener `name` is open, unless `addr` is disabled. */
void listeners_log(const char *name, const struct net_addr *addr);

#endif
