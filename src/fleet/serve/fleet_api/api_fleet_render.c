/* Renders the fleet's table rows as JSON, with a summary of each service's state. */
#include "access/access.h"
#include "artifact/artifact.h"
#include "clk/clk_now.h"
#include "fleet/fleet_project.h"
#include "fleet_api/api_fleet.h"
#include "level/level.h"
#include "lifecycle/lifecycle_worker.h"
#include "load_report/load_report_usage.h"
#include "manifest/manifest_database.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_show.h"
#include "member/member.h"
#include "rollout/rollout_stray.h"
#include "runtimes/runtimes.h"
#include "text/text.h"

#include <sys/utsname.h>

/* State for iterating over the fleet's rows while rendering them. A row that the planner or a node
 * has not written yet is all zeroes. */
struct render_context {
    struct api_fleet_render_params page;
    struct arena arena;
    struct manifest manifest; /* the most recently loaded manifest */
    struct fleet_row service;
    struct fleet_row deployment;
    uint32_t alive; /* number of the service's instances that are alive */
    uint32_t ready;
    uint32_t completed;
    uint32_t failing;
    uint32_t outdated;
    uint64_t restarts;
};

static enum err get_row_or_zero(struct table_txn *txn, enum fleet_row_kind kind, struct bytes name,
                                uint32_t number, struct fleet_row *ret_row)
{
    enum err err = fleet_get_row(txn, kind, name, number, ret_row);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static void load_manifest_to_render(struct render_context *s, const struct fleet_release *release)
{
    const char *reason = NULL;
    arena_reset(&s->arena);
    if (manifest_load(release->manifest, &s->arena, &s->manifest, &reason) != ERR_OK) {
        s->manifest = (struct manifest){.exclusive = false};
    }
}

void api_fleet_render_time(struct json_out *out, const char *key, clk_ms time_ms)
{
    char text[25];
    text_utc(clk_meta_date(time_ms), text);
    json_out_key(out, key);
    if (time_ms > 0) {
        json_out_str(out, text);
    } else {
        json_out_null(out);
    }
}

void api_fleet_render_hash(struct json_out *out, const char *key, struct bytes hash)
{
    struct artifact_hash copy;
    char text[ARTIFACT_NAME_MAX] = "";
    if (hash.len == sizeof(copy.bytes)) {
        memcpy(copy.bytes, hash.data, hash.len);
        (void)artifact_format_name(&copy, text);
    }
    json_out_field_str(out, key, text);
}

/* Writes the rows of one `kind` that belong to the page's service, as a JSON array in the field
 * `key`. */
static enum err render_fleet_rows(struct render_context *s, const char *key,
                                  enum fleet_row_kind kind, fleet_visit_fn *visit)
{
    json_out_field_array(s->page.out, key);
    TRY(fleet_each_row(s->page.txn, kind, s->page.name, visit, s));
    json_out_array_end(s->page.out);
    return ERR_OK;
}

/* ---- instances ------------------------------------------------------------------------------- */

struct instance_status {
    struct fleet_row report; /* its `created_index` is 0 until the node has reported */
    struct member member;
    /* The instance has or will have a process. False if it has ended or was abandoned with its
     * node. */
    bool alive;
};

static enum err read_instance_status(struct table_txn *txn, const struct fleet_row *row,
                                     struct instance_status *ret_status)
{
    ret_status->member = (struct member){.state = MEMBER_LEFT};
    enum err err = member_get(txn, row->instance.node, &ret_status->member);
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = get_row_or_zero(txn, FLEET_REPORT, row->name, row->number, &ret_status->report);
    }
    ret_status->alive =
        err == ERR_OK && !fleet_state_is_final(ret_status->report.report.state) &&
        (row->instance.desired != FLEET_GONE || ret_status->member.state == MEMBER_ALIVE);
    return err;
}

static void render_paths(struct json_out *out, const char *key, struct bytes list)
{
    json_out_field_array(out, key);
    for (struct bytes path; rollout_stray_next(&list, &path);) {
        json_out_bytes(out, path);
    }
    json_out_array_end(out);
}

