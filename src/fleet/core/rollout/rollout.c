/* Builds a plan: loads the rows of each service, evaluates the service, and writes the rows that
 * have changed. */
#include "rollout/rollout.h"

#include "rollout/rollout_priv.h"

enum {
    PLAN_ENOUGH_BYTES = 256 * 1024, /* once a plan has this size, no further section is started */
    ROUND_CHUNK_BYTES = 16 * 1024,
    ROUND_TEXT_MAX = 1024 * 1024
};

/* An element of the list of services that already have a section in the plan. */
struct planned_service_name {
    struct planned_service_name *next;
    struct bytes name;
};

/* The plan that is being written, with one section for each service that changes. */
struct rollout_plan_builder {
    struct rollout_planning_round round;
    struct buf *to;
    size_t begin; /* offset in `to` where the plan starts */
    size_t body;  /* offset in `to` of the plan's first section */
    bool is_full;
    struct planned_service_name *sections;
};

/* ---- reading --------------------------------------------------------------------------------- */

static enum err load_release_into_evaluation(void *context, const struct fleet_row *row)
{
    struct rollout_service_evaluation *eval = context;
    struct rollout_release *release = rollout_alloc(&eval->round->service_arena, sizeof(*release));
    release->next = eval->releases;
    release->number = row->number;
    release->row = row->release;
    eval->releases = release;
    return ERR_OK;
}

static enum err load_job_run_into_evaluation(void *context, const struct fleet_row *row)
{
    struct rollout_service_evaluation *eval = context;
    struct rollout_job_run *run = rollout_alloc(&eval->round->service_arena, sizeof(*run));
    run->next = eval->runs;
    run->number = row->number;
    run->row = row->run;
    eval->runs = run;
    return ERR_OK;
}

static enum err load_instance_into_evaluation(void *context, const struct fleet_row *row)
{
    struct rollout_service_evaluation *eval = context;
    struct fleet_row report = {.report = {.created_index = 0}};
    enum err err =
        fleet_get_row(eval->round->input->txn, FLEET_REPORT, eval->name, row->number, &report);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct rollout_instance *instance =
        rollout_alloc(&eval->round->service_arena, sizeof(*instance));
    *instance = (struct rollout_instance){
        .next = eval->instances,
        .number = row->number,
        .row = row->instance,
        .report = report.report,
        .release = rollout_find_release(eval, row->instance.release),
        .machine = rollout_find_node_state(eval->round, row->instance.node),
        .old_desired = row->instance.desired,
        .scopes = rollout_usage_scopes_of_instance(&row->instance, report.report.state,
                                                   eval->deployment.stable),
    };
    eval->instances = instance;
    return instance->release == NULL ? ERR_CORRUPT : ERR_OK;
}

