/* The checks of `flotilla cluster up`. They change nothing, and report every problem that they find
 * before the command stops. */
#include "cluster_up/up_priv.h"

#include "json_in/json_in.h"
#include "level/level.h"
#include "loop/loop.h"
#include "resolver/reach.h"
#include "text/text.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define NEW_NODE                                                                                   \
    "{\"peer_port\": 8300, \"http_port\": 8500, \"http_tls_port\": 8501, \"gateway_port\": 80,"    \
    " \"gateway_tls_port\": 443, \"first_service_port\": 20000, \"last_service_port\": 29999}"

enum {
    CLOCK_WARNING_MS = 500,
    CLOCK_FAILURE_MS = 10000
};

/* Keys of a machine's `node`. */
static const char *const OWN_PORTS[] = {"peer_port", "http_port", "http_tls_port", "gateway_port",
                                        "gateway_tls_port"};
static const char *const PUBLIC_PORTS[] = {"gateway_port", "gateway_tls_port", "http_tls_port"};
static const char *const CLUSTER_PORTS[] = {"peer_port", "last_service_port"};

static bool is_installed(const struct up_machine *machine)
{
    return up_first(machine->facts, "installed")[0] != '\0';
}

static const char *port_of(struct up *up, const struct up_machine *machine, const char *key)
{
    return up_format(up, "%" PRIu64, client_number(machine->node, key));
}

/* A name for loopback, as a machine's own host name often is, means nothing to other computers. */
const char *up_public_host(const struct up_machine *machine)
{
    const struct net_addr *own = &machine->session.own_address;
    const char *source = up_first(machine->facts, "default_source");
    if (own->len > 0 && net_addr_is_loopback(own) && source[0] != '\0') {
        return source;
    }
    return text_is_this_machine(bytes_of_str(machine->session.host)) ? machine->peer_host
                                                                     : machine->session.host;
}

/* ---- nodes that are already there ------------------------------------------------------------ */

int up_inspect(struct up *up, struct up_machine *machine)
{
    CLIENT_TRY(up_do(up, machine, "read the node's configuration",
                     SSH_ARGS("run_flotilla", "cluster", "inspect"), UP_NO_INPUT));
    machine->node = up_parse(up, machine->output);
    up_read_status(up, machine);
    return CLIENT_OK;
}

static int inspect_all(struct up *up)
{
    UP_MACHINES_FOREACH(machine, up)
    {
        if (!is_installed(machine)) {
            machine->node = up_parse(up, NEW_NODE);
        } else if (up_try(up, machine, SSH_ARGS("run_flotilla", "cluster", "inspect", "--help"),
                          UP_NO_INPUT)) {
            CLIENT_TRY(up_inspect(up, machine));
        } else {
            UP_FAIL_CHECK(up, machine,
                          "an older Flotilla is installed: run flotilla cluster upgrade first, "
                          "with all machines of its cluster");
        }
    }
    return CLIENT_OK;
}

static bool has_data(const struct up_machine *machine)
{
    return client_text(machine->node, "data")[0] != '\0';
}

/* The cluster is that of the first machine with data, preferably one whose node is working. */
static void check_membership(struct up *up)
{
    UP_MACHINES_FOREACH(machine, up)
    {
        if (has_data(machine) &&
            (up->first == NULL || (up_membership_obstacle(up, up->first->status) != NULL &&
                                   up_membership_obstacle(up, machine->status) == NULL))) {
            up->first = machine;
        }
    }
    if (up->first == NULL) {
        up->first = &up->machines[0];
        return;
    }
    const char *obstacle = up_membership_obstacle(up, up->first->status);
    const uint64_t level = client_number(json_object_get(up->first->status, "level"), "level");
    if (obstacle != NULL) {
        UP_FAIL_CHECK(up, up->first, "%s", obstacle);
    } else if (level < LEVEL_FOURTH) {
        UP_FAIL_CHECK(up, up->first,
                      "the cluster is at feature version %" PRIu64
                      ": when all its nodes are upgraded, run "
                      "flotilla cluster members level --raise on that machine",
                      level);
    }
    UP_MACHINES_FOREACH(machine, up)
    {
        if (has_data(machine) && strcmp(client_text(machine->node, "cluster_id"),
                                        client_text(up->first->node, "cluster_id")) != 0) {
            UP_FAIL_CHECK(
                up, machine,
                "its node has %s, and is not in the cluster of %s: leave the machine out, or "
                "run flotilla node join --move-aside there, which stops its services and keeps its "
                "files",
                client_text(machine->node, "data"), up->first->name);
        }
        if (up->work.words.count == 0 && up_was_removed(up, machine)) {
            UP_FAIL_CHECK(up, machine,
                          "the machine was removed from its cluster: drop it from the context with "
                          "flotilla cluster rm, or name the machines to add it again");
        }
    }
}