static void render_instance_report(struct json_out *out, const struct fleet_instance *instance,
                                   const struct fleet_instance_report *report)
{
    json_out_field_str(out, "state",
                       report->created_index > 0 ? FLEET_STATE_NAMES[report->state] : "placed");
    api_fleet_render_time(out, "since",
                          report->created_index > 0 ? report->state_ms : instance->desired_ms);
    json_out_field_bool(out, "routed", report->routed);
    json_out_field_u64(out, "pid", report->pid);
    json_out_field_bytes(out, "address", report->address);
    json_out_field_u64(out, "restarts", report->restarts);
    json_out_field_str(out, "cause",
                       report->cause != FLEET_NOT_ENDED ? FLEET_CAUSE_NAMES[report->cause] : "");
    json_out_field_u64(out, "exit_code", report->exit_code);
    json_out_field_bytes(out, "text", report->text);
    if (report->stray_databases.len + report->stray_files.len > 0) {
        render_paths(out, "databases_outside_volumes", report->stray_databases);
        render_paths(out, "files_outside_volumes", report->stray_files);
        json_out_field_bytes(out, "captured_volume", report->captured_volume);
    }
}

static void render_instance_usage(const struct api_fleet_render_params *page,
                                  const struct fleet_row *row)
{
    struct instance_usage usage;
    if (load_report_usage_of_instance(page->usage, row->instance.node, row->name, row->number,
                                      &usage)) {
        json_out_field_object(page->out, "usage");
        json_out_field_double(page->out, "cpu", (double)usage.cpu / 1000);
        json_out_field_u64(page->out, "memory", usage.memory);
        json_out_field_u64(page->out, "disk", usage.disk);
        json_out_object_end(page->out);
    }
}

/* Writes one instance as JSON if it belongs on the page. The page of a job run shows that run's
 * instances. Other pages show all instances except job tasks that are no longer alive. */
static enum err render_fleet_instance(void *context, const struct fleet_row *row)
{
    struct render_context *s = context;
    struct json_out *out = s->page.out;
    const struct fleet_instance *instance = &row->instance;
    const bool is_task = instance->role == FLEET_TASK;
    struct instance_status status;
    char id[FLEET_ID_MAX];
    TRY(read_instance_status(s->page.txn, row, &status));
    if (s->page.number > 0 ? instance->run != s->page.number : is_task && !status.alive) {
        return ERR_OK;
    }
    json_out_object(out);
    json_out_field_bytes(out, "id", fleet_instance_id(row->name, row->number, id));
    json_out_field_str(out, "role", fleet_role_name(instance->role, instance->task));
    json_out_field_u64(out, "release", instance->release);
    if (is_task) {
        json_out_field_u64(out, "run", instance->run);
        json_out_field_u64(out, "task", instance->task);
    }
    json_out_field_bytes(out, "node", status.member.name);
    json_out_field_u64(out, "node_id", instance->node);
    json_out_field_str(out, "node_state", member_state_name(status.member.state));
    json_out_field_str(out, "wish", FLEET_DESIRED_STATE_NAMES[instance->desired]);
    json_out_field_bool(out, "alive", status.alive);
    render_instance_report(out, instance, &status.report.report);
    if (status.alive) {
        render_instance_usage(&s->page, row);
    }
    json_out_object_end(out);
    return ERR_OK;
}

