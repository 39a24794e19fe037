/* Parses addresses in Consul's settings: literal IP addresses, or templates that select among this
 * machine's addresses. */
#include "agent_conf/agent_conf_priv.h"

#include "addr_template/addr_template.h"
#include "text/text.h"

#include <ctype.h>

enum err agent_conf_expand_template(struct bytes text, struct buf *to, struct err_note *note)
{
    bool is_template = text.len > 0 && memmem(text.data, text.len, "{{", 2) != NULL;
    struct addr_list all =
        is_template ? addr_template_local_addresses() : (struct addr_list){.count = 0};
    enum err err = addr_template_render(text, all, to, note);
    mem_free(all.at);
    return err;
}

static bool is_separator(uint8_t byte)
{
    return isspace(byte) || byte == ',';
}

bool agent_conf_next_address(struct bytes *list, struct bytes *ret_word)
{
    size_t start = 0;
    while (start < list->len && is_separator(list->data[start])) {
        start++;
    }
    size_t end = start;
    while (end < list->len && !is_separator(list->data[end])) {
        end++;
    }
    *ret_word = bytes_from(bytes_of(list->data, end), start);
    *list = bytes_from(*list, end);
    return end > start;
}

/* Appends the address `word` to `addrs`, unless it is a duplicate. Addresses past `max` are only
 * counted. */
static enum err add_address(struct bytes word, struct net_addr *addrs, size_t max, size_t *count,
                            struct err_note *note)
{
    struct net_addr addr;
    if (bytes_has_prefix(word, BYTES_LITERAL("unix://"))) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "Unix sockets are not supported: use an IP address such as 127.0.0.1, "
                            "and restrict access with tokens");
    }
    if (net_addr_make(word, 0, &addr) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" is not an IP address",
                            BYTES_PRINT(word));
    }
    for (size_t i = 0; i < *count && i < max; i++) {
        if (net_addr_eq(&addrs[i], &addr)) {
            return ERR_OK;
        }
    }
    if (*count < max) {
        addrs[*count] = addr;
    }
    ++*count;
    return ERR_OK;
}

enum err agent_conf_parse_addresses(const char *text, struct net_addr *ret_addrs, size_t max,
                                    size_t *ret_count, struct err_note *note)
{
    struct buf expanded;
    size_t count = 0;
    buf_init(&expanded, AGENT_CONF_EXPANDED_MAX);
    enum err err = agent_conf_expand_template(bytes_of_str(text), &expanded, note);
    struct bytes rest = buf_bytes(&expanded);
    for (struct bytes word; err == ERR_OK && agent_conf_next_address(&rest, &word);) {
        err = add_address(word, ret_addrs, max, &count, note);
    }
    buf_done(&expanded);
    if (err == ERR_OK && count == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "no address of this machine matches %s", text);
    }
    *ret_count = count;
    return err;
}
