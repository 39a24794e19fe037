/* Tests of node/catalog on tables in memory: who runs which check, and that following changes gives
 * what a full rebuild gives. */
#include "catalog/catalog_builder.h"
#include "catalog/catalog_healthy.h"

#include "catalog/catalog_instance_key.h"
#include "catalog/catalog_record.h"
#include "level/level.h"
#include "list/list.h"
#include "map/map.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "rnd/rnd.h"
#include "world.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    NODES = 3,
    IDS = 4,
    RECORDS_MAX = 256,
    STEPS = 1500,
    TEXT_MAX = 1024 * 1024,
    NOW_MS = 1700000000
};

struct made {
    struct metrics_set metrics;
    struct catalog *catalog;
    struct table_mem *mem;
    struct table_txn txn;
};

struct bed {
    struct world *w;
    struct made made;
    struct rnd rnd;
    uint8_t sights[MEMBER_COUNT_MAX + 1];
    struct buf scratch;

    struct kept_record {
        struct buf key;
        struct buf value;
        bool lapsed;
        bool gone;
    } records[RECORDS_MAX];

    size_t record_count;
    struct apply_sink sink;
    struct buf told; /* instance keys, as blobs */
    bool all_told;
};

static struct catalog_work work_of(struct bed *bed, struct made *made)
{
    return (struct catalog_work){.strong = &bed->w->txn,
                                 .own = &made->txn,
                                 .changes = bed->sink.change != NULL ? &bed->sink : NULL,
                                 .now_ms = NOW_MS};
}

static void open_made(struct made *made)
{
    metrics_init(&made->metrics);
    made->catalog = catalog_new(1, &made->metrics);
    made->mem = table_mem_new();
    table_txn_init(&made->txn, table_mem_backend(), made->mem, CATALOG_GROUP, false);
}

static void close_made(struct made *made)
{
    catalog_free(made->catalog);
    table_mem_free(made->mem);
}

static void settle(struct bed *bed, struct made *made)
{
    const struct catalog_work work = work_of(bed, made);
    catalog_set_liveness(made->catalog, bed->sights);
    while (catalog_has_pending_changes(made->catalog)) {
        assert_int_equal(catalog_update(made->catalog, &work), ERR_OK);
    }
}

static void run(struct bed *bed, uint16_t kind, enum err encoded)
{
    assert_int_equal(encoded, ERR_OK);
    (void)world_run(bed->w, kind);
    for (size_t i = 0; i < bed->w->change_count; i++) {
        const struct world_change *seen = &bed->w->changes[i];
        const struct apply_change change = {.table = seen->table,
                                            .index = seen->index,
                                            .key = bytes_of(seen->key, seen->key_len),
                                            .more = bytes_of(seen->more, seen->more_len)};
        catalog_queue_change(bed->made.catalog, &change, bed->w->time_ms);
    }
}

static void give_record(struct bed *bed, struct made *made, const struct kept_record *kept)
{
    const struct catalog_work work = work_of(bed, made);
    const struct catalog_ap_record record = {.key = buf_bytes(&kept->key),
                                             .value = buf_bytes(&kept->value),
                                             .lapsed = kept->lapsed,
                                             .gone = kept->gone};
    assert_int_equal(catalog_apply_ap_record(made->catalog, &work, &record), ERR_OK);
}

/* An empty value: it goes. */
static void write_record(struct bed *bed, const struct catalog_about *about, struct bytes value,
                         bool lapsed)
{
    uint8_t room[CATALOG_KEY_MAX];
    const struct bytes key = catalog_record_key(about, room);
    size_t at = 0;
    while (at < bed->record_count && !bytes_eq(buf_bytes(&bed->records[at].key), key)) {
        at++;
    }
    if (at == RECORDS_MAX) {
        return;
    }
    struct kept_record *kept = &bed->records[at];
    if (at == bed->record_count) {
        buf_init(&kept->key, CATALOG_KEY_MAX);
        buf_init(&kept->value, CATALOG_ENTRY_MAX);
        assert_int_equal(buf_append(&kept->key, key), ERR_OK);
        bed->record_count++;
    }
    buf_clear(&kept->value);
    assert_int_equal(buf_append(&kept->value, value), ERR_OK);
    kept->lapsed = lapsed;
    kept->gone = value.len == 0;
    give_record(bed, &bed->made, kept);
}

