-- Follows the imports and the calls of a Python project by their names, to tell whether its application has routes once it
-- is imported. Things with the same name count as one, so the search may find too much code.
local re = require("re")
local Set = require("set")

local python_calls = {}

-- A server runs these functions when it starts the application, so they count as a part of the import.
local HOOK_DECORATOR = [[^@[\w.]+\.(?:on_event|listener|before_\w+|after_server_start)\b]]
local NAMES_HOOK = [[\b(?:lifespan(?:_context)?|on_startup) *=.*|\.(?:add_event_handler|register_listener|on_startup\.append)\(.*]]

-- Returns the lines of each function and class under "NAME(", and those that the import of a module runs under "NAME".
local function split(m)
  local parts = {}
  local function part(key)
    parts[key] = parts[key] or {}
    return parts[key]
  end

  for _, path in ipairs(m:list("**/*.py")) do
    local on_import = part(path:gsub("/__init__%.py$", ".py"):match("([^/]*)%.py$"))
    local block, is_hook = on_import, false
    for line in m:read(path):gsub('""".-"""', '""'):gmatch("[^\n]+") do -- A docstring may have an example.
      local name = line:match("^def ([%w_]+)") or line:match("^async def ([%w_]+)") or line:match("^class ([%w_]+)")
      if name and is_hook then
        table.insert(on_import, name .. "()")
      end
      is_hook = not name and (is_hook or line:find("^@") and re.has(line, HOOK_DECORATOR))
      block = name and part(name .. "(") or line:find("^if __name__") and {} or line:find("^[%a_@]") and on_import or block
      block[#block + 1] = not name and not line:find("^%s*#") and line or nil
    end
  end
  return parts
end

local function reaches(parts, code, pattern)
  local keys = Set.new()
  local function visit(lines)
    for call in lines:gmatch("%f[%w_][%w_]+%(") do
      keys:add(parts[call] and call or nil)
    end
    for statement in re.each(lines, [[^[ \t]*(?:from .*)?import (?:\((?:[^)]|\n)*|.*)]]) do
      for word in statement:gmatch("[%w_]+") do
        keys:add(parts[word] and word or nil)
      end
    end
    for hooks in re.each(lines, NAMES_HOOK) do
      for word in hooks:gmatch("[%w_]+") do
        keys:add(parts[word .. "("] and word .. "(" or nil)
      end
    end
    return re.has(lines, pattern)
  end

  local is_found = visit(code)
  for _, key in ipairs(keys) do
    is_found = is_found or visit(table.concat(parts[key], "\n"))
  end
  return is_found
end

-- Returns nil if the import of the file `path` gives its object `name` routes, or if no code seems to do that. Otherwise,
-- the result is a function that tells whether a piece of code adds the routes.
function python_calls.find_late_routes(m, path, name)
  if not name:find("^[%w_]+$") then
    return nil
  end
  local registers = name .. [[\.(?:route|register_blueprint|add_url_rule|include_router)\(]]
  local decorates = "^@" .. name .. [[\.(?:get|post|put|patch|delete|websocket|api_route)\(]]
  if re.has(m.source, "^@?" .. registers .. "|" .. decorates) or not re.has(m.source, [[\b]] .. registers) then
    return nil
  end
  local parts = split(m)
  -- Code may give the object another name, or import modules whose names it computes.
  local may_register = [[\.(?:route|register_blueprint|add_url_rule|include_router|add_resource)\(|\bimport_(?:module|string)\(]]
  return not reaches(parts, "import " .. path, may_register)
    and function(code) return reaches(parts, code, [[\b]] .. registers) end or nil
end

return python_calls
