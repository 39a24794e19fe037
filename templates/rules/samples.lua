-- Reads the sample of a configuration file that the repository lacks, such as config.example.toml.
local databases = require("databases")
local keys = require("keys")
local re = require("re")
local text = require("text")
local variables = require("variables")

local samples = {}

local MARK = [[[._-](?:sample|example|dist|default|template)(\.\w+)?$]]
local SETTINGS = [[(?:conf|settings|database)(?:[^/]*|ig/[^/]+)\.(?:php|json|js|py|toml|ya?ml|ini|cfg|conf)$]]
local DATA_SETTING = [=[^[ \t"']*\w*(?:data|storage|db|upload)\w*["']? *[=:] *["']?(?:sqlite3?:///)?((?:/[a-z\d_.-]+)+)/?["',]*$]=]

local SETTING = [=[^[ \t"'$]*([A-Za-z][\w.-]*)["']? *(?:=>|[=:]) *["']?([^"' ,;]*)]=]
local ADDRESS_KEY = "^(?:(?:APP|BASE|EXTERNAL|PUBLIC|ROOT|SITE)_?(?:UR[LI]|ADDRESS)|DOMAIN|ORIGIN)$"

local copies = {} -- the sample that a module's user is told to copy, and the path of that copy

-- Returns the paths of the first sample for which `is_wanted` holds, and of the missing file.
function samples.find(m, is_wanted)
  for _, sample in ipairs(m:list("**/{*{sample,example,dist,default,template}{,.*},{sample,example}[._-]*}")) do
    local missing = re.replace(re.replace(sample, MARK, "%1"), "(^|/)(?:sample|example)[._-]([^/]*)$", "%1%2")
    if re.has(missing, SETTINGS) and not missing:find("[jt]sconfig") and text.is_safe_word(sample) and not m:find(missing)
      and is_wanted(sample, missing) then
      return sample, missing
    end
  end
  return nil
end

-- Git ignores the file that each installation writes for itself.
local function is_expected(m, missing)
  local name = re.quote(missing:match("[^/]*$"))
  local module = missing:match("([%w_]+)%.py$") or missing:match("([%w_]+)%.js$")
  return re.has(m:read(".gitignore"), "(?:^|/)" .. name .. "$") and (re.has(m.source, [=[["'`/]]=] .. name .. [=[["'`]]=])
    or module and re.has(m.source, [[\b(?:import|from|require)\b.*\b]] .. module .. [[\b]]))
end

local function describe(m)
  local sample, missing = samples.find(m, function(_, path) return is_expected(m, path) end)
  if not sample then
    return
  end
  if m.image and re.has(m.image.text, [[\b(?:COPY|ADD|cp) .*]] .. re.quote(sample) .. " .*" .. re.quote(missing:match("[^/]*$"))) then
    copies[m] = not re.has(m.image.text, [[\bsed ]]) and { sample = sample, path = m.dir .. sample } or nil -- The image has the copy.
    return
  end
  m:add_step("Copy %s to %s, and replace its keys, passwords and addresses%s", m.dir .. sample, m.dir .. missing,
    m.image and m:find(".dockerignore", re.quote(missing:match("[^/]*$"))) and ". Then remove it from .dockerignore" or "")
  copies[m] = { sample = sample, path = m.dir .. missing }
  if not m.image then
    m.include:add(m.below .. missing)
  end
  for path in re.each(m:read(sample):lower(), DATA_SETTING) do
    local dir = re.replace(path, [[/[^/]*\.\w+$]], "")
    local is_own = re.has(dir, "^/(?:data|(?:var/lib|srv|var/opt)/[^/]+)(?:/|$)")
    if m.image and is_own and #m.image.volumes == 0 and not re.has(m.image.copy_targets:lines(), "^" .. re.quote(dir) .. "/") then
      m.data_paths:add(dir)
    elseif not m.image and is_own then
      m.data_dir = m.data_dir or "data"
      m:add_step("In %s, replace %s with %s, which is on a volume", m.dir .. missing, dir, m.data_dir)
    end
  end
end

-- A new volume for a program's settings is empty, unless the image has files there.
function samples.ask_to_seed(m)
  local volume, path = re.match(m.volumes:lines(), [[^([\w-]+):(/(?:[\w.-]+/)*conf(?:ig)?|/etc/[\w.-]+)$]])
  local is_empty = volume and not re.has(m.image.copy_targets:lines(), "^" .. re.quote(path) .. "/")
  local sample, missing = samples.find(m, function(_, wanted) return is_empty and not m.steps:lines():find(wanted, 1, true) end)
  -- A variable or the command of the image may name the file, whose sample then needs no telling name.
  local stem, extension = re.match(is_empty and not sample and m.image.text or nil,
    "^(?:ENV|CMD|ENTRYPOINT) .*" .. re.quote(path or "") .. [[/([\w-]+)\.(cfg|conf|ini|toml|ya?ml|json)\b]])
  if stem then
    missing = stem .. "." .. extension
    sample = m:find(("**/{%s.{sample,example}.%s,%s.{sample,example}}"):format(stem, extension, missing))
  end
  if sample then
    m:add_step('Copy %s to volume-settings/%s, and replace its keys, passwords and addresses. Keep that directory out of Git, and '
      .. 'add "seed: {%s: ./volume-settings}" to %s', m.dir .. sample, missing:match("[^/]*$"), volume, m.name)
    copies[m] = { sample = sample, path = "volume-settings/" .. missing:match("[^/]*$") }
    local directories = {}
    for directory in re.each(m.volumes:lines(), ":(/.*)$") do
      -- A program may empty such a directory at each start, or publish it.
      directories[#directories + 1] = not re.has(directory, "/(?:static\\w*|assets|public|logs?|cache|te?mp)$") and directory or nil
    end
    m:add_step("In %s, turn off the program's own TLS, let it listen on 0.0.0.0%s, and keep its data in %s", copies[m].path,
      m.port and ":" .. m.port or "", table.concat(directories, " or "))
  end
end

-- Returns what a setting of a sample must be, or nil.
local function choose_value(m, name, value)
  local variable, host = text.variable(name:gsub("(%l)(%u)", "%1_%2"):match("[^.]*$")), m.project:public_host()
  local scheme = re.match(value, [[^((?:postgres|mysql|mariadb|mongodb)[\w+]*)://]])
  if scheme and scheme:find("^mongo") then
    return m.needs:has("mongo") and databases.MONGO_URL or nil
  elseif scheme then
    return m.database and databases.url(m.database, scheme) or nil
  elseif host and re.has(variable, ADDRESS_KEY) and (variables.is_placeholder_host(value) or re.has(value, [[localhost|127\.0\.0\.1]])) then
    return (value:find("://") and "https://" or "") .. host .. (value:find("[^/]/$") and "/" or "")
  elseif m.image and re.has(variable, "^(?:LISTEN|BIND|ADDR|ADDRESS)") and re.has(value, [[^(?:localhost|127\.0\.0\.1):\d+$]]) then
    return value:match(":(%d+)") == m.port and "0.0.0.0:" .. m.port or nil
  end
  return keys.is_own_key(m, variable) and variable ~= "SECRET" and 'the output of "openssl rand -hex 32"' or nil
end

-- Names the values that the copy of a sample needs, once the servers are known.
function samples.name_changes(m)
  local source = copies[m] and m:read(copies[m].sample)
  local changes, secret = {}, nil
  for name, value in re.each(source, SETTING) do
    local wanted = choose_value(m, name, value)
    secret = secret or wanted and wanted:match("secret:([%w-]+)")
    changes[#changes + 1] = wanted and name .. " to " .. wanted:gsub("%${[^}]*login_suffix}", ""):gsub("%${secret:[^}]*}", "PASSWORD")
  end
  if not secret and m.database and re.has(source and source:lower(), [[^[^#;]*host.*(?:localhost|127\.0\.0\.1)]])
    and re.has(source:lower(), "^[^#;]*pass") then
    secret = "db-password"
    changes[#changes + 1] = 'the host of the database to "db", its name and its user to "app", and its password to PASSWORD'
  end
  if secret then
    m:add_step("Create the password of the database, and note it: openssl rand -hex 24 | tee /dev/stderr | flotilla secret set %s", secret)
  end
  if #changes > 0 then
    m:add_step("In %s, set %s%s", copies[m].path, table.concat(changes, "; "), secret and ", where PASSWORD is that password" or "")
  end
end

function samples.apply(project)
  project:each(describe, function(m)
    return m.is_service and m.language and m.language ~= "other" and not (m.site or m.process or m.declared)
  end)
end

return samples
