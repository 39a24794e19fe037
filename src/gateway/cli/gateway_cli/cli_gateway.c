/* flotilla gateway, apply, diff, history: the gateway's whole configuration, over
 * /v1/flotilla/gateway. The server reads the file; here it is only sent. */
#include "gateway_cli/gateway_cli.h"
#include "grid/grid.h"
#include "mem/mem.h"
#include "route/route.h"
#include "text/text.h"
#include "json/json_out.h"

#include <stdio.h>
#include <string.h>

static const struct bytes NO_BODY = {NULL, 0};

enum {
    FILE_BYTES_MAX = 8 * 1024 * 1024,
    CELL_MAX = 16 + ROUTE_SERVICE_MAX,
    WORD_MAX = 4096 + 2, /* a path, with its @ */
    SUFFIX_MAX = 48,
    TOLD_MAX = 20
};

int cli_gateway(const struct cli_call *call)
{
    struct cli_work work;
    struct http_reply reply;
    int code = cli_begin(call, 0, 0, &work);
    if (work.ended) {
        return code;
    }
    char text[64];
    (void)snprintf(text, sizeof(text), "/v1/flotilla/gateway?%s%s",
                   work.options.json ? "pretty" : "yaml", work.options.stale ? "&stale" : "");
    code = client_ask(&work.client, HTTP1_METHOD_GET, bytes_of_str(text), NO_BODY, &reply);
    if (code != CLIENT_OK) {
        return code;
    }
    code = reply.status == 200 ? client_print(&work.client, buf_bytes(&reply.body))
                               : client_refused(&work.client, &reply);
    http_reply_done(&reply);
    return code;
}

/* ---- apply, diff ----------------------------------------------------------------------------- */

/* As it stands in the file: YAML's flow style. */
static void write_value(json_t *value, struct json_out *out)
{
    if (json_is_object(value)) {
        json_out_object(out);
        for (void *at = json_object_iter(value); at != NULL;
             at = json_object_iter_next(value, at)) {
            json_out_key(out, json_object_iter_key(at));
            write_value(json_object_iter_value(at), out);
        }
        json_out_object_end(out);
    } else if (json_is_array(value)) {
        json_out_array(out);
        for (size_t i = 0; i < json_array_size(value); i++) {
            write_value(json_array_get(value, i), out);
        }
        json_out_array_end(out);
    } else if (json_is_string(value)) {
        json_out_str(out, json_string_value(value));
    } else if (json_is_boolean(value)) {
        json_out_bool(out, json_is_true(value));
    } else {
        json_out_i64(out, json_integer_value(value));
    }
}

/* As one writes it: a list of one is its element, the only service of `to` needs no weight. */
static void write_field(const char *name, json_t *value, struct json_out *out)
{
    if (json_array_size(value) == 1) {
        write_value(json_array_get(value, 0), out);
    } else if (strcmp(name, "to") == 0 && json_object_size(value) == 1) {
        json_out_str(out, json_object_iter_key(json_object_iter(value)));
    } else {
        write_value(value, out);
    }
}

static void print_value(const char *name, json_t *value)
{
    struct buf text;
    struct json_out out;
    buf_init(&text, FILE_BYTES_MAX);
    json_out_init(&out, &text, false);
    out.yaml = true;
    if (json_is_null(value)) {
        (void)printf("(unset)");
    } else {
        write_field(name, value, &out);
    }
    (void)printf("%.*s", BYTES_PRINT(buf_bytes(&text)));
    buf_done(&text);
}

static void print_field(const char *name, const json_t *sides, const char *change)
{
    json_t *before = json_object_get(sides, "before");
    json_t *after = json_object_get(sides, "after");
    /* The API keeps the released name of this key. */
    (void)printf("    %s: ", strcmp(name, "at") == 0 ? "upstreams" : name);
    if (strcmp(change, "changed") != 0) {
        print_value(name, json_is_null(before) ? after : before);
    } else {
        print_value(name, before);
        (void)printf(" -> ");
        print_value(name, after);
    }
    (void)printf("\n");
}

/* "route cart"; what is said of all services is "defaults". */
static void name_row(const json_t *row, char text[CELL_MAX])
{
    bool all = strcmp(client_text(row, "id"), "*") == 0;
    (void)snprintf(text, CELL_MAX, "%s%s%s", all ? "defaults" : client_text(row, "kind"),
                   all ? "" : " ", all ? "" : client_text(row, "id"));
}

