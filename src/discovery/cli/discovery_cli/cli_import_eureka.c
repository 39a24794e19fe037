/* Implements `flotilla import eureka`, which registers the instances of a running Eureka server in
 * Flotilla, in the same way as a Eureka peer would.
 *
 *   1. Fetch the source's instance list.
 *   2. Plan a Register for each new or changed instance, a Cancel for each removed instance, and a
 *      Heartbeat for the rest.
 *   3. Send these actions in batches to the node's API.
 *   4. Treat an instance that the node does not know (404) as new in the next round.
 *
 * A copy's timestamp is one millisecond older than the original's. When a client switches over to
 * Flotilla, its first heartbeat therefore makes it register again, and after that this command can
 * no longer remove the instance. */
#include "cli_common/cli_dump.h"
#include "cli_common/cli_import.h"
#include "discovery_cli/discovery_cli.h"
#include "eureka/eureka.h"
#include "eureka/eureka_instance.h"
#include "json_in/json_in.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    LIST_MAX = 512 * 1024 * 1024,
    BATCH_CHANGES = 250,
    BATCH_FULL = 256 * 1024,
    BATCH_MAX = 16 * 1024 * 1024,
    PAUSE_MAX_MS = 5000
};

struct eureka_import {
    struct cli_import import;
    struct eureka_server_url server;
    json_t *known;           /* the last state sent for each instance, keyed by app and ID */
    json_t *changes;         /* replication actions that are yet to be sent */
    bool is_list_incomplete; /* the last list had fewer instances than the server's own count */
    /* True if an instance in the current list has kept its registration time, which shows that the
     * server has not restarted. */
    bool has_continuity;
};

/* ---- fetching the source's instance list ----------------------------------------------------- */

static enum err read_credentials_from_env(struct eureka_server_url *server)
{
    const char *login = getenv("FLOTILLA_EUREKA_AUTH");
    if (login == NULL || login[0] == '\0' || server->authorization[0] != '\0') {
        return ERR_OK;
    }
    struct buf value;
    buf_init(&value, sizeof(server->authorization));
    enum err err = buf_append(&value, BYTES_LITERAL("Basic "));
    if (err == ERR_OK) {
        err = text_base64_encode(bytes_of_str(login), &value);
    }
    if (err == ERR_OK) {
        err =
            bytes_to_cstr(buf_bytes(&value), server->authorization, sizeof(server->authorization));
    }
    buf_done(&value);
    return err;
}

static enum err parse_application_list(const struct http_reply *reply, json_t **ret_list,
                                       struct err_note *note)
{
    if (reply->status != 200) {
        const char *hint = reply->status == 401   ? ": credentials are missing or wrong"
                           : reply->status == 404 ? ": the URL usually ends in /eureka"
                                                  : "";
        return err_note_set(note, ERR_DENIED, "status %u%s", reply->status, hint);
    }
    enum err err = json_in_parse(buf_bytes(&reply->body), EUREKA_DEPTH_MAX, ret_list, note);
    if (err == ERR_OK && json_is_object(json_object_get(*ret_list, "applications"))) {
        return ERR_OK;
    }
    json_decref(err == ERR_OK ? *ret_list : NULL);
    return err_note_set(note, ERR_BAD_INPUT, "the response is not a Eureka application list");
}

static enum err fetch_application_list(const struct eureka_import *self, json_t **ret_list,
                                       struct err_note *note)
{
    const struct eureka_server_url *server = &self->server;
    const struct tls_trust trust = {.authorities = getenv("FLOTILLA_TLS_SERVERS")};
    const struct http_field fields[] = {
        {BYTES_LITERAL("Accept"), BYTES_LITERAL("application/json")},
        {BYTES_LITERAL("Authorization"), bytes_of_str(server->authorization)}};
    char target[EUREKA_URL_MAX + 8];
    (void)snprintf(target, sizeof(target), "%s/apps/", server->path);
    struct http_call call = {.method = HTTP1_METHOD_GET,
                             .target = bytes_of_str(target),
                             .host = bytes_of_str(server->authority),
                             .fields = fields,
                             .field_count = server->authorization[0] != '\0' ? 2 : 1,
                             .trust = server->tls ? &trust : NULL,
                             .server_name = bytes_of_str(server->host),
                             .timeout = CLK_S(self->import.work.options.timeout_s),
                             .body_max = LIST_MAX};
    struct http_reply reply;
    struct reach reach = {.count = 0};
    enum err err = reach_find(server->host, server->port, call.timeout, &reach, note);
    call.addr = reach.addrs[0];
    if (err == ERR_OK) {
        err = http_call(&call, &reply, note);
    }
    if (err == ERR_OK) {
        err = parse_application_list(&reply, ret_list, note);
        http_reply_done(&reply);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "%s", server->shown);
    }
    return ERR_OK;
}

