/* Defines the manifest: the contents of a service file, both as an encoded row and as a struct.
 *
 * The doc module parses the file according to MANIFEST_SHAPE; docs/guides/deployments.md describes
 * the format. A release stores only the fields that the file contained; omitted fields take their
 * default values. */
#ifndef MANIFEST_MANIFEST_H
#define MANIFEST_MANIFEST_H

#include "shape/shape.h"

enum {
    /* Limit (bytes): The name of a service, a job or a volume, which is a DNS label. */
    MANIFEST_NAME_MAX = 63,
    /* Limit (bytes): A shell command in `run`, `release` or `test`. Linux limits an argument. */
    MANIFEST_COMMAND_MAX = 63 * 1024,
    /* Limit (bytes): The command of a health probe. */
    MANIFEST_PROBE_MAX = 8192,
    /* Limit (bytes): A query in `scale.on.query` or `rollout.fail.query`. */
    MANIFEST_QUERY_MAX = 8192,
    /* Limit (count): The variables of a service, from `env` and `env_file`, or in `build.args`. */
    MANIFEST_ENV_MAX = 8192,
    /* Limit (bytes): The value of an environment variable, or one argument of a container. Linux
     * sets this limit; a secret under `files` may be larger. */
    MANIFEST_VALUE_MAX = 127 * 1024,
    /* Limit (count): The entries of `files`, `needs`, `tags`, `ignore`, `aliases`, `place.require`,
     * `include`, `prepare`, `container.mounts`, `container.tmpfs` or `container.hosts`. */
    MANIFEST_ITEMS_MAX = 1024,
    /* Limit (count): The entries of `container.permissions`. `keep_permissions` adds one for each
     * file whose owner or mode does not follow from its directory's. */
    MANIFEST_PERMISSIONS_MAX = 8192,
    /* Limit (count): The entries of `meta`. The registry needs the rest for ports. */
    MANIFEST_META_MAX = 180,
    /* Limit (bytes): A value in `meta`. */
    MANIFEST_META_VALUE_MAX = 8192,
    /* Limit (count): The ports of a process, which are `$PORT` and the names in `ports`. */
    MANIFEST_PORTS_MAX = 64,
    /* Limit (count): The ports of a container, from its service file and its image together. */
    MANIFEST_CONTAINER_PORTS_MAX = 512,
    /* Limit (count): The canary steps in `rollout.steps`. */
    MANIFEST_STEPS_MAX = 100,
    /* Limit (count): The retries of a job's task. */
    MANIFEST_RETRIES_MAX = 100,
    MANIFEST_RULES_FIELD = 250, /* field number of `timezone_rules`; must stay the highest */
    /* Limit (count): The words in `container.entrypoint` or `container.args`. */
    MANIFEST_ARGS_MAX = 4096,
    /* Limit (count): The layers of an image. Docker has the same limit. */
    MANIFEST_LAYERS_MAX = 127,
    MANIFEST_BLOBS_MAX = 1 + MANIFEST_LAYERS_MAX, /* with the image's configuration */
    /* On every node, user and group IDs 0 to 65535 of a container are this ID and those after
     * it. */
    MANIFEST_CONTAINER_ID_BASE = 0x6fff0000,
    /* Limit (count): The instances of a service, or the tasks of a job run. */
    MANIFEST_COUNT_MAX = 2000,
    MANIFEST_CHUNK_BYTES = 4096 /* chunk size for an arena that holds manifests */
};

/* A value in `env` or `files` with this prefix refers to a secret. */
#define MANIFEST_SECRET BYTES_LITERAL("secret:")
/* An entry of `needs` with this prefix names a message stream instead of a service. */
#define MANIFEST_QUEUE BYTES_LITERAL("queue:")
/* An entry of `needs` with this prefix refers to the service registry; the protocol's name follows
 * the prefix. */
#define MANIFEST_REGISTRY BYTES_LITERAL("registry:")
/* The metadata key under which `metrics` is registered. */
#define MANIFEST_META_METRICS BYTES_LITERAL("metrics_path")
/* The reason that manifest_load gives for a row that does not fit the schema. */
#define MANIFEST_INVALID "this is no sound service file"
#define MANIFEST_VARIABLE_RULE                                                                     \
    "a variable name must consist of letters, digits and _ (in a container also . - : [ ]), and "  \
    "must not begin with a digit"

