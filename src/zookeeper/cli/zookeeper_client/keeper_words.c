/* Errors, events and access lists as people read and write them. */
#include "zookeeper_client/keeper.h"

static const struct {
    int32_t error;
    const char *text;
} ERRORS[] = {
    {JUTE_SYSTEM_ERROR, "internal server error"},
    {JUTE_RUNTIME_INCONSISTENCY, "another operation in the same request failed"},
    {JUTE_MARSHALLING_ERROR, "the server could not parse the request"},
    {JUTE_UNIMPLEMENTED, "the server does not support this operation"},
    {JUTE_BAD_ARGUMENTS, "the path or another argument is not valid"},
    {JUTE_NO_NODE, "znode not found"},
    {JUTE_NO_AUTH, "permission denied by the znode's ACL or by the token (use FLOTILLA_TOKEN or "
                   "--token-file FILE; --auth USER:PASSWORD, or any:TOKEN)"},
    {JUTE_BAD_VERSION, "the znode's version does not match"},
    {JUTE_NO_CHILDREN_FOR_EPHEMERALS, "an ephemeral znode cannot have children"},
    {JUTE_NODE_EXISTS, "the znode already exists"},
    {JUTE_NOT_EMPTY, "the znode has children (use -r to delete them too)"},
    {JUTE_SESSION_EXPIRED, "the session has expired"},
    {JUTE_INVALID_ACL, "invalid ACL"},
    {JUTE_AUTH_FAILED, "authentication failed"},
    {JUTE_SESSION_MOVED, "the session has moved to another connection"},
    {JUTE_QUOTA_EXCEEDED, "quota exceeded, disks nearly full, or state size limit reached"},
};

const char *keeper_error_text(int32_t error)
{
    for (size_t i = 0; i < sizeof(ERRORS) / sizeof(ERRORS[0]); i++) {
        if (ERRORS[i].error == error) {
            return ERRORS[i].text;
        }
    }
    return "rejected by the server";
}

const char *keeper_event_text(int32_t event)
{
    switch (event) {
    case JUTE_EVENT_CREATED:
        return "created";
    case JUTE_EVENT_DELETED:
        return "deleted";
    case JUTE_EVENT_DATA_CHANGED:
        return "changed";
    case JUTE_EVENT_CHILDREN_CHANGED:
        return "children";
    default:
        return "other";
    }
}

/* ---- access lists ---------------------------------------------------------------------------- */

/* A letter's place is its bit, from the highest. */
static const char LETTERS[] = "adcwr";

const char *keeper_perms_text(int32_t perms, char dest[8])
{
    static const char ORDER[] = "cdrwa";
    size_t len = 0;
    for (size_t i = 0; ORDER[i] != '\0'; i++) {
        size_t place = (size_t)(strchr(LETTERS, ORDER[i]) - LETTERS);
        if ((perms & (16 >> place)) != 0) {
            dest[len++] = ORDER[i];
        }
    }
    dest[len] = '\0';
    return dest;
}

/* 0: a letter that is none, or there are none. */
static int32_t parse_perms(struct bytes text)
{
    int32_t perms = 0;
    for (size_t i = 0; i < text.len; i++) {
        const char *at = text.data[i] == '\0' ? NULL : strchr(LETTERS, text.data[i]);
        if (at == NULL) {
            return 0;
        }
        perms |= 16 >> (at - LETTERS);
    }
    return perms;
}

static size_t find_last(struct bytes text, uint8_t byte)
{
    size_t at = text.len;
    while (at > 0 && text.data[at - 1] != byte) {
        at--;
    }
    return at == 0 ? text.len : at - 1;
}

enum err keeper_acl_parse(const char *text, struct buf *to, uint32_t *ret_count,
                          struct err_note *note)
{
    struct writer w = writer_of(to);
    struct bytes rest = bytes_of_str(text);
    uint32_t count = 0;
    while (rest.len > 0) {
        struct bytes entry = bytes_of(rest.data, bytes_find(rest, ','));
        size_t first = bytes_find(entry, ':');
        size_t last = find_last(entry, ':');
        int32_t perms = last == entry.len ? 0 : parse_perms(bytes_from(entry, last + 1));
        if (first >= last || perms == 0) {
            return err_note_set(
                note, ERR_BAD_INPUT,
                "invalid ACL \"%.*s\": expected a form such as world:anyone:cdrwa or "
                "digest:USER:HASH:rw (c create, d delete, r read, w write, a admin)",
                BYTES_PRINT(entry));
        }
        jute_write_int(&w, perms);
        jute_write_buffer(&w, bytes_of(entry.data, first));
        jute_write_buffer(&w, bytes_of(entry.data + first + 1, last - first - 1));
        count++;
        rest = bytes_from(rest, entry.len == rest.len ? entry.len : entry.len + 1);
    }
    if (count == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the ACL must not be empty");
    }
    *ret_count = count;
    return w.err;
}
