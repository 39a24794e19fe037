/* Deploys, uses and removes the temporary service that loads a dump. See offsite_loader.h. */
#include "offsite/offsite_loader.h"

#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "manifest/manifest.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define INIT_SCRIPTS "/docker-entrypoint-initdb.d"
/* A server that has not listened for this long is taken to have only a Unix socket. */
#define LISTENER_WAIT CLK_S(120)

/* The official images of PostgreSQL, MySQL and MongoDB initialize a volume with a temporary server,
 * which passes probes but accepts no connection from outside. This script succeeds once a socket
 * listens (state 0A) at an address that matches $want, and not $skip. */
#define LISTENER_SCRIPT                                                                            \
    "for table in /proc/net/tcp /proc/net/tcp6; do [ -r $table ] || continue; "                    \
    "while read -r _ at _ state _; do case $state$at in 0A$skip) ;; 0A$want) exit 0;; esac; "      \
    "done <$table; done; exit 1"
#define CONTAINER_LISTENS                                                                          \
    "[ -d " INIT_SCRIPTS " ] || exit 0; want='*' skip='*7F:*'; " LISTENER_SCRIPT
#define PROCESS_LISTENS                                                                            \
    "[ -n \"$PORT\" ] || exit 0; want=$(printf '*:%04X' \"$PORT\") skip=; " LISTENER_SCRIPT

enum {
    LISTENER_POLL_MS = 500
};

const char *offsite_loader_name(struct offsite_command_context *o, const char *prefix,
                                const char *service)
{
    size_t len = strnlen(service, MANIFEST_NAME_MAX - strlen(prefix));
    while (len > 0 && service[len - 1] == '-') { /* a name must not end with a hyphen */
        len--;
    }
    return offsite_sprintf(o, "%s%.*s", prefix, (int)len, service);
}

/* Removes the entries that contain `text` from the list `key`. */
static void remove_entries(json_t *object, const char *key, const char *text)
{
    json_t *list = json_object_get(object, key);
    for (size_t i = json_array_size(list); i > 0; i--) {
        const char *entry = json_string_value(json_array_get(list, i - 1));
        if (entry != NULL && strstr(entry, text) != NULL) {
            (void)json_array_remove(list, i - 1);
        }
    }
    if (json_array_size(list) == 0) {
        (void)json_object_del(object, key);
    }
}

int offsite_prepare_loader(struct offsite_command_context *o, const char *prefix,
                           const char *service, struct offsite_loader *ret_loader)
{
    static const char *const OMITTED[] = {
        "route", "auth",  "gateway",    "aliases", "publish", "tags",         "test",  "release",
        "scale", "place", "short_name", "offer",   "metrics", "volume_group", "backup"};
    json_t *release = NULL;
    CLIENT_TRY(offsite_current_release(o, service, &release));
    json_t *file =
        offsite_keep_json_until_exit(o, json_deep_copy(json_object_get(release, "file")));
    *ret_loader = (struct offsite_loader){service, offsite_loader_name(o, prefix, service), release,
                                          file, false};
    for (size_t i = 0; i < COUNT_OF(OMITTED); i++) {
        (void)json_object_del(file, OMITTED[i]);
    }
    remove_entries(file, "needs", "register:");
    (void)json_object_set_new(file, "name", json_string(ret_loader->name));
    (void)json_object_set(file, "withhold_registration", json_true());
    return CLIENT_OK;
}

static bool passes_in_loader(struct offsite_command_context *o, const struct offsite_loader *loader,
                             const char *command)
{
    const struct offsite_child_process_spec child =
        offsite_shell_spec(o, loader->name, offsite_sprintf(o, "exec 2>/dev/null\n%s", command));
    return offsite_run_child(o, &child) == CLIENT_OK;
}

static bool is_ready_or_failed(const json_t *service, const void *unused)
{
    (void)unused;
    return client_number(service, "ready") > 0 || cli_fleet_field_is(service, "state", "failed");
}

static int await_ready_loader(struct offsite_command_context *o, const char *name)
{
    const char *target = offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", name);
    json_t *state = NULL;
    CLIENT_TRY(offsite_poll_api_until(o, offsite_sprintf(o, "%s to become ready", name), target,
                                      is_ready_or_failed, NULL));
    CLIENT_TRY(offsite_api_get_json(o, target, &state));
    return !cli_fleet_field_is(state, "state", "failed")
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "the service does not start on an empty volume: see flotilla logs %s",
                             name);
}

/* The probe runs here too, because the loader's readiness may stem from the temporary server. */
static int await_final_server(struct offsite_command_context *o,
                              const struct offsite_loader *loader)
{
    const char *listens =
        json_object_get(loader->file, "image") != NULL ? CONTAINER_LISTENS : PROCESS_LISTENS;
    const char *probe =
        client_text(json_object_get(json_object_get(loader->file, "health"), "ready"), "run");
    const char *check = offsite_sprintf(o, "(%s) || exit\n%s", listens, probe);
    const clk_ns deadline = loop_clock() + LISTENER_WAIT;
    for (bool is_first = true; !passes_in_loader(o, loader, check); is_first = false) {
        if (loop_clock() >= deadline) {
            offsite_print("%s has opened no port for two minutes, so the dump is loaded now",
                          loader->name);
            return CLIENT_OK;
        }
        if (is_first) {
            offsite_print("Waiting for %s to finish its initialization and open its port",
                          loader->name);
        }
        cli_pause_ms(LISTENER_POLL_MS);
        CLIENT_TRY(await_ready_loader(o, loader->name));
    }
    return CLIENT_OK;
}

