/* flotilla route explain: a request's way through the gateway, step by step. The server decides;
 * here the request's head is made, and the answer is told. */
#include "gateway_cli/gateway_cli.h"
#include "idna/idna.h"
#include "text/text.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum {
    HEAD_MAX = 32 * 1024
};

/* ---- the request ----------------------------------------------------------------------------- */

static bool names_host(const struct flag_texts *headers)
{
    for (size_t i = 0; i < headers->count; i++) {
        if (strncasecmp(headers->at[i], "host:", 5) == 0) {
            return true;
        }
    }
    return false;
}

/* Appends a Host header, with an international name in the form that clients send. */
static enum err write_host(struct bytes host, struct buf *to, struct err_note *note)
{
    TRY(buf_append(to, BYTES_LITERAL("Host: ")));
    TRY(idna_to_ascii(text_trim(host), to, note));
    return buf_append(to, BYTES_LITERAL("\r\n"));
}

/* METHOD PATH, and the host of the URL unless a header names one. Without any host it is a request
 * of HTTP/1.0, which may have none. */
static enum err write_head(const struct cli_work *work, struct buf *to, struct err_note *note)
{
    const struct flag_texts *headers = &gateway_options(work)->headers;
    struct bytes rest = bytes_of_str(work->words.at[1]);
    const char *scheme = strstr(work->words.at[1], "://");
    if (scheme != NULL) {
        rest = bytes_of_str(scheme + 3);
    }
    size_t slash = bytes_find(rest, '/');
    struct bytes host = bytes_of(rest.data, slash);
    struct bytes path = slash < rest.len ? bytes_from(rest, slash) : BYTES_LITERAL("/");
    bool named = names_host(headers);
    enum err err = buf_printf(to, "%s %.*s HTTP/1.%d\r\n", work->words.at[0], BYTES_PRINT(path),
                              named || host.len > 0 ? 1 : 0);
    if (err == ERR_OK && !named && host.len > 0) {
        err = write_host(host, to, note);
    }
    for (size_t i = 0; i < headers->count && err == ERR_OK; i++) {
        err = strncasecmp(headers->at[i], "host:", 5) == 0
                  ? write_host(bytes_of_str(headers->at[i] + 5), to, note)
                  : buf_printf(to, "%s\r\n", headers->at[i]);
    }
    return err == ERR_OK ? buf_append(to, BYTES_LITERAL("\r\n")) : err;
}

/* ---- telling --------------------------------------------------------------------------------- */

static void tell_routes(const json_t *answer)
{
    const json_t *routes = json_object_get(answer, "routes");
    for (size_t i = 0; i < json_array_size(routes); i++) {
        const json_t *route = json_array_get(routes, i);
        if (json_is_true(json_object_get(route, "fits"))) {
            (void)printf("  route %s matches: %s\n", client_text(route, "id"),
                         client_text(route, "match"));
            continue;
        }
        const char *of = client_text(route, "of");
        (void)printf("  route %s does not match: different %s%s%s\n", client_text(route, "id"),
                     client_text(route, "because"), of[0] == '\0' ? "" : ", ", of);
    }
    uint64_t others = client_number(answer, "others");
    if (others > 0) {
        (void)printf("  other routes, for other hosts or paths: %llu\n",
                     (unsigned long long)others);
    }
}

static void tell_breaker(const json_t *of)
{
    const char *order = client_text(of, "order");
    uint64_t left_ms = client_number(of, "breaker_left_ms");
    /* of a service's, which may be another one */
    const char *owner = client_text(of, "breaker_of");
    bool other = owner[0] != '\0' && strcmp(owner, client_text(of, "name")) != 0;
    (void)printf("breaker %s%s%s", other ? owner : "", other ? " " : "",
                 cli_breaker_text(client_text(of, "breaker")));
    if (strcmp(order, "auto") != 0) {
        (void)printf(" (manual override)");
    } else if (left_ms > 0) {
        (void)printf(" for another %.1f s", (double)left_ms / 1000);
    }
}

/* What no request can be sent to. */
static void tell_left_out(const json_t *service, const char *count_name, const char *why)
{
    uint64_t count = client_number(service, count_name);
    bool more = json_array_size(json_object_get(service, "instances")) > 0;
    if (count > 0) {
        (void)printf("    %llu %s%s: cannot receive requests\n", (unsigned long long)count,
                     more ? "more " : "", why);
    }
}

