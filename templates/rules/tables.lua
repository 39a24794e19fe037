-- Finds how a program's tables and its first account are created, if the program does not do that when it starts.
local data = require("data")
local host = require("host")
local re = require("re")
local Set = require("set")
local text = require("text")

local tables = {}

local CREATES = [[^[ \t]*(?:CREATE TABLE|create table)]]
local SCRIPT_NAME = "^(?:(?:init|initialize|create|setup|make)[_:-]?(?:db|database|tables?|schema)|"
  .. "(?:db|database)[_:-]?(?:init|create|setup))$"
local ANOTHER_DATABASE = [[^[ \t]*(?:(?:create|drop) (?:database|user)|use |\\c |\\connect |grant |flush )]]

-- Returns the command of a script that creates the tables, and that the server does not import.
local function find_script(m)
  for name, script in data.entries(m.language == "node" and m.package, "scripts") do
    if re.has(name:lower(), SCRIPT_NAME) and re.has(data.text(script), "^(?:node|tsx|ts-node) ") then
      return data.text(script), re.match(data.text(script), [[[\w./-]+$]])
    end
  end
  for _, path in ipairs(m:list(m.python and "{,*/}*.py" or "{,*/,*/*/}*.{js,mjs,cjs}")) do
    local name = path:match("([^/]*)%.%w+$")
    if re.has(name:lower(), SCRIPT_NAME) and text.is_safe_word(path)
      and not re.has(m.source, [[(?:import|require|from)\b.*\b]] .. re.quote(name) .. [[\b]]) then
      return (m.python and "PYTHONPATH=$PYTHONPATH:. python3 " or "node ") .. path, path
    end
  end
  return nil
end

-- Sets `m.setup` for a process whose repository has such a script.
function tables.find_setup(m)
  local command, path = nil, nil
  if not m.release and not m.setup and not m.process and (m.kind == "python" or m.kind == "node") then
    command, path = find_script(m)
  end
  if command and not (path and m.command:find(path, 1, true)) then
    m.setup = m.kind == "node" and ". .flotilla/env.sh && " .. command or command
  end
end

-- Of several files, those with the usual names come first. The files of a folder of migrations are all needed.
local function find_schema_files(m)
  local other = m.database == "postgres" and "mysql|maria|sqlite" or "postgres|pgsql|sqlite"
  local found = Set.new()
  for _, path in ipairs(m:list("{,*/,*/*/,*/*/*/}*.{sql,txt}")) do
    local is_wanted = text.is_safe_word(path) and not re.has(path:lower(), other .. "|(?:^|[/_.-])(?:old|down|upgrade|update|tests?)[/_.-]")
    found:add(is_wanted and (re.has(path, [[migrations?/.*\.sql$]]) or m:find(path, CREATES)) and path or nil)
  end
  local migrations = found:map(function(path) return re.has(path, "migrations?/") and path or nil end)
  local best = re.match(found:lines(), [[^(?:.*/)?\w*(?:schema|init|database|tables)\w*\.sql$]])
  return #migrations > 0 and (not best or migrations:has(best)) and migrations or Set.new(best or found[1])
end

local function quote_path(m, path)
  path = text.normalize_path(m.dir .. path)
  return text.is_safe_word(path) and path or "'" .. path:gsub("%c", "?"):gsub("'", [['\'']]) .. "'"
end

-- "flotilla backups load" takes only statements for the database that it creates.
local function ask_to_remove_other_databases(m, path)
  local numbers, number = {}, 0
  for line in (host.read(m.dir .. path) .. "\n"):gmatch("([^\n]*)\n") do
    number = number + 1
    numbers[#numbers + 1] = re.has(line:sub(1, 80):lower(), ANOTHER_DATABASE) and number or nil
  end
  if #numbers > 0 then
    m:add_step("In %s, remove the statements about other databases and users, which begin at these lines: %s", quote_path(m, path),
      table.concat(numbers, ", "))
  end
end

local function creates_tables(m)
  return m.release or m.migration or m.django or m.framework or m.project.has_migration_job or m.env.SPRING_JPA_HIBERNATE_DDLAUTO
    or re.has(m.steps:lines(), "^In the installer")
    or m:find("{,*/}{install,setup}{.php,/*.php}") or re.has(m.libraries, "flyway|liquibase|migrat|goose|prisma|drizzle")
    or re.has(m.settings, [[ddl-auto=(?:update|create)|sql\.init|initializ]]) or re.has(m.command, "tables=True|-m flotilla_flask")
    or re.has(m.source,
      [[CREATE TABLE|create table|\.sql["'`]|go:embed.*sql|\.sync\(|AutoMigrate|create_all|synchronize: *true|]]
      .. [[\bmigrate[.!]|\.createTable]])
end

-- The command must run where the server does, which may be a copy on a volume. An image's script may have run it already.
local function name_first_account(m)
  local command, start = m.python and m.python.account_command, {}
  if not command or m.image and m:find("{,*/,*/*/}*{entrypoint,start}*", "createsuperuser") then
    return
  end
  for part in re.each(not m.image and m.command or nil, [[\b(?:cd [\w./-]+|export HOME=\$PWD) && ]]) do
    start[#start + 1] = part
  end
  if m.image and m.django then
    command = command:gsub("^python3 %S+", re.match(m.release, [[python3 [\w/-]*manage\.py]]) or "%0")
  end
  command = table.concat(start) .. command
  -- Such a command may also create the tables, without which the service does not become ready.
  local time = re.has(command, " (?:setup|init)") and "As soon as flotilla deploy has started an instance, use another terminal to"
    or "After the deployment,"
  m.project.late_steps:add(("%s create the first account of %s, with a name and a password of your own: flotilla exec %s -- %s"):format(
    time, m.name, m.name, re.has(command, "&&|^FLASK_APP") and "sh -c '" .. command .. "'" or command))
end

-- The tables must exist before the first release, whose page would fail without them.
function tables.name_schema(m)
  name_first_account(m)
  if not m.database or m.process then
    return
  elseif m.setup and not re.has(m.command, "tables=True|-m flotilla_flask") then
    m:add_step('To create the tables, begin the server\'s command in "run" of %s with "(%s) &&" for the first deployment. Then remove '
      .. "that, and deploy again at once", m.name, m.setup)
    return
  end
  local files = m.schema_files or creates_tables(m) and {} or find_schema_files(m)
  local readme = #files == 0 and not m.schema_files and not creates_tables(m) and m:find("{README,readme}.md", CREATES)
  if #files == 0 and not readme then
    if re.has(m.libraries, "data.jpa") and not creates_tables(m) and not re.has(m.settings, "ddl-auto=") then
      m:provide("SPRING_JPA_HIBERNATE_DDLAUTO", "update")
    end
    return
  end
  for _, path in ipairs(files) do
    ask_to_remove_other_databases(m, path)
  end
  if readme then
    m:add_step("Save the statements of %s that create tables as schema.sql", m.dir .. readme)
  elseif #files > 1 then
    m:add_step("Join the SQL files: cat %s >schema.sql", table.concat(files:map(function(path) return quote_path(m, path) end), " "))
  end
  m.project.late_steps:add("Start the database: flotilla deploy --only db",
    ("Create the tables of %s: flotilla backups load db %s"):format(m.name, #files == 1 and quote_path(m, files[1]) or "schema.sql"))
end

return tables
