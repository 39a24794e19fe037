-- Finds and reads the files of a module. These are methods of Module (records.lua), and paths start at its directory.
-- A glob may contain braces and one "**/", which skips the directories of packages and tests.
local data = require("data")
local host = require("host")
local re = require("re")
local text = require("text")
local toml = require("toml")

local files = {}

local SOURCES_MAX = 64 * 1024 * 1024
-- The time of a search grows with the square of a line's length. A longer line is minified, generated or embedded data.
local SOURCE_LINE_MAX = 2048
local CODE = [[\.(?:[cm]?[jt]sx?|go|py|php|md)$]]

function files.warn(m, path, cause)
  host.warn(m.dir .. path, cause)
end

local listings = {}

-- Many rules search the same directories, and no rule changes them.
local function list_once(dir, glob)
  local key = dir .. "\0" .. glob
  listings[key] = listings[key] or host.list(dir, glob)
  return listings[key]
end

-- Returns the paths that match. A path with a brace is left out, because rules use paths in further globs.
-- A search of all directories includes the modules whose code is part of this one.
function files.list(m, glob)
  local paths, dirs = {}, glob:find("^%*%*/") and m.shared_dirs or {}
  for at = 0, #dirs do
    for _, path in ipairs(list_once(m.dir, (dirs[at] or "") .. glob)) do
      paths[#paths + 1] = not path:find("{", 1, true) and path or nil
    end
  end
  return paths
end

-- Returns the lines that are not empty, each with "\n" and no other white space at its end. A missing file has none.
function files.read(m, path)
  local lines = host.read_lines(m.dir .. path, re.has(path, CODE) and SOURCE_LINE_MAX or math.maxinteger)
  return data.blank_separators(lines)
end

-- Returns the first path that is safe in a command. With a `pattern`, the file must match, and its captures follow.
function files.find(m, glob, pattern)
  for _, path in ipairs(m:list(glob)) do
    if text.is_safe_word(path) then
      local captures = pattern and { re.match(m:read(path), pattern) } or { true }
      if captures[1] then
        return path, table.unpack(captures)
      end
    end
  end
  return nil
end

-- Returns the lines of all files that match. `read` may name another method that reads one file.
function files.read_all(m, glob, read)
  local parts, size = {}, 0
  for _, path in ipairs(m:list(glob)) do
    local part = (read or files.read)(m, path)
    size = size + #part
    if size > SOURCES_MAX then
      m:warn(path, "the module's files exceed the limit of 64 MiB; the remaining files are not searched")
      break
    end
    parts[#parts + 1] = part
  end
  return table.concat(parts)
end

local function parse_yaml(source)
  local tree, fault = host.parse_yaml(source)
  if fault and re.has(source, [[^\t+ *[^#\s].*]]) then
    return nil, "it is indented with tabs, which YAML forbids. Use spaces"
  end
  return tree, fault
end

-- The text is UTF-8 by now, whatever it declares.
local function parse_xml(source)
  return host.parse_xml((source:gsub("^%s*<%?xml.-%?>", "")))
end

local FORMATS = {
  json = { "JSON", host.parse_json },
  xml = { "XML", parse_xml },
  csproj = { "XML", parse_xml },
  toml = { "TOML", toml.parse },
  Pipfile = { "TOML", toml.parse },
  yaml = { "YAML", parse_yaml },
  yml = { "YAML", parse_yaml },
}

local function parse(m, path, source)
  if not source:find("%S") then
    return nil
  end
  local format = FORMATS[re.match(path, [[(\w+)(?:\.(?:example|sample|dist))?$]])]
  local tree, fault = format[2](source)
  if fault then
    m:warn(path, fault:find("^it is") and fault or ("it is not valid %s: %s"):format(format[1], fault))
  end
  return tree
end

-- Returns the tree of a JSON, XML, TOML or YAML file. The result is nil if the file is missing or, after a warning, if
-- it is not valid. The function `adapt` may change the text first.
function files.parse(m, path, adapt)
  local source = host.read(m.dir .. path)
  return parse(m, path, adapt and adapt(source) or source)
end

local function flatten_properties(source)
  local lines = {}
  for line in source:gmatch("[^\n]+") do
    local key, value = line:match("^%s*([^#!=:%s][^=:]*)[=:](.*)")
    lines[#lines + 1] = key and text.trim(key) .. "=" .. text.trim(value) .. "\n"
  end
  return table.concat(lines)
end

-- Returns each document of a YAML or properties file as lines of the form "a.b=value".
function files.read_documents(m, path)
  if path:find("%.properties$") then
    return { flatten_properties(m:read(path)) }
  end
  -- Maven replaces @name@ before Spring reads the file. YAML allows no value to begin with that sign.
  local source = re.replace(host.read(m.dir .. path):gsub("\r\n?", "\n"), [[([:-] +)@([\w.-]+@)]], "%1$%2")
  local documents, breaks = {}, ""
  for document in re.replace(source, [[^---(?:[ \t].*)?$]], "\0"):gmatch("[^\0]+") do
    documents[#documents + 1] = data.flatten((parse(m, path, breaks .. document)))
    breaks = breaks .. document:gsub("[^\n]+", "") -- so that a message has the line's number in the file
  end
  return documents
end

function files.read_settings(m, path)
  return table.concat(m:read_documents(path))
end

return files
