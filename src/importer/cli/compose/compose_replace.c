/* Finds the services of a Compose project whose work Flotilla's nodes do themselves, and points the
 * other services to their node when the user replaces such a service.
 *
 * A client may have the old address in its image or get it from a configuration server. Therefore
 * the old host names stay and lead to the node, and only the ports in addresses are rewritten. */
#include "compose/compose_priv.h"

#include "manifest/manifest_container.h"

#include <ctype.h>
#include <fnmatch.h>

/* The patterns in this file are for fnmatch(3) with FNM_EXTMATCH, and ignore case. */
struct replaceable_product {
    const char *name;
    const char *images;    /* matches the image without its tag, or the build context */
    const char *ports;     /* matches the server's ports whose protocols the node serves */
    const char *node_port; /* the node's listener for these protocols; NULL for a scraper */
    const char *need;
    const char *variable[2];
    const char *readers;     /* matches the images that may name the server in their own files */
    bool is_known_by_port;   /* any image whose main port is `node_port` is this product */
    bool needs_named_client; /* many clients use a protocol that the node does not serve */
    bool keeps_data;
    const char *obstacle; /* applies to every project */
};

/* clang-format off */
#define COLLECTORS "*otel*collector*|*opentelemetry-collector*|*/alloy"
static const struct replaceable_product PRODUCTS[] = {
    {"Eureka", "?(*[-_/])eureka?(?([-_])@(server|service))", "*", "8761", "registry:eureka",
     {"EUREKA_CLIENT_SERVICEURL_DEFAULTZONE", "${EUREKA_URL}"}, .is_known_by_port = true},
    {"Consul", "?(*/)consul", "8500", "8500", "registry:consul", .keeps_data = true},
    {"Nacos", "?(*[-_/])?(r)nacos?(-server)", "8848", "8848", "registry:nacos",
     .obstacle = "its configuration is not copied: export it, and run flotilla import nacos"},
    {"Zipkin", "?(*/)zipkin?(-slim)|*zipkin-server", "9411", "4318", .readers = COLLECTORS},
    {"Jaeger", "*jaegertracing/all-in-one|?(*/)jaeger", "4317|4318|9411", "4318",
     .readers = COLLECTORS, .needs_named_client = true},
    {"Prometheus", "?(*/)prometheus", "", .readers = COLLECTORS "|*grafana?(-oss|-enterprise)"},
};
/* clang-format on */

/* These registries are configuration servers too. */
#define NOT_ONLY_REGISTRIES "*jhipster-registry|*config*"
/* These images, and databases, get no settings for a replaced service unless they name it. */
#define NOT_APPLICATIONS "*grafana*|?(*/)@(nginx|httpd|caddy|haproxy|keycloak|adminer|mailhog)"

/* The attempt to replace one service. */
struct replacement {
    struct compose_service *server;
    const struct replaceable_product *product;
    const char *obstacles; /* ", but" and why the project may need the server, or "" */
    size_t references;     /* how often the other services name the server */
};

static bool matches(struct compose_project *project, const char *pattern, const char *text)
{
    return fnmatch(compose_sprintf(project, "@(%s)", pattern), text, FNM_EXTMATCH | FNM_CASEFOLD) ==
           0;
}

static bool has_image(const struct compose_service *service, const char *pattern)
{
    const json_t *image = json_object_get(service->out, "image");
    const char *text =
        json_string_value(image != NULL ? image : compose_get_key(service->out, "build.context"));
    const char *last = text != NULL ? basename(text) : NULL;
    return last != NULL && matches(service->project, pattern,
                                   compose_sprintf(service->project, "%.*s",
                                                   (int)(last + strcspn(last, ":@") - text), text));
}

static const struct replaceable_product *recognize(const struct compose_service *service)
{
    const struct bytes port = json_in_text(json_object_get(service->out, "port"));
    for (const struct replaceable_product *at = PRODUCTS; at < PRODUCTS + COUNT_OF(PRODUCTS);
         at++) {
        if (has_image(service, at->images) ||
            (at->is_known_by_port && bytes_eq_str(port, at->node_port) &&
             !has_image(service, NOT_ONLY_REGISTRIES))) {
            return at;
        }
    }
    return NULL;
}

