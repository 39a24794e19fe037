/* Finds the ACL token that belongs to a name in a TLS client certificate. */
#include "token_cache/token_cache_certificate.h"

struct token_search_by_certificate {
    const struct access_table *table;
    clk_ms now_ms;
    const struct access_holder *found;
};

static void find_token_for_certificate_name(void *self, enum tls_name kind, struct bytes name)
{
    struct token_search_by_certificate *names = self;
    uint8_t hash[ACCESS_HASH_BYTES];
    (void)kind;
    if (names->found == NULL && name.len <= ACCESS_NAME_MAX) {
        token_cache_hash_certificate_name(name, hash);
        names->found = access_by_secret(names->table, hash, names->now_ms);
    }
}

const struct access_holder *token_cache_by_certificate(const struct access_table *table,
                                                       const struct tls *tls, clk_ms now_ms)
{
    struct token_search_by_certificate names = {.table = table, .now_ms = now_ms};
    if (tls != NULL) {
        tls_names(tls, find_token_for_certificate_name, &names);
    }
    return names.found;
}
