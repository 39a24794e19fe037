/* Proposes this node's reports (the status of its instances) and its offer (the resources available
 * for instances) to the Raft log.
 *
 * Each is proposed only while it differs from the fleet table, and at most one proposal of each
 * kind is in flight. */
#include "level/level.h"
#include "lifecycle/lifecycle_worker.h"
#include "log/log.h"
#include "network/router.h"
#include "process/machine.h"
#include "rollout/rollout.h"
#include "runtimes/runtimes.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_volume.h"
#include "text/text.h"

#include <pwd.h>
#include <stdio.h>
#include <unistd.h>

/* interval between the reports of an instance whose status keeps changing */
#define INSTANCE_PACE CLK_S(2)
/* interval between the report proposals of the whole node under constant change */
#define NODE_PACE CLK_MS(50)
/* time until the node's labels show a runtime that was installed */
#define RUNTIMES_INTERVAL CLK_S(10)

enum {
    REPORT_BYTES_MAX = 256 * 1024,
    ROW_BYTES_MAX = 6 * FLEET_TEXT_MAX + NETWORK_PORTS_TEXT_MAX,
    REPORT_ADDRESS_MAX = NODE_HOST_PORT_MAX + 8,
    OFFERED_INSTANCES_MAX = 4096,
    /* memory reserved for Flotilla and the system; at most a quarter of the total */
    SPARED_MIB = 512
};

/* ---- one report ------------------------------------------------------------------------------ */

static bool can_report_stray(const struct supervisor *s)
{
    return node_level(s->controller.node) >= LEVEL_SIXTH;
}

static void add_shim_status_to_report(const struct supervised_instance *it,
                                      struct fleet_instance_report *report)
{
    static const enum fleet_exit_cause causes[] = {
        [SHIM_EXITED] = FLEET_EXITED,       [SHIM_SIGNALED] = FLEET_SIGNALED,
        [SHIM_TIMED_OUT] = FLEET_TIMED_OUT, [SHIM_OUT_OF_MEMORY] = FLEET_OUT_OF_MEMORY,
        [SHIM_NOT_ALIVE] = FLEET_NOT_ALIVE, [SHIM_LEASE_OVER] = FLEET_LEASE_OVER};
    const struct shim_status *status = shim_status(it->shim);
    const bool was_stopped = it->lifecycle.is_stopped && !it->lifecycle.runs_once;
    const bool by_probe = status->cause == SHIM_NOT_ALIVE || status->cause == SHIM_TIMED_OUT;
    report->pid = status->pid;
    report->restarts += status->restarts;
    if (can_report_stray(it->supervisor) && supervised_has_stray_data(it)) {
        report->stray_databases = status->stray_databases;
        report->stray_files = status->stray_files;
        report->captured_volume = status->captured_volume;
    }
    if (status->cause != SHIM_NOT_ENDED || status->state == SHIM_GIVEN_UP) {
        report->cause = causes[status->cause];
        report->exit_code = status->exit_code;
    }
    if (it->manifest.sidecar_of.len > 0 && report->cause == FLEET_LEASE_OVER) {
        report->cause = FLEET_NOT_ENDED;
    }
    if (status->state == SHIM_UNLEASED && it->manifest.sidecar_of.len > 0) {
        report->text = BYTES_LITERAL(SUPERVISED_AWAITS_PRIMARY);
    } else if (status->state == SHIM_UNLEASED) {
        report->text = BYTES_LITERAL(
            "the service is exclusive, and is waiting for a quorum to confirm its lease");
    } else if (supervised_has_completed(it)) {
        report->text = BYTES_LITERAL(LIFECYCLE_COMPLETED);
    } else if (status->state > SHIM_STOPPING && !(by_probe && it->text != NULL)) {
        report->text = was_stopped ? bytes_of(NULL, 0) : status->text;
    }
}

/* Storage for the texts of a report. */
struct report_texts {
    char address[REPORT_ADDRESS_MAX];
    char wait[DIRECT_CALLERS_TEXT_MAX];
    char ports[NETWORK_PORTS_TEXT_MAX];
};

