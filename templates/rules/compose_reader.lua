-- Reads a Compose file into the form that "docker compose config" prints, which the translator of "flotilla import
-- compose" takes. Docker need not be installed, and no secret of the developer's .env gets into the result.
--
-- Source: the Compose Specification.
local data = require("data")
local keys = require("keys")
local re = require("re")
local shell = require("shell")
local text = require("text")

local reader = {}

-- Stands for the value of a variable that the repository does not set.
reader.UNKNOWN = "\u{fffd}"
-- Likewise for ${NAME:?}, without which Compose does not start.
reader.REQUIRED = reader.UNKNOWN .. "\u{fffc}"

-- The variables of each service in which the name of each unknown variable is kept between two marks.
local templates = setmetatable({}, { __mode = "k" })

local BOOLEANS = "^(?:init|read_only|privileged|stdin_open|tty|internal|external|disable|nocopy|create_host_path|required)$"

local function map_of(fields, order)
  local map = data.new_map()
  for _, key in ipairs(order) do
    data.put(map, key, fields[key])
  end
  return map
end

local function resolve(value, key, look_up)
  if data.is_map(value) then
    for inner_key, inner in data.entries(value) do
      value[inner_key] = resolve(inner, key ~= "environment" and inner_key or "", look_up)
    end
  elseif type(value) == "table" then
    for i, item in ipairs(value) do
      value[i] = resolve(item, "", look_up)
    end
  elseif type(value) == "string" then
    value = shell.expand(value, look_up)
    if re.has(key, BOOLEANS) then
      return value == "true"
    end
  end
  return value
end

-- Turns a list of "NAME=value" into a mapping. A name without a value gets the one of the developer's shell.
local function to_variables(value)
  local variables = data.new_map()
  for name, item in data.entries(value) do
    data.put(variables, name, type(item) == "string" and item or item == false and reader.UNKNOWN or nil)
  end
  for _, item in ipairs(data.is_map(value) and {} or data.list(value)) do
    local name, sign, assigned = re.match(type(item) == "string" and item or nil, [[^([^=]+)(=?)((?:.|\n)*)]])
    if name then
      data.put(variables, name, sign == "=" and assigned or reader.UNKNOWN)
    end
  end
  return variables
end

-- Turns a list of names into a mapping.
local function to_named(value)
  local map = data.new_map()
  for _, name in ipairs(data.is_map(value) and data.keys(value) or data.texts(value)) do
    data.put(map, name, data.is_map(value[name]) and value[name] or data.new_map())
  end
  return map
end

local function absolute(root, path)
  return path:find("^[/~]") and path or text.normalize_path((root .. "/" .. path .. "/"):gsub("//+", "/")):gsub("/$", "")
end

local function to_mount(entry, root)
  if type(entry) == "string" then
    local source, target, options = entry:match("^([^:]*):?([^:]*):?(.*)")
    entry = map_of({
      type = target ~= "" and source:find("^[./~]") and "bind" or "volume",
      source = target ~= "" and source or nil,
      target = target ~= "" and target or source,
      read_only = re.has(options, [[\bro\b]]) or nil,
    }, { "type", "source", "target", "read_only" })
  end
  if data.text(entry, "target") then
    entry.target = entry.target:gsub("(.)/+$", "%1")
  end
  if re.has(data.text(entry, "source"), reader.UNKNOWN .. "|<.*>") and not entry.read_only then
    entry.type, entry.source = "volume", nil -- The user would choose that directory, so it holds data.
  elseif data.text(entry, "type") == "bind" and data.text(entry, "source") then
    entry.source = absolute(root, entry.source)
  end
  return entry
end

