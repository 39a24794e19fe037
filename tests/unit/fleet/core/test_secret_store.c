/* Tests of core/secret_store: which versions are kept, and what a release does that follows one. */
#include "secret_store/secret_store.h"

#include "bytes/buf_local.h"
#include "fleet/fleet.h"
#include "manifest_text.h"
#include "secret_store/value_change.h"
#include "text/text.h"
#include "world.h"

#define OK(call) assert_int_equal((call), ERR_OK)
#define DB       BYTES_LITERAL("shop/db")
#define SHOP     BYTES_LITERAL("shop")

static enum err put_secret(struct world *w, struct bytes path, uint32_t version, const char *boxes)
{
    OK(secret_store_put_encode(
        &(struct encrypted_secret){.name = {path, version}, bytes_of_str(boxes)}, &w->body));
    return world_run(w, SECRET_STORE_CMD_PUT);
}

static enum err remove_path(struct world *w, struct bytes path)
{
    OK(secret_store_remove_encode(path, &w->body));
    return world_run(w, SECRET_STORE_CMD_REMOVE);
}

static bool has_version(struct world *w, uint32_t version, const char *boxes)
{
    struct encrypted_secret sealed;
    return secret_store_get(&w->txn, (struct secret_reference){DB, version}, &sealed) == ERR_OK &&
           bytes_eq_str(sealed.boxes, boxes);
}

/* follows: a revision; 0: none. */
static enum err deploy_pinned(struct world *w, uint8_t version, uint64_t follows)
{
    const uint8_t hash[FLEET_HASH_BYTES] = {version};
    struct buf row;
    buf_init(&row, 1024);
    manifest_text("name=shop;run=x", &row);
    const size_t size = row.len;
    struct writer pins = writer_of(&row);
    secret_reference_write(&pins, (struct secret_reference){DB, version});
    const struct fleet_release release = {.hash = {hash, sizeof(hash)},
                                          .manifest = {row.data, size},
                                          .secrets = bytes_from(buf_bytes(&row), size)};
    OK(follows > 0 ? fleet_auto_deploy_encode(&release, follows, &w->body)
                   : fleet_deploy_encode(&release, false, &w->body));
    buf_done(&row);
    return world_run(w, FLEET_CMD_DEPLOY);
}

static void names_are_paths_with_or_without_a_version(void **state)
{
    (void)state;
    const char *bad[] = {"shop/db",   "secret:",     "secret:/a",
                         "secret:a/", "secret:a//b", "secret:a b",
                         "secret:a#", "secret:a#0",  "secret:a#4294967296"};
    struct secret_reference name;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_false(secret_reference_parse(bytes_of_str(bad[i]), &name));
    }
    assert_true(secret_reference_parse(BYTES_LITERAL("secret:shop/db#12"), &name));
    assert_true(bytes_eq(name.path, DB) && name.version == 12);
}

static void the_newest_versions_are_kept_and_those_that_a_release_names(void **state)
{
    struct world *w = *state;
    OK(put_secret(w, BYTES_LITERAL("shop/db2"), 1, "other"));
    assert_int_equal(put_secret(w, DB, 2, "early"), ERR_CONFLICT);
    for (uint32_t version = 1; version <= 9; version++) {
        OK(put_secret(w, DB, version, version < 9 ? "old" : "new"));
        OK(version == 2 ? deploy_pinned(w, 2, 0) : ERR_OK);
    }
    assert_int_equal(put_secret(w, DB, 9, "late"), ERR_CONFLICT);
    for (uint32_t version = 1; version <= 8; version++) {
        assert_int_equal(has_version(w, version, "old"),
                         version == 2 || version > 9 - SECRET_STORE_VERSIONS_KEPT);
    }
    assert_true(has_version(w, 0, "new"));
    assert_int_equal(remove_path(w, DB), ERR_CONFLICT);
    OK(remove_path(w, BYTES_LITERAL("shop/db2")));
    assert_int_equal(remove_path(w, BYTES_LITERAL("shop/db2")), ERR_NOT_FOUND);
}

static void a_replaced_value_is_not_reencrypted(void **state)
{
    struct world *w = *state;
    const struct encrypted_secret read = {.name = {DB, 1}, BYTES_LITERAL("first")};
    OK(put_secret(w, DB, 1, "first"));
    OK(secret_store_reencrypt_encode(&read, BYTES_LITERAL("anew"), &w->body));
    OK(world_run(w, SECRET_STORE_CMD_ANEW));
    assert_true(has_version(w, 1, "anew"));
    OK(remove_path(w, DB));
    OK(put_secret(w, DB, 1, "second"));
    OK(secret_store_reencrypt_encode(&read, BYTES_LITERAL("anew"), &w->body));
    OK(world_run(w, SECRET_STORE_CMD_ANEW));
    assert_true(has_version(w, 1, "second"));
}

static void an_automatic_deploy_overrides_no_user_command(void **state)
{
    struct world *w = *state;
    struct fleet_row row;
    assert_int_equal(deploy_pinned(w, 1, 1), ERR_MISMATCH);
    OK(deploy_pinned(w, 1, 0));
    const uint64_t seen = w->index;
    OK(fleet_operation_encode(FLEET_STOP, SHOP, 0, &w->body));
    OK(world_run(w, FLEET_CMD_ORDER));
    const uint64_t stopped = w->index;
    assert_int_equal(deploy_pinned(w, 2, seen), ERR_MISMATCH);
    OK(deploy_pinned(w, 2, stopped));
    OK(fleet_get_row(&w->txn, FLEET_SERVICE, SHOP, 0, &row));
    assert_true(row.service.stopped && row.service.last_release == 2);
}

