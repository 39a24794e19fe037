/* Describes, filters and sorts addresses for the template functions attr, include, exclude and
 * sort. Source: go-sockaddr's ifaddrs.go, and its list of the networks of each RFC. */
#include "addr_template/addr_template_priv.h"

#include "regex/regex.h"
#include "text/text.h"

#include <arpa/inet.h>
#include <stdio.h>

enum {
    OPERATION_STEPS = 100
};

#define NOT_FORWARDABLE                                                                            \
    "0.0.0.0/8,127.0.0.0/8,169.254.0.0/16,192.0.0.0/24,192.0.2.0/24,198.51.100.0/24,"              \
    "203.0.113.0/24,240.0.0.0/4,::/127,::ffff:0:0/96,2001:db8::/32,2001:10::/28,fe80::/10"
#define SPECIAL_PURPOSE                                                                            \
    NOT_FORWARDABLE ",10.0.0.0/8,100.64.0.0/10,172.16.0.0/12,192.88.99.0/24,192.168.0.0/16,"       \
                    "198.18.0.0/15,64:ff9b::/96,100::/64,2001::/16,2002::/16,fc00::/7"
#define LOOPBACK   "127.0.0.0/8,::1"
#define LINK_LOCAL "169.254.0.0/16,fe80::/10"
#define MULTICAST  "224.0.0.0/4,ff00::/8"

/* A named class of addresses. */
struct named_address_class {
    const char *selector;
    const char *name;
    const char *networks; /* NULL if only the interface's flag matters */
    bool is_outside;      /* the class has the addresses that are not in `networks` */
    unsigned flag;
};

/* clang-format off */
static const struct named_address_class CLASSES[] = {
    {"type", "ip",   "0.0.0.0/0,::/0", false, 0},
    {"type", "ipv4", "0.0.0.0/0", false, 0},
    {"type", "ipv6", "::/0", false, 0},
    {"type", "unix", NULL, false, 0},
    {"flag", "up",                 NULL, false, IFF_UP},
    {"flag", "broadcast",          NULL, false, IFF_BROADCAST},
    {"flag", "point-to-point",     NULL, false, IFF_POINTOPOINT},
    {"flag", "loopback",           LOOPBACK, false, IFF_LOOPBACK},
    {"flag", "multicast",          MULTICAST, false, IFF_MULTICAST},
    {"flag", "forwardable",        NOT_FORWARDABLE, true, 0},
    {"flag", "global unicast",     LOOPBACK "," LINK_LOCAL "," MULTICAST ",0.0.0.0,::", true, 0},
    {"flag", "link-local unicast", LINK_LOCAL, false, 0},
    {"flag", "link-local multicast",      "224.0.0.0/24,ff02::/16", false, 0},
    {"flag", "interface-local multicast", "ff01::/16", false, 0},
    {"flag", "unspecified",        "0.0.0.0,::", false, 0},
    {"rfc", "1122", "0.0.0.0/8,127.0.0.0/8", false, 0},
    {"rfc", "1918", "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16", false, 0},
    {"rfc", "2544", "198.18.0.0/15", false, 0},
    {"rfc", "3056", "2002::/16", false, 0},
    {"rfc", "3330", "0.0.0.0/8,10.0.0.0/8,127.0.0.0/8,169.254.0.0/16,172.16.0.0/12,192.0.2.0/24,"
                    "192.88.99.0/24,192.168.0.0/16,198.18.0.0/15,224.0.0.0/3", false, 0},
    {"rfc", "3849", "2001:db8::/32", false, 0},
    {"rfc", "3927", "169.254.0.0/16", false, 0},
    {"rfc", "4193", "fc00::/7", false, 0},
    {"rfc", "4291", "::/96,::ffff:0:0/96,fe80::/9,ff00::/8", false, 0},
    {"rfc", "4380", "2001::/32", false, 0},
    {"rfc", "5735", "192.0.2.0/24,198.51.100.0/24,203.0.113.0/24,198.18.0.0/15", false, 0},
    {"rfc", "5737", "192.0.2.0/24,198.51.100.0/24,203.0.113.0/24", false, 0},
    {"rfc", "6598", "100.64.0.0/10", false, 0},
    {"rfc", "6890", SPECIAL_PURPOSE, false, 0},
};

/* clang-format on */

enum err addr_charge_eval_steps(struct addr_eval_context *env, uint64_t count)
{
    if (env->budget < count * OPERATION_STEPS) {
        return ERR_FULL;
    }
    env->budget -= count * OPERATION_STEPS;
    return ERR_OK;
}

