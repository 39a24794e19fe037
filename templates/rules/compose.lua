-- Takes the services from a production Compose file. Of a file for development, only the databases count.
local compose_databases = require("compose_databases")
local compose_files = require("compose_files")
local compose_proxies = require("compose_proxies")
local data = require("data")
local dockerfile_reader = require("dockerfile_reader")
local databases = require("databases")
local documents = require("documents")
local front_ends = require("front_ends")
local host = require("host")
local keys = require("keys")
local re = require("re")
local reader = require("compose_reader")
local Set = require("set")
local shell = require("shell")
local text = require("text")
local variables = require("variables")

local compose = {}

local BASE = "{compose,docker-compose}.{yaml,yml}"
local PRODUCTION = "{compose,docker-compose}{.,-}{prod,production}.{yaml,yml}"
local DEVELOPMENT_TOOLS = "adminer|phpmyadmin|pgadmin4?|pgweb|mailhog|mailpit|maildev|mailcatcher|"
  .. "redis-commander|redisinsight|mongo-express"
-- As a permanent worker, such a service would run against the production database.
local DEVELOPMENT_TASKS = "(?:^|[-_])(?:tests?|specs?|e2e|cypress|playwright|seed(?:s|er)?|fixtures|lint|shell|console|dev)(?:$|[-_])"
local DEVELOPMENT_SETTINGS = [[(?:^|[-_./])(?:dev|development|tests?|testing)\.(?:cfg|conf|ini|json|toml|ya?ml|properties|py)/$]]
local BUILT_IN = "traefik|certbot|watchtower|nginx-proxy|acme-companion"
local SERVERS = "postgres(?:ql)?|postgis|mysql|mariadb|redis|valkey|mongo(?:db)?|memcached|rabbitmq|kafka|minio|keycloak|"
  .. "elasticsearch|opensearch|grafana|prometheus"
local PROXIES = "nginx|nginx-unprivileged|openresty|caddy|httpd|haproxy|envoy|kong|oauth2-proxy|varnish"
local HOST_DATA = [[^(?:~|/opt|/srv|/data|/mnt|/home|/Users|/var/lib|/path)(?:/[\w-]+)*/?$]]
local HOST_FILE = [[^/(?:opt|srv|path)/[\w/-]+\.(?:p12|pem|crt|json|ya?ml|toml|conf|ini)$]]
local SERVER_OF = { DATABASE_URL = "db", REDIS_URL = "redis" }

local function image_name(service)
  return (data.text(service, "image") or ""):match("([^/]*)$"):match("^[^:@]*")
end

local function is_image(service, names)
  return re.has(image_name(service), "^(?:" .. names .. ")$")
end

