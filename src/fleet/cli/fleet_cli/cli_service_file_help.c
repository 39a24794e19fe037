/* Implements `flotilla help service-file`, which lists the keys of MANIFEST_SHAPE with their syntax
 * and defaults. */
#include "fleet_cli/fleet_cli.h"

#include "manifest/manifest_show.h"

#include <stdio.h>

enum {
    KEY_COLUMN = 36,
    DEFAULTS_MAX = 64 * 1024
};

/* clang-format off */
/* The description of each key. If a key that holds a nested object is listed here, its own keys are
 * not shown separately. */
static const char *const KEYS[][2] = {
    {"name", "Service name (a-z, 0-9 and -), also used in the registry, DNS and logs (required)"},
    {"run", "Command that starts the service, run with /bin/sh -c (required without image or static)"},
    {"static.spa", "Serve index.html for unknown pages. Any key under static, or static: true, serves the files of dir instead of running a command"},
    {"static.base", "URL path at which the site is served, such as /docs"},
    {"static.immutable", "Directories whose file names contain a hash, such as /assets; browsers cache these files for a year"},
    {"image", "Container image: a name in a registry, docker-archive:FILE or oci:DIRECTORY:TAG"},
    {"image_blobs", "Digests of the image's configuration and layers; flotilla deploy sets this key"},
    {"project", "Project to which the names of services, volumes and secrets belong"},
    {"short_name", "Set by deployments: the name of the service within its project"},
    {"external_volumes", "Volumes whose names are used as written, so that projects can share them"},
    {"image_capabilities", "Apply the image's file capabilities; flotilla deploy sets this key"},
    {"image_digest", "Digest of the image in its registry; flotilla deploy sets this key"},
    {"pull", "When to check the registry for a newer image if the cluster has one of this name"},
    {"seed", "Local directories that fill new volumes, as {VOLUME: PATH}; the PATH external requires an existing volume"},
    {"build.context", "Directory from which buildah, podman or docker builds the image"},
    {"build.file", "Containerfile or Dockerfile, relative to build.context"},
    {"build.target", "Stage of a multi-stage build"},
    {"build.args", "Build arguments"},
    {"container.entrypoint", "Replaces the image's entrypoint and drops its default arguments"},
    {"container.args", "Replaces the image's default arguments (CMD); no shell is used"},
    {"container.user", "USER or USER:GROUP inside the container"},
    {"container.init", "Run catatonit as process 1: true, false, or auto to do so only if there is no entrypoint"},
    {"container.healthcheck", "Use the image's HEALTHCHECK as the readiness probe"},
    {"container.port_variables", "Set $PORT, $HOST and the variables of files in the container"},
    {"container.stdin_open", "Keep the standard input open, so that a shell does not exit"},
    {"container.workdir", "Working directory inside the container"},
    {"container.read_only", "Mount the image read-only"},
    {"container.permissions", "Owners and modes of mounted files and secrets, as /PATH:uid=999,gid=999,mode=0400"},
    {"container.keep_permissions", "Give the files of container.mounts their local owners and modes"},
    {"container.secrets", "Further paths for the secrets in files, as NAME:/TARGET"},
    {"container.no_new_privileges", "Forbid sudo and file capabilities: true, false or auto"},
    {"container.tmpfs", "Directories to keep in memory"},
    {"container.shm_size", "Size of /dev/shm"},
    {"container.cap_add", "Capabilities to keep despite cap_drop"},
    {"container.cap_drop", "Capabilities to drop, or ALL"},
    {"container.ulimits", "Resource limits, such as {nproc: 1024}"},
    {"container.hosts", "Additional entries of /etc/hosts, as NAME:ADDRESS"},
    {"container.hostname", "Host name of the container"},
    {"container.volumes", "Directories whose data an instance keeps, like those in the image's VOLUME"},
    {"container.mounts", "Files of dir to mount read-only, as PATH:/TARGET"},
    {"volumes", "Directories that outlast instances and pin the service to a node, as NAME[/SUBPATH][:PATH[:ro][:nocopy]]"},
    {"shareable_volumes", "Volumes that several instances may write to at once, such as uploads; they do not make a release stop first"},
    {"volume_group.volumes", "Set by flotilla deploy: the volumes of the file that must be on one node"},
    {"volume_group.require", "Set by flotilla deploy: the labels that the services of those volumes need"},
    {"volume_group.memory", "Set by flotilla deploy: the memory that those services need together"},
    {"volume_group.cpu", "Set by flotilla deploy: the cores that those services need together"},
    {"backup.prepare", "Command that makes the volumes' files consistent before a backup"},
    {"backup.dump", "Command whose output a backup stores in place of the database's files"},
    {"backup.restore", "Command that reads that output into an empty instance"},
    {"backup.verify", "Command that queries a scratch instance which has loaded the dump"},
    {"backup.covers", "Paths in the first volume that the dump replaces, or . for all of it"},
    {"backup.skip", "Leave the service's volumes out of backups"},
    {"backup.staged", "Set by restores: volumes whose unfinished copy the service gets"},
    {"backup.scratch", "Set by verifications: run without a network, on empty temporary volumes"},
    {"writable", "Directories below dir that an instance may write to"},
    {"release", "Command that runs once before each rollout, such as a database migration"},
    {"port", "Port at which other services reach this one"},
    {"expose", "Further ports that other services can reach, such as 9090 or 53/udp"},
    {"publish", "Ports that every node forwards to the service, such as 8080:80"},
    {"loopback_ports", "Node ports of publish that listen only on 127.0.0.1, whatever --publish-address is"},
    {"proxy_protocol", "Ports of the service whose published connections begin with a PROXY protocol header"},
    {"project_names", "DNS names of the services in the same file; flotilla deploy sets this key"},
    {"aliases", "Additional DNS names of the service"},
    {"dir", "Directory to upload, relative to this file; instances run in a read-only copy"},
    {"ignore", "Patterns to exclude from the upload, such as *.log"},
    {"gitignore", "Also exclude what .gitignore files list"},
    {"include", "Paths below dir to upload despite gitignore, such as node_modules"},
    {"prepare", "Commands to run on this machine before the upload, such as npm run build"},
    {"env", "Environment variables; the value secret:PATH refers to a secret (flotilla secret set)"},
    {"files", "Secrets to provide as in-memory files; each variable holds the path of its file"},
    {"needs", "Addresses and permissions: users sets $USERS_URL, queue:ORDERS sets $QUEUE_URL, and registry:consul sets $CONSUL_ADDR; also subject:SUBJECT, key:PREFIX, znode:PATH and register:NAME"},
    {"user", "User to run as; must be listed in the node's --run-as"},
    {"listen", "port: the service binds $PORT; inherit: it receives bound sockets; none: it has no port"},
    {"protocol", "Protocol at $PORT: http, h2 (gRPC and HTTP/2 without TLS) or tcp; calls to http and h2 are balanced per request"},
    {"ports", "Names of additional ports: admin sets $PORT_ADMIN"},
    {"tags", "Tags in the service registry"},
    {"meta", "Metadata in the service registry, such as {zone: a}"},
    {"sidecar_of", "Service whose network and localhost the instances share"},
    {"isolated", "Share nothing with other projects, unless one names it and the other offers it"},
    {"offer", "Let other projects use something, such as \"service to shop-staging\""},
    {"private_tmp", "Give each process its own /tmp, which is in memory"},
    {"environment", "The environment that the project is; flotilla deploy --env sets this key"},
    {"expand_env", "Replace the references in env; the node sets this key"},
    {"withhold_registration", "Deny the service's own registration; the node sets this key"},
    {"sidecar_waits", "Start the sidecar only once the instance beside it passes its readiness probe"},
    {"metrics", "Path at which Prometheus metrics are scraped, such as /actuator/prometheus"},
    {"route", "Hosts and paths that the gateway routes to the service: /api/*, shop.example.com"},
    {"auth", "Authentication policy for the route, defined under auth in the gateway file"},
    {"private_paths", "Paths that routes do not lead to, such as /actuator"},
    {"exclusive", "Never run two instances at the same time"},
    {"lease", "How long an exclusive instance keeps running without quorum"},
    {"limit.cpu", "Cores reserved for placement; also the CPU weight"},
    {"limit.cpu_max", "Cores above which an instance is throttled"},
    {"limit.memory", "Hard memory limit; also reserved for placement"},
    {"limit.disk", "Disk space for an instance's files and volumes; above it, the instance is stopped"},
    {"limit.pids", "Maximum number of processes and threads"},
    {"limit.files", "Maximum number of open files of each process"},
    {"place.spread", "Node label to spread instances over, such as zone"},
    {"place.require", "Labels that a node must have, such as disk=ssd"},
    {"place.per_node", "Maximum instances of one release per node"},
    {"place.replica_group", "Name shared by services that replicate each other's volumes: each gets its own node, and starts empty on another if its node is removed"},
    {"health.ready", "Readiness probe: {get: PATH}, {grpc: true} with an optional service, {run: COMMAND} or {notify: true}, with every, timeout, fails and host (the Host header; by default the route's host). By default an instance is ready when $PORT accepts a connection"},
    {"health.live", "Liveness probe (get, grpc or run); an instance that fails it is restarted"},
    {"health.start", "Time allowed to become ready"},
    {"health.worker_after", "Time after which a container that has not opened its port is ready as a worker"},
    {"health.watchdog", "Maximum time between two WATCHDOG=1 messages (sd_notify)"},
    {"restart.when", "When to restart an instance that has exited"},
    {"restart.budget", "Restarts allowed on one node before the instance is rescheduled"},
    {"restart.within", "Period that restart.budget applies to"},
    {"stop.delay", "Time that an instance keeps running for callers with cached lists; by default up to 70s, and only if a discovery client has listed the service"},
    {"stop.drain", "Time allowed for in-flight requests to finish"},
    {"stop.signal", "Signal that is sent after draining"},
    {"stop.grace", "Time between that signal and SIGKILL"},
    {"test.gate", "Command that must succeed before any instance starts"},
    {"test.smoke", "Command that must succeed against $URL, the first new instance"},
    {"test.timeout", "Timeout of each test, and of the release command"},
    {"scale.min", "Minimum instances; 0 scales to zero when idle"},
    {"scale.max", "Maximum instances; defaults to scale.min"},
    {"scale.on.inflight", "Target in-flight requests per instance; 70 if no other target is set"},
    {"scale.on.rps", "Target requests per second per instance"},
    {"scale.on.cpu", "Target CPU use, as a percentage of limit.cpu or else of one core"},
    {"scale.on.queue", "STREAM or STREAM/CONSUMER whose backlog drives autoscaling"},
    {"scale.on.behind", "Target time to clear that backlog"},
    {"scale.on.query", "LogQL or PromQL query that returns one number"},
    {"scale.on.each", "Target value of that query per instance"},
    {"scale.window", "Period over which the load is averaged"},
    {"scale.stabilization_window", "How long the load must stay low before scaling down; formerly scale.patience"},
    {"scale.idle", "Idle time before scaling to zero"},
    {"scale.hold", "How long requests are queued while no instance is ready"},
    {"scale.held", "Maximum queued requests per node"},
    {"adaptive_rollout", "End each step as soon as its result is clear; flotilla deploy returns when monitoring begins"},
    {"verify_route", "Require that a new release serves the path of its route without a 5xx"},
    {"rollout.steps", "Canary steps (traffic percentage and duration), or none"},
    {"rollout.fail.errors", "Roll back if the error rate exceeds this"},
    {"rollout.fail.p99", "Roll back if the p99 latency exceeds this"},
    {"rollout.fail.restarts", "Roll back after more restarts than this"},
    {"rollout.fail.new_logs", "Roll back if the release often logs a new kind of error"},
    {"rollout.fail.query", "Roll back if this LogQL or PromQL query returns a result"},
    {"rollout.low_traffic", "Action after a canary step with too few requests"},
    {"rollout.hold_max", "How long such a step waits for more requests"},
    {"rollout.healthy", "How long a new instance must stay ready before the update continues"},
    {"rollout.deadline", "Time without progress after which the release fails"},
    {"rollout.batch", "Percentage of instances replaced at a time"},
    {"rollout.watch", "Monitoring period at full traffic before the release is stable"},
    {"rollout.warm", "Percentage of old instances kept on standby during monitoring"},
    {"rollout.order", "Whether a new instance starts first, or the old one stops first"},
    {"rollout.sticky", "Keep each browser on one release during a rollout"},
    {"rollout.verify_timeout", "How long the request of verify_route may keep failing before the release fails"},
    {"job.schedule", "Cron schedule (five fields). Any key under job makes the file a job"},
    {"job.timezone", "Time zone of the schedule, such as Europe/Berlin; UTC by default"},
    {"timezone_rules", "Rules of job.timezone; filled in by flotilla deploy"},
    {"gateway.timeout", "Total time until the response headers; overrides the gateway file's option, as do the following keys"},
    {"gateway.try_timeout", "Time that one attempt waits for the response headers; defaults to gateway.timeout, or else 15s"},
    {"gateway.idle_timeout", "Longest pause in a response that has begun"},
    {"gateway.tunnel_timeout", "Longest time without data on a WebSocket"},
    {"gateway.body_timeout", "Longest stall in the transfer of a body"},
    {"job.count", "Tasks per run"},
    {"job.each_node", "Run one task on each eligible node"},
    {"job.parallel", "Maximum tasks running at the same time"},
    {"job.retries", "Retries per task"},
    {"job.timeout", "Timeout of each attempt"},
};

