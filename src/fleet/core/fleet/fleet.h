/* Stores the desired and the actual state of deployed services and jobs (the fleet) as rows of the
 * replicated state.
 *
 * The state machine (machine.h) applies this module's commands. The module only stores rows; the
 * rollout module makes the decisions, on the leader.
 *
 *   Writer   Commands               Rows                           Meaning
 *   users    DEPLOY, ORDER, DRAIN   service, release, run          what users have requested
 *   leader   PLAN                   deployment, instance, and the  what should run now
 *                                   status of releases and runs
 *   nodes    OFFER, REPORT          node, report                   what actually exists
 *
 * The rows are in TABLE_FLEET:
 *   key:    letter of the row's kind | service name | 0 | number u32 big-endian
 *   value:  version u8 = 1 | the fields of the row's struct, in order
 * The name is empty in a node's row, and the number is 0 for kinds that are not numbered. In a
 * value, numbers are varints and strings are blobs.
 *
 * Times come from the leader's wall clock. Returned slices are borrowed from the transaction. */
#ifndef FLEET_FLEET_H
#define FLEET_FLEET_H

#include "apply/apply.h"
#include "manifest/manifest.h"

/* Command kinds. */
enum {
    FLEET_CMD_DEPLOY = 0x1901,
    FLEET_CMD_ORDER = 0x1902,
    FLEET_CMD_DRAIN = 0x1903,
    FLEET_CMD_PLAN = 0x1904,
    FLEET_CMD_OFFER = 0x1905,
    FLEET_CMD_REPORT = 0x1906,
    FLEET_CMD_AGAIN = 0x1907,
    FLEET_CMD_DEPLOY_THIRD = 0x1908,  /* a DEPLOY whose manifest may have keys of feature level 3 */
    FLEET_CMD_VOLUME = 0x1909,        /* see fleet_volume.h */
    FLEET_CMD_RUN = 0x190a,           /* a FLEET_RUN_JOB order with arguments */
    FLEET_CMD_DEPLOY_FOURTH = 0x190b, /* a DEPLOY whose manifest may need feature level 4 */
    FLEET_CMD_RUN_LARGE = 0x190c,     /* a RUN whose arguments may exceed FLEET_TEXT_MAX */
    FLEET_CMD_AGAIN_FOURTH = 0x190d,  /* an AGAIN that also restores FLEET_DISCARD rows */
    FLEET_CMD_ANONYMOUS = 0x190e,     /* see fleet_anonymous.h */
    FLEET_CMD_REPORT_PORTS = 0x190f,  /* a REPORT that includes `ports` and `token_hash` */
    FLEET_CMD_DEPLOY_FIFTH = 0x1910,  /* a DEPLOY whose manifest may need feature level 5 */
    FLEET_CMD_VOLUME_OF_PROJECT = 0x1911, /* a VOLUME that also gives a new volume its owner */
    FLEET_CMD_VOLUMES = 0x1912,           /* see fleet_volume.h */
    FLEET_CMD_PAUSE = 0x1913,        /* a FLEET_STOP order that also writes a FLEET_PAUSE row */
    FLEET_CMD_DEPLOY_SIXTH = 0x1914, /* a DEPLOY whose manifest may need feature level 6 */
    /* a REPORT_PORTS with `stray_databases`, `stray_files` and `captured_volume` */
    FLEET_CMD_REPORT_STRAY = 0x1915
};

