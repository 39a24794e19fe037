/* Pushes lists over UDP to the HTTP clients that have found their service empty.
 *
 * The Java 1.x client polls such a service only once a minute, and relies on Nacos's UDP push until
 * then. A datagram goes only to the address from which the query came. It is not repeated, because
 * the next poll replaces a lost one. */
#include "bytes/buf_local.h"
#include "clk/clk_now.h"
#include "loop/udp.h"
#include "mem/mem.h"
#include "nacos/nacos_naming_priv.h"
#include "text/text.h"
#include "token_cache/token_cache.h"

#include <unistd.h>

#define UNTIL_NEXT_POLL CLK_S(70)

enum {
    CLIENTS_MAX = 4096 /* of one list; further ones only poll */
};

struct udp_client {
    struct list link;
    struct net_addr addr;
    struct access_id token;
    clk_ns until;
    size_t acl_name_len;
    uint8_t acl_name[];
};

static void free_client(struct nacos_list *list, struct udp_client *client)
{
    list->naming->list_bytes -= sizeof(*client) + client->acl_name_len;
    list_remove(&client->link);
    mem_free(client);
}

void nacos_udp_add_client(const struct nacos_call *call, struct nacos_list *list,
                          struct bytes acl_name)
{
    const struct net_addr peer = http_request_peer(call->ask.http);
    uint64_t port = 0;
    size_t others = 0;
    if (text_parse_u64(nacos_param(call, "udpPort"), &port) != ERR_OK || port == 0 ||
        port > UINT16_MAX || peer.len == 0) {
        return;
    }
    const struct net_addr addr = net_addr_with_port(&peer, (uint16_t)port);
    LIST_FOREACH_ENTRY_SAFE (struct udp_client, known, &list->udp_clients, link) {
        if (net_addr_eq(&known->addr, &addr)) {
            free_client(list, known);
        } else {
            others++;
        }
    }
    if (others == CLIENTS_MAX || list->naming->list_bytes > NACOS_NAMING_BYTES_MAX) {
        return;
    }
    const struct access_holder *who = web_caller(call->ask.http);
    struct udp_client *client = mem_alloc(sizeof(*client) + acl_name.len);
    client->addr = addr;
    client->token = who != NULL ? who->id : ACCESS_ANONYMOUS;
    client->until = loop_now(call->nacos->web.loop) + UNTIL_NEXT_POLL;
    client->acl_name_len = acl_name.len;
    bytes_copy(client->acl_name, acl_name);
    list_push_back(&list->udp_clients, &client->link);
    list->naming->list_bytes += sizeof(*client) + acl_name.len;
}

void nacos_udp_expire(struct nacos_list *list, clk_ns now)
{
    LIST_FOREACH_ENTRY_SAFE (struct udp_client, client, &list->udp_clients, link) {
        if (client->until < now) {
            free_client(list, client);
        }
    }
}

static bool may_read(const struct access_table *table, const struct udp_client *client)
{
    if (table == NULL || !access_is_on(table)) {
        return table != NULL;
    }
    const struct access_holder *who = access_token_by_id(table, &client->token, clk_cluster_ms());
    return who != NULL && access_may(who, ACCESS_SERVICE, ACCESS_READ,
                                     bytes_of(client->acl_name, client->acl_name_len));
}

/* The datagram holds the list's JSON as a string. Returns ERR_FULL if it does not fit. */
static enum err encode_datagram(struct nacos_list *list, struct buf *to)
{
    BUF_LOCAL(service, UDP_SEND_MAX);
    struct json_out out;
    json_out_init(&out, &service, false);
    json_out_object(&out);
    nacos_render_service_fields(&out, list, false);
    json_out_field_raw(&out, "hosts", bytes_of(list->hosts, list->hosts_len));
    json_out_object_end(&out);
    TRY(out.err);
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "type", "dom");
    json_out_field_u64(&out, "lastRefTime", list->version_ms);
    json_out_field_bytes(&out, "data", buf_bytes(&service));
    json_out_object_end(&out);
    return out.err;
}

void nacos_udp_notify(struct nacos_list *list)
{
    BUF_LOCAL(datagram, UDP_SEND_MAX);
    if (list_empty(&list->udp_clients) || encode_datagram(list, &datagram) != ERR_OK) {
        return;
    }
    const struct access_table *table = token_cache_table_nowait(list->naming->nacos->web.edge);
    LIST_FOREACH_ENTRY (struct udp_client, client, &list->udp_clients, link) {
        const int fd = may_read(table, client)
                           ? socket(client->addr.sa.any.sa_family,
                                    SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)
                           : -1;
        if (fd >= 0) {
            (void)sendto(fd, datagram.data, datagram.len, 0, &client->addr.sa.any,
                         client->addr.len);
            (void)close(fd);
        }
    }
}
