/* Fuzz target of the authentication settings. The input is read in two ways:
 *   - as a network of an allow list and, after a space, an address: both are read as inet_pton
 *     reads them, except that the dotted form of IPv6 is rejected;
 *   - as the stored row of a policy: it is rejected with a message, or can be compiled. */
#include "auth_policy/auth_set.h"
#include "check/check.h"
#include "route/route_network.h"
#include "text/text.h"

#include <arpa/inet.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    ARENA_MAX = 1024 * 1024
};

/* Returns the number of bits of the address, or 0 if `text` is not an address. */
static size_t read_address(struct bytes text, uint8_t dest[16])
{
    char copy[INET6_ADDRSTRLEN] = {0};
    if (text.len >= sizeof(copy) || bytes_find(text, 0) < text.len) {
        return 0;
    }
    bytes_copy(copy, text);
    if (bytes_find(text, '.') < text.len) {
        return inet_pton(AF_INET, copy, dest) == 1 ? 32 : 0;
    }
    return inet_pton(AF_INET6, copy, dest) == 1 ? 128 : 0;
}

static bool is_ipv4_mapped(struct bytes text)
{
    struct in6_addr address;
    return read_address(bytes_of(text.data, bytes_find(text, '/')), address.s6_addr) == 128 &&
           IN6_IS_ADDR_V4MAPPED(&address);
}

static bool address_bit(const uint8_t address[16], size_t bit)
{
    return (address[bit / 8] & 0x80 >> bit % 8) != 0;
}

static void read_as_network(struct bytes network, struct bytes ip)
{
    uint8_t base[16];
    uint8_t address[16];
    const size_t slash = bytes_find(network, '/');
    const size_t width = read_address(bytes_of(network.data, slash), base);
    uint64_t prefix = width;
    bool valid = width > 0;
    if (slash < network.len) {
        const struct bytes digits = bytes_from(network, slash + 1);
        valid = valid && text_parse_u64(digits, &prefix) == ERR_OK && prefix <= width &&
                (digits.len == 1 || digits.data[0] != '0');
    }
    for (size_t bit = prefix; valid && bit < width; bit++) {
        valid = !address_bit(base, bit);
    }
    CHECK(valid == (route_network_fault(network) == NULL));
    if (!valid || bytes_find(ip, '/') < ip.len) {
        return;
    }
    bool inside = read_address(ip, address) == width;
    for (size_t bit = 0; inside && bit < prefix; bit++) {
        inside = address_bit(base, bit) == address_bit(address, bit);
    }
    const struct shape_item item = {.name = network};
    struct ip_set set;
    struct arena arena;
    arena_init(&arena, 4096, ARENA_MAX);
    CHECK_OK(route_networks_compile(&(struct shape_list){&item, 1}, &arena, &set));
    /* An IPv4-mapped address counts as the IPv4 address, which the loop above does not model. */
    CHECK(inside == route_networks_contain(&set, ip) || is_ipv4_mapped(network) ||
          is_ipv4_mapped(ip));
    arena_done(&arena);
}

static void read_as_policy(struct bytes row)
{
    const struct shape_item item = {.name = BYTES_LITERAL("users"), .text = row};
    const char *reason = NULL;
    struct auth_set set;
    struct arena arena;
    arena_init(&arena, 4096, ARENA_MAX);
    if (auth_set_build(&(struct shape_list){&item, 1}, &arena, &set, &reason) == ERR_OK) {
        CHECK(auth_set_find(&set, item.name) != NULL);
        CHECK(auth_set_reserves(&set, BYTES_LITERAL("x_auth_subject")));
    } else {
        CHECK(reason != NULL);
    }
    arena_done(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, size);
    const size_t space = bytes_find(input, ' ');
    read_as_network(bytes_of(data, space), bytes_from(input, space < size ? space + 1 : size));
    read_as_policy(input);
    return 0;
}
