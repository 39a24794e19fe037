/* Implements `flotilla access`, which manages ACL tokens, policies and roles.
 *
 * A token's secret is output only once, when the token is created. It is either printed or written
 * to a file that only its owner can read. */
#include "access/access_table.h"
#include "cluster_cli/cluster_cli.h"
#include "grid/grid.h"
#include "json_in/json_in.h"
#include "text/text.h"
#include "json/json_out.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

enum {
    SAVED_MODE = 0600
};

/* ---- secrets --------------------------------------------------------------------------------- */

/* Prints a newly created token, and prints or saves its secret. This is the only time that the
 * secret is shown. */
static int print_new_token(const struct cli_work *work, const json_t *token)
{
    const char *secret = client_text(token, "SecretID");
    const char *path = cluster_options(work)->file;
    if (work->options.json) {
        return client_print_json(&work->client, token);
    }
    if (cluster_options(work)->certificate != NULL) {
        return printf("ID      %s\n", client_text(token, "AccessorID")) > 0 ? CLIENT_OK
                                                                            : CLIENT_FAILED;
    }
    if (path == NULL) {
        return printf("ID      %s\nSecret  %s\n", client_text(token, "AccessorID"), secret) > 0
                   ? CLIENT_OK
                   : CLIENT_FAILED;
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, SAVED_MODE);
    bool saved = fd >= 0 && dprintf(fd, "%s\n", secret) > 0 && fsync(fd) == 0;
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (!saved) {
        /* The token already exists and this is the only copy of its secret, so print the secret in
         * the error message. */
        return client_fail(
            &work->client, CLIENT_FAILED,
            "cannot save the secret to %s: %s; the token %s was created, and its secret is %s",
            path, strerrordesc_np(cause), client_text(token, "AccessorID"), secret);
    }
    return printf("ID      %s\nSecret  in %s\n", client_text(token, "AccessorID"), path) > 0
               ? CLIENT_OK
               : CLIENT_FAILED;
}

/* Validates --save before a token is created, so that no token is created whose secret cannot be
 * saved. */
static int check_save_flag(const struct cli_work *work)
{
    const char *path = cluster_options(work)->file;
    if (path != NULL && cluster_options(work)->certificate != NULL) {
        return client_fail(
            &work->client, CLIENT_USAGE,
            "--save cannot be used with --certificate, because such a token needs no secret");
    }
    return path != NULL && access(path, F_OK) == 0
               ? client_fail(&work->client, CLIENT_USAGE,
                             "%s already exists: --save requires a new file", path)
               : CLIENT_OK;
}

/* ---- owners ---------------------------------------------------------------------------------- */

void cli_access_default_owner(char dest[ACCESS_NAME_MAX + 1])
{
    static const char *const VARIABLES[] = {"SUDO_USER", "USER", "LOGNAME"};
    char host[ACCESS_NAME_MAX / 2] = "";
    const char *user = "";
    for (size_t i = 0; i < COUNT_OF(VARIABLES) && user[0] == '\0'; i++) {
        const char *value = getenv(VARIABLES[i]);
        user = value != NULL ? value : "";
    }
    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(dest, ACCESS_NAME_MAX + 1, "%.64s%s%s", user, user[0] != '\0' ? "@" : "", host);
}

static void write_owner(struct json_out *out, const struct cluster_cli_options *options)
{
    char fallback[ACCESS_NAME_MAX + 1];
    cli_access_default_owner(fallback);
    json_out_field_str(out, "Owner", options->owner != NULL ? options->owner : fallback);
}

/* ---- init ------------------------------------------------------------------------------------ */

static int bootstrap_acls(const struct cli_work *work, const char *target)
{
    json_t *token = NULL;
    struct json_out out;
    struct buf body;
    buf_init(&body, SIZE_MAX);
    json_out_init(&out, &body, false);
    json_out_object(&out);
    write_owner(&out, cluster_options(work));
    json_out_object_end(&out);
    int code = client_ask_json(&work->client, HTTP1_METHOD_PUT, bytes_of_str(target),
                               buf_bytes(&body), &token);
    buf_done(&body);
    if (code == CLIENT_OK) {
        code = print_new_token(work, token);
    }
    json_decref(token);
    return code;
}

int cli_access_init(const struct cli_work *work)
{
    CLIENT_TRY(check_save_flag(work));
    if (cluster_options(work)->dry_run) {
        return cli_lockout_list(work);
    }
    if (!cluster_options(work)->allow) {
        CLIENT_TRY(cli_lockout_confirm(work, true, "Enable ACLs anyway?"));
    }
    return bootstrap_acls(work, cluster_options(work)->allow ? "/v1/acl/bootstrap?default=allow"
                                                             : "/v1/acl/bootstrap");
}