/* "+ route cart" and a line for each field. */
static void print_change(const json_t *change)
{
    const char *what = client_text(change, "change");
    json_t *fields = json_object_get(change, "fields");
    const char *mark = strcmp(what, "added") == 0 ? "+" : strcmp(what, "removed") == 0 ? "-" : "~";
    char name[CELL_MAX];
    name_row(change, name);
    (void)printf("%s %s\n", mark, name);
    for (void *at = json_object_iter(fields); at != NULL && mark[0] != '-';
         at = json_object_iter_next(fields, at)) {
        print_field(json_object_iter_key(at), json_object_iter_value(at), what);
    }
}

void cli_print_gateway_changes(const json_t *changes)
{
    for (size_t i = 0; i < json_array_size(changes); i++) {
        print_change(json_array_get(changes, i));
    }
}

/* Sends the file. After a prompt, the change applies only to the version that the user has seen. */
static int send_file(const struct cli_work *work, char *target, bool is_dry_run,
                     json_t **ret_answer)
{
    struct buf file;
    char word[WORD_MAX];
    uint64_t seen = CLI_NOT_GIVEN;
    bool input = strcmp(gateway_options(work)->file, "-") == 0;
    buf_init(&file, FILE_BYTES_MAX);
    (void)snprintf(word, sizeof(word), "%s%s", input ? "" : "@", gateway_options(work)->file);
    int code = cli_read_value(work, word, &file);
    if (code == CLIENT_OK) {
        client_find_key(&work->client); /* the file or the stored routes may refer to a secret */
    }
    if (code == CLIENT_OK && !is_dry_run) {
        code = cli_confirm_gateway_deletions(work, buf_bytes(&file), &seen);
    }
    if (seen != CLI_NOT_GIVEN && gateway_options(work)->if_version == NULL) {
        (void)snprintf(target + strlen(target), SUFFIX_MAX, "&if-version=%llu",
                       (unsigned long long)seen);
    }
    if (code == CLIENT_OK) {
        code = client_ask_json(&work->client, HTTP1_METHOD_PUT, bytes_of_str(target),
                               buf_bytes(&file), ret_answer);
    }
    buf_done(&file);
    return code;
}

/* ---- what one should know of it -------------------------------------------------------------- */

/* The file was made from an older version: what others have changed since, and it does not have. */
static void warn_of_taken(const struct cli_work *work, const json_t *answer)
{
    const json_t *versions = json_object_get(answer, "takes_back");
    for (size_t i = 0; i < json_array_size(versions); i++) {
        const json_t *version = json_array_get(versions, i);
        const json_t *changed = json_object_get(version, "changed");
        (void)fprintf(stderr, "%s: the file reverts changes made in version %llu (%s, by %s):",
                      work->call->title, (unsigned long long)client_number(version, "version"),
                      client_text(version, "note"), client_text(version, "who"));
        for (size_t k = 0; k < json_array_size(changed) && k < TOLD_MAX; k++) {
            char name[CELL_MAX];
            name_row(json_array_get(changed, k), name);
            (void)fprintf(stderr, "%s %s", k > 0 ? "," : "", name);
        }
        (void)fprintf(stderr, "%s\n", json_array_size(changed) > TOLD_MAX ? ", ..." : "");
    }
}

static void warn_of_schemes(const struct cli_work *work, const json_t *answer)
{
    const json_t *ids = json_object_get(answer, "drops_scheme");
    for (size_t i = 0; i < json_array_size(ids); i++) {
        (void)fprintf(stderr,
                      "%s: route %s matches both HTTP and HTTPS, because a scheme in \"match\" is "
                      "ignored; add \"scheme: http\" or \"scheme: https\" to match only one\n",
                      work->call->title, json_string_value(json_array_get(ids, i)));
    }
}

/* Adds the services that have instances, or addresses of their own. */
static void note_known(const json_t *services, json_t *given, json_t *known)
{
    const char *name;
    json_t *service;
    for (size_t i = 0; i < json_array_size(services); i++) {
        (void)json_object_set_new(known, client_text(json_array_get(services, i), "name"),
                                  json_true());
    }
    json_object_foreach(given, name, service)
    {
        if (json_object_get(service, "at") != NULL) {
            (void)json_object_set_new(known, name, json_true());
        }
    }
}