/* ---- single machines ------------------------------------------------------------------------- */

static int check_ports(struct up *up, struct up_machine *machine)
{
    for (size_t i = 0; i < COUNT_OF(OWN_PORTS); i++) {
        const char *port = port_of(up, machine, OWN_PORTS[i]);
        CLIENT_TRY(
            up_do(up, machine, "list the open ports", SSH_ARGS("port_user", port), UP_NO_INPUT));
        const char *user =
            up_format(up, "%.*s", (int)strcspn(machine->output, "\n"), machine->output);
        if (user[0] != '\0' && !(is_installed(machine) && strcmp(user, "flotilla") == 0)) {
            UP_FAIL_CHECK(up, machine,
                          "port %s is in use by %s: stop that program, or give it another port",
                          port, user);
        }
    }
    if (up_is_true(machine->node, "http_tls_is_loopback")) {
        UP_FAIL_CHECK(up, machine,
                      "http-tls is a loopback address: remove it from /etc/flotilla/flotilla.yaml");
    }
    return CLIENT_OK;
}

/* Has a new node check its system, and the programs that the later steps cannot do without. */
static void request_obstacles(const struct up *up, struct up_machine *machine)
{
    const char *args[6] = {"obstacles", "restic"};
    size_t count = 2;
    if (!up->options.open_service_ports) {
        args[count++] = "nft";
    }
    if (up->count > 1 && !up->options.no_encryption) {
        args[count++] = "wg";
        args[count++] = "wireguard-go";
    }
    ssh_session_send(&machine->session, args, UP_NO_INPUT);
}

static int report_obstacles(struct up *up, struct up_machine *machine)
{
    CLIENT_TRY(up_finish(up, machine, "check the system"));
    for (const char *rest = machine->output; *rest != '\0'; rest += strspn(rest, "\n")) {
        const size_t len = strcspn(rest, "\n");
        UP_FAIL_CHECK(up, machine, "%.*s", (int)len, rest);
        rest += len;
    }
    const char *file_system = up_first(machine->facts, "unfit_file_system");
    if (file_system[0] != '\0') {
        up_print("  Warning: %s cannot run containers, because their files would be on %s. Mount "
                 "ext4 or XFS at /var/lib/flotilla-services there.",
                 machine->name, file_system);
    }
    if (up_first(machine->facts, "cgroup_controllers")[0] != '\0') {
        up_print("  Warning: %s cannot limit CPU and memory, and so rejects git push. Enable the "
                 "cgroup controllers cpu, memory and pids there, or set \"cgroups\" to optional "
                 "with flotilla git settings.",
                 machine->name);
    }
    if (up_first(machine->facts, "selinux")[0] != '\0') {
        up_print("  Warning: %s enforces SELinux, with which Flotilla is not tested. If a step "
                 "fails, look for denials there with ausearch -m avc -ts recent.",
                 machine->name);
    }
    return CLIENT_OK;
}

/* The machines work in parallel, because they may have to download their package lists. */
static int check_systems(struct up *up)
{
    UP_MACHINES_FOREACH(machine, up)
    {
        if (!has_data(machine)) {
            request_obstacles(up, machine);
        }
    }
    UP_MACHINES_FOREACH(machine, up)
    {
        CLIENT_TRY(has_data(machine) ? CLIENT_OK : report_obstacles(up, machine));
    }
    return CLIENT_OK;
}

