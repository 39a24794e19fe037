/* The simulator of the fleet: instances as their nodes run them.
 *
 * A node sees its rows some time after they change, and not while it is cut off. Its leases are the
 * longest that can be: renewed up to the moment when GONE is committed or the node is cut off, and
 * measured by a clock that is a twentieth slow. */
#include "world.h"

enum {
    RESTART_BUDGET = 2,
    SILENT_MS = 1000 /* the leader evaluates all services when a node is back from such a silence */
};

void host_schedule_sync(struct fleet_simulation *w, struct sim_node *host)
{
    if (host->sync_ms == NEVER && host->cut_ms == 0) {
        host->sync_ms = w->now_ms + random_delay(w);
    }
}

static void set_instance_state(struct fleet_simulation *w, struct sim_instance *p,
                               enum fleet_instance_state state, clk_ms for_ms)
{
    p->is.state = state;
    p->is.routed = false;
    p->is.text = bytes_of(NULL, 0);
    p->runs = state == FLEET_STARTING || state == FLEET_READY || state == FLEET_UNREADY ||
              (state == FLEET_STOPPING && p->runs);
    p->next_ms = for_ms == NEVER ? NEVER : w->now_ms + for_ms;
    host_schedule_sync(w, host_of(w, p));
}

static void end_process(struct fleet_simulation *w, struct sim_instance *p,
                        enum fleet_exit_cause cause, uint32_t exit_code)
{
    p->is.cause = cause;
    p->is.exit_code = exit_code;
    if (p->row.role != FLEET_SERVER || p->is.state == FLEET_STOPPING) {
        set_instance_state(w, p, FLEET_ENDED, NEVER);
    } else if (cause == FLEET_LOST || cause == FLEET_LEASE_OVER) {
        set_instance_state(w, p, FLEET_FETCHING, random_between(w, 100, 3000));
    } else if (p->is.restarts >= RESTART_BUDGET) {
        set_instance_state(w, p, FLEET_GIVEN_UP, NEVER);
    } else {
        set_instance_state(w, p, FLEET_BACKING_OFF, 500U << p->is.restarts++);
    }
}

static bool needs_lease(const struct sim_instance *p)
{
    return p->spec->is_exclusive && p->row.role == FLEET_SERVER;
}

static void stop_renewing(const struct fleet_simulation *w, struct sim_instance *p)
{
    if (needs_lease(p) && p->has_lease && p->lease_ms == NEVER) {
        p->lease_ms = w->now_ms + p->spec->lease_ms + p->spec->lease_ms / 20;
    }
}

static enum release_flaw flaw_of(const struct fleet_simulation *w, const struct sim_instance *p)
{
    if (w->are_flaws_fixed) {
        return FLAW_NONE;
    }
    if (rollout_is_rebalance_replacement(&p->row) && w->hosts[p->row.node - 1].is_broken) {
        return p->number % 2 == 0 ? FLAW_HANG : FLAW_UNUSABLE;
    }
    return p->spec->flaw;
}

static void run_process(struct fleet_simulation *w, struct sim_instance *p)
{
    check_start(w, p);
    p->is_claiming = false;
    p->has_started = true;
    set_instance_state(w, p, FLEET_STARTING,
                       random_between(w, 5, p->row.role == FLEET_SERVER ? 1500 : 8000));
}

static void start_process(struct fleet_simulation *w, struct sim_instance *p)
{
    if (flaw_of(w, p) == FLAW_UNUSABLE) {
        set_instance_state(w, p, FLEET_GIVEN_UP, NEVER);
    } else if ((needs_lease(p) && !p->has_lease) ||
               (flaw_of(w, p) == FLAW_HANG && p->row.role == FLEET_TASK)) {
        set_instance_state(w, p, FLEET_FETCHING, NEVER);
    } else if (p->row.role != FLEET_SERVER) {
        set_instance_state(w, p, FLEET_STARTING, NEVER);
        p->runs = false;
        p->is_claiming = true;
    } else {
        run_process(w, p);
    }
}

