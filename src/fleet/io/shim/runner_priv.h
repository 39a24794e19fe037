/* Private declarations of the shim process, which runs one service instance. A shim has one thread,
 * sleeps in poll(2), and never frees memory that it needs until it exits.
 *
 *   shim_main.c          main loop, and communication with the server
 *   instance_runner.c    starting, stopping and restarting; output, probes
 *   instance_context.c   what all runs share: user, cgroup, secret files
 *   service_user.c       the user that is allocated for a service
 *   state_directory.c    $STATE_DIRECTORY
 *   volumes.c            the instance's volumes, and its databases outside them
 *   mount_namespace.c    the instance's mounts
 *   container_monitor.c  an instance that is a container
 *   exec.c               commands that `flotilla exec` runs in the instance
 *   spawner_watch.c      in the spawner: its spare, and stopped or hung processes
 *   launch.c             from fork to exec; finding and killing processes
 *
 * line_splitter.c, resource_guard.c, secret_redaction.c, spool.c and wire.c have their own headers.
 * spawner_main.c forks shims. shim.c, shim_link.c and spawner.c run in the server. */
#ifndef SHIM_RUNNER_PRIV_H
#define SHIM_RUNNER_PRIV_H

#include "container/container.h"
#include "shim/line_splitter.h"
#include "shim/resource_guard.h"
#include "shim/spool.h"
#include "shim/wire.h"
#include "stack_trace/stack_trace.h"
#include "volume/volume.h"
#include "volume/volume_stray.h"

#include <dirent.h>

/* Directory for the state directories and user ID reservations of services. Only root can write to
 * it. */
#define RUNNER_SERVICES_DIR "/var/lib/flotilla-services"
/* The parent cgroup of a node's instances, named by the device and inode of the shims'
 * directory. */
#define RUNNER_CGROUP_FORMAT "flotilla.services.%jx-%jx"
/* Appended to the path of $STATE_DIRECTORY, names the copy of the writable directories. */
#define RUNNER_PRIVATE_SUFFIX ".writable"

/* The directories to which all users can write: /tmp and /var/tmp. */
extern const char *const RUNNER_TEMPORARY_DIRS[2];

enum {
    RUNNER_TAG_MAX = WIRE_TAG_MAX,
    RUNNER_STREAMS = 2
};

/* The spawner's command-line arguments, which determine the users that instances may run as. */
struct spawner_user_and_runtime_options {
    uid_t owner; /* the server's user */
    gid_t group;
    const char *users;
    const char *runtime; /* the container runtime */
};

struct instance_user {
    uid_t uid;
    gid_t gid;
    gid_t *groups;
    size_t group_count;
    char *name; /* NULL if the user has no name */
    char *home; /* NULL if the user has no home directory of its own */
    /* true if service_user_allocate allocated the user, which the machine's user database does not
     * list */
    bool is_allocated;
    bool is_new; /* that call has reserved the ID */
    int lock;    /* of an allocated user, until service_user_end_allocation */
};

/* Indexes of the descriptors that a child process needs to enter the instance's mount namespace, in
 * the order of use. */
enum {
    MOUNT_FD_NAMESPACE,
    MOUNT_FD_ROOT,
    MOUNT_FD_DIR,
    MOUNT_FDS
};

/* What all runs of one instance share: its spec, user, cgroup, directories and volumes. */
struct instance_context {
    struct shim_spec spec;
    /* name of the instance's cgroup and of its directory of secret files; unique on the machine */
    char tag[RUNNER_TAG_MAX];
    struct instance_user user;
    struct cgroup cgroup;
    struct cgroup services_cgroup; /* the parent of the cgroups of all instances of the node */
    uint64_t node_memory;          /* the parent's memory limit in bytes; 0 if it has none */
    int dir;
    char *state; /* path of $STATE_DIRECTORY; NULL if there is none */
    /* descriptors for entering the instance's mount namespace; empty if it shares the server's
     * mounts */
    struct wire_passed_fds mount_fds;
    /* holds the instance's writable directories; valid only during mount_namespace_prepare */
    int private_dir;
    char notify[16]; /* value of $NOTIFY_SOCKET; "" if there is no such socket */
    uint32_t missing_features;
    bool is_traffic_recognized; /* see struct shim_status */
    struct container container; /* valid if the spec has a container */
    int init; /* pidfd of process 1 of the container's latest run; -1 before the first run */
    struct volume_attachment *volumes; /* in the order of the spec's volumes */
    bool has_hosts_file;
    int hosts_file; /* the router's file that is mounted as /etc/hosts */
    struct timespec hosts_replaced_at;
};

