/* Builds the keys of Nacos's documents, and derives their types and MD5 hashes. */
#include "nacos_document/nacos_document.h"

#include "shared_config/shared_config.h"
#include "text/text.h"

#include <openssl/evp.h>

enum {
    MD5_BYTES = 16,
    NAME_SHOWN_MAX = 80
};

/* The position in this table is stored in the keys' flags, and must not change. */
static const char *const TYPES[] = {NULL,   "text", "properties", "yaml",
                                    "json", "xml",  "html",       "toml"};

/* ---- keys ------------------------------------------------------------------------------------ */

static enum err check_name(const char *what, struct bytes name, bool allows_slash,
                           struct err_note *note)
{
    if (name.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the %s is missing", what);
    }
    for (struct bytes rest = name; rest.len > 0; rest = bytes_from(rest, text_shown_len(rest))) {
        if (text_shown_len(rest) == 0) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "the %s has a control character or is not UTF-8", what);
        }
    }
    if (!allows_slash && bytes_find(name, '/') < name.len) {
        return err_note_set(note, ERR_BAD_INPUT, "the %s \"%.*s\" must not contain a slash", what,
                            BYTES_PRINT(text_truncate(name, NAME_SHOWN_MAX)));
    }
    return ERR_OK;
}

static enum err append_segment(struct buf *to, struct bytes name, const char *end,
                               struct err_note *note)
{
    if (buf_append(to, name) != ERR_OK || buf_append(to, bytes_of_str(end)) != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the namespace, group and dataId exceed the %d bytes of a key",
                            KV_KEY_MAX);
    }
    return ERR_OK;
}

enum err nacos_document_folder(struct bytes project, struct bytes tenant, struct buf *to,
                               struct err_note *note)
{
    const size_t slash = bytes_find(tenant, '/');
    if (slash < tenant.len) {
        project = bytes_of(tenant.data, slash);
        tenant = bytes_from(tenant, slash + 1);
        TRY(check_name("project before the namespace's slash", project, false, note));
    }
    tenant = tenant.len > 0 ? tenant : BYTES_LITERAL("public");
    TRY(check_name("namespace", tenant, false, note));
    TRY(append_segment(to, project, project.len > 0 ? "/" : "", note));
    /* The keys that always belong to a project begin with its label, which has "-" for "_". */
    for (size_t i = 0; i < to->len; i++) {
        to->data[i] = to->data[i] == '_' ? '-' : to->data[i];
    }
    TRY(append_segment(to, BYTES_LITERAL(SHARED_CONFIG_DOCUMENTS), "", note));
    if (shared_config_document_root_len(buf_bytes(to)) == 0) {
        return err_note_set(note, ERR_TOO_LARGE, "the project's name is too long");
    }
    return append_segment(to, tenant, "/", note);
}

enum err nacos_document_key(struct bytes project, const struct nacos_document_name *name,
                            struct buf *to, struct err_note *note)
{
    TRY(check_name("dataId", name->data_id, true, note));
    TRY(check_name("group", name->group, false, note));
    TRY(nacos_document_folder(project, name->tenant, to, note));
    TRY(append_segment(to, name->group, "/", note));
    return append_segment(to, name->data_id, "", note);
}

/* Source: MD5Util.getClientMd5Map in Nacos. */
enum err nacos_document_next_polled(struct bytes *list, struct nacos_document_name *ret_name,
                                    struct bytes *ret_md5)
{
    struct bytes fields[4] = {{NULL, 0}};
    size_t count = 0;
    const size_t end = bytes_find(*list, 1);
    for (size_t at = 0; at <= end; at += fields[count++].len + 1) {
        if (end == list->len || count == COUNT_OF(fields)) {
            return ERR_BAD_INPUT;
        }
        fields[count] = bytes_of(list->data + at, end - at);
        fields[count].len = bytes_find(fields[count], 2);
    }
    if (count < 3) {
        return ERR_BAD_INPUT;
    }
    *ret_name = (struct nacos_document_name){fields[3], fields[1], fields[0]};
    *ret_md5 = fields[2];
    *list = bytes_from(*list, end + 1);
    return ERR_OK;
}

/* ---- types ----------------------------------------------------------------------------------- */

/* Returns the type's position in TYPES, or 0. */
static uint64_t find_type(struct bytes name)
{
    name = bytes_eq_nocase(name, BYTES_LITERAL("yml")) ? BYTES_LITERAL("yaml") : name;
    for (size_t i = 1; i < COUNT_OF(TYPES); i++) {
        if (bytes_eq_nocase(name, bytes_of_str(TYPES[i]))) {
            return i;
        }
    }
    return 0;
}

static uint64_t type_of_extension(struct bytes key)
{
    size_t start = key.len;
    while (start > 0 && key.data[start - 1] != '.') {
        start--;
    }
    return max_u64(find_type(bytes_from(key, start)), 1);
}

const char *nacos_document_type(struct bytes key, uint64_t flags)
{
    return TYPES[flags > 0 && flags < COUNT_OF(TYPES) ? flags : type_of_extension(key)];
}

bool nacos_document_flags(struct bytes key, struct bytes type, uint64_t *ret_flags)
{
    const uint64_t found = find_type(type);
    if (found > 0) {
        *ret_flags = found == type_of_extension(key) ? 0 : found;
    }
    return found > 0;
}

/* ---- content --------------------------------------------------------------------------------- */

enum err nacos_document_md5(struct bytes content, char dest[NACOS_MD5_TEXT])
{
    uint8_t hash[MD5_BYTES];
    if (EVP_Digest(content.data, content.len, hash, NULL, EVP_md5(), NULL) != 1) {
        return ERR_UNSUPPORTED;
    }
    text_hex64(get_u64_be(hash), dest);
    text_hex64(get_u64_be(hash + MD5_BYTES / 2), dest + MD5_BYTES);
    return ERR_OK;
}