/* Tests the limit SECRET_STORE_PATHS_MAX. */
static void the_number_of_secrets_is_limited(void **state)
{
    struct world *w = *state;
    for (uint32_t i = 1; i < SECRET_STORE_PATHS_MAX; i++) {
        char digits[TEXT_U64_MAX];
        struct writer body = apply_body_begin(&w->body);
        secret_reference_write(&body, (struct secret_reference){text_u64(i, digits), 1});
        write_raw(&body, BYTES_LITERAL("\0\0\0")); /* a restored row is not counted first */
        OK(world_run(w, SECRET_STORE_CMD_AGAIN));
    }
    OK(put_secret(w, DB, 1, "last"));
    assert_int_equal(put_secret(w, SHOP, 1, "one more"), ERR_FULL);
}

static void only_the_new_commands_take_a_large_secret(void **state)
{
    struct world *w = *state;
    uint8_t *boxes = mem_alloc(SECRET_STORE_VALUE_MAX);
    boxes[0] = 1;
    const struct encrypted_secret sealed = {.name = {DB, 1}, {boxes, SECRET_STORE_VALUE_MAX}};
    const struct bytes key = BYTES_LITERAL("shop/db\0\0\0\0\1");
    struct bytes row;
    OK(secret_store_put_encode(&sealed, &w->body));
    assert_int_equal(world_run(w, SECRET_STORE_CMD_PUT), ERR_BAD_INPUT);
    OK(secret_store_put_encode(&sealed, &w->body));
    OK(world_run(w, SECRET_STORE_CMD_PUT_LARGE));
    OK(secret_store_reencrypt_encode(&sealed, sealed.boxes, &w->body));
    assert_int_equal(world_run(w, SECRET_STORE_CMD_ANEW), ERR_BAD_INPUT);
    OK(secret_store_reencrypt_encode(&sealed, sealed.boxes, &w->body));
    OK(world_run(w, SECRET_STORE_CMD_ANEW_LARGE));
    OK(table_get(&w->txn, TABLE_SEALED, key, &row));
    assert_int_equal(secret_store_restore_command_kind(key, row), SECRET_STORE_CMD_AGAIN_LARGE);
    OK(secret_store_restore_encode(key, row, &w->body));
    OK(world_run(w, SECRET_STORE_CMD_AGAIN_LARGE));
    mem_free(boxes);
}

#define MAP BYTES_LITERAL("\1X\1y")

/* Gives shop/web the variables in MAP, and stores this version of DB. */
static enum err change_values(struct world *w, struct bytes old_map, uint32_t version)
{
    BUF_LOCAL(put, 1024);
    BUF_LOCAL(all, 1024);
    struct writer blobs = writer_of(&all);
    OK(secret_store_put_encode(&(struct encrypted_secret){.name = {DB, version}, SHOP}, &put));
    write_blob(&blobs, buf_bytes(&put));
    const struct value_change change = {.puts = buf_bytes(&all),
                                        .variables = {SHOP, BYTES_LITERAL("web"), MAP},
                                        .old_map = old_map};
    OK(value_change_encode(&change, &w->body));
    return world_run(w, VALUE_CMD_CHANGE);
}

static bool has_variables(struct world *w)
{
    struct service_variables variables = {.project = SHOP, .service = BYTES_LITERAL("web")};
    OK(variable_store_get(&w->txn, &variables));
    return bytes_eq(variables.map, MAP);
}

static void values_change_together_or_not_at_all(void **state)
{
    struct world *w = *state;
    assert_int_equal(change_values(w, BYTES_LITERAL(""), 2), ERR_CONFLICT);
    assert_int_equal(change_values(w, MAP, 1), ERR_CONFLICT);
    assert_false(has_variables(w) || has_version(w, 1, "shop"));
    OK(change_values(w, BYTES_LITERAL(""), 1));
    assert_true(has_variables(w) && has_version(w, 1, "shop"));
}

static enum err restore_variables(void *context, struct bytes key, struct bytes value)
{
    struct world *to = context;
    OK(value_change_restore_encode(key, value, &to->body));
    return world_run(to, VALUE_CMD_RESTORE);
}

static void a_restore_keeps_variables(void **state)
{
    struct world *w = *state;
    struct world *to = world_new();
    OK(change_values(w, BYTES_LITERAL(""), 1));
    OK(table_each(&w->txn, TABLE_FLEET, BYTES_LITERAL(""), restore_variables, to));
    assert_true(has_variables(to));
    world_free(to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_paths_with_or_without_a_version),
        WORLD_TEST(the_newest_versions_are_kept_and_those_that_a_release_names),
        WORLD_TEST(a_replaced_value_is_not_reencrypted),
        WORLD_TEST(an_automatic_deploy_overrides_no_user_command),
        WORLD_TEST(the_number_of_secrets_is_limited),
        WORLD_TEST(only_the_new_commands_take_a_large_secret),
        WORLD_TEST(values_change_together_or_not_at_all),
        WORLD_TEST(a_restore_keeps_variables),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
