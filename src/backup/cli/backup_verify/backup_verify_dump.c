/* Verifies a dump by loading it into a *scratch copy* of its service: a loader (offsite_loader.h)
 * with backup.scratch, which has no network, and whose volumes are deleted with its instance.
 *
 * The copy never outlives its verification for long. Its liveness probe passes only while this
 * command holds an exec session in it. Its rollout never completes, so a failed probe fails the
 * release, and the leader then removes the service (backup_drill.c). */
#include "backup_verify/backup_verify_priv.h"

#include "fleet_cli/fleet_cli.h"
#include "json_in/json_member.h"
#include "manifest/manifest_network.h"
#include "offsite/offsite_loader.h"
#include "place/place.h"
#include "volume_restore/volume_restore.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#define SCRATCH_PREFIX "verifying-"
#define SESSION_FILE   "\"$STATE_DIRECTORY/.verification\""
#define HOLD_SESSION   "echo $$ >" SESSION_FILE "; read -r _"
#define HAS_SESSION    "read -r pid <" SESSION_FILE " && kill -0 \"$pid\""
/* The node cannot connect to the copy, so any listening socket (state 0A) counts as ready. */
#define IS_LISTENING                                                                               \
    "for table in /proc/net/tcp /proc/net/tcp6; do while read -r _ _ _ state _; do "               \
    "[ \"$state\" != 0A ] || exit 0; done <$table; done; exit 1"
#define MIB (UINT64_C(1) << 20)

enum {
    MEMORY_MIN_MIB = 256,
    MEMORY_USUAL_MIB = 1024,
    JOURNAL_MIN_MIB = 256, /* disk space for the database's write-ahead log */
    JOURNAL_MAX_MIB = 2048,
    NODE_TRIES = 3,
    SESSION_RETRY_MS = 1000
};

struct scratch_copy {
    struct offsite_command_context *o;
    const json_t *part;
    struct offsite_loader loader;
    const char *target; /* the copy's path in the API */
    uint64_t memory;    /* the limit that the copy gets if its node can spare that much */
    bool has_started;
};

/* ---- the copy's file ------------------------------------------------------------------------- */

/* Replaces the ports, which a service with "listen: none" cannot have, by their variables. */
static void replace_ports(struct offsite_command_context *o, json_t *file)
{
    json_t *env = json_member_get_or_add(file, "env", json_object);
    json_t *ready = json_member_get_or_add(json_member_get_or_add(file, "health", json_object),
                                           "ready", json_object);
    const uint64_t given = client_number(file, "port");
    unsigned port = given != 0 ? (unsigned)given : MANIFEST_DEFAULT_PORT;
    if (given != 0 || json_object_get(file, "image") == NULL) {
        (void)json_object_set_new(env, "PORT", json_sprintf("%u", port));
    }
    JSON_IN_FOREACH (named, json_object_get(file, "ports")) {
        const char *name = offsite_sprintf(o, "PORT_%s", json_string_value(named));
        char *upper = offsite_alloc(o, strlen(name) + 1);
        for (size_t i = 0; i <= strlen(name); i++) {
            upper[i] = (char)(name[i] == '-'   ? '_'
                              : name[i] >= 'a' ? name[i] - 'a' + 'A'
                                               : name[i]);
        }
        (void)json_object_set_new(env, upper, json_sprintf("%u", ++port));
    }
    if (!cli_fleet_field_is_truthy(ready, "run") && !cli_fleet_field_is_truthy(ready, "exec") &&
        !cli_fleet_field_is_truthy(ready, "notify")) {
        (void)json_object_clear(ready);
        (void)json_object_set_new(ready, "run", json_string(IS_LISTENING));
    }
}

static void make_standalone(struct offsite_command_context *o, json_t *file)
{
    static const char *const OMITTED[] = {
        "needs",          "port",           "ports",         "expose",        "protocol",
        "proxy_protocol", "loopback_ports", "meta",          "private_paths", "exclusive",
        "lease",          "sidecar_of",     "sidecar_waits", "project_names", "provides"};
    if (!cli_fleet_field_is(file, "listen", "none")) {
        replace_ports(o, file);
    }
    for (size_t i = 0; i < COUNT_OF(OMITTED); i++) {
        (void)json_object_del(file, OMITTED[i]);
    }
    (void)json_object_del(json_member_get_or_add(file, "stop", json_object), "delay");
    (void)json_object_set_new(json_member_get_or_add(file, "stop", json_object), "grace",
                              json_string("1s"));
    (void)json_object_set_new(json_member_get_or_add(file, "env", json_object), "FLOTILLA_SCRATCH",
                              json_string("1"));
    (void)json_object_set_new(
        json_member_get_or_add(file, "health", json_object), "live",
        json_pack("{s:s,s:s,s:i}", "run", HAS_SESSION, "every", "1s", "fails", 20));
    (void)json_object_update_new(file, json_pack("{s:s,s:{s:b},s:{s:s},s:{s:s}}", "listen", "none",
                                                 "backup", "scratch", true, "restart", "when",
                                                 "never", "rollout", "healthy", "24h"));
}