static void add_member(struct bed *bed, uint32_t node, const char *address)
{
    char name[16];
    (void)snprintf(name, sizeof(name), "n%u", node);
    const struct member member = {.node = node,
                                  .storage_id = node,
                                  .boot_count = 1,
                                  .state = MEMBER_ALIVE,
                                  .name = bytes_of_str(name),
                                  .peer_address = bytes_of_str(address)};
    run(bed, MEMBER_CMD_PUT, member_put_encode(&member, &bed->w->body));
}

static int make_bed(void **state)
{
    struct bed *bed = mem_alloc(sizeof(*bed));
    const char *seed = getenv("FLOTILLA_TEST_SEED");
    rnd_init(&bed->rnd, seed != NULL ? strtoull(seed, NULL, 10) : 1);
    bed->w = world_new();
    buf_init(&bed->scratch, CATALOG_ENTRY_MAX);
    open_made(&bed->made);
    run(bed, SETTING_CMD_PUT, level_raise_encode(LEVEL_NEWEST, &bed->w->body));
    add_member(bed, 1, "10.0.0.1:8300");
    add_member(bed, 2, "10.0.0.2:8300");
    add_member(bed, 3, "10.0.0.3:8300");
    settle(bed, &bed->made);
    *state = bed;
    return 0;
}

static int clear_bed(void **state)
{
    struct bed *bed = *state;
    for (size_t i = 0; i < bed->record_count; i++) {
        buf_done(&bed->records[i].key);
        buf_done(&bed->records[i].value);
    }
    close_made(&bed->made);
    buf_done(&bed->scratch);
    world_free(bed->w);
    mem_free(bed);
    return 0;
}

static void register_strongly(struct bed *bed, const struct registry_instance *instance,
                              const struct registry_check *checks, uint32_t count)
{
    const struct registry_register reg = {.level = LEVEL_NEWEST,
                                          .instance = instance,
                                          .checks = checks,
                                          .check_count = count,
                                          .replace_checks = true};
    run(bed, REGISTRY_CMD_SERVICE_REGISTER, registry_register_encode(&reg, &bed->w->body));
}

static struct registry_check shown_check(struct bed *bed, uint32_t node, const char *id)
{
    struct registry_check check;
    assert_int_equal(registry_check_get(&bed->made.txn, node, bytes_of_str(id), &check), ERR_OK);
    return check;
}

static uint64_t web_index(struct bed *bed)
{
    uint64_t index = 0;
    assert_int_equal(registry_index_of_service(&bed->made.txn, BYTES_LITERAL("web"), &index),
                     ERR_OK);
    return index;
}

static const struct registry_instance web_on_2 = {.service = {(const uint8_t *)"web", 3},
                                                  .id = {(const uint8_t *)"w", 1},
                                                  .node = 2,
                                                  .origin = REGISTRY_ORIGIN_CONSUL};

/* ---- claims ---------------------------------------------------------------------------------- */