enum manifest_listen_mode {
    MANIFEST_LISTEN_PORT,    /* the process binds $PORT itself */
    MANIFEST_LISTEN_INHERIT, /* the process inherits bound sockets, as in sd_listen_fds(3) */
    MANIFEST_LISTEN_NONE     /* a background worker: has no port and is not in the registry */
};

/* What the service speaks on $PORT. */
enum manifest_protocol {
    MANIFEST_HTTP1, /* the default, which declares nothing; the gateway then uses HTTP/1.1 */
    MANIFEST_H2,
    MANIFEST_HTTP, /* this value and the next need feature level 5 */
    MANIFEST_TCP
};

enum manifest_restart_policy {
    MANIFEST_ALWAYS,
    MANIFEST_ON_FAILURE,
    MANIFEST_NEVER
};

enum manifest_stop_signal {
    MANIFEST_TERM,
    MANIFEST_INT,
    MANIFEST_QUIT,
    MANIFEST_HUP,
    MANIFEST_USR1,
    MANIFEST_USR2
};

struct manifest_limit {
    /* in thousandths of a core; sets the CPU weight, and the amount that placement reserves */
    uint32_t cpu;
    uint32_t cpu_max; /* throttling limit in thousandths of a core; 0 for no limit */
    /* hard limit in bytes; if 0, there is no limit and placement reserves no memory */
    uint64_t memory;
    uint32_t pids;  /* maximum number of processes; 0 for no limit */
    uint32_t files; /* maximum open files of each process; 0 for the default */
    uint64_t disk;  /* bytes that an instance's files and volumes may take; 0 for no limit */
};

struct manifest_place {
    /* node label; instances are spread over its values first, then over nodes */
    struct bytes spread;
    struct shape_list require; /* labels that a node must have, e.g. "disk=ssd" */
    uint32_t per_node;         /* maximum instances of one release per node; 0 for no limit */
    /* the services of a project that have the same value replicate each other's volumes */
    struct bytes replica_group;
};

/* A health probe. At most one of `get`, `grpc`, `run`, `exec` and `notify` is set. If none is set,
 * the probe passes when $PORT accepts a connection or, for a service without a port, when the
 * process is running. */
struct manifest_probe {
    bool given;
    struct bytes get;       /* HTTP path to request; status 2xx or 3xx passes */
    struct bytes run;       /* command to run as the instance's user; exit code 0 passes */
    struct shape_list exec; /* like `run`, but a program and its arguments, without a shell */
    struct bytes host;      /* Host header of the `get` request; empty for the default */
    bool grpc;              /* call grpc.health.v1.Health/Check; SERVING passes */
    struct bytes service;   /* the gRPC service to check; empty for the whole server */
    bool notify;            /* wait for READY=1 from sd_notify(3); only for the `ready` probe */
    clk_ns every;
    clk_ns timeout;
    uint32_t fails; /* consecutive failures after which the probe counts as failed */
};

struct manifest_health {
    clk_ns start; /* time allowed to become ready; after that the instance is restarted */
    /* readiness probe: decides whether the instance receives requests */
    struct manifest_probe ready;
    /* liveness probe: a failure restarts the instance; runs only if configured */
    struct manifest_probe live;
    /* maximum time between two WATCHDOG=1 notifications; 0 disables the watchdog */
    clk_ns watchdog;
    /* A container that has not passed the default readiness probe or its image's HEALTHCHECK after
     * this time is ready as a worker; 0 if it never is. */
    clk_ns worker_after;
};

struct manifest_restart {
    uint8_t when; /* enum manifest_restart_policy */
    /* restarts allowed on one node per `within`; after that the instance is rescheduled */
    uint32_t budget;
    clk_ns within;
    bool covers_first_release; /* true if restarts do not fail the service's first release */
};

struct manifest_stop {
    /* Time that an instance keeps running for direct callers after it has left the registry. If
     * CLK_NEVER, the time depends on which clients have listed the service. */
    clk_ns delay;
    clk_ns drain;    /* time allowed for requests in progress to finish */
    uint8_t signal;  /* enum manifest_stop_signal */
    bool has_signal; /* true if the file sets `signal`, which then overrides the image's */
    clk_ns grace;    /* time between the stop signal and SIGKILL */
};

