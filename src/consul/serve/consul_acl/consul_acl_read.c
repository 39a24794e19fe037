/* Handles the read requests of Consul's /v1/acl. Passes the other requests for a token, policy or
 * role to consul_acl_change.c.
 *
 * Source: Consul's HTTP API, "ACLs". */
#include "access/access_read_only.h"
#include "clk/clk_now.h"
#include "consul_acl/consul_acl.h"
#include "web/web_params.h"

/* ---- reading one object ---------------------------------------------------------------------- */

static void write_object(const struct consul_read *read, struct consul_view *view,
                         const struct access_object *object, enum consul_acl_detail_level detail)
{
    json_out_object(view->out);
    consul_acl_write_fields(view->out, view->txn, object, read->secret, detail);
    consul_acl_write_last_use(&read->ask, view->out, object);
    json_out_object_end(view->out);
}

static enum err render_acl_object(struct consul_read *read, struct consul_view *view)
{
    struct access_object object;
    struct access_id id;
    enum err err = ERR_NOT_FOUND;
    if (read->keys) {
        err = access_find_by_name_or_builtin(view->txn, read->acl_kind, read->ask.rest, &object);
    } else if (access_id_parse(read->ask.rest, &id)) {
        err = access_get_or_builtin(view->txn, read->acl_kind, &id, &object);
    }
    TRY(err);
    /* Any token may read itself, but only a reader of ACLs may see the rules. */
    if (object.kind == ACCESS_TOKEN && web_flag(&read->ask, "expanded") &&
        web_may(&read->ask, ACCESS_ACL, ACCESS_READ, bytes_of(NULL, 0))) {
        consul_acl_write_expanded_token(read, view, &object);
        return ERR_OK;
    }
    bool writes = web_may(&read->ask, ACCESS_ACL, ACCESS_WRITE, bytes_of(NULL, 0));
    write_object(read, view, &object, writes ? CONSUL_ACL_SECRETS : CONSUL_ACL_WHOLE);
    return ERR_OK;
}

static enum err acl_blocking_index(struct web_read *read, struct table_txn *txn,
                                   uint64_t *ret_index)
{
    (void)read;
    return apply_area_index(txn, APPLY_AREA_ACCESS, ret_index);
}

/* Also watches the linked object kinds, because a token shows the names of its roles, and tokens
 * and roles show the names of their policies. */
void consul_acl_watch_and_start_read(struct consul_read *read, bool by_id)
{
    static const uint8_t kinds[] = {ACCESS_POLICY, ACCESS_ROLE, ACCESS_TOKEN, ACCESS_METHOD,
                                    ACCESS_BINDING};
    size_t own = read->acl_kind == ACCESS_METHOD ? 3 : read->acl_kind == ACCESS_BINDING ? 4 : 0;
    for (; kinds[own] != read->acl_kind; own++) {
        consul_read_watch(read, TABLE_ACCESS, bytes_of(&kinds[own], 1), true);
    }
    if (by_id) {
        consul_read_watch_id(read, TABLE_ACCESS, kinds[own], read->ask.rest);
    } else {
        consul_read_watch(read, TABLE_ACCESS, bytes_of(&kinds[own], 1), true);
    }
    read->read.index = acl_blocking_index;
    consul_read_start(read);
}

static void start_acl_read(const struct web_ask *request, enum access_object_kind kind,
                           enum err (*render)(struct consul_read *read, struct consul_view *view),
                           bool is_name)
{
    struct consul_read *read = consul_acl_is_off(request) ? NULL : consul_read_new(request);
    if (read != NULL) {
        read->acl_kind = kind;
        read->keys = is_name;
        read->missing_is_denied = kind == ACCESS_TOKEN;
        read->render = render;
        read->missing = kind == ACCESS_TOKEN    ? "ACL not found: there is no token "
                        : kind == ACCESS_POLICY ? "ACL not found: there is no policy "
                        : kind == ACCESS_ROLE   ? "ACL not found: there is no role "
                        : kind == ACCESS_METHOD ? "ACL not found: there is no auth method "
                                                : "ACL not found: there is no binding rule ";
        if (render != render_acl_object) {
            consul_read_scans(read, TABLE_ACCESS);
        }
        consul_acl_watch_and_start_read(read, render == render_acl_object && !is_name);
    }
}