static void checks_that_only_their_machine_can_run_wait_for_it(void **state)
{
    static const struct {
        const char *asks;
        bool tcp;
        bool waits;
    } cases[] = {
        {"http://127.0.0.1:80/health", false, true},
        {"http://me:pw@localhost/a@b?c=:", false, true},
        {"http://[::1]/", false, true},
        {"http://10.0.0.2:80", false, true},
        {"10.0.0.2:80", true, true},
        {"0.0.0.0:80", true, true},
        {"http://10.0.0.9/127.0.0.1", false, false},
        {"db.example:80", true, false},
    };

    enum {
        COUNT = sizeof(cases) / sizeof(cases[0])
    };
    struct bed *bed = *state;
    struct registry_check checks[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        checks[i] =
            (struct registry_check){.id = bytes_of_str(cases[i].asks),
                                    .type = cases[i].tcp ? REGISTRY_CHECK_TCP : REGISTRY_CHECK_HTTP,
                                    .status = REGISTRY_PASSING,
                                    .def = {.interval_ms = 1000}};
        *(cases[i].tcp ? &checks[i].def.tcp : &checks[i].def.http) = checks[i].id;
    }
    register_strongly(bed, &web_on_2, checks, COUNT);
    bed->sights[2] = CATALOG_DEAD;
    settle(bed, &bed->made);
    for (size_t i = 0; i < COUNT; i++) {
        struct registry_check check = shown_check(bed, 2, cases[i].asks);
        assert_int_equal(check.owner, cases[i].waits ? 0 : 3);
        assert_int_equal(check.status, cases[i].waits ? REGISTRY_CRITICAL : REGISTRY_PASSING);
    }
    add_member(bed, 4, "10.0.0.2:8310");
    settle(bed, &bed->made);
    assert_int_equal(shown_check(bed, 2, cases[0].asks).owner, 4);
    bed->sights[2] = CATALOG_ALIVE;
    settle(bed, &bed->made);
    assert_int_equal(shown_check(bed, 2, cases[0].asks).owner, 2);
    assert_int_equal(shown_check(bed, 2, cases[0].asks).status, REGISTRY_PASSING);
}

static enum err count_healthy(void *context, const struct catalog_healthy_instance *healthy)
{
    (void)healthy;
    (*(uint32_t *)context)++;
    return ERR_OK;
}

static void assert_web_on_2_serves(struct bed *bed, bool serves)
{
    struct table_txn *txn = &bed->made.txn;
    struct registry_instance instance;
    struct catalog_state for_eureka;
    enum registry_status for_gateway = REGISTRY_CRITICAL;
    uint32_t for_dns = 0;
    bool for_consul = false;
    const struct catalog_healthy_query choice = {
        .service = web_on_2.service, .visit = count_healthy, .context = &for_dns};
    settle(bed, &bed->made);
    assert_int_equal(registry_instance_on(txn, 2, web_on_2.id, &instance), ERR_OK);
    assert_int_equal(registry_instance_status(txn, &instance, &for_gateway), ERR_OK);
    assert_int_equal(catalog_state_of(txn, &instance, &for_eureka), ERR_OK);
    assert_int_equal(catalog_each_healthy(txn, &choice), ERR_OK);
    assert_int_equal(catalog_is_watched(txn, &instance, &for_consul), ERR_OK);
    assert_int_equal(for_gateway == REGISTRY_PASSING, serves);
    assert_int_equal(for_eureka.state == REGISTRY_UP, serves);
    assert_int_equal(for_dns, serves);
    assert_int_equal(for_consul, serves);
}

static void an_instance_without_checks_is_as_well_as_its_machine_for_all(void **state)
{
    struct bed *bed = *state;
    register_strongly(bed, &web_on_2, NULL, 0);
    bed->sights[2] = CATALOG_DEAD;
    assert_web_on_2_serves(bed, false);
    add_member(bed, 4, "10.0.0.2:8310");
    assert_web_on_2_serves(bed, true);
    bed->sights[4] = CATALOG_DEAD;
    assert_web_on_2_serves(bed, false);
}

