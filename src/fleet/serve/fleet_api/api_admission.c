/* Validates a service file, and checks the permissions of its deployer. See api_admission.h. */
#include "fleet_api/api_admission.h"

#include "access/access_needs.h"
#include "alert_rules/rule.h"
#include "bytes/buf_local.h"
#include "catalog/catalog.h"
#include "fleet_api/api_env_references_priv.h"
#include "level/level.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_network.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_show.h"
#include "manifest/manifest_volume.h"
#include "rollout/rollout_stray.h"
#include "secret_manager/secret_manager.h"
#include "service_file/doc_manifest.h"
#include "text/text.h"
#include "web/web_owner.h"
#include "zoneinfo/zoneinfo.h"

#include <stdio.h>

enum {
    /* the parsed form of a service file, in which each string takes a hundred bytes more */
    SERVICE_TREE_MAX = 32 * 1024 * 1024
};

/* Validates a log or metric query from a service file at deploy time. Otherwise the leader would
 * hit the error later, when no user is watching. */
static enum err validate_log_or_metric_query(const char *key, struct bytes query,
                                             struct arena *arena, struct err_note *note)
{
    static const char VARIABLE[] = "$release";
    enum ql_dialect dialect = QL_DIALECT_LOGQL;
    uint8_t *copy = arena_dup(arena, query);
    if (copy == NULL || query.len == 0) {
        return copy != NULL ? ERR_OK : ERR_FULL;
    }
    for (uint8_t *at = NULL; (at = memmem(copy, query.len, VARIABLE, strlen(VARIABLE))) != NULL;) {
        memset(at, '1', strlen(VARIABLE));
    }
    enum err err = rule_detect_dialect(bytes_of(copy, query.len), &dialect, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "%s", key);
    }
    return ERR_OK;
}

static bool registers_instances(const struct manifest *manifest)
{
    return !manifest->job.given && manifest->listen != MANIFEST_LISTEN_NONE;
}

static bool load_newest_release(const struct api_admission *self, struct table_txn *txn,
                                struct arena *arena, struct manifest *ret_manifest)
{
    struct fleet_row row;
    const char *reason = NULL;
    return self->was_deployed &&
           fleet_get_row(txn, FLEET_RELEASE, self->manifest.name, self->newest, &row) == ERR_OK &&
           manifest_load(row.release.manifest, arena, ret_manifest, &reason) == ERR_OK;
}

static void read_registration_of_newest_release(struct api_admission *self, struct table_txn *txn)
{
    struct manifest before;
    struct arena arena;
    manifest_arena_init(&arena);
    const bool exists = load_newest_release(self, txn, &arena, &before);
    self->was_listed = exists && registers_instances(&before);
    self->was_withheld = exists && before.withhold_registration;
    arena_done(&arena);
}

/* Sets the manifest, as a row and as a struct. Only those stay in the arena, which may be too
 * small for the tree of a large file. */
enum err api_admission_parse(struct api_admission *self, struct bytes file, struct err_note *note)
{
    struct bytes row = {NULL, 0};
    struct arena tree;
    const char *reason = NULL;
    arena_init(&tree, MANIFEST_CHUNK_BYTES, SERVICE_TREE_MAX);
    enum err err = doc_manifest(file, &tree, &row, &self->manifest, note);
    if (err == ERR_OK) {
        err = zoneinfo_add_rules_to_manifest(&self->manifest, &row, &tree, note);
    }
    self->release.manifest = bytes_of(err == ERR_OK ? arena_dup(self->arena, row) : NULL, row.len);
    arena_done(&tree);
    TRY(err);
    return self->release.manifest.data != NULL
               ? manifest_load(self->release.manifest, self->arena, &self->manifest, &reason)
               : ERR_FULL;
}