/* Estimates the copy's needs from the running service and from the size of the dump. */
static int set_limits(struct scratch_copy *s)
{
    json_t *service = NULL;
    uint64_t data = 2 * client_number(s->part, "bytes");
    uint64_t memory = MEMORY_USUAL_MIB * MIB;
    CLIENT_TRY(offsite_api_get_json(
        s->o, offsite_sprintf(s->o, CLI_FLEET_SERVICES "/%s", s->loader.service), &service));
    JSON_IN_FOREACH (instance, json_object_get(service, "instances")) {
        const json_t *usage = json_object_get(instance, "usage");
        data = max_u64(data, client_number(usage, "disk"));
        memory = max_u64(memory, 2 * client_number(usage, "memory"));
    }
    const uint64_t given = client_number(json_object_get(service, "limit"), "memory");
    const uint64_t journal = min_u64(max_u64(data / MIB, JOURNAL_MIN_MIB), JOURNAL_MAX_MIB);
    const uint64_t disk_mib = data / MIB + journal;
    json_t *limit = json_member_get_or_add(s->loader.file, "limit", json_object);
    s->memory = given != 0 ? given : memory;
    (void)json_object_del(limit, "cpu");
    (void)json_object_set_new(limit, "disk", json_sprintf("%lluMiB", (unsigned long long)disk_mib));
    return CLIENT_OK;
}

static uint64_t spare_memory_of(const json_t *node)
{
    const json_t *usage = json_object_get(node, "usage");
    const uint64_t offered = client_number(json_object_get(node, "offers"), "memory");
    const uint64_t reserved = client_number(json_object_get(node, "taken"), "memory");
    const uint64_t total = client_number(usage, "memory_total");
    const uint64_t unused = total - min_u64(total, client_number(usage, "memory"));
    return min_u64(offered - min_u64(offered, reserved),
                   usage != NULL ? unused / 4 * 3 : UINT64_MAX);
}

/* ---- running the copy ------------------------------------------------------------------------ */

/* Starts a child that keeps a session open in the copy, until the child or this process ends. */
static pid_t start_session_holder(const struct scratch_copy *s)
{
    struct offsite_child_process_spec session =
        offsite_shell_spec(s->o, s->loader.name, HOLD_SESSION);
    const pid_t parent = getpid();
    (void)fflush(NULL);
    const pid_t holder = fork();
    int endless[2];
    if (holder != 0) {
        return holder;
    }
    client_begin_child();
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && pipe2(endless, O_CLOEXEC) == 0 &&
        dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDERR_FILENO) >= 0) {
        for (session.input = endless[0]; getppid() == parent; cli_pause_ms(SESSION_RETRY_MS)) {
            (void)offsite_run_child(s->o, &session);
        }
    }
    _exit(0);
}

static bool has_ended(const json_t *service, const void *unused)
{
    (void)unused;
    return !cli_fleet_field_is(service, "state", "deploying");
}

/* Prints why the copy has stopped. The word "error" makes that line the recorded reason. */
static enum verification_result report_stopped_copy(const struct scratch_copy *s)
{
    json_t *service =
        offsite_keep_json_until_exit(s->o, cli_fleet_try_get(s->o->client, s->target));
    const char *reason = client_text(json_object_get(service, "release"), "reason");
    if (reason[0] != '\0') {
        (void)client_fail(s->o->client, CLIENT_FAILED, "error in the scratch copy: %s", reason);
    }
    return VERIFICATION_NOT_VERIFIED;
}

static enum verification_result load_and_query(struct scratch_copy *s)
{
    struct offsite_command_context *o = s->o;
    const json_t *backup = json_object_get(json_object_get(s->loader.release, "file"), "backup");
    struct offsite_child_process_spec query = offsite_service_command_spec(
        o, s->loader.name, client_text(backup, "verify"), OFFSITE_INNER_STAGES);
    const struct offsite_child_process_spec is_alive =
        offsite_shell_spec(s->o, s->loader.name, ":");
    const char *restore =
        client_text(cli_fleet_field_is_truthy(backup, "restore") ? backup : s->part, "restore");
    const char *failed = NULL;
    query.output = STDERR_FILENO;
    s->has_started = offsite_start_loader(o, &s->loader) == CLIENT_OK;
    if (!s->has_started) {
        return report_stopped_copy(s);
    }
    /* The dump is streamed, because this node may have no space for it. */
    if (offsite_is_replay(s->part)) {
        if (offsite_replay(o, &s->loader, "the archive", s->part) == CLIENT_OK) {
            return VERIFICATION_PASSED;
        }
        failed = "the recovery";
    } else if (offsite_pipe_part_to_command(o, "the dump", s->part,
                                            offsite_service_command_spec(o, s->loader.name, restore,
                                                                         OFFSITE_INNER_STAGES)) !=
               CLIENT_OK) {
        failed = "backup.restore";
    } else if (cli_fleet_field_is_truthy(backup, "verify") &&
               offsite_run_child(o, &query) != CLIENT_OK) {
        failed = "backup.verify";
    } else {
        return VERIFICATION_PASSED;
    }
    if (offsite_run_child(o, &is_alive) != CLIENT_OK) { /* it ran out of memory or disk space */
        (void)offsite_poll_api_until(o, "the report of the scratch copy", s->target, has_ended,
                                     NULL);
        return report_stopped_copy(s);
    }
    (void)client_fail(o->client, CLIENT_FAILED, "%s of %s has failed", failed, s->loader.service);
    return VERIFICATION_FAILED;
}