static void finish_start(struct fleet_simulation *w, struct sim_instance *p)
{
    static const enum release_flaw fatal[FLEET_ROLES] = {FLAW_CRASH, FLAW_GATE, FLAW_SMOKE,
                                                         FLAW_CRASH};
    enum release_flaw flaw = flaw_of(w, p);
    if (fleet_is_release_command(p->row.role, p->row.task)) {
        p->spec->has_migrated = p->spec->has_migrated || flaw != FLAW_COMMAND;
        end_process(w, p, FLEET_EXITED, flaw == FLAW_COMMAND);
    } else if (flaw == fatal[p->row.role] || p->row.role != FLEET_SERVER) {
        end_process(w, p, FLEET_EXITED, flaw == fatal[p->row.role]);
    } else if (flaw == FLAW_HANG && !p->spec->reports_page) {
        p->next_ms = NEVER;
    } else if (flaw == FLAW_HANG) {
        set_instance_state(w, p, FLEET_STARTING, NEVER);
        p->is.text = BYTES_LITERAL(FLEET_NOT_VERIFIED "status 500");
    } else {
        set_instance_state(w, p, FLEET_READY,
                           flaw == FLAW_LATE ? random_between(w, 100, 30000) : NEVER);
    }
}

void proc_step(struct fleet_simulation *w, struct sim_instance *p)
{
    if (p->lease_ms <= w->now_ms) {
        p->lease_ms = NEVER;
        p->has_lease = false;
        if (p->runs) {
            w->coverage->leases_over++;
            end_process(w, p, FLEET_LEASE_OVER, 0);
        }
        return;
    }
    p->next_ms = NEVER;
    if (p->is.state == FLEET_FETCHING || p->is.state == FLEET_BACKING_OFF) {
        start_process(w, p);
    } else if (p->is.state == FLEET_STARTING || p->is.state == FLEET_UNREADY) {
        finish_start(w, p);
    } else if (p->is.state == FLEET_STOPPING) {
        end_process(w, p, with_probability(w, 50) ? FLEET_EXITED : FLEET_SIGNALED, 0);
    } else if (p->is.state == FLEET_READY && flaw_of(w, p) == FLAW_LATE) {
        end_process(w, p, FLEET_OUT_OF_MEMORY, 0);
    }
}

void proc_crash(struct fleet_simulation *w, struct sim_instance *p, bool gives_up)
{
    if (p->runs) {
        p->spec->was_hurt = true;
        p->is.restarts = gives_up ? RESTART_BUDGET : p->is.restarts;
        end_process(w, p, FLEET_SIGNALED, 9);
    }
}

void proc_flap(struct fleet_simulation *w, struct sim_instance *p)
{
    if (p->is.state == FLEET_READY) {
        set_instance_state(w, p, FLEET_UNREADY, random_between(w, 10, 20000));
    }
}

/* ---- rows ------------------------------------------------------------------------------------ */

static struct sim_instance *add_proc(struct fleet_simulation *w, struct sim_service *app,
                                     const struct fleet_row *row)
{
    if (w->proc_count == PROCS) {
        report_violation(w, "instances pile up");
    }
    w->coverage->instances++;
    struct sim_instance *p = &w->procs[w->proc_count++];
    *p = (struct sim_instance){app,
                               row->number,
                               app->specs[row->instance.release],
                               .has_row = true,
                               .row = row->instance,
                               .is.created_index = row->instance.created_index,
                               .next_ms = NEVER,
                               .lease_ms = NEVER};
    p->is_written_off = !p->spec->is_exclusive && host_of(w, p)->cut_ms != 0;
    return p;
}

void proc_apply_row(struct fleet_simulation *w, struct sim_service *app,
                    const struct fleet_row *row, bool is_there)
{
    struct sim_instance *p = NULL;
    PROCS_FOREACH (w, at) {
        p = at->has_row && at->app == app && at->number == row->number ? at : p;
    }
    if (row->kind == FLEET_REPORT) {
        if (is_there) {
            p->reported = row->report;
            trace(w, "%.*s-%u is %s%s, last end %s", BYTES_PRINT(app->name), p->number,
                  FLEET_STATE_NAMES[p->reported.state], p->reported.routed ? " and routed" : "",
                  FLEET_CAUSE_NAMES[p->reported.cause]);
        }
        return;
    }
    p = p == NULL ? add_proc(w, app, row) : p;
    p->has_row = is_there;
    if (is_there) {
        w->coverage->adopted += p->row.release != row->instance.release;
        w->coverage->warmed +=
            p->row.desired == FLEET_SERVING && row->instance.desired == FLEET_HIDDEN;
        w->has_revoked_lease |= p->runs && p->row.revoked_ms == 0 && row->instance.revoked_ms != 0;
        if (p->runs && needs_lease(p) && p->row.desired != FLEET_GONE &&
            row->instance.desired == FLEET_GONE) {
            w->lease_ended_on = host_of(w, p);
        }
        check_desired_state(w, p, &row->instance);
        p->row = row->instance;
    }
    trace(w, "%.*s-%u: %s of release %u on n%u, %s", BYTES_PRINT(app->name), p->number,
          fleet_role_name(p->row.role, p->row.task), p->row.release, p->row.node,
          is_there ? FLEET_DESIRED_STATE_NAMES[p->row.desired] : "dropped");
    if (!is_there || p->row.desired == FLEET_GONE) {
        stop_renewing(w, p);
    }
    host_schedule_sync(w, host_of(w, p));
}