int cli_access_set_default_policy(const struct cli_work *work)
{
    bool allow = strcmp(work->words.at[0], "allow") == 0;
    if (!allow && strcmp(work->words.at[0], "deny") != 0) {
        return cli_usage(work->call, "invalid default policy \"%s\": use allow or deny",
                         work->words.at[0]);
    }
    if (cluster_options(work)->dry_run) {
        return allow ? cli_usage(work->call, "--dry-run applies only to deny")
                     : cli_lockout_list(work);
    }
    if (!allow) {
        CLIENT_TRY(cli_lockout_confirm(work, false, "Deny by default anyway?"));
    }
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_PUT, BYTES_LITERAL("/v1/flotilla/access"),
                         allow ? BYTES_LITERAL("{\"default\":\"allow\"}")
                               : BYTES_LITERAL("{\"default\":\"deny\"}")));
    return allow ? client_fail(&work->client, CLIENT_OK,
                               "warning: requests that no rule denies are now allowed, even "
                               "without a token")
                 : CLIENT_OK;
}

/* ---- lists ----------------------------------------------------------------------------------- */

/* Adds a table cell that lists the object's policies, roles, service identities and node
 * identities, separated by commas. */
static void grants_cell(struct grid *grid, const json_t *object, const char *key)
{
    (void)key;
    static const char *const lists[][2] = {{"Policies", "Name"},
                                           {"Roles", "Name"},
                                           {"ServiceIdentities", "ServiceName"},
                                           {"NodeIdentities", "NodeName"}};
    static const char *const prefixes[] = {"", "role ", "service ", "node "};
    struct buf text;
    buf_init(&text, SIZE_MAX);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        const json_t *list = json_object_get(object, lists[i][0]);
        for (size_t k = 0; k < json_array_size(list); k++) {
            CHECK_OK(buf_printf(&text, "%s%s%s", text.len > 0 ? ", " : "", prefixes[i],
                                client_text(json_array_get(list, k), lists[i][1])));
        }
    }
    grid_cell(grid, "%.*s", BYTES_PRINT(text.len > 0 ? buf_bytes(&text) : BYTES_LITERAL("-")));
    buf_done(&text);
}

/* Adds a table cell with a time such as 2030-01-31T12:00Z. */
static void minute_cell(struct grid *grid, const json_t *object, const char *key)
{
    const char *time = client_text(object, key);
    grid_cell(grid, "%.16s%s", time, time[0] != '\0' ? "Z" : "-");
}

static int print_tokens(const struct cli_work *work, const json_t *rows)
{
    static const struct cli_column COLUMNS[] = {{"ID", "AccessorID", cli_text_cell},
                                                {"GRANTS", NULL, grants_cell},
                                                {"OWNER", "Owner", cli_field_cell},
                                                {"CREATED", "CreateTime", minute_cell},
                                                {"CREATED BY", "CreatedBy", cli_field_cell},
                                                {"LAST USED", "LastUsedTime", minute_cell},
                                                {"FROM", "LastUsedFrom", cli_field_cell},
                                                {"EXPIRES", "ExpirationTime", cli_field_cell},
                                                {"DESCRIPTION", "Description", cli_field_cell}};
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rows);
}

int cli_access_tokens(const struct cli_work *work)
{
    return cli_show(work, "/v1/acl/tokens?usage", NULL, print_tokens);
}

static int print_policies(const struct cli_work *work, const json_t *rows)
{
    static const struct cli_column COLUMNS[] = {{"ID", "ID", cli_text_cell},
                                                {"NAME", "Name", cli_field_cell},
                                                {"DESCRIPTION", "Description", cli_field_cell}};
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rows);
}

int cli_access_policies(const struct cli_work *work)
{
    return cli_show(work, "/v1/acl/policies", NULL, print_policies);
}

static int print_roles(const struct cli_work *work, const json_t *rows)
{
    static const struct cli_column COLUMNS[] = {{"ID", "ID", cli_text_cell},
                                                {"NAME", "Name", cli_field_cell},
                                                {"GRANTS", NULL, grants_cell},
                                                {"DESCRIPTION", "Description", cli_field_cell}};
    return cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rows);
}

int cli_access_roles(const struct cli_work *work)
{
    return cli_show(work, "/v1/acl/roles", NULL, print_roles);
}

/* ---- granting permissions -------------------------------------------------------------------- */