enum {
    /* Limit (count): The services and jobs of a cluster. */
    FLEET_SERVICES_MAX = 4096,
    /* releases kept per service; the rollout module deletes older releases */
    FLEET_RELEASES_KEPT = 20,
    FLEET_RUNS_KEPT = 20, /* finished runs kept per job; the rollout module deletes older runs */
    /* Limit (count): The stored runs of a job: those that wait or run, and the last 20 that have
     * ended. */
    FLEET_BACKLOG_MAX = 64,
    FLEET_HASH_BYTES = 32, /* SHA-256 */
    FLEET_TEXT_MAX = 4096, /* maximum length of a reason, a result or a list of labels */
    /* Limit (bytes): The arguments of a job run together, with one byte after each. */
    FLEET_ARGUMENTS_MAX = 127 * 1024,
    /* Limit (bytes): The paths of a container's anonymous volumes together, with one byte after
     * each. */
    FLEET_ANONYMOUS_PATHS_MAX = 16 * 1024,
    FLEET_PORTS_TEXT_MAX = MANIFEST_CONTAINER_PORTS_MAX * sizeof("65535:65535/udp"),
    FLEET_ID_MAX = MANIFEST_NAME_MAX + 12
};

/* The kinds of row. Each value is the letter that starts the row's key. */
enum fleet_row_kind {
    FLEET_SERVICE = 's',
    FLEET_RELEASE = 'r',
    FLEET_RUN = 'j',
    FLEET_DEPLOYMENT = 'd',
    FLEET_INSTANCE = 'i',
    FLEET_REPORT = 'x',
    FLEET_NODE = 'n',
    FLEET_ARGUMENTS = 'a', /* of the run with the same number; needs feature level 3 */
    /* The following kinds need feature level 3, and are named after a volume: */
    FLEET_VOLUME = 'u',
    FLEET_DISCARD = 'w',
    FLEET_OWNER = 'o', /* needs feature level 5 */
    FLEET_KEPT = 'k',  /* needs feature level 5 */
    /* The following kinds are named after a service: */
    FLEET_ANONYMOUS = 'y',    /* needs feature level 4 */
    FLEET_FORMER_OWNER = 'f', /* of a removed service's name; needs feature level 6 */
    FLEET_PAUSE = 'p'         /* needs feature level 5 */
};

/* ---- rows ------------------------------------------------------------------------------------ */

/* The desired state of a service, as set by user commands. */
struct fleet_service_desired_state {
    /* log index of the last command for this service, not counting plans and reports */
    uint64_t revision;
    uint32_t last_release; /* number of the newest release, which should run unless it has failed */
    uint32_t last_run;
    bool pinned; /* true if `count` overrides autoscaling */
    uint32_t count;
    bool stopped;
    bool removed; /* true if the service's rows are to be deleted once its instances are gone */
    /* log index of the last restart command; instances created before that index are replaced */
    uint64_t restarted;
    /* number of the release for which a user has skipped the canary steps and the monitoring
     * period */
    uint32_t promoted_release;
};

enum fleet_release_phase {
    FLEET_SUBMITTED,
    FLEET_TESTING,
    FLEET_PLACING,
    FLEET_CANARY,
    FLEET_PROMOTING,
    FLEET_WATCHING,
    /* The phases from here on end a rollout: */
    FLEET_STABLE,
    FLEET_FAILED,      /* failed before receiving any request, or with no release to roll back to */
    FLEET_ROLLED_BACK, /* rolled back by canary analysis or by a user */
    FLEET_SUPERSEDED,  /* replaced by a newer release before its rollout finished */
    FLEET_RETIRED,     /* was stable until a newer release took over */
    FLEET_PHASES
};

static inline bool fleet_phase_is_final(uint32_t phase)
{
    return phase >= FLEET_STABLE;
}

struct fleet_release {
    struct bytes hash;     /* hash of `manifest`, `artifact` and `secrets`; FLEET_HASH_BYTES long */
    struct bytes manifest; /* the service file, encoded as a valid row of MANIFEST_SHAPE */
    /* hash of the release's packed files; empty if the release has no files */
    struct bytes artifact;
    /* version of each secret that the manifest references: {path blob | version varint} ... */
    struct bytes secrets;
    /* For a rollback, the number of the earlier release that this release repeats; otherwise 0. A
     * rollback adopts the earlier release's instances immediately, and skips the gate test, the
     * canary steps and the monitoring period. */
    uint32_t repeats;
    struct bytes who;
    clk_ms created_ms;
    /* The following fields are updated by the leader's plans: */
    uint32_t phase; /* enum fleet_release_phase */
    clk_ms phase_ms;
    struct bytes reason; /* human-readable reason why the release is in this phase */
};