/* Sets or removes the flag at `offset` of struct manifest in the release's row. */
static enum err put_manifest_flag(struct api_admission *self, size_t offset, bool is_set)
{
    const struct bytes old = self->release.manifest;
    BUF_LOCAL(row, SHAPE_BYTES_MAX);
    if (!is_set && !manifest_row_has(old, offset, NULL)) {
        return ERR_OK;
    }
    const enum err err = release_values_replace_field(old, offset, bytes_of("\1", is_set), &row);
    const uint8_t *copy = err == ERR_OK ? arena_dup(self->arena, buf_bytes(&row)) : NULL;
    self->release.manifest = bytes_of(copy, copy != NULL ? row.len : 0);
    return copy != NULL ? ERR_OK : ERR_TOO_LARGE;
}

static enum err decide_env_expansion(struct api_admission *self, struct table_txn *txn)
{
    const struct api_env_file file = {.row = self->release.manifest,
                                      .manifest = &self->manifest,
                                      .scope = self->scope,
                                      .level = node_level(self->request->frontend->web->node)};
    struct api_env_decision decision;
    TRY(api_env_decide_expansion(txn, &file, &decision));
    self->literal_variable = decision.literal_variable;
    self->manifest.expand_env = decision.expands;
    return put_manifest_flag(self, offsetof(struct manifest, expand_env),
                             self->manifest.expand_env);
}

/* A file without the key keeps its project isolated. A confined deployer has no choice. */
static enum err decide_isolation(struct api_admission *self, struct table_txn *txn)
{
    struct manifest *m = &self->manifest;
    if (m->project.len == 0 || m->isolated) {
        return ERR_OK;
    }
    const enum err err =
        self->scope.is_confined ? ERR_EXISTS
        : manifest_row_has(self->release.manifest, offsetof(struct manifest, isolated), NULL)
            ? ERR_OK
            : project_scope_find_isolated(txn, m->project);
    TRY(err_ignore(err, ERR_EXISTS));
    m->isolated = err == ERR_EXISTS;
    return put_manifest_flag(self, offsetof(struct manifest, isolated), m->isolated);
}

/* Each list of ports has its own limit in the schema, but a container's limit covers them all. */
static enum err check_port_count(const struct manifest *m, struct err_note *note)
{
    bool(*is_named)[UINT16_MAX + 1] = mem_alloc_array(2, sizeof(*is_named)); /* TCP and UDP */
    size_t count = m->ports.count + (m->port != 0);
    is_named[0][m->port] = true;
    for (uint32_t i = 0; i < m->expose.count + m->publish.count; i++) {
        const struct shape_item *item =
            i < m->expose.count ? &m->expose.at[i] : &m->publish.at[i - m->expose.count];
        struct manifest_port port;
        if (manifest_parse_port(item->name, &port) && !is_named[port.is_udp][port.number]) {
            is_named[port.is_udp][port.number] = true;
            count++;
        }
    }
    mem_free(is_named);
    return count <= MANIFEST_CONTAINER_PORTS_MAX
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "port, ports, expose and publish name %zu ports, and the limit of a "
                              "container is %d: remove some",
                              count, MANIFEST_CONTAINER_PORTS_MAX);
}

