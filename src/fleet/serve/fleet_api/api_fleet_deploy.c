/* Implements POST deploy, which takes a service file; ?artifact=HASH, ?force, ?adopt, ?dry-run,
 * ?upgrade-database. With ?stops-rival, a dry run assumes that the database's old server stops. */
#include "api/api_look.h"
#include "audit/audit.h"
#include "fleet_api/api_admission.h"
#include "manifest/manifest_show.h"
#include "web/web_owner.h"

/* State of one deploy request. Allocated by web_op_new. */
struct deploy_request {
    struct api_look job; /* must be the first member, because it begins with struct web_op */
    struct api_admission service;
    bool is_parsed;
    struct bytes project; /* of the file, once it is parsed */
    unsigned attempt;     /* 0 at first */
    enum admit_who admitted;
};

static enum err parse_and_validate_service_file(struct api_look *read_job, struct table_txn *txn)
{
    struct deploy_request *self = CONTAINER_OF(read_job, struct deploy_request, job);
    TRY(api_admission_parse(&self->service, read_job->ask.http->body, &read_job->note));
    self->is_parsed = true;
    self->project = self->service.manifest.project;
    /* Backups deploy temporary copies of a service, which a lock must not stop. */
    const struct manifest *m = &self->service.manifest;
    if (m->project.len > 0 && !self->service.dry && !m->backup.scratch &&
        m->backup.staged.count == 0) {
        TRY(api_projects_check_unlocked(txn, m->project, &read_job->note));
    }
    return api_admission_resolve(&self->service, txn, &read_job->note);
}

static void respond_to_dry_run(const struct deploy_request *self)
{
    const struct web_ask *request = &self->job.ask;
    struct json_out out;
    web_json_object_begin(request, &out);
    json_out_field_bytes(&out, "service", self->service.manifest.name);
    if (self->service.literal_variable.len > 0) {
        json_out_field_bytes(&out, "literal_variable", self->service.literal_variable);
    }
    api_fleet_render_warnings(&out, (const char *[]){self->service.loss.text}, 1);
    json_out_key(&out, "file");
    out.err = manifest_show(&self->service.manifest, &out);
    web_send_json_object(request, &out);
}

static void start_deploy(const struct web_ask *request, unsigned attempt);

static void on_release_rejected(struct web_write *write, const struct node_result *result)
{
    const struct deploy_request *self =
        CONTAINER_OF(write, struct fleet_write_request, write)->deploy;
    if (result->verdict.err == ERR_EXISTS && self->attempt < API_ADMISSION_RETRIES_MAX) {
        start_deploy(&self->job.ask, self->attempt + 1);
    } else {
        api_fleet_reject(write, result);
    }
}

static void propose_release(void *context)
{
    struct deploy_request *self = context;
    const struct web_ask *request = &self->job.ask;
    struct fleet_write_request *write =
        web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, API_FLEET_DEPLOY_BYTES_MAX);
        write->write.done = api_fleet_respond_to_write;
        write->write.refused = on_release_rejected;
        write->deploy = self;
        write->warnings[0] = self->service.warning.text;
        write->warnings[1] = self->service.loss.text;
        write->name = self->service.manifest.name;
        write->result_field = "release";
        write->before = self->service.newest;
        write->literal_variable = self->service.literal_variable;
        enum err err = admit_encode(self->admitted, &body);
        if (err == ERR_OK) {
            const bool force = web_flag(request, "force");
            err = self->service.scope.adopts && self->service.manifest.project.len > 0
                      ? fleet_adopt_encode(&self->service.release, force, &body)
                      : fleet_deploy_encode(&self->service.release, force, &body);
        }
        web_write_start(&write->write, err,
                        fleet_deploy_command_kind(self->service.release.manifest),
                        buf_bytes(&body));
        buf_done(&body);
    }
}

static void admit_release(struct api_look *read_job)
{
    struct deploy_request *self = CONTAINER_OF(read_job, struct deploy_request, job);
    const struct web_ask *request = &read_job->ask;
    if (self->is_parsed && api_fleet_guard_project(request, self->project)) {
        return;
    }
    if (read_job->err == ERR_IN_USE) {
        web_refuse_status(request->frontend, request->http, 409, "locked",
                          "nothing was changed, because %s", read_job->note.text);
        return;
    }
    if (read_job->err != ERR_OK) {
        web_refuse(request->frontend, request->http, read_job->err, "%s",
                   read_job->note.text[0] != '\0' ? read_job->note.text : err_text(read_job->err));
        return;
    }
    if (api_admission_reject(&self->service)) {
        return;
    }
    if (self->service.dry) {
        audit_omit_request(request->http);
        respond_to_dry_run(self);
        return;
    }
    audit_set_detail(request->http, self->service.manifest.name);
    api_database_check_version(request, &self->service.database, propose_release, self);
}

static void start_deploy(const struct web_ask *request, unsigned attempt)
{
    struct deploy_request *self = web_op_new(request->frontend, request->http, sizeof(*self));
    struct bytes name;
    if (self == NULL) {
        return;
    }
    struct api_admission *service = &self->service;
    if (web_param(request, "artifact", &name) &&
        api_admission_set_artifact(service, name, &self->job.note) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", self->job.note.text);
        return;
    }
    service->request = &self->job.ask;
    service->arena = request->http->arena;
    service->dry = web_flag(request, "dry-run");
    service->ignores_rivals = service->dry && web_flag(request, "stops-rival");
    service->scope.is_confined = web_is_confined_to_projects(request);
    service->scope.adopts = web_flag(request, "adopt") && !service->scope.is_confined;
    self->attempt = attempt;
    self->admitted = web_admitted_as(request);
    self->job.ask = *request;
    self->job.consistency = NODE_CONSISTENT;
    self->job.work = parse_and_validate_service_file;
    self->job.answer = admit_release;
    self->job.lasts = true;
    api_look_start(&self->job);
}

void api_fleet_deploy(const struct web_ask *request)
{
    start_deploy(request, 0);
}
