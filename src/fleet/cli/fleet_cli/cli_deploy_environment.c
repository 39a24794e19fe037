/* Reviews what an environment inherits from its service file, before `flotilla deploy --env`
 * builds or changes anything. A node checks the same things against the running services, but
 * rejects one at a time and does not know the file. See docs/guides/environments.md. */
#include "access/access_needs.h"
#include "access/access_project.h"
#include "cli_common/cli_project.h"
#include "fleet_cli/cli_deploy.h"
#include "json_in/json_in.h"
#include "manifest/manifest_project.h"

#include <stdio.h>

/* ---- the name -------------------------------------------------------------------------------- */

static int check_name_without_block(const struct deploy_command *d)
{
    const struct bytes name = d->services->manifest.environment;
    const struct doc *first = d->base.environments != NULL ? d->base.environments->first : NULL;
    struct bytes similar = BYTES_LITERAL("production");
    bool is_typo = bytes_eq_str(name, "prod") || text_resembles(name, similar);
    for (const struct doc *at = first; at != NULL && !is_typo; at = at->next) {
        similar = at->name->text;
        is_typo = text_resembles(name, similar);
    }
    if (is_typo) {
        (void)client_fail(&d->work->client, CLIENT_FAILED,
                          "%s has no environment \"%.*s\": did you mean \"%.*s\"?", d->path,
                          BYTES_PRINT(name), BYTES_PRINT(similar));
        return client_next(CLIENT_FAILED,
                           "for a separate environment of this name, add \"%.*s: {}\" under "
                           "\"environments\"",
                           BYTES_PRINT(name));
    }
    return first == NULL ? CLIENT_OK
                         : client_fail(&d->work->client, CLIENT_OK,
                                       "warning: no block under \"environments\" matches %.*s, so "
                                       "it gets production's settings",
                                       BYTES_PRINT(name));
}

/* ---- things that only one project can have --------------------------------------------------- */

/* Finds what one service of an environment would inherit from production but cannot share. */
struct clash_search {
    const struct deploy_command *d;
    const struct deploy_service_definition *s;
    json_t *fix; /* the keys that the service must override, with suggested values */
};

static bool inherits(const struct clash_search *search, const char *key)
{
    return doc_environment_find_override(search->d->block, search->s->manifest.name, key) == NULL;
}

/* True if the offer might include `name`. An offer of keys, znodes or subjects includes longer
 * names, so this compares only the beginning. The node makes the exact check at the deployment. */
static bool may_cover(struct manifest_offer offer, struct bytes name)
{
    const struct bytes fixed =
        bytes_of(offer.name.data,
                 min_u64(bytes_find(offer.name, ':'),
                         min_u64(bytes_find(offer.name, '*'), bytes_find(offer.name, '>'))));
    return bytes_eq_str(offer.kind, "queue") || bytes_eq_str(offer.kind, "volume")
               ? bytes_eq(offer.name, name)
               : bytes_has_prefix(name, fixed);
}

static bool is_offered(const struct clash_search *search, struct bytes kind, struct bytes name)
{
    for (size_t i = 0; i < search->d->base.count; i++) {
        const struct shape_list *offers = &search->d->base.at[i].manifest.offer;
        for (uint32_t k = 0; k < offers->count; k++) {
            const struct manifest_offer offer = manifest_parse_offer(offers->at[k].name);
            if (bytes_eq(offer.kind, kind) && may_cover(offer, name) &&
                access_project_matches(offer.projects, search->s->manifest.project)) {
                return true;
            }
        }
    }
    return false;
}

static void find_clashing_routes(const struct clash_search *search)
{
    json_t *patterns = json_array();
    JSON_IN_FOREACH (entry, json_object_get(search->s->json, "route")) {
        const char *match = json_string_value(entry);
        const int wildcard = strncmp(match, "*.", 2) == 0 ? 2 : 0;
        (void)json_array_append_new(patterns, match[0] == '/'
                                                  ? json_sprintf("${project}.localhost%s", match)
                                                  : json_sprintf("%.*s${environment}.%s", wildcard,
                                                                 match, match + wildcard));
    }
    if (json_array_size(patterns) > 0 && inherits(search, "route")) {
        (void)json_object_set(search->fix, "route", patterns);
    }
    json_decref(patterns);
}

