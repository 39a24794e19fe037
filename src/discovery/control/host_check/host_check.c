/* Tests the host names of Eureka instances, and rewrites the registrations that need them. See
 * host_check.h. */
#include "host_check/host_check.h"

#include "catalog/catalog_eureka_marks.h"
#include "catalog/instance.h"
#include "catalog_watch/catalog_watch.h"
#include "controller/controller.h"
#include "discovery/discovery.h"
#include "log/log.h"
#include "loop/tcp.h"
#include "mem/mem.h"
#include "net/fd_share.h"
#include "node/node_ext.h"
#include "resolver/resolver.h"
#include "text/text.h"

#define SOON            CLK_MS(10)
#define RETRY           CLK_S(1)
#define RETRY_MAX       CLK_S(60)
#define CONNECT_TIMEOUT CLK_S(2)

enum {
    TESTS_MAX = 64, /* tests in progress */
    COMMAND_MAX = 4 * REGISTRY_DOCUMENT_MAX
};

/* An instance that must be tested. It is queued, being tested, or waiting for `retry`. */
struct candidate {
    struct map_node by_key;
    struct list queued;
    struct host_check *check;
    struct loop_timer retry;
    clk_ns pause;
    bool is_in_test;
    bool has_changed; /* the instance changed during its test */
    struct catalog_instance_key key;
    uint8_t key_data[];
};

/* One test of a candidate. At most one of `lookup`, `conn` and `write` is in progress. */
struct host_test {
    struct list link;
    struct candidate *candidate;
    struct net_addr ip;
    char host[RESOLVER_HOST_MAX + 1];
    struct resolver_lookup lookup;
    struct tcp_conn conn;
    struct discovery_pending_write write;
    bool has_conn;
    bool is_connected;
    bool is_writing;
    bool is_trying_ip; /* `conn` goes to `ip`, and not to an address of the name */
    size_t tried;
    size_t count;
    struct net_addr addrs[RESOLVER_TRIED_MAX];
};

struct host_check {
    struct controller controller;
    struct catalog_watch catalog_watch;
    struct loop_timer timer;
    struct hash_seed seed;
    struct map candidates;
    struct list queue;
    struct list tests;
    size_t test_count;
    struct resolver *resolver; /* NULL until it is first needed */
    bool is_closing;
};

static void on_timer(struct loop_timer *timer);
static void finish_closing(struct host_check *check);

static void schedule(struct host_check *check, clk_ns time)
{
    loop_timer_after_if_unset(check->controller.loop, &check->timer, time, on_timer);
}

/* ---- candidates ------------------------------------------------------------------------------ */

/* Returns the instance's host name if it must be tested, and otherwise an empty slice. */
static struct bytes host_to_test(const struct host_check *check,
                                 const struct registry_instance *instance, struct net_addr *ret_ip)
{
    const struct bytes none = {NULL, 0};
    if (instance->origin != REGISTRY_ORIGIN_EUREKA || instance->said != REGISTRY_UP ||
        instance->port == 0 || catalog_shared_ip(instance).len > 0 ||
        net_addr_make(instance->address, instance->port, ret_ip) != ERR_OK) {
        return none;
    }
    const struct bytes host = instance_meta_get(instance, INSTANCE_META_HOST_NAME);
    const struct bytes peer = bytes_of_str(node_config(check->controller.node)->peer_addr);
    /* In a cluster of several machines, "localhost" would mean another machine on each node. */
    const bool is_ambiguous =
        host.len > 0 && text_is_this_machine(host) && !text_is_this_machine(text_host_of(peer));
    return is_ambiguous || host.len > RESOLVER_HOST_MAX ? none : host;
}

static bool candidate_has_key(const struct map_node *node, const void *wanted)
{
    const struct catalog_instance_key *key = wanted;
    const struct candidate *candidate = CONTAINER_OF_CONST(node, struct candidate, by_key);
    return candidate->key.apart == key->apart && bytes_eq(candidate->key.id, key->id) &&
           bytes_eq_nocase(candidate->key.service, key->service);
}

static void queue_candidate(struct candidate *candidate)
{
    loop_timer_cancel(candidate->check->controller.loop, &candidate->retry);
    list_move_to_tail(&candidate->check->queue, &candidate->queued);
    schedule(candidate->check, 0);
}

static void on_retry_due(struct loop_timer *timer)
{
    queue_candidate(CONTAINER_OF(timer, struct candidate, retry));
}

