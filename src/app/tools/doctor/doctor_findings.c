/* Evaluates the facts that `flotilla node doctor` measured and produces findings. The code is
 * pure. */
#include "doctor/doctor.h"

#include "check/check.h"
#include "join/join.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define AS_ROOT     "run flotilla node doctor as root"
#define WITH_SERVER "run flotilla node doctor again once the server is responding"
#define WITH_CONFIG "specify the server's configuration file: flotilla node doctor --config FILE"
#define GIB         (UINT64_C(1) << 30)

enum {
    SKEW_WARN_MS = 500, /* log entries from different machines appear out of order */
    /* Scheduled jobs miss their minute. At five minutes of skew, authentication with the cluster
     * secret fails. */
    SKEW_FAIL_MS = 60 * 1000,
    SYNC_WARN_US = 10 * 1000,  /* every write waits for a disk sync */
    SYNC_FAIL_US = 150 * 1000, /* half of an election timeout */
    FILES_WANTED = 65536,
    BACKLOG_WANTED = 1024,
    MEMLOCK_WANTED = 8 * 1024 * 1024,
    HOUR_S = 3600,
    DAY_S = 24 * HOUR_S,
    CERTIFICATE_WARN_S = 14 * DAY_S,
    BACKUP_WARN_S = 2 * DAY_S
};

struct findings_builder {
    const struct doctor_measurements *facts;
    struct doctor_report *report;
    const char *topic;
};

__attribute__((format(printf, 4, 5))) static void add_finding(struct findings_builder *j,
                                                              enum doctor_verdict verdict,
                                                              const char *reason,
                                                              const char *format, ...)
{
    CHECK(j->report->count < DOCTOR_FINDINGS_MAX);
    struct doctor_finding *finding = &j->report->at[j->report->count++];
    *finding = (struct doctor_finding){.topic = j->topic, .reason = reason, .verdict = verdict};
    va_list args;
    va_start(args, format);
    (void)vsnprintf(finding->text, sizeof(finding->text), format, args);
    va_end(args);
}

/* Sets the advice text of the most recent finding. */
__attribute__((format(printf, 2, 3))) static void set_advice(struct findings_builder *j,
                                                             const char *format, ...)
{
    struct doctor_finding *finding = &j->report->at[j->report->count - 1];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(finding->advice, sizeof(finding->advice), format, args);
    va_end(args);
}

/* Returns the first listed problem that matches, or NULL. A NULL `subject` or `part` matches
 * any. */
static const struct doctor_problem *listed_problem(const struct findings_builder *j,
                                                   const char *code, const char *subject,
                                                   const char *part)
{
    for (size_t i = 0; i < j->facts->problems.count; i++) {
        const struct doctor_problem *problem = &j->facts->problems.at[i];
        if (strcmp(problem->code, code) == 0 &&
            (subject == NULL || problem->subject[0] == '\0' ||
             strcmp(problem->subject, subject) == 0) &&
            (part == NULL || strcmp(problem->part, part) == 0)) {
            return problem;
        }
    }
    return NULL;
}

/* Marks the most recent finding as a duplicate of `problem`, unless that is NULL. */
static void set_duplicate_of(struct findings_builder *j, const struct doctor_problem *problem)
{
    struct doctor_finding *finding = &j->report->at[j->report->count - 1];
    finding->problem = problem;
    finding->is_duplicate = problem != NULL;
}

static const char *own_node_name(const struct findings_builder *j)
{
    const struct doctor_cluster *cluster = &j->facts->cluster;
    for (size_t i = 0; i < cluster->count; i++) {
        if (cluster->members[i].is_self) {
            return cluster->members[i].name;
        }
    }
    return "";
}

/* Returns the listed problem that explains why this machine cannot reach the member, or NULL. */
static const struct doctor_problem *
listed_unreachability_problem(const struct findings_builder *j, const struct doctor_member *member)
{
    const char *own = own_node_name(j);
    const struct doctor_problem *problem =
        listed_problem(j, "node_unreachable", member->name, NULL);
    problem = problem != NULL ? problem : listed_problem(j, "link_down", own, member->name);
    return problem != NULL ? problem : listed_problem(j, "link_down", member->name, own);
}

/* Returns the advice for a check that was skipped because the server could not be examined. */
static const char *advice_for_skipped_check(const struct doctor_measurements *facts)
{
    if (facts->settings_err != ERR_OK) {
        return facts->settings_err == ERR_DENIED ? AS_ROOT : WITH_CONFIG;
    }
    return facts->answers ? AS_ROOT : WITH_SERVER;
}

