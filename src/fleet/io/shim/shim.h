/* The server's interface to shims. A shim is a small process that runs and supervises the processes
 * of one service instance.
 *
 * All calls run on one event loop. A shim outlives the server. Without the server's help it
 * restarts and stops the instance, enforces its lease, runs its watchdog and spools its output. The
 * server sends requests to the shim and receives its status (ADR 0051).
 *
 *   OPENING -> [UNLEASED ->] RUNNING -> STOPPING -> BACKING_OFF -> RUNNING ...
 *                                               \-> UNLEASED | ENDED | GIVEN_UP      any -> LOST
 *
 * For a sidecar, the run of its primary takes the place of the lease.
 *
 * Invariants:
 *   1. A status is a state, not an event: intermediate statuses may be skipped, but the latest is
 *      always delivered.
 *   2. Outside RUNNING and STOPPING the instance has no processes. In OPENING this is unknown.
 *   3. No callback runs inside a call to this module, or after shim_remove or shims_close. A
 *      callback may call any function of this module. */
#ifndef SHIM_SHIM_H
#define SHIM_SHIM_H

#include "backoff/backoff.h"
#include "cgroup/cgroup.h"
#include "container/container_spec.h"
#include "loop/loop.h"

enum {
    /* maximum length of a shim's name, which consists of a-z, 0-9, "-" and "." */
    SHIM_NAME_MAX = 80,
    SHIM_METADATA_MAX = 4096,
    SHIM_SOCKETS_MAX = 64,
    SHIM_PROBES = 3,
    SHIM_UPDATE_PROBE = 2, /* see shim_run_update */
    SHIM_PROBE_MAX = 8192, /* bytes of a probe's command; shims of all versions have this limit */
    /* size of an argument, or of NAME=VALUE, with its terminating zero: Linux's MAX_ARG_STRLEN */
    SHIM_STRING_MAX = 128 * 1024,
    SHIM_TEXT_MAX = 4096,
    /* Limit (bytes): A line or a stack trace in an instance's output. A longer one is stored as
     * several entries. */
    SHIM_LINE_MAX = 256 * 1024,
    SHIM_SPOOL_BYTES = 64 * 1024 * 1024
};

/* A shim's metadata is in its working directory, in the file with its name and this suffix. */
#define SHIM_METADATA_SUFFIX ".memo"

enum shim_restart_policy {
    SHIM_ALWAYS,
    SHIM_ON_FAILURE,
    SHIM_NEVER
};

enum shim_variable_kind {
    SHIM_PLAIN,
    SHIM_SECRET, /* the value is masked in all output */
    /* also masked; the variable holds the path of an in-memory file that contains the value */
    SHIM_FILE,
    SHIM_MASK /* only masked; an earlier spawner also sets the variable */
};

struct shim_env_variable {
    struct bytes name;
    struct bytes value;
    enum shim_variable_kind form;
};

struct shim_inherited_socket {
    struct bytes name; /* for $LISTEN_FDNAMES */
    int fd; /* listening socket; the caller keeps ownership and closes it after shim_start */
};

struct shim_volume {
    struct bytes name;
    struct bytes directory; /* the volume's directory; empty for a temporary directory instead */
    struct bytes target;    /* where the instance sees the volume; may be empty for a process */
    struct bytes variable;  /* environment variable that holds the volume's path */
    /* The following members are for containers; see struct manifest_volume. */
    struct bytes subpath;
    bool is_read_only;
    bool skips_copy;
    bool is_repeated; /* an earlier element has the same volume */
};

/* Describes the instance that a shim runs. Everything it points to must stay valid until shim_start
 * returns. */