static bool can_report_ports(const struct supervisor *s)
{
    return node_level(s->controller.node) >= LEVEL_FOURTH;
}

static struct fleet_row build_instance_report(const struct supervised_instance *it,
                                              struct report_texts *texts)
{
    struct fleet_row row = {.kind = FLEET_REPORT,
                            .name = bytes_of_str(it->key.name),
                            .number = it->key.number,
                            .report = {.created_index = it->memo.born,
                                       .state = it->state,
                                       .routed = supervised_is_ready_and_registered(it),
                                       .restarts = it->memo.restarts,
                                       .cause = it->memo.was_lost ? FLEET_LOST : it->cause,
                                       .text = bytes_of_str(it->text != NULL ? it->text : "")}};
    if (it->ports[0].number != 0) {
        const char *host = it->supervisor->advertised_host;
        const bool is_v6 = strchr(host, ':') != NULL && host[0] != '[';
        (void)snprintf(texts->address, REPORT_ADDRESS_MAX, "%s%s%s:%u", is_v6 ? "[" : "", host,
                       is_v6 ? "]" : "", it->ports[0].number);
        row.report.address = bytes_of_str(texts->address);
    }
    if (it->shim != NULL && (!it->lifecycle.runs_once || it->memo.has_own_call_ports) &&
        can_report_ports(it->supervisor)) {
        row.report.ports = supervised_ports_text(it, texts->ports);
    }
    if (it->memo.mapped_count == 0 && it->supervisor->network->has_separated_services) {
        row.report.ports = supervised_process_ports_text(it, texts->ports);
    }
    if (it->identity.has_token && !fleet_state_is_final(it->state) &&
        can_report_ports(it->supervisor)) {
        row.report.token_hash = bytes_of(it->identity.hash, sizeof(it->identity.hash));
    }
    if (it->shim != NULL) {
        add_shim_status_to_report(it, &row.report);
    } else if (it->reported_restarts > row.report.restarts) {
        row.report.restarts = it->reported_restarts;
    }
    if (it->awaits_callers) {
        row.report.text = direct_callers_describe_wait(&it->callers, &it->lifecycle, texts->wait);
    } else if (it->lifecycle.hang.verdict != HANG_NONE) {
        row.report.text = bytes_of_str(it->progress.text.text);
    } else if (it->password.text.text[0] != '\0' &&
               (it->state == FLEET_READY || it->password.failures > 0)) {
        row.report.text = bytes_of_str(it->password.text.text);
    } else if (it->callers.has_own_znode && it->state == FLEET_READY) {
        row.report.text = BYTES_LITERAL(FLEET_HAS_OWN_ZNODE);
    } else if (it->callers.is_withheld && it->state == FLEET_READY) {
        row.report.text = BYTES_LITERAL(ROLLOUT_WITHHELD);
    }
    return row;
}

static uint64_t hash_of_report(const struct supervised_instance *it,
                               const struct fleet_instance_report *report)
{
    struct fleet_row row = {
        .kind = FLEET_REPORT, .name = bytes_of_str(it->key.name), .report = *report};
    struct buf encoded;
    row.report.state_ms = 0;
    buf_init(&encoded, ROW_BYTES_MAX);
    CHECK_OK(fleet_append_report_with_stray(&row, &encoded));
    const uint64_t hash = hash_bytes(it->supervisor->seed, buf_bytes(&encoded));
    buf_done(&encoded);
    return hash;
}

void supervised_note_committed_report(struct supervised_instance *it,
                                      const struct fleet_instance_report *report)
{
    it->reported_hash = report != NULL ? hash_of_report(it, report) : 0;
    it->progress.is_hang_reported = report != NULL && hang_is_reported(report);
    it->reported_pid = report != NULL ? report->pid : 0;
    it->reported_restarts = report != NULL ? report->restarts : 0;
    it->reported_state = report != NULL ? (enum fleet_instance_state)report->state : FLEET_FETCHING;
}

/* True if `report` should be proposed. False if the fleet table already has it, or if it is too
 * early to report. In particular the rows must be confirmed first: a report based on stale rows
 * could erase the record that a one-shot instance has started. */
