/* flotilla status: asks every node that the member table names, through the one that the command
 * talks to (cli_all_members.c), and shows who does not answer.
 *
 * Any node gives the member table; what a node knows best then comes from the node itself, so that
 * a node that is gone is seen to be gone. Of that one the table tells its part and how far it
 * lags. Nobody keeps the table true without a leader: what it says then is marked or left out. */
#include "cluster_cli/cluster_cli.h"
#include "fleet_cli/cli_volume.h"
#include "gateway_cli/gateway_cli.h"
#include "grid/grid.h"
#include "mem/mem.h"
#include "net/net.h"
#include "status_cli/status_cli_priv.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char TARGET[] = "/v1/flotilla/status";
static const char OTHER_CLUSTER[] = "it belongs to another cluster";

/* A directory of another cluster at a member's address: it answers, but not for this cluster. */
static bool is_of_other_cluster(const json_t *first, const json_t *status)
{
    const char *ours = client_text(first, "cluster_id");
    const char *theirs = client_text(status, "cluster_id");
    bool both_belong = strtoull(ours, NULL, 16) != 0 && strtoull(theirs, NULL, 16) != 0;
    return both_belong && strcmp(ours, theirs) != 0;
}

/* {"member": .., "status": .. or null, "error": ..} per member; the asked node's own status is not
 * asked for again. */
static json_t *ask_all(const struct client *client, json_t *first)
{
    json_t *rows = json_array();
    json_t *others = json_array();
    const json_t *members = json_object_get(first, "members");
    uint64_t self = client_number(json_object_get(first, "node"), "id");
    for (size_t i = 0; i < json_array_size(members); i++) {
        json_t *member = json_array_get(members, i);
        bool own = client_number(member, "id") == self;
        (void)json_array_append_new(others, own ? json_null() : json_incref(member));
    }
    json_t *answers = cli_ask_members(client, others, TARGET);
    for (size_t i = 0; i < json_array_size(members); i++) {
        json_t *own = json_is_null(json_array_get(others, i)) ? first : NULL;
        json_t *status = own != NULL ? own : json_array_get(answers, i);
        json_t *error = json_is_string(status) ? json_incref(status) : json_null();
        if (json_is_object(status) && is_of_other_cluster(first, status)) {
            error = json_string(OTHER_CLUSTER);
        }
        json_t *row = json_object();
        (void)json_object_set(row, "member", json_array_get(members, i));
        (void)json_object_set_new(row, "status",
                                  json_is_null(error) ? json_incref(status) : json_null());
        (void)json_object_set_new(row, "error", error);
        (void)json_array_append_new(rows, row);
    }
    json_decref(answers);
    json_decref(others);
    return rows;
}

/* The commit index of whoever is furthest. */
static uint64_t newest_commit(const json_t *rows)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        uint64_t commit = client_number(json_object_get(status, "indices"), "commit");
        newest = commit > newest ? commit : newest;
    }
    return newest;
}

/* The leader of the highest term that somebody knows; NULL: none. */
static const json_t *find_leader(const json_t *rows, uint64_t *ret_term)
{
    const json_t *leader = NULL;
    *ret_term = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        const json_t *known = json_object_get(status, "leader");
        uint64_t term = client_number(status, "term");
        if (json_is_object(known) && (leader == NULL || term > *ret_term)) {
            leader = known;
        }
        *ret_term = term > *ret_term ? term : *ret_term;
    }
    return leader;
}

static const char *condition_of(const json_t *status)
{
    if (json_is_true(json_object_get(status, "repairing"))) {
        return "repairing";
    }
    return json_is_true(json_object_get(status, "voter")) ? "voter" : "learner";
}

static void add_answered(struct grid *grid, const json_t *status, uint64_t newest, bool verbose)
{
    const json_t *indices = json_object_get(status, "indices");
    uint64_t applied = client_number(indices, "applied");
    grid_cell(grid, "%s", client_text(status, "role"));
    grid_cell(grid, "%s", condition_of(status));
    if (verbose) {
        grid_cell(grid, "%llu", (unsigned long long)client_number(status, "term"));
        grid_cell(grid, "%llu", (unsigned long long)client_number(indices, "commit"));
        grid_cell(grid, "%llu", (unsigned long long)applied);
    }
    grid_cell(grid, "%llu", (unsigned long long)(newest > applied ? newest - applied : 0));
    if (verbose) {
        grid_cell(grid, "%.1f",
                  (double)client_number(json_object_get(status, "wal"), "bytes") / (1024 * 1024));
    }
    grid_cell(grid, "%.0fM",
              (double)client_number(json_object_get(status, "memory"), "private") / (1024 * 1024));
    if (verbose) {
        grid_cell(grid, "%s", client_text(json_object_get(status, "node"), "backend"));
    }
}