static void check_names(struct up *up, const struct up_machine *machine)
{
    const char *hostname = up_first(machine->facts, "hostname");
    for (const struct up_machine *other = up->machines; other < machine; other++) {
        if (strcmp(up_first(other->facts, "hostname"), hostname) == 0) {
            up_print("  Warning: %s and %s have the same host name, \"%s\", so applications that "
                     "register "
                     "by host name will collide. Change it with hostnamectl set-hostname NAME.",
                     other->name, machine->name, hostname);
            return;
        }
    }
}

/* Each clock is read between two readings of this machine's clock, which bound its offset. */
static int check_clocks(struct up *up)
{
    const struct up_machine *ahead = up->machines;
    const struct up_machine *behind = up->machines;
    int64_t highest_ms = INT64_MIN / 2;
    int64_t lowest_ms = INT64_MAX / 2;
    const char *unsynchronized = "";
    UP_MACHINES_FOREACH(machine, up)
    {
        const int64_t before_ms = (int64_t)loop_wall_clock();
        CLIENT_TRY(up_do(up, machine, "read the clock", SSH_ARGS("clock"), UP_NO_INPUT));
        const int64_t time_ms =
            (int64_t)min_u64(strtoull(machine->output, NULL, 10), INT64_MAX / 4);
        const int64_t at_least_ms = time_ms - (int64_t)loop_wall_clock();
        if (at_least_ms > highest_ms) {
            highest_ms = at_least_ms;
            ahead = machine;
        }
        if (time_ms - before_ms < lowest_ms) {
            lowest_ms = time_ms - before_ms;
            behind = machine;
        }
        if (strcmp(up_first(machine->facts, "synchronized"), "no") == 0) {
            unsynchronized = up_list_add(up, unsynchronized, machine->name);
        }
    }
    const char *skew = up_format(up, "the clock of %s is %.1f s ahead of that of %s", ahead->name,
                                 (double)(highest_ms - lowest_ms) / 1000, behind->name);
    if (highest_ms - lowest_ms >= CLOCK_FAILURE_MS) {
        UP_FAIL_CHECK(up, NULL, "%s: run timedatectl set-ntp true on both", skew);
    } else if (highest_ms - lowest_ms >= CLOCK_WARNING_MS) {
        up_print("  Warning: %s. Run timedatectl set-ntp true on both.", skew);
    } else if (unsynchronized[0] != '\0') {
        up_print(
            "  Warning: the clock is not synchronized on %s. Run timedatectl set-ntp true there.",
            unsynchronized);
    }
    return CLIENT_OK;
}

/* ---- firewalls ------------------------------------------------------------------------------- */

static bool is_outside_network(const struct up *up, const struct up_machine *machine)
{
    const char *present = client_text(machine->node, "peer_host");
    JSON_IN_FOREACH (host, json_object_get(machine->facts, "address")) {
        if (strcmp(json_string_value(host), present) == 0) {
            return false;
        }
    }
    return up->options.network != NULL;
}

/* A node keeps its address once it has other members. */
static bool has_fixed_address(const struct up_machine *machine)
{
    return has_data(machine) && json_array_size(json_object_get(machine->status, "members")) != 1;
}

/* Puts first the address from which the machine connects to a member, so that a new machine joins
 * the cluster's network although --network is not repeated. */
static void prefer_network_of_cluster(struct up *up, struct up_machine *machine)
{
    const char *member_host = "";
    UP_MACHINES_FOREACH(member, up)
    {
        if (member_host[0] == '\0' && has_fixed_address(member)) {
            member_host = client_text(member->node, "peer_host");
        }
    }
    if (member_host[0] == '\0' || has_fixed_address(machine) ||
        !up_try(up, machine, SSH_ARGS("source_address", member_host), UP_NO_INPUT)) {
        return;
    }
    json_t *hosts = json_object_get(machine->facts, "address");
    for (size_t i = 1; i < json_array_size(hosts); i++) {
        json_t *host = json_array_get(hosts, i);
        if (strcmp(up_format(up, "%s\n", json_string_value(host)), machine->output) == 0 &&
            json_array_insert(hosts, 0, host) == 0) {
            (void)json_array_remove(hosts, i + 1);
        }
    }
}