static void write_named_objects(struct json_out *out, const char *key, const char *name,
                                const struct flag_texts *texts)
{
    json_out_field_array(out, key);
    for (size_t i = 0; i < texts->count; i++) {
        json_out_object(out);
        json_out_field_str(out, name, texts->at[i]);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void write_grants(struct json_out *out, const struct cluster_cli_options *options)
{
    write_named_objects(out, "Policies", "Name", &options->policies);
    write_named_objects(out, "Roles", "Name", &options->roles);
    write_named_objects(out, "ServiceIdentities", "ServiceName", &options->services);
    write_named_objects(out, "NodeIdentities", "NodeName", &options->nodes);
    if (options->note != NULL) {
        json_out_field_str(out, "Description", options->note);
    }
}

/* The API takes durations in Go's syntax, which lacks units such as "d" and "min". Text that is not
 * one of the command line's durations is left for the server to parse or reject. */
static void write_ttl(struct json_out *out, const char *ttl)
{
    char converted[32];
    uint64_t ms = 0;
    if (text_read_time_ms(bytes_of_str(ttl), &ms) == ERR_OK) {
        (void)snprintf(converted, sizeof(converted), "%llums", (unsigned long long)ms);
        ttl = converted;
    }
    json_out_field_str(out, "ExpirationTTL", ttl);
}

int cli_access_create_token(const struct client *client, const struct cluster_cli_options *options,
                            json_t **ret_token)
{
    struct json_out out;
    struct buf body;
    buf_init(&body, SIZE_MAX);
    json_out_init(&out, &body, false);
    json_out_object(&out);
    write_grants(&out, options);
    write_owner(&out, options);
    if (options->ttl != NULL) {
        write_ttl(&out, options->ttl);
    }
    if (options->certificate != NULL) {
        json_out_field_str(&out, "CertificateName", options->certificate);
    }
    json_out_object_end(&out);
    const int code = client_ask_json(client, HTTP1_METHOD_PUT, BYTES_LITERAL("/v1/acl/token"),
                                     buf_bytes(&body), ret_token);
    buf_done(&body);
    return code;
}

int cli_access_token_add(const struct cli_work *work)
{
    json_t *token = NULL;
    CLIENT_TRY(check_save_flag(work));
    CLIENT_TRY(cli_access_create_token(&work->client, cluster_options(work), &token));
    const int code = print_new_token(work, token);
    json_decref(token);
    return code;
}

/* Looks up the policy or role (`what`) named by the first argument. Leaves `*ret_found` unchanged
 * if it does not exist. */
static int find_object(const struct cli_work *work, const char *what, json_t **ret_found)
{
    char prefix[64];
    char target[CLIENT_TARGET_MAX];
    struct http_reply reply;
    (void)snprintf(prefix, sizeof(prefix), "/v1/acl/%s/name/", what);
    int code = cli_target(work, prefix, work->words.at[0], "", target);
    if (code == CLIENT_OK) {
        code = client_ask(&work->client, HTTP1_METHOD_GET, bytes_of_str(target),
                          (struct bytes){NULL, 0}, &reply);
    }
    CLIENT_TRY(code);
    if (reply.status != 404 &&
        (reply.status != 200 || client_parse(buf_bytes(&reply.body), ret_found) != ERR_OK)) {
        code = client_refused(&work->client, &reply);
    }
    http_reply_done(&reply);
    return code;
}

/* Writes the fields of `stored` that the command line does not set. */
static void write_kept_fields(const struct cli_work *work, const json_t *stored,
                              struct json_out *out)
{
    const json_t *datacenters = json_object_get(stored, "Datacenters");
    if (cluster_options(work)->note == NULL && stored != NULL) {
        json_out_field_str(out, "Description", client_text(stored, "Description"));
    }
    if (json_array_size(datacenters) > 0) {
        json_out_field_array(out, "Datacenters");
        JSON_IN_FOREACH (datacenter, datacenters) {
            json_out_bytes(out, json_in_text(datacenter));
        }
        json_out_array_end(out);
    }
}

static size_t count_deny_rules(struct bytes rules)
{
    size_t count = 0;
    for (size_t i = 0; i < rules.len; i++) {
        count += bytes_has_prefix(bytes_from(rules, i), BYTES_LITERAL("\"deny\"")) ? 1 : 0;
    }
    return count;
}

/* Warns of each grant in `stored` whose `key` is not among `given`. */
static void warn_of_dropped_grants(const struct cli_work *work, const json_t *stored,
                                   const char *key, const char *noun,
                                   const struct flag_texts *given)
{
    JSON_IN_FOREACH (grant, stored) {
        bool is_kept = false;
        for (size_t i = 0; i < given->count && !is_kept; i++) {
            is_kept = strcasecmp(given->at[i], client_text(grant, key)) == 0;
        }
        if (!is_kept) {
            (void)client_fail(&work->client, CLIENT_OK, "warning: role %s loses the %s %s",
                              work->words.at[0], noun, client_text(grant, key));
        }
    }
}

/* Grants are not kept, because scripts revoke one by leaving it out. */
static void warn_of_weaker_role(const struct cli_work *work, const json_t *role)
{
    const struct cluster_cli_options *options = cluster_options(work);
    warn_of_dropped_grants(work, json_object_get(role, "Policies"), "Name", "policy",
                           &options->policies);
    warn_of_dropped_grants(work, json_object_get(role, "ServiceIdentities"), "ServiceName",
                           "service identity", &options->services);
    warn_of_dropped_grants(work, json_object_get(role, "NodeIdentities"), "NodeName",
                           "node identity", &options->nodes);
}

/* Creates or updates the policy or role named by the first argument. */
static int put_policy_or_role(const struct cli_work *work, const char *what, bool has_rules)
{
    struct json_out out;
    struct buf body;
    struct buf rules;
    json_t *stored = NULL;
    char target[CLIENT_TARGET_MAX];
    buf_init(&body, SIZE_MAX);
    buf_init(&rules, ACCESS_RULES_MAX);
    int code = find_object(work, what, &stored);
    const char *id = client_text(stored, "ID");
    if (code == CLIENT_OK && has_rules) {
        code = cli_read_value(work, work->words.at[1], &rules);
    }
    json_out_init(&out, &body, false);
    json_out_object(&out);
    json_out_field_str(&out, "Name", work->words.at[0]);
    if (has_rules) {
        json_out_field_bytes(&out, "Rules", buf_bytes(&rules));
    }
    write_grants(&out, cluster_options(work));
    write_kept_fields(work, stored, &out);
    json_out_object_end(&out);
    (void)snprintf(target, sizeof(target), "/v1/acl/%s%s%s", what, id[0] == '\0' ? "" : "/", id);
    if (code == CLIENT_OK) {
        code = client_do(&work->client, HTTP1_METHOD_PUT, bytes_of_str(target), buf_bytes(&body));
    }
    if (code == CLIENT_OK) {
        warn_of_weaker_role(work, stored);
    }
    if (code == CLIENT_OK && count_deny_rules(buf_bytes(&rules)) <
                                 count_deny_rules(bytes_of_str(client_text(stored, "Rules")))) {
        (void)client_fail(&work->client, CLIENT_OK,
                          "warning: policy %s has fewer deny rules than before", work->words.at[0]);
    }
    json_decref(stored);
    buf_done(&rules);
    buf_done(&body);
    return code;
}

int cli_access_policy_put(const struct cli_work *work)
{
    return put_policy_or_role(work, "policy", true);
}

int cli_access_role_put(const struct cli_work *work)
{
    return put_policy_or_role(work, "role", false);
}

int cli_access_policy_show(const struct cli_work *work)
{
    char target[CLIENT_TARGET_MAX];
    json_t *policy = NULL;
    int code = cli_target(work, "/v1/acl/policy/name/", work->words.at[0], "", target);
    if (code == CLIENT_OK) {
        code = client_json(&work->client, bytes_of_str(target), &policy);
    }
    if (code == CLIENT_OK) {
        code = work->options.json
                   ? client_print_json(&work->client, policy)
                   : client_print_value(&work->client, bytes_of_str(client_text(policy, "Rules")));
    }
    json_decref(policy);
    return code;
}

/* ---- removing -------------------------------------------------------------------------------- */

static int remove_acl_object(const struct cli_work *work, const char *what)
{
    char id[ACCESS_ID_TEXT] = "";
    char target[CLIENT_TARGET_MAX];
    struct access_id parsed;
    int code = CLIENT_OK;
    if (access_id_parse(bytes_of_str(work->words.at[0]), &parsed)) {
        access_id_text(&parsed, id);
    } else if (strcmp(what, "token") == 0) {
        return cli_usage(work->call,
                         "\"%s\" is not a token ID; \"flotilla access token ls\" lists the IDs",
                         work->words.at[0]);
    } else {
        json_t *found = NULL;
        code = find_object(work, what, &found);
        (void)snprintf(id, sizeof(id), "%s", client_text(found, "ID"));
        json_decref(found);
    }
    if (code == CLIENT_OK && id[0] == '\0') {
        (void)client_fail(&work->client, CLIENT_FAILED, "there is no %s \"%s\"", what,
                          work->words.at[0]);
        return client_next_list(&work->client);
    }
    (void)snprintf(target, sizeof(target), "/v1/acl/%s/%s", what, id);
    CLIENT_TRY(code);
    CLIENT_TRY(cli_confirm(work, "Delete the %s \"%s\"? Clients that use it lose its permissions.",
                           what, work->words.at[0]));
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_DELETE, bytes_of_str(target),
                         (struct bytes){NULL, 0}));
    cli_report_removal(work, "Deleted the %s \"%s\".", what, work->words.at[0]);
    return CLIENT_OK;
}

int cli_access_token_rm(const struct cli_work *work)
{
    return remove_acl_object(work, "token");
}

int cli_access_policy_rm(const struct cli_work *work)
{
    return remove_acl_object(work, "policy");
}

int cli_access_role_rm(const struct cli_work *work)
{
    return remove_acl_object(work, "role");
}