struct shim_spec {
    struct bytes name; /* the shim's name, unique in the shims' directory */
    /* caller's data, available again after a server restart; stored on disk, so it must hold no
     * secrets */
    struct bytes metadata;
    struct bytes command; /* command line, run with /bin/sh -c */
    struct bytes user;    /* user to run as; if empty, `service` determines the user */
    /* If `user` is empty, the instance runs as the user that is allocated for this service, which
     * requires a spawner that supports isolation (spawner.h). If both are empty, the instance runs
     * as the server's user. */
    struct bytes service;
    /* The instance's working directory; if empty, $STATE_DIRECTORY is used. If the shim runs as
     * root, this directory is mounted read-only, and is reachable under its real path regardless of
     * the permissions of its parents. Its own permissions must let the instance's user read it. */
    struct bytes dir;
    bool private_tmp; /* gives the instance its own /tmp; effective only if the shim runs as root */
    /* The instance's environment variables, with distinct names. It also gets the server's PATH,
     * LANG and TZ; USER and LOGNAME; STATE_DIRECTORY, a private directory that lasts from its first
     * run to its last; and HOME, which is STATE_DIRECTORY unless the user has a home directory. */
    const struct shim_env_variable *variables;
    size_t variable_count;
    const struct shim_inherited_socket *sockets;
    size_t socket_count;
    struct cgroup_limits limits;
    enum shim_restart_policy when; /* restart policy */
    struct backoff_restart_budget budget;
    int stop_signal;
    clk_ns grace;   /* time between `stop_signal` and SIGKILL */
    clk_ns timeout; /* time limit for each run; 0 for no limit */
    bool notify;    /* true if the program reports readiness with sd_notify's READY=1 */
    /* maximum interval between WATCHDOG=1 messages, enforced only after READY=1 if `notify` is set;
     * 0 disables the watchdog */
    clk_ns watchdog;
    /* Lease duration of an exclusive instance; 0 if the instance needs no lease. The instance runs
     * for at most this long after the time given to the last shim_renew_lease. It gets the stop
     * signal `grace` before the lease expires, but at most half the lease before. If the shim runs
     * as root, the instance's processes get their own PID namespace (pid_namespaces(7)). */
    clk_ns lease;
    uint64_t spool_bytes; /* size of the output spool; 0 selects SHIM_SPOOL_BYTES */

    /* A spawner from before the following members rejects a spec that sets any of them. */
    /* If given, the instance is a container: `user`, `service`, `private_tmp`, `sockets`, `notify`
     * and `watchdog` do not apply, `command` may be empty, and `dir` only supplies its mounts. */
    struct container_spec container;
    /* positional parameters of the command, each followed by a zero byte */
    struct bytes parameters;
    uint32_t network_slot; /* selects the container's address; 0 for a plain process */
    uint32_t files;        /* soft and hard limit on open files; 0 for the default */
    struct bytes writable; /* writable directories below `dir`, each followed by a line feed */
    const struct shim_volume *volumes;
    size_t volume_count;
    struct bytes volume_writer; /* see `writer` in struct volume_owner_options */
    bool volumes_in_data;       /* true if the volumes are in the data directory */
    uint64_t disk_limit;        /* bytes that the instance's files may take; 0 for no limit */
    /* True if the instance must not reach, or be reached by, anything outside of it. It starts only
     * if the shim runs as root, and the disk has `disk_limit` bytes to spare. */
    bool is_scratch;
    bool takes_updates; /* true if the shim must know shim_run_update */

    /* An earlier spawner ignores the following members. */
    uint64_t disk_reserve; /* the node's reserve in bytes (disk_budget.h); 0 for the default */
    /* memory in bytes for all of the node's instances together; 0 for cgroup_memory_for_services */
    uint64_t node_memory;
    /* ID of the router's hosts file that a process sees as /etc/hosts; 0 for the machine's own */
    uint32_t hosts_file;
    struct bytes disposable; /* the entries of that key, each followed by a line feed */
    bool watches_clients;    /* true for a database whose first client is noted in its volume */
};

/* Returns the ID that the dedicated user of `service` has unless another service had it first. */
uint32_t shim_usual_user_id(struct bytes service);

/* The state of a shim's instance. These values, like those of enum shim_exit_cause, are exchanged
 * between different versions of Flotilla and must not change. */
enum shim_state {
    SHIM_OPENING, /* the shim has not reported yet; the rest of the status is 0 */
    SHIM_UNLEASED,
    SHIM_RUNNING,
    SHIM_STOPPING,
    SHIM_BACKING_OFF,
    /* The following states are final and last until shim_remove. Output can still be read in
     * them. */
    SHIM_ENDED, /* the instance was stopped, or its restart policy does not restart it */
    /* the restart budget is exhausted or the instance cannot be started; see the status's `text` */
    SHIM_GIVEN_UP,
    SHIM_LOST /* the shim has died, possibly in a crash of the machine */
};