static void add_obstacle(struct replacement *r, const char *text)
{
    if (text != NULL) {
        r->obstacles = compose_sprintf(r->server->project, "%s%s %s", r->obstacles,
                                       r->obstacles[0] == '\0' ? ", but" : ";", text);
    }
}

static bool is_host_character(char c)
{
    return isalnum((unsigned char)c) || c == '-' || c == '_' || c == '.';
}

/* Gives the node's port to each address of `host` in the texts below `value`, which is at `key`. */
static void redirect(struct replacement *r, const char *host, const char *key, json_t *value)
{
    struct compose_project *project = r->server->project;
    const char *text = compose_sprintf(project, "%.*s", BYTES_PRINT(json_in_text(value)));
    const json_t *port = json_object_get(r->server->out, "port");
    /* A client that has only a registry's host name uses the registry's port. */
    const bool keeps_port =
        r->product->need != NULL && (!r->product->is_known_by_port || port == NULL ||
                                     bytes_eq_str(json_in_text(port), r->product->node_port));
    const char *name;
    size_t index;
    json_t *item;
    for (const char *at = strstr(text, host); at != NULL; at = strstr(at + 1, host)) {
        const char *end = at + strlen(host);
        const int digits = *end == ':' ? (int)strspn(end + 1, "0123456789") : 0;
        const bool is_url = at - text >= 2 && strncmp(at - 2, "//", 2) == 0 && *end != ':';
        const bool is_bare = strcmp(text, host) == 0 && matches(project, "*HOST*|*ADDR*", key);
        if ((at > text && is_host_character(at[-1])) || is_host_character(*end) ||
            (digits > 0 && (isalpha((unsigned char)end[1 + digits]) || end[1 + digits] == '@')) ||
            (digits == 0 && !is_url && !is_bare)) {
            continue;
        }
        r->references++;
        if (digits > 0 && matches(project, r->product->ports,
                                  compose_sprintf(project, "%.*s", digits, end + 1))) {
            const int offset = (int)(at - text);
            text = compose_sprintf(project, "%.*s%s:%s%s", offset, text, host,
                                   r->product->node_port, end + 1 + digits);
            at = text + offset;
            (void)json_string_set(value, text);
        } else if (!is_bare || !keeps_port) {
            add_obstacle(r, compose_sprintf(project,
                                            "%s refers to a port that Flotilla does not take over",
                                            key));
        }
    }
    json_object_foreach(value, name, item)
    {
        redirect(r, host, compose_sprintf(project, "%s.%s", key, name), item);
    }
    json_array_foreach(value, index, item)
    {
        redirect(r, host, key, item);
    }
}

static void connect_to_node(struct replacement *r, struct compose_service *client)
{
    static const char *const KEYS[] = {"env", "container.args", "container.entrypoint", "health"};
    struct compose_project *project = client->project;
    const struct replaceable_product *product = r->product;
    const bool is_other = compose_has_database_name(client) || has_image(client, NOT_APPLICATIONS);
    const size_t references = r->references;
    json_t *hosts = compose_retain(project, json_pack("[s]", r->server->name));
    (void)json_array_extend(hosts, json_object_get(r->server->out, "aliases"));
    JSON_IN_FOREACH (host, hosts) {
        for (size_t i = 0; i < COUNT_OF(KEYS) && json_string_length(host) > 0; i++) {
            redirect(r, json_string_value(host),
                     compose_sprintf(project, "%s.%s", client->name, KEYS[i]),
                     compose_get_key(client->out, KEYS[i]));
        }
    }
    if (product->node_port == NULL || (is_other && r->references == references)) {
        return;
    }
    JSON_IN_FOREACH (host, hosts) {
        compose_append_output_if_new(client, "container.hosts",
                                     compose_sprintf(project, "%.*s:" MANIFEST_HOST_GATEWAY,
                                                     BYTES_PRINT(json_in_text(host))));
    }
    if (product->variable[0] != NULL) {
        compose_set_output(client, compose_sprintf(project, "env.%s", product->variable[0]),
                           product->variable[1]);
    }
    if (product->need != NULL) {
        const char *name =
            json_string_value(compose_get_key(client->out, "env.SPRING_APPLICATION_NAME"));
        compose_append_output_if_new(client, "needs", product->need);
        if (name != NULL && strcasecmp(name, client->name) != 0) {
            compose_append_output_if_new(
                client, "needs",
                compose_sprintf(project, "register:%s", compose_to_dns_label(project, name)));
        }
    }
}