enum err api_admission_resolve(struct api_admission *self, struct table_txn *txn,
                               struct err_note *note)
{
    struct fleet_row row;
    TRY(decide_isolation(self, txn));
    /* Scoping rewrites the references to secrets only if they are expanded. It also renames
     * `needs`, and thereby adds variables that a reference can name. */
    const bool names_secrets = manifest_env_has(&self->manifest, MANIFEST_ENV_SECRET);
    TRY(names_secrets ? decide_env_expansion(self, txn) : ERR_OK);
    TRY(project_scope_apply(txn, self->scope, self->arena, &self->release.manifest, &self->manifest,
                            note));
    TRY(names_secrets ? ERR_OK : decide_env_expansion(self, txn));
    const struct manifest *m = &self->manifest;
    TRY(project_scope_find_warning(txn, m, &self->warning));
    TRY(check_port_count(m, note));
    if (m->container.internal && !m->isolated) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "\"container.internal\" needs an isolated project: set \"project\" and "
                            "\"isolated: true\"");
    }
    if (m->expand_env && manifest_env_has_filter(m) &&
        node_level(self->request->frontend->web->node) < LEVEL_SIXTH) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a filter such as ${secret:PATH|url} requires feature version 6");
    }
    TRY(validate_log_or_metric_query("scale.on.query", m->scale.on.query, self->arena, note));
    TRY(validate_log_or_metric_query("rollout.fail.query", m->rollout.fail.query, self->arena,
                                     note));
    if (!self->dry && self->manifest.dir.len > 0 && self->release.artifact.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the service file sets \"dir\": upload the directory first, and pass "
                            "its hash as ?artifact=HASH");
    }
    if (m->seed.count > 0 || m->container.keep_permissions) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "\"seed\" and \"container.keep_permissions\" refer to local files: use "
                            "flotilla deploy, or remove these keys");
    }
    if (!self->dry && manifest_is_container(m) && m->image_blobs.count < 2) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "nodes do not pull or build images: use flotilla deploy, or upload the "
                            "image's configuration and layers as artifacts, and list their hashes "
                            "in \"image_blobs\"");
    }
    enum err err = fleet_get_row(txn, FLEET_SERVICE, self->manifest.name, 0, &row);
    self->newest = row.service.last_release;
    self->was_deployed = err == ERR_OK;
    read_registration_of_newest_release(self, txn);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (!self->ignores_rivals) {
        TRY(api_database_check_rivals(txn, self->release.manifest, self->dry, note));
    }
    TRY(api_database_find_change(txn, self->release.manifest, &self->database));
    TRY(secret_manager_pin_versions(txn, self->arena, &self->release, note));
    err = rollout_stray_check(txn, &self->release, m, &self->loss);
    /* Without the files, nothing tells whether the instances would be replaced. */
    if (err == ERR_CONFLICT && self->dry && !self->is_complete) {
        return err_note_wrap(&self->loss, ERR_OK, "a new release would be rejected");
    }
    return err == ERR_CONFLICT ? err_note_set(note, err, "%s", self->loss.text) : err;
}

static enum err find_registered_service(void *context, struct table_txn *txn)
{
    const struct api_admission *self = context;
    struct registry_service service;
    return registry_service_get(txn, self->manifest.name, &service);
}

/* True if the service's name requires `service` write. The ACL rule fleet = "write" includes write
 * access to the services that the fleet runs. It does not override a rule that denies the service,
 * and does not cover a service that others have registered. */
static bool name_requires_rule(struct api_admission *self)
{
    const struct web_ask *request = self->request;
    const struct access_holder *who = web_caller(request->http);
    return who == NULL || access_has_explicit_deny_rule(who, ACCESS_SERVICE, self->manifest.name) ||
           (!self->was_listed && node_peek(request->frontend->web->edge, CATALOG_GROUP,
                                           find_registered_service, self) != ERR_NOT_FOUND);
}

/* Returns true after sending an error response. */
static bool reject_forbidden_service_name(struct api_admission *self)
{
    const struct web_ask *request = self->request;
    return web_asks(request) && registers_instances(&self->manifest) && name_requires_rule(self) &&
           web_refuse_access(request, ACCESS_SERVICE, ACCESS_WRITE, self->manifest.name);
}

/* A job or a worker may have any name, but must not register itself under one that its deployer
 * may not use. Later deployers without the permission keep the decision of the first. */
static bool must_withhold_registration(struct api_admission *self)
{
    const struct web_ask *request = self->request;
    if (!web_asks(request) || registers_instances(&self->manifest) ||
        node_level(request->frontend->web->node) < LEVEL_FOURTH) {
        return false;
    }
    return (self->was_deployed ? self->was_withheld : name_requires_rule(self)) &&
           !web_may(request, ACCESS_SERVICE, ACCESS_WRITE, self->manifest.name);
}

