/* Addresses as Consul's settings have them: plain, or templates that pick some of this machine's.
 *
 *   {{ GetPrivateIP }}    {{ GetInterfaceIP "eth0" }}
 *   {{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}
 *
 * Source: go-sockaddr's templates. Absent: sorting, arithmetic, and Go's own actions. */
#include "persona/persona_priv.h"

#include "text/text.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <regex.h>
#include <strings.h>

enum {
    OWN_MAX = 256,
    STEP_WORDS_MAX = 3,
    STEP_WORD_MAX = 128
};

#define NEAR_NETWORKS "127.0.0.0/8,169.254.0.0/16,::1,fe80::/10"

/* What is left of this machine's addresses; IPv4 first. */
struct picking {
    struct own_address {
        struct net_addr addr;
        char name[IF_NAMESIZE];
    } at[OWN_MAX];

    size_t count;
    char words[STEP_WORDS_MAX][STEP_WORD_MAX]; /* of one step */
};

static void pick_all(struct picking *picking)
{
    static const int FAMILIES[] = {AF_INET, AF_INET6};
    struct ifaddrs *all = NULL;
    picking->count = 0;
    if (getifaddrs(&all) != 0) {
        return;
    }
    for (size_t i = 0; i < sizeof(FAMILIES) / sizeof(FAMILIES[0]); i++) {
        for (const struct ifaddrs *one = all; one != NULL; one = one->ifa_next) {
            if (one->ifa_addr == NULL || one->ifa_addr->sa_family != FAMILIES[i] ||
                (one->ifa_flags & IFF_UP) == 0 || picking->count == OWN_MAX) {
                continue;
            }
            struct own_address *own = &picking->at[picking->count++];
            *own = (struct own_address){.addr.len = i == 0 ? sizeof(struct sockaddr_in)
                                                           : sizeof(struct sockaddr_in6)};
            memcpy(&own->addr.sa, one->ifa_addr, own->addr.len);
            memcpy(own->name, one->ifa_name, strnlen(one->ifa_name, sizeof(own->name) - 1));
        }
    }
    freeifaddrs(all);
}

/* Keeps those that fit, or those that do not. False: no such selector, or a malformed value. */
static bool pick_by(struct picking *picking, const char *selector, const char *value, bool fitting)
{
    struct net_prefixes networks;
    regex_t names;
    bool by_name = strcmp(selector, "name") == 0;
    if (strcmp(selector, "type") == 0 || strncmp(selector, "flag", 4) == 0) {
        value = strcasecmp(value, "ipv4") == 0       ? "0.0.0.0/0"
                : strcasecmp(value, "ipv6") == 0     ? "::/0"
                : strcasecmp(value, "loopback") == 0 ? "127.0.0.0/8,::1"
                                                     : "";
    } else if (!by_name && strcmp(selector, "network") != 0) {
        return false;
    }
    if (by_name ? regcomp(&names, value, REG_EXTENDED | REG_NOSUB) != 0
                : net_prefixes_parse(bytes_of_str(value), &networks) != ERR_OK) {
        return false;
    }
    size_t kept = 0;
    for (size_t i = 0; i < picking->count; i++) {
        bool fits = by_name ? regexec(&names, picking->at[i].name, 0, NULL, 0) == 0
                            : net_prefixes_have(&networks, &picking->at[i].addr);
        picking->at[kept] = picking->at[i];
        kept += fits == fitting ? 1 : 0;
    }
    picking->count = kept;
    if (by_name) {
        regfree(&names);
    }
    return true;
}

/* Get(All|Private|Public|Interface)(Interfaces|IPs|IP). */
static bool pick_source(struct picking *picking)
{
    const char *name = picking->words[0];
    bool is_private = strncmp(name, "GetPrivateI", 11) == 0;
    bool known = strcmp(name, "GetAllInterfaces") == 0;
    pick_all(picking);
    if (is_private || strncmp(name, "GetPublicI", 10) == 0) {
        known = pick_by(picking, "network", PERSONA_PRIVATE_NETWORKS, is_private) &&
                pick_by(picking, "network", NEAR_NETWORKS, false);
    } else if (strncmp(name, "GetInterfaceIP", 14) == 0) {
        known = pick_by(picking, "name", picking->words[1], true) &&
                pick_by(picking, "network", "169.254.0.0/16,fe80::/10", false);
    }
    if (name[strlen(name) - 1] == 'P' && picking->count > 1) {
        picking->count = 1;
    }
    return known;
}