/* Returns element `number` of `list`, or NULL past the end. Old Eureka servers encode a one-element
 * list as the bare element. */
static json_t *list_element_at(json_t *list, size_t number)
{
    return json_is_object(list) && number == 0 ? list : json_array_get(list, number);
}

/* ---- planning the replication actions -------------------------------------------------------- */

/* Queues a replication action. `about` holds the instance's app, ID and timestamp. `info` is the
 * full instance to send, or NULL. */
static void queue_replication_action(struct eureka_import *self, const json_t *about,
                                     const char *action, json_t *info)
{
    const char *status = strcmp(action, "StatusUpdate") == 0 ? "override" : "status";
    json_t *change = json_pack(
        "{sOsOsOsOsssO*}", "appName", json_object_get(about, "app"), "id",
        json_object_get(about, "id"), "lastDirtyTimestamp", json_object_get(about, "dirty"),
        "status", json_object_get(about, status), "action", action, "instanceInfo", info);
    int rc = json_array_append_new(self->changes, change);
    CHECK(rc == 0);
}

/* Returns an object with all the fields needed to detect that the instance has changed. Returns
 * NULL if the instance cannot be copied. */
static json_t *instance_fingerprint(json_t *info, const struct eureka_instance *instance)
{
    const struct eureka_instance_status *now = &instance->state;
    struct bytes id = instance->texts[EUREKA_ID];
    return json_pack("{sOss%sIssss?sO*sO*}", "app", json_object_get(info, "app"), "id", id.data,
                     id.len, "dirty", (json_int_t)(now->dirty_ms > 1 ? now->dirty_ms - 1 : 1),
                     "status", registry_state_name(now->status), "override",
                     now->override != 0 ? registry_state_name(now->override) : NULL, "metadata",
                     json_object_get(info, "metadata"), "registered",
                     json_object_get(json_object_get(info, "leaseInfo"), "registrationTimestamp"));
}

static void report_rejected_instance(struct eureka_import *self, const char *app, const char *id,
                                     const char *why)
{
    char name[CLI_SHOWN_MAX];
    (void)snprintf(name, sizeof(name), "%s/%s", app, id);
    cli_import_report_skipped(&self->import, bytes_of_str(name), bytes_of_str(why));
}

static json_t *instance_map_key(const char *app, const char *id)
{
    return json_sprintf("%zu %s%s", strlen(app), app, id);
}

static void plan_instance_import(struct eureka_import *self, json_t *info, json_t *seen,
                                 struct eureka_scratch_buffers *scratch)
{
    struct eureka_instance instance;
    struct err_note note = {{0}};
    const char *app = client_text(info, "app");
    if (json_object_get(json_object_get(info, "metadata"), EUREKA_RESERVED_PREFIX "origin") !=
        NULL) {
        /* skip a Consul or ZooKeeper instance that the source got from a Flotilla cluster */
        return;
    }
    if (eureka_parse_instance_object(info, bytes_of_str(app), scratch, &instance, &note) !=
        ERR_OK) {
        report_rejected_instance(self, app, client_text(info, "instanceId"), note.text);
        return;
    }
    json_t *about = instance_fingerprint(info, &instance);
    json_t *name = instance_map_key(app, client_text(about, "id"));
    const json_t *before = json_object_get(self->known, json_string_value(name));
    uint64_t pause_ms = (uint64_t)instance.lease_s * 1000 / 3;
    self->import.round.pause_ms =
        pause_ms < self->import.round.pause_ms ? pause_ms : self->import.round.pause_ms;
    self->import.round.found++;
    if (before != NULL &&
        client_number(before, "registered") == client_number(about, "registered")) {
        self->has_continuity = true;
    }
    int rc = json_object_set(info, "lastDirtyTimestamp", json_object_get(about, "dirty"));
    bool same = json_equal(before, about);
    queue_replication_action(self, about, same ? "Heartbeat" : "Register", same ? NULL : info);
    if (before != NULL &&
        !json_equal(json_object_get(before, "override"), json_object_get(about, "override"))) {
        queue_replication_action(
            self, about, instance.state.override != 0 ? "StatusUpdate" : "DeleteStatusOverride",
            NULL);
    }
    rc |= json_object_set_new(seen, json_string_value(name), about);
    CHECK(rc == 0);
    json_decref(name);
}

/* Reports a list that has fewer instances than the server's own count. That count is in
 * apps__hashcode, by status, for example "DOWN_1_UP_12_". */
