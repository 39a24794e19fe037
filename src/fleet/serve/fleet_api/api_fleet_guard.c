/* Applies the rules that narrow fleet = "write" (ADR 0176).
 *
 * A release is protected from a token if a rule denies its service or its `user`. The token can
 * then neither run programs in it, nor read, change or take over its volumes and secrets. A service
 * that a rule denies cannot be controlled in any way.
 *
 * A token that is confined to some projects (ADR 0177) is denied every other service, every volume
 * and secret outside those projects, and every `user`. */
#include "access/access_needs.h"
#include "fleet/fleet_project.h"
#include "fleet/fleet_rollback.h"
#include "fleet/fleet_volume.h"
#include "fleet_api/api_fleet.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "project_scope/project_scope.h"
#include "secret_store/secret_store.h"
#include "text/text.h"

#define ALL_NAMES BYTES_LITERAL("")

/* The volumes and secrets of one release. */
struct release_data {
    struct manifest manifest;
    struct bytes pins; /* as in fleet_release.secrets */
};

/* One check. Its slices of rows are valid only inside the read. */
struct guard {
    const struct web_ask *request;
    const struct access_holder *caller;
    bool is_confined;
    struct table_txn *txn;
    struct arena arena;
    /* What the request concerns. */
    struct bytes service;
    uint32_t number; /* of an instance, or of the release that a rollback asks for */
    bool runs_input;
    struct bytes volume;
    struct bytes secret;
    bool creates_volume;
    struct bytes owner; /* a project */
    bool has_isolated_owner;
    const struct fleet_release *restored;
    const struct release_data *wanted;
    struct release_data granted; /* the newest release of the service that `wanted` is for */
    struct err_note denial;
};

/* ---- rules ----------------------------------------------------------------------------------- */

bool api_fleet_is_project_denied(const struct web_ask *request, struct bytes project,
                                 enum access_level level)
{
    const struct access_holder *caller = web_caller(request->http);
    if (web_is_confined_to_projects(request)) {
        return project.len == 0 || !access_may(caller, ACCESS_PROJECT, level, project);
    }
    return caller != NULL && project.len > 0 &&
           access_has_explicit_deny_rule(caller, ACCESS_PROJECT, project);
}

/* A job or worker that may not register its name has only the name in common with a rule. */
bool api_fleet_is_service_denied(const struct web_ask *request, struct table_txn *txn,
                                 struct bytes name)
{
    const struct access_holder *caller = web_caller(request->http);
    struct fleet_membership service = {.project = BYTES_LITERAL("")};
    const bool exists = fleet_get_membership(txn, name, &service) == ERR_OK;
    return api_fleet_is_project_denied(request, service.project, ACCESS_WRITE) ||
           (caller != NULL && access_has_explicit_deny_rule(caller, ACCESS_SERVICE, name) &&
            (!exists || !manifest_row_has(service.manifest,
                                          offsetof(struct manifest, withhold_registration), NULL)));
}

static bool is_service_denied(const struct guard *guard, struct bytes name)
{
    return api_fleet_is_service_denied(guard->request, guard->txn, name);
}

static bool is_user_denied(const struct guard *guard, struct bytes user)
{
    return user.len > 0 && (guard->is_confined ||
                            access_has_explicit_deny_rule(guard->caller, ACCESS_HOST_USER, user));
}

static bool has_denied_user(const struct guard *guard, struct bytes manifest,
                            struct bytes *ret_user)
{
    return manifest_row_has(manifest, offsetof(struct manifest, user), ret_user) &&
           is_user_denied(guard, *ret_user);
}

static enum err check_service(struct guard *guard, struct bytes name)
{
    return is_service_denied(guard, name)
               ? err_note_set(&guard->denial, ERR_DENIED, "the service %.*s", BYTES_PRINT(name))
               : ERR_OK;
}

static enum err check_project(struct guard *guard, struct bytes project, const char *kind,
                              struct bytes name)
{
    return api_fleet_is_project_denied(guard->request, project, ACCESS_WRITE)
               ? err_note_set(&guard->denial, ERR_DENIED, "the %s %.*s", kind, BYTES_PRINT(name))
               : ERR_OK;
}