/* A command's process, and its process group. */
struct launched_process {
    pid_t pid; /* 0 if no process was started or it has been reaped */
    /* process group ID; 0 once the leader is reaped, because an unrelated process may reuse the
     * ID */
    pid_t group;
    /* Both ends of a socket pair. When either end is closed, for example because the shim dies, the
     * kernel sends the other end's I/O signal to the process group. That signal is set to
     * SIGKILL. */
    int lifeline[2];
    /* true if the shell execs the program, so that no shell remains as its parent */
    bool is_direct;
    bool is_list; /* true if the shell first runs other commands; see launch_has_replaced_shell */
    bool has_own_pids;
};

/* The instance's standard output or standard error. The pipe lasts over all runs. */
struct output_stream {
    struct line_splitter lines;
    struct stack_trace_joiner entries;
    struct stack_trace_arrival read_at; /* of the latest read */
    struct instance_runner *runner;
    int pipe[2];
};

/* One command probe of the instance, and its result until the server has been sent it. */
struct running_probe {
    struct launched_process process;
    struct line_splitter lines;
    struct buf text;
    int pipe[2]; /* the probe's output pipe; -1 if the probe is not running */
    uint64_t serial;
    clk_ns until;
    bool passed;
    bool is_unreported;
};

/* The search for an instance's stray databases and files (rollout_stray.h), and their capture. */
struct stray_watch {
    struct buf databases; /* the results of the last scan */
    struct buf files;
    uint32_t ready_run; /* the last run that was ready */
    clk_ns scan_at;
    size_t places_entered; /* by the scan in progress */
    bool is_in_shared_tmp;
    clk_ns cpu;                         /* that this scan has used */
    pid_t capture;                      /* the process of a capture in progress, or 0 */
    char volume[MANIFEST_NAME_MAX + 1]; /* of the last capture */
    struct volume_stray_scan scan;
};

/* The state machine of one instance, owned by the shim's main loop. shim.h has the states.
 *
 * Invariants:
 * 1. A run is over, and the state leaves SHIM_STOPPING, only when the shim has no children left.
 * 2. Probes and exec sessions start only in SHIM_RUNNING, and are ended when that state is left.
 * 3. A final state is entered only after the instance's cgroup and secret files have been removed
 *    and its volumes have been detached. */
struct instance_runner {
    struct instance_context context;
    /* current status, except for `text` and the fields that come from the spool */
    struct shim_status status;
    bool is_unreported;
    struct wire_control_request control;
    struct spool spool;
    struct secret_redactor redactor;
    struct output_stream streams[RUNNER_STREAMS];
    bool is_releasing_output; /* one stream is making the other emit its older lines */
    struct buf text;
    struct running_probe probes[SHIM_PROBES];
    int notify; /* sd_notify socket; -1 if there is none */
    /* timerfd on which the warden process waits for the lease to expire; -1 without a lease */
    int lease_timer;
    int sessions[2]; /* a pipe that is closed to end all exec sessions; -1 if there are none */
    struct backoff backoff;
    struct rnd rnd;
    struct instance_disk_usage_monitor disk;
    clk_ns memory_check_at;
    struct stray_watch stray;
    struct err_note eviction; /* why the instance is evicted; empty if it is not */
    /* State of the current run of the command: */
    struct launched_process main;
    /* why the run is being stopped; SHIM_NOT_ENDED if the server requested the stop or the process
     * exited on its own */
    enum shim_exit_cause cause;
    bool is_killed;
    /* true if the lease was renewed so late that the warden process may already have killed the
     * run */
    bool was_overdue;
    uint64_t oom_kills;         /* the cgroup's count of OOM kills before this run started */
    uint64_t memory_generation; /* cgroup_memory_generation when this run started */
    clk_ns watchdog_at;         /* time at which the watchdog expires */
    clk_ns until;               /* end of the stop grace period, or of the restart backoff */
};