static bool should_propose_report(const struct supervised_instance *it,
                                  const struct fleet_instance_report *report)
{
    return it->lifecycle.freshness == LIFECYCLE_CONFIRMED && !it->lifecycle.is_end_recorded &&
           !it->is_writing && it->lifecycle.process != LIFECYCLE_FOUND && !list_linked(&it->due) &&
           hash_of_report(it, report) != it->reported_hash;
}

static void log_instance_state_change(struct supervised_instance *it,
                                      const struct fleet_instance_report *report)
{
    const bool fails = report->state == FLEET_UNREADY || report->state == FLEET_BACKING_OFF ||
                       report->state == FLEET_GIVEN_UP;
    if (it->state == it->logged) {
        return;
    }
    it->logged = it->state;
    if (fails) {
        log_event(LOG_INSTANCE_FAILS, "instance=%.*s state=%s cause=%s code=%u restarts=%u",
                  BYTES_PRINT(it->id), FLEET_STATE_NAMES[report->state],
                  FLEET_CAUSE_NAMES[report->cause], report->exit_code, report->restarts);
    } else {
        log_event(LOG_PROCESS_CHANGED, "instance=%.*s release=%u state=%s", BYTES_PRINT(it->id),
                  it->memo.release, FLEET_STATE_NAMES[report->state]);
    }
}

/* ---- all reports ----------------------------------------------------------------------------- */

static void propose_reports(struct loop_timer *timer);

static void schedule_reports(struct supervisor *s, clk_ns at)
{
    const clk_ns paced = rate_limiter_next_at(&s->pace, NODE_PACE);
    if (!s->is_reporting && !list_empty(&s->unreported) && !loop_timer_is_set(&s->report_timer)) {
        loop_timer_set(s->controller.loop, &s->report_timer, at > paced ? at : paced,
                       propose_reports);
    }
}

/* Called when a report proposal has finished. Reads the actual outcome from the fleet table, and
 * queues the reports again if the proposal failed. */
static void on_reports_applied(struct node_proposal *proposal, enum err err,
                               const struct node_result *result)
{
    struct supervisor *s = CONTAINER_OF(proposal, struct supervisor, report);
    const bool is_taken = err == ERR_OK && result->verdict.err == ERR_OK;
    s->is_reporting = false;
    for (struct list *link; (link = list_pop_front(&s->reporting)) != NULL;) {
        struct supervised_instance *it = CONTAINER_OF(link, struct supervised_instance, unreported);
        supervisor_reread_desired_state(s, &it->key);
        if (!is_taken) {
            list_push_back(&s->unreported, link);
        }
    }
    schedule_reports(s, is_taken ? 0 : loop_now(s->controller.loop) + SUPERVISOR_RETRY_DELAY / 4);
}

static void add_instance_report(struct supervised_instance *it, uint16_t kind, struct buf *body)
{
    struct report_texts texts;
    const struct fleet_row row = build_instance_report(it, &texts);
    if (should_propose_report(it, &row.report)) {
        CHECK_OK(kind == FLEET_CMD_REPORT_STRAY   ? fleet_append_report_with_stray(&row, body)
                 : kind == FLEET_CMD_REPORT_PORTS ? fleet_append_report_with_ports(&row, body)
                                                  : fleet_append_row(&row, body));
        list_push_back(&it->supervisor->reporting, &it->unreported);
    }
}

static void propose_reports(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, report_timer);
    const struct node_call call = {.principal = SUPERVISOR_PRINCIPAL};
    struct buf body;
    buf_init(&body, REPORT_BYTES_MAX + ROW_BYTES_MAX);
    enum err err = fleet_report_encode_begin(&body);
    CHECK(err == ERR_OK);
    const uint16_t kind = can_report_stray(s)   ? FLEET_CMD_REPORT_STRAY
                          : can_report_ports(s) ? FLEET_CMD_REPORT_PORTS
                                                : FLEET_CMD_REPORT;
    struct list *link = NULL;
    while (body.len < REPORT_BYTES_MAX && (link = list_pop_front(&s->unreported)) != NULL) {
        add_instance_report(CONTAINER_OF(link, struct supervised_instance, unreported), kind,
                            &body);
    }
    if (!list_empty(&s->reporting)) {
        rate_limiter_consume(&s->pace, NODE_PACE, loop_now(s->controller.loop));
        s->is_reporting = true;
        s->report.done = on_reports_applied;
        err = node_propose(s->controller.edge, &call, kind, buf_bytes(&body), &s->report);
    }
    if (err != ERR_OK) {
        on_reports_applied(&s->report, err, NULL);
    }
    buf_done(&body);
}