static enum err check_user(struct guard *guard, struct bytes name, struct bytes manifest)
{
    struct bytes user;
    return has_denied_user(guard, manifest, &user)
               ? err_note_set(&guard->denial, ERR_DENIED,
                              "the host_user %.*s, which the key \"user\" of %.*s names",
                              BYTES_PRINT(user), BYTES_PRINT(name))
               : ERR_OK;
}

/* ---- services and instances ------------------------------------------------------------------ */

static enum err check_user_of_current_release(void *context, const struct fleet_row *row)
{
    return row->release.phase <= FLEET_STABLE
               ? check_user(context, row->name, row->release.manifest)
               : ERR_OK;
}

static enum err check_action(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    guard->txn = txn;
    TRY(check_service(guard, guard->service));
    return guard->runs_input ? fleet_each_row(txn, FLEET_RELEASE, guard->service,
                                              check_user_of_current_release, guard)
                             : ERR_OK;
}

static enum err check_exec(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    struct fleet_row row;
    guard->txn = txn;
    TRY(check_service(guard, guard->service));
    TRY(fleet_get_row(txn, FLEET_INSTANCE, guard->service, guard->number, &row));
    TRY(fleet_get_row(txn, FLEET_RELEASE, guard->service, row.instance.release, &row));
    return check_user(guard, guard->service, row.release.manifest);
}

/* ---- volumes and secrets --------------------------------------------------------------------- */

static bool has_volume(const struct release_data *release, struct bytes name)
{
    for (uint32_t i = 0; i < release->manifest.volumes.count; i++) {
        if (bytes_eq(manifest_volume_at(&release->manifest, i).name, name)) {
            return true;
        }
    }
    return false;
}

static bool has_secret(const struct release_data *release, struct bytes path)
{
    return secret_reference_pinned_version(release->pins, path) != 0;
}

static bool has_need(const struct release_data *release, struct bytes entry)
{
    for (uint32_t i = 0; i < release->manifest.needs.count; i++) {
        if (bytes_eq_nocase(release->manifest.needs.at[i].name, entry)) {
            return true;
        }
    }
    return false;
}

/* Returns the volume of `other` that the request would reach, or an empty slice. */
static struct bytes find_common_volume(const struct guard *guard, const struct release_data *other)
{
    for (uint32_t i = 0; i < other->manifest.volumes.count; i++) {
        const struct bytes name = manifest_volume_at(&other->manifest, i).name;
        if (guard->wanted != NULL
                ? has_volume(guard->wanted, name) && !has_volume(&guard->granted, name)
                : bytes_eq(name, guard->volume)) {
            return name;
        }
    }
    return BYTES_LITERAL("");
}

/* Likewise, for a secret. */
static struct bytes find_common_secret(const struct guard *guard, const struct release_data *other)
{
    for (struct reader pins = reader_of(other->pins); reader_ok(&pins) && reader_left(&pins) > 0;) {
        const struct bytes path = read_blob(&pins, SECRET_STORE_PATH_MAX);
        (void)read_varint(&pins);
        if (guard->wanted != NULL
                ? has_secret(guard->wanted, path) && !has_secret(&guard->granted, path)
                : bytes_eq(path, guard->secret)) {
            return path;
        }
    }
    return BYTES_LITERAL("");
}

/* Likewise, for a stream. The other entries of `needs` require a permission of their own. */
static struct bytes find_common_stream(const struct guard *guard, const struct release_data *other)
{
    const struct shape_list *needs = &other->manifest.needs;
    for (uint32_t i = 0; guard->wanted != NULL && i < needs->count; i++) {
        const struct bytes entry = needs->at[i].name;
        if (bytes_has_prefix(entry, MANIFEST_QUEUE) && has_need(guard->wanted, entry) &&
            !has_need(&guard->granted, entry)) {
            return bytes_from(entry, MANIFEST_QUEUE.len);
        }
    }
    return BYTES_LITERAL("");
}

