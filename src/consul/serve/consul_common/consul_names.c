/* Converts the names and IDs of an isolated caller. See consul_names.h. */
#include "consul_common/consul_names.h"

#define GENERATED_CHECK BYTES_LITERAL("service:")

/* Returns "shop-staging-" for the service shop-staging-orders, if that is isolated. */
static struct bytes id_prefix(const struct access_holder *who)
{
    if (!access_is_isolated(who)) {
        return BYTES_LITERAL("");
    }
    const struct bytes name = who->member->name;
    return bytes_of(name.data, name.len - min_u64(name.len, who->member->short_name.len));
}

/* Returns the position at which the prefix belongs. */
static size_t prefix_offset(struct bytes id)
{
    size_t at = 0;
    while (bytes_has_prefix(bytes_from(id, at), GENERATED_CHECK)) {
        at += GENERATED_CHECK.len;
    }
    return at;
}

struct bytes consul_cluster_name(const struct web_ask *request, struct bytes name)
{
    const struct bytes found = access_cluster_name(web_calling_service(request->http), name);
    if (found.data == name.data) {
        return name;
    }
    const uint8_t *copy = arena_dup(request->http->arena, found);
    return bytes_of(copy, copy != NULL ? found.len : 0);
}

struct bytes consul_cluster_id(const struct web_ask *request, struct bytes id)
{
    const struct bytes prefix = id_prefix(web_calling_service(request->http));
    if (prefix.len == 0 || id.len == 0) {
        return id;
    }
    const size_t at = prefix_offset(id);
    if (bytes_has_prefix(bytes_from(id, at), prefix)) {
        return id;
    }
    uint8_t *text = arena_alloc(request->http->arena, id.len + prefix.len);
    if (text == NULL) {
        return BYTES_LITERAL("");
    }
    bytes_copy(text, bytes_of(id.data, at));
    bytes_copy(text + at, prefix);
    bytes_copy(text + at + prefix.len, bytes_from(id, at));
    return bytes_of(text, id.len + prefix.len);
}

struct bytes consul_id_in_project(const struct access_holder *who, struct bytes id,
                                  uint8_t dest[REGISTRY_CHECK_ID_MAX])
{
    const struct bytes prefix = id_prefix(who);
    if (prefix.len == 0 || id.len == 0 || id.len > REGISTRY_CHECK_ID_MAX) {
        return id;
    }
    const size_t at = prefix_offset(id);
    if (!bytes_has_prefix(bytes_from(id, at), prefix)) {
        return id;
    }
    bytes_copy(dest, bytes_of(id.data, at));
    bytes_copy(dest + at, bytes_from(id, at + prefix.len));
    return bytes_of(dest, id.len - prefix.len);
}
