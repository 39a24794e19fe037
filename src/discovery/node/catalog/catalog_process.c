/* Stores the records of deployed processes, and finds the process that a registration belongs to.
 *
 * A process *claims* each of its host ports and, in a container, each container port at the
 * container's address and name. Machines share some addresses, such as those of loopback and of
 * container bridges, so several claims may fit a registration. The best fit wins. */
#include "catalog/catalog_process.h"

#include "catalog/catalog_priv.h"
#include "catalog/instance.h"
#include "net/net.h"
#include "text/text.h"
#include "text/url.h"

enum {
    PORT_BYTES = 2 * sizeof(uint16_t),
    CLAIM_TAIL = sizeof(uint32_t) + sizeof(uint16_t),
    CLAIM_KEY_MAX = 4 + REGISTRY_ADDRESS_MAX + CLAIM_TAIL
};

/* The parts of a claim's score. Each part outweighs all lower ones. */
enum {
    FITS = 1 << 0,
    FITS_NODE = 1 << 1,
    FITS_SERVICE = 1 << 2,
    FITS_BOTH_NAMES = 1 << 3,
    FITS_AND_RUNS = 1 << 4
};

/* ---- records --------------------------------------------------------------------------------- */

void catalog_process_write_port(struct writer *ports, struct catalog_process_port port)
{
    write_u16(ports, port.host);
    write_u16(ports, port.container);
}

static bool next_port(struct reader *ports, struct catalog_process_port *ret_port)
{
    ret_port->host = read_u16(ports);
    ret_port->container = read_u16(ports);
    return reader_ok(ports);
}

struct bytes catalog_process_key(uint32_t node, uint16_t port, uint8_t dest[CATALOG_KEY_MAX])
{
    char digits[TEXT_U64_MAX];
    const struct catalog_about record_id = {
        .kind = CATALOG_RECORD_PROCESS, .node = node, .id = text_u64(port, digits)};
    return catalog_record_key(&record_id, dest);
}

enum err catalog_process_encode(const struct catalog_process *process, struct buf *to)
{
    struct writer w = writer_of_cleared_buf(to);
    write_u8(&w, (uint8_t)process->visibility);
    write_blob(&w, process->service);
    write_blob(&w, process->id);
    write_blob(&w, process->address);
    write_blob(&w, process->container_address);
    write_blob(&w, process->container_name);
    write_blob(&w, process->machine_names);
    write_raw(&w, process->ports);
    return w.err;
}

static bool is_address_or_empty(struct bytes text)
{
    return text.len == 0 || registry_id_ok(text, REGISTRY_ADDRESS_MAX);
}

/* Decodes a row of TABLE_SOURCES. Records come from other nodes, so a row may be malformed. */
static bool decode_process_row(struct bytes row, struct catalog_stored_process *ret_stored)
{
    struct reader r = reader_of(row);
    struct catalog_process *process = &ret_stored->process;
    ret_stored->has_ended = read_u8(&r) != 0;
    const uint8_t visibility = read_u8(&r);
    process->visibility = (enum catalog_visibility)visibility;
    process->service = read_blob(&r, REGISTRY_NAME_MAX);
    process->id = read_blob(&r, REGISTRY_ID_MAX);
    process->address = read_blob(&r, REGISTRY_ADDRESS_MAX);
    process->container_address = read_blob(&r, REGISTRY_ADDRESS_MAX);
    process->container_name = read_blob(&r, REGISTRY_ADDRESS_MAX);
    process->machine_names = read_blob(&r, row.len);
    process->ports = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && visibility <= CATALOG_VISIBLE_TO_ALL &&
           registry_id_ok(process->id, REGISTRY_ID_MAX) &&
           registry_id_ok(process->address, REGISTRY_ADDRESS_MAX) &&
           is_address_or_empty(process->container_address) &&
           is_address_or_empty(process->container_name) && process->ports.len >= PORT_BYTES;
}

