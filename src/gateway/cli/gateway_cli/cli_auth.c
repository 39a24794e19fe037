/* Prints what `route explain`, `apply` and `diff` report about authentication. */
#include "gateway_cli/gateway_cli.h"
#include "json_in/json_in.h"

#include <stdio.h>
#include <string.h>

static void print_network_list(const json_t *networks, const char *heading, const char *effect)
{
    for (size_t i = 0; i < json_array_size(networks); i++) {
        (void)printf("%s%s", i == 0 ? heading : ", ",
                     json_string_value(json_array_get(networks, i)));
    }
    if (json_array_size(networks) > 0) {
        (void)printf("; %s.\n", effect);
    }
}

static void print_address_lists(const json_t *of)
{
    print_network_list(json_object_get(of, "deny"),
                       "Denied addresses: ", "these clients are rejected with address_denied");
    print_network_list(json_object_get(of, "allow"), "Allowed addresses: ",
                       json_object_get(of, "satisfy") != NULL
                           ? "only other clients need credentials"
                           : "other clients are rejected with address_denied");
}

void cli_print_route_auth(const json_t *explained)
{
    const json_t *auth = json_object_get(explained, "auth");
    print_address_lists(explained);
    print_address_lists(json_object_get(explained, "policy_lists"));
    if (auth != NULL) {
        (void)printf("Authentication: policy %s (%s).\n", client_text(auth, "policy"),
                     client_text(auth, "kind"));
        print_address_lists(auth);
    }
}

static void print_guard_warning(const struct client *client, const json_t *warning)
{
    const char *route = client_text(warning, "route");
    const char *guard = client_text(warning, "guarded_by");
    const char *lifted = client_text(warning, "lifts");
    if (lifted[0] != '\0') {
        (void)client_fail(client, CLIENT_OK,
                          "warning: route %s lifts the protection (%s) of route %s for its paths. "
                          "To apply both guards, add \"guards: combine\" to the gateway file. If "
                          "the exception is intended, give these paths a route with "
                          "\"skip_guards: [%s]\".",
                          route, lifted, guard, lifted);
        return;
    }
    (void)client_fail(client, CLIENT_OK,
                      "warning: route %s rejects requests, because route %s requires another kind "
                      "of credentials for the same paths. To replace those credentials, give these "
                      "paths a route with \"skip_guards: [auth]\" in the gateway file.",
                      route, guard);
}

static void print_auth_warning(const struct client *client, const json_t *warning)
{
    const char *route = client_text(warning, "route");
    const char *policy = client_text(warning, "undefined_policy");
    const char *identity_header = client_text(warning, "identity_header");
    const char *proxy_header = client_text(warning, "proxy_header");
    if (identity_header[0] != '\0') {
        (void)client_fail(client, CLIENT_OK,
                          "warning: route %s never matches, because %s is an identity header, "
                          "which the gateway sets only after it has chosen a route. Remove the "
                          "condition from \"headers\", and check the value in the service.",
                          route, identity_header);
        return;
    }
    if (proxy_header[0] != '\0') {
        (void)client_fail(client, CLIENT_OK,
                          "warning: route %s matches only requests from a proxy in "
                          "--gateway-trusted-proxies, because it has a condition on %s.",
                          route, proxy_header);
        return;
    }
    if (policy[0] != '\0') {
        (void)client_fail(client, CLIENT_OK,
                          "warning: route %s rejects all requests, because the gateway file does "
                          "not define its authentication policy \"%s\". Add the policy under "
                          "\"auth\".",
                          route, policy);
        return;
    }
    (void)client_fail(client, CLIENT_OK,
                      "warning: route %s lets anybody reach paths of service %s that route %s "
                      "protects. If that is intended, give these paths a route with \"public: "
                      "true\" in the gateway file; otherwise add \"auth\" or \"allow\".",
                      route, client_text(warning, "service"), client_text(warning, "guarded_by"));
}

static bool is_route_changed(const json_t *changes, const char *route)
{
    for (size_t i = 0; i < json_array_size(changes); i++) {
        if (strcmp(client_text(json_array_get(changes, i), "id"), route) == 0) {
            return true;
        }
    }
    return false;
}

void cli_warn_of_auth(const struct cli_work *work, const json_t *answer)
{
    const json_t *warnings = json_object_get(answer, "auth_warnings");
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        const json_t *warning = json_array_get(warnings, i);
        /* Such a route is right behind a trusted proxy, so its warning is not repeated. */
        if (json_object_get(warning, "proxy_header") == NULL ||
            is_route_changed(json_object_get(answer, "changes"), client_text(warning, "route"))) {
            print_auth_warning(&work->client, warning);
        }
    }
    JSON_IN_FOREACH (warning, json_object_get(answer, "guard_warnings")) {
        print_guard_warning(&work->client, warning);
    }
}

static bool involves_route(const json_t *warning, const char *id)
{
    return strcmp(client_text(warning, "route"), id) == 0 ||
           strcmp(client_text(warning, "guarded_by"), id) == 0;
}

void cli_warn_of_route_guards(const struct client *client, const char *id)
{
    json_t *response = client_try_get_json(client, "/v1/flotilla/gateway?warnings");
    JSON_IN_FOREACH (warning, json_object_get(response, "auth_warnings")) {
        if (involves_route(warning, id)) {
            print_auth_warning(client, warning);
        }
    }
    JSON_IN_FOREACH (warning, json_object_get(response, "guard_warnings")) {
        if (involves_route(warning, id)) {
            print_guard_warning(client, warning);
        }
    }
    json_decref(response);
}

static bool enables_acme(const json_t *certificates)
{
    return client_text(certificates, "email")[0] != '\0' ||
           client_text(certificates, "directory")[0] != '\0';
}

/* A node of an earlier version neither keeps automatic certificates nor reports their end. */
static void warn_of_dropped_acme(const struct cli_work *work, const json_t *answer)
{
    JSON_IN_FOREACH (change, json_object_get(answer, "changes")) {
        const json_t *field = json_object_get(json_object_get(change, "fields"), "certificates");
        if (enables_acme(json_object_get(field, "before")) &&
            !enables_acme(json_object_get(field, "after"))) {
            (void)client_fail(&work->client, CLIENT_OK,
                              "warning: the file turns automatic certificates off, because the "
                              "node runs an earlier version. Add the key \"certificates\" to the "
                              "file; flotilla gateway rollback undoes an applied file.");
        }
    }
}

void cli_warn_of_weakened(const struct cli_work *work, const json_t *answer)
{
    if (json_object_get(answer, "weakens") == NULL) {
        warn_of_dropped_acme(work, answer);
    }
    JSON_IN_FOREACH (sentence, json_object_get(answer, "weakens")) {
        (void)client_fail(&work->client, CLIENT_OK, "warning: %s", json_string_value(sentence));
    }
}
