-- Takes the settings for data from a Compose file whose services are not used.
--
-- "flotilla add" chooses its own names and passwords, so a host in the code gets the server that Compose defines for it.
local data = require("data")
local re = require("re")
local reader = require("compose_reader")
local Set = require("set")

local compose_servers = {}

local PROGRAMS = {
  postgres = { port = "5432", data = "/var/lib/postgresql" },
  mysql = { port = "3306", data = "/var/lib/mysql" },
  mariadb = { port = "3306", data = "/var/lib/mysql" },
  redis = { port = "6379", data = "/data" },
  mongo = { port = "27017", data = "/data/db" },
}

local function names_host(m, name)
  return re.has(m.source, ([[(?:://|:[^ /"']*@|@tcp\()%s[:/)"']|(?:[hH]ost|Addr)["']? *[=:] *["']%s[:"']|]]
    .. "(?:host|Host|Server)=%s[; ].*[uU]ser"):format(name, name, name))
end

local function add_server(m, name, service, program, file)
  local env = service.environment
  env.PGDATA = nil
  if re.has(data.flatten(env), "PASSWORD|AUTH_METHOD") then
    m:add_step("flotilla.yaml has the password of %s from %s, which anyone with the repository knows: before you store "
      .. "real data, replace it with a secret there and in the code", name, file)
  end
  if program == "postgres" then
    data.put(env, "PGDATA", "/var/lib/postgresql/pgdata")
  end
  data.put(m.project.servers, name, {
    { "image", service.image, comment = ("The code names this host, so the server has the settings of %s."):format(file) },
    { "port", PROGRAMS[program].port },
    { "protocol", "tcp" },
    { "volumes", Set.new(name .. "-data:" .. PROGRAMS[program].data) },
    { "env", env },
    { "rollout", raw = "{watch: off}" },
  })
  m.project.server_lines:add(("%s: the image %s in %s"):format(name, service.image, file))
end

local function connect(m, name, service, file)
  local program = re.match(data.text(service, "image"), [[^(postgres|mysql|mariadb|redis|mongo)(?::[\w.-]+)?$]])
  if not program or not re.has(name, [[^[a-z][a-z\d-]{0,40}$]]) or m.project.names:has(name)
    or re.has(m.source, program == "redis" and "REDIS_URL" or "DATABASE_UR[LI]") or not names_host(m, name) then
    return
  end
  m.has_own_database = m.has_own_database or program ~= "redis" and program ~= "mongo"
  m.own_servers:add(program)
  if re.has(data.flatten(service), "^(?:env_file|command|secrets|environment.*" .. reader.UNKNOWN .. "|volumes.*initdb)") then
    m:add_step('%s connects to the host "%s" of %s: copy that service from the output of flotilla import compose', m.name, name, file)
    return
  end
  m.needs:add(name)
  m.after:add(name)
  m:why('Its code names the host "%s", which %s defines.', name, file)
  if not m.project.servers[name] then
    add_server(m, name, service, program, file)
  end
end

-- The application's own entry shows which variable moves its SQLite file to a volume.
local function move_sqlite_file(m, service)
  for name, value in data.entries(service.build and m.image and m.is_top and service.environment) do
    if re.has(value, [[^(?:sqlite3?:///)?/(?:[\w.-]+/)+[\w.-]+\.(?:db3?|sqlite3?)$]]) then
      m:provide(name, value)
    end
  end
end

function compose_servers.apply(project)
  project:each(function(m)
    for name, service in data.entries(project.compose_services) do
      connect(m, name, service, project.compose_file)
      move_sqlite_file(m, service)
    end
  end, function(m) return m.is_service and not m.site end)
end

return compose_servers
