/* Tests the validation of network plans, and the DNS responses and nftables rules made from
 * them. */
#include "dnsmsg/dnsmsg.h"
#include "service_names/service_names.h"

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
static uint32_t source; /* of DNS queries */

static int empty_plan(void **state)
{
    (void)state;
    buf_done(&plan);
    buf_init(&plan, NETPLAN_BYTES_MAX);
    return 0;
}

/* Appends an entry with `count` targets, which differ in their port. */
static void add_entry(struct netplan_entry entry, struct netplan_endpoint target, size_t count)
{
    struct buf targets;
    buf_init(&targets, 64);
    struct writer w = writer_of(&targets);
    for (size_t i = 0; i < count; i++, target.port++) {
        netplan_write_target(&w, target);
    }
    entry.targets = buf_bytes(&targets);
    w = writer_of(&plan);
    netplan_write_entry(&w, &entry);
    buf_done(&targets);
}

static void add_name(enum netplan_entry_kind kind, const char *name, uint32_t address)
{
    add_entry((struct netplan_entry){.kind = kind, .address = address, .name = bytes_of_str(name)},
              (struct netplan_endpoint){0}, 0);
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
    add_name(NETPLAN_NAME, "db", DB);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("Db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("db", DNSMSG_AAAA), DNSMSG_NOERROR, 0);
}

static void a_name_wins_over_an_alias_and_the_first_alias_over_the_second(void **state)
{
    (void)state;
    add_name(NETPLAN_ALIAS, "db", CACHE);
    add_name(NETPLAN_ALIAS, "my_store.internal", CACHE);
    add_name(NETPLAN_NAME, "db", DB);
    add_name(NETPLAN_ALIAS, "my_store.internal", DB);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("my_store.internal", DNSMSG_A), DNSMSG_NOERROR, CACHE);
}

static void an_isolated_container_resolves_only_its_own_consul_names(void **state)
{
    (void)state;
    const struct netplan_endpoint none = {0};
    uint8_t response[DNSMSG_PLAIN_MAX];
    add_name(NETPLAN_NAME, "cache", CACHE);
    add_entry((struct netplan_entry){.kind = NETPLAN_PROJECT_MEMBER,
                                     .address = NETPLAN_ISOLATED,
                                     .port = SLOT,
                                     .slot = SLOT},
              none, 0);
    add_entry(
        (struct netplan_entry){
            .kind = NETPLAN_PROJECT_NAME, .address = DB, .slot = SLOT, .name = BYTES_LITERAL("db")},
        none, 0);
    add_entry((struct netplan_entry){.kind = NETPLAN_SERVICE, .address = DB, .port = 5432}, none,
              0);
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
    const struct manifest web = {.project = BYTES_LITERAL("shop"), .project_names = {declared, 2}};
    const struct manifest cache = {.name = BYTES_LITERAL("shop-cache"),
                                   .project = web.project,
                                   .short_name = BYTES_LITERAL("cache")};
    const uint32_t own_db = netplan_service_virtual_ip(BYTES_LITERAL("shop/db"), 0);
    struct netplan_projects projects;
    netplan_projects_init(&projects);
    add_name(NETPLAN_NAME, "db", DB);
    add_name(NETPLAN_NAME, "cache", DB);
    add_name(NETPLAN_NAME, "mail", DB);
    struct writer w = writer_of(&plan);
    netplan_write_project_member(&w, &projects, &web, SLOT);
    netplan_write_project_member(&w, &projects, &web, SLOT + 1);
    netplan_write_project_names(&w, &cache, netplan_project_number(&projects, web.project), CACHE);
    netplan_projects_done(&projects);

    source = NETPLAN_CONTAINERS | (SLOT + 1);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("postgres", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("cache", DNSMSG_A), DNSMSG_NOERROR, CACHE);
    check_response(query_for("mail", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("shop-db-1", DNSMSG_A), DNSMSG_NOERROR, own_db);
    check_response(query_for("shop-cache-1", DNSMSG_A), DNSMSG_NOERROR, CACHE);
    check_response(query_for("cache.shop_default", DNSMSG_A), DNSMSG_NOERROR, CACHE);
    source++;
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("postgres", DNSMSG_A), DNSMSG_SERVFAIL, 0);
}