/* Warns once about each unknown service. `told` holds the names that were already reported. */
static void warn_of_route(const struct cli_work *work, const json_t *change, json_t *known,
                          json_t *told)
{
    const char *name;
    json_t *weight;
    json_t *to = json_object_get(json_object_get(json_object_get(change, "fields"), "to"), "after");
    json_object_foreach(to, name, weight)
    {
        char guess[GATEWAY_GUESS_MAX];
        if (json_object_get(known, name) == NULL && json_object_get(told, name) == NULL &&
            json_object_size(told) < TOLD_MAX) {
            (void)fprintf(stderr,
                          "%s: route %s points to service %s, which is not registered; its "
                          "requests fail until it is%s\n",
                          work->call->title, client_text(change, "id"), name,
                          cli_service_guess(name, known, guess));
            (void)json_object_set_new(told, name, json_true());
        }
    }
}

/* Two routes for the same requests, one of them new or other: one gets them, the other none. */
static void warn_of_doubles(const struct cli_work *work, const json_t *changes,
                            const json_t *routes)
{
    json_t *changed = json_object();
    json_t *places = json_object(); /* the first route of each */
    size_t told = 0;
    for (size_t i = 0; i < json_array_size(changes); i++) {
        (void)json_object_set_new(changed, client_text(json_array_get(changes, i), "id"),
                                  json_true());
    }
    for (size_t i = 0; i < json_array_size(routes); i++) {
        const json_t *route = json_array_get(routes, i);
        const json_t *match = cli_has_conditions(route) ? NULL : json_object_get(route, "match");
        const char *id = client_text(route, "id");
        for (size_t k = 0; k < json_array_size(match); k++) {
            const char *place = json_string_value(json_array_get(match, k));
            const char *other = json_string_value(json_object_get(places, place));
            if (other == NULL) {
                (void)json_object_set_new(places, place, json_string(id));
            } else if ((json_object_get(changed, id) != NULL ||
                        json_object_get(changed, other) != NULL) &&
                       told++ < TOLD_MAX) {
                (void)fprintf(
                    stderr,
                    "%s: routes %s and %s both match %s; only the older route gets the requests\n",
                    work->call->title, other, id, place);
            }
        }
    }
    json_decref(changed);
    json_decref(places);
}

/* Services that the changed routes lead to, and that nobody knows; and routes that get nothing. */
static void warn_of_idle(const struct cli_work *work, const json_t *changes)
{
    json_t *services = NULL;
    json_t *gateway = NULL;
    json_t *known = json_object();
    json_t *told = json_object();
    bool led = false;
    for (size_t i = 0; i < json_array_size(changes); i++) {
        const json_t *fields = json_object_get(json_array_get(changes, i), "fields");
        const json_t *at = json_object_get(json_object_get(fields, "at"), "after");
        led = led || json_is_object(json_object_get(json_object_get(fields, "to"), "after"));
        if (json_is_array(at)) {
            (void)json_object_set_new(known, client_text(json_array_get(changes, i), "id"),
                                      json_true());
        }
    }
    if (led &&
        client_json(&work->client, BYTES_LITERAL("/v1/flotilla/services"), &services) ==
            CLIENT_OK &&
        client_json(&work->client, BYTES_LITERAL("/v1/flotilla/gateway"), &gateway) == CLIENT_OK) {
        note_known(json_object_get(services, "services"), json_object_get(gateway, "services"),
                   known);
        for (size_t i = 0; i < json_array_size(changes); i++) {
            warn_of_route(work, json_array_get(changes, i), known, told);
        }
        warn_of_doubles(work, changes, json_object_get(gateway, "routes"));
    }
    json_decref(services);
    json_decref(gateway);
    json_decref(known);
    json_decref(told);
}

/* "&if-version=12", or nothing. */
static int version_wanted(const struct cli_work *work, char suffix[SUFFIX_MAX])
{
    uint64_t version = 0;
    suffix[0] = '\0';
    if (gateway_options(work)->if_version == NULL) {
        return CLIENT_OK;
    }
    if (text_parse_u64(bytes_of_str(gateway_options(work)->if_version), &version) != ERR_OK) {
        return cli_usage(work->call, "--if-version: \"%s\" is not a version number",
                         gateway_options(work)->if_version);
    }
    (void)snprintf(suffix, SUFFIX_MAX, "&if-version=%llu", (unsigned long long)version);
    return CLIENT_OK;
}