enum shim_exit_cause {
    SHIM_NOT_ENDED,
    SHIM_EXITED,
    SHIM_SIGNALED,
    SHIM_OUT_OF_MEMORY,
    SHIM_TIMED_OUT,
    SHIM_NOT_ALIVE,
    SHIM_LEASE_OVER
};

struct shim_status {
    enum shim_state state;
    uint32_t shim_pid;
    uint32_t pid;               /* PID of the main process; valid in RUNNING and STOPPING */
    uint32_t starts;            /* number of starts so far; also identifies the current run */
    uint32_t restarts;          /* number of restarts that the instance itself caused */
    clk_ns started;             /* shim_time_since_boot time at which the last run started */
    bool ready;                 /* true if the current run has sent READY=1 */
    enum shim_exit_cause cause; /* why the last run ended */
    uint32_t exit_code;         /* exit code of the last run, or the signal that ended it */
    uint64_t spooled;           /* spool offset just past the last output line */
    uint64_t acknowledged;      /* spool offset of the first line that is still kept */
    uint64_t dropped; /* number of lines dropped so far because the spool or the disk was full */
    /* shim_time_since_boot time at which the shim received the last shim_request_status */
    clk_ns answered;
    /* shim_time_since_boot time at which `cpu` and `memory` were measured; 0 if never */
    clk_ns measured;
    clk_ns cpu;       /* total CPU time of all runs */
    uint64_t memory;  /* memory use in bytes */
    uint64_t disk;    /* disk space in bytes at the last measurement, which the shim schedules */
    bool is_evicted;  /* true if the instance was given up for its disk use; `text` says why */
    bool can_exec;    /* false for a shim from before shim_send_exec_socket */
    bool can_exec_as; /* false for a shim from before `user` in struct exec_start_request */
    /* true if a measurement has found a TCP listener in the current run of a container */
    bool has_listener;
    /* true if the tunnel and the firewall can tell the instance's packets from all others */
    bool is_traffic_recognized;
    /* Set while the instance has no processes: the reason why it cannot start, or the tail of the
     * last run's output. */
    struct bytes text;
    bool is_unused;               /* see volume_is_unused; only with `watches_clients` */
    bool is_frozen;               /* true while a capture has stopped the processes */
    struct bytes stray_databases; /* see rollout_stray.h */
    struct bytes stray_files;
    /* The volume of a finished capture. The instance then stays in SHIM_BACKING_OFF. */
    struct bytes captured_volume;
};

struct shim_probe_result {
    uint32_t probe;
    bool passed;
    /* tail of the probe's output, or the reason for the failure if there was no output */
    struct bytes text;
};

struct shim_manager;
struct shim;
struct spawner;

struct shim_manager_cfg {
    struct loop *loop;
    /* the shims' directory, DATA/shims, which the first shim_start creates; the string is copied */
    const char *dir;
    struct spawner *spawner; /* borrowed exclusively until on_closed is called */
    /* Called when a shim's status has changed. If only `spooled` has changed, it is called once,
     * and not again until shim_read_output has reached the end of the spool. */
    void (*on_change)(void *self, struct shim *shim);
    void (*on_probed)(void *self, struct shim *shim, const struct shim_probe_result *probed);
    /* called when the text of shims_missing_features_warning may have changed, including its
     * initial value */
    void (*on_warning)(void *self);
    void *self;
    uint64_t node_memory; /* replaces that of the spec in shims that are already running */
};

/* Opens the shims' directory and reconnects to all shims in it. They start in SHIM_OPENING, and
 * on_change is called for each. Costs nothing if there are no shims. Errors: ERR_DENIED, ERR_FULL,
 * ERR_IO. */
ERR_CHECKED enum err shims_open(const struct shim_manager_cfg *cfg, struct shim_manager **ret_shims,
                                struct err_note *note);
/* Frees `shims` and every struct shim; the shim processes keep running. on_closed(self) is the last
 * callback. */
void shims_close(struct shim_manager *shims, void (*on_closed)(void *self));
/* Returns the shim that follows `after`, or the first shim if `after` is NULL. Returns NULL if
 * there are no more. */
