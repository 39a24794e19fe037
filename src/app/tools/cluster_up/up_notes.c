/* Holds the upgrade notes, and prints those that may apply to a cluster. `make pages` writes the
 * same rows into docs/reference/upgrade-notes.md.
 *
 * A note is a change for which an operator may have to act. It is left out only if the cluster is
 * known not to use the feature. */
#include "cluster_up/up_priv.h"

#include "cli_common/cli_markdown.h"
#include "level/level.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum feature {
    ALWAYS,
    SERVICES,
    VOLUMES,
    GUARDS,
    STREAMS,
    ALERTS,
    FEATURE_COUNT
};

#define NOTE(its_feature, its_change, its_step)                                                    \
    {.feature = (its_feature), .change = (its_change), .step = (its_step)}

/* clang-format off */
/* A cluster may use a feature if the response of any released version has one of these keys. */
static const struct {
    const char *target;
    const char *keys[3];
} EVIDENCE[FEATURE_COUNT] = {
    [SERVICES] = {"/v1/fleet/services", {"\"name\""}},
    [VOLUMES] = {"/v1/fleet/volumes", {"\"name\""}},
    [GUARDS] = {"/v1/flotilla/gateway", {"\"auth\"", "\"allow\"", "\"deny\""}},
    [STREAMS] = {"/v1/flotilla/queues", {"\"name\""}},
    [ALERTS] = {"/v1/flotilla/alerts", {"\"name\""}},
};

/* A row is either a heading of the guide or a note in Markdown. The notes below a heading apply to
 * clusters at `level` or lower. */
