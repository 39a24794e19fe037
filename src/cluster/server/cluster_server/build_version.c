/* Keeps the version and commit of this binary. */
#include "cluster_server/build_version.h"

#include "member/member.h"

#include <stdio.h>
#include <string.h>

#define UNKNOWN_COMMIT "unknown"

static const char *own_commit = UNKNOWN_COMMIT;
static char own_version[MEMBER_VERSION_MAX + 1] = FLOTILLA_VERSION;

void build_version_set_commit(const char *commit)
{
    own_commit = commit;
    if (strcmp(commit, UNKNOWN_COMMIT) != 0) {
        (void)snprintf(own_version, sizeof(own_version), "%s+%s", FLOTILLA_VERSION, commit);
    }
}

const char *build_version_commit(void)
{
    return own_commit;
}

const char *build_version(void)
{
    return own_version;
}