enum fleet_run_state {
    FLEET_RUN_WAITING,
    FLEET_RUN_RUNNING,
    FLEET_RUN_DONE,
    FLEET_RUN_FAILED,
    FLEET_RUN_STATES
};

/* One run of a job. The run's tasks are stored as instances; those instances and their reports are
 * kept as long as the run is kept. */
struct fleet_job_run {
    /* the principal that started the run; empty if the job's schedule started it */
    struct bytes who;
    clk_ms created_ms;
    /* The following fields are updated by the leader's plans: */
    uint32_t release;
    uint32_t state; /* enum fleet_run_state */
    clk_ms state_ms;
    uint32_t tasks;
    struct bytes reason;
};

/* The current rollout state of a service. The gateways route requests according to this row. */
struct fleet_rollout_state {
    uint32_t stable;    /* number of the stable release; 0 if there is none yet */
    uint32_t candidate; /* number of the release being rolled out; 0 if no rollout is in progress */
    uint32_t step;      /* index of the candidate's current canary step */
    /* when the analysis of the candidate's requests began for this step; 0 if no analysis is
     * running */
    clk_ms step_ms;
    clk_ms progress_ms;
    /* Traffic split: instances of release number `weighted` receive `share` thousandths of the
     * requests, and all other instances receive the rest. If either side has no instance up, the
     * other side receives its requests. If `weighted` is 0, all instances are treated equally. */
    uint32_t weighted;
    uint32_t share;
    /* While no instance is up, each node queues up to `held` requests for up to `hold_ms`. If
     * `held` is 0, no requests are queued. */
    uint32_t held;
    uint32_t hold_ms;
    uint32_t count; /* desired number of instances; carried over from release to release */
    clk_ms count_ms;
    struct bytes count_reason; /* why `count` last changed, as a message for users */
    /* how the stable release performed before the candidate started; encoded by canary.h */
    struct bytes baseline;
    uint32_t last_instance;
    /* consecutive reschedulings of instances that used up their restart budget */
    uint32_t reschedules;
    clk_ms rescheduled_ms;
    clk_ms scheduled_ms; /* for a job: the time up to which its schedule has been processed */
    /* What blocks the service, one line per node, e.g. "n2: needs 512MiB, has 300MiB". Empty if
     * nothing does. */
    struct bytes waiting;
};

enum fleet_instance_role {
    FLEET_SERVER, /* runs the manifest's `run` command and is restarted; the other roles run once */
    FLEET_GATE,
    FLEET_SMOKE,
    FLEET_TASK,
    FLEET_ROLES
};

enum {
    FLEET_GATE_RELEASE = 1 /* the `task` of a FLEET_GATE instance that runs the `release` command */
};

static inline bool fleet_is_release_command(uint32_t role, uint32_t task)
{
    return role == FLEET_GATE && task == FLEET_GATE_RELEASE;
}

enum fleet_desired_state {
    /* Running, but not in the registry: a canary before its smoke test, or a warm standby kept for
     * rollback. */
    FLEET_HIDDEN,
    FLEET_SERVING,
    FLEET_GONE, /* to be stopped permanently */
    FLEET_DESIRED_STATES
};

/* One instance of a service, as planned by the leader. An instance never changes its node or the
 * program that it runs. An instance whose row is deleted is stopped, as with FLEET_GONE. */
struct fleet_instance {
    /* log index of the plan that created the instance; set when the plan is applied */
    uint64_t created_index;
    uint32_t node;
    uint32_t release; /* release number; changes only to a release with the same hash */
    uint32_t role;    /* enum fleet_instance_role */
    uint32_t run;     /* for FLEET_TASK: number of the job run */
    /* For FLEET_TASK: the value of $TASK, counted from 0. For FLEET_SMOKE: the number of the
     * instance that $URL points to. For FLEET_SERVER: see rollout_is_rebalance_replacement. For
     * FLEET_GATE: 0 or FLEET_GATE_RELEASE. */
    uint32_t task;
    uint32_t desired; /* enum fleet_desired_state */
    clk_ms desired_ms;
    /* For an exclusive service: when a leader saw that FLEET_GONE was committed; 0 if no leader has
     * seen that yet. */
    clk_ms revoked_ms;
};