static void health_counts_for_one_life_and_its_copy_in_the_log_is_no_news(void **state)
{
    struct bed *bed = *state;
    const struct registry_check ttl = {.id = BYTES_LITERAL("c"),
                                       .type = REGISTRY_CHECK_TTL,
                                       .status = REGISTRY_CRITICAL,
                                       .def = {.ttl_ms = 1000}};
    const struct registry_update copy = {
        .node = 2, .check_id = ttl.id, .status = REGISTRY_PASSING, .output = BYTES_LITERAL("ok")};
    register_strongly(bed, &web_on_2, &ttl, 1);
    settle(bed, &bed->made);
    struct registry_check check = shown_check(bed, 2, "c");
    check.id = ttl.id;
    const struct catalog_about about = catalog_health_record_id(&check);
    write_record(bed, &about, BYTES_LITERAL("\1ok"), false);
    settle(bed, &bed->made);
    assert_int_equal(shown_check(bed, 2, "c").status, REGISTRY_PASSING);
    uint64_t index = web_index(bed);
    run(bed, REGISTRY_CMD_CHECK_UPDATE, registry_update_encode(&copy, &bed->w->body));
    settle(bed, &bed->made);
    assert_int_equal(web_index(bed), index);

    run(bed, REGISTRY_CMD_SERVICE_DEREGISTER,
        registry_deregister_encode(2, web_on_2.id, &bed->w->body));
    register_strongly(bed, &web_on_2, &ttl, 1);
    settle(bed, &bed->made);
    assert_int_equal(shown_check(bed, 2, "c").status, REGISTRY_CRITICAL);
    assert_true(web_index(bed) > index);
}

/* ---- random histories ------------------------------------------------------------------------ */

static const char *const SERVICES[] = {"app18152", "app60353"}; /* their hashes are the same */

static uint32_t below(struct bed *bed, uint32_t bound)
{
    return (uint32_t)rnd_below(&bed->rnd, bound);
}

static struct registry_instance any_instance(struct bed *bed)
{
    static const char *const ids[IDS] = {"a", "b", "c", "d"};
    struct registry_instance instance = {.service = bytes_of_str(SERVICES[below(bed, 2)]),
                                         .id = bytes_of_str(ids[below(bed, IDS)]),
                                         .node = 1 + below(bed, NODES),
                                         .port = (uint16_t)below(bed, 3),
                                         .origin = REGISTRY_ORIGIN_CONSUL,
                                         .create_index = 1 + below(bed, 2),
                                         .modify_index = 2};
    instance.address = below(bed, 2) == 0 ? BYTES_LITERAL("10.0.0.1") : instance.address;
    if (below(bed, 3) == 0) {
        instance.origin = REGISTRY_ORIGIN_EUREKA;
        instance.node = catalog_eureka_pseudo_node(instance.service) ^ below(bed, 2);
        instance.said = (enum registry_state)(REGISTRY_UP + below(bed, 2));
        instance.lease_ms = 1000;
    }
    return instance;
}

static struct registry_check check_for(const struct registry_instance *instance,
                                       uint8_t id[REGISTRY_CHECK_ID_MAX])
{
    return (struct registry_check){.node = instance->node,
                                   .id = registry_generated_id(instance->id, 1, 1, id),
                                   .type = REGISTRY_CHECK_TTL,
                                   .service = instance->service,
                                   .instance_id = instance->id,
                                   .status = REGISTRY_PASSING,
                                   .def = {.ttl_ms = 1000},
                                   .create_index = instance->create_index};
}

static void change_softly(struct bed *bed, const struct registry_instance *instance)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    const struct registry_check check = check_for(instance, id);
    struct catalog_about about = catalog_instance_record_id(CATALOG_RECORD_INSTANCE, instance);
    struct buf entry;
    struct registry_check shown;
    buf_init(&entry, CATALOG_ENTRY_MAX);
    assert_int_equal(registry_entry_begin(instance, &entry), ERR_OK);
    assert_true(below(bed, 2) == 0 || registry_entry_add(&check, &entry) == ERR_OK);
    assert_int_equal(
        catalog_instance_record_encode(
            &(struct catalog_instance_record){.entry = buf_bytes(&entry)}, &bed->scratch),
        ERR_OK);
    buf_done(&entry);
    struct bytes value = buf_bytes(&bed->scratch);
    if (below(bed, 8) == 0) { /* what no node of ours writes */
        bed->scratch.data[below(bed, (uint32_t)value.len)] ^= (uint8_t)(1 + below(bed, 255));
    }
    uint32_t what = below(bed, 4);
    if (what == 0) {
        about = catalog_health_record_id(&check);
        about.generation =
            registry_check_get(&bed->made.txn, check.node, check.id, &shown) == ERR_OK
                ? shown.epoch
                : about.generation;
        value = BYTES_LITERAL("\2hm");
    } else if (what == 1) {
        about.kind = CATALOG_RECORD_REMARK;
        about.name = below(bed, 2) == 0 ? BYTES_LITERAL("gateway") : REGISTRY_SERVICE_MAINTENANCE;
        value = BYTES_LITERAL("\3no");
    }
    value.len = below(bed, 3) == 0 ? 0 : value.len;
    write_record(bed, &about, value, below(bed, 4) == 0);
}

