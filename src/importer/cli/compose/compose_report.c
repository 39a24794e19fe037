/* Collects and writes the report of an import: what was rejected, changed or left out, and why. */
#include "compose/compose_priv.h"

#include "text/text.h"

#include <fnmatch.h>
#include <stdarg.h>
#include <stdlib.h>

#define ONE_NETWORK                                                                                \
    "the project has one network, in which each of its services can reach all others, also those " \
    "on other networks; only \"internal\" is enforced"
#define NO_DEVICES  "containers have no access to devices"
#define NOT_OF_HOST "containers cannot share the host's namespaces"
#define NOT_SHARED                                                                                 \
    "services can share only a network and volumes; run both programs in one container"
#define NODE_DNS "containers use the name servers of their node"
/* Cloudflare, Google, Quad9, OpenDNS, AliDNS, DNSPod and 114DNS, which have no private names. */
#define PUBLIC_DNS                                                                                 \
    "1.1.1.1|1.0.0.1|2606:4700:4700::1111|2606:4700:4700::1001|8.8.8.8|8.8.4.4|"                   \
    "2001:4860:4860::8888|2001:4860:4860::8844|9.9.9.9|149.112.112.112|208.67.222.222|"            \
    "208.67.220.220|223.5.5.5|223.6.6.6|119.29.29.29|114.114.114.114"

/* clang-format off */
/* The values that are rejected. `pattern` is for fnmatch(3) with FNM_EXTMATCH, and is
 * matched against a string, each item of a list, or "" for any other value. */
static const struct {
    const char *path;
    const char *pattern;
    const char *reason;
} REJECTED[] = {
    {"privileged", "*", "containers cannot be privileged"},
    {"security_opt", "*unconfined", "the security profiles cannot be turned off"},
    {"use_api_socket", "*", "there is no Docker daemon on the nodes"},
    {"devices", "*", NO_DEVICES},
    {"device_cgroup_rules", "*", NO_DEVICES},
    {"gpus", "*", NO_DEVICES},
    {"deploy.resources.reservations.devices", "*", NO_DEVICES},
    {"network_mode", "host", NOT_OF_HOST "; list the ports under \"ports\""},
    {"network_mode", "none", "a container cannot be isolated from the network; remove the key if the service may connect to other services and the internet"},
    {"pid", "host", NOT_OF_HOST},
    {"ipc", "host", NOT_OF_HOST},
    {"uts", "host", NOT_OF_HOST},
    {"cgroup", "host", NOT_OF_HOST},
    {"userns_mode", "host", NOT_OF_HOST},
    {"pid", "*:*", NOT_SHARED},
    {"ipc", "*:*", NOT_SHARED},
    {"runtime", "!(runc|crun|io.containerd.runc.*)", "the nodes choose the container runtime; remove the key if the service does not depend on it"},
    {"group_add", "*", "groups come from the image; add the user to the group in its /etc/group, or set \"user\" to USER:GROUP"},
    {"dns", "!(127.0.0.11|" PUBLIC_DNS ")", NODE_DNS "; add the server to the nodes' /etc/resolv.conf or the names to \"extra_hosts\", and remove the key"},
    {"dns_search", "!(.)", NODE_DNS "; use fully qualified names, and remove the key"},
    {"post_start", "*", "there are no hooks; run the command in the entrypoint"},
    {"pre_stop", "*", "there are no hooks; run the command when the entrypoint gets the stop signal"},
};