static const char *const FORMS[] = {
    [SHAPE_TEXT] = "TEXT", [SHAPE_FLAG] = "true|false", [SHAPE_COUNT] = "N",
    [SHAPE_SHARE] = "N%", [SHAPE_AMOUNT] = "N.N", [SHAPE_SIZE] = "SIZE", [SHAPE_TIME] = "TIME",
    [SHAPE_CHOICE] = "", [SHAPE_SET] = "", [SHAPE_TEXTS] = "[TEXT, ...]",
    [SHAPE_MAP] = "{NAME: TEXT}", [SHAPE_PART] = "{...}"};

/* clang-format on */

static const char *description_of_key(const char *key)
{
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        if (strcmp(KEYS[i][0], key) == 0) {
            return KEYS[i][1];
        }
    }
    return NULL;
}

/* Returns the default settings for a minimal service file, which has only a name, a command and, if
 * `is_job` is true, "job: {}". The caller owns the result. */
static json_t *default_service_file_settings(bool is_job)
{
    struct buf row;
    struct buf text;
    struct writer w = writer_of(&row);
    buf_init(&row, DEFAULTS_MAX);
    buf_init(&text, DEFAULTS_MAX);
    for (size_t i = 0; i < MANIFEST_SHAPE.count; i++) {
        const struct shape_field *field = &MANIFEST_SHAPE.fields[i];
        const bool is_needed = strcmp(field->name, "name") == 0 || strcmp(field->name, "run") == 0;
        if (is_needed || (is_job && strcmp(field->name, "job") == 0)) {
            write_u8(&w, field->number);
            write_u16(&w, is_needed);
            write_raw(&w, bytes_of("a", is_needed));
        }
    }
    struct arena arena;
    struct manifest manifest;
    struct json_out out;
    const char *why = NULL;
    json_t *defaults = NULL;
    arena_init(&arena, DEFAULTS_MAX / 16, DEFAULTS_MAX);
    json_out_init(&out, &text, false);
    CHECK_OK(manifest_load(buf_bytes(&row), &arena, &manifest, &why));
    CHECK_OK(manifest_show(&manifest, &out));
    CHECK_OK(client_parse(buf_bytes(&text), &defaults));
    (void)json_object_del(defaults, "name");
    (void)json_object_del(defaults, "run");
    arena_done(&arena);
    buf_done(&text);
    buf_done(&row);
    return defaults;
}

