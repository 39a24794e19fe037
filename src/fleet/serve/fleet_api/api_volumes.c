/* Implements the API endpoints for volumes. Their contents travel through tunnels (tunnel.h).
 *
 *   GET    volumes                                  all volumes, with their nodes and services
 *   POST   volumes/NAME/begin, commit, abort        ?node=ID&directory=NAME-ID; see fleet_volume.h.
 *                                                   ?project=NAME is the owner of a new volume
 *   POST   volumes/NAME/switch                      likewise; the body lists further volumes
 *   DELETE volumes/NAME                             ?keep keeps the data; ?purge deletes kept data
 *   DELETE volumes/SERVICE/DIRECTORY                an anonymous volume; see fleet_anonymous.h */
#include "clk/clk_now.h"
#include "fleet/fleet_anonymous.h"
#include "fleet/fleet_environment.h"
#include "fleet/fleet_volume.h"
#include "fleet/fleet_volume_backup.h"
#include "fleet_api/api_fleet.h"
#include "level/level.h"
#include "member/member.h"
#include "text/text.h"
#include "volume/volume.h"
#include "web/web_json.h"

struct volumes_render_context {
    const struct api_fleet_render_params *page;
    struct buf
        /* array of struct fleet_service_volume_claim, with one element per service and volume */
        users;
};

static struct fleet_service_volume_claim *volume_user_at(const struct volumes_render_context *all,
                                                         size_t offset)
{
    return (struct fleet_service_volume_claim *)(void *)(all->users.data + offset);
}

static enum err add_volume_user(void *context, const struct fleet_service_volume_claim *user)
{
    struct volumes_render_context *all = context;
    for (size_t at = all->users.len; at > 0; at -= sizeof(*user)) {
        struct fleet_service_volume_claim *known = volume_user_at(all, at - sizeof(*user));
        if (!bytes_eq(known->service, user->service)) {
            break;
        }
        if (bytes_eq(known->volume, user->volume)) {
            known->is_wanted = known->is_wanted || user->is_wanted;
            known->is_running = known->is_running || user->is_running;
            known->is_paused = known->is_paused || user->is_paused;
            known->skips_backup = known->skips_backup && user->skips_backup;
            known->is_read_only = known->is_read_only && user->is_read_only;
            return ERR_OK;
        }
    }
    return buf_append(&all->users, bytes_of(user, sizeof(*user)));
}

