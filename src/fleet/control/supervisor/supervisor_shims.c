/* Handles the status reports of shims, and the data (memo) that is saved with each shim for the
 * next server process.
 *
 * A shim is named ID.GENERATION, so the output of a dead shim is kept while the instance's next
 * shim runs.
 *
 * Memo format: version u8 = 1 | the fields of struct instance_saved_state as varints, with the
 * first 8 ports, the host as a blob, has_own_user, may_be_worker and mapped_count as varints, for
 * each mapped port {number u16 | outer u16 | is_udp u8}, the number of further ports and those
 * ports as varints, the stop order as a blob, has_own_call_ports u8, isolated_project as a
 * blob, and is_internal u8. More fields may follow. */
#include "load_report/load_report_usage.h"
#include "log/log.h"
#include "mem/mem.h"
#include "netplan/netplan.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_telemetry.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    MEMO_VERSION = 1,
    MEMO_FIRST_PORTS = 8,
    IDENTITIES_PAUSE_FACTOR = 10,
    GENERATIONS = 0x100000 /* a shim's name contains its generation modulo this value */
};

/* ---- memos ----------------------------------------------------------------------------------- */

static void encode_instance_saved_state(const struct instance_saved_state *memo,
                                        struct bytes stop_order, struct buf *to)
{
    const uint64_t fields[] = {memo->generation, memo->born,     memo->seen,
                               memo->release,    memo->role,     memo->run,
                               memo->task,       memo->restarts, memo->was_lost};
    struct writer w = writer_of(to);
    write_u8(&w, MEMO_VERSION);
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        write_varint(&w, fields[i]);
    }
    for (size_t i = 0; i < MEMO_FIRST_PORTS; i++) {
        write_varint(&w, memo->ports[i]);
    }
    write_blob(&w, bytes_of_str(memo->host));
    write_varint(&w, memo->has_own_user);
    write_varint(&w, memo->may_be_worker);
    write_varint(&w, memo->mapped_count);
    for (uint32_t i = 0; i < memo->mapped_count; i++) {
        write_u16(&w, memo->mapped[i].number);
        write_u16(&w, memo->mapped[i].node_port);
        write_u8(&w, memo->mapped[i].is_udp);
    }
    write_varint(&w, MANIFEST_PORTS_MAX - MEMO_FIRST_PORTS);
    for (size_t i = MEMO_FIRST_PORTS; i < MANIFEST_PORTS_MAX; i++) {
        write_varint(&w, memo->ports[i]);
    }
    const size_t after = 2 * sizeof(uint8_t) + sizeof(memo->isolated_project);
    const bool fits = to->len + stop_order.len + sizeof(uint16_t) + after <= to->max;
    write_blob(&w, fits ? stop_order : bytes_of(NULL, 0));
    write_u8(&w, memo->has_own_call_ports);
    write_blob(&w, bytes_of_str(memo->isolated_project));
    write_u8(&w, memo->is_internal);
    CHECK(w.err == ERR_OK);
}

/* Decodes the data that was saved with a shim. Returns all zeros if the data cannot be decoded. */
static struct instance_saved_state decode_instance_saved_state(struct bytes kept,
                                                               struct bytes *ret_stop_order)
{
    struct instance_saved_state memo = {0};
    struct reader r = reader_of(kept);
    const uint8_t version = read_u8(&r);
    memo.generation = read_varint(&r);
    memo.born = read_varint(&r);
    memo.seen = read_varint(&r);
    memo.release = (uint32_t)read_varint(&r);
    memo.role = (uint32_t)read_varint(&r);
    memo.run = (uint32_t)read_varint(&r);
    memo.task = (uint32_t)read_varint(&r);
    memo.restarts = (uint32_t)read_varint(&r);
    memo.was_lost = read_varint(&r) != 0;
    for (size_t i = 0; i < MEMO_FIRST_PORTS; i++) {
        memo.ports[i] = (uint16_t)read_varint(&r);
    }
    if (reader_left(&r) > 0 && bytes_to_cstr(read_blob(&r, sizeof(memo.host) - 1), memo.host,
                                             sizeof(memo.host)) != ERR_OK) {
        memo.host[0] = '\0';
    }
    memo.has_own_user = reader_left(&r) > 0 && read_varint(&r) != 0;
    if (reader_left(&r) > 0) {
        memo.may_be_worker = read_varint(&r) != 0;
        memo.mapped_count = (uint32_t)min_u64(read_varint(&r), SUPERVISED_MAPPED_MAX);
    }
    for (uint32_t i = 0; i < memo.mapped_count; i++) {
        memo.mapped[i].number = read_u16(&r);
        memo.mapped[i].node_port = read_u16(&r);
        memo.mapped[i].is_udp = read_u8(&r) != 0;
    }
    const uint64_t further = reader_left(&r) > 0 ? read_varint(&r) : 0;
    for (size_t i = 0; i < min_u64(further, MANIFEST_PORTS_MAX - MEMO_FIRST_PORTS); i++) {
        memo.ports[MEMO_FIRST_PORTS + i] = (uint16_t)read_varint(&r);
    }
    *ret_stop_order = reader_left(&r) > 0 ? read_blob(&r, SHIM_METADATA_MAX) : bytes_of(NULL, 0);
    memo.has_own_call_ports = reader_left(&r) > 0 && read_u8(&r) != 0;
    if (reader_left(&r) > 0) {
        bytes_copy((uint8_t *)memo.isolated_project, read_blob(&r, MANIFEST_NAME_MAX));
    }
    memo.is_internal = reader_left(&r) > 0 && read_u8(&r) != 0;
    return version == MEMO_VERSION && reader_ok(&r) ? memo : (struct instance_saved_state){0};
}