struct manifest_test {
    struct bytes gate; /* command that must pass before any instance of the release is placed */
    /* command that must pass against $URL before the canary receives requests */
    struct bytes smoke;
    clk_ns timeout;
};

/* Autoscaling targets: the desired load per instance for each metric. A metric that is 0 or empty
 * is not used. */
struct manifest_targets {
    uint32_t inflight;
    uint32_t rps;
    uint32_t cpu;       /* thousandths of limit.cpu, or of one core if limit.cpu is not set */
    struct bytes queue; /* "STREAM" or "STREAM/CONSUMER" */
    clk_ns behind;      /* time within which the queue's backlog should be processed */
    struct bytes query; /* LogQL or PromQL query that returns one number */
    uint32_t each;      /* target per instance for the query's result, in thousandths */
};

struct manifest_scale {
    uint32_t min;
    uint32_t max; /* after manifest_load, at least `min` and at least 1 */
    struct manifest_targets on;
    clk_ns window;   /* averaging window; the panic window, for sudden load, is a tenth of it */
    clk_ns patience; /* scale-down uses the highest recommended count within this period */
    clk_ns idle;     /* if `min` is 0: time without requests before the last instance is stopped */
    clk_ns hold;     /* how long a request may wait for the first instance to start */
    uint32_t held;   /* maximum requests per node that may wait for the first instance */
};

enum manifest_low_traffic_policy {
    MANIFEST_PROMOTE,
    MANIFEST_WAIT, /* wait for more requests until `deadline`, then roll back */
    MANIFEST_ROLLBACK
};

/* Whether a new instance starts before or after the instance that it replaces has stopped. */
enum manifest_rollout_order {
    MANIFEST_START_FIRST,
    MANIFEST_STOP_FIRST,
    MANIFEST_ORDER_AUTO, /* the CLI chooses by the image's ports; a node takes it as stop-first */
    MANIFEST_ORDER_UNSET /* stop first if the service is exclusive or writes to volumes */
};

/* The conditions under which a canary counts as failed. */
struct manifest_fail {
    uint32_t errors;   /* error rate limit, in thousandths of the canary's requests */
    clk_ns p99;        /* limit on 99th-percentile latency; 0 to ignore latency */
    uint32_t restarts; /* the canary fails if it restarts more often than this */
    /* fail if the canary logs an error whose template the stable release never logged */
    bool new_logs;
    /* fail if this query returns a result; $release expands to the canary's release number */
    struct bytes query;
};

struct manifest_rollout {
    struct shape_list steps; /* canary steps; read them with manifest_canary_step_at */
    struct manifest_fail fail;
    uint8_t low_traffic; /* enum manifest_low_traffic_policy */
    clk_ns hold_max;     /* how long a step may be extended when it has too few requests */
    /* how long a new instance must stay ready before the next instance is replaced */
    clk_ns healthy;
    clk_ns deadline; /* the rollout fails after this long without progress */
    uint32_t batch;  /* share of the instances that is replaced at once, in thousandths */
    clk_ns watch; /* monitoring period at 100% of the traffic, before the release becomes stable */
    /* Share of the old instances, in thousandths, that keeps running during `watch` if capacity
     * allows. */
    uint32_t warm;
    bool sticky;   /* a browser stays with one release during a rollout */
    uint8_t order; /* enum manifest_rollout_order */
    /* A step ends when its result is clear, the defaults are shorter, and the CLI does not wait for
     * `watch` (ADR 0180). */
    bool adaptive;
    /* a new release's instances are ready only once they serve the route's path without a 5xx */
    bool verify;
    clk_ns verify_timeout; /* the release fails if that request keeps failing for this long */
};

struct manifest_job {
    bool given;
    /* five-field cron expression; empty if the job runs only on demand */
    struct bytes schedule;
    struct bytes timezone; /* IANA time zone of `schedule`; empty for UTC */
    uint32_t count;        /* number of tasks per run */
    bool each_node;        /* ignore `count` and run one task on each eligible node */
    uint32_t parallel;     /* maximum tasks running at once; 0 for no limit */
    uint32_t retries;      /* retries allowed per task */
    clk_ns timeout;        /* time limit for each attempt */
};

