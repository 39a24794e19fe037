/* Tests the replicated rows of certificates and the commands that change them. */
#include "certificate/certificate.h"

#include "world.h"

#define DAY_MS   UINT64_C(86400000)
#define SHOP     BYTES_LITERAL("shop.example")
#define NOTHING  bytes_of(NULL, 0)
#define THUMB(c) BYTES_LITERAL(c "123456789012345678901234567890123456789012")

static enum err put(struct world *w, struct bytes name, uint8_t origin, const char *key)
{
    const struct certificate row = {name, origin, BYTES_LITERAL("chain"), .key = bytes_of_str(key),
                                    .next_try_ms = 100};
    assert_int_equal(certificate_put_encode(&row, NOTHING, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_PUT);
}

static enum err fail_order(struct world *w, clk_ms expected_ms, clk_ms next_ms)
{
    const struct certificate row = {SHOP, .next_try_ms = next_ms, .failures = 1,
                                    .reason = BYTES_LITERAL("down")};
    assert_int_equal(certificate_try_encode(&row, expected_ms, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_TRY);
}

static enum err remove_shop(struct world *w, enum certificate_origin by)
{
    assert_int_equal(certificate_remove_encode(SHOP, by, &w->body), ERR_OK);
    return world_run(w, CERTIFICATE_CMD_REMOVE);
}

static struct certificate shop(struct world *w)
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
    assert_int_equal(put(w, SHOP, CERTIFICATE_ACME, "key"), ERR_OK);
    assert_int_equal(shop(w).failures, 0);
    assert_int_equal(fail_order(w, 100, 200), ERR_OK);
    assert_int_equal(fail_order(w, 100, 300), ERR_CONFLICT);
    assert_int_equal(shop(w).next_try_ms, 200);
    assert_true(bytes_eq_str(shop(w).chain, "chain") && bytes_eq_str(shop(w).key, "key"));
}

static void only_an_operator_changes_a_manual_certificate(void **state)
{
    struct world *w = *state;
    bool is_manual = false;
    assert_int_equal(put(w, SHOP, CERTIFICATE_MANUAL, "key"), ERR_OK);
    assert_int_equal(put(w, SHOP, CERTIFICATE_ACME, "other"), ERR_CONFLICT);
    assert_int_equal(fail_order(w, 100, 200), ERR_CONFLICT);
    assert_int_equal(remove_shop(w, CERTIFICATE_ACME), ERR_CONFLICT);
    assert_int_equal(remove_shop(w, CERTIFICATE_MANUAL), ERR_OK);
    assert_int_equal(put(w, BYTES_LITERAL("*.example"), CERTIFICATE_MANUAL, "key"), ERR_OK);
    assert_int_equal(certificate_is_manual(&w->txn, SHOP, &is_manual), ERR_OK);
    assert_true(is_manual);
    assert_int_equal(certificate_is_manual(&w->txn, BYTES_LITERAL("a.b.example"), &is_manual),
                     ERR_OK);
    assert_false(is_manual);
}

static void the_account_is_replaced_only_by_its_reader(void **state)
{
    struct world *w = *state;
    const struct certificate row = {CERTIFICATE_ACCOUNT, .chain = THUMB("a"), .key = SHOP};
    const struct bytes replaces[] = {NOTHING, NOTHING, THUMB("b"), THUMB("a")};

    const enum err results[] = {ERR_OK, ERR_CONFLICT, ERR_CONFLICT, ERR_OK};

    for (size_t i = 0; i < COUNT_OF(results); i++) {
        assert_int_equal(certificate_put_encode(&row, replaces[i], &w->body), ERR_OK);
        assert_int_equal(world_run(w, CERTIFICATE_CMD_PUT), results[i]);
    }
}

static void a_late_re_encryption_leaves_a_renewed_key_alone(void **state)
{
    struct world *w = *state;
    const struct certificate read = {SHOP, .key = BYTES_LITERAL("first")};
    for (int is_late = 0; is_late < 2; is_late++) {
        assert_int_equal(put(w, SHOP, CERTIFICATE_ACME, is_late ? "renewed" : "first"), ERR_OK);
        assert_int_equal(certificate_rekey_encode(&read, BYTES_LITERAL("again"), &w->body), ERR_OK);
        assert_int_equal(world_run(w, CERTIFICATE_CMD_REKEY), ERR_OK);
        assert_true(bytes_eq_str(shop(w).key, is_late ? "renewed" : "again"));
    }
}

static void malformed_names_are_rejected(void **state)
{
    static const char *const names[] = {"", "*.", "*", "a..b", ".a", "a.", "A.b", "a.*.b", "a\"b"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        assert_int_equal(put(*state, bytes_of_str(names[i]), CERTIFICATE_ACME, "k"), ERR_BAD_INPUT);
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
        WORLD_TEST(the_account_is_replaced_only_by_its_reader),
        WORLD_TEST(a_late_re_encryption_leaves_a_renewed_key_alone),
        WORLD_TEST(malformed_names_are_rejected),
        cmocka_unit_test(the_warning_begins_after_renewal_was_due),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