enum fleet_instance_state {
    FLEET_FETCHING, /* fetching files and secrets, or waiting for the lease */
    FLEET_STARTING,
    FLEET_READY,
    FLEET_UNREADY,
    FLEET_BACKING_OFF,
    FLEET_STOPPING,
    /* The states from here on are final: the instance has no process left and will start no new
     * process. */
    FLEET_ENDED,    /* was stopped, or exited and is not restarted; see exit_code */
    FLEET_GIVEN_UP, /* the restart budget is used up, or this node cannot start the instance */
    FLEET_STATES
};

static inline bool fleet_state_is_final(uint32_t state)
{
    return state >= FLEET_ENDED;
}

enum fleet_exit_cause {
    FLEET_NOT_ENDED,
    FLEET_EXITED,   /* the process exited; exit_code is its exit status */
    FLEET_SIGNALED, /* killed by a signal; exit_code is the signal number */
    FLEET_OUT_OF_MEMORY,
    /* exceeded the start timeout, the watchdog interval, or the time limit of a test or task */
    FLEET_TIMED_OUT,
    FLEET_NOT_ALIVE, /* failed its liveness probe */
    FLEET_LEASE_OVER,
    FLEET_LOST, /* lost together with its shim or its machine; not the release's fault */
    FLEET_CAUSES
};

/* The status of an instance as reported by its node. The row has the same number as the
 * instance. */
struct fleet_instance_report {
    uint64_t created_index; /* copy of the instance's `created_index` */
    uint32_t state;         /* enum fleet_instance_state */
    clk_ms state_ms; /* when `state` or `restarts` last changed; set when the report is applied */
    /* true if the registry shows the instance as passing on all nodes that its node can reach */
    bool routed;
    uint32_t pid;
    struct bytes address; /* HOST:PORT for the instance's $PORT; empty if it has no port */
    /* Restarts that were the instance's fault; those after FLEET_LOST or FLEET_LEASE_OVER do not
     * count. */
    uint32_t restarts;
    uint32_t cause; /* enum fleet_exit_cause: why the process last ended */
    uint32_t exit_code;
    /* Status message: what the instance is waiting for, its probe's output, or why it cannot start.
     * For a finished test or task, the tail of its output. Secrets are masked. */
    struct bytes text;
    /* A container's ports with their host ports: "20001:80,20002:53/udp", or "20001:0" if it has
     * none. Needs feature level 4: only a value of version 4 has the field, and a restore drops
     * it. */
    struct bytes ports;
    /* The SHA-256 of the instance's token, or empty. Stored and dropped like `ports`. */
    struct bytes token_hash;
    /* The paths of the databases and other files outside volumes (rollout_stray.h). These fields
     * need feature level 6: only a value of version 6 has them, and a restore drops them. */
    struct bytes stray_databases;
    struct bytes stray_files;
    struct bytes captured_volume; /* the volume into which they have been copied, or empty */
};

/* Begins the `text` of a stopping instance that keeps running for clients with cached lists. */
#define FLEET_AWAITS_CALLERS "waiting for direct callers: "
/* The `text` of a canary or a standby that cannot be hidden from ZooKeeper clients. */
#define FLEET_HAS_OWN_ZNODE "ZooKeeper clients can call the instance, because it registers itself"
/* Begins the part of a release's `reason` that says that no request was analyzed. */
#define FLEET_NOT_MEASURED "nothing was measured"
/* Begins the `text` of an instance that has failed verify_route. */
#define FLEET_NOT_VERIFIED "verify_route: "
/* Begins the `text` of a ready instance with the key `password`, once that secret has changed. The
 * versions that the instance accepts follow, the newest first, as in " 3, 2". */
