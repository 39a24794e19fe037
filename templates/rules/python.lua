-- Python: the application, its server, its variables and its packages. prepare.py finds the lock file.
local data = require("data")
local databases = require("databases")
local django = require("django")
local modules = require("modules")
local python_calls = require("python_calls")
local re = require("re")
local Set = require("set")
local text = require("text")

local python = {}

local UVICORN = "python3 -m uvicorn flotilla_asgi:app --host $HOST --port $PORT --no-proxy-headers --no-access-log "
  .. "--timeout-keep-alive 75"
local ASSIGNS = [[^([A-Za-z_]\w*)[^=(]*=[ a-z_.]*]]
local IMPORTS_APPLICATION = "^from [a-z_.]+ import (?:.*, *)?(app|application) *(?:,|#|$)"
local FACTORY = [[^def (create_app|make_app|get_app|create_application|get_application)\((?:[^,)]*=[^)]*)?\)]]
local SERVES = [[\b(?:tornado|aiohttp|bottle|cherrypy|waitress|uvicorn|twisted|http\.server|wsgiref|falcon|pyramid|flask|nicegui)\b]]
-- The packages of modules that small projects often import without a list of requirements. A name is never guessed,
-- because anyone can publish a package under it.
local SAME_NAME = "flask_(?:sqlalchemy|login|wtf|migrate|bcrypt|cors|mail|session|socketio|restful|jwt_extended|pymongo|mysqldb|limiter|"
  .. "ckeditor|admin|moment)|wtforms|sqlalchemy|sqlmodel|peewee|tinydb|passlib|bcrypt|requests|markdown|markdown2|bleach|pygments|"
  .. "pymongo|pymysql|redis|qrcode|validators|shortuuid|hashids|pytz|tornado|aiohttp|cs50|email_validator|pydantic_settings"
local OTHER_NAME = { dotenv = "python-dotenv", PIL = "pillow", yaml = "pyyaml", jwt = "pyjwt", bs4 = "beautifulsoup4",
  psycopg2 = "psycopg2-binary", dateutil = "python-dateutil", slugify = "python-slugify", mysql = "mysql-connector-python" }
