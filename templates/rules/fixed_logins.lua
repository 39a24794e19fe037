-- Finds where a server's code or settings have the address or the login of a database, and tells the user what to write.
--
-- The argument `server` has a "title", "host", "port" and "secret", a "user" unless the login is only a password or a URL,
-- a pattern for its "schemes", the "variable" for a whole address, a function "address" that returns that address in the
-- form of some code, and "is_connected" if the code already reads a variable that leads to the server.
local places = require("places")
local re = require("re")
local text = require("text")

local fixed_logins = {}

local HOST_NAME = [[(?:[hH]ost(?:name)?|HOST(?:NAME)?|[sS]erver(?:name)?|SERVER|Addr|Redis|MongoClient|mysqli(?:_connect)?)]]
local ASSIGNS = [=[["']?]? *(?:=>|:=|[=:(,]) *]=]

-- Only the user can write the password into a file that reads no variable.
local function choose_password(m, server)
  m:add_step("Create the password of %s, and note it: openssl rand -hex 24 | tee /dev/stderr | flotilla secret set %s", server.title,
    server.secret)
end

local function ask_for_address(m, server, place)
  local address = server.address(place.code)
  if place.expression then
    m:provide(server.variable, address)
    places.ask_to_replace(m, place, places.read_variable(place, server.variable),
      re.has(place.line, [[Sprintf\(]]) and ", in place of the whole call of Sprintf"
      or address:find("^jdbc:") and ", and remove any separate user and password" or nil)
    return
  end
  choose_password(m, server)
  address = address:gsub("%${[^}]*login_suffix}", ""):gsub("%${secret:[^}]*}", "PASSWORD")
  places.ask_to_replace(m, place, place.code:find("^[\"'`]") and '"' .. address .. '"' or address,
    ", where PASSWORD is that password. Do not publish it")
end

local function ask_for_settings(m, server, place)
  local prefix = text.variable(server.host)
  local password, user = "the new one, which you must not publish", '"app"'
  if place.expression then
    password = places.read_variable(place, prefix .. "_PASSWORD")
    m:provide(prefix .. "_PASSWORD", "secret:" .. server.secret)
  else
    choose_password(m, server)
  end
  if place.expression and server.user and server.user ~= "app" then
    m:provide("DB_USER", server.user)
    user = places.read_variable(place, "DB_USER")
  end
  m:add_step('In %s, set the host of %s to "%s", any port to %s, %sand the password to %s%s', place.name, server.title, server.host,
    server.port, server.user and ('the database to "app", the user to %s, '):format(user) or "", password,
    password:find("^os%.") and '. The file must import "os"' or "")
end

-- A literal beside a read of a variable is only its default.
local function find_addresses(m, server)
  local start = server.schemes .. "://"
  if server.user then
    start = ("(?:%s|%s)"):format(start, (m.go and [=[[\w:%]+@(?:tcp\(|\(|/)|]=] or "") .. [[(?:\w+=[^ "'`]* +)*(?:dbname|sslmode)=]])
  end
  local found = {}
  for _, place in ipairs(places.find(m, "(" .. places.literal(start .. [=[[^"'`]]=]) .. [[|\b]] .. server.schemes .. [[://[^ "'`]+$)]])) do
    local is_default = server.is_connected and (re.has(place.nearby, places.READS_VARIABLE) or not place.is_code or place.extension ~= "js")
    local is_template = re.has(place.code, [[%[sdv]|\{]]) and (server.is_connected or not place.expression or place.extension == "go")
      or place.extension == "py" and re.has(place.code, [[^["'].*\{]]) and not place.line:find(".format(", 1, true)
    local is_in_message = re.has(place.line, [["\w+ \w+ [^"]*]] .. re.quote(place.code) .. [[[^"]*"]]) and place.code:find("^'")
    found[#found + 1] = not is_default and not is_template and not is_in_message and place or nil
  end
  return found
end

local function find_hosts(m, server)
  local context = server.user and "[pP]ass|PASS|[pP]wd|root|Pool" or server.host == "redis" and "[rR]edis|REDIS" or "[mM]ongo|MONGO"
  local value = [[(?:["']?]] .. places.LOCAL .. [[\b|["'](?:db|database|mysql|mariadb|postgres|[\w.-]+\.(?:com|net|io))["':])]]
  local found = {}
  for _, place in ipairs(places.find(m, HOST_NAME .. ASSIGNS .. value .. [=[|^[ \t]*["']]=] .. places.LOCAL .. "[\"'],|mysql:.*host=\\w",
    context)) do
    local is_other = re.has(place.line:lower(), "mail|smtp|ldap|ftp|proxy" .. (server.user and "|redis|mongo" or ""))
      or server.user and not re.has(place.nearby:lower() .. place.path, "db|database|sql|pool|postgres|pdo")
    found[#found + 1] = not is_other and place or nil
  end
  return found
end

-- The servers of "flotilla add" have no certificate. Their connections do not leave the cluster's network.
local function ask_to_drop_tls(m)
  for _, place in ipairs(places.find(m, [[\b(ssl *: *(?:true|\{.*|.*production.*)|sslmode *= *["']?require["']?)]],
    "[pP]ool|[cC]onnect|dialect")) do
    m:add_step("In %s, remove the option that requires TLS (%s), which the database does not offer", place.name, text.trim(place.code))
  end
end

function fixed_logins.ask(m, server)
  local addresses = find_addresses(m, server)
  local hosts = #addresses == 0 and not server.is_connected and find_hosts(m, server) or {}
  for _, place in ipairs(addresses) do
    ask_for_address(m, server, place)
  end
  for _, place in ipairs(hosts) do
    if server.host == "mongo" and place.expression then
      m:provide(server.variable, server.address(""))
      m:add_step("In %s, connect with only the address %s", place.name, places.read_variable(place, server.variable))
    elseif server.host ~= "mongo" then
      ask_for_settings(m, server, place)
    end
  end
  if #addresses + #hosts == 0 and not server.is_connected and server.host ~= "redis" or server.host == "mongo" and #hosts > 0
    and not m.env[server.variable] then
    m:provide(server.variable, server.address(""))
    m:add_step("In the code or the settings of %s, connect to %s with the address in the variable %s", m.name, server.title,
      server.variable)
  end
  if server.host == "db" then
    ask_to_drop_tls(m)
    for _, place in ipairs(places.find(m, [=[["'`](?:CREATE DATABASE|USE) [\w` ]*\w`?;?["'`]]=])) do
      m:add_step('In %s, remove the statement %s, and connect to the database "app"', place.name, place.code)
    end
  end
end

return fixed_logins
