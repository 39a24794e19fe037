-- Parses TOML 1.1 into the trees of data.lua. Debian 12 has no parser for C. Numbers and dates stay texts.
--
-- Source: https://toml.io/en/v1.1.0
local data = require("data")

local toml = {}

local DEPTH_MAX = 64
local ESCAPES = { b = "\b", e = "\27", f = "\f", n = "\n", r = "\r", t = "\t", ['"'] = '"', ["\\"] = "\\" }
local HEX_DIGITS = { x = 2, u = 4, U = 8 }

local Parser = {}
Parser.__index = Parser

function Parser:fail(expected)
  local _, breaks = self.text:sub(1, self.at - 1):gsub("\n", "")
  error({ message = ("line %d: expected %s"):format(breaks + 1, expected) })
end

-- Consumes and returns the text that a Lua pattern matches at the current position.
function Parser:take(pattern)
  local taken = self.text:match("^" .. pattern, self.at)
  self.at = self.at + #(taken or "")
  return taken
end

function Parser:expect(pattern, expected)
  return self:take(pattern) or self:fail(expected)
end

function Parser:skip_blank_lines()
  repeat
    self:take("%s*")
  until not self:take("#[^\n]*")
end

function Parser:escape()
  if self:take("[ \t]*\n%s*") then
    return ""
  end
  local letter = self:expect(".", "an escape")
  if not HEX_DIGITS[letter] then
    return ESCAPES[letter] or self:fail("an escape")
  end
  local code = tonumber(self:expect(("%x"):rep(HEX_DIGITS[letter]), "hexadecimal digits"), 16)
  return code > 0 and code <= 0x10ffff and utf8.char(code) or self:fail("a character")
end

-- The opening quote has been consumed.
function Parser:string(quote)
  local is_long = self:take(quote .. quote) ~= nil
  local plain = "[^" .. quote .. (quote == '"' and "\\" or "") .. (is_long and "" or "\n") .. "]*"
  local parts = {}
  if is_long then
    self:take("\n")
  end
  while true do
    parts[#parts + 1] = self:take(plain)
    if self:take("\\") then
      parts[#parts + 1] = self:escape()
    else
      local quotes = self:expect(is_long and quote .. "+" or quote, "the end of the string")
      if not is_long or #quotes >= 3 then
        return table.concat(parts) .. quotes:sub(4)
      end
      parts[#parts + 1] = quotes
    end
  end
end

-- Returns the parts of a dotted key.
function Parser:key()
  local parts = {}
  repeat
    self:take("[ \t]*")
    local quote = self:take("[\"']")
    parts[#parts + 1] = quote and self:string(quote) or self:expect("[%w_-]+", "a key")
    self:take("[ \t]*")
  until not self:take("%.")
  return #parts <= DEPTH_MAX and parts or self:fail("a shorter key")
end

-- Returns the table that holds the last part of `key`, and that part. A list of tables stands for its last one.
function Parser:enter(map, key)
  for i = 1, #key - 1 do
    local inner = map[key[i]] or data.put(map, key[i], data.new_map())
    inner = type(inner) == "table" and not data.is_map(inner) and inner[#inner] or inner
    map = data.is_map(inner) and inner or self:fail(key[i] .. " to be a table")
  end
  return map, key[#key]
end

function Parser:pair(map, depth)
  local holder, name = self:enter(map, self:key())
  self:expect("=[ \t]*", '"="')
  if holder[name] ~= nil then
    self:fail(name .. " to be set only once")
  end
  data.put(holder, name, self:value(depth + 1))
end

-- Calls `read_item` for the items of a list or an inline table, up to its closing bracket.
function Parser:items(closer, read_item)
  self:skip_blank_lines()
  while not self:take(closer) do
    read_item()
    self:skip_blank_lines()
    if not self:take(",") then
      self:expect(closer, '"," or "' .. closer .. '"')
      return
    end
    self:skip_blank_lines()
  end
end

function Parser:value(depth)
  if depth > DEPTH_MAX then
    self:fail("less nesting")
  end
  local opener = self:take("[\"'[{]")
  if opener == "[" then
    local list = {}
    self:items("]", function() table.insert(list, self:value(depth + 1)) end)
    return list
  elseif opener == "{" then
    local map = data.new_map()
    self:items("}", function() self:pair(map, depth) end)
    return map
  elseif opener then
    return self:string(opener)
  elseif self:take("true") then
    return true
  elseif self:take("false") then
    return false
  end
  return self:take("%d+%-%d+%-%d+ %d[%w:.+-]*") or self:take("[+-]?inf") or self:take("[+-]?nan")
    or self:expect("[+-]?%d[%w_:.+-]*", "a value")
end

-- Reads "[a.b]" or "[[a.b]]" after the first bracket, and returns the table for the following keys.
function Parser:header(root)
  local is_list = self:take("%[") ~= nil
  local holder, name = self:enter(root, self:key())
  self:expect(is_list and "]]" or "]", '"]"')
  local value = holder[name] or data.put(holder, name, is_list and {} or data.new_map())
  if type(value) ~= "table" or data.is_map(value) == is_list then
    self:fail(name .. " to be set only once")
  elseif is_list then
    table.insert(value, data.new_map())
    return value[#value]
  end
  return value
end

function Parser:document()
  local root = data.new_map()
  local current = root
  self:skip_blank_lines()
  while self.at <= #self.text do
    if self:take("%[") then
      current = self:header(root)
    else
      self:pair(current, 0)
    end
    self:take("[ \t]*")
    self:take("#[^\n]*")
    self:expect("\n", "the end of the line")
    self:skip_blank_lines()
  end
  return root
end

-- Returns the tree, or nil and a message.
function toml.parse(source)
  local parser = setmetatable({ text = source:gsub("\r\n?", "\n") .. "\n", at = 1 }, Parser)
  local is_valid, result = pcall(parser.document, parser)
  if is_valid then
    return result
  end
  return nil, type(result) == "table" and result.message or error(result, 0)
end

return toml
