/* Loads the stored certificates from the same snapshot as the routes. A chain that has not changed
 * is shared with the previous table, so a change of routes decrypts and parses nothing. */
#include "gateway/gateway_certificates.h"

#include "certificate_keys/certificate_keys.h"
#include "clk/clk_now.h"
#include "log/log.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "renewal/renewal.h"
#include "routing/https.h"
#include "secret_box/secret_box.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

#include <stdio.h>

/* A key becomes readable without a change of its row when the node gets the right cluster
 * secret. */
#define RETRY_UNUSABLE  CLK_S(5)
#define CHECK_EXPIRY_MS (UINT64_C(3600) * 1000)

struct tls_host_table_builder {
    struct gateway_certificates *all;
    const struct gateway_tls_hosts *before;
    struct gateway_tls_hosts *hosts;
    bool has_account; /* ACME is enabled, and the account's key exists */
};

/* ---- loading --------------------------------------------------------------------------------- */

static enum err load_tls_identity(struct certificate_key_encryptor *keys,
                                  const struct certificate *row, struct tls_identity **ret_identity,
                                  struct err_note *note)
{
    struct buf pem;
    buf_init(&pem, CERTIFICATE_KEY_MAX);
    enum err err = certificate_keys_decrypt(keys, row, &pem);
    if (err == ERR_OK) {
        err = tls_identity_parse(row->chain, buf_bytes(&pem), ret_identity, note);
    } else {
        const char *fault = certificate_keys_reencrypt_reason(keys, row);
        (void)err_note_set(note, err, "%s", fault != NULL ? fault : "its private key is corrupt");
    }
    secret_box_wipe_plaintext(&pem);
    return err;
}

/* Rows arrive in the order of their names, so all nodes choose the same default certificate. The
 * choice is repeated when a certificate expires. */
static void consider_as_default(const struct tls_host_table_builder *build,
                                const struct gateway_tls_host *host)
{
    const struct gateway_tls_host *first = build->hosts->first;
    const clk_ms now_ms = clk_wall_ms();
    if (host->identity != NULL && (first == NULL || (first->state == CERTIFICATE_EXPIRED &&
                                                     host->state != CERTIFICATE_EXPIRED))) {
        build->hosts->first = host;
    }
    if (host->state != CERTIFICATE_EXPIRED) {
        const clk_ms left_ms = host->not_after_ms - min_u64(host->not_after_ms, now_ms);
        build->all->again_in =
            min_u64(build->all->again_in, CLK_MS(min_u64(left_ms + 1, CHECK_EXPIRY_MS)));
    }
}

static enum err add_certificate(void *context, const struct certificate *row)
{
    const struct tls_host_table_builder *build = context;
    const struct gateway_tls_host *old = gateway_hosts_find(build->before, row->name);
    struct gateway_tls_host *host = gateway_hosts_find_or_add(build->hosts, row->name);
    struct err_note note = {{0}};
    host->failures = certificate_failed_order_count(row);
    host->is_ordered = row->failures > 0 && row->name.data[0] != '*' && build->has_account;
    if (row->chain.len == 0) {
        return ERR_OK;
    }
    host->chain_hash = hash_bytes((struct hash_seed){0}, row->chain);
    host->not_after_ms = row->not_after_ms;
    host->is_manual = row->origin == CERTIFICATE_MANUAL;
    host->state = (uint8_t)certificate_state(row, clk_wall_ms());
    const bool is_known = old != NULL && old->chain_hash == host->chain_hash;
    if (is_known && old->identity != NULL) {
        host->identity = tls_identity_ref(old->identity);
    } else if (load_tls_identity(build->all->keys, row, &host->identity, &note) != ERR_OK) {
        build->all->again_in = min_u64(build->all->again_in, RETRY_UNUSABLE);
        if (!is_known) {
            log_event(LOG_CERTIFICATE_UNUSABLE, "name=%s detail=%s", host->name, note.text);
        }
    }
    if (host->state >= CERTIFICATE_EXPIRING && !(is_known && old->state == host->state)) {
        char date[25];
        text_utc(row->not_after_ms, date);
        log_event(LOG_CERTIFICATE_EXPIRING, "name=%s not_after=%s", host->name, date);
    }
    consider_as_default(build, host);
    return ERR_OK;
}

static bool has_manual_certificate(const struct gateway_tls_hosts *hosts, struct bytes name)
{
    const struct gateway_tls_host *host = gateway_hosts_find(hosts, name);
    return host != NULL && host->is_manual;
}

/* Marks the hosts whose challenges the gateway responds to, besides those with an unfinished order.
 * The challenges of other hosts go to the routes, where another ACME client may be waiting for
 * them. */