static void check_settings_and_server_running(struct findings_builder *j)
{
    const struct doctor_measurements *f = j->facts;
    if (f->settings_err == ERR_DENIED) {
        add_finding(j, DOCTOR_SKIPPED, "settings_unseen", "%s", f->settings_why.text);
        set_advice(j, AS_ROOT);
    } else if (f->settings_err == ERR_NOT_FOUND && f->answers) {
        add_finding(
            j, DOCTOR_SKIPPED, "settings_missing",
            "responding at %s, but %s does not exist, so the node's files and ports were not "
            "checked",
            f->api, f->settings);
        set_advice(j, WITH_CONFIG);
    } else if (f->settings_err == ERR_NOT_FOUND) {
        add_finding(j, DOCTOR_SKIPPED, "settings_missing",
                    "%s does not exist, so only the machine was checked", f->settings);
        set_advice(j, WITH_CONFIG);
    } else if (f->settings_err != ERR_OK) {
        add_finding(j, DOCTOR_FAIL, "settings_wrong", "%s", f->settings_why.text);
        set_advice(j, "fix the configuration file; the server cannot start with it");
    } else if (f->answers) {
        add_finding(j, DOCTOR_OK, "server_answers", "responding; configured in %s", f->settings);
    } else {
        add_finding(j, DOCTOR_FAIL, f->pid != 0 ? "server_silent" : "server_down", "%s",
                    f->pid != 0 ? "running, but not responding on its API address"
                                : "not responding");
        if (f->has_unit) {
            set_advice(j, "%ssee journalctl -u flotilla for the cause",
                       f->pid != 0 ? "" : "systemctl start flotilla; ");
        } else if (f->pid != 0) {
            set_advice(j, "see the log of process %ld", f->pid);
        } else {
            set_advice(j, "start it: flotilla server --config %s", f->settings);
        }
    }
}

static void check_clock_skew(struct findings_builder *j)
{
    const struct doctor_cluster *cluster = &j->facts->cluster;
    size_t others = 0;
    size_t seen = 0;
    size_t apart = 0;
    const bool server_decides =
        j->facts->problems.is_known && j->facts->problems.unchecked[0] == '\0';
    const struct doctor_problem *own = listed_problem(j, "clock_skew", own_node_name(j), NULL);
    for (size_t i = 0; i < cluster->count; i++) {
        const struct doctor_member *member = &cluster->members[i];
        int64_t by = member->skew_ms < 0 ? -member->skew_ms : member->skew_ms;
        others += !member->is_self && member->err == ERR_OK ? 1 : 0;
        seen += member->has_skew ? 1 : 0;
        const struct doctor_problem *listed = listed_problem(j, "clock_skew", member->name, NULL);
        listed = listed != NULL ? listed : own;
        if (member->has_skew && by >= SKEW_WARN_MS && (listed != NULL || !server_decides)) {
            apart++;
            add_finding(
                j, by >= SKEW_FAIL_MS ? DOCTOR_FAIL : DOCTOR_WARN, "clock_skew",
                "the clock of %s is %.1f s %s this machine's, so applications see different times",
                member->name, (double)by / 1000, member->skew_ms > 0 ? "ahead of" : "behind");
            set_advice(j, "configure all machines to use the same time servers");
            set_duplicate_of(j, listed);
        }
    }
    if (seen < others) {
        add_finding(j, DOCTOR_SKIPPED, "skew_unseen",
                    "%zu of the other nodes did not report their time", others - seen);
        set_advice(j, AS_ROOT ", and upgrade nodes that run an older version");
    } else if (seen > 0 && apart == 0 && server_decides) {
        add_finding(j, DOCTOR_OK, "clocks_agree", "agrees with the other nodes");
    } else if (seen > 0 && apart == 0) {
        add_finding(j, DOCTOR_OK, "clocks_agree", "within %d ms of the other nodes", SKEW_WARN_MS);
    }
}

static void check_clock(struct findings_builder *j)
{
    if (j->facts->clock_is_synced == DOCTOR_YES) {
        add_finding(j, DOCTOR_OK, "clock_synced", "synchronized");
    } else if (j->facts->clock_is_synced == DOCTOR_NO) {
        add_finding(j, DOCTOR_WARN, "clock_unsynced", "not synchronized with a time server");
        set_advice(j, "install systemd-timesyncd or chrony (on the host, if this is a container)");
    } else {
        add_finding(j, DOCTOR_SKIPPED, "clock_unseen",
                    "the kernel does not report whether the clock is synchronized");
        set_advice(j, "run timedatectl on the host");
    }
    check_clock_skew(j);
}

