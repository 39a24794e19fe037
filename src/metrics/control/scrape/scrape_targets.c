/* Finds which instances expose metrics, at which URL, and which node scrapes each of them. See
 * scrape_targets.h. */
#include "scrape/scrape_targets.h"

#include "catalog/catalog.h"
#include "crc/crc32c.h"
#include "text/text.h"
#include "url_fetch/url_fetch.h"

#include <stdio.h>

enum scrape_url_part {
    OPTION_PATH,
    OPTION_PORT,
    OPTION_SCHEME,
    OPTION_COUNT
};

/* Instance metadata keys that configure scraping, each in two spellings. Consul keys contain no
 * dots; the dotted keys are what Prometheus users write for Eureka. */
static const char *const OPTION_KEYS[OPTION_COUNT][2] = {
    [OPTION_PATH] = {"metrics_path", "prometheus.path"},
    [OPTION_PORT] = {"metrics_port", "prometheus.port"},
    [OPTION_SCHEME] = {"metrics_scheme", "prometheus.scheme"},
};

struct target_search {
    struct table_txn *txn;
    const struct controller_live_nodes *reachable;
    struct buf *to;
};

/* Reads the metrics path, port and scheme from an instance's metadata into `parts`. Returns false
 * if the instance exposes no metrics. */
static bool read_scrape_options(const struct registry_instance *instance,
                                struct bytes parts[OPTION_COUNT])
{
    bool exposes_metrics = false;
    struct registry_list list = instance->meta;
    struct registry_pair pair;
    while (registry_pair_next(&list, &pair)) {
        if (bytes_eq_str(pair.key, "prometheus.scrape")) {
            if (text_is_off(pair.value)) {
                return false;
            }
            exposes_metrics = true;
        }
        for (size_t i = 0; i < OPTION_COUNT && pair.value.len > 0; i++) {
            if (bytes_eq_str(pair.key, OPTION_KEYS[i][0]) ||
                bytes_eq_str(pair.key, OPTION_KEYS[i][1])) {
                parts[i] = pair.value;
                exposes_metrics = true;
            }
        }
    }
    struct bytes tag;
    for (list = instance->tags; !exposes_metrics && registry_tag_next(&list, &tag);) {
        exposes_metrics = bytes_eq_str(tag, "metrics");
    }
    return exposes_metrics;
}

/* Returns the node that scrapes `address`: `home` if it is reachable, or else the
 * reachable node with the highest hash of node id and address (rendezvous hashing). When a node is
 * down, only its own targets move. */
static raft_node_id choose_scraper_node(const struct controller_live_nodes *reachable,
                                        uint32_t home, struct bytes address)
{
    const uint64_t hash = crc32c(0, address.data, address.len);
    raft_node_id best = reachable->ids[0];
    for (size_t i = 0; i < reachable->count; i++) {
        const raft_node_id id = reachable->ids[i];
        if (id == home) {
            return id;
        }
        best = hash_u64(hash << 32 | id) > hash_u64(hash << 32 | best) ? id : best;
    }
    return best;
}

/* Unhealthy instances are scraped too, since their metrics matter most. */
static enum err add_instance_target(void *context, const struct registry_instance *registered)
{
    const struct target_search *search = context;
    const struct catalog_ask query = {.audience = CATALOG_FOR_MONITORING};
    struct registry_instance merged = *registered;
    const struct registry_instance *instance = &merged;
    bool is_listed = false;
    TRY(catalog_apply_view(search->txn, &query, &merged, &is_listed));
    char digits[TEXT_U64_MAX];
    struct bytes parts[OPTION_COUNT] = {[OPTION_PATH] = BYTES_LITERAL("/metrics"),
                                        [OPTION_PORT] = text_u64(instance->port, digits),
                                        [OPTION_SCHEME] = BYTES_LITERAL("http")};
    if (!is_listed || !read_scrape_options(instance, parts)) {
        return ERR_OK;
    }
    struct bytes host = {NULL, 0};
    enum err err = catalog_address(search->txn, instance, &host);
    const bool is_v6 = bytes_find(host, ':') < host.len;
    char address[REGISTRY_ADDRESS_MAX + 16];
    (void)snprintf(address, sizeof(address), "%s%.*s%s:%.*s", is_v6 ? "[" : "", BYTES_PRINT(host),
                   is_v6 ? "]" : "", BYTES_PRINT(parts[OPTION_PORT]));
    if (err != ERR_OK) {
        return err;
    }
    const raft_node_id scraper_node =
        choose_scraper_node(search->reachable, instance->node, bytes_of_str(address));
    /* sized so that a truncated URL exceeds URL_FETCH_URL_MAX and is never requested */
    char url[URL_FETCH_URL_MAX + 2];
    (void)snprintf(url, sizeof(url), "%.*s://%s%s%.*s", BYTES_PRINT(parts[OPTION_SCHEME]), address,
                   parts[OPTION_PATH].data[0] == '/' ? "" : "/", BYTES_PRINT(parts[OPTION_PATH]));
    const size_t before = search->to->len;
    struct writer to = writer_of(search->to);
    write_blob(&to, instance->service);
    write_blob(&to, bytes_of_str(address));
    write_blob(&to, bytes_of_str(scraper_node == search->reachable->self ? url : ""));
    write_u32(&to, scraper_node);
    search->to->len = to.err == ERR_OK ? search->to->len : before;
    return to.err;
}

enum err scrape_targets_find(struct table_txn *catalog,
                             const struct controller_live_nodes *reachable, struct buf *to)
{
    struct target_search search = {catalog, reachable, to};
    return registry_definitions(catalog, add_instance_target, &search);
}

bool scrape_target_next(struct reader *from, struct scrape_target *ret_target)
{
    if (reader_left(from) == 0) {
        return false;
    }
    ret_target->job = read_blob(from, reader_left(from));
    ret_target->instance = read_blob(from, reader_left(from));
    ret_target->url = read_blob(from, reader_left(from));
    ret_target->scraper_node = read_u32(from);
    return true;
}