static void warn_if_list_incomplete(struct eureka_import *self, const json_t *applications,
                                    size_t listed)
{
    unsigned long long counted = 0;
    for (const char *at = strchr(client_text(applications, "apps__hashcode"), '_'); at != NULL;
         at = strchr(at + 1, '_')) {
        counted += strtoull(at + 1, NULL, 10);
    }
    if (listed < counted && !self->is_list_incomplete) {
        char why[CLI_SHOWN_MAX];
        (void)snprintf(why, sizeof(why),
                       "apps__hashcode counts %llu, but only %zu are listed; check for a proxy "
                       "that filters the list",
                       counted, listed);
        cli_import_report_skipped(&self->import, BYTES_LITERAL("part of the instance list"),
                                  bytes_of_str(why));
    }
    self->is_list_incomplete = listed < counted;
}

static bool is_drained(const json_t *about)
{
    const char *override = json_string_value(json_object_get(about, "override"));
    return override != NULL && strcmp(override, "UP") != 0;
}

/* Plans the end of a drained instance that the source has dropped together with its override. The
 * cancel removes the copy. If the instance has registered here meanwhile, the cancel fails and the
 * second action removes the override that it inherited from the copy. */
static void plan_end_of_drained(struct eureka_import *self, json_t *about)
{
    int rc = json_object_set_new(about, "status", json_string("UNKNOWN"));
    CHECK(rc == 0);
    queue_replication_action(self, about, "Cancel", NULL);
    queue_replication_action(self, about, "DeleteStatusOverride", NULL);
}

/* Handles copied instances that the source no longer lists. They are cancelled only if the list is
 * complete and the server has not restarted. A restarted server lacks instances until their next
 * heartbeat, which arrives within one lease period. */
static void plan_cancel_of_unlisted(struct eureka_import *self, json_t *seen)
{
    size_t expiring = 0;
    for (void *at = json_object_iter(self->known); at != NULL;
         at = json_object_iter_next(self->known, at)) {
        json_t *about = json_object_iter_value(at);
        if (json_object_get(seen, json_object_iter_key(at)) != NULL) {
            continue;
        }
        if (self->is_list_incomplete) {
            queue_replication_action(self, about, "Heartbeat", NULL);
            (void)json_object_set(seen, json_object_iter_key(at), about);
        } else if (is_drained(about)) {
            plan_end_of_drained(self, about);
        } else if (self->has_continuity) {
            queue_replication_action(self, about, "Cancel", NULL);
        } else {
            expiring++;
        }
    }
    if (expiring > 0) {
        (void)client_fail(&self->import.work.client, CLIENT_OK,
                          "%s has none of its earlier registrations and may have restarted; the "
                          "copies of %zu unlisted instances stay until their leases expire",
                          self->server.shown, expiring);
    }
}

/* Plans the replication actions for the source's instance list. Returns the new value for
 * `self->known`, which applies once the actions are sent. */
static json_t *plan_replication_actions(struct eureka_import *self, json_t *list)
{
    json_t *apps = json_object_get(json_object_get(list, "applications"), "application");
    json_t *seen = json_object();
    struct eureka_scratch_buffers scratch;
    size_t listed = 0;
    eureka_scratch_init(&scratch);
    self->has_continuity = false;
    for (size_t i = 0; list_element_at(apps, i) != NULL; i++) {
        json_t *instances = json_object_get(list_element_at(apps, i), "instance");
        for (size_t k = 0; list_element_at(instances, k) != NULL; k++) {
            plan_instance_import(self, list_element_at(instances, k), seen, &scratch);
            listed++;
        }
    }
    eureka_scratch_done(&scratch);
    warn_if_list_incomplete(self, json_object_get(list, "applications"), listed);
    plan_cancel_of_unlisted(self, seen);
    return seen;
}

/* ---- sending the replication actions --------------------------------------------------------- */

static void handle_replication_result(struct eureka_import *self, const json_t *change,
                                      const json_t *result, json_t *seen)
{
    const char *action = client_text(change, "action");
    uint64_t status = client_number(result, "statusCode");
    bool registers = strcmp(action, "Register") == 0;
    bool cancels = strcmp(action, "Cancel") == 0;
    json_t *name = instance_map_key(client_text(change, "appName"), client_text(change, "id"));
    /* Status 409 is not an error: the instance's client has switched over to Flotilla. */
    const bool is_unlisted = json_object_get(seen, json_string_value(name)) == NULL;
    if (status == 200 || status == 409 || (status == 404 && is_unlisted)) {
        self->import.round.copied += registers ? 1 : 0;
        self->import.round.removed += cancels && status == 200 ? 1 : 0;
        json_decref(name);
        return;
    }
    if (status == 404) {
        self->import.round.skips_pause = true;
    } else {
        report_rejected_instance(self, client_text(change, "appName"), client_text(change, "id"),
                                 client_text(result, "error"));
    }
    /* forget the instance, so that the next round registers it */
    (void)json_object_del(seen, json_string_value(name));
    json_decref(name);
}

