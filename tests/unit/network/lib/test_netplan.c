/* Tests the validation of network plans, and the DNS responses and nftables rules made from
 * them. */
#include "dnsmsg/dnsmsg.h"
#include "planner/planner.h"

#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define DB    (NETPLAN_SERVICES | 1)
#define CACHE (NETPLAN_SERVICES | 2)

enum {
    SLOT = 0x4e21 /* 20001, which gives the address 10.213.78.33 */
};

static struct buf plan;
static struct planner planner;
static uint32_t source; /* of DNS queries */

static int empty_plan(void **state)
{
    (void)state;
    buf_done(&plan);
    planner_done(&planner);
    memset(&planner, 0, sizeof(planner));
    buf_init(&plan, NETPLAN_BYTES_MAX);
    planner.plan = writer_of(&plan);
    return 0;
}

#define ADD(...) netplan_write_entry(&planner.plan, &(struct netplan_entry){__VA_ARGS__})

/* Returns the service's cluster-wide address. */
static uint32_t add_service(const char *name, const struct planner_release *release)
{
    planner_select_service(&planner, bytes_of_str(name));
    planner_add_names(&planner, release, 0, false);
    return planner.address;
}

static struct bytes query_for(const char *text, uint16_t type)
{
    static uint8_t query[DNSMSG_PLAIN_MAX] = {0x12, 0x34, 0x01, 0, 0, 1};
    struct dnsmsg_name name;
    assert_true(dnsmsg_name_from_text(bytes_of_str(text), &name));
    bytes_copy(query + DNSMSG_HEADER, dnsmsg_name_bytes(&name));
    dnsmsg_put_u16(query + DNSMSG_HEADER + name.len, type);
    dnsmsg_put_u16(query + DNSMSG_HEADER + name.len + 2, 1);
    return bytes_of(query, DNSMSG_HEADER + (size_t)name.len + 4);
}

/* Checks the response to a query. `address` is 0 if the response must have no record. */
static void check_response(struct bytes query, enum dnsmsg_rcode code, uint32_t address)
{
    uint8_t response[DNSMSG_PLAIN_MAX];
    const size_t len = netplan_build_dns_response(buf_bytes(&plan), source, query,
                                                  code != DNSMSG_NOERROR, response);
    assert_true(len >= query.len);
    assert_int_equal(dnsmsg_get_u16(response), 0x1234);
    assert_int_equal(dnsmsg_get_u16(response + 2), DNSMSG_QR | DNSMSG_RD | DNSMSG_RA | (int)code);
    assert_int_equal(dnsmsg_get_u16(response + 6), address != 0);
    if (address != 0) {
        assert_int_equal(__builtin_bswap32(get_u32(response + len - 4)), address);
    }
}

static void a_service_has_an_ipv4_address_only(void **state)
{
    (void)state;
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("Db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("db", DNSMSG_AAAA), DNSMSG_NOERROR, 0);
}

static void a_name_wins_over_an_alias_and_the_first_alias_over_the_second(void **state)
{
    (void)state;
    ADD(NETPLAN_ALIAS, .alias = {.text = bytes_of_str("db"), .address = CACHE});
    ADD(NETPLAN_ALIAS, .alias = {.text = bytes_of_str("my_store.internal"), .address = CACHE});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    ADD(NETPLAN_ALIAS, .alias = {.text = bytes_of_str("my_store.internal"), .address = DB});
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("my_store.internal", DNSMSG_A), DNSMSG_NOERROR, CACHE);
}

static void an_isolated_container_resolves_only_its_own_consul_names(void **state)
{
    (void)state;
    uint8_t response[DNSMSG_PLAIN_MAX];
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("cache"), .address = CACHE});
    ADD(NETPLAN_PROJECT_MEMBER, .project_member = {SLOT, {SLOT, true}, false});
    ADD(NETPLAN_PROJECT_NAME, .project_name = {BYTES_LITERAL("db"), DB, SLOT, NETPLAN_RANK_NAME});
    ADD(NETPLAN_SERVICE, .forward = {.at = {DB, 5432}});
    source = NETPLAN_CONTAINERS | SLOT;
    check_response(query_for("DB.service.consul", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("primary.db.service.consul", DNSMSG_A), DNSMSG_NXDOMAIN, 0);
    check_response(query_for("_db._primary.service.consul", DNSMSG_SRV), DNSMSG_NXDOMAIN, 0);
    check_response(query_for("cache.service.consul", DNSMSG_A), DNSMSG_NXDOMAIN, 0);
    const struct bytes query = query_for("_db._tcp.service.consul", DNSMSG_SRV);
    const size_t len = netplan_build_dns_response(buf_bytes(&plan), source, query, false, response);
    assert_memory_equal(response + len - 6, "\x15\x38\2db", 6);
    source = 0;
}