static const struct note {
    const char *heading;
    uint32_t level;
    enum feature feature;
    const char *change;
    const char *step;
} NOTES[] = {
    {.heading = "From feature version 5 or lower", .level = LEVEL_FIFTH},
    NOTE(SERVICES, "Until feature version 6, ICMP errors and a reload of the firewall can still expose service traffic. When the version rises, a node with a tunnel or a firewall closes its relayed TCP connections once, to replace its router", "To end the exposure at once, run `flotilla cluster members level --raise` after the upgrade"),
    NOTE(SERVICES, "A deployed process is [no longer listed](nacos.md#deployed-processes) in the Nacos namespace `public` after it has deregistered there, or if it registers its name only in another namespace", "Check that its callers use the namespace in which it registers. `flotilla status` lists `nacos_unlisted` if a caller finds no instance"),

    {.heading = "From feature version 4 or lower", .level = LEVEL_FOURTH},
    NOTE(SERVICES, "Services that ran as the node's user by mistake are [restarted in isolation](instances.md#isolation), or listed as `services_not_isolated`", "Replace [exposed secrets](older-behavior.md#exposed-secrets). Only a service with `user: flotilla` can still read that user's files"),
    NOTE(SERVICES, "Service traffic stays unencrypted", "At feature version 5, run `flotilla cluster up --encrypt`"),
    NOTE(SERVICES, "The first instance that starts at feature version 5 closes its node's relayed TCP connections once", "To choose the time, run `flotilla cluster members level --keep`"),
    NOTE(SERVICES, "`queue:` and `key:` in `needs` [no longer reach](access-control.md#service-identity) the subjects and locks of other clients. Streams keep their subjects", "Nothing, until a service gives its stream an unrelated subject. The error then names the `subject:` entry that allows it"),
    NOTE(VOLUMES, "The upgrade schedules no [backups](../guides/backups.md), and a volume without one is listed as a problem", "At feature version 5, run `flotilla backups schedule`"),
    NOTE(VOLUMES, "A backup fails if any stage of its [dump's pipeline](../guides/backups.md#make-databases-consistent) fails. Earlier versions cannot read the backups of feature version 5", "Check the first backup after the upgrade"),
    NOTE(GUARDS, "A narrower route's guard still lifts [guards of other kinds](gateway.md#combined-guards), which is listed as `guard_lifted`", "Nothing. `guards: combine` or `guards: replace` in the gateway file ends the problem"),
    NOTE(ALWAYS, "`cluster backup` and `backups schedule` shorten the retention only with `--keep`. `gateway apply` [keeps the certificates](gateway-file.md#certificates) of `cluster up`, and `gateway route add` keeps `private_paths`, and `scheme` beside `auth`", "Nothing. The commands say what they keep"),
    NOTE(ALWAYS, "Read-only tokens get [placeholders](access-control.md#what-viewers-see) for commands and header values. Older deploy contexts can still use the key `user`", "Replace the contexts that `flotilla node doctor` names. For a [private API](access-control.md#private-api), set `network.private_api` to 1"),

    {.heading = "From feature version 3 or lower", .level = LEVEL_THIRD},
    NOTE(GUARDS, "[Guards are inherited](gateway.md#inherited-guards): a protected path is also protected in other spellings, for other methods and schemes, and behind other routes to its service. Such requests get 401 or 403 on each upgraded node", "Before the upgrade, give public paths their own routes. At feature version 4, add `public: true` where `flotilla gateway route explain` still names a guard"),
    NOTE(GUARDS, "`X-Original-URL`, `X-Rewrite-URL` and the header in `forward.subject` are removed from requests", "Use `X-Forwarded-Prefix`, or list the header in `forward.headers`"),
    NOTE(ALWAYS, "Address lists, `headers` conditions and HTTPS redirects trust forwarding headers [only from listed proxies](gateway.md#behind-proxies)", "Before the upgrade, list all proxies in `--gateway-trusted-proxies`"),
    NOTE(ALWAYS, "With `--gateway-tls-clients`, plain HTTP from remote clients gets 403", "Use TLS, or a [policy for single hosts](../guides/authentication.md#client-certificates)"),
    NOTE(ALWAYS, "The gateway and the scraper use TLS for [instances that register an HTTPS port](gateway.md#instances-with-https). The scraper trusts only `--tls-servers`, if it is set", "Set `tls: no` or `tls.name` where needed, and add the CAs of scrape targets to that file"),
    NOTE(ALWAYS, "With [ACME](../guides/https.md), a certificate that you have set is replaced shortly before it expires", "To keep using your own, renew it earlier"),
    NOTE(ALWAYS, "A single node gets a cluster secret", "Keep a copy of `/etc/flotilla/secret`, and `secret-file` in the configuration"),
    NOTE(ALWAYS, "The systemd unit has changed", "In your own unit, remove `NoNewPrivileges=`, and copy `ExecStopPost=` and `Environment=` from `system/flotilla.service.in`"),
    NOTE(ALWAYS, "`flotilla cluster backup` also keeps [release archives and images](nodes.md#release-archives-and-images). The secret `flotilla.internal/offsite` is reserved", "Copy the folder `archives` with the backups, and rename such a secret first"),
    NOTE(ALWAYS, "Metrics are [kept for 13 months](prometheus.md#storage), in at most half of `--logs-disk`", "If they take more, set `--metrics-disk` before the feature version rises"),
    NOTE(ALWAYS, "The registrations of a process are [one instance](health-checks.md#one-process-is-one-instance). Eureka [evicts](eureka.md#eviction) after twice the lease, and Consul deregisters after at least a minute", "For the former times, halve the lease and lower `checks.deregister_min_ms`"),
    NOTE(ALWAYS, "As in Consul, [HTTP checks](health-checks.md#http-checks) follow redirects, an ID is [local to its node](consul.md#addresses-and-ids), and `replace-existing-checks` ends maintenance. [Unsupported fields](consul.md#unsupported-features) are rejected", "Set `DisableRedirects` where a redirect must be critical, and deregister through the instance's node"),
    NOTE(ALWAYS, "A `vipAddress` keeps its case, only ZooKeeper lists the binary port of a [Dubbo provider with an HTTP port](zookeeper.md#dubbo-protocols), and `/actuator/` metrics are scraped at `management.port`", "Check clients that compare such names or use that port. `metrics_port` keeps the `instance` label"),
    NOTE(ALWAYS, "`flotilla node doctor` also fails while a service is down, a follower forwards a leadership transfer, and `--json` also applies to errors. On a terminal, `access init` and `access default deny` ask before they lock out clients", "Find the leader at `/v1/status/leader`. `--yes` skips the question"),
    NOTE(ALWAYS, "With ACLs, [tokens decide](zookeeper.md#tokens-under-the-discovery-roots) under `/services` and `/dubbo`, instead of znode ACLs", "Move znodes that rely on a digest ACL, or add a `znode` rule with `deny`"),
    NOTE(SERVICES, "A node's instances share a [memory limit](instances.md#running-out-of-memory) without swap, and one that fills the disk is [evicted](instances.md#disk-use)", "Check `--fleet-memory`, and keep lasting data in volumes"),
    NOTE(SERVICES, "New releases get [variables for their `needs`](access-control.md#service-identity), such as `NATS_URL`, and [for Spring Boot](../guides/traces.md#spring-boot)", "To keep an application's own value or collector, set it in `env`"),
    NOTE(SERVICES, "Connections can reach [starting instances](../guides/networking.md#connecting-by-name), and an instance that discovery clients have listed [takes up to 70 s longer to stop](rollouts.md#direct-callers)", "Wait for readiness with `after`. Set `stop.delay` for a shorter stop"),
    NOTE(SERVICES, "A container's `VOLUME` gets an [anonymous volume](volumes.md#anonymous-volumes), which outlasts releases, and its [file capabilities](containers.md#file-capabilities) work", "Copy data out of running instances first. With `cap_drop`, list those capabilities in `container.cap_add`. To opt out, use `container.tmpfs` and `container.no_new_privileges: true`"),
    NOTE(SERVICES, "Containers see the client's address at [published ports](../guides/networking.md#publishing-a-port), and nodes set [firewall rules](../guides/networking.md#firewalls-and-security) and limit [IP forwarding](networking.md#ip-forwarding)", "Check allow lists that name `10.213.0.1`. On a router, set `net.ipv4.ip_forward=1` in `/etc/sysctl.d`"),
    NOTE(SERVICES, "`flotilla import compose` writes a [project](../guides/projects.md), which [adopts](older-behavior.md#adopting-running-services) and restarts running services. Aliases with a dot resolve only within it", "Finish the upgrade before you import again"),
    NOTE(VOLUMES, "A container with volumes keeps its [host name](containers.md#host-name) over releases", "If a program stores data under its host name, set `container.hostname` to the current name"),
    NOTE(STREAMS, "Mirrors and sources copy, and so consume, [work queues](nats.md#mirrors-and-sources). `$SYS` logs in to the [system account](nats.md#system-account)", "Remove sources that name a work queue by mistake, and give applications other user names"),
    NOTE(ALERTS, "There are more [built-in rules](alerts.md#built-in-rules), notifications [repeat](alerts.md#repetition) every 4 hours, and a receiver named `heartbeat` gets [one every minute](alerts.md#heartbeat)", "Disable the rules that you do not want, and set `--repeat` on receivers. A large group takes several requests, so an alert that one lacks is not resolved"),
    NOTE(ALERTS, "OTLP counters of [processes with the same labels](prometheus.md#several-processes-with-the-same-labels) are added up, a [stack trace](../guides/logs.md#stack-traces) is one log entry, and a PromQL number with a leading 0 is octal", "Check the thresholds of your rules"),
    NOTE(ALERTS, "`flotilla alerts rules import` prefers [PromQL](alerts.md#languages) for ambiguous queries, and skips less", "Add `--language logql` for Loki's files, and import Prometheus' files again"),

    {.heading = "From feature version 2 or lower", .level = LEVEL_SECOND},
    NOTE(ALWAYS, "Registering through a znode or a Eureka VIP requires write access to the service", "Before the upgrade, add [`service` rules](access-control.md#permissions-for-registering-instances) to the tokens of such clients"),
    NOTE(ALWAYS, "The gateway [does not retry](gateway.md#retries) after the default timeout, and briefly buffers [bodies without a length](gateway.md#request-bodies-without-a-length)", "Set `try_timeout` to retry, and `buffer: never` for full-duplex requests"),
    NOTE(ALWAYS, "The gateway removes `X-Auth-Subject`, `X-Client-Subject` and `Client-Cert*` from requests, and rejects gRPC calls to HTTP/1.1 services", "Let a proxy in front use other names, and set `protocol: h2` for gRPC"),
    NOTE(ALWAYS, "The gateway [samples traces](../guides/traces.md#sampling), so services with a tracing library start to export spans", "To prevent this, set `trace: 0%` in `defaults`"),
    NOTE(ALWAYS, "[`public: true`](gateway.md#listeners) exposes only the gateway, on ports 80 and 443 by default", "Use it in place of `insecure-clients`"),
    NOTE(ALWAYS, "As in Consul, a client agent [owns its node's services](../migration/consul-agent.md), runs its [`watches`](../migration/consul-watches.md), and uses only its own DNS settings if it has any", "Register through the agent, remove unwanted watches, and check that address templates select one address"),
    NOTE(STREAMS, "`max_file_store`, `max_memory_store` and `jetstream: disabled` in a nats-server file take effect", "Raise a limit that your streams exceed"),
    NOTE(SERVICES, "Each service runs [as its own user](instances.md#isolation) from its next changed release", "If it keeps files outside `$STATE_DIRECTORY` and `/tmp`, add `user: flotilla`"),
    NOTE(SERVICES, "Instances are rebalanced, rollouts set a [cookie](rollouts.md#browsers-stay-with-one-release), HTTP probes send the host of `route`, and only the last program of `run` gets the [stop signal](service-file.md#restarting-and-stopping) at first", "To opt out, set `fleet.rebalance` to 0, `rollout.sticky: false` or the probe's `host`"),
    NOTE(SERVICES, "[Containers](../guides/containers.md) need further packages, and `flotilla exec` needs an instance that the new version started", "Install `runc`, `catatonit`, `libarchive-tools` and `nftables`, and run `flotilla app restart SERVICE`"),

    {.heading = "From feature version 1", .level = LEVEL_FIRST},
    NOTE(ALWAYS, "ACLs, deployments, streams and most writes of the Consul and Eureka APIs are unavailable until the feature version is raised", "Until then, remove no member and restore no backup"),
};