static void find_clashing_ports(const struct clash_search *search)
{
    static const char *const KEYS[] = {"publish", "loopback_ports", "proxy_protocol"};
    for (size_t i = 0; i < COUNT_OF(KEYS) && inherits(search, "publish"); i++) {
        if (json_array_size(json_object_get(search->s->json, KEYS[i])) > 0) {
            (void)json_object_set_new(search->fix, KEYS[i], json_array());
        }
    }
}

static void find_clashing_volumes(const struct clash_search *search)
{
    const struct manifest *m = &search->s->manifest;
    json_t *offered = json_array();
    json_t *seed = json_object();
    JSON_IN_FOREACH (name, json_object_get(search->s->json, "external_volumes")) {
        if (is_offered(search, BYTES_LITERAL("volume"), json_in_text(name))) {
            (void)json_array_append_new(offered, json_deep_copy(name));
            continue;
        }
        for (uint32_t i = 0; i < m->seed.count; i++) {
            if (bytes_eq(m->seed.at[i].name, json_in_text(name)) &&
                bytes_eq_str(m->seed.at[i].text, "external")) {
                (void)json_object_set_new(seed, json_string_value(name), json_null());
            }
        }
    }
    if (json_array_size(offered) < m->external_volumes.count &&
        inherits(search, "external_volumes")) {
        (void)json_object_set(search->fix, "external_volumes", offered);
        (void)json_object_set(search->fix, "seed", json_object_size(seed) > 0 ? seed : NULL);
    }
    json_decref(offered);
    json_decref(seed);
}

static void find_clashing_scaling_queue(const struct clash_search *search)
{
    const struct bytes queue = search->s->manifest.scale.on.queue;
    const struct doc *scale =
        doc_environment_find_override(search->d->block, search->s->manifest.name, "scale");
    const struct doc *on = scale != NULL ? doc_find(scale, "on") : NULL;
    if (queue.len > 0 && (on == NULL || doc_find(on, "queue") == NULL) &&
        !is_offered(search, BYTES_LITERAL("queue"), bytes_of(queue.data, bytes_find(queue, '/')))) {
        (void)json_object_set_new(search->fix, "scale",
                                  json_pack("{s{so}}", "on", "queue",
                                            json_sprintf("${project}_%.*s", BYTES_PRINT(queue))));
    }
}

/* Returns what precedes a name of this kind in a project's own names, or NULL if all projects can
 * use the same name. */
static const char *own_prefix(enum access_need_kind kind)
{
    return kind == ACCESS_NEED_QUEUE     ? "${project}_"
           : kind == ACCESS_NEED_SUBJECT ? "${project}."
           : kind == ACCESS_NEED_KEY     ? "${project}/"
           : kind == ACCESS_NEED_ZNODE   ? "/${project}"
                                         : NULL;
}

/* Returns the entry of `needs` that the environment can have in place of `entry`, or NULL. */
static json_t *suggest_need(const struct clash_search *search, struct bytes entry)
{
    const struct access_need need = access_need_parse(entry);
    const struct bytes kind = bytes_of(entry.data, bytes_find(entry, ':'));
    if (need.kind == ACCESS_NEED_EXTERNAL) {
        return NULL; /* the service may be production's */
    }
    if (bytes_eq_str(entry, "registry:zookeeper")) {
        (void)json_object_set_new(
            search->fix, "env",
            json_pack("{ss}", "SPRING_CLOUD_ZOOKEEPER_DISCOVERY_ROOT", "/${project}/services"));
        return json_string("znode:/${project}");
    }
    char text[MANIFEST_NAME_MAX];
    const bool is_own = need.kind == ACCESS_NEED_KEY &&
                        bytes_eq(bytes_of(need.name.data, bytes_find(need.name, '/')),
                                 manifest_project_label(search->s->manifest.project, text));
    if (is_own || own_prefix(need.kind) == NULL || is_offered(search, kind, need.name)) {
        return json_sprintf("%.*s", BYTES_PRINT(entry));
    }
    const bool is_root = need.kind == ACCESS_NEED_ZNODE && need.name.len == 1;
    /* The streams of key-value and object stores keep the beginning of their names. */
    const bool is_store = bytes_has_prefix(entry, BYTES_LITERAL("queue:KV_")) ||
                          bytes_has_prefix(entry, BYTES_LITERAL("queue:OBJ_"));
    const size_t kept = 1 + (is_store ? bytes_find(entry, '_') : kind.len);
    return json_sprintf("%.*s%s%.*s", BYTES_PRINT(bytes_of(entry.data, kept)),
                        own_prefix(need.kind), BYTES_PRINT(bytes_from(entry, kept + is_root)));
}

