/* Compares one service in the catalog with its mirrored znodes, and builds the command that makes
 * them equal. */
#include "curator_mirror/curator_mirror_priv.h"
#include "list/list.h"
#include "map/map.h"
#include "mem/mem.h"
#include "setting/setting.h"
#include "text/text.h"

enum {
    PATH_BYTES = SETTING_VALUE_MAX + REGISTRY_NAME_MAX + 3 * REGISTRY_ID_MAX + 32,
    PATHS_CHUNK = 16 * 1024,
    PATHS_BYTES = 256 * 1024 * 1024
};

/* The encoded ZooKeeper ACL that gives "world:anyone" read access only. */
#define ACL_READ_ONLY                                                                              \
    BYTES_LITERAL("\x01\x05world\x06"                                                              \
                  "anyone")

/* Owner ids are stored in the znode tree, so this seed must never change. */
static const struct hash_seed SEED = {0x726f7272696d, 1};

uint64_t curator_mirror_service_owner_id(struct bytes key)
{
    return tree_mirror_owner(hash_bytes(SEED, key));
}

enum err curator_mirror_roots_get(struct table_txn *replicated,
                                  struct curator_mirror_roots *ret_roots)
{
    static const enum setting_id settings[] = {SETTING_MIRROR_SPRING, SETTING_MIRROR_DUBBO,
                                               SETTING_MIRROR_PLAIN};
    struct curator_mirror_roots roots = {.any = false};
    enum err err = setting_path(replicated, SETTING_INSTANCES_ROOT, &roots.native);
    for (size_t i = 0; i < CURATOR_MIRROR_DIALECTS && err == ERR_OK; i++) {
        err = setting_path(replicated, settings[i], &roots.of[i]);
        for (size_t before = 0; before < i; before++) {
            roots.of[i].len = bytes_eq(roots.of[before], roots.of[i]) ? 0 : roots.of[i].len;
        }
        roots.any = roots.any || roots.of[i].len > 0;
    }
    *ret_roots = roots;
    return err;
}

/* ---- building a plan ------------------------------------------------------------------------- */

/* A znode that is already correct, or will be after this step. */
struct synced_znode {
    struct map_node by_path;
    struct bytes path;
};

struct mirror_plan_builder {
    struct curator_mirror_service_sync_plan *plan;
    struct tree_change_writer change;
    struct curator_mirror_document document;
    struct map synced;
    struct arena arena;
    struct buf path;
    struct buf data;
    struct buf health_url;
};

static bool synced_znode_has_path(const struct map_node *node, const void *key)
{
    const struct bytes *path = key;
    return bytes_eq(CONTAINER_OF_CONST(node, struct synced_znode, by_path)->path, *path);
}

static bool is_znode_synced(const struct mirror_plan_builder *p, struct bytes path)
{
    return map_find(&p->synced, hash_bytes(SEED, path), synced_znode_has_path, &path) != NULL;
}

static enum err mark_znode_synced(struct mirror_plan_builder *p, struct bytes path)
{
    struct synced_znode *settled = arena_alloc(&p->arena, sizeof(*settled));
    const uint8_t *copy = arena_dup(&p->arena, path);
    if (settled == NULL || copy == NULL) {
        return ERR_FULL;
    }
    *settled = (struct synced_znode){.path = bytes_of(copy, path.len)};
    map_insert(&p->synced, &settled->by_path, hash_bytes(SEED, path));
    return ERR_OK;
}

/* Adds an operation to the step. Returns ERR_CANCELED if the step is now full. */
static enum err add_znode_op(struct mirror_plan_builder *p, const struct tree_op *op)
{
    tree_change_add(&p->change, op);
    bool is_full = ++p->plan->count >= CURATOR_MIRROR_STEP_NODES ||
                   p->plan->command->len > CURATOR_MIRROR_STEP_BYTES;
    return is_full ? ERR_CANCELED : ERR_OK;
}

/* Creates the missing ancestors of `path`. As in Curator, they are container znodes, which are
 * deleted after their last child. */
