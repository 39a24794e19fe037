/* Defines the policy builtin/global-read-only. */
#include "access/access_read_only.h"

const struct access_id ACCESS_READ_ONLY = {{[ACCESS_ID_BYTES - 1] = 2}};

/* There is no rule for subjects, because a subscriber can take messages from other subscribers. */
static const char RULES[] = "acl = \"read\"\n"
                            "fleet = \"read\"\n"
                            "gateway = \"read\"\n"
                            "keyring = \"read\"\n"
                            "logs = \"read\"\n"
                            "mesh = \"read\"\n"
                            "operator = \"read\"\n"
                            "peering = \"read\"\n"
                            "agent_prefix \"\" { policy = \"read\" }\n"
                            "event_prefix \"\" { policy = \"read\" }\n"
                            "key_prefix \"\" { policy = \"read\" }\n"
                            "node_prefix \"\" { policy = \"read\" }\n"
                            "query_prefix \"\" { policy = \"read\" }\n"
                            "service_prefix \"\" { policy = \"read\" }\n"
                            "session_prefix \"\" { policy = \"read\" }\n"
                            "znode_prefix \"\" { policy = \"read\" }\n";

static struct access_object read_only_policy(void)
{
    return (struct access_object){.kind = ACCESS_POLICY,
                                  .id = ACCESS_READ_ONLY,
                                  .name = BYTES_LITERAL(ACCESS_READ_ONLY_NAME),
                                  .description = BYTES_LITERAL("Allows reading, but no changes"),
                                  .rules = bytes_of_str(RULES),
                                  .create_index = 1,
                                  .modify_index = 1};
}

enum err access_get_or_builtin(struct table_txn *txn, enum access_object_kind kind,
                               const struct access_id *id, struct access_object *ret_object)
{
    const enum err err = access_get(txn, kind, id, ret_object);
    if (err != ERR_NOT_FOUND || kind != ACCESS_POLICY || !access_id_eq(id, &ACCESS_READ_ONLY)) {
        return err;
    }
    *ret_object = read_only_policy();
    return ERR_OK;
}

enum err access_find_by_name_or_builtin(struct table_txn *txn, enum access_object_kind kind,
                                        struct bytes name, struct access_object *ret_object)
{
    return kind == ACCESS_POLICY && bytes_eq_nocase(name, BYTES_LITERAL(ACCESS_READ_ONLY_NAME))
               ? access_get_or_builtin(txn, kind, &ACCESS_READ_ONLY, ret_object)
               : access_find_by_name(txn, kind, name, ret_object);
}

enum err access_visit_read_only(struct table_txn *txn, access_visit_fn *visit, void *context)
{
    struct access_object policy;
    const enum err err = access_get(txn, ACCESS_POLICY, &ACCESS_READ_ONLY, &policy);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    policy = read_only_policy();
    return visit(context, &policy);
}
