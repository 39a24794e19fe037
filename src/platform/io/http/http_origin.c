/* Splits the value of an Origin header into scheme, authority and host name. */
#include "http/http_origin.h"

struct http_origin http_origin_parse(struct bytes text)
{
    size_t colon = bytes_find(text, ':');
    if (!bytes_has_prefix(bytes_from(text, colon), BYTES_LITERAL("://"))) {
        return (struct http_origin){{0}, {0}};
    }
    struct bytes rest = bytes_from(text, colon + 3);
    return (struct http_origin){{text.data, colon}, {rest.data, bytes_find(rest, '/')}};
}

struct bytes http_authority_host(struct bytes authority)
{
    size_t colon = authority.len;
    while (colon > 0 && authority.data[colon - 1] >= '0' && authority.data[colon - 1] <= '9') {
        colon--;
    }
    bool has_port = colon > 0 && authority.data[colon - 1] == ':';
    return has_port ? bytes_of(authority.data, colon - 1) : authority;
}