struct bytes supervisor_stop_order_of_memo(struct bytes memo)
{
    struct bytes stop_order;
    return decode_instance_saved_state(memo, &stop_order).generation != 0 ? stop_order
                                                                          : bytes_of(NULL, 0);
}

/* ---- identities ------------------------------------------------------------------------------ */

/* Updates the origin of an instance that has a shim. A container's is its network. */
static void update_origin(struct supervised_instance *it)
{
    const struct shim_status *status = shim_status(it->shim);
    struct service_origin *origin = &it->identity.origin;
    if (it->memo.mapped_count > 0) {
        const struct supervised_instance *primary = supervised_primary(it);
        const uint16_t slot = (primary != NULL ? primary : it)->memo.mapped[0].node_port;
        *origin = (struct service_origin){
            .addresses = {NETPLAN_CONTAINERS | slot, NETPLAN_IDENTIFIED | slot}};
    } else if (status->state == SHIM_OPENING) {
        return;
    } else if ((origin->cgroup | origin->uid | origin->shim) == 0) {
        const struct shim_origin found = shim_find_origin(it->shim);
        /* The gateway and the health checks connect as the server's user, on behalf of others. */
        const bool shares_user = found.uid == geteuid();
        *origin = (struct service_origin){.cgroup = found.cgroup,
                                          .uid = shares_user ? 0 : found.uid,
                                          .shim = shares_user ? status->shim_pid : 0};
    }
    it->identity.pending_until = 0;
}

static enum err publish_identities(void *context, struct table_txn *txn)
{
    struct supervisor *s = context;
    uint64_t applied = 0;
    TRY(table_applied(txn, &applied));
    if (applied < s->rows.index) {
        return ERR_INCOMPLETE;
    }
    struct service_identity_member *members =
        mem_alloc_array(s->instances.count + 1, sizeof(*members));
    size_t count = 0;
    clk_ns pending_until = 0;
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->shim == NULL || it->lifecycle.process >= LIFECYCLE_ENDED) {
            continue;
        }
        /* Pushes wait for the first directory, and an adopted instance gets its manifest later. */
        if (it->masked_secrets == NULL) {
            supervised_mask_secrets_in_telemetry(it, txn);
        }
        if (it->lifecycle.manifest != NULL && it->identity.has_token) {
            update_origin(it);
            members[count++] = (struct service_identity_member){&it->manifest, &it->identity};
        }
        pending_until = max_u64(pending_until, it->is_orphan ? 0 : it->identity.pending_until);
    }
    const enum err err = service_identity_publish(txn, node_config(s->controller.node)->id, members,
                                                  count, pending_until);
    mem_free(members);
    return err;
}