static bool pick_step(struct picking *picking)
{
    const char *verb = picking->words[0];
    uint64_t most = 1;
    if (strncmp(verb, "Get", 3) == 0) {
        return pick_source(picking);
    }
    if (strcmp(verb, "include") == 0 || strcmp(verb, "exclude") == 0) {
        return pick_by(picking, picking->words[1], picking->words[2], verb[0] == 'i');
    }
    bool of_address = strcmp(picking->words[1], "address") == 0;
    if ((strcmp(verb, "attr") == 0 && of_address) ||
        (strcmp(verb, "limit") == 0 &&
         text_parse_u64(bytes_of_str(picking->words[1]), &most) == ERR_OK)) {
        picking->count = picking->count < most ? picking->count : (size_t)most;
        return true;
    }
    return strcmp(verb, "join") == 0 && of_address;
}

/* The words of one step, up to a bar or the end. False: they are too many or too long. */
static bool pick_words(struct picking *picking, struct bytes *text)
{
    memset(picking->words, 0, sizeof(picking->words));
    for (size_t count = 0;; count++) {
        *text = text_trim(*text);
        if (text->len == 0 || text->data[0] == '|') {
            *text = bytes_from(*text, text->len > 0 ? 1 : 0);
            return count > 0 && picking->words[0][0] != '\0';
        }
        uint8_t quote = text->data[0] == '"' || text->data[0] == '`' ? text->data[0] : 0;
        struct bytes word = bytes_from(*text, quote != 0 ? 1 : 0);
        size_t len = bytes_find(word, quote != 0 ? quote : ' ');
        len = quote == 0 && bytes_find(word, '|') < len ? bytes_find(word, '|') : len;
        *text = bytes_from(word, quote != 0 && len < word.len ? len + 1 : len);
        if (count == STEP_WORDS_MAX ||
            bytes_to_cstr(bytes_of(word.data, len), picking->words[count], STEP_WORD_MAX) !=
                ERR_OK) {
            return false;
        }
    }
}

static enum err pick_template(struct picking *picking, struct bytes text, struct err_note *note)
{
    picking->count = 0;
    for (struct bytes rest = text; rest.len > 0;) {
        if (!pick_words(picking, &rest) || !pick_step(picking)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "\"%s\" of this template is not known here: give the address, or "
                                "{{ GetInterfaceIP \"eth0\" }}",
                                picking->words[0]);
        }
    }
    return picking->count > 0
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "no address of this machine fits {{%.*s}}",
                              BYTES_PRINT(text));
}

/* Takes one address or template off the text. */
static enum err pick_next(struct picking *picking, struct bytes *text, struct err_note *note)
{
    const uint8_t *end = memmem(text->data, text->len, "}}", 2);
    struct bytes word = bytes_of(text->data, bytes_find(*text, ' '));
    if (bytes_has_prefix(*text, BYTES_LITERAL("{{")) && end != NULL) {
        word = bytes_of(text->data + 2, (size_t)(end - text->data) - 2);
        *text = bytes_from(*text, word.len + 4);
        return pick_template(picking, word, note);
    }
    *text = bytes_from(*text, word.len);
    picking->count = 1;
    return net_addr_make(word, 0, &picking->at[0].addr) == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" is no IP address", BYTES_PRINT(word));
}

enum err persona_addresses(const char *text, struct net_addr *ret_addrs, size_t max,
                           size_t *ret_count, struct err_note *note)
{
    struct picking *picking = mem_alloc(sizeof(*picking));
    struct bytes rest = text_trim(bytes_of_str(text));
    enum err err = rest.len > 0 ? ERR_OK : err_note_set(note, ERR_BAD_INPUT, "it is empty");
    size_t count = 0;
    for (; rest.len > 0 && err == ERR_OK; rest = text_trim(rest)) {
        err = pick_next(picking, &rest, note);
        if (err == ERR_OK && count + picking->count > max) {
            err = err_note_set(note, ERR_BAD_INPUT, "these are more addresses than %zu", max);
        }
        for (size_t i = 0; err == ERR_OK && i < picking->count; i++) {
            ret_addrs[count++] = picking->at[i].addr;
        }
    }
    mem_free(picking);
    *ret_count = count;
    return err;
}
