-- Reads what the documentation and the comments of a repository say of its environment variables.
local data = require("data")
local host = require("host")
local keys = require("keys")
local re = require("re")
local Set = require("set")
local text = require("text")

local documents = {}

local FILES = "{{README,Readme,readme}.md,INSTALL.md,DOCKER.md,CONFIG*.md,{.env,env,*.env}{.,-,_}{example,sample,template,dist},"
  .. "{example,sample}.env,{compose,docker-compose}{,.example,.prod}.{yaml,yml},"
  .. "{docs,doc}/{,*/}{[iI]nstall*,[dD]ocker*,[sS]elf*[hH]ost*,[dD]eploy*,[cC]onfig*,[eE]nv*}.md}"
local NAME = [[([A-Z][A-Z\d]*_[A-Z\d_]*)]]
local RECIPE = [[\bopenssl rand -(?:hex|base64) \d{2,3}\b]]
local CIPHER_KEY = "(?:^|_)(?:ENC|CRYPT|CRYPTO|ENCRYPT|ENCRYPTION|HMAC)_?(?:KEY|SECRET)$"
local FIRST_USER = "(?:DEFAULT|INIT|INITIAL|FIRST|BOOTSTRAP)_?(?:ADMIN|USER|SUPERUSER)(?:_USER)?_"

local CONDITION = [[\b(?:if|when|unless|only|optional|for|to|with|not|no|default|defaults)\b]]

local sources = {} -- by the directory of each module

