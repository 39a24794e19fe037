-- Databases by name: which program a service uses, and the variables that lead to its server.
local data = require("data")
local fixed_logins = require("fixed_logins")
local re = require("re")
local Set = require("set")
local text = require("text")

local databases = {}

-- The names and versions are those of "flotilla add".
databases.PROGRAMS = {
  postgres = { name = "db", port = "5432", version = "17", oldest = 13,
    driver = "postgresql|driver/postgres|go-pg/|psycopg|asyncpg|^(?:pg|postgres)$|lib/pq|jackc/pgx|npgsql|features=postgres" },
  mariadb = { name = "db", port = "3306", version = "11.4", oldest = 10.4, driver = "mariadb" },
  mysql = { name = "db", port = "3306", version = "8.4", oldest = 5.7, driver = "mysql" },
  redis = { name = "redis", port = "6379", version = "7.4", oldest = 6, driver = [[\b(?:io)?redis\b|sidekiq]] },
}

local JDBC_SCHEMES = { postgres = "jdbc:postgresql", mariadb = "jdbc:mariadb", mysql = "jdbc:mysql" }

databases.MONGO_DRIVER = [[\b(?:(?:py|connect-|flask.(?:py)?)?mongo(?:db|ose|lass|js|engine)?|motor|monk|mgo|beanie)\b]]

-- Returns the value of a setting such as "host" or "password" for the server of `program`.
function databases.setting(program, part)
  local name = databases.PROGRAMS[program].name
  local password = "secret:" .. name .. "-password"
  local users = { postgres = "app${" .. password .. "|login_suffix}", redis = "default" }
  return ({ host = name, port = databases.PROGRAMS[program].port, user = users[program] or "app", name = "app",
    password = password, inner_password = "${" .. password .. "}", url_password = "${" .. password .. "|url}" })[part]
end

-- `path` follows the port, and is by default the name of the database.
function databases.url(program, scheme, path)
  local function setting(part)
    return databases.setting(program, part)
  end
  return ("%s://%s:%s@%s:%s%s"):format(scheme, setting("user"), setting("url_password"), setting("host"), setting("port"),
    path or program == "redis" and "" or "/app")
end

-- Returns an address that does not require TLS, because the new server has no certificate.
function databases.without_tls(address)
  return re.replace(re.replace(address, "sslmode=(?:require|verify-[a-z]+)", "sslmode=disable"), [[([?&]tls=)[\w-]+]], "%1false")
end

-- Gives a variable a setting. "needs" provides DB_HOST and DB_PORT as a pair, so neither is replaced alone.
function databases.provide(m, variable, program, part)
  local prefix = text.variable(databases.PROGRAMS[program].name)
  if variable == prefix .. "_HOST" or variable == prefix .. "_PORT" then
    m:provide(prefix .. "_HOST", databases.setting(program, "host"))
    m:provide(prefix .. "_PORT", databases.setting(program, "port"))
  else
    m:provide(variable, databases.setting(program, part))
  end
end

-- Returns the programs for which the service has a driver. MySQL's drivers also work with MariaDB.
local function list_possible_programs(m)
  local programs = Set.new()
  for _, program in ipairs({ "postgres", "mariadb", "mysql" }) do
    programs:add(re.has(m.libraries, databases.PROGRAMS[program].driver) and program or nil)
  end
  return programs
end

local function find_configured_program(m)
  local named = re.match(m:read("prisma/schema.prisma"), 'provider *= *"(postgres|mysql)')
    or re.match(m.settings, [[^spring\.(?:datasource|r2dbc)\.url=.*(?:jdbc|r2dbc):(postgres|mysql|mariadb)]])
    or m.django and re.match(m.settings, [[backends\.(postgres|mysql)]])
  local example = re.match(data.flatten(m.example),
    "^(?:DATABASE_URL|DB_(?:URL|CONNECTION|DIALECT|CLIENT)|DATABASE_TYPE)=(postgres|pg|mysql|mariadb)")
  return named or example == "pg" and "postgres" or example
end

-- True if a variable of the image names a SQLite file, or if its documented example has a variable for that file's place.
local function image_uses_sqlite(m)
  if m.image and not m.declared and re.has(data.flatten(m.env), "^[A-Z_]*SQLITE_(?:PATH|DIR|FILE)=/") then
    return true
  end
  for name, value in pairs(m.image and m.image.env or {}) do
    if re.has(name, "DB|DATABASE|SQLITE") and re.has(value, [[\.(?:db3?|sqlite3?)$]]) and not m.env[name] then
      return true
    end
  end
  return false
