/* Tests of node/catalog: a real node whose znodes become instances beside the registered
 * ones. */
#include "catalog/catalog.h"

#include "check/check.h"
#include "loop_test.h"
#include "node_test.h"
#include "setting/setting.h"
#include "tree/tree.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define DOCUMENT                                                                                   \
    "{\"address\":\"10.0.0.1\",\"port\":80,\"payload\":{\"metadata\":{\"instance_status\":\"%s\"}" \
    "}}"

enum {
    MANY = 4500 /* transactions: more than the backlog that an edge may have */
};

static struct {
    struct test_cluster cluster;
    struct node *node;
    struct node_edge *edge;   /* that reads */
    struct node_edge *writer; /* another one */
    struct node_watch watch;  /* of the service "web" */
    _Atomic uint32_t notified;
} world;

/* ---- writing --------------------------------------------------------------------------------- */

struct pending_proposal {
    struct node_proposal proposal;
    struct node_edge *edge;
    void (*then)(void); /* at once, where the result came; or NULL */
    uint32_t more;      /* times that it is done again */
    uint16_t kind;
    struct buf body;
    enum err err;
    sem_t done;
};

static void start_proposal(void *self);

static void on_result(struct node_proposal *proposal, enum err err,
                      const struct node_result *result)
{
    struct pending_proposal *p = CONTAINER_OF(proposal, struct pending_proposal, proposal);
    p->err = err == ERR_OK ? result->verdict.err : err;
    if (p->err == ERR_OK && p->more > 0) {
        p->more--;
        start_proposal(p);
        return;
    }
    if (p->then != NULL) {
        p->then();
    }
    (void)sem_post(&p->done);
}

static void start_proposal(void *self)
{
    struct pending_proposal *p = self;
    const struct node_call who = {.principal = BYTES_LITERAL("test")};
    p->proposal.done = on_result;
    CHECK(node_propose(p->edge, &who, p->kind, buf_bytes(&p->body), &p->proposal) == ERR_OK);
}

static void propose(struct pending_proposal *p)
{
    (void)sem_init(&p->done, 0, 0);
    assert_int_equal(node_edge_post(p->edge, start_proposal, p), ERR_OK);
    assert_int_equal(sem_wait(&p->done), 0);
    assert_int_equal(p->err, ERR_OK);
    (void)sem_destroy(&p->done);
    buf_done(&p->body);
}

static struct pending_proposal proposing(uint16_t kind)
{
    struct pending_proposal p = {.edge = world.writer, .kind = kind};
    buf_init(&p.body, 65536);
    return p;
}

static struct pending_proposal changing(enum tree_op_kind kind, const char *path, const char *data)
{
    const struct tree_client client = {.session = 0};
    const struct tree_op op = {
        .kind = kind,
        .path = bytes_of_str(path),
        .data = bytes_of_str(data),
        .acl = tree_acl_open(),
        .version = -1,
    };
    struct pending_proposal p = proposing(TREE_CMD_CHANGE);
    struct tree_change_writer writer;
    tree_change_begin(&writer, &client, &p.body);
    tree_change_add(&writer, &op);
    assert_int_equal(tree_change_end(&writer), ERR_OK);
    return p;
}

static void change(enum tree_op_kind kind, const char *path, const char *data)
{
    struct pending_proposal p = changing(kind, path, data);
    propose(&p);
}

static void create(const char *path, const char *data)
{
    change(TREE_OP_CREATE, path, data);
}

static void put_document(enum tree_op_kind kind, const char *path, const char *status)
{
    char text[256];
    (void)snprintf(text, sizeof(text), DOCUMENT, status);
    change(kind, path, text);
}

static void set_setting(const char *name, const char *value)
{
    struct pending_proposal p = proposing(SETTING_CMD_PUT);
    assert_int_equal(setting_put_encode(bytes_of_str(name), bytes_of_str(value), &p.body), ERR_OK);
    propose(&p);
}