/* ---- spawner_watch.c ------------------------------------------------------------------------- */

/* Forks a spare if there is none, which calls `on_forked`. Returns false in the spawner. Returns
 * true in the spare, once that has to become the spawner. */
bool spawner_watch_keep_spare(void (*on_forked)(void));
bool spawner_watch_is_spare(pid_t child);
void spawner_watch_end_spare(void);
/* Waits for a request, for the signalfd `signals`, or for a ping of the spare, which it handles. */
void spawner_watch_wait(int signals);
/* Serves an INSPECT request. The descriptors are borrowed. */
void spawner_watch_inspect(uid_t owner, const struct wire_inspection *request, int reply,
                           int data_dir);
/* Closes the descriptors that a child of the spawner must not keep. */
void spawner_watch_close(void);

/* ---- shim_main.c ----------------------------------------------------------------------------- */

/* Runs the shim and never returns. Called in a child of the spawner, with all signals blocked;
 * `fds` holds the descriptors of the START request. */
_Noreturn void shim_main(const struct spawner_user_and_runtime_options *privileges, const char *tag,
                         struct wire_passed_fds *fds);
/* While the watch is on, work that hangs is abandoned, and runner_recover_from_hang is called. */
void shim_watch_for_hang(bool is_on);

/* ---- instance_runner.c ----------------------------------------------------------------------- */

/* Sets up the instance from the descriptors of the START request. Any failure puts it into the
 * state SHIM_GIVEN_UP. */
void runner_init(struct instance_runner *runner,
                 const struct spawner_user_and_runtime_options *privileges, const char *tag,
                 const struct wire_passed_fds *fds);
/* Resets all that abandoned work may have left half done. The main process keeps running. */
void runner_recover_from_hang(struct instance_runner *runner);
/* Advances the instance's state machine according to the server's requests and the current time.
 * Returns the time at which to call this function again. */
clk_ns runner_step(struct instance_runner *runner);
void runner_apply_server_request(struct instance_runner *runner,
                                 const struct wire_control_request *control);
void runner_start_probe(struct instance_runner *runner, const struct wire_probe_message *probe);
/* Starts an exec session (exec.h) that talks over the socket `caller`. The socket is borrowed. */
void runner_start_exec_session(struct instance_runner *runner, int caller);
/* Event handlers of the main loop. Call runner_reap_children after SIGCHLD, and each runner_read_*
 * function when its descriptor is readable. */
void runner_reap_children(struct instance_runner *runner);
void runner_read_output(struct output_stream *stream);
void runner_read_probe_output(struct running_probe *probe);
void runner_read_notify(struct instance_runner *runner);
/* Sets the timerfd `timer` to fire at the shim_time_since_boot time `at`. CLK_NEVER disarms the
 * timer. */
void runner_set_timer(int timer, clk_ns at);

/* ---- instance_context.c, mount_namespace.c --------------------------------------------------- */

/* Prepares what all runs of the instance share, such as its user, cgroup and secret files. The
 * caller must set `context->tag` first. */
ERR_CHECKED enum err
instance_context_init(struct instance_context *context,
                      const struct spawner_user_and_runtime_options *privileges,
                      const struct wire_passed_fds *fds, struct err_note *note);
/* Creates the instance's cgroup if it does not exist, and applies the resource limits and the
 * mark for sockets to it. */
ERR_CHECKED enum err instance_context_apply_limits(struct instance_context *context,
                                                   struct err_note *note);
/* Writes to `dest` the path of the file that holds the value of the spec's variable at `index`. */
void instance_secret_file_path(const struct instance_context *context, size_t index, char *dest,
                               size_t size);
/* Kills all processes in the instance's cgroup, then removes the cgroup, the secret files and
 * $STATE_DIRECTORY. */
void instance_clean_up(const char *tag);

/* Prepares the instance's working directory, with its writable directories and volumes: in a mount
 * namespace if possible, and otherwise as a private copy if there are any. */
ERR_CHECKED enum err mount_namespace_prepare(struct instance_context *context,
                                             struct err_note *note);
/* Creates the instance's mount namespace and stores it in `context->mount_fds`. Returns false if
 * this process lacks the privileges for that. */