/* Writes one batch of `changes`, starting at index `*next`, and advances `*next` past the batch. */
static enum err write_replication_batch(const json_t *changes, size_t *next, struct buf *to)
{
    struct writer w = writer_of(to);
    write_raw(&w, BYTES_LITERAL("{\"replicationList\":["));
    for (size_t i = 0;
         *next < json_array_size(changes) && i < BATCH_CHANGES && to->len < BATCH_FULL; i++) {
        write_raw(&w, i > 0 ? BYTES_LITERAL(",") : BYTES_LITERAL(""));
        if (json_in_write(json_array_get(changes, (*next)++), to) != ERR_OK) {
            return ERR_TOO_LARGE;
        }
    }
    write_raw(&w, BYTES_LITERAL("]}"));
    return w.err;
}

static enum err send_replication_batch(struct eureka_import *self, size_t *next, json_t *seen,
                                       struct err_note *note)
{
    size_t first = *next;
    struct http_reply reply = {.status = 0};
    json_t *answer = NULL;
    struct buf body;
    buf_init(&body, BATCH_MAX);
    enum err err = write_replication_batch(self->changes, next, &body);
    if (err == ERR_OK) {
        err = client_try(&self->import.work.client, HTTP1_METHOD_POST,
                         BYTES_LITERAL(EUREKA_IMPORT_PATH), buf_bytes(&body), &reply, note);
    } else {
        err = err_note_set(note, err, "an instance is too large to import: the limit is %d MiB",
                           BATCH_MAX / (1024 * 1024));
    }
    if (err == ERR_OK &&
        (reply.status != 200 || client_parse(buf_bytes(&reply.body), &answer) != ERR_OK)) {
        char shown[CLI_SHOWN_MAX];
        err =
            err_note_set(note, ERR_DENIED, "%s: status %u: %s", self->import.work.client.addr_text,
                         reply.status, cli_dump_shown(buf_bytes(&reply.body), shown));
    }
    for (size_t i = first; err == ERR_OK && i < *next; i++) {
        handle_replication_result(
            self, json_array_get(self->changes, i),
            json_array_get(json_object_get(answer, "responseList"), i - first), seen);
    }
    json_decref(answer);
    http_reply_done(&reply);
    buf_done(&body);
    return err;
}

static enum err run_import_round(struct cli_import *import, struct err_note *note)
{
    struct eureka_import *self = CONTAINER_OF(import, struct eureka_import, import);
    json_t *list = NULL;
    TRY(fetch_application_list(self, &list, note));
    self->import.round = (struct cli_import_round){.pause_ms = PAUSE_MAX_MS};
    json_t *seen = plan_replication_actions(self, list);
    enum err err = ERR_OK;
    for (size_t next = 0; err == ERR_OK && next < json_array_size(self->changes);) {
        err = send_replication_batch(self, &next, seen, note);
    }
    json_decref(err == ERR_OK ? self->known : seen);
    self->known = err == ERR_OK ? seen : self->known;
    (void)json_array_clear(self->changes);
    json_decref(list);
    return err;
}

/* Without the import, nothing ends a copied override when its instance restarts. */
static void warn_of_remaining_overrides(struct eureka_import *self)
{
    for (void *at = json_object_iter(self->known); at != NULL;
         at = json_object_iter_next(self->known, at)) {
        const json_t *about = json_object_iter_value(at);
        char app[CLI_SHOWN_MAX];
        char id[CLI_SHOWN_MAX];
        if (is_drained(about)) {
            (void)client_fail(&self->import.work.client, CLIENT_OK,
                              "%s/%s was copied with the override %s, and keeps it if it restarts "
                              "here; keep \"--follow\" running while you move drained instances",
                              cli_dump_shown(bytes_of_str(client_text(about, "app")), app),
                              cli_dump_shown(bytes_of_str(client_text(about, "id")), id),
                              client_text(about, "override"));
        }
    }
}

int cli_import_eureka(const struct cli_work *work)
{
    struct eureka_import self = {.import = {.work = *work,
                                            .item_name = "instances",
                                            .json_key = "instances",
                                            .run_round = run_import_round}};
    struct err_note note = {{0}};
    if (eureka_server_parse(bytes_of_str(work->words.at[0]), &self.server, &note) != ERR_OK) {
        return cli_usage(work->call, "%s", note.text);
    }
    if (read_credentials_from_env(&self.server) != ERR_OK) {
        return cli_usage(
            work->call,
            "FLOTILLA_EUREKA_AUTH is too long: USER:PASSWORD can have at most %zu bytes",
            (sizeof(self.server.authorization) - sizeof("Basic ")) / 4 * 3);
    }
    self.known = json_object();
    self.changes = json_array();
    int code = cli_import_run(&self.import);
    warn_of_remaining_overrides(&self);
    json_decref(self.known);
    json_decref(self.changes);
    return code;
}