static enum err add_instance_to_state_counts(void *context, const struct fleet_row *row)
{
    struct render_context *s = context;
    struct instance_status status;
    const struct fleet_instance_report *report = &status.report.report;
    TRY(read_instance_status(s->page.txn, row, &status));
    s->alive += status.alive;
    if (row->instance.role == FLEET_SERVER) {
        const bool serves = row->instance.desired == FLEET_SERVING;
        s->ready += serves && report->state == FLEET_READY && status.member.state == MEMBER_ALIVE &&
                    (report->routed || report->address.len == 0);
        s->completed += serves && lifecycle_has_completed(report) &&
                        row->instance.created_index >= s->service.service.restarted;
        s->outdated += status.alive && row->instance.desired != FLEET_HIDDEN &&
                       row->instance.created_index < s->service.service.restarted;
        s->restarts += row->instance.desired != FLEET_GONE ? report->restarts : 0;
        s->failing += row->instance.desired != FLEET_GONE &&
                      (report->state == FLEET_UNREADY || report->state == FLEET_BACKING_OFF ||
                       report->state == FLEET_GIVEN_UP ||
                       (report->state == FLEET_STARTING && report->restarts > 0));
    }
    return ERR_OK;
}

/* ---- releases and runs ----------------------------------------------------------------------- */

/* Writes the fields `image`, `image_digest` and `image_id` if the release runs a container. */
static void render_release_image(struct json_out *out, struct bytes manifest, bool hides_id)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    for (struct reader r = reader_of(manifest); shape_next(&MANIFEST_SHAPE, &r, &field, &value);) {
        struct reader blobs = reader_of(value);
        if (field->at == offsetof(struct manifest, image)) {
            json_out_field_bytes(out, "image", value);
        } else if (field->at == offsetof(struct manifest, image_digest)) {
            json_out_field_bytes(out, "image_digest", value);
        } else if (field->at == offsetof(struct manifest, image_blobs) && !hides_id) {
            json_out_field_bytes(out, "image_id", read_blob(&blobs, value.len));
        }
    }
}

static void render_release_fields(const struct api_fleet_render_params *page,
                                  const struct fleet_row *row)
{
    struct json_out *out = page->out;
    const struct fleet_release *release = &row->release;
    json_out_field_u64(out, "number", row->number);
    json_out_field_str(out, "phase", FLEET_PHASE_NAMES[release->phase]);
    json_out_field_bool(out, "ended", fleet_phase_is_final(release->phase));
    api_fleet_render_time(out, "since", release->phase_ms);
    json_out_field_bytes(out, "reason", release->reason);
    json_out_field_u64(out, "again", release->repeats);
    json_out_field_bytes(out, "who", release->who);
    api_fleet_render_time(out, "made", release->created_ms);
    api_fleet_render_hash(out, "hash", release->hash);
    api_fleet_render_hash(out, "artifact",
                          page->hides_artifacts ? BYTES_LITERAL("") : release->artifact);
    render_release_image(out, release->manifest, page->hides_artifacts);
}

static void render_run_fields(struct json_out *out, const struct fleet_row *row)
{
    json_out_field_u64(out, "number", row->number);
    json_out_field_str(out, "state", FLEET_RUN_STATE_NAMES[row->run.state]);
    json_out_field_bool(out, "ended", row->run.state >= FLEET_RUN_DONE);
    api_fleet_render_time(out, "since", row->run.state_ms);
    json_out_field_bytes(out, "reason", row->run.reason);
    json_out_field_u64(out, "release", row->run.release);
    json_out_field_u64(out, "tasks", row->run.tasks);
    json_out_field_bytes(out, "who", row->run.who);
    api_fleet_render_time(out, "made", row->run.created_ms);
}

static enum err render_release_or_run(void *context, const struct fleet_row *row)
{
    const struct api_fleet_render_params *page = &((const struct render_context *)context)->page;
    struct json_out *out = page->out;
    json_out_object(out);
    if (row->kind == FLEET_RELEASE) {
        render_release_fields(page, row);
    } else {
        render_run_fields(out, row);
    }
    json_out_object_end(out);
    return ERR_OK;
}

/* ---- services -------------------------------------------------------------------------------- */

/* Returns the service's desired number of instances, even before the planner has set a count. */
static uint32_t desired_instance_count(const struct render_context *s)
{
    const struct fleet_service_desired_state *service = &s->service.service;
    const uint32_t count = s->deployment.deployment.count;
    if (service->stopped || s->manifest.job.given) {
        return 0;
    }
    if (s->manifest.sidecar_of.len > 0) {
        return count;
    }
    const bool is_planned = count > 0 || s->deployment.deployment.stable == 0;
    return service->pinned ? service->count : is_planned ? count : s->manifest.scale.min;
}