static bool denies_stream(const struct access_holder *who, struct bytes stream)
{
    char subject[ACCESS_NEED_MAX];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.INFO.%.*s", BYTES_PRINT(stream));
    return access_has_explicit_deny_rule(who, ACCESS_SUBJECT, bytes_of_str(subject));
}

/* True if the caller may pass on what the entry of `needs` grants. The kinds that predate service
 * identities need no permission, because existing deploy tokens use them; only a rule that denies
 * a stream counts. */
static bool may_grant_need(const struct web_ask *request, const struct manifest *m,
                           struct bytes entry)
{
    if (bytes_eq(entry, ACCESS_NEED_NACOS)) {
        char text[ACCESS_NEED_MAX + 1];
        return web_allows_whole_prefix(
            request, ACCESS_KEY, ACCESS_READ,
            access_nacos_prefix(m->isolated ? m->project : BYTES_LITERAL(""), text));
    }
    const struct access_holder *who = web_caller(request->http);
    const struct access_need need = access_need_parse(entry);
    const enum access_level level = need.is_read_only ? ACCESS_READ : ACCESS_WRITE;
    const size_t fixed = min_u64(bytes_find(need.name, '*'), bytes_find(need.name, '>'));
    switch (need.kind) {
    case ACCESS_NEED_REGISTER:
        return web_may(request, ACCESS_SERVICE, level, need.name);
    case ACCESS_NEED_EXTERNAL:
        return web_may(request, ACCESS_SERVICE, ACCESS_READ, need.name);
    case ACCESS_NEED_SUBJECT:
        return fixed == need.name.len ? web_may(request, ACCESS_SUBJECT, level, need.name)
                                      : web_allows_whole_prefix(request, ACCESS_SUBJECT, level,
                                                                bytes_of(need.name.data, fixed));
    case ACCESS_NEED_KEY:
        return web_allows_whole_prefix(request, ACCESS_KEY, level, need.name);
    case ACCESS_NEED_ZNODE:
        return web_allows_whole_prefix(request, ACCESS_ZNODE, level, need.name);
    case ACCESS_NEED_QUEUE:
        return who == NULL || !denies_stream(who, need.name);
    case ACCESS_NEED_SERVICE:
    case ACCESS_NEED_REGISTRY:
        break;
    }
    return true;
}

struct forbidden_need_search {
    const struct api_admission *deploy;
    struct bytes found;
};

/* What registry:nacos grants depends on the project's isolation. */
static bool grants_the_same(struct bytes entry, const struct manifest *a, const struct manifest *b)
{
    return !bytes_eq(entry, ACCESS_NEED_NACOS) ||
           (a->isolated == b->isolated && (!a->isolated || bytes_eq(a->project, b->project)));
}

/* Finds an entry of `needs` that the caller may not grant, and that the newest release lacks. */
static enum err find_forbidden_need(void *context, struct table_txn *txn)
{
    struct forbidden_need_search *search = context;
    const struct manifest *m = &search->deploy->manifest;
    struct manifest before;
    struct arena arena;
    manifest_arena_init(&arena);
    const uint32_t count =
        load_newest_release(search->deploy, txn, &arena, &before) ? before.needs.count : 0;
    for (uint32_t i = 0; i < m->needs.count && search->found.len == 0; i++) {
        bool is_allowed = false;
        for (uint32_t k = 0; k < count && !is_allowed; k++) {
            is_allowed = bytes_eq(before.needs.at[k].name, m->needs.at[i].name) &&
                         grants_the_same(m->needs.at[i].name, &before, m);
        }
        if (!is_allowed && !may_grant_need(search->deploy->request, m, m->needs.at[i].name)) {
            search->found = m->needs.at[i].name;
        }
    }
    arena_done(&arena);
    return ERR_OK;
}