static void on_identities_timer(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, identities_timer);
    const clk_ns began = loop_thread_cpu_time();
    const enum err err = node_peek(s->controller.edge, 0, publish_identities, s);
    /* The pause grows with the cluster, so that this takes a bounded share of the thread. It
     * does not grow with the machine's load, because unrecognized clients wait for it. */
    const clk_ns pause =
        min_u64(IDENTITIES_PAUSE_FACTOR * (loop_thread_cpu_time() - began), CLK_MS(500));
    s->identities_at =
        loop_clock() + CLK_MS(1) + (err == ERR_OK || err == ERR_INCOMPLETE ? pause : CLK_S(1));
    if (err != ERR_OK) {
        supervisor_schedule_identities(s);
    }
}

void supervisor_schedule_identities(struct supervisor *s)
{
    loop_timer_set(s->controller.loop, &s->identities_timer, s->identities_at, on_identities_timer);
}

/* ---- an instance's shim ---------------------------------------------------------------------- */

static void attach_shim(struct supervised_instance *it, struct shim *shim,
                        enum lifecycle_process_state process)
{
    it->shim = shim;
    it->starts = 0;
    it->measured = 0;
    it->identity.origin = (struct service_origin){0};
    it->identity.pending_until = supervised_loop_time(it) + SERVICE_IDENTITY_WAIT;
    it->output = shim_user_data(shim);
    supervised_output_set_instance(it->output, it);
    lifecycle_set_process_state(&it->lifecycle, process, true, supervised_loop_time(it));
    supervised_schedule_evaluation(it);
}

enum err supervised_start_shim(struct supervised_instance *it, const struct shim_spec *spec,
                               struct err_note *note)
{
    struct supervisor *s = it->supervisor;
    uint8_t scratch[SHIM_METADATA_MAX];
    struct buf memo = {.data = scratch, .cap = sizeof(scratch), .max = sizeof(scratch)};
    uint8_t order[STOP_ORDER_BYTES_MAX];
    char name[FLEET_ID_MAX + 8];
    struct shim *shim = NULL;
    it->memo.generation = ++s->generation;
    it->memo.restarts =
        it->reported_restarts > it->memo.restarts ? it->reported_restarts : it->memo.restarts;
    for (size_t i = 0; i < MANIFEST_PORTS_MAX; i++) {
        it->memo.ports[i] = it->ports[i].number;
    }
    it->memo.host[0] = '\0';
    if (it->ports[0].number != 0 && !net_addr_is_any(&s->host)) {
        (void)net_ip_format(&s->host, it->memo.host);
    }
    (void)snprintf(it->memo.isolated_project, sizeof(it->memo.isolated_project), "%.*s",
                   BYTES_PRINT(it->manifest.isolated ? it->manifest.project : BYTES_LITERAL("")));
    encode_instance_saved_state(
        &it->memo, stop_order_encode(&it->manifest, spec->volume_count > 0, order), &memo);
    (void)snprintf(name, sizeof(name), "%.*s.%x", BYTES_PRINT(it->id),
                   (unsigned)(s->generation % GENERATIONS));
    struct shim_spec named = *spec;
    named.name = bytes_of_str(name);
    named.metadata = buf_bytes(&memo);
    token_cache_expect_services(supervised_loop_time(it) + SERVICE_IDENTITY_WAIT,
                                it->manifest.isolated);
    supervisor_schedule_identities(s);
    TRY(shim_start(s->shims, &named, &shim, note));
    (void)supervised_output_new(s, shim, &it->key, &it->memo);
    attach_shim(it, shim, LIFECYCLE_SPAWNING);
    return ERR_OK;
}

void supervised_detach_and_stop_shim(struct supervised_instance *it)
{
    supervised_review_isolation(it);
    supervisor_schedule_identities(it->supervisor);
    if (it->output != NULL) {
        supervised_output_stop_and_drain(it->output);
    }
    it->output = NULL;
    it->shim = NULL;
}

void supervised_reset_for_new_shim(struct supervised_instance *it)
{
    it->memo.restarts += shim_status(it->shim)->restarts;
    it->is_adopted = false;
    it->lifecycle.has_stale_address = false;
    it->lifecycle.is_claimed = false;
    it->lifecycle.is_prepared = false;
    it->lifecycle.is_stopped = false;
    supervised_detach_and_stop_shim(it);
    lifecycle_set_process_state(&it->lifecycle, LIFECYCLE_NO_SHIM, true, supervised_loop_time(it));
}

