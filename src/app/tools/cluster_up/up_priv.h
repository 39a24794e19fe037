/* The state and steps of `flotilla cluster up`, `upgrade`, `replace` and `remove`. Functions that
 * return an int return an exit code, and have already printed any error. Returned strings and JSON
 * values last until the command ends.
 *
 * Invariants of `cluster up`:
 *   1. Nothing is installed or configured until all checks have passed.
 *   2. Each step is decided from the machines' state, so an interrupted run can be repeated.
 *   3. A node's API is exposed only after that node denies requests without a token. */
#ifndef CLUSTER_UP_UP_PRIV_H
#define CLUSTER_UP_UP_PRIV_H

#include "cli_common/cli_common.h"
#include "context/context.h"
#include "ssh_session/ssh_session.h"

#define UP_NO_INPUT bytes_of(NULL, 0)
/* The arguments of a flotilla command that a machine sends to its own node with the context's
 * token. */
#define UP_FLOTILLA(up, ...) SSH_ARGS("with_token", (up)->token, __VA_ARGS__)
#define UP_FAIL_CHECK(up, machine, ...)                                                            \
    ((up)->failed_checks++, (void)up_fail(up, machine, __VA_ARGS__))
#define UP_MACHINES_FOREACH(machine, up)                                                           \
    for (struct up_machine * (machine) = (up)->machines; (machine) < (up)->machines + (up)->count; \
         (machine)++)

struct up_options {
    struct cli_options common;
    struct flag_texts from;
    struct flag_texts ssh_options;
    const char *name;
    const char *network;
    const char *alerts;
    const char *backup;
    const char *restore;
    const char *cluster;
    const char *ssh_key;
    const char *known_hosts;
    const char *email;
    const char *console;
    const char *admin;
    const char *acme_directory;
    const char *acme_ca;
    bool no_runtimes;
    bool no_firewall_check;
    bool open_service_ports;
    bool encrypt;
    bool no_encryption;
    bool abandon_data;
    bool dry_run;
};

struct up_machine {
    const char *name; /* as the user gave it */
    struct ssh_session session;
    const char *output;    /* of the last command */
    json_t *facts;         /* from `facts` in machine.sh; each value is an array of strings */
    json_t *node;          /* from `flotilla cluster inspect`, or the defaults of a new node */
    json_t *status;        /* the node's last response to /v1/flotilla/status, or NULL */
    const char *peer_host; /* the address at which the other machines reach this one */
    const char *version;   /* of the staged package or binary */
    const json_t *member;  /* its row of the member table, if up_find_removal has found one */
    bool stays_private;    /* the operator has closed its public gateway */
};

struct up {
    struct cli_work work;
    struct up_options options;
    struct arena arena;
    json_t *owned;
    const char *run_id;
    struct up_machine *machines;
    size_t count;
    size_t aside_count;       /* of further machines after those, which the steps leave out */
    struct up_machine local;  /* the user's machine, without root access */
    struct up_machine *first; /* a member of the existing cluster, or the founder of a new one */
    bool is_confirmed;        /* the user has accepted the changes to a cluster that is in use */
    bool opens_gateway;       /* those changes include the public gateway and its certificates */
    size_t failed_checks;
    const char *token;
    const char *context_name;
    /* the contents of the options' files, or "" */
    const char *alerts_url;
    const char *acme_ca;
    const char *ssh_key;
    const char *known_hosts;
    const char *restore_key;
    const char *backup_id; /* the backup that --restore uses, or NULL for the newest one */
};

/* ---- up_machines.c --------------------------------------------------------------------------- */

/* Runs `body` with connections to the machines that the command line or the context names. */
int up_run_command(const struct cli_call *call, int (*prepare)(struct up *up),
                   int (*body)(struct up *up));
/* Runs `body` for a command with `arg_count` arguments, without connecting to other machines. */
int up_run_unconnected(const struct cli_call *call, size_t arg_count, int (*body)(struct up *up));
int up_add_machine(struct up *up, const char *name);
/* Adds the machines of the context that --name selects, or of the current one. `advice` starts the
 * error for a context without machines. */
