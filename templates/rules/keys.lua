-- Signing keys, passwords and development settings, which must not reach production as the repository has them.
local data = require("data")
local re = require("re")
local Set = require("set")
local text = require("text")

local keys = {}

-- A name with any other word, such as STRIPE or CLIENT, may be that of a key which another party has issued.
local OWN_WORDS = Set.new("ACCESS", "ADMIN", "APP", "AUTH", "BASE", "BETTER", "CONFIRM", "COOKIE", "CSRF", "DJANGO", "EMAIL", "FLASK",
  "FERNET", "FORGOT", "HASH", "JWT", "KEY", "MY", "NEXTAUTH", "PASSWORD", "PHRASE", "REFRESH", "RESET", "SALT", "SECRET", "SECURITY",
  "SERVER", "SESS", "SESSION", "SIGN", "SIGNING", "STRING", "SUPER", "SYMMETRIC", "TOKEN", "USER", "WTF")
local FOREIGN = "client|consumer|oauth|oidc|openid|webhook|[ck]aptcha|turnstile|api_?(?:key|secret)|aws|s3|minio|oss|cloudinary|"
  .. "google|github|facebook|twitter|stripe|paypal|razorpay|twilio|qiniu|wechat|smtp|mail_|ldap|sentry|clerk|supabase|otp|totp|mfa"

keys.KEY_NAME = "SECRET(?:_?(?:KEY|STRING|PHRASE|TOKEN))?(?:_BASE)?$|(?:JWT|SESSION|COOKIE|SIGN|SIGNING|SYMMETRIC|TOKEN|CSRF|HASH)_?KEY$|"
  .. "FERNET_KEY$|_SALT$"

-- Returns a pattern for the names with which the application's variables may begin: that of the project, and the
-- owner and the name of its Go module.
function keys.own_prefixes(m)
  local names = Set.new(text.variable(m.project.id), (text.variable(m.project.id):gsub("_", "")))
  for part in (m.go and m.go.import_path or ""):gmatch("/(%a%w%w%w+)") do
    names:add(part:upper())
  end
  return "(?:" .. table.concat(names, "|") .. ")"
end

-- A variable such as SESSION_KEY may also hold the name of an entry in a session or of a cookie.
keys.ENTRY_NAME = "^(?:.*_)?(?:SESSION|COOKIE|TOKEN|CSRF|HASH)_?KEY$"

-- True if the value of such a variable is an identifier whose words say what an entry holds, and do not suggest a key.
function keys.is_entry_name(variable, value)
  return re.has(variable, keys.ENTRY_NAME) and re.has(value, "^_?[A-Za-z]+(?:[_-][A-Za-z]+|[a-z][A-Z][a-z]+)+$")
    and re.has(value:lower(), "token|session|cookie|csrf|code|user|state") and not re.has(variable, "JWT|SIGNING")
    and not re.has(value:lower(), "secret|key|change|pass|random|signing")
end

-- True for a text that names another party, whose keys cannot be generated.
function keys.is_foreign(name)
  return re.has(name:lower(), "(?:^|[^a-z])(?:" .. FOREIGN .. ")|(?:client|consumer|captcha|api)_?(?:secret|id)")
end

-- True for a variable that only tests read. The project's own name may have such a word too.
function keys.is_for_tests(m, name)
  local rest = re.replace(name, re.quote(text.variable(m.project.id)), "")
  return re.has(rest, "(?:^|_)(?:(?:SMOKE|UNIT|PY)?TESTS?|TESTING|E2E)_") and not m.required:has(name)
end