static struct candidate *new_candidate(struct host_check *check,
                                       const struct catalog_instance_key *key)
{
    struct candidate *candidate = mem_alloc(sizeof(*candidate) + key->service.len + key->id.len);
    for (size_t i = 0; i < key->service.len; i++) {
        const uint8_t c = key->service.data[i];
        candidate->key_data[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
    }
    bytes_copy(candidate->key_data + key->service.len, key->id);
    candidate->key = (struct catalog_instance_key){
        bytes_of(candidate->key_data, key->service.len),
        bytes_of(candidate->key_data + key->service.len, key->id.len), key->apart};
    candidate->check = check;
    list_init(&candidate->queued);
    map_insert(&check->candidates, &candidate->by_key, hash_bytes(check->seed, key->id));
    return candidate;
}

static void free_candidate(struct candidate *candidate)
{
    loop_timer_cancel(candidate->check->controller.loop, &candidate->retry);
    list_remove(&candidate->queued);
    map_remove(&candidate->check->candidates, &candidate->by_key);
    mem_free(candidate);
}

static enum err consider_instance(void *context, const struct registry_instance *instance)
{
    struct host_check *check = context;
    struct net_addr ip;
    if (host_to_test(check, instance, &ip).len == 0) {
        return ERR_OK;
    }
    const struct catalog_instance_key key = {instance->service, instance->id,
                                             catalog_apart(instance)};
    struct map_node *node =
        map_find(&check->candidates, hash_bytes(check->seed, key.id), candidate_has_key, &key);
    struct candidate *candidate =
        node != NULL ? CONTAINER_OF(node, struct candidate, by_key) : new_candidate(check, &key);
    candidate->pause = RETRY;
    candidate->has_changed = candidate->is_in_test;
    if (!candidate->is_in_test) {
        queue_candidate(candidate);
    }
    return ERR_OK;
}

static enum err copy_instance(void *context, const struct registry_instance *instance,
                              enum registry_status status)
{
    (void)status;
    *(struct registry_instance *)context = *instance;
    return ERR_OK;
}

static enum err find_candidates(void *context, struct table_txn *txn)
{
    struct host_check *check = context;
    struct list due;
    list_init(&due);
    if (catalog_watch_take(&check->catalog_watch, &due)) {
        return registry_definitions(txn, consider_instance, check);
    }
    enum err err = ERR_OK;
    for (struct list *link = due.next; link != &due && err == ERR_OK; link = link->next) {
        const struct catalog_watch_due *changed =
            CONTAINER_OF(link, struct catalog_watch_due, link);
        struct registry_instance instance;
        err = catalog_visit_instance_by_key(txn, &changed->instance_key, copy_instance, &instance);
        err = err == ERR_OK ? consider_instance(check, &instance) : err_ignore(err, ERR_NOT_FOUND);
    }
    catalog_watch_drop(&due);
    return err;
}

/* ---- the end of a test ----------------------------------------------------------------------- */

/* Frees the test. Its candidate is tested again later, unless the result `is_final`. */
static void end_test(struct host_test *test, bool is_final)
{
    struct candidate *candidate = test->candidate;
    struct host_check *check = candidate->check;
    list_remove(&test->link);
    check->test_count--;
    mem_free(test);
    candidate->is_in_test = false;
    if (check->is_closing) {
        return;
    }
    if (candidate->has_changed) {
        queue_candidate(candidate);
    } else if (is_final) {
        free_candidate(candidate);
    } else {
        loop_timer_after(check->controller.loop, &candidate->retry, candidate->pause, on_retry_due);
        candidate->pause = 2 * candidate->pause < RETRY_MAX ? 2 * candidate->pause : RETRY_MAX;
    }
    if (!list_empty(&check->queue)) {
        schedule(check, 0);
    }
}

/* The registration that lists a tested instance at its host name. */
struct rewrite {
    const struct host_test *test;
    struct buf tagged;
    struct buf body;
};

static enum err encode_rewrite(void *context, struct table_txn *txn)
{
    struct rewrite *rewrite = context;
    const struct candidate *candidate = rewrite->test->candidate;
    struct registry_instance instance;
    struct net_addr ip;
    TRY(catalog_visit_instance_by_key(txn, &candidate->key, copy_instance, &instance));
    const struct bytes host = host_to_test(candidate->check, &instance, &ip);
    if (!bytes_eq_str(host, rewrite->test->host) || !net_addr_eq(&ip, &rewrite->test->ip)) {
        return ERR_CONFLICT;
    }
    struct registry_list before = instance.tagged;
    struct registry_tagged tagged = {CATALOG_SHARED_IP, instance.address, instance.port};
    instance.address = host;
    instance.tagged = (struct registry_list){.count = 0};
    TRY(registry_tagged_add(&instance.tagged, &tagged, &rewrite->tagged));
    while (registry_tagged_next(&before, &tagged)) {
        tagged.address = host;
        TRY(registry_tagged_add(&instance.tagged, &tagged, &rewrite->tagged));
    }
    const struct registry_register command = {
        .level = node_level(candidate->check->controller.node), .instance = &instance};
    TRY(registry_register_encode(&command, &rewrite->body));
    registry_register_only_known(rewrite->body.data);
    return ERR_OK;
}

static void on_rewritten(struct discovery_pending_write *write, enum err err,
                         const struct node_result *result)
{
    struct host_test *test = CONTAINER_OF(write, struct host_test, write);
    const struct catalog_instance_key *key = &test->candidate->key;
    const bool is_done = err == ERR_OK && result->verdict.err == ERR_OK;
    char ip[NET_IP_TEXT_MAX];
    if (is_done) {
        log_event(LOG_INSTANCE_HOST_NAME_USED, "service=%.*s instance=%.*s host=%s ip=%s",
                  BYTES_PRINT(key->service), BYTES_PRINT(key->id), test->host,
                  net_ip_format(&test->ip, ip));
    }
    end_test(test, is_done);
}

static void list_at_host_name(struct host_test *test)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:hosts")};
    struct node_edge *edge = test->candidate->check->controller.edge;
    struct rewrite rewrite = {.test = test};
    buf_init(&rewrite.tagged, COMMAND_MAX);
    buf_init(&rewrite.body, COMMAND_MAX);
    test->write.done = on_rewritten;
    enum err err = node_peek(edge, CATALOG_GROUP, encode_rewrite, &rewrite);
    if (err == ERR_OK) {
        err = discovery_submit_write(edge, &call, REGISTRY_CMD_SERVICE_REGISTER,
                                     buf_bytes(&rewrite.body), &test->write);
    }
    buf_done(&rewrite.tagged);
    buf_done(&rewrite.body);
    test->is_writing = err == ERR_OK;
    if (err != ERR_OK) {
        end_test(test, false);
    }
}