#define FLEET_ACCEPTS_PASSWORD "accepts the password of version"
/* Begins the `text` of an instance in which password.apply keeps failing. */
#define FLEET_PASSWORD_FAILED "cannot set the password: "

static inline bool fleet_awaits_callers(const struct fleet_instance_report *report)
{
    return report->state == FLEET_STOPPING &&
           bytes_has_prefix(report->text, BYTES_LITERAL(FLEET_AWAITS_CALLERS));
}

/* In a node's warning, the text after this says why its services are not isolated. */
#define FLEET_NOT_ISOLATED " Services are not isolated: "

/* The capacity and labels that a node offers for running instances. The row's number is the node
 * ID. */
struct fleet_node_capacity {
    uint64_t memory; /* bytes */
    uint32_t cpu;    /* thousandths of a core */
    uint32_t instances;
    struct bytes labels; /* e.g. "zone=a,disk=ssd"; includes the labels node= and arch= */
    /* human-readable reason why the node runs no instances; empty if it accepts instances */
    struct bytes refusal;
    struct bytes warning; /* limitations of the node, e.g. "no cgroups: limits are rlimits" */
    bool draining;        /* set by the DRAIN command; OFFER does not change it */
};

/* A directory that holds the contents of a volume. */
struct fleet_volume_directory {
    uint32_t node;
    uint64_t id; /* random, and part of the directory's name; 0 if there is no directory */
};

struct fleet_volume {
    struct fleet_volume_directory home; /* its `id` is 0 until the node has created the directory */
    struct fleet_volume_directory next; /* the target of a restore or a move in progress */
    clk_ms created_ms;
};

/* A directory that a volume had until it was restored or removed. */
struct fleet_kept_directory {
    struct fleet_volume_directory directory;
    clk_ms kept_ms; /* equal for the volumes that one command has switched */
};

/* The anonymous volumes of one instance (fleet_anonymous.h). */
struct fleet_anonymous_set {
    uint32_t node;
    uint64_t id;        /* random; the IDs of the directories are derived from it */
    uint32_t holder;    /* number of the instance that has the set, or that had it last */
    uint32_t host;      /* the number in the default host name of every holder */
    clk_ms detached_ms; /* when the set was detached; 0 if an instance has it or may get it */
    bool is_stranded;   /* true if the set was detached by a failure, and so never expires */
    /* Paths in the container, each followed by a zero byte. A removed volume's path is empty. */
    struct bytes paths;
};

/* A row of any kind. `kind` selects the member of the union. */
struct fleet_row {
    enum fleet_row_kind kind;
    struct bytes name; /* service name */
    uint32_t number;

    union {
        struct fleet_service_desired_state service;
        struct fleet_release release;
        struct fleet_job_run run;
        struct fleet_rollout_state deployment;
        struct fleet_instance instance;
        struct fleet_instance_report report;
        struct fleet_node_capacity node;
        struct bytes arguments; /* each argument is followed by a zero byte */
        struct fleet_volume volume;
        struct fleet_volume_directory discard; /* a directory that its node is to delete */
        struct fleet_anonymous_set anonymous;
        struct bytes owner; /* the project to which a volume or a removed service belongs */
        struct fleet_kept_directory kept;
        uint64_t paused_revision; /* the service's revision after a restore has stopped it */
    };
};

/* Names of the enum values ("canary", "ready", ...) for messages and the API. Each array ends with
 * NULL. */
extern const char *const FLEET_PHASE_NAMES[];
extern const char *const FLEET_RUN_STATE_NAMES[];
extern const char *const FLEET_ROLE_NAMES[];
extern const char *const FLEET_DESIRED_STATE_NAMES[];
extern const char *const FLEET_STATE_NAMES[];
extern const char *const FLEET_CAUSE_NAMES[];

/* Returns the name of an instance's role, which is "release" for a release command. */
const char *fleet_role_name(uint32_t role, uint32_t task);

/* Writes the instance's ID, such as "shop-12", into `dest` and returns it. The ID is used in the
 * registry, in logs and in messages. */