enum err catalog_process_get(struct table_txn *txn, uint32_t node, uint16_t port,
                             struct catalog_stored_process *ret_stored)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct bytes row;
    TRY(table_get(txn, TABLE_SOURCES, catalog_process_key(node, port, key), &row));
    return decode_process_row(row, ret_stored) ? ERR_OK : ERR_NOT_FOUND;
}

/* ---- claims ---------------------------------------------------------------------------------- */

static void write_claim_prefix(struct writer *w, uint16_t port, struct bytes container_host)
{
    write_u8(w, CATALOG_CLAIM);
    write_u16(w, port);
    catalog_write_lowercase(w, container_host);
    write_u8(w, 0);
}

static enum err list_first_port(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    struct writer *ports = context;
    write_raw(ports, bytes_from(key, key.len - sizeof(uint16_t)));
    return ports->err;
}

/* Schedules the registrations of all processes that have a claim with this prefix, because a new
 * claim may fit one of those registrations better. */
static enum err schedule_claimants(struct catalog *c, struct bytes prefix)
{
    struct writer w = writer_of_cleared_buf(&c->key);
    TRY(table_each(c->a.txn, TABLE_PLACES, prefix, list_first_port, &w));
    for (struct reader r = reader_of(buf_bytes(&c->key)); reader_left(&r) > 0;) {
        TRY(catalog_schedule_address(c, read_u16(&r), bytes_of(NULL, 0)));
    }
    return ERR_OK;
}

/* Adds or removes one claim, and schedules the registrations that it may fit. `container_host` is
 * empty for a host port. */
static enum err update_claim(struct catalog *c, struct catalog_process_match claim, uint16_t port,
                             struct bytes container_host, bool is_present)
{
    uint8_t buffer[CLAIM_KEY_MAX];
    uint8_t value[sizeof(uint16_t)];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    write_claim_prefix(&w, port, container_host);
    if (is_present) {
        TRY(schedule_claimants(c, buf_bytes(&key)));
    }
    write_u32(&w, claim.node);
    write_u16(&w, claim.first_port);
    CHECK(w.err == ERR_OK);
    put_u16(value, claim.host_port);
    const enum err err = is_present ? table_put(c->a.txn, TABLE_PLACES, buf_bytes(&key),
                                                bytes_of(value, sizeof(value)))
                                    : table_delete(c->a.txn, TABLE_PLACES, buf_bytes(&key));
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return catalog_schedule_address(c, port, container_host);
}

enum err catalog_process_update_claims(struct catalog *c, const struct catalog_about *record_id,
                                       bool is_present)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct catalog_stored_process stored;
    struct catalog_process_port port;
    struct bytes row;
    const enum err err =
        table_get(c->a.txn, TABLE_SOURCES, catalog_record_key(record_id, key), &row);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    buf_clear(&c->source);
    TRY(buf_append(&c->source, row));
    if (!decode_process_row(buf_bytes(&c->source), &stored)) {
        return ERR_OK;
    }
    c->processes = is_present ? c->processes + 1 : c->processes - 1;
    const struct bytes hosts[] = {stored.process.container_address, stored.process.container_name};
    struct catalog_process_match claim = {.node = record_id->node,
                                          .first_port = get_u16(stored.process.ports.data)};
    for (struct reader ports = reader_of(stored.process.ports); next_port(&ports, &port);) {
        claim.host_port = port.host;
        TRY(update_claim(c, claim, port.host, bytes_of(NULL, 0), is_present));
        for (size_t i = 0; i < COUNT_OF(hosts); i++) {
            if (port.container != 0 && hosts[i].len > 0) {
                TRY(update_claim(c, claim, port.container, hosts[i], is_present));
            }
        }
    }
    return ERR_OK;
}

/* ---- finding a registration's process -------------------------------------------------------- */

/* True if both are the same name, or one is the first label of the other. */
static bool is_same_host_name(struct bytes a, struct bytes b)
{
    const struct bytes shorter = a.len < b.len ? a : b;
    const struct bytes longer = a.len < b.len ? b : a;
    uint64_t number = 0;
    const bool is_label = shorter.len > 0 && text_parse_u64(shorter, &number) != ERR_OK;
    return bytes_eq_nocase(a, b) ||
           (is_label && bytes_eq_nocase(shorter, bytes_of(longer.data, bytes_find(longer, '.'))));
}