enum err addr_copy_list(struct addr_eval_context *env, struct addr_list *list)
{
    size_t size = list->count * sizeof(*list->at);
    struct addr_interface_address *copy = arena_alloc(&env->arena, size + 1);
    if (copy == NULL) {
        return ERR_FULL;
    }
    bytes_copy(copy, bytes_of(list->at, size));
    list->at = copy;
    return addr_charge_eval_steps(env, list->count);
}

static bool equals_ignoring_case(struct bytes text, const char *word)
{
    return bytes_eq_nocase(text, bytes_of_str(word));
}

/* ---- attributes ------------------------------------------------------------------------------ */

void addr_clear_host_bits(struct addr_interface_address *entry, unsigned bits)
{
    for (unsigned i = bits / 8; i < entry->len; i++) {
        entry->ip[i] &= (uint8_t)(i == bits / 8 ? 0xff00u >> bits % 8 : 0);
    }
}

enum err addr_format_attribute(struct addr_eval_context *env,
                               const struct addr_interface_address *entry, struct bytes name,
                               char dest[ADDR_TEXT_MAX])
{
    char ip[INET6_ADDRSTRLEN];
    struct addr_interface_address shown = *entry;
    bool is_v4 = entry->len == ADDR_IPV4_BYTES;
    addr_clear_host_bits(&shown,
                         equals_ignoring_case(name, "network") ? entry->bits : entry->len * 8u);
    (void)inet_ntop(is_v4 ? AF_INET : AF_INET6, shown.ip, ip, sizeof(ip));
    if (equals_ignoring_case(name, "string") && entry->bits < entry->len * 8) {
        (void)snprintf(dest, ADDR_TEXT_MAX, "%s/%u", ip, entry->bits);
    } else if (equals_ignoring_case(name, "address") || equals_ignoring_case(name, "host") ||
               equals_ignoring_case(name, "network") || equals_ignoring_case(name, "string")) {
        (void)snprintf(dest, ADDR_TEXT_MAX, "%s", ip);
    } else if (equals_ignoring_case(name, "name")) {
        (void)snprintf(dest, ADDR_TEXT_MAX, "%s", entry->name);
    } else if (equals_ignoring_case(name, "type")) {
        (void)snprintf(dest, ADDR_TEXT_MAX, "IPv%d", is_v4 ? 4 : 6);
    } else if (equals_ignoring_case(name, "mask_bits")) {
        (void)snprintf(dest, ADDR_TEXT_MAX, "%u", entry->bits);
    } else {
        return err_note_set(env->note, ERR_BAD_INPUT,
                            "unsupported attribute \"%.*s\": use address, host, network, string, "
                            "name, type or mask_bits",
                            BYTES_PRINT(name));
    }
    return addr_charge_eval_steps(env, 1);
}

/* ---- include and exclude --------------------------------------------------------------------- */

/* Parses "10.0.0.0/8" or a single address. Bits may be set after the prefix. */
static bool parse_network(struct bytes text, struct addr_interface_address *ret_network)
{
    char ip[INET6_ADDRSTRLEN];
    size_t slash = bytes_find(text, '/');
    bool is_v4 = bytes_find(text, ':') == text.len;
    struct addr_interface_address network = {.len = is_v4 ? ADDR_IPV4_BYTES : ADDR_IPV6_BYTES};
    uint64_t most = network.len * UINT64_C(8);
    uint64_t bits = most;
    if (bytes_to_cstr(bytes_of(text.data, slash), ip, sizeof(ip)) != ERR_OK ||
        inet_pton(is_v4 ? AF_INET : AF_INET6, ip, network.ip) != 1 ||
        (slash < text.len && text_parse_u64(bytes_from(text, slash + 1), &bits) != ERR_OK) ||
        bits > most) {
        return false;
    }
    network.bits = (uint8_t)bits;
    addr_clear_host_bits(&network, network.bits);
    *ret_network = network;
    return true;
}

static bool is_in_networks(const struct addr_interface_address *entry, struct bytes networks)
{
    struct addr_interface_address network;
    for (struct bytes one; text_next_item(&networks, &one) && parse_network(one, &network);) {
        struct addr_interface_address masked = *entry;
        addr_clear_host_bits(&masked, network.bits);
        if (masked.len == network.len && memcmp(masked.ip, network.ip, masked.len) == 0) {
            return true;
        }
    }
    return false;
}

