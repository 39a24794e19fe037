/* Tests the DNS queries of an isolated instance that the directory of instances lists late. */
#include "dns/dns.h"
#include "isolated_caller.h"
#include "loop_test.h"
#include "registry/registry.h"
#include "test_port.h"

#include <semaphore.h>

enum {
    TCP_PREFIX = 2,
    RCODE_AT = 3
};

/* The length for TCP, and a query for the A records of web.service.consul. */
static const char QUERY[] = "\0\44"
                            "\0\1\0\0\0\1\0\0\0\0\0\0"
                            "\3web\7service\6consul\0"
                            "\0\1\0\1";

struct site {
    struct test_cluster cluster;
    struct dns_server *dns;
    struct net_addr addr;
};

static size_t prefix_len(int type)
{
    return type == SOCK_STREAM ? TCP_PREFIX : 0;
}

static int send_query(const struct site *site, int type)
{
    const int fd = caller_connect(site->addr, type);
    const struct bytes query =
        bytes_from(bytes_of(QUERY, sizeof(QUERY) - 1), TCP_PREFIX - prefix_len(type));
    assert_int_equal(send(fd, query.data, query.len, MSG_NOSIGNAL), query.len);
    return fd;
}

static unsigned receive_rcode(int fd, int type)
{
    uint8_t response[DNSMSG_PLAIN_MAX];
    assert_true(caller_receive(fd, response, sizeof(response)).len > prefix_len(type) + RCODE_AT);
    return response[prefix_len(type) + RCODE_AT] & DNSMSG_RCODE;
}

static void register_web(struct node *node)
{
    const struct registry_instance instance = {.service = BYTES_LITERAL("web"),
                                               .id = BYTES_LITERAL("web-1"),
                                               .node = 1,
                                               .address = BYTES_LITERAL("127.0.0.1"),
                                               .port = 80,
                                               .weight_passing = 1,
                                               .weight_warning = 1,
                                               .origin = REGISTRY_ORIGIN_CONSUL};
    BUF_LOCAL(body, SIZE_MAX);
    assert_int_equal(
        registry_register_encode(&(struct registry_register){.instance = &instance}, &body),
        ERR_OK);
    assert_int_equal(test_propose(node, REGISTRY_CMD_SERVICE_REGISTER, buf_bytes(&body)), ERR_OK);
}

/* Starts a node at which a client that is not isolated resolves the service. */
static void site_open(struct site *site)
{
    struct dns_cfg cfg = {.udp_answers = DNS_UDP_ANSWERS_DEFAULT};
    struct err_note note = {{0}};
    test_cluster_init(&site->cluster, 1);
    test_cluster_start_all(&site->cluster);
    test_cluster_raise(&site->cluster);
    struct node *node = site->cluster.nodes[0];
    test_on_edge(node, caller_open_token_cache, node_edge_at(node, 0));
    token_cache_publish_services(BYTES_LITERAL("\0"), 0);
    register_web(node);
    assert_int_equal(net_addr_make(BYTES_LITERAL("127.0.0.1"), test_port(), &cfg.addr), ERR_OK);
    assert_int_equal(dns_domains_parse(BYTES_LITERAL("consul"), &cfg, &note), ERR_OK);
    assert_int_equal(dns_start(node, &cfg, &site->dns, &note), ERR_OK);
    site->addr = cfg.addr;
    const clk_ns deadline = loop_clock() + CLK_MS(CALLER_DEADLINE_MS);
    while (receive_rcode(send_query(site, SOCK_DGRAM), SOCK_DGRAM) != DNSMSG_NOERROR) {
        assert_true(loop_clock() < deadline);
    }
}

static void on_stopped(void *self)
{
    (void)sem_post(self);
}

static void site_close(struct site *site)
{
    sem_t stopped;
    struct node *node = site->cluster.nodes[0];
    assert_int_equal(sem_init(&stopped, 0, 0), 0);
    dns_stop(site->dns, on_stopped, &stopped);
    assert_int_equal(sem_wait(&stopped), 0);
    test_on_edge(node, caller_close_token_cache, node_edge_at(node, 0));
    test_cluster_done(&site->cluster);
    dns_free(site->dns);
    assert_int_equal(sem_destroy(&stopped), 0);
}

static void a_query_waits_until_its_isolated_sender_is_recognized(void **state)
{
    static const int types[] = {SOCK_DGRAM, SOCK_STREAM};
    (void)state;
    struct site site;
    site_open(&site);
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        caller_publish_directory(false);
        const int fd = send_query(&site, types[i]);
        caller_assert_waits(site.cluster.nodes[0], fd);
        caller_publish_directory(true);
        assert_int_equal(receive_rcode(fd, types[i]), DNSMSG_NXDOMAIN);
    }
    site_close(&site);
}

static void the_frontend_stops_while_queries_wait(void **state)
{
    (void)state;
    struct site site;
    site_open(&site);
    caller_publish_directory(false);
    const int datagram = send_query(&site, SOCK_DGRAM);
    const int stream = send_query(&site, SOCK_STREAM);
    caller_assert_waits(site.cluster.nodes[0], stream);
    site_close(&site);
    assert_int_equal(receive_rcode(datagram, SOCK_DGRAM), DNSMSG_SERVFAIL);
    assert_int_equal(close(stream), 0);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_query_waits_until_its_isolated_sender_is_recognized),
        cmocka_unit_test(the_frontend_stops_while_queries_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