static void a_short_name_resolves_outside_its_project_only_if_it_is_unique(void **state)
{
    (void)state;
    const struct manifest db = {.project = BYTES_LITERAL("shop"),
                                .short_name = BYTES_LITERAL("db")};
    struct writer w = writer_of(&plan);
    netplan_write_aliases(&w, &db, DB);
    netplan_write_aliases(&w, &db, DB);
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    netplan_write_aliases(&w, &db, CACHE);
    check_response(query_for("db", DNSMSG_A), DNSMSG_SERVFAIL, 0);
}

static void a_project_does_not_shadow_a_public_name_for_other_containers(void **state)
{
    (void)state;
    const struct shape_item alias = {.name = BYTES_LITERAL("s3.example.com")};
    const struct manifest mock = {.project = BYTES_LITERAL("shop"), .aliases = {&alias, 1}};
    struct writer w = writer_of(&plan);
    netplan_write_aliases(&w, &mock, DB);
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
    add_name(NETPLAN_NAME, "db", DB);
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
    static const struct {
        struct netplan_entry entry;
        uint32_t target;
    } rows[] = {
        {{.kind = NETPLAN_SERVICE, .address = 0x0a000001, .port = 80}, NETPLAN_LOOPBACK},
        {{.kind = NETPLAN_HOST_PORT, .port = 22, .slot = SLOT}, NETPLAN_CONTAINERS | SLOT},
        {{.kind = NETPLAN_HOST_PORT, .port = SLOT, .slot = SLOT}, 0x0a000001},
        {{.kind = NETPLAN_FRONTEND, .address = NETPLAN_GATEWAY, .port = 80}, NETPLAN_LOOPBACK},
        {{.kind = NETPLAN_ALL_PORTS, .address = DB}, NETPLAN_LOOPBACK},
        {{.kind = NETPLAN_OVERLAY_PEER, .address = 0x0a000000}, 0x0a000001},
        {{.kind = NETPLAN_OVERLAY_LINK, .address = NETPLAN_OVERLAY, .slot = 53}, 0},
        {{.kind = UINT8_MAX}, NETPLAN_LOOPBACK}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        (void)empty_plan(state);
        add_entry(rows[i].entry, (struct netplan_endpoint){rows[i].target, 80}, 1);
        assert_false(netplan_is_valid(buf_bytes(&plan)));
    }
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
    add_entry((struct netplan_entry){.kind = NETPLAN_SERVICE, .address = DB, .port = 5432},
              (struct netplan_endpoint){0x0a000002, 20005}, 2);
    add_entry((struct netplan_entry){.kind = NETPLAN_SERVICE, .address = CACHE, .port = 6379},
              (struct netplan_endpoint){0}, 0);
    assert_true(rules_contain("delete table inet flotilla-000000ab\n"));
    assert_false(rules_contain("chain"));

    add_entry((struct netplan_entry){.kind = NETPLAN_HOST_PORT,
                                     .is_udp = true,
                                     .port = SLOT,
                                     .slot = SLOT,
                                     .name = BYTES_LITERAL("web-1")},
              (struct netplan_endpoint){NETPLAN_CONTAINERS | SLOT, 53}, 1);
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
    add_name(NETPLAN_ALL_PORTS, "", DB);
    add_name(NETPLAN_NAME, "db", DB);
    add_name(NETPLAN_ALL_PORTS, "", CACHE);
    add_name(NETPLAN_NAME, "cache", CACHE);
    assert_true(netplan_remove_newer_entries(&plan));
    assert_false(netplan_find_entry(buf_bytes(&plan), NETPLAN_ALL_PORTS, &entry));
    assert_false(netplan_remove_newer_entries(&plan));
    check_response(query_for("db", DNSMSG_A), DNSMSG_NOERROR, DB);
    check_response(query_for("cache", DNSMSG_A), DNSMSG_NOERROR, CACHE);
}

static void add_container(const char *name, uint16_t slot)
{
    add_entry(
        (struct netplan_entry){.kind = NETPLAN_CONTAINER, .slot = slot, .name = bytes_of_str(name)},
        (struct netplan_endpoint){0}, 0);
}

