-- Points the properties of a Spring application at its servers and its volume, and finds the SQL files for its tables.
local databases = require("databases")
local places = require("places")
local re = require("re")
local Set = require("set")
local text = require("text")
local working_copy = require("working_copy")

local spring_data = {}

local SERVER_URL = [[^([\w.-]*\.)((?:jdbc-?)?[uU]rl)=(?:\$\{[\w.]*:)?jdbc:(p6spy:|log4jdbc:)?(mysql|mariadb|postgresql)://[^?]*(.*)]]
local ABSOLUTE_PATH = [[^([\w.-]+)=(?:\$\{[\w.]*:)?(file:/{0,2})?([A-Za-z]:[/\]|/(?:home|opt|usr/local|data|var|root|www|mnt|srv|Users)/)]]
  .. [[([\w./\-]*)}?$]]
local CREATES = [[^[ \t]*(?:CREATE TABLE|create table)]]

local URL_PATH = "(?:context|servlet|ur[li])[.-]?path|(?:^|[.-])ur[li]|success|redirect|login[.-]?path"

-- Returns the variable that overrides a property.
local function variable_of(property)
  return (property:upper():gsub("%-", ""):gsub("%.", "_"))
end

-- Version 5 of MySQL's driver predates the login method and the TLS versions of MySQL 8, but works with MariaDB.
local function has_old_mysql_driver(m)
  local builds = m.java.build_files .. m.java.shared_builds
  local version = re.match(builds, [[mysql-connector-java(?::|\n.*\.version=)(\d+)\.]]) or re.match(builds, [[\.mysql[\w.-]*=(\d+)\.]])
  return version and tonumber(version) < 8 or not version and re.has(m.spring.version, [[^(?:1\.|2\.0\b)]])
end

-- The application may depend on options such as allowMultiQueries. Those for TLS and the login describe another server.
local function keep_options(query, is_old_driver)
  local options = Set.new()
  for option in re.each(query, [[[?&](\w+=[\w%+/.:-]+)]]) do
    options:add(not re.has(option:lower(), "^(?:[^=]*(?:ssl|certificate|publickey)[^=]*|user|password|useunicode)=") and option or nil)
  end
  options:add(is_old_driver and "useSSL=false" or nil)
  return #options > 0 and "?" .. table.concat(options, "&") or ""
end

-- "needs" sets only spring.datasource.url, without options. Pools such as Druid have properties of their own.
local function connect_database(m)
  -- Beside Spring's own data source, any other address is that of a foreign database.
  local own = re.match(m.settings, [[^spring\.datasource\.url=.+]])
  local prefix, key, wrapper, scheme, query = re.match(own or m.settings, SERVER_URL)
  if m.has_own_database or not prefix or m.env[variable_of(prefix .. key)] or m.image and m.image.env[variable_of(prefix .. key)] then
    return
  end
  local program, declared = scheme == "postgresql" and "postgres" or scheme, m.project.declared_databases.db
  local is_old_driver = program == "mysql" and has_old_mysql_driver(m)
  if not re.has(m.libraries, databases.PROGRAMS[program].driver) then
    return
  elseif program == "mysql" and (declared and declared.program == "mariadb" or not declared and is_old_driver) then
    program = "mariadb"
    m.reasons:add(is_old_driver and "Its driver is too old for MySQL 8, so its database is MariaDB." or nil)
  end
  local options, is_standard = keep_options(query, is_old_driver), prefix .. key == "spring.datasource.url"
  m.database = program
  if wrapper .. options ~= "" or not is_standard or scheme == "mysql" and program == "mariadb" then
    local url = ("jdbc:%s%s://db:%s/app%s"):format(wrapper, scheme, databases.setting(program, "port"), options)
    m:provide(variable_of(prefix .. key), url)
    m:provide("SPRING_DATASOURCE_URL", scheme == "mysql" and program == "mariadb" and url or nil)
  end
  if prefix ~= "spring.datasource." then
    local user = re.match(m.settings, "^" .. re.quote(prefix) .. "(user|userName)=") or "username"
    databases.provide(m, variable_of(prefix .. user), program, "user")
    databases.provide(m, variable_of(prefix .. "password"), program, "password")
  end
end

-- "needs" sets only spring.data.redis.url, which Spring Boot 2 and other clients do not read.
local function connect_redis(m)
  local has_old_starter = re.has(m.spring.version, [[^[12]\.]]) and re.has(m.libraries, "starter.(?:data.)?redis")
  local prefixes = Set.new():add(has_old_starter and "spring.redis." or nil)
  for prefix in re.each(m.settings, [[^([\w.-]*redis\.)host=]]) do
    prefixes:add((prefix ~= "spring.data.redis." or re.has(m.libraries, "redisson")) and prefix or nil)
  end
  for _, prefix in ipairs(re.has(m.libraries, "redis|jedis|lettuce") and not m.own_servers:has("redis") and prefixes or {}) do
    databases.use(m, "redis")
    for _, part in ipairs({ "host", "port", "password" }) do
      databases.provide(m, variable_of(prefix .. part), "redis", part)
    end
  end
end

-- A property with the application's own port on localhost is the address in its links.
local function set_public_address(m)
  local host, port = m.project:public_host(), re.match(m.settings, [[^server\.port=(?:\$\{[\w.]*:)?(\d+)]]) or "8080"
  local own_address = [[^([\w.-]+)=(?:\$\{[\w.]*:)?http://(?:localhost|127\.0\.0\.1):(?:]] .. port .. [[|\$\{server\.port})(/[\w/-]*)?}?$]]
  for property, path in re.each(host and #m.project.names == 1 and m.settings or nil, own_address) do
    local is_for_a_client = re.has(property:lower(), "^(?:spring|management|eureka)[.]|keycloak|issuer|admin|client")
    m:provide(variable_of(property), not is_for_a_client and "https://" .. host .. path or nil)
  end
end

function spring_data.connect(m)
  -- Later versions have other properties for the forwarding headers.
  m:set_env("SERVER_USE_FORWARD_HEADERS", re.has(m.spring.version, [[^(?:1\.|2\.[01]$)]]) and "true" or nil)
  for _, place in ipairs(re.has(m.libraries, "shiro") and places.find(m, [[setCipherKey\(.*"([\w+/]{22}==)"]]) or {}) do
    place.code = place.code:sub(1, 8) .. "..."
    places.ask_to_replace(m, place, 'the output of "openssl rand -base64 16"', ". A key in the repository lets anyone forge logins")
  end
  -- The user has no other profile to choose, and this one has the settings that the application needs.
  if not m.env.SPRING_PROFILES_ACTIVE and not m.image and re.has(m.settings, [[^spring\.profiles\.active=dev$]]) then
    m:set_env("SPRING_PROFILES_ACTIVE", "dev")
    m:add_step('%s has no profile for production, so it keeps the development setting "spring.profiles.active=dev": check that '
      .. "this profile turns on no test accounts or debugging tools", m.name)
  end
  m.own_servers:add(re.has(m.settings, [[^spring\.autoconfigure\.exclude=.*\.MongoAutoConfiguration]]) and "mongo" or nil)
  if not m.declared and not m.needs:has("registry:nacos") then
    connect_database(m)
    connect_redis(m)
    set_public_address(m)
  end
end

-- A directory of the author's computer is not writable for a process, and is lost with the container of an image.
function spring_data.move_directories(m)
  local seen = {}
  if (m.source .. m:read_all("**/*.{properties,yaml,yml}")):find("${user.home}", 1, true) then
    m.source = m.source .. '\n"user.home"\n' -- The rules for storage look for this form.
  end
  -- Tomcat's real paths are in a temporary directory, unless the working directory has "public".
  if m.kind == "spring" and not m.release and m.source:find("getRealPath(", 1, true) and working_copy.creates_files(m) then
    m.spring.dirs:add("public")
  end
  for property, scheme, root, rest in re.each(m.settings, ABSOLUTE_PATH) do
    local path = (root:gsub("^.:", "") .. rest):gsub("[/\\]+", "/")
    local is_directory = not seen[property] and not re.has(path, [[\.\w{1,4}$|/s?bin/|/\.\./]])
      and (root:find(":") or scheme ~= "" or re.has(property:lower(), "(?:path|dir|directory|folder|locations?|home|root|profile)$"))
      and not re.has(property, [[^logging\.file\.|^management\.|^spring\.(?:data|mvc|webflux)\.]])
      and (root:find(":") or scheme ~= "" or not re.has(property:lower(), URL_PATH))
    local is_scratch = re.has(property:lower(), [[(?:^|[.-])(?:log(?:s|ging|back|file)?|te?mp)(?:dir|path)?(?:[.-]|$)|]]
      .. [[^server\.(?:tomcat|undertow|jetty)\.]])
    seen[property] = true
    if is_directory and m.image then
      local is_overridden = m.env[variable_of(property)] or m.image.text:find(property, 1, true)
      m.data_paths:add(not is_scratch and not root:find(":") and not is_overridden and path:gsub("/$", "") or nil)
    elseif is_directory and is_scratch then
      m.spring.flags:add(("-D%s=$STATE_DIRECTORY/"):format(property))
      m:why("%s names a directory for logs or temporary files, which are deleted with the instance.", property)
    elseif is_directory and m.kind == "spring" then
      m.data_dir = m.data_dir or "data"
      m.spring.dirs:add(m.data_dir .. path)
      m.spring.flags:add(("-D%s=%s$PWD/%s%s"):format(property, scheme ~= "" and "file:" or "", m.data_dir, path))
      m:why("%s names a directory outside the service, so it is moved into %s.", property, m.data_dir)
    end
  end
end

local function creates_tables(m)
  local runs_scripts = re.has(m.settings, [[^spring\.(?:sql\.init\.mode|datasource\.initialization-mode)=(?:always|ALWAYS)]])
    or re.has(m.spring.version, [[^1\.]]) and m:find("src/main/resources/schema.sql")
  return runs_scripts or m.release or m.env.SPRING_JPA_HIBERNATE_DDLAUTO or re.has(m.libraries, "flyway|liquibase")
    or re.has(m.settings, "(?:ddl-auto|hbm2ddl.auto)=(?:update|create)") or m.project.has_migration_job
end

-- Returns a number that is higher for a later version in a file's name.
local function version_in(path)
  local major, minor = path:match("(%d+)[._]?(%d*)[^/]*$")
  return major and #major < 3 and tonumber(major) + (tonumber(minor) or 0) / 1000 or 0
end

-- Returns the first service with a database. The others share that database and its tables.
local function first_user(m)
  for _, other in ipairs(m.project.modules) do
    if other.is_service and other.database then
      return other
    end
  end
  return nil
end

-- The schema is often in a folder of documents beside the modules, among the dumps of earlier versions.
function spring_data.find_schema(m)
  local other = m.database == "postgres" and "mysql|maria" or "postgres|pgsql|pg"
  local best, best_score, rows = nil, 0, Set.new()
  for _, path in ipairs(m.database and not creates_tables(m) and m:list(m.top .. "**/*.sql") or {}) do
    local is_wanted = not re.has(path:lower(), "(?:^|[/_.-])(?:" .. other .. "|h2|sqlite|oracle|sqlserver|mssql|dm|old|upgrades?|updates?|"
      .. "migrations?|templates?|plugins?|target)[/_.-]") and not path:find("[%c']")
    local content = is_wanted and m:read(path) or ""
    local _, count = re.replace(content, CREATES, "\0"):gsub("%z", "")
    local score = count > 0 and count * (1 + math.min(version_in(path), 9) / 10) or 0
    if score > best_score then
      best, best_score = path, score
    end
    rows:add(count == 0 and re.has(path, [[(?:^|/)(?:init[_-]?)?data\.sql$]]) and path or nil)
  end
  -- A program that names the file loads it itself, often in an installer.
  if best and re.has(m.source, [=[["/]]=] .. re.quote(best:match("[^/]*$")) .. '"') then
    m.schema_files = Set.new()
  elseif best and m == first_user(m) then
    m.schema_files = Set.new(best):extend(rows:map(function(path) return text.dir(path) == text.dir(best) and path or nil end))
    local name = re.match(m:read(best), [[^(?:INSERT INTO|CREATE TABLE|insert into|create table) +(`?\w+`?\.)]])
    if name and m.database ~= "postgres" then
      m:add_step('In %s, remove "%s" before the names of tables, because the database has another name', text.normalize_path(m.dir .. best),
        name)
    end
  end
end

return spring_data