static void write_key_help_line(struct writer *w, const char *key, const struct shape_field *field,
                                const json_t *preset)
{
    char left[2 * CLI_NAME_MAX];
    char value[CLI_NAME_MAX] = "";
    char text[256];
    (void)snprintf(left, sizeof(left), "%s: %s", key, FORMS[field->kind]);
    for (size_t i = 0; field->names != NULL && field->names[i] != NULL; i++) {
        size_t len = strlen(left);
        (void)snprintf(left + len, sizeof(left) - len, "%s%s", i > 0 ? "|" : "", field->names[i]);
    }
    if (json_is_string(preset)) {
        (void)snprintf(value, sizeof(value), "%s", json_string_value(preset));
    } else if (json_is_number(preset) || json_is_boolean(preset) || json_array_size(preset) > 0) {
        (void)json_dumpb(preset, value, sizeof(value) - 1, JSON_ENCODE_ANY);
    }
    (void)snprintf(text, sizeof(text), value[0] == '\0' ? "%s%s" : "%s (default %s)",
                   description_of_key(key), value);
    cli_write_help_row(w, left, KEY_COLUMN, text);
}

static void write_nested_keys(struct writer *w, const char *above, const struct shape *shape,
                              const json_t *defaults)
{
    for (size_t i = 0; i < shape->count; i++) {
        const struct shape_field *field = &shape->fields[i];
        const json_t *preset = json_object_get(defaults, field->name);
        char key[CLI_NAME_MAX];
        (void)snprintf(key, sizeof(key), "%s%s%s", above, above[0] != '\0' ? "." : "",
                       manifest_field_key(field));
        if (description_of_key(key) != NULL) {
            write_key_help_line(w, key, field, preset);
        } else {
            CHECK(field->kind == SHAPE_PART);
            write_nested_keys(w, key, field->part, preset);
        }
    }
}