int up_add_machines_of_context(struct up *up, const char *advice, struct context *ret_context);
/* Unless the machine is required, a failed login is only a warning, and leaves `facts` NULL. */
int up_connect(struct up *up, struct up_machine *machine, bool is_required);
const char *up_format(struct up *up, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the comma-separated `list` with `item`, which is appended unless the list has it. */
const char *up_list_add(struct up *up, const char *list, const char *item);
const char *up_host_port(struct up *up, const char *host, uint64_t port);
json_t *up_own(struct up *up, json_t *json);
/* Returns NULL if the text is not JSON. */
json_t *up_parse(struct up *up, const char *text);
/* Parses "KEY VALUE" lines into an object of arrays. */
json_t *up_parse_lines(struct up *up, const char *text);
/* Returns the first value of `key` in such an object, or "". */
const char *up_first(const json_t *lines, const char *key);
bool up_is_true(const json_t *object, const char *key);
/* Returns whether the string at `key` is `value`. */
bool up_has(const json_t *object, const char *key, const char *value);
void up_print(const char *format, ...) __attribute__((format(printf, 1, 2)));
int up_fail(struct up *up, const struct up_machine *machine, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Runs a command, and returns whether it has succeeded. Sets `machine->output`. */
bool up_try(struct up *up, struct up_machine *machine, const char *const *args, struct bytes input);
/* Like up_try, but reports a failure as "cannot `action`", with the command's error output. */
int up_do(struct up *up, struct up_machine *machine, const char *action, const char *const *args,
          struct bytes input);
/* Runs a command on the first machine, and parses its output. */
int up_query(struct up *up, const char *action, const char *const *args, json_t **ret_json);
/* The second halves of up_try and up_do, after ssh_session_send. */
bool up_receive(struct up *up, struct up_machine *machine);
int up_finish(struct up *up, struct up_machine *machine, const char *action);
/* Returns the last lines of the last command's error output. */
const char *up_errors(struct up *up, const struct up_machine *machine);
void up_read_status(struct up *up, struct up_machine *machine);
/* Polls the node's status until `obstacle` returns NULL, or reports the obstacle at the timeout. */
int up_wait(struct up *up, struct up_machine *machine,
            const char *(*obstacle)(struct up *up, const json_t *status));
/* Returns why the node is not a working member of its cluster, or NULL. */
const char *up_membership_obstacle(struct up *up, const json_t *status);
/* Returns whether the machine's node was removed from the cluster, even while it was down. */
bool up_was_removed(const struct up *up, const struct up_machine *machine);
/* Returns the names of the members in `status` that are not among the machines, or "". */
const char *up_unlisted_members(struct up *up, const json_t *status);

/* ---- the steps ------------------------------------------------------------------------------- */

/* Checks the machines, and chooses `first` and each `peer_host`. */
int up_check(struct up *up);
int up_inspect(struct up *up, struct up_machine *machine);
/* Returns the name or address at which the user reaches the machine. */
const char *up_public_host(const struct up_machine *machine);
/* Uploads the first package or binary that the machine can install. If `may_copy` is set, that can
 * be the one that another of the machines has installed. */
int up_stage(struct up *up, struct up_machine *machine, bool may_copy);
/* Installs the packages on `count` machines at once. */
int up_install(struct up *up, struct up_machine *machines, size_t count);
/* Installs the staged Flotilla on one of the machines, with the options that the others have. */
int up_install_like_others(struct up *up, struct up_machine *machine);
/* Makes that machine a member. */
int up_add_to_cluster(struct up *up, struct up_machine *machine);
/* Fails unless the user accepts the changes that were just printed, on a terminal or with --yes. */
int up_require_confirmation(struct up *up);
/* Loads the context `name`, and returns whether it belongs to the cluster with this CA. */
bool up_load_context_of(struct up *up, const char *name, const char *ca,
                        struct context *ret_context);
const char *up_api_address(struct up *up, const struct up_machine *machine);
/* Prints the sentence `result`, the cluster's failure tolerance and the machines. */
void up_print_cluster(struct up *up, const char *result);
/* Sets up the first deployment, certificates, the alert receiver and backups. */
int up_set_defaults(struct up *up);
/* Returns whether a flag may replace a setting that the cluster has. The flag may be left over from
 * the first run, and another command may have changed the setting since. */
bool up_may_replace(struct up *up, const char *flag, const char *present, const char *loss);

/* ---- up_console.c ---------------------------------------------------------------------------- */

int up_check_console_options(struct up *up);
/* Does nothing without --console. */
int up_publish_console(struct up *up);
/* Prints the notes that may apply to the cluster. Requires the status of `machines[0]`. */
void up_print_upgrade_notes(struct up *up);

/* ---- up_network.c ---------------------------------------------------------------------------- */

/* Call this before services listen on the machines' addresses. */
int up_set_up_firewalls(struct up *up);
/* Closes the ports on one machine, and replaces the firewall of an earlier version if it can. */
int up_close_service_ports(struct up *up, struct up_machine *machine);
/* Call this while the first node has no data, so that a repeated run does the same. */
int up_protect_new_cluster(struct up *up);
/* Prepares the machines of an encrypted cluster for the tunnel, and applies --encrypt. */
int up_prepare_tunnel(struct up *up);
/* If the cluster is to be encrypted, waits until the tunnel works between all machines. */
int up_await_tunnel(struct up *up);

/* ---- up_restore.c ---------------------------------------------------------------------------- */

/* Chooses `first`, and counts each machine with user data as a failed check. */
void up_check_restore(struct up *up);
int up_confirm_restore(struct up *up);
/* Makes the first machine the only member of the restored cluster, whose services are stopped. */
int up_restore_state(struct up *up);
/* Call this when all machines have joined. */
int up_restore_data(struct up *up);

/* ---- up_members.c ---------------------------------------------------------------------------- */

struct up_removal {
    const json_t *member;           /* the row of the old member, which may be gone, or NULL */
    struct up_machine *old;         /* NULL if the member's machine is unknown */
    struct up_machine *replacement; /* NULL for `cluster remove`; may be the same as `old` */
    const char *ca;
    const char *moved_volumes; /* comma-separated */
    const char *labels;        /* that the operator has given the old member, as for --labels */
    bool knows_all_members;    /* each member that stays has one of the machines */
};

/* Connects to the context's machines, and finds what the arguments name. Afterwards, the machines
 * are the reachable members that stay, and the replacement. */
int up_find_removal(struct up *up, struct up_removal *removal);
/* Returns the host of the member's peer address, or "" for NULL. */
const char *up_member_host(struct up *up, const json_t *member);
/* Returns the labels that the operator has set, from all comma-separated labels of a node. */
const char *up_operator_labels(struct up *up, struct bytes labels);
/* Exchanges the old machine for its replacement in every saved context of the cluster. */
int up_update_contexts(struct up *up, const struct up_removal *removal);

/* ---- the commands ---------------------------------------------------------------------------- */

struct up_node_options {
    const char *config;
    bool json;
};

int up_run_inspect(const struct cli_call *call);
int up_run_configure(const struct cli_call *call);
int up_run_remove(const struct cli_call *call);
int up_run_replace(const struct cli_call *call);
int up_run_up(const struct cli_call *call);
int up_run_upgrade(const struct cli_call *call);

#endif