static const char *state_of_service(const struct render_context *s, uint32_t phase)
{
    const struct fleet_service_desired_state *service = &s->service.service;
    if (service->stopped) {
        return service->removed ? "removing" : "stopped";
    }
    if (phase < FLEET_WATCHING) {
        return "deploying";
    }
    if (phase > FLEET_STABLE && s->deployment.deployment.stable == 0) {
        return "failed";
    }
    if (s->completed > 0 && s->completed >= desired_instance_count(s)) {
        return "completed";
    }
    if (s->ready + s->completed < desired_instance_count(s)) {
        return s->ready > 0 ? "degraded" : "down";
    }
    if (s->manifest.job.given) {
        return s->alive > 0 ? "running" : "idle";
    }
    return desired_instance_count(s) > 0 ? "running" : service->pinned ? "idle" : "sleeping";
}

static const char *problem_of_service(const struct render_context *s, uint32_t phase,
                                      const struct fleet_job_run *run)
{
    if (s->service.service.stopped) {
        return "";
    }
    if (s->deployment.deployment.waiting.len > 0) {
        return "waiting";
    }
    if (s->failing > 0) {
        return "failing";
    }
    if (phase == FLEET_FAILED || phase == FLEET_ROLLED_BACK) {
        return "release_failed";
    }
    return run->state == FLEET_RUN_FAILED ? "run_failed" : "";
}

static void render_deployment_fields(const struct render_context *s)
{
    const struct fleet_rollout_state *deployment = &s->deployment.deployment;
    struct json_out *out = s->page.out;
    json_out_field_u64(out, "count", desired_instance_count(s));
    json_out_field_u64(out, "ready", s->ready);
    json_out_field_u64(out, "completed", s->completed);
    json_out_field_u64(out, "alive", s->alive);
    json_out_field_u64(out, "outdated", s->outdated);
    json_out_field_u64(out, "restarts", s->restarts);
    json_out_field_bool(out, "pinned", s->service.service.pinned);
    json_out_field_u64(out, "min", s->manifest.scale.min);
    json_out_field_u64(out, "max", s->manifest.scale.max);
    json_out_field_bytes(out, "count_reason", deployment->count_reason);
    api_fleet_render_time(out, "count_since", deployment->count_ms);
    json_out_field_u64(out, "stable", deployment->stable);
    json_out_field_u64(out, "candidate", deployment->candidate);
    json_out_field_u64(out, "weighted", deployment->weighted);
    json_out_field_double(out, "share", deployment->share / 1000.0);
    json_out_field_bytes(out, "waiting", deployment->waiting);
}

/* Writes the rollout progress of the newest release: its canary step, and the earliest time at
 * which that step or the monitoring period ends. */
static void render_rollout_progress(const struct render_context *s,
                                    const struct fleet_release *newest)
{
    const struct fleet_rollout_state *deployment = &s->deployment.deployment;
    struct manifest_canary_step step = {0, 0};
    uint32_t steps = 0;
    while (manifest_canary_step_at(&s->manifest, steps, &step)) {
        steps++;
    }
    const bool in_step = newest->phase == FLEET_CANARY &&
                         manifest_canary_step_at(&s->manifest, deployment->step, &step);
    const clk_ns hold = in_step ? step.hold : s->manifest.rollout.watch;
    const bool is_timed = (in_step || newest->phase == FLEET_WATCHING) && deployment->step_ms > 0;
    json_out_field_u64(s->page.out, "step", in_step ? deployment->step + 1 : 0);
    json_out_field_u64(s->page.out, "steps", steps);
    api_fleet_render_time(s->page.out, "until",
                          is_timed ? deployment->step_ms + hold / CLK_MS(1) : 0);
}