void consul_acl_respond_with_object(const struct web_ask *request, enum access_object_kind kind)
{
    start_acl_read(request, kind, render_acl_object, kind == ACCESS_METHOD);
}

static void get_or_change_acl_object(const struct web_ask *request, enum access_object_kind kind)
{
    bool reads =
        request->http->method == HTTP1_METHOD_GET || request->http->method == HTTP1_METHOD_HEAD;
    struct access_id id;
    if (!reads) {
        consul_acl_handle_write_request(request, kind);
    } else if (!consul_acl_is_off(request) && !access_id_parse(request->rest, &id)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Missing %s ID: a UUID is expected", consul_acl_kind_name(kind));
    } else if (web_asks(request)) {
        consul_acl_respond_with_object(request, kind);
    }
}

void consul_acl_token(const struct web_ask *request)
{
    get_or_change_acl_object(request, ACCESS_TOKEN);
}

void consul_acl_policy(const struct web_ask *request)
{
    get_or_change_acl_object(request, ACCESS_POLICY);
}

void consul_acl_role(const struct web_ask *request)
{
    get_or_change_acl_object(request, ACCESS_ROLE);
}

void consul_acl_policy_called(const struct web_ask *request)
{
    start_acl_read(request, ACCESS_POLICY, render_acl_object, true);
}

void consul_acl_role_called(const struct web_ask *request)
{
    start_acl_read(request, ACCESS_ROLE, render_acl_object, true);
}

/* Responds with the caller's own token. The response includes the secret, because the caller
 * presented it. */
void consul_acl_self(const struct web_ask *request)
{
    const struct access_holder *who = consul_acl_is_off(request) ? NULL : web_caller(request->http);
    struct consul_read *read = who == NULL ? NULL : consul_read_new(request);
    if (read != NULL) {
        struct bytes id = bytes_of_str(who->text);
        const uint8_t *copy = arena_dup(request->http->arena, id);
        read->ask.rest = bytes_of(copy, copy == NULL ? 0 : id.len);
        read->secret = web_request_token_secret(request->http);
        read->acl_kind = ACCESS_TOKEN;
        read->render = render_acl_object;
        read->missing = "ACL not found: there is no token ";
        read->missing_is_denied = true;
        consul_acl_watch_and_start_read(read, true);
    }
}

/* ---- lists ----------------------------------------------------------------------------------- */

struct acl_list_filter {
    struct consul_read *read;
    struct consul_view *view;
    struct bytes policy; /* list only tokens with this policy ID; empty for no filter */
    struct bytes role;
    /* list only tokens and binding rules of this auth method; empty for no filter */
    struct bytes method;
    struct bytes service; /* list only tokens with this service identity; empty for no filter */
};

static bool matches_service_filter(struct bytes grants, struct bytes service)
{
    bool matches = service.len == 0;
    for (struct access_grant grant; !matches && access_grant_next(&grants, &grant);) {
        matches = grant.kind == ACCESS_GRANT_SERVICE && bytes_eq_nocase(grant.text, service);
    }
    return matches;
}

static bool matches_grant_filter(struct bytes grants, enum access_grant_kind kind,
                                 struct bytes id_text)
{
    struct access_grant grant;
    struct access_id id;
    if (id_text.len == 0) {
        return true;
    }
    while (access_id_parse(id_text, &id) && access_grant_next(&grants, &grant)) {
        if (grant.kind == kind && bytes_eq(grant.text, bytes_of(id.bytes, sizeof(id.bytes)))) {
            return true;
        }
    }
    return false;
}

