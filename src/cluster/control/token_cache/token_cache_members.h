/* Gives the published members of projects (token_cache_service.h) to any thread. */
#ifndef TOKEN_CACHE_TOKEN_CACHE_MEMBERS_H
#define TOKEN_CACHE_TOKEN_CACHE_MEMBERS_H

#include "access/access_project.h"
#include "mem/mem.h"

/* Copies the members, sorted by name, into `arena`, which must have no limit. */
struct access_member *token_cache_copy_members(struct arena *arena, size_t *ret_count);
/* False until the fleet has first published the members after this process's start. */
bool token_cache_has_members(void);

#endif
