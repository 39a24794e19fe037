/* Tree: access lists. See tree.h.
 *
 * Which schemes and ids there are: ZooKeeper programmer's guide, "ZooKeeper access control using
 * ACLs"; what is accepted of each: as ZooKeeper 3.8 does it, with the sasl and x509 schemes on. */
#include "text/text.h"
#include "tree/tree_priv.h"

enum {
    IP_BYTES = 4
};

/* ---- lists ----------------------------------------------------------------------------------- */

enum err tree_acl_add(struct buf *acl, uint32_t perms, const struct tree_id *id)
{
    if (id->scheme.len > TREE_SCHEME_MAX || id->id.len > TREE_ID_MAX) {
        return ERR_TOO_LARGE;
    }
    size_t before = acl->len;
    struct writer w = writer_of(acl);
    write_varint(&w, perms);
    write_blob(&w, id->scheme);
    write_blob(&w, id->id);
    if (w.err != ERR_OK) {
        acl->len = before;
    }
    return w.err;
}

struct bytes tree_acl_open(void)
{
    return BYTES_LITERAL("\x1f\x05world\x06"
                         "anyone");
}

bool tree_acl_next(struct reader *acl, uint32_t *ret_perms, struct tree_id *ret_id)
{
    if (reader_left(acl) == 0) {
        return false;
    }
    uint64_t perms = read_varint(acl);
    struct tree_id id = {.scheme = read_blob(acl, TREE_SCHEME_MAX)};
    id.id = read_blob(acl, TREE_ID_MAX);
    if (!reader_ok(acl) || perms > UINT32_MAX) {
        acl->failed = true;
        acl->at = acl->end;
        return false;
    }
    *ret_perms = (uint32_t)perms;
    *ret_id = id;
    return true;
}

static bool is_anyone(const struct tree_id *id)
{
    return bytes_eq_str(id->scheme, "world") && bytes_eq_str(id->id, "anyone");
}

/* ---- addresses ------------------------------------------------------------------------------- */

/* "10.1.2.3", and behind a "/" how many bits count. Of IPv4 only, as in 3.8. */
static bool parse_ip(struct bytes text, uint32_t *ret_ip, uint32_t *ret_bits)
{
    uint64_t number = 0;
    size_t slash = bytes_find(text, '/');
    *ret_bits = 8 * IP_BYTES;
    if (slash < text.len) {
        if (text_parse_u64(bytes_from(text, slash + 1), &number) != ERR_OK ||
            number > 8 * IP_BYTES) {
            return false;
        }
        *ret_bits = (uint32_t)number;
    }
    struct bytes rest = bytes_of(text.data, slash);
    uint32_t ip = 0;
    for (size_t i = 0; i < IP_BYTES; i++) {
        size_t end = i + 1 < IP_BYTES ? bytes_find(rest, '.') : rest.len;
        if (text_parse_u64(bytes_of(rest.data, end), &number) != ERR_OK || number > 255 ||
            (i + 1 < IP_BYTES && end == rest.len)) {
            return false;
        }
        ip = ip << 8 | (uint32_t)number;
        rest = end < rest.len ? bytes_from(rest, end + 1) : (struct bytes){NULL, 0};
    }
    *ret_ip = ip;
    return true;
}

static bool ip_matches(struct bytes client, struct bytes meant)
{
    uint32_t bits = 0;
    uint32_t ip = 0;
    uint32_t net = 0;
    uint32_t net_bits = 0;
    if (!parse_ip(client, &ip, &bits) || !parse_ip(meant, &net, &net_bits)) {
        return false;
    }
    return net_bits == 0 || (ip ^ net) >> (8 * IP_BYTES - net_bits) == 0;
}

/* ---- judging --------------------------------------------------------------------------------- */

static bool id_matches(const struct tree_id *client, const struct tree_id *meant)
{
    if (!bytes_eq(client->scheme, meant->scheme)) {
        return false;
    }
    return bytes_eq_str(meant->scheme, "ip") ? ip_matches(client->id, meant->id)
                                             : bytes_eq(client->id, meant->id);
}

static bool is_meant(const struct tree_client *client, const struct tree_id *meant)
{
    for (uint32_t i = 0; i < client->id_count; i++) {
        if (id_matches(&client->ids[i], meant)) {
            return true;
        }
    }
    return false;
}