/* Returns the addresses that the machine could have in the cluster, best first. */
static json_t *peer_candidates(struct up *up, const struct up_machine *machine)
{
    const char *present = client_text(machine->node, "peer_host");
    const bool is_fixed = has_fixed_address(machine);
    json_t *hosts = up_own(up, json_array());
    if (present[0] != '\0' && (is_fixed || !is_outside_network(up, machine))) {
        (void)json_array_append_new(hosts, json_string(present));
    }
    JSON_IN_FOREACH (host, json_object_get(machine->facts, "address")) {
        if (present[0] == '\0' || (!is_fixed && strcmp(json_string_value(host), present) != 0)) {
            (void)json_array_append_new(hosts, json_string(json_string_value(host)));
        }
    }
    return hosts;
}

/* Returns why the machine's address is not in --network, as sentences, or "". */
static const char *network_mismatch(struct up *up, const struct up_machine *machine)
{
    return is_outside_network(up, machine) && up_has(machine->node, "peer_host", machine->peer_host)
               ? up_format(up,
                           "The node keeps its address %s, which is not in --network, because it "
                           "has other members. To change it, see docs/guides/addresses.md. ",
                           machine->peer_host)
               : "";
}

/* What the machine's temporary listeners send, so that another host at the same private address is
 * not taken for it. */
static const char *reply_of(struct up *up, const struct up_machine *machine)
{
    return up_format(up, "%s%02x", up->run_id, (unsigned)(machine - up->machines));
}

static void add_addresses(struct up *up, json_t *args, const struct up_machine *machine,
                          const char *host, const char *const *keys, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append_new(
            args, json_string(up_host_port(up, host, client_number(machine->node, keys[i]))));
    }
}

static void send_args(struct up_machine *machine, const json_t *args)
{
    const char **argv = mem_alloc_array(json_array_size(args) + 1, sizeof(*argv));
    for (size_t i = 0; i < json_array_size(args); i++) {
        argv[i] = json_string_value(json_array_get(args, i));
    }
    ssh_session_send(&machine->session, argv, UP_NO_INPUT);
    mem_free(argv);
}

/* Whether the settings of the machine's node have this port. No temporary listener takes such a
 * port, because a node that is restarting would then fail to start. */
static bool is_port_of_node(const struct up_machine *machine, const char *key)
{
    if (strcmp(key, "peer_port") == 0) {
        return has_fixed_address(machine) && !up_has(machine->node, "peer_host", "");
    }
    if (strcmp(key, "http_tls_port") == 0) {
        return up_is_true(machine->node, "has_http_tls");
    }
    return strcmp(key, "last_service_port") != 0 && up_is_true(machine->node, "public");
}

/* A port that the node has not opened says nothing about firewalls. */
static bool is_closed_by_node(struct up *up, struct up_machine *machine, const char *key)
{
    return is_port_of_node(machine, key) &&
           up_try(up, machine, SSH_ARGS("port_user", port_of(up, machine, key)), UP_NO_INPUT) &&
           machine->output[0] == '\0';
}

static int listen_for_machines(struct up *up, struct up_machine *machine)
{
    json_t *args = up_own(up, json_pack("[ss]", "listen", reply_of(up, machine)));
    JSON_IN_FOREACH (host, peer_candidates(up, machine)) {
        for (size_t i = 0; i < COUNT_OF(CLUSTER_PORTS); i++) {
            if (!is_port_of_node(machine, CLUSTER_PORTS[i])) {
                add_addresses(up, args, machine, json_string_value(host), &CLUSTER_PORTS[i], 1);
            }
        }
    }
    send_args(machine, args);
    return up_finish(up, machine, "open ports for the firewall check");
}

/* Listens on all addresses, as the node will. */
static int listen_for_user(struct up *up, struct up_machine *machine)
{
    json_t *args = up_own(up, json_pack("[ss]", "listen", reply_of(up, machine)));
    for (size_t i = 0; i < COUNT_OF(PUBLIC_PORTS); i++) {
        if (!is_port_of_node(machine, PUBLIC_PORTS[i])) {
            (void)json_array_append_new(args, json_string(port_of(up, machine, PUBLIC_PORTS[i])));
        }
    }
    send_args(machine, args);
    return up_finish(up, machine, "open ports for the firewall check");
}