static void check_disk_sync(struct findings_builder *j, const struct doctor_disk *disk)
{
    if (disk->in_memory) {
        add_finding(j, DOCTOR_FAIL, "disk_in_memory",
                    "%s is on an in-memory file system, so a reboot loses all data", disk->path);
        set_advice(j, "set \"data\" to a directory on a persistent disk");
    } else if (disk->syncs == 0) {
        bool is_skipped = disk->sync_err == ERR_DENIED || disk->sync_err == ERR_UNSUPPORTED;
        add_finding(
            j, is_skipped ? DOCTOR_SKIPPED : DOCTOR_FAIL, is_skipped ? "sync_unseen" : "sync_fails",
            "cannot measure the disk sync time in %s: %s", disk->path, err_text(disk->sync_err));
        set_advice(j, "%s",
                   disk->sync_err == ERR_DENIED ? AS_ROOT
                                                : "check dmesg and the disk's mount options");
    } else {
        bool is_slow = disk->median_us >= SYNC_WARN_US || disk->worst_us >= SYNC_FAIL_US;
        add_finding(j,
                    disk->median_us >= SYNC_FAIL_US ? DOCTOR_FAIL
                    : is_slow                       ? DOCTOR_WARN
                                                    : DOCTOR_OK,
                    is_slow ? "sync_slow" : "sync_fast",
                    "a disk sync takes %.1f ms (slowest of %u: %.1f ms)",
                    (double)disk->median_us / 1000, disk->syncs, (double)disk->worst_us / 1000);
        if (is_slow) {
            set_advice(
                j,
                "every write waits for a sync, and a leader with a stalled disk steps down: put "
                "%s on a local SSD that is not busy with other work",
                disk->path);
        }
    }
}

static void check_disk(struct findings_builder *j)
{
    const struct doctor_disk *disk = &j->facts->disk;
    if (disk->exists == DOCTOR_NO) {
        add_finding(j, DOCTOR_WARN, "data_missing", "the data directory %s does not exist yet",
                    disk->path);
        set_advice(j, "create it for the user that runs the server: install -d -m 700 -o USER %s",
                   disk->path);
        return;
    }
    check_disk_sync(j, disk);
    if (disk->total_bytes == 0) {
        add_finding(j, DOCTOR_SKIPPED, "room_unseen", "cannot read the free disk space at %s",
                    disk->path);
        set_advice(j, AS_ROOT);
        return;
    }
    /* The fixed thresholds apply only without the server's list. */
    const struct doctor_problem *listed = listed_problem(j, "disk_low", own_node_name(j), NULL);
    const bool server_decides = j->facts->problems.is_known;
    const bool is_full =
        server_decides ? listed != NULL && listed->is_critical : disk->free_bytes < GIB / 4;
    const bool is_low =
        server_decides ? listed != NULL
                       : disk->free_bytes < 2 * GIB || disk->free_bytes < disk->total_bytes / 20;
    add_finding(j,
                is_full  ? DOCTOR_FAIL
                : is_low ? DOCTOR_WARN
                         : DOCTOR_OK,
                is_full || is_low ? "room_low" : "room_enough", "%.1f of %.1f GiB are free at %s",
                (double)disk->free_bytes / (double)GIB, (double)disk->total_bytes / (double)GIB,
                disk->path);
    if (is_full || is_low) {
        set_advice(j,
                   "free disk space or lower \"logs-retention\"; writes are rejected when the disk "
                   "is full");
        set_duplicate_of(j, listed);
    }
}

/* Adds a finding if the port has a problem, and returns whether it did. */
static bool check_port(struct findings_builder *j, const struct doctor_port *port)
{
    if (port->err == ERR_IN_USE) {
        add_finding(
            j, port->is_named ? DOCTOR_FAIL : DOCTOR_WARN, "port_taken", "%s is using %s%s%s",
            port->holder[0] != '\0' ? port->holder : "a process of another user", port->addr,
            port->is_named ? ", the address configured for "
                           : ", so the node runs without the listener ",
            port->name);
        set_advice(j, "stop that process or change \"%s\" in %s, then restart the node", port->name,
                   j->facts->settings);
    } else if (port->err == ERR_CLOSED) {
        add_finding(j, DOCTOR_WARN, "port_left_out",
                    "%s was in use when the node started, so the listener %s is disabled",
                    port->addr, port->name);
        set_advice(j, "the port is free now: restart the node");
    } else if (port->err == ERR_DENIED) {
        add_finding(j, DOCTOR_SKIPPED, "port_unseen", "cannot check whether %s is free",
                    port->addr);
        set_advice(j, AS_ROOT);
    } else if (port->err != ERR_OK) {
        add_finding(j, DOCTOR_FAIL, "port_foreign", "this machine cannot listen on %s", port->addr);
        set_advice(j, "set \"%s\" in %s to an address of this machine", port->name,
                   j->facts->settings);
    }
    if (port->err == ERR_IN_USE || port->err == ERR_CLOSED) {
        set_duplicate_of(j, listed_problem(j, "listener_disabled", own_node_name(j), port->name));
    }
    return port->err != ERR_OK;
}

