/* Translates the ports and host names of a Compose service. */
#include "compose/compose_priv.h"

#include "manifest/manifest_container.h"
#include "text/text.h"

#include <regex.h>

/* The default listeners of a node. */
static const struct {
    uint16_t port;
    bool has_udp;
    const char *flag;
} NODE_PORTS[] = {
    {2181, false, "zookeeper"}, {3100, false, "loki"},         {4222, false, "nats"},
    {4317, false, "otlp-grpc"}, {4318, false, "otlp-http"},    {5514, true, "syslog"},
    {8080, false, "gateway"},   {8222, false, "nats-monitor"}, {8300, false, "peer-listen"},
    {8500, false, "http"},      {8600, true, "dns"},           {8761, false, "eureka"},
    {8848, false, "nacos"},     {9411, false, "zipkin"},       {9848, false, "nacos"}};

/* The usual ports of Node.js's inspector and of LiveReload. */
#define DEBUGGER_PORTS " 5858 9229 9230 35729 "
/* Those of Delve, Java and debugpy. Published images, such as Rasa and n8n, serve on them too. */
#define DEBUGGER_PORTS_IF_BUILT " 2345 5005 5678 40000 "
/* A regular expression for the options that start a debugger at the port that follows. */
#define DEBUGGER_OPTIONS                                                                           \
    "(--inspect[-a-z]*=|jdwp[=:][^ ]*address=|(debugpy|dlv)[ \"][^;&]*--listen[= \",]+)([^, ]*:)?"

/* Reads the port number at the start of `text`. Returns 0 if there is none. */
static unsigned read_port(const char *text)
{
    uint64_t port = 0;
    const bool ok =
        text != NULL && text_parse_u64(bytes_of(text, strspn(text, "0123456789")), &port) == ERR_OK;
    return ok && port <= UINT16_MAX ? (unsigned)port : 0;
}

/* A usual port of a debugger counts only if the service has another port. */
static bool is_debugger_port(const struct compose_service *service, unsigned port)
{
    const json_t *own = compose_definition(service);
    const char *word = compose_sprintf(service->project, " %u ", port);
    const bool is_usual =
        strstr(DEBUGGER_PORTS, word) != NULL ||
        (json_object_get(own, "build") != NULL && strstr(DEBUGGER_PORTS_IF_BUILT, word) != NULL);
    bool has_other = false;
    JSON_IN_FOREACH (entry, json_object_get(own, "ports")) {
        has_other |= json_integer_value(json_object_get(entry, "target")) != port;
    }
    JSON_IN_FOREACH (entry, json_object_get(own, "expose")) {
        has_other |= read_port(json_string_value(entry)) != port;
    }
    regex_t option;
    check_allocated(regcomp(&option,
                            compose_sprintf(service->project, DEBUGGER_OPTIONS "%u[^0-9.]", port),
                            REG_EXTENDED | REG_NOSUB) == 0);
    char *text = json_dumps(own, JSON_COMPACT);
    const bool is_started = text != NULL && regexec(&option, text, 0, NULL, 0) == 0;
    mem_free(text);
    regfree(&option);
    return is_started || (is_usual && has_other);
}

/* Makes a port reachable. The first TCP port that is not a debugger's is the main one. If there are
 * too many ports, rejects the service and returns false. */
static bool add_port(struct compose_service *service, unsigned port, const char *suffix)
{
    const char *text = compose_sprintf(service->project, "%u%s", port, suffix);
    const json_t *main_port = json_object_get(service->out, "port");
    const bool may_be_main = main_port == NULL && suffix[0] == '\0';
    if (may_be_main && is_debugger_port(service, port)) {
        service->has_debugger = true;
        compose_append_output_if_new(service, "expose", text);
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "ports: %u looks like a debugger's port, so it is not the main "
                                   "port; remove it for production",
                                   port);
    } else if (may_be_main) {
        compose_set_output(service, "port", text);
    } else if (!bytes_eq_str(json_in_text(main_port), text)) {
        compose_append_output_if_new(service, "expose", text);
    }
    json_t *exposed = json_object_get(service->out, "expose");
    const size_t count = json_array_size(exposed) + (json_object_get(service->out, "port") != NULL);
    if (count > MANIFEST_CONTAINER_PORTS_MAX) {
        (void)json_array_remove(exposed, json_array_size(exposed) - 1);
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "ports and expose exceed the limit of %d ports of a container; use smaller "
            "ranges",
            MANIFEST_CONTAINER_PORTS_MAX);
        return false;
    }
    return true;
}