/* Returns true after sending an error response. */
static bool reject_forbidden_need(const struct api_admission *self)
{
    const struct web_ask *request = self->request;
    struct forbidden_need_search search = {.deploy = self};
    const enum err err = node_peek(request->frontend->web->edge, 0, find_forbidden_need, &search);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    } else if (search.found.len > 0) {
        web_refuse(request->frontend, request->http, ERR_DENIED,
                   "Permission denied: \"%.*s\" in \"needs\" would give the service a permission "
                   "that your token lacks. Deploy it once with a token that has this permission, "
                   "such as a management token",
                   BYTES_PRINT(search.found));
    }
    return err != ERR_OK || search.found.len > 0;
}

static enum err check_feature_level(const struct api_admission *self, uint32_t level,
                                    struct err_note *note)
{
    const struct bytes fields = self->release.manifest;
    const uint16_t kind = fleet_deploy_command_kind(fields);
    char key[MANIFEST_KEY_MAX];
    if (level < LEVEL_SECOND) {
        return err_note_set(note, ERR_UNSUPPORTED, WEB_NOT_YET);
    }
    if (kind == FLEET_CMD_DEPLOY_FIFTH && level < LEVEL_FIFTH &&
        (self->manifest.isolated || self->manifest.expand_env ||
         manifest_find_newer_protocol(fields) != NULL)) {
        return err_note_set(note, ERR_UNSUPPORTED, "%s: " WEB_NOT_YET,
                            self->manifest.isolated     ? "\"isolated\", and so an environment"
                            : self->manifest.expand_env ? "${secret:PATH} in \"env\""
                                                        : manifest_find_newer_protocol(fields));
    }
    for (uint32_t i = 0; i < self->manifest.needs.count && level < LEVEL_SIXTH; i++) {
        if (access_need_parse(self->manifest.needs.at[i].name).kind == ACCESS_NEED_EXTERNAL) {
            return err_note_set(note, ERR_UNSUPPORTED, "external:NAME in \"needs\": " WEB_NOT_YET);
        }
    }
    TRY(kind == FLEET_CMD_DEPLOY_FOURTH ? shape_check_level(&MANIFEST_SHAPE, fields, level, note)
                                        : ERR_OK);
    if (level < LEVEL_FOURTH && manifest_released_volume_fault(fields) != NULL) {
        return err_note_set(
            note, ERR_UNSUPPORTED,
            "\"volumes\" with a subpath, an option or one volume at two paths: " WEB_NOT_YET);
    }
    return manifest_find_unsupported_key(fields, level, key)
               ? err_note_set(note, ERR_UNSUPPORTED, "\"%s\": " WEB_NOT_YET, key)
               : ERR_OK;
}

bool api_admission_reject(struct api_admission *self)
{
    const struct web_ask *request = self->request;
    struct err_note note = {{0}};
    if (check_feature_level(self, node_level(request->frontend->web->node), &note) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_UNSUPPORTED, "%s", note.text);
        return true;
    }
    if (!web_may_bring_services(request)) {
        web_refuse_status(request->frontend, request->http, 403, "may_not_deploy",
                          "a token is not enough for a cluster's first deployment: " WEB_AS_OWNER);
        return true;
    }
    /* project_scope has checked the needs of a confined deployer. */
    if (reject_forbidden_service_name(self) ||
        (!self->scope.is_confined && reject_forbidden_need(self)) ||
        api_fleet_guard_release(request, &self->release, &self->manifest)) {
        return true;
    }
    if (!self->dry && must_withhold_registration(self) &&
        put_manifest_flag(self, offsetof(struct manifest, withhold_registration), true) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_TOO_LARGE, NULL);
        return true;
    }
    return false;
}

enum err api_admission_set_artifact(struct api_admission *self, struct bytes name,
                                    struct err_note *note)
{
    self->release.artifact = bytes_of(self->artifact.bytes, sizeof(self->artifact.bytes));
    return artifact_name_parse(name, &self->artifact)
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "artifact must be a SHA-256, as 64 lower-case hexadecimal digits");
}