void supervised_queue_report(struct supervised_instance *it)
{
    struct report_texts texts;
    const struct fleet_row row = build_instance_report(it, &texts);
    const clk_ns paced = rate_limiter_next_at(&it->pace, INSTANCE_PACE);
    if (list_linked(&it->unreported) || !should_propose_report(it, &row.report)) {
        return;
    }
    if (supervised_loop_time(it) < paced && !fleet_state_is_final(it->state)) {
        supervised_schedule_evaluation_at(it, paced);
        return;
    }
    log_instance_state_change(it, &row.report);
    rate_limiter_consume(&it->pace, INSTANCE_PACE, supervised_loop_time(it));
    list_push_back(&it->supervisor->unreported, &it->unreported);
    schedule_reports(it->supervisor, 0);
}

static bool is_user_of_node(struct bytes name)
{
    char texts[4096];
    struct passwd entry;
    struct passwd *found = NULL;
    return getpwuid_r(geteuid(), &entry, texts, sizeof(texts), &found) == 0 && found != NULL &&
           bytes_eq_str(name, found->pw_name);
}

/* Returns the router's warning, or else names a service that the perimeter cannot tell from the
 * machine's other programs. */
static struct err_note describe_network(const struct supervisor *s)
{
    struct err_note note = s->network->warning;
    const char *first = NULL;
    if (note.text[0] != '\0') {
        return note;
    }
    MAP_FOREACH (node, &s->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->lifecycle.manifest == NULL || it->manifest.user.len == 0 || it->shim == NULL ||
            shim_status(it->shim)->starts == 0 || shim_status(it->shim)->is_traffic_recognized) {
            continue;
        }
        first = first != NULL ? first : it->key.name;
        const bool has_tunnel = netplan_has_kind(buf_bytes(&s->network->plan), NETPLAN_TUNNEL);
        if (has_tunnel && bytes_eq_str(it->manifest.user, "root")) {
            (void)err_note_set(&note, ERR_OK,
                               "%s runs as root, so its direct connections to ports outside "
                               "--fleet-ports are not encrypted: remove \"user\"",
                               it->key.name);
            return note;
        }
        if (has_tunnel && note.text[0] == '\0' && is_user_of_node(it->manifest.user)) {
            (void)err_note_set(&note, ERR_OK,
                               "%s runs as the node's user, so its UDP datagrams to the ports 1 to "
                               "53 and 65535 are not encrypted: remove \"user\"",
                               it->key.name);
        }
    }
    if (first != NULL && note.text[0] == '\0' && s->cfg.perimeter.firewall == PERIMETER_ALL_PORTS) {
        (void)err_note_set(&note, ERR_OK,
                           "the firewall closes an undeclared port of %s only about a second after "
                           "it opens: remove \"user\"",
                           first);
    }
    return note;
}

/* ---- the node's resource offer --------------------------------------------------------------- */

