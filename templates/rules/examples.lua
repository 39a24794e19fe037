-- Reads how a project's documentation runs its image: with "docker run", or in a Compose file that is not deployed.
-- Many Dockerfiles have no VOLUME, so only these examples say where the data is.
local compose_databases = require("compose_databases")
local data = require("data")
local databases = require("databases")
local host = require("host")
local keys = require("keys")
local re = require("re")
local Set = require("set")
local shell = require("shell")
local text = require("text")

local examples = {}

local DOCUMENTS = "{{README,Readme,readme}.md,README.rst,README,INSTALL.md,DOCKER.md,"
  .. "{docs,doc,docker,Docker}/{,*/}{README,[iI]nstall*,*[dD]ocker*,[sS]elf*[hH]ost*,[dD]eploy*,[gG]etting*,[qQ]uick*}.md,"
  .. "{*/*,*/*/*}/docker.md,{docs,docs/*,docs/*/*}/{install*,docker*}.rst}"
local COMPOSE_DIRS = "{,docker/,Docker/,.docker/,docker/*/,Docker/*/,deploy/,compose/,contrib/,contrib/docker*/}"
local SAMPLE_DIRS = "{example,examples,doc,docs,deploy,deployment,install}/{,docker*/,compose/}"
local COMPOSE_NAMES = "{compose,docker-compose}*.{yaml,yml}{,.example}"
local NOT_DATA = [[^/(?:etc|dev|proc|sys|run|var/run|var/log|go/pkg)\b|/[^/]*\w\.\w+$|/\.?(?:src|public|static|collectstatic|]]
  .. "templates|html|dist|build|out|target|next|nuxt|venv|certs?|ssl|tls|secrets|node_modules|vendor|bundle|packages)$"
local SERVERS = "^(?:postgres(?:ql)?|mysql|mariadb|redis|mongo(?:db)?|nginx|node|python|golang|minio|grafana|prometheus)$"
local HERE, ABOVE = [[^\./?$]], [[^\.\./?$]]
local WITHOUT_VALUE = "^-[ditP]+$|^-[dit]*[vep].|^--(?:rm|detach|init|interactive|tty|privileged|read-only|publish-all)$|^--[a-z-]+="

local BASE_IMAGE = "^(?:debian|ubuntu|alpine|busybox|node|python|openjdk|eclipse-temurin)(?::|$)"
-- These settings prepare the first start, or choose where the data is kept.
local PREPARES = "(?:(?:DB|DATABASE|POSTGRES|PG|MYSQL|SQL|SQLITE)_)?"
  .. "(?:AUTO_?(?:CREATE|INIT|MIGRAT[A-Z]*|SETUP)|(?:RUN_)?(?:DB_)?MIGRAT(?:E|IONS?)(?:_ON_START(?:UP)?)?|DEFAULTS|"
  .. "(?:INIT|CREATE)_?(?:DB|DATABASE|SCHEMA|TABLES|DIRS)|(?:DB|DATABASE)_INIT)$"
local STORE = "(?:STORAGE|STORE|DB|DATABASE)(?:_?(?:TYPE|DRIVER|BACKEND|ENGINE|DIALECT|CLIENT|CONNECTION|PROVIDER))?$"
local LOCAL_STORE = "^(?:sqlite3?|bolt(?:db)?|files?|filesystem|fs|disk|local)$"
local NOT_FOR_PRODUCTION = "(?:^|_)(?:NO|SKIP|DISABLED?|DEMO|DEV|DEBUG|TEST|SEED|FORCE|RESET|USERS?|ACCOUNTS?|ADMIN|AUTH|LOGIN|"
  .. "OIDC|LDAP|SSO)_"

local function compact(name)
  return (text.name(name):gsub("%-", ""))
end

-- True for the only module that can run, of which the documents at the top of the repository speak.
local function is_only_program(m)
  return not m.is_top and #m.project.candidates == 1 and m.project.candidates:has(m.path)
end

-- True for an image such as "ghcr.io/owner/shop:latest" in the project "shop".
local function is_own_image(m, image)
  local name, own = compact((image or ""):match("([^/]*)$"):match("^[^:@]*")), compact(m.folder)
  local owner = re.match(image, "([^/]+)/(?:server|backend|app)(?:[:@]|$)")
  name = owner and compact(owner) == own and own or name
  if (re.has(m.folder, "^(?:server|back-?end)$") or is_only_program(m)) and name == compact(m.project.id) then
    return true -- The image of the project's main server has the project's name.
  end
  return image ~= nil and (name == own or #name > 3 and own:find(name, 1, true) ~= nil and not re.has(name, SERVERS)
    or #own > 5 and text.starts_with(name, own) and not re.has(name, "(?:db|database|worker|proxy)$"))
end

-- An example that mounts the project's own code is meant for development.
local function add_volume(m, example, mount)
  local source, target, options = re.match(shell.expand(mount, function() return "" end), "^([^:]*):(/[^:]*):?(.*)")
  local dir = re.match(mount, [[^["']?(?:\.|\$\{?PWD}?|\$\(pwd\))((?:/[\w.-]+)*)/?["']?:]])
  local is_code = dir and m:find("." .. dir .. "/**/*.{go,py,js,ts,php,rb,html}")
  example.is_for_development = example.is_for_development or is_code and re.has(dir .. "/", "^(?:/src|/app)?/$")
  target = source and target:gsub("/+$", "")
  if target and not is_code and not re.has(options, [[\bro\b]]) and not re.has(target, NOT_DATA) then
    example.volumes:add(target)
  end
end

local function add_mount(m, example, fields)
  local target = re.match(fields, "(?:^|,)(?:target|dst|destination)=([^,]*)")
  add_volume(m, example, ("%s:%s%s"):format(re.match(fields, "(?:^|,)(?:source|src)=([^,]*)") or "", target or "",
    re.has(fields, "(?:^|,)(?:ro|read_?only)(?:=true)?(?:,|$)") and ":ro" or ""))
end

local function add_variable(_, example, assignment)
  local name, value = re.match(assignment, [[^([A-Z][A-Z\d_]*)=(.*)]])
  if name then
    data.put(example.variables, name, re.match(value, [[^\$\{\w+:?-([^$}]*)}$]]) or value)
  end
end

local function add_port(_, example, ports)
  local port = re.match(ports, [[:([1-9]\d{1,4})(?:/tcp)?$]])
  local is_for_pages = port and tonumber(port) < 65536 and not re.has(port, "^(?:2[125]|53|1025|2222)$") -- not FTP, SSH, SMTP or DNS
  example.port = example.port or is_for_pages and port or nil
end

local function new_example()
  return { volumes = Set.new(), variables = data.new_map(), servers = {} }
end

local OPTIONS = { v = add_volume, volume = add_volume, mount = add_mount, e = add_variable, env = add_variable, p = add_port,
  publish = add_port }

-- The image is the first word after the options.
local function read_command(m, command, tags)
  local example, words, at = new_example(), shell.split((command:gsub("%$%(id [^)]*%)", "0"))), 1
  while re.has(words[at], "^-") do
    local short, long, value = re.match(words[at], "^(?:-[dit]*([vep])|--(volume|mount|env|publish))(?:=?([^-].*))?$")
    if short then
      OPTIONS[short .. long](m, example, value ~= "" and value or words[at + 1] or "")
    end
    at = at + (re.has(words[at], WITHOUT_VALUE) and 1 or 2)
  end
  example.arguments = re.match(table.concat(words, " ", at + 1), [[^[\w-][^|;&>`#]*]])
  example.has_command = example.arguments ~= nil
  return (is_own_image(m, words[at]) or tags:has(words[at] or "")) and not example.is_for_development and example or nil
end

local function read_service(m, service)
  local example = new_example()
  for _, mount in ipairs(data.list(service, "volumes")) do
    if data.is_map(mount) then
      add_mount(m, example, (data.flatten(mount):gsub("\n", ",")))
    else
      add_volume(m, example, data.text(mount) or "")
    end
  end
  for assignment in data.flatten(service, "environment"):gmatch("[^\n]+") do
    add_variable(m, example, (assignment:gsub("^=", "")))
  end
  add_port(m, example, data.texts(service, "ports")[1])
  local command = table.concat(data.texts(service, "command"), " ")
  example.has_command, example.arguments = command ~= "", not service.entrypoint and re.match(command, [[^[\w-][^|;&>`#]*$]]) or nil
  return not example.is_for_development and not re.has(command, keys.DEVELOPMENT_COMMAND) and example or nil
end

local function file_name(path)
  return path:match("[^/]*$")
end

-- True for a service that downloads a release of the project, or whose port and variables are those of its image.
local function runs_release(m, service)
  local command = (data.flatten(service, "command") .. data.flatten(service, "entrypoint")):lower()
  local example, own = new_example(), 0
  add_port(m, example, data.texts(service, "ports")[1])
  for _ in re.each(data.flatten(service, "environment"), "^=?" .. keys.own_prefixes(m)) do
    own = own + 1
  end
  return m.is_top and not data.get(service, "build") and example.port and (own > 1 and m.image and m.image.ports:has(example.port)
    or re.has(data.text(service, "image"), BASE_IMAGE) and re.has(command, "https://[^ ]*" .. m.project.id))
end

-- A fragment that is not valid YAML is no fault of the project, and has no services.
local function read_compose(m, source, found, top)
  local model = host.parse_yaml(source)
  for _, service in data.entries(model, "services") do
    local context = data.text(service, "build") or data.text(service, "build", "context")
    local dockerfile = data.text(service, "build", "dockerfile")
    local has_other_dockerfile = dockerfile and m.dockerfile and file_name(dockerfile) ~= file_name(m.dockerfile)
    if re.has(context, top) and not has_other_dockerfile or is_own_image(m, data.text(service, "image")) or runs_release(m, service) then
      local example = read_service(m, service)
      if example then
        found[#found + 1], example.servers = example, compose_databases.declare(model)
      end
    end
  end
end

-- A file such as sqlite.compose.yaml is a variant, so it comes after those with plain names.
local function list_compose_files(m)
  return Set.new():extend(m:list(COMPOSE_DIRS .. "{compose,docker-compose}.{yaml,yml}")):extend(m:list(COMPOSE_DIRS .. COMPOSE_NAMES))
    :extend(m:list(COMPOSE_DIRS .. "*." .. COMPOSE_NAMES))
end

-- A first command without volumes and variables is only for a quick look.
local function put_complete_example_first(found)
  for at, example in ipairs(found) do
    if #example.volumes + #data.keys(example.variables) > 0 and example.has_command == found[1].has_command then
      table.insert(found, 1, table.remove(found, at))
      break
    end
  end
  return found
end

-- Returns the examples, of which the first is the most prominent. Each has "volumes", which lists directories of the
-- container, "variables", the database "servers" of its Compose file, "has_command", and perhaps "port" and "arguments".
function examples.read(m)
  local found, tags = {}, Set.new()
  local documents = m:read_all(DOCUMENTS) .. (is_only_program(m) and m:read_all(m.top .. DOCUMENTS) or "")
  for tag in re.each(documents, [[\b(?:docker|podman) build (?:\. )?(?:-t|--tag)[ =]([\w./:-]+)(?: \.)?$]]) do
    tags:add(m.is_top and tag or nil)
  end
  for command in re.each(re.replace(documents, [[\\\n]], " "), [[\b(?:docker|podman) (?:container )?run (.*)]]) do
    found[#found + 1] = read_command(m, command, tags)
  end
  for block in documents:gmatch("```[^\n]*\n(.-)```") do
    read_compose(m, re.has(block, "^ *services:") and block or "", found, HERE)
  end
  for _, path in ipairs(m.declared and {} or list_compose_files(m)) do
    local has_other_image = m:find(text.dir(path) .. "Dockerfile") and text.dir(path) ~= text.dir(m.dockerfile or "")
    read_compose(m, not re.has(path, "test|dev|debug|local|ci[.]") and m:read(path) or "", found,
      not path:find("/") and HERE or has_other_image and ABOVE or HERE .. "|" .. ABOVE)
  end
  -- A file among the samples may build anything, so only the project's image counts.
  for _, path in ipairs(not m.declared and m:list(SAMPLE_DIRS .. COMPOSE_NAMES) or {}) do
    read_compose(m, not re.has(path, "test|dev|debug|local|ci[.]") and m:read(path) or "", found, "^$")
  end
  for _, path in ipairs(is_only_program(m) and not m.declared and m:list(m.top .. COMPOSE_NAMES) or {}) do
    read_compose(m, not re.has(path, "test|dev|debug|local|ci[.]") and m:read(path) or "", found, "^$")
  end
  return put_complete_example_first(found)
end

-- Returns the database server that the variables of an example name, and their values for the server that replaces it.
local function find_server(example, name)
  local server = example.servers[name]
  local program, address = re.match(data.flatten(example.variables), [[=(postgres|mysql|mariadb)[\w+]*://.*@([\w.-]+)]])
  if not program then -- The drivers for Go also take addresses that are not URLs.
    local pairs_form = re.match(data.flatten(example.variables), [[^.*\bdbname=.*]])
    address = re.match(pairs_form, [[\bhost=([\w.-]+)]]) or re.match(data.flatten(example.variables), [[@tcp\(([\w.-]+)]])
    program = address and (pairs_form and "postgres" or "mysql")
  end
  if not server and program and name == "db" then
    server = { host = address, program = program, version = databases.PROGRAMS[program].version }
  end
  if not server then
    return nil
  end
  local changes, has_password = compose_databases.rewrite(server, example.variables, Set.new())
  return has_password and server or nil, changes
end

-- If the documentation never runs the image without a database server, the service gets one in the same way.
function examples.connect_databases(m)
  local first = m.examples[1]
  for _, example in ipairs(m.examples) do
    first = (find_server(example, "db") or #example.volumes == 0) and first or nil
  end
  for _, name in ipairs(first and not m.has_own_database and { "db", "redis" } or {}) do
    local server, changes = find_server(first, name)
    local declared = m.project.declared_databases[name]
    if server and (not declared or declared.program == server.program) then
      m.project.declared_databases[name] = declared or { host = name, program = server.program, version = server.version }
      m.database = name == "db" and server.program or m.database
      databases.use(m, server.program)
      compose_databases.provide(m, server, changes)
      for variable, value in data.entries(first.variables) do
        local is_choice = re.has(value:lower(), "^(?:postgres(?:ql)?|pg(?:sql)?|(?:pdo_)?mysql[2i]?|mariadb|disable)$")
        local dir = re.match(value, [[^(/[\w/-]+\w)/?$]])
        m:provide(variable, (is_choice or first.volumes:has(dir or "")) and not keys.is_confidential(variable) and value or nil)
      end
    end
  end
end

-- Only a subcommand and a listen address are copied. Any other argument may name data, or turn off a protection.
local function follow_arguments(m, arguments)
  local words = shell.split(arguments)
  local option = [[--?(?:host|port|listen|bind|addr|address)[ =](?:0\.0\.0\.0|(?:0\.0\.0\.0)?:?\d+) ]]
  if m.examples[1].port and re.has(arguments .. " ", "^(?:(?:serve|server|web|start|run) )?(?:" .. option .. ")*$") then
    data.put(m.container, "args", words)
    m:why('The documentation starts its image with the arguments "%s".', arguments)
  else
    m:add_step('The documentation starts the image of %s with the arguments "%s": list those that it needs as "args" under '
      .. '"container", and give each directory for data a volume', m.folder, arguments)
  end
end

local function copy_setting(m, name, value)
  if not re.has(name, NOT_FOR_PRODUCTION) and not keys.is_foreign(name) and not m.env[name] and not m.image.env[name] then
    m:provide(name, value)
    m:why("The documentation runs its image with %s=%s.", name, value)
  end
end

-- Without these settings, the first start may fail. Any other word in such a name may change its meaning, as DROP does.
local function copy_first_settings(m)
  local prepares = "^(?:" .. keys.own_prefixes(m) .. "_*)?" .. PREPARES
  for _, example in ipairs(m.examples) do
    for name, value in data.entries(example.variables) do
      if re.has(name, prepares) and re.has(value:lower(), "^(?:true|yes|on|1)$") then
        copy_setting(m, name, value)
      end
    end
  end
end

-- A store in files needs a volume, and must not replace the service's database server. Later examples may show other stores.
function examples.copy_local_stores(m)
  local example = m.image and not m.declared and not m.process and m.examples[1]
  local has_server = m.project.declared_databases.db or example and not m.has_own_database and (m.database or databases.choose_program(m))
  for name, value in data.entries(example and #example.volumes + #m.image.volumes > 0 and example.variables) do
    if re.has(name, STORE) and re.has(value:lower(), LOCAL_STORE)
      and not (has_server and (re.has(name, "DB|DATABASE") or re.has(value:lower(), "sqlite|bolt"))) then
      copy_setting(m, name, value)
    end
  end
end

-- Most values of an example suit only its author's machine, so the user gets the names and decides. Only the address
-- to listen on and the settings for the first start are copied.
function examples.name_settings(m)
  local example = not m.declared and not m.process and m.examples[1]
  for name, value in data.entries(example and example.variables) do
    m:provide(name, name:find("PORT$") and value == m.port and not m.image.env[name] and value or nil)
    m:provide(name, re.has(name, "(?:HOST|ADDR|ADDRESS|BIND|LISTEN|IP)$") and re.match(value, [[^0\.0\.0\.0(?::\d+)?$]]) or nil)
    if re.has(name, "(?:^|_)(?:CREATE|INIT|INITIAL)_(?:SUPERUSER|ADMIN)$") and re.has(value, "^[^:/]+:[^:/]+$") then
      m.required:add(name)
      m:add_step("%s creates the first account, and has the form %s:PASSWORD", name, value:find("@.*:") and "EMAIL" or "USER")
    end
    local is_login = re.has(name,
      "^(?:" .. text.variable(m.project.id) .. "_CREDENTIALS|(?:[A-Z]+_)?(?:ADMIN|APP|AUTH|LOGIN|WEB|UI)_PASS(?:WORD)?)$")
    m.required:add(is_login and value ~= "" and not keys.is_foreign(name) and name or nil)
    m.mentioned:add(not re.has(name, "^(?:TZ|P?[UG]ID)$") and name or nil)
  end
  if example then
    copy_first_settings(m)
  end
  if example and example.arguments and m.image.entrypoint ~= "" and m.image.command == "" then
    follow_arguments(m, text.trim(example.arguments:gsub("%c", " ")))
  end
end

return examples
