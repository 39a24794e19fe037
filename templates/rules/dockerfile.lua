-- Decides which modules are built from their Dockerfile, and describes those services.
local data = require("data")
local examples = require("examples")
local image_frameworks = require("image_frameworks")
local keys = require("keys")
local modules = require("modules")
local php = require("php")
local places = require("places")
local re = require("re")
local reader = require("dockerfile_reader")
local Set = require("set")
local spring = require("spring")

local dockerfile = {}

local COPIES = [[^(?:COPY|ADD)(?: +--(?:chown|chmod|link)[^ ]*)* +(?:\./)?]]
local COMMAND = "^(?:CMD|ENTRYPOINT).*"
local PORT_IN_COMMAND = [[(?:port[ =]+|0\.0\.0\.0:| :|http\.server +)(\d{2,5})]]
local RELEASE_HOOK = [[^[ \t]+(?:post:(?: *[^ #\n]|\n *- )|(?:- |pre: *)(?:cmd: *)?(?:make|npm|yarn|pnpm|go generate)\b)]]
local MIGRATES = [[migrat|db:prepare|(?:db|alembic) upgrade|flask deploy|prestart\.sh]]

-- True for the image of a language's tools that starts nothing, or only Django's server for development.
local function is_for_development(m, name)
  local image = reader.read(m, name)
  local command = image.entrypoint .. image.command
  return command == "" and re.has(image.base, "^(?:python|node|golang|maven|gradle)(?::|$)") and not m.has_procfile
    and (re.has(image.text, "^RUN ") or m.java and not re.has(image.text, COPIES))
    or m.django and re.has(command, [[\brunserver\b]]) and not m.has_procfile
end

-- True for an image of PHP that gets no application, because a developer mounts the source code.
local function is_empty_php_image(m, name)
  local image = php.find_index(m) and reader.read(m, name)
  return image and re.has(image.base, "^php:") and not re.has(image.text, [[^(?:COPY|ADD) |\b(?:git clone|curl -|wget |composer )]])
end

-- True if a Go project's image copies a binary from the directory of a release tool, such as dist/app_$TARGETARCH.
local function needs_release_tool(m, name)
  local has_go = m.go or m.is_top and m:find("*/go.mod")
  local instructions = has_go and reader.read(m, name).text
  return instructions and not re.has(instructions, [[\bgo +(?:build|install)\b|FROM .*golang]])
    and re.has(instructions, COPIES .. [[[^ -][^ ]*\$\{?TARGET|]] .. COPIES .. [[\$\{?TARGET]])
end

-- True for an image that only wraps the JAR in a base image that the registry no longer offers or maintains.
local function has_retired_base(m, name)
  local image = m.kind == "spring" and reader.read(m, name)
  return image and re.has(image.base, "(?:^|/)(?:java|openjdk|adoptopenjdk|jdk-?8|java-?8)(?:[:/]|$)")
    and not re.has(image.text, [[\b(?:mvnw?|gradlew?) |^RUN .*\b(?:install|apk add)\b|^VOLUME .*/(?:[^t]|t[^m])]])
    and not re.has(re.replace(image.text, "^ENV +(?:PATH|JAVA_HOME)[= ].*", ""), [=[^ENV .*[= ]["']?/]=]) -- It may name data.
end

-- True for an image that exposes a port and has a command, whatever the rules of its language have found.
local function declares_server(m, name)
  local image = reader.read(m, name)
  return #image.ports > 0 and image.entrypoint .. image.command ~= ""
end

-- Returns a Dockerfile with another name or place if no rule can build the project, or if its documentation runs an image.
local function find_elsewhere(m, is_unbuildable)
  local path = m.is_top and reader.find_elsewhere(m)
  return path and (is_unbuildable or examples.read(m)[1]) and path or nil
end

-- True if the only Dockerfile of a workspace starts its one server, or is the image that the documentation runs.
local function builds_whole_workspace(m, name)
  local servers, has_other_image = 0, false
  m.project:each(function(member)
    servers = servers + (member.kind and not member.is_front_end and not member.site and not member.process and 1 or 0)
    has_other_image = has_other_image or member:find("Dockerfile") ~= nil
  end, function(member) return not member.is_top end)
  return m.is_top and m.is_workspace and not m.project.entry and not has_other_image and declares_server(m, name)
    and not re.has(reader.read(m, name).command, keys.DEVELOPMENT_COMMAND) and (servers == 1 or examples.read(m)[1] ~= nil)
end

-- A Dockerfile at the top builds the whole repository, unless a build or a workspace has several services.
local function choose(m)
  local project = m.project
  local is_unbuildable = m.is_top
    and (m.problem or project.prefers_top_dockerfile or not m.kind and not m.is_parent and #project.candidates == 0)
  local name = m:find("{Containerfile,Dockerfile,dockerfile}") or find_elsewhere(m, is_unbuildable)
  if name and m.is_top and is_for_development(m, name) then
    name = reader.find_variant(m) or name
  end
  if name and is_empty_php_image(m, name) then
    project.notes:add(("%s is not used, because it does not copy the code. To keep its version and its extensions of PHP, add "
      .. '"COPY . /var/www/html" to it, remove flotilla.yaml, and run flotilla init again.'):format(name))
    name = nil
  end
  local no_builder = ("The %s is not used, because this machine has no buildah, podman or docker."):format(name)
  if not name then
    local is_php = (m.language == "other" or not m.kind or m.site) and not project.no_dockerfile and php.find_index(m)
    m.dockerfile = is_php and (not m.has_procfile or re.has(m.command, "heroku-php")) and php.DOCKERFILE or nil
    return
  elseif m.is_top and project.prefers_top_dockerfile then
    -- A Go module has a copy for each of its commands, and the image runs only one of them.
    if m.kind == "go" and m ~= project.modules[1] then
      m.kind = nil
    else
      m.dockerfile = name
    end
    project.notes:add("To deploy the parts of the repository as separate services instead, run: flotilla init --entry SERVICE")
  elseif m.is_parent and #project.candidates > 1 and not builds_whole_workspace(m, name) or re.has(m.problem, "Eureka")
    or m.is_served_front_end then
    return
  elseif project.no_dockerfile then
    if not m.kind and not m.is_top and (not m.is_library or declares_server(m, name)) then
      m.problem = ("it can be built only with its %s, which --no-dockerfile turns off."):format(name)
    end
  elseif not project.has_builder and m.is_top and #project.candidates > 0 then
    project.notes:add(no_builder)
  elseif not project.has_builder and m.kind and not m.problem then
    m.reasons:add(no_builder)
  elseif m.go and m.go.has_several_commands then
    m:why("The %s is not used, because the module has several commands.", name)
  elseif m.kind and not m.problem and is_for_development(m, name) then
    m:why("The %s is not used, because it starts no server for production.", name)
  elseif not m.problem and has_retired_base(m, name) then
    m:why("The %s is not used, because it only copies the JAR into a base image that is no longer maintained.", name)
  elseif (m.kind or m.is_top and #project.candidates > 0) and not m.problem and needs_release_tool(m, name) then
    local remarks = m.kind and m.reasons or project.notes
    remarks:add(("The %s is not used, because it copies a binary that a release tool builds."):format(name))
  elseif not (m.member_of and m.is_library) or declares_server(m, name) then
    m.dockerfile = name
  end
end

local function is_named_like_server(m, source)
  local package, name = m.go and m.go.package, source:match("[^/]*$")
  return package ~= nil and (name == (package:match("/([^/]+)$") or m.folder)
    or name == m.go.import_path:gsub("/v%d+$", ""):match("[^/]*$"))
end

-- Returns the programs that an image copies, and those of them that are its server. The image's command names the server,
-- unless a script starts it. A script of the repository does not count.
local function list_copied_programs(m, instructions, context_dir)
  local programs, servers = Set.new(), Set.new()
  for source, target in re.each(instructions, COPIES .. [[([\w/-]*\w) +([\w./-]+)$]]) do
    local path = m.top .. context_dir .. source
    local names = re.replace(source .. "|" .. target, [[[^|]*/|\.]], ""):gsub("|$", "")
    local is_source = m:find(path .. "/*") or m:find(path, "^#!")
    local is_command = re.has(instructions, COMMAND .. '[ "/](?:' .. names .. ')(?:[ "]|$)')
    if not is_source and (is_command or re.has(target, "^(?:/usr(?:/local)?)?/s?bin/") and not m:find(path)) then
      programs:add(source)
      servers:add((is_command or is_named_like_server(m, source)) and source or nil)
    end
  end
  return programs, servers
end

-- Returns GoReleaser's commands before and after the build of `path`, or nil if any of them needs more than Make.
local function read_release_hooks(m, file, path)
  local settings, before, after = m:read_settings(file), Set.new(), Set.new()
  for key, command in re.each(settings, [[^(before\.hooks|builds\.hooks\.pre|builds\.hooks\.post)(?:\.cmd)?=(.*)]]) do
    command = command:gsub("{{ *%.Path *}}", path)
    if re.has(command, [[^make(?: [\w./=-]+)+$]]) and not re.has(command, "publish|release|push|upload|deploy|sign|install") then
      (key:find("post") and after or before):add(m.cd .. command)
    elseif not command:find("^go mod ") then
      return nil
    end
  end
  return not re.has(settings, [[hooks\.(?:\w+\.)?(?:dir|env)=]]) and before or nil, after
end

-- An image without a compiler copies a binary. Only that of Go is built first.
local function provide_binaries(m, instructions, context_dir)
  local programs, servers = list_copied_programs(m, instructions, context_dir)
  local has_build = #m.build > 0
  for _, source in ipairs(programs) do
    local path = m.top .. context_dir .. source
    if m.go and m.go.package and servers:has(source) then
      -- The image may have another C library than this machine, or none.
      local build = m.go.cgo == "" and "CGO_ENABLED=0 go build" or m.go.cgo .. "go build -tags netgo,osusergo -ldflags=-extldflags=-static"
      local release_file = m:find("{.,}goreleaser.{yml,yaml}", RELEASE_HOOK)
      local before, after = read_release_hooks(m, release_file or ".goreleaser.yml", path)
      m.build:extend(before and not m.builds_front_end and before or {})
      m.build:add(("%sGOOS=linux GOARCH=$FLOTILLA_ARCH %s -o %s %s"):format(m.cd, build, path, m.go.package))
      m.build:extend(before and after or {})
      m:why("The %s copies the binary %s, so that is built first.", m.dockerfile, source)
      if before and #before + #after > 0 then
        m:why("The build also runs the hooks of GoReleaser: %s.", table.concat(Set.new():extend(before):extend(after), "; "))
      end
      m.steps:add(release_file and not before and ('%s builds %s with further commands, without which it may not work: add those of '
        .. 'its "hooks" to "prepare"'):format(m.dir .. release_file, source) or nil)
    elseif not has_build and not m:find(path) then
      m:add_step('%s copies %s, which the repository does not have and no stage builds: add the command that builds it for Linux '
        .. 'under "prepare"', m.dir .. m.dockerfile, source)
    end
  end
end

local function describe_build(m, instructions)
  local dir = re.quote(m.dir)
  m.context = m.declared and data.text(m.declared.keys, "build", "context") or m.path
  if not re.has(m.dockerfile, "^(?:Containerfile|Dockerfile)$") and not m.declared then
    m.build_file = m.dockerfile
  elseif not m.is_top and not m.declared and re.has(instructions, COPIES .. dir) then
    m.context, m.build_file = ".", m.dir .. m.dockerfile
    m:why("The %s copies %s, so the image is built from the top of the repository.", m.dockerfile, m.dir)
  end
  local output = "(?:" .. dir .. [[)?(?:target|build|dist|out|\.next|\.output|\$\{?JAR[A-Z_]*)\b]]
  if m.java and m.is_parent and re.has(instructions, COPIES .. [[[\w-]+/(?:target|build/libs)/]]) then
    m.build = Set.new(m.java.build)
    m:why("The %s copies the output of a module's build, so the build runs first.", m.dockerfile)
  elseif #m.build > 0 and re.has(instructions, COPIES .. output) then
    m:why("The %s copies the output of the build, so the build runs first.", m.dockerfile)
  elseif not m.builds_front_end or re.has(instructions, [[\b(?:npm|yarn|pnpm|bun)\b]]) then
    m.build = Set.new()
  end
  if not re.has(instructions, [[\bgo +(?:build|install)\b|FROM .*golang]]) then
    provide_binaries(m, instructions, m.context == "." and "" or m.context .. "/")
  end
end

-- Returns the port that the settings or the code name, or else the default of the server.
local function guess_port(m, command)
  local bound = command:find("gunicorn") and re.match(m:read("gunicorn.conf.py"), [=[^bind *= *\[?["'].*:(\d{2,5})["']]=])
  if bound then
    return bound
  end
  for _, place in ipairs(places.find(m, [[\b(?:port|PORT|Port|listen|addr)["']?[ =:(]+["']?(?:[\d.]*:)?(\d{4})\b]])) do
    if not re.has(place.code, "^(?:3306|5432|6379|1025|2022|2222|2525|9200)$") then
      return place.code
    end
  end
  return m.python and (re.has(command, "gunicorn|runserver") and "8000" or m.python.framework == "Flask" and "5000") or nil
end

-- An image needs no EXPOSE, so the port may be only in its command, or in the source. Returns the port, true if the
-- image has one that is unknown, or nil.
local function find_port(m)
  local image = m.image
  local command = image.entrypoint .. " " .. image.command
  local is_web_server = re.has(image.base, [[^(?:.*/)?(?:nginx|httpd|caddy)\b]]) and not re.has(command, [[\d{2}]])
  local listener = m:find("{,src/}*.{js,mjs,ts}", [[\.listen\(]])
  local documented = m.examples[1] and m.examples[1].port
  return image.ports:has(documented) and documented or image.ports[1] or is_web_server or documented
    or image.all_ports[1] or image.has_unknown_port or re.match(command, PORT_IN_COMMAND)
    or re.has(command, "uvicorn|fastapi") and "8000"
    or re.match(image.env.ASPNETCORE_URLS, [[:(\d+)]]) or m.framework == "Rails" and "3000"
    or listener and (re.match(m:read(listener), [[(?:\.listen\(|(?:port|PORT) *= *)(\d{2,5})]]) or true)
    or m.spring and "8080"
    or m.go and re.match(m.source, [[(?:Run|Start|Listen|Serve|Addr)[(:] *(?:"tcp", *)?"[\d.]*:(\d{2,5})"]])
    or m.is_top and not (m.declared and m.process) -- The settings have the port of the first service of an image.
      and guess_port(m, command .. " " .. table.concat(data.texts(m.declared and m.declared.service, "command"), " "))
end

-- Returns the image's command, with the text of the project's scripts that it names.
local function read_start(m)
  local service = m.declared and m.declared.service or {}
  local parts = { m.image.entrypoint, m.image.command, table.concat(data.texts(service.entrypoint), " "),
    table.concat(data.texts(service.command), " ") }
  local command = table.concat(parts, " ")
  for name in re.each(command, [[[\w.-]*(?:\.sh|entrypoint[\w.-]*)]]) do
    parts[#parts + 1] = m:read_all("{,*/,*/*/}" .. name)
  end
  for name in re.each(table.concat(parts, "\n", 5), [[[\w.-]+\.sh\b]]) do -- Those scripts may run others.
    parts[#parts + 1] = m:read_all("{,*/,*/*/}" .. name)
  end
  parts[#parts + 1] = re.has(command, [[\b(?:npm|yarn|pnpm)\b]]) and data.text(m.package, "scripts", "start") or nil
  return table.concat(parts, "\n")
end

-- Returns the Procfile's web command if it replaces a command for development. An entry point other than a script
-- would take it for its arguments.
local function replace_development_command(m)
  local image, web = m.image, not m.process and modules.procfile_command(m, "web")
  if not web or not re.has(image.command, keys.DEVELOPMENT_COMMAND) or data.get(m.declared and m.declared.service, "command")
    or not re.has(image.entrypoint .. ".", [[^\.$|entrypoint|\.sh\b]]) then
    return nil
  end
  local port = re.match(web, PORT_IN_COMMAND)
  image.command, image.ports = web, port and Set.new(port) or image.ports
  if port and m.declared then
    m.declared.keys.port = port
  end
  return web
end

-- The image's own command replaces that of the web process. Other commands of a Procfile run in the image.
local function choose_commands(m, web_command)
  local needed_migration = m.release
  m.command = m.process and not m.declared and modules.procfile_command(m, m.process) or web_command
  m.release = not m.process and modules.procfile_command(m, "release") or nil
  m.migrates_at_start = not m.process and re.has(read_start(m), MIGRATES)
  if m.process or m.release or m.migrates_at_start or m.project.has_migration_job then
    return
  elseif m.migration then
    -- An image may copy only the folder of manage.py into its working directory.
    local root = m.django and m.django.root:sub(1, -2) or ""
    local is_moved = root ~= "" and re.has(m.image.text, COPIES .. re.quote(root) .. [[/? +\./?$]])
    m.release = is_moved and re.replace(m.migration, " " .. re.quote(root) .. "/", " ") or m.migration
    m:why('"%s" migrates the database before each release.', m.release)
  elseif needed_migration then
    m:add_step('The image of %s does not migrate its database: add the program for that to it, and set "release"', m.folder)
  end
end

-- What the rules of a language have provided for a process is not in an image.
local function forget_process(m)
  local has_production_settings = m.kind == "django" or m.kind == "python"
  m.steps = Set.new()
  m.reasons = m.builds_front_end and m.reasons or Set.new(m.declared and ("It is a service of %s."):format(m.project.compose_file) or nil)
  if has_production_settings and not m.declared then
    m:add_step("Check that the image has production settings, or else remove flotilla.yaml and run flotilla init --no-dockerfile")
  end
  if m.python then
    m.uses_sqlite = m.django and m.django.has_sqlite or not m.django and m.needs_volume
    m.database = not m.python.lacks_driver and m.database or nil
    m.python.derived.DATABASE_DRIVER = not m.python.lacks_driver and m.python.derived.DATABASE_DRIVER or nil
    m.provided = m.provided:map(function(name) return not re.has(name, "SECRET_KEY|ALLOWED_HOSTS") and name or nil end)
  end
  m.is_front_end, m.is_library, m.needs_volume, m.serves_sources = false, false, false, false
  m.setup = nil
  m.bundle, m.helpers, m.writable, m.site, m.problem = Set.new(), Set.new(), Set.new(), nil, nil
end

local function configure_framework(m)
  if m.dockerfile == php.DOCKERFILE then
    php.describe(m)
  end
  if m.spring then
    spring.configure_image(m)
  elseif m.framework then
    image_frameworks.describe(m)
  elseif m.python and (m.python.application or m.django) then
    m:set_env("FORWARDED_ALLOW_IPS", "*")
  elseif m.python and re.has(m.source, [[\bremote_addr\b|REMOTE_ADDR]]) and not re.has(m.source, "ProxyFix|X.REAL.IP|X-Real-IP") then
    m:add_step("In an image, %s sees the gateway's address instead of the visitor's: read the header X-Real-IP", m.folder)
  elseif m.dockerfile ~= php.DOCKERFILE and (m.language == "other" or m.language == "rust" or not m.language and m.is_top) then
    if m.is_top and not m.declared and re.has(m.image.base, "^php:") then
      php.connect_database(m)
    end
    m:why("flotilla init does not know its framework, so check the database, the migrations and the keys yourself.")
  end
end

-- A Dockerfile at the top may run a server whose code is in a folder, and the variables of that code matter too.
local function read_source(m)
  if m.language and m.dockerfile ~= php.DOCKERFILE then
    return m.source
  end
  local parts = { m:read_all("**/*.{php,rb}") }
  for _, part in ipairs(m.is_top and m.dockerfile ~= php.DOCKERFILE and m.project.source_folders or {}) do
    parts[#parts + 1] = part.source
  end
  return table.concat(parts)
end

local function name_gaps_of_build(m)
  local instructions = m.image.text
  local reads_history = re.has(instructions, COPIES .. [[\.git[ /]|source=\.git,]])
    or re.has(instructions, [[\bgit (?:describe|rev-parse|log)\b]]) and not re.has(instructions, "git clone")
  if reads_history and not m:find(".dockerignore") then
    m:add_step('The build of %s reads the history of Git: remove the line ".git" from .dockerignore, and check that the image '
      .. "does not serve that directory", m.folder)
  end
  local package = data.text(m.package, "name")
  local downloads = re.has(instructions, [[github\.com/.*(?:archive|releases)/|git clone]])
    or package and re.has(instructions, [[\b(?:npm|yarn|pnpm) (?:install|i|add) (?:[^&;]* )?]] .. re.quote(package) .. "(?:[@ ;]|$)")
  if downloads and not re.has(instructions, COPIES .. "[^ -]|type=bind") then
    m:add_step("%s downloads the program instead of copying it: to deploy your own changes, build it from the repository there",
      m.dir .. m.dockerfile)
  end
end

-- Docker ignores a failing HEALTHCHECK, so authors ship checks that cannot pass, and such an instance would never be ready.
local function replace_doubtful_probe(m)
  local image = m.image
  local client, address, path = re.match(image.probe,
    [[\b(curl|wget) (?:.* )?(?:http://)?((?:localhost|127\.0\.0\.1)[\w:${}-]*)(/[\w/.-]*)?]])
  local is_small = re.has(image.base, "alpine|slim|^(?:debian|ubuntu|scratch)|distroless")
  local is_alpine_wget = client == "wget" and re.has(image.base, "alpine")
  local reason = client and is_small and not is_alpine_wget and not re.has(image.text, "^(?:RUN|COPY) .*" .. client)
    and "the image may lack " .. client
    or is_alpine_wget and address:find("localhost") and not m.go and "its wget tries only IPv6 for localhost"
    or m.go and not client and re.has(m:read_all("{,*/,*/*/}health*.go"), "(?:Full|Public|External|Base)(?:Address|URL)")
    and "it may request the public address"
  if not reason or m.is_worker or m.process then
    return
  end
  data.put(data.get(m.declared and m.declared.keys, "container") or m.container, "healthcheck", "false")
  local port = re.match(address, [[:(\d+)$]])
  m.health = m.health or client and (port == m.port or address:find("$", 1, true)) and #path > 1 and path or nil
  m:why("The image's HEALTHCHECK is not used, because %s.", reason)
end

-- The HEALTHCHECK of an image that listens only on its loopback address passes, but no visitor can connect.
local function name_loopback_default(m)
  local settings = m.image.text:gsub("HEALTHCHECK[^\n]*", "") .. data.flatten(m.env) .. read_start(m)
  if not m.go or not m.port or m.declared or re.has(settings, [[0\.0\.0\.0|:]] .. m.port) or m.examples[1] then
    return
  end
  for _, place in ipairs(places.find(m, [[(?:[lL]isten|[bB]ind)\w*"?[ :=,]+("127\.0\.0\.1:]] .. m.port .. '")')) do
    places.ask_to_replace(m, place, ('":%s"'):format(m.port), ", because the gateway cannot reach the container's loopback address")
  end
end

local function describe(m)
  m.image = reader.read(m, m.dockerfile, m.declared and data.text(m.declared.service, "build", "target"))
  m.examples = examples.read(m)
  m.source = read_source(m)
  forget_process(m)
  describe_build(m, m.image.text)
  name_gaps_of_build(m)
  -- Compose does nothing about a failing check, so its copy is often outdated. A worker needs its own.
  if m.image.has_probe and not m.process and data.get(m.declared and m.declared.keys, "health", "ready") then
    m.declared.keys.health.ready = nil
  end
  local web_command = replace_development_command(m)
  local port = m.declared and m.declared.keys.port or find_port(m)
  m.port = type(port) == "string" and port or nil
  if not port and not m.is_top and not m.kind and not m.declared
    and not re.has(m.folder, "web|front|api|server|service|app|ui|site|proxy|nginx") then
    m.is_worker = true
    m:why("The %s names no port, so it is a worker.", m.dockerfile)
  end
  m.description, m.kind = "a Dockerfile", "dockerfile"
  configure_framework(m)
  replace_doubtful_probe(m)
  if re.has(m.image.text, [[^(?:COPY|ADD) .*[ /]\.env +[^ ]+$]]) or m.go and re.has(m.source,
    [[godotenv\.Load\(.*\n(?:.*\n)?.*(?:Fatal|panic)]]) then
    m:add_step('The image of %s needs the file .env: replace its content with a comment, and add the line "!.env" to .dockerignore',
      m.folder)
  end
  choose_commands(m, web_command)
  examples.name_settings(m)
  name_loopback_default(m)
  local database = not m.is_top and not m.declared
    and re.match(m.image.base, "^(?:.*/)?(postgres|postgis|mysql|mariadb|mongo|redis)(?:[:@]|$)")
  if database then
    m.problem = ("its image is a database (%s), which needs a volume and a password. Use flotilla add, or flotilla "
      .. "import compose."):format(database)
  end
end

function dockerfile.apply(project)
  project:each(choose, function() return not project.follows_compose end)
  project:each(describe, function(m) return m.dockerfile end)
end

return dockerfile