/* Writes nothing for a service without a project. */
static enum err render_membership(const struct render_context *s, struct bytes name)
{
    struct fleet_membership membership;
    TRY(fleet_get_membership(s->page.txn, name, &membership));
    if (membership.project.len > 0) {
        json_out_field_bytes(s->page.out, "project", membership.project);
        json_out_field_bytes(s->page.out, "short_name", membership.short_name);
        json_out_field_bool(s->page.out, "adopted", membership.is_adopted);
        json_out_field_bool(s->page.out, "isolated", membership.is_isolated);
        json_out_field_bytes(s->page.out, "environment", membership.environment);
    }
    return ERR_OK;
}

static void render_published_ports(const struct render_context *s)
{
    if (s->manifest.publish.count == 0) {
        return;
    }
    json_out_field_array(s->page.out, "publish");
    for (uint32_t i = 0; i < s->manifest.publish.count; i++) {
        json_out_bytes(s->page.out, s->manifest.publish.at[i].name);
    }
    json_out_array_end(s->page.out);
}

/* Writes the name that a database's server has in its service file. */
static void render_database_name(const struct render_context *s)
{
    const struct manifest *manifest = &s->manifest;
    const struct bytes group = manifest->place.replica_group;
    if (bytes_has_prefix(manifest->backup.restore, BYTES_LITERAL(MANIFEST_RECIPE_COMMAND))) {
        json_out_field_bytes(s->page.out, "database",
                             group.len > 0 ? group : manifest_short_name(manifest));
    }
}

static const char *workload_of(const struct manifest *manifest)
{
    if (manifest->job.given) {
        return "job";
    }
    if (manifest->site.given) {
        return "site";
    }
    return manifest->listen == MANIFEST_LISTEN_NONE ? "worker" : "service";
}

static void render_referenced_service(void *out, struct bytes service)
{
    json_out_bytes(out, service);
}

static void render_dependencies(const struct render_context *s)
{
    const struct manifest *manifest = &s->manifest;
    struct json_out *out = s->page.out;
    json_out_field_array(out, "needs");
    for (uint32_t i = 0; i < manifest->needs.count; i++) {
        json_out_bytes(out, manifest->needs.at[i].name);
    }
    json_out_array_end(out);
    if (manifest->project_names.count > 0) {
        json_out_field_array(out, "env_hosts");
        for (uint32_t i = 0; i < manifest->env.count; i++) {
            manifest_find_service_hosts(manifest, &manifest->env.at[i], render_referenced_service,
                                        out);
        }
        json_out_array_end(out);
    }
}

static enum err render_service_summary(struct render_context *s, const struct fleet_row *service)
{
    struct table_txn *txn = s->page.txn;
    struct json_out *out = s->page.out;
    const struct bytes name = service->name;
    struct fleet_row newest;
    struct fleet_row run;
    s->service = *service;
    s->alive = s->ready = s->completed = s->failing = s->outdated = 0;
    s->restarts = 0;
    TRY(get_row_or_zero(txn, FLEET_DEPLOYMENT, name, 0, &s->deployment));
    TRY(get_row_or_zero(txn, FLEET_RELEASE, name, service->service.last_release, &newest));
    TRY(get_row_or_zero(txn, FLEET_RUN, name, service->service.last_run, &run));
    TRY(fleet_each_row(txn, FLEET_INSTANCE, name, add_instance_to_state_counts, s));
    load_manifest_to_render(s, &newest.release);
    json_out_field_bytes(out, "name", name);
    TRY(render_membership(s, name));
    json_out_field_str(out, "kind", s->manifest.job.given ? "job" : "service");
    json_out_field_u64(out, "edition", manifest_is_second_edition(&s->manifest) ? 2 : 1);
    json_out_field_str(out, "workload", workload_of(&s->manifest));
    json_out_field_str(out, "state", state_of_service(s, newest.release.phase));
    json_out_field_str(out, "problem", problem_of_service(s, newest.release.phase, &run.run));
    render_deployment_fields(s);
    render_rollout_progress(s, &newest.release);
    render_published_ports(s);
    render_dependencies(s);
    render_database_name(s);
    json_out_field_bytes(out, "schedule", s->manifest.job.schedule);
    json_out_field_bytes(out, "timezone", s->manifest.job.timezone);
    json_out_key(out, "release");
    enum err err = render_release_or_run(s, &newest);
    if (err == ERR_OK && run.run.created_ms > 0) {
        json_out_key(out, "run");
        err = render_release_or_run(s, &run);
    }
    return err;
}