static bool is_name_of_machine(const struct catalog_process *process, struct bytes host)
{
    struct reader names = reader_of(process->machine_names);
    bool is_found = is_same_host_name(host, process->address);
    while (!is_found && reader_ok(&names) && reader_left(&names) > 0) {
        is_found = is_same_host_name(host, read_blob(&names, REGISTRY_ADDRESS_MAX));
    }
    return is_found && host.len > 0;
}

bool catalog_process_has_nacos_mark(const struct catalog_process *process)
{
    return is_name_of_machine(process, BYTES_LITERAL(CATALOG_PROCESS_NACOS));
}

bool catalog_process_is_wrong_address(const struct catalog_process *process, struct bytes host,
                                      uint16_t port)
{
    struct reader names = reader_of(process->machine_names);
    struct reader ports = reader_of(process->ports);
    struct catalog_process_port first;
    struct bytes last = {NULL, 0};
    struct net_addr addr;
    while (reader_ok(&names) && reader_left(&names) > 0) {
        last = read_blob(&names, REGISTRY_ADDRESS_MAX);
    }
    return bytes_eq_str(last, CATALOG_PROCESS_BOUND) && next_port(&ports, &first) &&
           first.host == port && net_addr_make(host, 0, &addr) == ERR_OK &&
           !bytes_eq(host, process->address) &&
           (text_is_this_machine(host) || is_name_of_machine(process, host));
}

struct process_search {
    struct table_txn *txn;
    const struct registry_instance *instance;
    struct catalog_host_names names;
    bool is_in_container; /* the claims being visited are those of container ports */
    unsigned best_score;
    struct catalog_process_match best;
};

/* True if the registration names a loopback address, and may have come from the process's machine.
 * Only Consul's registrations record where they came from. */
static bool is_loopback_of_machine(const struct process_search *search, uint32_t node,
                                   const struct catalog_process *process)
{
    struct member member;
    if (!text_is_this_machine(search->names.address)) {
        return false;
    }
    if (search->instance->origin != REGISTRY_ORIGIN_CONSUL || search->instance->node == node) {
        return true;
    }
    return catalog_member(search->txn, search->instance->node, &member) == ERR_OK &&
           (text_is_this_machine(member_host(&member)) ||
            is_name_of_machine(process, member_host(&member)));
}

/* Returns 0 if the registration cannot belong to the process. */
static unsigned score_claim(const struct process_search *search, uint32_t node,
                            const struct catalog_stored_process *stored)
{
    const struct catalog_process *process = &stored->process;
    const struct bytes name = search->names.name;
    const bool fits_address = search->is_in_container ||
                              is_name_of_machine(process, search->names.address) ||
                              is_loopback_of_machine(search, node, process);
    const bool fits_name = search->is_in_container
                               ? bytes_eq_nocase(name, process->container_name)
                               : !text_is_this_machine(name) && is_name_of_machine(process, name);
    if (!fits_address && !fits_name) {
        return 0;
    }
    unsigned score = FITS;
    score += search->instance->node == node ? FITS_NODE : 0;
    score += bytes_eq_nocase(search->instance->service, process->service) ? FITS_SERVICE : 0;
    score += fits_address && fits_name ? FITS_BOTH_NAMES : 0;
    return score + (stored->has_ended ? 0 : FITS_AND_RUNS);
}