static int run_file(const struct cli_call *call, const char *prefix, const char *done)
{
    struct cli_work work;
    json_t *answer = NULL;
    int code = cli_begin(call, 0, 0, &work);
    if (work.ended) {
        return code;
    }
    if (gateway_options(&work)->file == NULL) {
        return cli_usage(call, "-f FILE is required");
    }
    const char *note = gateway_options(&work)->note != NULL ? gateway_options(&work)->note
                                                            : gateway_options(&work)->file;
    char suffix[SUFFIX_MAX];
    char *target = mem_alloc(CLIENT_TARGET_MAX + SUFFIX_MAX);
    const bool is_dry_run = strstr(prefix, "dry-run") != NULL;
    code = version_wanted(&work, suffix);
    if (code == CLIENT_OK) {
        code = cli_target(&work, prefix, note, suffix, target);
    }
    if (code == CLIENT_OK) {
        cli_await_feature_level(&work.client);
        code = send_file(&work, target, is_dry_run, &answer);
    }
    mem_free(target);
    if (code != CLIENT_OK) {
        return code;
    }
    const json_t *changes = json_object_get(answer, "changes");
    if (work.options.json) {
        code = client_print_json(&work.client, answer);
    } else {
        cli_print_gateway_changes(changes);
        (void)printf("%s version %llu.\n",
                     json_array_size(changes) > 0 ? done
                                                  : "No changes. The gateway configuration is at",
                     (unsigned long long)client_number(answer, "version"));
    }
    if (json_is_true(json_object_get(answer, "keeps_acme")) && !work.options.json) {
        (void)printf("Automatic certificates stay on. \"certificates: off\" turns them off.\n");
    }
    cli_warn_of_weakened(&work, answer);
    warn_of_taken(&work, answer);
    warn_of_schemes(&work, answer);
    cli_warn_of_auth(&work, answer);
    warn_of_idle(&work, changes);
    if (json_array_size(changes) > 0 && !is_dry_run) {
        cli_warn_of_certificates(&work.client, NULL);
    }
    cli_warn_of_ports(&work, answer);
    json_decref(answer);
    return code;
}

int cli_apply(const struct cli_call *call)
{
    return run_file(call,
                    "/v1/flotilla/gateway?note=", "Applied. The gateway configuration is now at");
}

int cli_diff(const struct cli_call *call)
{
    return run_file(call, "/v1/flotilla/gateway?dry-run&note=",
                    "Dry run: nothing was applied. The gateway configuration is still at");
}

/* ---- history --------------------------------------------------------------------------------- */

/* "cart, hello and 3 more". */
static void name_changed(const json_t *version, char text[CELL_MAX])
{
    const json_t *changed = json_object_get(version, "changed");
    size_t count = client_number(version, "rows");
    size_t shown = count <= 4 ? count : 3;
    text[0] = '\0';
    for (size_t i = 0; i < shown; i++) {
        size_t len = strlen(text);
        const char *id = client_text(json_array_get(changed, i), "id");
        (void)snprintf(text + len, CELL_MAX - len, "%s%s", i > 0 ? ", " : "",
                       strcmp(id, "*") == 0 ? "defaults" : id);
    }
    size_t len = strlen(text);
    if (count > shown) {
        (void)snprintf(text + len, CELL_MAX - len, " and %zu more", count - shown);
    }
}

static int print_versions(const struct cli_work *work, const json_t *versions)
{
    static const char *const HEADINGS[] = {"VERSION", "TIME", "AUTHOR", "NOTE", "CHANGED"};
    struct grid grid;
    grid_init(&grid, 5, HEADINGS);
    for (size_t i = json_array_size(versions); i-- > 0;) {
        const json_t *version = json_array_get(versions, i);
        char text[CELL_MAX];
        name_changed(version, text);
        grid_cell(&grid, "%llu", (unsigned long long)client_number(version, "version"));
        grid_cell(&grid, "%s", client_text(version, "time"));
        grid_cell(&grid, "%s", client_text(version, "who"));
        grid_cell(&grid, "%s", client_text(version, "note"));
        grid_cell(&grid, "%s", text);
    }
    return cli_print_grid(work, &grid);
}

int cli_history(const struct cli_call *call)
{
    struct cli_work work;
    int code = cli_begin(call, 0, 0, &work);
    return work.ended
               ? code
               : cli_show(&work, "/v1/flotilla/gateway/versions", "versions", print_versions);
}