static void apply_shim_status(struct supervised_instance *it)
{
    static const enum lifecycle_process_state processes[] = {
        [SHIM_UNLEASED] = LIFECYCLE_UNLEASED,    [SHIM_RUNNING] = LIFECYCLE_RUNNING,
        [SHIM_STOPPING] = LIFECYCLE_TERMINATING, [SHIM_BACKING_OFF] = LIFECYCLE_BACKING_OFF,
        [SHIM_ENDED] = LIFECYCLE_ENDED,          [SHIM_GIVEN_UP] = LIFECYCLE_GIVEN_UP};
    const struct shim_status *status = shim_status(it->shim);
    const enum lifecycle_process_state before = it->lifecycle.process;
    supervised_review_isolation(it);
    const bool is_new = status->starts != it->starts;
    if (status->state == SHIM_OPENING) {
        return;
    }
    const uint64_t stray_hash = hash_bytes(it->supervisor->seed, status->stray_databases) +
                                3 * hash_bytes(it->supervisor->seed, status->stray_files);
    if (stray_hash != it->stray_hash) {
        it->stray_hash = stray_hash;
        supervised_schedule_evaluation(it);
    }
    if (status->state == SHIM_LOST) {
        it->memo.was_lost = true;
        supervised_reset_for_new_shim(it);
    } else if (is_new || processes[status->state] != before) {
        if (status->is_evicted) {
            supervised_record_eviction(it, status->text);
        }
        it->starts = status->starts;
        it->is_adopted = before == LIFECYCLE_FOUND;
        lifecycle_set_process_state(&it->lifecycle, processes[status->state], is_new,
                                    supervised_loop_time(it));
    } else {
        if (status->ready && !it->lifecycle.was_ready) {
            supervised_schedule_evaluation(it);
        }
        return;
    }
    supervised_probes_cancel(it);
    it->password = (struct supervised_password){0};
    supervisor_schedule_identities(it->supervisor);
    if (it->manifest.user.len > 0) {
        supervisor_schedule_offer(it->supervisor); /* the node's warning depends on the status */
    }
    if (it->lifecycle.process == LIFECYCLE_RUNNING) {
        supervised_set_status_message(it, bytes_of(NULL, 0));
    }
    supervised_schedule_evaluation(it);
}

void supervised_restore_readiness(struct supervised_instance *it)
{
    if (!it->is_adopted || it->lifecycle.process != LIFECYCLE_RUNNING) {
        return;
    }
    const uint32_t pid = shim_status(it->shim)->pid;
    if (list_linked(&it->registered) && it->registration.pid == pid) {
        lifecycle_set_adopted_readiness(&it->lifecycle, true);
    } else if (it->reported_pid == pid &&
               (it->reported_state == FLEET_READY || it->reported_state == FLEET_UNREADY)) {
        /* No readiness probe may exist to end a hang, so the check for hangs begins again. */
        const bool was_hung = it->progress.is_hang_reported;
        it->lifecycle.hang.is_suspect |= was_hung && !it->lifecycle.was_ready;
        lifecycle_set_adopted_readiness(&it->lifecycle,
                                        it->reported_state == FLEET_READY || was_hung);
    }
    /* An instance that cannot be a worker was ready only if it passed its probe. */
    it->lifecycle.has_served |= it->lifecycle.was_ready && it->lifecycle.manifest != NULL &&
                                it->manifest.listen != MANIFEST_LISTEN_NONE &&
                                it->manifest.health.worker_after == 0 && !it->memo.may_be_worker;
}

/* Returns the usage that the instance's shim has measured last. The first CPU rate of a process is
 * its average since it started. */
static struct instance_usage usage_of_shim(struct supervised_instance *it,
                                           const struct shim_status *status)
{
    const bool is_first = it->usage_measured < status->started && status->starts == 1;
    const clk_ns since = is_first ? status->started : it->usage_measured;
    const clk_ns before = is_first ? 0 : min_u64(it->usage_cpu, status->cpu);
    if (since != 0 && status->measured > since + CLK_MS(1)) {
        it->usage_rate =
            (status->cpu - before) / CLK_US(1) / ((status->measured - since) / CLK_MS(1));
    }
    it->usage_measured = status->measured;
    it->usage_cpu = status->cpu;
    struct instance_usage usage = {.number = it->key.number,
                                   .release = it->memo.release,
                                   .restarts = it->memo.restarts + status->restarts,
                                   .cpu_ms = status->cpu / CLK_MS(1),
                                   .cpu = it->usage_rate,
                                   .memory = status->memory,
                                   .disk = status->disk};
    memcpy(usage.service, it->key.name, sizeof(usage.service));
    return usage;
}

