-- Works out the protocol and the probe of each service, what it needs, and the values of its variables.
local data = require("data")
local databases = require("databases")
local documents = require("documents")
local fixed_keys = require("fixed_keys")
local keys = require("keys")
local places = require("places")
local re = require("re")
local records = require("records")
local samples = require("samples")
local Set = require("set")
local shell = require("shell")
local tables = require("tables")
local text = require("text")
local variables = require("variables")

local needs = {}

local MANY_MIGRATIONS = 100 -- files

local function depends_on(m, pattern)
  return re.match(m.libraries, pattern)
end

local function find_protocol_and_probe(m)
  if re.has(m.source, [[grpc\.(?:server|aio\.server)\(|new grpc\.Server\(|\.AddGrpc\(]]) and m.kind ~= "django"
    and not re.has(m.source, [[\b(?:createServer|express|[fF]astify|Koa|Flask|FastAPI)\(|\.Map(?:Controllers|RazorPages)\(]]) then
    m.protocol, m.has_grpc_health = "h2", re.has(m.source, [[add_HealthServicer_to_server|Health\.service]])
    m:why("It starts a gRPC server and no other server, so its protocol is h2.")
  elseif m.java and depends_on(m, "grpc.(?:netty|services|server)") and not depends_on(m, "starter.web") then
    m.protocol = "h2"
    m:why("It depends on a gRPC server and on no web server, so its protocol is h2.")
  end
  if m.protocol or m.spring then
    return
  end
  -- Only routes of the application itself count, because a router's prefix is unknown.
  local route = [=[\bapp\.(?:get|route)\(["']]=]
  local health = re.match(m.source, route .. [=[(/(?:readyz|healthz|health))["']]=])
  if health then
    m.health = m.health or health
    m:why("It has a route for %s, which is its readiness probe.", m.health)
  end
  if depends_on(m, "prom") and re.has(m.source, route .. [=[/metrics["']]=]) then
    m.metrics = "/metrics"
    m.private_paths:add("/metrics")
    m:why("It has a Prometheus client and a route for /metrics, which is scraped.")
  end
end

-- A longer limit also delays the failure of a release that hangs, so only a service with many migrations gets it.
local function allow_time_for_migrations(m)
  local count = #m:list("**/{migrations,migrations/versions,alembic/versions,db/migrate}/*.{py,rb,php,js,ts,sql,go}")
  if count >= MANY_MIGRATIONS and not data.get(m.declared and m.declared.keys, "health", "start") then
    m.has_slow_start = true
    m:why("Its first start applies many migrations, so health.start and rollout.deadline allow 30 minutes for that.")
  end
end

local function find_registries(m, state)
  if depends_on(m, "hashicorp/consul/api|^consul$|(?:python|py)-consul") then
    m.needs:add("registry:consul")
    m:why("It depends on a Consul client, which gets $CONSUL_HTTP_ADDR (registry:consul).")
  end
  if depends_on(m, "eureka.js.client|py.eureka.client") then
    m.needs:add("registry:eureka")
    m:why("It depends on a Eureka client, which gets $EUREKA_URL (registry:eureka).")
  end
  if depends_on(m, "nacos.(?:client|config|discovery|naming|sdk|spring)|(?:registry|datasource).nacos|^nacos$") then
    m.needs:add("registry:nacos")
    m.provided:add("NACOS_ADDR", "NACOS_USERNAME", "NACOS_PASSWORD")
    m:why("It depends on a Nacos client, which gets $NACOS_ADDR, $NACOS_USERNAME and $NACOS_PASSWORD (registry:nacos).")
    if not state.has_nacos then
      m:add_step("If the project reads its configuration from Nacos, export that and run: flotilla import nacos FILE.zip "
        .. "--project %s", m.project.id)
    end
    state.has_nacos = true
  end
  m.needs:add(m.registers and re.has(m.spring.name, "[_.]") and "register:" .. m.spring.name or nil)
end

local function find_written_directories(m)
  local scratch = re.has(m.kind, "python|django|node|go")
    and re.match(m.source, [=[(?:[mM]kdir[A-Za-z]*|makedirs|FileHandler|filename)[(:= ]+["'](?:\./)?(logs?|tmp)["'/]]=])
  if scratch then
    m.writable:add(m.below .. scratch)
    m:why("It writes to %s, so each instance gets its own copy of that directory.", scratch)
  end
  -- Without a compiler for assets, such a file may be an upload, which must not be lost with the instance.
  local assets = m.kind == "node" and depends_on(m, "^(?:uglify-js|terser|clean-css|sass|less|esbuild)$")
    and re.match(m.source, [[writeFileSync\((?:__dirname *\+ *)?["'`](?:\.?/)?(static|public|dist|build)/]])
  if assets then
    m.writable:add(m.below .. assets)
    m:why("It generates files in %s, so each instance gets its own copy of that directory.", assets)
  end
end

local function find_servers(m)
  if depends_on(m, [[nats-io/nats\.go|^nats$|nats-py|jnats]]) then
    m:add_step('%s has a NATS client: add its streams and subjects to "needs", as queue:STREAM or subject:SUBJECT', m.name)
  end
  databases.connect(m)
  tables.name_schema(m)
  local client = depends_on(m, databases.MONGO_DRIVER .. [[|\b(?:amqp|amqplib|pika|kafka(?:js)?)\b]])
  local is_mongo = re.has(client, databases.MONGO_DRIVER)
  -- Celery installs that library with every broker.
  local is_of_celery = client == "amqp" and depends_on(m, [[\bcelery\b]]) and depends_on(m, [[\bredis\b]])
    and not re.has(m.source, "amqps?://")
  if client and not is_of_celery and not m.own_servers:has("mongo") and not (is_mongo and databases.connect_mongo(m)) then
    local server = is_mongo and "MongoDB" or client:find("kafka") and "Kafka" or "RabbitMQ"
    m:add_step('%s depends on %s, a client of %s: add that server to flotilla.yaml as a service with "image", or name an '
      .. 'existing server in "env"', m.name, client, server)
    for _, place in ipairs(places.find(m, places.literal([[(?:amqp|mongodb)://(?:[^ "'`]*@)?]] .. places.LOCAL))) do
      places.ask_to_replace(m, place, place.expression and places.read_variable(place, server:upper() .. "_URL") or "that address",
        place.expression and ', and set that variable under "env"')
    end
  end
end

local function address_of(name)
  return ("${%s_HOST}:${%s_PORT}"):format(text.variable(name), text.variable(name))
end

-- A client must not start without its configuration, even if the import is optional.
local function connect_config_server(m, server)
  local url, standard = "http://" .. address_of(server), text.variable(server) .. "_URL"
  local variable = re.match(m.settings, [=[configserver:\$\{([A-Z][A-Z\d_]*)[:}]]=])
  m.needs:add(server)
  m.after:add(server)
  m.provided:add(standard)
  m:why("It is a client of the configuration server %s, and starts after it.", server)
  if not variable and re.has(m.settings, "optional:configserver:[^,]") then
    m:set_env("SPRING_CONFIG_IMPORT", "configserver:" .. url)
    m:set_env("SPRING_CLOUD_CONFIG_URI", url)
    return
  elseif not variable and re.has(m.settings, [[configserver:https?://(?:localhost|127\.0\.0\.1)]]) then
    records.stop("%s has a fixed address in spring.config.import, which no variable can override.\n"
      .. "Change it to: configserver:${%s:http://localhost:8888}", m.name, standard)
  elseif variable ~= standard then
    m:provide(variable or "SPRING_CLOUD_CONFIG_URI", url)
  end
  m:set_env("SPRING_CLOUD_CONFIG_FAILFAST", "true")
end

-- A variable such as CART_SERVICE_ADDR that names another service gets the address of that service.
local function connect_other_services(m)
  local names = Set.new()
  for name in re.each(m.source .. m.settings, [[["'.{]([A-Z][A-Z\d_]*_(?:ADDR|ADDRESS|URL))\b]]) do
    names:add(not m.provided:has(name) and name or nil)
  end
  for _, variable in ipairs(names) do
    local wanted = "^" .. text.name(variable:match("^(.*)_")):gsub("%-", "-?") .. "(?:-?service)?$"
    local missing, other = re.match(m.project.missing:lines(), wanted), re.match(m.project.names:lines(), wanted)
    if missing then
      m:add_step('%s reads %s, but %s is not deployed: add that service, and set the variable under "env"', m.name, variable, missing)
    elseif other and other ~= m.name then
      m.needs:add(other)
      m.callees:add(other)
      m.provided:add(variable)
      m:why("It reads %s, which gets the address of %s.", variable, other)
      if variable ~= text.variable(other) .. "_URL" then
        m:set_env(variable, (variable:find("_URL$") and "http://" or "") .. address_of(other))
      end
    end
  end
end

-- The Kubernetes manifest of a service shows which switches it needs in production.
local function copy_kubernetes_switches(m)
  local manifest = m:read_all(m.top .. "{kubernetes,kubernetes-manifests,k8s}/" .. m.name .. "{,-deployment}.{yaml,yml}", m.read_settings)
  for name, value in re.each(manifest, [[\.containers\.env\.name=([A-Z][A-Z\d_]*)\n.*\.env\.value=([01]|true|false)$]]) do
    if not m.env[name] and re.has(m.source, [[\b]] .. name .. [[\b]]) then
      m:provide(name, value)
      m:why("Its Kubernetes manifest sets %s.", name)
    end
  end
end

-- Without a Compose file, only the entry point gets the public address, so the examples count only for a single service.
local function find_address_variables(m)
  local function add(name, is_address)
    m.address_variables:add(is_address and not m.provided:has(name) and name or nil)
  end

  local examples = { m.example }
  for at, documented in ipairs(m.declared and {} or m.examples) do
    examples[#examples + 1] = (at == 1 or documented.port and not documented.has_command) and documented.variables or nil
  end
  local gets_address = #m.project.names == 1 or m.declared and m.declared.has_env_file
  for _, example in ipairs(gets_address and examples or {}) do
    for name, value in data.entries(example) do
      add(name, variables.is_own_address(m, name, value) and not re.has(value, "[^/]/[^/]") or variables.is_own_host(m, name, value)
        or re.has(name, "^(?:(?:PUBLIC_BASE|BASE|APP|SITE|PUBLIC)_URL|(?:DEFAULT_|APP_|SITE_)DOMAIN)$")
        and re.has(value, [[^(?:https?://)?(?:localhost|127\.0\.0\.1)(?::\d+)?$]]))
    end
  end
  for _, found in ipairs(#m.project.names == 1 and documents.list_addresses(m) or {}) do
    local name = found.name
    local is_read = m.named:has(name) or text.starts_with(name, text.variable(m.project.id) .. "_")
    add(name, is_read and re.has(name, "(?:APP|SITE|PUBLIC|EXTERNAL|BASE|ROOT|AUTH)_?URL$|ORIGIN$")
      and variables.is_own_address(m, name, found.value) and not (m.image and m.image.env[name]))
  end
  for _, name in ipairs(#m.project.names == 1 and m.required or {}) do
    add(name, variables.is_own_address(m, name, ""))
  end
  for name in data.entries(m.kind ~= "image" and m.declared and m.declared.variables) do
    add(name, variables.is_own_address(m, name, ""))
  end
  for name in re.each(m.django and m.named:lines() or nil, "^(?:SITE_|APP_)?DOMAIN$") do
    add(name, true)
  end
  add("HOST_NAME", m.django and re.has(m.source .. m.settings, [=[^ALLOWED_HOSTS *=.*["']HOST_NAME["']]=]))
end

-- The user stores the other required values.
local function list_unknown_variables(m)
  if not m.is_worker then
    find_address_variables(m)
  end
  m.provided:add("PORT", "HOST", "HOSTNAME", "HOME", "PATH", "NODE_ENV", "DATABASE_URL", "REDIS_URL"):extend(m.address_variables)
  for name, value in pairs(m.image and m.image.env or {}) do
    local is_left_open = value == "" and m.required:has(name) and re.has(name, "_(?:USERNAME|EMAIL|PASSWORD)$")
    m.provided:add(not keys.is_login_password(m, name) and not is_left_open and name or nil)
  end
  m.provided:extend(m.django and { "ALLOWED_HOSTS", "DJANGO_ALLOWED_HOSTS" } or {}) -- routes.lua knows the host.
  variables.follow_example(m)
  for _, name in ipairs(m.required) do
    if not m.provided:has(name) and not re.has(name, "^(?:SPRING_DATA|EUREKA_|CONSUL_|ZOOKEEPER_)") then
      keys.demand(m, name)
    end
  end
  documents.name_hashes(m)
  documents.follow_https(m)
  -- Without env_file, only Compose itself reads that file.
  local listed = Set.new():extend(data.keys(m.kind ~= "image" and shell.read_variables(m:read(".env")))):extend(data.keys(m.example))
  m.mentioned:extend(listed:map(function(name) return (not m.declared or m.declared.has_env_file or m.named:has(name)) and name or nil end))
  -- Where its authors have said what it needs, only a missing password or token could still matter.
  m.mentioned:extend(m.suspected:map(function(name)
    return (not m.declared and not m.examples[1] or keys.is_confidential(name) and not keys.is_foreign(name)) and name or nil
  end))
  local optional = m.mentioned:map(function(name) return not m.provided:has(name) and not keys.is_for_tests(m, name) and name or nil end)
  if #optional > 0 and not m.process then
    m:add_step('%s may need these variables under "env": %s', m.name, text.list(optional))
  end
end

function needs.apply(project)
  local state = {}
  project:each_service(function(m)
    state.config_server = m.spring and m.spring.is_config_server and m.name or state.config_server
  end)
  project:each(find_protocol_and_probe, function(m)
    return m.is_service and not m.is_worker and not m.site and not (m.go and m.go.package)
  end)
  project:each(allow_time_for_migrations, function(m) return m.is_service and m.migrates_at_start and not m.is_worker end)
  project:each(function(m)
    m.private_paths:add((m.python or m.language == "node") and depends_on(m, "prom-(?:client|bundle)|prometheus") and "/metrics" or nil)
    find_registries(m, state)
    find_written_directories(m)
    find_servers(m)
    samples.name_changes(m)
    if state.config_server and not m.declared and state.config_server ~= m.name and depends_on(m, "starter.config|config.client") then
      connect_config_server(m, state.config_server)
    end
    if (project:has_several_services() or #project.missing > 0) and not m.declared then
      connect_other_services(m)
    end
    copy_kubernetes_switches(m)
    keys.replace_own_keys(m)
    if m.kind ~= "image" and not m.is_worker then
      fixed_keys.apply(m)
    end
    list_unknown_variables(m)
  end, function(m) return m.is_service and not m.site end)
end

return needs