static void a_host_name_resolves_in_both_directions_unless_it_is_ambiguous(void **state)
{
    (void)state;
    uint8_t response[DNSMSG_PLAIN_MAX];
    add_container("web-1", SLOT);
    add_container("twin", SLOT + 1);
    add_container("twin", SLOT + 2);
    add_container("db", SLOT + 3);
    add_name(NETPLAN_NAME, "db", DB);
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
    add_name(NETPLAN_NAME, "mail", CACHE);
    add_name(NETPLAN_NAME, "db", DB);
    add_name(NETPLAN_NAME, "web", CACHE);
    check_hosts_file(&file, "240.0.0.1 db\n240.0.0.2 web\n");
    (void)empty_plan(state);
    add_name(NETPLAN_NAME, "web", CACHE);
    add_name(NETPLAN_NAME, "api", DB);
    add_name(NETPLAN_ALIAS, "a\n192.0.2.9 bank", DB);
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
    add_name(NETPLAN_ALLOWED, "192.0.2.1; flush ruleset", 0);
    assert_false(netplan_is_valid(buf_bytes(&plan)));
}

/* nft rejects a map that has a key twice, as when an outdated report names a reused port. */
static void a_port_that_two_services_claim_belongs_to_the_first(void **state)
{
    (void)state;
    const struct netplan_endpoint port = {0, SLOT};
    struct buf rules;
    add_entry((struct netplan_entry){.kind = NETPLAN_FILTERED_CALLER, .slot = SLOT}, port, 0);
    add_entry((struct netplan_entry){.kind = NETPLAN_PORT_RANGE, .port = SLOT, .slot = SLOT}, port,
              0);
    add_entry((struct netplan_entry){.kind = NETPLAN_CALLEE, .address = 2, .port = IPPROTO_TCP},
              port, 1);
    add_entry((struct netplan_entry){.kind = NETPLAN_CALLEE, .address = 1}, port, 2);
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
    const struct netplan_endpoint none = {0};
    struct netplan_entry range = {.kind = NETPLAN_PORT_RANGE, .port = SLOT, .slot = SLOT};
    struct buf rules;
    add_entry((struct netplan_entry){.kind = NETPLAN_FILTERED_CALLER, .slot = SLOT}, none, 0);
    add_entry(range, none, 0);
    range.address = 0x0a000002;
    add_entry(range, none, 0);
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

/* The router sets the tunnel up again whenever these entries change. */
static void the_tunnel_does_not_depend_on_the_instances_of_isolated_projects(void **state)
{
    (void)state;
    struct writer w = writer_of(&plan);
    struct buf entries;
    netplan_write_tunnel_end(&w, NETPLAN_TUNNEL,
                             &(struct netplan_tunnel_end){.address = "192.0.2.1"});
    netplan_write_tunnel_end(&w, NETPLAN_TUNNEL_PEER,
                             &(struct netplan_tunnel_end){.address = "192.0.2.2"});
    const size_t tunnel_bytes = plan.len;
    netplan_write_entry(&w, &(struct netplan_entry){.kind = NETPLAN_FILTERED_CALLER, .slot = SLOT});
    netplan_write_entry(&w, &(struct netplan_entry){.kind = NETPLAN_CALLEE_GROUP});
    netplan_write_entry(&w, &(struct netplan_entry){.kind = NETPLAN_CALLEE});
    buf_init(&entries, NETPLAN_BYTES_MAX);
    assert_int_equal(netplan_copy_tunnel_entries(buf_bytes(&plan), &entries), ERR_OK);
    assert_int_equal(entries.len, tunnel_bytes);
    buf_done(&entries);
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
        TEST(unknown_ports_are_closed_to_all_callers_only_at_scanned_addresses),
        TEST(the_tunnel_does_not_depend_on_the_instances_of_isolated_projects),
        TEST(only_addresses_enter_the_firewall),
        TEST(a_plan_cannot_divert_the_traffic_of_other_programs),
        TEST(rules_exist_only_with_a_container_and_hold_no_text_of_the_plan)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