bool tree_may(struct bytes acl, const struct tree_client *client, uint32_t perms)
{
    if (acl.len == 0) {
        return true;
    }
    struct reader r = reader_of(acl);
    uint32_t given = 0;
    struct tree_id id;
    while (tree_acl_next(&r, &given, &id)) {
        if ((given & perms) != 0 && (is_anyone(&id) || is_meant(client, &id))) {
            return true;
        }
    }
    for (uint32_t i = 0; i < client->id_count; i++) {
        if (bytes_eq_str(client->ids[i].scheme, "super")) {
            return true;
        }
    }
    return false;
}

/* ---- storing --------------------------------------------------------------------------------- */

/* "user:hash": two parts, of which only the first may be empty. */
static bool digest_may_be(struct bytes id)
{
    while (id.len > 0 && id.data[id.len - 1] == ':') {
        id.len--;
    }
    size_t colon = bytes_find(id, ':');
    return colon < id.len && bytes_find(bytes_from(id, colon + 1), ':') == id.len - colon - 1;
}

static bool id_may_be(const struct tree_id *id)
{
    uint32_t ip = 0;
    uint32_t bits = 0;
    if (bytes_eq_str(id->scheme, "digest")) {
        return digest_may_be(id->id);
    }
    if (bytes_eq_str(id->scheme, "ip")) {
        return parse_ip(id->id, &ip, &bits);
    }
    if (bytes_eq_str(id->scheme, "x509")) {
        return bytes_find(id->id, '=') < id->id.len; /* a distinguished name */
    }
    return bytes_eq_str(id->scheme, "sasl") || is_anyone(id);
}

/* Adds it unless it is there. ERR_FULL: "auth" may stand for many ids, and each is compared with
 * all others. */
static enum err add_once(struct buf *to, uint32_t perms, const struct tree_id *id)
{
    struct reader r = reader_of(buf_bytes(to));
    uint32_t there = 0;
    uint32_t count = 0;
    struct tree_id other;
    for (; tree_acl_next(&r, &there, &other); count++) {
        if (there == perms && bytes_eq(other.scheme, id->scheme) && bytes_eq(other.id, id->id)) {
            return ERR_OK;
        }
    }
    return count < TREE_ACLS_MAX ? tree_acl_add(to, perms, id) : ERR_FULL;
}

/* Those of the client's ids that were proved. */
static enum err add_own(struct buf *to, uint32_t perms, const struct tree_client *client,
                        bool *ret_any)
{
    enum err err = ERR_OK;
    *ret_any = false;
    for (uint32_t i = 0; i < client->id_count && err == ERR_OK; i++) {
        const struct tree_id *id = &client->ids[i];
        if (bytes_eq_str(id->scheme, "digest") || bytes_eq_str(id->scheme, "sasl") ||
            bytes_eq_str(id->scheme, "x509")) {
            *ret_any = true;
            err = add_once(to, perms, id);
        }
    }
    return err;
}

enum err acl_to_store(struct bytes given, const struct tree_client *client, struct buf *to,
                      bool *ret_good)
{
    buf_clear(to);
    *ret_good = true;
    if (bytes_eq(given, tree_acl_open())) {
        return ERR_OK;
    }
    struct reader r = reader_of(given);
    uint32_t perms = 0;
    uint32_t count = 0;
    struct tree_id id;
    enum err err = ERR_OK;
    while (*ret_good && err == ERR_OK && tree_acl_next(&r, &perms, &id)) {
        if (bytes_eq_str(id.scheme, "auth")) {
            err = add_own(to, perms, client, ret_good);
        } else {
            *ret_good = id_may_be(&id);
            err = *ret_good ? add_once(to, perms, &id) : ERR_OK;
        }
        *ret_good = *ret_good && ++count <= TREE_ACLS_MAX;
    }
    if (err == ERR_FULL) { /* many lists of the client's own ids */
        *ret_good = false;
        err = ERR_OK;
    }
    *ret_good = *ret_good && reader_ok(&r) && count > 0;
    if (bytes_eq(buf_bytes(to), tree_acl_open())) {
        buf_clear(to);
    }
    return err;
}

bool tree_acl_is_too_large(struct bytes given, const struct tree_client *client)
{
    struct buf stored;
    bool is_valid = false;
    buf_init(&stored, TREE_ACL_BYTES_MAX + 2 * TREE_ID_MAX); /* one more entry always fits */
    const bool is_too_large = acl_to_store(given, client, &stored, &is_valid) == ERR_OK &&
                              stored.len > TREE_ACL_BYTES_MAX;
    buf_done(&stored);
    return is_too_large;
}
