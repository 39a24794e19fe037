/* Networks as prefixes of addresses.
 *
 * Place: io. Source: RFC 4632 section 3.1, RFC 4291 section 2.3. */
#include "net/net.h"

#include "mem/mem.h"
#include "net/net_set.h"
#include "text/text.h"

#include <string.h>

/* The address as bytes; ret_bits: how many bits it has. */
static const uint8_t *raw(const struct net_addr *addr, unsigned *ret_bits)
{
    bool v6 = addr->sa.any.sa_family == AF_INET6;
    *ret_bits = v6 ? 128 : 32;
    return v6 ? (const uint8_t *)&addr->sa.v6.sin6_addr : (const uint8_t *)&addr->sa.v4.sin_addr;
}

static bool is_zero_after(const uint8_t *address, unsigned bits, unsigned all)
{
    for (unsigned i = bits; i < all; i++) {
        if ((address[i / 8] >> (7 - i % 8) & 1) != 0) {
            return false;
        }
    }
    return true;
}

static enum err parse_one(struct bytes text, struct net_addr *ret_addr, uint8_t *ret_bits)
{
    size_t slash = bytes_find(text, '/');
    enum err err = net_addr_make(bytes_of(text.data, slash), 0, ret_addr);
    if (err != ERR_OK) {
        return err;
    }
    unsigned all = 0;
    const uint8_t *address = raw(ret_addr, &all);
    *ret_bits = (uint8_t)all;
    if (slash == text.len) {
        return ERR_OK;
    }
    struct bytes digits = bytes_from(text, slash + 1);
    unsigned bits = 0;
    if (digits.len == 0 || digits.len > 3) {
        return ERR_BAD_INPUT;
    }
    for (size_t i = 0; i < digits.len; i++) {
        if (digits.data[i] < '0' || digits.data[i] > '9') {
            return ERR_BAD_INPUT;
        }
        bits = bits * 10 + (unsigned)(digits.data[i] - '0');
    }
    if (bits > all || !is_zero_after(address, bits, all)) {
        return ERR_BAD_INPUT;
    }
    *ret_bits = (uint8_t)bits;
    return ERR_OK;
}

/* ---- sets ------------------------------------------------------------------------------------ */

static struct bytes address_bytes(const struct net_addr *addr)
{
    unsigned bits = 0;
    const uint8_t *address = raw(addr, &bits);
    return bytes_of(address, bits / 8);
}

/* Removes the first entry from `*list`, and returns it. The result is empty after the last. */
static struct bytes take_entry(const char **list)
{
    static const char separators[] = ", \t\r\n";
    const char *entry = *list + strspn(*list, separators);
    const size_t len = strcspn(entry, separators);
    *list = entry + len;
    return bytes_of(entry, len);
}

static enum err parse_set(const char *text, bool with_networks, struct ip_set *ret_set,
                          struct err_note *note)
{
    size_t count = 0;
    for (const char *rest = text; text != NULL && take_entry(&rest).len > 0;) {
        count++;
    }
    if (text != NULL && count == 0) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the list is empty: write networks such as 10.0.0.0/8,192.0.2.7");
    }
    struct ip_range *ranges = count > 0 ? mem_alloc_array(count, sizeof(*ranges)) : NULL;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        const struct bytes entry = take_entry(&text);
        struct net_addr addr;
        uint8_t bits = 0;
        if (parse_one(entry, &addr, &bits) != ERR_OK) {
            mem_free(ranges);
            return err_note_set(note, ERR_BAD_INPUT,
                                "\"%.*s\" is not an IP address or the address of a network, such "
                                "as 192.0.2.7 or 10.0.0.0/8",
                                BYTES_PRINT(text_truncate(entry, NET_ADDR_TEXT_MAX)));
        }
        if (with_networks || bits == 8 * address_bytes(&addr).len) {
            ranges[kept++] = ip_range_of(address_bytes(&addr), bits);
        }
    }
    *ret_set = ip_set_of(ranges, kept);
    return ERR_OK;
}

enum err net_set_parse(const char *text, struct ip_set *ret_set, struct err_note *note)
{
    return parse_set(text, true, ret_set, note);
}

struct ip_set net_set_of_addresses(const char *text)
{
    struct ip_set set = {NULL, 0};
    struct err_note unused;
    CHECK_OK(parse_set(text, false, &set, &unused));
    return set;
}

void net_set_done(struct ip_set *set)
{
    mem_free(set->ranges);
    *set = (struct ip_set){NULL, 0};
}

bool net_set_has(const struct ip_set *set, const struct net_addr *addr)
{
    return set->count > 0 && addr->len > 0 && ip_set_has(set, address_bytes(addr));
}
