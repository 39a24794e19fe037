/* Tests the names of Nacos services, and the registration of Nacos instances in the registry. */
#include "test.h"

#include "bytes/buf_local.h"
#include "level/level.h"
#include "nacos_instance/nacos_instance.h"
#include "nacos_instance/nacos_name.h"
#include "registry/registry_entry.h"

enum {
    NODE = 257,
    BUFFER_MAX = 4096
};

static void names_round_trip_and_do_not_collide(void **state)
{
    (void)state;
    static const char *const rows[][5] = {
        {"", "public", "DEFAULT_GROUP", "providers:a.B::", "providers:a.B::"},
        {"", "public", "DEFAULT_GROUP", "a##b", "a##b"},
        {"", "public", "DEFAULT_GROUP", "g@@b", "DEFAULT_GROUP@@g@@b"},
        {"", "public", "g", "@b", "g@@@b"},
        {"", "dev", "DEFAULT_GROUP", "b", "dev##DEFAULT_GROUP@@b"},
        {"shop", "public", "g", "x##y@@z", "shop##public##g@@x##y@@z"}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        BUF_LOCAL(text, BUFFER_MAX);
        const struct nacos_name name = {bytes_of_str(rows[i][0]), bytes_of_str(rows[i][1]),
                                        bytes_of_str(rows[i][2]), bytes_of_str(rows[i][3])};
        assert_null(nacos_name_fault(&name));
        assert_int_equal(nacos_name_encode(&name, &text), ERR_OK);
        assert_true(bytes_eq_str(buf_bytes(&text), rows[i][4]));
        const struct nacos_name back = nacos_name_decode(buf_bytes(&text));
        assert_true(bytes_eq(back.project, name.project) && bytes_eq(back.group, name.group));
        assert_true(bytes_eq(back.namespace, name.namespace) &&
                    bytes_eq(back.service, name.service));
    }
    assert_non_null(
        nacos_name_fault(&(struct nacos_name){.namespace = BYTES_LITERAL("shop##public"),
                                              .group = NACOS_DEFAULT_GROUP,
                                              .service = BYTES_LITERAL("b")}));
}

struct fixture {
    struct table_mem *tables;
    struct table_txn txn;
    struct buf record;
    struct buf command;
    struct nacos_instance instance;
};

static int set_up(void **state)
{
    struct fixture *f = *state = test_calloc(1, sizeof(*f));
    f->tables = table_mem_new();
    table_txn_init(&f->txn, table_mem_backend(), f->tables, 1, false);
    buf_init(&f->record, BUFFER_MAX);
    buf_init(&f->command, BUFFER_MAX);
    f->instance = (struct nacos_instance){.service = BYTES_LITERAL("orders"),
                                          .ip = BYTES_LITERAL("::1"),
                                          .port = 80,
                                          .cluster = NACOS_DEFAULT_CLUSTER,
                                          .weight = 0.125,
                                          .is_healthy = true,
                                          .is_enabled = true,
                                          .is_ephemeral = true};
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    buf_done(&f->record);
    buf_done(&f->command);
    table_mem_free(f->tables);
    test_free(f);
    return 0;
}

static enum err apply_command(struct fixture *f)
{
    struct apply_result result = {.err = ERR_OK};
    struct apply a = {.txn = &f->txn, .index = 1, .record = &f->record, .result = &result};
    assert_int_equal(registry_apply(&a, REGISTRY_CMD_SERVICE_REGISTER, buf_bytes(&f->command)),
                     ERR_OK);
    return result.err;
}

static struct registry_instance register_instance(struct fixture *f)
{
    const char *reason = NULL;
    struct registry_instance stored;
    buf_clear(&f->command);
    assert_int_equal(nacos_instance_encode(&f->instance, NODE, &f->command, &reason), ERR_OK);
    assert_int_equal(apply_command(f), ERR_OK);
    assert_int_equal(
        registry_instance_on(&f->txn, NODE, BYTES_LITERAL("::1#80#DEFAULT#orders"), &stored),
        ERR_OK);
    return stored;
}

static void the_lease_depends_on_the_kind_of_registration(void **state)
{
    struct fixture *f = *state;
    struct registry_check probe;
    struct registry_instance stored = register_instance(f);
    assert_true(stored.lease_ms == 15000 && stored.grace_ms == 15000);
    f->instance.holder = UINT64_MAX;
    stored = register_instance(f);
    assert_true(stored.lease_ms == NACOS_HELD_LEASE_MS && stored.grace_ms == 0);
    assert_int_equal(stored.holder, UINT64_MAX);
    f->instance.holder = 0;
    f->instance.is_ephemeral = false;
    stored = register_instance(f);
    assert_true(registry_is_persistent(&stored));
    assert_int_equal(
        registry_check_get(&f->txn, NODE, BYTES_LITERAL("service:::1#80#DEFAULT#orders"), &probe),
        ERR_OK);
    assert_true(bytes_eq_str(probe.def.tcp, "[::1]:80"));
}

static void the_exact_weight_is_kept_and_zero_takes_the_instance_out_of_service(void **state)
{
    struct fixture *f = *state;
    struct nacos_instance back;
    struct registry_instance stored = register_instance(f);
    assert_int_equal(nacos_instance_decode(&stored, &back), ERR_OK);
    assert_memory_equal(&back.weight, &f->instance.weight, sizeof(back.weight));
    assert_true(stored.weight_hundredths == 13 && stored.weight_passing == 1);
    assert_int_equal(stored.said, REGISTRY_UP);
    stored.document.len--;
    assert_int_equal(nacos_instance_decode(&stored, &back), ERR_CORRUPT);
    f->instance.weight = 0;
    assert_int_equal(register_instance(f).said, REGISTRY_OUT_OF_SERVICE);
}

static void only_command_version_5_registers_and_restores_an_instance(void **state)
{
    struct fixture *f = *state;
    BUF_LOCAL(again, BUFFER_MAX);
    struct table_scan scan;
    f->instance.is_ephemeral = false;
    (void)register_instance(f);
    assert_int_equal(f->command.data[0], LEVEL_FIFTH);
    f->command.data[0] = LEVEL_FOURTH;
    assert_int_equal(apply_command(f), ERR_BAD_INPUT);
    assert_int_equal(table_scan(&scan, &f->txn, TABLE_INSTANCES, BYTES_LITERAL("")), ERR_OK);
    assert_int_equal(registry_instance_again_encode(scan.value, &again), ERR_OK);
    table_scan_end(&scan);
    assert_int_equal(again.data[0], LEVEL_FIFTH);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_round_trip_and_do_not_collide),
        cmocka_unit_test_setup_teardown(the_lease_depends_on_the_kind_of_registration, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(
            the_exact_weight_is_kept_and_zero_takes_the_instance_out_of_service, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_command_version_5_registers_and_restores_an_instance,
                                        set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