static enum err load_release_data(struct guard *guard, const struct fleet_release *release,
                                  struct release_data *ret_data)
{
    const char *reason = NULL;
    ret_data->pins = release->secrets;
    return manifest_load(release->manifest, &guard->arena, &ret_data->manifest, &reason);
}

static enum err check_data_of_release(void *context, const struct fleet_row *row)
{
    struct guard *guard = context;
    struct release_data other;
    struct bytes user;
    const bool is_denied = is_service_denied(guard, row->name);
    if (!is_denied && (row->release.phase > FLEET_STABLE ||
                       !has_denied_user(guard, row->release.manifest, &user))) {
        return ERR_OK;
    }
    TRY(load_release_data(guard, &row->release, &other));
    /* What the two projects share has been offered: project_scope has checked that. */
    if (guard->is_confined && is_denied && (other.manifest.isolated || guard->has_isolated_owner)) {
        return ERR_OK;
    }
    const struct bytes volume = find_common_volume(guard, &other);
    const struct bytes secret = find_common_secret(guard, &other);
    const struct bytes stream = is_denied ? find_common_stream(guard, &other) : BYTES_LITERAL("");
    if (volume.len + secret.len + stream.len == 0) {
        return ERR_OK;
    }
    if (check_service(guard, row->name) == ERR_OK) {
        (void)check_user(guard, row->name, row->release.manifest);
    }
    const struct err_note rule = guard->denial;
    return err_note_set(&guard->denial, ERR_DENIED, "%s, and that service uses the %s %.*s",
                        rule.text,
                        volume.len > 0   ? "volume"
                        : secret.len > 0 ? "secret"
                                         : "stream",
                        BYTES_PRINT(volume.len > 0   ? volume
                                    : secret.len > 0 ? secret
                                                     : stream));
}

struct bytes api_fleet_project_of_new_volume(const struct web_ask *request, struct bytes name)
{
    struct bytes project = BYTES_LITERAL("");
    if (web_param(request, "project", &project)) {
        const bool fits = manifest_validate_project_name(project) == NULL &&
                          manifest_strip_project(project, name).len < name.len;
        return fits ? project : BYTES_LITERAL("");
    }
    for (size_t len = 1; len < name.len && web_is_confined_to_projects(request); len++) {
        if (name.data[len] == '-' &&
            !api_fleet_is_project_denied(request, bytes_of(name.data, len), ACCESS_WRITE)) {
            return bytes_of(name.data, len);
        }
    }
    return project;
}

static enum err find_owner_among_users(void *context, const struct fleet_service_volume_claim *user)
{
    struct guard *guard = context;
    return guard->owner.len == 0 && bytes_eq(user->volume, guard->volume)
               ? fleet_get_volume_owner(guard->txn, user->volume, user->service, &guard->owner)
               : ERR_OK;
}

static enum err check_volume(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    struct fleet_row row;
    guard->txn = txn;
    /* An anonymous volume has the name of its service. */
    const bool is_service = fleet_get_row(txn, FLEET_SERVICE, guard->volume, 0, &row) == ERR_OK;
    TRY(is_service ? check_service(guard, guard->volume) : ERR_OK);
    TRY(fleet_get_volume_owner(txn, guard->volume, BYTES_LITERAL(""), &guard->owner));
    guard->has_isolated_owner = guard->owner.len > 0;
    TRY(fleet_each_volume_user(txn, find_owner_among_users, guard));
    const bool is_new = fleet_find_volume_name(txn, guard->volume) == ERR_NOT_FOUND;
    if (is_new && guard->owner.len == 0 && guard->creates_volume) {
        guard->owner = api_fleet_project_of_new_volume(guard->request, guard->volume);
    }
    if (!is_new || !is_service || guard->creates_volume) {
        TRY(check_project(guard, guard->owner, "volume", guard->volume));
    }
    return fleet_each_row(txn, FLEET_RELEASE, ALL_NAMES, check_data_of_release, guard);
}