/* What it means that a key is not imported. `pattern` is for fnmatch(3); the first match wins. */
static const struct {
    const char *pattern;
    enum compose_report_section level;
    const char *meaning;
} LEFT_OUT[] = {
    {"x-*", COMPOSE_NOTE, "an extension field has no effect"},
    {"networks", COMPOSE_WARNING, ONE_NETWORK},
    {"networks.*.ipv?_address", COMPOSE_WARNING, "addresses are assigned automatically; use the service's name"},
    {"network_mode", COMPOSE_WARNING, "every container has its own network; reach other services by name"},
    {"dns*", COMPOSE_WARNING, "containers use the DNS server of their node"},
    {"external_links", COMPOSE_WARNING, "only services of the cluster can be reached by name"},
    {"logging", COMPOSE_NOTE, "Flotilla stores the output; read it with flotilla logs"},
    {"*labels", COMPOSE_NOTE, "Flotilla does not read labels; to route HTTP requests, add \"route\""},
    {"annotations", COMPOSE_NOTE, "Flotilla does not read annotations"},
    {"pull_policy", COMPOSE_NOTE, "flotilla deploy always builds the image"},
    {"develop", COMPOSE_NOTE, "only docker compose watch uses it"},
    {"profiles", COMPOSE_NOTE, "the profile is active, so the service is always deployed"},
    {"tty", COMPOSE_NOTE, "a service has no terminal; use flotilla exec"},
    {"*platform*", COMPOSE_WARNING, "the image must match the architecture of the nodes"},
    {"runtime", COMPOSE_NOTE, "the nodes choose the container runtime"},
    {"security_opt", COMPOSE_NOTE, "only no-new-privileges has an effect; every container has a user namespace and the default seccomp profile"},
    {"sysctls", COMPOSE_NOTE, "kernel parameters keep their defaults"},
    {"volumes.*driver*", COMPOSE_WARNING, "a volume is a directory on one node"},
    {"volumes.read_only", COMPOSE_WARNING, "the volume is mounted writable"},
    {"volumes.bind", COMPOSE_NOTE, "options of a bind mount do not apply to uploaded files"},
    {"build.cache_*", COMPOSE_NOTE, "the builder uses its local cache"},
    {"depends_on.restart", COMPOSE_NOTE, "a service keeps running when a dependency is updated"},
    {"healthcheck.start_interval", COMPOSE_NOTE, "a starting instance is probed frequently"},
    {"deploy.placement", COMPOSE_WARNING, "use \"place\" with the labels of your nodes"},
    {"deploy.*_config", COMPOSE_NOTE, "use \"rollout\" to configure updates"},
    {"deploy.restart_policy.*", COMPOSE_NOTE, "restarts back off automatically; see restart.budget"},
    {"*reservation*", COMPOSE_NOTE, "placement reserves the amounts in \"limit\""},
};

/* clang-format on */

enum {
    DEFAULT_SOMAXCONN = 4096 /* since Linux 5.4 */
};

/* Docker's default capabilities, which are the most that a container can have. */
static const char CAPABILITIES[] = " AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD "
                                   "NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID "
                                   "SYS_CHROOT ";

void compose_add_report_message(struct compose_service *service, enum compose_report_section level,
                                const char *format, ...)
{
    va_list args;
    va_start(args, format);
    json_t *text = json_vsprintf(format, args);
    va_end(args);
    const char *message = text != NULL ? json_string_value(text) : format;
    json_t *section = service->project->report[level];
    if (json_object_get(section, message) == NULL) {
        (void)json_object_set_new(section, message, json_object());
    }
    (void)json_object_set_new(json_object_get(section, message), service->original, json_true());
    service->is_rejected |= level == COMPOSE_REJECTED;
    json_decref(text);
}

void compose_withdraw_report_messages(struct compose_service *service)
{
    const char *message;
    json_t *names;
    void *next;
    (void)json_object_clear(service->in);
    for (size_t level = 0; level < COMPOSE_LEVELS; level++) {
        json_object_foreach_safe(service->project->report[level], next, message, names)
        {
            if (json_object_del(names, service->original) == 0 && json_object_size(names) == 0) {
                (void)json_object_del(service->project->report[level], message);
            }
        }
    }
}

static bool is_nonempty_json_value(json_t *value)
{
    const char *key;
    size_t index;
    json_t *item;
    bool found = json_is_true(value) || json_is_number(value) || json_string_length(value) > 0;
    json_object_foreach(value, key, item)
    {
        found = found || is_nonempty_json_value(item);
    }
    json_array_foreach(value, index, item)
    {
        found = found || is_nonempty_json_value(item);
    }
    return found;
}

static bool value_matches_pattern(const char *pattern, json_t *value)
{
    bool found = false;
    for (size_t i = 0; i < json_array_size(value); i++) {
        found = found || value_matches_pattern(pattern, json_array_get(value, i));
    }
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    return found || (!json_is_array(value) && is_nonempty_json_value(value) &&
                     fnmatch(pattern, text, FNM_EXTMATCH) == 0);
}

/* A container has no IPv6 route, may bind any port and ping, and has the kernel's backlog. A
 * service also works without the parameters that tune queues, buffers and timers. */
static void review_sysctls(struct compose_service *service)
{
    static const char SATISFIED[] = "@(net.ipv6.conf.*.disable_ipv6|net.ipv4.ping_group_range|"
                                    "net.ipv4.ip_unprivileged_port_start)";
    static const char TUNING[] = "net.@(core.somaxconn|core.[rw]mem_*|core.netdev_max_backlog|"
                                 "ipv4.tcp_*|ipv4.udp_*mem*|ipv4.ip_local_port_range|"
                                 "unix.max_dgram_qlen)";
    const char *name;
    const json_t *value;
    json_object_foreach(json_object_get(service->in, "sysctls"), name, value)
    {
        const long long number = json_is_string(value) ? strtoll(json_string_value(value), NULL, 10)
                                                       : json_integer_value(value);
        if (fnmatch(SATISFIED, name, FNM_EXTMATCH) == 0 ||
            (strcmp(name, "net.core.somaxconn") == 0 && number <= DEFAULT_SOMAXCONN)) {
            continue;
        }
        if (fnmatch(TUNING, name, FNM_EXTMATCH) == 0) {
            compose_add_report_message(service, COMPOSE_WARNING,
                                       "sysctls: %s keeps the kernel's default, which can affect "
                                       "throughput and timeouts",
                                       name);
        } else {
            compose_add_report_message(service, COMPOSE_REJECTED,
                                       "sysctls: %s cannot be set; remove it if the service works "
                                       "with the kernel's default",
                                       name);
        }
    }
}

