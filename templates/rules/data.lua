-- Reads the trees that the parsers of JSON, XML, YAML and TOML return. A project's file may have any value at any key,
-- so these functions treat a value of the wrong type as missing.
--
-- A list is a sequence. A mapping has a metatable whose field "keys" lists its keys in the order of the file.
local text = require("text")

local data = {}

function data.new_map()
  return setmetatable({}, { keys = {} })
end

function data.is_map(value)
  return type(value) == "table" and getmetatable(value) ~= nil and getmetatable(value).keys ~= nil
end

function data.put(map, key, value)
  if map[key] == nil then
    table.insert(getmetatable(map).keys, key)
  end
  map[key] = value
  return value
end

function data.get(value, ...)
  for _, key in ipairs({ ... }) do
    if not data.is_map(value) then
      return nil
    end
    value = value[key]
  end
  return value
end

-- Iterates over the keys and values of a mapping, in their order.
function data.entries(...)
  local map = data.get(...)
  local keys, seen, at = data.is_map(map) and getmetatable(map).keys or {}, {}, 0
  return function()
    repeat
      at = at + 1
    until not keys[at] or (map[keys[at]] ~= nil and not seen[keys[at]])
    if not keys[at] then
      return nil
    end
    seen[keys[at]] = true
    return keys[at], map[keys[at]]
  end
end

function data.keys(...)
  local keys = {}
  for key in data.entries(...) do
    keys[#keys + 1] = key
  end
  return keys
end

-- Returns a list. A single value counts as a list, because XML cannot tell the two apart.
function data.list(...)
  local value = data.get(...)
  return type(value) == "table" and not data.is_map(value) and value or { value }
end

-- YAML also ends a line at U+0085, U+2028 and U+2029, so they would split a line of the service file.
function data.blank_separators(value)
  local has_any = value:find("\u{85}", 1, true) or value:find("\xe2\x80", 1, true)
  return has_any and (value:gsub("\u{85}", " "):gsub("\xe2\x80[\xa8\xa9]", " ")) or value
end

-- Returns the lines of a text without the white space around them.
function data.lines(value)
  local lines = {}
  for line in data.blank_separators(value):gmatch("[^\r\n]+") do
    lines[#lines + 1] = line:find("%S") and text.trim(line) or nil
  end
  return lines
end

-- Returns a text as one line, or nil.
function data.text(...)
  local value = data.get(...)
  return type(value) == "string" and table.concat(data.lines(value), " ") or nil
end

function data.texts(...)
  local texts = {}
  for _, item in ipairs(data.list(...)) do
    texts[#texts + 1] = data.text(item)
  end
  return texts
end

local function append_flat(value, path, lines)
  if data.is_map(value) then
    for key, inner in data.entries(value) do
      append_flat(inner, path .. (path ~= "" and "." or "") .. data.text(key), lines)
    end
  elseif type(value) == "table" then
    for _, item in ipairs(value) do
      append_flat(item, path, lines)
    end
  elseif value ~= nil then
    lines[#lines + 1] = path .. "=" .. data.text(tostring(value)) .. "\n"
  end
end

-- Returns a line such as "a.b=value" for each value, as Java properties have them. Items have the key of their list.
function data.flatten(...)
  local lines = {}
  append_flat(data.get(...), "", lines)
  return table.concat(lines)
end

return data
