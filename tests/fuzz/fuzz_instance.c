/* Fuzz target of node/catalog's reading: whatever a znode has for a name and for data, what it
 * says of an instance keeps to the registry's limits or is refused.
 *
 * The first byte chooses what the rest is: U a provider's URL, K a znode's key, anything else a
 * document. */
#include "catalog/instance.h"
#include "check/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_document(struct bytes data)
{
    struct instance_document doc;
    if (instance_document_read(data, &doc) != ERR_OK) {
        return;
    }
    struct registry_list meta = doc.instance.meta;
    struct registry_pair pair;
    CHECK(doc.instance.address.len > 0 && meta.count <= REGISTRY_META_MAX);
    while (registry_pair_next(&meta, &pair)) {
        CHECK(pair.key.len > 0 && pair.key.len <= REGISTRY_META_KEY_MAX);
        CHECK(pair.value.len <= REGISTRY_META_VALUE_MAX);
    }
    CHECK(meta.count == 0);
    instance_document_done(&doc);
}

static void check_url(struct bytes url)
{
    struct instance_provider provider;
    struct buf text;
    buf_init(&text, 4096);
    if (instance_provider_read(url, &text, &provider) == ERR_OK) {
        CHECK(provider.application.len > 0);
        CHECK(provider.application.data >= text.data &&
              provider.application.data + provider.application.len <= text.data + text.len);
        CHECK(strlen(provider.host) < sizeof(provider.host));
    }
    buf_done(&text);
}

static void check_key(struct bytes key)
{
    struct instance_place place;
    if (instance_place_curator(key, &place)) {
        CHECK(place.root.len + 1 + place.service.len + 1 + place.name.len == key.len);
    }
    if (instance_place_dubbo(key, &place)) {
        CHECK(place.root.len + place.service.len + place.name.len + strlen("//providers/") ==
              key.len);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct bytes rest = bytes_of(data + 1, size - 1);
    if (data[0] == 'U') {
        check_url(rest);
    } else if (data[0] == 'K') {
        check_key(rest);
    } else {
        check_document(rest);
    }
    return 0;
}
