/* Implements `flotilla volume capture` (ADR 0220).
 *
 * The instance is frozen from before the copy until the volume is committed, and its run ends only
 * when this command confirms that. Whenever this process dies, the instance therefore resumes with
 * its files, or the volume has all of its writes. */
#include "bytes/buf_local.h"
#include "file/file.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "level/level.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "process/process.h"
#include "rollout/rollout_stray.h"
#include "shim/exec.h"
#include "tunnel_client/tunnel_client.h"
#include "volume/volume.h"
#include "volume_cli/volume_cli.h"
#include "volume_group/volume_group.h"

#include <ctype.h>
#include <stdio.h>
#include <sys/socket.h>

enum {
    PIECE_MAX = 1024 * 1024,
    REPORT_POLL_MS = 50
};

struct capture {
    const struct cli_work *work;
    const char *directory; /* "" to copy only the databases */
    json_t *service;
    const json_t *instance;
    uint32_t node;
    char volume[VOLUME_GROUP_NAME_MAX]; /* the cluster-wide name */
    char target[VOLUME_DIRECTORY_MAX];
};

/* Below that level, the instances' reports lack their databases. */
static int require_feature_level(const struct client *client)
{
    json_t *status = cli_fleet_try_get(client, "/v1/flotilla/status");
    const uint64_t level = client_number(json_object_get(status, "level"), "level");
    json_decref(status);
    return level == 0 || level >= LEVEL_SIXTH
               ? CLIENT_OK
               : client_fail(client, CLIENT_FAILED,
                             "this command requires feature version 6: upgrade all nodes, then see "
                             "flotilla cluster members level");
}

static int choose_instance(struct capture *c)
{
    const char *name = c->work->words.at[0];
    bool is_instance = false;
    size_t count = 0;
    CLIENT_TRY(cli_fleet_get_service_or_instance(c->work, name, &c->service, &is_instance));
    JSON_IN_FOREACH (one, json_object_get(c->service, "instances")) {
        if (json_object_get(one, CLI_STRAY_DATABASES) != NULL &&
            (is_instance ? cli_fleet_field_is(one, "id", name)
                         : cli_fleet_field_is(one, "wish", "serving"))) {
            c->instance = one;
            count++;
        }
    }
    c->node = (uint32_t)client_number(c->instance, "node_id");
    if (count != 1) {
        return client_fail(&c->work->client, CLIENT_FAILED,
                           count == 0 ? "%s has no data outside volumes"
                                      : "several instances of %s have their own data: name "
                                        "one of the instances that flotilla status lists",
                           name);
    }
    return cli_fleet_field_is_truthy(c->instance, "captured_volume")
               ? client_fail(&c->work->client, CLIENT_FAILED,
                             "the data of %s is in the volume %s already: deploy a release "
                             "that uses it",
                             name, client_text(c->instance, "captured_volume"))
               : CLIENT_OK;
}

/* True if `entry` summarizes many stray files, and some of them can be in `directory`. */
static bool may_include_directory(struct bytes entry, const char *directory)
{
    const struct bytes beginning = bytes_of(entry.data, bytes_find(entry, '*'));
    return (beginning.len < entry.len || rollout_stray_is_directory(entry)) &&
           directory[0] != '\0' && bytes_has_prefix(bytes_of_str(directory), beginning);
}

/* The instance ends with the capture, so no second one can save the remaining files. */
static int review_files(const struct capture *c)
{
    const bool has_database =
        json_array_size(json_object_get(c->instance, CLI_STRAY_DATABASES)) > 0;
    const char *left = NULL;
    const char *content_left = NULL;
    bool copies = has_database;
    JSON_IN_FOREACH (path, json_object_get(c->instance, CLI_STRAY_FILES)) {
        const bool is_copied =
            c->directory[0] != '\0' &&
            manifest_disposable_covers(bytes_of_str(c->directory), json_in_text(path));
        copies |= is_copied || may_include_directory(json_in_text(path), c->directory);
        left = left != NULL || is_copied ? left : json_string_value(path);
        if (!is_copied && rollout_stray_is_user_content(json_in_text(path))) {
            content_left = json_string_value(path);
        }
    }
    if (!copies) {
        return client_fail(&c->work->client, CLIENT_FAILED,
                           "%s has files such as %s: name their directory as the last argument",
                           client_text(c->instance, "id"), left);
    }
    if (content_left != NULL && !fleet_options(c->work)->force) {
        return client_fail(&c->work->client, CLIENT_FAILED,
                           "files such as %s would not be copied, and would be lost: name a "
                           "directory that has all the data, or pass --force",
                           content_left);
    }
    return left == NULL ? CLIENT_OK
                        : client_fail(&c->work->client, CLIENT_OK,
                                      "warning: files such as %s are not copied, and will be lost; "
                                      "to keep them, name a directory that has all the data",
                                      left);
}