static unsigned long long mebibytes(const json_t *object, const char *name)
{
    return (unsigned long long)client_number(object, name) / (1024 * 1024);
}

/* A group serves, and its voters vote, while they fetch the streams' messages. */
static enum err add_incomplete(const json_t *rows, struct buf *to)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(rows) && err == ERR_OK; i++) {
        const json_t *member = json_object_get(json_array_get(rows, i), "member");
        unsigned long long count = client_number(member, "incomplete_replicas");
        if (count > 0) {
            err = buf_printf(to,
                             "%s may lack messages of %llu data group%s: do not stop, wipe or "
                             "remove another node until it has them\n",
                             client_text(member, "name"), count, count == 1 ? "" : "s");
        }
    }
    return err;
}

/* Long work of the nodes that answer. */
static enum err add_jobs(const json_t *rows, struct buf *to)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        const char *name = client_text(json_object_get(status, "node"), "name");
        const json_t *jobs = json_object_get(status, "jobs");
        for (size_t j = 0; j < json_array_size(jobs) && err == ERR_OK; j++) {
            const json_t *job = json_array_get(jobs, j);
            err = buf_printf(
                to, "%s: %s %s %llu s, %llu MiB done\n", name, client_text(job, "name"),
                json_is_true(json_object_get(job, "waits")) ? "has been waiting for"
                                                            : "has been running for",
                (unsigned long long)client_number(job, "ms") / 1000, mebibytes(job, "bytes"));
        }
    }
    return err;
}

static const json_t *soft_map_of(const json_t *rows, size_t row)
{
    return json_object_get(json_object_get(json_array_get(rows, row), "status"), "soft");
}

/* Nothing of nodes of the released version. */
static enum err add_soft_map(const json_t *first, const json_t *rows, struct buf *to)
{
    const json_t *own = json_object_get(first, "soft");
    size_t equal = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *soft = soft_map_of(rows, i);
        equal +=
            soft != NULL && strcmp(client_text(soft, "digest"), client_text(own, "digest")) == 0;
    }
    if (own == NULL) {
        return ERR_OK;
    }
    unsigned long long records = client_number(own, "records");
    return buf_printf(to, "AP store: %llu record%s, in sync on %zu of %zu nodes\n", records,
                      records == 1 ? "" : "s", equal, json_array_size(rows));
}

/* Whether the node that was asked has a leader, who keeps its tables true. */
static bool is_led(const json_t *first)
{
    return json_is_true(json_object_get(first, "known_leader"));
}

/* Nothing when there are none. */
static enum err add_groups(const json_t *first, bool verbose, struct buf *to)
{
    if (cli_was_removed(first)) {
        return buf_printf(to, "%s was removed from the cluster: query another node\n",
                          client_text(json_object_get(first, "node"), "name"));
    }
    if (!is_led(first)) {
        return buf_printf(to, "data groups: unknown without a leader\n");
    }
    const json_t *groups = json_object_get(first, "groups");
    unsigned long long count = client_number(groups, "count");
    unsigned long long serving = client_number(groups, "serving");
    unsigned long long settled = client_number(groups, "settled");
    unsigned long long wanted = client_number(groups, "wanted");
    enum err err = ERR_OK;
    if (count < wanted) {
        err = buf_printf(to,
                         "data groups not yet created: %llu; each needs as many running nodes as "
                         "it has replicas\n",
                         wanted - count);
    }
    if (err != ERR_OK || count == 0) {
        return err;
    }
    if (serving == count && settled == count) {
        return verbose ? buf_printf(to, "%llu data groups are serving\n", count) : ERR_OK;
    }
    return buf_printf(
        to, "%llu of %llu data groups are serving, %llu are adding or removing replicas\n", serving,
        count, count - settled);
}

/* What the leader says of itself and of the others; NULL: nobody leads, or it does not answer. */
static const json_t *leader_status(const json_t *rows)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        if (strcmp(client_text(status, "role"), "leader") == 0 &&
            json_is_true(json_object_get(status, "known_leader"))) {
            return status;
        }
    }
    return NULL;
}

