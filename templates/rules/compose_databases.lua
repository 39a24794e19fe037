-- Turns the database images of a Compose file into databases by name, and rewrites the variables that lead to them.
local data = require("data")
local databases = require("databases")
local re = require("re")
local Set = require("set")

local compose_databases = {}

local DSN_PARTS = { host = "host", server = "host", port = "port", user = "user", username = "user", userid = "user",
  uid = "user", password = "inner_password", pwd = "inner_password", database = "name", dbname = "name" }

-- Returns a description of the server if a recipe can replace its image.
local function recognize(host, service)
  local program, tag = re.match(re.replace(data.text(service, "image"), "mysql/mysql-server", "mysql"),
    [[^(?:docker\.io/)?(?:library/)?(postgres|mysql|mariadb|redis)(?::([^@]*))?(?:@.*)?$]])
  if not program or service.build or re.has(data.flatten(service, "volumes"), "initdb") then
    return nil
  end
  local number = re.match(tag, program == "postgres" and [[^\d+]] or [[^\d+(?:\.\d+)?]])
  local major, minor = (number or "99"):match("(%d+)%.?(%d*)")
  local is_supported = tonumber(major .. "." .. (#minor == 1 and minor or "9")) >= databases.PROGRAMS[program].oldest
  return { host = host, program = program, version = number and is_supported and number or databases.PROGRAMS[program].version }
end

-- Returns the first server of each kind, by the name that "flotilla add" would give it.
function compose_databases.declare(model)
  local servers = {}
  for name, service in data.entries(model.services) do
    local server = recognize(name, service)
    local own_name = server and databases.PROGRAMS[server.program].name
    if server and not servers[own_name] and (name == own_name or not model.services[own_name]) then
      servers[own_name] = server
    end
  end
  return servers
end

-- Returns the value with the server's new address and login, if it is a URL or a connection string for that server.
local function rewrite_address(server, original)
  local value = databases.without_tls(original)
  local program, host = server.program, re.quote(server.host)
  local scheme, path, query = re.match(value, [[^([\w+:]+)://(?:[^/]*@)?]] .. host .. [[(?::\d+)?(/[^?]*)?(\?.*)?$]])
  if scheme and scheme:find("^jdbc:") then
    return ("%s://%s:%s/app%s"):format(scheme, databases.setting(program, "host"), databases.setting(program, "port"), query)
  elseif scheme then
    return databases.url(program, scheme, (program == "redis" and path or "/app") .. query)
  elseif re.has(value, [[@tcp\(]] .. host .. "[:)]") then
    return ("app:%s@tcp(db:3306)/app%s"):format(databases.setting(program, "inner_password"), value:match("%?[^@]*$") or "")
  elseif re.has(value:lower(), "(?:^|[; ])(?:host|server)=" .. host:lower() .. "(?:[;: ]|$)")
    and re.has(value:lower(), "password=|pwd=") then
    return re.replace(value, "([A-Za-z]+(?: [Ii][Dd])?)=([^; ]*)", function(key, old)
      return key .. "=" .. (databases.setting(program, DSN_PARTS[key:lower():gsub(" ", "")] or "") or old)
    end)
  end
  return nil
end

local function database_in(address)
  return re.match(address, [[^[^?]*(?:\)|[^/])/([^/?]+)(?:\?.*)?$]]) or re.match(address:lower(), "(?:database|dbname)=([^; ]+)")
end

-- True if a variable with this prefix has an address, and is not among the `changes` for the replaced server.
local function names_other_server(env, prefix, changes)
  for name in data.entries(env) do
    if re.has(name, "^" .. prefix .. "(?:HOST|HOSTNAME|SERVER|ADDR|UR[LI])$") and not changes[name] then
      return true
    end
  end
  return false
end

-- Returns the variables of `env` that change if the server is replaced, and whether they include its password. Adds
-- the names of the SQL databases that they select to the Set `databases_used`.
function compose_databases.rewrite(server, env, databases_used)
  local changes, prefixes, has_password = data.new_map(), {}, false
  for name, value in data.entries(env) do
    local address = rewrite_address(server, value)
    local is_host = re.has(value, "^" .. re.quote(server.host) .. [[(?::\d+)?$]]) and re.has(name:upper(), "HOST|SERVER|ADDR")
    if address or is_host then
      data.put(changes, name, address or value:gsub("^[^:]*", databases.setting(server.program, "host")))
      has_password = has_password or address ~= nil and not address:find("^jdbc:")
      databases_used:add(address and server.program ~= "redis" and database_in(value) or nil)
      -- Beside SHOP_DATABASE=URL, variables such as SHOP_PASSWORD are the application's own.
      local prefix = name:match("^(.*_)") or name:match("^PG") or ""
      local is_whole = address and not address:find("^jdbc:") and not re.has(prefix:upper(), "DB|DATA|SQL|POSTGRES|PG|REDIS")
      prefixes[#prefixes + 1] = not is_whole and prefix or nil
    end
  end
  for name, value in data.entries(env) do
    local part, prefix = databases.part_of(name), name:match("^(.*_)") or name:match("^PG")
    local is_web_port = part == "port" and re.has(value, [[^(?:80|80\d\d|[345]000|9000)$]])
    for _, wanted in ipairs(part and part ~= "host" and not is_web_port and not changes[name] and prefixes or {}) do
      if prefix == wanted or prefix == wanted .. "DB_"
        or part == "password" and prefix == "DB_" and server.program ~= "redis" and not names_other_server(env, prefix, changes) then
        databases_used:add(part == "name" and server.program ~= "redis" and value or nil)
        data.put(changes, name, part == "name" and server.program == "redis" and value or databases.setting(server.program, part))
        has_password = has_password or part == "password"
      end
    end
  end
  return changes, has_password
end

-- Returns how a service uses the server, if no change of a variable can follow that use, and otherwise nil.
local function find_fixed_use(server, definition, service)
  for _, mount in ipairs(data.list(service, "volumes")) do
    for _, own in ipairs(data.list(definition, "volumes")) do
      if data.text(own, "source") and data.text(own, "source") == data.text(mount, "source") and not own.read_only then
        return "mounts its data"
      end
    end
  end
  local command = data.flatten(service, "command") .. data.flatten(service, "entrypoint")
  return re.has(command, "(?:@|redis://)" .. re.quote(server.host) .. [[(?:[:/"' ]|$)]]) and "has its URL in a command" or nil
end

-- Returns the changed variables of each client of the server. The result is nil and a reason unless all clients can be
-- given the new password, and use the same database. `modules` has what the rules know of each service's source code.
function compose_databases.plan_clients(model, modules, server)
  local rewrites, database_names = data.new_map(), Set.new()
  for name, service in data.entries(model.services) do
    local m = modules[name]
    local changes, has_password = compose_databases.rewrite(server, service.environment, database_names)
    local is_named = data.keys(changes)[1] ~= nil
    local has_driver = m and re.has(m.libraries, databases.PROGRAMS[server.program].driver)
    local fixed_use = name ~= server.host and find_fixed_use(server, model.services[server.host], service)
    if fixed_use then
      return nil, name .. " " .. fixed_use
    elseif name ~= server.host and (is_named or has_driver or data.get(service, "depends_on", server.host)) then
      local can_connect = m and (service.env_file and server.program ~= "redis" or databases.can_connect(m, server.program))
      if not has_password and (not can_connect or is_named and not m.spring) then
        return nil, ("no variable of %s can take the new password"):format(name)
      end
      data.put(rewrites, name, changes)
    end
  end
  if #database_names > 1 then
    return nil, "its clients use several databases"
  end
  return data.keys(rewrites)[1] and rewrites, "no variable of another service names it"
end

-- A client may have the server's login under further names, which must not keep the old one. If they are from a shared
-- env_file and no variable names the server, they are removed, and databases.lua provides those that the service reads.
local function change_shared_login(server, service, changes)
  local env, is_named = service.environment, data.keys(changes)[1] ~= nil
  local pattern = ("^((?:DB|DATABASE|%s)_)[A-Z]+$"):format(server.program == "postgres" and "POSTGRES" or "MYSQL")
  for _, name in ipairs(server.program ~= "redis" and data.keys(env) or {}) do
    local prefix, part = re.match(name, pattern), databases.part_of(name)
    if prefix and re.has(part, "^(?:name|user|password)$") and not changes[name] and not names_other_server(env, prefix, changes) then
      env[name] = nil
      data.put(changes, name, (is_named or not service.env_file) and databases.setting(server.program, part) or nil)
    end
  end
end

-- Gives a service the `changes` that `rewrite` has returned.
function compose_databases.provide(m, server, changes)
  for variable, value in data.entries(changes) do
    if re.has(variable, "^(?:DB|REDIS)_HOST$") then
      databases.provide(m, variable, server.program, "host")
    end
    m:provide(variable, value)
  end
end

-- For "flotilla init". Returns false if the server keeps its image.
function compose_databases.replace_server(project, model, modules, server)
  local rewrites, changes_of = compose_databases.plan_clients(model, modules, server), {}
  if not rewrites then
    return false
  end
  if model.services[server.host].volumes then
    project.notes:add(("The database of %s starts empty. To copy data into it, use: flotilla backups load"):format(server.host))
  end
  for name, changes in data.entries(rewrites) do
    changes_of[modules[name]] = changes
  end
  modules[server.host].declared, modules[server.host], model.services[server.host] = nil, nil, nil
  project:each(function(m)
    databases.use(m, server.program)
    m.declared.database = server.program ~= "redis" and not data.keys(changes_of[m])[1] and server.program or m.declared.database
    change_shared_login(server, m.declared.service, changes_of[m])
    for variable in data.entries(changes_of[m]) do
      m.declared.service.environment[variable] = nil
    end
    compose_databases.provide(m, server, changes_of[m])
  end, function(m) return changes_of[m] end)
  return true
end

return compose_databases
