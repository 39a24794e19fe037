/* Tests of finding the socket and the process at the other end of a connection. */
#include "conn/conn_origin.h"

#include "test.h"

#include <netinet/tcp.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

/* Connects `client` to a new listener on `ip`, and accepts it. Skips the test without that
 * address. */
static struct conn accept_client(const char *ip, int client)
{
    struct net_addr addr;
    CHECK_OK(net_addr_make(bytes_of_str(ip), 0, &addr));
    const int listener = socket(addr.sa.any.sa_family, SOCK_STREAM, 0);
    if (bind(listener, &addr.sa.any, addr.len) != 0) {
        skip();
    }
    assert_int_equal(listen(listener, 1), 0);
    CHECK_OK(net_local_addr(listener, &addr));
    assert_int_equal(connect(client, &addr.sa.any, addr.len), 0);
    const struct conn conn = {.tcp.fd = accept(listener, NULL, NULL)};
    (void)close(listener);
    return conn;
}

static void check_found_until_closed(const char *ip, int client)
{
    struct conn_origin origin;
    struct stat status;
    const struct conn conn = accept_client(ip, client);
    assert_int_equal(fstat(client, &status), 0);
    assert_int_equal(conn_find_origin(&conn, &origin), ERR_OK);
    assert_true(origin.inode == status.st_ino && origin.uid == geteuid());
    (void)close(client);
    assert_int_equal(conn_find_origin(&conn, &origin), ERR_OK);
    assert_int_equal(origin.inode, 0);
    (void)close(conn.tcp.fd);
}

static void an_ipv6_socket_is_found(void **state)
{
    (void)state;
    check_found_until_closed("::1", socket(AF_INET6, SOCK_STREAM, 0));
}

/* A socket that is not found counts as a container's if it has such an address. */
static void a_socket_that_is_bound_to_an_interface_is_found(void **state)
{
    (void)state;
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    if (setsockopt(client, SOL_SOCKET, SO_BINDTODEVICE, "lo", sizeof("lo")) != 0) {
        skip();
    }
    check_found_until_closed("127.0.0.1", client);
}

/* The kernel forgets a closed socket at once if its table of such sockets is full. TCP_LINGER2 has
 * the same effect after one second. */
static void a_forgotten_socket_is_not_taken_for_a_remote_one(void **state)
{
    (void)state;
    const int linger_s = 1;
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(setsockopt(client, IPPROTO_TCP, TCP_LINGER2, &linger_s, sizeof(linger_s)), 0);
    const struct conn conn = accept_client("127.0.0.1", client);
    assert_false(conn_origin_may_be_forgotten(&conn));
    (void)close(client);
    struct conn_origin origin;
    for (int tries = 0; conn_find_origin(&conn, &origin) == ERR_OK && tries < 2000; tries++) {
        (void)usleep(10000);
    }
    /* A container that has closed its side gives the same result, and is found by its address. */
    assert_int_equal(conn_find_origin(&conn, &origin), ERR_NOT_FOUND);
    assert_true(conn_origin_may_be_forgotten(&conn));
    (void)close(conn.tcp.fd);
}

/* Tests the limit CONN_ORIGIN_SEARCH_MAX. */
static void a_search_is_bounded(void **state)
{
    (void)state;
    struct rlimit files;
    struct stat status;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = CONN_ORIGIN_SEARCH_MAX + 16;
    if (setrlimit(RLIMIT_NOFILE, &files) != 0) {
        skip();
    }
    for (int fd = 0; fd < CONN_ORIGIN_SEARCH_MAX - 2;) {
        fd = dup(STDERR_FILENO);
        assert_true(fd >= 0);
    }
    for (int is_past = 0; is_past <= 1; is_past++) {
        uint64_t steps = 0;
        assert_int_equal(fstat(socket(AF_INET, SOCK_STREAM, 0), &status), 0);
        const struct conn_origin origin = {.inode = (uint32_t)status.st_ino};
        assert_int_equal(conn_origin_is_below(&origin, (uint32_t)getpid(), &steps), !is_past);
        assert_int_equal(steps, CONN_ORIGIN_SEARCH_MAX);
    }
    closefrom(STDERR_FILENO + 1);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_ipv6_socket_is_found),
        cmocka_unit_test(a_socket_that_is_bound_to_an_interface_is_found),
        cmocka_unit_test(a_forgotten_socket_is_not_taken_for_a_remote_one),
        cmocka_unit_test(a_search_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