static void check_ports(struct findings_builder *j)
{
    bool any = false;
    for (size_t i = 0; i < j->facts->port_count; i++) {
        any = check_port(j, &j->facts->ports[i]) || any;
    }
    if (!any) {
        add_finding(j, DOCTOR_OK, "ports_fine", "no port conflicts (%zu checked)",
                    j->facts->port_count);
    }
}

static void check_io_uring(struct findings_builder *j,
                           const struct doctor_os_limits_and_features *limits)
{
    if (limits->uring == DOCTOR_YES || limits->wants_epoll) {
        add_finding(j, DOCTOR_OK, "loop_fine", "%s",
                    limits->wants_epoll ? "epoll, as configured" : "io_uring");
        return;
    }
    bool lacks_memory = limits->memlock_bytes > 0 && limits->memlock_bytes < MEMLOCK_WANTED;
    add_finding(j, DOCTOR_WARN, "no_uring",
                "io_uring is not available; the node uses epoll, which is slightly slower");
    set_advice(j, "%s, or set \"loop: epoll\"",
               limits->uring_is_off ? "sysctl kernel.io_uring_disabled=0"
               : lacks_memory       ? "raise the locked memory limit (LimitMEMLOCK=8M, ulimit -l)"
                                    : "upgrade the kernel, allow io_uring in the container");
}

static void check_isolation(struct findings_builder *j,
                            const struct doctor_os_limits_and_features *limits)
{
    if (limits->isolates == DOCTOR_YES) {
        add_finding(j, DOCTOR_OK, "services_isolated",
                    "services are isolated: each has its own user");
    } else if (limits->isolates == DOCTOR_NO) {
        add_finding(
            j, DOCTOR_WARN, "services_not_isolated",
            "services are not isolated: they can read the cluster secret, fleet.key and each "
            "other's secrets");
        set_advice(j, "%s", limits->isolation_gap);
    } else {
        add_finding(j, DOCTOR_SKIPPED, "isolation_unseen",
                    "cannot check whether services are isolated");
        set_advice(j, "%s", advice_for_skipped_check(j->facts));
    }
}

static void check_limits(struct findings_builder *j)
{
    const struct doctor_os_limits_and_features *limits = &j->facts->limits;
    const char *to_see = advice_for_skipped_check(j->facts);
    if (limits->files == 0) {
        add_finding(j, DOCTOR_SKIPPED, "files_unseen", "cannot read the server's open file limit");
        set_advice(j, "%s", to_see);
    } else {
        bool few = limits->files < FILES_WANTED;
        add_finding(j, few ? DOCTOR_WARN : DOCTOR_OK, few ? "files_few" : "files_enough",
                    "the server can open %llu files and connections",
                    (unsigned long long)limits->files);
        set_advice(
            j, "%s",
            few ? "raise the hard limit: LimitNOFILE=524288 in the systemd unit, or ulimit -Hn"
                : "");
    }
    if (limits->backlog == 0) {
        add_finding(j, DOCTOR_SKIPPED, "backlog_unseen", "cannot read net.core.somaxconn");
        set_advice(j, "make sure that it is at least %d", BACKLOG_WANTED);
    } else {
        bool few = limits->backlog < BACKLOG_WANTED;
        add_finding(j, few ? DOCTOR_WARN : DOCTOR_OK, few ? "backlog_short" : "backlog_enough",
                    "the listen backlog holds %llu connections",
                    (unsigned long long)limits->backlog);
        set_advice(
            j, "%s",
            few ? "run sysctl net.core.somaxconn=4096, and persist the setting in /etc/sysctl.d"
                : "");
    }
    check_io_uring(j, limits);
    if (!limits->runs_services) {
        return;
    }
    if (limits->cgroups == DOCTOR_YES) {
        add_finding(j, DOCTOR_OK, "cgroups_fine",
                    "cgroups enforce the resource limits of services");
    } else if (limits->cgroups == DOCTOR_NO) {
        add_finding(j, DOCTOR_WARN, "no_cgroups", "the server has no cgroups for its services");
        set_advice(j,
                   "resource limits require Delegate=yes in the systemd unit, and the memory, cpu "
                   "and pids controllers");
    } else {
        add_finding(j, DOCTOR_SKIPPED, "cgroups_unseen", "cannot check the server's cgroups");
        set_advice(j, "%s", to_see);
    }
    check_isolation(j, limits);
    /* Containers are optional, so a node that cannot run them gets no warning. */
    if (limits->runs_containers == DOCTOR_YES) {
        add_finding(j, DOCTOR_OK, "containers_ready", "the node can run containers");
    } else if (limits->runs_containers == DOCTOR_NO) {
        add_finding(j, DOCTOR_OK, "containers_off",
                    "only services without an image can run, because %.200s",
                    limits->container_gap);
    }
}

