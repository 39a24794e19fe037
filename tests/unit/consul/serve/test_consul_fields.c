/* Tests that no field or parameter of Consul's Go client (consul/api 1.35.0) that changes a result
 * is ignored: each one has its effect, or the request is rejected. */
#include "doors.h"

#include "loop_test.h"

#define REGISTER     "PUT /v1/agent/service/register "
#define CATALOG      "PUT /v1/catalog/register {\"Node\":\"far\",\"Address\":\"10.0.0.1\","
#define ROOT         "00000000-0000-0000-0000-0000000000aa"
#define SHOP         "00000000-0000-0000-0000-0000000000bb"
#define READER       "00000000-0000-0000-0000-0000000000cc"
#define READ_ONLY    "00000000-0000-0000-0000-000000000002"
#define AS_ROOT      "token=" ROOT
#define ONLY_DEFAULT "is not supported by Flotilla: use \"default\""

struct row {
    const char *request; /* "METHOD PATH" or "METHOD PATH BODY" */
    int status;
    const char *has;   /* a part of the response; NULL for any response */
    const char *lacks; /* for a GET: text that the response must not have; may be NULL */
};

static struct doors frontends;

static void expect_rows(const struct row *rows, size_t count)
{
    for (const struct row *row = rows; row < rows + count; row++) {
        doors_expect(&frontends, 0, row->request, row->status, row->has);
        if (row->lacks != NULL) {
            struct reply reply =
                doors_call(&frontends, 0, "GET", row->request + strlen("GET "), NULL);
            if (strstr(reply.body, row->lacks) != NULL) {
                fail_msg("%s has %s: %s", row->request, row->lacks, reply.body);
            }
            reply_done(&reply);
        }
    }
}

static int open_node(void **state)
{
    (void)state;
    doors_open(&frontends, 1);
    return 0;
}

static int close_node(void **state)
{
    (void)state;
    doors_close(&frontends);
    return 0;
}

/* clang-format off */
static const struct row PARAMETERS[] = {
    {"GET /v1/health/service/web?ns=a", 400, "\"ns\"", NULL},
    {"GET /v1/health/service/web?partition=a", 400, "\"partition\"", NULL},
    {"GET /v1/health/service/web?peer=a", 400, "\"peer\"", NULL},
    {"GET /v1/health/service/web?sameness-group=a", 400, "\"sameness-group\"", NULL},
    {"GET /v1/health/service/web?dc=a", 500, "No path to datacenter", NULL},
    {"DELETE /v1/operator/raft/peer?dc=a&id=1", 500, "No path to datacenter", NULL},
    {"POST /v1/operator/raft/transfer-leader?dc=a", 500, "No path to datacenter", NULL},
    {"GET /v1/operator/keyring?dc=a", 500, "No path to datacenter", NULL},
    {"GET /v1/operator/usage?partition=a", 400, "\"partition\"", NULL},
    {"GET /v1/agent/members?filter=Name==n1", 200, "\"build\":\"1.15.0:flotilla-0.0.1\"", NULL},
    {"GET /v1/agent/members?filter=Tags.role==node", 200, "[]", "n1"},
    {"GET /v1/agent/members?filter=Nome==n1", 500, "Failed to create", NULL},
    {"GET /v1/agent/members?segment=_all", 200, "n1", NULL},
    {"GET /v1/agent/members?segment=a", 400, "segment", NULL},
};