struct shim *shims_next(struct shim_manager *shims, struct shim *after);
/* Returns a warning for the operator about features that this node cannot provide to instances;
 * empty if none are known. Missing cgroup support is known only once a shim has started. The text
 * is valid until control returns to the event loop. */
struct bytes shims_missing_features_warning(struct shim_manager *shims);

/* Deletes the file in which shims set disk space aside, if the disk of the data directory
 * `data_dir` is nearly full. Call this before the node opens its files. */
void shims_release_spare_space(const char *data_dir);

/* Returns a non-blocking connection to the router (network/router.h), or -1. If no router runs, one
 * is started if `is_needed`, or if a previous router has left its table behind. Each
 * message that arrives has the router's credentials (SO_PASSCRED). */
int shims_router_connect(struct shim_manager *shims, bool is_needed);
/* True if the router `pid` runs another binary than this process, and the spawner can start a
 * router from this binary with the same privileges. */
bool shims_router_can_be_upgraded(const struct shim_manager *shims, pid_t pid);
/* See router_supports_backstop. */
bool shims_router_supports_backstop(const struct shim_manager *shims, pid_t pid);

/* Starts a shim for `spec`. Failures inside the shim, such as an unknown or forbidden user, are
 * reported later as SHIM_GIVEN_UP. Errors: ERR_EXISTS if the name is taken, ERR_NOT_FOUND if
 * `spec->dir` is missing, ERR_BAD_INPUT, ERR_FULL, ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err shim_start(struct shim_manager *shims, const struct shim_spec *spec,
                                struct shim **ret_shim, struct err_note *note);
/* Makes the shim exit, after stopping the instance if necessary. Deletes the shim's files,
 * including unread output, and frees `shim`. */
void shim_remove(struct shim *shim);

/* Accessors whose results are valid until shim_remove. After a crash of the machine, the metadata
 * (the caller's data from the spec) may be empty. */
struct bytes shim_name(const struct shim *shim);
struct bytes shim_get_metadata(const struct shim *shim);
const struct shim_status *shim_status(const struct shim *shim);
/* Set and get an opaque pointer that the caller attaches to the shim. The pointer is initially
 * NULL. */
void shim_set_user_data(struct shim *shim, void *owner);
void *shim_user_data(const struct shim *shim);

/* Returns CLOCK_BOOTTIME, which keeps running while the machine is suspended and is the same for
 * all processes on the machine. */
clk_ns shim_time_since_boot(void);

/* The following requests to a shim may be made in any state, and may be repeated. */

/* Stops the instance: sends the stop signal, waits for the grace period, then sends SIGKILL. The
 * state becomes SHIM_ENDED. */
void shim_stop(struct shim *shim);
/* Ends the run that the current status shows, with the same signals as shim_stop, and counts that
 * as a failure with `cause`. */
void shim_stop_run_as_failed(struct shim *shim, enum shim_exit_cause cause);
/* Renews the instance's lease, counting from the shim_time_since_boot time `from`. An instance in
 * SHIM_UNLEASED starts. */
void shim_renew_lease(struct shim *shim, clk_ns from);
/* Requests a fresh status. on_change is then called with a status whose contents and `answered`
 * time are newer than this call. */
void shim_request_status(struct shim *shim);
/* Requests a measurement of resource usage. on_change is then called with new values of `measured`,
 * `cpu` and `memory`. */
void shim_request_usage_measurement(struct shim *shim);
/* Ends the start-up of the current run, after which new files count as stray. With `keeps_data`, a
 * container that has stray data keeps its writable layer for the next runs. */
void shim_note_ready(struct shim *shim, bool is_probed, bool keeps_data);
/* Runs a health probe command in the same environment as the instance. `probe` must be below
 * SHIM_PROBES. on_probed is called once, unless the run ends or the same probe is requested again
 * first. Does nothing unless the state is SHIM_RUNNING. For a container, `command` may also be a
 * list of words that each end with a zero byte, which runs without a shell. */
void shim_run_probe(struct shim *shim, uint32_t probe, struct bytes command, clk_ns timeout);
/* Sets variables of a container for its later runs and commands, and then runs `command` as the
 * probe SHIM_UPDATE_PROBE. Returns ERR_FULL if together they exceed SHIM_PROBE_MAX. */
