/* Sets up Lua for the rules of `flotilla init`, and runs them. See project_rules.h. */
#include "project_init/project_rules.h"

#include "project_init/project_rules_priv.h"

#include <lualib.h>

/* Replaces Lua's own `require`, which would search the machine's directories. */
static int require_rules(lua_State *lua)
{
    const char *name = luaL_checkstring(lua, 1);
    const char *file = lua_pushfstring(lua, "@%s.lua", name); /* the sign marks a file's name */
    (void)lua_getfield(lua, LUA_REGISTRYINDEX, LUA_LOADED_TABLE);
    if (lua_getfield(lua, -1, name) != LUA_TNIL) {
        return 1;
    }
    for (size_t i = 0; i < PROJECT_RULE_FILE_COUNT; i++) {
        const struct bytes code = PROJECT_RULE_FILES[i].content;
        if (strcmp(PROJECT_RULE_FILES[i].name, file + 1) != 0) {
            continue;
        }
        if (luaL_loadbufferx(lua, (const char *)code.data, code.len, file, "t") != LUA_OK) {
            return lua_error(lua);
        }
        lua_call(lua, 0, 1);
        lua_pushvalue(lua, -1);
        lua_setfield(lua, -4, name);
        return 1;
    }
    return luaL_error(lua, "there is no file %s", file + 1);
}

lua_State *project_rules_open(struct detected_project *p)
{
    static const luaL_Reg LIBRARIES[] = {{LUA_GNAME, luaopen_base},
                                         {LUA_STRLIBNAME, luaopen_string},
                                         {LUA_TABLIBNAME, luaopen_table},
                                         {LUA_MATHLIBNAME, luaopen_math},
                                         {LUA_UTF8LIBNAME, luaopen_utf8}};
    static const char *const LOADERS[] = {"load", "loadfile", "dofile"};
    lua_State *lua = luaL_newstate();
    check_allocated(lua != NULL);
    for (size_t i = 0; i < COUNT_OF(LIBRARIES); i++) {
        luaL_requiref(lua, LIBRARIES[i].name, LIBRARIES[i].func, true);
    }
    for (size_t i = 0; i < COUNT_OF(LOADERS); i++) {
        lua_pushnil(lua);
        lua_setglobal(lua, LOADERS[i]);
    }
    lua_register(lua, "require", require_rules);
    (void)lua_getfield(lua, LUA_REGISTRYINDEX, LUA_LOADED_TABLE);
    project_rules_push_host(lua, p);
    lua_setfield(lua, -2, "host");
    lua_settop(lua, 0);
    return lua;
}

json_t *project_rules_run(struct detected_project *p, const char *file, json_t *input)
{
    lua_State *lua = project_rules_open(p);
    lua_pushcfunction(lua, require_rules);
    (void)lua_pushstring(lua, file);
    int status = lua_pcall(lua, 1, 1, 0);
    if (status == LUA_OK) {
        project_rules_push_json(lua, input);
        status = lua_pcall(lua, 1, 1, 0);
    }
    json_t *result = status == LUA_OK ? project_rules_to_json(lua) : json_object();
    if (status != LUA_OK) {
        const char *message = lua_pushfstring(
            lua, "A rule has failed: %s\nPlease report this, and see: flotilla help service-file",
            lua_tostring(lua, -1));
        (void)json_object_set_new(result, "error", json_string_nocheck(message));
    }
    lua_close(lua);
    return result;
}
