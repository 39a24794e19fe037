/* Tests the replicated rows of certificates and the commands that change them. */
#include "certificate/certificate.h"

#include "level/level.h"
#include "world.h"

#include <stdio.h>

#define DAY_MS   UINT64_C(86400000)
#define SHOP     BYTES_LITERAL("shop.example")
#define NOTHING  bytes_of(NULL, 0)
#define THUMB(c) BYTES_LITERAL(c "123456789012345678901234567890123456789012")

static enum err put_certificate(struct world *w, struct bytes name, uint8_t origin, const char *key)
{
    const struct certificate row = {name, origin, BYTES_LITERAL("chain"), .key = bytes_of_str(key),
                                    .next_try_ms = 100};
    assert_int_equal(certificate_put_encode(&row, NOTHING, LEVEL_THIRD, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_PUT);
}

static enum err fail_order(struct world *w, clk_ms expected_ms, clk_ms next_ms)
{
    const struct certificate row = {SHOP, .next_try_ms = next_ms, .failures = 1,
                                    .reason = BYTES_LITERAL("down")};
    assert_int_equal(certificate_order_attempt_encode(&row, expected_ms, LEVEL_THIRD, &w->body),
                     ERR_OK);
    return world_run(w, CERTIFICATE_CMD_TRY);
}

static enum err remove_shop(struct world *w, enum certificate_origin by)
{
    assert_int_equal(certificate_remove_encode(SHOP, by, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_REMOVE);
}

static struct certificate get_shop_certificate(struct world *w)
{
    struct certificate row;
    assert_int_equal(certificate_get(&w->txn, SHOP, &row), ERR_OK);
    return row;
}

static void a_failed_order_keeps_the_chain_and_counts_once(void **state)
{
    struct world *w = *state;
    assert_int_equal(fail_order(w, 0, 50), ERR_OK);
    assert_int_equal(certificate_state(&(struct certificate){0}, 1), CERTIFICATE_PENDING);
    assert_int_equal(put_certificate(w, SHOP, CERTIFICATE_ACME, "key"), ERR_OK);
    assert_int_equal(get_shop_certificate(w).failures, 0);
    assert_int_equal(fail_order(w, 100, 200), ERR_OK);
    assert_int_equal(fail_order(w, 100, 300), ERR_CONFLICT);
    assert_int_equal(get_shop_certificate(w).next_try_ms, 200);
    assert_true(bytes_eq_str(get_shop_certificate(w).chain, "chain") &&
                bytes_eq_str(get_shop_certificate(w).key, "key"));
}

static void only_an_operator_changes_a_manual_certificate(void **state)
{
    struct world *w = *state;
    assert_int_equal(put_certificate(w, SHOP, CERTIFICATE_MANUAL, "key"), ERR_OK);
    assert_int_equal(put_certificate(w, SHOP, CERTIFICATE_ACME, "other"), ERR_CONFLICT);
    assert_int_equal(fail_order(w, 100, 200), ERR_CONFLICT);
    assert_int_equal(remove_shop(w, CERTIFICATE_ACME), ERR_CONFLICT);
    assert_int_equal(remove_shop(w, CERTIFICATE_MANUAL), ERR_OK);
}

static enum err put_at_level(struct world *w, uint32_t level, const struct certificate *row)
{
    assert_int_equal(certificate_put_encode(row, NOTHING, level, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_PUT);
}

static enum err claim_at_level(struct world *w, uint32_t level, const struct certificate *row)
{
    assert_int_equal(certificate_order_attempt_encode(row, 0, level, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_TRY);
}

static void an_order_replaces_only_the_manual_certificate_that_it_claimed(void **state)
{
    struct world *w = *state;
    const struct certificate manual = {SHOP, CERTIFICATE_MANUAL, SHOP, SHOP, .not_after_ms = 7};
    const struct certificate ordered = {SHOP, CERTIFICATE_ACME, SHOP, SHOP, .not_after_ms = 9};
    const struct certificate claim = {SHOP, .not_after_ms = 7, .failures = 1};
    assert_int_equal(put_at_level(w, LEVEL_FOURTH, &manual), ERR_OK);
    assert_int_equal(claim_at_level(w, LEVEL_FOURTH, &(struct certificate){SHOP, .failures = 1}),
                     ERR_CONFLICT);
    assert_int_equal(claim_at_level(w, LEVEL_THIRD, &claim), ERR_CONFLICT);
    assert_int_equal(claim_at_level(w, LEVEL_FOURTH, &claim), ERR_OK);
    assert_int_equal(put_at_level(w, LEVEL_FOURTH, &manual), ERR_OK);
    assert_int_equal(put_at_level(w, LEVEL_FOURTH, &ordered), ERR_CONFLICT);
    assert_int_equal(claim_at_level(w, LEVEL_FOURTH, &claim), ERR_OK);
    assert_int_equal(put_at_level(w, LEVEL_THIRD, &ordered), ERR_CONFLICT);
    assert_int_equal(put_at_level(w, LEVEL_FOURTH, &ordered), ERR_OK);
}

/* Tests the limit CERTIFICATE_ERROR_MAX. */
static void a_long_error_is_marked_as_truncated(void **state)
{
    struct world *w = *state;
    static uint8_t text[CERTIFICATE_ERROR_MAX + 1];
    memset(text, 'x', sizeof(text));
    for (uint32_t level = LEVEL_THIRD; level <= LEVEL_FOURTH; level++) {
        const size_t max = level == LEVEL_THIRD ? 512 : CERTIFICATE_ERROR_MAX;
        for (size_t len = max; len <= max + 1; len++) {
            struct bytes value;
            assert_int_equal(
                claim_at_level(w, level, &(struct certificate){SHOP, .error = {text, len}}),
                ERR_OK);
            assert_int_equal(table_get(&w->txn, TABLE_CERTIFICATES, SHOP, &value), ERR_OK);
            assert_int_equal(certificate_restore_encode(SHOP, value, &w->body), ERR_OK);
            assert_int_equal(world_run(w, CERTIFICATE_CMD_AGAIN), ERR_OK);
            assert_int_equal(get_shop_certificate(w).error.len, max);
            assert_int_equal(
                bytes_eq_str(bytes_from(get_shop_certificate(w).error, max - 11), "[truncated]"),
                len > max);
        }
    }
}

/* Tests the limit CERTIFICATE_ROWS_MAX. */
static void the_number_of_rows_is_limited_by_feature_level(void **state)
{
    static const uint8_t empty_row[11] = {1};
    struct world *w = *state;
    char name[16];
    for (size_t rows = 0; rows <= CERTIFICATE_ROWS_MAX; rows++) {
        (void)snprintf(name, sizeof(name), "n%05zu", rows);
        const struct certificate row = {.name = bytes_of_str(name)};
        if (rows == 2047 || rows == 2048) {
            assert_int_equal(claim_at_level(w, LEVEL_THIRD, &row), rows < 2048 ? ERR_OK : ERR_FULL);
        }
        if (rows >= CERTIFICATE_ROWS_MAX - 1) {
            assert_int_equal(claim_at_level(w, LEVEL_FOURTH, &row),
                             rows < CERTIFICATE_ROWS_MAX ? ERR_OK : ERR_FULL);
        } else {
            assert_int_equal(table_put(&w->txn, TABLE_CERTIFICATES, row.name,
                                       bytes_of(empty_row, sizeof(empty_row))),
                             ERR_OK);
        }
    }
}

static void the_account_is_replaced_only_by_its_reader(void **state)
{
    struct world *w = *state;
    const struct certificate row = {CERTIFICATE_ACCOUNT, .chain = THUMB("a"), .key = SHOP};
    const struct bytes replaces[] = {NOTHING, NOTHING, THUMB("b"), THUMB("a")};

    const enum err results[] = {ERR_OK, ERR_CONFLICT, ERR_CONFLICT, ERR_OK};

    for (size_t i = 0; i < COUNT_OF(results); i++) {
        assert_int_equal(certificate_put_encode(&row, replaces[i], LEVEL_THIRD, &w->body), ERR_OK);
        assert_int_equal(world_run(w, CERTIFICATE_CMD_PUT), results[i]);
    }
}

static void a_late_re_encryption_leaves_a_renewed_key_alone(void **state)
{
    struct world *w = *state;
    const struct certificate read = {SHOP, .key = BYTES_LITERAL("first")};
    for (int is_late = 0; is_late < 2; is_late++) {
        assert_int_equal(put_certificate(w, SHOP, CERTIFICATE_ACME, is_late ? "renewed" : "first"),
                         ERR_OK);
        assert_int_equal(certificate_reencrypt_key_encode(&read, BYTES_LITERAL("again"), &w->body),
                         ERR_OK);
        assert_int_equal(world_run(w, CERTIFICATE_CMD_REKEY), ERR_OK);
        assert_true(bytes_eq_str(get_shop_certificate(w).key, is_late ? "renewed" : "again"));
    }
}

static void a_large_key_needs_version_4_and_can_be_re_encrypted_and_restored(void **state)
{
    static const uint8_t key[CERTIFICATE_BOXES_MAX];
    struct world *w = *state;
    struct bytes value;
    struct certificate row = {SHOP, CERTIFICATE_MANUAL, SHOP, .key = {key, 16640}};
    assert_int_equal(put_at_level(w, LEVEL_THIRD, &row), ERR_OK);
    assert_int_equal(certificate_reencrypt_key_encode(&row, row.key, &w->body), ERR_OK);
    assert_int_equal(w->body.data[0], APPLY_BODY_VERSION);
    assert_int_equal(world_run(w, CERTIFICATE_CMD_REKEY), ERR_OK);
    row.key.len++;
    assert_int_equal(put_at_level(w, LEVEL_THIRD, &row), ERR_BAD_INPUT);
    assert_int_equal(put_at_level(w, LEVEL_FOURTH, &row), ERR_OK);
    assert_int_equal(certificate_reencrypt_key_encode(&row, bytes_of(key, sizeof(key)), &w->body),
                     ERR_OK);
    assert_int_equal(world_run(w, CERTIFICATE_CMD_REKEY), ERR_OK);
    assert_int_equal(table_get(&w->txn, TABLE_CERTIFICATES, SHOP, &value), ERR_OK);
    assert_int_equal(certificate_restore_encode(SHOP, value, &w->body), ERR_OK);
    assert_int_equal(world_run(w, CERTIFICATE_CMD_AGAIN), ERR_OK);
    assert_int_equal(get_shop_certificate(w).key.len, sizeof(key));
}

static void malformed_names_are_rejected(void **state)
{
    static const char *const names[] = {"", "*.", "*", "a..b", ".a", "a.", "A.b", "a.*.b", "a\"b"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        assert_int_equal(put_certificate(*state, bytes_of_str(names[i]), CERTIFICATE_ACME, "k"),
                         ERR_BAD_INPUT);
    }
}

static void the_warning_begins_after_renewal_was_due(void **state)
{
    struct certificate row = {.chain = SHOP, .not_after_ms = 90 * DAY_MS};
    (void)state;
    assert_int_equal(certificate_state(&row, 67 * DAY_MS), CERTIFICATE_VALID);
    assert_int_equal(certificate_state(&row, 68 * DAY_MS), CERTIFICATE_EXPIRING);
    assert_int_equal(certificate_state(&row, 90 * DAY_MS), CERTIFICATE_EXPIRED);
    row.not_after_ms = 365 * DAY_MS;
    assert_int_equal(certificate_state(&row, 334 * DAY_MS), CERTIFICATE_VALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(a_failed_order_keeps_the_chain_and_counts_once),
        WORLD_TEST(only_an_operator_changes_a_manual_certificate),
        WORLD_TEST(an_order_replaces_only_the_manual_certificate_that_it_claimed),
        WORLD_TEST(a_long_error_is_marked_as_truncated),
        WORLD_TEST(the_number_of_rows_is_limited_by_feature_level),
        WORLD_TEST(the_account_is_replaced_only_by_its_reader),
        WORLD_TEST(a_late_re_encryption_leaves_a_renewed_key_alone),
        WORLD_TEST(a_large_key_needs_version_4_and_can_be_re_encrypted_and_restored),
        WORLD_TEST(malformed_names_are_rejected),
        cmocka_unit_test(the_warning_begins_after_renewal_was_due),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