bool mount_namespace_create(struct instance_context *context);
/* Mounts the hosts file again if the machine's /etc/hosts was replaced, which removes the mounts on
 * it in all namespaces. */
void mount_namespace_restore_hosts_file(struct instance_context *context);
/* Moves the calling child process into the instance's mount namespace and working directory.
 * Returns false and sets errno on failure. */
bool mount_namespace_enter(const struct instance_context *context);

/* ---- service_user.c, state_directory.c ------------------------------------------------------- */

/* Tests whether this process can run services under their own users. Forks a child for the test and
 * waits for it. */
enum wire_dedicated_user_support service_user_test_isolation(void);
/* Returns in `*ret_user` the dedicated user of `service`, allocating that user on the first call.
 * `owner` is the user of the server that runs the service. Requires root. */
ERR_CHECKED enum err service_user_allocate(struct instance_user *ret_user, uid_t owner,
                                           struct bytes service, struct err_note *note);
/* Call it after creating the state directory. Unless `is_releasable`, the user's ID stays reserved
 * forever. Does nothing for a user that is not allocated. */
void service_user_end_allocation(struct instance_user *user, bool is_releasable);
/* Frees the releasable IDs that own no process and no file. Leaves that to a later call while
 * another process allocates or frees IDs. */
void service_user_release_unused(void);
/* Adds the instance's user to /etc/passwd and /etc/group in the current mount namespace, which must
 * be the instance's. Some programs, such as PostgreSQL and ssh, need these entries. Failures are
 * ignored. */
void service_user_add_to_passwd(const struct instance_context *context);

/* Creates RUNNER_SERVICES_DIR if it is missing. Returns false if root cannot write to it or other
 * users can. */
bool state_prepare_services_dir(void);
/* Create and remove an instance's $STATE_DIRECTORY. For both calls, the working directory must be
 * the shims' directory. */
void state_directory_create(struct instance_context *context);
void state_directory_remove(const char *tag);
/* Creates a second directory like $STATE_DIRECTORY, in place of any earlier one.
 * state_directory_remove also removes it. Returns its descriptor, or -1. */
int state_create_private_workdir(const struct instance_context *context);
/* True if this entry of one of RUNNER_TEMPORARY_DIRS was created by the service of `user`. */
bool state_is_temporary_file(const struct instance_user *user, const struct file_tree_entry *entry);
/* Removes all such entries. */
void state_remove_temporary_files(const struct instance_user *user);

/* ---- volumes.c ------------------------------------------------------------------------------- */

/* Serves a VOLUME request in a child of the spawner. `owner` is the server's user. */
_Noreturn void volumes_serve_job(uid_t owner, const struct shim_volume_job *job,
                                 const struct wire_passed_fds *fds);
/* Opens and locks the spec's volumes. Call this once the user and $STATE_DIRECTORY are known. */
ERR_CHECKED enum err volumes_attach(struct instance_context *context, uid_t owner,
                                    struct err_note *note);
void volumes_detach(struct instance_context *context);
/* Both functions return false and set errno on failure. */
bool volumes_exist(const struct instance_context *context);
bool volumes_set_env_variables(const struct instance_context *context);
/* Call this before each run. It decides whether a container keeps its writable layer. */
void stray_begin_run(struct instance_runner *runner);
/* Call this with each request of the server. */
void stray_note_readiness(struct instance_runner *runner,
                          const struct wire_control_request *control);
/* Does the part of the scan that is due, and returns the time of the next part. */
clk_ns stray_step(struct instance_runner *runner);
/* Starts a capture (exec.h) that talks over the socket `caller`. The socket is borrowed. */
void stray_start_capture(struct instance_runner *runner, const struct wire_capture_request *request,
                         int caller);
/* Call this when the capture's process has exited. Returns true if the run must be killed. */
bool stray_end_capture(struct instance_runner *runner, bool has_succeeded);

/* ---- resource_guard.c ------------------------------------------------------------------------ */

/* Updates the CPU time, the memory and the disk space in the runner's status. */
void runner_measure_usage(struct instance_runner *runner);

/* ---- launch.c -------------------------------------------------------------------------------- */

