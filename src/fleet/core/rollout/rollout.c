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
struct section {
    struct section *next;
    struct bytes name;
};

/* The plan that is being written, with one section for each service that changes. */
struct planning {
    struct rollout_round round;
    struct buf *to;
    size_t begin; /* offset in `to` where the plan starts */
    size_t body;  /* offset in `to` of the plan's first section */
    bool is_full;
    struct section *sections;
};

/* ---- reading --------------------------------------------------------------------------------- */

static enum err copy_release(void *context, const struct fleet_row *row)
{
    struct rollout_work *work = context;
    struct rollout_release *release = rollout_alloc(&work->round->passing, sizeof(*release));
    release->next = work->releases;
    release->number = row->number;
    release->row = row->release;
    work->releases = release;
    return ERR_OK;
}

static enum err copy_run(void *context, const struct fleet_row *row)
{
    struct rollout_work *work = context;
    struct rollout_run *run = rollout_alloc(&work->round->passing, sizeof(*run));
    run->next = work->runs;
    run->number = row->number;
    run->row = row->run;
    work->runs = run;
    return ERR_OK;
}

static enum err copy_instance(void *context, const struct fleet_row *row)
{
    struct rollout_work *work = context;
    struct fleet_row report = {.report = {.created_index = 0}};
    enum err err =
        fleet_get_row(work->round->input->txn, FLEET_REPORT, work->name, row->number, &report);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct rollout_item *item = rollout_alloc(&work->round->passing, sizeof(*item));
    *item = (struct rollout_item){
        .next = work->items,
        .number = row->number,
        .row = row->instance,
        .report = report.report,
        .release = rollout_release_of(work, row->instance.release),
        .machine = rollout_machine_of(work->round, row->instance.node),
        .was = row->instance.desired,
        .rooms = rollout_rooms_of(&row->instance, report.report.state, work->deployment.stable),
    };
    work->items = item;
    return item->release == NULL ? ERR_CORRUPT : ERR_OK;
}