static void report_port_collision(struct compose_service *service, unsigned port, bool is_udp)
{
    for (size_t i = 0; i < COUNT_OF(NODE_PORTS); i++) {
        if (NODE_PORTS[i].port == port && (!is_udp || NODE_PORTS[i].has_udp)) {
            compose_add_report_message(
                service, COMPOSE_WARNING,
                "ports: the nodes use port %u by default, so flotilla deploy can reject it; "
                "publish another port, move the server's --%s listener, or import with --route %s "
                "to serve its main port through the gateway",
                port, NODE_PORTS[i].flag, compose_shell_quote(service->project, service->original));
        }
    }
    if ((port == 80 || port == 443) && !is_udp) {
        compose_add_report_message(service, COMPOSE_NOTE,
                                   "ports: a node that runs with --public uses port %u itself; use "
                                   "\"route\" there",
                                   port);
    }
}

/* True if Docker gives the service no route to the outside, and so publishes none of its ports. */
static bool is_internal(const struct compose_service *service)
{
    const json_t *whole = service->project->whole;
    const json_t *own = json_object_get(json_object_get(whole, "services"), service->original);
    json_t *networks = json_object_get(own, "networks");
    const char *name;
    const json_t *unused;
    bool are_all_internal = json_object_size(networks) > 0;
    json_object_foreach(networks, name, unused)
    {
        const json_t *network = json_object_get(json_object_get(whole, "networks"), name);
        are_all_internal &= json_is_true(json_object_get(network, "internal"));
    }
    return are_all_internal;
}

static void translate_port(struct compose_service *service, json_t *entry)
{
    struct compose_project *project = service->project;
    const unsigned target = read_port(compose_take_text(project, entry, "target"));
    const char *protocol = compose_take_text(project, entry, "protocol");
    const char *published = compose_take_text(project, entry, "published");
    const char *address = compose_take_text(project, entry, "host_ip");
    const char *suffix = protocol == NULL || strcmp(protocol, "tcp") == 0
                             ? ""
                             : compose_sprintf(project, "/%s", protocol);
    const bool is_loopback =
        address != NULL && (strcmp(address, "127.0.0.1") == 0 || strcmp(address, "::1") == 0);
    (void)json_object_del(entry, "mode");
    if (target == 0) {
        compose_add_report_message(service, COMPOSE_REJECTED,
                                   "ports: an entry has no valid \"target\"");
    } else if (!add_port(service, target, suffix)) {
        return;
    } else if (service->is_routed && suffix[0] == '\0' &&
               read_port(json_string_value(json_object_get(service->out, "port"))) == target) {
        compose_add_report_message(service, COMPOSE_NOTE,
                                   "ports: %u is served through the gateway, and is not published",
                                   target);
    } else if (read_port(published) == 0) {
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "ports: a port without a fixed host port is reachable only in the cluster");
    } else if (is_internal(service)) {
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "ports: as under Docker, a service on internal networks publishes no ports");
    } else if (!is_loopback && address != NULL && strcmp(address, "0.0.0.0") != 0 &&
               strcmp(address, "::") != 0) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "ports: every node opens a published port, so it cannot be bound to %s; remove the "
            "address, and set --publish-address on the nodes",
            address);
    } else {
        compose_append_output_if_new(
            service, "publish",
            compose_sprintf(project, "%u:%u%s", read_port(published), target, suffix));
        if (is_loopback) {
            compose_append_output_if_new(
                service, "loopback_ports",
                compose_sprintf(project, "%u%s", read_port(published), suffix));
        }
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "ports: every node opens the ports in \"publish\", on 127.0.0.1 unless its "
            "--publish-address is set");
        report_port_collision(service, read_port(published), suffix[0] != '\0');
        if (strchr(published, '-') != NULL) {
            compose_add_report_message(service, COMPOSE_NOTE,
                                       "ports: only the first port of %s is published", published);
        }
    }
}

/* Translates an entry such as "80", "53/udp" or "3000-3002". */
static void translate_expose_entry(struct compose_service *service, const char *text)
{
    const char *dash = strchr(text, '-');
    const char *slash = strchr(text, '/');
    const unsigned first = read_port(text);
    const unsigned last = dash != NULL ? read_port(dash + 1) : first;
    const char *suffix = slash != NULL && strcmp(slash, "/tcp") != 0 ? slash : "";
    unsigned port = first;
    while (first > 0 && port <= last && add_port(service, port, suffix)) {
        port++;
    }
    if (first == 0 || first > last) {
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "expose: \"%s\" is not imported: it is not a port or a range",
                                   text);
    }
}

/* True if a text below `value` contains `part`. */
static bool json_contains_text(json_t *value, const char *part)
{
    const char *key;
    size_t index;
    json_t *item;
    bool found = json_is_string(value) && strstr(json_string_value(value), part) != NULL;
    json_object_foreach(value, key, item)
    {
        found = found || json_contains_text(item, part);
    }
    json_array_foreach(value, index, item)
    {
        found = found || json_contains_text(item, part);
    }
    return found;
}

