-- Lists the keys of a service. Each is a table {NAME, VALUE, comment = TEXT}, which service_file.lua writes.
local data = require("data")
local host = require("host")
local re = require("re")
local Set = require("set")
local spring = require("spring")

local service_keys = {}

local LISTENS = "The service must listen on $HOST:$PORT."

local function join(first, second)
  return Set.new():extend(first):extend(second)
end

-- Returns the variables in `pairs`, which alternates names and values, and then those of the rules.
local function env_key(m, pairs_of_kind)
  local env = data.new_map()
  for i = 1, #pairs_of_kind, 2 do
    if pairs_of_kind[i + 1] then
      data.put(env, pairs_of_kind[i], pairs_of_kind[i + 1])
    end
  end
  for name, value in data.entries((m.kind == "python" or m.kind == "django") and m.python.derived) do
    m.env_comments[name] = value:find("^from:") and 'A value that starts with "from:" is taken from that variable.' or nil
    data.put(env, name, value)
  end
  for name, value in data.entries(m.env) do
    data.put(env, name, value)
  end
  return { "env", env, comments = m.env_comments }
end

local function uploaded_directory(m, comment)
  return { { "run", m.command, comment = not m.is_worker and comment or nil }, { "dir", m.upload }, { "include", m.include },
    { "ignore", join({ ".env", ".env.*" }, m.ignore) } }
end