/* Fills `drafts` with the project's services as they would be without the server. */
static void draft_services(struct replacement *r, struct compose_service *drafts)
{
    struct compose_project *project = r->server->project;
    for (size_t i = 0; i < project->count; i++) {
        drafts[i] = project->services[i];
        drafts[i].out = compose_retain(project, json_deep_copy(drafts[i].out));
        if (recognize(&drafts[i]) != r->product && !drafts[i].is_disabled) {
            connect_to_node(r, &drafts[i]);
        }
        if (compose_find_primary(&drafts[i]) == r->server ||
            (r->product->readers != NULL && has_image(&drafts[i], r->product->readers))) {
            add_obstacle(r, compose_sprintf(project, "%s may use it through its own configuration",
                                            drafts[i].original));
        }
    }
    add_obstacle(r, r->product->obstacle);
    if (r->product->node_port == NULL) {
        add_obstacle(r, compose_import_scrape_targets(r->server, drafts));
    } else if (r->product->needs_named_client && r->references == 0) {
        add_obstacle(r, "no variable shows that its clients send OTLP or Zipkin spans");
    } else if (r->product->keeps_data &&
               json_array_size(json_object_get(compose_definition(r->server), "volumes")) > 0) {
        add_obstacle(r, "the data and settings in its volumes are not copied");
    }
}

bool compose_is_replacement_requested(const struct compose_project *project, const char *name)
{
    bool found = false;
    for (size_t i = 0; i < project->choices.replace.count; i++) {
        found = found || strcmp(project->choices.replace.at[i], name) == 0;
    }
    return found;
}

static void replace_or_report(struct replacement *r)
{
    struct compose_service *server = r->server;
    struct compose_project *project = server->project;
    struct compose_service *drafts = mem_alloc_array(project->count, sizeof(*drafts));
    draft_services(r, drafts);
    if (compose_is_replacement_requested(project, server->original) ||
        (r->obstacles[0] == '\0' && compose_is_replacement_requested(project, "all"))) {
        memcpy(project->services, drafts, project->count * sizeof(*drafts));
        compose_withdraw_report_messages(server);
        compose_add_report_message(server, COMPOSE_BUILT_IN, "Flotilla replaces %s%s",
                                   r->product->name, r->obstacles);
        if (r->product->need != NULL) {
            compose_add_report_message(
                server, COMPOSE_BUILT_IN,
                "a client needs register:NAME in \"needs\" to register under another name than "
                "that of its service, and key:PREFIX to use Consul's keys or to publish to Nacos");
        }
        server->is_replaced = server->is_disabled = true;
    } else {
        compose_add_report_message(
            server, COMPOSE_BUILT_IN, "Flotilla can replace %s (import with --replace %s)%s",
            r->product->name, compose_shell_quote(project, server->original), r->obstacles);
    }
    mem_free(drafts);
}

enum err compose_replace_services(struct compose_project *project, struct err_note *note)
{
    for (size_t i = 0; i < project->count; i++) {
        struct replacement r = {&project->services[i], recognize(&project->services[i]), "", 0};
        if (r.product != NULL && compose_find_primary(r.server) == NULL) {
            replace_or_report(&r);
        }
    }
    for (size_t i = 0; i < project->choices.replace.count; i++) {
        const char *name = project->choices.replace.at[i];
        const struct compose_service *service = compose_find_service(project, name);
        if (strcmp(name, "all") != 0 &&
            (service == NULL || (!service->is_replaced && service->recipe == NULL))) {
            return err_note_set(note, ERR_NOT_FOUND,
                                "\"%s\" is not a service of the project that Flotilla can replace",
                                name);
        }
    }
    return ERR_OK;
}
