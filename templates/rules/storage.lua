-- Data in any language: SQLite files, and directories that need a volume.
local data = require("data")
local re = require("re")
local Set = require("set")
local text = require("text")

local storage = {}

local SQLITE_END = [[\.(?:db3?|sqlite3?)]]
local SQLITE_PATH = [[((?:\.\.?/)*(?:[\w-]+/)*\w[\w.-]*]] .. SQLITE_END .. [[)(?:["'`?]|$)]]

local UPLOADS = "uploads?|attachments|files"
local USES_HOME = [[os\.User(?:Home|Config)Dir\(|\bgap\.User\b|xdg\.Data|\bhomedir\(\)|Path\.home\(|]]
  .. [[expanduser\(["']~|user_data_(?:dir|path)|"user\.home"]]

local function uses_sqlite(m)
  -- Where DATABASE_URL can name a server, SQLite is only the default for development.
  if re.has(m.source, "DATABASE_UR[LI]") and re.has(m.libraries, "postgres|psycopg|asyncpg|^pg$|lib/pq|pgx|mysql|sqlalchemy") then
    return false
  end
  return re.has(m.source, [[sqlite3?["':]|^(?:import|from) .*sqlite3]]) or not m.go and re.has(m.libraries, "sqlite")
    or m:find("prisma/schema.prisma", 'provider *= *"sqlite') ~= nil
end

-- Returns the code with each path that starts at the file's own directory in the form: __dirname "a/b.db"
local function read_with_joined_paths(m, path)
  local code = re.has(path, [[\.(?:ya?ml|properties)$]]) and m:read_settings(path) or m:read(path)
  code = re.replace(code, [[^[ \t]*(?://|#|\*|import |from ).*|.*require\(["'][./A-Za-z_]*\.db["'].*]], "")
  code = re.replace(code, [[(?:__dirname|__file__\)+(?:\.resolve\(\))?(?:\.parent)?|[bB](?:ase|ASE)_?(?:dir|DIR))[}]?]]
    .. [[(?:, *| *[+/] *)?["']?/?]], '__dirname "')
  for _ = 1, 3 do
    code = re.replace(code, [=[(__dirname "[^"']*)["'] *[,/] *["']]=], "%1/")
  end
  return code
end

-- A path may start at the working directory or at its source file. "./" separates the part that the code names.
local function add_sqlite_paths(m, file, paths)
  for before, path in re.each(read_with_joined_paths(m, file),
    [[^(.*)(?:["'`]|sqlite:///|sqlite:|file:|^[A-Za-z.-]+=)]] .. SQLITE_PATH) do
    local is_for_tests = re.has(path, "(?:^|[/_.-])test[_.-]")
    local is_computed = re.has(before, [[(?:[jJ]oin|resolve)\(.*, *$|[+/] *$]]) and not re.has(before, [[cwd\(\), *$]])
    if not is_for_tests and before:find("__dirname $") then
      paths:add(m.below .. text.dir(file) .. "./" .. path, m.python and m.below .. "./" .. path)
    elseif not is_for_tests and not is_computed and not path:find("../../", 1, true) then
      paths:add(m.below .. path)
    end
  end
end

local function find_sqlite_paths(m)
  local paths = Set.new()
  for _, file in ipairs(m:list("**/*.{go,py,js,mjs,cjs,ts,java,kt,properties,toml,yaml,yml}")) do
    if not re.has(file, "(?:^|[/_.])(?:tests?|spec|conftest)[/_.]|compose") and m:find(file, SQLITE_END .. [[(?:["'`?]|$)]]) then
      add_sqlite_paths(m, file, paths)
    end
  end
  return paths
end

local function link_sqlite_files(m, paths, volume)
  local setup = ("sh %s.flotilla/sqlite.sh %s && cd $STATE_DIRECTORY/release/app && "):format(m.below, table.concat(paths, " "))
  m.command, m.release = setup .. m.command, m.release and setup .. m.release
  m.volumes:add(volume .. ":.flotilla/data")
  m.helpers:add("sqlite")
  m.include:add(m.below .. ".flotilla")
  for _, path in ipairs(paths) do
    m:why("It keeps the SQLite database %s, which is stored on the volume %s.", path:gsub("^.*%./", ""), volume)
  end
end

-- Returns the directories in which the code keeps data. The code names such a directory as a path, the repository has
-- no files in it, and there is a further sign: Git ignores it, or the code creates it or stores uploads in it.
-- A service whose records have a known place may still have a directory for uploads.
local function find_data_directories(m, has_place)
  local names = (has_place or m.database or m.needs:has("db")) and UPLOADS or UPLOADS .. "|data|db|database|storage"
  local path, candidates = "((?:[\\w-]+/)*\\.?(?:" .. names .. "))", Set.new()
  for dir in re.each(m:read_all(".{git,docker}ignore"), "^/?" .. path .. [[(?:/(?:\*\*?|\*\.(?:json|db|sqlite3?))?)?$]]) do
    candidates:add(dir)
  end
  for _, file in ipairs(m:list("{*,*/*}/.{gitkeep,keep,gitignore}")) do
    candidates:add(re.match(file, "^" .. path .. "/[^/]*$"))
  end
  local source = m.source .. m.settings
  local named = candidates:map(function(dir)
    local uses = [=[["'`=:]\./@["'`/]|=@(?:/|$)|["'`]@/|(?:[jJ]oin|resolve|Path)\(.*["']@["']|]=]
      .. [=[(?:__dirname|_DIR_*|_PATH) *[./+] *["']/?@\b]=]
    return re.has(source, (uses:gsub("@", function() return re.quote(dir) end))) and dir or nil
  end)
  local created = re.has(source, [[\b(?:[mM]kdir(?:Sync|All)?|makedirs|create_dir_all)\(]])
  named:add(created and re.match(source, [=[(?:\|\||\?\?|[=:,]|[mM]kdir[A-Za-z]*\(|makedirs\() *["']\./]=] .. path .. [=[/?["']]=]) or nil)
  named:add(re.match(source, [=[(?:\bdest(?:ination)? *:|UPLOADS?_(?:FOLDER|DIR)[A-Z]*["']?]? *=|\bcb\(null,) *["'](?:\./)?]=]
    .. "((?:[\\w-]+/)*(?:" .. UPLOADS .. [=[))/?["']]=]))
  return named:map(function(dir)
    local has_files = re.has(table.concat(m:list(dir .. "/**/*.*"), "\n"), [[/[^./][^/]*$]])
    if has_files and re.has(dir, UPLOADS) then
      m:add_step('%s stores uploaded files in %s, which needs a volume: add one for that directory under "volumes"', m.name, dir)
    end
    return not has_files and dir or nil
  end)
end

-- The commands of one module share its volumes.
local function volume_name(m, suffix)
  return text.name((m.is_top and m.project.id or text.name(m.path)):sub(1, 62 - #suffix) .. "-" .. suffix)
end

local function is_on_volume(m, path)
  for _, entry in ipairs(m.volumes) do
    local target = entry:match(":([^:]*)") or entry
    if text.starts_with(path .. "/", target:gsub("/$", "") .. "/") then
      return true
    end
  end
  return false
end

local function keep_directory(m, path)
  if not is_on_volume(m, path) then
    local name = volume_name(m, #m.volumes == 0 and m.kind == "django" and "files" or #m.volumes == 0 and not m.needs_volume and "data"
      or path:match("[^/]*$"):sub(1, 20))
    local is_taken = re.has(m.volumes:lines(), "^" .. name .. ":") or m.needs_volume and name == volume_name(m, "data")
    name = is_taken and volume_name(m, "data-" .. #m.volumes + 1) or name
    m.volumes:add(name .. ":" .. path)
    m:why("It keeps its data in %s, which is the volume %s.", path, name)
  end
end

-- A variable of an example that leads into a volume, such as DATABASE_PATH=/data/app.db, is part of that advice.
local function follow_examples(m)
  for _, example in ipairs(m.examples) do
    for _, dir in ipairs(example.volumes) do
      local is_code = re.has((m.image.workdir or "") .. "/\n" .. (m.image.source_dir or "") .. "/", "^" .. re.quote(dir) .. "/")
      m.data_paths:add(not is_code and dir or nil)
      for name, value in data.entries(not is_code and example.variables) do
        local is_inside = re.has(value, "^(?:(?:sqlite3?|file):/*)?" .. re.quote(dir) .. [[(?:/[\w./-]*)?$]])
        m:provide(name, is_inside and not m.image.env[name] and not m.database and value or nil)
      end
    end
    if #example.volumes > 0 then
      return
    end
  end
end

-- Returns the directories of the SQLite files that the image's command and the variables name by absolute paths.
local function find_declared_sqlite_directories(m)
  local settings, dirs = { m.image.entrypoint, m.image.command, data.flatten(m.env) }, Set.new()
  for name, value in pairs(m.image.env) do
    settings[#settings + 1] = not m.env[name] and value or nil
  end
  table.sort(settings)
  for dir in re.each(table.concat(settings, "\n"), [[(?:^|[ =]|sqlite3?:///|file:)((?:/[\w.-]+)+)/[\w.-]+]] .. SQLITE_END .. [[\b]]) do
    dirs:add(dir ~= m.image.workdir and dir or nil)
  end
  return dirs
end

-- A volume would hide the code in a directory, from the second release on.
local function add_sqlite_directories(m)
  for _, path in ipairs(m.image.workdir and find_sqlite_paths(m) or {}) do
    local dir = text.dir(text.normalize_path(path))
    if dir ~= "" and not dir:find("^%.%./") and not m:find(dir .. "**/*.{go,py,js,mjs,cjs,ts,java,kt,rb,php,cs,sql}") then
      m.data_paths:add(m.image.workdir .. "/" .. dir:sub(1, -2))
    end
  end
end

-- An anonymous volume would end with its instance, so each path that the image declares gets a named one.
local function add_image_volumes(m)
  local has_sqlite = m.uses_sqlite or not m.database and not m.needs:has("db") and uses_sqlite(m)
  local declared = m.declared and m.declared.keys
  local paths = Set.new():extend(data.texts(declared, "container", "volumes"))
  m.volumes:extend(data.texts(declared, "volumes"))
  if #paths > 0 then
    declared.container.volumes = nil
  end
  if #m.volumes == 0 then
    follow_examples(m)
  end
  m.data_paths:extend(m.database and {} or find_declared_sqlite_directories(m))
  if has_sqlite and #m.volumes + #m.image.volumes + #m.data_paths == 0 then
    add_sqlite_directories(m)
  end
  local root = m.image.workdir or m.image.source_dir
  local has_place = #m.volumes + #m.image.volumes + #m.data_paths > 0
  for _, dir in ipairs(root and not m.framework and not m.process and find_data_directories(m, has_place):add(m.data_dir) or {}) do
    m.data_paths:add(root .. "/" .. dir)
  end
  if has_sqlite and m.go and #m.volumes + #m.image.volumes + #m.data_paths == 0 and re.has(m.source, USES_HOME) then
    m:provide("HOME", "/data")
    m.data_paths:add("/data")
  end
  for _, path in ipairs(paths:extend(m.image.volumes):extend(m.data_paths)) do
    if not re.has(path, [[^/[\w./-]+$]]) then
      m:add_step('The VOLUME "%s" of %s is not a known path: add it under "volumes"', path, m.name)
    elseif not re.has(path, "^(?:/var)?/(?:tmp|run)/?$|/(?:node_modules|cache|logs?)/?$") then
      keep_directory(m, (path:gsub("/$", "")))
    end
  end
  if #m.volumes == 0 and (has_sqlite or m.data_dir) then
    m:add_step('%s keeps its data in %s, which is lost with each container: add a volume for it under "volumes"', m.name,
      m.data_dir or "SQLite")
  end
  if #m.volumes == 0 and m.django and m.django.has_media then
    m:add_step('Uploaded files are lost with each container of %s: add a volume for MEDIA_ROOT under "volumes"', m.name)
  elseif #m.volumes == 0 and not has_sqlite and not m.framework and not m.declared
    and (m.language == "other" or not m.language and m.image.workdir) then
    m:add_step('%s declares no volume, so the files that it writes are lost with each container: if it keeps data, add '
      .. 'one under "volumes"', m.name)
  end
end

local function add_volumes(m)
  -- sitecustomize.py moves the SQLite files of Python's frameworks, whose paths are often computed.
  local has_sqlite = m.kind ~= "python" and m.kind ~= "django" and not m.data_dir and uses_sqlite(m)
  local paths = has_sqlite and m.command and m.kind ~= "next" and find_sqlite_paths(m) or {}
  local dirs = (m.process or m.kind == "next" or m.kind == "django") and Set.new() or find_data_directories(m)
  if #paths > 0 then
    link_sqlite_files(m, paths, volume_name(m, "data"))
  elseif has_sqlite and m.command and #dirs == 0 and re.has(m.source, USES_HOME) then
    local setup = ("export HOME=$PWD/%s.flotilla/home && "):format(m.below)
    m.command, m.release = setup .. m.command, m.release and setup .. m.release
    dirs:add(".flotilla/home")
  elseif has_sqlite and #dirs == 0 then
    m:add_step('%s uses SQLite, and its file has no volume yet: add one under "volumes", and configure the database\'s '
      .. "path in it", m.name)
  end
  for _, dir in ipairs(Set.new(m.data_dir):extend(dirs)) do
    keep_directory(m, m.below .. dir)
  end
end

-- These paths are computed, so the user must name the directory.
local function warn_of_other_data(m)
  if re.has(m.source, [[\bUPLOADS?_(?:FOLDER|DIR)]]) then
    m:add_step('%s has a directory for uploaded files, which needs a volume: add one for that directory under "volumes"', m.name)
  end
  if re.has(m.source, USES_HOME) then
    m:add_step("%s uses its home directory, which is emptied with each release: if it keeps data there, add a volume "
      .. 'under "volumes" and configure that path', m.name)
  end
end

function storage.apply(project)
  project:each(add_image_volumes, function(m) return m.is_service and m.image end)
  project:each(add_volumes, function(m) return m.is_service and not m.site and not m.image and m.kind ~= "image" end)
  project:each(warn_of_other_data, function(m)
    return m.is_service and not m.site and not m.process and #m.volumes == 0 and m.kind ~= "django"
  end)
end

return storage