/* `probes` is the output of `probe` in machine.sh. A running node has some of the ports itself. */
static bool reaches(struct up *up, const json_t *probes, const struct up_machine *target,
                    const char *host, const char *port_key)
{
    const char *result =
        up_first(probes, up_host_port(up, host, client_number(target->node, port_key)));
    return strcmp(result, up_format(up, "open %s", reply_of(up, target))) == 0 ||
           ((target->status != NULL || is_port_of_node(target, port_key)) && result[0] != '\0' &&
            strstr(result, up->run_id) == NULL);
}

/* True for a machine that was installed again, and whose former node is still a member. */
static bool has_address_of_lost_member(struct up *up, const struct up_machine *machine)
{
    bool found = false;
    JSON_IN_FOREACH (member, json_object_get(up->first->status, "members")) {
        found |= strcmp(up_member_host(up, member), machine->peer_host) == 0;
    }
    return found && !has_data(machine);
}

/* The service ports cannot be tested to or from a machine that was installed again. The members
 * still send that traffic through the tunnel of its former node. */
static bool can_be_probed(struct up *up, const struct up_machine *source,
                          const struct up_machine *target, const char *port_key)
{
    return strcmp(port_key, "last_service_port") != 0 ||
           !(has_address_of_lost_member(up, source) || has_address_of_lost_member(up, target));
}

/* Returns the machines that cannot connect to the port of `target` at `host`, or "". */
static const char *blocked_machines(struct up *up, const json_t *probes,
                                    const struct up_machine *target, const char *host,
                                    const char *port_key)
{
    const char *names = "";
    UP_MACHINES_FOREACH(source, up)
    {
        if (source != target && can_be_probed(up, source, target, port_key) &&
            !reaches(up, json_array_get(probes, (size_t)(source - up->machines)), target, host,
                     port_key)) {
            names = up_list_add(up, names, source->name);
        }
    }
    return names;
}

static const char *firewall_advice(struct up *up, struct up_machine *machine, const char *ports,
                                   const char *sources)
{
    const bool is_known =
        up_try(up, machine, SSH_ARGS("firewall_commands", ports, sources), UP_NO_INPUT) &&
        machine->output[0] != '\0';
    const char *advice = up_format(up, "Allow the ports %s from %s in your provider's firewall%s",
                                   ports, sources[0] != '\0' ? sources : "anywhere",
                                   is_known ? ", and permanently in the machine's:" : ".");
    for (const char *rest = machine->output; is_known && *rest != '\0';
         rest += strspn(rest, "\n")) {
        const size_t len = strcspn(rest, "\n");
        advice = up_format(up, "%s\n    %.*s", advice, (int)len, rest);
        rest += len;
    }
    return advice;
}

static void check_cluster_ports(struct up *up, const json_t *probes, struct up_machine *target)
{
    const char *sources = "";
    UP_MACHINES_FOREACH(source, up)
    {
        sources = source != target ? up_list_add(up, sources, source->peer_host) : sources;
    }
    for (size_t i = 0; i < COUNT_OF(CLUSTER_PORTS); i++) {
        const char *blocked =
            blocked_machines(up, probes, target, target->peer_host, CLUSTER_PORTS[i]);
        if (blocked[0] != '\0' && !is_closed_by_node(up, target, CLUSTER_PORTS[i])) {
            const char *ports = up_format(up, "%s,%s-%s", port_of(up, target, "peer_port"),
                                          port_of(up, target, "first_service_port"),
                                          port_of(up, target, "last_service_port"));
            UP_FAIL_CHECK(
                up, target, "%s cannot connect to %s. %s%s", blocked,
                up_host_port(up, target->peer_host, client_number(target->node, CLUSTER_PORTS[i])),
                network_mismatch(up, target), firewall_advice(up, target, ports, sources));
            return;
        }
    }
}