static enum err create_missing_parents(struct mirror_plan_builder *p, struct bytes path)
{
    enum err err = ERR_OK;
    for (size_t end = 1; end < path.len && err == ERR_OK; end++) {
        struct bytes folder = bytes_of(path.data, end);
        struct tree_node node;
        if (path.data[end] != '/' || is_znode_synced(p, folder)) {
            continue;
        }
        err = tree_get(p->plan->replicated, folder, &node);
        if (err == ERR_NOT_FOUND) {
            tree_change_add(&p->change, &(struct tree_op){.kind = TREE_OP_CREATE,
                                                          .path = folder,
                                                          .data = BYTES_LITERAL(""),
                                                          .acl = tree_acl_open(),
                                                          .node_kind = TREE_CONTAINER});
            err = ERR_OK;
        }
        if (err == ERR_OK) {
            err = mark_znode_synced(p, folder);
        }
    }
    return err;
}

/* Plans to create or update the znode at `path`. An existing znode that belongs to a client is not
 * changed. */
static enum err plan_znode_upsert(struct mirror_plan_builder *p, struct bytes path,
                                  struct bytes data)
{
    struct tree_op op = {.kind = TREE_OP_SET, .path = path, .data = data, .version = -1};
    struct tree_node node;
    enum err err = mark_znode_synced(p, path);
    if (err == ERR_OK) {
        err = tree_get(p->plan->replicated, path, &node);
    }
    if (err == ERR_NOT_FOUND) {
        op.kind = TREE_OP_CREATE;
        op.node_kind = TREE_EPHEMERAL;
        op.acl = ACL_READ_ONLY;
        err = create_missing_parents(p, path);
    } else if (err == ERR_OK && (node.stat.owner != p->plan->owner || bytes_eq(node.data, data))) {
        return ERR_OK;
    }
    TRY(err);
    return add_znode_op(p, &op);
}

/* Builds the instance's znode path in p->path, and sets the document's id to match. Returns
 * ERR_BAD_INPUT if the service name is not a valid znode name. */
static enum err build_instance_path(struct mirror_plan_builder *p,
                                    const struct registry_instance *instance)
{
    struct curator_mirror_document *document = &p->document;
    struct bytes id = instance->id;
    buf_clear(&p->path);
    enum err err =
        buf_printf(&p->path, "%.*s/%.*s/", BYTES_PRINT(p->plan->roots->of[document->dialect]),
                   BYTES_PRINT(document->service));
    size_t folder_len = p->path.len;
    if (err == ERR_OK) {
        err = buf_append(&p->path, id);
    }
    if (err == ERR_OK &&
        (bytes_find(id, '/') < id.len || !tree_path_is_valid(buf_bytes(&p->path), false))) {
        p->path.len = folder_len;
        err = text_percent_encode(id, ":", &p->path);
    }
    if (err == ERR_OK && instance->apart) { /* Another node has an instance with the same id. */
        err = buf_printf(&p->path, "@%u", instance->node);
    }
    document->id = bytes_from(buf_bytes(&p->path), folder_len);
    bool is_path = bytes_find(document->service, '/') == document->service.len &&
                   tree_path_is_valid(buf_bytes(&p->path), false);
    return err == ERR_OK && !is_path ? ERR_BAD_INPUT : err;
}

/* Plans the znode of p->document under this spelling of the service's name. */
static enum err plan_znode_under_name(struct mirror_plan_builder *p, struct bytes name)
{
    p->document.service = name;
    enum err err = build_instance_path(p, p->document.instance);
    if (err != ERR_OK || is_znode_synced(p, buf_bytes(&p->path))) {
        return err == ERR_BAD_INPUT ? ERR_OK : err;
    }
    buf_clear(&p->data);
    TRY(curator_mirror_document_write(&p->document, &p->data));
    return plan_znode_upsert(p, buf_bytes(&p->path), buf_bytes(&p->data));
}

static enum err plan_instance_znode(void *context, const struct registry_instance *instance,
                                    enum registry_status status)
{
    struct mirror_plan_builder *p = context;
    struct catalog_state state;
    (void)status;
    if (instance->origin == REGISTRY_ORIGIN_ZOOKEEPER || instance->port == 0 ||
        !curator_mirror_can_write_instance(p->document.dialect, instance)) {
        return ERR_OK;
    }
    p->document.instance = instance;
    TRY(catalog_state_of(p->plan->catalog, instance, &state));
    TRY(catalog_address(p->plan->catalog, instance, &p->document.address));
    if (state.state != REGISTRY_UP || p->document.address.len == 0) {
        return ERR_OK;
    }
    TRY(catalog_management_get(p->plan->catalog, instance, &p->health_url,
                               &p->document.management));
    if (instance->origin == REGISTRY_ORIGIN_EUREKA) {
        /* Eureka names are case-insensitive, so callers may also use the name in lower case. */
        TRY(plan_znode_under_name(p, p->plan->key));
    }
    return plan_znode_under_name(p, instance->service);
}

