/* Submits registry commands for HTTP requests, and adds the consistency header to responses. */
#include "web_registry/web_registry.h"

#include "web/web_access.h"

void web_set_consistency_header(struct web_frontend *frontend, struct http_request *request,
                                enum registry_mode mode)
{
    char *text = arena_alloc(request->arena, DISCOVERY_CONSISTENCY_MAX);
    if (text != NULL) {
        request->also =
            (struct http_field){DISCOVERY_CONSISTENCY_FIELD,
                                discovery_header_for_write(frontend->web->edge, mode, text)};
    }
}

void web_tell_consistency(const struct web_ask *request, const struct node_snapshot *snapshot,
                          struct bytes service)
{
    char *text = arena_alloc(request->http->arena, DISCOVERY_CONSISTENCY_MAX);
    if (text != NULL) {
        request->http->also = (struct http_field){
            DISCOVERY_CONSISTENCY_FIELD,
            discovery_consistency(request->frontend->web->edge, snapshot, service, text)};
    }
}

static void on_registry_write_done(struct discovery_pending_write *pending, enum err err,
                                   const struct node_result *result)
{
    struct web_write *write = &CONTAINER_OF(pending, struct web_registration, pending)->write;
    web_set_consistency_header(write->op.frontend, write->op.request, pending->mode);
    if (err != ERR_NO_LEADER) {
        web_write_end(write, err, result);
        return;
    }
    web_op_end(&write->op);
    /* Consul clients look for the first three words. */
    web_refuse(write->op.frontend, write->op.request, err,
               "No cluster leader: this is a CP write, and this node cannot reach a quorum");
}

static void cancel_registration(struct web_op *op)
{
    discovery_write_cancel(&CONTAINER_OF(op, struct web_registration, write.op)->pending);
}

bool web_may_write_service(const void *request, struct bytes service)
{
    return web_may(request, ACCESS_SERVICE, ACCESS_WRITE, service);
}

void web_registration_start(struct web_registration *registration, enum err err, uint16_t kind,
                            struct bytes body)
{
    struct web_write *write = &registration->write;
    write->is_change = write->is_registration = registry_is_of_clients(kind);
    if (err != ERR_OK || !write->is_registration) {
        web_write_start(write, err, kind, body);
        return;
    }
    write->op.cancel = cancel_registration;
    web_op_begin(&write->op);
    write->call = web_registrar(write->op.request);
    const struct web_ask request = {.frontend = write->op.frontend, .http = write->op.request};
    registration->pending = (struct discovery_pending_write){
        .done = on_registry_write_done, .may_write = web_may_write_service, .caller = &request};
    err = discovery_submit_write(write->op.frontend->web->edge, &write->call, kind, body,
                                 &registration->pending);
    registration->pending.caller = NULL;
    if (err != ERR_OK) {
        on_registry_write_done(&registration->pending, err, NULL);
    }
}