static void render_volume_services(const struct volumes_render_context *all, struct bytes volume)
{
    struct json_out *out = all->page->out;
    const struct fleet_service_volume_claim *member = NULL;
    json_out_field_array(out, "services");
    for (size_t at = 0; at < all->users.len; at += sizeof(struct fleet_service_volume_claim)) {
        const struct fleet_service_volume_claim *user = volume_user_at(all, at);
        if (bytes_eq(user->volume, volume)) {
            member = user->replica_group.len > 0 ? user : member;
            json_out_object(out);
            json_out_field_bytes(out, "name", user->service);
            json_out_field_bool(out, "enabled", user->is_wanted);
            json_out_field_bool(out, "running", user->is_running);
            if (user->is_paused) {
                json_out_field_bool(out, "paused", true);
            }
            if (user->archives_wal) {
                json_out_field_bool(out, "archives_wal", true);
            }
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
    if (member != NULL) {
        json_out_field_bytes(out, "replica_group", member->replica_group);
        json_out_field_bytes(out, "replica_member", member->service);
    }
}

static enum err find_volume_owner(const struct volumes_render_context *all, struct bytes volume,
                                  struct bytes *ret_project)
{
    TRY(fleet_get_volume_owner(all->page->txn, volume, BYTES_LITERAL(""), ret_project));
    for (size_t at = 0; at < all->users.len && ret_project->len == 0;
         at += sizeof(struct fleet_service_volume_claim)) {
        const struct fleet_service_volume_claim *user = volume_user_at(all, at);
        if (bytes_eq(user->volume, volume)) {
            TRY(fleet_get_volume_owner(all->page->txn, volume, user->service, ret_project));
        }
    }
    return ERR_OK;
}

/* Renders a FLEET_VOLUME or FLEET_KEPT row. */
static enum err render_volume(void *context, const struct fleet_row *row)
{
    const struct volumes_render_context *all = context;
    const bool is_kept = row->kind == FLEET_KEPT;
    const struct fleet_volume *volume =
        is_kept
            ? &(struct fleet_volume){.home = row->kept.directory, .created_ms = row->kept.kept_ms}
            : &row->volume;
    struct json_out *out = all->page->out;
    struct member member;
    char text[VOLUME_DIRECTORY_MAX];
    struct bytes project;
    TRY(find_volume_owner(all, row->name, &project));
    if (!api_fleet_page_shows_project(all->page, project)) {
        return ERR_OK;
    }
    enum err err = member_get(all->page->txn, volume->home.node, &member);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    json_out_object(out);
    json_out_field_bytes(out, "name", row->name);
    if (project.len > 0) {
        json_out_field_bytes(out, "project", project);
    }
    json_out_field_u64(out, "node_id", volume->home.node);
    json_out_field_bytes(out, "node", err == ERR_OK ? member.name : BYTES_LITERAL(""));
    json_out_field_str(out, "state",
                       err != ERR_OK || member_is_gone(&member) ? "node_removed"
                       : member.state != MEMBER_ALIVE           ? "node_unreachable"
                       : volume->next.id != 0                   ? "copying"
                       : volume->home.id == 0                   ? "creating"
                                                                : "ready");
    json_out_field_bytes(out, "directory",
                         volume->home.id != 0
                             ? volume_directory_name(row->name, volume->home.id, text)
                             : BYTES_LITERAL(""));
    text_utc(clk_meta_date(volume->created_ms), text);
    json_out_field_str(out, "made", text);
    if (is_kept) {
        text_utc(clk_meta_date(row->kept.kept_ms + FLEET_KEPT_MS), text);
        json_out_field_str(out, "expires", text);
        json_out_field_u64(out, "group", row->kept.kept_ms);
    }
    render_volume_services(all, row->name);
    TRY(api_fleet_render_volume_backup(
        all->page, row->name, volume->home.node, clk_meta_date(volume->created_ms),
        fleet_volume_skips_backup(buf_bytes(&all->users), row->name) ||
            fleet_volume_is_of_preview(all->page->txn, row->name)));
    json_out_object_end(out);
    return ERR_OK;
}

enum err api_fleet_render_volumes(const struct api_fleet_render_params *page)
{
    struct volumes_render_context all = {.page = page};
    buf_init(&all.users, SIZE_MAX);
    json_out_field_array(page->out, "volumes");
    enum err err = fleet_each_volume_user(page->txn, add_volume_user, &all);
    if (err == ERR_OK) {
        err = fleet_each_row(page->txn, FLEET_VOLUME, BYTES_LITERAL(""), render_volume, &all);
    }
    json_out_array_end(page->out);
    uint32_t level = 0;
    err = err == ERR_OK ? level_read_active(page->txn, &level) : err;
    if (err == ERR_OK && level >= LEVEL_FIFTH) {
        json_out_field_array(page->out, "kept_volumes");
        err = fleet_each_row(page->txn, FLEET_KEPT, BYTES_LITERAL(""), render_volume, &all);
        json_out_array_end(page->out);
    }
    buf_done(&all.users);
    return err == ERR_OK ? api_fleet_render_anonymous_volumes(page) : err;
}

static bool parse_directory_params(const struct web_ask *request, struct bytes name,
                                   struct fleet_volume_directory *ret_directory)
{
    struct bytes node_text;
    struct bytes directory;
    uint64_t node = 0;
    if (!web_param(request, "node", &node_text) || text_parse_u64(node_text, &node) != ERR_OK ||
        node == 0 || node > MEMBER_COUNT_MAX || !web_param(request, "directory", &directory)) {
        return false;
    }
    *ret_directory =
        (struct fleet_volume_directory){(uint32_t)node, volume_directory_id(name, directory)};
    return ret_directory->id != 0;
}

static void propose_volume_command(const struct web_ask *request, enum fleet_volume_operation verb,
                                   struct bytes name, struct fleet_volume_directory directory)
{
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, FLEET_VOLUME_COMMAND_MAX);
        write->done = web_answer_index;
        write->refused = api_fleet_reject;
        enum err err = fleet_volume_encode(verb, name, directory, &body);
        const struct bytes project = api_fleet_project_of_new_volume(request, name);
        const bool has_owner = verb == FLEET_VOLUME_BEGIN && project.len > 0 &&
                               node_level(request->frontend->web->node) >= LEVEL_FIFTH;
        struct writer w = {&body, err};
        if (has_owner) {
            write_blob(&w, project);
        }
        web_write_start(write, w.err, has_owner ? FLEET_CMD_VOLUME_OF_PROJECT : FLEET_CMD_VOLUME,
                        buf_bytes(&body));
        buf_done(&body);
    }
}

/* Proposes a VOLUMES command, whose encoding has ended with `err`. */
static void propose_volumes_command(const struct web_ask *request, enum err err, struct bytes body)
{
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        write->done = web_answer_index;
        write->refused = api_fleet_reject;
        web_write_start(write, err, FLEET_CMD_VOLUMES, body);
    }
}

static void remove_volume(const struct web_ask *request, struct bytes name)
{
    const bool purges = web_flag(request, "purge");
    const struct fleet_volume_directory none = {0};
    if (node_level(request->frontend->web->node) < LEVEL_FIFTH ||
        !(purges || web_flag(request, "keep"))) {
        propose_volume_command(request, FLEET_VOLUME_REMOVE, name, none);
        return;
    }
    struct buf body;
    buf_init(&body, FLEET_VOLUME_COMMAND_MAX);
    const enum err err = fleet_volumes_encode(purges ? FLEET_VOLUMES_PURGE : FLEET_VOLUMES_RETIRE,
                                              name, none, &body);
    propose_volumes_command(request, err, buf_bytes(&body));
    buf_done(&body);
}

