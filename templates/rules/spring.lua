-- Spring Boot and Spring Cloud: the release, the profile, Actuator, and the clients of registries.
local data = require("data")
local re = require("re")
local Set = require("set")
local text = require("text")

local spring = {}

local SOURCES = "src/main/**/*.{java,kt,groovy}"
local RESOURCES = "src/main/resources/{,config/}"
local FORMATS = ".{properties,yml,yaml}"
local SERVER_URL = [[^spring\.datasource\.(?:[\w.]+\.)?url=(?:.*jdbc:(?:postgresql|mysql|mariadb)|\$\{[A-Z_]*})]]
local JAR_COMMAND = "^java (.* )?-jar [^ ]*(?:target|build/libs)/[^ ]*( .*)?$"

-- Returns the settings of a profile, or those that apply without one. The modules that it depends on may have some too.
function spring.read_settings(m, profile)
  local documents = {}
  for _, dir in ipairs(Set.new(""):extend(m.shared_dirs)) do
    documents[#documents + 1] = profile and m:read_all(dir .. RESOURCES .. "application-" .. profile .. FORMATS, m.read_settings)
    for _, path in ipairs(m:list(dir .. RESOURCES .. "{application,bootstrap}" .. FORMATS)) do
      for _, document in ipairs(m:read_documents(path)) do
        local condition = re.match(document, [[^spring\.(?:config\.activate\.on-profile|profiles)=(.*)]])
        documents[#documents + 1] = condition == profile and document or nil
      end
    end
  end
  return table.concat(documents)
end

local function depends_on(m, pattern)
  return re.has(m.libraries, pattern)
end

-- The release has only the JAR, unless a command of the Procfile needs other files.
local function describe_release(m)
  local own, jars, main_class = m.spring, m.java.jars, m.java.main_class
  local subfolder = not m.is_top and "/" .. text.name(m.path) or m.is_parent and "/top" or ""
  local opens_file = m:find(SOURCES, [[[rR]esource(?:Utils|\([^)]*\))?\.getFile\(|]]
    .. [[(?:getResource|ResourceUtils\.getURL)\("[^"]*"\)\.getPath\(]])
  m.upload, own.launch = ".flotilla/build" .. subfolder, opens_file and "-cp app $(cat main-class)" or "-jar app.jar"
  if main_class and not m.command then
    own.launch = "-cp 'app:lib/*' " .. main_class
    m:why("The build lacks Spring Boot's plugin, so %s runs from its classes and dependencies.", main_class)
  elseif opens_file then
    m:why("%s opens a resource as a file, so the JAR is unpacked.", opens_file)
  end
  if m.command and (main_class or not re.has(m.command, JAR_COMMAND)) or (m.release and not re.has(m.release, JAR_COMMAND)) then
    m.kind, m.upload = "plain", m.path
    m.command = m.command or main_class and "java -cp 'target/classes:target/dependency/*' " .. main_class
      or ("java -jar %s/*.jar"):format(jars)
    if not m.is_worker and not re.has(m.command, [[\$\{?PORT\b]]) then
      m.command = m.command:find("^java ") and "java -Dserver.address=$HOST -Dserver.port=$PORT" .. m.command:sub(#"java ")
        or "export SERVER_ADDRESS=$HOST SERVER_PORT=$PORT && " .. m.command
      m.command = re.replace(m.command, [[(server\.port=)\d+]], "%1$PORT")
    end
    m.include:add(jars)
    if m.java.tool == "Gradle" then
      m.include:add("build/classes", "build/resources")
      m.ignore:add(".gradle", "*-plain.jar")
    end
    return
  end
  m.helpers:add("spring")
  local option = main_class and " --classes" or opens_file and " --unpack" or ""
  m.bundle:add(("sh .flotilla/prepare.sh%s %s%s %s%s%s"):format(option, m.dir, jars, m.dir,
    m.java.classes, subfolder ~= "" and " " .. m.upload or ""))
  if m.release then
    local options, arguments = re.match(m.release, JAR_COMMAND)
    m.release = "sh java.sh " .. options .. own.launch .. arguments
  end
  if m.command then
    local options, arguments = re.match(m.command, JAR_COMMAND)
    own.flags:add(options ~= "" and text.trim(options) or nil)
    own.launch = own.launch .. arguments
  end
end

local function add_profiles(m, profiles)
  for profile in re.each(profiles, [[[\w-]+]]) do
    m.settings = spring.read_settings(m, profile) .. m.settings
  end
end

-- A profile that Maven fills in is usually that for development.
local function activate_production_profile(m)
  local active = re.match(m.settings, [[^spring\.profiles\.active=(?:\$\{[\w.]+:)?([^}]*)]]) or "dev"
  local development = [[^[$@].*|^(?:dev|development|local)$]]
  local others, is_for_development = Set.new(), false
  for name in active:gmatch("[^, ]+") do
    is_for_development = is_for_development or re.has(name, development)
    others:add(not re.has(name, development) and name or nil)
  end
  for _, profile in ipairs(is_for_development and { "prod", "production", "prd", "pro" } or {}) do
    local settings = spring.read_settings(m, profile)
    -- An empty profile cannot replace the only one that has settings.
    if settings ~= "" or m:find(RESOURCES .. "application-" .. profile .. FORMATS) and spring.read_settings(m, "dev") == "" then
      active = table.concat(Set.new(profile):extend(others), ",")
      m:set_env("SPRING_PROFILES_ACTIVE", active)
      m:why("It has the profile %s, which is activated.", profile)
      break
    end
  end
  local property = re.match(active, [[^\$?@?([\w.-]+)@$]])
  active = property and re.match(m.java.build_files, [[properties\.]] .. re.quote(property) .. "=(.*)") or active
  add_profiles(m, (m.env.SPRING_PROFILES_ACTIVE or re.has(m.settings, [[^spring\.profiles\.active=]])) and active or nil)
  for included in re.each(m.settings, [[^spring\.profiles\.include=(.*)]]) do
    for profile in included:gmatch("[%w_-]+") do
      m.settings = m.settings .. spring.read_settings(m, profile)
    end
  end
  if re.has(m.settings, [[^server\.ssl\.(?:key-?[sS]tore|certificate|bundle)=.]]) then
    m:set_env("SERVER_SSL_ENABLED", "false", "The gateway does TLS.")
  end
end

local function describe_servers(m)
  local own = m.spring
  own.has_web_server = depends_on(m, "starter.(?:web|jersey|data.rest|tomcat|jetty|undertow)|gateway|vaadin|"
    .. "(?:config|admin|eureka).(?:starter.)?server")
  local consumer = re.match(m.libraries, "starter.(?:amqp|batch|quartz|kafka)|spring.kafka|cloud.stream")
  if consumer and not own.has_web_server then
    m.is_worker = true
    m:why("It depends on %s and on no web server, so it is a worker.", consumer)
  end
  if not depends_on(m, "grpc.(?:server.)?spring.boot.starter|starter.grpc.server") then
    return
  end
  local port = "$PORT_GRPC"
  if m.is_worker and m.has_procfile then
    port = "0"
  elseif not own.has_web_server then
    port, m.protocol, m.is_worker = "$PORT", "h2", false
    m:why("It depends on a gRPC server and on no web server, so its protocol is h2.")
  else
    own.ports:add("grpc")
    m:why("It depends on a gRPC server, which gets a port of its own.")
  end
  -- Each of Spring's gRPC starters has its own property for the port.
  own.flags:add(("-Dspring.grpc.server.port=%s -Dgrpc.server.port=%s -Dgrpc.port=%s"):format(port, port, port))
end

-- Spring Boot does not start if it cannot open its log file.
local function allow_log_files(m)
  local dir = re.match(m.settings, [[^logging\.file\.(?:name|path)=(?:\./)?([\w-]+)/]])
  if dir then
    m.writable:add(dir)
  elseif re.has(m.settings, [[^logging\.file\.(?:name|path)=.]]) then
    m.spring.flags:add("-Dlogging.file.name=$STATE_DIRECTORY/spring.log")
  end
  local loggers = m:read_all("src/main/resources/{logback,log4j2}*.xml"):gsub("<!%-%-.-%-%->", "")
  m.writable:add(re.match(loggers, [=[[=>"]\s*(?:\./)?(logs?)(?:/|" */>)]=]))
  if m.kind == "spring" and re.has(loggers, [[ch\.qos\..*FileAppender]])
    and re.has(loggers, [[(?:value="|<[fF]ile[A-Za-z]*>|:-)\s*(?:/\w|[A-Za-z]:[/\]|\.\./)]]) then
    m.spring.flags:add("-Dlogging.config=logback-console.xml -Dlogback.configurationFile=logback-console.xml")
    m:why("Its log files would be outside the service, so it logs only to its output.")
  end
end

local function protect_management_paths(m)
  local own = m.spring
  for _, path in ipairs(m.is_worker and {} or m:list(RESOURCES .. "application*" .. FORMATS)) do
    if re.has(m:read_settings(path), [=[(?:context|base)-?[pP]ath|servlet\.path|^management.*server[.:]]=]) then
      own.has_management_port = true
      own.ports:add("management")
      m:why("%s can move Actuator away from /actuator, so Actuator gets a port of its own.", path)
      break
    end
  end
  local property, base_path = re.match(m.settings,
    [[^(server\.(?:servlet\.)?context-?[pP]ath|spring\.webflux\.base-?[pP]ath)=((?:/[\w-]+)+)/?$]])
  if base_path then
    own.base_path = base_path
    m:why("Its pages are below %s, as %s says.", base_path, property)
    m.private_paths:add(m.kind == "plain" and base_path .. "/actuator" or nil)
  end
  m.private_paths:add(depends_on(m, "druid") and (base_path or "") .. "/druid" or nil) -- Its console shows sessions and queries.
  if re.has(m.settings, [[^spring\.h2\.console\.enabled=true]]) then
    local console = re.match(m.settings, [[^spring\.h2\.console\.path=(/[\w/-]+)$]]) or "/h2-console"
    m.private_paths:add((base_path or "") .. console)
  end
end

-- Spring Security may reject a probe, and old versions of Spring Boot have no readiness group.
local function use_actuator(m)
  if not depends_on(m, "starter.actuator") or depends_on(m, "security|oauth2") or m.spring.has_management_port
    or m.is_worker or m.protocol then
    return
  end
  local endpoints = Set.new("health")
  m:set_env("MANAGEMENT_ENDPOINT_HEALTH_PROBES_ENABLED", "true")
  if depends_on(m, "registry.prometheus") then
    m.metrics = "/actuator/prometheus"
    endpoints:add("prometheus")
    m:why("It depends on the Prometheus registry of Micrometer, so %s is scraped.", m.metrics)
  end
  if not re.has(m.spring.version, [[^(?:1\.|2\.[012]$)]]) then
    m.health = "/actuator/health/readiness"
    m:why("It depends on Actuator, so %s is its readiness probe.", m.health)
  end
  for exposed in re.each(m.settings, [[^management\.endpoints\.web\.exposure\.include=(.*)]]) do
    for endpoint in exposed:gmatch("[a-z*-]+") do
      endpoints:add(endpoint ~= "prometheus" and endpoint or nil)
    end
  end
  if #endpoints > 1 and not endpoints:has("*") then
    m:set_env("MANAGEMENT_ENDPOINTS_WEB_EXPOSURE_INCLUDE", table.concat(endpoints, ","))
  end
end

-- Most of these servers hold or show the settings of other services, with their passwords.
local function describe_infrastructure(m)
  if depends_on(m, "cloud.config.server") then
    m.is_private = "A configuration server gives passwords to any client, so it gets no public route."
    m.name = m.name or m.folder:match(".%-(config%-server)$")
    m.spring.is_config_server = true
    m.spring.flags:add("-Dspring.cloud.config.server.overrides.spring.cloud.config.overrideSystemProperties=false")
    -- Without this setting, the server is ready although it cannot read any configuration.
    if re.has(m.settings, [[^spring\.cloud\.config\.server\.git\.uri=(?:https?://|ssh://|git@)[^{]*$]]) then
      m:set_env("SPRING_CLOUD_CONFIG_SERVER_GIT_CLONEONSTART", "true")
      m:why("It clones its configuration from a Git server when it starts, so the nodes must reach that server.")
    end
  end
  if depends_on(m, "boot.admin.(?:starter.)?server") then
    m.is_private = "Spring Boot Admin shows the settings of other services, so it gets no public route."
  end
  if depends_on(m, "eureka.server") then
    m.is_private = "A Eureka server lets any client register, so it gets no public route."
    if not m.is_top then
      m.problem = m.problem or "Flotilla is the Eureka server, and the other services use it."
    end
  end
  if depends_on(m, "starter.gateway|netflix.zuul") and not depends_on(m, "starter.data.(?:jpa|jdbc|mongodb)") then
    m.entry_rank, m.entry_reason = 1, "it is the Spring Cloud gateway"
  end
end

local function connect_to_registries(m)
  local flags = m.spring.flags
  if depends_on(m, [[eureka.client|starter.eureka\b]]) and not depends_on(m, "eureka.server") then
    m.registers = true
    m.needs:add("registry:eureka")
    flags:add("-Deureka.client.service-url.defaultZone=http://$EUREKA_ADDR/eureka",
      "-Deureka.instance.prefer-ip-address=true -Deureka.instance.ip-address=$HOST",
      -- With the client's own defaults, callers find a new instance only after up to 65 s.
      "-Deureka.client.registry-fetch-interval-seconds=5 -Dspring.cloud.loadbalancer.cache.ttl=5s")
    m:why("It depends on the Eureka client, so it uses the registry of Flotilla (registry:eureka).")
  end
  if depends_on(m, "starter.consul") then
    m.registers = true
    m.needs:add("registry:consul")
    flags:add("-Dspring.cloud.consul.host=${CONSUL_ADDR%:*} -Dspring.cloud.consul.port=${CONSUL_ADDR##*:}",
      "-Dspring.cloud.consul.discovery.query-passing=true -Dspring.cloud.consul.discovery.prefer-ip-address=true")
    m:why("It depends on Spring Cloud Consul, so it uses the registry of Flotilla (registry:consul).")
  end
  if depends_on(m, "starter.zookeeper") then
    m.registers = true
    m.needs:add("registry:zookeeper", "znode:/" .. m.project.id)
    m:set_env("SPRING_CLOUD_ZOOKEEPER_CONNECTSTRING", "${ZOOKEEPER_ADDR}")
    m:set_env("SPRING_CLOUD_ZOOKEEPER_DISCOVERY_ROOT", "/" .. m.project.id .. "/services")
    m:why("It depends on Spring Cloud ZooKeeper, so it uses the registry of Flotilla (registry:zookeeper).")
  end
  -- The variables of registry:nacos, which needs.lua adds, override the usual addresses.
  if depends_on(m, "nacos.discovery") then
    m.registers = true
    flags:add("-Dspring.cloud.loadbalancer.cache.ttl=5s")
  end
  for source in re.each(m.settings, [[^(spring\.cloud\.sentinel\.datasource\.[\w-]+\.nacos)\.server-?[aA]ddr=]]) do
    flags:add("-D" .. source .. ".server-addr=$NACOS_ADDR")
  end
end

local function describe_dubbo(m)
  local address = re.match(m.settings, [[^dubbo\.registry\.address=(.+)]])
  local options = re.match(address, [[^nacos://[^?]*(\?[\w.=&-]+)$]])
  options = re.replace(options, [[\b(?:username|password|backup)=[^&]*&?]], "")
  if re.has(options, "=") then
    m:set_env("DUBBO_REGISTRY_ADDRESS", "nacos://${NACOS_ADDR}" .. options)
  elseif address and not re.has(address, [[nacos:|^\$]]) then
    m:set_env("DUBBO_REGISTRY_ADDRESS", address)
  end
  local provider = not m.is_worker and m:find(SOURCES, "@DubboService")
  if not provider then
    return
  elseif m.spring.has_web_server then
    m.spring.ports:add("dubbo")
    m.spring.flags:add("-Ddubbo.protocol.port=$PORT_DUBBO")
  else
    m.protocol = "tcp"
    m.spring.flags:add("-Ddubbo.protocol.port=$PORT")
  end
  m:why("%s is a Dubbo provider, so each instance gets a port for Dubbo.", provider)
end

-- Spring resolves most of its own properties only if their feature is in use.
local function find_variables(m)
  for property, variable in re.each(m.settings, [[^([^=]*)=.*\$\{([A-Z][A-Z\d_]*)}]]) do
    local is_optional = property:find("^spring%.") and not re.has(property, [[^spring\.(?:data|mail|security|rabbitmq|kafka)]])
    local list = is_optional and m.mentioned or m.required
    list:add(variable)
  end
end

-- With an embedded database, the application starts without a server.
local function describe_embedded_database(m)
  m.has_own_database = m.has_own_database or re.has(re.match(m.settings, [[^spring\.datasource\.url=.*]]), "jdbc:sqlite:")
  if not depends_on(m, [[\b(?:h2|hsqldb|derby)\b]]) or re.has(m.settings, SERVER_URL) then
    return
  end
  m.has_own_database, m.has_embedded_database = true, true
  m.data_dir = re.match(m.settings, [[^spring\.datasource\.url=jdbc:h2:(?:file:)?\./([\w-]+)/]])
end

-- Returns the version of Spring Boot, if the build names it.
function spring.find_version(m)
  return re.match(m.java.build_files, [[(?:spring-boot-(?:starter-parent|dependencies)\n.*version=|]]
    .. [[[sS]pring[.-]?(?:framework\.)?[bB]oot[\w.'") -]*[=:'" ]+)(\d\.\d+)\.]])
end

function spring.describe(m)
  m.description, m.kind = "a Spring Boot project", "spring"
  m.spring = { flags = Set.new(), ports = Set.new(), dirs = Set.new(), version = spring.find_version(m) }
  m.private_paths:add("/actuator")
  describe_release(m)
  activate_production_profile(m)
  m.spring.name = re.match(m.settings, [[^spring\.application\.name=(?:\$\{[^:]*:)?([A-Za-z][\w.-]*)}?$]])
  m.name = m.spring.name and text.name(m.spring.name)
  describe_servers(m)
  allow_log_files(m)
  protect_management_paths(m)
  use_actuator(m)
  describe_infrastructure(m)
  connect_to_registries(m)
  if depends_on(m, "dubbo") and depends_on(m, "nacos") then
    describe_dubbo(m)
  end
  find_variables(m)
  describe_embedded_database(m)
end

-- Returns the lines of the command of a release that has only the JAR.
function spring.command_lines(m)
  local make = #m.spring.dirs > 0 and "mkdir -p " .. table.concat(m.spring.dirs, " ") .. " &&" or nil
  local lines = Set.new():add(m.spring.start):add(make):add(m.is_worker
    and "sh java.sh -Dserver.address=127.0.0.1 -Dserver.port=0 -Dmanagement.server.port=-1"
    or "sh java.sh -Dserver.address=$HOST -Dserver.port=$PORT")
  if m.spring.has_management_port then
    lines:add("-Dmanagement.server.address=$HOST -Dmanagement.server.port=$PORT_MANAGEMENT")
  end
  return lines:extend(m.spring.flags):add(m.spring.launch)
end

-- Returns the profiles that the Compose file or the Dockerfile activates. A profile of Maven counts if the settings
-- take Spring's from the build.
local function find_image_profiles(m)
  local options = data.flatten(m.env) .. m.image.command .. " " .. m.image.entrypoint .. " " .. (m.image.env.JAVA_OPTS or "")
  return m.env.SPRING_PROFILES_ACTIVE or m.image.env.SPRING_PROFILES_ACTIVE or re.match(options, [[spring\.profiles\.active=([\w,-]+)]])
    or re.has(m:read_all(RESOURCES .. "application" .. FORMATS), [=[active *[:=] *["']?@]=])
      and re.match(m.image.text, [[^RUN .*\bmvnw? .*-P *([\w,-]+)]])
end

-- Such a profile often names a server in place of the embedded database.
local function follow_image_profiles(m)
  add_profiles(m, find_image_profiles(m) or nil)
  if m.has_embedded_database and re.has(m.settings, SERVER_URL) then
    m.has_embedded_database, m.has_own_database, m.data_dir = false, m.declared ~= nil and m.has_own_database, nil
  end
end

-- An image has its own command, so it gets as variables what a process gets as flags.
function spring.configure_image(m)
  follow_image_profiles(m)
  m:set_env("SERVER_FORWARDHEADERSSTRATEGY", "native")
  m:set_env("SERVER_TOMCAT_REMOTEIP_INTERNALPROXIES", ".*")
  m:set_env("SERVER_TOMCAT_REMOTEIP_REMOTEIPHEADER", "X-Real-IP")
  if m.port then
    m:set_env("SERVER_PORT", m.port)
  end
  if m.needs:has("registry:eureka") then
    m:set_env("SPRING_APPLICATION_JSON", '{"eureka.client.service-url.defaultZone": "http://${EUREKA_ADDR}/eureka", '
      .. '"eureka.instance.prefer-ip-address": true}')
  end
  if m.spring.has_management_port then
    m:set_env("MANAGEMENT_SERVER_PORT", "18081")
  end
end

return spring
