/* Runs a service's backup commands, notices a failure within a pipeline, and recognizes dumps
 * without data.
 *
 * The shell's option pipefail alone would break correct commands: a stage dies of SIGPIPE (status
 * 141) when head has read enough, and grep exits with 1 when it selects nothing. */
#include "offsite/offsite.h"

#include "file/file.h"

#include <fnmatch.h>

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

/* Runs $1. Debian 12's /bin/sh lacks pipefail. The options of bash make it behave like that shell.
 */
static const char PIPEFAIL_SCRIPT[] =
    "if (set -o pipefail) 2>/dev/null; then exec /bin/sh -o pipefail -c \"$1\"; fi; "
    "for bash in /bin/bash bash; do command -v $bash >/dev/null && "
    "exec $bash --posix +B -O xpg_echo -o pipefail -c \"$1\"; done; "
    "exec /bin/sh -c \"$1\"";

static bool matches(const char *pattern, const char *text)
{
    return fnmatch(pattern, text, FNM_EXTMATCH) == 0;
}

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

/* Returns a pattern of the statuses that are no failure of `stage`, whose output goes to `next`. */
static const char *harmless_statuses(const char *stage, const char *next)
{
    return matches("*([[:space:]])?([ef])grep -*([[:alpha:]])q*", next) ? "*"
           : matches("*([[:space:]])?([efz])grep *", stage)             ? "1|141"
                                                                        : "141";
}

/* Returns the command with each stage before a pipe changed to succeed with a harmless status.
 * Returns NULL for a command that is more than a list of simple pipelines. */
static const char *ignore_harmless_statuses(struct offsite_command_context *o, const char *command)
{
    const char *changed = "";
    const char *stage = command;
    for (const char *at = command; *at != '\0'; at += token_len(at)) {
        const bool is_redirection = at > command && (at[-1] == '>' || at[-1] == '<');
        if (strchr("(`#", *at) != NULL || (is_redirection && *at == '<') || is_keyword(stage) ||
            (*at == '"' && memmem(at, token_len(at), "$(", 2) != NULL)) {
            return NULL;
        }
        if (strchr("|&;\n", *at) == NULL || is_redirection) {
            continue;
        }
        const int len = (int)(at - stage);
        changed = at[0] == '|' && at[1] != '|' && len > 0
                      ? offsite_sprintf(o, "%s { %.*s || case $? in %s) ;; *) false;; esac; } |",
                                        changed, len, stage, harmless_statuses(stage, at + 1))
                      : offsite_sprintf(o, "%s%.*s%c", changed, len, stage, *at);
        stage = at + 1;
    }
    return offsite_sprintf(o, "%s%s", changed, stage);
}

/* Returns a form of the command that is safe with pipefail, or NULL. */
static const char *adapt_to_pipefail(struct offsite_command_context *o, const char *command)
{
    const char *changed = ignore_harmless_statuses(o, command);
    const bool may_have_harmless_failure =
        matches("*[[:space:]|(`]@(?([efz])grep|head|read|yes)[[:space:]|)`]*",
                offsite_sprintf(o, " %s ", command)) ||
        matches("*[|]*([[:space:]])@(awk*exit|sed*[!a-z]q)*", command);
    return changed != NULL || may_have_harmless_failure ? changed : command;
}

struct offsite_child_process_spec offsite_service_command_spec(struct offsite_command_context *o,
                                                               const char *service,
                                                               const char *command,
                                                               bool checks_pipelines)
{
    /* Without the slash, the name is ambiguous if several projects have it. */
    const char *exact = offsite_sprintf(o, "/%s", service);
    const char *checked =
        checks_pipelines && strchr(command, '|') != NULL ? adapt_to_pipefail(o, command) : NULL;
    return offsite_flotilla_child_spec(
        o,
        checked != NULL
            ? OFFSITE_ARGS("exec", exact, "--", "/bin/sh", "-c", PIPEFAIL_SCRIPT, "sh", checked)
            : OFFSITE_ARGS("exec", exact, "--", "/bin/sh", "-c", command),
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
