-- Rails, Laravel and .NET, which only a Dockerfile can build: their settings, keys, databases and migrations.
local data = require("data")
local databases = require("databases")
local re = require("re")

local frameworks = {}

-- ASP.NET allows comments and final commas in JSON.
local function remove_comments(json)
  local quoted = [[("(?:[^"\\]|\\.)*")]]
  json = re.replace(json:gsub("\r", ""), quoted .. [[|//.*|/\*(?:[^*]|\n|\*+[^*/]|\*+\n)*\*+/]], "%1")
  return re.replace(json, quoted .. [[|,\s*([]}])]], "%1%2")
end

-- Sets `m.framework`, and reads the module's dependencies. Returns false for any other project.
function frameworks.detect(m)
  local gems = re.replace(m:read("Gemfile"), [[^group .*\b(?:development|test)\b.* do\n(?:[ \t].*\n)*end|^[ \t]*#.*|.*\bgroups?:.*]], "")
  local composer, project_file = m:parse("composer.json"), m:find("{,src/*/}*.csproj", [[Microsoft\.NET\.Sdk\.Web]])
  if re.has(gems, [=[^[ \t]*gem +["']rail(?:s|ties)["']]=]) then
    m.framework, m.libraries = "Rails", re.replace(gems, [[^[ \t]*gem +["']([\w-]+).*]], "%1")
  elseif data.get(composer, "require", "laravel/framework") then
    m.framework, m.libraries = "Laravel", table.concat(data.keys(composer, "require"), "\n")
  elseif project_file then
    m.framework, m.libraries = ".NET", data.flatten((m:parse(project_file))):lower()
    m.settings = data.flatten((m:parse((project_file:match("^.*/") or "") .. "appsettings.json", remove_comments)))
  end
  return m.framework ~= nil
end

-- Returns a path of the image, if its working directory is known.
local function in_workdir(m, path)
  return m.image.workdir and m.image.workdir .. "/" .. path
end

-- The file is a template of Ruby, which no YAML parser reads.
local function describe_rails_database(m)
  local file = re.replace(m:read("config/database.yml"), [[^[ \t]*#.*\n]], "")
  local production = re.match(file, [[^production:.*\n(?:[ \t].*\n)*]]) or ""
  local adapter = re.match(production .. file, [[^[ \t]+adapter: *(postgres|mysql|trilogy|sqlite)]])
  if adapter == "sqlite" then
    local dir = re.match(production, [[^[ \t]+database: *((?:[\w-]+/)*[\w-]+)/[\w.-]+$]])
    m.has_own_database, m.uses_sqlite = true, true
    m.data_paths:add(dir and dir ~= "db" and in_workdir(m, dir:match("^storage/") and "storage" or dir) or nil)
  elseif adapter then
    m.database = m.database or adapter == "postgres" and "postgres" or "mysql"
    if adapter ~= "postgres" and not m.has_own_database then
      m:provide("DATABASE_URL", databases.url("mysql", adapter == "mysql" and "mysql2" or adapter))
    end
  end
  return adapter ~= nil
end

local function describe_rails(m)
  m:provide("RAILS_ENV", "production")
  m:provide("RAILS_LOG_TO_STDOUT", "1")
  m:provide("RAILS_SERVE_STATIC_FILES", "1")
  m.named:add("SECRET_KEY_BASE")
  m.mentioned:add(m:find("config/credentials{,/production}.yml.enc") and "RAILS_MASTER_KEY" or nil)
  m.migration = describe_rails_database(m) and "bin/rails db:prepare" or nil
  if m:find("config/environments/production.rb", [[^[ \t]*config\.active_storage\.service *= *:local]]) then
    m.data_paths:add(in_workdir(m, "storage"))
  end
end

local function describe_laravel(m)
  local programs = { pgsql = "postgres", mysql = "mysql", mariadb = "mariadb" }
  local declared = m.declared and m.declared.database
  local connection = m.env.DB_CONNECTION or declared == "postgres" and "pgsql" or declared and "mysql"
    or m.image.env.DB_CONNECTION or re.match(m.example.DB_CONNECTION, ".+")
    or re.match(m:read("config/database.php"), [[env\('DB_CONNECTION', *'(\w+)']]) or "sqlite"
  m:provide("APP_ENV", "production")
  m:provide("APP_DEBUG", "false")
  m:provide("LOG_CHANNEL", "stderr")
  m:provide("DB_CONNECTION", connection)
  m.own_keys:add("APP_KEY")
  m.address_variables:add("APP_URL")
  m.migration, m.database = "php artisan migrate --force", programs[connection]
  m.data_paths:add(in_workdir(m, "storage/app"))
  if connection == "sqlite" then
    m.has_own_database, m.uses_sqlite = true, true
    m:provide("DB_DATABASE", not m.image.env.DB_DATABASE and in_workdir(m, "storage/app/database.sqlite") or nil)
  end
  for _, name in ipairs(m.database and not m.has_own_database and { "DB_HOST", "DB_DATABASE", "DB_USERNAME", "DB_PASSWORD" } or {}) do
    databases.provide(m, name, m.database, databases.part_of(name))
  end
end

-- A variable such as ConnectionStrings__Default overrides that key of appsettings.json.
local function describe_dotnet(m)
  m:provide("ASPNETCORE_FORWARDEDHEADERS_ENABLED", "true")
  local name, value = "", ""
  for key, setting in re.each(m.settings, [[^ConnectionStrings\.(\w+)=(.*)]]) do
    if name == "" and not re.has((key .. " " .. setting):lower(), "redis|cache|rabbit|mongo|bus|storage|://") then
      name, value = key, setting
    end
  end
  local variable = name ~= "" and "ConnectionStrings__" .. name
  local file = re.match(value:lower(), [[(?:data ?source|filename)=[^;]*\.(?:db|sqlite3?)\b]])
  local program = re.has(m.libraries, "npgsql") and "postgres" or re.has(m.libraries, "mysql") and "mysql" or nil
  if variable and not m.env[variable] and file then
    m.has_own_database, m.uses_sqlite = true, true
    m:provide(variable, "Data Source=/data/app.db")
    m.data_paths:add("/data")
  elseif variable and not m.has_own_database and program then
    m.database = program
    m:provide(variable, ("Server=db;Database=app;User Id=%s;Password=%s"):format(databases.setting(program, "user"),
      databases.setting(program, "inner_password")))
  end
  for key in re.each(m.settings, [[^((?:\w+\.)*\w*(?:[Jj]wt|JWT|[Tt]oken)\w*\.(?:Secret|Key|SecretKey|SigningKey))=.]]) do
    m.own_keys:add((key:gsub("%.", "__")))
  end
  if re.has(m.libraries, "entityframeworkcore") and not re.has(m.source, [[\.(?:Migrate|EnsureCreated)(?:Async)?\(]]) then
    m:add_step('%s does not migrate its database: build a bundle with "dotnet ef migrations bundle" in the Dockerfile, and '
      .. 'run it as "release"', m.folder)
  end
end

function frameworks.describe(m)
  ({ Rails = describe_rails, Laravel = describe_laravel, [".NET"] = describe_dotnet })[m.framework](m)
  m:why("It is a %s application, and gets the variables of that framework.", m.framework)
end

return frameworks