static void check_public_ports(struct up *up, const json_t *probes, struct up_machine *target)
{
    const char *ports = "";
    for (size_t i = 0; i < COUNT_OF(PUBLIC_PORTS); i++) {
        if (!reaches(up, probes, target, up_public_host(target), PUBLIC_PORTS[i]) &&
            !is_closed_by_node(up, target, PUBLIC_PORTS[i])) {
            ports = up_list_add(up, ports, port_of(up, target, PUBLIC_PORTS[i]));
        }
    }
    if (ports[0] == '\0') {
        return;
    }
    const char *problem =
        up_format(up, "this machine cannot connect to %s on the ports %s. %s",
                  up_public_host(target), ports, firewall_advice(up, target, ports, ""));
    if (target->session.is_indirect) {
        up_print("  Warning: %s is behind a jump host, and %s", target->name, problem);
    } else {
        UP_FAIL_CHECK(up, target, "%s", problem);
    }
}

/* This machine reaches its own ports whatever its firewall says, so another machine tries those of
 * the gateway. That proves nothing about a private address outside the cluster's network. */
static int check_own_gateway(struct up *up, struct up_machine *target)
{
    static const char *const KEYS[] = {"gateway_port", "gateway_tls_port"};
    struct up_machine *visitor = &up->machines[target == up->machines ? 1 : 0];
    struct net_addr addr = target->session.own_address;
    char host[NET_IP_TEXT_MAX];
    const char *ports = "";
    const bool has_address =
        !net_addr_is_loopback(&addr) ||
        net_addr_make(bytes_of_str(up_public_host(target)), 0, &addr) == ERR_OK;
    (void)net_ip_format(&addr, host);
    if (up->count == 1 || !has_address ||
        (reach_is_private_addr(&addr) && strcmp(host, target->peer_host) != 0)) {
        up_print("  Warning: the public ports of %s cannot be tested from here. %s", target->name,
                 firewall_advice(up, target,
                                 up_format(up, "%s,%s", port_of(up, target, KEYS[0]),
                                           port_of(up, target, KEYS[1])),
                                 ""));
        return CLIENT_OK;
    }
    json_t *args = up_own(up, json_pack("[s]", "probe"));
    add_addresses(up, args, target, host, KEYS, COUNT_OF(KEYS));
    send_args(visitor, args);
    CLIENT_TRY(up_finish(up, visitor, "connect to the other machines"));
    const json_t *probes = up_parse_lines(up, visitor->output);
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        if (!reaches(up, probes, target, host, KEYS[i]) &&
            !is_closed_by_node(up, target, KEYS[i])) {
            ports = up_list_add(up, ports, port_of(up, target, KEYS[i]));
        }
    }
    if (ports[0] != '\0') {
        UP_FAIL_CHECK(up, target, "%s cannot connect to %s on the ports %s. %s", visitor->name,
                      host, ports, firewall_advice(up, target, ports, ""));
    }
    return CLIENT_OK;
}

static void check_container_firewall(struct up *up, struct up_machine *machine)
{
    if (up_try(up, machine, SSH_ARGS("container_firewall_command"), UP_NO_INPUT) &&
        machine->output[0] != '\0') {
        UP_FAIL_CHECK(up, machine, "firewalld would drop the packets of containers. Run:\n    %.*s",
                      (int)strcspn(machine->output, "\n"), machine->output);
    }
}

/* Appends what each machine can reach to `probes`. */
static int probe_between_machines(struct up *up, json_t *probes)
{
    UP_MACHINES_FOREACH(source, up)
    {
        json_t *args = up_own(up, json_pack("[s]", "probe"));
        UP_MACHINES_FOREACH(target, up)
        {
            JSON_IN_FOREACH (host, target != source ? peer_candidates(up, target) : NULL) {
                add_addresses(up, args, target, json_string_value(host), CLUSTER_PORTS,
                              COUNT_OF(CLUSTER_PORTS));
            }
        }
        send_args(source, args);
    }
    UP_MACHINES_FOREACH(source, up)
    {
        CLIENT_TRY(up_finish(up, source, "connect to the other machines"));
        (void)json_array_append(probes, up_parse_lines(up, source->output));
    }
    return CLIENT_OK;
}

