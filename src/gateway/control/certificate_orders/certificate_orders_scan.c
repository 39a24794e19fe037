/* Finds the hosts whose certificates are due, and the rows that are obsolete. Runs on a worker
 * thread, because there may be thousands of routes. */
#include "certificate_orders/certificate_orders_priv.h"

#include "clk/clk_now.h"
#include "secret_box/secret_box.h"
#include "traffic/traffic_table.h"

#include <stdlib.h>

enum {
    POLICY_ARENA_MAX = 64 * SHAPE_BYTES_MAX,
    HOSTS_MAX = TRAFFIC_ROUTES_MAX * ROUTE_MATCH_MAX * 2 /* deployed services have routes, too */
};

/* The state of one pass over the tables. */
struct pass {
    struct orders_scan *scan;
    struct table_txn *txn;
    struct buf hosts; /* sorted array of struct bytes: the hosts that need a certificate */
    size_t rows;
};

/* Copies the text into the scan's arena, and adds a zero byte. */
static struct bytes keep(struct orders_scan *scan, struct bytes text)
{
    uint8_t *copy = arena_alloc(&scan->arena, text.len + 1);
    CHECK(copy != NULL); /* the arena has room for all texts of a scan at their maximum sizes */
    bytes_copy(copy, text);
    copy[text.len] = 0;
    return bytes_of(copy, text.len);
}

/* Decrypts a row's key. If `ret_key` is NULL, only checks that this is possible. */
static enum err open_key(struct orders_scan *scan, const struct certificate *row,
                         struct acme_key **ret_key)
{
    struct buf pem;
    buf_init(&pem, CERTIFICATE_KEY_MAX);
    enum err err = certificate_keys_open(scan->keys, row, &pem);
    if (err == ERR_OK && ret_key != NULL) {
        err = acme_key_read(buf_bytes(&pem), ret_key);
    }
    secret_box_wipe(&pem);
    return err;
}

/* ---- settings -------------------------------------------------------------------------------- */

static enum err read_section(struct orders_scan *scan, struct table_txn *txn)
{
    struct traffic_row row;
    struct arena arena;
    struct policy policy = policy_default();
    const char *fault = NULL;
    enum err err = traffic_get(txn, TABLE_POLICIES, BYTES_LITERAL("*"), &row);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    arena_init(&arena, 4096, POLICY_ARENA_MAX);
    err = policy_load(row.fields, &arena, &policy, &fault);
    if (err == ERR_OK && policy_acme_directory(&policy).len > 0) {
        scan->settings.directory = keep(scan, policy_acme_directory(&policy));
        scan->settings.email = keep(scan, policy.certificates.email);
        scan->settings.ca_pem = keep(scan, policy.certificates.ca_pem);
    }
    arena_done(&arena);
    return err;
}

static enum err read_settings(struct orders_scan *scan, struct table_txn *txn)
{
    struct orders_settings *settings = &scan->settings;
    struct certificate account;
    TRY(read_section(scan, txn));
    enum err err = certificate_get(txn, CERTIFICATE_ACCOUNT, &account);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK) {
        settings->thumbprint = keep(scan, account.chain);
        (void)open_key(scan, &account, &scan->account_key); /* an unusable key is replaced */
    }
    const struct bytes parts[] = {settings->directory, settings->email, settings->ca_pem,
                                  settings->thumbprint};
    uint64_t hash = 0;
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        hash = hash_bytes((struct hash_seed){hash, i}, parts[i]);
    }
    scan->settings_changed = hash != scan->settings_hash;
    if (scan->settings_changed && scan->settings_hash != 0) {
        scan->settings_ms = scan->now.cluster_ms;
    }
    scan->settings_hash = hash;
    return ERR_OK;
}

/* ---- hosts ----------------------------------------------------------------------------------- */

static int compare_hosts(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

static size_t host_count(const struct pass *pass)
{
    return pass->hosts.len / sizeof(struct bytes);
}

static enum err collect_hosts(struct pass *pass, const struct traffic_table *table)
{
    bool is_public_ca = renewal_is_public_ca(pass->scan->settings.directory);
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct traffic_rule *rule = traffic_table_rule(table, i);
        for (size_t j = 0; j < rule->route.match.count; j++) {
            const struct bytes *host = &rule->places[j].host;
            bool is_manual = false;
            if (renewal_can_issue(*host, is_public_ca)) {
                TRY(certificate_is_manual(pass->txn, *host, &is_manual));
                TRY(buf_append(&pass->hosts, bytes_of(host, is_manual ? 0 : sizeof(*host))));
            }
        }
    }
    if (host_count(pass) > 0) {
        qsort(pass->hosts.data, host_count(pass), sizeof(struct bytes), compare_hosts);
    }
    return ERR_OK;
}