static enum err check_secret(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    const size_t slash = bytes_find(guard->secret, '/');
    const struct bytes project =
        bytes_of(guard->secret.data, slash < guard->secret.len ? slash : 0);
    guard->txn = txn;
    TRY(check_project(guard, project, "secret", guard->secret));
    guard->has_isolated_owner = project_scope_find_isolated(txn, project) == ERR_EXISTS;
    return fleet_each_row(txn, FLEET_RELEASE, ALL_NAMES, check_data_of_release, guard);
}

static enum err check_project_of_file(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    (void)txn;
    return guard->owner.len > 0 ? check_project(guard, guard->owner, "project", guard->owner)
                                : check_project(guard, guard->owner, "services without the key",
                                                BYTES_LITERAL("\"project\""));
}

/* A service keeps the volumes, the secrets and the neighbor that its newest release has, unless
 * that release has a denied user. */
static enum err check_release(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    const struct manifest *m = &guard->wanted->manifest;
    struct bytes user;
    struct fleet_row row;
    guard->txn = txn;
    const enum err err = fleet_get_row(txn, FLEET_SERVICE, m->name, 0, &row);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK) {
        TRY(check_service(guard, m->name));
        TRY(fleet_get_row(txn, FLEET_RELEASE, m->name, row.service.last_release, &row));
        if (!has_denied_user(guard, row.release.manifest, &user)) {
            TRY(load_release_data(guard, &row.release, &guard->granted));
        }
    }
    if (is_user_denied(guard, m->user)) {
        return err_note_set(&guard->denial, ERR_DENIED,
                            "the host_user %.*s: remove the key \"user\", so that the service gets "
                            "a user of its own",
                            BYTES_PRINT(m->user));
    }
    if (m->sidecar_of.len > 0 && !bytes_eq(m->sidecar_of, guard->granted.manifest.sidecar_of) &&
        !guard->is_confined) {
        TRY(check_service(guard, m->sidecar_of));
    }
    guard->has_isolated_owner = m->isolated;
    return fleet_each_row(txn, FLEET_RELEASE, ALL_NAMES, check_data_of_release, guard);
}

static enum err check_restored_release(struct guard *guard, struct table_txn *txn,
                                       const struct fleet_release *release)
{
    struct release_data wanted;
    TRY(load_release_data(guard, release, &wanted));
    if (guard->is_confined) {
        struct fleet_membership service;
        struct err_note why = {"it is not isolated"};
        const struct bytes name = wanted.manifest.name;
        if (wanted.manifest.isolated
                ? project_scope_check_boundary(txn, &wanted.manifest, true, &why) != ERR_OK
                : fleet_get_membership(txn, name, &service) != ERR_OK || service.is_isolated) {
            return guard->number > 0
                       ? err_note_set(&guard->denial, ERR_DENIED, "release %u: %s", guard->number,
                                      why.text)
                       : err_note_set(&guard->denial, ERR_DENIED, "the earlier release of %.*s: %s",
                                      BYTES_PRINT(name), why.text);
        }
    }
    guard->wanted = &wanted;
    const enum err result = check_release(guard, txn);
    guard->wanted = NULL;
    return result;
}

static enum err check_project_rollback(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    return check_restored_release(guard, txn, guard->restored);
}

/* A rollback that only ends a rollout, or that will be rejected, brings nothing back. */
static enum err check_rollback(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    struct fleet_row row;
    const enum err err = fleet_find_rollback_target(txn, guard->service, guard->number, &row);
    if (err != ERR_OK || row.release.phase == FLEET_STABLE) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    guard->number = row.number;
    return check_restored_release(guard, txn, &row.release);
}