static void check_peer_reachability(struct findings_builder *j)
{
    const struct doctor_cluster *cluster = &j->facts->cluster;
    size_t others = 0;
    size_t reached = 0;
    for (size_t i = 0; i < cluster->count; i++) {
        const struct doctor_member *member = &cluster->members[i];
        others += member->is_self ? 0 : 1;
        if (member->is_self) {
            continue;
        }
        if (member->err == ERR_OK) {
            reached++;
        } else if (member->err == ERR_DENIED) {
            add_finding(j, DOCTOR_FAIL, "peer_refuses", "%s: %s", member->name, member->why.text);
            set_advice(j, "give all nodes the same cluster secret file, then send them SIGHUP");
        } else if (member->err == ERR_MISMATCH) {
            add_finding(j, DOCTOR_FAIL, "peer_foreign",
                        "%s: a node of another cluster responds at %s", member->name, member->addr);
            set_advice(
                j, "run flotilla cluster members rm %s, then flotilla node join on that machine",
                member->name);
        } else {
            add_finding(j, DOCTOR_FAIL, "peer_unreachable", "%s: %s", member->name,
                        member->why.text);
            set_advice(j,
                       "run flotilla node doctor on that machine, and check that firewalls allow "
                       "connections to %s",
                       member->addr);
            set_duplicate_of(j, listed_unreachability_problem(j, member));
        }
    }
    if (others > 0 && reached == others) {
        add_finding(j, DOCTOR_OK, "peers_reached",
                    "%zu of %zu other nodes are reachable on their peer ports", reached, others);
    }
}

static void check_versions(struct findings_builder *j)
{
    const struct doctor_cluster *cluster = &j->facts->cluster;
    size_t same = 0;
    for (size_t i = 0; i < cluster->count; i++) {
        const struct doctor_member *member = &cluster->members[i];
        if (strcmp(member->version, j->facts->version) == 0) {
            same++;
        } else if (member->version[0] != '\0') {
            add_finding(j, DOCTOR_WARN, "version_differs",
                        "%s runs version %s, but this binary is version %s", member->name,
                        member->version, j->facts->version);
            set_advice(j, "%s",
                       member->is_self
                           ? "run systemctl reload flotilla, or flotilla node upgrade"
                           : "install the newer version on all machines, one at a time");
        }
    }
    if (cluster->level < cluster->level_known) {
        add_finding(j, DOCTOR_WARN, "level_low",
                    "the cluster is at feature version %u, but all nodes support %u",
                    cluster->level, cluster->level_known);
        set_advice(j,
                   "unless you may need to downgrade, run flotilla cluster members level --raise");
    } else if (same > 0 && same == cluster->count) {
        add_finding(j, DOCTOR_OK, "versions_same", "all nodes run %s at feature version %u",
                    j->facts->version, cluster->level);
    }
}