static void find_clashing_needs(const struct clash_search *search)
{
    const json_t *written = json_object_get(search->s->json, "needs");
    if (written == NULL || !inherits(search, "needs")) {
        return;
    }
    json_t *needs = json_array();
    JSON_IN_FOREACH (entry, written) {
        json_t *suggested = suggest_need(search, json_in_text(entry));
        if (suggested != NULL) {
            (void)json_array_append_new(needs, suggested);
        }
    }
    if (!json_equal(needs, written)) {
        (void)json_object_set(search->fix, "needs", needs);
    }
    json_decref(needs);
}

/* Writes the keys as YAML, below the service's name if the file lists services. */
static void write_fix(const struct clash_search *search, struct writer *w)
{
    if (search->d->is_several && json_object_size(search->fix) > 0) {
        CLI_WRITE(w, "%s      %s:\n", w->to->len == 0 ? "    services:\n" : "", search->s->name);
    }
    for (void *at = json_object_iter(search->fix); at != NULL;
         at = json_object_iter_next(search->fix, at)) {
        CLI_WRITE(w, "%*s%s: ", search->d->is_several ? 8 : 4, "", json_object_iter_key(at));
        w->err = w->err == ERR_OK ? json_in_write(json_object_iter_value(at), w->to) : w->err;
        write_u8(w, '\n');
    }
}

static int reject_clashes(const struct deploy_command *d)
{
    const struct manifest *m = &d->services->manifest;
    bool renames = false;
    struct buf text;
    buf_init(&text, SIZE_MAX);
    struct writer w = writer_of(&text);
    for (const struct deploy_service_definition *s = d->services; s < d->services + d->count; s++) {
        const struct clash_search search = {d, s, json_object()};
        if (s->is_chosen) {
            find_clashing_routes(&search);
            find_clashing_ports(&search);
            find_clashing_volumes(&search);
            find_clashing_scaling_queue(&search);
            find_clashing_needs(&search);
        }
        renames = renames || json_object_get(search.fix, "needs") != NULL;
        write_fix(&search, &w);
        json_decref(search.fix);
    }
    const int code = text.len > 0 ? CLIENT_FAILED : CLIENT_OK;
    if (code != CLIENT_OK) {
        (void)client_fail(&d->work->client, code,
                          "nothing was deployed, because %.*s would inherit host names, ports or "
                          "data that belong to %.*s",
                          BYTES_PRINT(m->project), BYTES_PRINT(manifest_base_project(m)));
        (void)client_next(
            code, "add these overrides to %s%s:\nenvironments:\n  \"%.*s\":\n%.*s", d->path,
            renames ? ", and pass the new names in \"needs\" to the application in variables" : "",
            BYTES_PRINT(d->block != NULL ? d->block->name->text : m->environment),
            (int)text.len - 1, (const char *)text.data);
    }
    buf_done(&text);
    return code;
}

/* ---- warnings -------------------------------------------------------------------------------- */

static bool is_host_character(char c)
{
    return text_is_digit((uint8_t)c) || (c >= 'a' && c <= 'z') || c == '-' || c == '.';
}