/* deployment NULL: the service has none. */
static void tell_deployment(const json_t *deployment)
{
    uint64_t weighted = client_number(deployment, "weighted");
    uint64_t share = client_number(deployment, "share");
    if (weighted > 0) {
        (void)printf("    release %llu gets %g%% of the requests, the others %g%%\n",
                     (unsigned long long)weighted, (double)share / 10, (double)(1000 - share) / 10);
    }
    if (json_is_true(json_object_get(deployment, "holds"))) {
        (void)printf("    no instance is running: requests wait up to %g s for one to start (%llu "
                     "waiting, limit %llu)\n",
                     (double)client_number(deployment, "hold_ms") / 1000,
                     (unsigned long long)client_number(deployment, "held"),
                     (unsigned long long)client_number(deployment, "held_max"));
    }
}

/* weights: of all services of the route; 0: there is no route. */
static void tell_service(const json_t *service, uint64_t weights)
{
    const json_t *instances = json_object_get(service, "instances");
    uint64_t weight = client_number(service, "weight");
    uint64_t edges = client_number(service, "edges");
    (void)printf("  service %s", client_text(service, "name"));
    if (weight < weights) {
        (void)printf(" gets %.3g%%", 100.0 * (double)weight / (double)weights);
    }
    (void)printf(": ");
    if (!json_is_true(json_object_get(service, "registered"))) {
        (void)printf("not registered\n");
        return;
    }
    tell_breaker(service);
    (void)printf(", %llu of %llu requests in flight",
                 (unsigned long long)client_number(service, "in_flight"),
                 (unsigned long long)client_number(service, "in_flight_max"));
    if (edges > 1) {
        (void)printf(" on one of %llu I/O threads", (unsigned long long)edges);
    }
    (void)printf("\n");
    tell_deployment(json_object_get(service, "deployment"));
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *instance = json_array_get(instances, i);
        const char *checks = json_is_true(json_object_get(service, "fixed")) ? "no health checks"
                             : json_is_true(json_object_get(instance, "passes_checks"))
                                 ? "checks passing"
                                 : "checks failing";
        const char *id = client_text(instance, "id");
        const char *address = client_text(instance, "address");
        bool same = strcmp(id, address) == 0;
        (void)printf("    %s%s%s: ", same ? "" : id, same ? "" : " at ", address);
        if (client_number(instance, "release") > 0) {
            (void)printf("release %llu, ", (unsigned long long)client_number(instance, "release"));
        }
        (void)printf("%s, ", checks);
        tell_breaker(instance);
        (void)printf(", %llu in flight", (unsigned long long)client_number(instance, "in_flight"));
        uint64_t latency_us = client_number(instance, "latency_us"); /* 0: it was not asked yet */
        if (latency_us > 0) {
            (void)printf(", latency %.1f ms", (double)latency_us / 1000);
        }
        (void)printf("\n");
    }
    tell_left_out(service, "unusable", "without a port or an address");
    tell_left_out(service, "unresolved", "whose host name does not resolve");
}

/* False: nobody refuses. */
static bool tell_refusal(const json_t *of)
{
    const json_t *refused = json_object_get(of, "refused");
    if (!json_is_object(refused)) {
        return false;
    }
    (void)printf("Rejected: %llu %s, %s.\n", (unsigned long long)client_number(refused, "status"),
                 client_text(refused, "reason"), client_text(refused, "text"));
    return true;
}

static const char *way_of(const json_t *answer)
{
    const char *by = client_text(answer, "by");
    return strcmp(by, "x-service") == 0 ? "the X-Service header selects the service"
           : strcmp(by, "host") == 0    ? "the host name selects the service"
           : strcmp(by, "path") == 0    ? "the path selects the service"
                                        : "";
}

/* What the route refuses of some requests. */
static void tell_limits(const json_t *answer)
{
    const json_t *rate = json_object_get(answer, "rate");
    const json_t *body = json_object_get(answer, "body");
    if (rate != NULL) {
        const char *by = client_text(rate, "by");
        const char *header = client_text(rate, "header");
        (void)printf("Rate limit: %llu requests per %g s",
                     (unsigned long long)client_number(rate, "limit"),
                     (double)client_number(rate, "per_ms") / 1000);
        (void)printf("%s%s; excess requests are rejected with %s.\n",
                     header[0] != '\0'            ? " for each value of "
                     : strcmp(by, "client") == 0  ? " per client"
                     : strcmp(by, "subject") == 0 ? " per subject"
                                                  : " in total",
                     header, client_text(rate, "reason"));
    }
    if (body != NULL) {
        (void)printf("Body size limit: %llu bytes; larger requests are rejected with %s.\n",
                     (unsigned long long)client_number(body, "max"), client_text(body, "reason"));
    }
}