static void change_anything(struct bed *bed)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    const struct registry_instance instance = any_instance(bed);
    const struct registry_check check = check_for(&instance, id);
    struct buf *body = &bed->w->body;
    struct registry_maintenance maintenance = {
        .node = instance.node, .instance_id = instance.id, .enable = below(bed, 2) == 0};
    switch (below(bed, 10)) {
    case 0:
    case 1:
        register_strongly(bed, &instance, &check, below(bed, 2));
        break;
    case 2:
        run(bed, REGISTRY_CMD_SERVICE_DEREGISTER,
            registry_deregister_here_encode(instance.node, instance.id, body));
        break;
    case 3:
        maintenance.instance_id.len = below(bed, 3) == 0 ? 0 : instance.id.len;
        run(bed, REGISTRY_CMD_MAINTENANCE, registry_maintenance_encode(&maintenance, body));
        break;
    case 4:
        run(bed, REGISTRY_CMD_MODE,
            registry_mode_encode(instance.service, (enum registry_mode)below(bed, 3), body));
        break;
    case 5:
        bed->sights[2 + below(bed, NODES - 1)] = (uint8_t)below(bed, 3);
        break;
    default:
        change_softly(bed, &instance);
    }
}

struct telling {
    struct table_txn *txn;
    struct buf *to;
};

static enum err tell_check(void *context, const struct registry_check *check)
{
    return buf_printf(((struct telling *)context)->to, " [%u %.*s of %.*s: %d by %u %.*s]",
                      check->node, BYTES_PRINT(check->id), BYTES_PRINT(check->instance_id),
                      (int)check->status, check->owner, BYTES_PRINT(check->output));
}

static enum err tell_instance(void *context, const struct registry_instance *instance,
                              enum registry_status status)
{
    const struct telling *telling = context;
    struct catalog_where where;
    assert_int_equal(catalog_where_get(telling->txn, instance->node, instance->id, &where), ERR_OK);
    return buf_printf(telling->to, "\n%.*s %u %.*s :%u %d, kept %d %d %d",
                      BYTES_PRINT(instance->service), instance->node, BYTES_PRINT(instance->id),
                      instance->port, (int)status, (int)where.source, where.in_both,
                      (int)where.lease);
}

/* All but indices, in an order that does not depend on who came first. */
static void tell_all(struct table_txn *txn, struct buf *to)
{
    const uint32_t own = catalog_eureka_pseudo_node(bytes_of_str(SERVICES[0]));
    const uint32_t nodes[] = {1, 2, 3, own, own ^ 1, catalog_eureka_block_start(own)};
    struct telling telling = {txn, to};
    struct catalog_mode_counts count;
    buf_init(to, TEXT_MAX);
    for (size_t i = 0; i < sizeof(nodes) / sizeof(nodes[0]); i++) {
        assert_int_equal(registry_node_instances(txn, nodes[i], tell_instance, &telling), ERR_OK);
    }
    assert_int_equal(registry_checks(txn, tell_check, &telling), ERR_OK);
    assert_int_equal(catalog_count_instances(txn, bytes_of_str(SERVICES[0]), &count), ERR_OK);
    assert_int_equal(buf_printf(to, "\n%llu %llu%c", (unsigned long long)count.available,
                                (unsigned long long)count.consistent, 0),
                     ERR_OK);
}

