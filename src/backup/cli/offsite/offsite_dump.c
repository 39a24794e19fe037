/* Runs a service's backup commands so that every stage of a pipeline counts, and recognizes dumps
 * without data. */
#include "offsite/offsite.h"

#include "file/file.h"

enum {
    DUMP_HEAD_BYTES = 512 /* a compressed stream without data is shorter */
};

/* The first bytes of a dump, which have been read before restic starts. */
struct dump_head {
    struct offsite_filter filter;
    struct offsite_command_context *o;
    const char *label;
    size_t len;
    uint8_t data[DUMP_HEAD_BYTES];
};

/* $1 is the command, and $2 is the same command for a shell without the option pipefail. Debian's
 * /bin/sh lacks that option. The options of bash make it behave like that shell. */
static const char PIPEFAIL_SCRIPT[] =
    "if (set -o pipefail) 2>/dev/null; then exec /bin/sh -o pipefail -c \"$1\"; fi; "
    "if command -v bash >/dev/null; then exec bash --posix +B -O xpg_echo -o pipefail -c \"$1\"; "
    "fi; "
    "exec /bin/sh -c \"$2\"";

/* Returns the length of the character, escape or quotation at `text`. */
static size_t token_len(const char *text)
{
    size_t len = 1;
    if (text[0] != '\'' && text[0] != '"') {
        return text[0] == '\\' && text[1] != '\0' ? 2 : 1;
    }
    while (text[len] != '\0' && text[len] != text[0]) {
        len += text[0] == '"' && text[len] == '\\' && text[len + 1] != '\0' ? 2 : 1;
    }
    return len + (text[len] != '\0');
}

static bool is_keyword(const char *text)
{
    static const char *const KEYWORDS[] = {"!", "{", "case", "for", "if", "until", "while"};
    text += strspn(text, " \t\n");
    for (size_t i = 0; i < COUNT_OF(KEYWORDS); i++) {
        if (bytes_eq_str(bytes_of(text, strcspn(text, " \t\n")), KEYWORDS[i])) {
            return true;
        }
    }
    return false;
}

/* Returns the command with each stage before a pipe changed to end the shell if that stage fails.
 * A command that is more than a list of simple pipelines is returned as it is. */
static const char *guard_pipeline_stages(struct offsite_command_context *o, const char *command)
{
    const char *guarded = "";
    const char *stage = command;
    for (const char *at = command; *at != '\0'; at += token_len(at)) {
        const bool is_redirection = at > command && (at[-1] == '>' || at[-1] == '<');
        const char *substitution = memmem(at, token_len(at), "$(", 2);
        if (strchr("(`#", *at) != NULL || (is_redirection && *at == '<') || is_keyword(stage) ||
            (*at == '"' && substitution != NULL &&
             memchr(substitution, ')', token_len(at) - (size_t)(substitution - at)) == NULL)) {
            return command;
        }
        if (strchr("|&;\n", *at) == NULL || is_redirection) {
            continue;
        }
        const bool is_pipe = at[0] == '|' && at[1] != '|' && at > stage;
        guarded = offsite_sprintf(o, is_pipe ? "%s { %.*s || kill $$; } %c" : "%s%.*s%c", guarded,
                                  (int)(at - stage), stage, *at);
        stage = at + 1;
    }
    return offsite_sprintf(o, "%s%s", guarded, stage);
}

struct offsite_child_process_spec offsite_service_command_spec(struct offsite_command_context *o,
                                                               const char *service,
                                                               const char *command)
{
    /* Without the slash, the name is ambiguous if several projects have it. */
    const char *exact = offsite_sprintf(o, "/%s", service);
    if (strchr(command, '|') == NULL) {
        return offsite_flotilla_child_spec(
            o, OFFSITE_ARGS("exec", exact, "--", "/bin/sh", "-c", command), true);
    }
    return offsite_flotilla_child_spec(o,
                                       OFFSITE_ARGS("exec", exact, "--", "/bin/sh", "-c",
                                                    PIPEFAIL_SCRIPT, "sh", command,
                                                    guard_pipeline_stages(o, command)),
                                       true);
}

static bool is_empty_dump(struct bytes dump)
{
    /* Each format has a magic number, and `proof` at `offset` only if it has no data. */
    const struct {
        struct bytes magic;
        size_t offset;
        struct bytes proof;
    } formats[] = {
        /* gzip ends with the checksum and the size of the data. */
        {BYTES_LITERAL("\x1f\x8b"), dump.len - 8, BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
        {BYTES_LITERAL("\x28\xb5\x2f\xfd"), 6, BYTES_LITERAL("\x01\0\0")}, /* zstd */
        {BYTES_LITERAL("\xfd\x37zXZ"), 12, BYTES_LITERAL("\0\0")},
        {BYTES_LITERAL("BZh"), 4, BYTES_LITERAL("\x17\x72\x45\x38\x50\x90")},
        {BYTES_LITERAL("\x04\x22\x4d\x18"), 7, BYTES_LITERAL("\0\0\0\0")}, /* lz4 */
    };

    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        if (bytes_has_prefix(dump, formats[i].magic) && formats[i].offset < dump.len &&
            bytes_has_prefix(bytes_from(dump, formats[i].offset), formats[i].proof)) {
            return true;
        }
    }
    return dump.len == 0;
}

static bool copy_head_and_rest(struct offsite_filter *filter, int from, int to, uint64_t *ret_bytes)
{
    const struct dump_head *head = CONTAINER_OF(filter, struct dump_head, filter);
    const bool ok = file_write_fd(to, bytes_of(head->data, head->len)) == ERR_OK &&
                    offsite_copy_fd_with_progress(head->o, head->label, from, to, ret_bytes);
    *ret_bytes += head->len;
    return ok;
}

int offsite_store_dump(struct offsite_command_context *o, const char *label, int from, json_t *part)
{
    struct dump_head head = {{copy_head_and_rest}, o, label, 0, {0}};
    for (ssize_t got = 1; got > 0 && head.len < sizeof(head.data); head.len += (size_t)got) {
        got = offsite_read_with_idle_timeout(o, from, head.data + head.len,
                                             sizeof(head.data) - head.len);
        if (got < 0) {
            return client_fail(o->client, CLIENT_FAILED, "%s: %s", label, offsite_read_error(o));
        }
    }
    return head.len < sizeof(head.data) && is_empty_dump(bytes_of(head.data, head.len))
               ? CLIENT_FAILED
               : offsite_store_stream(o, label, from, &head.filter, part);
}