/* ---- connecting ------------------------------------------------------------------------------ */

static void connect_next(struct host_test *test);

static void on_conn_closed(struct tcp_conn *conn)
{
    struct host_test *test = CONTAINER_OF(conn, struct host_test, conn);
    struct host_check *check = test->candidate->check;
    const bool was_ip = test->is_trying_ip;
    test->has_conn = test->is_trying_ip = false;
    if (check->is_closing) {
        end_test(test, true);
        finish_closing(check);
    } else if (!test->is_connected) {
        connect_next(test);
    } else if (was_ip) {
        end_test(test, true);
    } else {
        list_at_host_name(test);
    }
}

static void on_connected(struct tcp_conn *conn, enum err err)
{
    CONTAINER_OF(conn, struct host_test, conn)->is_connected = err == ERR_OK;
    if (!tcp_is_closing(conn)) {
        tcp_close(conn, on_conn_closed);
    }
}

static void connect_next(struct host_test *test)
{
    struct loop *loop = test->candidate->check->controller.loop;
    if (!test->is_trying_ip && test->tried == test->count) {
        end_test(test, false);
        return;
    }
    test->has_conn = true;
    test->conn = (struct tcp_conn){0};
    tcp_charge_next_connect(loop, fd_share_upstream());
    tcp_connect(&test->conn, loop, test->is_trying_ip ? &test->ip : &test->addrs[test->tried++],
                CONNECT_TIMEOUT, on_connected);
}

/* Continues a test whose `addrs` are known. */
static void compare_addresses(struct host_test *test)
{
    for (size_t i = 0; i < test->count; i++) {
        if (net_addr_eq(&test->addrs[i], &test->ip)) {
            end_test(test, true);
            return;
        }
    }
    /* Debian resolves a machine's own name to 127.0.1.1, which says nothing about the address. */
    test->is_trying_ip = net_addr_is_loopback(&test->addrs[0]) && !net_addr_is_loopback(&test->ip);
    connect_next(test);
}

static void on_resolved(struct resolver_lookup *lookup, enum err err,
                        const struct resolver_result *found)
{
    struct host_test *test = CONTAINER_OF(lookup, struct host_test, lookup);
    if (err != ERR_OK) {
        end_test(test, err == ERR_NOT_FOUND);
        return;
    }
    test->count = resolver_interleave_addr_families(found, net_addr_port(&test->ip), test->addrs);
    compare_addresses(test);
}