/* True if a service without ports runs its own command in an image that is built for another
 * service too, and no service refers to it. Such a worker does not listen on the ports that the
 * image exposes, so it would never pass the default readiness probe. */
static bool is_portless_background_worker(const struct compose_service *service)
{
    json_t *all = json_object_get(service->project->whole, "services");
    const json_t *own = json_object_get(all, service->original);
    const json_t *host = json_object_get(own, "container_name");
    const char *name;
    json_t *other;
    bool is_shared = false;
    bool is_called = json_object_get(own, "hostname") != NULL ||
                     json_object_get(own, "x-flotilla") != NULL ||
                     json_object_get(own, "healthcheck") != NULL;
    json_object_foreach(all, name, other)
    {
        is_shared |= other != own &&
                     (json_equal(json_object_get(other, "build"), json_object_get(own, "build")) ||
                      json_equal(json_object_get(other, "image"), json_object_get(own, "image")));
        is_called |=
            other != own &&
            (json_object_get(json_object_get(other, "depends_on"), service->original) != NULL ||
             json_contains_text(json_object_get(other, "environment"), service->original) ||
             (json_is_string(host) && json_contains_text(other, json_string_value(host))));
    }
    return is_shared && !is_called && json_object_get(service->out, "build") != NULL &&
           (json_array_size(json_object_get(own, "command")) > 0 ||
            json_array_size(json_object_get(own, "entrypoint")) > 0);
}

enum err compose_add_routes(struct compose_project *project, struct err_note *note)
{
    for (size_t i = 0; i < project->choices.routes.count; i++) {
        const char *value = project->choices.routes.at[i];
        const size_t len = strcspn(value, "=");
        const char *name = compose_sprintf(project, "%.*s", (int)len, value);
        struct compose_service *service = compose_find_service(project, name);
        if (service == NULL || service->is_job || compose_find_primary(service) != NULL) {
            return err_note_set(note, ERR_NOT_FOUND,
                                "\"%s\" is not a service of the project that can have a route",
                                name);
        }
        service->is_routed = true;
        compose_append_output_if_new(service, "route", value[len] == '=' ? value + len + 1 : "/*");
    }
    return ERR_OK;
}

void compose_translate_ports(struct compose_service *service)
{
    struct compose_project *project = service->project;
    json_t *ports = json_object_get(service->in, "ports");
    const json_t *exposed = compose_take_key(project, service->in, "expose", JSON_ARRAY);
    if (service->is_job) {
        if (json_object_del(service->in, "ports") == 0 || exposed != NULL) {
            compose_add_report_message(service, COMPOSE_WARNING,
                                       "ports are not imported: a job has no ports");
        }
        return;
    }
    /* The variable PORT tells which of the ports is the main one. */
    const char *variable = json_string_value(compose_get_key(service->in, "environment.PORT"));
    const unsigned own = read_port(variable);
    bool is_main = json_array_size(ports) + json_array_size(exposed) == 0;
    JSON_IN_FOREACH (entry, ports) {
        is_main = is_main || json_integer_value(json_object_get(entry, "target")) == own;
    }
    JSON_IN_FOREACH (entry, exposed) {
        is_main = is_main || read_port(json_string_value(entry)) == own;
    }
    if (own > 0 && is_main && strcmp(variable, compose_sprintf(project, "%u", own)) == 0) {
        compose_set_output(service, "port", variable);
    }
    for (size_t i = 0; i < json_array_size(ports); i++) {
        translate_port(service, json_array_get(ports, i));
    }
    JSON_IN_FOREACH (entry, exposed) {
        translate_expose_entry(service,
                               json_is_string(entry)
                                   ? json_string_value(entry)
                                   : compose_sprintf(project, "%lld", json_integer_value(entry)));
    }
    if (json_object_get(service->out, "port") != NULL) {
        return;
    }
    if (json_object_get(service->out, "expose") == NULL && is_portless_background_worker(service)) {
        compose_set_output(service, "listen", "none");
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "imported as a worker that accepts no connections; if it is a server, replace "
            "\"listen: none\" with \"port\"");
    } else {
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "has no TCP port in the compose file and uses the ports that its image "
            "exposes; set \"port\" for another port, or \"listen: none\" for a worker");
    }
}

/* `if_taken` is the section of the report for a name that another service has. */
static void add_alias(struct compose_service *service, const char *text,
                      enum compose_report_section if_taken)
{
    struct compose_project *project = service->project;
    if (text == NULL || strcmp(text, service->name) == 0) {
        return;
    }
    if (service->is_job) {
        compose_add_report_message(service, COMPOSE_NOTE,
                                   "DNS names are not imported: a job accepts no connections");
        return;
    }
    char *lower = mem_strdup(text);
    for (char *at = lower; *at != '\0'; at++) {
        *at = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
    }
    const char *owner = json_string_value(json_object_get(project->hosts, lower));
    if (owner != NULL && strcmp(owner, service->original) != 0) {
        compose_add_report_message(
            service, if_taken,
            "the host name %s is not imported: it belongs to the service %s, and a name leads to "
            "one service; rename one of the two, or use one service with several replicas",
            text, owner);
    } else if (strcmp(lower, service->name) != 0) {
        (void)json_object_set_new(project->hosts, lower, json_string(service->original));
        compose_append_output_if_new(service, "aliases", lower);
    }
    mem_free(lower);
}

