/* Keeps containers apart that have the same address on different machines. */
#include "registry/registry_bridge.h"

#include "level/level.h"
#include "registry/registry_priv.h"
#include "text/text.h"

enum {
    DOCKER_FIRST = 17,
    DOCKER_LAST = 30 /* 172.31 is also the default network of AWS */
};

bool registry_is_bridge_address(struct bytes address)
{
    const struct bytes docker = BYTES_LITERAL("172.");
    uint64_t network = 0;
    if (!bytes_has_prefix(address, docker)) {
        return bytes_has_prefix(address, BYTES_LITERAL("10.88.0."));
    }
    const struct bytes rest = bytes_from(address, docker.len);
    const size_t dot = bytes_find(rest, '.');
    return text_parse_u64(bytes_of(rest.data, dot), &network) == ERR_OK &&
           network >= DOCKER_FIRST && network <= DOCKER_LAST &&
           bytes_has_prefix(bytes_from(rest, dot), BYTES_LITERAL(".0."));
}

void registry_bridge_keep_apart(struct bytes row, uint8_t *body)
{
    struct registry_instance instance;
    if (registry_instance_row_decode(row, &instance) == ERR_OK && instance.apart &&
        registry_is_bridge_address(instance.address)) {
        body[0] = LEVEL_FOURTH; /* versions 2 and 4 have the same layout */
    }
}