static enum err read_host(void *context, struct table_txn *txn)
{
    struct host_test *test = context;
    struct registry_instance instance;
    TRY(catalog_visit_instance_by_key(txn, &test->candidate->key, copy_instance, &instance));
    const struct bytes host = host_to_test(test->candidate->check, &instance, &test->ip);
    bytes_copy((uint8_t *)test->host, host);
    return host.len > 0 ? ERR_OK : ERR_NOT_FOUND;
}

static void start_test(struct host_check *check, struct candidate *candidate)
{
    struct host_test *test = mem_alloc(sizeof(*test));
    test->candidate = candidate;
    list_push_back(&check->tests, &test->link);
    check->test_count++;
    candidate->is_in_test = true;
    candidate->has_changed = false;
    const enum err err = node_peek(check->controller.edge, CATALOG_GROUP, read_host, test);
    const struct bytes host = bytes_of_str(test->host);
    if (err != ERR_OK) {
        end_test(test, err == ERR_NOT_FOUND);
    } else if (net_addr_make(host, net_addr_port(&test->ip), &test->addrs[0]) == ERR_OK) {
        test->addrs[1] = net_addr_other(host, net_addr_port(&test->ip));
        test->count = test->addrs[1].len > 0 ? 2 : 1;
        compare_addresses(test);
    } else if (resolver_is_host(host)) {
        if (check->resolver == NULL) {
            check->resolver = resolver_new(check->controller.loop);
        }
        resolver_start_lookup(check->resolver, test->host, &test->lookup, on_resolved);
    } else {
        end_test(test, true);
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void on_timer(struct loop_timer *timer)
{
    struct host_check *check = CONTAINER_OF(timer, struct host_check, timer);
    /* Poll, because no event signals when a newly elected leader may start to act. */
    if (!node_is_leader(check->controller.node) ||
        node_peek(check->controller.edge, CATALOG_GROUP, find_candidates, check) != ERR_OK) {
        check->catalog_watch.all_due = true;
        schedule(check, RETRY);
        return;
    }
    while (check->test_count < TESTS_MAX && !list_empty(&check->queue)) {
        start_test(check, CONTAINER_OF(list_pop_front(&check->queue), struct candidate, queued));
    }
}

static void on_instances_due(struct catalog_watch *catalog_watch)
{
    schedule(CONTAINER_OF(catalog_watch, struct host_check, catalog_watch), SOON);
}

static void open_check(struct controller *controller)
{
    struct host_check *check = CONTAINER_OF(controller, struct host_check, controller);
    check->seed.k0 = rnd_u64(loop_rnd(controller->loop));
    list_init(&check->queue);
    list_init(&check->tests);
    check->catalog_watch.due = on_instances_due;
    CHECK_OK(catalog_watch_open(&check->catalog_watch, controller->edge));
    schedule(check, SOON);
}

/* Ends the controller once the last connection has closed. */
static void finish_closing(struct host_check *check)
{
    if (check->test_count > 0) {
        return;
    }
    for (struct map_node *next = map_next(&check->candidates, NULL); next != NULL;) {
        struct candidate *candidate = CONTAINER_OF(next, struct candidate, by_key);
        next = map_next(&check->candidates, next);
        free_candidate(candidate);
    }
    map_done(&check->candidates);
    loop_timer_cancel(check->controller.loop, &check->timer);
    if (check->resolver != NULL) {
        resolver_close(check->resolver, controller_end, &check->controller);
    } else {
        controller_end(&check->controller);
    }
}

static void close_check(struct controller *controller)
{
    struct host_check *check = CONTAINER_OF(controller, struct host_check, controller);
    check->is_closing = true;
    catalog_watch_close(&check->catalog_watch);
    LIST_FOREACH_SAFE (link, after, &check->tests) {
        struct host_test *test = CONTAINER_OF(link, struct host_test, link);
        resolver_cancel(&test->lookup);
        if (test->is_writing) {
            discovery_write_cancel(&test->write);
        }
        if (!test->has_conn) {
            end_test(test, true);
        } else if (!tcp_is_closing(&test->conn)) {
            tcp_close(&test->conn, on_conn_closed);
        }
    }
    finish_closing(check);
}

enum err host_check_start(struct node *node, struct host_check **ret_check)
{
    static const struct controller_kind kind = {open_check, NULL, close_check};
    struct host_check *check = mem_alloc(sizeof(*check));
    enum err err = controller_start(&check->controller, node, &kind);
    *ret_check = err == ERR_OK ? check : NULL;
    return err;
}

void host_check_stop(struct host_check *check, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&check->controller, on_stopped, self);
}
