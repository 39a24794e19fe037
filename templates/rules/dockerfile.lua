-- Decides which modules are built from their Dockerfile, and describes those services.
local modules = require("modules")
local re = require("re")
local Set = require("set")
local spring = require("spring")

local dockerfile = {}

local COPIES = [[^[ \t]*(?:COPY|ADD|copy|add)(?: +--(?:chown|chmod|link)[^ ]*)* +(?:\./)?]]
local EXPOSE = [[^[ \t]*(?:EXPOSE|expose)[ \t]+]]
local COMMAND = [[^[ \t]*(?:CMD|ENTRYPOINT).*]]

-- A Dockerfile at the top builds the whole repository, unless a build or a workspace has several services.
local function choose(m)
  local project, name = m.project, m:find("{Containerfile,Dockerfile}")
  local no_builder = ("The %s is not used, because this machine has no buildah, podman or docker."):format(name)
  if not name then
    return
  elseif m.is_top and project.prefers_top_dockerfile then
    -- A Go module has a copy for each of its commands, and the image runs only one of them.
    if m.kind == "go" and m ~= project.modules[1] then
      m.kind = nil
    else
      m.dockerfile = name
    end
    project.notes:add("To deploy the parts of the repository as separate services instead, run: flotilla init --entry SERVICE")
  elseif (m.is_parent and #project.candidates > 1) or re.has(m.problem, "Eureka") or m.is_served_front_end then
    return
  elseif project.no_dockerfile then
    if not m.kind and not m.is_top and not m.is_library then
      m.problem = ("it can be built only with its %s, which --no-dockerfile turns off."):format(name)
    end
  elseif not project.has_builder and m.is_top and #project.candidates > 0 then
    project.notes:add(no_builder)
  elseif not project.has_builder and m.kind and not m.problem then
    m.reasons:add(no_builder)
  elseif m.go and m.go.has_several_commands then
    m:why("The %s is not used, because the module has several commands.", name)
  elseif not (m.member_of and m.is_library) then
    m.dockerfile = name
  end
end

-- An image without a Go compiler copies a binary, which is the path that its command also names.
local function build_go_binary(m, instructions, context_dir)
  for source, target in re.each(instructions, COPIES .. [[([\w/-]*\w) +([\w./-]+)$]]) do
    local path = m.top .. context_dir .. source
    local names = re.replace(source .. "|" .. target, [[[^|]*/|\.]], ""):gsub("|$", "")
    if not m:find(path .. "/*") and re.has(instructions, COMMAND .. '[ "/](?:' .. names .. ')(?:[ "]|$)') then
      m.build:add(("%sGOOS=linux GOARCH=$FLOTILLA_ARCH CGO_ENABLED=0 %sgo build -o %s %s"):format(m.cd, m.go.cgo, path, m.go.package))
      m:why("The %s copies the binary %s, so that is built first.", m.dockerfile, source)
    end
  end
end

local function describe_build(m, instructions)
  local dir = re.quote(m.dir)
  m.context = m.path
  if not m.is_top and re.has(instructions, COPIES .. dir) then
    m.context, m.build_file = ".", m.dir .. m.dockerfile
    m:why("The %s copies %s, so the image is built from the top of the repository.", m.dockerfile, m.dir)
  end
  local output = "(?:" .. dir .. [[)?(?:target|build|dist|out|\.next|\.output|\$\{?JAR[A-Z_]*)\b]]
  if #m.build > 0 and re.has(instructions, COPIES .. output) then
    m:why("The %s copies the output of the build, so the build runs first.", m.dockerfile)
  elseif not m.builds_front_end or re.has(instructions, [[\b(?:npm|yarn|pnpm|bun)\b]]) then
    m.build = Set.new()
  end
  if m.go and m.go.package and not re.has(instructions, [[\bgo +(?:build|install)\b|FROM .*golang]]) then
    build_go_binary(m, instructions, m.build_file and "" or m.dir)
  end
end

-- An image needs no EXPOSE, so the port may be only in its command, or in the source. Returns the port, true if the
-- image has one that is unknown, or nil.
local function find_port(m, instructions)
  local exposed = instructions
  for name, value in re.each(instructions, [[^[ \t]*(?:ARG|ENV) +([A-Za-z_]+)[= ]"?(\d+)"?$]]) do
    exposed = re.replace(exposed, ([[\$(?:[{]%s(?::-\d+)?}|%s\b)]]):format(name, name), value)
  end
  exposed = re.replace(exposed, [[\b\d+/udp\b|\b(?:9229|5005|5678|2345)(?:/tcp)?\b]], "")
  local last_stage = ("\n" .. exposed):match("^.*\n%s*[Ff][Rr][Oo][Mm] (.*)") or exposed
  local is_web_server = re.has(last_stage:match("[^\n]*"), [[^(?:.*/)?(?:nginx|httpd|caddy)\b]])
    and not re.has(last_stage, COMMAND .. [[\d{2}]])
  local listener = m:find("{,src/}*.{js,mjs,ts}", [[\.listen\(]])
  return re.match(last_stage, EXPOSE .. [[(\d+)]]) or is_web_server or re.match(exposed, EXPOSE .. [[(\d+)]])
    or re.has(exposed, EXPOSE .. [[\$]])
    or re.match(instructions, COMMAND .. [[(?:port[", =]+|0\.0\.0\.0:|[" ]:|http\.server[", ]+)(\d{2,5})]])
    or re.has(instructions, COMMAND .. "(?:uvicorn|fastapi)") and "8000"
    or listener and (re.match(m:read(listener), [[(?:\.listen\(|(?:port|PORT) *= *)(\d{2,5})]]) or true)
    or m.spring and "8080"
    or m.go and re.match(m.source, [[(?:Run|Start|Listen|Serve|Addr)[(:] *(?:"tcp", *)?"[\d.]*:(\d{2,5})"]])
end

local function describe(m)
  local instructions = m:read(m.dockerfile)
  m.steps, m.reasons, m.is_front_end = Set.new(), m.builds_front_end and m.reasons or Set.new(), false
  if #m.helpers > 0 then
    m:add_step("Check that the image has production settings, or else remove flotilla.yaml and run flotilla init --no-dockerfile")
  end
  describe_build(m, instructions)
  local port = find_port(m, instructions)
  m.port = type(port) == "string" and port or nil
  if not port and not m.is_top and not m.kind and not re.has(m.folder, "web|front|api|server|service|app|ui|site|proxy|nginx") then
    m.is_worker = true
    m:why("The %s names no port, so it is a worker.", m.dockerfile)
  end
  if m.spring then
    spring.configure_image(m)
  elseif m.python and m.python.application then
    m:set_env("FORWARDED_ALLOW_IPS", "*")
  end
  -- The image's own command replaces that of the web process. Other commands of a Procfile run in the image.
  m.command = m.process and modules.procfile_command(m, m.process)
  m.release = m.has_own_release and modules.procfile_command(m, "release") or nil
  if m.django and m.django.has_media then
    m:add_step('Uploaded files are lost with each container of %s: add a volume for MEDIA_ROOT under "volumes"', m.folder)
  end
  m.description, m.kind, m.is_library, m.needs_volume = "a Dockerfile", "dockerfile", false, false
  m.bundle, m.helpers, m.writable, m.site, m.problem = Set.new(), Set.new(), Set.new(), nil, nil
  local base = ("\n" .. instructions):match("^.*\n%s*[Ff][Rr][Oo][Mm] ([^\n]*)")
  local database = not m.is_top and re.match(base, "^(?:.*/)?(postgres|postgis|mysql|mariadb|mongo|redis)(?:[:@ ]|$)")
  if database then
    m.problem = ("its image is a database (%s), which needs a volume and a password. Use flotilla add, or flotilla "
      .. "import compose."):format(database)
  end
end

function dockerfile.apply(project)
  project:each(choose)
  project:each(describe, function(m) return m.dockerfile end)
end

return dockerfile