static enum err render_listed_service(void *context, const struct fleet_row *row)
{
    struct render_context *s = context;
    if (!api_fleet_page_shows_service(&s->page, row->name)) {
        return ERR_OK;
    }
    if (s->page.project.len > 0) {
        struct fleet_membership membership;
        TRY(fleet_get_membership(s->page.txn, row->name, &membership));
        if (!bytes_eq(membership.project, s->page.project)) {
            return ERR_OK;
        }
    }
    json_out_object(s->page.out);
    s->page.name = row->name;
    TRY(render_service_summary(s, row));
    if (s->page.instances) {
        TRY(render_fleet_rows(s, "instances", FLEET_INSTANCE, render_fleet_instance));
    }
    json_out_object_end(s->page.out);
    return ERR_OK;
}

static void init_render_context(struct render_context *s,
                                const struct api_fleet_render_params *page)
{
    *s = (struct render_context){.page = *page};
    manifest_arena_init(&s->arena);
}

enum err api_fleet_render_services(const struct api_fleet_render_params *page)
{
    struct render_context s;
    init_render_context(&s, page);
    enum err err = render_fleet_rows(&s, "services", FLEET_SERVICE, render_listed_service);
    arena_done(&s.arena);
    return err;
}

/* Writes the limits of one instance of the stable release, or else of the newest. */
static enum err render_instance_limits(struct render_context *s)
{
    struct json_out *out = s->page.out;
    struct fleet_row release;
    const uint32_t stable = s->deployment.deployment.stable;
    const uint32_t number = stable > 0 ? stable : s->service.service.last_release;
    TRY(get_row_or_zero(s->page.txn, FLEET_RELEASE, s->page.name, number, &release));
    load_manifest_to_render(s, &release.release);
    json_out_field_object(out, "limit");
    json_out_field_u64(out, "release", number);
    json_out_field_double(out, "cpu", s->manifest.limit.cpu / 1000.0);
    json_out_field_double(out, "cpu_max", s->manifest.limit.cpu_max / 1000.0);
    json_out_field_u64(out, "memory", s->manifest.limit.memory);
    json_out_field_u64(out, "disk", s->manifest.limit.disk);
    json_out_object_end(out);
    return ERR_OK;
}

static enum err render_service_details(struct render_context *s)
{
    struct fleet_row row;
    TRY(fleet_get_row(s->page.txn, FLEET_SERVICE, s->page.name, 0, &row));
    TRY(render_service_summary(s, &row));
    TRY(api_fleet_render_anonymous_fields(&s->page, &s->manifest));
    TRY(render_instance_limits(s));
    TRY(render_fleet_rows(s, "releases", FLEET_RELEASE, render_release_or_run));
    TRY(render_fleet_rows(s, "instances", FLEET_INSTANCE, render_fleet_instance));
    return render_fleet_rows(s, "runs", FLEET_RUN, render_release_or_run);
}

enum err api_fleet_render_service(const struct api_fleet_render_params *page)
{
    struct render_context s;
    init_render_context(&s, page);
    json_out_field_bool(page->out, "may_deploy", page->may_deploy);
    const enum err err = render_service_details(&s);
    arena_done(&s.arena);
    return err;
}

/* Writes the loaded manifest. Hidden values are compared with those in `other`. A cluster
 * without ACLs has no viewers, and hides only the variables. */