-- The commands of Python and Node.js that create a key are replaced with the same command of OpenSSL.
local function read(m)
  sources[m.dir] = sources[m.dir] or re.replace(m:read_all(FILES) .. (not m.is_top and m:read_all(m.top .. FILES) or ""),
    [[\b(?:secrets\.token_hex\((\d+)\)|randomBytes\((\d+)\)\.toString\(.hex)]], "openssl rand -hex %1%2 ")
  return sources[m.dir]
end

-- True for a name that begins with that of the project or of its Go module. A library may read it without any trace in the code.
local function is_own(m, name)
  local first = name:match("^[^_]*")
  return #first > 2 and re.has(text.variable(m.project.id .. "/" .. (m.go and m.go.import_path or "")), "(?:^|/)" .. first)
end

-- Returns the command that the documentation gives for a key, in the line of its variable or in the comments above.
local function find_recipe(source, name)
  local word = [[\b]] .. re.quote(name) .. [[\b]]
  return re.match(source, word .. "(?:[^A-Z]|[A-Z][a-z])*(" .. RECIPE .. ")")
    or re.match(source, "^[ \t]*#[^=]*(" .. RECIPE .. [[).*\n(?:[ \t]*#[^=]*\n){0,8}[-# \t]*]] .. word)
end

-- Without a command, an example may still show the length that a cipher needs. Most programs take 64 hexadecimal digits.
local function guess_recipe(m, source, name)
  local lines = re.match(source, [[^(?:[ \t]*#[^=]*\n){0,8}.*\b]] .. re.quote(name) .. [[\b *[=:].*]])
  local value = re.match(lines, name .. [=[ *[=:] *["']?([^"' ]*)]=]) or ""
  local is_short = #value == 32 or re.has((lines or ""):lower(), "32[ _-]?(?:char|bytes?[ _-]long)")
    and not re.has(lines:lower(), "least|min|64")
  is_short = is_short or re.has(m.source, [=[Buffer\.from\(process\.env\.]=] .. re.quote(name) .. [[\)]])
  return (#value == 44 and value:find("=$") or re.has((lines or ""):lower(), "base64|fernet")) and "openssl rand -base64 32"
    or is_short and "openssl rand -hex 16" or "openssl rand -hex 32"
end

-- Returns true if the documentation says how to create the key `name`, which then gets such a value.
function documents.create_key(m, name)
  local recipe = re.has(name, "(?:KEY|SECRET|SALT|PEPPER|PASS_?JWT|JWT_?PASS)$") and not keys.is_foreign(name)
    and not keys.is_login_password(m, name) and not m.env[name] and not m.framework
    and (find_recipe(read(m), name) or re.has(name, CIPHER_KEY) and guess_recipe(m, read(m), name))
  if recipe == "openssl rand -hex 32" then
    keys.generate(m, name)
  elseif recipe then
    local secret = m.project.id .. "/" .. text.name(name)
    m:provide(name, "secret:" .. secret)
    m.project.steps:add(("Create the key %s: %s | flotilla secret set %s"):format(name, recipe, secret))
  end
  return recipe and true or false
end

-- Returns what the comments of .env.example say of each variable that it sets, in lower case: the comment in its line,
-- or else the one directly above it.
local function read_comments(m)
  local comments, above, path = data.new_map(), "", m:find("{.env,env}.{example,sample,template,dist}")
  for line in (path and host.read(m.dir .. path) .. "\n" or ""):gmatch("([^\n]*)\n") do
    local name, rest = line:match("^(%u[%u%d_]*)=(.*)")
    if name then
      data.put(comments, name, (rest:match("%s#(.*)") or above):lower())
    end
    local is_shared = name and re.has(above:lower(), [[\b(?:both|each of)\b|^[-#= ]*required[-#=: ]*$]])
    above = is_shared and above or line:find("^#") and not line:find("^[# ]*%u[%u%d_]*=") and above .. " " .. line:sub(2, 500) or ""
  end
  return comments
end

-- True if a sentence of a comment calls its variable required, without any condition.
local function says_required(comment)
  local sentence = re.match(comment:gsub("%c", " "), [[[^.]*\b(?:required|mandatory)\b[^.]*]])
  return sentence and not re.has(sentence, CONDITION) and not comment:find("optional")
end

local function follow_comments(m)
  for name, comment in data.entries(read_comments(m)) do
    local has_no_value = m.example[name] == "" or keys.is_confidential(name)
    m.required:add(says_required(comment) and has_no_value and m.named:has(name) and not m.defaults[name] and not keys.is_foreign(name)
      and name or nil)
  end
end

-- The code may check a variable only in the feature that needs it. That is so if the example calls the variable optional.
local function drop_optional(m)
  local comments = read_comments(m)
  m.required = m.required:map(function(name)
    local is_optional = re.has(comments[name], [[^[ (]*optional\b|\(optional\)]])
    if is_optional and re.has(m.source, [[^[ \t]+if *\(!process\.env\.]] .. name .. [[\) *\{?\s*throw]]) then
      m.mentioned:add(name)
      return nil
    end
    return name
  end)
end

-- An example is for plain HTTP, whereas the route has HTTPS. A switch that lets the program serve TLS itself stays off.
function documents.follow_https(m)
  for name, value in data.entries(m.project:public_host() and m.env) do
    if value:lower() == "false" and re.has(name, "(?:^|_)(?:PROD|PRODUCTION|COOKIES?_SECURE|SECURE_COOKIES?)$") then
      local line = re.match(read(m), [[^.*\b]] .. re.quote(name) .. [[\b.*(?:HTTPS|https\b[^:]).*]])
      local lines = (read_comments(m)[name] or "") .. "\n" .. (line or "")
      -- A program that does not trust the gateway would set no secure cookie at all.
      if re.has(lines:lower(), "true.*https|https.*true") and not re.has(m.source, "TRUST_PROXY|BEHIND_[A-Z_]*PROXY") then
        m.env[name] = value == "False" and "True" or "true"
        m:why("The documentation says to turn on %s for HTTPS.", name)
      else
        m:add_step('%s of %s is false, as in the repository\'s example: check whether a site with HTTPS needs true', name, m.name)
      end
    end
  end
end

-- Returns the variables that the README's first table of variables calls required. Later tables are for optional features.
local function list_required(readme)
  local header, rows = re.match(readme, [[^(\|.*)\n\|[-:| ]*\n(\|[ `*]*[A-Z][A-Z\d_]+[A-Z\d_, `*]*\|.*\n(?:\|.*\n)*)]])
  local before = header and re.match(header:lower(), [[^(.*)\|[ *]*(?:required|mandatory)[ *?]*(?:\||$)]])
  local column = before and "^" .. ([[\|[^|]*]]):rep(select(2, before:gsub("|", "")))
    .. [[\|[ *`]*(?:yes|true|✅|✓|✔️?|required)[ *`]*(?:\||$)]]
  local names = Set.new()
  for row in (rows or ""):gmatch("[^\n]+") do
    local is_required = re.has(row:lower(), column or [=[[(*|] *required\.? *[)*|]|\| *required(?:[.:,]| secret| key)]=])
      and not re.has(row:lower(), [[\b(?:if|when|unless|only|optional)\b]])
    for name in re.each(is_required and re.match(row, [[^\|([A-Z\d_, `*]*)]]) or nil, NAME) do
      names:add(name)
    end
  end
  return names
end

-- Without these variables, which are often only comments, nobody can sign in, or the password is that of the repository.
local function require_first_login(m, source)
  local prefix = re.match(source, [[^[-#| \t`]*((?:[A-Z]+_)?]] .. FIRST_USER .. [[)PASS(?:WORD)?\b]])
  if prefix and (re.has(m.source .. m.settings, prefix .. "PASS") or is_own(m, prefix)) then
    for name in re.each(source, [[^[-#| \t`]*(]] .. prefix .. [[(?:EMAIL|USERNAME|NAME|PASS|PASSWORD))\b]]) do
      m.required:add(name)
    end
  end
end

-- Returns the variables for which a document or a workflow has an address, with that address.
function documents.list_addresses(m)
  local found = {}
  local pattern = [[\b([A-Z][A-Z\d_]*(?:URL|ORIGIN))\b(?:["`]? *[=:] *["'`]?|[` ]*\|.*[ `|])(https?://[\w.<>:-]+)]]
  for name, value in re.each(read(m) .. m:read_all(".github/workflows/*.{yml,yaml}"), pattern) do
    found[#found + 1] = { name = name, value = value }
  end
  return found
end

-- Finds the variables for which a table has the cell "memory". Returns those "defaults", and the "alternatives" in files that
-- their rows name.
function documents.list_volatile_defaults(m)
  local found = { defaults = {}, alternatives = {} }
  for row in re.each(read(m), [[^\|(?:.*\|)?[ `"']*memory[ `"']*\|.*]]) do
    local name = re.match(row, NAME)
    if name and m.source:find(name, 1, true) then
      found.defaults[name], found.alternatives[name] = "memory", re.match(row, [=[[(/,`"'] ?(sqlite|file|fs|disk)[)/,`"']]=])
    end
  end
  return found
end

-- A plain password does not work where the documentation has a hash.
function documents.name_hashes(m)
  for name, before in re.each(read(m), [[\b]] .. NAME .. [=[ *[=:] *["']?(\w+:)?\$+2[aby]\$+\d\d\$]=]) do
    if re.has(m.env[name], "^secret:") then
      m:add_step("%s requires a bcrypt hash in place of the password. To create its value, run: htpasswd -nBC 10 %s", name,
        before ~= "" and "USER" or "user | cut -d: -f2")
    end
  end
end

function documents.apply(m)
  local source, readme = read(m), m:read_all(m.top .. "{README,Readme,readme}.md"):gsub("\u{a0}", " ")
  drop_optional(m)
  for _, name in ipairs(not m.process and list_required(readme) or {}) do
    local is_read = m.named:has(name) or is_own(m, name) or m.source:find(name, 1, true)
    m.required:add(is_read and not keys.is_foreign(name) and not re.has(m.defaults[name], ".") and name or nil)
  end
  if not m.process then
    require_first_login(m, source)
    follow_comments(m)
  end
  -- A cipher accepts only a key of the right form, whereas any text can be a signing key.
  local names = Set.new():extend(data.keys(m.examples[1] and m.examples[1].variables)):extend(m.required):extend(data.keys(m.example))
  for name in re.each(source, [[\b([A-Z][A-Z\d_]{5,})[^A-Z]*]] .. RECIPE) do
    names:add((m.named:has(name) or m.source:find(name, 1, true)) and name or nil)
  end
  for _, name in ipairs(names) do
    if not keys.is_own_key(m, name) then
      documents.create_key(m, name)
    end
  end
end

return documents
