/* Follows the registrations that a deployed process has made itself, and deletes its znodes when it
 * is to stop. The catalog hides all other registrations, but ZooKeeper clients read the znodes. */
#include "catalog/catalog_process.h"
#include "direct_callers/direct_callers_priv.h"
#include "discovery/discovery_znodes.h"

enum {
    DELETION_BYTES_MAX = 256 * 1024,
    /* instances of the service that are searched for a znode with an unknown port */
    INSTANCES_SEARCHED_MAX = 256
};

struct registration_scan {
    struct direct_callers *callers;
    struct buf znodes;
    struct buf command;
    uint16_t kind;
    size_t searched;
};

static void add_listed_name(void *context, struct bytes name)
{
    struct buf *names = &((struct registration_scan *)context)->callers->names;
    const uint64_t key = list_reads_key(name);
    for (size_t at = 0; at < names->len; at += sizeof(key)) {
        if (get_u64(names->data + at) == key) {
            return;
        }
    }
    /* If the buffer is full, the reads of the names in it decide. */
    struct writer w = writer_of(names);
    write_u64(&w, key);
}

static enum err add_registration(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    (void)status;
    struct registration_scan *scan = context;
    scan->callers->has_own_znode |= instance->origin == REGISTRY_ORIGIN_ZOOKEEPER;
    add_listed_name(scan, instance->service);
    return discovery_znodes_add(instance, &scan->znodes);
}

/* A Dubbo provider that chooses its own port is not attributed to its process. */
static enum err find_znode_of_service(void *context, const struct registry_instance *instance,
                                      enum registry_status status)
{
    (void)status;
    struct registration_scan *scan = context;
    scan->callers->has_own_znode = instance->origin == REGISTRY_ORIGIN_ZOOKEEPER;
    return scan->callers->has_own_znode || ++scan->searched == INSTANCES_SEARCHED_MAX
               ? ERR_INCOMPLETE
               : ERR_OK;
}

static enum err read_registrations(void *context, struct table_txn *txn)
{
    struct registration_scan *scan = context;
    struct direct_callers *callers = scan->callers;
    callers->has_own_znode = false;
    TRY(catalog_process_registrations(txn, node_config(node_edge_node(callers->edge))->id,
                                      callers->port, add_registration, scan));
    if (callers->has_own_znode) {
        return ERR_OK;
    }
    return err_ignore(
        registry_service_instances(txn, callers->service, false, find_znode_of_service, scan),
        ERR_INCOMPLETE);
}

static enum err encode_deletion(void *context, struct table_txn *txn)
{
    struct registration_scan *scan = context;
    return discovery_znodes_encode_deletion(txn, buf_bytes(&scan->znodes), add_listed_name, scan,
                                            &scan->command, &scan->kind);
}

/* The next scan finds the znodes again if the deletion has failed. */
static void on_znodes_deleted(struct node_proposal *proposal, enum err err,
                              const struct node_result *result)
{
    (void)err;
    (void)result;
    CONTAINER_OF(proposal, struct direct_callers, deletion)->is_deleting = false;
}

bool direct_callers_scan_registrations(struct direct_callers *callers, bool deletes)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:supervisor")};
    struct registration_scan scan = {.callers = callers};
    buf_init(&scan.znodes, DELETION_BYTES_MAX);
    buf_init(&scan.command, DELETION_BYTES_MAX);
    const bool has_znodes =
        node_peek(callers->edge, CATALOG_GROUP, read_registrations, &scan) == ERR_OK && deletes &&
        scan.znodes.len > 0 && node_peek(callers->edge, 0, encode_deletion, &scan) == ERR_OK;
    if (has_znodes && !callers->is_deleting) {
        callers->deletion.done = on_znodes_deleted;
        callers->is_deleting = node_propose(callers->edge, &call, scan.kind,
                                            buf_bytes(&scan.command), &callers->deletion) == ERR_OK;
    }
    buf_done(&scan.znodes);
    buf_done(&scan.command);
    return has_znodes;
}