static enum err add_wait(const json_t *member, const char *first_wait, struct buf *to)
{
    char begins[32];
    (void)snprintf(begins, sizeof(begins),
                   "node %llu: ", (unsigned long long)client_number(member, "id"));
    unsigned long long lag = client_number(member, "lag");
    const char *name = client_text(member, "name");
    if (!json_is_true(json_object_get(member, "connected"))) {
        return buf_printf(to, "%s is not a voter yet: the leader cannot reach it at %s\n", name,
                          client_text(member, "peer_address"));
    }
    if (lag > 0) {
        return buf_printf(to, "%s is not a voter yet: it is %llu entries behind\n", name, lag);
    }
    if (strncmp(first_wait, begins, strlen(begins)) == 0) {
        return buf_printf(to, "%s is not a voter yet: %s\n", name, first_wait + strlen(begins));
    }
    return buf_printf(to, "%s is not a voter yet: the number of voters must stay odd\n", name);
}

/* Learners that want to vote. */
static enum err add_waits(const json_t *rows, struct buf *to)
{
    const json_t *leader = leader_status(rows);
    const json_t *members = json_object_get(leader, "members");
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(members) && err == ERR_OK; i++) {
        const json_t *member = json_array_get(members, i);
        bool wants = strcmp(client_text(member, "wish"), "voter") == 0 &&
                     strcmp(client_text(member, "state"), "left") != 0;
        if (wants && strcmp(client_text(member, "role"), "voter") != 0) {
            err = add_wait(member, client_text(leader, "members_wait"), to);
        }
    }
    return err;
}

static enum err add_unreplicated_data(const json_t *status, const char *store, bool has_others,
                                      struct buf *to)
{
    const char *name = client_text(json_object_get(status, "node"), "name");
    const json_t *logs = json_object_get(status, store);
    enum err err = ERR_OK;
    if (has_others && client_number(logs, "alone_bytes") > 0) {
        err = buf_printf(to, "%s: %s has %llu KiB that are not replicated\n", store, name,
                         (unsigned long long)(client_number(logs, "alone_bytes") + 1023) / 1024);
    }
    return err;
}

/* What each node keeps, and who gets the copy of what it takes. `store` is "logs" or "metrics". */
static enum err add_store(const json_t *rows, const char *store, struct buf *to)
{
    size_t begin = to->len;
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(rows) && err == ERR_OK; i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        const json_t *logs = json_object_get(status, store);
        const json_t *follower =
            cli_row(json_object_get(status, "members"), "id", client_number(logs, "follower"));
        if (logs != NULL) {
            err = buf_printf(
                to, "%s%s %s %llu MiB, %s%s", to->len > begin ? "" : store,
                to->len > begin ? ";" : ":", client_text(json_object_get(status, "node"), "name"),
                mebibytes(logs, "bytes"), follower != NULL ? "replicated to " : "not replicated",
                client_text(follower, "name"));
        }
    }
    return err == ERR_OK && to->len > begin ? buf_append(to, BYTES_LITERAL("\n")) : err;
}

/* The same address is told once: on machines of their own each node has its door at 127.0.0.1. */
static bool is_told(const json_t *rows, size_t count, const char *door, const char *addr)
{
    for (size_t i = 0; i < count; i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        if (strcmp(client_text(json_object_get(status, "node"), door), addr) == 0) {
            return true;
        }
    }
    return false;
}

/* Doors whose clients want a list of servers, and how they write one. */
static const struct listed_door {
    const char *name;
    const char *protocol;
    const char *before;
    const char *behind;
} LISTED_DOORS[] = {{"zookeeper", "ZooKeeper", "", ""},
                    {"eureka", "Eureka", "http://", "/eureka"},
                    {"nacos", "Nacos", "", ""},
                    {"nats", "NATS", "nats://", ""},
                    {"loki", "Loki", "http://", ""}};

/* Nothing when no node has that door. */
static enum err add_servers(const json_t *rows, const struct listed_door *listed, struct buf *to)
{
    const char *door = listed->name;
    size_t begin = to->len;
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(rows) && err == ERR_OK; i++) {
        const json_t *status = json_object_get(json_array_get(rows, i), "status");
        const json_t *addr = json_object_get(json_object_get(status, "node"), door);
        if (json_string_length(addr) > 0 && !is_told(rows, i, door, json_string_value(addr))) {
            err = to->len > begin ? buf_append(to, BYTES_LITERAL(","))
                                  : buf_printf(to, "%s clients connect to ", listed->protocol);
            err = err == ERR_OK ? buf_printf(to, "%s%s%s", listed->before, json_string_value(addr),
                                             listed->behind)
                                : err;
        }
    }
    return err == ERR_OK && to->len > begin ? buf_append(to, BYTES_LITERAL("\n")) : err;
}

static enum err add_console(const struct client *client, struct buf *to)
{
    return client->secure ? buf_printf(to, "console: flotilla ui\n")
                          : buf_printf(to, "console: http://%s/ui\n", client->addr_text);
}

