-- Moves a database that is in memory by default, or in a file beside the code, to the directory of a volume.
local data = require("data")
local documents = require("documents")
local java = require("java")
local keys = require("keys")
local re = require("re")
local spring_data = require("spring_data")
local text = require("text")

local embedded = {}

local IN_MEMORY = [=[(\w*_(?:uri|url|URI|URL))["']?]? *(?:: *str *)?[=:,] *["']sqlite:///:memory:]=]
local OPENS_MEMORY = [=[(?:Database|connect|Open)\((?:"sqlite3?", *)?["']:memory:["']]=]
local VOLATILE_STORE = [[^((?:[A-Z]+_)?(?:STORAGE|STORE|DATABASE|DB)(?:_(?:TYPE|BACKEND|DRIVER|ENGINE|ADAPTER))?)=]]
  .. [[(memcached?|(?:in-?)?memory)$]]

-- Returns the directory, as the service sees it.
local function add_directory(m)
  if m.image then
    m.data_paths:add("/data")
    return "/data"
  end
  m.data_dir = "data"
  return "./data"
end

-- Hibernate loads that file only when it drops and creates its tables.
local function needs_import(m)
  return m:find("src/main/resources/import.sql") and not re.has(m.settings, "ddl-auto=(?:update|validate|none)")
    and (re.has(m.settings, "ddl-auto=create") or not re.has(m.libraries, "flyway|liquibase"))
end

local function ask_for_import(m)
  if needs_import(m) then
    m:add_step("%s keeps its tables, so Hibernate does not load import.sql: if you need those rows, insert them once after the "
      .. "first deployment", m.name)
  end
end

-- Scripts for a database in memory expect it to be empty, and often drop its tables. They must run only once.
local function run_scripts_once(m)
  local has_scripts = m:find("src/main/resources/{schema,data}*.sql")
    or re.has(m.settings, [[^spring\.(?:sql\.init\.|datasource\.(?:data|schema)=)]])
  if m.kind == "spring" then
    -- A worker opens no port by which the helper could tell that it has started.
    local command = ("$(%ssh first-start.sh%s)"):format(m.is_worker and "PORT= " or "",
      needs_import(m) and " -Dspring.jpa.hibernate.ddl-auto=create" or "")
    m.spring.flags:add((has_scripts or needs_import(m)) and command or nil)
    return
  elseif has_scripts then
    m:provide("SPRING_SQL_INIT_MODE", "never")
    m:add_step('The SQL scripts of %s must run once: deploy with SPRING_SQL_INIT_MODE set to "always" under "env", and then at '
      .. 'once with "never"', m.name)
  end
  ask_for_import(m)
end

local function move_spring_database(m)
  local url = re.match(m.settings, [[^spring\.datasource\.url=(?:\$\{[\w.]*:)?(jdbc:[^}]*)]]) or ""
  local is_sqlite = url:find("^jdbc:sqlite:") ~= nil
  local own_dir = m.image and re.match(url, [[^jdbc:(?:sqlite|h2)(?::file)?:((?:/[\w.-]+)+)/]])
  if m.data_dir or m.env.SPRING_DATASOURCE_URL or m.image and m.image.env.SPRING_DATASOURCE_URL or own_dir
    or re.has(url, "^jdbc:(?:sqlite|h2)(?::file)?:(?:tcp:|[^:/~][^:]*/data/|\\./data/)") then
    m.data_paths:add(not m.env.SPRING_DATASOURCE_URL and own_dir or nil)
    return
  elseif not is_sqlite and not (m.has_embedded_database and re.has(m.libraries, [[\bh2\b]]) and not re.has(m.libraries, "r2dbc")) then
    local file = m.has_embedded_database and m:find("**/*.{properties,yaml,yml}", "^[^#]*jdbc:(?:derby:[^m/]|derby:/[^/]|hsqldb:file:)")
    if file then
      m:add_step("%s names a database in files: check that its path leads into a volume of %s", text.normalize_path(m.dir .. file), m.name)
    elseif m.has_embedded_database then
      m:add_step("By default, %s keeps its database in memory, and loses all records with each release or restart: add a driver "
        .. "for PostgreSQL to its build, and run flotilla add postgres", m.name)
    end
    return
  end
  local dir = add_directory(m)
  local options = re.replace(url:match(";[%w_=;-]*$") or "", ";DB_CLOSE_DELAY=[^;]*|;$", "")
  -- By default, H2 writes a commit to its file up to half a second later.
  m:provide("SPRING_DATASOURCE_URL", is_sqlite and ("jdbc:sqlite:%s/app.db"):format(dir)
    or ("jdbc:h2:file:%s/app%s;WRITE_DELAY=0"):format(dir, options))
  m:why("Its embedded database is moved to a file in %s.", dir)
  run_scripts_once(m)
  if re.has(m.libraries, "data.jpa") and not re.has(m.libraries, "flyway|liquibase") and not re.has(m.settings, "ddl-auto=") then
    m:provide("SPRING_JPA_HIBERNATE_DDLAUTO", "update")
  end
end

-- H2 takes the login of the first connection when it creates its file.
local function protect_h2(m)
  local url = m.env.SPRING_DATASOURCE_URL or re.match(m.settings, [[^spring\.datasource\.url=(.*)]])
  if not re.has(url, "jdbc:h2:") or re.has(url, "jdbc:h2:(?:tcp|ssl|mem):") then
    return
  elseif m:find("**/*.{mv,h2}.db") and not m.env.SPRING_DATASOURCE_URL or re.has(url:upper(), ";PASSWORD=")
    or re.has(m.settings, [[^spring\.(?:flyway|liquibase)\.password=]]) then
    m:add_step("The H2 database of %s has a password that anyone with the repository knows: replace it with a secret", m.name)
    return
  end
  keys.generate(m, "SPRING_DATASOURCE_PASSWORD")
  -- By this variable, flotilla secret set can tell that a new password would break the login.
  m:provide("SPRING_DATASOURCE_URL", not url:find("$", 1, true) and not (m.image and m.image.env.SPRING_DATASOURCE_URL) and url or nil)
  if not re.has(m.settings, [[^spring\.datasource\.username=.]]) and not re.has(url:upper(), ";USER=") then
    m:provide("SPRING_DATASOURCE_USERNAME", "sa")
  end
end

local function move_default_database(m)
  local setting = not re.has(m.source, [=[["']sqlite:///[^:]]=]) and re.match(m.source, IN_MEMORY)
  if not setting and not (re.has(m.source, OPENS_MEMORY) and not re.has(m.source, [=[\.(?:db3?|sqlite3?)["'`?]]=])) then
    return
  end
  local name, prefix = setting and text.variable(setting:gsub("^_", "")), text.variable(m.project.id) .. "_"
  local variable = name and (m.named:has(name) and name or re.has(m.source, "[\"']" .. prefix .. "[\"']") and prefix .. name)
  local file = m:find("**/*.{py,js,mjs,cjs,ts,go}", setting and IN_MEMORY or OPENS_MEMORY)
  if variable and not m.env[variable] then
    m:provide(variable, ("sqlite:///%s/app.db"):format(add_directory(m)))
    m:why("Its database is in memory by default, so %s names a file.", variable)
  elseif not variable and file and not re.has(file, "test|spec") and not data.get(m.declared and m.declared.keys, "volumes") then
    m:add_step('By default, %s keeps its database in memory, and loses all records with each release or restart: in %s, replace '
      .. '":memory:" with "%s/app.db"', m.name, file, add_directory(m))
  end
end

-- The nodes cannot see such records, so a release would discard them without a warning.
local function name_volatile_store(m)
  local settings = { data.flatten(m.env) }
  for name, value in pairs(m.image and m.image.env or {}) do
    settings[#settings + 1] = not m.env[name] and name .. "=" .. value or nil
  end
  local documented = documents.list_volatile_defaults(m)
  for _, defaults in ipairs({ m.defaults, documented.defaults }) do
    for name, value in pairs(defaults) do
      settings[#settings + 1] = not m.env[name] and not (m.image and m.image.env[name]) and name .. "=" .. value or nil
    end
  end
  table.sort(settings)
  for name, store in re.each(table.concat(settings, "\n"), VOLATILE_STORE) do
    local is_for_records = not re.has(name, "^(?:CACHE|SESSIONS?|RATELIMIT|LIMITER|LOCK)_")
    local durable = documented.alternatives[name]
      or re.match(table.concat(m:list("**/*.{js,ts,py,go}"), "\n"), [[(?:stor|driver|adapter|backend)\w*/(sqlite|file)\.\w+$]])
    if is_for_records and durable then
      data.put(m.env, name, durable)
      m.provided:add(name)
      m.uses_sqlite = true -- Files need the same kind of volume.
      m:why("With %s=%s, it would lose its records, so its store is %s instead.", name, store, durable)
    elseif is_for_records then
      m:provide(name, store) -- so that flotilla deploy warns too
      m:add_step('With %s=%s, %s loses all records when %s restarts: under "env", choose a database or files on a volume instead',
        name, store, m.name, store:find("^memcache") and "Memcached" or "it")
    end
  end
end

function embedded.apply(project)
  project:each(function(m)
    name_volatile_store(m)
    if m.java and m.build:lines():find(m.java.build, 1, true) then
      java.name_requirements(m)
    end
    if m.spring then
      spring_data.connect(m)
    end
    if m.spring and re.has(m.settings, "ddl-auto=create") then
      m:provide("SPRING_JPA_HIBERNATE_DDLAUTO", "update")
      m:why("Hibernate would drop its tables at each start, so it only updates them.")
    end
    if m.database or m.needs:has("db") or m.env.DATABASE_URL then
      if m.spring and re.has(m.settings, "ddl-auto=create") then
        ask_for_import(m)
      end
    elseif m.spring then
      move_spring_database(m)
      protect_h2(m)
    elseif not re.has(m.libraries, "psycopg|asyncpg|^pg$|lib/pq|pgx|mysql") then
      move_default_database(m)
    end
    if m.spring then
      spring_data.move_directories(m)
      spring_data.find_schema(m)
    end
  end, function(m) return m.is_service and not m.site and m.kind ~= "image" end)
end

return embedded