local REQUIREMENTS = "{requirements.txt,requirements/,pyproject.toml,Pipfile,setup.py}"
local DOCUMENTS = "{,../,docs/}{README,readme,INSTALL,install,installation}.{md,rst}"
local CREATES_ACCOUNT = "(?:create|add|make|new|init)[_-]?(?:super|admin[_-]?)?(?:user|admin)|users?[ _-]?(?:add|create)"
local DOCUMENTED_COMMAND = [[(?:\./)?([\w/-]+(?:\.py)?) +(]] .. CREATES_ACCOUNT .. "|setup|init)( [^`]*|`|$)"
local FLASK_COMMAND = [=[\bcli\.command\((?:["']([\w-]+)["'])?.*\n((?:[ \t]*[@)"'].*\n)*)[ \t]*def (\w+)]=]
local MAIN_BLOCK = [[^if __name__ *==.*\n((?:[ \t].*\n)*)]]
local UNKNOWN_COMMAND = 'Name its command in a Procfile, as "web: COMMAND".'
local DRIVERS = "psycopg|asyncpg|pg8000|mysql"
local ORM = "sql(?:alchemy|model)"

local function depends_on(m, pattern)
  return re.has(m.libraries, pattern)
end

-- A setup.cfg often has only the settings of tools.
local function lists_packages(m)
  return m:find(REQUIREMENTS) or m:find("setup.cfg", "^install_requires")
end

-- Packages for development are not installed.
local function read_libraries(m)
  local poetry = data.get(m.pyproject, "tool", "poetry")
  local parts = {
    re.replace(m:read_all("{requirements{,[-_.]prod*}.txt,requirements/{base,common,prod*}.txt,setup.py,setup.cfg}"),
      [[^[ \t]*#.*|^\[options\.extras_require]\n(?:[^[].*\n)*]], ""):gsub("extras_require%s*=%s*%b{}", ""),
    data.flatten(m.pyproject, "project", "dependencies"),
    data.flatten(m:parse("Pipfile"), "packages"),
  }
  for name, dependency in data.entries(poetry, "dependencies") do
    parts[#parts + 1] = not data.get(dependency, "optional") and name .. "\n" .. data.flatten(dependency, "extras") or nil
  end
  for name, group in data.entries(poetry, "group") do
    parts[#parts + 1] = name ~= "dev" and name ~= "test" and not data.get(group, "optional") and data.flatten(group) or nil
  end
  return table.concat(parts):lower()
end

-- A Procfile may name a port of its own, or a server that reloads.
local function adapt_command(m)
  m.command = re.replace(m.command, " --reload( |$)", "%1")
  if not m.is_worker then
    m.command = re.replace(m.command, [[(--(?:server\.)?port[ =]| -p |(?:--bind[ =]| -b ?)[\da-z.]*:)\d+]], "%1$PORT")
  end
  if re.has(m.command, [[\bcelery\b.* (?:beat|-B|--beat)\b]]) and not re.has(m.command, " (?:-s|-S|--schedule)|[;&|]") then
    m.command = m.command .. " --schedule $STATE_DIRECTORY/schedule"
  end
  if re.has(m.command, [[\b(?:pybabel|translate) compile|compilemessages]]) and not m.process then
    for _, dir in ipairs(m:list("{,*/,*/*/}{translations,locale}/")) do
      m.writable:add(re.match(dir, [[^([\w/-]*)/$]]))
    end
  end
end

local function add_imported_packages(m)
  for name in re.each(m.source, [[^[ \t]*(?:from|import) (\w+)]]) do
    local is_known = OTHER_NAME[name] or re.has(name, "^(?:" .. SAME_NAME .. ")$")
    m.python.packages:add(is_known and not m:find("{,*/}" .. name .. "{.py,/}") and (OTHER_NAME[name] or text.name(name)) or nil)
  end
  m.python.packages:add(re.has(m.source, "Jinja2Templates") and "jinja2" or nil)
  m.python.packages:add(re.has(m.source, [[^from fastapi import .*\b(?:Form|UploadFile)\b]]) and "python-multipart" or nil)
  m.libraries = m.python.packages:lines()
  if #m.python.packages > 0 then
    m:why("It has no requirements.txt, so the newest versions of the well-known packages that it imports are installed.")
  end
end

local function read_project(m)
  m.libraries = read_libraries(m)
  m.source = re.replace(m:read_all("**/*.py"), [[^[ \t]*#.*\n]], "")
  m.python = {
    path = m:find("src/{,*/}*.py") and not m:find("src/__init__.py") and "src" or nil, -- another entry of PYTHONPATH
    packages = Set.new(), -- are added to the project's own
    essential = Set.new(), -- the variables that it reads without a default
    derived = data.new_map(), -- the variables that sitecustomize.py resolves
  }
  m.ignore:add("__pycache__", "/.venv", "/venv")
  -- A virtual environment works only on the machine that created it.
  local marker = m:find("*/pyvenv.cfg")
  m.ignore:add(marker and "/" .. marker:match("^(.*)/"))
  if not marker and not lists_packages(m) then
    add_imported_packages(m)
  elseif lists_packages(m) and not m:find(REQUIREMENTS) then
    m:add_step('The packages of %ssetup.cfg can be installed only with a setup.py beside it: create that file with the line '
      .. '"import setuptools; setuptools.setup()"', m.dir)
  end
  adapt_command(m)
end

local function serve_asgi(m, application)
  m.python.application, m.command = application, UVICORN
  m.python.packages:add("uvicorn")
end

-- The package that has the project's name is searched even if other folders are modules of their own.
local function source_dirs(m)
  local dirs, package = modules.python_dirs(m), text.variable(data.text(m.pyproject, "project", "name") or m.folder):lower()
  return dirs == "" and ("{,%s/,src/%s/}"):format(package, package) or dirs
end

-- Each of the following functions returns the file that defines the application, and the expression for it.

local function find_factory(m, glob)
  local path, name = m:find(glob, FACTORY)
  return path, name and name .. "()"
end

local function find_asgi(m, framework)
  local dirs, creates = modules.python_dirs(m), ASSIGNS .. framework .. [[\(]]
  local module, variable = re.match(data.text(m.pyproject, "tool", "fastapi", "entrypoint"), [[^([\w.]+):(\w+)$]])
  local declared = module and m:find("{,src/}" .. module:gsub("%.", "/") .. "{,/__init__}.py")
  if declared then
    return declared, variable
  end
  for _, search in ipairs({
    { m.find, "{main,app,api,server,asgi}.py", creates },
    { m.find, "{main,app,api,server,asgi,__init__}.py", [[^(app|application)\b[^=]*= *[a-z_.]*(?:app|application)\(]] },
    { m.find, "*.py", creates },
    { find_factory, "{main,app,asgi,__init__,*}.py" },
  }) do
    local path, name = search[1](m, dirs .. search[2], search[3])
    if path then
      return path, name
    end
  end
  local path, name = m:find("*/*/{main,app}.py", creates)
  if path and dirs ~= "" and not modules.is_auxiliary(path) then
    return path, name
  end
  return m:find(dirs .. "{main,app,api,server,asgi}.py", framework .. [[\(.*\n(?:.*\n)*(app) *(?::[^=]*)?=]])
end

-- Tests and scripts also create the application.
local function find_in_server(m, glob, pattern)
  for _, path in ipairs(m:list(glob)) do
    local found, name = m:find(path, pattern)
    if found and not re.has(path, "(?:^|[/_])(?:tests?|conftest|seed|init_db|create|setup|migrate)[/_.]") then
      return found, name
    end
  end
  return nil
end

local function find_wsgi(m, framework)
  local dirs, creates = source_dirs(m), ASSIGNS .. "(?:" .. framework .. [[|create_app|make_app)\(]]
  for _, search in ipairs({
    { "{wsgi,main,run,server,application}.py", IMPORTS_APPLICATION },
    { dirs .. "wsgi.py", [[^(?:\w+, *)?(app|application) *=]] },
    { "app.py", IMPORTS_APPLICATION },
    { "{wsgi,app,main,server,application,run,*}.py", creates },
    { dirs .. "{wsgi,__init__,app,main,*}.py", creates },
  }) do
    local path, name = find_in_server(m, search[1], search[2])
    if path then
      return path, name
    end
  end
  return find_factory(m, dirs .. "{__init__,app,main,*}.py")
end

-- Returns a table with the framework, the file, the expression and whether it is an ASGI application, or nil.
local function find_application(m)
  local framework = re.match(m.source, [[\b(FastAPI|Litestar|Starlette|Quart|Sanic)\(]])
  if framework then
    local path, name = find_asgi(m, framework)
    if path then
      return { framework = framework, path = path, name = name, is_asgi = true }
    end
  end
  local path, name = m:find(modules.python_dirs(m) .. "{index,app,main,*}.py", ASSIGNS .. [[Dash\(]])
  if path then
    -- A Dash project with several files has its layout in index.py.
    path = m:find("index.py", [[^from app import (?:.*, *)?app\b]]) or path
    return { framework = "Dash", path = path, name = name .. ".server" }
  end
  framework = re.match(m.source, [[\b(Flask|APIFlask|Bottle)(?:\(|\):)]])
  if framework then
    path, name = find_wsgi(m, framework)
  end
  return path and { framework = framework, path = path, name = name }
end

local function drop_development_server(m, application)
  local script = not application.is_asgi and not m.is_worker and re.match(m.command, [[^python3? +([\w/]+\.py)[^;&]*$]])
  if re.has(m.command, [[^(?:python3? -m )?(?:flask\b[^;&]* run|fastapi dev)\b]])
    or script and m:find(script, [[\b(?:app|application|socketio)\.run(?:_server)?\(]]) then
    m:why('"%s" starts a server for development, and is not used.', m.command)
    m.command, m.has_procfile = nil, false
  end
end

-- Returns the name by which a file is imported. A program that imports the files beside it by their bare names runs
-- from its own directory.
local function module_of(m, path)
  local dir, file = path:match("^(.+)/([^/]+)$")
  for imported in re.each(dir and file ~= "__init__.py" and m:read(path) or nil, [[^(?:from|import) ([A-Za-z_]\w*)]]) do
    if dir:match("[^/]+$") ~= imported and not m:find(imported .. "{.py,/}")
      and m:find(dir .. "/" .. imported .. "{.py,/*.py}") then
      m.python.path, path = dir, file
    end
  end
  if m.python.path == "src" and not re.has(m.source, [[^(?:from|import) src\b]]) then
    path = path:gsub("^src/", "")
  end
  return (re.replace(path, [[(?:/__init__)?\.py$]], ""):gsub("/", "."))
end

local function gunicorn_options(m, application)
  -- Each connection of Socket.IO occupies a thread, unless the project has a library for coroutines.
  if re.has(m.source, [[\bSocketIO\(]]) then
    local coroutines = re.match(m.libraries, [[\b(?:eventlet|gevent)\b]])
    return coroutines and "--worker-class " .. coroutines or "--threads 100"
  end
  -- Threads do not work once gevent has patched the standard library.
  return m:find(application.path, [[\bmonkey\.patch_all\(]]) and "--worker-class gevent" or "--preload --threads 8"
end

local function serve_application(m, application)
  local target = application.module .. ":" .. application.name
  m.description = ("a %s project"):format(application.framework)
  m.python.packages:add(text.name(application.framework))
  if application.is_asgi then
    serve_asgi(m, target)
    m.python.packages:add(re.has(m.source, [[\.websocket\(|WebSocketRoute\(]]) and "websockets" or nil)
    return
  elseif application.framework == "Dash" then
    target = ("'pkgutil:resolve_name(\"%s\")'"):format(target)
  elseif target:find("%(%)$") then
    target = '"' .. target .. '"'
  end
  m.python.packages:add("gunicorn")
  m.command = ("python3 -m gunicorn %s --bind $HOST:$PORT %s --keep-alive 75"):format(target, gunicorn_options(m, application))
end

local function read_scripts(m)
  return data.flatten(m.pyproject, "project", "scripts") .. data.flatten(m.pyproject, "tool", "poetry", "scripts")
    .. (re.match(m:read_all("setup.{py,cfg}"), [[console_scripts.*\n?.*]]) or "")
end

local function call_script(module, entry)
  return ('python3 -c "import sys, %s as m; sys.exit(m.%s())"'):format(module, entry)
end

-- Returns the first console script whose module the repository has, and for which `accepts` is true.
local function find_script(m, accepts)
  for module, entry in re.each(read_scripts(m), [[= *["']?([\w.]+):(\w+)]]) do
    if m:find("{,*/}" .. module:gsub("%.", "/") .. "{,/__init__}.py") and (not accepts or accepts(entry .. "()")) then
      return module, entry
    end
  end
  return nil
end

local function find_subcommand(m)
  local name = re.match(m.source, [=[(?:add_parser|\.command)\(["'](serve|server|runserver|run|start|web|http)["']]=])
    or re.match(m.source, [[\.command\(\)\n(?:[@ )].*\n)*def (serve|server|runserver|run|start|web|http)\(]])
  return name and " " .. name or ""
end

local function starts_server(m, path)
  return m:find(path, SERVES) and m:find(path, [[\b(?:run_app|serve|serve_forever|listen|quickstart|(?:app|ui|uvicorn|bottle)\.run)\(]])
end

-- Returns the first script that the documentation runs without arguments, and that starts a server other than a tool.
local function find_documented_program(m)
  for path in re.each(m:read_all("{README,readme,INSTALL}.{md,rst}"), [[\bpython3? +(?:\./)?(\w[\w/-]*\.py)(?:`|$)]]) do
    local is_tool = modules.is_auxiliary(path) or re.has(path, "(?:^|[/_-])(?:mock|fake|stub|test|demo|example)")
    if not is_tool and starts_server(m, path) then
      return path
    end
  end
  return nil
end

-- A server that imports such an application would respond to every request with 404. `adds_routes` tests a piece of code.
local function start_own_program(m, application, adds_routes)
  local module, entry = find_script(m, adds_routes)
  local command = module and call_script(module, entry) .. find_subcommand(m)
  for _, path in ipairs(m:list("{*.py,*/__main__.py,src/*/__main__.py}")) do
    local package = path:match("([%w_]+)/__main__%.py$")
    local code = package and m:read(path) or re.match(m:read(path), MAIN_BLOCK)
    if not command and code and m:find(path) and not re.has(path, "test|setup|seed|migrate|init_|create") and adds_routes(code) then
      command = "python3 " .. (package and "-m " .. package or path) .. find_subcommand(m)
    end
  end
  m.description, m.command, m.python.has_own_server = ("a %s project"):format(application.framework), command, true
  m.python.packages:add(text.name(application.framework))
  if command then
    m:why("The application gets its routes only when its own program starts it, so that program runs.")
  else
    m.kind, m.problem = nil, ("the application in %s has no routes when it is imported, and flotilla init does not know which "
      .. "program starts it. %s"):format(application.path, UNKNOWN_COMMAND)
  end
end

local function find_program(m)
  local streamlit = m:find("{,app/,src/}{streamlit_app,app,main,Home,*}.py", "^import streamlit")
  local gradio = re.has(m.source, [[^(?:import|from) gradio\b]]) and m:find("{,app/,src/}{app,main,run,*}.py", [[\.launch\(]])
  local usual = m:find("{main.py,app.py,server.py,*_server.py,bot.py,worker.py}")
  local documented = not (usual and starts_server(m, usual)) and find_documented_program(m)
  local program = documented or usual
  local serves = m.is_top and re.has(m.source, SERVES)
  local script, entry = find_script(m)
  local package = serves and m:find("{,src/}*/__main__.py", SERVES)
  if streamlit then
    m.description, m.health = "a Streamlit project", "/_stcore/health"
    m.command = ("python3 -m streamlit run %s --server.address $HOST --server.port $PORT --server.headless true "
      .. "--global.developmentMode false --server.fileWatcherType none --browser.gatherUsageStats false"):format(streamlit)
    m.python.packages:add("streamlit")
    m:why("%s imports Streamlit.", streamlit)
  elseif gradio then
    m.description, m.command = "a Gradio project", "GRADIO_SERVER_NAME=$HOST GRADIO_SERVER_PORT=$PORT python3 " .. gradio
    m.python.packages:add("gradio")
    m.writable:add(".gradio")
    m:why("%s launches Gradio.", gradio)
    if m:find(gradio, [[server_port *= *\d]]) then
      m:add_step("Remove server_port from %s, so that Gradio listens on $PORT", gradio)
    end
  elseif program then
    m.command, m.is_worker = "python3 " .. program, m.is_worker or re.has(program, "^(?:bot|worker)")
    m:why(documented and "Its documentation starts %s." or "%s is the usual name of a program.", program)
    m.python.has_own_server = true
  elseif serves and script and not m.is_parent and not m.member_of then
    m.command = call_script(script, entry) .. find_subcommand(m)
    m:why("Its console script is %s:%s.", script, entry)
    m.python.has_own_server = true
  elseif package and not m.is_parent and not m.member_of then
    m.command, m.python.has_own_server = "python3 -m " .. package:match("([^/]+)/__main__"), true
    m:why("%s starts its server.", package)
  else
    m.kind, m.is_library = nil, true
    if not m.is_parent and not m.member_of then
      m.problem = "no application was found. " .. UNKNOWN_COMMAND
    end
  end
end

-- Such a history was begun after the tables existed, and fails in an empty database.
local function migrations_expect_tables(m)
  local first = m:find("{migrations,alembic}/versions/*.py", [[^down_revision\b.*= *None]])
  local upgrade = first and m:read(first):gsub("def downgrade.*", "")
  return re.has(upgrade, [[\.(?:add|alter|drop)_column\(]]) and not re.has(upgrade:lower(), "create.(?:table|all)|has_table|inspect")
end

local function find_migrations(m, application)
  local script = m:find("{,scripts/}prestart.sh", "alembic upgrade")
  if script then
    m.release, m.has_own_release = "bash " .. script, true
    m:why("%s prepares the database before each release.", script)
  elseif migrations_expect_tables(m) then
    m:why("Its migrations do not run, because the first one changes tables that none creates.")
  elseif application and not application.is_asgi and depends_on(m, "flask.migrate") and m:find("migrations/env.py") then
    -- Flask has the option --app only since version 2.2.
    m.release = ("FLASK_APP=%s python3 -m flask db upgrade"):format(application.module)
    m:why("Flask-Migrate migrates the database before each release.")
  elseif depends_on(m, "alembic") and m:find("alembic.ini") then
    m.release = "python3 -m alembic upgrade head"
    m:why("Alembic migrates the database before each release.")
  end
end

-- Gunicorn does not run the block for "__main__", in which a small application creates its tables and directories. Code
-- that drops tables must run only once.
local function prepare_flask(m, application)
  local main = re.match(m:read(application.path), MAIN_BLOCK) or ""
  local work = re.replace(main, [[^[ \t]*(?:#|print\(|import |(?:port|host|debug|PORT|HOST|DEBUG|app\.debug)\w* *=).*|.*\.run\((?:.|\n)*]],
    "")
  local drops = re.has((m.source .. m:read_all("{,*/}*.sql")):upper(), [[DROP TABLE|\.DROP_ALL\(]])
  local setup = re.match(main, [[\b((?:init|initialize|create|setup)_?(?:db|database|tables?))\(\)]])
  local command = re.match(m.source, [=[\.command\(["'](init[_-]?db)["']]=]) or re.match(m.source,
    [[\.command\(\)\n(?:@.*\n)*def (initdb)\(]])
  local runs_main = re.has(work, [[\w]]) and re.has(main, [[\b(?:app|application)\.run\(]])
    and not (drops and (setup or main:find("drop")) and not re.has(main, "exists|isfile"))
  local has_models = not m.release and re.has(m.source, [[^[ \t]*from flask_sqlalchemy import]])
  local target = application.module .. ":" .. application.name
  if m.has_procfile then
    m.command = (has_models and ("python3 -m flotilla_flask '%s' && "):format(target) or "") .. m.command
  elseif runs_main or has_models then
    local call = ([['flotilla_flask:load("%s"%s%s)']]):format(target, runs_main and ", main=True" or "", has_models and ", tables=True"
      or "")
    m.command = m.command:gsub("gunicorn %S+", function() return "gunicorn " .. call end, 1)
  end
  if has_models then
    m:why("Its missing tables are created before the server starts.")
  elseif command and not m.release then
    m.setup = ("FLASK_APP=%s python3 -m flask %s"):format(application.module, command)
  elseif setup and not m.release and (m.has_procfile or not runs_main) then
    m.setup = ('python3 -c "import %s as m; m.%s.app_context().push(); m.%s()"'):format(application.module, application.name, setup)
  end
end

-- Returns the command for a program that the documentation names, or nil if the program is not the project's.
local function translate_program(m, program)
  local module, entry = re.match(read_scripts(m), [=[(?:^|["' ])]=] .. re.quote(program) .. [[ *= *([\w.]+):(\w+)]])
  if program:find("manage%.py$") then
    return "python3 " .. (m.django and m.django.manage or program)
  elseif program == "flask" then
    return m.python.module and ("FLASK_APP=%s python3 -m flask"):format(m.python.module)
  end
  return module and call_script(module, entry)
end

-- Without a page for signing up, nobody can use the application until one of its commands has created an account.
local function find_account_command(m)
  for program, action, rest in re.each(m:read_all(DOCUMENTS), DOCUMENTED_COMMAND) do
    local command = translate_program(m, program)
    if command and (re.has(action, CREATES_ACCOUNT) or re.has(rest, " (?:-p|--password) ")) then
      return ("%s %s%s"):format(command, action, re.replace(rest, [[<([\w-]+)>]], string.upper):match("^[%w @.=_-]*"):gsub(" +$", ""))
    end
  end
  for name, options, procedure in re.each(m.python.module and m.source, FLASK_COMMAND) do
    name = name ~= "" and name or procedure:gsub("_", "-")
    if options:find("password") and re.has(name, "^(?:admin|setup|init.*|" .. CREATES_ACCOUNT .. ")$") then
      return translate_program(m, "flask") .. " " .. name
    end
  end
  return nil
end

local function describe_without_django(m)
  local application = find_application(m)
  local adds_routes = application and python_calls.find_late_routes(m, application.path, application.name)
  local main = adds_routes and re.match(m:read(application.path), MAIN_BLOCK)
  if main and application.framework == "Flask" and re.has(main, [[\bapp(?:lication)?\.run\(]]) and adds_routes(main) then
    adds_routes = nil -- flotilla_flask.py runs that block.
  end
  m.description, m.kind = "a Python project", "python"
  if application then
    m:why("%s defines the application.", application.path)
    if not adds_routes then
      drop_development_server(m, application)
    end
    application.module, m.python.framework = module_of(m, application.path), application.framework
    m.python.module = re.has(application.framework, "Flask") and application.module or nil
  end
  if not m.command and adds_routes then
    start_own_program(m, application, adds_routes)
  elseif not m.command and application then
    serve_application(m, application)
  elseif not m.command then
    find_program(m)
  end
  if not m.process and not m.release and not re.has(m.command, "upgrade") then
    find_migrations(m, application)
    if m.python.framework == "Flask" and not m.is_worker and not adds_routes then
      prepare_flask(m, application)
    end
  end
  -- Gunicorn never starts Flask's debugger, but the project's own program may.
  local uses_flask = re.has(m.python.framework, "Flask") or re.has(m.source, [[^[ \t]*(?:from|import) flask]])
  if (uses_flask or re.has(m.source, [[^[ \t]*(?:from|import) (?:connexion|dash|eve|werkzeug)\b]]))
    and not re.has(m.command, [[\b(?:gunicorn|uvicorn|streamlit)\b|\bcelery\b[^&;]*$]]) then
    m.python.may_serve_debugger = true
    m.python.packages:add(uses_flask and not lists_packages(m) and "flask" or nil)
  end
  if re.has(m.python.framework, "Flask") and re.has(m.source, [[\binstance_path\b|\bSQLAlchemy\(]]) then
    m.writable:add("instance")
  end
  local settings = re.has(m.source, "instance_relative_config *= *True") and re.match(m.source, [=[from_pyfile\(["']([\w.-]+)["']\)]=])
  if settings then
    m.include:add(m.below .. "instance/" .. settings)
    if not m:find("instance/" .. settings) then
      m:add_step("Create instance/%s, from which the application reads its settings", settings)
    end
  end
  -- Where a variable can name a server for which the project has a driver, SQLite is only the default for development.
  local opens_sqlite = re.has(m.source .. data.flatten(m.example), [[sqlite[a-z+]*://(?:/[^:]|[a-z])|sqlite3?\.connect\(|SqliteDatabase\(]])
  local can_use_server = depends_on(m, DRIVERS)
    and re.has(m.source, [[(?:[eE]nv|config)[\w.]*[[(]["']\w*(?:DATABASE|DB)_(?:UR[LI]|HOST)["']|(?:postgres|mysql)[\w+]*://|BaseSettings]])
  if opens_sqlite and not can_use_server then
    m.has_own_database = true
    m.needs_volume, m.python.temporary_file = true, re.match(m.source, [=[sqlite[a-z+]*:///(/(?:var/)?tmp/[\w./-]+)["']]=])
    m:why("It uses SQLite, whose files are kept in a volume.")
  end
end

local function describe(m)
  read_project(m)
  if not django.describe(m) then
    describe_without_django(m)
    return
  end
  local application = not m.command and django.find_asgi_application(m)
  if application then
    serve_asgi(m, application)
    m.python.packages:add("websockets")
    m:why("It depends on Channels or an ASGI server, so Uvicorn serves its ASGI application.")
  end
end

-- Celery's worker and scheduler are services too. A Procfile lists its processes itself.
local function add_celery_services(m)
  if not depends_on(m, "celery") or re.has(m.procfile, "^[A-Za-z]") or m.is_worker then
    return
  end
  local path, name = m:find("{,*/,src/*/,*/*/}{celery,celery_app,celeryapp,make_celery,worker,tasks,*}.py",
    ASSIGNS .. [[(?:Celery\(|extensions\["celery"])]])
  if not path then
    return
  end
  local module = re.replace(path, [[^src/|(?:/__init__)?\.py$]], "")
  module = m.django and text.starts_with(module, m.django.root) and module:sub(#m.django.root + 1) or module
  local celery = ("python3 -m celery --app %s:%s"):format(module:gsub("/", "."), name)
  if not depends_on(m, [[\bredis\b]]) then
    m:add_step('To run Celery\'s tasks, add a broker, and a service with "listen: none" and "run: %s worker"', celery)
    return
  end
  local function add(process, options)
    local command = celery .. " " .. process
    local copy = m:add_copy({ process = process, is_worker = true, has_own_release = false,
      command = command .. options, procfile = process .. ": " .. command })
    copy.release, copy.python.application = nil, nil
  end

  m:why("%s defines the Celery application.", path)
  add("worker", " --concurrency 2")
  if re.has(m.source, "beat_schedule|BEAT_SCHEDULE|add_periodic_task") then
    add("beat", " --schedule $STATE_DIRECTORY/schedule")
  end
end

-- A variable must exist if a module reads it while it is imported, or if Pydantic's settings have no default for it.
local function find_variables(m)
  local essential = m.python.essential
  for name in re.each(m.source, [[^[A-Za-z_][]\w.["']* *= *(?:int\()?(?:os\.)?environ\[["']([A-Z][A-Z\d_]*)["']\] ?]]) do
    essential:add(name)
  end
  for fields in re.each(m.source, [[^class .*\(BaseSettings\):\n((?: .*\n)*)]]) do
    local prefix = re.match(fields, [[env_prefix *= *["'](\w*)]]) or ""
    for name, annotation, default in re.each(fields, [[^    ([A-Za-z]\w*): ([^=]*)(=?)]]) do
      m.named:add(text.variable(prefix .. name))
      if default == "" and not re.has(annotation, "None|Optional|Settings|Config|[[(]$") then
        essential:add(text.variable(prefix .. name))
      end
    end
  end
  for name in re.each(m.source, [[(?:environ\[|environ\.get\(|getenv\(|\benv\(|\benv\.[a-z_]+\(|\bconfig\()]]
    .. [=[\s*["']([A-Z][A-Z\d_]*)["']]=]) do
    m.named:add(name)
  end
  if depends_on(m, [[\bcelery\b]]) and not re.has(m.source, "amqps?://|sqs://") then
    m.named:add("CELERY_BROKER_URL")
    m.named:add(re.has(m.source, [[(?:RESULT_BACKEND|backend) *= *["']redis://]]) and "CELERY_RESULT_BACKEND" or nil)
  end
  m.named:add(re.has(m.command, [[\brq ?worker\b]]) and "RQ_REDIS_URL" or nil):extend(essential)
end

-- Returns the variable, or the part of a URL, from which a variable with a usual name gets its value.
local function origin_of(m, name, has_other_broker)
  local has_redis = depends_on(m, [[\bredis\b]])
  if m.django and re.has(name, "^DJANGO_(?:SECRET_KEY|ALLOWED_HOSTS)$") then
    return name:sub(#"DJANGO_" + 1)
  elseif re.has(name, "^(?:CELERY_BROKER(?:_URL)?|CELERY_RESULT_BACKEND|BROKER_URL|RQ_REDIS_URL|REDIS_URI)$") then
    return has_redis and not has_other_broker and "REDIS_URL" or nil
  elseif name == "REDIS_PASSWORD" or name == "REDIS_USERNAME" then
    return has_redis and (name == "REDIS_PASSWORD" and "REDIS_URL.password" or "REDIS_URL.user") or nil
  elseif (m.needs_volume and not (m.django and not m.django.has_sqlite)) or not depends_on(m, DRIVERS .. "|" .. ORM) then
    return nil
  elseif re.has(name, "^(?:SQLALCHEMY_DATABASE|DATABASE|DB|POSTGRES)_UR[LI]$") then
    return "DATABASE_URL"
  end
  local suffix = re.match(name, "^(?:DJANGO_)?(?:POSTGRES_|POSTGRESQL_|PG|MYSQL_|DB_?|DATABASE_|SQL_)([A-Z]+)$")
  local part = suffix and databases.part_of(suffix)
  return part and (databases.takes_url(m, name) and "DATABASE_URL" or "DATABASE_URL." .. part)
end

-- The usual names for the addresses of databases get their values from those that "flotilla add" provides.
local function derive_variables(m)
  local has_other_broker = re.has(m.source, "amqps?://|sqs://")
  for _, name in ipairs(m.named) do
    local is_standard = re.has(name, "^(?:DATABASE_URL|(?:DB|REDIS)_(?:URL|HOST|PORT))$")
      and not (m.kind == "python" and m.has_own_database and name:find("^D"))
    local origin = not is_standard and origin_of(m, name, has_other_broker)
    if origin then
      data.put(m.python.derived, name, "from:" .. origin)
    end
    m.provided:add((is_standard or origin) and name or nil)
  end
  if m.named:has("FLASK_CONFIG") and re.has(m.source, [=[["']production["'] *:]=]) and not m:find("Dockerfile", "FLASK_CONFIG") then
    m:provide("FLASK_CONFIG", "production")
  end
  if m.named:has("FLASK_ENV") and not m:find("{Containerfile,Dockerfile}", "FLASK_ENV") then
    m:provide("FLASK_ENV", "production")
  end
  for _, name in ipairs(m.python.essential) do
    if re.has(name, "^(?:DJANGO_|FLASK_)?DEBUG$") then
      m:provide(name, "0")
    else
      m.required:add(name)
    end
  end
end

-- SQLAlchemy takes the driver from the URL. Returns the scheme for that, and a package if the project lacks one.
local function choose_driver(m)
  local is_async = re.has(m.source, "create_async_engine")
  if not depends_on(m, DRIVERS .. "|asyncmy") and not m.needs_volume and re.has(m.named:lines(), "DATABASE_UR[LI]") then
    m.database, m.python.lacks_driver = "postgres", true
    return is_async and "postgresql+asyncpg" or "postgresql+psycopg2", is_async and "asyncpg" or "psycopg2-binary"
  elseif re.has(m.source, [=[["'](?:postgres(?:ql)?|mysql)://["']]=]) then
    return nil -- The project replaces the scheme itself.
  end
  local async_postgres = is_async and re.match(m.libraries, [[\b(?:asyncpg|psycopg)\b]])
  local mysql = re.match(m.libraries, [[\b(?:aiomysql|asyncmy|pymysql)\b]])
  local postgres = not depends_on(m, "psycopg2") and re.match(m.libraries, [[\b(?:psycopg|pg8000)\b]])
  return async_postgres and "postgresql+" .. async_postgres or mysql and "mysql+" .. mysql
    or postgres and "postgresql+" .. postgres or nil
end

local function add_packages(m)
  local packages = m.python.packages
  -- The commands of a Procfile expect the programs of the packages in their PATH.
  local server = re.match(m.procfile, [[^[^#]*\b(gunicorn|uvicorn)\b]])
  if server and not depends_on(m, server) then
    packages:add(server)
  end
  -- Django's backend needs one of these drivers, whatever else the project has.
  if m.django and depends_on(m, "mysql") and not depends_on(m, "mysqlclient|pymysql") then
    packages:add("pymysql")
  end
  if depends_on(m, ORM) and not m.django then
    local scheme, package = choose_driver(m)
    packages:add(package)
    if scheme then
      data.put(m.python.derived, "DATABASE_DRIVER", scheme)
    end
  end
  -- Celery's transport for Redis needs a package that only celery[redis] declares.
  packages:add(depends_on(m, [[\bcelery\b]]) and depends_on(m, [[\bredis\b]]) and "packaging" or nil)
end

local function describe_release(m)
  find_variables(m)
  derive_variables(m)
  add_packages(m)
  local packages = m.python.packages
  m.migration = m.release
  m.python.account_command = not m.process and not m.is_worker and find_account_command(m) or nil
  if not lists_packages(m) and #packages == 0 then
    m.kind = "plain"
    return
  end
  local has_unused_uwsgi = depends_on(m, [[\buwsgi\b]]) and not re.has(m.command, "uwsgi")
    and not re.has(m.source, "^(?:import|from) uwsgi")
  m.helpers:add(m.kind)
  m.include:add(".flotilla")
  m.bundle:add(m.cd .. "python3 .flotilla/prepare.py 3.11 3.12 3.13" .. (has_unused_uwsgi and " --without uwsgi" or "")
    .. (#packages > 0 and " --with " .. table.concat(packages, " ") or ""))
  m.command = m.has_procfile and ". .flotilla/python.sh && " .. m.command or m.command
  m.release = m.has_own_release and ". .flotilla/python.sh && " .. m.release or m.release
  if m.django and not m.is_worker then
    django.complete_command(m)
  end
end

function python.apply(project)
  local function is_application(m)
    return m.python and m.kind
  end

  project:each_in("python", describe)
  project:each(add_celery_services, is_application)
  project:each(describe_release, is_application)
end

return python
