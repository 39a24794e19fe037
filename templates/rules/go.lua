-- Go: each main package that serves or works is a service.
local host = require("host")
local modules = require("modules")
local re = require("re")
local reader = require("dockerfile_reader")
local Set = require("set")
local text = require("text")

local go = {}

local ROUTERS = [[gin\.(?:New|Default)|echo\.New|fiber\.New|(?:chi|mux)\.New(?:Router|Mux)|httprouter\.New|NewServeMux]]
local STARTS_SERVER = [[ListenAndServe|\.Serve\(|net\.Listen\(|grpc\.NewServer\(|]]
  .. [[\b(?:gin|echo|fiber|iris)\.(?:New|Default)\(|\.(?:Run|Start|Listen)\(":]]
local TOOL_NAME = "(?:cli|ctl)$|migrat|(?:^|[-_])(?:seed(?:er)?|gen(?:erate|erator)?|tools?|bench(?:mark)?|examples?|"
  .. "tests?|lint|healthcheck)(?:$|[-_])"

local function read_unless_test(m, path)
  return path:find("_test%.go$") and "" or m:read(path)
end

-- Returns the source of a package, and of the packages of the module that it imports.
local function read_command(m, main_package)
  local parts, packages = {}, Set.new(main_package)
  local import = '"' .. re.quote(m.go.import_path) .. [[((?:/\w[\w.-]*)*)"$]]
  for _, package in ipairs(packages) do
    parts[#parts + 1] = re.replace(m:read_all(package .. "/*.go", read_unless_test), [[^[ \t]*//.*\n]], "")
    for dir in re.each(parts[#parts], import) do
      packages:add("." .. dir)
    end
  end
  return table.concat(parts)
end

local function is_in_other_module(m, path)
  for stop in path:gmatch("()/") do
    if m:find(path:sub(1, stop) .. "go.mod") then
      return true
    end
  end
  return false
end

local function scan_file(m, path)
  local source = read_unless_test(m, path)
  if not re.has(source, [[^func main\(\)|^//go:embed ]]) or is_in_other_module(m, path) then
    return
  end
  for patterns in re.each(source, "^//go:embed (.*)") do
    for embedded in re.each(patterns, [[(?:^| )"?(?:all:)?([\w.][\w./-]*\w)]]) do
      m.go.embeds:add(m.dir .. text.dir(path) .. embedded)
    end
  end
  local is_built = not re.has(source, [[^//(?:go:build| \+build) .*\b(?:ignore|tools|mage|js)\b]])
  local is_auxiliary = modules.is_auxiliary(path) or re.has(path, "(?:^|/)testing/")
  local package = re.match(source, [[^package (\w+)]]) or "main"
  if re.has(source, [[^func main\(\)]]) and package == "main" and is_built and not is_auxiliary then
    m.go.main_packages:add((("./" .. text.dir(path)):gsub("/$", "")))
  end
end

-- A Procfile names the binary by the last part of its package's path.
local function find_package_of_binary(m, binary)
  local packages = m.go.main_packages
  local named = re.match(packages:lines(), "^.*/" .. re.quote(binary) .. "$")
  if named then
    return named
  elseif packages:has(".") and re.has(m.go.import_path, "(?:^|/)" .. re.quote(binary) .. [[(?:/v\d+)?$]]) then
    return "."
  elseif not re.has(binary, [[^(?:sh|bash|go|make|env)$|\.]]) then
    return packages:has(".") and "." or #packages == 1 and packages[1] or nil
  end
  return nil
end

-- A project from before Go's modules has its own path only in the imports of its packages.
local function create_module(m)
  local source = m:read_all("**/*.go", read_unless_test)
  m.go.import_path = text.name(m.folder)
  for path, dir in re.each(source, [[^(?:import|[ \t]) *(?:\w+ )?"([\w.-]+/[\w.-]+/[\w.-]+|[\w-]+)/([\w/-]+)"$]]) do
    m.go.import_path = m:find(dir .. "/*.go") and path:lower():find(m.folder:lower(), 1, true) and path or m.go.import_path
  end
  m.libraries = re.replace(source, [[^(?:import|[ \t]) *(?:\w+ )?"([a-z.]+\.[a-z]+/[^" ]+)"$|.+]], "%1")
  m.build:add(("test -f go.mod || go mod init %s"):format(m.go.import_path), "test -f go.sum || go mod tidy")
  m:why("It has no go.mod, so the first build creates one with the newest versions of its libraries.")
end

local function scan(m)
  m.libraries = m:read("go.mod")
  m.go = { import_path = re.match(m.libraries, [[^module "?([\w./~-]+)]]) or "", arguments = "", cgo = "",
    main_packages = Set.new(), embeds = Set.new() }
  if not m:find("go.mod") then
    create_module(m)
  end
  for _, path in ipairs(m:list("**/*.go")) do
    if text.is_safe_word(path) and not re.has(path, "(?:^|/)_") then
      scan_file(m, path)
    end
  end

  local target, arguments = re.match(m.command, [[^go run (\.[\w./-]*|(?:[\w./-]*/)?[a-z_]+\.go)( .*)?$]])
  if target then
    m.go.package = re.replace(target, [[^(?:\./)?(.*/)?[a-z_]+\.go$]], "./%1"):gsub("/$", "")
  else
    target, arguments = re.match(m.command, [[^(?:\./)?(?:bin/)?([\w-][\w.-]*)( .*)?$]])
    m.go.package = target and find_package_of_binary(m, target)
  end
  m.go.arguments = arguments or ""
end

-- Returns "server", "worker" or "tool".
local function classify(m, package)
  local binary, is_alone = package:match("[^/]+$"), #m.go.main_packages == 1
  if re.has(binary, [[^(?:\.|cmd|main|src)$]]) then
    binary = re.match(package, "([^/.]+)/(?:cmd|main|src)$") or m.folder
  end
  if is_alone and m.is_top and not re.has(binary, "(?:worker|consumer|bot)$") then
    return "server"
  elseif re.has(binary, TOOL_NAME) then
    return "tool"
  end
  local has_server = re.has(read_command(m, package), STARTS_SERVER)
  if re.has(binary, "worker|consumer|scheduler|cron") and not (has_server and is_alone)
    or re.has(binary, "(?:^|[-_])bot$") and not has_server then
    return "worker"
  end
  -- A tool may import the server's packages too, but does not start anything.
  local starts = has_server and re.has(m:read_all(package .. "/*.go", read_unless_test),
    [[\.(?:Run|Start|Listen|Serve|Execute|Main)[A-Za-z]*\(|]] .. STARTS_SERVER)
  local has_server_name = re.has(package, "/(?:" .. re.quote(m.folder)
    .. "|[^/]*(?:serve|service|gateway)[^/]*|(?:[^/]*[-_])?(?:api|web|app|http))$")
  return (starts or has_server_name or is_alone) and "server" or "tool"
end

-- Returns the only one of several servers that the Dockerfile starts. The others are usually clients.
local function find_server_of_image(m, servers)
  if #servers < 2 or not m.project.has_builder or m.project.no_dockerfile or not m:find("Dockerfile")
    or m:find("{compose,docker-compose}*.{yaml,yml}") then
    return nil
  end
  local image = reader.read(m, "Dockerfile")
  local program = re.match(image.entrypoint .. " " .. image.command, [[^ *(?:[^ ]*/)?([\w-]+)(?: |$)]])
  return program and re.match(servers:lines(), "^.*/" .. program .. "$")
end

local function choose_commands(m)
  local found = { server = Set.new(), worker = Set.new(), tool = Set.new() }
  for _, package in ipairs(m.go.main_packages) do
    found[classify(m, package)]:add(package)
  end
  if #found.tool > 0 then
    local paths = found.tool:map(function(package)
      return re.replace(m.dir .. package, [[\./|/\.$]], ""):gsub("^%.$", "the root package")
    end)
    m.project.notes:add(("These Go commands start no server, and are not deployed: %s."):format(text.list(paths)))
  end
  local started = #found.worker == 0 and find_server_of_image(m, found.server)
  if started then
    m.project.notes:add(("The Dockerfile starts only %s. To deploy the other Go commands too, pass --no-dockerfile."):format(started))
  end
  local commands = started and Set.new(started) or found.server:extend(found.worker)
  m.go.package, m.go.workers, m.go.has_several_commands = commands[1], found.worker, #commands > 1
  for i = 2, #commands do
    m:add_copy({}).go.package = commands[i]
  end
  if #commands == 0 and m.is_top and not m.is_parent then
    m.problem = "it has no main package that starts a server."
  elseif #commands == 0 then
    m.is_library = true
  end
end

local function choose_package(m)
  local program = re.match(m.command, [[^(?:(?:sh|bash|exec|env) +|[A-Z_]+=[^ ]* +)*([\w./-]+)]])
  if program and (m:find(program) or re.has(program, [[^(?:\./)?bin/]])) then
    -- A script finds the module's commands in bin, as it does on Heroku.
    m.description, m.kind, m.command = "a Go project", "plain", "PATH=$PWD/bin:$PATH && " .. m.command
    m.build:add(m.cd .. "GOOS=linux GOARCH=$FLOTILLA_ARCH go build -o bin/ ./...")
    m.include:add("bin")
  elseif m.command then
    m.problem = ('the Procfile runs "%s", which is not one of its main packages.'):format(m.command)
  elseif not m:find("**/*.go") then
    m.go.package = "."
  else
    choose_commands(m)
  end
end

local function describe_libraries(m)
  if re.has(m.libraries, "mattn/go-sqlite3|gorm.io/driver/sqlite|confluent-kafka-go")
    and not re.has(m.source, '"(?:github.com/glebarez|modernc.org)/sqlite"') then
    m.go.cgo = "CGO_ENABLED=1 "
    m:why("One of its libraries needs cgo, and therefore a C compiler on this machine.")
  end
  if re.has(m.source, '"github.com/lib/pq"') then
    m:set_env("PGSSLMODE", re.has(m.libraries, [[lib/pq v1\.(?:\d|1[01])\.]]) and "disable" or "prefer",
      "Without this, lib/pq requires TLS, which the server of flotilla add postgres does not offer.")
  end
  local templ = re.match(m.libraries, [[github.com/a-h/templ (v[\d.]+)$]])
  if templ and m:find("**/*.templ") and not m:find("**/*_templ.go") then
    m.build:add(("%sgo run github.com/a-h/templ/cmd/templ@%s generate"):format(m.cd, templ))
    m:why("The Go code of its templ files is generated first.")
  end
  local gqlgen = re.match(m.libraries, [[github.com/99designs/gqlgen (v[\d.]+)$]])
  local generated = gqlgen and re.match(m:read_all("{,.}gqlgen.{yml,yaml}", m.read_settings), [[^exec\.filename=([\w./-]+)$]])
  if generated and not m:find(generated) then
    m.build:add(("%sgo run github.com/99designs/gqlgen@%s generate"):format(m.cd, gqlgen))
    m:why("Its GraphQL code is generated first.")
  end
  -- The imports count, because go.mod also lists the libraries of other commands, and its "indirect" may be outdated.
  local libraries = Set.new(m.go.has_several_commands and "" or re.replace(m.libraries, ".*// indirect", ""))
  for path in re.each(m.source, [[^(?:import|[ \t]) *(?:\w+ )?"([a-z.]+\.[a-z]+/[^" ]+)"$]]) do
    libraries:add(not text.starts_with(path, m.go.import_path .. "/") and path or nil)
  end
  m.libraries = libraries:lines():lower()
end

local function find_variables(m)
  for name in re.each(m.source, [[`.*\benv(?:config)?:"([A-Z][A-Z\d_]*)(?:,required|,notEmpty|".*required:"true)]]) do
    m.required:add(name)
  end
  for name in re.each(m.source, [[(?:Getenv|LookupEnv)\("([A-Z\d_]*(?:SECRET|TOKEN|KEY|PASSWORD|URI|DSN))"]]) do
    m.suspected:add(name)
  end
end

local function find_subcommand(m)
  local cobra = [[cobra\.Command\{\s*Use: *"]]
  local name = re.match(m.source, cobra .. [=[(serve|server|start|web|api|http|run)[" ]]=])
  if name and not re.has(m.source, [[\broot[A-Za-z]* *:?= *&?]] .. cobra .. name .. '[" ]') then
    return name
  end
  name = re.has(m.libraries, "urfave/cli") and re.match(m.source, [[\bName: *"(serve|server|web)",]])
  return name and not re.has(m.source, [[cli\.App\{\s*Name: *"]] .. name .. '"') and name or nil
end

local function choose_arguments(m)
  if not m.has_procfile then
    local subcommand = find_subcommand(m)
    if re.has(m.source, [[pocketbase\.New]]) then
      m.go.arguments, m.data_dir = " serve --http $HOST:$PORT --dir pb_data", "pb_data"
    elseif subcommand then
      m.go.arguments = " " .. subcommand
      m:why('The subcommand "%s" starts the server.', subcommand)
    end
  end
  local path = m.go.arguments == ""
    and m:find(m.go.package .. "/*.go", [[\.(?:String|Int|Uint)(?:Var)?P?\((?:&[A-Za-z.]+, *)?"port",]])
  if path then
    m.go.arguments = " --port $PORT"
    m:why('%s defines the flag "port".', path)
  end
  local file, flag = m:find(m.go.package .. "/*.go", [[\.String(?:Var)?P?\((?:&[A-Za-z.]+, *)?"(addr|listen|bind)",.*"[\w.]*:\d+"]])
  if file and m.go.arguments == "" then
    m.go.arguments = " --" .. flag .. " $HOST:$PORT"
    m:why('%s defines the flag "%s".', file, flag)
  end
end

-- A gRPC server often has a second port for metrics and probes.
local function is_only_grpc(m)
  if not re.has(m.source, [[grpc\.NewServer\(]]) then
    return false
  end
  local routes = re.replace(m.source, [[.*"/(?:metrics|health|ready|live|debug).*|http\.NewServeMux]], "")
  return not re.has(routes, ROUTERS .. [[|\.Handle(?:Func)?\(]])
end

-- A path is known only if the program has one router, and the function that creates it also adds the route. Returns
-- the router's variable and the code that adds its routes.
local function find_root_router(m)
  local count = 0
  for _ in re.each(m.source, "^.*(?:" .. ROUTERS .. [[)\(]]) do
    count = count + 1
  end
  if count == 0 then
    return "http", m.source
  elseif count > 1 or re.has(m.source, [[StripPrefix\("/(?:api|v1)]]) then
    return nil
  end
  return re.match(m.source, [[^[ \t]([A-Za-z.]+) :?= [a-z.]*]] .. "(?:" .. ROUTERS .. ")" .. [[\(.*\n((?:[ \t].*\n)*)]])
end

local function find_probe_and_metrics(m)
  local router, code = find_root_router(m)
  local has_prometheus = re.has(m.libraries, "prometheus")
  if router then
    local route = [=[^[ \t]]=] .. re.quote(router) .. [[\.(?:GET|Get|Handle|HandleFunc)\("(?:GET )?]]
    m.health = re.match(code, route .. '(/(?:readyz|healthz|health))"')
    if m.health then
      m:why("It has a route for %s, which is its readiness probe.", m.health)
    end
    if has_prometheus and re.has(code, route .. '/metrics"') then
      m.metrics = "/metrics"
      m:why("It has a Prometheus client and a route for /metrics, which is scraped.")
    end
  end
  if has_prometheus and re.has(m.source, '"(?:GET )?/metrics"') then
    m.private_paths:add("/metrics")
  end
end

-- Returns the variable that gives the build the tags of the project's Makefile, such as those for SQLite's extensions.
local function find_build_tags(m)
  local makefile = re.replace(m:read_all("{Makefile,makefile}"), [[^#.*|.*\bgo (?:test|run|vet)\b.*]], "")
  local listed = re.match(makefile, [[^(?:GO_?|BUILD_?)TAGS *[:?]?= *"?([\w, ]+)"?$]])
    or re.match(makefile, [=[\bgo build .*-tags[ =]["']([\w, ]+)["']]=]) or re.match(makefile, [[\bgo build .*-tags[ =]([\w,]+)]])
  if not listed or re.has(listed, [[\b(?:dev|debug|test|integration)\b]]) then
    return ""
  end
  m:why("The Makefile builds it with the tags %s.", text.trim(listed))
  return "GOFLAGS=-tags=" .. text.trim(listed):gsub("[ ,]+", ",") .. " "
end

local function describe(m)
  local package = m.go.package
  m.description, m.kind, m.source = "a Go project", "go", read_command(m, package)
  m:join_group("go " .. m.dir .. " " .. package)
  m.helpers:add("go")
  m.include:add(".flotilla")
  m.private_paths:add("/debug/pprof", "/debug/vars")
  m:why('The main package is "%s".', package)
  local binary = m.go.has_several_commands and re.replace(package, "/(?:cmd|main|src)$", ""):match("/([^/]+)$")
  m.name = binary and text.name(binary) or nil
  if m.go.workers and m.go.workers:has(package) then
    m.is_worker = true
    m:why("Its name is that of a worker, so it gets no port.")
  end
  describe_libraries(m)
  find_variables(m)
  if not m.is_worker then
    choose_arguments(m)
    if is_only_grpc(m) then
      m.protocol, m.has_grpc_health = "h2", re.has(m.source, "RegisterHealthServer")
      m:why("It starts a gRPC server and has no web pages, so its protocol is h2.")
    else
      find_probe_and_metrics(m)
    end
  end
  m.command = ".flotilla/build/server-$(uname -m)" .. m.go.arguments
  m.bundle:add(("%s%sgo run .flotilla/prepare.go %s%s"):format(m.cd, m.go.cgo .. find_build_tags(m), package, m.protocol and " grpc" or ""))
  if not host.has_program("go") then
    m:add_step("Install Go on this machine, where the project is built")
  end
end

function go.apply(project)
  project:each_in("go", scan)
  project:each(choose_package, function(m) return m.go and not m.go.package end)
  project:each(describe, function(m) return m.go and m.go.package end)
end

return go