static void encode_resource_offer(const struct supervisor *s, struct buf *to)
{
    const struct node_cfg *cfg = node_config(s->controller.node);
    const uint32_t ports = (uint32_t)(s->cfg.port_last - s->cfg.port_first) + 1;
    char labels[FLEET_TEXT_MAX];
    struct machine_resources machine;
    process_machine_resources(cfg->data_dir, &machine);
    /* Round down to a multiple of 64 MiB, because the memory size that a machine reports varies
     * from boot to boot. */
    const uint64_t mib = machine.memory_bytes >> 26 << 6;
    const uint64_t spare = mib - (mib / 4 < SPARED_MIB ? mib / 4 : SPARED_MIB);
    char runtimes[RUNTIMES_LABELS_MAX];
    runtimes_format_labels(runtimes);
    const size_t len = (size_t)snprintf(labels, sizeof(labels), "node=%s,arch=%s%s%s,%s", cfg->name,
                                        machine.system.machine, runtimes, s->cfg.labels,
                                        PLACE_CONTAINERS[s->containers].label);
    const struct service_relay_port *overlay =
        supervisor_stable_port_find(s, BYTES_LITERAL(NETWORK_OVERLAY_LABEL));
    if (overlay != NULL && len < sizeof(labels)) {
        (void)snprintf(labels + len, sizeof(labels) - len, "," NETWORK_OVERLAY_LABEL "=%s:%u",
                       s->advertised_host, overlay->port.number);
    }
    char perimeter[PERIMETER_LABELS_MAX];
    perimeter_format_labels(s->network->perimeter, perimeter);
    (void)snprintf(labels + strlen(labels), sizeof(labels) - strlen(labels), "%s", perimeter);
    const struct bytes published = buf_bytes(&s->network->settled_ports);
    if (published.len > 0) {
        const size_t used = strlen(labels);
        (void)snprintf(labels + used, sizeof(labels) - used, "," ROUTER_PORTS_LABEL "%.*s",
                       BYTES_PRINT(published));
    }
    /* With a part of the list, other nodes would close the remaining ports. */
    const struct bytes listeners = buf_bytes(&s->network->listeners);
    if (listeners.len > 0 &&
        strlen(labels) + sizeof("," NETWORK_LISTENERS_LABEL) + listeners.len <= sizeof(labels)) {
        const size_t used = strlen(labels);
        (void)snprintf(labels + used, sizeof(labels) - used, "," NETWORK_LISTENERS_LABEL "%.*s",
                       BYTES_PRINT(listeners));
    }
    char warning[FLEET_TEXT_MAX];
    const struct bytes shim_warning =
        s->shims != NULL ? shims_missing_features_warning(s->shims) : BYTES_LITERAL("");
    const char *gap = *s->deps.isolation_gap;
    const struct err_note network_warning = describe_network(s);
    const char *network = network_warning.text;
    (void)snprintf(warning, sizeof(warning), "%.*s%s%s%s%s", BYTES_PRINT(shim_warning),
                   shim_warning.len > 0 && network[0] != '\0' ? "; " : "", network,
                   gap[0] != '\0' ? FLEET_NOT_ISOLATED : "", gap);
    const struct fleet_node_capacity offer = {
        .memory = s->cfg.memory != 0 ? s->cfg.memory : spare << 20,
        .cpu = s->cfg.cpu != 0 ? s->cfg.cpu : (uint32_t)machine.processors * 1000,
        .instances = ports < OFFERED_INSTANCES_MAX ? ports : OFFERED_INSTANCES_MAX,
        .labels = bytes_of_str(labels),
        .refusal =
            bytes_of_str(s->cfg.is_off ? "deployments are disabled (--fleet off)"
                         : spawner_has_lost_isolation(s->deps.spawner) ? SUPERVISOR_ISOLATION_LOST
                                                                       : s->broken.text),
        .warning = bytes_of_str(warning)};
    CHECK_OK(fleet_node_offer_encode(cfg->id, &offer, to));
}

struct node_capacity_update_check {
    struct supervisor *supervisor;
    struct buf body; /* the encoded offer; empty if nothing needs to be proposed */
};

static bool has_label_of_perimeter(struct bytes labels)
{
    bool is_found = false;
    for (struct bytes label; !is_found && text_next_item(&labels, &label);) {
        is_found = perimeter_is_own_label(label);
    }
    return is_found;
}