static void a_project_resolves_its_own_names_first_even_before_they_are_deployed(void **state)
{
    (void)state;
    const struct shape_item declared[] = {{.name = BYTES_LITERAL("db")},
                                          {.name = BYTES_LITERAL("postgres:db")}};
    const struct planner_release web = {.project = BYTES_LITERAL("shop"),
                                        .project_names = {declared, 2}};
    const struct planner_release cache = {.name = BYTES_LITERAL("shop-cache"),
                                          .project = web.project,
                                          .short_name = BYTES_LITERAL("cache")};
    const uint32_t own_db = netplan_service_virtual_ip(BYTES_LITERAL("shop/db"), 0);
    planner_init(&planner);
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("cache"), .address = DB});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("mail"), .address = DB});
    const struct planner_port slots[] = {{.node_port = SLOT}, {.node_port = SLOT + 1}};
    planner_add_container(&planner, &web, web.name, (struct planner_ports){&slots[0], 1});
    planner_add_container(&planner, &web, web.name, (struct planner_ports){&slots[1], 1});
    (void)add_service("shop-cache", &cache);
    const uint32_t own_cache = netplan_service_virtual_ip(BYTES_LITERAL("shop/cache"), 0);

    source = NETPLAN_CONTAINERS | (SLOT + 1);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("postgres", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("cache", DNSMSG_A), DNSMSG_NOERROR, own_cache);
    check_response(query_for("mail", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("shop-db-1", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("shop-cache-1", DNSMSG_A), DNSMSG_NOERROR, own_cache);
    check_response(query_for("cache.shop_default", DNSMSG_A), DNSMSG_NOERROR, own_cache);
    source++;
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("postgres", DNSMSG_A), DNSMSG_SERVFAIL, 0);
}

static void a_short_name_resolves_outside_its_project_only_if_it_is_unique(void **state)
{
    (void)state;
    const struct planner_release db = {.project = BYTES_LITERAL("shop"),
                                       .short_name = BYTES_LITERAL("db")};
    planner_init(&planner);
    const uint32_t address = add_service("shop-db", &db);
    planner_add_names(&planner, &db, 0, false);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, address);
    (void)add_service("blog-db", &db);
    check_response(query_for("db", DNSMSG_A), DNSMSG_SERVFAIL, 0);
}

static void a_project_does_not_shadow_a_public_name_for_other_containers(void **state)
{
    (void)state;
    const struct shape_item alias = {.name = BYTES_LITERAL("s3.example.com")};
    const struct planner_release mock = {.project = BYTES_LITERAL("shop"), .aliases = {&alias, 1}};
    planner_init(&planner);
    (void)add_service("mock", &mock);
    check_response(query_for("s3.example.com", DNSMSG_A), DNSMSG_SERVFAIL, 0);
}

static void a_proxy_header_names_the_client_and_the_published_port(void **state)
{
    (void)state;
    const struct netplan_endpoint client = {0xc0000207, 0xabcd};
    const struct netplan_endpoint server = {0x0a000001, 443};
    uint8_t header[NETPLAN_PROXY_HEADER_MAX];
    assert_true(
        bytes_eq_str(bytes_of(header, netplan_write_proxy_header(1, client, server, header)),
                     "PROXY TCP4 192.0.2.7 10.0.0.1 43981 443\r\n"));
    assert_int_equal(netplan_write_proxy_header(2, client, server, header), 28);
    assert_memory_equal(header + 12, "\x21\x11\0\x0c\xc0\0\x02\x07\x0a\0\0\x01\xab\xcd\x01\xbb",
                        16);
}

static void other_names_and_truncated_queries_are_left_to_the_resolver(void **state)
{
    (void)state;
    uint8_t response[DNSMSG_PLAIN_MAX];
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    struct bytes query = query_for("db.example.com", DNSMSG_A);
    assert_int_equal(netplan_build_dns_response(buf_bytes(&plan), source, query, false, response),
                     0);
    check_response(query, DNSMSG_SERVFAIL, 0);
    for (query = query_for("db", DNSMSG_A); query.len-- > 0;) {
        assert_int_equal(
            netplan_build_dns_response(buf_bytes(&plan), source, query, true, response), 0);
    }
}