-- True if only the application itself uses the value of this variable, so that any random value works. A key of which
-- the repository has a value is the application's own, unless its name says otherwise.
function keys.is_own_key(m, name)
  if keys.is_foreign(name) then
    return false
  elseif re.has(name, "^" .. keys.own_prefixes(m) .. "_?(?:SALT|SECRET|(?:SECRET|JWT|SESSION)_?(?:KEY|SECRET))$") then
    return true
  end
  local project, is_known = text.variable(m.project.id), true
  for word in name:gmatch("[^_]+") do
    local is_project = #word > 2 and project:gsub("_", ""):find(word, 1, true) or #word <= 3 and word:sub(1, 1) == project:sub(1, 1)
    is_known = is_known and (OWN_WORDS:has(word) or is_project)
  end
  -- Another party issues a secret together with an ID, such as IGDB_SECRET with IGDB_ID.
  local prefix = name:match("^(.+_)SECRET$")
  local has_id = prefix and (m.named:has(prefix .. "ID") or m.named:has(prefix .. "APP_ID"))
    or name:find("_SECRET_KEY$") and m.named:has((name:gsub("SECRET_KEY$", "ACCESS_KEY")))
  return re.has(name, keys.KEY_NAME) and not re.has(name, "^EMAIL_|SHARED_SECRET$|^ADMIN_SECRET")
    and (is_known or re.has(name, "JWT|SESSION|COOKIE|CSRF") or re.has(m.defaults[name], ".") and not has_id)
end

-- True for a variable with which a person signs in to the application. Without one, the login is often open, or has a
-- password that is in the repository. A short prefix such as PS_ abbreviates the project's name.
function keys.is_login_password(m, name)
  local prefix = ("(?:%s_|%s[A-Z]{1,2}_|APP_)?"):format(text.variable(m.project.id), m.project.id:sub(1, 1):upper())
  return re.has(name, "^" .. prefix .. "(?:ADMIN_(?:KEY|PASS|PASSWORD)|SHARED_SECRET)$") or name == "DJANGO_ADMIN_PASSWORD"
    or name == text.variable(m.project.id) .. "_PIN"
    or re.has(m.defaults[name], ".") and re.has(name, "^" .. prefix .. "(?:(?:AUTH_|LOGIN_|SITE_)?PASSWORD|ADMIN_(?:SECRET|TOKEN))$")
      and not m.database
end

function keys.is_confidential(name, value)
  local is_named = re.has(name:upper(), "(?:(?:^|_)PASS|PASSWORD|PASSWD|PASSCODE|PASSPHRASE|PWD|SECRET|TOKEN|KEY|SALT|CREDENTIALS?)(?:_|$)")
    and not re.has(name:upper(), "(?:SORT|CACHE|PARTITION|PRIMARY|ROUTING|PUBLIC)_KEY")
    and not re.has(name:upper(), "_(?:FILE|PATH|DIR|URL|(?:DIR)?NAME|HEADER|TTL|TIMEOUT|LENGTH|MINUTES|SECONDS|DAYS|IN|DURATION|ENABLED)$")
    and not re.has(name:upper(), "_(?:EXPIR[A-Z]*|LIFETIME|TIME|AGE|HOURS|ALGORITHM|ROUNDS|SIZE|PREFIX)$")
  local is_pin = re.has(name:upper(), "(?:^|_)PIN(?:_?CODE)?$") and not re.has(value, [[^\d\d?$]]) -- not that of a circuit board
  return (is_named or is_pin) and not re.has((value or ""):lower(), "^(?:true|false|yes|no|0|1)$")
    or re.has((value or ""):lower(), "://[^/@]*:[^/@]*@|(?:password|pwd)=")
end

function keys.generate(m, name)
  -- The services of a Compose file may verify each other's signatures.
  local secret = (m.declared and m.project.id or m.owner) .. "/" .. text.name(name)
  -- A cipher takes exactly 32 bytes, and a generated secret has 64.
  local recipe = name == "APP_KEY" and "echo base64:$(openssl rand -base64 32)" or name:find("SYMMETRIC") and "openssl rand -hex 16"
    or name:find("FERNET") and "openssl rand -base64 32 | tr +/ -_"
  if recipe and not m.env[name] then
    m:provide(name, "secret:" .. secret)
    m.project.steps:add(("Create the key %s: %s | flotilla secret set %s"):format(name, recipe, secret))
  elseif not m.env[name] then
    m.secrets:add(secret)
    -- Java's libraries for tokens decode a key as Base64, and reject one of less than 64 bytes for HS512.
    m:provide(name, m.java and re.has(m.source, "HS512") and ("${secret:%s}"):format(secret):rep(2) or "secret:" .. secret)
    m:why("It reads %s, which gets a generated secret.", name)
  end
end

-- Returns the name of the secret in which the user stores the value.
function keys.ask_for(m, name)
  local secret = m.project.id .. "/" .. text.name(name)
  m:add_step("Set the required variable %s: flotilla secret set %s", name, secret)
  return secret
