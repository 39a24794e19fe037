-- Writes the text of the service file.
local data = require("data")
local service_keys = require("service_keys")
local text = require("text")

local service_file = {}

-- Returns the lines of a key of service_keys.lua. A key without a value has none. Its other fields choose a style.
local function format_key(key)
  local name, value = text.yaml(key[1]), key[2]
  local lines = {}
  if type(value) == "string" and value:find("^%w.*\n.") and not value:find("\n\n$") and not value:find("[^\n -~]") then
    local body = value:gsub("\n$", "")
    lines[1] = name .. (body == value and ": |-\n" or ": |\n") .. body:gsub("[^\n]+", "  %0")
  elseif key.raw or value ~= nil and type(value) ~= "table" then
    lines[1] = name .. ": " .. (key.raw or text.yaml(tostring(value)))
  elseif key.folded then
    lines = { name .. ": >-", "  " .. table.concat(key.folded, "\n  ") }
  elseif data.is_map(value) then
    for inner, item in data.entries(value) do
      lines[#lines + 1] = format_key({ inner, item, comment = key.comments and key.comments[inner] }):gsub("[^\n]+", "  %0"):match("(.+)\n")
    end
    if #lines > 0 then
      table.insert(lines, 1, name .. ":")
    end
  elseif value and #value > 0 and key.is_block then
    lines[1] = name .. ":" .. (key.anchor and " &" .. key.anchor or "")
    for _, item in ipairs(value) do
      lines[#lines + 1] = "  - " .. text.yaml(item)
    end
  elseif value and #value > 0 then
    lines[1] = ("%s%s: [%s]"):format(key.is_disabled and "# " or "", name, text.list(value))
  end
  if #lines == 0 then
    return ""
  end
  return (key.comment and "# " .. key.comment .. "\n" or "") .. table.concat(lines, "\n") .. "\n"
end

local function format_keys(keys)
  local parts = {}
  for i, key in ipairs(keys) do
    parts[i] = format_key(key)
  end
  return table.concat(parts)
end

local function format_member(name, keys)
  return "  " .. text.yaml(name) .. ":\n" .. format_keys(keys):gsub("[^\n]+", "    %0")
end

function service_file.format(project)
  local members, is_several = {}, project:has_several_services()
  project:each_service(function(m)
    m.group.build:extend(m.build)
    m.group.bundle:extend(m.bundle)
    m.group.members:add(#m.build + #m.bundle > 0 and m.name or nil)
  end)
  project:each_service(function(m)
    members[#members + 1] = is_several and format_member(m.name, service_keys.list(m)) or format_keys(service_keys.list(m))
  end)
  for name, keys in data.entries(project.servers) do
    members[#members + 1] = format_member(name, keys)
  end
  return "# Flotilla service file. For all keys, run: flotilla help service-file\n"
    .. format_keys({ { "edition", "2" }, { "name", not is_several and project.names[1] or nil }, { "project", project.id } })
    .. (is_several and "services:\n" or "") .. table.concat(members, "\n")
end

return service_file