struct launch_options {
    struct bytes command;
    /* For `flotilla exec`: a NULL-terminated command to run without a shell, its standard input,
     * and the value of $TERM if that input is a terminal. */
    char *const *argv;
    int input;
    const char *terminal;
    struct bytes user; /* replaces the user of a container if it is not empty */
    int output[RUNNER_STREAMS];
    /* true for the main process, which gets the listening sockets and the sd_notify variables */
    bool is_main;
    /* timerfd of the lease, or -1; if set, a warden process leads the group and kills it on
     * expiry */
    int lease_timer;
    bool has_own_pids; /* true if the process joins the PID namespace of a running main process */
};

/* Starts the command in a child process, and returns once the child has executed the shell. After a
 * failure, children may be left for the caller to reap. */
ERR_CHECKED enum err launch_process(const struct instance_context *context,
                                    const struct launch_options *launch,
                                    struct launched_process *ret_launched, struct err_note *note);
/* Kills the child for which an abandoned launch_process was waiting, if there is one. */
void launch_cancel_abandoned(void);
/* Returns the script for /bin/sh that runs `command`. `*ret_is_direct` tells whether the program
 * will replace the shell. Call it in a child process, because the script is never freed. */
const char *launch_build_shell_script(struct bytes command, bool *ret_is_direct);
/* Replaces the signal actions, signal mask and OOM score that a child inherits from the shim. */
void launch_reset_signals_and_oom_score(const struct instance_context *context);
/* Returns NAME=PREFIXVALUE. The caller owns the string. */
char *launch_format_variable(struct bytes name, const char *prefix, struct bytes value);
/* True if the program has replaced the shell by now. */
bool launch_has_replaced_shell(const struct launched_process *launched);
/* Mounts a new /proc, so that it shows the PIDs of this process's PID namespace. If the mount is
 * denied, /proc/self still works. */
void launch_mount_own_proc(void);
/* Sends SIGKILL to the command's process group, at most once. */
void launch_kill_group(struct launched_process *launched);
/* Makes future children start in this process's own PID namespace again. Until this call they go to
 * the PID namespace of the last run, even if that run has ended. Returns false if this process
 * lacks the privileges. */
bool launch_leave_pid_namespace(void);
/* Signals the run's warden (the process that enforces its lease), if there is one, to exit as soon
 * as it has no children left. */
void launch_stop_lease_watchdog(const struct launched_process *launched);
/* Returns the next PID in the /proc listing. At the end, closes `proc` and returns 0. */
pid_t launch_next_pid(DIR *proc);
/* Sends SIGKILL to all children of this process, except those for which `is_spared` returns true.
 * `is_spared` may be NULL. */
void launch_kill_children(bool (*is_spared)(pid_t child));
/* Initializes `ret_pids` with the PIDs of the shim's descendants, each followed by a space. The
 * caller frees the buffer. */
void launch_list_descendants(struct buf *ret_pids);
/* Stops the instance's processes with SIGSTOP. Returns false if one keeps running for seconds. */
bool launch_freeze_descendants(void);
void launch_resume_descendants(void);
/* Adds the CPU time and resident memory of the shim's live descendants to `*cpu` and `*memory`. The
 * shim is a subreaper, so daemons remain its descendants. If the kernel does not list children
 * (CONFIG_PROC_CHILDREN), only the process group `group` is measured. */
void launch_measure_usage(pid_t group, clk_ns *cpu, uint64_t *memory);

/* ---- container_monitor.c --------------------------------------------------------------------- */

/* Sets `context->user` and `context->container` for a spec that has a container. */
ERR_CHECKED enum err
container_monitor_prepare(struct instance_context *context,
                          const struct spawner_user_and_runtime_options *privileges,
                          struct err_note *note);
/* Sets a variable for later runs and commands. Returns false if it had that value already. */
bool container_monitor_set_variable(struct instance_context *context, struct bytes name,
                                    struct bytes value);
/* Like launch_process, for the main process of a container. Returns once the container runs. */
ERR_CHECKED enum err container_monitor_start(struct instance_context *context,
                                             const struct launch_options *launch,
                                             struct launched_process *ret_launched,
                                             struct err_note *note);
/* Runs `launch->argv` in the container, as container_exec does. If that is NULL, runs
 * `launch->command`: a command line, or a list of words that each end with a zero byte. */
_Noreturn void container_monitor_exec(const struct instance_context *context,
                                      const struct launch_options *launch);

#endif
