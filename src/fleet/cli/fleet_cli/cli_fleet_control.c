/* Implements `flotilla rollback`, `promote`, `scale`, `stop`, `start`, `restart`, `remove` and
 * `drain`. Each command sends a request and waits until the cluster has carried it out. */
#include "cluster_cli/cluster_cli.h"
#include "fleet_cli/cli_volume.h"
#include "fleet_cli/fleet_cli.h"
#include "gateway_cli/gateway_cli.h"
#include "json_in/json_in.h"

#include <stdio.h>

enum {
    ORDER_WAIT_MS = 1000
};

int cli_fleet_order(const struct cli_work *work, const char *name, const char *word,
                    const char *body, json_t **ret_answer)
{
    char suffix[CLI_FLEET_WORDS_MAX];
    char path[CLI_FLEET_PATH_MAX];
    const bool removes = word[0] == '\0';
    (void)snprintf(suffix, sizeof(suffix), "%s%s", removes ? "" : "/", word);
    CLIENT_TRY(cli_fleet_path(work, name, suffix, path));
    CLIENT_TRY(cli_fleet_ask(&work->client, removes ? HTTP1_METHOD_DELETE : HTTP1_METHOD_POST, path,
                             body, ret_answer));
    if (fleet_options(work)->detach && work->options.json) {
        return client_print_json(&work->client, *ret_answer);
    }
    return CLIENT_OK;
}

/* ---- releases -------------------------------------------------------------------------------- */

static int roll_service_back(const struct cli_work *work)
{
    const char *name = work->words.at[0];
    char body[CLI_FLEET_WORDS_MAX];
    uint64_t to = 0;
    if (work->words.count > 1 && text_parse_u64(bytes_of_str(work->words.at[1]), &to) != ERR_OK) {
        return cli_usage(work->call, "invalid release number \"%s\"", work->words.at[1]);
    }
    (void)snprintf(body, sizeof(body), "{\"release\": %llu}", (unsigned long long)to);
    struct cli_watch watch;
    json_t *answer = NULL;
    client_find_key(&work->client);
    cli_watch_open(&watch, work);
    int code = cli_fleet_order(work, name, "rollback", body, &answer);
    if (code == CLIENT_OK) {
        cli_fleet_say(work, "%s: rolling back with release %u", name,
                      cli_fleet_count(answer, "release"));
    }
    if (code == CLIENT_OK && !fleet_options(work)->detach) {
        code = cli_fleet_follow(&watch, name, cli_fleet_count(answer, "release"));
    }
    json_decref(answer);
    cli_watch_close(&watch);
    return code;
}

int cli_rollback(const struct cli_work *work)
{
    const char *word = work->words.count > 0 ? work->words.at[0] : "";
    const bool names_service = work->words.count > 1 || word[strspn(word, "0123456789")] != '\0';
    return names_service ? roll_service_back(work) : cli_gateway_rollback_confirmed(work);
}

int cli_fleet_promote(const struct cli_work *work)
{
    struct cli_watch watch;
    char path[CLI_FLEET_PATH_MAX];
    json_t *service = NULL;
    json_t *answer = NULL;
    const char *name = work->words.at[0];
    cli_watch_open(&watch, work);
    int code = cli_fleet_path(work, name, "", path);
    if (code == CLIENT_OK) {
        code = cli_fleet_get(&work->client, path, &service);
    }
    if (code == CLIENT_OK) {
        code = cli_fleet_order(work, name, "promote", "", &answer);
    }
    if (code == CLIENT_OK && !fleet_options(work)->detach) {
        code = cli_fleet_follow(&watch, name,
                                cli_fleet_count(json_object_get(service, "release"), "number"));
    }
    json_decref(service);
    json_decref(answer);
    cli_watch_close(&watch);
    return code;
}

/* ---- changing the number of instances -------------------------------------------------------- */

/* Tracks how long an operation has been blocked without progress, so that waiting for it can time
 * out. */
struct patience {
    clk_ms hindered_ms; /* start of the current stall; 0 if not blocked */
    unsigned left;      /* amount of work that remained at the last check */
};

static bool is_out_of_patience(struct patience *p, const struct cli_work *work, bool hindered,
                               unsigned left)
{
    const clk_ms now_ms = loop_clock() / CLK_MS(1);
    p->hindered_ms = !hindered                               ? 0
                     : p->hindered_ms == 0 || left < p->left ? now_ms
                                                             : p->hindered_ms;
    p->left = left;
    return hindered && now_ms >= p->hindered_ms + work->options.timeout_s * 1000;
}

/* Returns how many instances must still start or stop to complete the operation `action` ("" means
 * remove). */
