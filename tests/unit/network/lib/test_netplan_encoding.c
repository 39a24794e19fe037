/* Compares each kind of entry with the bytes that were recorded before entries had types. Routers
 * of other versions read these bytes, so never change a row. */
#include "bytes/buf_local.h"
#include "netplan/netplan.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define TEXT(text) {(const uint8_t *)(text), sizeof(text) - 1}
#define DB         (NETPLAN_SERVICES | 1)
#define SLOT       20001
#define BOX        (NETPLAN_CONTAINERS | SLOT)
#define PEER       0x0a000002
#define USER       (NETPLAN_USERS_FIRST + 5)
#define TARGETS    TEXT("\x21\x4e\xd5\x0a\x50\0") /* port 80 of BOX */

static const struct {
    struct netplan_entry entry;
    const char *hex;
} GOLDEN[] = {
    {{NETPLAN_NAME, .name = {TEXT("db"), DB}}, "0000010000f00000000002646200"},
    {{NETPLAN_ALIAS, .alias = {TEXT("pg"), DB, true}}, "0100010000f00100000002706700"},
    {{NETPLAN_SERVICE, .forward = {{DB, 53}, true, TEXT("db"), NETPLAN_HTTP, 0, TARGETS}},
     "0201010000f03500010002646206214ed50a5000"},
    {{NETPLAN_HOST_PORT, .host_port = {{PEER, 20002}, true, SLOT, TEXT("db-1"), {BOX, 80}}},
     "03010200000a224e214e0464622d3106214ed50a5000"},
    {{NETPLAN_HOST_PORT, .host_port = {.at.port = SLOT, .slot = SLOT}}, "030000000000214e214e0000"},
    {{NETPLAN_FRONTEND, .frontend = {{NETPLAN_GATEWAY, 80}, SLOT, true, {NETPLAN_LOOPBACK, 81}}},
     "04000100d50a5000214e0a6964656e746966696564060100007f5100"},
    {{NETPLAN_RELAY, .forward = {{PEER, 81}, false, TEXT("db web"), NETPLAN_URL, 0, TARGETS}},
     "05000200000a510002000664622077656206214ed50a5000"},
    {{NETPLAN_PROJECT_MEMBER, .project_member = {SLOT, {20003, true}, false}},
     "060001000000234e214e0000"},
    {{NETPLAN_PROJECT_NAME, .project_name = {TEXT("db"), DB, 20003, NETPLAN_RANK_DECLARED}},
     "0700010000f00200234e02646200"},
    {{NETPLAN_PROXY_RELAY, .forward = {{PEER, 82}, false, TEXT("db"), 0x1e4, 2, TARGETS}},
     "08000200000a5200e60102646206214ed50a5000"},
    {{NETPLAN_ALL_PORTS, .all_ports = {DB, 20003, TARGETS}},
     "0900010000f0234e00000006214ed50a5000"},
    {{NETPLAN_OVERLAY_LINK, .overlay = {0xf8010000, {PEER - 1, 20004}}},
     "0a00000001f80000244e00060100000a244e"},
    {{NETPLAN_OVERLAY_PEER, .overlay = {0xf8020000, {PEER, 20005}}},
     "0b00000002f80000000000060200000a254e"},
    {{NETPLAN_NODE, .node = {2, PEER, true, {PEER + 1, 8300}}},
     "0c000200000a0200010000060300000a6c20"},
    {{NETPLAN_PORT_RANGE, .port_range = {20000, 29999, PEER}}, "0d000200000a204e2f750000"},
    {{NETPLAN_CALLER, .caller = {USER, SLOT, TEXT("web")}}, "0e00050000700000214e0377656200"},
    {{NETPLAN_HOSTS_FILE, .hosts_file = {7, {20003, true}}}, "0f0007000000234e01000000"},
    {{NETPLAN_PROCESS_PORT, .process_port = {{DB, 53}, true, 40000}}, "1001010000f03500409c0000"},
    {{NETPLAN_CONTAINER, .container = {20006, 0xf8020000, 20003, TEXT("db-2"), false}},
     "1100000002f8234e264e0464622d3200"},
    {{NETPLAN_REPLACED, .replaced = {30, TARGETS}}, "1200000000001e0000000006214ed50a5000"},
    {{NETPLAN_FIREWALL, .firewall = {.closes_all_ports = true}}, "130000000000000001000000"},
    {{NETPLAN_FIREWALL, .firewall = {.has_backstop = true}}, "130000000000010000000000"},
    {{NETPLAN_ALLOWED, .allowed = TEXT("fd00::/8")}, "1400000000000000000008666430303a3a2f3800"},
    {{NETPLAN_OPEN_PORT, .firewall_port = {22222, false}}, "150000000000ce5600000000"},
    {{NETPLAN_CLOSED_PORT, .firewall_port = {53, true}}, "160100000000350000000000"},
    {{NETPLAN_TUNNEL, .tunnel = {1, true, true, "10.0.0.1", {1, [31] = 2}, 20007, 20008, 8300}},
     "170001000000274e284e0831302e302e302e312401000000000000000000000000000000000000000000000000000"
     "000000000026c200200"},
    {{NETPLAN_TUNNEL_PEER, .tunnel = {2, true, false, "10.0.0.2", {3}, 20009, 20010, 8301}},
     "180002000000294e2a4e0831302e302e302e322403000000000000000000000000000000000000000000000000000"
     "000000000006d200100"},
    {{NETPLAN_FILTERED_CALLER, .filtered_caller = {USER, SLOT, true}}, "1900050000700100214e0000"},
    {{NETPLAN_CALLEE_GROUP, .callee_group = {3, true, TARGETS}},
     "1a0003000000010000000006214ed50a5000"},
    {{NETPLAN_CALLEE, .callee = {{0, 80}, 17, 3}}, "1b0003000000110000000006000000005000"},
    {{NETPLAN_CALLEE, .callee = {{DB, 0}, 0, 3}}, "1b0003000000000000000006010000f00000"},
    {{NETPLAN_INTERNAL, .internal = {SLOT, {NETPLAN_GATEWAY, 80}}},
     "1c00000000000000214e00060100d50a5000"},
    {{NETPLAN_FORMER_PEER, .former_peer = {TEXT("10.0.0.9"), 8300, true}},
     "12000000000001006c200831302e302e302e3900"}};

static void check_encoding(const struct netplan_entry *entry, const char *wanted, struct buf *to)
{
    char hex[256] = "";
    struct writer w = writer_of(to);
    netplan_write_entry(&w, entry);
    for (size_t i = 0; i < to->len; i++) {
        (void)snprintf(hex + 2 * i, 3, "%02x", to->data[i]);
    }
    assert_string_equal(hex, wanted);
}

static void every_kind_is_written_and_read_as_recorded(void **state)
{
    (void)state;
    uint64_t kinds = 0;
    for (size_t i = 0; i < COUNT_OF(GOLDEN); i++) {
        BUF_LOCAL(first, 100);
        BUF_LOCAL(second, 100);
        struct netplan_entry decoded;
        check_encoding(&GOLDEN[i].entry, GOLDEN[i].hex, &first);
        assert_true(netplan_find_entry(buf_bytes(&first), GOLDEN[i].entry.kind, &decoded));
        check_encoding(&decoded, GOLDEN[i].hex, &second);
        kinds |= UINT64_C(1) << decoded.kind;
        while (--first.len > 0) {
            assert_false(netplan_is_valid(buf_bytes(&first)));
        }
    }
    assert_int_equal(kinds, (UINT64_C(2) << NETPLAN_FORMER_PEER) - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_kind_is_written_and_read_as_recorded)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