/* Returns the host of one of production's routes that `value` contains; empty if there is none. */
static struct bytes find_public_host(const struct doc_services *base, const char *value)
{
    for (size_t i = 0; i < base->count; i++) {
        const struct shape_list *route = &base->at[i].manifest.route;
        for (uint32_t k = 0; k < route->count; k++) {
            const struct bytes match = route->at[k].name;
            const struct bytes host = bytes_of(match.data, bytes_find(match, '/'));
            const char *at =
                host.len > 0 ? memmem(value, strlen(value), host.data, host.len) : NULL;
            if (at != NULL && (at == value || !is_host_character(at[-1])) &&
                !is_host_character(at[host.len])) {
                return host;
            }
        }
    }
    return BYTES_LITERAL("");
}

/* Returns the host of a database URL, unless it is local or a name without a dot, as those of
 * services are. */
static struct bytes find_database_host(const char *value)
{
    static const char *const SCHEMES[] = {"postgres", "mysql", "mariadb",   "mongodb",   "redis",
                                          "amqp",     "jdbc:", "sqlserver", "clickhouse"};
    const char *host = strstr(value, "://");
    bool is_database = false;
    for (size_t i = 0; i < COUNT_OF(SCHEMES); i++) {
        is_database = is_database || strncmp(value, SCHEMES[i], strlen(SCHEMES[i])) == 0;
    }
    if (!is_database || host == NULL) {
        return BYTES_LITERAL("");
    }
    host = strrchr(host, '@') != NULL ? strrchr(host, '@') + 1 : host + strlen("://");
    struct bytes name = bytes_of(host, 0);
    while (is_host_character(host[name.len])) {
        name.len++;
    }
    return bytes_find(name, '.') < name.len && strncmp(host, "127.", strlen("127.")) != 0
               ? name
               : BYTES_LITERAL("");
}

static void warn_of_inherited_variables(const struct deploy_command *d,
                                        const struct deploy_service_definition *s)
{
    json_t *env = json_object_get(s->json, "env");
    for (void *at = json_object_iter(env); at != NULL; at = json_object_iter_next(env, at)) {
        const char *name = json_object_iter_key(at);
        const struct bytes public_host = find_public_host(&d->base, client_text(env, name));
        const struct bytes host =
            public_host.len > 0 ? public_host : find_database_host(client_text(env, name));
        bool is_inherited =
            doc_environment_find_override(d->block, s->manifest.name, "env_file") == NULL;
        for (size_t i = 0; i < d->base.count && host.len > 0; i++) {
            const struct manifest *base = &d->base.at[i].manifest;
            for (uint32_t k = 0; k < base->env.count && bytes_eq(base->name, s->manifest.name);
                 k++) {
                is_inherited = is_inherited || bytes_eq_str(base->env.at[k].name, name);
            }
        }
        if (host.len > 0 && is_inherited &&
            doc_environment_find_variable(d->block, s->manifest.name, bytes_of_str(name)) == NULL) {
            (void)client_fail(
                &s->work.client, CLIENT_OK,
                "warning: env.%s is inherited, and names production's %s %.*s; set it "
                "under \"environments\"",
                name, public_host.len > 0 ? "host" : "database", BYTES_PRINT(host));
        }
    }
}

static void warn_of_disabled_acls(const struct deploy_command *d)
{
    bool has_data = false;
    for (const struct deploy_service_definition *s = d->services; s < d->services + d->count; s++) {
        for (uint32_t i = 0; s->is_chosen && i < s->manifest.needs.count; i++) {
            has_data |= own_prefix(access_need_parse(s->manifest.needs.at[i].name).kind) != NULL;
        }
    }
    json_t *status = has_data ? cli_fleet_try_get(&d->work->client, "/v1/flotilla/status") : NULL;
    if (json_is_false(json_object_get(status, "asks_for_tokens"))) {
        (void)client_fail(
            &d->work->client, CLIENT_OK,
            "warning: ACLs are disabled, so an application that ignores its variables "
            "can still use production's streams, subjects, keys and znodes; see "
            "flotilla help access");
    }
    json_decref(status);
}

