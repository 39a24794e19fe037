/* Checks ACL requests against the limits of the cluster's feature level, and words the errors. */
#include "consul_acl/consul_acl.h"

#include "level/level.h"

void consul_acl_propose_command(struct web_write *write, enum err err, uint16_t kind,
                                struct buf *command)
{
    struct err_note note = {{0}};
    const uint32_t level = node_level(write->op.frontend->web->node);
    const enum err unfit =
        err == ERR_OK ? access_fit_command_to_feature_level(command, level, &note) : ERR_OK;
    if (unfit != ERR_OK) {
        web_refuse(write->op.frontend, write->op.request,
                   unfit == ERR_TOO_LARGE ? ERR_BAD_INPUT : unfit, "%s", note.text);
    } else {
        web_write_start(write, err, kind, buf_bytes(command));
    }
}

void consul_acl_reject_too_many_objects(struct web_write *write, enum access_object_kind kind)
{
    const uint32_t limit =
        access_max_objects_of_kind(kind, node_level(write->op.frontend->web->node));
    web_refuse(
        write->op.frontend, write->op.request, ERR_FULL,
        "cannot create the ACL %s: the cluster has reached its limit of %u; remove one first%s",
        consul_acl_kind_name(kind), limit,
        limit < access_max_objects_of_kind(kind, LEVEL_NEWEST)
            ? ", or raise the feature version to 4"
            : "");
}

bool consul_acl_reject_bad_cert_name(const struct web_ask *request, struct bytes name)
{
    if (name.len > ACCESS_NAME_MAX) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Invalid Token: CertificateName is too long: the limit is %d bytes",
                   ACCESS_NAME_MAX);
    }
    return name.len > ACCESS_NAME_MAX;
}

bool consul_initial_token_is_valid(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~') {
            return false;
        }
    }
    return text.len > 0 && text.len <= CONSUL_FIRST_TOKEN_MAX && !bytes_eq_str(text, "anonymous");
}