static enum err delete_obsolete_znode(void *context, struct bytes path)
{
    struct mirror_plan_builder *p = context;
    if (is_znode_synced(p, path)) {
        return ERR_OK;
    }
    p->plan->has_skipped_delete = p->plan->skips_deletes;
    return p->plan->skips_deletes
               ? ERR_OK
               : add_znode_op(
                     p, &(struct tree_op){.kind = TREE_OP_DELETE, .path = path, .version = -1});
}

static enum err find_dubbo_znode(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    bool *is_found = context;
    (void)status;
    /* The id of a provider in Dubbo's other layout is a URL. */
    *is_found = *is_found || (instance->origin == REGISTRY_ORIGIN_ZOOKEEPER &&
                              bytes_has_prefix(instance->id, BYTES_LITERAL("/")) &&
                              curator_mirror_can_write_instance(CURATOR_MIRROR_DUBBO, instance));
    return ERR_OK;
}

/* Plans the znodes of all instances of the service under each root. A process that has registered
 * its own znode under a root does not get a second znode there. Dubbo's consumers fail on a service
 * that has any znode with another payload, so none is added next to a provider's. */
static enum err plan_service_znodes(struct mirror_plan_builder *p)
{
    const struct curator_mirror_service_sync_plan *plan = p->plan;
    for (int i = 0; i < CURATOR_MIRROR_DIALECTS && plan->key.len > 0; i++) {
        bool is_native = bytes_eq(plan->roots->of[i], plan->roots->native);
        const struct catalog_ask query = {.service = plan->key,
                                          .by = is_native ? REGISTRY_ORIGIN_ZOOKEEPER
                                                          : REGISTRY_ORIGIN_CONSUL,
                                          .visit = plan_instance_znode,
                                          .context = p};
        p->document.dialect = (enum curator_mirror_payload_format)i;
        bool has_dubbo_znode = false;
        if (plan->roots->of[i].len > 0 && is_native && i != CURATOR_MIRROR_DUBBO) {
            struct catalog_ask search = query;
            search.visit = find_dubbo_znode;
            search.context = &has_dubbo_znode;
            TRY(catalog_instances(plan->catalog, &search));
        }
        if (plan->roots->of[i].len > 0 && !has_dubbo_znode) {
            TRY(catalog_instances(plan->catalog, &query));
        }
    }
    return ERR_OK;
}

/* The step runs as the ZooKeeper superuser: the operator configured the root, so the ACLs of parent
 * znodes do not apply. */
enum err curator_mirror_plan_step(struct curator_mirror_service_sync_plan *plan)
{
    const struct tree_id super = {BYTES_LITERAL("super"), BYTES_LITERAL("")};
    const struct tree_client client = {.session = plan->owner, .id_count = 1, .ids = &super};
    struct mirror_plan_builder p = {.plan = plan};
    arena_init(&p.arena, PATHS_CHUNK, PATHS_BYTES);
    buf_init(&p.path, PATH_BYTES);
    buf_init(&p.data, TREE_DATA_MAX);
    buf_init(&p.health_url, CATALOG_HEALTH_URL_MAX);
    buf_clear(plan->command);
    tree_change_begin(&p.change, &client, plan->command);
    tree_change_newest(&p.change);
    enum err err = plan_service_znodes(&p);
    if (err == ERR_OK) {
        err = tree_ephemerals(plan->replicated, plan->owner, delete_obsolete_znode, &p);
    }
    map_done(&p.synced);
    arena_done(&p.arena);
    buf_done(&p.path);
    buf_done(&p.data);
    buf_done(&p.health_url);
    TRY(err_ignore(err, ERR_CANCELED));
    return tree_change_end(&p.change);
}
