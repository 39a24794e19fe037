/* Parses the URLs of real Eureka servers, in the format of the clients' defaultZone setting. */
#include "eureka/eureka.h"

#include "http/http_client.h"
#include "resolver/resolver.h"
#include "text/text.h"
#include "text/url.h"

#include <stdio.h>

static bool is_printable_ascii(struct bytes url)
{
    for (size_t i = 0; i < url.len; i++) {
        if (url.data[i] <= ' ' || url.data[i] >= 0x7f) {
            return false;
        }
    }
    return true;
}

static bool read_host(const struct text_url *url, struct eureka_server_url *server)
{
    struct net_addr addr;
    server->port = url->tls ? 443 : 80;
    bool read = text_parse_host_port(url->authority, server->host, sizeof(server->host),
                                     &server->port) == ERR_OK ||
                bytes_to_cstr(url->authority, server->host, sizeof(server->host)) == ERR_OK;
    struct bytes host = bytes_of_str(server->host);
    return read && server->port != 0 &&
           (resolver_is_host(host) || net_addr_make(host, server->port, &addr) == ERR_OK);
}

enum err eureka_server_parse(struct bytes url, struct eureka_server_url *ret_server,
                             struct err_note *note)
{
    struct text_url parts;
    struct eureka_server_url server = {.tls = false};
    if (url.len > EUREKA_URL_TEXT_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the URL has %zu bytes, but the limit is %d",
                            url.len, EUREKA_URL_TEXT_MAX);
    }
    if (!is_printable_ascii(url) || !text_url_split(url, &parts) || !read_host(&parts, &server) ||
        bytes_find(parts.path, '?') < parts.path.len) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "expected a URL such as http://[USER:PASSWORD@]eureka1:8761/eureka");
    }
    while (parts.path.len > 0 && parts.path.data[parts.path.len - 1] == '/') {
        parts.path.len--;
    }
    parts.path = parts.path.len > 0 ? parts.path : BYTES_LITERAL("/eureka");
    server.tls = parts.tls;
    (void)snprintf(server.authority, sizeof(server.authority), "%.*s",
                   BYTES_PRINT(parts.authority));
    (void)snprintf(server.path, sizeof(server.path), "%.*s", BYTES_PRINT(parts.path));
    (void)snprintf(server.shown, sizeof(server.shown), "http%s://%s%s", parts.tls ? "s" : "",
                   server.authority, server.path);
    struct buf basic;
    buf_init(&basic, sizeof(server.authorization) - 1);
    enum err err = parts.userinfo.len > 0 ? http_basic_of(parts.userinfo, &basic) : ERR_OK;
    if (err == ERR_OK) {
        err = bytes_to_cstr(buf_bytes(&basic), server.authorization, sizeof(server.authorization));
    }
    buf_done(&basic);
    if (err != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "%s: a %% in the credentials must be written as %%25", server.shown);
    }
    *ret_server = server;
    return ERR_OK;
}

enum err eureka_servers_parse(struct bytes urls, struct eureka_server_url **ret_servers,
                              size_t *ret_count, struct err_note *note)
{
    struct eureka_server_url *servers = mem_alloc_array(EUREKA_PEERS_MAX, sizeof(*servers));
    struct bytes url;
    size_t count = 0;
    enum err err = ERR_OK;
    while (err == ERR_OK && text_next_item(&urls, &url)) {
        err = count < EUREKA_PEERS_MAX
                  ? eureka_server_parse(url, &servers[count++], note)
                  : err_note_set(note, ERR_BAD_INPUT, "at most %d servers are allowed",
                                 EUREKA_PEERS_MAX);
    }
    if (err != ERR_OK) {
        mem_free(servers);
        return err;
    }
    *ret_servers = servers;
    *ret_count = count;
    return ERR_OK;
}
