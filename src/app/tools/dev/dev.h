/* Implements `flotilla dev`: a cluster of real node processes on this machine, optionally with the
 * demo.
 *
 * The calling thread starts, monitors and stops the nodes on an event loop. A second thread, the
 * "guide", acts as an ordinary client: it waits for a leader, prints the addresses, deploys
 * services and runs the demo tour. Services are deployed as in any cluster, but are stopped when
 * `flotilla dev` exits. */
#ifndef DEV_DEV_H
#define DEV_DEV_H

#include "flags/flags.h"

struct dev_options {
    uint64_t nodes;
    const char *data; /* data directory; NULL for a temporary directory that is removed at exit */
    bool demo;
    struct flag_words files; /* service files to deploy */
    uint64_t exit_after_s;   /* 0 to run until a signal arrives */
    bool https;              /* the gateways also listen for HTTPS, at offset 443 */
    bool no_restart;
    bool no_secret; /* leave connections between nodes unencrypted */
    /* Base for all ports. The offsets are: HTTP 500, gateway 80, peers 300, ZooKeeper 181, Eureka
     * 261, DNS 400, NATS 122, NATS monitoring 222, Loki 103, syslog 414, OTLP 317 and 318, Zipkin
     * 315, services 1 to 79. */
    uint64_t port_base;
    uint64_t nacos_port; /* of the first node; 0 if not set */
    const char *loop;
    const char *log_level;
    uint64_t io_threads;
};

extern const struct dev_options DEV_OPTIONS_DEFAULT;
extern const struct flag_table DEV_FLAGS;

/* Validates the options. Fails with ERR_BAD_INPUT and a note that names the flag. */
ERR_CHECKED enum err dev_check(const struct dev_options *options, struct err_note *note);
/* Runs the dev cluster until SIGINT, SIGTERM or the --exit-after time, and returns the exit code.
 * The code is 1 if a node could not start (the reason is printed), or if, with --exit-after, a
 * deployment or a check of the demo tour failed. Otherwise it is 0. */
int dev_run(const struct dev_options *options);

/* flags for dev_cut; they also fill struct dev_options */
extern const struct flag_table DEV_CUT_FLAGS;

/* Partitions the named nodes (such as "n2") from the other nodes in the dev cluster with this port
 * base, in addition to any existing partitions. Without names, heals all partitions. Prints the
 * resulting groups of nodes. Fails with ERR_NOT_FOUND if no such cluster is running, with
 * ERR_BAD_INPUT, or with an error from accessing the cluster's directory. */
ERR_CHECKED enum err dev_cut(uint64_t port_base, const struct flag_words *names,
                             struct err_note *note);

#endif
