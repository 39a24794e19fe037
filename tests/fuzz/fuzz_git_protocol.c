/* Fuzzes the parsers of a push and of its URL, and checks that each response to a parsed push is
 * complete. */
#include "bytes/buf_local.h"
#include "git_protocol/git_protocol.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_complete(struct bytes response)
{
    struct git_framing framing = {0};
    git_follow_framing(&framing, response);
    return framing.is_complete;
}

/* An accepted path is exactly a name without a slash, perhaps ".git", and `action`. */
static void check_url(bool is_post, struct bytes path, const char *action)
{
    const struct bytes name = git_parse_push_url(is_post, path, BYTES_LITERAL(GIT_PUSH_SERVICE));
    if (name.len > 0) {
        CHECK(bytes_has_prefix(path, name) && bytes_find(name, '/') == name.len);
        const struct bytes rest = bytes_from(path, name.len);
        const bool has_suffix = bytes_has_prefix(rest, BYTES_LITERAL(".git"));
        CHECK(bytes_eq_str(bytes_from(rest, has_suffix ? strlen(".git") : 0), action));
    }
    CHECK(is_post || git_parse_push_url(false, path, BYTES_LITERAL("git-upload-pack")).len == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct git_push push;
    const struct bytes input = bytes_of(data, size);
    const char *errors[GIT_COMMANDS_MAX];
    BUF_LOCAL(response, SIZE_MAX);
    check_url(false, input, "/info/refs");
    check_url(true, input, "/" GIT_PUSH_SERVICE);
    (void)is_complete(input);
    if (git_parse_push(input, &push) != ERR_OK) {
        return 0;
    }
    CHECK(push.pack_offset <= size);
    for (size_t i = 0; i < push.command_count; i++) {
        CHECK(push.commands[i].commit.len == 0 || git_is_object_id(push.commands[i].commit));
        CHECK_OK(git_write_advertisement(push.commands[i].ref, push.commands[i].commit, &response));
        errors[i] = i % 2 == 0 ? NULL : "refused";
    }
    CHECK_OK(git_write_progress(input, &response));
    CHECK_OK(git_write_report(&push, errors, &response));
    CHECK(is_complete(buf_bytes(&response)));
    return 0;
}