static enum err consider_claim(void *context, struct bytes key, struct bytes value)
{
    struct process_search *search = context;
    struct catalog_stored_process stored;
    if (key.len < CLAIM_TAIL || value.len != sizeof(uint16_t)) {
        return ERR_CORRUPT;
    }
    const uint8_t *tail = key.data + key.len - CLAIM_TAIL;
    const struct catalog_process_match claim = {.node = get_u32(tail),
                                                .first_port = get_u16(tail + sizeof(uint32_t)),
                                                .host_port = get_u16(value.data),
                                                .is_in_container = search->is_in_container};
    const enum err err = catalog_process_get(search->txn, claim.node, claim.first_port, &stored);
    const unsigned score = err == ERR_OK ? score_claim(search, claim.node, &stored) : 0;
    if (score > search->best_score) {
        search->best_score = score;
        search->best = claim;
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err consider_claims(struct process_search *search, struct bytes container_host)
{
    uint8_t buffer[CLAIM_KEY_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_claim_prefix(&w, search->instance->port, container_host);
    CHECK(w.err == ERR_OK);
    search->is_in_container = container_host.len > 0;
    return table_each(search->txn, TABLE_PLACES, buf_bytes(&prefix), consider_claim, search);
}

enum err catalog_process_find(struct catalog *c, const struct registry_instance *instance,
                              struct catalog_host_names names,
                              struct catalog_process_match *ret_match)
{
    struct process_search search = {.txn = c->a.txn, .instance = instance, .names = names};
    struct catalog_stored_process stored;
    if (c->processes > 0 && instance->origin == REGISTRY_ORIGIN_FLEET) {
        const enum err err = catalog_process_get(c->a.txn, instance->node, instance->port, &stored);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_OK && bytes_eq(stored.process.id, instance->id)) {
            search.best = (struct catalog_process_match){instance->node, instance->port,
                                                         instance->port, false};
        }
    } else if (c->processes > 0) {
        TRY(consider_claims(&search, bytes_of(NULL, 0)));
        TRY(consider_claims(&search, names.address));
    }
    *ret_match = search.best;
    return ERR_OK;
}

enum err catalog_process_registrations(struct table_txn *txn, uint32_t node, uint16_t port,
                                       registry_instance_fn *visit, void *context)
{
    struct catalog_stored_process stored;
    const enum err err = catalog_process_get(txn, node, port, &stored);
    return err == ERR_OK
               ? catalog_registrations_at(txn, port, stored.process.address, visit, context)
               : err_ignore(err, ERR_NOT_FOUND);
}

enum err catalog_process_uses_nacos(struct table_txn *txn, uint32_t node, uint16_t port,
                                    struct bytes id, bool *ret_uses_nacos)
{
    struct catalog_stored_process stored;
    const enum err err = catalog_process_get(txn, node, port, &stored);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    *ret_uses_nacos = err == ERR_OK && bytes_eq(stored.process.id, id) &&
                      catalog_process_has_nacos_mark(&stored.process);
    return ERR_OK;
}

enum err catalog_process_peers(struct table_txn *txn, const struct registry_instance *instance,
                               registry_instance_fn *visit, void *context)
{
    struct catalog_location location;
    TRY(catalog_location_get(txn, instance->node, instance->id, &location));
    return location.process.node != 0
               ? catalog_process_registrations(txn, location.process.node,
                                               location.process.first_port, visit, context)
               : catalog_doubles(txn, instance, visit, context);
}

enum err catalog_process_id_of(struct table_txn *txn, const struct registry_instance *instance,
                               struct bytes *ret_id)
{
    struct catalog_location location;
    struct catalog_stored_process stored;
    TRY(catalog_location_get(txn, instance->node, instance->id, &location));
    if (location.process.node == 0) {
        return ERR_NOT_FOUND;
    }
    TRY(catalog_process_get(txn, location.process.node, location.process.first_port, &stored));
    *ret_id = stored.process.id;
    return ERR_OK;
}

enum err catalog_process_has_port(struct table_txn *txn, uint32_t node, uint16_t port,
                                  bool *ret_has_port)
{
    uint8_t buffer[CLAIM_KEY_MAX];
    struct buf prefix = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&prefix);
    write_claim_prefix(&w, port, bytes_of(NULL, 0));
    write_u32(&w, node);
    CHECK(w.err == ERR_OK);
    return catalog_has_place_rows(txn, buf_bytes(&prefix), ret_has_port);
}

/* ---- addresses of containers ----------------------------------------------------------------- */

/* Returns 0 if no host port leads to the container's port, which is given in decimal. */
static uint16_t find_host_port(const struct catalog_process *process, struct bytes digits)
{
    struct catalog_process_port port;
    uint64_t container_port = 0;
    if (text_parse_u64(digits, &container_port) != ERR_OK) {
        return 0;
    }
    for (struct reader ports = reader_of(process->ports); next_port(&ports, &port);) {
        if (port.container != 0 && port.container == container_port) {
            return port.host;
        }
    }
    return 0;
}

/* Returns the port at the process's `address` that replaces `host` and a port; 0 if none does. */
static uint16_t find_working_port(const struct catalog_process *process, struct bytes host,
                                  struct bytes digits)
{
    uint64_t port = 0;
    if (bytes_eq_nocase(host, process->container_name) ||
        bytes_eq(host, process->container_address)) {
        return find_host_port(process, digits);
    }
    return text_parse_u64(digits, &port) == ERR_OK && port <= UINT16_MAX &&
                   catalog_process_is_wrong_address(process, host, (uint16_t)port)
               ? (uint16_t)port
               : 0;
}

/* If `*target` names a port of the container, replaces it with a text in `to` that names the host
 * port. `host` is a part of `*target`. */
static enum err redirect_target(const struct catalog_process *process, struct bytes host,
                                struct bytes *target, struct buf *to)
{
    if (host.len == 0) {
        return ERR_OK;
    }
    const struct bytes before = bytes_of(target->data, (size_t)(host.data - target->data));
    const struct bytes after = bytes_from(*target, before.len + host.len);
    const size_t path_at = bytes_find(after, '/');
    const uint16_t host_port =
        path_at > 1 ? find_working_port(process, host, bytes_of(after.data + 1, path_at - 1)) : 0;
    if (host_port == 0) {
        return ERR_OK;
    }
    const bool is_v6 = bytes_find(process->address, ':') < process->address.len;
    buf_clear(to);
    TRY(buf_printf(to, "%.*s%s%.*s%s:%u%.*s", BYTES_PRINT(before), is_v6 ? "[" : "",
                   BYTES_PRINT(process->address), is_v6 ? "]" : "", host_port,
                   BYTES_PRINT(bytes_from(after, path_at))));
    if (to->len <= max_u64(target->len, REGISTRY_ADDRESS_MAX)) {
        *target = buf_bytes(to);
    }
    return ERR_OK;
}

enum err catalog_process_redirect_pair(const struct catalog_process *process,
                                       struct registry_pair *pair, struct buf *to)
{
    struct text_url url;
    if (bytes_eq(pair->key, INSTANCE_META_HEALTH_URL) && text_url_split(pair->value, &url)) {
        return redirect_target(process, text_host_of(url.authority), &pair->value, to);
    }
    const uint16_t host_port = bytes_eq(pair->key, INSTANCE_META_MANAGEMENT_PORT)
                                   ? find_host_port(process, pair->value)
                                   : 0;
    if (host_port != 0) {
        buf_clear(to);
        TRY(buf_printf(to, "%u", host_port));
        pair->value = buf_bytes(to);
    }
    return ERR_OK;
}

enum err catalog_process_redirect_probe(struct catalog *c, const struct registry_instance *instance,
                                        struct registry_check *check)
{
    struct catalog_location location;
    struct catalog_stored_process stored;
    struct bytes *target = check->type == REGISTRY_CHECK_HTTP  ? &check->def.http
                           : check->type == REGISTRY_CHECK_TCP ? &check->def.tcp
                                                               : &check->def.target;
    TRY(catalog_location_get(c->a.txn, instance->node, instance->id, &location));
    if (location.process.node == 0 || target->len == 0) {
        return ERR_OK;
    }
    TRY(catalog_process_get(c->a.txn, location.process.node, location.process.first_port, &stored));
    return redirect_target(&stored.process, registry_probed_host(check), target, &c->record);
}