/* One alternative in the value of an include or exclude. */
struct address_matcher {
    struct regex *regex; /* if set, is matched against `attribute` */
    struct bytes attribute;
    struct bytes networks;
    bool is_outside;
    /* An address also matches if its interface has all of these flags. */
    unsigned flags;
    bool is_down; /* an address matches if its interface is down */
    bool has_bits;
    uint64_t bits; /* if has_bits is set, an address matches if its prefix has this length */
};

static const struct named_address_class *find_class(const char *selector, struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(CLASSES); i++) {
        if (strcmp(CLASSES[i].selector, selector) == 0 &&
            equals_ignoring_case(name, CLASSES[i].name)) {
            return &CLASSES[i];
        }
    }
    return NULL;
}

/* Removes and returns the text up to the next "|". `list->data` is NULL after the last item. */
static struct bytes next_alternative(struct bytes *list)
{
    struct bytes item = bytes_of(list->data, bytes_find(*list, '|'));
    *list = item.len < list->len ? bytes_from(*list, item.len + 1) : bytes_of(NULL, 0);
    return item;
}

/* Returns the interface flags that a list such as "up|broadcast" names. */
static unsigned parse_interface_flags(struct bytes list)
{
    unsigned flags = 0;
    while (list.len > 0) {
        const struct named_address_class *named = find_class("flag", next_alternative(&list));
        flags |= named != NULL ? named->flag : 0;
    }
    return flags;
}

static const char *find_selector(struct bytes name)
{
    static const char *const SELECTORS[] = {"address", "name", "network", "size",
                                            "type",    "flag", "rfc"};
    name.len -= equals_ignoring_case(name, "flags") || equals_ignoring_case(name, "rfcs") ? 1 : 0;
    for (size_t i = 0; i < COUNT_OF(SELECTORS); i++) {
        if (equals_ignoring_case(name, SELECTORS[i])) {
            return SELECTORS[i];
        }
    }
    return NULL;
}

/* Prepares the test for the next alternative of `*wanted`, and removes that alternative. */
static enum err parse_next_matcher(struct addr_eval_context *env, const char *selector,
                                   struct bytes *wanted, struct address_matcher *test)
{
    if (strcmp(selector, "name") == 0 || strcmp(selector, "address") == 0) {
        struct bytes pattern = *wanted;
        *wanted = bytes_of(NULL, 0);
        test->attribute = bytes_of_str(selector[0] == 'n' ? "name" : "string");
        TRY(addr_charge_eval_steps(env, pattern.len));
        return regex_compile(pattern, &env->arena, &test->regex, env->note);
    }
    struct bytes item = next_alternative(wanted);
    const struct named_address_class *named = find_class(selector, item);
    struct addr_interface_address network;
    if (named != NULL) {
        test->networks = bytes_of_str(named->networks != NULL ? named->networks : "");
        test->is_outside = named->is_outside;
    } else if (strcmp(selector, "flag") == 0 && equals_ignoring_case(item, "down")) {
        test->is_down = true;
    } else if (strcmp(selector, "network") == 0 && parse_network(item, &network)) {
        test->networks = item;
    } else if (strcmp(selector, "size") == 0 && text_parse_u64(item, &test->bits) == ERR_OK) {
        test->has_bits = true;
    } else {
        return err_note_set(env->note, ERR_BAD_INPUT, "unsupported %s \"%.*s\"", selector,
                            BYTES_PRINT(item));
    }
    return ERR_OK;
}

static enum err match_address(struct addr_eval_context *env, const struct address_matcher *test,
                              const struct addr_interface_address *entry, bool *ret_matches)
{
    char text[ADDR_TEXT_MAX];
    if (test->regex != NULL) {
        TRY(addr_format_attribute(env, entry, test->attribute, text));
        enum err err = regex_search(test->regex, bytes_of_str(text), &env->budget, ret_matches);
        return err == ERR_OK ? err : ERR_FULL;
    }
    *ret_matches = (test->flags != 0 && (entry->flags & test->flags) == test->flags) ||
                   (test->is_down && (entry->flags & IFF_UP) == 0) ||
                   (test->has_bits && entry->bits == test->bits) ||
                   is_in_networks(entry, test->networks) != test->is_outside;
    return addr_charge_eval_steps(env, 1 + test->networks.len / 8);
}

/* As in go-sockaddr, networks and RFCs order the result: the matches of the first alternative come
 * first. */