static bool load_work(struct rollout_work *work)
{
    struct rollout_round *round = work->round;
    struct table_txn *txn = round->input->txn;
    struct fleet_row row = {.deployment = {.stable = 0}};
    enum err err = fleet_get_row(txn, FLEET_DEPLOYMENT, work->name, 0, &row);
    work->deployment = row.deployment;
    if (!rollout_note(round, err == ERR_NOT_FOUND ? ERR_OK : err) ||
        !rollout_note(round, fleet_each_row(txn, FLEET_RELEASE, work->name, copy_release, work)) ||
        !rollout_note(round, fleet_each_row(txn, FLEET_RUN, work->name, copy_run, work)) ||
        !rollout_note(round,
                      fleet_each_row(txn, FLEET_INSTANCE, work->name, copy_instance, work))) {
        return false;
    }
    work->stable = rollout_release_of(work, work->deployment.stable);
    work->candidate = rollout_release_of(work, work->deployment.candidate);
    return round->err == ERR_OK;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Appends the deployment row to the plan if it differs from `was`. The rows are compared in encoded
 * form, after long strings have been truncated. */
static enum err put_deployment(const struct rollout_work *work, const struct fleet_deployment *was,
                               struct buf *to)
{
    size_t begin = to->len;
    struct fleet_row row = {
        .kind = FLEET_DEPLOYMENT, .name = work->name, .deployment = work->deployment};
    TRY(fleet_append_row(&row, to));
    size_t len = to->len - begin;
    row.deployment = *was;
    TRY(fleet_append_row(&row, to));
    struct bytes both = bytes_from(buf_bytes(to), begin);
    to->len = begin + (bytes_eq(bytes_of(both.data, len), bytes_from(both, len)) ? 0 : len);
    return ERR_OK;
}

static enum err put_changes(const struct rollout_work *work, struct buf *to)
{
    for (const struct rollout_item *at = work->items; at != NULL; at = at->next) {
        struct fleet_row row = {FLEET_INSTANCE, work->name, at->number, .instance = at->row};
        TRY(rollout_put_volumes(at, to));
        if (at->is_dropped) {
            TRY(fleet_plan_delete_row(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    for (const struct rollout_run *at = work->runs; at != NULL; at = at->next) {
        struct fleet_row row = {FLEET_RUN, work->name, at->number, .run = at->row};
        if (at->is_dropped) {
            TRY(fleet_plan_delete_row(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    for (const struct rollout_release *at = work->releases; at != NULL; at = at->next) {
        struct fleet_row row = {
            .kind = FLEET_RELEASE,
            .name = work->name,
            .number = at->number,
            .release = {.phase = at->row.phase,
                        .phase_ms = at->row.phase_ms,
                        .reason = at->row.reason},
        };
        if (at->is_dropped) {
            TRY(fleet_plan_delete_row(row.kind, row.number, to));
        } else if (at->is_changed) {
            TRY(fleet_append_row(&row, to));
        }
    }
    return ERR_OK;
}

static bool is_gone_for_good(struct rollout_work *work)
{
    bool is_gone = work->service.removed;
    for (const struct rollout_item *item = work->items; is_gone && item != NULL;
         item = item->next) {
        is_gone = !rollout_may_run(work, item);
    }
    return is_gone;
}

/* Finishes the section that starts at offset `begin`. A section that does not fit after earlier
 * sections is removed and left for the next plan. */
static void end_section(struct planning *p, size_t begin, enum err err)
{
    if (err == ERR_FULL && begin > p->body) {
        p->to->len = begin;
        p->is_full = true;
    } else {
        rollout_note(&p->round, err);
        p->is_full = p->to->len - p->begin >= PLAN_ENOUGH_BYTES;
    }
}

static void write_work(struct planning *p, struct rollout_work *work,
                       const struct fleet_deployment *was)
{
    size_t begin = p->to->len;
    enum err err = fleet_plan_section(work->name, work->service.revision, p->to);
    size_t rows = p->to->len;
    if (err == ERR_OK && is_gone_for_good(work)) {
        err = fleet_plan_delete_row(FLEET_SERVICE, 0, p->to);
    } else if (err == ERR_OK) {
        err = put_deployment(work, was, p->to);
        if (err == ERR_OK) {
            err = put_changes(work, p->to);
        }
    }
    if (err == ERR_OK && p->to->len == rows) {
        p->to->len = begin;
        return;
    }
    struct section *section = rollout_alloc(&p->round.lasting, sizeof(*section));
    *section = (struct section){p->sections, work->name};
    p->sections = section;
    end_section(p, begin, err);
    if (err != ERR_OK) {
        work->due_ms = work->now_ms;
    }
}

static enum err look_at_service(void *context, const struct fleet_row *row)
{
    struct planning *p = context;
    const struct rollout_input *input = p->round.input;
    struct rollout_work work = {
        .round = &p->round,
        .now_ms = input->now_ms,
        .due_ms = p->is_full ? input->now_ms : 0,
        .name = row->name,
        .service = row->service,
    };
    arena_reset(&p->round.passing);
    if (!p->is_full && load_work(&work)) {
        struct fleet_deployment was = work.deployment;
        /* Handle the job schedule first, so that a new release does not hide a run that was due
         * before the release. */
        rollout_follow_schedule(&work);
        rollout_follow_releases(&work);
        rollout_follow_runs(&work);
        rollout_tidy(&work);
        work.deployment.stable = work.stable == NULL ? 0 : work.stable->number;
        work.deployment.candidate = work.candidate == NULL ? 0 : work.candidate->number;
        work.deployment.waiting = work.waiting;
        write_work(p, &work, &was);
    }
    input->due(input->self, work.name, work.due_ms);
    return p->round.err;
}

static void look_at_names(struct planning *p)
{
    const struct rollout_input *input = p->round.input;
    for (size_t i = 0; i < input->name_count && p->round.err == ERR_OK; i++) {
        struct fleet_row row;
        enum err err = fleet_get_row(input->txn, FLEET_SERVICE, input->names[i], 0, &row);
        if (err == ERR_NOT_FOUND) {
            input->due(input->self, input->names[i], 0);
        } else if (err == ERR_OK) {
            rollout_note(&p->round, look_at_service(p, &row));
        } else {
            rollout_note(&p->round, err);
        }
    }
}

/* Adds a section that stops a warm standby to free its capacity. Does nothing if the standby's
 * service already has a section, because that service may have just rolled back to its standbys;
 * the service that needs the capacity retries later. */
static void write_giving_way(struct planning *p, struct rollout_warm *warm)
{
    for (const struct section *section = p->sections; section != NULL; section = section->next) {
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
        err = fleet_plan_section(row.name, row.service.revision, p->to);
    }
    if (err == ERR_OK) {
        err = fleet_append_row(&warm->row, p->to);
    }
    end_section(p, begin, err);
}

static enum err drop_if_left(void *context, const struct fleet_row *row)
{
    struct planning *p = context;
    if (!p->is_full && rollout_machine_of(&p->round, row->number) == NULL) {
        size_t begin = p->to->len;
        enum err err = fleet_plan_section(BYTES_LITERAL(""), 0, p->to);
        if (err == ERR_OK) {
            err = fleet_plan_delete_row(FLEET_NODE, row->number, p->to);
        }
        end_section(p, begin, err);
    }
    return p->round.err;
}

static void make_plan(struct planning *p)
{
    struct rollout_round *round = &p->round;
    struct table_txn *txn = round->input->txn;
    uint64_t plans = 0;
    if (!rollout_note(round, fleet_count_plans(txn, &plans)) ||
        !rollout_note(round, fleet_plan_begin(plans, p->to))) {
        return;
    }
    p->body = p->to->len;
    rollout_load_machines(round);
    rollout_note(round, fleet_each_row(txn, FLEET_NODE, BYTES_LITERAL(""), drop_if_left, p));
    if (round->input->names == NULL) {
        rollout_note(round,
                     fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), look_at_service, p));
    } else {
        look_at_names(p);
    }
    for (struct rollout_warm *warm = round->warm; warm != NULL && !p->is_full; warm = warm->next) {
        if (warm->gives_way) {
            write_giving_way(p, warm);
        }
    }
}

enum err rollout_plan(const struct rollout_input *input, struct buf *to)
{
    struct planning p = {.round = {.input = input}, .to = to, .begin = to->len};
    arena_init(&p.round.lasting, ROUND_CHUNK_BYTES, SIZE_MAX / 4);
    arena_init(&p.round.passing, ROUND_CHUNK_BYTES, SIZE_MAX / 4);
    buf_init(&p.round.text, ROUND_TEXT_MAX);
    make_plan(&p);
    if (p.round.err != ERR_OK || to->len == p.body) {
        to->len = p.begin;
    }
    buf_done(&p.round.text);
    arena_done(&p.round.passing);
    arena_done(&p.round.lasting);
    return p.round.err;
}