static void mark_acme_hosts(struct gateway_tls_hosts *hosts, const struct traffic_table *traffic,
                            bool is_public_ca)
{
    uint8_t wildcard_text[CERTIFICATE_NAME_MAX];
    for (uint32_t i = 0; i < traffic_table_rules(traffic); i++) {
        const struct traffic_rule *rule = traffic_table_rule(traffic, i);
        for (uint32_t j = 0; j < rule->route.match.count; j++) {
            const struct bytes name = rule->places[j].host;
            if (renewal_is_issuable_host_name(name, is_public_ca) && name.data[0] != '*' &&
                renewal_route_needs_certificate(&rule->route, name) &&
                !has_manual_certificate(hosts, name) &&
                !has_manual_certificate(hosts, certificate_wildcard_of(name, wildcard_text))) {
                gateway_hosts_find_or_add(hosts, name)->is_ordered = true;
            }
        }
    }
}

enum err gateway_certificates_build(struct gateway_certificates *all, struct table_txn *txn,
                                    const struct traffic_table *traffic,
                                    struct gateway_tls_hosts **ret_hosts)
{
    const struct policy *policy = &traffic_table_others(traffic)->policy;
    struct certificate account = {0};
    TRY(err_ignore(certificate_get(txn, CERTIFICATE_ACCOUNT, &account), ERR_NOT_FOUND));
    struct gateway_tls_hosts *hosts = mem_alloc(sizeof(*hosts));
    struct tls_host_table_builder build = {
        all, all->newest != NULL ? all->newest->hosts : NULL, hosts,
        account.chain.len > 0 && policy_acme_directory(policy).len > 0};
    hosts->https_port = policy->certificates.redirect ? all->https_port : 0;
    all->again_in = CLK_MS(CHECK_EXPIRY_MS);
    const enum err err = certificate_each(txn, add_certificate, &build);
    hosts->configured_default =
        gateway_hosts_select_certificate(hosts, policy->certificates.default_name);
    if (build.has_account) {
        bytes_copy(hosts->thumbprint, account.chain);
        mark_acme_hosts(hosts, traffic, renewal_is_lets_encrypt(policy_acme_directory(policy)));
    }
    if (err != ERR_OK || hosts->map.count == 0) {
        gateway_hosts_free(hosts);
        hosts = NULL;
        all->again_in = 0;
    }
    *ret_hosts = hosts;
    return err;
}

void gateway_certificates_keep(struct gateway_certificates *all, struct gateway_table *table)
{
    mutex_lock(&all->lock);
    struct gateway_table *old = all->newest;
    all->newest = table;
    mutex_unlock(&all->lock);
    gateway_table_unref(old);
}

/* ---- metrics --------------------------------------------------------------------------------- */

static enum err print_gauge_per_certificate(const struct gateway_tls_hosts *hosts,
                                            enum metric_id id, struct buf *to)
{
    char labels[CERTIFICATE_NAME_MAX + sizeof("name=\"\"")];
    struct metric_gauge gauge;
    struct metric_entry entry = metric_of(id);
    entry.labels = labels;
    entry.metric = &gauge;
    TRY(metrics_print_head(&entry, to));
    MAP_FOREACH (node, &hosts->map) {
        const struct gateway_tls_host *host = CONTAINER_OF(node, struct gateway_tls_host, by_name);
        const bool is_expiry = id == METRIC_GW_CERTIFICATE_EXPIRY;
        if (is_expiry ? host->not_after_ms > 0 : !host->is_manual || host->failures > 0) {
            (void)snprintf(labels, sizeof(labels), "name=\"%s\"", host->name);
            atomic_init(&gauge.value,
                        is_expiry ? (int64_t)(host->not_after_ms / 1000) : host->failures);
            TRY(metrics_print_entry(&entry, to));
        }
    }
    return ERR_OK;
}

static enum err print_certificate_metrics(struct metrics_source *source, struct buf *to)
{
    struct gateway_certificates *all = CONTAINER_OF(source, struct gateway_certificates, source);
    enum err err = ERR_OK;
    mutex_lock(&all->lock);
    const struct gateway_tls_hosts *hosts = all->newest != NULL ? all->newest->hosts : NULL;
    if (hosts != NULL) {
        err = print_gauge_per_certificate(hosts, METRIC_GW_CERTIFICATE_EXPIRY, to);
        if (err == ERR_OK) {
            err = print_gauge_per_certificate(hosts, METRIC_GW_CERTIFICATE_FAILURES, to);
        }
    }
    mutex_unlock(&all->lock);
    return err;
}

void gateway_certificates_init(struct gateway_certificates *all,
                               struct certificate_key_encryptor *keys, uint16_t https_port)
{
    *all = (struct gateway_certificates){.keys = keys,
                                         .https_port = https_port,
                                         .source.print = print_certificate_metrics,
                                         .lock = PTHREAD_MUTEX_INITIALIZER};
}