end

function keys.demand(m, name)
  m:provide(name, "secret:" .. keys.ask_for(m, name))
end

-- A variable overrides any property of Spring, so a key with a literal value is replaced too.
local function list_spring_keys(m, names)
  for property, value in re.each(m.settings, "^([^=]*)=(.+)") do
    local variable = re.match(value, [[^\$\{([A-Z][A-Z\d_]*)[:}].*]])
    local name = property:upper():gsub("%-", ""):gsub("%.", "_")
    local is_key = re.has(property:lower(), "(?:jwt|token|remember-?me|session|signing).*[.-]?key$|secret(?:[._-]?key)?$")
      and not re.has(property:lower(), "public|private|header|base64") and not keys.is_foreign(property)
    if variable and (is_key or keys.is_own_key(m, variable)) then
      names:add(variable)
    elseif is_key and not value:find("^%$") and re.has(property, [[^[\w.-]+$]]) and not keys.is_entry_name(name, value) then
      names:add(name)
    end
  end
end

function keys.replace_own_keys(m)
  local candidates, names = Set.new(), Set.new():extend(m.own_keys)
  for name in re.each(m.source, [[(?:\benv\.|\.get(?:OrThrow)?(?:<\w+>)?\(["'])([A-Z][A-Z\d_]*)\b]]) do
    candidates:add(name)
  end
  for name in re.each(m.image and m.image.text, [[^ENV +([A-Z][A-Z\d_]*)]]) do
    candidates:add(name)
  end
  for name in re.each(m.image and m:read_all("{,docker/}{start,entrypoint,docker-entrypoint}*.sh"), [[\$\{?([A-Z][A-Z\d_]*)]]) do
    candidates:add(keys.is_login_password(m, name) and name or nil)
  end
  candidates:extend(m.named):extend(m.required):extend(data.keys(m.example)):extend(m.mentioned):extend(m.suspected)
  for _, name in ipairs(candidates:extend(data.keys(m.examples[1] and m.examples[1].variables))) do
    -- Without a value by default, such a key turns on a check of tokens that another system issues.
    local is_switch = name:find("^AUTH_") and not m.required:has(name) and re.has(m.source, name .. [=[["'], *(?:""|'')\)]=])
    names:add(keys.is_own_key(m, name) and not is_switch and not keys.is_for_tests(m, name) and not m.provided:has(name) and name or nil)
    local is_turned_off = name:find("ADMIN") and data.get(m.declared and m.declared.variables, name) == ""
    m.required:add(m.kind ~= "image" and not is_turned_off and keys.is_login_password(m, name) and name or nil)
    -- A cipher needs a key of a certain form, so the user replaces a published default.
    local is_published = re.has(name, "(?:^|_)(?:ENC|ENCRYPT|ENCRYPTION|CIPHER|AES)_?KEY$") and re.has(m.defaults[name], ".")
    m.required:add(is_published and not keys.is_foreign(name) and not keys.is_for_tests(m, name) and name or nil)
  end
  -- The documentation's example has a published value for the application's only login.
  for name in data.entries(m.examples[1] and m.examples[1].variables) do
    m.required:add(re.match(name, "^(?:" .. text.variable(m.project.id) .. "_)?(?:USERNAME|PASSWORD)$"))
  end
  -- A password with the project's name is its only login. Without one, nobody can sign in, or everybody.
  local account = "_(?:(?:SYSTEM_|SUPER_?)?(?:USER|ADMIN)_)?"
  for prefix in re.each(candidates:lines(), "^(" .. text.variable(m.project.id) .. account .. ")PASSWORD$") do
    for _, name in ipairs(m.kind ~= "image" and { prefix .. "USERNAME", prefix .. "EMAIL", prefix .. "PASSWORD" } or {}) do
      m.required:add(candidates:has(name) and not re.has(name:find("PASSWORD$") and "" or m.defaults[name], ".") and name or nil)
    end
  end
  if m.spring then
    list_spring_keys(m, names)
  end
  for _, name in ipairs(names) do
    keys.generate(m, name)
  end
end

local function find_development_setting(m)
  local profile = not m.env.SPRING_PROFILES_ACTIVE
    and re.match(m.settings, [[^spring\.profiles\.active=(?:.*\b)?(?:dev|development|local|test)\b.*]])
  if profile or not m.image then
    return profile or nil
  end
  local copies_example = re.has(m.image.text, [[(?:example|sample)[^ ]* +(?:\./)?\.env\b]])
  for _, name in ipairs({ "NODE_ENV", "RAILS_ENV", "APP_ENV", "FLASK_ENV", "ENVIRONMENT", "ASPNETCORE_ENVIRONMENT", "FLASK_DEBUG",
    "DEBUG" }) do
    local value = m.env[name] or m.image.env[name] or copies_example and m.example[name] or ""
    if re.has(value:lower(), "^(?:dev|development|local|1|true)$") then
      return name .. "=" .. value
    end
  end
  return m.django and re.match(m.settings, "^DEBUG *= *True") or re.match(m.image.command, keys.DEVELOPMENT_COMMAND)
end

keys.DEVELOPMENT_COMMAND = [[\b(?:runserver|nodemon|(?:start:|run |yarn |pnpm |next |fastapi |bin/)dev|flask (?:-.* )?run|artisan serve|]]
  .. [[dotnet watch|cargo watch|spring-boot:run|bootRun)\b|--reload\b|[./_-]dev\.sh\b]]

-- Only keep-image.sh gives Apache a rule for the files that the program writes.
local function name_served_volumes(m)
  if not m.image or m.helpers:has("keep") or not re.has(m.image.base, "php:.*apache") or re.has(m.image.text, "DOCUMENT_ROOT") then
    return
  end
  for dir in re.each(m.volumes:lines(), [[:/var/www/html/([\w./-]+)$]]) do
    if not m:find("{public,web}/index.php") and not re.has(dir, "upload|media|image")
      and not m:find(dir .. "/.htaccess", "[dD]eny from all|all denied") then
      m:add_step('Apache may serve the files in %s to anyone: if they are private, add %s/.htaccess with "Require all denied"', dir, dir)
    end
  end
end

-- Names what is left in the code of a server.
function keys.warn_of_public_service(m)
  local setting = find_development_setting(m)
  name_served_volumes(m)
  local readme = #m.routes > 0 and m:find("{README,readme}{.md,.rst,}",
    [=[[Dd]efault (?:admin |user |username(?:/| and ))?(?:credentials|password|login)|\badmin`? ?[/:] ?`?admin|[Pp]assword[*:` ]+admin]=])
  local is_in_code = #m.routes > 0
    and re.has(m.source, [=[(?:[hH]ash(?:Sync|pw|_?[pP]assword)?|set_password|\.encode)\(b?["'](?:admin|password|changeme)\d*["']]=])
    or #m.routes > 0 and not m.database and re.has(m.source, [=[^\$?(?:admin_?|ADMIN_)?(?:password|PASSWORD) *= *["'][^"']+["']]=])
  local dump = #m.routes > 0 and m:find("{,*/,*/*/}*.sql", [=[^(?:INSERT|insert) .*(?:[uU]ser|admin).*['"]admin['"]]=])
  if m.has_installer and #m.routes > 0 then
    m.project.late_steps:add(("If %s has an installer, any visitor can use it: open the site and complete it right after the "
      .. "deployment"):format(m.name))
  end
  if readme or dump or is_in_code then
    m:add_step("%s names a default login, with which anyone could sign in to %s: change it before others find the site",
      readme or dump or "The code", m.name)
  end
  if re.has((m.release or "") .. " " .. (m.command or ""), [[\b(?:db:)?seed\b]]) then
    m:add_step("%s seeds its database: if that creates accounts, change their passwords before others find the site", m.name)
  end
  for instruction, name, value in re.each(m.image and m.image.text, [[^(ARG|ENV) +([A-Z][A-Z\d_]*)[= ]["']?([^$"' ]+)]]) do
    if keys.is_confidential(name, m.image.variables[name] or value) and not m.env[name] and not re.has(name, "GPG|PGP|DUMMY") then
      m:add_step('%s sets %s to a value that anyone with the repository knows: give it another under "%s"', m.dockerfile, name,
        instruction == "ARG" and "build.args" or "env")
    end
  end
  if setting then
    m:add_step('%s would be public with the development setting "%s": change that before you deploy', m.name, setting)
  end
end

return keys