static void check_voters_and_fault_tolerance(struct findings_builder *j)
{
    const struct doctor_cluster *cluster = &j->facts->cluster;
    uint32_t voters = 0;
    uint32_t away = 0;
    const struct doctor_problem *loss = NULL; /* set if every voter that is away is listed */
    struct err_note tolerance;
    for (size_t i = 0; i < cluster->count; i++) {
        const struct doctor_member *member = &cluster->members[i];
        voters += member->votes ? 1 : 0;
        if (member->votes && member->err != ERR_OK) {
            loss = away == 0 || loss != NULL ? listed_unreachability_problem(j, member) : NULL;
            away++;
        }
    }
    const struct join_quorums quorums = {.nodes = (uint32_t)cluster->count,
                                         .voters = voters,
                                         .live_voters = voters - away,
                                         .group_voters = cluster->group_voters,
                                         .group_tolerance = cluster->group_tolerance};
    bool is_safe = join_describe_tolerance(&quorums, &tolerance);
    if (!j->facts->answers) {
        add_finding(j, DOCTOR_SKIPPED, "members_unseen",
                    "cannot check the leader, the voters or the feature version");
        set_advice(j, "%s", advice_for_skipped_check(j->facts));
    } else if (!cluster->has_leader) {
        add_finding(j, DOCTOR_FAIL, "no_leader", "this node has no leader");
        set_advice(j, "run flotilla status to see which nodes are unreachable");
        set_duplicate_of(j, listed_problem(j, "no_quorum", NULL, NULL));
    } else if (away > 0) {
        add_finding(j, DOCTOR_WARN, "voters_away", "of %u voters, %u cannot be reached", voters,
                    away);
        set_advice(j, "restart those nodes; if one is permanently lost, run flotilla cluster "
                      "replace NODE root@NEW, or flotilla cluster rm NODE");
        set_duplicate_of(j, loss);
    } else if (!is_safe && cluster->count > 1) {
        add_finding(j, DOCTOR_WARN, "bears_nothing", "%s", tolerance.text);
        set_advice(
            j, "%s",
            voters < 3
                ? "run flotilla node allow-joins to get the join command for another machine"
                : "check flotilla cluster groups ls for replicas that are being added; otherwise "
                  "run flotilla cluster settings set groups.replicas 3");
    } else {
        add_finding(j, DOCTOR_OK, "members_fine", "%s", tolerance.text);
    }
    check_versions(j);
}

static void check_secret(struct findings_builder *j)
{
    const struct doctor_secret_file_info *secret = &j->facts->secret;
    if (secret->path[0] == '\0') {
        add_finding(j, DOCTOR_OK, "no_secret",
                    "no cluster secret; flotilla cluster secret init or flotilla node allow-joins "
                    "creates one");
    } else if (secret->stat_err == ERR_DENIED) {
        add_finding(j, DOCTOR_SKIPPED, "secret_unseen", "cannot access %s", secret->path);
        set_advice(j, AS_ROOT);
    } else if (secret->stat_err != ERR_OK) {
        add_finding(j, DOCTOR_FAIL, "secret_missing", "%s: %s", secret->path,
                    err_text(secret->stat_err));
        set_advice(j, "copy the file from another node; the server cannot start without it");
    } else if ((secret->mode & 0177) != 0) {
        add_finding(j, DOCTOR_FAIL, "secret_open", "%s has mode %04o", secret->path, secret->mode);
        set_advice(
            j, "run chmod 600 %s; if others may have read it, run flotilla cluster secret rotate",
            secret->path);
    } else if (secret->owner != secret->server_user) {
        add_finding(j, DOCTOR_FAIL, "secret_foreign",
                    "%s is owned by user %u, but the data directory is owned by user %u",
                    secret->path, secret->owner, secret->server_user);
        set_advice(j, "run chown %u %s", secret->server_user, secret->path);
    } else if (secret->is_usable == DOCTOR_NO) {
        add_finding(j, DOCTOR_FAIL, "secret_unusable", "%s", secret->why.text);
        set_advice(j, "copy the file from another node to a location that user %u can read",
                   secret->server_user);
    } else {
        add_finding(j, DOCTOR_OK, "secret_fine", "only the server's user can read %s",
                    secret->path);
    }
}

static void check_certificates(struct findings_builder *j)
{
    const char *renew = "install a new certificate at that path; the server reloads it on SIGHUP";
    for (size_t i = 0; i < j->facts->certificate_count; i++) {
        const struct doctor_certificate *one = &j->facts->certificates[i];
        long long days = (one->left_s < 0 ? -one->left_s : one->left_s) / DAY_S;
        if (one->err != ERR_OK) {
            bool is_skipped = one->err == ERR_DENIED;
            add_finding(j, is_skipped ? DOCTOR_SKIPPED : DOCTOR_FAIL,
                        is_skipped ? "certificate_unseen" : "certificate_unusable", "%s: %s",
                        one->path, one->why.text);
            set_advice(j, "%s", is_skipped ? AS_ROOT : renew);
        } else if (one->left_s < 0) {
            add_finding(j, DOCTOR_FAIL, "certificate_ended", "%s expired %lld days ago", one->path,
                        days);
            set_advice(j, "%s", renew);
            set_duplicate_of(j, listed_problem(j, "tls_expired", own_node_name(j), NULL));
        } else {
            bool soon = one->left_s < CERTIFICATE_WARN_S;
            add_finding(j, soon ? DOCTOR_WARN : DOCTOR_OK,
                        soon ? "certificate_ends" : "certificate_fine", "%s expires in %lld days",
                        one->path, days);
            set_advice(j, "%s", soon ? renew : "");
            set_duplicate_of(j, soon ? listed_problem(j, "tls_expiring", own_node_name(j), NULL)
                                     : NULL);
        }
    }
    if (j->facts->tls_why.text[0] != '\0') {
        add_finding(j, DOCTOR_FAIL, "tls_unusable", "%s", j->facts->tls_why.text);
        set_advice(
            j,
            "the key must match the certificate, and the server's user must be able to read both");
    }
}