/* Its API is not to be had from here, but the node that was asked is connected to it. */
static bool only_peers_reach(const json_t *row)
{
    const json_t *member = json_object_get(row, "member");
    return (client_text(member, "http_address")[0] == '\0' ||
            strcmp(client_text(row, "error"), CLI_OTHER_NODE) == 0) &&
           json_is_true(json_object_get(member, "connected"));
}

/* What the member table says of a node that does not answer. */
static void add_silent(struct grid *grid, const json_t *row, bool led, bool verbose)
{
    const json_t *member = json_object_get(row, "member");
    bool of_other_cluster = strcmp(client_text(row, "error"), OTHER_CLUSTER) == 0;
    const char *silent = only_peers_reach(row) ? "connected" : "unreachable";
    grid_cell(grid, "%s", of_other_cluster ? "other cluster" : silent);
    cli_field_cell(grid, member, "role");
    for (int blank = 0; verbose && blank < 3; blank++) {
        grid_cell(grid, "-");
    }
    bool has_lag = led && strcmp(client_text(member, "state"), "unseen") != 0;
    cli_field_cell(grid, has_lag ? member : NULL, "lag");
    for (int blank = 0; blank < (verbose ? 3 : 1); blank++) {
        grid_cell(grid, "-");
    }
}

static bool parse_field(const json_t *member, const char *key, struct net_addr *ret_addr)
{
    return net_addr_parse(bytes_of_str(client_text(member, key)), ret_addr) == ERR_OK;
}

/* Adds the member's HTTP address. On a cluster of several machines, a loopback or wildcard address
 * does not identify the machine, so the host of the peer address is shown instead. The port is then
 * omitted, because the API may not listen on that host. */
static void add_address(struct grid *grid, const json_t *member)
{
    struct net_addr http;
    struct net_addr peer;
    const bool is_local = !parse_field(member, "http_address", &http) ||
                          net_addr_is_loopback(&http) || net_addr_is_any(&http);
    if (is_local && parse_field(member, "peer_address", &peer) && !net_addr_is_loopback(&peer)) {
        char text[NET_ADDR_TEXT_MAX];
        const char *colon = strrchr(net_addr_format(&peer, text), ':');
        grid_cell(grid, "%.*s", (int)(colon - text), text);
    } else {
        cli_field_cell(grid, member, "http_address");
    }
}

/* Returns how many answered. */
static size_t fill_grid(struct grid *grid, const json_t *first, const json_t *rows, bool verbose)
{
    const bool led = is_led(first);
    size_t answered = 0;
    uint64_t newest = newest_commit(rows);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        const json_t *member = json_object_get(row, "member");
        const json_t *status = json_object_get(row, "status");
        cli_name_cell(grid, member);
        add_address(grid, member);
        cli_state_cell(grid, member, led, json_is_object(status));
        if (json_is_object(status)) {
            answered++;
            add_answered(grid, status, newest, verbose);
        } else {
            add_silent(grid, row, led, verbose);
        }
        cli_version_cell(grid, member, json_object_get(first, "members"));
    }
    return answered;
}

/* What goes through the gateways of those that answer. */
static enum err add_gateways(const struct client *client, const json_t *rows, struct buf *text)
{
    uint64_t requests = 0;
    uint64_t errors = 0;
    json_t *members = json_array();
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        if (!json_is_null(json_object_get(row, "status"))) {
            (void)json_array_append(members, json_object_get(row, "member"));
        }
    }
    json_t *answers = cli_ask_members(client, members, "/v1/flotilla/top?brief");
    for (size_t i = 0; i < json_array_size(answers); i++) {
        requests += client_number(json_array_get(answers, i), "requests_per_s");
        errors += client_number(json_array_get(answers, i), "errors_per_s");
    }
    json_decref(answers);
    json_decref(members);
    return buf_printf(text, "gateways: %llu requests/s, %llu errors/s\n",
                      (unsigned long long)requests, (unsigned long long)errors);
}

/* Appends the lines that need an operator's attention, or with `verbose` all lines about the
 * cluster's internals. */