/* Looks for a document that a person has written. Dubbo's metadata does not count. */
static bool has_documents(const struct deploy_command *d, struct bytes isolated_project)
{
    char prefix[ACCESS_NEED_MAX + 1];
    char target[2 * ACCESS_NEED_MAX];
    const size_t root_len = access_nacos_prefix(isolated_project, prefix).len;
    (void)snprintf(target, sizeof(target), "/v1/kv/%s?keys", prefix);
    json_t *keys = client_try_get_json(&d->work->client, target);
    bool found = false;
    JSON_IN_FOREACH (key, keys) {
        const struct bytes name = json_in_text(key);
        found =
            found || (name.len > root_len && !access_is_dubbo_metadata(bytes_from(name, root_len)));
    }
    json_decref(keys);
    return found;
}

static bool needs_nacos(const struct deploy_command *d)
{
    bool found = false;
    for (const struct deploy_service_definition *s = d->services; s < d->services + d->count; s++) {
        found |= s->is_chosen && manifest_has_need(&s->manifest, ACCESS_NEED_NACOS);
    }
    return found;
}

/* True if a service of the file runs without isolation, and so reads the shared documents. */
static bool reads_shared_documents(const struct deploy_command *d)
{
    json_t *response = client_try_get_json(&d->work->client, CLI_FLEET_SERVICES);
    bool found = false;
    JSON_IN_FOREACH (service, json_object_get(response, "services")) {
        const char *project = client_text(service, "project");
        bool is_own = bytes_eq_str(d->services->manifest.project, project);
        for (size_t i = 0; i < d->count && project[0] == '\0'; i++) { /* --adopt moves it */
            is_own |= bytes_eq_str(d->services[i].manifest.name, client_text(service, "name"));
        }
        JSON_IN_FOREACH (need, json_object_get(service, "needs")) {
            found |= is_own && !json_is_true(json_object_get(service, "isolated")) &&
                     bytes_eq(json_in_text(need), ACCESS_NEED_NACOS);
        }
    }
    json_decref(response);
    return found;
}

static int report_missing_documents(const struct deploy_command *d, bool is_certain,
                                    const char *text)
{
    const bool stops = is_certain && cli_deploy_has_edition(d) && !fleet_options(d->work)->force;
    const int code = client_fail(&d->work->client, stops ? CLIENT_FAILED : CLIENT_OK, "%s%s",
                                 stops ? "" : "warning: ", text);
    return stops ? client_next(code, "import the documents, or add --force to deploy without them")
                 : code;
}

/* Production's documents name its databases and hold its passwords, so they are never inherited.
 * A project's token cannot see them, and therefore gets only the warning. */
static int check_documents(const struct deploy_command *d)
{
    const struct fleet_cli_options *options = fleet_options(d->work);
    const struct manifest *m = &d->services->manifest;
    char text[2 * ERR_NOTE_MAX];
    if (!m->isolated || !needs_nacos(d) || options->check || has_documents(d, m->project)) {
        return CLIENT_OK;
    }
    if (cli_is_derived_environment(options->env)) {
        (void)snprintf(text, sizeof(text),
                       "the environment %s has no Nacos documents, and does not inherit "
                       "production's; to add them, run flotilla import nacos FILE --env %s, with "
                       "--from-env production in place of FILE for a copy",
                       options->env, options->env);
        return report_missing_documents(d, has_documents(d, manifest_base_project(m)), text);
    }
    (void)snprintf(text, sizeof(text),
                   "isolation takes the shared Nacos documents from %.*s, which has none of its "
                   "own; to copy them, run flotilla import nacos --from-shared --project %.*s",
                   BYTES_PRINT(m->project), BYTES_PRINT(m->project));
    return has_documents(d, BYTES_LITERAL("")) && reads_shared_documents(d)
               ? report_missing_documents(d, true, text)
               : CLIENT_OK;
}

int cli_deploy_review_environment(const struct deploy_command *d)
{
    if (!cli_is_derived_environment(fleet_options(d->work)->env)) {
        return check_documents(d);
    }
    CLIENT_TRY(d->block == NULL ? check_name_without_block(d) : CLIENT_OK);
    CLIENT_TRY(reject_clashes(d));
    CLIENT_TRY(check_documents(d));
    for (const struct deploy_service_definition *s = d->services; s < d->services + d->count; s++) {
        if (s->is_chosen) {
            warn_of_inherited_variables(d, s);
        }
    }
    warn_of_disabled_acls(d);
    return CLIENT_OK;
}