static void assert_every_record_of_eureka_is_shown(struct bed *bed)
{
    for (size_t i = 0; i < bed->record_count; i++) {
        const struct kept_record *kept = &bed->records[i];
        struct catalog_about about;
        struct registry_instance_entry entry;
        struct registry_instance shown;
        assert_true(catalog_key_parse(buf_bytes(&kept->key), &about));
        if (about.kind == CATALOG_RECORD_INSTANCE && about.service.len > 0 &&
            registry_entry_open(catalog_instance_record_parse(buf_bytes(&kept->value)).entry,
                                &entry) == ERR_OK &&
            bytes_eq(entry.instance.service, about.service) &&
            bytes_eq(entry.instance.id, about.id)) {
            assert_int_equal(catalog_eureka_get(&bed->made.txn, about.service, about.id, &shown),
                             ERR_OK);
        }
    }
}

static void following_changes_gives_what_making_it_anew_gives(void **state)
{
    struct bed *bed = *state;
    for (int step = 0; step < STEPS; step++) {
        for (uint32_t changes = 1 + below(bed, 3); changes > 0; changes--) {
            change_anything(bed);
        }
        settle(bed, &bed->made);
        assert_every_record_of_eureka_is_shown(bed);
        if (step % 5 != 0) {
            continue;
        }
        struct made anew;
        struct buf texts[2];
        open_made(&anew);
        for (size_t i = 0; i < bed->record_count; i++) {
            give_record(bed, &anew, &bed->records[i]);
        }
        settle(bed, &anew);
        tell_all(&bed->made.txn, &texts[0]);
        tell_all(&anew.txn, &texts[1]);
        if (!bytes_eq(buf_bytes(&texts[0]), buf_bytes(&texts[1]))) {
            (void)printf("--- \"%s\" != \"%s\"\n", texts[0].data, texts[1].data);
            fail_msg("after step %d", step);
        }
        buf_done(&texts[0]);
        buf_done(&texts[1]);
        close_made(&anew);
    }
}

/* ---- instance keys --------------------------------------------------------------------------- */

static void note_instance_key(struct apply_sink *sink, const struct apply_change *change)
{
    struct bed *bed = CONTAINER_OF(sink, struct bed, sink);
    struct writer w = writer_of(&bed->told);
    bed->all_told = bed->all_told || change->table == TABLE_MEMBERS;
    if (change->table == TABLE_PLACES) {
        write_blob(&w, change->key);
    }
}

static bool was_told(const struct bed *bed, const struct catalog_instance_key *instance_key)
{
    for (struct reader r = reader_of(buf_bytes(&bed->told)); reader_left(&r) > 0;) {
        const struct catalog_instance_key told =
            catalog_instance_key_parse(read_blob(&r, TEXT_MAX));
        if (bytes_eq(told.service, instance_key->service) && bytes_eq(told.id, instance_key->id) &&
            told.apart == instance_key->apart) {
            return true;
        }
    }
    return bed->all_told;
}

static enum err tell_with_checks(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    const struct telling *telling = context;
    TRY(tell_instance(context, instance, status));
    return registry_instance_checks(telling->txn, instance, tell_check, context);
}

/* A digest of what the clients of each protocol find there. */
static uint64_t look_at_instance_key(struct bed *bed,
                                     const struct catalog_instance_key *instance_key)
{
    struct telling telling = {&bed->made.txn, &bed->scratch};
    buf_clear(&bed->scratch);
    for (int by = REGISTRY_ORIGIN_CONSUL; by <= REGISTRY_ORIGIN_ZOOKEEPER; by++) {
        const struct catalog_ask ask = {
            .by = (enum registry_origin)by, .visit = tell_with_checks, .context = &telling};
        enum err err = catalog_instance_key_shown(telling.txn, instance_key, &ask);
        assert_true(err == ERR_OK || err == ERR_NOT_FOUND);
        assert_int_equal(buf_printf(&bed->scratch, "|"), ERR_OK);
    }
    return hash_bytes((struct hash_seed){0, 0}, buf_bytes(&bed->scratch));
}