/* Adds the volumes in the request's body to a SWITCH. Returns false if that has ended the request,
 * or if its handler runs again later. */
static bool add_further_volumes(const struct web_ask *request, struct buf *command)
{
    const struct bytes text = request->http->body;
    struct err_note note = {{0}};
    json_t *list = NULL;
    bool is_valid =
        web_json_parse(text.len > 0 ? text : BYTES_LITERAL("[]"), &list, &note) == ERR_OK &&
        json_is_array(list) && json_array_size(list) < FLEET_SWITCHED_VOLUMES_MAX;
    bool is_denied = false;
    for (size_t i = 0; is_valid && !is_denied && i < json_array_size(list); i++) {
        struct bytes name = BYTES_LITERAL("");
        struct bytes directory = BYTES_LITERAL("");
        struct fleet_volume_directory target = {0};
        const struct web_field fields[] = {{"name", WEB_STRING, &name},
                                           {"node", WEB_COUNT, &target.node},
                                           {"directory", WEB_STRING, &directory}};
        is_valid = web_json_fields_only(json_array_get(list, i), fields, COUNT_OF(fields), &note) ==
                       ERR_OK &&
                   manifest_validate_name(name) == NULL;
        target.id = is_valid ? volume_directory_id(name, directory) : 0;
        is_valid = target.id != 0 &&
                   fleet_volumes_encode(FLEET_VOLUMES_SWITCH, name, target, command) == ERR_OK;
        is_denied = is_valid && api_fleet_guard_volume(request, name);
    }
    json_decref(list);
    if (!is_valid) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "expected a list of objects with \"name\", \"node\" and \"directory\"; one "
                   "restore has a limit of %d volumes",
                   FLEET_SWITCHED_VOLUMES_MAX);
    }
    return is_valid && !is_denied;
}

static void switch_volumes(const struct web_ask *request, struct bytes name,
                           struct fleet_volume_directory directory)
{
    struct buf body;
    buf_init(&body, (size_t)FLEET_SWITCHED_VOLUMES_MAX * FLEET_VOLUME_COMMAND_MAX);
    const enum err err = fleet_volumes_encode(FLEET_VOLUMES_SWITCH, name, directory, &body);
    if (add_further_volumes(request, &body)) {
        propose_volumes_command(request, err, buf_bytes(&body));
    }
    buf_done(&body);
}

static void remove_anonymous_volume(const struct web_ask *request, struct bytes service,
                                    uint64_t id)
{
    if (api_fleet_guard_service(request, service, false)) {
        return;
    }
    if (node_level(request->frontend->web->node) < LEVEL_FOURTH) {
        web_refuse(request->frontend, request->http, ERR_UNSUPPORTED, WEB_NOT_YET);
        return;
    }
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, FLEET_ANONYMOUS_COMMAND_MAX);
        write->done = web_answer_index;
        write->refused = api_fleet_reject;
        enum err err = fleet_anonymous_remove_encode(service, id, &body);
        web_write_start(write, err, FLEET_CMD_ANONYMOUS, buf_bytes(&body));
        buf_done(&body);
    }
}

void api_volume_change(const struct web_ask *request)
{
    struct bytes action = request->rest;
    const struct bytes name = api_fleet_pop_segment(&action);
    const bool switches = bytes_eq_str(action, "switch");
    const enum fleet_volume_operation verb = bytes_eq_str(action, "begin") ? FLEET_VOLUME_BEGIN
                                             : switches || bytes_eq_str(action, "commit")
                                                 ? FLEET_VOLUME_COMMIT
                                             : bytes_eq_str(action, "abort") ? FLEET_VOLUME_ABORT
                                                                             : FLEET_VOLUME_REMOVE;
    const bool removes = verb == FLEET_VOLUME_REMOVE;
    struct fleet_volume_directory directory = {0};
    if (request->http->method == HTTP1_METHOD_DELETE && manifest_validate_name(name) == NULL &&
        volume_directory_id(name, action) != 0) {
        remove_anonymous_volume(request, name, volume_directory_id(name, action));
    } else if (manifest_validate_name(name) != NULL || (removes && action.len > 0)) {
        web_refuse_path(request->frontend, request->http);
    } else if (removes != (request->http->method == HTTP1_METHOD_DELETE)) {
        web_refuse_method(request->frontend, request->http, removes ? "DELETE" : "POST");
    } else if (node_level(request->frontend->web->node) < (switches ? LEVEL_FIFTH : LEVEL_THIRD)) {
        web_refuse(request->frontend, request->http, ERR_UNSUPPORTED, WEB_NOT_YET);
    } else if (!removes && !parse_directory_params(request, name, &directory)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "expected ?node=ID&directory=%.*s-ID, with 16 hexadecimal digits as the "
                   "directory's ID",
                   BYTES_PRINT(name));
    } else if (api_fleet_guard_volume(request, name)) {
        return;
    } else if (switches) {
        switch_volumes(request, name, directory);
    } else if (removes) {
        remove_volume(request, name);
    } else {
        propose_volume_command(request, verb, name, directory);
    }
}
