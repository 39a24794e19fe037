/* Implements `flotilla cluster members level`, which shows the cluster's feature level and controls
 * when it is raised. The feature level determines which Raft commands the cluster may use. Also
 * implements `flotilla cluster modernize`. */
#include "cluster_cli/cluster_cli.h"

#include "client/client_origin.h"
#include "json_in/json_in.h"

#include <stdio.h>

static const char TARGET[] = "/v1/flotilla/level";

enum err cli_add_level(const json_t *level, struct buf *to)
{
    unsigned long long in_force = client_number(level, "level");
    const char *wait = client_text(level, "wait");
    if (in_force == 0 || in_force == client_number(level, "newest")) {
        return ERR_OK;
    }
    return buf_printf(to, "the cluster is at feature version %llu of %llu: %s\n", in_force,
                      (unsigned long long)client_number(level, "newest"), wait);
}

static int print_feature_level(const struct cli_work *work, const json_t *level)
{
    const char *wait = client_text(level, "wait");
    (void)work;
    (void)printf(
        "feature version %llu of %llu%s%s\n", (unsigned long long)client_number(level, "level"),
        (unsigned long long)client_number(level, "newest"), wait[0] != '\0' ? ": " : "", wait);
    return fflush(stdout) == 0 ? CLIENT_OK : CLIENT_FAILED;
}

int cli_show_or_raise_feature_level(const struct cli_work *work)
{
    const struct cluster_cli_options *options = cluster_options(work);
    if (options->raise + options->keep + options->automatic > 1) {
        return cli_usage(work->call, "use only one of --raise, --keep and --auto");
    }
    const char *body = options->raise       ? "{\"raise\": true}"
                       : options->keep      ? "{\"keep\": true}"
                       : options->automatic ? "{\"keep\": false}"
                                            : NULL;
    if (body != NULL) {
        CLIENT_TRY(
            client_do(&work->client, HTTP1_METHOD_PUT, bytes_of_str(TARGET), bytes_of_str(body)));
    }
    return cli_show(work, TARGET, NULL, print_feature_level);
}

/* Describes the callers of level_read_origin, level_read_is_modern and client_is_older_cluster. */
/* clang-format off */
static const char *const MODERN_BEHAVIOR[] = {
    "Guards of different kinds combine, unless the gateway file has \"guards: replace\".",
    "A gateway file without \"certificates\" keeps that setting.",
    "A service can use only its own Consul sessions.",
    "New releases expand ${...} in \"env\". Only a file with \"edition: 2\" can opt out.",
    "New instances get a URL such as postgres://HOST:PORT for a needed service on a well-known port.",
    "With ACLs, a service cannot send logs, metrics or traces in another project's name.",
    "The spans of every deployed service get that service's name.",
    "Alerts lose the label __name__, and Alertmanager gets flotilla_cluster. Firing alerts may repeat.",
    "route add, rules set, rules import and offsite schedule keep the settings that you omit.",
    "flotilla cluster backup fails, instead of warning, if it may not download the release archives.",
    "Backups on the cluster's machines go to two nodes, which takes twice the disk space.",
    "cluster up replaces a changed setting only after confirmation.",
};

/* clang-format on */

static int list_modern_behavior(const struct cli_work *work, json_t *changes)
{
    json_t *response = NULL;
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL("/v1/flotilla/problems"), &response));
    for (size_t i = 0; i < COUNT_OF(MODERN_BEHAVIOR); i++) {
        (void)json_array_append_new(changes, json_string(MODERN_BEHAVIOR[i]));
    }
    JSON_IN_FOREACH (problem, json_object_get(response, "problems")) {
        if (strcmp(client_text(problem, "code"), "guard_lifted") == 0) {
            (void)json_array_insert_new(
                changes, 1,
                json_sprintf("These routes will also apply the guard of a broader route: %s.",
                             client_text(json_object_get(problem, "params"), "routes")));
        }
    }
    json_decref(response);
    return CLIENT_OK;
}

static int modernize_cluster(const struct cli_work *work, json_t *changes)
{
    bool is_older = false;
    CLIENT_TRY(client_is_older_cluster(&work->client, &is_older));
    CLIENT_TRY(is_older ? list_modern_behavior(work, changes) : CLIENT_OK);
    if (!work->options.json) {
        (void)puts(is_older ? "The cluster is from before feature version 5. In a new cluster:"
                            : "The cluster already behaves like a new one.");
        JSON_IN_FOREACH (change, changes) {
            (void)printf("- %s\n", json_string_value(change));
        }
    }
    if (!is_older || cluster_options(work)->dry_run) {
        return CLIENT_OK;
    }
    CLIENT_TRY(cli_confirm(work, "Apply these changes?"));
    CLIENT_TRY(client_do(&work->client, HTTP1_METHOD_PUT, bytes_of_str(TARGET),
                         BYTES_LITERAL("{\"modernize\": true}")));
    if (!work->options.json) {
        (void)puts("The cluster now behaves like a new one. No service was restarted.");
    }
    return CLIENT_OK;
}

int cli_cluster_modernize(const struct cli_work *work)
{
    json_t *report = json_pack("{s[]}", "changes");
    int code = modernize_cluster(work, json_object_get(report, "changes"));
    if (code == CLIENT_OK && work->options.json) {
        code = client_print_json(&work->client, report);
    }
    json_decref(report);
    return code;
}