int offsite_start_loader(struct offsite_command_context *o, const struct offsite_loader *loader)
{
    const char *artifact = client_text(loader->release, "artifact");
    const char *target = offsite_sprintf(o, "/v1/fleet/deploy?force%s%s",
                                         artifact[0] != '\0' ? "&artifact=" : "", artifact);
    CLIENT_TRY(client_do(o->client, HTTP1_METHOD_POST, bytes_of_str(target),
                         offsite_json_text(o, loader->file)));
    CLIENT_TRY(await_ready_loader(o, loader->name));
    return loader->has_no_server ? CLIENT_OK : await_final_server(o, loader);
}

static int load_own_dump(struct offsite_command_context *o, const struct offsite_loader *loader,
                         const json_t *part)
{
    struct offsite_child_process_spec child =
        offsite_service_command_spec(o, loader->name, client_text(part, "load"), OFFSITE_NO_STAGES);
    child.input = open(client_text(part, "file"), O_RDONLY | O_CLOEXEC);
    child.activity = "loading the dump";
    const int code = child.input >= 0 && offsite_run_child(o, &child) == CLIENT_OK
                         ? CLIENT_OK
                         : client_fail(o->client, CLIENT_FAILED, "the dump could not be loaded");
    (void)close(child.input);
    return code;
}

int offsite_load_dump(struct offsite_command_context *o, const struct offsite_loader *loader,
                      const char *label, const json_t *part)
{
    if (offsite_is_replay(part)) {
        return offsite_replay(o, loader, label, part);
    }
    if (json_object_get(part, "load") != NULL) {
        return load_own_dump(o, loader, part);
    }
    const json_t *backup = json_object_get(json_object_get(loader->release, "file"), "backup");
    const char *command =
        client_text(cli_fleet_field_is_truthy(backup, "restore") ? backup : part, "restore");
    struct offsite_child_process_spec child =
        offsite_service_command_spec(o, loader->name, command, OFFSITE_INNER_STAGES);
    child.input = open(o->dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    child.activity = offsite_sprintf(o, "loading the dump of %s", label);
    if (child.input < 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot create a file in %s: %s", o->dir,
                           strerrordesc_np(errno));
    }
    int code = offsite_fetch_part(o, label, part, child.input);
    if (code == CLIENT_OK &&
        (lseek(child.input, 0, SEEK_SET) != 0 || offsite_run_child(o, &child) != CLIENT_OK)) {
        code = client_fail(o->client, CLIENT_FAILED, "backup.restore of %s has failed",
                           loader->service);
    }
    (void)close(child.input);
    return code;
}

/* The scripts run in the first attempt, because they may create roles that the dump relies on. */
bool offsite_hide_init_scripts(struct offsite_command_context *o, struct offsite_loader *loader)
{
    if (json_object_get(loader->file, "image") == NULL || loader->has_no_server ||
        !passes_in_loader(o, loader,
                          "for script in " INIT_SCRIPTS "/*; do [ -e \"$script\" ]; exit; done")) {
        return false;
    }
    if (json_object_get(loader->file, "container") == NULL) {
        (void)json_object_set_new(loader->file, "container", json_object());
    }
    json_t *container = json_object_get(loader->file, "container");
    remove_entries(loader->file, "volumes", ":" INIT_SCRIPTS);
    remove_entries(container, "mounts", ":" INIT_SCRIPTS);
    remove_entries(container, "secrets", ":" INIT_SCRIPTS);
    remove_entries(container, "tmpfs", INIT_SCRIPTS);
    json_t *tmpfs = json_pack("[s]", INIT_SCRIPTS);
    (void)json_array_extend(tmpfs, json_object_get(container, "tmpfs"));
    (void)json_object_set_new(container, "tmpfs", tmpfs);
    offsite_print("The scripts in " INIT_SCRIPTS
                  " may have created the schema; trying again without them");
    return true;
}

static bool is_service_absent(const json_t *list, const void *name)
{
    JSON_IN_FOREACH (service, json_object_get(list, "services")) {
        if (cli_fleet_field_is(service, "name", name)) {
            return false;
        }
    }
    return true;
}

int offsite_remove_loader(struct offsite_command_context *o, const char *name)
{
    json_t *list = NULL;
    CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_SERVICES, &list));
    if (is_service_absent(list, name)) {
        return CLIENT_OK;
    }
    struct http_reply reply;
    CLIENT_TRY(client_ask(o->client, HTTP1_METHOD_DELETE,
                          bytes_of_str(offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", name)),
                          bytes_of(NULL, 0), &reply));
    /* The cluster may just have removed the loader of an interrupted restore. */
    const int code = reply.status / 100 == 2 || reply.status == 404
                         ? CLIENT_OK
                         : client_refused(o->client, &reply);
    http_reply_done(&reply);
    CLIENT_TRY(code);
    return offsite_poll_api_until(o, offsite_sprintf(o, "%s to stop", name), CLI_FLEET_SERVICES,
                                  is_service_absent, name);
}
