-- PHP: an application without a Dockerfile gets the image of the preset "php".
local data = require("data")
local databases = require("databases")
local modules = require("modules")
local re = require("re")
local samples = require("samples")
local text = require("text")

local php = {}

php.DOCKERFILE = ".flotilla/php.dockerfile"

local DOCUMENTS = "{,doc/,docs/}{README,readme,Readme,INSTALL,install}{,.md,.markdown,.txt,.rst}"
local INSTALLERS = "{,*/}{install,installer,installation,setup}{.php,/index.php}"
local READS_PASSWORD = [[(?:post|request|name=|param|input).{0,30}(?:db|database|sql).{0,5}(?:pass|pwd)]]

-- A repository without any other program may have the whole application in one folder, whatever its name.
local function find_index_in_folder(m)
  local found = {}
  for _, path in ipairs(#m.project.candidates == 0 and not m:find("index.html") and m:list("*/index.php") or {}) do
    local is_application = text.is_safe_word(path) and not modules.is_auxiliary(path) and not m:find(text.dir(path) .. "Dockerfile")
    found[#found + 1] = is_application and path or nil
  end
  return #found == 1 and found[1] or nil
end

-- Returns the path of the application's index.php, or nil. Some applications have one only for their administration.
function php.find_index(m)
  return m.is_top and (not m.framework or m.framework == "Laravel")
    and (m:find("{public/,public_html/,htdocs/,web/,www/,html/,,src/}index.php") or m:find("*.php") and m:find("admin/index.php")
      or find_index_in_folder(m)) or nil
end

local function needs_packages(m, dir)
  local composer = m:parse(dir .. "composer.json")
  local vendor = data.text(composer, "config", "vendor-dir") or "vendor"
  return re.has(table.concat(data.keys(composer, "require"), "\n"), "/")
    and not (text.is_safe_word(vendor) and m:find(dir .. vendor .. "/autoload.php"))
end

-- Returns the program of the database server, unless the application needs none or its documentation offers SQLite.
local function choose_database(m, sample, documents)
  local code = m.source .. m:read_all("**/*.inc") .. (sample and m:read(sample) or "")
  local declared = m.project.declared_databases.db
  local requires_server = re.has(documents:lower(), "mysql|mariadb|postgres") and not documents:lower():find("sqlite")
  if re.has(code, [[["']sqlite:|\bSQLite3\(]]) and not (sample or declared or requires_server or m:find("{,*/}*.sql")) then
    return nil
  elseif re.has(code, [=[\bmysqli(?:_connect|_init)? *[("']|["']mysql:(?:host|dbname)]=])
    or requires_server and re.has(documents:lower(), "mysql|mariadb") and re.has(code, [[new \\?PDO\(]]) then
    return declared and declared.program ~= "postgres" and declared.program or "mariadb"
  end
  return re.has(code, [=[\bpg_p?connect\(|["']pgsql:]=]) and "postgres" or nil
end

-- Such an installer writes the file of settings itself, and takes an existing one for a finished installation.
local function installer_asks_for_database(m)
  for _, path in ipairs(m:list("**/*.{php,inc,tpl,twig,html}")) do
    if re.has(path:lower(), "install|setup|wizard") and re.has(m:read(path):lower(), READS_PASSWORD) then
      return true
    end
  end
  return false
end

-- Such applications read their settings from PHP files, which the user or an installer writes.
function php.connect_database(m)
  local documents = m:read_all(DOCUMENTS)
  local sample, wanted = samples.find(m, function(path)
    return path:find("%.php") and not path:find("^docs?/") and re.has(m:read(path):lower(), "(?:db|database|mysql).*pass")
  end)
  m.database = choose_database(m, sample, documents) or m.database
  if not m.database then
    return
  end
  local uses_installer = installer_asks_for_database(m) or not sample and m:find(INSTALLERS)
  for _, name in ipairs((sample or uses_installer) and { "DB_HOST", "DB_NAME", "DB_USER", "DB_PASSWORD" } or {}) do
    databases.provide(m, name, m.database, databases.part_of(name))
  end
  local is_postgres = m.database == "postgres"
  if uses_installer then
    m:add_step("In the installer of %s, enter db as the database's host, app as its name%s: flotilla exec %s -- printenv %sDB_PASSWORD",
      m.folder, is_postgres and ", and the user and the password that this prints" or " and user, and the password that this prints",
      m.project.id, is_postgres and "DB_USER " or "")
  elseif sample then
    local is_constant = re.has(m:read(sample):lower(), [[^[ \t]*(?:const|var|p[a-z]+|static) .*(?:pass|pwd).*=]]) -- It cannot be a call.
    m.steps:add(is_constant and "Create the password of the database, and note it: openssl rand -hex 24 | tee /dev/stderr | "
      .. "flotilla secret set db-password" or nil)
    m:add_step("Copy %s to %s, replace its keys, passwords and addresses, and set the database's host to db, its name to app, its "
      .. "user to %s, and its password to %s", sample, wanted, is_postgres and "getenv('DB_USER')" or "app",
      is_constant and "the new one, which you must not publish" or "getenv('DB_PASSWORD')")
  end
end

-- Without a database, only the documentation shows that the application needs a copy of a sample.
local function name_documented_sample(m, root)
  local documents = m:read_all(DOCUMENTS)
  local sample, wanted = samples.find(m, function(path, missing)
    return documents:find(path:match("[^/]*$"), 1, true) and m.source:find(missing:match("[^/]*$"), 1, true)
  end)
  if sample and not m.database and not m:find(INSTALLERS) then
    m:add_step("Copy %s to %s, and replace its keys, passwords and addresses", sample, wanted)
    -- Apache would send such a file to any visitor. A script may be meant for the browser.
    m.private_paths:add(text.starts_with(wanted, root) and not re.has(wanted, [[\.(?:php|js)$]]) and "/" .. wanted:sub(#root + 1) or nil)
  end
end

-- A project that does not mention PHP 8 may be older. The syntax could also be in a file that is never loaded.
local function warn_of_old_syntax(m)
  local pattern = [[^[^"*/#]*\$\w+\{(?:0|\$i)}]]
  local declared = m:read_all(DOCUMENTS) .. "PHP " .. (data.text(m:parse("composer.json"), "require", "php") or "")
  local path = not re.has(declared:upper(), [[PHP.{0,20}\b8\b]]) and re.has(m.source, pattern) and m:find("**/*.php", pattern)
  if path then
    m:add_step('%s has syntax that PHP 8 rejects: if the site fails, add PHP_VERSION: "7.4" to "args" under "build". That version '
      .. "gets no security updates", path)
  end
end

-- Returns the version that Composer requires at least, if the preset's is older.
local function find_newer_version(m)
  return re.match(data.text(m:parse("composer.json"), "require", "php"), [[^[>=^~ ]*(8\.[4-9])\b]])
end

-- Completes the description of a module whose Dockerfile is the preset's.
function php.describe(m)
  local root = text.dir(php.find_index(m)):gsub("^admin/$", ""):sub(1, -2)
  m.description, m.port, m.build_file = "a PHP project", "80", php.DOCKERFILE
  m.image.base, m.image.workdir = "php:apache", "/var/www/html"
  m.helpers:add("php")
  data.put(m.build_arguments, "DOCUMENT_ROOT", root ~= "" and root or nil)
  local is_below = root ~= "" and not m:find("composer.json") and needs_packages(m, root .. "/")
  data.put(m.build_arguments, "COMPOSER_INSTALL", (is_below or needs_packages(m, "")) and "true" or nil)
  data.put(m.build_arguments, "PHP_VERSION", find_newer_version(m))
  m:why("Apache serves %s, in an image with PHP %s.", root ~= "" and root .. "/" or "the whole repository", find_newer_version(m) or "8.3")
  if not m.framework then
    php.connect_database(m)
    name_documented_sample(m, root ~= "" and root .. "/" or "")
    warn_of_old_syntax(m)
  elseif re.has(data.text(m.package, "scripts", "build"), "vite") then
    m.build:add("npm install --no-save --no-audit --no-fund --include=dev", "npm run build")
  end
end

return php