-- Returns the path below the project with a final slash, "" for its top, or nil for a path outside of it.
local function relative_dir(project, path)
  return path and text.starts_with(path .. "/", project.root .. "/") and (path .. "/"):sub(#project.root + 2) or nil
end

-- Returns the build of an image such as "owner/shop-web" or "owner/shop/web", if the folder "web" has a Dockerfile.
local function find_build_of_part(top, service)
  local image = text.name((data.text(service, "image") or ""):gsub("[:@][^/]*$", "")):gsub("%-", "")
  local part = image:match(top.project.id:gsub("%-", "") .. "(%w+)$")
  for _, path in ipairs(part and not service.build and top:list("{*,apps/*,packages/*}/Dockerfile") or {}) do
    local dir = text.dir(path)
    if text.name(dir:match("([^/]*)/$")):gsub("%-", "") == part and text.is_safe_word(path) then
      local build, is_from_top = data.new_map(), top:find(path, [[^COPY(?: --[^f][^ ]*)* (?:\./)?]] .. re.quote(dir:sub(1, -2)) .. "[/ ]")
      data.put(build, "context", top.project.root .. (is_from_top and "" or "/" .. dir:sub(1, -2)))
      data.put(build, "dockerfile", is_from_top and path or nil)
      return build, path
    end
  end
  return nil
end

-- A service that runs the published image of this repository is built from it instead, so that changes are deployed.
local function build_own_images(top, model)
  local dockerfile, built = top:find("{Containerfile,Dockerfile}") or dockerfile_reader.find_elsewhere(top), {}
  local folder, own_images = top.project.id:gsub("%-", ""), Set.new()
  for _, service in data.entries(model.services) do
    local image, name = data.text(service, "image"), text.name(image_name(service)):gsub("%-", "")
    if data.is_map(service.build) then
      dockerfile, built[image or ""] = nil, image and service.build
    elseif image and not is_image(service, SERVERS .. "|" .. PROXIES) and (name == folder or #name > 3 and folder:find(name, 1, true)) then
      own_images:add(image)
    end
  end
  local function replace(image, build, path)
    built[image] = build
    top.project.notes:add(('The image %s seems to be this project\'s, so %s is built in its place. If it is not, replace '
      .. '"build" with "image".'):format(image, path))
  end

  if dockerfile and #own_images == 1 then
    local build = data.new_map()
    data.put(build, "context", top.project.root)
    data.put(build, "dockerfile", dockerfile ~= "Dockerfile" and dockerfile or nil)
    replace(own_images[1], build, dockerfile)
  end
  for _, service in data.entries(model.services) do
    local build, path = find_build_of_part(top, service)
    if build and not built[data.text(service, "image")] then
      replace(data.text(service, "image"), build, path)
    end
    data.put(service, "build", service.build or built[data.text(service, "image") or ""])
    service.image = not service.build and service.image or nil
  end
end

-- Returns the module with the source of a service's image, and the path of the Dockerfile from there. An image that
-- only configures a server, such as one in docker/grafana, has none.
local function find_module(project, service)
  local context = relative_dir(project, data.text(service, "build", "context"))
  local path = context and text.normalize_path(context .. (data.text(service.build, "dockerfile") or "Dockerfile"))
  local found
  for _, m in ipairs(path and project.modules or {}) do
    local has_source = m.dir == context and (m.is_top or m.language) or m.language and #m.dir > #context
    if has_source and not m.declared and text.starts_with(path, m.dir) and (not found or #m.dir > #found.dir) then
      found = m
    end
  end
  return found, found and path:sub(#found.dir + 1)
end

-- Returns the sign by which the service is meant for development, or nil.
local function find_development_sign(project, name, service)
  local command = table.concat(data.texts(service, "command"), " ")
  local stage = (data.text(service, "build", "target") or "") .. " " .. (data.text(service, "build", "dockerfile") or "")
  for _, mount in ipairs(data.list(service, "volumes")) do
    local dir = data.text(mount, "type") == "bind" and relative_dir(project, data.text(mount, "source"))
    if dir and (dir == relative_dir(project, service.build.context) or re.has(dir, "(?:^|/)(?:src|app)/$")) then
      return name .. " mounts the source code"
    elseif re.has(dir, DEVELOPMENT_SETTINGS) then
      return name .. " mounts " .. dir:sub(1, -2)
    end
  end
  local setting = re.match(data.flatten(service.environment):lower(),
    "^(?:(?:node|rails|app|flask)_env|aspnetcore_environment|spring_profiles_active)=(?:dev|development|local)$")
  return re.has(command, keys.DEVELOPMENT_COMMAND) and name .. " runs a development server"
    or re.has(stage:lower(), [[\b(?:dev|development|local)\b]]) and name .. " builds a development image"
    or setting and name .. " has the setting " .. setting:gsub("^[^=]*", string.upper) or nil
end

-- Returns why the file does not describe the production services, or nil.
local function find_obstacle(project, model)
  local has_application = false
  for name, service in data.entries(model.services) do
    local dir = relative_dir(project, data.text(service, "build", "context"))
    local is_application = find_module(project, service) ~= nil
    local sign = is_application and find_development_sign(project, name, service)
    if sign then
      return "it is for development: " .. sign
    elseif service.build and not (dir and text.is_safe_word(dir .. (data.text(service, "build", "dockerfile") or "."))) then
      return name .. " is built outside of the project"
    end
    has_application = has_application or is_application
  end
  return not has_application and "it does not build the project's code" or project.no_dockerfile and "--no-dockerfile is set"
    or not project.has_builder and "this machine has no buildah, podman or docker" or nil
end

-- Returns true if a profile has left out a service that depends on another one.
local function leave_out_tools(project, model, profiles)
  local lacks_client = false
  for name, service in data.entries(model.services) do
    local is_tool = is_image(service, DEVELOPMENT_TOOLS) or re.has(name, "^(?:" .. DEVELOPMENT_TOOLS .. ")$")
      or not service.expose and (re.has(name, DEVELOPMENT_TASKS)
        or re.has(data.text(service, "build", "dockerfile"), "[-_.](?:tests?|testbed|e2e|cypress)$"))
      or is_image(service, PROXIES) and re.has(data.flatten(service, "volumes"), "=" .. re.quote(project.root) .. "/tests?/")
    local reason = is_tool and "it is a tool for development"
      or is_image(service, BUILT_IN) and "Flotilla does its work"
    if reason then
      project.notes:add(("%s of %s is left out, because %s."):format(name, project.compose_file, reason))
    end
    local is_active = not service.profiles
    for _, profile in ipairs(data.texts(service, "profiles")) do
      is_active = is_active or ("," .. profiles .. ","):find("," .. profile .. ",", 1, true) ~= nil
    end
    if not reason and not is_active then
      project.notes:add(("%s of %s is left out, because its profile is not active."):format(name, project.compose_file))
      lacks_client = lacks_client or service.depends_on ~= nil
    end
    service.profiles = nil
    model.services[name] = not reason and is_active and service or nil
  end
  return lacks_client
end

-- Gives each service a module. Further services of one image are its workers, and share its keys and its migration.
local function add_modules(project, model, published)
  local modules, owners = {}, {}
  local order = Set.new()
  for name in data.entries(model.services) do
    order:add(published[name] and name or nil)
  end
  project.insert_at = #project.modules + 1
  for _, name in ipairs(order:extend(data.keys(model.services))) do
    local service = model.services[name]
    local source, dockerfile = find_module(project, service)
    local m
    if source then
      local image = source.dir .. dockerfile
      m = source:add_copy({ dockerfile = dockerfile, is_worker = false })
      m.process, owners[image] = owners[image] and name, owners[image] or text.name(name)
      m.owner = owners[image]
    else
      m = project:add_module({ description = "the image " .. (data.text(service, "image") or "of a Dockerfile"), kind = "image",
        owner = text.name(name) })
      m:join_group("image " .. name)
    end
    m.name, m.declared, modules[name] = text.name(name), { service = service, variables = service.environment, keys = data.new_map() }, m
    if not source and published[name] then
      m.entry_rank, m.entry_reason = 0, "it is the proxy that publishes a port"
    elseif not source then
      m.is_private = "It has no route, so only the other services can call it."
    elseif next(published) and not published[name] then
      m.entry_rank, m.entry_reason = 10, "no other server can have it"
    end
  end
  return modules
end

-- True for a service that runs a server's image, also if a Dockerfile has only added its configuration.
local function is_foreign(m)
  return m.kind == "image" or re.has(m:read(m.dockerfile), "^FROM +(?:[^ ]*/)?(?:" .. SERVERS .. ")(?:[:@ ]|$)")
end

-- True if the value is the password of a server that keeps its image, or an address of another service of the file.
local function is_for_own_server(modules, value)
  for name, m in pairs(modules) do
    if re.has(value, "(?:[@=]|//)" .. re.quote(name) .. "(?:[:/; ]|$)") then
      return true
    end
    for variable, own in data.entries(is_foreign(m) and m.declared.variables) do
      if own == value and keys.is_confidential(variable) then
        return true
      end
    end
  end
  return false
end

-- Returns the rest of a step: the files that have the password too, and stop working if only the variable changes.
local function name_copies_of_password(m, value)
  local paths, quoted = Set.new(), re.quote(value)
  local pattern = ([=[(?:[pP]ass|PASS|[pP]wd)\w*["']?[]=>:, ]+["']?%s(?:[^\w]|$)|:%s@]=]):format(quoted, quoted)
  for _, path in ipairs(m:list("**/*.{yaml,yml,json,toml,ini,conf,cfg,xml,properties,php,py,js,ts,go,rb}")) do
    paths:add(not path:find("compose") and not value:find("%c") and m:find(path, pattern) and m.dir .. path or nil)
  end
  return #paths > 0 and ", and write the same new password into " .. text.list(paths) or ""
end

-- Returns the value with a reference to `secret` in place of the password, or nil if it has the password in no known form.
local function refer_to_secret(name, value, password, secret)
  local first, last = value:find(":" .. password .. "@", 1, true)
  return value == password and keys.is_confidential(name) and "secret:" .. secret
    or first and ("%s${secret:%s}%s"):format(value:sub(1, first), secret, value:sub(last)) or nil
end

-- True if the clients get the password only from variables, so that all of them can be given another.
local function is_only_in_variables(modules, server, variable, password)
  local copies
  local function list_copies() -- This reads the whole repository.
    copies = copies or name_copies_of_password(server, password)
    return copies
  end

  local is_used = variable:find("ROOT") ~= nil and list_copies() == ""
  for _, m in pairs(modules) do
    local service = m.declared.service
    local commands = data.flatten(service, "command") .. data.flatten(service, "entrypoint") .. data.flatten(service, "healthcheck")
    if re.has(commands, "(?:-p|[pP]ass(?:word)?[= ]|PASSWORD=|PWD=|:)" .. re.quote(password)) then
      return false
    end
    for _, mount in ipairs(data.list(service, "volumes")) do
      local dir = relative_dir(m.project, data.text(mount, "source"))
      if dir and list_copies():find(dir:sub(1, -2), 1, true) then
        return false
      end
    end
    for name, value in data.entries(m ~= server and m.declared.variables) do
      local is_known = refer_to_secret(name, value, password, "") ~= nil
      if not is_known and keys.is_confidential(name, value) and value:find(password, 1, true) then
        return false
      end
      is_used = is_used or is_known
    end
  end
  return is_used
end

-- Gives a generated password to each database that keeps its image, and to its clients.
local function replace_passwords(project, modules)
  project:each(function(server)
    for variable, password in data.entries(server.declared.variables) do
      if re.has(variable, "^(?:POSTGRES|MYSQL|MARIADB|MONGO_INITDB)_(?:ROOT_)?PASSWORD$") and re.has(password, "^[!-~]+$")
        and is_only_in_variables(modules, server, variable, password) then
        local secret = text.name(server.name .. "-" .. variable:gsub("^.-_", ""))
        server.secrets:add(secret)
        project:each(function(m)
          for name, value in data.entries(m.declared.variables) do
            local reference = not keys.is_own_key(m, name) and refer_to_secret(name, value, password, secret) or nil
            m:provide(name, reference)
            m.declared.variables[name] = not reference and value or nil
          end
        end, function(m) return m.declared end)
      end
    end
  end, function(m) return m.declared and is_foreign(m) end)
end

-- Returns the variables of published images that have the same key as the variable `name` of `m`. If the built services
-- have that value under several names, it may be a placeholder such as "changeme", so only the same name counts.
local function list_copies_of_key(m, name)
  local key, copies, is_ambiguous = reader.template(m.declared.service, name), {}, false
  m.project:each(function(other)
    for variable in data.entries(other.declared.variables) do
      local is_same = reader.template(other.declared.service, variable) == key
      if is_same and other.kind ~= "image" then
        is_ambiguous = is_ambiguous or variable ~= name
      elseif is_same and not re.has(variable, "PASS|PWD|USER|NAME|DB$|DATABASE") and (keys.is_confidential(variable) or #key >= 8) then
        copies[#copies + 1] = { module = other, name = variable }
      end
    end
  end, function(other) return other.declared and key and key ~= "" end)
  for at = #copies, 1, -1 do
    if is_ambiguous and copies[at].name ~= name then
      table.remove(copies, at)
    end
  end
  return copies
end

-- A published image that shares a key with a built service gets the same new key.
local function replace_shared_keys(m)
  for name in data.entries(m.declared.variables) do
    local copies = keys.is_confidential(name) and list_copies_of_key(m, name) or {}
    if #copies > 0 and (keys.is_own_key(m, name) or documents.create_key(m, name)) then
      keys.generate(m, name)
      for _, copy in ipairs(copies) do
        copy.module:provide(copy.name, m.env[name])
        copy.module.declared.variables[copy.name] = nil
      end
    end
  end
end

-- Returns true if a variable is a list of options, whose text is kept. Only its unknown parts become secrets.
local function keep_options(m, name)
  local template, reference = reader.template(m.declared.service, name), reader.UNKNOWN .. [[(\w+)]] .. reader.UNKNOWN
  local rest = re.replace(template, "[^ ]*" .. reference, "")
  if not re.has(template, "^-.* -") or keys.is_confidential(name, rest)
    or re.has(rest:lower(), "(?:secret|token|key|pass)[^ =]*[= ][^-]") then
    return false
  end
  m:provide(name, re.replace(template:gsub("%${secret:", "$%0"), reference, function(variable)
    return "${secret:" .. keys.ask_for(m, variable) .. "}"
  end))
  return true
end

-- In a container, localhost is the service itself, unless the name is that of a server on the developer's machine.
local function is_local_address(name, value)
  return re.has(name, "_(?:(?:APP|BASE|SITE|PUBLIC|ROOT|EXTERNAL|WEBAPP)_URL|ORIGIN|SITE_ROOT)$") and not keys.is_foreign(name)
    and not re.has(name, "OLLAMA|OPENAI|LLM|MEILI|INTERNAL") and re.has(value, [[^https?://(?:localhost|127\.0\.0\.1)\b]])
end

-- True for a local URL with the port of another service, which a developer's browser can reach.
local function is_port_of_another(m, modules, value)
  local port = re.match(value, [[^http://localhost:(\d+)]])
  for _, other in pairs(port and modules or {}) do
    if other ~= m and Set.new():extend(data.texts(other.declared.service, "expose")):has(port) then
      return true
    end
  end
  return false
end

-- Returns true if a variable has the URL of a database that the user must bring, and now has that of a new server.
local function connect_external_database(m, modules, name, value)
  local sample = value:find("^" .. reader.UNKNOWN) and m.project.modules[1].example[name] or value
  local scheme, program = re.match(sample, [[^((postgres|mysql|mariadb)[\w+]*)://]])
  for _, other in pairs(modules) do
    scheme = not re.has(image_name(other.declared.service), "postg|pg|maria|mysql|timescale") and scheme or nil
  end
  if not scheme or m.kind == "image" or m.project.declared_databases.db or is_for_own_server(modules, sample)
    or re.has(name, "TEST|REPLICA|SOURCE_|TARGET_") or re.has(data.flatten(m.env), "db-password")
    or not re.has(sample, [[(?:@|//)(?:localhost|127\.|host\.docker|your|<|[\w-]+[:/]|[\w.-]*example\.)[^@]*$]]) then
    return false
  end
  databases.use(m, program)
  m:provide(name, databases.url(program, scheme))
  return true
end

-- No key of the repository is copied. The other passwords of a server that keeps its image are, since code has them too.
local function take_variables(m, modules)
  local plain = data.new_map() -- The translator reads these for its guesses.
  for name, value in data.entries(m.declared.variables) do
    local is_unknown, is_confidential = value:find(reader.UNKNOWN) ~= nil, keys.is_confidential(name, value)
    if m.kind ~= "image" and keys.is_own_key(m, name) or name == "APP_KEY" and m.framework == "Laravel" then
      m.own_keys:add(name)
    elseif m.env[name] or connect_external_database(m, modules, name, value) or is_unknown and keep_options(m, name)
      or m.kind ~= "image" and value ~= "" and not is_for_own_server(modules, value) and documents.create_key(m, name) then
      m.provided:add(name)
    elseif is_unknown and is_confidential and (m.kind == "image" or is_for_own_server(modules, value)) then
      keys.demand(m, name)
    elseif name == "REDIS_URL" and select(2, reader.template(m.declared.service, name)) and not m.needs:has("redis") then
      m:add_step('Compose gives %s no value for %s: if the service needs Redis, set it under "env"', m.name, name)
    elseif is_unknown and (value:find("://") or SERVER_OF[name] and not m.needs:has(SERVER_OF[name])) then
      keys.demand(m, name)
    elseif is_unknown or value == "" then
      m.mentioned:add(name)
      m.required:add(value == reader.REQUIRED and name or nil)
    elseif not m.is_private and (variables.is_own_address(m, name, value) or is_local_address(name, value)) then
      m.address_variables:add(name)
      m.address_paths[name] = re.match(value, [[^https?://[^/]*(/[\w/.-]+)$]])
    elseif variables.is_own_host(m, name, value) then
      m.address_variables:add(name)
    elseif value:find("^secret:") or is_confidential and m.kind ~= "image" and not is_for_own_server(modules, value) then
      keys.demand(m, name)
    else
      m:provide(name, (value:gsub("%${secret:", "$%0")))
      data.put(plain, name, not is_confidential and value or nil)
      if is_confidential then
        m:add_step("flotilla.yaml has %s of %s from %s, which anyone with the repository knows: before you store real data, "
          .. "replace it with a secret%s", name, m.name, m.project.compose_file, name_copies_of_password(m, value))
      elseif re.has(name, "API|BACKEND") and is_port_of_another(m, modules, value) then
        m:add_step('%s of %s is %s, which a browser cannot reach: give the service behind that port a "route" with a host of its '
          .. "own, and set the variable to its address", name, m.name, value)
      elseif variables.is_placeholder_host(value) then
        m:add_step('%s of %s is the placeholder %s: replace it under "env", or remove it', name, m.name, value)
      end
    end
  end
  m.declared.service.environment = plain
  for _, entry in ipairs(data.list(m.declared.service, "env_file")) do
    m:add_step('Compose gives %s the variables of %s: add those that production needs under "env", and store secrets with '
      .. "flotilla secret set", m.name, data.text(entry, "path") or data.text(entry) or "a file")
  end
  m.declared.has_env_file, m.declared.service.env_file = m.declared.service.env_file ~= nil, nil
end

-- A file that the repository lacks would become a directory, and code on a volume would never be updated.
local function adapt_mounts(m, top)
  local service, kept = m.declared.service, {}
  for _, mount in ipairs(data.list(service, "volumes")) do
    local dir = data.text(mount, "type") == "bind" and relative_dir(m.project, data.text(mount, "source"))
    local path = dir and dir:sub(1, -2)
    if data.text(mount, "target") then -- With a stray quotation mark, the volume would miss the directory of the data.
      mount.target = mount.target:gsub("[\"']$", "")
    end
    if data.flatten(mount):find(reader.UNKNOWN) then
      m:add_step("The mount at %s of %s is left out, because it has a variable without a value", data.text(mount, "target") or "", m.name)
    elseif re.has(path, [[(?:^|/)\.env$]]) then
      m:add_step('%s mounts %s, which is not uploaded: add its variables under "env"', m.name, path)
    elseif re.has(path, [[\.(?:db3?|sqlite3?)$]]) and m.kind ~= "image" then
      m.declared.database_file = data.text(mount, "target") -- A volume is a directory, which storage.lua chooses.
    elseif re.has(path, [[\.(?:db3?|sqlite3?)$]]) then
      m:add_step('%s keeps its data in the file %s, but a volume is a directory: add one under "volumes", and move the '
        .. "file there", m.name, path)
    elseif re.has(path, [[\.(?:json|php|ya?ml|toml|conf|ini|xml|properties|py|js)$]]) and not top:list(path)[1] then
      local sample = re.match(table.concat(top:list("{,*/}*{example,sample}*"), "\n"),
        [[^.*\b]] .. re.quote(path:match("([^/.]*)[^/]*$")) .. [[\b.*]])
      m:add_step('%s mounts %s, which the repository does not have: create it%s, with keys and passwords of your own. Then add '
        .. '"dir: ." to the service, and "mounts: [%s:%s]" under its "container"', m.name, path,
        sample and " from " .. sample or "", path, data.text(mount, "target") or "")
    elseif not dir and m.kind ~= "image" and re.has(data.text(mount, "source"), HOST_FILE) then
      m:add_step('%s mounts the file %s of the host: if it needs that, store it as a secret, and list that under "files" '
        .. 'and "container.secrets"', m.name, mount.source)
    elseif not dir and data.text(mount, "type") == "bind" and not mount.read_only
      and re.has(data.text(mount, "source"), HOST_DATA) and not re.has(data.text(mount, "target"), "^/(?:host|rootfs|var/lib/docker)") then
      m.project.notes:add(("The directory %s of the host becomes a volume, which starts empty."):format(mount.source))
      mount.type, mount.source = "volume", nil
      kept[#kept + 1] = mount
    else
      kept[#kept + 1] = mount
      local is_code = re.has(dir, "(?:^|/)(?:web|www|html|templates|views|static|assets|themes?)/$")
        and top:find(dir .. "{,*/,*/*/}*.{html,css,js,php}")
      if is_code and m.kind ~= "image" and not mount.read_only then
        data.put(mount, "read_only", true)
        m.project.notes:add(("%s looks like code, so %s gets it read-only with each release."):format(path, m.name))
      end
    end
  end
  service.volumes = service.volumes and kept
end

local function adapt_keys(m)
  local service = m.declared.service
  if re.has(data.flatten(service.labels), [[traefik\..*middlewares]]) then
    m:add_step("%s has middleware of Traefik, which is not imported: if that restricts access, add \"auth\" to its route "
      .. "before you deploy", m.name)
  end
  for name, value in data.entries(service, "build", "args") do
    if value:find(reader.UNKNOWN) then
      service.build.args[name] = nil
      m:add_step('The build of %s may need the argument %s: add it under "build.args"', m.name, name)
    end
  end
  service.labels = nil
  if re.has(data.text(service, "image"), "^postgres(?::latest|:alpine)?$")
    and re.has(data.flatten(service.volumes), "=/var/lib/postgresql/data$") then
    service.image = service.image:find("alpine") and "postgres:17-alpine" or "postgres:17" -- Later images reject that mount.
  end
  if m.kind ~= "image" and service.network_mode == "host" then
    service.network_mode = nil
    m:add_step("Compose runs %s in the host's network, which a container cannot share: check that it needs only its port", m.name)
  end
  local options = data.list(service, "security_opt")
  for i = #options, 1, -1 do
    if type(options[i]) == "string" and options[i]:find("unconfined$") then
      m:add_step('"%s" of %s is left out, because every container keeps its security profiles: check that it works with them',
        table.remove(options, i), m.name)
    end
  end
  if service.post_start then
    service.post_start = nil
    m:add_step('"post_start" of %s is left out: if the service needs that command, add it to its entry point', m.name)
  end
  for key, value in data.entries(service) do
    if data.flatten(value):find(reader.UNKNOWN) then
      m:add_step('"%s" of %s is left out, because it has a variable without a value: add what the service needs', key, m.name)
      service[key] = nil
    end
  end
end

-- A service's name resolves only to instances that are ready, so a check that calls the service by that name cannot pass.
local function localize_health_checks(model)
  for name, service in data.entries(model.services) do
    local names = re.quote(name) .. "|" .. re.quote(data.text(service, "container_name") or name)
    local url, test = "://(?:" .. names .. [[)((?::\d+)?(?:[/ "']|$))]], data.list(service, "healthcheck", "test")
    for i, word in ipairs(test) do
      test[i] = type(word) == "string" and re.replace(word, url, "://localhost%1") or word
    end
  end
end

local function drop_missing_dependencies(model)
  for _, service in data.entries(model.services) do
    for name in data.entries(service, "depends_on") do
      service.depends_on[name] = model.services[name] and service.depends_on[name]
    end
  end
end

-- The translator of "flotilla import compose" handles all keys except the variables.
local function translate(project, model, modules)
  drop_missing_dependencies(model)
  local result, fault = host.translate_compose(model, project.root)
  for name, m in pairs(modules) do
    local translated = data.get(result, "services", m.name)
    if translated then
      translated.env, m.declared.keys = nil, translated
      if m.kind ~= "image" and not m.process then -- An application gets the usual policy for restarts and releases.
        translated.restart = nil
        data.put(translated.rollout or data.new_map(), "fail", nil)
      end
      m.is_worker = translated.listen == "none" or translated.job ~= nil
      project.has_migration_job = project.has_migration_job or translated.job ~= nil and re.has(data.flatten(translated) .. name, "migrat")
    else
      m.declared.problem = fault or ("%s has keys that cannot be imported, as the report of %s says."):format(name, project.compose_file)
    end
  end
  -- After init, the user edits the service file instead of the Compose file.
  project.compose_report = data.get(result, "report") and result.report:gsub("deploy%.update_config%.order", "rollout.order")
end

-- As without a Compose file, the only application has the project's name. Returns its former name.
local function rename_application(project, model, published)
  local name, sources = next(published), Set.new()
  for _, service in data.entries(model.services) do
    local source = find_module(project, service)
    sources:add(source and source.dir)
    name = not (service.links or service.network_mode or service.volumes_from) and name or nil
  end
  if not name or next(published, name) or #sources > 1 or project.entry or model.services[project.id]
    or not find_module(project, model.services[name]) then
    return nil
  end
  local renamed = data.new_map()
  for own_name, service in data.entries(model.services) do
    data.put(renamed, own_name == name and project.id or own_name, service)
    if data.get(service, "depends_on", name) then
      data.put(service.depends_on, project.id, service.depends_on[name])
    end
  end
  model.services, published[name], published[project.id] = renamed, nil, true
  return name
end

-- The file .env of an application is a copy of the example, which has the login of its database, but perhaps not its host.
local function add_database_settings(project, model)
  for _, service in data.entries(model.services) do
    for name, value in data.entries(service.env_file and find_module(project, service) and project.modules[1].example) do
      if re.has(name, "^(?:DB|DATABASE|POSTGRES|MYSQL)_") and value ~= "" and not data.get(service, "environment", name) then
        data.put(service, "environment", service.environment or data.new_map())
        local is_other = re.has((name .. "=" .. value):lower(), "^[^=]*(?:test|shadow|dev|mongo|redis)|=(?:mongo|redis)")
        data.put(service.environment, name, is_other and value or re.replace(value, [[(^|@)(?:localhost|127\.0\.0\.1)([:/]|$)]],
          function(before, after) return before .. project.declared_databases.db.host .. after end))
      end
    end
  end
end

-- No text of .env is used, so the directories that it chooses for mounts would be left behind without a warning.
local function name_local_directories(top, modules, former_name)
  local own = shell.read_variables(top:read(".env"))
  for path in top.project.compose_file:gsub(" and ", "\n"):gmatch("[^\n]+") do
    local model = reader.parse(top, path)
    for name, service in data.entries(model, "services") do
      local m = modules[name == former_name and top.project.id or name]
      for _, mount in ipairs(m and data.list(service, "volumes") or {}) do
        local source, target = re.match(data.text(mount), "^(.*):(/[^:]*[^:/])")
        source, target = source or data.text(mount, "source") or "", target or data.text(mount, "target") or ""
        local variable, rest = re.match(data.text(model, "volumes", source, "driver_opts", "device") or source,
          [[^\$\{?(\w+)(?:[^}]*})?(.*)]])
        local volume = re.match(table.concat(data.texts(m.declared.keys, "volumes"), "\n"), "^([^:]+):" .. re.quote(target) .. "(?::|$)")
        if variable and re.has(own[variable], [[^[.~]?/[\w./-]*$]]) then
          top.project.notes:add(('%s in .env mounts %s at %s, but %s does not get that data. To copy it, add "seed: {%s: %s}" to the '
            .. "service."):format(variable, own[variable] .. rest, target, m.name, volume or "VOLUME", own[variable] .. rest))
        end
      end
    end
  end
end

local function take_services(project, model, published)
  if project.declared_databases.db then
    add_database_settings(project, model)
  end
  localize_health_checks(model)
  local former_name = rename_application(project, model, published)
  local modules = add_modules(project, model, published)
  for _, name in ipairs({ "db", "redis" }) do
    local server = project.declared_databases[name]
    if server and not compose_databases.replace_server(project, model, modules, server) then
      project.declared_databases[name] = nil
    end
  end
  replace_passwords(project, modules)
  project:each(replace_shared_keys, function(m) return m.declared and m.kind ~= "image" end)
  local declared = {}
  for _, m in ipairs(project.modules) do
    if m.declared then
      declared[#declared + 1] = m
      -- The file has all servers. The rules only connect a service for which it sets no variables.
      m.database, m.has_own_database = m.declared.database, not m.declared.database
      m.own_servers:add("redis", "mongo")
      m.steps = Set.new() -- Those of its language are for a process.
      if m.go and #m.go.embeds > 0 and not re.has(m:read(m.dockerfile), [[\bgo +(?:build|install)\b|FROM .*golang]]) then
        front_ends.attach_embedded(m)
      end
      take_variables(m, modules)
      if m.kind == "image" and not m.is_private then
        compose_proxies.name_own_tls(m, project.modules[1])
      end
      adapt_mounts(m, project.modules[1])
      adapt_keys(m)
    end
  end
  translate(project, model, modules)
  name_local_directories(project.modules[1], modules, former_name)
  for _, m in ipairs(declared) do
    project.steps:extend(m.declared.problem and {} or m.steps)
  end
  if former_name and #declared > 1 then
    local own = modules[project.id].declared.keys
    data.put(own, "aliases", Set.new():extend(data.texts(own, "aliases")):add(former_name))
  end
  project.modules, project.follows_compose = declared, true
end

-- A file for production overrides the base file, unless it is complete and the base file has other services or is for
-- development.
local function choose_files(top)
  local base, production = top:find(BASE), top:find(PRODUCTION)
  local model = base and production and reader.read(top, { base })
  if not model then
    return { production or base }
  end
  local is_complete, is_separate = true, re.has(find_obstacle(top.project, model), "^it is for development")
  for name, service in data.entries(reader.parse(top, production), "services") do
    is_complete = is_complete and (data.get(service, "image") or data.get(service, "build"))
    is_separate = is_separate or not model.services[name] and data.get(service, "build")
  end
  if is_complete and is_separate then
    top.project.notes:add(("%s is not used, because %s is complete."):format(base, production))
    return { production }
  end
  return { base, production }
end

-- Returns a table that has true for the services that are most likely meant for visitors.
local function find_public_services(project, model, reach)
  local public, widest = {}, 0
  for name, service in data.entries(model.services) do
    local can_be_entry = find_module(project, service) or is_image(service, PROXIES)
      or re.has(name, "(?:^|[-_])(?:proxy|gateway|" .. PROXIES .. ")$")
    for dependency in data.entries(not is_image(service, SERVERS) and service.depends_on) do
      can_be_entry = can_be_entry or find_module(project, model.services[dependency])
    end
    if can_be_entry and reach[name] and reach[name] >= widest then
      public, widest = reach[name] > widest and {} or public, reach[name]
      public[name] = true
    end
  end
  return public
end

local function take_services_or_databases(project, model, reach)
  local top = project.modules[1]
  local lacks_client = leave_out_tools(project, model, top.example.COMPOSE_PROFILES or "")
  build_own_images(top, model)
  project.declared_databases = compose_databases.declare(model)
  local obstacle = find_obstacle(project, model)
  if lacks_client and re.has(obstacle, "^it does not build") and top:find("Dockerfile", "^(?:VOLUME|volume) ") then
    project.declared_databases = {} -- The database is an option, and the image can keep its data itself.
  elseif obstacle then
    project.compose_services = model.services
    project.notes:add(("Only the databases of %s are considered, because %s. To deploy it as it is, run: flotilla import "
      .. "compose"):format(project.compose_file, obstacle))
  else
    take_services(project, model, find_public_services(project, model, reach))
  end
end

local function follow(project, paths)
  local top = project.modules[1]
  local own_example = top.example
  project.compose_file, top.example = table.concat(paths, " and "), compose_files.read_example(top, paths[1])
  local model, reach = reader.read(top, paths)
  if not model then
    project.notes:add(("%s is not used, because %s. To deploy its services, run: flotilla import compose")
      :format(project.compose_file, reach))
  else
    take_services_or_databases(project, model, reach)
  end
  top.example = own_example
end

function compose.apply(project)
  local top = project.modules[1]
  local paths = choose_files(top)
  local other = #paths == 0 and not project.ignores_other_compose and compose_files.find_elsewhere(top)
  if other then
    follow(project, { other })
    project.ignores_other_compose = not project.follows_compose
    project:each(function() project.ignores_other_compose = true end, function(m) return m.declared and m.declared.problem end)
  elseif #paths > 0 then
    follow(project, paths)
  else
    for _, path in ipairs(top:list("{,docker/}{compose,docker-compose}*.{yaml,yml}")) do
      project.notes:add(("%s is not used. To deploy its services instead, run: flotilla import compose %s"):format(path, path))
    end
  end
end

return compose
