/* Encodes and decodes the framing of a push. Git's own programs read the pack that follows it.
 *
 * Sources: gitprotocol-http(5), gitprotocol-pack(5) and gitprotocol-capabilities(5). */
#ifndef GIT_PROTOCOL_GIT_PROTOCOL_H
#define GIT_PROTOCOL_GIT_PROTOCOL_H

#include "bytes/bytes.h"

#define GIT_PUSH_SERVICE "git-receive-pack"

enum {
    /* Limit (count): The branches and tags in one push. */
    GIT_COMMANDS_MAX = 256,
    /* Limit (count): The options of one push, as in `git push -o force`. */
    GIT_OPTIONS_MAX = 16,
    GIT_ID_BYTES = 40 /* of a SHA-1 in hexadecimal */
};

struct git_command {
    struct bytes ref;
    struct bytes commit; /* empty for a deletion */
};

/* The slices point into the request. */
struct git_push {
    struct git_command commands[GIT_COMMANDS_MAX];
    size_t command_count;
    struct bytes options[GIT_OPTIONS_MAX];
    size_t option_count;
    bool is_shallow; /* the client lacks a part of the history */
    bool has_sideband;
    size_t pack_offset;
};

bool git_is_object_id(struct bytes text);
/* True if git accepts the name for a branch, and no program would take it for an option. */
bool git_is_branch_name(struct bytes name);
/* Returns the repository's name, without ".git", if a request belongs to a push, or else an empty
 * name. `path` begins with that name, and `service` is the query parameter. */
struct bytes git_parse_push_url(bool is_post, struct bytes path, struct bytes service);
/* Errors: ERR_BAD_INPUT, ERR_TOO_LARGE. */
ERR_CHECKED enum err git_parse_push(struct bytes request, struct git_push *ret_push);

/* Writes the response to GET info/refs. Each line of `branches` is advertised without a commit, so
 * that git can delete the branch, and never finds it up to date. Each line of `commits` names
 * history that git need not send. Invalid lines are skipped. */
ERR_CHECKED enum err git_write_advertisement(struct bytes branches, struct bytes commits,
                                             struct buf *to);
/* Writes text that git shows after "remote:". Empty text keeps the connection alive. */
ERR_CHECKED enum err git_write_progress(struct bytes text, struct buf *to);
/* Ends the response. `errors` has an entry for each command, which is NULL after a success. */
ERR_CHECKED enum err git_write_report(const struct git_push *push, const char *const *errors,
                                      struct buf *to);

/* Follows the packets of a response that arrives in pieces. Starts as all zeros. */
struct git_framing {
    size_t digit_count; /* of the current packet's length */
    size_t length;
    size_t payload_left;
    bool is_complete; /* the last byte has ended a flush packet */
};

void git_follow_framing(struct git_framing *framing, struct bytes piece);

#endif