static enum err check_private_paths_stay(const struct manifest *from, const struct manifest *to,
                                         struct err_note *note)
{
    for (uint32_t i = 0; i < from->private_paths.count; i++) {
        const struct bytes path = from->private_paths.at[i].name;
        bool stays = false;
        for (uint32_t k = 0; k < to->private_paths.count; k++) {
            stays |= bytes_eq(path, to->private_paths.at[k].name);
        }
        if (!stays) {
            return err_note_set(note, ERR_CONFLICT,
                                "the rollback removes %.*s from \"private_paths\" of %.*s",
                                BYTES_PRINT(path), BYTES_PRINT(from->name));
        }
    }
    return ERR_OK;
}

enum err api_fleet_check_auth_stays(struct bytes running, struct bytes restored,
                                    struct err_note *note)
{
    struct manifest from;
    struct manifest to;
    struct arena arena;
    const char *reason = NULL;
    enum err err = ERR_OK;
    manifest_arena_init(&arena);
    const bool has_route = manifest_load(running, &arena, &from, &reason) == ERR_OK &&
                           manifest_load(restored, &arena, &to, &reason) == ERR_OK &&
                           to.route.count > 0;
    if (has_route && from.auth.len > 0 && to.auth.len == 0) {
        err = err_note_set(note, ERR_CONFLICT,
                           "the rollback removes \"auth: %.*s\" from %.*s, so its route no longer "
                           "requires authentication",
                           BYTES_PRINT(from.auth), BYTES_PRINT(from.name));
    } else if (has_route) {
        err = check_private_paths_stay(&from, &to, note);
    }
    arena_done(&arena);
    return err;
}

/* ---- requests -------------------------------------------------------------------------------- */

static bool is_restricted(const struct web_ask *request)
{
    const struct access_holder *caller = web_caller(request->http);
    return caller != NULL && (web_is_confined_to_projects(request) ||
                              access_denies_any_name(caller, ACCESS_PROJECT) ||
                              access_denies_any_name(caller, ACCESS_SERVICE) ||
                              access_denies_any_name(caller, ACCESS_HOST_USER));
}

static bool reject_unless_passed(const struct web_ask *request, struct guard *guard,
                                 node_peek_fn *check)
{
    if (!is_restricted(request)) {
        return false;
    }
    guard->request = request;
    guard->caller = web_caller(request->http);
    guard->is_confined = web_is_confined_to_projects(request);
    manifest_arena_init(&guard->arena);
    const enum err err = node_peek(request->frontend->web->edge, 0, check, guard);
    arena_done(&guard->arena);
    if (err == ERR_DENIED) {
        web_refuse(request->frontend, request->http, err,
                   "Permission denied: %s the token with AccessorID '%s' %s %s",
                   guard->is_confined ? "the projects of" : "a rule of", guard->caller->text,
                   guard->is_confined ? "do not include" : "denies", guard->denial.text);
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err,
                   err == ERR_NOT_FOUND ? "no such instance or release" : NULL);
    }
    return err != ERR_OK;
}

/* Another node may have deployed a protected release a moment ago. */
static bool catch_up_or_reject(const struct web_ask *request, struct guard *guard,
                               node_peek_fn *check)
{
    if (!request->caught_up && is_restricted(request)) {
        web_catch_up(request);
        return true;
    }
    return reject_unless_passed(request, guard, check);
}

bool api_fleet_guard_service(const struct web_ask *request, struct bytes name, bool runs_input)
{
    return catch_up_or_reject(request, &(struct guard){.service = name, .runs_input = runs_input},
                              check_action);
}

bool api_fleet_guard_rollback(const struct web_ask *request, struct bytes name, uint32_t number)
{
    struct guard guard = {.service = name, .number = number};
    return catch_up_or_reject(request, &guard, check_rollback);
}

bool api_fleet_guard_restored(const struct web_ask *request, const struct fleet_release *release)
{
    return reject_unless_passed(request, &(struct guard){.restored = release},
                                check_project_rollback);
}

bool api_fleet_guard_instance(const struct web_ask *request, struct bytes id)
{
    struct guard guard = {.service = id};
    (void)fleet_instance_id_parse(id, &guard.service, &guard.number);
    return reject_unless_passed(request, &guard, check_exec);
}