static const struct row BODIES[] = {
    {REGISTER "{\"Name\":\"a\",\"Namespace\":\"default\",\"Partition\":\"\",\"Ports\":null}", 200, "", NULL},
    {REGISTER "{\"Name\":\"b\",\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {REGISTER "{\"Name\":\"b\",\"partition\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {REGISTER "{\"Name\":\"b\",\"Ports\":[{\"Name\":\"p\",\"Port\":1,\"Default\":true}]}", 400, "Ports is not", NULL},
    {REGISTER "{\"Name\":\"b\",\"AI\":{\"Role\":\"x\"}}", 400, "AI is not", NULL},
    {"PUT /v1/agent/check/register {\"Name\":\"c\",\"TTL\":\"1h\",\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {CATALOG "\"Partition\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {CATALOG "\"Service\":{\"Service\":\"b\",\"PeerName\":\"x\"}}", 400, "PeerName is not", NULL},
    {CATALOG "\"Check\":{\"Name\":\"c\",\"Definition\":{\"SessionName\":\"x\"}}}", 400, "SessionName is not", NULL},
    {CATALOG "\"Check\":{\"Name\":\"c\",\"Definition\":{\"GRPC\":\"far:1\",\"GRPCUseTLS\":true}}}", 200, NULL, NULL},
    {"GET /v1/health/node/far", 200, "\"Definition\":{\"GRPC\":\"far:1\",\"GRPCUseTLS\":true}", NULL},
    {CATALOG "\"Check\":{\"Name\":\"c\",\"Definition\":{\"UDP\":\"far:1\"}}}", 200, NULL, NULL},
    {"GET /v1/health/node/far", 200, "\"Definition\":{\"UDP\":\"far:1\"}", NULL},
    {"PUT /v1/catalog/deregister {\"Node\":\"n1\",\"ServiceID\":\"a\",\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/txn [{\"KV\":{\"Verb\":\"delete-tree\",\"Namespace\":\"x\"}}]", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/txn [{\"Node\":{\"Verb\":\"delete\",\"Node\":{\"Node\":\"far\",\"Partition\":\"x\"}}}]", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/txn [{\"Service\":{\"Verb\":\"delete\",\"Node\":\"n1\",\"Service\":{\"ID\":\"a\",\"Namespace\":\"x\"}}}]", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/session/create {\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/session/create {\"ServiceChecks\":[{\"ID\":\"c\",\"Namespace\":\"x\"}]}", 400, ONLY_DEFAULT, NULL},
    {"POST /v1/query {\"Name\":\"q\",\"Service\":{\"Service\":\"a\",\"Namespace\":\"x\"}}", 400, ONLY_DEFAULT, NULL},
    {"POST /v1/query {\"Name\":\"q\",\"Service\":{\"Service\":\"a\",\"SamenessGroup\":\"x\"}}", 400, "peering", NULL},
    {"PUT /v1/coordinate/update {\"Node\":\"far\",\"Partition\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"GET /v1/catalog/services", 200, "\"a\"", "\"b\""},
};

static const struct row REGISTRATIONS[] = {
    {REGISTER "{\"Name\":\"r\",\"Check\":{\"HTTP\":null,\"Interval\":\"\",\"TLSSkipVerify\":false,\"Header\":{}}}", 200, "", NULL},
    {"GET /v1/health/checks/r", 200, "[]", NULL},
    {REGISTER "{\"Name\":\"r\",\"Check\":{\"TTL\":\"1h\",\"DeregisterCriticalServiceAfter\":\"87600h\"}}", 200, "", NULL},
    {"GET /v1/health/checks/r", 200, "8784h", NULL},
    {REGISTER "{\"Name\":\"r\",\"Check\":{\"HTTP\":\"HTTP://127.0.0.1:0/A b\",\"TCP\":\"127.0.0.1:0\",\"Interval\":\"1h\",\"Header\":{\"A\":null}}}", 200, "", NULL},
    {"GET /v1/health/checks/r", 200, "\"HTTP\":\"http://127.0.0.1:0/A%20b\"", "\"TCP\""},
    {"PUT /v1/agent/service/maintenance/r?enable=true", 200, "", NULL},
    {REGISTER "{\"Name\":\"r\",\"Tags\":[\"outside\"],\"EnableTagOverride\":true}", 200, "", NULL},
    {"PUT /v1/agent/service/register?replace-existing-checks&from-files {\"Name\":\"r\",\"Port\":7,\"Tags\":[\"file\"],\"EnableTagOverride\":true}", 200, "", NULL},
    {"GET /v1/health/checks/r", 200, "_service_maintenance:r", NULL},
    {"GET /v1/agent/service/r", 200, "\"Tags\":[\"outside\"],\"Meta\":{},\"Port\":7", NULL},
    {"PUT /v1/agent/service/register?replace-existing-checks=true {\"Name\":\"r\"}", 200, "", NULL},
    {"GET /v1/health/checks/r", 200, "[]", "maintenance"},
};

static const struct row ACLS[] = {
    {"PUT /v1/acl/bootstrap {\"BootstrapSecret\":\"" ROOT "\"}", 200, NULL, NULL},
    {"PUT /v1/acl/role?" AS_ROOT " {\"Name\":\"auditor\",\"Policies\":[{\"Name\":\"builtin/global-read-only\"}]}", 200, READ_ONLY, NULL},
    {"PUT /v1/acl/token?" AS_ROOT " {\"AccessorID\":\"" READER "\",\"SecretID\":\"" READER "\",\"Roles\":[{\"Name\":\"auditor\"}]}", 200, NULL, NULL},
    {"PUT /v1/acl/token?" AS_ROOT " {\"AccessorID\":\"" SHOP "\",\"SecretID\":\"" SHOP "\",\"ServiceIdentities\":[{\"ServiceName\":\"shop\"}]}", 200, NULL, NULL},
    {"GET /v1/acl/tokens?servicename=shop&" AS_ROOT, 200, SHOP, "global-management"},
    {"GET /v1/acl/tokens?servicename=mail&" AS_ROOT, 200, "[]", "AccessorID"},
    {"GET /v1/acl/tokens?servicename=shop&authmethod=a&" AS_ROOT, 400, "can only filter by one of", NULL},
    {"GET /v1/acl/tokens?policy=%zz&" AS_ROOT, 400, NULL, NULL},
    {"GET /v1/acl/tokens?authmethod-ns=a&" AS_ROOT, 400, NULL, NULL},
    {"GET /v1/acl/token/" READER "?expanded=true&" AS_ROOT, 200, "\"ExpandedPolicies\":[{\"ID\":\"" READ_ONLY, NULL},
    {"GET /v1/acl/token/" READER "?expanded=true&" AS_ROOT, 200, "\"ExpandedRoles\":[{", NULL},
    {"GET /v1/acl/token/self?expanded=true&token=" SHOP, 200, SHOP, "Expanded"},
    {"PUT /v1/acl/token?" AS_ROOT " {\"Name\":\"x\"}", 400, "Name is not", NULL},
    {"PUT /v1/acl/token?" AS_ROOT " {\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/acl/token/" SHOP "?" AS_ROOT " {\"SecretID\":\"" READER "\"}", 400, "Cannot change the SecretID", NULL},
    {"PUT /v1/acl/token/" SHOP "?" AS_ROOT " {\"ExpirationTTL\":\"1h\"}", 400, "Cannot change the expiration", NULL},
    {"PUT /v1/acl/token/" SHOP "?" AS_ROOT " {\"ExpirationTime\":\"2099-01-01T00:00:00Z\"}", 400, "Cannot change the expiration", NULL},
    {"PUT /v1/acl/token/" SHOP "?" AS_ROOT " {\"SecretID\":\"<hidden>\"}", 200, NULL, NULL},
    {"PUT /v1/acl/token/" SHOP "?" AS_ROOT " {\"SecretID\":\"" SHOP "\"}", 200, NULL, NULL},
    {"PUT /v1/acl/policy?" AS_ROOT " {\"Name\":\"p\",\"Partition\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/acl/role?" AS_ROOT " {\"Name\":\"p\",\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/acl/auth-method?" AS_ROOT " {\"Name\":\"m\",\"Namespace\":\"x\"}", 400, ONLY_DEFAULT, NULL},
    {"PUT /v1/acl/auth-method?" AS_ROOT " {\"Name\":\"m\",\"TokenNameFormat\":\"x\"}", 400, "TokenNameFormat is not", NULL},
    {"PUT /v1/acl/binding-rule?" AS_ROOT " {\"AuthMethod\":\"m\",\"Partition\":\"x\"}", 400, ONLY_DEFAULT, NULL},

    /* The policy builtin/global-read-only. */
    {"GET /v1/acl/policies?token=" READER, 200, "builtin/global-read-only", NULL},
    {"GET /v1/acl/policy/name/builtin%2Fglobal-read-only?token=" READER, 200, "key_prefix", NULL},
    {"GET /v1/kv/a?token=" READER, 404, NULL, NULL},
    {"PUT /v1/kv/a?token=" READER " 1", 403, NULL, NULL},
    {"DELETE /v1/acl/policy/" READ_ONLY "?" AS_ROOT, 403, "cannot be changed", NULL},

    /* An external monitor needs the whole definition of a check that it may write. */
    {"PUT /v1/catalog/register?" AS_ROOT " {\"Node\":\"far\",\"SkipNodeUpdate\":true,\"Check\":{\"Name\":\"c\",\"Definition\":{\"HTTP\":\"http://far/?key=k1\",\"Header\":{\"Authorization\":[\"k2\"]},\"Body\":\"k3\"}}}", 200, NULL, NULL},
    {"GET /v1/health/node/far?" AS_ROOT, 200, "key=k1", "hidden"},
    {"GET /v1/health/node/far?token=" READER, 200, "key=hidden", "k2"},
};

/* clang-format on */

static void query_parameters_are_applied_or_rejected(void **state)
{
    (void)state;
    expect_rows(PARAMETERS, COUNT_OF(PARAMETERS));
}

static void body_fields_are_applied_or_rejected(void **state)
{
    (void)state;
    expect_rows(BODIES, COUNT_OF(BODIES));
}

static void registrations_have_the_result_that_they_have_in_consul(void **state)
{
    (void)state;
    expect_rows(REGISTRATIONS, COUNT_OF(REGISTRATIONS));
}

static void acl_fields_are_applied_or_rejected(void **state)
{
    (void)state;
    expect_rows(ACLS, COUNT_OF(ACLS));
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(query_parameters_are_applied_or_rejected),
        cmocka_unit_test(body_fields_are_applied_or_rejected),
        cmocka_unit_test(registrations_have_the_result_that_they_have_in_consul),
        cmocka_unit_test(acl_fields_are_applied_or_rejected), /* last, because it enables ACLs */
    };
    return cmocka_run_group_tests(tests, open_node, close_node);
}