/* clang-format on */

/* A response to a token with fewer permissions may be filtered, and so proves nothing. */
static bool may_use(struct up *up, enum feature feature, bool sees_everything)
{
    if (feature == ALWAYS || !sees_everything ||
        !up_try(up, up->machines, SSH_ARGS("api_body", EVIDENCE[feature].target, up->token),
                UP_NO_INPUT) ||
        up_parse(up, up->machines->output) == NULL) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(EVIDENCE[feature].keys); i++) {
        const char *key = EVIDENCE[feature].keys[i];
        if (key != NULL && strstr(up->machines->output, key) != NULL) {
            return true;
        }
    }
    return false;
}

void up_print_upgrade_notes(struct up *up)
{
    const json_t *status = up->machines->status;
    const uint64_t level = client_number(json_object_get(status, "level"), "level");
    if (level > NOTES[0].level) {
        up_print("Flotilla " FLOTILLA_VERSION " has no upgrade notes for this cluster.");
        return;
    }
    const bool sees_everything =
        !up_is_true(status, "asks_for_tokens") ||
        up_try(up, up->machines, UP_FLOTILLA(up, "access", "policy", "ls"), UP_NO_INPUT);
    bool is_used[FEATURE_COUNT];
    for (enum feature feature = ALWAYS; feature < FEATURE_COUNT; feature++) {
        is_used[feature] = may_use(up, feature, sees_everything);
    }
    up_print("Upgrade notes of Flotilla " FLOTILLA_VERSION " for this cluster, which is at feature "
             "version %" PRIu64 " (docs/reference/upgrade-notes.md):",
             level);
    struct buf text;
    buf_init(&text, SIZE_MAX);
    struct writer w = writer_of(&text);
    for (const struct note *note = NOTES;
         note < NOTES + COUNT_OF(NOTES) && (note->heading == NULL || level <= note->level);
         note++) {
        if (note->heading == NULL && is_used[note->feature]) {
            cli_write_markdown_row(&w, "-", 4, "%s. %s.", note->change, note->step);
        }
    }
    (void)fwrite(text.data, 1, text.len, stdout);
    buf_done(&text);
}
