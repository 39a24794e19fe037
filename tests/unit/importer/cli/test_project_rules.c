/* Runs the cases of project_rules.lua, and checks that every rule loads and has valid patterns. */
#include "test.h"

#include "project_init/project_rules.h"

#include <lauxlib.h>
#include <limits.h>
#include <stdio.h>

/* The cases get a table that maps the name of each rule file to its text. */
static void push_sources(lua_State *lua)
{
    lua_newtable(lua);
    for (size_t i = 0; i < PROJECT_RULE_FILE_COUNT; i++) {
        const struct bytes code = PROJECT_RULE_FILES[i].content;
        (void)lua_pushlstring(lua, (const char *)code.data, code.len);
        lua_setfield(lua, -2, PROJECT_RULE_FILES[i].name);
    }
}

static void the_cases_in_lua_pass(void **state)
{
    char path[PATH_MAX];
    lua_State *lua = project_rules_open(NULL);
    (void)state;
    (void)snprintf(path, sizeof(path), "%.*sproject_rules.lua",
                   (int)(strrchr(__FILE__, '/') + 1 - __FILE__), __FILE__);
    assert_int_equal(luaL_loadfile(lua, path), LUA_OK);
    push_sources(lua);
    if (lua_pcall(lua, 1, 1, 0) != LUA_OK) {
        fail_msg("%s", lua_tostring(lua, -1));
    }
    assert_true(lua_tointeger(lua, -1) > 0);
    lua_close(lua);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_cases_in_lua_pass),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