local function with(keys, ...)
  return table.move({ ... }, 1, select("#", ...), #keys + 1, keys)
end

local function python_path(m)
  return m.python.path and ".flotilla:" .. m.python.path or ".flotilla"
end

local function own_volume(m)
  return m.owner:sub(1, 58) .. "-data"
end

local KINDS = {}

function KINDS.unknown(m)
  return with(uploaded_directory(m, "Replace this with the command that starts your service. " .. LISTENS), env_key(m, {}))
end

function KINDS.plain(m)
  return with(uploaded_directory(m, LISTENS), env_key(m, {}))
end

function KINDS.go(m)
  return with(uploaded_directory(m), env_key(m, {}))
end

KINDS.node = KINDS.go

function KINDS.next(m)
  return { env_key(m, {}) }
end

function KINDS.python(m)
  m.volumes:add(m.needs_volume and own_volume(m) .. ":" .. m.below .. ".flotilla/data" or nil)
  return with(uploaded_directory(m, LISTENS), env_key(m, {
    "PYTHONPATH", python_path(m),
    "ASGI_APPLICATION", m.python.application or false,
    "SQLITE_DIRECTORY", m.needs_volume and ".flotilla/data",
    "SQLITE_FILE", m.python.temporary_file or false,
    "LISTEN_ON_PORT", m.python.has_own_server and not m.is_worker and "1" or false,
    "FORCE_DEBUG_OFF", m.python.may_serve_debugger and "1" or false,
  }))
end

function KINDS.django(m)
  local secret = m.owner .. "/secret-key"
  m.secrets:add(secret)
  m.volumes:add(m.needs_volume and own_volume(m) .. ":.flotilla/data" or nil)
  m.env_comments.ALLOWED_HOSTS = 'The hosts of "route", separated by commas.'
  m.env_comments.SERVE_MEDIA = "Anyone can read the files at MEDIA_URL, unless urls.py has a view below it. Remove this "
    .. "if they are private."
  return with(uploaded_directory(m), env_key(m, {
    "PYTHONPATH", python_path(m),
    "PROJECT_SETTINGS_MODULE", m.django.settings,
    "SECRET_KEY", "secret:" .. secret,
    "ALLOWED_HOSTS", #m.routes > 0 and m.project.host or "*",
    "ASGI_APPLICATION", m.python.application or false,
    "SQLITE_DIRECTORY", m.needs_volume and m.django.has_other_sqlite_file and ".flotilla/data",
    "SERVE_MEDIA", m.django.has_uploads and "1",
  }), { "shareable_volumes", m.needs_volume and not m.data_dir and not m.django.has_other_sqlite_file
    and Set.new(own_volume(m)) or nil, is_disabled = m.django.has_sqlite,
    comment = "Without SQLite, the old and the new release can share the volume, so an update has no pause." })
end

function KINDS.spring(m)
  return { { "run", folded = spring.command_lines(m) },
    { "ports", m.spring.ports, comment = m.spring.has_management_port and "No route leads to the port of Actuator." or nil },
    { "dir", m.upload }, env_key(m, {}) }
end

function KINDS.static(m)
  return {
    { "static", raw = ("{spa: %s}"):format(m.is_spa), comment = "With spa, a page that has no file gets index.html." },
    { "dir", m.upload },
    m.serves_sources and { "include", m.include } or { "gitignore", "false" },
    { "ignore", join({ ".env*", "flotilla.yaml" }, m.ignore) },
  }
end

function KINDS.dockerfile(m)
  local build = data.new_map()
  data.put(build, "context", m.context)
  data.put(build, "file", m.build_file)
  data.put(build, "args", data.keys(m.build_arguments)[1] and m.build_arguments)
  return {
    { "build", build, comment = ("The image is built from the %s by buildah, podman or docker."):format(m.dockerfile) },
    { "run", m.command },
    { "container", m.container },
    { "port", not m.is_worker and m.port or nil, comment = "The container must listen on this port." },
    env_key(m, {}),
  }
end

local function find_migrations(m)
  local paths = Set.new()
  if re.has(m.release, [[manage\.py migrate]]) then
    -- The pattern also covers applications that are added later.
    for _, path in ipairs(m:list("**/migrations/__init__.py")) do
      paths:add(m.dir .. path:gsub("[^/]+/migrations/__init__%.py$", "*/migrations"))
    end
  elseif re.has(m.release, "prisma migrate deploy|(?:db|alembic) upgrade") then
    local path = m:find("{prisma/migrations,migrations/versions,alembic/versions}")
    paths:add(path and m.dir .. path)
  end
  return paths
end

-- The services of one build have the same "prepare", which flotilla deploy then runs once.
local function prepare_key(m)
  local group = m.group
  if not group.members:has(m.name) then
    return { "prepare" }
  elseif m.name ~= group.members[1] then
    return { "prepare", raw = "*build-" .. group.members[1] }
  end
  return { "prepare", join(group.build, group.bundle), is_block = true, anchor = #group.members > 1 and "build-" .. m.name }
end

-- Returns the mapping `name` of the Compose file's entry, or a new one, with a further key.
local function with_declared(m, name, key, value)
  local map = data.get(m.declared and m.declared.keys, name) or data.new_map()
  data.put(map, key, value)
  return map
end

local function health_key(m)
  if not m.has_slow_start then
    return m.has_grpc_health and { "health", raw = "{ready: {grpc: true}}" } or { "health", m.health }
  end
  local health, ready = with_declared(m, "health", "start", "30m"), data.new_map()
  data.put(ready, m.has_grpc_health and "grpc" or "get", m.has_grpc_health and "true" or m.health)
  data.put(health, "ready", health.ready or (m.has_grpc_health or m.health) and ready)
  return { "health", health, comment = 'The first start applies all migrations. After that, you can remove "start" and "deadline".' }
end

local function network_keys(m)
  if m.is_worker then
    return { "listen", "none" }
  end
  local protocol = m.protocol or #m.routes == 0 and "http" or nil
  return #m.routes == 1 and { "route", m.routes[1] } or { "route", m.routes },
    { "private_paths", #m.routes > 0 and m.private_paths or nil },
    { "protocol", protocol, comment = "Calls from other services are balanced for each request. For gRPC, write h2." },
    health_key(m),
    { "rollout", m.has_slow_start and with_declared(m, "rollout", "deadline", "35m") or nil },
    { "metrics", m.metrics },
    { "verify_route", m.has_installer and #m.routes > 0 and "false" or nil,
      comment = "The first request may start the installer. Remove this line after the setup, so that releases are verified." }
end

local EXTENDED = { include = true, ignore = true, writable = true }

local function omit_defaults(keys, defaults)
  for _, key in ipairs(keys) do
    local name, value, default = key[1], key[2], defaults[key[1]]
    if name == "env" then
      for variable, text in data.entries(default) do
        value[variable] = value[variable] ~= text and value[variable] or nil
      end
    elseif EXTENDED[name] then
      key[2] = value:map(function(item) return not Set.new():extend(default or {}):has(item) and item or nil end)
    elseif default and not key.anchor and data.flatten(default) == data.flatten(value) then
      key[2] = nil
    end
  end
end

-- Returns the key "preset", and removes what the presets supply from `keys`.
local function use_presets(m, keys)
  local presets = Set.new()
  for _, name in ipairs(m.helpers) do
    local dir = m.java and "." or m.path
    presets:add(dir == "." and name or name .. ":" .. dir)
    omit_defaults(keys, host.parse_yaml(host.preset(name, dir)))
  end
  presets:add(m.build:lines():find(".flotilla/node.sh", 1, true) and "node-version" or nil)
  return { "preset", #presets == 1 and presets[1] or presets }
end

function KINDS.image(m)
  return { env_key(m, {}) }
end

-- The keys of the Compose file come first, and take precedence. Lists of both are joined.
local function merge_declared_keys(m, keys)
  local declared, merged = m.declared.keys, {}
  declared.volumes = not m.image and declared.volumes or nil
  if #m.routes > 0 then -- With requests through the gateway, a canary can be judged, and the service is no worker.
    local rollout, health = declared.rollout or {}, declared.health or {}
    rollout.steps, rollout.watch, health.worker_after = nil, nil, nil
  end
  for _, key in ipairs(keys) do
    local given = declared[key[1]]
    if given and getmetatable(key[2]) == Set then
      declared[key[1]] = Set.new():extend(data.texts(given)):extend(key[2])
    elseif not given and not (key[1] == "protocol" and not m.protocol or key[1] == "listen") then
      merged[#merged + 1] = key
    end
  end
  for i, name in ipairs(data.keys(declared)) do
    table.insert(merged, i, { name, declared[name] })
  end
  return merged
end

function service_keys.list(m)
  m.upload = m.upload and m.upload:gsub("^%./(.)", "%1"):gsub("^%./$", ".")
  local keys = {
    prepare_key(m),
    { "release", m.release },
    { "migrations", find_migrations(m), comment = 'While these files are unchanged, "release" does not prevent a rollback.' },
  }
  with(keys, table.unpack(KINDS[m.kind](m)))
  with(keys, { "volumes", m.volumes, comment = "The service's data. A volume ties the service to one node." },
    { "writable", m.writable }, { "generate_secrets", m.secrets }, { "needs", m.needs }, { "after", m.after }, network_keys(m))
  table.insert(keys, 1, use_presets(m, keys))
  return m.declared and merge_declared_keys(m, keys) or keys
end

return service_keys