static enum err render_service_file(struct render_context *s, const struct manifest *other)
{
    struct access_state acls;
    uint32_t level = 0;
    TRY(access_state_get(s->page.txn, &acls));
    TRY(level_read_active(s->page.txn, &level));
    /* Clients deploy this file again, and the cluster would reject the keys of a later level. The
     * keys of level 4 have always been listed. */
    level = level > LEVEL_FOURTH ? level : LEVEL_FOURTH;
    return s->page.may_deploy
               ? manifest_show_up_to_level(&s->manifest, level, s->page.out)
               : manifest_show_hidden(&s->manifest, other, acls.on, level, s->page.out);
}

enum err api_fleet_render_file(const struct api_fleet_render_params *page, struct bytes manifest,
                               struct bytes other)
{
    struct render_context s;
    struct render_context against;
    init_render_context(&against, page);
    load_manifest_to_render(&against, &(struct fleet_release){.manifest = other});
    init_render_context(&s, page);
    load_manifest_to_render(&s, &(struct fleet_release){.manifest = manifest});
    s.manifest.image_blobs.count = page->hides_artifacts ? 0 : s.manifest.image_blobs.count;
    json_out_key(page->out, "file");
    const enum err err = render_service_file(&s, &against.manifest);
    arena_done(&against.arena);
    arena_done(&s.arena);
    return err;
}

enum err api_fleet_render_release(const struct api_fleet_render_params *page)
{
    struct fleet_row row;
    struct fleet_row other;
    TRY(fleet_get_row(page->txn, FLEET_RELEASE, page->name, page->number, &row));
    TRY(fleet_get_row(page->txn, FLEET_RELEASE, page->name,
                      page->against > 0 ? page->against : page->number, &other));
    render_release_fields(page, &row);
    return api_fleet_render_file(page, row.release.manifest, other.release.manifest);
}

/* Writes the arguments of the page's run. Like environment values, they are hidden from callers
 * that may not deploy. */
static enum err render_run_arguments(const struct api_fleet_render_params *page)
{
    struct fleet_row row;
    TRY(get_row_or_zero(page->txn, FLEET_ARGUMENTS, page->name, page->number, &row));
    json_out_field_array(page->out, "args");
    for (struct bytes rest = row.arguments; rest.len > 0;) {
        const size_t len = bytes_find(rest, 0);
        json_out_bytes(page->out,
                       page->may_deploy ? bytes_of(rest.data, len) : BYTES_LITERAL("***"));
        rest = bytes_from(rest, min_u64(len + 1, rest.len));
    }
    json_out_array_end(page->out);
    return ERR_OK;
}