void compose_reject_unsupported_keys(struct compose_service *service)
{
    struct compose_project *project = service->project;
    review_sysctls(service);
    for (size_t i = 0; i < COUNT_OF(REJECTED); i++) {
        json_t *value = compose_get_key(service->in, REJECTED[i].path);
        if (value != NULL && value_matches_pattern(REJECTED[i].pattern, value)) {
            compose_take_key(project, service->in, REJECTED[i].path, json_typeof(value));
            compose_add_report_message(service, COMPOSE_REJECTED, "%s: %s", REJECTED[i].path,
                                       REJECTED[i].reason);
        }
    }
    json_t *added = json_object_get(service->in, "cap_add");
    for (size_t i = json_array_size(added); i-- > 0;) {
        const struct bytes name = json_in_text(json_array_get(added, i));
        const size_t skip = bytes_eq_nocase(text_truncate(name, 4), BYTES_LITERAL("CAP_")) ? 4 : 0;
        const char *word = compose_sprintf(project, " %.*s ", BYTES_PRINT(bytes_from(name, skip)));
        if (strcasestr(CAPABILITIES, word) == NULL) {
            compose_add_report_message(service, COMPOSE_REJECTED,
                                       "cap_add:%sis not one of Docker's default capabilities",
                                       word);
            (void)json_array_remove(added, i);
        }
    }
}

void compose_report_untranslated(struct compose_service *service, const char *path, json_t *value)
{
    const char *key;
    size_t index;
    json_t *item;
    if (!is_nonempty_json_value(value)) {
        return;
    }
    for (size_t i = 0; i < COUNT_OF(LEFT_OUT); i++) {
        if (fnmatch(LEFT_OUT[i].pattern, path, 0) == 0) {
            compose_add_report_message(service, LEFT_OUT[i].level, "%s is not imported: %s", path,
                                       LEFT_OUT[i].meaning);
            return;
        }
    }
    json_object_foreach(value, key, item)
    {
        const char *dot = path[0] != '\0' ? "." : "";
        compose_report_untranslated(
            service, compose_sprintf(service->project, "%s%s%s", path, dot, key), item);
    }
    json_array_foreach(value, index, item)
    {
        compose_report_untranslated(service, path, item);
    }
    if (!json_is_object(value) && !json_is_array(value)) {
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "%s is not imported: Flotilla has no equivalent", path);
    }
}

/* Writes text from the compose file so that it stays on its line, also in a YAML comment. */
static void write_printable_text(struct writer *w, const char *text)
{
    for (struct bytes rest = bytes_of_str(text); rest.len > 0;) {
        const size_t len = text_shown_len(rest);
        const bool is_special = bytes_has_prefix(rest, BYTES_LITERAL("\xe2\x80\xa8")) ||
                                bytes_has_prefix(rest, BYTES_LITERAL("\xe2\x80\xa9")) ||
                                bytes_has_prefix(rest, BYTES_LITERAL("\xef\xbf"));
        write_raw(w, len == 0 || is_special ? BYTES_LITERAL("?") : bytes_of(rest.data, len));
        rest = bytes_from(rest, max_u64(len, 1));
    }
}

void compose_write_report(struct compose_project *project, struct writer *w)
{
    static const char *const HEADINGS[COMPOSE_LEVELS] = {
        "\nRejected services:\n", "\nRun before the first deployment:\n",
        "\nBuilt into Flotilla:\n", "\nWarnings:\n", "\nNotes:\n"};
    for (size_t level = 0; level < COMPOSE_LEVELS; level++) {
        const char *message;
        json_t *names;
        if (json_object_size(project->report[level]) > 0) {
            write_raw(w, bytes_of_str(HEADINGS[level]));
        }
        json_object_foreach(project->report[level], message, names)
        {
            const char *name;
            const json_t *unused;
            size_t left = json_object_size(names);
            write_raw(w, BYTES_LITERAL("  "));
            json_object_foreach(level != COMPOSE_COMMAND ? names : NULL, name, unused)
            {
                write_printable_text(w, name);
                write_raw(w, bytes_of_str(--left > 0 ? ", " : ": "));
            }
            write_printable_text(w, message);
            write_u8(w, '\n');
        }
    }
}