end

-- A driver shows only that a program is possible. With several, the settings or the Compose file must decide.
-- Returns the program, or else nil and perhaps a step for the user.
function databases.choose_program(m)
  local possible, declared = list_possible_programs(m), m.project.declared_databases.db
  local configured = find_configured_program(m)
  if declared and (possible:has(declared.program) or declared.program == "mariadb" and possible:has("mysql"))
    and (not configured or (configured == "postgres") == (declared.program == "postgres")) then
    return declared.program
  elseif configured and (#possible > 0 or m:find("prisma/schema.prisma")) then
    return configured
  elseif #possible > 0 and image_uses_sqlite(m)
    or m.go and #possible > 0 and (re.has(m.libraries, "sqlite") or m.examples[1] and #m.examples[1].volumes > 0)
    and not re.has(m.source, [[DATABASE_URL|DB_HOST|_DSN\b]]) then
    return nil, ("%s also has a driver for %s: if you configure it to use that, add it with flotilla add"):format(m.name, possible[1])
  elseif possible:has("postgres") and #possible > 1 then
    return nil, ("%s has drivers for %s, and no setting chooses one: add the one that it needs with flotilla add"):format(m.name,
      table.concat(possible, " and "))
  end
  return possible[1]
end

-- Adds the server to the file if the Compose file declares it, and otherwise to the next steps.
function databases.use(m, program)
  local project, name = m.project, databases.PROGRAMS[program].name
  local declared = project.declared_databases[name]
  if not declared or declared.program ~= program or project.names:has(name) or project.servers[name] and not declared.is_used then
    project.users[program] = (project.users[program] or Set.new()):add(m.name)
    return
  elseif not declared.is_used then
    local image = program .. ":" .. declared.version
    declared.is_used = true
    data.put(project.servers, name, { { "database", image }, { "aliases", Set.new(declared.host ~= name and declared.host or nil) } })
    local reason = project.compose_file and ("for the service %s of %s"):format(declared.host, project.compose_file)
    project.server_lines:add(("%s: the database %s, %s"):format(name, image,
      reason or "because the documentation runs the image with that database"))
  end
  m.needs:add(name)
end

local URL_PARTS = { HOST = "host", HOSTNAME = "host", SERVER = "host", PORT = "port", USER = "user", USERNAME = "user", LOGIN = "user",
  PASSWORD = "password", PASS = "password", PASSWD = "password", PWD = "password", NAME = "name", DB = "name", DATABASE = "name" }

-- Returns the setting for which a variable such as DB_USER stands.
function databases.part_of(variable)
  return URL_PARTS[variable:upper():match("[^_]*$"):gsub("^PG", ""):gsub("^DB(.)", "%1"):gsub("^MYSQL", "")]
end

-- Returns the address of the server in the form of `sample`, which is another address or the code for one.
local function address_like(m, program, sample)
  local function setting(part)
    return databases.setting(program, part)
  end

  local scheme, jdbc = re.match(sample, [[([\w+]+)://]]), re.match(sample, "jdbc:[a-z]+")
  if jdbc then
    return ("%s://db:%s/app?user=%s&password=%s"):format(jdbc, setting("port"), setting("user"), setting("url_password"))
  elseif m.go and program ~= "postgres" and program ~= "redis" then
    local query = databases.without_tls(sample):match("%?[%w=&]+") or "?parseTime=true"
    return ("app:%s@tcp(db:3306)/app%s"):format(setting("inner_password"), query)
  end
  return databases.url(program, scheme or program == "postgres" and m.python and "postgresql" or program == "mariadb" and "mysql"
    or program)
end

-- Returns the variables that take a whole address, as their names or their defaults show, and those defaults.
local function list_address_variables(m, prefixes, schemes)
  local found = data.new_map()
  for _, name in ipairs(Set.new():extend(m.named):extend(m.required):extend(data.keys(m.example))) do
    local sample = (m.defaults[name] or "") .. " " .. (m.example[name] or "")
    local is_named = re.has(name,
      ("^(?:[A-Z]+_)?(?:%s)_?(?:UR[LI]|DSN|SOURCE|CONN[A-Z_]*|STRING)$|"
      .. "^(?:[A-Z]+_)?DSN$|^CONNECTION_(?:STRING|UR[LI])$")
      :format(prefixes)) and not re.has(sample, "://") and not re.has(name, "SENTRY|MAILER|REDIS") and not re.has(sample, "^ [a-z]+$")
    if (is_named or re.has(sample, schemes)) and not re.has(name, "TEST|DEV") then
      data.put(found, name, sample)
    end
  end
  return found
end

local function list_sql_variables(m)
  return list_address_variables(m, "DB|DATABASE|POSTGRES|POSTGRESQL|PG|MYSQL|SQL", [[(?:postgres|mysql|mariadb)[\w+]*://|@tcp\(]])
end

-- "needs" provides DATABASE_URL and DB_URL, but Go's driver for MySQL takes no URL. Python's helper derives its own.
local function connect_addresses(m)
  for name, sample in data.entries(not m.spring and not m.framework and list_sql_variables(m)) do
    local is_standard = re.has(name, "^(?:DATABASE|DB)_URL$") and not (m.go and m.database ~= "postgres") and not sample:find("jdbc:")
    if not is_standard and not m.provided:has(name) and not m.env[name] then
      m:provide(name, address_like(m, m.database, name:find("JDBC") and not sample:find("jdbc:") and JDBC_SCHEMES[m.database] or sample))
      m:why("It reads %s, which gets the address of the database that flotilla add creates.", name)
    end
  end
end

local function connect_go(m)
  -- Libraries for configuration put the application's prefix before the name of each variable.
  local prefix = re.match(m.source, [[(?:PrefixLookuper|SetEnvPrefix|envconfig\.Process)\("([A-Za-z][A-Za-z\d]*)_?"]])
  local name = prefix and re.match(m.source, '"((?:DATABASE|DB)_URL)[",]')
  m.named:add(name and prefix:upper() .. "_" .. name)
  m.named:add((re.match(m.source, '"((?:DB|DATABASE|POSTGRES|PG)_(?:URL|URI|DSN|SOURCE|CONN[A-Z_]*))"')))
  local switch = re.match(m.source, '"((?:RUN|AUTO)_MIGRAT(?:E|IONS?)|MIGRATE_ON_START(?:UP)?)[",]')
  local flag = not switch and not m.release and re.match(m.source, [[\.Bool(?:Var)?P?\((?:&[A-Za-z.]+, *)?"(migrate)"]])
  if flag then
    m:add_step('%s has the flag --%s: if the program exits after that migration, set "release" to its command with the flag', m.name, flag)
  elseif switch then
    m:provide(switch, "true")
    m:why("It reads %s, which is set so that it creates its tables.", switch)
  end
end

-- Returns the variables such as DB_USER that the service reads, if a host and a password are among them.
local function list_settings(m)
  local names = Set.new()
  local pattern = "(?:DB_?|DATABASE_|POSTGRES_|POSTGRESQL_|PG_?|MYSQL_?(?:DB_|DATABASE_)?|MARIADB_|SQL_|TYPEORM_)"
    .. [[(?:HOST|HOSTNAME|SERVER|PORT|USER|USERNAME|LOGIN|PASS|PASSWORD|PASSWD|PWD|NAME|DATABASE|DB|DIALECT|TYPE)\b]]
  -- In these languages, such a name is as often that of a constant.
  local source = not (m.python or m.java or m.language == "other" or not m.language) and m.source or ""
  for name in re.each(source, [[\b(?:PROD_|PRODUCTION_)?]] .. pattern) do
    names:add(name)
  end
  for name in re.each(Set.new():extend(m.named):extend(m.required):extend(data.keys(m.example)):lines(), "^(?:[A-Z]+_)?" .. pattern) do
    names:add(not re.has(name, "^(?:TEST|DEV|MONGO|REDIS)") and name or nil)
  end
  return re.has(names:lines(), "(?:HOST|HOSTNAME|SERVER)$") and re.has(names:lines(), "(?:PASS(?:WORD|WD)?|PWD)$") and names or nil
end

-- True if the rules know how to tell the service the address and the password of a server.
function databases.can_connect(m, program)
  local variable = program == "redis" and [[\bREDIS_URL\b]] or [[\bDATABASE_URL\b]]
  return m.spring ~= nil or re.has(m.source .. data.flatten(m.example), variable)
    or program ~= "redis" and (m.framework ~= nil or list_settings(m) ~= nil or data.keys(list_sql_variables(m))[1] ~= nil)
end

-- True if the repository's settings for development or tests give a URL to a variable such as DB_SERVER.
function databases.takes_url(m, name)
  return databases.part_of(name) == "host" and re.has(m:read_all(m.top .. "{,docker/}{*.env,.env.*,*compose*.y*ml}"),
    [[\b]] .. name .. [=[ *[=:] *["']?(?:postgres|mysql|mariadb)[\w+]*://]=])
end

-- The name "db" leads to the standard port, so the application needs no variable for the port.
local function connect_settings(m)
  local names = list_settings(m) or m.required:map(function(name)
    return re.has(name, "^(?:DB|DATABASE|POSTGRES|MYSQL)_") and databases.part_of(name) and name or nil
  end)
  if m.python or m.spring then -- They have the usual variables already.
    names = names:map(function(name) return not m.provided:has(name) and (m.python or m.required:has(name)) and name or nil end)
  end
  if #names == 0 then
    return
  end
  m:why("It reads %s, which get the settings of the database that flotilla add creates.", text.list(names))
  for _, name in ipairs(names) do
    if re.has(name, "(?:DIALECT|TYPE)$") then
      -- Programs spell the name of a database in many ways, such as mysqli and pgsql.
      local spelling = m.database == "postgres" and "(?:postgres|pg)[a-z]*" or "[a-z_]*(?:mysql|maria)[a-z2]*"
      m:provide(name, re.match(m:read_all("{README.md,.env.example}"), name .. [=[ *[=:] *["']?(]=] .. spelling .. ")")
        or m.database == "mariadb" and "mysql" or m.database)
    elseif databases.takes_url(m, name) then
      m:provide(name, address_like(m, m.database, ""))
    else
      databases.provide(m, name, m.database, databases.part_of(name))
    end
  end
end

-- An image has no sitecustomize.py, which resolves these values for a process.
local function connect_python_image(m)
  local scheme = m.python.derived.DATABASE_DRIVER
  if m.database and scheme then
    m:provide("DATABASE_URL", databases.url(m.database, scheme))
  end
  for name, value in data.entries(m.python.derived) do
    local url, part = value:match("^from:(%u+_URL)%.?(.*)")
    local program = url == "REDIS_URL" and "redis" or url and m.database
    if program and part ~= "" then
      databases.provide(m, name, program, part)
    elseif program then
      m:provide(name, databases.url(program, program == "redis" and "redis" or scheme or program == "postgres" and "postgresql" or "mysql"))
    end
  end
end

databases.MONGO_URL = "mongodb://app:${secret:mongo-password|url}@mongo:27017/app?authSource=admin"

local function provide_mongo_address(m)
  local prefixes = m.database and "MONGO|MONGODB|ATLAS" or "MONGO[A-Z_]*|ATLAS|DB|DATABASE"
  local names = Set.new():extend(data.keys(list_address_variables(m, prefixes, [[mongodb(?:\+srv)?://]])))
  names:add((re.match(m.source, [=[(?:env\.|\.get(?:<\w+>)?\(["'])((?:[A-Z]+_)?MONGO[A-Z_]*(?:URI|URL|STRING))\b]=])))
  names:add((re.match(m.source, [[(?:mongoose\s*\.connect|MongoClient(?:\.connect)?)\(\s*process\.env\.(\w+)]])))
  for _, name in ipairs(names:add(m.spring and "SPRING_DATA_MONGODB_URI")) do
    m:provide(name, databases.MONGO_URL)
    m:why("It reads %s, which gets the address of MongoDB.", name)
  end
  if not m.spring then
    fixed_logins.ask(m, { title = "MongoDB", host = "mongo", port = "27017", secret = "mongo-password", variable = "MONGODB_URI",
      schemes = [[mongodb(?:\+srv)?]], is_connected = #names > 0, address = function() return databases.MONGO_URL end })
  end
end

-- MongoDB has no recipe, so its server is a plain container. Returns false if another service has its name.
function databases.connect_mongo(m)
  if image_uses_sqlite(m) and not m.declared then
    m:add_step('%s also has a driver for MongoDB: if you configure it to use that, add that server as a service with "image"', m.name)
    return true
  elseif m.project.names:has("mongo") then
    return false
  elseif not m.project.servers.mongo then
    local env = data.new_map()
    data.put(env, "MONGO_INITDB_ROOT_USERNAME", "app")
    data.put(env, "MONGO_INITDB_ROOT_PASSWORD", "secret:mongo-password")
    data.put(m.project.servers, "mongo", { { "image", "mongo:7" }, { "pull", "missing" }, { "port", "27017" }, { "protocol", "tcp" },
      { "volumes", Set.new("mongo-data:/data/db") }, { "env", env }, { "generate_secrets", Set.new("mongo-password") },
      { "rollout", raw = "{watch: off}" } })
    m.project.server_lines:add("mongo: the image mongo:7, with a generated password")
  end
  m.needs:add("mongo")
  m.after:add("mongo")
  provide_mongo_address(m)
  return true
end

-- A server that no variable leads to would stay unused.
local function name_fixed_login(m, program)
  local server, given = databases.PROGRAMS[program], data.flatten(m.env) .. data.flatten(m.python and m.python.derived)
  local schemes = program == "redis" and "redis" or program == "postgres" and [[(?:jdbc:)?postgres[\w+]*]]
    or [[(?:jdbc:)?(?:mysql|mariadb)[\w+]*]]
  if m.django and not m.image or m.spring or m.framework or m.declared and not m.declared.database then
    return
  end
  fixed_logins.ask(m, {
    title = program == "redis" and "Redis" or "the database", host = server.name, port = server.port, schemes = schemes,
    secret = server.name .. "-password", user = program ~= "redis" and databases.setting(program, "user") or nil,
    variable = program == "redis" and "REDIS_URL" or m.go and program ~= "postgres" and "DATABASE_DSN" or m.java and "JDBC_URL"
      or "DATABASE_URL",
    is_connected = databases.can_connect(m, program)
      or re.has(given, program == "redis" and "redis-password|from:REDIS" or "db-password|from:DATABASE"),
    address = function(sample) return address_like(m, program, m.java and sample == "" and JDBC_SCHEMES[program] or sample) end,
  })
end

-- True if a switch such as REDIS_ENABLED is false by default, and no example, Compose file or task queue asks for Redis.
local function is_redis_off(m)
  local switch = [[(?:redis[._]?enabled?|(?:enable|use)_?redis)]]
  local settings = data.flatten(m.example) .. data.flatten(m.env) .. (m.image and m.image.text or "")
  return not m.project.declared_databases.redis and not re.has(m.libraries, "celery|sidekiq|bull")
    and not re.has(settings:lower(), switch .. [[[= ]["']?(?:true|1|yes|on)\b]])
    and re.has(m.source:lower(), switch .. [[(?:\.setdefault\(|["'], *(?:default=)?["']?)false\b]])
end

function databases.connect(m)
  if m.has_own_database then
    m.database = nil
  elseif not m.database then
    local program, step = databases.choose_program(m)
    m.database = program
    m.steps:add(step)
  end
  if m.database then
    databases.use(m, m.database)
    m:why("It uses a database (%s).", m.database)
    -- If the documentation connects the image with variables, an address in the code is only a default or an example.
    local is_documented = m.image and not m.declared and not m.python and m.examples[1]
      and re.has(data.flatten(m.env), "^(?:" .. table.concat(data.keys(m.examples[1].variables), "|") .. ")=.*db-password")
    if m.go then
      connect_go(m)
    end
    connect_addresses(m)
    if m.declared or m.spring or not re.has(m.source, [[\bDATABASE_URL\b]]) then
      connect_settings(m)
    end
    if not is_documented then
      name_fixed_login(m, m.database)
    end
  end
  if m.python and m.kind == "dockerfile" and (not m.declared or m.declared.database) then
    connect_python_image(m)
  end
  local has_redis_client = re.has(m.libraries, databases.PROGRAMS.redis.driver) and not m.own_servers:has("redis")
  if has_redis_client and is_redis_off(m) then
    m:why("It has a Redis client, which is turned off by default. If you turn it on, run: flotilla add redis")
  elseif has_redis_client then
    databases.use(m, "redis")
    m:why("It has a Redis client.")
    name_fixed_login(m, "redis")
  end
end

return databases
