/* The list of an ensemble's servers. */
#include "resolver/reach.h"
#include "text/text.h"
#include "zookeeper_client/keeper.h"

enum {
    HOST_MAX = 256,
    CLIENT_PORT = 2181
};

static enum err add(struct keeper_servers *servers, struct bytes text, struct err_note *note)
{
    char host[HOST_MAX];
    uint16_t port = 0;
    bool bare = bytes_find(text, ':') == text.len;
    enum err err = bare ? bytes_to_cstr(text, host, sizeof(host))
                        : text_parse_host_port(text, host, sizeof(host), &port);
    port = bare ? CLIENT_PORT : port;
    if (err != ERR_OK || port == 0 || host[0] == '\0') {
        return err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" is not an address like %s",
                            BYTES_PRINT(text), KEEPER_DEFAULT);
    }
    size_t room = KEEPER_SERVERS_MAX - servers->count;
    if (room == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "at most %d servers are allowed",
                            KEEPER_SERVERS_MAX);
    }
    size_t found = 1;
    struct net_addr *to = &servers->at[servers->count];
    if (net_addr_make(bytes_of_str(host), port, to) != ERR_OK) {
        err = net_resolve(host, port, to, room, &found, note);
    } else if (net_addr_other(bytes_of_str(host), port).len > 0) {
        struct reach reach = {.count = 0}; /* localhost: one server, on either family */
        err = reach_find(host, port, CLK_S(1), &reach, note);
        *to = reach.addrs[0];
    }
    servers->count += err == ERR_OK ? found : 0;
    return err;
}

enum err keeper_servers_parse(const char *text, struct keeper_servers *ret_servers,
                              struct err_note *note)
{
    struct keeper_servers servers = {.count = 0};
    struct bytes rest = bytes_of_str(text);
    bool more = true;
    while (more) {
        struct bytes one = bytes_of(rest.data, bytes_find(rest, ','));
        enum err err = add(&servers, one, note);
        if (err != ERR_OK) {
            return err;
        }
        more = one.len < rest.len;
        rest = bytes_from(rest, more ? one.len + 1 : one.len);
    }
    *ret_servers = servers;
    return ERR_OK;
}
