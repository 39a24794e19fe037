/* Splits http and https URLs into their parts. */
#include "text/url.h"

#include <string.h>

bool text_url_split(struct bytes text, struct text_url *ret_url)
{
    bool tls = bytes_has_prefix(text, BYTES_LITERAL("https://"));
    if (!tls && !bytes_has_prefix(text, BYTES_LITERAL("http://"))) {
        return false;
    }
    struct bytes rest = bytes_from(text, tls ? strlen("https://") : strlen("http://"));
    rest.len = bytes_find(rest, '#');
    size_t path_at = bytes_find(rest, '/');
    size_t query_at = bytes_find(rest, '?');
    path_at = query_at < path_at ? query_at : path_at;
    size_t host_at = path_at;
    while (host_at > 0 && rest.data[host_at - 1] != '@') {
        host_at--;
    }
    *ret_url = (struct text_url){
        .tls = tls,
        .userinfo = bytes_of(rest.data, host_at > 0 ? host_at - 1 : 0),
        .authority = bytes_of(rest.data + host_at, path_at - host_at),
        .path = bytes_from(rest, path_at),
    };
    return true;
}