/* Takes the best address that all other machines can reach, or else the best one. */
static void choose_peer_host(struct up *up, const json_t *probes, struct up_machine *machine)
{
    JSON_IN_FOREACH (host, peer_candidates(up, machine)) {
        if (blocked_machines(up, probes, machine, json_string_value(host), "peer_port")[0] ==
            '\0') {
            machine->peer_host = json_string_value(host);
            return;
        }
    }
}

static int check_firewalls(struct up *up)
{
    json_t *probes = up_own(up, json_array());
    json_t *args = up_own(up, json_pack("[s]", "probe"));
    UP_MACHINES_FOREACH(machine, up)
    {
        CLIENT_TRY(listen_for_machines(up, machine));
    }
    CLIENT_TRY(probe_between_machines(up, probes));
    UP_MACHINES_FOREACH(machine, up)
    {
        choose_peer_host(up, probes, machine);
        CLIENT_TRY(listen_for_user(up, machine));
        add_addresses(up, args, machine, up_public_host(machine), PUBLIC_PORTS,
                      COUNT_OF(PUBLIC_PORTS));
    }
    send_args(&up->local, args);
    CLIENT_TRY(up_finish(up, &up->local, "connect to the machines"));
    const json_t *own_probes = up_parse_lines(up, up->local.output);
    UP_MACHINES_FOREACH(machine, up)
    {
        if (machine->session.own_address.len > 0) {
            CLIENT_TRY(check_own_gateway(up, machine));
        }
        CLIENT_TRY(up_do(up, machine, "close ports", SSH_ARGS("stop_listening"), UP_NO_INPUT));
        check_cluster_ports(up, probes, machine);
        check_public_ports(up, own_probes, machine);
        check_container_firewall(up, machine);
        if (!has_data(machine) && strchr(machine->peer_host, ':') != NULL) {
            up_print(
                "  Warning: %s has the address %s in the cluster, but containers and the names "
                "of services need IPv4. Add a private IPv4 network to use them.",
                machine->name, machine->peer_host);
        }
    }
    UP_MACHINES_FOREACH(machine, up)
    {
        if (up->failed_checks > 0 && !up_was_removed(up, machine) &&
            is_closed_by_node(up, machine, "peer_port")) {
            UP_FAIL_CHECK(up, machine,
                          "the node is not running, so its tunnel may be down: run systemctl start "
                          "flotilla there before you change a firewall");
        }
    }
    return CLIENT_OK;
}

static int stop_after_failed_checks(const struct up *up, const char *more)
{
    return up->failed_checks == 0
               ? CLIENT_OK
               : client_next(CLIENT_FAILED,
                             "nothing was changed; fix this and run the command again%s", more);
}

int up_check(struct up *up)
{
    up_print("Checking nodes, systems, ports and clocks");
    CLIENT_TRY(inspect_all(up));
    CLIENT_TRY(stop_after_failed_checks(up, ""));
    if (up->options.restore != NULL) {
        up_check_restore(up);
    } else {
        check_membership(up);
    }
    UP_MACHINES_FOREACH(machine, up)
    {
        CLIENT_TRY(check_ports(up, machine));
        check_names(up, machine);
        prefer_network_of_cluster(up, machine);
        machine->peer_host = json_string_value(json_array_get(peer_candidates(up, machine), 0));
        if (machine->peer_host == NULL) {
            UP_FAIL_CHECK(up, machine, "the machine has no address %s",
                          up->options.network != NULL ? "in --network" : "other than loopback");
        } else if (network_mismatch(up, machine)[0] != '\0') {
            up_print("  Warning: %s: %s", machine->name, network_mismatch(up, machine));
        }
    }
    CLIENT_TRY(check_systems(up));
    CLIENT_TRY(check_clocks(up));
    CLIENT_TRY(stop_after_failed_checks(up, ""));
    if (!up->options.no_firewall_check) {
        up_print("Checking firewalls");
        CLIENT_TRY(check_firewalls(up));
    }
    return stop_after_failed_checks(up, ", or add --no-firewall-check");
}