static enum err encode_offer_if_changed(void *context, struct table_txn *txn)
{
    struct node_capacity_update_check *comparison = context;
    const struct supervisor *s = comparison->supervisor;
    const uint32_t node = node_config(s->controller.node)->id;
    uint64_t index = 0;
    struct fleet_row row;
    if (table_applied(txn, &index) != ERR_OK || index < s->rows.index) {
        return ERR_INCOMPLETE;
    }
    TRY(supervisor_scan_listeners_at_start(comparison->supervisor, txn));
    enum err err = fleet_get_row(txn, FLEET_NODE, bytes_of(NULL, 0), node, &row);
    if (err == ERR_NOT_FOUND) {
        uint32_t services = 0;
        char perimeter[PERIMETER_LABELS_MAX];
        perimeter_format_labels(s->network->perimeter, perimeter);
        err = fleet_count_services(txn, &services);
        if (err == ERR_OK && (services > 0 || s->is_offer_requested || perimeter[0] != '\0')) {
            encode_resource_offer(s, &comparison->body);
        }
        return err;
    }
    TRY(err);
    if (s->shims != NULL && s->network->planned == 0 && has_label_of_perimeter(row.node.labels)) {
        return ERR_OK; /* the peers would take down the tunnel until the first plan restores it */
    }
    struct buf known;
    buf_init(&known, ROW_BYTES_MAX);
    row.node.draining = false;
    encode_resource_offer(s, &comparison->body);
    err = fleet_node_offer_encode(node, &row.node, &known);
    if (bytes_eq(buf_bytes(&known), buf_bytes(&comparison->body))) {
        buf_clear(&comparison->body);
    }
    buf_done(&known);
    return err;
}

static void on_offer_applied(struct node_proposal *proposal, enum err err,
                             const struct node_result *result)
{
    (void)err;
    (void)result;
    struct supervisor *s = CONTAINER_OF(proposal, struct supervisor, offer);
    s->is_offering = false;
    supervisor_schedule_offer(s);
}

static void propose_resource_offer(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, offer_timer);
    const struct node_call call = {.principal = SUPERVISOR_PRINCIPAL};
    struct node_capacity_update_check comparison = {.supervisor = s};
    /* The comparison may have scheduled another offer. on_offer_applied schedules that again. */
    if (s->is_offering) {
        return;
    }
    supervisor_detect_container_runtime(s);
    *s->deps.isolation_gap = supervisor_isolation_problem(s);
    buf_init(&comparison.body, ROW_BYTES_MAX);
    enum err err = node_peek(s->controller.edge, 0, encode_offer_if_changed, &comparison);
    if (err == ERR_OK && comparison.body.len > 0) {
        s->offer.done = on_offer_applied;
        err = node_propose(s->controller.edge, &call, FLEET_CMD_OFFER, buf_bytes(&comparison.body),
                           &s->offer);
        s->is_offering = err == ERR_OK;
    }
    if (err != ERR_OK || s->is_offering || supervisor_deploy_waits_for_runtime(s)) {
        s->offer_at = loop_now(s->controller.loop) +
                      (err == ERR_INCOMPLETE ? CLK_MS(1) : SUPERVISOR_RETRY_DELAY);
        supervisor_schedule_offer(s);
    }
    buf_done(&comparison.body);
}

void supervisor_schedule_offer(struct supervisor *s)
{
    if (!s->is_offering) {
        loop_timer_set(s->controller.loop, &s->offer_timer, s->offer_at, propose_resource_offer);
    }
}

static void refresh_runtimes(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, runtimes_timer);
    if (runtimes_refresh()) {
        supervisor_schedule_offer(s);
    }
    loop_timer_after(s->controller.loop, timer, RUNTIMES_INTERVAL, refresh_runtimes);
}

void supervisor_reports_open(struct supervisor *s)
{
    (void)runtimes_refresh();
    loop_timer_after(s->controller.loop, &s->runtimes_timer, RUNTIMES_INTERVAL, refresh_runtimes);
}

void supervisor_reports_close(struct supervisor *s)
{
    loop_timer_cancel(s->controller.loop, &s->runtimes_timer);
    if (s->is_reporting) {
        node_propose_cancel(s->controller.edge, &s->report);
    }
    if (s->is_offering) {
        node_propose_cancel(s->controller.edge, &s->offer);
    }
    loop_timer_cancel(s->controller.loop, &s->report_timer);
    loop_timer_cancel(s->controller.loop, &s->offer_timer);
}