static void check_unauthenticated_exposure(struct findings_builder *j)
{
    const struct doctor_measurements *f = j->facts;
    const struct doctor_port *exposed = NULL;
    const struct doctor_port *clear = NULL;
    for (size_t i = f->port_count; i > 0; i--) {
        exposed = f->ports[i - 1].is_exposed ? &f->ports[i - 1] : exposed;
        clear = f->ports[i - 1].in_clear ? &f->ports[i - 1] : clear;
    }
    if (f->tokens == DOCTOR_YES && clear != NULL) {
        add_finding(j, DOCTOR_WARN, "tokens_in_clear",
                    "clients send tokens to %s at %s without TLS", clear->name, clear->addr);
        set_advice(j, "unless the network is private, give clients a TLS listener (see "
                      "docs/guides/cluster.md)");
    } else if (f->tokens == DOCTOR_YES) {
        add_finding(j, DOCTOR_OK, "tokens_on", "requests require a token");
    } else if (exposed == NULL) {
        add_finding(
            j, DOCTOR_OK, "tokens_needless",
            "not needed: the listeners that check tokens are reachable only from this machine");
    } else if (f->tokens == DOCTOR_UNKNOWN) {
        add_finding(j, DOCTOR_SKIPPED, "tokens_unseen",
                    "cannot check whether %s at %s requires a token", exposed->name, exposed->addr);
        set_advice(j, "%s", advice_for_skipped_check(j->facts));
    } else {
        add_finding(j, f->serves_all ? DOCTOR_FAIL : DOCTOR_WARN, "tokens_off",
                    "%s listens on %s and serves %s", exposed->name, exposed->addr,
                    f->serves_all ? "any client, without a token"
                                  : "only local clients until ACLs are enabled");
        set_advice(j, "run flotilla access init; if ACLs are already enabled, run flotilla access "
                      "default deny");
    }
}

static void check_backups(struct findings_builder *j)
{
    const struct doctor_newest_backup_info *backups = &j->facts->backups;
    const char *make = "systemctl start flotilla-backup takes a backup now, and its timer takes "
                       "one daily; if backups are stored elsewhere, pass --backups DIR";
    if (backups->err == ERR_NOT_FOUND) {
        add_finding(j, DOCTOR_WARN, "no_backup", "no backup of this cluster was found in %s",
                    backups->path);
        set_advice(j, "%s", make);
    } else if (backups->err != ERR_OK) {
        add_finding(j, DOCTOR_SKIPPED, "backup_unseen", "%s: %s", backups->path,
                    err_text(backups->err));
        set_advice(j, AS_ROOT);
    } else if (backups->age_s >= BACKUP_WARN_S) {
        add_finding(j, DOCTOR_WARN, "backup_old", "the latest backup in %s is %llu days old",
                    backups->path, (unsigned long long)(backups->age_s / DAY_S));
        set_advice(j, "see journalctl -u flotilla-backup for the cause; %s", make);
        set_duplicate_of(j, listed_problem(j, "local_backup_overdue", own_node_name(j), NULL));
    } else if (backups->missing_archives > 0) {
        add_finding(j, DOCTOR_WARN, "backup_incomplete",
                    "the latest backup in %s lacks %zu of the release archives that services need",
                    backups->path, backups->missing_archives);
        set_advice(j,
                   "run flotilla cluster backup %s as root on this machine, and check its warnings",
                   backups->path);
    } else {
        add_finding(j, DOCTOR_OK, "backup_fresh",
                    "the latest backup in %s is %llu h old; it has no volumes (see flotilla "
                    "backups status)",
                    backups->path, (unsigned long long)(backups->age_s / HOUR_S));
    }
}

/* Returns the process that now uses the port of a disabled listener, which the server cannot see.
 * Returns "" if that is unknown, or if the problem is of another kind. */