static enum verification_result verify_on_node(struct scratch_copy *s, const json_t *node)
{
    const char *name = client_text(node, "name");
    const uint64_t memory_mib = min_u64(s->memory, spare_memory_of(node)) / MIB;
    enum verification_result result = VERIFICATION_NOT_VERIFIED;
    if (memory_mib < min_u64(s->memory / MIB, MEMORY_MIN_MIB)) {
        (void)client_fail(s->o->client, CLIENT_FAILED, "not enough memory: %s can spare %llu MiB",
                          name, (unsigned long long)memory_mib);
        return result;
    }
    (void)json_object_set_new(json_member_get_or_add(s->loader.file, "limit", json_object),
                              "memory", json_sprintf("%lluMiB", (unsigned long long)memory_mib));
    (void)json_object_set_new(s->loader.file, "place",
                              json_pack("{s:[s+]}", "require", "node=", name));
    /* As in a restore, a second attempt hides the image's initialization scripts. */
    for (bool is_due = true; is_due;) {
        offsite_print("%s %s on %s, without a network",
                      offsite_is_replay(s->part) ? "Replaying the archive in"
                                                 : "Loading the dump into",
                      s->loader.name, name);
        const pid_t holder = start_session_holder(s);
        if (holder < 0) {
            (void)client_fail(s->o->client, CLIENT_FAILED, "cannot create a process");
            return VERIFICATION_NOT_VERIFIED;
        }
        result = load_and_query(s);
        is_due = result == VERIFICATION_FAILED && offsite_hide_init_scripts(s->o, &s->loader);
        (void)kill(holder, SIGKILL);
        (void)offsite_wait_for_child(holder);
        is_due = offsite_remove_loader(s->o, s->loader.name) == CLIENT_OK && is_due;
    }
    return result;
}

/* True if the node has the labels that the service requires, apart from a node's name. */
static bool can_run_copy(const struct scratch_copy *s, const json_t *node)
{
    const json_t *file = json_object_get(s->loader.release, "file");
    const char *labels = offsite_sprintf(s->o, ",%s,", client_text(node, "labels"));
    bool fits = cli_fleet_field_is(node, "state", "alive") &&
                !cli_fleet_field_is_truthy(node, "draining") &&
                !cli_fleet_field_is_truthy(node, "refusal") &&
                (json_object_get(file, "image") == NULL ||
                 strstr(labels, "," PLACE_CONTAINERS_LABEL "=ready,"));
    JSON_IN_FOREACH (entry, json_object_get(json_object_get(file, "place"), "require")) {
        const char *label = offsite_sprintf(s->o, ",%s,", json_string_value(entry));
        fits = fits && (strstr(label, ",node=") == label || strstr(labels, label) != NULL);
    }
    return fits;
}

static bool is_unused(const json_t *list, const void *name)
{
    JSON_IN_FOREACH (service, json_object_get(list, "services")) {
        if (cli_fleet_field_is(service, "name", name)) {
            return false;
        }
    }
    return true;
}

/* The volume's own node comes first, because only there the service's program is known to run. */
enum verification_result backup_verify_dump(struct offsite_command_context *o, const json_t *volume,
                                            const json_t *part)
{
    struct scratch_copy s = {.o = o, .part = part};
    enum verification_result result = VERIFICATION_NOT_VERIFIED;
    json_t *listing = NULL;
    size_t tries = 0;
    if (offsite_prepare_loader(o, SCRATCH_PREFIX, volume_restore_service_of_dump(o, volume, part),
                               &s.loader) != CLIENT_OK ||
        offsite_poll_api_until(
            o, offsite_sprintf(o, "the end of %s, an earlier verification", s.loader.name),
            CLI_FLEET_SERVICES, is_unused, s.loader.name) != CLIENT_OK ||
        set_limits(&s) != CLIENT_OK ||
        offsite_api_get_json(o, "/v1/fleet/nodes", &listing) != CLIENT_OK) {
        return result;
    }
    s.target = offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", s.loader.name);
    if (offsite_is_replay(part)) {
        offsite_disable_server(&s.loader);
    }
    make_standalone(o, s.loader.file);
    for (int pass = 0; pass < 2; pass++) {
        JSON_IN_FOREACH (node, json_object_get(listing, "nodes")) {
            const bool is_home = client_number(node, "id") == client_number(volume, "node_id");
            if (is_home == (pass == 0) && !s.has_started && tries < NODE_TRIES &&
                can_run_copy(&s, node)) {
                result = verify_on_node(&s, node);
                tries++;
            }
        }
    }
    if (tries == 0) {
        (void)client_fail(o->client, CLIENT_FAILED, "no reachable node can run %s",
                          s.loader.service);
    }
    return result;
}