/* Asks all shims for a measurement in one round, and publishes their responses in the next. */
static void request_or_publish_instance_usage(struct supervisor *s)
{
    const uint64_t round = s->meter_rounds++ % LOAD_REPORT_USAGE_ROUNDS;
    if (round > 1) {
        return;
    }
    struct instance_usage *all = mem_alloc_array(s->instances.count + 1, sizeof(*all));
    size_t count = 0;
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        const struct shim_status *status = it->shim != NULL ? shim_status(it->shim) : NULL;
        if (status == NULL || status->state >= SHIM_ENDED) {
            continue;
        }
        if (round == 0) {
            shim_request_usage_measurement(it->shim);
        } else if (status->measured != 0) {
            all[count++] = usage_of_shim(it, status);
        }
    }
    if (round == 1) {
        load_report_usage_publish(s->deps.reporter, all, count);
    }
    mem_free(all);
}

void supervisor_measure_usage(void *supervisor)
{
    struct supervisor *s = supervisor;
    request_or_publish_instance_usage(s);
    LIST_FOREACH_ENTRY (struct supervised_instance, it, &s->metered, metered) {
        if (!it->lifecycle.is_ready || it->lifecycle.desired != FLEET_SERVING) {
            it->measured = 0;
            continue;
        }
        const struct shim_status *status = shim_status(it->shim);
        if (it->measured != 0 && status->measured > it->measured && status->cpu >= it->cpu) {
            load_report_add_cpu(s->deps.reporter, bytes_of_str(it->key.name), it->memo.release,
                                status->cpu - it->cpu, status->measured - it->measured);
        }
        /* Discard an old sample as the baseline, because the next difference would include the
         * startup of the process. */
        it->measured = shim_time_since_boot() - status->measured < 2 * LOAD_REPORT_EVERY
                           ? status->measured
                           : 0;
        it->cpu = status->cpu;
        shim_request_usage_measurement(it->shim);
    }
}

/* ---- all shims ------------------------------------------------------------------------------- */

static void on_shim_changed(void *self, struct shim *shim)
{
    supervisor_removal_start_monitor(self);
    struct instance_log_forwarder *output = shim_user_data(shim);
    struct supervised_instance *it = supervised_output_instance(output);
    supervised_output_on_shim_change(output);
    if (it != NULL) {
        apply_shim_status(it);
    }
}

static void on_shim_probed(void *self, struct shim *shim, const struct shim_probe_result *probed)
{
    (void)self;
    struct supervised_instance *it = supervised_output_instance(shim_user_data(shim));
    if (it != NULL && probed->probe < LIFECYCLE_PROBES && it->probes[probed->probe].is_pending) {
        const struct bytes silent = BYTES_LITERAL("the probe command failed without output");
        supervised_on_probe_result(it, (enum lifecycle_probe_kind)probed->probe, probed->passed,
                                   probed->text.len > 0 ? probed->text : silent);
    } else if (it != NULL && probed->probe == SHIM_UPDATE_PROBE) {
        supervised_on_password_result(it, probed->passed, probed->text);
    }
}

static void on_shims_warning(void *self)
{
    struct supervisor *s = self;
    if (shims_missing_features_warning(s->shims).len > 0) {
        log_event(LOG_FLEET_LIMITED, "detail=%.*s",
                  BYTES_PRINT(shims_missing_features_warning(s->shims)));
    }
    supervisor_schedule_offer(s);
}

static void adopt_shim(struct supervisor *s, struct shim *shim)
{
    struct bytes stop_order;
    const struct instance_saved_state memo =
        decode_instance_saved_state(shim_get_metadata(shim), &stop_order);
    const struct bytes name = shim_name(shim);
    struct supervised_instance_key key = {.name = "unknown"};
    const bool is_named = supervised_key_parse(bytes_of(name.data, bytes_find(name, '.')), &key);
    struct instance_log_forwarder *output = supervised_output_new(s, shim, &key, &memo);
    struct supervised_instance *it = is_named ? supervised_find(s, &key) : NULL;
    if (!is_named || memo.generation <= (it != NULL ? it->memo.generation : 0)) {
        supervised_output_stop_and_drain(output);
        return;
    }
    it = it != NULL ? it : supervised_add(s, &key);
    supervised_detach_and_stop_shim(it);
    s->generation = memo.generation > s->generation ? memo.generation : s->generation;
    it->memo = memo;
    it->lifecycle.runs_once = memo.role != FLEET_SERVER;
    it->lifecycle.has_requests = !it->lifecycle.runs_once;
    char host[NET_IP_TEXT_MAX];
    it->lifecycle.has_stale_address =
        memo.host[0] != '\0' && strcmp(memo.host, net_ip_format(&s->host, host)) != 0;
    attach_shim(it, shim, LIFECYCLE_FOUND);
}

