/* The version and commit of this binary. */
#ifndef CLUSTER_SERVER_BUILD_VERSION_H
#define CLUSTER_SERVER_BUILD_VERSION_H

/* Sets the abbreviated ID of the commit that the binary was built from, or "unknown". The string is
 * borrowed. main() calls this before it starts a thread, so that a new commit changes no
 * library. */
void build_version_set_commit(const char *commit);
const char *build_version_commit(void);
/* Returns the version as a member's record has it (member_version.h). */
const char *build_version(void);

#endif