/* False: one of them would refuse it. */
static bool tell_services(const json_t *answer)
{
    const json_t *services = json_object_get(answer, "services");
    const json_t *mirrors = json_object_get(answer, "mirrors");
    uint64_t weights = 0;
    bool refused = false;
    for (size_t i = 0; i < json_array_size(services); i++) {
        weights += client_number(json_array_get(services, i), "weight");
    }
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i);
        tell_service(service, weights);
        refused = tell_refusal(service) || refused;
    }
    for (size_t i = 0; i < json_array_size(mirrors); i++) {
        const json_t *mirror = json_array_get(mirrors, i);
        (void)printf("  service %s gets a mirrored copy of %g%% of the requests\n",
                     client_text(mirror, "name"), (double)client_number(mirror, "share") / 10);
    }
    return !refused;
}

/* False: it would be refused. */
static bool tell(const json_t *answer)
{
    (void)printf("%s %s%s (configuration version %llu)\n", client_text(answer, "method"),
                 client_text(answer, "host"), client_text(answer, "path"),
                 (unsigned long long)client_number(answer, "version"));
    if (json_is_true(json_object_get(answer, "https_redirect"))) {
        (void)printf(
            "Remote clients are redirected to HTTPS with status 308. For a local client:\n");
    }
    tell_routes(answer);
    if (json_is_string(json_object_get(answer, "route"))) {
        const char *path = client_text(answer, "new_path");
        const char *fault = client_text(answer, "fault");
        (void)printf("Route %s handles the request", client_text(answer, "route"));
        if (fault[0] != '\0') {
            (void)printf(", but the route is invalid: %s", fault);
        } else if (strcmp(client_text(answer, "path"), path) != 0) {
            (void)printf(" and rewrites the path to %s", path);
        }
        (void)printf(".\n");
    } else if (way_of(answer)[0] != '\0') {
        (void)printf("No route matches; %s.\n", way_of(answer));
    }
    if (client_number(answer, "redirect") > 0) {
        (void)printf("Redirected with status %llu.\n",
                     (unsigned long long)client_number(answer, "redirect"));
    }
    if (client_number(answer, "respond") > 0) {
        (void)printf("The gateway sends a fixed response with status %llu.\n",
                     (unsigned long long)client_number(answer, "respond"));
    }
    cli_print_route_auth(answer);
    const json_t *inherited = json_object_get(answer, "inherited_guards");
    for (size_t i = 0; i < json_array_size(inherited); i++) {
        const json_t *guard = json_array_get(inherited, i);
        const char *only = client_text(guard, "only");
        (void)printf("Route %s protects this path, so its guard applies too%s%s.\n",
                     client_text(guard, "route"), only[0] != '\0' ? ": " : "", only);
        cli_print_route_auth(guard);
    }
    if (client_text(answer, "conflicting_guard")[0] != '\0') {
        (void)printf(
            "The gateway cannot verify both kinds of credentials. To replace those of route "
            "%s, add \"skip_guards: [auth]\" to the narrower route.\n",
            client_text(answer, "conflicting_guard"));
    }
    tell_limits(answer);
    bool refused = !tell_services(answer);
    const json_t *fallback = json_object_get(answer, "fallback");
    if (refused && json_is_string(fallback)) {
        (void)printf("The route's fallback responds instead: service %s.\n",
                     json_string_value(fallback));
    } else if (refused && fallback != NULL) {
        (void)printf("The route's fallback responds instead, with status %lld.\n",
                     (long long)json_integer_value(fallback));
    }
    return !tell_refusal(answer) && !refused;
}

int cli_route_explain(const struct cli_call *call)
{
    struct cli_work work;
    struct buf head;
    json_t *answer = NULL;
    int code = cli_begin(call, 2, 2, &work);
    if (work.ended) {
        return code;
    }
    bool by_tls = strncasecmp(work.words.at[1], "https://", 8) == 0;
    const char *target = by_tls ? "/v1/flotilla/explain?https" : "/v1/flotilla/explain";
    buf_init(&head, HEAD_MAX);
    struct err_note note = {{0}};
    const enum err err = write_head(&work, &head, &note);
    code = err == ERR_BAD_INPUT ? cli_usage(call, "%s", note.text)
           : err == ERR_OK
               ? client_ask_json(&work.client, HTTP1_METHOD_POST, bytes_of_str(target),
                                 buf_bytes(&head), &answer)
               : cli_usage(call,
                           "the request is too long: the method, URL and headers can have at most "
                           "%d KiB in total",
                           HEAD_MAX / 1024);
    buf_done(&head);
    if (code == CLIENT_OK && work.options.json) {
        code = client_print_json(&work.client, answer);
    } else if (code == CLIENT_OK) {
        code = tell(answer) ? CLIENT_OK : CLIENT_FAILED;
    }
    json_decref(answer);
    return code;
}