static enum err add_internals(const json_t *first, const json_t *rows, bool verbose, struct buf *to)
{
    static const char *const STORES[] = {"logs", "metrics"};
    TRY(cli_add_refused(first, to));
    TRY(add_waits(rows, to));
    TRY(is_led(first) ? cli_add_level(json_object_get(first, "level"), to) : ERR_OK);
    TRY(verbose ? add_jobs(rows, to) : ERR_OK);
    TRY(add_groups(first, verbose, to));
    TRY(add_incomplete(rows, to));
    TRY(verbose ? add_soft_map(first, rows, to) : ERR_OK);
    for (size_t store = 0; store < COUNT_OF(STORES); store++) {
        TRY(verbose ? add_store(rows, STORES[store], to) : ERR_OK);
        for (size_t i = 0; i < json_array_size(rows); i++) {
            TRY(add_unreplicated_data(json_object_get(json_array_get(rows, i), "status"),
                                      STORES[store], json_array_size(rows) > 1, to));
        }
    }
    TRY(cli_add_clocks(first, to));
    for (size_t i = 0; verbose && i < COUNT_OF(LISTED_DOORS); i++) {
        TRY(add_servers(rows, &LISTED_DOORS[i], to));
    }
    return ERR_OK;
}

static enum err add_nodes(const json_t *first, const json_t *rows, bool verbose, struct buf *to)
{
    static const char *const BRIEF[] = {"NODE",   "ADDRESS", "STATE",  "ROLE",
                                        "MEMBER", "LAG",     "MEMORY", "VERSION"};
    static const char *const ALL[] = {"NODE",   "ADDRESS", "STATE",   "ROLE", "MEMBER",
                                      "TERM",   "COMMIT",  "APPLIED", "LAG",  "WAL MIB",
                                      "MEMORY", "BACKEND", "VERSION"};
    uint64_t term = 0;
    const json_t *leader = find_leader(rows, &term);
    struct grid grid;
    grid_init(&grid, verbose ? COUNT_OF(ALL) : COUNT_OF(BRIEF), verbose ? ALL : BRIEF);
    const size_t answered = fill_grid(&grid, first, rows, verbose);
    enum err err = buf_printf(to, "\nleader %s, term %llu, %zu of %zu nodes reachable\n",
                              leader == NULL ? "none" : client_text(leader, "name"),
                              (unsigned long long)term, answered, json_array_size(rows));
    err = err == ERR_OK ? add_internals(first, rows, verbose, to) : err;
    err = err == ERR_OK ? grid_print(&grid, to) : err;
    grid_done(&grid);
    return err;
}

static int print_rows(const struct cli_work *work, const json_t *first, const json_t *rows,
                      const json_t *problems, bool verbose)
{
    struct buf text;
    buf_init(&text, GRID_BYTES_MAX);
    enum err err = cli_add_workloads(work, is_led(first), &text);
    err = err == ERR_OK ? cli_add_problems(problems, &text) : err;
    err = err == ERR_OK ? add_gateways(&work->client, rows, &text) : err;
    err = err == ERR_OK ? cli_certificates_add_status(&work->client, &text) : err;
    err = err == ERR_OK ? add_console(&work->client, &text) : err;
    err = err == ERR_OK ? add_nodes(first, rows, verbose, &text) : err;
    int code = err == ERR_OK ? client_print(&work->client, buf_bytes(&text)) : CLIENT_FAILED;
    buf_done(&text);
    return code;
}

/* The released format is an array, so the problems go into the row of the contacted node. */
static int print_json(const struct cli_work *work, const json_t *first, json_t *rows,
                      json_t *problems)
{
    for (size_t i = 0; problems != NULL && i < json_array_size(rows); i++) {
        json_t *row = json_array_get(rows, i);
        if (json_object_get(row, "status") == first) {
            (void)json_object_update(row, problems);
        }
    }
    return client_print_json(&work->client, rows);
}

static bool has_leader(const json_t *rows)
{
    uint64_t term = 0;
    return find_leader(rows, &term) != NULL;
}

int cli_print_status(const struct cli_work *work, bool verbose)
{
    json_t *first = NULL;
    CLIENT_TRY(client_json(&work->client, bytes_of_str(TARGET), &first));
    json_t *rows = ask_all(&work->client, first);
    json_t *problems = cli_fleet_try_get(&work->client, "/v1/flotilla/problems");
    cli_filter_problems(work, problems);
    if (problems != NULL) {
        (void)json_object_set_new(problems, "newer_images", cli_find_newer_images(work));
    }
    int code = work->options.json ? print_json(work, first, rows, problems)
                                  : print_rows(work, first, rows, problems, verbose);
    if (code == CLIENT_OK && !work->options.json) {
        cli_volume_print_backups(&work->client);
    }
    if (problems == NULL) {
        client_explain_empty_list(&work->client);
    }
    json_decref(problems);
    if (code == CLIENT_OK && !has_leader(rows)) {
        code = cli_no_leader(work, first);
    }
    json_decref(rows);
    json_decref(first);
    return code;
}
