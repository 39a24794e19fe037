-- Django: its settings, its application and its migrations. python.lua calls these rules.
local data = require("data")
local modules = require("modules")
local re = require("re")
local text = require("text")

local django = {}

local NAMES_SETTINGS = [=[DJANGO_SETTINGS_MODULE["'][],=\s]*["']([A-Za-z_][\w.]*)["']]=]

local function to_path(module)
  return (module:gsub("%.", "/"))
end

local function to_module(own, path)
  return (path:sub(#own.root + 1, -#".py" - 1):gsub("/", "."))
end

-- The wsgi.py that is nearest to the settings counts, unless it would override the production settings.
local function find_wsgi(m)
  local own = m.django
  local first, second, third = re.match(to_path(own.settings), "^([^/]+/)([^/]+/)?([^/]+/)?")
  local path = first and m:find(("%s%s{%s%s,%s,}wsgi.py"):format(own.root, first, second, third, second))
  if path then
    own.settings = re.match(m:read(path), NAMES_SETTINGS) or own.settings
    if not re.has(m:read(path), [[DJANGO_SETTINGS_MODULE["']\] *=]]) then
      own.wsgi = to_module(own, path)
    end
  end
end

-- The production module beside development settings, such as Wagtail's default, replaces them.
local function read_settings(m)
  local own = m.django
  local named = to_path(own.settings)
  local stem = re.match(named, "^(.*[/_])(?:dev|development|local)$")
  local production = stem and m:find(own.root .. stem .. "{production,prod}.py")
  if production then
    own.settings = to_module(own, production)
    m:why("%s has the production settings.", production)
  end
  local parts = { m:read(own.root .. to_path(own.settings) .. ".py") }
  for _, path in ipairs(m:list(own.root .. named:gsub("settings/.*", "settings") .. "{,/*}.py")) do
    parts[#parts + 1] = not re.has(path, [[/(?:dev|local|test|ci|stag)[a-z_]*\.py$]]) and m:read(path) or nil
  end
  m.settings = re.replace(table.concat(parts), [[^[ \t]*#.*\n]], "")
end

local function describe_data(m)
  m.django.has_media = re.has(m.settings, "MEDIA_ROOT")
  m.django.has_uploads = m.django.has_media and re.has(m.settings, "MEDIA_URL")
  if m.django.has_uploads then
    m:add_step("If uploaded files are private, remove SERVE_MEDIA from flotilla.yaml")
  end
  -- SQLite is only the fallback if the repository's example chooses another engine.
  local variable, engine = re.match(data.flatten(m.example), [[^(\w+_ENGINE)=(django\.db\.backends\.(?:postgresql|mysql))$]])
  local is_chosen = variable and re.has(m.settings, "[\"']" .. variable .. "[\"']")
  if is_chosen then
    m:provide(variable, engine)
    m.database = engine:find("mysql") and "mysql" or "postgres"
  end
  m.django.has_sqlite = not is_chosen and (re.has(m.settings, "sqlite") or not re.has(m.settings, "DATABASES"))
  m.django.has_other_sqlite_file = re.has(m.settings, "SqliteHuey") or m.django.has_sqlite and re.has(m.source, [[sqlite3\.connect\(]])
  -- Git ignores a directory for data, so the release would lack it.
  local dir = re.match(m.settings, [=[\bBASE_DIR *[,/] *["'](data|var)["'/]]=])
  m.data_dir = dir and not m:find(dir .. "/*") and m.django.root == "" and dir or nil
  m.has_own_database = m.django.has_sqlite
  m.needs_volume = m.django.has_sqlite or m.django.has_media or m.django.has_other_sqlite_file
end

-- Outside of conditions and functions, a variable that is read without a default must exist.
local function find_required_variables(m)
  local code = re.replace(m.settings, [[^(?:if|elif|else|try|except|def|class|for|with)\b.*\n(?:[ \t)].*\n)*]], "")
  local quoted = [=[["']([A-Z][A-Z\d_]*)["']]=]
  local read = [[(?:\benviron\[|\b(?:env|env\.[a-z_]+|config|get_env_[a-z]+)\()\s*]] .. quoted
    .. [[\s*(?:\)|] *[^ =]|]$|, *cast=[A-Za-z]+(?:\(\))?\))]]
  for name in re.each(code, read) do
    if not re.has(m.settings, ([[\b%s=\(|setdefault\(["']%s["']|["']%s["'] in ]]):format(name, name, name)) then
      m.python.essential:add(name)
    end
  end
  local get = [[(?:getenv|environ\.get)\(]] .. quoted .. [[\)]]
  for with_method, as_number in re.each(code, get .. [[\.[a-z]|int\(os\.]] .. get .. [[\)]]) do
    m.python.essential:add(with_method .. as_number)
  end
end

-- Returns the ASGI application as "MODULE:NAME", if the project has a server for it.
function django.find_asgi_application(m)
  if not re.has(m.libraries, [[\b(?:channels|daphne|uvicorn)\b]]) then
    return nil
  end
  local module, name = re.match(m.settings, [=[^ASGI_APPLICATION *= *["']([\w.]+)\.([A-Za-z_]\w*)["']]=])
  if module then
    return module .. ":" .. name
  end
  local package = re.match(m.django.wsgi, [[^([\w.]+)\.wsgi$]]) or re.match(m.django.settings, [[^(\w+)\.]])
  local has_file = package
    and m:find(m.django.root .. to_path(package) .. "/asgi.py", [[setdefault\(["']DJANGO_SETTINGS_MODULE]])
  return has_file and package .. ".asgi:application" or nil
end

-- Returns the path of manage.py, the module of the settings, and the beginning of a sentence that says where that is
-- from. A project may leave the name to a variable.
local function find_settings(m)
  local manage, settings = m:find(modules.python_dirs(m) .. "manage.py", NAMES_SETTINGS)
  if manage then
    return manage, settings, manage .. " names"
  end
  manage = m:find(modules.python_dirs(m) .. "manage.py", [[\bexecute_from_command_line\b]])
  local root = manage and text.dir(manage)
  local path = manage and m:find(root .. "*/settings{/production,/prod,,/base}.py")
  return path and manage, path and to_module({ root = root }, path), path and path .. " has"
end

-- Some repositories let Git ignore the migrations. Those that each build made anew could not change existing tables.
local function name_missing_migrations(m)
  local missing = {}
  for _, path in ipairs(m:list(m.django.root .. "{*,*/*}/models.py")) do
    local has_models = m:find(path, [[^class .*\((?:models\.Model|Abstract\w*User)]])
    local application = re.replace(text.dir(path), "/models/$", "/") -- The models of an application may be a package.
    missing[#missing + 1] = has_models and not m:find(application .. "migrations/0*.py") and application:match("([^/]+)/$") or nil
  end
  if #missing > 0 then
    m.include:add("**/migrations")
    m:add_step("Create the missing migrations, with the project's packages installed, and commit them: python3 %s makemigrations %s",
      m.dir .. m.django.manage, table.concat(missing, " "))
  end
end

-- Returns false if the module is not a Django project.
function django.describe(m)
  local manage, settings, origin = find_settings(m)
  if not manage then
    return false
  end
  local root = manage:match("^.*/") or m:find("src/*/wsgi.py") and "src/" or ""
  m.django = { manage = manage, settings = settings, root = root, wsgi = "'django.core.wsgi:get_wsgi_application()'" }
  m.description, m.kind = "a Django project", "django"
  m:why("%s the settings of Django.", origin)
  m.python.path = root ~= "" and root:sub(1, -2) or m.python.path
  find_wsgi(m)
  read_settings(m)
  describe_data(m)
  if re.has(m.command, [[\buwsgi\b]]) then
    m.command, m.has_procfile = nil, false
    m:why("The Procfile's uWSGI needs a virtual environment, so Gunicorn replaces it.")
  elseif re.has(m.command, [[\brunserver]]) then
    m.command, m.has_procfile = nil, false
    m:why("The Procfile's runserver is for development, so it is not used.")
  end
  find_required_variables(m)
  m.python.packages:add("django", "gunicorn", "whitenoise")
  m.provided:add("SECRET_KEY", "ALLOWED_HOSTS", "DJANGO_SETTINGS_MODULE")
  if not m.process then
    m.release = m.release or ("python3 %s migrate --no-input"):format(manage)
    name_missing_migrations(m)
  end
  return true
end

-- Each instance collects the static files before it starts the server. A repository may have the collected files in
-- place of their sources.
function django.complete_command(m)
  local manage = "python3 " .. m.django.manage
  local compress = re.has(m.settings, "COMPRESS_OFFLINE *= *True") and " && " .. manage .. " compress --verbosity 0" or ""
  local server = m.command or ("python3 -m gunicorn %s --bind $HOST:$PORT --preload --workers 2 --threads 4 "
    .. "--keep-alive 75"):format(m.django.wsgi)
  local manifest = m:find("*/staticfiles.json")
  if manifest and m:find(".gitignore", [[^/?\*+/static/?$]]) and re.has(m.settings, "^STATIC_ROOT *=") then
    m.command = server
    m:provide("STATIC_FILES_COLLECTED", "1")
    m:why("Its static files are already collected in %s.", text.dir(manifest))
  else
    m.command = ("%s collectstatic --no-input --verbosity 0%s && %s"):format(manage, compress, server)
  end
end

return django