/* The gateway's timeouts for the service, as in struct policy; 0 if not set. */
struct manifest_gateway {
    bool given;
    clk_ns timeout;
    clk_ns try_timeout;
    clk_ns idle_timeout;
    clk_ns tunnel_timeout;
    clk_ns body_timeout;
};

/* When the CLI contacts the registry of an image that the cluster has. */
enum manifest_pull_policy {
    MANIFEST_PULL_ALWAYS,
    MANIFEST_PULL_MISSING,
    MANIFEST_PULL_NEVER
};

/* How the CLI builds the service's image. */
struct manifest_build {
    bool given;
    struct bytes context; /* directory, relative to the service file */
    struct bytes file;   /* Containerfile, relative to `context`; empty for the builder's default */
    struct bytes target; /* stage of a multi-stage build */
    struct shape_list args;
};

/* Whether a container gets an init process. */
enum manifest_init_mode {
    MANIFEST_INIT_ALWAYS,
    MANIFEST_INIT_NEVER,
    MANIFEST_INIT_AUTO /* only if the container has no entrypoint */
};

/* Whether set-user-ID bits and file capabilities have an effect in a container. */
enum manifest_privilege_mode {
    MANIFEST_PRIVILEGES_AUTO, /* if the release has `image_capabilities` and its image has any */
    MANIFEST_PRIVILEGES_DENIED,
    MANIFEST_PRIVILEGES_ALLOWED
};

/* Settings that apply only to a service with an image. Empty values select those of the image. */
struct manifest_container {
    bool given;
    struct shape_list entrypoint;
    struct shape_list args; /* replaces the image's Cmd */
    struct bytes user;      /* USER or USER:GROUP, as names or numbers */
    struct bytes workdir;
    bool read_only;
    struct shape_list tmpfs;
    uint64_t shm_size;
    struct shape_list cap_add;
    struct shape_list cap_drop;
    struct shape_list ulimits;     /* names such as "memlock", mapped to "LIMIT" or "SOFT:HARD" */
    struct shape_list permissions; /* owners and modes of mounted files, as "/PATH:OPTIONS" */
    bool keep_permissions;         /* the CLI adds those of the local files to `permissions` */
    struct shape_list secrets;     /* further paths of the secrets in `files`, as "NAME:/TARGET" */
    uint8_t no_new_privileges;     /* enum manifest_privilege_mode */
    struct shape_list hosts;       /* additional entries of /etc/hosts, as "NAME:ADDRESS" */
    struct shape_list mounts;      /* read-only mounts of files in `dir`, as "PATH:/TARGET" */
    struct bytes hostname;
    struct shape_list volumes; /* directories whose data belongs to one instance */
    uint8_t init;              /* enum manifest_init_mode */
    bool healthcheck;          /* false to ignore the image's HEALTHCHECK */
    bool port_variables;       /* false if Flotilla does not set $PORT and $HOST */
    bool stdin_open;           /* true if reading the standard input waits and never ends */
    bool internal;             /* true if the container has no traffic with outside hosts */
};

/* Settings of a static site, which Flotilla's own file server serves. */
struct manifest_static {
    bool given;
    bool spa;                    /* unknown pages are served from /index.html */
    struct bytes base;           /* the URL path at which the site is served; empty for "/" */
    struct shape_list immutable; /* directories in which a file's content never changes */
};

/* How a running container takes a new password (ADR 0213). */
struct manifest_password {
    bool given;
    struct bytes variable; /* the entry of `env` that has the password */
    struct bytes apply;    /* the command that makes the server accept the versions in use */
};

/* How the service's volumes are backed up. The commands run inside the service. */
struct manifest_backup {
    bool given;
    bool skip;            /* the service's volumes need no backup */
    struct bytes prepare; /* runs before the files of a volume are copied */
    struct bytes dump;    /* its output is stored in place of the database's files */
    struct bytes restore; /* reads that output, in an instance that started without those files */
    struct bytes verify;  /* queries a scratch instance that has loaded the dump */
    /* the paths in the first volume that the dump replaces; "." is the whole volume */
    struct shape_list covers;
    /* volumes for which the service gets the directory of their unfinished restore */
    struct shape_list staged;
    /* True for a copy that verifies a backup. It has no network, and gets empty temporary
     * directories in place of its volumes. */
    bool scratch;
};