/* A check of the node, or of an instance, with an id that others have. */
static void register_any_check(struct bed *bed)
{
    const struct registry_instance instance = any_instance(bed);
    const struct registry_check check = {.node = 1 + below(bed, NODES),
                                         .id = BYTES_LITERAL("service:a"),
                                         .name = BYTES_LITERAL("any"),
                                         .instance_id = bytes_of(instance.id.data, below(bed, 2)),
                                         .type = REGISTRY_CHECK_NONE,
                                         .status = REGISTRY_WARNING};
    run(bed, REGISTRY_CMD_CHECK_REGISTER, registry_check_register_encode(&check, &bed->w->body));
}

static void every_instance_key_that_shows_something_else_is_told(void **state)
{
    enum {
        APARTS = NODES + 2,
        SEATS = 2 * IDS * APARTS
    };

    struct bed *bed = *state;
    uint64_t seen[SEATS] = {0};
    bed->sink.change = note_instance_key;
    bed->all_told = true;
    buf_init(&bed->told, TEXT_MAX);
    for (int step = 0; step < STEPS; step++) {
        (below(bed, 10) == 0 ? register_any_check : change_anything)(bed);
        settle(bed, &bed->made);
        for (uint32_t i = 0; i < SEATS; i++) {
            struct catalog_instance_key instance_key = {
                bytes_of_str(SERVICES[i % 2]), bytes_of(&"abcd"[i / 2 % IDS], 1), i / 2 / IDS};
            instance_key.apart = instance_key.apart > NODES
                                     ? catalog_eureka_pseudo_node(instance_key.service)
                                     : instance_key.apart;
            uint64_t now = look_at_instance_key(bed, &instance_key);
            if (now != seen[i] && !was_told(bed, &instance_key)) {
                fail_msg("step %d: %.*s", step, BYTES_PRINT(buf_bytes(&bed->scratch)));
            }
            seen[i] = now;
        }
        buf_clear(&bed->told);
        bed->all_told = false;
    }
    buf_done(&bed->told);
}

static void register_numbered(struct bed *bed, unsigned number)
{
    char id[16];
    struct registry_instance instance = web_on_2;
    instance.id = bytes_of(id, (size_t)snprintf(id, sizeof(id), "%u", number));
    instance.address = BYTES_LITERAL("10.0.0.1");
    instance.port = (uint16_t)(1 + number % 2);
    register_strongly(bed, &instance, NULL, 0);
    settle(bed, &bed->made);
}

static void a_registration_tells_few_instance_keys_however_many_are_at_its_place(void **state)
{
    struct bed *bed = *state;
    size_t count = 0;
    for (unsigned i = 0; i < 100; i++) {
        register_numbered(bed, i);
    }
    bed->sink.change = note_instance_key;
    buf_init(&bed->told, TEXT_MAX);
    register_numbered(bed, 100);
    for (struct reader r = reader_of(buf_bytes(&bed->told)); reader_left(&r) > 0; count++) {
        (void)read_blob(&r, TEXT_MAX);
    }
    assert_in_range(count, 1, 3);
    buf_done(&bed->told);
}

#define BED_TEST(name) cmocka_unit_test_setup_teardown(name, make_bed, clear_bed)

int main(void)
{
    const struct CMUnitTest tests[] = {
        BED_TEST(checks_that_only_their_machine_can_run_wait_for_it),
        BED_TEST(an_instance_without_checks_is_as_well_as_its_machine_for_all),
        BED_TEST(health_counts_for_one_life_and_its_copy_in_the_log_is_no_news),
        BED_TEST(following_changes_gives_what_making_it_anew_gives),
        BED_TEST(every_instance_key_that_shows_something_else_is_told),
        BED_TEST(a_registration_tells_few_instance_keys_however_many_are_at_its_place),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