/* Under Docker a link's name is valid only in the service that has the link. Here it is valid in
 * the whole project, so it would lead that service to the wrong peer. */
void compose_check_links(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const json_t *own =
        json_object_get(json_object_get(project->whole, "services"), service->original);
    JSON_IN_FOREACH (link, json_object_get(own, "links")) {
        const struct manifest_text_pair pair = manifest_split_at_separator(json_in_text(link), ':');
        const char *name;
        const json_t *owner;
        json_object_foreach(project->hosts, name, owner)
        {
            if (bytes_eq_nocase(bytes_of_str(name), pair.second) &&
                !bytes_eq(json_in_text(owner), pair.first)) {
                compose_add_report_message(
                    service, COMPOSE_REJECTED,
                    "links: %s already leads to the service %s, and a name has one meaning in a "
                    "project; remove the link and connect to %.*s, or choose another alias",
                    name, json_string_value(owner), BYTES_PRINT(pair.first));
            }
        }
    }
}

/* Rejects the service if the compose file connects to it at its fixed address. */
static void reject_address_in_use(struct compose_service *service, const char *address)
{
    static const char *const KEYS[] = {"environment", "command", "entrypoint",
                                       "extra_hosts", "dns",     "healthcheck"};
    const char *name;
    const json_t *other;
    json_object_foreach(json_object_get(service->project->whole, "services"), name, other)
    {
        for (size_t i = 0; i < COUNT_OF(KEYS) && address != NULL; i++) {
            if (json_contains_text(json_object_get(other, KEYS[i]), address)) {
                compose_add_report_message(service, COMPOSE_REJECTED,
                                           "ipv4_address: addresses are assigned automatically; "
                                           "replace %s with %s in the %s of %s",
                                           address, service->name, KEYS[i], name);
            }
        }
    }
}

void compose_translate_aliases(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const char *link_start = compose_sprintf(project, "%s:", service->original);
    const char *name;
    json_t *value;
    add_alias(service, service->original, COMPOSE_WARNING);
    add_alias(service, compose_take_text(project, service->in, "container_name"), COMPOSE_WARNING);
    const char *hostname = compose_take_text(project, service->in, "hostname");
    add_alias(service, hostname, COMPOSE_WARNING);
    const char *domain =
        hostname != NULL ? compose_take_text(project, service->in, "domainname") : NULL;
    if (domain != NULL && domain[0] != '\0') {
        hostname = compose_sprintf(project, "%s.%s", hostname, domain);
        compose_add_report_message(service, COMPOSE_NOTE, "domainname: the host name is %s",
                                   hostname);
    }
    compose_set_output(service, "container.hostname", hostname);
    if (is_internal(service)) {
        compose_set_output(service, "container.internal", "true");
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "networks: all are internal, so \"container.internal\" blocks its traffic with the "
            "internet and other hosts");
    }
    json_t *networks = compose_take_key(project, service->in, "networks", JSON_OBJECT);
    json_object_foreach(networks, name, value)
    {
        const json_t *aliases = compose_take_key(project, value, "aliases", JSON_ARRAY);
        JSON_IN_FOREACH (alias, aliases) {
            add_alias(service, json_string_value(alias), COMPOSE_REJECTED);
        }
        const json_t *definition =
            json_object_get(json_object_get(project->whole, "networks"), name);
        if (json_is_true(json_object_get(definition, "external"))) {
            compose_add_report_message(
                service, COMPOSE_WARNING,
                "networks: %s is external, but projects share no network; to call a service of "
                "another project, "
                "list it in \"needs\", and add offer: \"service to %s\" to its file",
                name, compose_project_key(project));
        }
        reject_address_in_use(service, json_string_value(json_object_get(value, "ipv4_address")));
        compose_report_untranslated(service, compose_sprintf(project, "networks.%s", name), value);
    }
    /* A link "db:database" of any service is an alias of db. Compose adds it to depends_on. */
    compose_take_key(project, service->in, "links", JSON_ARRAY);
    json_object_foreach(json_object_get(project->whole, "services"), name, value)
    {
        JSON_IN_FOREACH (link, json_object_get(value, "links")) {
            if (bytes_has_prefix(json_in_text(link), bytes_of_str(link_start))) {
                add_alias(service, json_string_value(link) + strlen(link_start), COMPOSE_WARNING);
            }
        }
    }
}
