-- Conversions of names, paths and values.
local text = {}

local NAME_MAX = 63

function text.trim(value)
  local first = value:find("%S")
  return first and value:match(".*%S", first) or ""
end

function text.starts_with(value, prefix)
  return value:sub(1, #prefix) == prefix
end

-- Derives a valid name of a service: "My_Shop" becomes "my-shop".
function text.name(value)
  local name = value:lower():gsub("[^a-z0-9]+", "-"):gsub("^%-", ""):sub(1, NAME_MAX):gsub("%-$", "")
  return name ~= "" and name or "app"
end

-- Derives the name of an environment variable: "my-shop" becomes "MY_SHOP".
function text.variable(value)
  return (value:upper():gsub("%-", "_"))
end

-- Returns the directory of a path with its final slash, or "".
function text.dir(path)
  return path:match("^.*/") or ""
end

-- Removes each "./" and "NAME/../" from a relative path.
function text.normalize_path(path)
  local parts = {}
  for part in path:gmatch("[^/]*/?") do
    if part == "../" and #parts > 0 and parts[#parts] ~= "../" then
      parts[#parts] = nil
    elseif part ~= "./" and part ~= "" then
      parts[#parts + 1] = part
    end
  end
  return table.concat(parts)
end

-- True if a path can be a word of a shell command without quotes, and is not an option.
function text.is_safe_word(path)
  return #path <= 200 and path:find("^[%w_./][%w_./-]*$") ~= nil
end

-- Adds quotes if YAML would read the value differently, in a block or in a flow sequence.
function text.yaml(value)
  local is_plain = value:find("^[%w./_$=()][%w ./_$=:*&()-]*$") and not value:find("[: ]$") and not value:find(": ")
  if is_plain and value:lower() ~= "null" then
    return value
  elseif value:find("%c") or value:find("\u{85}") or value:find("\xe2\x80[\xa8\xa9]") then
    local escaped = value:gsub('[%c"\\]', function(c) return ("\\x%02x"):format(c:byte()) end)
    return '"' .. escaped:gsub("\u{85}", "\\N"):gsub("\u{2028}", "\\L"):gsub("\u{2029}", "\\P") .. '"'
  end
  return "'" .. value:gsub("'", "''") .. "'"
end

-- Returns the items of a flow sequence, which also suit a sentence.
function text.list(items)
  local quoted = {}
  for i, item in ipairs(items) do
    quoted[i] = text.yaml(item)
  end
  return table.concat(quoted, ", ")
end

return text