/* What the services of one file that are connected by shared volumes need from their node. This is
 * a hint for placing new volumes, and is not part of a release's hash. */
struct manifest_volume_group {
    bool given;
    struct shape_list volumes;
    struct shape_list require; /* labels, as in place.require */
    uint64_t memory;
    uint32_t cpu;
};

/* A decoded service file. Its slices and lists are borrowed from the row and the arena that were
 * passed to manifest_load. */
struct manifest {
    struct bytes name;
    struct bytes run; /* command line for /bin/sh -c */
    struct bytes dir; /* directory that the CLI packs and uploads; empty if there are no files */
    struct shape_list ignore;  /* patterns of files to exclude when packing `dir` */
    bool gitignore;            /* the CLI also excludes what .gitignore files list */
    struct shape_list include; /* paths that the CLI packs despite `gitignore` */
    struct shape_list prepare; /* commands that the CLI runs before it builds and packs */
    /* environment variables; each value is literal text or refers to a secret */
    struct shape_list env;
    /* secrets passed as files: $NAME is set to the path of an in-memory file */
    struct shape_list files;
    struct shape_list needs;
    /* User to run as. If empty, the service's own user where the node can isolate services,
     * otherwise the server's user. */
    struct bytes user;
    bool private_tmp;        /* true if an isolated process gets its own /tmp */
    uint8_t listen;          /* enum manifest_listen_mode */
    struct shape_list ports; /* names of additional ports: "admin" becomes $PORT_ADMIN */
    struct shape_list tags;
    struct shape_list meta;  /* metadata of the instances in the registry */
    struct bytes metrics;    /* URL path at which the instances are scraped; empty for none */
    struct shape_list route; /* gateway route patterns, with the syntax of a route's `match` */
    struct bytes auth;       /* the gateway's authentication policy for `route`; empty for none */
    struct shape_list private_paths; /* paths that routes do not lead to */
    bool exclusive;                  /* true if two instances must never run at the same time */
    /* how long an exclusive instance keeps running without confirmation from a quorum */
    clk_ns lease;
    struct manifest_limit limit;
    struct manifest_place place;
    struct manifest_health health;
    struct manifest_restart restart;
    struct manifest_stop stop;
    struct manifest_test test;
    struct manifest_scale scale;
    struct manifest_rollout rollout;
    struct manifest_job job;
    struct bytes image; /* the image's name as the user wrote it */
    /* hexadecimal SHA-256 of the image's configuration, then of its layers from the bottom up */
    struct shape_list image_blobs;
    /* hexadecimal SHA-256 of the image's manifest in its registry; not part of a release's hash */
    struct bytes image_digest;
    /* false in releases from before layers kept file capabilities; not part of a release's hash */
    bool image_capabilities;
    uint8_t pull;           /* enum manifest_pull_policy */
    struct shape_list seed; /* maps volumes to the directories from which the CLI creates them */
    struct manifest_build build;
    struct manifest_container container;
    struct shape_list volumes;  /* see struct manifest_volume */
    struct shape_list writable; /* directories below `dir` that an instance may write to */
    uint32_t port;              /* the port at which other services reach this one; 0 if not set */
    struct shape_list expose;   /* further such ports: "9090" or "53/udp" */
    struct shape_list publish;  /* ports that every node forwards to the service: "8080:80" */
    struct shape_list aliases;  /* additional DNS names */
    struct bytes release;       /* command that runs once before a rollout, such as a migration */
    struct manifest_gateway gateway;
    struct manifest_backup backup;
    struct manifest_static site;        /* the key `static` */
    uint8_t protocol;                   /* enum manifest_protocol */
    struct bytes project;               /* empty if the service belongs to none */
    struct bytes short_name;            /* the name within the project; empty if it is `name` */
    struct shape_list external_volumes; /* volumes that do not belong to the project */
    /* volumes that several instances may write to at the same time, without the project's name */
    struct shape_list shareable_volumes;
    bool isolated; /* true if the project shares only what is offered (ADR 0177) */
    /* the end of `project`, if the CLI has derived the project from another one; otherwise empty */
    struct bytes environment;
    struct shape_list offer; /* what other projects may use; see manifest_parse_offer */
    struct bytes sidecar_of; /* the service whose network the instances share */
    bool sidecar_waits;      /* true if a sidecar starts once that service passes its probe */
    /* set by the node if the deployer may not register the name; not part of a release's hash */
    bool withhold_registration;
    bool expand_env; /* set by the node if `env` has references (manifest_env.h) */
    struct manifest_volume_group volume_group;
    /* the DNS names of the services in the same file, as "SERVICE" or "ALIAS:SERVICE" */
    struct shape_list project_names;
    struct shape_list proxy_protocol; /* published ports that get a PROXY header: "443", "25/v1" */
    struct shape_list loopback_ports; /* node ports of `publish` that stay on 127.0.0.1 */
    /* rules of job.timezone (timezone.h), filled in by the node that receives the service file */
    struct bytes timezone_rules;
    /* The variables that the environment gives the service (variable_store.h). manifest_load moves
     * them into `env`, and leaves this list empty. */
    struct shape_list variables;
    uint32_t edition; /* selects the defaults; 0 if the file has no such key */
    bool preview;     /* the environment gets no backups and sends no notifications */
    clk_ns expires;   /* a preview is removed this long after its last deployment; 0 for never */
    /* set by the node in edition 2: the entries of `needs` that name what another project owns */
    struct shape_list borrowed_needs;
    struct manifest_password password;
    struct shape_list disposable; /* paths whose data may be lost with an instance */
};

