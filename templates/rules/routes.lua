-- Chooses the entry point, which gets the route, and the paths that stay private.
local data = require("data")
local keys = require("keys")
local places = require("places")
local re = require("re")
local records = require("records")
local Set = require("set")
local text = require("text")
local variables = require("variables")

local routes = {}

local SEGMENT = [[(/\w[\w.-]*)]]
local API_VARIABLE = "(?:VITE|REACT_APP|VUE_APP|NEXT_PUBLIC|PUBLIC)_[A-Z_]*(?:API|BACKEND|SERVER|BASE_URL)[A-Z_]*"
local LOCAL_ADDRESS = [[[ =|?]+["'`]?http://(?:localhost|127\.0\.0\.1):\d+]]

-- Returns a number that is lower for a more likely entry point, and the reason.
local function rank_name(m)
  local is_project = m.name == m.project.id
  if not is_project and m.is_front_end and re.has(m.name, "^(?:docs?|documentation|storybook)$") then
    return 9.5, "it is the only site"
  elseif not is_project
    and re.has(m.name, "(?:^|-)(?:admin|cms|backoffice|internal|debug|metrics|monitor(?:ing)?|prometheus|grafana|db|sql|kafka)(?:-|$)") then
    return 9, "no other service is more likely to be meant for visitors"
  elseif re.has(m.name, "(?:^|-)(?:gateway|proxy|nginx)$") then
    return 1, "its name is that of a gateway"
  elseif re.has(m.name, "(?:^|-)(?:front-?end|web|webapp|www|ui|client|site)$") then
    return 2, "its name is that of a front end"
  elseif m.is_front_end then
    return 3, "it is the only front end"
  elseif re.has(m.name, "(?:^|-)(?:api|app|server)$") then
    return m.name == "server" and m.go and not m.protocol and 4 or 5, "its name is that of the main server"
  elseif m.protocol then
    return 8, "it is the only server"
  elseif is_project then
    return 6, "it has the name of the project"
  end
  return 7, "it is the only HTTP server for visitors"
end

-- A sample comes last, and a server for development comes before only the internal ones. Among them, the name decides.
local function rank(m)
  if m.entry_rank then
    return m.entry_rank, m.entry_reason
  end
  local number, reason = rank_name(m)
  local word = m.name ~= m.project.id and re.match(m.name, "(?:^|-)(samples?|examples?|dev)(?:-|$)")
  if word then
    return (word == "dev" and number < 9 and 8.5 or 9.5) + number / 100, "no other service is more likely to be meant for visitors"
  end
  return number, reason
end

-- Returns the services that are equally likely to be the entry point.
function routes.find_entries(project)
  local best, entries = math.huge, {}
  project:each_service(function(m)
    if m.name == project.entry then
      best, entries, m.entry_reason = -1, { m }, "--entry names it"
    elseif not m.is_worker and not m.is_private then
      m.entry_rank, m.entry_reason = rank(m)
      if m.entry_rank < best then
        best, entries = m.entry_rank, {}
      end
      entries[#entries + 1] = m.entry_rank == best and m or nil
    end
  end)
  if project.entry and best >= 0 then
    records.stop('--entry: the project has no service "%s". Its services are: %s.', project.entry, text.list(project.names))
  end
  return entries
end

local function set_address(m, name, path)
  if m.project:public_host() then
    m:set_env(name, (re.has(name, "(?:" .. variables.HOST_NAMES .. "|HOST_NAME)$") and "" or "https://") .. m.project:public_host() .. path)
    m:why("It reads %s, which gets its public address.", name)
  else
    m:add_step('Set %s under "env" to the public address of %s', name, m.name)
  end
end

local function set_address_variables(m)
  for _, name in ipairs(m.address_variables) do
    set_address(m, name, m.address_paths[name] or "")
  end
end

-- Behind a further proxy, some programs would then believe an address that the visitor has chosen, so the user decides.
local function name_proxy_switch(m)
  local settings = data.flatten(m.env) .. data.flatten(m.image and m.image.env) .. data.flatten(m.example)
  for _, example in ipairs(m.examples) do
    settings = settings .. data.flatten(example.variables)
  end
  local name, value = re.match(settings, "^((?:[A-Z_]+_)?(?:TRUST_PROXY|BEHIND_(?:HTTPS_|REVERSE_)?PROXY))=(.*)")
  if re.has(value, "^[fF]alse$") then -- The first value is the one that takes effect.
    m:add_step('Unless another proxy is in front of the gateway, set %s to true under "env", so that %s recognizes HTTPS and the '
      .. "visitor's address", name, m.name)
  end
end

-- The application's own address is often a variable, whose default suits only development.
local function set_public_address(m)
  for name, slash in re.each(m.source, [[\b((?:SITE|APP|PUBLIC|ROOT|EXTERNAL)_URL|SITE_ROOT)["']?[]), |?]+(?:or |default=)?]]
    .. [=[["']http://(?:localhost|127\.0\.0\.1)(?::\d+)?(/?)["']]=]) do
    if not m.provided:has(name) then
      set_address(m, name, slash)
    end
  end
  set_address_variables(m)
  if m.django and m.image then
    for _, place in ipairs(places.find(m, [=[^ALLOWED_HOSTS *= *(\[[^]*(]*])]=])) do
      places.ask_to_replace(m, place, ('["%s", "localhost", "127.0.0.1"]'):format(m.project:public_host() or "*"))
    end
    -- The settings may read the variable through a function of their own.
    local names = Set.new():extend(m.named):add((re.match(m.settings, [=[\(["']((?:DJANGO_)?ALLOWED_HOSTS)["']]=])))
    for name in re.each(names:lines(), "^(?:DJANGO_)?ALLOWED_HOSTS$") do
      -- The image's HEALTHCHECK calls it at a local address.
      m:set_env(name, m.project:public_host() and m.project.host .. (m.image.has_probe and ",localhost,127.0.0.1" or "") or "*")
    end
    for name in re.each(m.named:lines(), "^(?:DJANGO_)?CSRF_TRUSTED_ORIGINS$") do
      set_address(m, name, "")
    end
  end
end

local function has_api_routes(project)
  for _, m in ipairs(project.modules) do
    if m.is_service and not (m.site or m.is_worker or m.is_private) and re.has(m.source, [=[["'`](?:GET |POST )?/?api[/"'`]]=]) then
      return true
    end
  end
  return false
end

-- A static site cannot pass on requests as its development server does, so those paths get a route to the API.
local function find_api_paths(m, config, scripts, texts)
  local paths = Set.new()
  -- A front end with a server may be the only caller of the back end, unless its pages get that address.
  if not m.site and (not re.has(scripts, API_VARIABLE) or m:find("{,src/}{app,pages,routes,server}/api/")) then
    return paths
  end
  local proxies = re.match(config, [[proxy *: *\{(\s*["']\^?/(?:.|\n)*)]])
  if proxies then
    for path in re.each(proxies, [[["']\^?]] .. SEGMENT .. [[[^"']*["'] *:]]) do
      paths:add(path)
    end
    return paths
  end
  local _, proxied = m:find("{,nginx/}{nginx,default}.conf", "location +" .. SEGMENT .. [[/? *\{[^}]*(?:\n[^}]*)*proxy_pass]])
  local path = re.has(data.text(m.package, "proxy"), "^http") and "/api" or proxied
    or re.match(texts, [[\b]] .. API_VARIABLE .. LOCAL_ADDRESS .. SEGMENT)
    or has_api_routes(m.project) and re.has(texts, [[[}"'`=\d]/api(?:[/"'`]|$)]]) and "/api"
  if not path then
    m:add_step('%s runs in the browser: give each service that it calls a "route"', m.name)
  end
  return paths:add(path or nil)
end

-- Returns the paths at which the pages of a front end call their API.
local function connect_front_end(m)
  local config, scripts = m.node and m.node.config, m:read_all("**/*.{js,jsx,ts,tsx,vue,svelte}")
  local texts = m:read_all(".env{.production,,.example,.sample,.development}") .. scripts
  local paths = find_api_paths(m, config, scripts, texts)
  if re.has(config, [[\b(?:rewrite|pathRewrite) *:]]) then
    m:add_step("The development server of %s rewrites paths, but the gateway passes them unchanged: serve the API at the "
      .. "paths that the pages call", m.name)
  end
  -- The address of the API is compiled into the site. Its value for development shows which path it includes.
  local name, path = re.match(texts, [[\b(]] .. API_VARIABLE .. ")" .. LOCAL_ADDRESS .. [[([\w/-]*)]])
  local address = name and (m.project.host and "https://" .. m.project.host or "") .. path
  local variable = re.match(scripts, [[\b]] .. API_VARIABLE)
  local fixed = re.match(scripts, [[^[^/]*[(=:] *["'`](http://localhost:\d+)]])
  if #paths > 0 and address and address ~= "" then
    m.build = m.build:map(function(command)
      return command:find(" run build$") and ("export %s=%s && %s"):format(name, address, command) or command
    end)
    m:why("It is built with %s=%s, the address of its API.", name, address)
  elseif variable then
    m:add_step('%s reads %s during its build: set that variable to the address of the API under "prepare"', m.name, variable)
  elseif fixed and not re.has(config, fixed) then
    m:add_step("%s names %s in %s, which a visitor's browser cannot reach: use a path without a host", m.name, fixed,
      m.dir .. (m:find("**/*.{js,jsx,ts,tsx,vue,svelte}", re.quote(fixed)) or "its code"))
  end
  return paths
end

-- Spring Cloud Gateway passes the paths of its routes to other services, and its discovery locator passes /NAME.
local function protect_services_behind(gateway)
  gateway.project:each(function(m)
    gateway.private_paths:add(m.is_private and "/" .. m.name or m.spring and "/" .. m.name .. "/actuator")
  end, function(m) return m.is_service and m ~= gateway end)
  gateway:why("It passes requests on, so its private paths include the private services and the Actuator of the other services.")
  -- The routes may be in Nacos, and usually have one segment.
  gateway.private_paths:add(re.has(gateway.libraries, "nacos.config") and "/*/actuator" or nil)
  local central = gateway:read_all(gateway.top .. "*/src/main/resources/{,*/}" .. gateway.name .. ".{properties,yml,yaml}",
    gateway.read_settings)
  for path in re.each(gateway.settings .. central, [[[pP]ath= *((?:/[\w-]+)+)/\*\*]]) do
    gateway.private_paths:add(path .. "/actuator")
  end
end

-- Returns the paths of the API, which may be none.
local function route_entry(m)
  local project = m.project
  if m.is_worker then
    records.stop("--entry: %s is a worker, which has no port for a route.", m.name)
  end
  local base_path = m.spring and not m.dockerfile and m.spring.base_path
  m.routes:add(base_path and (project.host or "") .. base_path .. "/*" or project.host or "/*")
  m.after:extend(m.callees) -- Its page is verified, which needs the services that it calls.
  if project:has_several_services() then
    m:why("It is the entry point and gets the route, because %s.", m.entry_reason)
  end
  if not m.site then
    set_public_address(m)
    name_proxy_switch(m)
  end
  if re.has(m.libraries, "starter.gateway|netflix.zuul") then
    protect_services_behind(m)
  end
  return m.is_front_end and project:has_several_services() and connect_front_end(m) or Set.new()
end

local function find_api(project)
  local back_ends = {}
  project:each_service(function(m)
    back_ends[#back_ends + 1] = #m.routes == 0 and not (m.is_worker or m.site or m.is_private or m.protocol) and m or nil
  end)
  for _, m in ipairs(back_ends) do
    if #back_ends == 1 or re.has(m.name, "^(?:api|back-?end|server)$") then
      return m
    end
  end
  return nil
end

-- The entry point may pass on requests under the public host or under the service's name.
local function configure_django_behind_entry(m)
  local public = m.project:public_host()
  for name in re.each(m.named:lines(), "^(?:DJANGO_)?(?:ALLOWED_HOSTS|CSRF_TRUSTED_ORIGINS)$") do
    m:set_env(name, name:find("HOSTS$") and "*" or public and "https://" .. public)
  end
end

-- `entry` may be nil.
function routes.apply(project, entry)
  local api_paths = entry and route_entry(entry) or {}
  local api = #api_paths > 0 and find_api(project)
  project:each(function(m)
    if m.is_private then
      m.reasons:add(m.is_private)
    elseif m == api then
      m.routes = api_paths:map(function(path) return (project.host or "") .. path .. "/*" end)
      m:why("The pages of %s call it at %s, so it gets a route for that.", entry.name, text.list(api_paths))
    else
      m:why("It has no route, so only the other services can call it.")
    end
  end, function(m) return m.is_service and #m.routes == 0 and not m.is_worker end)
  project:each(configure_django_behind_entry, function(m) return m.is_service and m.django and m.image and m ~= entry end)
  project:each(set_address_variables, function(m) return m.is_service and m.declared and m ~= entry end)
  -- Behind a proxy or a front end, the other services are public too.
  project:each(keys.warn_of_public_service, function(m) return m.is_service and not m.site and not m.is_worker end)
end

return routes