static unsigned left_to_do(const json_t *service, const char *word)
{
    const unsigned count = cli_fleet_count(service, "count");
    const unsigned ready = cli_fleet_count(service, "ready");
    if (word[0] == '\0' || strcmp(word, "stop") == 0) {
        return cli_fleet_count(service, "alive") + (word[0] == '\0' && service != NULL);
    }
    if (strcmp(word, "scale") == 0 && ready > count) {
        return cli_fleet_count(service, "candidate") == 0 ? ready - count : 0;
    }
    return (ready < count ? count - ready : 0) +
           (strcmp(word, "restart") == 0 ? cli_fleet_count(service, "outdated") : 0);
}

static bool is_hindered(const json_t *service, const char *word)
{
    const bool was_stopped =
        cli_fleet_is(service, "state", "stopped") || cli_fleet_is(service, "state", "removing");
    const bool shall_stop = word[0] == '\0' || strcmp(word, "stop") == 0;
    return was_stopped != shall_stop || cli_fleet_is(service, "state", "failed") ||
           cli_fleet_is(service, "problem", "waiting") ||
           cli_fleet_is(service, "problem", "failing");
}

/* Prints the service's state after a completed operation. `service` is NULL if the service was
 * removed. */
static int say_carried_out(const struct cli_work *work, const char *name, const json_t *service)
{
    if (work->options.json) {
        return client_print_json(&work->client, service != NULL ? service : json_null());
    }
    if (cli_fleet_count(service, "count") > 0) {
        cli_fleet_say(work, "%s is %s, %u of %u ready", name, client_text(service, "state"),
                      cli_fleet_count(service, "ready"), cli_fleet_count(service, "count"));
    } else if (service != NULL) {
        cli_fleet_say(work, "%s is %s", name, client_text(service, "state"));
    } else {
        cli_fleet_say(work, "%s was removed, with all its instances and releases", name);
    }
    return CLIENT_OK;
}

static int await_order(struct cli_watch *watch, const char *name, const char *word)
{
    const struct cli_work *work = watch->work;
    struct patience patience = {0, 0};
    char path[CLI_FLEET_PATH_MAX];
    int code = cli_fleet_path(work, name, "", path);
    cli_watch_may_leave(watch, "the operation", name);
    while (code == CLIENT_OK && (code = cli_watch_next(watch, path, ORDER_WAIT_MS)) == CLIENT_OK) {
        const json_t *now = watch->now;
        const unsigned left = left_to_do(now, word);
        if (left == 0) {
            return say_carried_out(work, name, now);
        }
        if (left != patience.left && word[0] != '\0') {
            cli_fleet_say(work, "  %u ready, %u remaining", cli_fleet_count(now, "ready"), left);
        }
        cli_watch_say_waiting(watch);
        if (is_out_of_patience(&patience, work, is_hindered(now, word), left)) {
            code = client_fail(&work->client, CLIENT_FAILED,
                               "timed out waiting for the operation, which is blocked but remains "
                               "in effect; see flotilla why %s",
                               name);
        }
    }
    return code;
}

static int order_and_await(const struct cli_work *work, const char *word, const char *body)
{
    struct cli_watch watch;
    json_t *answer = NULL;
    cli_watch_open(&watch, work);
    int code = cli_fleet_order(work, work->words.at[0], word, body, &answer);
    if (code == CLIENT_OK && !fleet_options(work)->detach) {
        code = await_order(&watch, work->words.at[0], word);
    }
    json_decref(answer);
    cli_watch_close(&watch);
    return code;
}

int cli_fleet_scale(const struct cli_work *work)
{
    char body[CLI_FLEET_WORDS_MAX] = "{\"count\": \"auto\"}";
    uint64_t count = 0;
    int code = CLIENT_OK;
    if (strcmp(work->words.at[1], "auto") == 0) {
        /* do not wait: the autoscaler changes the count when the load requires it */
        fleet_options(work)->detach = true;
        code = order_and_await(work, "scale", body);
        if (code == CLIENT_OK) {
            cli_fleet_say(work, "%s now scales according to its service file", work->words.at[0]);
        }
        return code;
    }
    if (text_parse_u64(bytes_of_str(work->words.at[1]), &count) != ERR_OK) {
        return cli_usage(work->call, "invalid instance count \"%s\": expected a number or auto",
                         work->words.at[1]);
    }
    (void)snprintf(body, sizeof(body), "{\"count\": %llu}", (unsigned long long)count);
    return order_and_await(work, "scale", body);
}

int cli_fleet_switch(const struct cli_work *work)
{
    return order_and_await(work, work->call->command->name, "");
}

