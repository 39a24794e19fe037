-- Turns the database images of a Compose file into databases by name, and rewrites the variables that lead to them.
local data = require("data")
local databases = require("databases")
local re = require("re")

local compose_databases = {}

local DSN_PARTS = { host = "host", server = "host", port = "port", user = "user", username = "user", userid = "user",
  uid = "user", password = "inner_password", pwd = "inner_password", database = "name", dbname = "name" }

-- Returns a description of the server if a recipe can replace its image.
function compose_databases.recognize(host, service)
  local program, tag = re.match(data.text(service, "image"),
    [[^(?:docker\.io/)?(?:library/)?(postgres|mysql|mariadb|redis)(?::([^@]*))?(?:@.*)?$]])
  if not program or service.build or re.has(data.flatten(service, "volumes"), "initdb") then
    return nil
  end
  local number = re.match(tag, program == "postgres" and [[^\d+]] or [[^\d+(?:\.\d+)?]])
  local major, minor = (number or "99"):match("(%d+)%.?(%d*)")
  local is_supported = tonumber(major .. "." .. (#minor == 1 and minor or "9")) >= databases.PROGRAMS[program].oldest
  return { host = host, program = program, version = number and is_supported and number or databases.PROGRAMS[program].version }
end

-- Returns the value with the server's new address and login, if it is a URL or a connection string for that server.
local function rewrite_address(server, value)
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
      prefixes[#prefixes + 1] = name:match("^(.*_)") or name:match("^PG") or ""
    end
  end
  for name, value in data.entries(env) do
    local part, prefix = databases.part_of(name), name:match("^(.*_)") or name:match("^PG")
    for _, wanted in ipairs(part and part ~= "host" and not changes[name] and prefixes or {}) do
      if prefix == wanted or prefix == wanted .. "DB_" or part == "password" and prefix == "DB_" and server.program ~= "redis" then
        databases_used:add(part == "name" and server.program ~= "redis" and value or nil)
        data.put(changes, name, part == "name" and server.program == "redis" and value or databases.setting(server.program, part))
        has_password = has_password or part == "password"
      end
    end
  end
  return changes, has_password
end

return compose_databases
