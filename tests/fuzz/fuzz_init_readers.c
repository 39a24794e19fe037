/* Fuzzes the readers of `flotilla init` that are written in Lua (templates/rules). The first line
 * of the input names a format, and the rest is a file of a repository. No file may raise an error
 * in a rule, and an invalid TOML file gets a message with one of its lines. */
#include "check/check.h"
#include "project_init/project_rules.h"
#include "text/utf8.h"

#include <lauxlib.h>
#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    INPUT_MAX = 2048, /* the time of a search grows with the square of a line's length */
    COUNTERS = 16 * 1024,
    LINE_FACTOR = 67
};

/* The argument is the input. Every path has the input's content. */
static const char DRIVER[] =
    "local format, content = (...):match('^(%l+)\\n(.*)')\n"
    "if not format then return end\n"
    "local data, host, shell = require('data'), require('host'), require('shell')\n"
    "local m = setmetatable({ dir = '' }, { __index = require('files') })\n"
    "local readers = {}\n"
    "function host.read() return content end\n"
    "function host.read_lines() return ((content .. '\\n'):gsub('%s*[\\r\\n]', '\\n')) end\n"
    "function host.warn() end\n"
    "function readers.toml()\n"
    "  local tree, fault = require('toml').parse(content)\n"
    "  local _, breaks = content:gsub('[\\r\\n]', '')\n"
    "  assert(data.is_map(tree) or tonumber(fault:match('^line (%d+): ')) <= breaks + 2)\n"
    "  data.flatten(tree)\n"
    "end\n"
    "function readers.dockerfile() require('dockerfile_reader').read(m, 'Dockerfile') end\n"
    "function readers.env()\n"
    "  for _, value in data.entries(shell.read_variables(m:read('.env'))) do\n"
    "    shell.split(shell.expand(value, function(_, written) return nil, written end))\n"
    "  end\n"
    "end\n"
    "function readers.properties() m:read_settings('a.properties') end\n"
    "function readers.yaml() m:read_settings('a.yaml') end\n"
    "function readers.xml() data.flatten(m:parse('a.xml')) end\n"
    "function readers.json() data.flatten(m:parse('a.json')) end\n"
    "return readers[format] and readers[format]()\n";

/* The compiler cannot instrument Lua code, so libFuzzer gets the steps from line to line here. */
__attribute__((used, section("__libfuzzer_extra_counters"))) static uint8_t line_steps[COUNTERS];

static void count_line(lua_State *lua, lua_Debug *event)
{
    static size_t previous;
    (void)lua;
    line_steps[(previous * LINE_FACTOR + (size_t)event->currentline) % COUNTERS]++;
    previous = (size_t)event->currentline;
}

static void check_status(lua_State *lua, int status)
{
    if (status != LUA_OK) {
        (void)fprintf(stderr, "%s\n", lua_tostring(lua, -1));
    }
    CHECK(status == LUA_OK);
}

/* Each input has its own interpreter, because libFuzzer starts a slow search for leaks after every
 * input that leaves garbage behind. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, size);
    if (size > INPUT_MAX || !text_is_utf8(input) || bytes_find(input, '\0') < size) {
        return 0; /* the rules get only text */
    }
    lua_State *lua = project_rules_open(NULL);
    check_status(lua, luaL_loadstring(lua, DRIVER));
    (void)lua_pushlstring(lua, (const char *)data, size);
    lua_sethook(lua, count_line, LUA_MASKLINE, 0);
    check_status(lua, lua_pcall(lua, 1, 0, 0));
    lua_close(lua);
    return 0;
}