static const char *port_holder_of(const struct findings_builder *j,
                                  const struct doctor_problem *problem)
{
    for (size_t i = 0; i < j->facts->port_count; i++) {
        const struct doctor_port *port = &j->facts->ports[i];
        if (port->err == ERR_IN_USE &&
            listed_problem(j, "listener_disabled", own_node_name(j), port->name) == problem) {
            return port->holder;
        }
    }
    return "";
}

static void add_finding_for_problem(struct findings_builder *j,
                                    const struct doctor_problem *problem)
{
    /* A cluster that has a quorum tolerates a lost node, and only --strict fails for it. */
    const bool fails = problem->is_critical && strcmp(problem->code, "node_unreachable") != 0;
    const char *holder = port_holder_of(j, problem);
    add_finding(j, fails ? DOCTOR_FAIL : DOCTOR_WARN, problem->code, "%s%s%s%s",
                problem->is_consequence ? "- " : "", problem->text,
                holder[0] != '\0' ? " Now in use by " : "", holder);
    set_advice(j, "%s", problem->advice);
    j->report->at[j->report->count - 1].problem = problem;
}

static void add_findings_for_server_problems(struct findings_builder *j)
{
    const struct doctor_server_problem_list *problems = &j->facts->problems;
    for (size_t i = 0; i < problems->count; i++) {
        add_finding_for_problem(j, &problems->at[i]);
    }
    if (!problems->is_known) {
        add_finding(j, DOCTOR_SKIPPED, "problems_unknown",
                    "cannot read the list of problems, so services, disks and queues of the "
                    "cluster were not checked");
        set_advice(j, "%s",
                   j->facts->answers ? "upgrade the server, or check FLOTILLA_TOKEN"
                                     : advice_for_skipped_check(j->facts));
        return;
    }
    if (problems->unlisted > 0) {
        add_finding(j, problems->has_unlisted_critical ? DOCTOR_FAIL : DOCTOR_WARN,
                    "problems_unlisted", "problems that are not shown here: %llu",
                    (unsigned long long)problems->unlisted);
        set_advice(j, "run flotilla status, with a token that may read everything");
    }
    if (problems->unchecked[0] != '\0') {
        add_finding(j, DOCTOR_SKIPPED, "problems_incomplete", "%s", problems->unchecked);
        set_advice(j, "flotilla status lists everything that was not checked");
    } else if (problems->count + problems->unlisted == 0) {
        add_finding(j, DOCTOR_OK, "no_problems", "no problems detected");
    }
}

/* Gives the finding of each listed problem the most severe verdict of its duplicates. */
static void merge_duplicate_verdicts(struct doctor_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        const struct doctor_finding *duplicate = &report->at[i];
        for (size_t k = 0; duplicate->is_duplicate && k < report->count; k++) {
            struct doctor_finding *shown = &report->at[k];
            if (!shown->is_duplicate && shown->problem == duplicate->problem &&
                shown->verdict < duplicate->verdict) {
                shown->verdict = duplicate->verdict;
            }
        }
    }
}

void doctor_evaluate(const struct doctor_measurements *facts, struct doctor_report *ret_report)
{
    static const struct {
        const char *topic;
        void (*check)(struct findings_builder *j);
        bool of_node;
    } TOPICS[] = {{"server", check_settings_and_server_running, false},
                  {"members", check_voters_and_fault_tolerance, false},
                  {"peers", check_peer_reachability, true},
                  {"clock", check_clock, false},
                  {"disk", check_disk, true},
                  {"ports", check_ports, true},
                  {"limits", check_limits, false},
                  {"secret", check_secret, true},
                  {"tls", check_certificates, true},
                  {"tokens", check_unauthenticated_exposure, true},
                  {"backup", check_backups, false},
                  {"cluster", add_findings_for_server_problems, false}};

    ret_report->count = 0;
    for (size_t i = 0; i < COUNT_OF(TOPICS); i++) {
        struct findings_builder j = {facts, ret_report, TOPICS[i].topic};
        if (!TOPICS[i].of_node || facts->settings_err == ERR_OK) {
            TOPICS[i].check(&j);
        }
    }
    merge_duplicate_verdicts(ret_report);
}

void doctor_make_strict(struct doctor_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        struct doctor_finding *finding = &report->at[i];
        if (strcmp(finding->reason, "voters_away") == 0 ||
            strcmp(finding->reason, "members_unseen") == 0 ||
            strcmp(finding->reason, "problems_unknown") == 0) {
            finding->verdict = DOCTOR_FAIL;
        }
    }
    merge_duplicate_verdicts(report);
}