static enum err note_obsolete(void *context, const struct certificate *row)
{
    struct pass *pass = context;
    struct orders_scan *scan = pass->scan;
    pass->rows++;
    if (row->origin == CERTIFICATE_MANUAL ||
        (host_count(pass) > 0 && bsearch(&row->name, pass->hosts.data, host_count(pass),
                                         sizeof(struct bytes), compare_hosts) != NULL)) {
        return ERR_OK;
    }
    clk_ms removal_ms = renewal_removal_ms(row, scan->now);
    if (removal_ms > scan->now.cluster_ms) {
        scan->next_ms = min_u64(scan->next_ms, removal_ms);
    } else if (scan->obsolete.len == 0) {
        scan->obsolete = keep(scan, row->name);
    }
    return ERR_OK;
}

/* Inserts the row into the sorted list of due hosts, which drops its last entry when it is full. */
static void insert_due(struct orders_scan *scan, const struct certificate *row)
{
    size_t at = scan->due_count;
    scan->due_count = min_u64(at + 1, ORDERS_DUE_MAX);
    for (; at > 0 && scan->due[at - 1].next_try_ms > row->next_try_ms; at--) {
        if (at < ORDERS_DUE_MAX) {
            scan->due[at] = scan->due[at - 1];
        }
    }
    if (at < ORDERS_DUE_MAX) {
        scan->due[at] = *row;
    }
}

static enum err note_due(struct pass *pass, struct bytes host)
{
    struct orders_scan *scan = pass->scan;
    struct certificate row = {.name = host};
    enum err err = certificate_get(pass->txn, host, &row);
    if (err == ERR_NOT_FOUND && pass->rows >= CERTIFICATE_ROWS_MAX) {
        scan->excess = scan->excess.len == 0 ? keep(scan, host) : scan->excess;
        return ERR_OK;
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    bool is_usable = row.chain.len > 0 && bytes_eq(row.directory, scan->settings.directory) &&
                     open_key(scan, &row, NULL) == ERR_OK;
    clk_ms due_ms = renewal_due_ms(&row, is_usable, scan->settings_ms);
    if (due_ms > scan->now.cluster_ms) {
        scan->next_ms = min_u64(scan->next_ms, due_ms);
    } else {
        insert_due(scan, &row);
    }
    return ERR_OK;
}

static enum err find_work(struct pass *pass)
{
    struct orders_scan *scan = pass->scan;
    const struct bytes *hosts = (const void *)pass->hosts.data;
    TRY(certificate_each(pass->txn, note_obsolete, pass));
    for (size_t i = 0; i < host_count(pass); i++) {
        if (i == 0 || !bytes_eq(hosts[i], hosts[i - 1])) {
            TRY(note_due(pass, hosts[i]));
        }
    }
    for (struct certificate *row = scan->due; row < scan->due + scan->due_count; row++) {
        *row = (struct certificate){.name = keep(scan, row->name),
                                    .next_try_ms = row->next_try_ms,
                                    .failures = row->failures,
                                    .reason = keep(scan, row->reason),
                                    .error = keep(scan, row->error)};
    }
    return ERR_OK;
}

void orders_scan_run(struct node_look *look, struct table_txn *txn)
{
    struct orders_scan *scan = CONTAINER_OF(look, struct orders_scan, look);
    struct pass pass = {.scan = scan, .txn = txn};
    struct traffic_table *table = NULL;
    arena_reset(&scan->arena);
    acme_key_free(scan->account_key);
    scan->account_key = NULL;
    scan->now = (struct renewal_clocks){clk_cluster_ms(), clk_wall_ms()};
    scan->settings = (struct orders_settings){0};
    scan->settings_changed = false;
    scan->due_count = 0;
    scan->obsolete = scan->excess = bytes_of(NULL, 0);
    scan->next_ms = UINT64_MAX;
    buf_init(&pass.hosts, HOSTS_MAX * sizeof(struct bytes));
    enum err err = read_settings(scan, txn);
    if (err == ERR_OK && scan->settings.directory.len > 0) {
        err = traffic_table_build(txn, &table);
        err = err == ERR_OK ? collect_hosts(&pass, table) : err;
    }
    scan->err = err == ERR_OK ? find_work(&pass) : err;
    buf_done(&pass.hosts);
    traffic_table_free(table);
}