ERR_CHECKED enum err shim_run_update(struct shim *shim, const struct shim_env_variable *variables,
                                     size_t count, struct bytes command, clk_ns timeout);
/* Asks the shim to serve an exec session (exec.h) on `socket`, which is borrowed. Errors: ERR_FULL,
 * ERR_CLOSED. */
ERR_CHECKED enum err shim_send_exec_socket(struct shim *shim, int socket);
/* Likewise, for a capture (exec.h). */
ERR_CHECKED enum err shim_send_capture_socket(struct shim *shim, struct bytes volume,
                                              struct bytes directory, int socket);

/* These values are exchanged between different versions of Flotilla and must not change. */
enum shim_volume_action {
    SHIM_VOLUME_CREATE = 1,
    SHIM_VOLUME_REMOVE,
    SHIM_VOLUME_BACKUP,
    SHIM_VOLUME_RESTORE,
    SHIM_VOLUME_COPY_LIVE, /* this action and the next two are in volume_live.h */
    SHIM_VOLUME_MERGE,
    SHIM_VOLUME_FILL /* a merge that replaces no file */
};

struct shim_volume_job {
    uint32_t action; /* enum shim_volume_action */
    bool in_data;    /* true if the volume is in the data directory */
    struct bytes directory;
};

/* Has a child of the spawner work on a volume's directory (volume.h). `archive` is a blocking
 * descriptor for a backup or a restore, otherwise -1; the caller keeps it. The caller owns
 * `*ret_fd`, which becomes readable when the job has ended. Errors: ERR_FULL, ERR_CLOSED,
 * ERR_IO. */
ERR_CHECKED enum err shims_start_volume_job(struct shim_manager *shims,
                                            const struct shim_volume_job *job, int archive,
                                            int *ret_fd, struct err_note *note);
/* Reads the result of a job from that descriptor. Returns ERR_INCOMPLETE until it has ended. */
ERR_CHECKED enum err shim_read_volume_job_result(int fd, struct err_note *note);

enum shim_output_stream {
    SHIM_STDOUT,
    SHIM_STDERR
};

/* A line is in the spool at most this long after its timestamp. */
#define SHIM_LINE_DELAY_MAX CLK_MS(250)

/* A line of output, or a stack trace with its log line. */
struct shim_output_line {
    uint64_t unix_ns; /* timestamp; increases from line to line of one stream */
    enum shim_output_stream stream;
    struct bytes text; /* the line without its line feed */
    uint64_t next;     /* spool offset just past this line */
};

/* Callback of shim_read_output for each output line. Returns false to stop reading without
 * consuming this line. Must not call shim_remove. */
typedef bool shim_line_fn(void *context, const struct shim_output_line *line);
/* Calls `visit` for each output line from offset `from` (or from the oldest kept line, if that is
 * later) up to the status's `spooled`. Returns the offset just past the last consumed line. Where
 * lines were dropped, a line on SHIM_STDERR gives their number. Reads the spool file, which is
 * mostly cached in memory. */
uint64_t shim_read_output(struct shim *shim, uint64_t from, shim_line_fn *visit, void *context);
/* Confirms that the output before `offset` is stored safely elsewhere, so the shim may discard it.
 * After a server crash, lines may be delivered again, with the same timestamps. */
void shim_acknowledge_output(struct shim *shim, uint64_t offset);

struct shim_origin {
    uint32_t uid;
    uint64_t cgroup; /* the ID of its cgroup in version 2; 0 if it has none */
};

/* Finds the user and the cgroup of an instance that is not a container. The server may be unable to
 * see the instance in /proc, and the shim may be from an older version, so both are read from the
 * directories that the shim has made. Call this after the shim has reported its status. */
struct shim_origin shim_find_origin(const struct shim *shim);

/* Calls stall_ping (process/stall.h) with the shim's own counter. */
bool shim_ping(struct shim *shim);
struct stall_counter *shim_stall_counter(struct shim *shim);
/* True if the server has requested the end of the current run. */
bool shim_is_run_to_end(const struct shim *shim);
/* Requests that the spawner resume the node's stopped helper processes, and kill the helper `hung`
 * unless that is "". Call it only after spawner_finish_inspection has returned true. */
void shims_start_inspection(struct shim_manager *shims, const char *data_dir, const char *hung);

#endif
