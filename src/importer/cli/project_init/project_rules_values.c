/* Converts trees of JSON and YAML to Lua's tables, and back. A mapping's metatable lists its keys
 * in their order. The parsers limit the depth of the recursion. */
#include "project_init/project_rules_priv.h"

enum {
    SLOTS_PER_LEVEL = 4
};

static void push_bytes(lua_State *lua, struct bytes text)
{
    (void)lua_pushlstring(lua, (const char *)text.data, text.len);
}

/* Pushes a mapping, and then the list of its keys. */
static void begin_map(lua_State *lua)
{
    lua_newtable(lua);
    lua_newtable(lua);
    lua_newtable(lua);
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "keys");
    (void)lua_setmetatable(lua, -3);
}

/* Moves the value on top of the stack into the mapping that begin_map has pushed. */
static void put_entry(lua_State *lua, struct bytes key)
{
    push_bytes(lua, key);
    lua_pushvalue(lua, -1);
    lua_rawseti(lua, -4, (lua_Integer)lua_rawlen(lua, -4) + 1);
    lua_insert(lua, -2);
    lua_rawset(lua, -4);
}

static void append_item(lua_State *lua)
{
    lua_rawseti(lua, -2, (lua_Integer)lua_rawlen(lua, -2) + 1);
}

void project_rules_push_json(lua_State *lua, json_t *json)
{
    luaL_checkstack(lua, SLOTS_PER_LEVEL, NULL);
    if (json_is_object(json)) {
        begin_map(lua);
        for (void *at = json_object_iter(json); at != NULL; at = json_object_iter_next(json, at)) {
            project_rules_push_json(lua, json_object_iter_value(at));
            put_entry(lua, bytes_of_str(json_object_iter_key(at)));
        }
        lua_pop(lua, 1);
    } else if (json_is_array(json)) {
        lua_newtable(lua);
        for (size_t i = 0; i < json_array_size(json); i++) {
            project_rules_push_json(lua, json_array_get(json, i));
            append_item(lua);
        }
    } else if (json_is_string(json)) {
        (void)lua_pushstring(lua, json_string_value(json));
    } else if (json_is_integer(json)) {
        lua_pushinteger(lua, json_integer_value(json));
    } else if (json_is_number(json)) {
        lua_pushnumber(lua, json_number_value(json));
    } else {
        lua_pushboolean(lua, json_is_true(json));
    }
}

void project_rules_push_doc(lua_State *lua, const struct doc *doc)
{
    luaL_checkstack(lua, SLOTS_PER_LEVEL, NULL);
    if (doc->kind == DOC_MAP) {
        begin_map(lua);
        for (const struct doc *at = doc->first; at != NULL; at = at->next) {
            project_rules_push_doc(lua, at);
            put_entry(lua, at->name->text);
        }
        lua_pop(lua, 1);
    } else if (doc->kind == DOC_LIST) {
        lua_newtable(lua);
        for (const struct doc *at = doc->first; at != NULL; at = at->next) {
            project_rules_push_doc(lua, at);
            append_item(lua);
        }
    } else if (doc->null.len > 0) {
        lua_pushboolean(lua, false);
    } else {
        push_bytes(lua, doc->text);
    }
}

/* The list of keys is on top of the stack, and its mapping is below it. */
static json_t *map_to_json(lua_State *lua)
{
    json_t *object = json_object();
    for (lua_Integer i = 1; lua_rawgeti(lua, -1, i) == LUA_TSTRING; i++) {
        lua_pushvalue(lua, -1);
        if (lua_rawget(lua, -4) != LUA_TNIL) {
            (void)json_object_set_new_nocheck(object, lua_tostring(lua, -2),
                                              project_rules_to_json(lua));
        }
        lua_pop(lua, 2);
    }
    lua_pop(lua, 2);
    return object;
}

json_t *project_rules_to_json(lua_State *lua)
{
    CHECK(lua_checkstack(lua, SLOTS_PER_LEVEL));
    if (lua_isboolean(lua, -1)) {
        return json_boolean(lua_toboolean(lua, -1));
    }
    if (lua_isinteger(lua, -1)) {
        return json_integer(lua_tointeger(lua, -1));
    }
    if (!lua_istable(lua, -1)) {
        return json_string_nocheck(lua_tostring(lua, -1));
    }
    if (luaL_getmetafield(lua, -1, "keys") != LUA_TNIL) {
        return map_to_json(lua);
    }
    json_t *array = json_array();
    for (lua_Integer i = 1; lua_rawgeti(lua, -1, i) != LUA_TNIL; i++) {
        (void)json_array_append_new(array, project_rules_to_json(lua));
        lua_pop(lua, 1);
    }
    lua_pop(lua, 1);
    return array;
}