enum err api_fleet_render_run(const struct api_fleet_render_params *page)
{
    struct render_context s = {.page = *page};
    struct fleet_row row;
    TRY(fleet_get_row(page->txn, FLEET_RUN, page->name, page->number, &row));
    render_run_fields(page->out, &row);
    TRY(render_run_arguments(page));
    enum err err = get_row_or_zero(page->txn, FLEET_DEPLOYMENT, page->name, 0, &row);
    json_out_field_bytes(page->out, "waiting", row.deployment.waiting);
    TRY(err);
    return render_fleet_rows(&s, "instances", FLEET_INSTANCE, render_fleet_instance);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

struct nodes_render_context {
    struct render_context s;
    struct fleet_row release; /* the release whose manifest is currently loaded */
    struct fleet_node_capacity taken[MEMBER_COUNT_MAX + 1];
};

static enum err add_reserved_resources(void *context, const struct fleet_row *row)
{
    struct nodes_render_context *all = context;
    struct table_txn *txn = all->s.page.txn;
    struct instance_status status;
    enum err err = read_instance_status(txn, row, &status);
    if (!status.alive || row->instance.node > MEMBER_COUNT_MAX) {
        return err;
    }
    if (all->release.number != row->instance.release || !bytes_eq(all->release.name, row->name)) {
        err = get_row_or_zero(txn, FLEET_RELEASE, row->name, row->instance.release, &all->release);
        load_manifest_to_render(&all->s, &all->release.release);
    }
    struct fleet_node_capacity *taken = &all->taken[row->instance.node];
    taken->instances++;
    taken->memory += all->s.manifest.limit.memory;
    taken->cpu += all->s.manifest.limit.cpu;
    return err;
}

static void render_resources(struct json_out *out, const char *key,
                             const struct fleet_node_capacity *resources)
{
    json_out_field_object(out, key);
    json_out_field_u64(out, "instances", resources->instances);
    json_out_field_u64(out, "memory", resources->memory);
    json_out_field_double(out, "cpu", resources->cpu / 1000.0);
    json_out_object_end(out);
}

static void render_node_usage(const struct api_fleet_render_params *page, raft_node_id node)
{
    struct machine_usage usage;
    if (load_report_usage_of_node(page->usage, node, &usage)) {
        json_out_field_object(page->out, "usage");
        json_out_field_double(page->out, "cpu", (double)usage.cpu / 1000);
        json_out_field_u64(page->out, "cores", usage.cores);
        json_out_field_u64(page->out, "memory", usage.memory);
        json_out_field_u64(page->out, "memory_total", usage.memory_total);
        json_out_object_end(page->out);
    }
}

static void render_warning_and_isolation_gap(struct json_out *out, struct bytes warning)
{
    const struct bytes sign = BYTES_LITERAL(FLEET_NOT_ISOLATED);
    const uint8_t *found =
        warning.len > 0 ? memmem(warning.data, warning.len, sign.data, sign.len) : NULL;
    const size_t at = found != NULL ? (size_t)(found - warning.data) : warning.len;
    json_out_field_bytes(out, "warning", bytes_of(warning.data, at));
    json_out_field_bytes(out, "not_isolated",
                         found != NULL ? bytes_from(warning, at + sign.len) : BYTES_LITERAL(""));
}

static enum err render_fleet_node(void *context, const struct member *member)
{
    const struct nodes_render_context *all = context;
    struct json_out *out = all->s.page.out;
    struct fleet_row row;
    enum err err =
        fleet_get_row(all->s.page.txn, FLEET_NODE, bytes_of(NULL, 0), member->node, &row);
    if ((err != ERR_OK && err != ERR_NOT_FOUND) || member_is_gone(member) ||
        member->node > MEMBER_COUNT_MAX) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    json_out_object(out);
    json_out_field_u64(out, "id", member->node);
    json_out_field_bytes(out, "name", member->name);
    json_out_field_str(out, "state", member_state_name(member->state));
    json_out_field_bool(out, "draining", row.node.draining);
    json_out_field_bytes(out, "labels", row.node.labels);
    json_out_field_bytes(out, "refusal", row.node.refusal);
    render_warning_and_isolation_gap(out, row.node.warning);
    if (err == ERR_OK) {
        render_resources(out, "offers", &row.node);
    }
    render_resources(out, "taken", &all->taken[member->node]);
    render_node_usage(&all->s.page, member->node);
    json_out_object_end(out);
    return ERR_OK;
}

enum err api_fleet_render_nodes(const struct api_fleet_render_params *page)
{
    struct nodes_render_context *all = mem_alloc(sizeof(*all));
    init_render_context(&all->s, page);
    struct utsname system = {.machine = ""};
    (void)uname(&system);
    json_out_field_str(page->out, "arch", system.machine);
    char runtimes[RUNTIMES_LABELS_MAX];
    runtimes_format_labels(runtimes);
    json_out_field_str(page->out, "runtimes", runtimes + strspn(runtimes, ","));
    json_out_field_array(page->out, "nodes");
    enum err err =
        fleet_each_row(page->txn, FLEET_INSTANCE, bytes_of(NULL, 0), add_reserved_resources, all);
    if (err == ERR_OK) {
        err = member_each(page->txn, render_fleet_node, all);
    }
    json_out_array_end(page->out);
    arena_done(&all->s.arena);
    mem_free(all);
    return err;
}
