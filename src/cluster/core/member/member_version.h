/* Splits the version in a member's record. Since 0.4.0 it has the form NUMBER+COMMIT, such as
 * "0.4.0+1a2b3c4d". Earlier binaries, and those whose commit is unknown, write only the number. */
#ifndef MEMBER_MEMBER_VERSION_H
#define MEMBER_MEMBER_VERSION_H

#include "bytes/bytes.h"

static inline struct bytes member_version_number(struct bytes version)
{
    return bytes_of(version.data, bytes_find(version, '+'));
}

/* Returns an empty slice if the version has no commit. */
static inline struct bytes member_version_git_commit(struct bytes version)
{
    const size_t plus = bytes_find(version, '+');
    return bytes_from(version, plus < version.len ? plus + 1 : plus);
}

#endif