enum err addr_include_or_exclude(struct addr_eval_context *env, struct bytes selector,
                                 struct bytes wanted, bool include, struct addr_list *list)
{
    const char *known = find_selector(selector);
    if (known == NULL) {
        return err_note_set(env->note, ERR_BAD_INPUT,
                            "unsupported selector \"%.*s\": use address, name, network, size, "
                            "type, flags or rfc",
                            BYTES_PRINT(selector));
    }
    bool is_ordered = include && (strcmp(known, "network") == 0 || strcmp(known, "rfc") == 0);
    unsigned flags = strcmp(known, "flag") == 0 ? parse_interface_flags(wanted) : 0;
    struct addr_list kept = *list;
    bool *matched = arena_alloc(&env->arena, list->count + 1);
    if (matched == NULL) {
        return ERR_FULL;
    }
    TRY(addr_copy_list(env, &kept));
    memset(matched, 0, list->count);
    kept.count = 0;
    do {
        struct address_matcher test = {.flags = flags, .networks = BYTES_LITERAL("")};
        TRY(parse_next_matcher(env, known, &wanted, &test));
        for (size_t i = 0; i < list->count; i++) {
            if (matched[i]) {
                continue;
            }
            TRY(match_address(env, &test, &list->at[i], &matched[i]));
            if (matched[i] && is_ordered) {
                kept.at[kept.count++] = list->at[i];
            }
        }
    } while (wanted.data != NULL);
    for (size_t i = 0; i < list->count && !is_ordered; i++) {
        if (matched[i] == include) {
            kept.at[kept.count++] = list->at[i];
        }
    }
    *list = kept;
    return ERR_OK;
}

/* ---- sort ------------------------------------------------------------------------------------ */

/* Compares two addresses by one key. As in go-sockaddr, the keys "address" and "size" do not order
 * an IPv4 against an IPv6 address. Returns false if the key is unknown. */
static bool compare_by_sort_key(struct bytes key, const struct addr_interface_address *a,
                                const struct addr_interface_address *b, int *ret_order)
{
    if (equals_ignoring_case(key, "address")) {
        *ret_order = a->len == b->len ? memcmp(a->ip, b->ip, a->len) : 0;
    } else if (equals_ignoring_case(key, "size")) {
        *ret_order = a->len == b->len ? a->bits - b->bits : 0;
    } else if (equals_ignoring_case(key, "type")) {
        *ret_order = a->len - b->len;
    } else if (equals_ignoring_case(key, "name")) {
        *ret_order = strcmp(a->name, b->name);
    } else if (equals_ignoring_case(key, "default")) {
        *ret_order = (int)b->is_default - (int)a->is_default;
    } else if (equals_ignoring_case(key, "private")) {
        *ret_order = (int)is_in_networks(b, BYTES_LITERAL(SPECIAL_PURPOSE)) -
                     (int)is_in_networks(a, BYTES_LITERAL(SPECIAL_PURPOSE));
    } else {
        *ret_order = 0;
        return equals_ignoring_case(key, "port"); /* the address of an interface has no port */
    }
    return true;
}

static enum err sorts_before(struct addr_eval_context *env, struct bytes keys,
                             const struct addr_interface_address *a,
                             const struct addr_interface_address *b, bool *ret_before)
{
    int decided = 0;
    TRY(addr_charge_eval_steps(env, 1 + keys.len / 8));
    for (struct bytes key; text_next_item(&keys, &key);) {
        bool descends = bytes_has_prefix(key, BYTES_LITERAL("-"));
        bool has_sign = descends || bytes_has_prefix(key, BYTES_LITERAL("+"));
        int order = 0;
        if (!compare_by_sort_key(bytes_from(key, has_sign ? 1 : 0), descends ? b : a,
                                 descends ? a : b, &order)) {
            return err_note_set(env->note, ERR_BAD_INPUT,
                                "unsupported sort key \"%.*s\": use address, default, name, "
                                "private, size or type",
                                BYTES_PRINT(key));
        }
        decided = decided != 0 ? decided : order;
    }
    *ret_before = decided < 0;
    return ERR_OK;
}

/* Uses insertion, because the keys do not define the total order that qsort requires. */
enum err addr_sort(struct addr_eval_context *env, struct bytes keys, struct addr_list *list)
{
    const struct addr_interface_address any = {.len = ADDR_IPV4_BYTES};
    bool before = false;
    /* validates the keys, also for a short list */
    TRY(sorts_before(env, keys, &any, &any, &before));
    TRY(addr_copy_list(env, list));
    for (size_t i = 1; i < list->count; i++) {
        struct addr_interface_address entry = list->at[i];
        size_t at = i;
        for (; at > 0; at--) {
            TRY(sorts_before(env, keys, &entry, &list->at[at - 1], &before));
            if (!before) {
                break;
            }
            list->at[at] = list->at[at - 1];
        }
        list->at[at] = entry;
    }
    return ERR_OK;
}