static int require_new_volume(const struct capture *c)
{
    json_t *answer = NULL;
    CLIENT_TRY(cli_fleet_get(&c->work->client, CLI_VOLUMES, &answer));
    const bool has_data =
        cli_fleet_field_is_truthy(cli_volume_find(answer, c->volume), "directory");
    json_decref(answer);
    return has_data ? client_fail(&c->work->client, CLIENT_FAILED,
                                  "the volume %s exists, and is never overwritten: choose another "
                                  "name, or delete it with flotilla volume rm",
                                  c->volume)
                    : CLIENT_OK;
}

static int post_action(const struct capture *c, const char *action)
{
    char target[2 * CLI_FLEET_PATH_MAX];
    (void)snprintf(target, sizeof(target), CLI_VOLUMES "/%s/%s?node=%u&directory=%s&project=%s",
                   c->volume, action, c->node, c->target, client_text(c->service, "project"));
    return client_do(&c->work->client, HTTP1_METHOD_POST, bytes_of_str(target), bytes_of(NULL, 0));
}

/* Replaces the contents of `piece`. Returns false if the stream has broken off. */
static bool receive_piece(int from, struct buf *piece)
{
    uint8_t head[sizeof(uint32_t)];
    buf_clear(piece);
    if (recv(from, head, sizeof(head), MSG_WAITALL) != sizeof(head) ||
        buf_reserve(piece, get_u32(head)) != ERR_OK) {
        return false;
    }
    piece->len = get_u32(head);
    return piece->len == 0 ||
           recv(from, piece->data, piece->len, MSG_WAITALL) == (ssize_t)piece->len;
}

static int fill_target(const struct capture *c, int from)
{
    const struct client *client = &c->work->client;
    char argument[VOLUME_DIRECTORY_MAX + 16];
    struct tunnel_client *sink = NULL;
    BUF_LOCAL(piece, PIECE_MAX);
    (void)snprintf(argument, sizeof(argument), "restore %s", c->target);
    CLIENT_TRY(tunnel_client_open(client, c->node, "volume", bytes_of_str(argument), &sink));
    bool is_open = true;
    while ((is_open = receive_piece(from, &piece)) && piece.len > 0) {
        if (file_write_fd(tunnel_client_fd(sink), buf_bytes(&piece)) != ERR_OK) {
            (void)tunnel_client_finish(sink);
            return CLIENT_FAILED;
        }
    }
    is_open = is_open && receive_piece(from, &piece);
    if (is_open && piece.len == 0) {
        return tunnel_client_finish(sink);
    }
    tunnel_client_abort(sink);
    text_hide_controls(piece.data, is_open ? piece.len : 0);
    return client_fail(client, CLIENT_FAILED, "nothing was copied: %.*s",
                       BYTES_PRINT(is_open
                                       ? buf_bytes(&piece)
                                       : BYTES_LITERAL("the connection to the instance ended")));
}

/* After "begin", any use of the volume makes "commit" fail, so the second check leaves no gap. */
static int copy_and_commit(const struct capture *c, struct tunnel_client **ret_source)
{
    BUF_LOCAL(argument, SIZE_MAX);
    struct writer w = writer_of(&argument);
    write_blob(&w, bytes_of_str(client_text(c->instance, "id")));
    write_blob(&w, bytes_of_str(c->volume));
    write_blob(&w, bytes_of_str(c->directory));
    CLIENT_TRY(require_new_volume(c));
    CLIENT_TRY(tunnel_client_open(&c->work->client, c->node, CAPTURE_TUNNEL_KIND,
                                  buf_bytes(&argument), ret_source));
    CLIENT_TRY(fill_target(c, tunnel_client_fd(*ret_source)));
    return post_action(c, "commit");
}

/* The cluster accepts the next release once it has the instance's report. */
static int await_end_of_run(struct capture *c)
{
    char path[CLI_FLEET_PATH_MAX];
    CLIENT_TRY(cli_fleet_service_path(c->work, client_text(c->service, "name"), "", path));
    for (uint64_t ms = 0; ms < c->work->client.timeout_s * 1000; ms += REPORT_POLL_MS) {
        json_t *service = cli_fleet_try_get(&c->work->client, path);
        bool has_ended = false;
        JSON_IN_FOREACH (one, json_object_get(service, "instances")) {
            has_ended |= cli_fleet_field_is(one, "captured_volume", c->volume);
        }
        json_decref(service);
        if (has_ended) {
            return CLIENT_OK;
        }
        cli_pause_ms(REPORT_POLL_MS);
    }
    (void)client_fail(&c->work->client, CLIENT_FAILED,
                      "the volume %s has a copy, but the instance may have written more since",
                      c->volume);
    return client_next(CLIENT_FAILED, "if flotilla status still lists the data, repeat this "
                                      "command with another volume");
}