void supervisor_shims_open(struct supervisor *s)
{
    const char *data = node_config(s->controller.node)->data_dir;
    char dir[sizeof(node_config(s->controller.node)->data_dir) + 8];
    (void)snprintf(dir, sizeof(dir), "%s/shims", data);
    const struct shim_manager_cfg cfg = {.loop = s->controller.loop,
                                         .dir = dir,
                                         .spawner = s->deps.spawner,
                                         .node_memory = s->cfg.memory,
                                         .on_change = on_shim_changed,
                                         .on_probed = on_shim_probed,
                                         .on_warning = on_shims_warning,
                                         .self = s};
    supervisor_isolation_open(s);
    supervisor_detect_container_runtime(s);
    *s->deps.isolation_gap = supervisor_isolation_problem(s);
    if (shims_open(&cfg, &s->shims, &s->broken) != ERR_OK) {
        log_event(LOG_FLEET_LIMITED, "detail=%s", s->broken.text);
        return;
    }
    for (struct shim *shim = NULL; (shim = shims_next(s->shims, shim)) != NULL;) {
        adopt_shim(s, shim);
    }
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        for (size_t i = 0; i < MANIFEST_PORTS_MAX && it->memo.ports[i] != 0; i++) {
            it->ports[i] = ports_reserve_after_restart(it->memo.ports[i]);
        }
    }
}

/* ---- evictions, which shims report ----------------------------------------------------------- */

/* An evicted instance is replaced soon, so its eviction stays listed for this long. */
#define EVICTION_LISTED CLK_S(300)

void supervised_record_eviction(struct supervised_instance *it, struct bytes reason)
{
    struct recent_eviction *all = it->supervisor->evictions;
    struct recent_eviction *slot = all;
    if (it->manifest.backup.scratch) {
        return; /* the verification reports the reason */
    }
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        if (strcmp(all[i].key.name, it->key.name) == 0) {
            slot = &all[i];
            break;
        }
        slot = all[i].until < slot->until ? &all[i] : slot;
    }
    slot->key = it->key;
    slot->until = supervised_loop_time(it) + EVICTION_LISTED;
    (void)snprintf(slot->reason.text, sizeof(slot->reason.text), "%.*s", BYTES_PRINT(reason));
    log_event(LOG_INSTANCE_EVICTED, "instance=%.*s detail=%s", BYTES_PRINT(it->id),
              slot->reason.text);
}

static enum err forget_removed_services_evictions(void *context, struct table_txn *txn)
{
    struct supervisor *s = context;
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        struct recent_eviction *eviction = &s->evictions[i];
        struct fleet_row row;
        if (eviction->until > 0 &&
            fleet_get_row(txn, FLEET_SERVICE, bytes_of_str(eviction->key.name), 0, &row) ==
                ERR_NOT_FOUND) {
            eviction->until = 0;
        }
    }
    return ERR_OK;
}

enum err supervisor_list_eviction_problems(struct problem_source *source,
                                           struct problem_list *found)
{
    struct supervisor *s = CONTAINER_OF(source, struct supervisor, problem_source);
    const char *node = node_config(s->controller.node)->name;
    for (size_t i = 0; i < SUPERVISOR_EVICTIONS_KEPT; i++) {
        const struct recent_eviction *eviction = &s->evictions[i];
        if (loop_now(s->controller.loop) < eviction->until) {
            TRY(node_peek(s->controller.edge, 0, forget_removed_services_evictions, s));
        }
        if (loop_now(s->controller.loop) < eviction->until) {
            problem_add(found, &(struct problem){
                                   .code = PROBLEM_INSTANCE_EVICTED,
                                   .subject = bytes_of_str(eviction->key.name),
                                   .part = bytes_of_str(node),
                                   .params = {PROBLEM_STRING("detail", eviction->reason.text)}});
        }
    }
    return ERR_OK;
}