static void a_plan_cannot_divert_the_traffic_of_other_programs(void **state)
{
    const struct netplan_entry rows[] = {
        {NETPLAN_SERVICE, .forward = {.at = {0x0a000001, 80}}},
        {NETPLAN_HOST_PORT, .host_port = {.at.port = 22, .slot = SLOT}},
        {NETPLAN_HOST_PORT,
         .host_port = {.at.port = SLOT, .slot = SLOT, .target = {0x0a000001, 80}}},
        {NETPLAN_FRONTEND, .frontend = {.at = {NETPLAN_GATEWAY, 80}}},
        {NETPLAN_ALL_PORTS, .all_ports = {DB, SLOT, BYTES_LITERAL("\1\0\0\x7f\0\0")}},
        {NETPLAN_OVERLAY_PEER, .overlay = {0x0a000000, {0x0a000001, 80}}},
        {NETPLAN_OVERLAY_LINK, .overlay = {NETPLAN_OVERLAY, {0, 53}}},
        {NETPLAN_FORMER_PEER, .former_peer = {.address = BYTES_LITERAL("::1 accept")}}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        (void)empty_plan(state);
        netplan_write_entry(&planner.plan, &rows[i]);
        assert_false(netplan_is_valid(buf_bytes(&plan)));
    }
    plan.data[0] = UINT8_MAX;
    assert_false(netplan_is_valid(buf_bytes(&plan)));
}

static bool rules_contain(const char *text)
{
    const struct netplan_node_params node = {.tag = 0xab, .dns_udp = 4000, .dns_tcp = 4001};
    struct buf rules;
    buf_init(&rules, NETPLAN_BYTES_MAX);
    assert_true(netplan_is_valid(buf_bytes(&plan)));
    assert_int_equal(netplan_write_nft_rules(buf_bytes(&plan), &node, &rules), ERR_OK);
    const bool has_text = memmem(rules.data, rules.len, text, strlen(text)) != NULL;
    buf_done(&rules);
    return has_text;
}

static void rules_exist_only_with_a_container_and_hold_no_text_of_the_plan(void **state)
{
    (void)state;
    const struct bytes targets = BYTES_LITERAL("\2\0\0\x0a\x25\x4e\2\0\0\x0a\x26\x4e");
    ADD(NETPLAN_SERVICE, .forward = {.at = {DB, 5432}, .targets = targets});
    ADD(NETPLAN_SERVICE, .forward = {.at = {CACHE, 6379}});
    assert_true(rules_contain("delete table inet flotilla-000000ab\n"));
    assert_false(rules_contain("chain"));

    ADD(NETPLAN_HOST_PORT,
        .host_port = {
            {0, SLOT}, true, SLOT, BYTES_LITERAL("web-1"), {NETPLAN_CONTAINERS | SLOT, 53}});
    assert_true(rules_contain("udp dport 20001 dnat ip to 10.213.78.33:53\n"));
    assert_true(rules_contain("ip daddr 240.0.0.1 tcp dport 5432 dnat ip addr . port to numgen inc "
                              "mod 2 map { 0 : 10.0.0.2 . 20005, 1 : 10.0.0.2 . 20006 }\n"));
    assert_true(rules_contain("udp dport 53 dnat ip to 127.0.0.1:4000\n"));
    assert_false(rules_contain("6379") || rules_contain("web-1"));
}

static void an_older_router_gets_the_entries_that_it_knows(void **state)
{
    (void)state;
    struct netplan_entry entry;
    ADD(NETPLAN_ALL_PORTS, .all_ports = {.address = DB});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    ADD(NETPLAN_ALL_PORTS, .all_ports = {.address = CACHE});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("cache"), .address = CACHE});
    assert_true(netplan_remove_newer_entries(&plan));
    assert_false(netplan_find_entry(buf_bytes(&plan), NETPLAN_ALL_PORTS, &entry));
    assert_false(netplan_remove_newer_entries(&plan));
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("cache", DNSMSG_A), DNSMSG_NOERROR, CACHE);
}

static void add_container(const char *name, uint16_t slot)
{
    ADD(NETPLAN_CONTAINER, .container = {.slot = slot, .host_name = bytes_of_str(name)});
}

static void a_host_name_resolves_in_both_directions_unless_it_is_ambiguous(void **state)
{
    (void)state;
    uint8_t response[DNSMSG_PLAIN_MAX];
    add_container("web-1", SLOT);
    add_container("twin", SLOT + 1);
    add_container("twin", SLOT + 2);
    add_container("db", SLOT + 3);
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    check_response(query_for("web-1", DNSMSG_A), DNSMSG_NOERROR, NETPLAN_CONTAINERS | SLOT);
    check_response(query_for("twin", DNSMSG_A), DNSMSG_SERVFAIL, 0);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    const size_t len = netplan_build_dns_response(
        buf_bytes(&plan), 0, query_for("33.78.213.10.in-addr.arpa", DNSMSG_PTR), false, response);
    assert_memory_equal(response + len - 7, "\5web-1", 7);
}