static bool load_service_rows(struct rollout_service_evaluation *eval)
{
    struct rollout_planning_round *round = eval->round;
    struct table_txn *txn = round->input->txn;
    struct fleet_row row = {.deployment = {.stable = 0}};
    enum err err = fleet_get_row(txn, FLEET_DEPLOYMENT, eval->name, 0, &row);
    eval->deployment = row.deployment;
    if (!rollout_record_error(round, err == ERR_NOT_FOUND ? ERR_OK : err) ||
        !rollout_record_error(round, fleet_each_row(txn, FLEET_RELEASE, eval->name,
                                                    load_release_into_evaluation, eval)) ||
        !rollout_record_error(round, fleet_each_row(txn, FLEET_RUN, eval->name,
                                                    load_job_run_into_evaluation, eval)) ||
        !rollout_record_error(round, fleet_each_row(txn, FLEET_INSTANCE, eval->name,
                                                    load_instance_into_evaluation, eval)) ||
        !rollout_record_error(round, rollout_load_anonymous(eval))) {
        return false;
    }
    eval->stable = rollout_find_release(eval, eval->deployment.stable);
    eval->candidate = rollout_find_release(eval, eval->deployment.candidate);
    return round->err == ERR_OK;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Appends the deployment row to the plan if it differs from `was`. The rows are compared in encoded
 * form, after long strings have been truncated. */
static enum err append_deployment_row_if_changed(const struct rollout_service_evaluation *eval,
                                                 const struct fleet_rollout_state *was,
                                                 struct buf *to)
{
    size_t begin = to->len;
    struct fleet_row row = {
        .kind = FLEET_DEPLOYMENT, .name = eval->name, .deployment = eval->deployment};
    TRY(fleet_append_row(&row, to));
    size_t len = to->len - begin;
    row.deployment = *was;
    TRY(fleet_append_row(&row, to));
    struct bytes both = bytes_from(buf_bytes(to), begin);
    to->len = begin + (bytes_eq(bytes_of(both.data, len), bytes_from(both, len)) ? 0 : len);
    return ERR_OK;
}

static enum err append_changed_rows(const struct rollout_service_evaluation *eval, struct buf *to)
{
    for (const struct rollout_instance *at = eval->instances; at != NULL; at = at->next) {
        struct fleet_row row = {FLEET_INSTANCE, eval->name, at->number, .instance = at->row};
        TRY(rollout_append_volume_assignments(at, to));
        if (at->is_dropped) {
            TRY(fleet_plan_add_row_deletion(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    for (const struct rollout_job_run *at = eval->runs; at != NULL; at = at->next) {
        struct fleet_row row = {FLEET_RUN, eval->name, at->number, .run = at->row};
        if (at->is_dropped) {
            TRY(fleet_plan_add_row_deletion(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    for (const struct rollout_release *at = eval->releases; at != NULL; at = at->next) {
        struct fleet_row row = {
            .kind = FLEET_RELEASE,
            .name = eval->name,
            .number = at->number,
            .release = {.phase = at->row.phase,
                        .phase_ms = at->row.phase_ms,
                        .reason = at->row.reason},
        };
        if (at->is_dropped) {
            TRY(fleet_plan_add_row_deletion(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    return rollout_append_changed_sets(eval, to);
}

static bool is_service_deletable(struct rollout_service_evaluation *eval)
{
    bool is_gone = eval->service.removed;
    for (const struct rollout_instance *instance = eval->instances; is_gone && instance != NULL;
         instance = instance->next) {
        is_gone = !rollout_may_be_running(eval, instance);
    }
    return is_gone;
}

/* Finishes the section that starts at offset `begin`. A section that does not fit after earlier
 * sections is removed and left for the next plan. */
static void end_plan_section(struct rollout_plan_builder *p, size_t begin, enum err err)
{
    if (err == ERR_FULL && begin > p->body) {
        p->to->len = begin;
        p->is_full = true;
    } else {
        rollout_record_error(&p->round, err);
        p->is_full = p->to->len - p->begin >= PLAN_ENOUGH_BYTES;
    }
}

static void write_service_section(struct rollout_plan_builder *p,
                                  struct rollout_service_evaluation *eval,
                                  const struct fleet_rollout_state *was)
{
    size_t begin = p->to->len;
    enum err err = fleet_plan_begin_service_section(eval->name, eval->service.revision, p->to);
    size_t rows = p->to->len;
    if (err == ERR_OK && is_service_deletable(eval)) {
        err = fleet_plan_add_row_deletion(FLEET_SERVICE, 0, p->to);
    } else if (err == ERR_OK) {
        err = append_deployment_row_if_changed(eval, was, p->to);
        if (err == ERR_OK) {
            err = append_changed_rows(eval, p->to);
        }
    }
    if (err == ERR_OK && p->to->len == rows) {
        p->to->len = begin;
        return;
    }
    struct planned_service_name *section = rollout_alloc(&p->round.round_arena, sizeof(*section));
    *section = (struct planned_service_name){p->sections, eval->name};
    p->sections = section;
    end_plan_section(p, begin, err);
    if (err != ERR_OK) {
        eval->due_ms = eval->now_ms;
    }
}

static enum err evaluate_service(void *context, const struct fleet_row *row)
{
    struct rollout_plan_builder *p = context;
    const struct rollout_planner_input *input = p->round.input;
    struct rollout_service_evaluation eval = {
        .round = &p->round,
        .now_ms = input->now_ms,
        .due_ms = p->is_full ? input->now_ms : 0,
        .name = row->name,
        .service = row->service,
    };
    arena_reset(&p->round.service_arena);
    if (!p->is_full && !rollout_awaits_first_contact(&eval) && load_service_rows(&eval)) {
        struct fleet_rollout_state was = eval.deployment;
        /* Handle the job schedule first, so that a new release does not hide a run that was due
         * before the release. */
        rollout_schedule_job_run(&eval);
        rollout_advance_releases(&eval);
        rollout_advance_job_runs(&eval);
        rollout_detach_anonymous(&eval);
        rollout_clean_up_rows(&eval);
        eval.deployment.stable = eval.stable == NULL ? 0 : eval.stable->number;
        eval.deployment.candidate = eval.candidate == NULL ? 0 : eval.candidate->number;
        eval.deployment.waiting = eval.waiting;
        write_service_section(p, &eval, &was);
    }
    input->due(input->self, eval.name, eval.due_ms);
    return p->round.err;
}

static void evaluate_named_services(struct rollout_plan_builder *p)
{
    const struct rollout_planner_input *input = p->round.input;
    for (size_t i = 0; i < input->name_count && p->round.err == ERR_OK; i++) {
        struct fleet_row row;
        enum err err = fleet_get_row(input->txn, FLEET_SERVICE, input->names[i], 0, &row);
        if (err == ERR_NOT_FOUND) {
            input->due(input->self, input->names[i], 0);
        } else if (err == ERR_OK) {
            rollout_record_error(&p->round, evaluate_service(p, &row));
        } else {
            rollout_record_error(&p->round, err);
        }
    }
}

/* Adds a section that stops a warm standby to free its capacity. Does nothing if the standby's
 * service already has a section, because that service may have just rolled back to its standbys;
 * the service that needs the capacity retries later. */
static void write_standby_eviction(struct rollout_plan_builder *p,
                                   struct rollout_warm_standby *warm)
{
    for (const struct planned_service_name *section = p->sections; section != NULL;
         section = section->next) {
        if (bytes_eq(section->name, warm->row.name)) {
            return;
        }
    }
    size_t begin = p->to->len;
    struct fleet_row row;
    enum err err = fleet_get_row(p->round.input->txn, FLEET_SERVICE, warm->row.name, 0, &row);
    warm->row.instance.desired = FLEET_GONE;
    warm->row.instance.desired_ms = p->round.input->now_ms;
    if (err == ERR_OK) {
        err = fleet_plan_begin_service_section(row.name, row.service.revision, p->to);
    }
    if (err == ERR_OK) {
        err = fleet_append_row(&warm->row, p->to);
    }
    end_plan_section(p, begin, err);
}

static enum err delete_departed_node(void *context, const struct fleet_row *row)
{
    struct rollout_plan_builder *p = context;
    if (!p->is_full && rollout_find_node_state(&p->round, row->number) == NULL) {
        size_t begin = p->to->len;
        enum err err = fleet_plan_begin_service_section(BYTES_LITERAL(""), 0, p->to);
        if (err == ERR_OK) {
            err = fleet_plan_add_row_deletion(FLEET_NODE, row->number, p->to);
        }
        end_plan_section(p, begin, err);
    }
    return p->round.err;
}

static void write_plan_sections(struct rollout_plan_builder *p)
{
    struct rollout_planning_round *round = &p->round;
    struct table_txn *txn = round->input->txn;
    uint64_t plans = 0;
    if (!rollout_record_error(round, fleet_applied_plan_count(txn, &plans)) ||
        !rollout_record_error(round, fleet_plan_begin(plans, p->to))) {
        return;
    }
    p->body = p->to->len;
    rollout_load_node_states(round);
    rollout_record_error(
        round, fleet_each_row(txn, FLEET_NODE, BYTES_LITERAL(""), delete_departed_node, p));
    if (round->input->names == NULL) {
        rollout_record_error(
            round, fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), evaluate_service, p));
    } else {
        evaluate_named_services(p);
    }
    for (struct rollout_warm_standby *warm = round->warm; warm != NULL && !p->is_full;
         warm = warm->next) {
        if (warm->is_evicted) {
            write_standby_eviction(p, warm);
        }
    }
}

enum err rollout_build_plan(const struct rollout_planner_input *input, struct buf *to)
{
    struct rollout_plan_builder p = {.round = {.input = input}, .to = to, .begin = to->len};
    arena_init(&p.round.round_arena, ROUND_CHUNK_BYTES, SIZE_MAX / 4);
    arena_init(&p.round.service_arena, ROUND_CHUNK_BYTES, SIZE_MAX / 4);
    buf_init(&p.round.text, ROUND_TEXT_MAX);
    write_plan_sections(&p);
    if (p.round.err != ERR_OK || to->len == p.body) {
        to->len = p.begin;
    }
    buf_done(&p.round.text);
    arena_done(&p.round.service_arena);
    arena_done(&p.round.round_arena);
    return p.round.err;
}
