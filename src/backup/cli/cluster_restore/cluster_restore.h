/* Restores a whole cluster from an off-site backup, starting on this machine (ADR 0120). The
 * functions return exit codes, as in offsite.h. */
#ifndef CLUSTER_RESTORE_CLUSTER_RESTORE_H
#define CLUSTER_RESTORE_CLUSTER_RESTORE_H

#include "net/net.h"
#include "offsite/offsite.h"

/* The installation on this machine. The subsystem `app` knows its files and its systemd unit. */
struct restore_machine {
    const char *config_path;
    const char *data_dir;
    uint64_t node_id; /* 0 if the configuration has none */
    struct net_addr http;
    /* Fails if the node has data of users, or if a server runs that `clear` cannot stop. */
    int (*check_is_empty)(const struct restore_machine *machine, struct offsite_command_context *o);
    /* Stops the server, moves its files aside, and installs the downloaded cluster secret. Holds
     * the installation's lock until the process exits. */
    int (*clear)(const struct restore_machine *machine, struct offsite_command_context *o);
    /* Starts the server, and prints how other machines join. `peer_listen` may be NULL. */
    int (*start)(const struct restore_machine *machine, const char *peer_listen);
    /* Switches the effective user to the owner of `data_dir`, or back. */
    void (*act_as_data_owner)(const struct restore_machine *machine, bool as_owner);
};

int cluster_restore_run(struct offsite_command_context *o, const struct restore_machine *machine);

#endif