static int confirm_removal(const struct cli_work *work, const char *name)
{
    char path[CLI_FLEET_PATH_MAX];
    json_t *service = NULL;
    CLIENT_TRY(cli_fleet_path(work, name, "", path));
    CLIENT_TRY(cli_fleet_get(&work->client, path, &service));
    const bool is_job = cli_fleet_is(service, "kind", "job");
    const unsigned alive = cli_fleet_count(service, "alive");
    json_decref(service);
    return cli_confirm(work, "Remove %s %s with its %s, and stop %u running instance%s?",
                       is_job ? "job" : "service", name,
                       is_job ? "releases and runs" : "releases and route", alive,
                       alive == 1 ? "" : "s");
}

int cli_fleet_remove(const struct cli_work *work)
{
    const char *name = work->words.at[0];
    if (cli_needs_confirmation(work)) {
        CLIENT_TRY(confirm_removal(work, name));
    }
    CLIENT_TRY(order_and_await(work, "", ""));
    if (fleet_options(work)->detach) {
        cli_report_removal(work, "%s is being removed", name);
    }
    return CLIENT_OK;
}

/* ---- drain ----------------------------------------------------------------------------------- */

/* Returns the number of live instances on `node`, except for the services in `tied`. If one of
 * their services is failing or waiting for capacity, stores that service in `*ret_waiting`. */
static unsigned left_on_node(const json_t *services, uint64_t node, const json_t *tied,
                             const json_t **ret_waiting)
{
    unsigned left = 0;
    JSON_IN_FOREACH (service, services) {
        const json_t *instances = json_object_get(service, "instances");
        if (json_object_get(tied, client_text(service, "name")) != NULL) {
            continue;
        }
        JSON_IN_FOREACH (one, instances) {
            if (client_number(one, "node_id") == node && cli_fleet_has(one, "alive")) {
                left++;
                *ret_waiting = is_hindered(service, "drain") && cli_fleet_has(service, "problem")
                                   ? service
                                   : *ret_waiting;
            }
        }
    }
    return left;
}

static int await_empty(struct cli_watch *watch, uint64_t node, const json_t *tied)
{
    const struct cli_work *work = watch->work;
    struct patience patience = {0, 0};
    int code = CLIENT_OK;
    cli_watch_may_leave(watch, "draining", "");
    while ((code = cli_watch_next(watch, CLI_FLEET_SERVICES "?instances", ORDER_WAIT_MS)) ==
           CLIENT_OK) {
        const json_t *waiting = NULL;
        const unsigned left =
            left_on_node(json_object_get(watch->now, "services"), node, tied, &waiting);
        if (left == 0) {
            cli_fleet_say(
                work,
                "%s is drained%s; no instances are scheduled on it until you run flotilla "
                "drain %s --undo",
                work->words.at[0],
                json_object_size(tied) > 0 ? ", except for services with volumes" : "",
                work->words.at[0]);
            break;
        }
        if (left != patience.left) {
            cli_fleet_say(work, "  %u remaining", left);
        }
        if (is_out_of_patience(&patience, work, waiting != NULL, left)) {
            cli_fleet_quote(work, "  waiting: ", bytes_of_str(client_text(waiting, "waiting")));
            return client_fail(&work->client, CLIENT_FAILED,
                               "timed out because %s cannot be rescheduled; the drain remains in "
                               "effect; see flotilla why %s",
                               client_text(waiting, "name"), client_text(waiting, "name"));
        }
    }
    return code;
}

int cli_fleet_drain(const struct cli_work *work)
{
    struct cli_watch watch;
    char path[CLI_FLEET_PATH_MAX];
    json_t *answer = NULL;
    uint64_t node = 0;
    CLIENT_TRY(cli_member_id(work, work->words.at[0], &node));
    (void)snprintf(path, sizeof(path), CLI_FLEET_NODES "/%llu/drain", (unsigned long long)node);
    json_t *tied = fleet_options(work)->undo ? NULL : cli_volume_ties(work, node);
    if (json_object_size(tied) > 0 && !fleet_options(work)->force) {
        json_decref(tied);
        (void)client_fail(&work->client, CLIENT_FAILED,
                          "%s was not drained, because services with volumes cannot leave it",
                          work->words.at[0]);
        return client_next(
            CLIENT_FAILED,
            "flotilla volume move VOLUME NODE, or use --force to move only the other services");
    }
    cli_watch_open(&watch, work);
    int code = client_ask_json(&work->client,
                               fleet_options(work)->undo ? HTTP1_METHOD_DELETE : HTTP1_METHOD_PUT,
                               bytes_of_str(path), bytes_of(NULL, 0), &answer);
    if (code == CLIENT_OK && fleet_options(work)->undo) {
        cli_fleet_say(work, "%s accepts new instances again", work->words.at[0]);
    } else if (code == CLIENT_OK && !fleet_options(work)->detach) {
        code = await_empty(&watch, node, tied);
    }
    json_decref(tied);
    if (code == CLIENT_OK && work->options.json) {
        code = client_print_json(&work->client, answer);
    }
    json_decref(answer);
    cli_watch_close(&watch);
    return code;
}