static void write_help_for_all_keys(struct writer *w)
{
    json_t *of_service = default_service_file_settings(false);
    json_t *of_job = default_service_file_settings(true);
    (void)json_object_set(of_service, "job", json_object_get(of_job, "job"));
    write_nested_keys(w, "", &MANIFEST_SHAPE, of_service);
    /* keys that the CLI resolves, and that the schema therefore does not have */
    cli_write_help_row(w, "generate_secrets: [PATH, ...]", KEY_COLUMN,
                       "Secrets that deploy sets to a random value if they do not exist");
    cli_write_help_row(w, "provides: {NAME: VALUE}", KEY_COLUMN,
                       "Variables for the file's services that have this one in needs");
    cli_write_help_row(w, "env_file: [FILE, ...]", KEY_COLUMN,
                       "Files with NAME=VALUE lines to add to env; env takes precedence");
    cli_write_help_row(
        w, "services: {NAME: {...}, ...}", KEY_COLUMN,
        "Several services in one file; project and isolated then go at the top level");
    cli_write_help_row(w, "environments: {NAME: {...}, ...}", KEY_COLUMN,
                       "Overrides for flotilla deploy --env NAME: keys for every service, "
                       "services: {NAME: {...}} and exclude: [NAME, ...]");
    cli_write_help_row(w, "after: [NAME, ...]", KEY_COLUMN,
                       "Services of the file that must be ready first; a job named here is run and "
                       "must succeed");
    json_decref(of_job);
    json_decref(of_service);
}

const struct cli_topic CLI_TOPIC_SERVICE_FILE = {
    "service-file", "Service file reference (flotilla.yaml)",
    .text = "A service file is YAML or JSON. Below, limit.memory means limit: {memory: ...}. List "
            "fields\n"
            "also accept a single string. These short forms are accepted: \"health: /ready\", "
            "\"scale: 3\",\n"
            "\"test: npm test\" and \"restart: never\".\n"
            "A service should listen on $HOST:$PORT, log to standard output and exit on SIGTERM. "
            "It also\n"
            "receives $SERVICE, $INSTANCE, $RELEASE, $NODE, and a writable $STATE_DIRECTORY.\n"
            "  flotilla deploy --check           Print a service file with all defaults\n"
            "\n",
    .write_table = write_help_for_all_keys};