struct bytes fleet_instance_id(struct bytes name, uint32_t number, char dest[FLEET_ID_MAX]);
/* Splits an instance's ID. The name is borrowed from `id`. Returns false if the ID is invalid. */
bool fleet_instance_id_parse(struct bytes id, struct bytes *ret_name, uint32_t *ret_number);

/* ---- reading --------------------------------------------------------------------------------- */

/* Decodes the kind, name and number from a table key, as delivered by the change feed. Returns
 * false if the key is not that of a fleet row. */
bool fleet_key_decode(struct bytes key, struct fleet_row *ret_row);
/* Decodes a table value into a row whose key has been decoded. Error: ERR_CORRUPT. */
ERR_CHECKED enum err fleet_value_decode(struct bytes value, struct fleet_row *row);
/* Reads one row. The returned row's name points to the `name` argument. Errors: ERR_NOT_FOUND,
 * ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err fleet_get_row(struct table_txn *txn, enum fleet_row_kind kind,
                                   struct bytes name, uint32_t number, struct fleet_row *ret_row);
/* Callback for fleet_each_row. Any result other than ERR_OK stops the iteration and is returned to
 * the caller. */
typedef enum err fleet_visit_fn(void *context, const struct fleet_row *row);
/* Calls `visit` for each row of one kind, ordered by name and number. Visits only the service
 * `name`, or all services if `name` is empty. */
ERR_CHECKED enum err fleet_each_row(struct table_txn *txn, enum fleet_row_kind kind,
                                    struct bytes name, fleet_visit_fn *visit, void *context);
/* Reads the number of plans that have been applied. */
ERR_CHECKED enum err fleet_applied_plan_count(struct table_txn *txn, uint64_t *ret_plans);
/* Reads the total number of services and jobs. */
ERR_CHECKED enum err fleet_count_services(struct table_txn *txn, uint32_t *ret_services);
/* Reads the index of the last log entry that changed a fleet row (at least 1), for blocking
 * queries. */
ERR_CHECKED enum err fleet_last_change_index(struct table_txn *txn, uint64_t *ret_index);

/* ---- commands; encoders return ERR_FULL if the buffer is full -------------------------------- */

/* Encodes a DEPLOY command. Only `hash`, `manifest`, `artifact` and `secrets` of `release` are
 * used. The command undoes an earlier STOP or REMOVE.
 *
 * The result value is the new release's number. If the newest release has the same hash and has not
 * failed, the result is that release's number instead.
 *
 * The command is rejected with ERR_BAD_INPUT, ERR_FULL or ERR_CONFLICT. ERR_CONFLICT means that a
 * release with this hash was rolled back and `force` is false, or that a service would become a job
 * (or the reverse). */
ERR_CHECKED enum err fleet_deploy_encode(const struct fleet_release *release, bool force,
                                         struct buf *to);
/* Returns the command kind for a DEPLOY of this encoded manifest: that of the lowest feature level
 * whose nodes accept the manifest. */
uint16_t fleet_deploy_command_kind(struct bytes manifest);
/* Encodes an automatic DEPLOY command, which no user issued directly. Unlike a user's DEPLOY, the
 * new release does not undo an earlier STOP. The command is rejected with ERR_MISMATCH unless the
 * service still has this `revision`. */
ERR_CHECKED enum err fleet_auto_deploy_encode(const struct fleet_release *release,
                                              uint64_t revision, struct buf *to);

enum fleet_operation {
    FLEET_PIN,     /* fixes the instance count at `number` */
    FLEET_UNPIN,   /* resumes autoscaling */
    FLEET_STOP,    /* stops all instances of the service */
    FLEET_START,   /* undoes FLEET_STOP */
    FLEET_RESTART, /* undoes FLEET_STOP, and replaces all instances in batches */
    /* Rolls back to release `number`; if that is 0, to the last release that was stable before the
     * running release. */
    FLEET_ROLLBACK,
    FLEET_PROMOTE, /* promotes the candidate release immediately */
    FLEET_RUN_JOB,
    FLEET_REMOVE
};