static void register_instance(const char *service, const char *address)
{
    const struct registry_instance instance = {
        .service = bytes_of_str(service),
        .id = BYTES_LITERAL("registered"),
        .node = 1,
        .address = bytes_of_str(address),
        .port = 80,
        .origin = REGISTRY_ORIGIN_CONSUL,
    };
    const struct registry_register reg = {.instance = &instance};
    struct pending_proposal p = proposing(REGISTRY_CMD_SERVICE_REGISTER);
    assert_int_equal(registry_register_encode(&reg, &p.body), ERR_OK);
    propose(&p);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Everything about a service as text: "id=status id=status". */
struct catalog_read_result {
    struct node_reading reading;
    const char *service;
    bool passing_only;
    char text[1024];
    uint64_t index;
};

static enum err add_instance(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    struct catalog_read_result *result = context;
    size_t used = strlen(result->text);
    if (result->passing_only && status != REGISTRY_PASSING) {
        return ERR_OK;
    }
    (void)snprintf(result->text + used, sizeof(result->text) - used, "%s%.*s=%s",
                   used > 0 ? " " : "", BYTES_PRINT(instance->id), registry_status_name(status));
    struct registry_list meta = instance->meta;
    struct registry_pair pair;
    while (registry_pair_next(&meta, &pair)) {
        if (bytes_has_prefix(pair.key, BYTES_LITERAL("dubbo.interface."))) {
            used = strlen(result->text);
            (void)snprintf(result->text + used, sizeof(result->text) - used, ",%.*s",
                           BYTES_PRINT(pair.value));
        }
    }
    return ERR_OK;
}

static void on_read(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct catalog_read_result *result = CONTAINER_OF(reading, struct catalog_read_result, reading);
    const struct catalog_ask query = {
        .service = bytes_of_str(result->service),
        .visit = add_instance,
        .context = result,
    };
    CHECK(err == ERR_OK);
    CHECK(catalog_instances(snapshot->txn, &query) == ERR_OK);
    CHECK(registry_index_of_service(snapshot->txn, query.service, &result->index) == ERR_OK);
}

static void start_read(void *self)
{
    struct catalog_read_result *result = self;
    const struct node_call who = {.principal = BYTES_LITERAL("test"), .group = CATALOG_GROUP};
    result->reading.done = on_read;
    CHECK(node_read(world.edge, &who, NODE_STALE, &result->reading) == ERR_OK);
}

/* Returns the service's index. */
static uint64_t expect(const char *service, bool passing_only, const char *text)
{
    struct catalog_read_result result = {.service = service, .passing_only = passing_only};
    test_on_edge(world.node, start_read, &result);
    assert_string_equal(result.text, text);
    return result.index;
}

/* ---- the tests ------------------------------------------------------------------------------- */

static void an_instance_lives_as_long_as_its_znode(void **state)
{
    (void)state;
    uint64_t before = expect("web", false, "");
    create("/services", "");
    create("/services/Web", "");
    put_document(TREE_OP_CREATE, "/services/Web/1", "UP");
    uint64_t made = expect("web", true, "/services/Web/1=passing");
    assert_true(made > before);
    put_document(TREE_OP_SET, "/services/Web/1", "UP");
    assert_int_equal(expect("web", true, "/services/Web/1=passing"), made); /* nothing is new */
    change(TREE_OP_DELETE, "/services/Web/1", "");
    assert_true(expect("web", false, "") > made);
}

static void a_watcher_of_a_service_is_notified(void **state)
{
    (void)state;
    uint32_t before = atomic_load(&world.notified);
    put_document(TREE_OP_CREATE, "/services/Web/1", "UP");
    for (int tries = 0; tries < 2000 && atomic_load(&world.notified) == before; tries++) {
        (void)usleep(10000);
    }
    assert_true(atomic_load(&world.notified) > before);
}

static void out_of_service_is_not_passing(void **state)
{
    (void)state;
    put_document(TREE_OP_SET, "/services/Web/1", "OUT_OF_SERVICE");
    (void)expect("WEB", false, "/services/Web/1=critical");
    (void)expect("web", true, "");
    put_document(TREE_OP_SET, "/services/Web/1", "UP");
    (void)expect("web", true, "/services/Web/1=passing");
}

static void an_unreadable_znode_is_not_an_instance(void **state)
{
    (void)state;
    create("/services/Web/2", "not a document");
    (void)expect("web", false, "/services/Web/1=passing");
    change(TREE_OP_SET, "/services/Web/1", "neither");
    (void)expect("web", false, "");
    put_document(TREE_OP_SET, "/services/Web/1", "UP");
    (void)expect("web", false, "/services/Web/1=passing");
}

static void an_address_is_listed_once_preferring_the_registration(void **state)
{
    (void)state;
    register_instance("web", "10.0.0.1");
    (void)expect("web", false, "registered=passing");
    register_instance("web", "10.0.0.2");
    (void)expect("web", false, "/services/Web/1=passing registered=passing");
}

static void a_process_with_many_interfaces_is_one_instance(void **state)
{
    (void)state;
#define URL(interface)                                                                             \
    "/dubbo/" interface "/providers/dubbo%3A%2F%2F10.0.0.7%3A20880%2F" interface "%3Fapplication%" \
    "3Dshop"
    static const char *const parents[] = {
        "/dubbo",       "/dubbo/com.a",           "/dubbo/com.a/providers",
        "/dubbo/com.b", "/dubbo/com.b/providers",
    };
    for (size_t i = 0; i < sizeof(parents) / sizeof(parents[0]); i++) {
        create(parents[i], "");
    }
    create(URL("com.a"), "");
    create(URL("com.b"), "");
    (void)expect("shop", false, "dubbo://10.0.0.7:20880/shop=passing,com.a,com.b");
    change(TREE_OP_DELETE, URL("com.a"), "");
    (void)expect("shop", false, "dubbo://10.0.0.7:20880/shop=passing,com.b");
    change(TREE_OP_DELETE, URL("com.b"), "");
    (void)expect("shop", false, "");
}

static void the_roots_can_be_changed(void **state)
{
    (void)state;
    create("/elsewhere", "");
    create("/elsewhere/api", "");
    put_document(TREE_OP_CREATE, "/elsewhere/api/1", "UP");
    (void)expect("api", false, "");
    uint64_t before = expect("web", false, "/services/Web/1=passing registered=passing");
    set_setting("zookeeper.instances", "/elsewhere");
    (void)expect("api", false, "/elsewhere/api/1=passing");
    uint64_t after = expect("web", false, "registered=passing");
    assert_true(after > before);
    set_setting("zookeeper.instances", "");
    (void)expect("api", false, "");
    set_setting("zookeeper.instances", "/services");
    assert_true(expect("web", false, "/services/Web/1=passing registered=passing") > after);
}

static struct catalog_read_result at_once;

static void read_at_once(void)
{
    at_once = (struct catalog_read_result){.service = "now"};
    start_read(&at_once);
}

static void a_writer_sees_its_write_immediately(void **state)
{
    (void)state;
    create("/services/now", "");
    struct pending_proposal p = changing(TREE_OP_CREATE, "/services/now/1", "{\"address\":\"a\"}");
    p.edge = world.edge;
    p.then = read_at_once;
    propose(&p);
    assert_string_equal(at_once.text, "/services/now/1=passing");
}

static void block(void *self)
{
    (void)sem_wait(self);
}

static void lost_changes_are_recovered(void **state)
{
    (void)state;
    uint64_t before = expect("web", false, "/services/Web/1=passing registered=passing");
    sem_t gate;
    (void)sem_init(&gate, 0, 0);
    assert_int_equal(node_edge_post(world.edge, block, &gate), ERR_OK);
    struct pending_proposal many = changing(TREE_OP_SET, "/services", "");
    many.more = MANY;
    propose(&many);
    change(TREE_OP_DELETE, "/services/now/1", "");
    create("/services/late", "");
    put_document(TREE_OP_CREATE, "/services/late/1", "UP");
    (void)sem_post(&gate);
    (void)expect("late", false, "/services/late/1=passing");
    (void)expect("now", false, "");
    /* Only real changes are reported. */
    assert_int_equal(expect("web", false, "/services/Web/1=passing registered=passing"), before);
    (void)sem_destroy(&gate);
}

static void many_providers_of_one_interface_hide_no_other_interface(void **state)
{
    (void)state;
    for (int i = 0; i < 520; i++) {
        char path[160];
        (void)snprintf(path, sizeof(path), "%s%%26n%%3D%d", URL("com.a"), i);
        create(path, "");
    }
    create(URL("com.b"), "");
    (void)expect("shop", false, "dubbo://10.0.0.7:20880/shop=passing,com.a,com.b");
}

/* ---- set-up ---------------------------------------------------------------------------------- */

static void on_watch_notified(struct node_watch *watch, const struct apply_change *change)
{
    (void)watch;
    (void)change;
    atomic_fetch_add(&world.notified, 1);
}

static void open_on_edge(void *self)
{
    (void)self;
    world.watch.group = CATALOG_GROUP;
    world.watch.changed = on_watch_notified;
    CHECK(node_watch_add(world.edge, &world.watch, TABLE_SERVICES, BYTES_LITERAL("web"), false) ==
          ERR_OK);
}

static void close_on_edge(void *self)
{
    (void)self;
    node_watch_remove(world.edge, &world.watch);
}

static int start(void **state)
{
    (void)state;
    test_cluster_init(&world.cluster, 1);
    world.cluster.edge_count = 2;
    test_cluster_start_all(&world.cluster);
    (void)test_cluster_leader(&world.cluster);
    world.node = world.cluster.nodes[0];
    world.edge = node_edge_at(world.node, 0);
    world.writer = node_edge_at(world.node, 1);
    test_on_edge(world.node, open_on_edge, NULL);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    test_on_edge(world.node, close_on_edge, NULL);
    test_cluster_done(&world.cluster);
    return 0;
}

int main(void)
{
    test_skip_without_backend();
    /* In this order: each goes on with what the one before has left. */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_instance_lives_as_long_as_its_znode),
        cmocka_unit_test(a_watcher_of_a_service_is_notified),
        cmocka_unit_test(out_of_service_is_not_passing),
        cmocka_unit_test(an_unreadable_znode_is_not_an_instance),
        cmocka_unit_test(an_address_is_listed_once_preferring_the_registration),
        cmocka_unit_test(a_process_with_many_interfaces_is_one_instance),
        cmocka_unit_test(the_roots_can_be_changed),
        cmocka_unit_test(a_writer_sees_its_write_immediately),
        cmocka_unit_test(lost_changes_are_recovered),
        cmocka_unit_test(many_providers_of_one_interface_hide_no_other_interface),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