static void check_hosts_file(struct buf *file, const char *names)
{
    static const char MACHINE[] = "127.0.0.1 localhost\n192.0.2.1 Mail # db\n";
    assert_int_equal(netplan_update_hosts_file(buf_bytes(&plan), (struct netplan_name_scope){0}, 0,
                                               bytes_of_str(MACHINE), file),
                     ERR_OK);
    assert_true(bytes_has_prefix(buf_bytes(file), bytes_of_str(MACHINE)));
    const struct bytes rest = bytes_from(buf_bytes(file), bytes_find(buf_bytes(file), ':') + 2);
    assert_true(bytes_eq_str(rest, names));
}

static void the_lines_of_a_hosts_file_stay_in_place_and_the_machine_keeps_its_names(void **state)
{
    struct buf file;
    buf_init(&file, NETPLAN_BYTES_MAX);
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("mail"), .address = CACHE});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("db"), .address = DB});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("web"), .address = CACHE});
    check_hosts_file(&file, "240.0.0.1 db\n240.0.0.2 web\n");
    (void)empty_plan(state);
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("web"), .address = CACHE});
    ADD(NETPLAN_NAME, .name = {.text = bytes_of_str("api"), .address = DB});
    ADD(NETPLAN_ALIAS, .alias = {.text = bytes_of_str("a\n192.0.2.9 bank"), .address = DB});
    check_hosts_file(&file, "#40.0.0.1 db\n240.0.0.2 web\n240.0.0.1 api\n");
    buf_done(&file);
}

static void only_addresses_enter_the_firewall(void **state)
{
    (void)state;
    static const char *const VALID[] = {"192.0.2.1", "192.0.2.0/28", "fd00::/8",
                                        "192.0.2.1-192.0.2.9"};
    static const char *const INVALID[] = {"",
                                          "192.0.2.999",
                                          "192.0.2.0/33",
                                          "192.0.2.1 accept",
                                          "192.0.2.9-192.0.2.1",
                                          "::1-192.0.2.1"};
    for (size_t i = 0; i < COUNT_OF(VALID); i++) {
        assert_true(netplan_is_network_text(bytes_of_str(VALID[i])));
    }
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        assert_false(netplan_is_network_text(bytes_of_str(INVALID[i])));
    }
    ADD(NETPLAN_ALLOWED, .allowed = BYTES_LITERAL("192.0.2.1; flush ruleset"));
    assert_false(netplan_is_valid(buf_bytes(&plan)));
}

/* nft rejects a map that has a key twice, as when an outdated report names a reused port. */
static void a_port_that_two_services_claim_belongs_to_the_first(void **state)
{
    (void)state;
    const struct netplan_endpoint port = {0, SLOT};
    struct buf rules;
    ADD(NETPLAN_FILTERED_CALLER, .filtered_caller = {.slot = SLOT});
    ADD(NETPLAN_PORT_RANGE, .port_range = {SLOT, SLOT, 0});
    ADD(NETPLAN_CALLEE, .callee = {port, IPPROTO_TCP, 2});
    ADD(NETPLAN_CALLEE, .callee = {port, 0, 1});
    ADD(NETPLAN_CALLEE, .callee = {{0, SLOT + 1}, 0, 1});
    buf_init(&rules, NETPLAN_BYTES_MAX);
    assert_int_equal(
        netplan_write_nft_rules(buf_bytes(&plan), &(struct netplan_node_params){0}, &rules),
        ERR_OK);
    const char *wanted = "{\ntcp . 20001 : goto callees_2,\nudp . 20001 : goto callees_1,\n"
                         "tcp . 20002 : goto callees_1,\nudp . 20002 : goto callees_1,\n}";
    assert_non_null(memmem(rules.data, rules.len, wanted, strlen(wanted)));
    buf_done(&rules);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, empty_plan, empty_plan)

static void unknown_ports_are_closed_to_all_callers_only_at_scanned_addresses(void **state)
{
    (void)state;
    struct buf rules;
    ADD(NETPLAN_FILTERED_CALLER, .filtered_caller = {.slot = SLOT});
    ADD(NETPLAN_PORT_RANGE, .port_range = {SLOT, SLOT, 0});
    ADD(NETPLAN_PORT_RANGE, .port_range = {SLOT, SLOT, 0x0a000002});
    buf_init(&rules, NETPLAN_BYTES_MAX);
    assert_int_equal(
        netplan_write_nft_rules(buf_bytes(&plan), &(struct netplan_node_params){0}, &rules),
        ERR_OK);
    const char *wanted = "set scanned_machines { type ipv4_addr; elements = { 10.0.0.2 }; }\n"
                         "chain unknown_ports {\nth dport != 20001-20001 accept\n"
                         "ip daddr @scanned_machines goto separated\ngoto unless_isolated\n}";
    assert_non_null(memmem(rules.data, rules.len, wanted, strlen(wanted)));
    buf_done(&rules);
}