/* Encodes an ORDER command, which performs `operation` on the service `name`. The result value is
 * the new release's number for FLEET_ROLLBACK, and the new run's number for FLEET_RUN_JOB. The
 * command may be rejected with ERR_NOT_FOUND, ERR_BAD_INPUT, ERR_CONFLICT or ERR_FULL. */
ERR_CHECKED enum err fleet_operation_encode(enum fleet_operation operation, struct bytes name,
                                            uint32_t number, struct buf *to);
/* Encodes a RUN command, which is FLEET_RUN_JOB with `arguments` as in struct fleet_row. */
ERR_CHECKED enum err fleet_run_encode(struct bytes name, struct bytes arguments, struct buf *to);
/* Returns the command kind for a RUN with these arguments. */
uint16_t fleet_job_run_command_kind(struct bytes arguments);
/* Encodes a DRAIN command, which starts or stops draining a node. The command is rejected with
 * ERR_NOT_FOUND if the node has not sent an OFFER. */
ERR_CHECKED enum err fleet_drain_encode(uint32_t node, bool draining, struct buf *to);
ERR_CHECKED enum err fleet_node_offer_encode(uint32_t node, const struct fleet_node_capacity *offer,
                                             struct buf *to);

/* Starts a REPORT command; append FLEET_REPORT rows to it with fleet_append_row. When the command
 * is applied, a row is skipped if its instance does not exist, has a different `created_index`, or
 * has already ended. */
ERR_CHECKED enum err fleet_report_encode_begin(struct buf *to);
/* Appends a FLEET_REPORT row with its `ports` to a REPORT_PORTS command, which starts like a
 * REPORT. */
ERR_CHECKED enum err fleet_append_report_with_ports(const struct fleet_row *row, struct buf *to);
/* Likewise, with all fields, for a REPORT_STRAY command. */
ERR_CHECKED enum err fleet_append_report_with_stray(const struct fleet_row *row, struct buf *to);
/* Starts a PLAN command. Follow it with one section per service (fleet_plan_begin_service_section),
 * each with rows to write (fleet_append_row) and to delete (fleet_plan_add_row_deletion).
 *
 * Rules for applying a plan:
 *   - The plan is rejected with ERR_CONFLICT unless fleet_applied_plan_count() still equals
 *     `plans`.
 *   - A section is skipped unless its service still has the section's `revision`.
 *   - For a release, only phase, phase_ms and reason are written; other fields may be empty.
 *   - Writing a run with a number above last_run updates last_run.
 *   - Deleting an instance also deletes its report. Deleting a service deletes all its rows.
 *   - Writing a set of anonymous volumes detaches it, unless it has a new holder.
 *   - A section with an empty name deletes node rows. */
ERR_CHECKED enum err fleet_plan_begin(uint64_t plans, struct buf *to);
ERR_CHECKED enum err fleet_plan_begin_service_section(struct bytes name, uint64_t revision,
                                                      struct buf *to);
/* Appends a row to a PLAN or REPORT command. Strings are truncated to FLEET_TEXT_MAX bytes. */
ERR_CHECKED enum err fleet_append_row(const struct fleet_row *row, struct buf *to);
ERR_CHECKED enum err fleet_plan_add_row_deletion(enum fleet_row_kind kind, uint32_t number,
                                                 struct buf *to);

/* Encodes the command that recreates a row when a backup is restored. Returns ERR_CORRUPT if no
 * command could have written this key and value. */
ERR_CHECKED enum err fleet_restore_encode(struct bytes key, struct bytes value, struct buf *to);

/* Returns the feature level that a cluster needs in order to restore this row. */
uint32_t fleet_restore_required_level(struct bytes key, struct bytes value);

/* Applies a fleet command. Each row that it writes or deletes is published on the change feed. */
ERR_CHECKED enum err fleet_apply(struct apply *a, uint16_t kind, struct bytes body);

#endif