bool api_fleet_guard_volume(const struct web_ask *request, struct bytes name)
{
    const bool creates =
        request->route->handle == api_volume_change && request->http->method == HTTP1_METHOD_POST;
    return catch_up_or_reject(request, &(struct guard){.volume = name, .creates_volume = creates},
                              check_volume);
}

bool api_fleet_guard_secret(const struct web_ask *request, struct bytes path)
{
    return catch_up_or_reject(request, &(struct guard){.secret = path}, check_secret);
}

bool api_fleet_guard_project(const struct web_ask *request, struct bytes project)
{
    return reject_unless_passed(request, &(struct guard){.owner = project}, check_project_of_file);
}

bool api_fleet_guard_release(const struct web_ask *request, const struct fleet_release *release,
                             const struct manifest *manifest)
{
    const struct release_data wanted = {*manifest, release->secrets};
    return reject_unless_passed(request, &(struct guard){.wanted = &wanted}, check_release);
}

/* ---- the grant of a backup command ----------------------------------------------------------- */

struct grant_builder {
    struct guard model;
    bool is_restricted;
    struct bytes volumes;
    struct buf users; /* the names of the services with volumes, each before a comma */
    size_t last_user; /* the offset of the last one */
    struct buf *grant;
};

/* Appends KIND:NAME to the grant if the check, whose subject is in `guard`, passes. */
static enum err grant_if_passed(struct grant_builder *builder, struct guard guard,
                                node_peek_fn *check, const char *kind, struct bytes name)
{
    manifest_arena_init(&guard.arena);
    const enum err err = builder->is_restricted ? check(&guard, guard.txn) : ERR_OK;
    arena_done(&guard.arena);
    return err == ERR_OK ? buf_printf(builder->grant, "%s:%.*s,", kind, BYTES_PRINT(name))
                         : err_ignore(err, ERR_DENIED);
}

static enum err add_volume_user(void *context, const struct fleet_service_volume_claim *user)
{
    struct grant_builder *builder = context;
    const struct bytes last = bytes_from(buf_bytes(&builder->users), builder->last_user);
    if (last.len == user->service.len + 1 && bytes_has_prefix(last, user->service)) {
        return ERR_OK;
    }
    builder->last_user = builder->users.len;
    return buf_printf(&builder->users, "%.*s,", BYTES_PRINT(user->service));
}

/* A name that no volume has is left out, because a protected service could take it later. */
static enum err build_grant(void *context, struct table_txn *txn)
{
    struct grant_builder *builder = context;
    struct bytes list = builder->volumes;
    struct guard guard = builder->model;
    guard.txn = txn;
    while (text_next_item(&list, &guard.volume)) {
        if (manifest_validate_name(guard.volume) == NULL &&
            fleet_find_volume_name(txn, guard.volume) == ERR_OK) {
            TRY(grant_if_passed(builder, guard, check_volume, "volume", guard.volume));
        }
    }
    TRY(builder->grant->len > 0 ? fleet_each_volume_user(txn, add_volume_user, builder)
                                : ERR_DENIED);
    guard.runs_input = true;
    for (list = buf_bytes(&builder->users);
         text_next_item(&list, &guard.service) && guard.service.len > 0;) {
        TRY(grant_if_passed(builder, guard, check_action, "service", guard.service));
    }
    return ERR_OK;
}

bool api_fleet_guard_backups(const struct web_ask *request, struct bytes volumes, struct buf *grant)
{
    struct grant_builder builder = {.model = {.request = request,
                                              .caller = web_caller(request->http),
                                              .is_confined = web_is_confined_to_projects(request)},
                                    .is_restricted = is_restricted(request),
                                    .volumes = volumes,
                                    .grant = grant};
    if (!request->caught_up) {
        web_catch_up(request);
        return true;
    }
    buf_init(&builder.users, SIZE_MAX);
    const enum err err = node_peek(request->frontend->web->edge, 0, build_grant, &builder);
    buf_done(&builder.users);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err,
                   err == ERR_DENIED ? "Permission denied: the token controls no volume" : NULL);
    }
    return err != ERR_OK;
}