static enum err write_acl_object_if_matching(void *context, const struct access_object *object)
{
    const struct acl_list_filter *list = context;
    clk_ms now_ms = clk_cluster_ms();
    bool gone = object->expires_ms > 0 && object->expires_ms <= now_ms;
    bool of_method = list->method.len == 0 || bytes_eq_nocase(list->method, object->name);
    if (!gone && of_method && matches_service_filter(object->grants, list->service) &&
        matches_grant_filter(object->grants, ACCESS_GRANT_POLICY, list->policy) &&
        matches_grant_filter(object->grants, ACCESS_GRANT_ROLE, list->role)) {
        write_object(list->read, list->view, object, CONSUL_ACL_BRIEF);
    }
    return list->view->out->err;
}

static enum err render_acl_object_list(struct consul_read *read, struct consul_view *view)
{
    struct acl_list_filter list = {.read = read, .view = view};
    if (read->acl_kind == ACCESS_TOKEN || read->acl_kind == ACCESS_ROLE) {
        (void)web_param(&read->ask, "policy", &list.policy);
    }
    if (read->acl_kind == ACCESS_TOKEN || read->acl_kind == ACCESS_BINDING) {
        (void)web_param(&read->ask, "authmethod", &list.method);
    }
    if (read->acl_kind == ACCESS_TOKEN) {
        (void)web_param(&read->ask, "role", &list.role);
        (void)web_param(&read->ask, "servicename", &list.service);
    }
    if (consul_begins(read)) {
        json_out_array(view->out);
        if (read->acl_kind == ACCESS_POLICY) {
            TRY(access_visit_read_only(view->txn, write_acl_object_if_matching, &list));
        }
    }
    TRY(access_each(view->txn, read->acl_kind, write_acl_object_if_matching, &list));
    json_out_array_end(view->out);
    return ERR_OK;
}

/* Rejects a filter that cannot be decoded, since the list would otherwise have all objects. Returns
 * true if the request was rejected. */
static bool reject_bad_list_filter(const struct web_ask *request)
{
    static const char *const NAMES[] = {"policy", "role", "authmethod", "servicename"};
    size_t given = 0;
    struct bytes value = {NULL, 0};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        value.len = 0;
        if (!web_params_parse_text(request, NAMES[i], SIZE_MAX, &value)) {
            return true;
        }
        given += value.len > 0 ? 1 : 0;
    }
    /* Older versions combined the other filters, so only servicename must be alone. */
    if (value.len > 0 && given > 1) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "can only filter by one of policy, role, serviceName, or methodName at a time");
        return true;
    }
    return false;
}

static void start_acl_list(const struct web_ask *request, enum access_object_kind kind)
{
    if (!reject_bad_list_filter(request)) {
        start_acl_read(request, kind, render_acl_object_list, false);
    }
}

void consul_acl_tokens(const struct web_ask *request)
{
    start_acl_list(request, ACCESS_TOKEN);
}

void consul_acl_policies(const struct web_ask *request)
{
    start_acl_list(request, ACCESS_POLICY);
}

void consul_acl_roles(const struct web_ask *request)
{
    start_acl_list(request, ACCESS_ROLE);
}

void consul_acl_methods(const struct web_ask *request)
{
    start_acl_list(request, ACCESS_METHOD);
}

void consul_acl_bindings(const struct web_ask *request)
{
    start_acl_list(request, ACCESS_BINDING);
}

/* Reports that ACL replication is disabled, because there is only one data center. */
void consul_acl_replication(const struct web_ask *request)
{
    if (!consul_acl_is_off(request)) {
        web_answer_text(request, 200, "application/json",
                        "{\"Enabled\":false,\"Running\":false,\"SourceDatacenter\":\"\","
                        "\"ReplicationType\":\"\",\"ReplicatedIndex\":0,\"ReplicatedRoleIndex\":0,"
                        "\"ReplicatedTokenIndex\":0,\"LastSuccess\":\"0001-01-01T00:00:00Z\","
                        "\"LastError\":\"0001-01-01T00:00:00Z\"}");
    }
}
