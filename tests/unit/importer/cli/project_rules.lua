-- Unit tests of the rules' libraries. test_project_rules.c runs them, and passes the text of each rule file.
local sources = ...

local compose_databases = require("compose_databases")
local data = require("data")
local host = require("host")
local keys = require("keys")
local re = require("re")
local records = require("records")
local Set = require("set")
local shell = require("shell")
local text = require("text")
local toml = require("toml")

local function equal(actual, expected)
  if actual ~= expected then
    error(("got %s, wanted %s"):format(tostring(actual), tostring(expected)), 2)
  end
end

local function new_module()
  return records.new_project({ id = "shop", modules_max = 4 }):add_module({})
end

local cases = {}

function cases.the_interpreter_cannot_run_or_load_anything()
  for _, name in ipairs({ "io", "os", "package", "debug", "load", "loadfile", "dofile" }) do
    equal(_G[name], nil)
  end
  equal(pcall(require, "os"), false)
end

-- A long string is a pattern. One that is joined with others may lack a parenthesis.
function cases.every_rule_loads_and_every_whole_pattern_compiles()
  local count = 0
  for name, source in pairs(sources) do
    assert(require(name:match("(.*)%.lua$")))
    for before, _, pattern, after in source:gsub("\n *%-%- [^\n]*", ""):gmatch("([(,.] ?)%[(=?)%[(.-)]%2](%s*.)") do
      if not before:find("%.") and not after:find("%.") then
        re.has("", pattern)
        count = count + 1
      end
    end
  end
  assert(count > 100)
end

function cases.patterns_have_the_additions_from_perl()
  equal(table.concat({ re.match("a1 (b_)", [[(?:a|x)(\d)\s[(]([\w]+)(z)?]]) }, ","), "1,b_,")
  equal(re.match("one\ntwo", "^t.*"), "two")
  equal(re.match("a\nb", "a[^x]b"), nil)
  equal(re.match(nil, "^"), nil)
  equal(re.replace("a.b.c", [[(\w)\.]], "%1%1"), "aabbc")
  equal(re.match("a+b[c](?:d)", "^" .. re.quote("a+b[c](?:d)") .. "$"), "a+b[c](?:d)")
end

function cases.an_undeclared_field_is_an_error()
  local m = new_module()
  equal(m.command, nil)
  equal(pcall(function() return m.comand end), false)
  equal(pcall(function() m.comand = "x" end), false)
end

function cases.a_copy_of_a_module_has_its_own_lists()
  local m = new_module()
  local copy = m:add_copy({})
  copy.needs:add("db")
  copy:set_env("A", "1")
  equal(#m.needs + #data.keys(m.env), 0)
end

function cases.toml_has_all_forms_of_keys_and_values()
  local tree = assert(toml.parse(table.concat({ "a.'b c' = \"x\\u00e9\\\"\" # note", "list = [\r\n 'one', # first", " {k = true},", "]",
    "long = '''", "it's'''", "[[bin]]", "name = 'a'", "[[bin]]", "name = 'b'", "[bin.more]", "at = 1979-05-27 07:32:00" }, "\n")))
  equal(data.flatten(tree), 'a.b c=xé"\nlist=one\nlist.k=true\nlong=it\'s\nbin.name=a\nbin.name=b\nbin.more.at=1979-05-27 07:32:00\n')
end

function cases.a_fault_in_toml_names_its_line()
  for source, message in pairs({
    ["a = 1\na = 2"] = "line 2: expected a to be set only once",
    ["\n\na = 'open"] = "line 3: expected the end of the string",
    ["a = word"] = "line 1: expected a value",
    ["a = " .. ("["):rep(100)] = "line 1: expected less nesting",
  }) do
    equal(select(2, toml.parse(source)), message)
  end
end

function cases.a_value_of_the_wrong_type_is_missing()
  local tree = host.parse_json('{"scripts": 5, "main": ["x"], "z": "1", "a": "2"}')
  equal(data.text(tree, "scripts", "start"), nil)
  equal(data.text(tree, "main"), nil)
  equal(table.concat(data.keys(tree), " "), "scripts main z a")
end

function cases.quoted_yaml_is_read_as_the_same_text()
  for _, value in ipairs({ "a: b", "- x", "null", "it's", "a\nb: c", "*a", "a #b", "", "x,y]", "a\u{2028}b: c" }) do
    equal(host.parse_yaml("key: [" .. text.yaml(value) .. "]").key[1], value)
  end
end

function cases.variables_are_replaced_as_compose_does()
  local values = { SET = "1", EMPTY = "" }
  local expanded = shell.expand("$SET ${EMPTY:-a} [${EMPTY-a}] ${NONE:-${NONE:-${NONE:-${SET}}}} ${SET:+b} $$SET ${NONE:?why}",
    function(name) return values[name], "?" end)
  equal(expanded, "1 a [] 1 b $SET ?")
  equal(table.concat(shell.split([[sh -c "a 'b' \"c\"" d\ e '']]), "|"), [[sh|-c|a 'b' "c"|d e|]])
end

function cases.only_the_applications_own_keys_are_generated()
  local m = new_module()
  for name, is_own in pairs({ SECRET_KEY_BASE = true, AUTH_JWT_SECRET = true, SHOP_SECRET_KEY = true, ACCESS_TOKEN_SECRET = true,
    STRIPE_SECRET_KEY = false, AWS_SECRET_ACCESS_KEY = false, CLIENT_SECRET = false, AUTH_TOKEN = false, EMAIL_SECRET = false }) do
    equal(keys.is_own_key(m, name), is_own)
  end
end

function cases.each_form_of_an_address_gets_the_new_login()
  local password = "${secret:db-password|url}"
  for old, new in pairs({
    ["mysql+pymysql://root:pw@sql:3306/shop?charset=utf8"] = "mysql+pymysql://app:" .. password .. "@db:3306/app?charset=utf8",
    ["jdbc:mysql://sql/shop"] = "jdbc:mysql://db:3306/app",
    ["root:pw@tcp(sql:3306)/shop?parseTime=true"] = "app:${secret:db-password}@tcp(db:3306)/app?parseTime=true",
    ["Server=sql;User Id=root;Password=pw;Database=shop;Pooling=true"] = "Server=db;User Id=app;Password=${secret:db-password};"
      .. "Database=app;Pooling=true",
    ["mysql://root:pw@sql.example.com/shop"] = false,
  }) do
    local env = data.new_map()
    data.put(env, "DSN", old)
    equal(compose_databases.rewrite({ host = "sql", program = "mysql" }, env, Set.new()).DSN or false, new)
  end
end

local count = 0
for name, case in pairs(cases) do
  local has_passed, message = pcall(case)
  assert(has_passed, name .. ": " .. tostring(message))
  count = count + 1
end
return count