static void sync_instance_with_row(struct fleet_simulation *w, struct sim_instance *p)
{
    if (fleet_state_is_final(p->is.state) || p->is.state == FLEET_STOPPING) {
        return;
    }
    if (!p->has_row || p->row.desired == FLEET_GONE) {
        set_instance_state(w, p, FLEET_STOPPING,
                           with_probability(w, 20) ? random_between(w, 1000, 12000)
                                                   : random_between(w, 0, 100));
        return;
    }
    if (p->is.state == FLEET_FETCHING && (!p->is_known || (needs_lease(p) && !p->has_lease))) {
        p->next_ms = w->now_ms + random_delay(w);
    }
    if (p->is_claiming && p->reported.state == FLEET_STARTING) {
        run_process(w, p);
    }
    p->is_known = true;
    p->has_lease = true;
    p->lease_ms = NEVER;
    p->is.routed =
        p->is.state == FLEET_READY && p->row.desired == FLEET_SERVING && !p->spec->is_portless;
}

static void propose_offer(struct fleet_simulation *w, struct sim_node *host)
{
    uint32_t id = (uint32_t)(host - w->hosts) + 1;
    const struct fleet_node_capacity offer = {(uint64_t)host->mib * MIB, 1000, 1000,
                                              .labels =
                                                  bytes_of_str(id % 2 == 0 ? "zone=a" : "zone=b")};
    struct pending_command *command = propose(w, FLEET_CMD_OFFER);
    MUST(fleet_node_offer_encode(id, &offer, &command->body));
    command->host = host;
    host->is_proposing = true;
}

void host_sync(struct fleet_simulation *w, struct sim_node *host)
{
    struct pending_command *command = NULL;
    if (host->is_member && !host->has_offered && !host->is_proposing) {
        propose_offer(w, host);
    }
    for (uint32_t i = w->proc_count; i-- > 0;) {
        struct sim_instance *p = &w->procs[i];
        if (host_of(w, p) != host) {
            continue;
        }
        sync_instance_with_row(w, p);
        if (!p->has_row && fleet_state_is_final(p->is.state)) {
            *p = w->procs[--w->proc_count];
        } else if (p->has_row && !host->is_proposing &&
                   (p->is.state != p->reported.state || p->is.routed != p->reported.routed ||
                    p->is.restarts != p->reported.restarts ||
                    p->is.text.len != p->reported.text.len)) {
            if (command == NULL) {
                command = propose(w, FLEET_CMD_REPORT);
                command->host = host;
                MUST(fleet_report_encode_begin(&command->body));
            }
            const struct fleet_row row = {FLEET_REPORT, p->app->name, p->number, .report = p->is};
            MUST(fleet_append_row(&row, &command->body));
        }
    }
    host->is_proposing = host->is_proposing || command != NULL;
    host->sync_ms = NEVER;
}

void host_partition(struct fleet_simulation *w, struct sim_node *host)
{
    host->cut_ms = host->cut_ms == 0 ? w->now_ms : host->cut_ms;
    host->sync_ms = NEVER;
    PROCS_FOREACH (w, p) {
        if (host_of(w, p) == host) {
            stop_renewing(w, p);
        }
    }
}

void host_heal(struct fleet_simulation *w, struct sim_node *host)
{
    if (host->is_member) {
        if (unreachable_ms(w, host) >= SILENT_MS) {
            mark_dirty(w, NULL);
        }
        host->cut_ms = 0;
        host_schedule_sync(w, host);
    }
}

void host_reboot(struct fleet_simulation *w, struct sim_node *host)
{
    PROCS_FOREACH (w, p) {
        if (host_of(w, p) == host && p->runs) {
            end_process(w, p, FLEET_LOST, 0);
        }
    }
}
