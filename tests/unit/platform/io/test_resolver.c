/* Host names: which texts are some, and that every look-up ends. What name servers say:
 * tests/wire/discovery/names_test.py. */
#include "resolver/resolver.h"

#include "loop_test.h"

enum {
    LOOKUPS = 20
};

static struct {
    struct resolver_lookup lookups[LOOKUPS];
    size_t answered;
    size_t found;
    enum err err;
    struct net_addr first;
    bool closed;
} seen;

static void on_found(struct resolver_lookup *lookup, enum err err,
                     const struct resolver_result *found)
{
    assert_true(lookup >= seen.lookups && lookup < seen.lookups + LOOKUPS);
    seen.answered++;
    seen.err = err;
    seen.found += err == ERR_OK ? 1 : 0;
    seen.first = err == ERR_OK ? found->addrs[0] : seen.first;
}

static void on_closed(void *self)
{
    (void)self;
    seen.closed = true;
}

static void end(struct loop *loop, struct resolver *names)
{
    resolver_close(names, on_closed, NULL);
    LOOP_UNTIL(loop, seen.closed);
    assert_int_equal(loop_active_count(loop), 0);
    loop_free(loop);
}

static void only_valid_host_names_are_accepted(void **state)
{
    (void)state;
    static const char *const names[] = {"a",    "orders-7f9c", "my_app.local",
                                        "a.b.", "1.example",   "x1"};
    static const char *const others[] = {"",    ".",   "a..b", "10.0.0",   "300.1.1.1", "12",
                                         "a b", "a:1", "a/b",  "\xc3\xb8", "::1",       "[::1]"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        assert_true(resolver_is_host(bytes_of_str(names[i])));
    }
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        assert_false(resolver_is_host(bytes_of_str(others[i])));
    }
}

static void localhost_resolves_without_a_name_server(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    struct resolver *names = resolver_new(loop);
    memset(&seen, 0, sizeof(seen));
    resolver_start_lookup(names, "localhost", &seen.lookups[0], on_found);
    assert_int_equal(seen.answered, 0); /* never at once */
    LOOP_UNTIL(loop, seen.answered == 1);
    assert_int_equal(seen.err, ERR_OK);
    assert_true(net_addr_is_loopback(&seen.first));
    end(loop, names);
}

/* Whatever name servers this machine has, and whether they answer. */
static void each_lookup_ends_once_or_is_cancelled(void **state)
{
    (void)state;
    struct loop *loop = test_loop();
    struct resolver *names = resolver_new(loop);
    memset(&seen, 0, sizeof(seen));
    for (size_t i = 0; i < LOOKUPS; i++) {
        char host[32];
        (void)snprintf(host, sizeof(host), "name-%zu.invalid", i);
        resolver_start_lookup(names, host, &seen.lookups[i], on_found);
    }
    loop_turn(loop, 0);
    size_t cancelled = 0;
    for (size_t i = 0; i < LOOKUPS; i += 2) {
        cancelled += seen.lookups[i].query != NULL ? 1 : 0;
        resolver_cancel(&seen.lookups[i]);
    }
    resolver_cancel_all(names);
    LOOP_UNTIL(loop, seen.answered == LOOKUPS - cancelled);
    assert_int_equal(seen.found, 0);
    resolver_start_lookup(names, "late.invalid", &seen.lookups[0], on_found);
    resolver_cancel(&seen.lookups[0]);
    end(loop, names);
    assert_int_equal(seen.answered, LOOKUPS - cancelled);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_valid_host_names_are_accepted),
        cmocka_unit_test(localhost_resolves_without_a_name_server),
        cmocka_unit_test(each_lookup_ends_once_or_is_cancelled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