local function convert_list(service, key, convert)
  local items = {}
  for _, item in ipairs(data.list(service, key)) do
    items[#items + 1] = convert(item)
  end
  service[key] = service[key] and items or nil
end

-- Only the gateway is public, so a published port becomes an exposed one. Returns 2 if the service was public, 1 if
-- only its own machine could reach it, and otherwise nil.
local function expose_ports(service)
  local labels = data.flatten(service.labels)
  local exposed = { (re.match(labels, [[loadbalancer\.server\.port=(\d+)$]])) }
  local reach = re.has(labels, [[traefik\.(?:http\.routers|frontend)\.]]) and 2 or nil
  for _, entry in ipairs(service.ports and data.list(service, "ports") or {}) do
    local port = data.text(entry, "target") or re.match(data.text(entry), [[(?:^|:)(\d+)(?:/tcp)?$]])
    exposed[#exposed + 1] = data.text(entry, "protocol") ~= "udp" and port or nil
    local is_local = re.has(data.text(entry, "host_ip") or data.text(entry), [[^(?:127\.|\[?::1)]])
    reach = is_local and (reach or 1) or 2
  end
  for _, port in ipairs(data.texts(service, "expose")) do
    exposed[#exposed + 1] = port
  end
  service.ports = nil
  data.put(service, "expose", #exposed > 0 and exposed or nil)
  return reach
end

local function normalize_build(service, root)
  if type(service.build) == "string" then
    service.build = map_of({ context = service.build }, { "context" })
  end
  if data.is_map(service.build) then
    local context = data.text(service.build, "context") or "."
    data.put(service.build, "context", context:find("://") and context or absolute(root, context))
    data.put(service.build, "args", to_variables(service.build.args))
  end
end

local function normalize_service(service, root)
  normalize_build(service, root)
  data.put(service, "environment", to_variables(service.environment))
  for _, key in ipairs({ "command", "entrypoint" }) do
    service[key] = type(service[key]) == "string" and shell.split(service[key]) or service[key] or nil
    convert_list(service, key, function(word) return type(word) == "string" and word or "" end)
  end
  service.depends_on = service.depends_on and to_named(service.depends_on) or nil
  service.networks = service.networks and to_named(service.networks) or nil
  convert_list(service, "volumes", function(entry) return to_mount(entry, root) end)
  convert_list(service, "tmpfs", tostring)
  for _, key in ipairs({ "secrets", "configs" }) do
    convert_list(service, key, function(entry) return data.is_map(entry) and entry or map_of({ source = entry }, { "source" }) end)
  end
  if type(data.get(service, "healthcheck", "test")) == "string" then
    service.healthcheck.test = { "CMD-SHELL", service.healthcheck.test }
  end
end

-- A volume whose options only name a directory of the host is a bind mount of that directory.
local function resolve_bound_volumes(model, root)
  local directories = {}
  for name, definition in data.entries(model, "volumes") do
    local is_bound = re.has(data.text(definition, "driver_opts", "o"), "^r?bind$")
      and (data.text(definition, "driver") or "local") == "local"
    directories[name] = is_bound and data.text(definition, "driver_opts", "device") or nil
    model.volumes[name] = not directories[name] and definition or nil
  end
  for _, service in data.entries(model, "services") do
    for _, mount in ipairs(data.list(service, "volumes")) do
      local dir = data.text(mount, "type") == "volume" and directories[data.text(mount, "source") or ""]
      if dir then
        mount.type, mount.source = "bind", dir
        to_mount(mount, root)
      end
    end
  end
end

local function normalize_definitions(model, root)
  for _, kind in ipairs({ "volumes", "networks", "secrets", "configs" }) do
    model[kind] = model[kind] and to_named(model[kind]) or nil
    for name, definition in data.entries(model, kind) do
      data.put(definition, "name", data.text(definition, "name") or definition.external and name or model.name .. "_" .. name)
      definition.driver = definition.driver ~= "local" and definition.driver or nil -- That is the default.
      definition.file = data.text(definition, "file") and absolute(root, definition.file)
    end
  end
end

local function merge(base, override, key)
  if key == "environment" then
    base, override = to_variables(base), to_variables(override)
  end
  if data.is_map(base) and data.is_map(override) then
    for inner, value in data.entries(override) do
      local name, tag = inner:match("^(.*)!(%l+)$")
      if tag == "reset" or tag == "override" then
        data.put(base, name, tag == "override" and value or nil)
      else
        data.put(base, inner, merge(base[inner] or data.is_map(value) and data.new_map() or nil, value, inner))
      end
    end
    return base
  elseif (key == "volumes" or key == "ports") and not data.is_map(override) then
    local list = data.list(base)
    return table.move(data.list(override), 1, #data.list(override), #list + 1, list)
  end
  return override
end

-- The parser has no tags, so "ports: !reset []" is read as "ports!reset: []".
function reader.parse(top, path)
  return top:parse(path, function(source) return re.replace(source, [[: +(!reset|!override)\b]], "%1:") end)
end

-- Returns the value of a service's variable, with the name of each unknown variable between two reader.UNKNOWN. The
-- second result is true if the file only names the variable, which Compose then leaves unset unless the shell has it.
function reader.template(service, name)
  local value = data.text(templates[service], name)
  return value == reader.UNKNOWN and value .. name .. value or value, value == reader.UNKNOWN
end

-- Returns the model of the files in `paths`, which override each other, and a table with the result of
-- expose_ports for each service. Otherwise returns nil and the reason.
function reader.read(top, paths)
  local model = data.new_map()
  for _, path in ipairs(paths) do
    model = merge(model, reader.parse(top, path))
  end
  local unsupported = re.has(data.flatten(model), [[^include\b|^services\.[^.=]*\.(?:extends|build\.dockerfile_inline)\b]])
    and "it uses include, extends or dockerfile_inline"
    or re.has(data.flatten(model, "configs"), [[\.content=]]) and "it has inline configs"
  if unsupported or not data.keys(model, "services")[1] then
    return nil, unsupported or "it has no services that can be read"
  end
  local own, published = shell.read_variables(top:read(".env") .. top:read(text.dir(paths[1]) .. ".env")), {}
  local function look_up(name, written)
    -- A default is meant for production, and these files for development. Any text of .env may be a secret, except a
    -- port, a version or the root path.
    local number = not keys.is_confidential(name) and re.match(own[name], [[^/$|^\d{2,5}$|^\d{1,3}(?:\.\d{1,3}){1,2}$]])
    local value = top.example[name] or number
    local is_usable = value and not re.has((name .. "=" .. value):lower(), [[\$|debug|localhost|127\.0\.0\.1|=(?:dev|development|local)$]])
    return nil, is_usable and value or written:find("^[^:]*:?%?") and reader.REQUIRED or reader.UNKNOWN
  end
  for _, service in data.entries(model, "services") do
    templates[service] = resolve(to_variables(data.get(service, "environment")), "environment", function(name, written)
      local _, value = look_up(name, written)
      return nil, value:find(reader.UNKNOWN) and reader.UNKNOWN .. name .. reader.UNKNOWN or value
    end)
  end
  resolve(model, "", look_up)
  model.version = nil
  data.put(model, "name", top.project.id)
  local root = absolute(top.project.root, text.dir(paths[1]))
  for name, service in data.entries(model, "services") do
    if data.is_map(service) then
      normalize_service(service, root)
      published[name] = expose_ports(service)
    else
      model.services[name] = nil
    end
  end
  normalize_definitions(model, root)
  resolve_bound_volumes(model, root)
  return model, published
end

return reader