static void a_node_without_containers_filters_datagrams_to_the_overlay(void **state)
{
    (void)state;
    struct buf rules;
    planner_init(&planner);
    planner.overlay_links[2] = (struct netplan_endpoint){0x0a000002, SLOT};
    planner_add_overlay(&planner, 0);
    ADD(NETPLAN_FIREWALL, .firewall = {0});
    buf_init(&rules, NETPLAN_BYTES_MAX);
    CHECK_OK(netplan_write_nft_rules(buf_bytes(&plan), &(struct netplan_node_params){0}, &rules));
    assert_non_null(memmem(rules.data, rules.len, "@peer_links drop", strlen("@peer_links drop")));
    buf_done(&rules);
}

/* The router sets the tunnel up again whenever these entries change. */
static void the_tunnel_does_not_depend_on_the_instances_of_isolated_projects(void **state)
{
    (void)state;
    struct buf entries;
    ADD(NETPLAN_TUNNEL, .tunnel = {.address = "192.0.2.1"});
    ADD(NETPLAN_TUNNEL_PEER, .tunnel = {.address = "192.0.2.2"});
    const size_t tunnel_bytes = plan.len;
    ADD(NETPLAN_FILTERED_CALLER, .filtered_caller = {.slot = SLOT});
    ADD(NETPLAN_CALLEE_GROUP, .callee_group = {0});
    ADD(NETPLAN_CALLEE, .callee = {.group = 1});
    buf_init(&entries, NETPLAN_BYTES_MAX);
    assert_int_equal(netplan_copy_tunnel_entries(buf_bytes(&plan), &entries), ERR_OK);
    assert_int_equal(entries.len, tunnel_bytes);
    buf_done(&entries);
}

static void gateway_responses_leave_the_tunnel_only_with_a_reload_guard(void **state)
{
    (void)state;
    for (int has_guard = 0; has_guard <= 1; has_guard++) {
        struct buf rules;
        buf_clear(&plan);
        ADD(NETPLAN_PORT_RANGE, .port_range = {.first = SLOT, .last = SLOT});
        ADD(NETPLAN_TUNNEL,
            .tunnel = {.address = "192.0.2.1", .is_active = true, .has_backstop = has_guard});
        buf_init(&rules, NETPLAN_BYTES_MAX);
        CHECK_OK(netplan_write_routing_rules(buf_bytes(&plan), 1, &rules));
        assert_int_equal(memmem(rules.data, rules.len, "sport 80 ", strlen("sport 80 ")) != NULL,
                         has_guard);
        buf_done(&rules);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_service_has_an_ipv4_address_only),
        TEST(a_name_wins_over_an_alias_and_the_first_alias_over_the_second),
        TEST(a_project_resolves_its_own_names_first_even_before_they_are_deployed),
        TEST(an_isolated_container_resolves_only_its_own_consul_names),
        TEST(a_short_name_resolves_outside_its_project_only_if_it_is_unique),
        TEST(a_project_does_not_shadow_a_public_name_for_other_containers),
        TEST(a_proxy_header_names_the_client_and_the_published_port),
        TEST(other_names_and_truncated_queries_are_left_to_the_resolver),
        TEST(an_older_router_gets_the_entries_that_it_knows),
        TEST(a_host_name_resolves_in_both_directions_unless_it_is_ambiguous),
        TEST(the_lines_of_a_hosts_file_stay_in_place_and_the_machine_keeps_its_names),
        TEST(a_port_that_two_services_claim_belongs_to_the_first),
        TEST(a_node_without_containers_filters_datagrams_to_the_overlay),
        TEST(unknown_ports_are_closed_to_all_callers_only_at_scanned_addresses),
        TEST(the_tunnel_does_not_depend_on_the_instances_of_isolated_projects),
        TEST(gateway_responses_leave_the_tunnel_only_with_a_reload_guard),
        TEST(only_addresses_enter_the_firewall),
        TEST(a_plan_cannot_divert_the_traffic_of_other_programs),
        TEST(rules_exist_only_with_a_container_and_hold_no_text_of_the_plan)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