static inline bool manifest_is_second_edition(const struct manifest *m)
{
    return m->edition >= 2;
}

extern const struct shape MANIFEST_SHAPE;

static inline bool manifest_is_container(const struct manifest *manifest)
{
    return manifest->image.len > 0 || manifest->build.given;
}

/* True if the service has declared HTTP of any version, so that calls to it pass the proxy. */
static inline bool manifest_declares_http(const struct manifest *manifest)
{
    return manifest->protocol == MANIFEST_H2 || manifest->protocol == MANIFEST_HTTP;
}

/* Initializes an arena for manifest_load. The schema bounds the size of a manifest, so the arena
 * has no limit of its own. */
static inline void manifest_arena_init(struct arena *arena)
{
    arena_init(arena, MANIFEST_CHUNK_BYTES, SIZE_MAX);
}

/* Decodes `fields` (a row of MANIFEST_SHAPE) into a manifest and validates all of it. Returns
 * ERR_BAD_INPUT with a static message in `*ret_reason`, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err manifest_load(struct bytes fields, struct arena *arena,
                                   struct manifest *ret_manifest, const char **ret_reason);
/* Returns a message that says why the text is not a valid service name, or NULL if the name is
 * valid. */
shape_fault_fn manifest_validate_name;
/* True if a variable's name has one of . - : [ ]. A shell would drop it, so only a container can
 * have it. */
bool manifest_variable_needs_container(struct bytes name);

/* The stabilization window has a standard key in service files and help. The schema, and therefore
 * JSON output, keeps the field's released name, which files may use too. */
#define MANIFEST_WINDOW_KEY   "stabilization_window"
#define MANIFEST_WINDOW_FIELD "patience"
/* Returns the standard key for a field of MANIFEST_SHAPE or of one of its parts. */
const char *manifest_field_key(const struct shape_field *field);

/* One canary step, written as "25% for 2m". Shares increase from step to step. Promotion follows
 * the last step, so "100%" without a duration does not count as a step. */
struct manifest_canary_step {
    uint32_t share; /* thousandths of the requests */
    clk_ns hold;
};

/* Parses a canary step such as "25% for 2m". Returns false if the text is not a valid step. */
bool manifest_parse_canary_step(struct bytes text, struct manifest_canary_step *ret_step);
/* Reads the canary step at `index`. Returns false if there are no more steps. */
bool manifest_canary_step_at(const struct manifest *manifest, uint32_t index,
                             struct manifest_canary_step *ret_step);

#endif
