/* Parses and matches the networks of allow and deny lists.
 *
 * The core layer cannot call inet_pton, and the state machine must validate a list in the same way
 * on every node.
 *
 * Sources: RFC 4632 section 3.1; RFC 4291 sections 2.2 and 2.3. */
#include "route/route_network.h"

#include "check/check.h"
#include "text/text.h"

struct ip_network {
    uint8_t bytes[16];
    size_t len; /* 4 or 16 */
    size_t bits;
};

/* Rejects leading zeros, which some programs read as octal. */
static bool read_decimal(struct bytes text, uint64_t most, uint64_t *ret_value)
{
    return text_parse_u64(text, ret_value) == ERR_OK && *ret_value <= most &&
           (text.len == 1 || text.data[0] != '0');
}

static bool read_ipv4(struct bytes text, uint8_t dest[4])
{
    for (size_t i = 0; i < 4; i++) {
        size_t end = bytes_find(text, '.');
        uint64_t value = 0;
        if ((end == text.len) != (i == 3) || !read_decimal(bytes_of(text.data, end), 255, &value)) {
            return false;
        }
        dest[i] = (uint8_t)value;
        text = bytes_from(text, i < 3 ? end + 1 : end);
    }
    return true;
}

/* Reads hexadecimal groups that are separated by single colons. The text may be empty. */
static bool read_ipv6_groups(struct bytes text, uint8_t dest[16], size_t *ret_len)
{
    size_t len = 0;
    while (text.len > 0) {
        size_t end = bytes_find(text, ':');
        uint32_t value = 0;
        if (end == 0 || end > 4 || end + 1 == text.len || len == 16) {
            return false;
        }
        for (size_t i = 0; i < end; i++) {
            int digit = text_hex_digit(text.data[i]);
            if (digit < 0) {
                return false;
            }
            value = value << 4 | (uint32_t)digit;
        }
        dest[len++] = (uint8_t)(value >> 8);
        dest[len++] = (uint8_t)value;
        text = bytes_from(text, end < text.len ? end + 1 : end);
    }
    *ret_len = len;
    return true;
}

static bool read_ipv6(struct bytes text, uint8_t dest[16])
{
    uint8_t tail[16];
    size_t head_len = 0;
    size_t tail_len = 0;
    size_t gap = 0;
    while (gap < text.len && !bytes_has_prefix(bytes_from(text, gap), BYTES_LITERAL("::"))) {
        gap++;
    }
    if (!read_ipv6_groups(bytes_of(text.data, gap), dest, &head_len)) {
        return false;
    }
    if (gap == text.len) {
        return head_len == 16;
    }
    if (!read_ipv6_groups(bytes_from(text, gap + 2), tail, &tail_len) ||
        head_len + tail_len >= 16) {
        return false;
    }
    bytes_copy(dest + 16 - tail_len, bytes_of(tail, tail_len));
    return true;
}

static bool read_network(struct bytes text, struct ip_network *ret_network)
{
    size_t slash = bytes_find(text, '/');
    struct bytes address = bytes_of(text.data, slash);
    bool is_ipv6 = bytes_find(address, ':') < address.len;
    struct ip_network network = {.len = is_ipv6 ? 16 : 4};
    uint64_t bits = 8 * network.len;
    bool ok = (is_ipv6 ? read_ipv6(address, network.bytes) : read_ipv4(address, network.bytes)) &&
              (slash == text.len || read_decimal(bytes_from(text, slash + 1), bits, &bits));
    network.bits = bits;
    *ret_network = network;
    return ok;
}

static bool has_host_bits(const struct ip_network *network)
{
    bool has = false;
    for (size_t i = 0; i < network->len && !has; i++) {
        size_t bits = network->bits > 8 * i ? min_u64(network->bits - 8 * i, 8) : 0;
        has = (network->bytes[i] & (0xff >> bits)) != 0;
    }
    return has;
}

const char *route_network_fault(struct bytes text)
{
    struct ip_network network;
    if (!read_network(text, &network)) {
        return "expected an IP address or a network, such as 10.0.0.0/8 or 2001:db8::/32";
    }
    return !has_host_bits(&network)
               ? NULL
               : "the address has bits set after the prefix length: write the network's address";
}

enum err route_networks_compile(const struct shape_list *networks, struct arena *arena,
                                struct ip_set *ret_set)
{
    const uint32_t count = networks->count;
    struct ip_range *ranges = count > 0 ? arena_alloc(arena, count * sizeof(*ranges)) : NULL;
    if (count > 0 && ranges == NULL) {
        return ERR_FULL;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct ip_network network;
        const bool is_valid = read_network(networks->at[i].name, &network);
        CHECK(is_valid);
        ranges[i] = ip_range_of(bytes_of(network.bytes, network.len), network.bits);
    }
    *ret_set = ip_set_of(ranges, count);
    return ERR_OK;
}

bool route_networks_contain(const struct ip_set *networks, struct bytes ip)
{
    struct ip_network address;
    return networks->count > 0 && read_network(ip, &address) &&
           ip_set_has(networks, bytes_of(address.bytes, address.len));
}
