-- Finds the environment variables that the code of any language reads, and gives them the values that the repository suggests.
local data = require("data")
local documents = require("documents")
local examples = require("examples")
local keys = require("keys")
local re = require("re")
local shell = require("shell")
local text = require("text")

local variables = {}

-- A variable whose name ends like this takes a host name without a scheme.
variables.HOST_NAMES = "DOMAIN|DOMAIN_NAME|SERVER_NAME|HOSTNAME"

local NAME = [[([A-Z][A-Z\d_]*)]]
-- These patterns capture the name and the rest of its line.
local READS = {
  [=[(?:[eE]nv(?:iron)?\w*(?:\.\w+)?|ENV\w*(?:\.fetch)?|env::var)[[(] *["']]=] .. NAME .. [=[["'](.*)]=],
  [=[\bconfig\(["']]=] .. NAME .. [=[["'](.*)]=],
  [[\b(?:process|Bun|meta)\.env\.]] .. NAME .. [[\b()]],
  [[\b(?:env|envconfig|mapstructure):"]] .. NAME .. "(.*)",
}
local HAS_DEFAULT = [=[^ *,|^[]) ]*(?:\|\||\?|or\b|\.unwrap_or|\.ok\(|\.orElse)|[dD]efault[:=]]=]
local FAILS_WITHOUT = [[^\) *\.(?:expect|unwrap)\(]]
local PLACEHOLDER = [[^$|[<>$]|your|xxx|change|example|\.\.\.|localhost|127\.0\.0\.1|0\.0\.0\.0|^(?:dev|development|local|debug)$]]
local EXAMPLE_HOST = [[(?:[\w-]+\.)*(?:example|(?:your|my)?-?domain|your-?(?:host|site)|your[_-][\w-]+)\.[a-z]+]]
local PLACEHOLDER_HOST = [[localhost|127\.0\.0\.1|0\.0\.0\.0|192\.168\.[\dx.]+|<[\w -]+>|your[\w-]+|]] .. EXAMPLE_HOST
-- The platform sets these, or their values in an example are meant for development.
local NOT_COPIED = "^(?:PORT|HOST|HOSTNAME|HOME|PATH|TZ|CI)$|(?:^|_)(?:ENV|DEBUG|INSECURE|DEV|TEST|UID|GID)(?:_|$)|^(?:COMPOSE|DOCKER)_"

local function record(m, name, rest)
  local default = re.match(rest, [=[^(?: *, *(?:default=)?|[]) ]*(?:\|\||\?\?|\?:|or) *|.*[dD]efault:)["'`]([^"'`]*)]=])
  m.named:add(name)
  m.defaults[name] = m.defaults[name] or default or re.has(rest, HAS_DEFAULT) and "" or nil
  m.required:add(m.language == "rust" and re.has(rest, FAILS_WITHOUT) and name or nil)
end

local function find_reads(m)
  -- A line may have several reads, so each gets a line of its own.
  local code = m.source .. m:read("prisma/schema.prisma")
  local source = re.replace(code, [[\b(?:process\.env|os\.(?:[gG]etenv|environ)|getenv)\b]], "\n%1")
  for _, pattern in ipairs(READS) do
    for name, rest in re.each(source, pattern) do
      record(m, name, rest)
    end
  end
  for name, rest in re.each(source, [[^process\.env\.]] .. NAME .. [[\b([^,].*)]]) do
    record(m, name, rest)
  end
  -- The schemas of convict and figue name a setting's variable beside its default.
  for default, name in re.each(m.source, [=[\bdefault: *(.*)\n[ \t]*env: *["']]=] .. NAME) do
    record(m, name, "," .. default)
  end
  for list in re.each(m.source, [[\{((?:[^{}]|\n)*)} *= *process\.env\b]]) do
    for name, default in re.each(list, [[\b]] .. NAME .. [[\b *(=?[^,]*)]]) do
      record(m, name, (default:gsub("^=", ",")))
    end
  end
  local go_test = [[(?:Getenv|LookupEnv)\("]] .. NAME .. [=["\).*\n[ \t]*if (?:!\w+|\w+ == "") \{\n(?:.*\n)?.*(?:Fatal|panic)]=]
  for name in re.each(m.go and m.source or nil, go_test) do
    m.required:add(name)
  end
end

-- A .env that Git does not ignore is the repository's own example. It could still be a developer's file, so only short
-- settings and the schemes of URLs are taken.
local function read_committed_file(m)
  local is_ignored = re.has(m:read_all("{,../}.gitignore"), [[^[*/]*\.env\*?$]])
  for name, value in data.entries(not is_ignored and shell.read_variables(m:read(".env"))) do
    local is_plain = not keys.is_confidential(name, value) and re.has(value, [[^(?:sqlite:///|file:)?[\w./-]{1,24}$]])
    local scheme = re.match(value, [[^[\w+:]+://]])
    data.put(m.example, name, m.example[name] or is_plain and value or scheme and scheme .. "localhost" or "")
    m.defaults[name] = m.defaults[name] or keys.is_confidential(name) and value ~= "" and "published" or nil
  end
end

function variables.apply(project)
  project:each(function(m)
    find_reads(m)
    read_committed_file(m)
    if #project.names == 1 and not m.image then -- A process reads the same variables as the documented image.
      m.examples = examples.read(m)
    elseif #project.names == 1 and not m.declared then
      examples.connect_databases(m)
    end
    examples.copy_local_stores(m)
    documents.apply(m)
  end, function(m) return m.is_service and not m.site and m.kind ~= "image" end)
end

-- The variables of a project such as "remark42" often lack its digits.
local function own_name(m)
  return (text.variable(m.project.id):gsub("(%a)(%d+)$", "%1(?:%2)?"))
end

local function own_prefix(m)
  return "^(?:" .. own_name(m) .. "_|(?:NEXT_)?PUBLIC_|APP_|CORE_)?"
end

-- True for a host name such as your.domain.here, or for a URL with such a host.
function variables.is_placeholder_host(value)
  return re.has(value:lower(), "^(?:https?://)?(?:" .. EXAMPLE_HOST .. [[)(?::\d+)?(?:/[!-~]*)?$]])
end

-- True if a variable stands for the project's public host name, and `value` only holds its place.
function variables.is_own_host(m, name, value)
  return re.has(name, own_prefix(m) .. "(?:" .. variables.HOST_NAMES .. ")$") and name ~= "HOSTNAME" -- That is the address to listen on.
    and not value:find("/")
    and (variables.is_placeholder_host(value) or name:find("DOMAIN") and re.has(value, [[^\.?(?:localhost|127\.0\.0\.1)(?::\d+)?$]]))
end

-- True if a variable stands for the application's own address, and `value` only holds its place. Without a value,
-- BASE_URL and ROOT_URL may be a path.
function variables.is_own_address(m, name, value)
  local prefix = own_prefix(m)
  local url = "(?:APP|SITE|(?:SERVICE_|SERVER_)?(?:PUBLIC|EXTERNAL)|NEXTAUTH|BETTER_AUTH|UI|WEBAPP)_?URL|ORIGIN"
  if value == "" then
    return re.has(name, prefix .. "(?:" .. url .. ")$|^" .. own_name(m) .. "_URL$")
  end
  return re.has(name, prefix .. "(?:" .. url .. "|(?:(?:SERVER_)?(?:BASE|ROOT)_?|SERVER_|CLIENT_|FRONTEND_)?URL|SITE_ROOT|HOST|"
    .. "PUBLIC_ADDR(?:ESS)?)$")
    and re.has(value:lower(), "^https?://(?:" .. PLACEHOLDER_HOST .. [[)(?::\d+)?(?:/|$)]])
    and not (name:find("SERVER_URL$") and value:find("127.0.0.1", 1, true)) -- One part of the image calls another.
end

-- A path that leads into a volume is meant for the image, even if the example has it only in a comment.
local function follow_paths_into_volumes(m)
  local lines = m.image and #m.volumes > 0 and m:read_all("{.env,env}{,.docker}.{example,sample}") or nil
  for name, value, path in re.each(lines, [[^[# ]*]] .. NAME .. [=[=["']?((?:sqlite3?:///|file:)?(/[\w./-]+))]=]) do
    local is_for_data = re.has(name, "DB|DATA|SQLITE|UPLOAD|MEDIA|STORAGE") and not (m.database and re.has(value, "sqlite|[.]db"))
    for dir in re.each(is_for_data and not m.image.env[name] and not m.needs:has("db") and m.volumes:lines() or nil, ":(/[^:]+)") do
      m:provide(name, text.starts_with(path .. "/", dir .. "/") and value or nil)
    end
  end
end

-- Gives the example's value to each variable for which the code has no default. A library may read the variables by
-- names that the code does not spell out, so all of them count if the program loads such a file.
function variables.follow_example(m)
  follow_paths_into_volumes(m)
  local loads_file = m.declared and m.declared.has_env_file or re.has(m.source, [[from_prefixed_env|\bviper\.]])
  for name, value in data.entries(m.example) do
    local is_needed = m.required:has(name) or not m.defaults[name] and (m.named:has(name) or loads_file)
    local is_usable = not re.has(name, NOT_COPIED) and not re.has(value:lower(), PLACEHOLDER) and not value:find("^secret:")
      and not keys.is_confidential(name, value) and not keys.is_foreign(name) and (m.image or not value:find("^/"))
      and not re.has(name, "(?:^|_)(?:HOST|PORT|URL|URI|DOMAIN|ADDR|ADDRESS|ORIGINS?)$") or re.has(value, "^(?:sqlite3?:///|file:)[^/]")
    local is_free = not m.provided:has(name) or name == "DATABASE_URL" and not m.database and not m.needs:has("db")
    if is_needed and is_usable and is_free and not (m.image and m.image.env[name]) then
      m:provide(name, value)
      m:why("The variables without a default get the values of the repository's example.")
    end
  end
end

return variables
