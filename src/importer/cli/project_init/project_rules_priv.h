/* Declares the functions that the rules call, and the conversion of values to and from Lua. */
#ifndef PROJECT_INIT_PROJECT_RULES_PRIV_H
#define PROJECT_INIT_PROJECT_RULES_PRIV_H

#include "doc/doc.h"
#include "project_init/project_rules.h"

#include <lauxlib.h>

/* Pushes the table of the module "host". */
void project_rules_push_host(lua_State *lua, struct detected_project *p);

/* These functions push the trees that templates/rules/data.lua describes. A null becomes false. */
void project_rules_push_json(lua_State *lua, json_t *json);
void project_rules_push_doc(lua_State *lua, const struct doc *doc);
/* Returns a new tree for the value on top of the stack, which has no cycle. A table is a list
 * unless it is a mapping of data.lua. */
json_t *project_rules_to_json(lua_State *lua);

#endif
