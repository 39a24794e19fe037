/* Implements `flotilla members level`, which shows the cluster's feature level and controls when it
 * is raised. The feature level determines which Raft commands the cluster may use. */
#include "cluster_cli/cluster_cli.h"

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