static bool is_container(const struct capture *c)
{
    char path[2 * CLI_FLEET_PATH_MAX];
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s/releases/%u",
                   client_text(c->service, "name"), cli_fleet_uint_field(c->instance, "release"));
    json_t *release = cli_fleet_try_get(&c->work->client, path);
    const bool has_image =
        json_array_size(json_object_get(json_object_get(release, "file"), "image_blobs")) > 0;
    json_decref(release);
    return has_image;
}

static void print_link_command(const struct capture *c, const char *variable, const char *path)
{
    const char *slash = strrchr(path, '/');
    const int parent_len = slash != NULL ? (int)(slash - path) + 1 : 0;
    cli_fleet_print(c->work, "  mkdir -p \"%.*s.\" && ln -sfn \"$%s/%s\" \"%s\" &&", parent_len,
                    path, variable, c->directory[0] != '\0' ? "." : path + parent_len, path);
}

static void print_next_steps(const struct capture *c)
{
    const struct cli_work *work = c->work;
    const char *name = work->words.at[1];
    const bool has_image = is_container(c);
    char variable[sizeof("VOLUME_") + MANIFEST_NAME_MAX];
    (void)snprintf(variable, sizeof(variable), "VOLUME_%.*s",
                   BYTES_PRINT(manifest_strip_project(
                       bytes_of_str(client_text(c->service, "project")), bytes_of_str(c->volume))));
    for (char *at = variable; *at != '\0'; at++) {
        *at = (char)(*at == '-' ? '_' : toupper(*at));
    }
    cli_fleet_print(work,
                    "Copied the data into the volume %s. %s is down until you add that and deploy:",
                    c->volume, client_text(c->service, "name"));
    if (c->directory[0] != '\0' && (has_image || strchr("/$", c->directory[0]) == NULL)) {
        cli_fleet_print(work, "  volumes: [\"%s:%s\"]", name, c->directory);
        if (!has_image) {
            cli_fleet_print(work, "If \"writable\" lists that directory, remove it there.");
        }
        return;
    }
    cli_fleet_print(work, "  volumes: [\"%s%s%s\"]", name, has_image ? ":/mnt/" : "",
                    has_image ? name : "");
    cli_fleet_print(
        work,
        "Either configure the program to use the data in $%s, or begin \"run\" with:", variable);
    if (c->directory[0] != '\0') {
        print_link_command(c, variable, c->directory);
        return;
    }
    JSON_IN_FOREACH (path, json_object_get(c->instance, CLI_STRAY_DATABASES)) {
        print_link_command(c, variable, json_string_value(path));
    }
}

static int capture_databases(struct capture *c)
{
    const struct cli_work *work = c->work;
    struct tunnel_client *source = NULL;
    uint64_t id = 0;
    CLIENT_TRY(require_feature_level(&work->client));
    CLIENT_TRY(choose_instance(c));
    const struct manifest owner = {.project = bytes_of_str(client_text(c->service, "project"))};
    (void)volume_group_cluster_name(&owner, bytes_of_str(work->words.at[1]), c->volume);
    if (manifest_validate_name(bytes_of_str(c->volume)) != NULL) {
        return cli_usage(work->call, "invalid volume name \"%s\": use a-z, 0-9 and hyphens",
                         c->volume);
    }
    CLIENT_TRY(require_new_volume(c));
    CLIENT_TRY(review_files(c));
    CLIENT_TRY(cli_confirm(work, "Copy the data of %s, and keep it down until the next release?",
                           client_text(c->instance, "id")));
    process_random(&id, sizeof(id));
    (void)volume_directory_name(bytes_of_str(c->volume), id | 1, c->target);
    CLIENT_TRY(post_action(c, "begin"));
    if (copy_and_commit(c, &source) != CLIENT_OK) {
        if (source != NULL) {
            tunnel_client_abort(source);
        }
        (void)post_action(c, "abort");
        return CLIENT_FAILED;
    }
    (void)send(tunnel_client_fd(source), "y", 1, MSG_NOSIGNAL);
    (void)tunnel_client_finish(source); /* only the report tells whether the byte has arrived */
    CLIENT_TRY(await_end_of_run(c));
    print_next_steps(c);
    json_t *result = json_pack("{s:s,s:O}", "volume", c->volume, "databases",
                               json_object_get(c->instance, CLI_STRAY_DATABASES));
    const int code = work->options.json ? client_print_json(&work->client, result) : CLIENT_OK;
    json_decref(result);
    return code;
}

int volume_capture(const struct cli_work *work)
{
    struct capture c = {.work = work, .directory = work->words.count > 2 ? work->words.at[2] : ""};
    if (work->words.count > 2 && (manifest_validate_disposable(bytes_of_str(c.directory)) != NULL ||
                                  strchr(c.directory, '*') != NULL)) {
        return cli_usage(work->call,
                         "invalid directory \"%s\": write it as flotilla status does, without a "
                         "trailing slash",
                         c.directory);
    }
    CLIENT_TRY(cli_fleet_resolve_service_to_change(work));
    const int code = capture_databases(&c);
    json_decref(c.service);
    return code;
}
