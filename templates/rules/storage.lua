-- Gives a volume to the data of a service in any language, or else a step to its user.
local data = require("data")
local data_paths = require("data_paths")
local places = require("places")
local re = require("re")
local samples = require("samples")
local Set = require("set")
local tables = require("tables")
local text = require("text")
local working_copy = require("working_copy")

local storage = {}

local function uses_sqlite(m)
  -- Where DATABASE_URL can name a server, SQLite is only the default for development.
  if re.has(m.source, "DATABASE_UR[LI]") and re.has(m.libraries, "postgres|psycopg|asyncpg|^pg$|lib/pq|pgx|mysql|sqlalchemy") then
    return false
  end
  return re.has(m.source, [[sqlite3?["':]|^(?:import|from) .*sqlite3]]) or not m.go and re.has(m.libraries, "sqlite")
    or m:find("prisma/schema.prisma", 'provider *= *"sqlite') ~= nil
end

-- Returns the name of the volume for a path. The commands of one module and image share it, and no other service does.
local function name_volume(m, path, suffix)
  local owners, owner = m.project.volume_owners, ("%s\n%s\n%s"):format(m.dir, m.dockerfile or m.kind == "image" and m.name or "", path)
  for name, other in pairs(owners) do
    if other == owner then
      return name
    end
  end
  local prefix = m.kind == "image" and m.project.id .. "-" .. m.name or m.is_top and m.project.id or text.name(m.path)
  local count, name = 0
  repeat
    count = count + 1
    local ending = suffix .. (count > 1 and "-" .. count or "")
    name = text.name(prefix:sub(1, 62 - #ending) .. "-" .. ending)
  until not owners[name]
  owners[name] = owner
  return name
end

local function is_for_uploads(dir)
  return re.has(dir, "(?:" .. data_paths.UPLOADS .. ")$")
end

-- Returns the directories of the module that get a volume, whether one of them may hold a database, and a directory
-- for uploads whose files a volume would hide. A service whose records have a known place may still have uploads.
local function choose_directories(m, has_place)
  local dirs, may_hold_database, filled = Set.new(), false, nil
  for _, dir in ipairs(data_paths.find_directories(m)) do
    if data_paths.has_files(m, dir) then
      filled = is_for_uploads(dir) and dir or filled
    elseif is_for_uploads(dir) or not (has_place or m.database or m.needs:has("db")) then
      dirs:add(dir)
      may_hold_database = may_hold_database or not is_for_uploads(dir)
    end
  end
  return dirs, may_hold_database, filled
end

local function ask_for_upload_volume(m, dir)
  if dir and not m.process then
    m:add_step('%s stores uploaded files in %s, which needs a volume: add one for that directory under "volumes"', m.name, dir)
  end
end

-- A program with a server for its records usually writes only temporary files.
local function keeps_records_in_files(m)
  return not m.database and not m.needs:has("db") and not m.is_front_end and not m.is_worker and #m.project.names == 1
    and not re.has(m.libraries, "postgres|psycopg|asyncpg|^pg$|lib/pq|pgx|mysql|mariadb|mongo|redis|prisma")
    and working_copy.writes_files(m)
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
  local scale = m.declared and data.flatten(m.declared.keys, "scale") or ""
  if is_on_volume(m, path) then
    return
  elseif re.has(scale, [[=(?:[2-9]|\d{2,})$]]) then
    m:add_step('%s has several instances, and keeps data in %s: add a volume for it under "volumes", and list that in '
      .. '"shareable_volumes"', m.name, path)
    return
  end
  local suffix = #m.volumes == 0 and (m.kind == "django" and "files" or not m.needs_volume and "data") or path:match("[^/]*$"):sub(1, 20)
  local name = name_volume(m, path, m.needs_volume and suffix == "data" and "files" or suffix)
  m.volumes:add(name .. ":" .. path)
  m:why("It keeps its data in %s, which is the volume %s.", path, name)
end

-- A volume is filled once, so a volume over the image's own files would keep those of the first release.
local function has_files_of_image(m, dir)
  local below = "^" .. re.quote(dir) .. "/"
  local root = m.image.source_dir or m.image.workdir or "/"
  if re.has(root .. "/\n" .. (m.image.workdir or "") .. "/", below) then
    return true
  end
  return not re.has(dir, "/\\.?(?:" .. data_paths.NAMES .. ")$") and (re.has(m.image.copy_targets:lines(), below)
    or text.starts_with(dir, root .. "/") and data_paths.has_files(m, dir:sub(#root + 2)))
end

-- A variable of an example that leads into a volume, such as DATABASE_PATH=/data/app.db, is part of that advice.
-- An example with a database server lacks the directory of SQLite, so a service without a server also follows the next.
local function follow_examples(m)
  for _, example in ipairs(m.examples) do
    local dirs = example.volumes:map(function(dir) return not has_files_of_image(m, dir) and dir or nil end)
    for _, dir in ipairs(dirs) do
      for name, value in data.entries(example.variables) do
        local is_inside = re.has(value, "^(?:(?:sqlite3?|file):/*)?" .. re.quote(dir) .. [[(?:/[\w./-]*)?$]])
        m:provide(name, is_inside and not m.image.env[name] and not m.database and value or nil)
      end
    end
    m.data_paths:extend(dirs)
    local has_server = re.has(data.flatten(example.variables):lower(), "=(?:postgres|mysql|mariadb)|^(?:db|database)_host=.")
    if #dirs > 0 and (m.database or not has_server) then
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
  for dir in re.each(table.concat(settings, "\n"), [[(?:^|[ =]|sqlite3?:///|file:)((?:/[\w.-]+)+)/[\w.-]+]] .. data_paths.SQLITE_END
    .. [[\b]]) do
    dirs:add(dir ~= m.image.workdir and dir or nil)
  end
  return dirs
end

-- A volume would hide the code in a directory, from the second release on.
local function add_sqlite_directories(m)
  for _, path in ipairs(m.image.workdir and data_paths.find_sqlite_files(m) or {}) do
    local dir = text.dir(text.normalize_path(path))
    if dir ~= "" and not dir:find("^%.%./") and not m:find(dir .. "**/*.{go,py,js,mjs,cjs,ts,java,kt,rb,php,cs,sql}") then
      m.data_paths:add(m.image.workdir .. "/" .. dir:sub(1, -2))
    end
  end
end

-- An image creates an empty directory for uploads even if its Compose file has no volume for it.
local function add_created_upload_directories(m)
  local last_stage = m.image.text:match(".*%f[^\n\0]FROM .-\n(.*)") or ""
  for arguments in re.each(last_stage, [[\bmkdir ([^&;|]*)]]) do
    for path in re.each(arguments .. " ", [[(?:^| )((?:[\w./-]*/)?(?:uploads?|attachments|media))/? ]]) do
      local dir = path:find("^/") and path or m.image.workdir and m.image.workdir .. "/" .. text.normalize_path(path)
      m.data_paths:add(dir and not re.has(dir, "^(?:/var)?/tmp/") and not has_files_of_image(m, dir) and dir or nil)
    end
  end
end

-- Adds the data directories that the code suggests. Returns true if some volume could hold the service's database.
local function add_guessed_image_paths(m, has_sqlite)
  local root, has_place = m.image.workdir or m.image.source_dir, #m.volumes + #m.image.volumes + #m.data_paths > 0
  if root and not m.framework then
    local dirs, may_hold_database, filled = choose_directories(m, has_place)
    for _, dir in ipairs(dirs:add(m.data_dir):add(filled)) do -- A new volume starts with the files of the image.
      m.data_paths:add(root .. "/" .. dir)
    end
    has_place = has_place or may_hold_database or m.data_dir ~= nil
  end
  if has_sqlite and m.go and not has_place and re.has(m.source, working_copy.USES_HOME) then
    m:provide("HOME", "/data")
    m.data_paths:add("/data")
    return true
  end
  return has_place
end

-- An image may name its data only in its command, in a variable such as DB_PREFIX=/data/dbs, or by creating /data.
local function has_variable_for_data(m)
  local values = Set.new(m.image.entrypoint, m.image.command):add((re.match(m.image.text, [[\bmkdir [^&;|]*/data\b.*]])))
  for name, value in pairs(m.image.env) do
    values:add(not m.env[name] and value or nil)
  end
  return re.has(values:lines(), "(?:^|[ =])/data(?:[/ ]|$)") and not has_files_of_image(m, "/data")
    and not re.has(m.image.copy_targets:lines(), "^/data/")
end

-- A PHP application also writes its settings and plugins beside its code, unless its image declares where its data is.
local function is_classic_php(m)
  return re.has(m.image.base, "^(?:.*/)?php:") and not m.framework and #m.image.volumes == 0
    and not is_on_volume(m, m.image.workdir or "") and (working_copy.writes_files(m) or uses_sqlite(m))
end

-- True if an image without any declared place has uploads or a SQLite file outside the directories that the rules can name.
local function has_unplaced_files(m, has_sqlite)
  if #m.volumes + #m.image.volumes + #m.data_paths > 0 or m.framework then
    return false
  end
  local dirs, _, filled = choose_directories(m, false)
  return has_sqlite and data_paths.find_sqlite_files(m):map(function(path) return text.dir(text.normalize_path(path)) end):has("")
    or #dirs == 0 and not filled and working_copy.stores_uploads(m)
end

-- A setting for data whose default is in /tmp works until the first release. Returns the places of such defaults.
local function find_temporary_stores(m)
  local found = {}
  local name = "(?:[sS]tor(?:e|age)|STOR(?:E|AGE)|[dD]ata|DATA|[uU]pload|UPLOAD|db|DB)[\\w-]*(?:[dD]ir|DIR|[pP]ath|PATH|[fF]older|FOLDER)"
  for _, place in ipairs(places.find(m, name .. [=[\w*["']?]? *[=:,] *["'](/tmp(?:/[\w.-]+)*/?)["']]=])) do
    found[#found + 1] = not re.has(place.line:match("^[^/]*"):lower(), "cache|te?mp|ingest") and place or nil
  end
  return found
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
  for _, place in ipairs(#m.volumes + #m.image.volumes + #m.data_paths == 0 and not m.database and find_temporary_stores(m) or {}) do
    m.data_paths:add((re.replace(place.code, [[/[^/]*\.\w+$]], "")))
  end
  m.data_paths:add(#m.volumes + #m.image.volumes + #m.data_paths == 0 and has_variable_for_data(m) and "/data" or nil)
  if has_sqlite and #m.volumes + #m.image.volumes + #m.data_paths == 0 then
    add_sqlite_directories(m)
  end
  local can_copy = working_copy.suits_image(m)
  local file_dir = re.match(m.declared and m.declared.database_file, "^(.*)/")
  local is_beside_code = file_dir and (file_dir == "" or has_files_of_image(m, file_dir))
  m.data_paths:add(not is_beside_code and file_dir or nil)
  if is_beside_code and not can_copy then
    m:add_step('%s keeps its data in the file %s, but a volume is a directory: add one under "volumes", and move the file there', m.name,
      m.declared.database_file)
  end
  m.has_installer = is_classic_php(m)
  local needs_copy = can_copy and (m.has_installer or is_beside_code or has_unplaced_files(m, has_sqlite))
  local has_place = needs_copy or add_guessed_image_paths(m, has_sqlite)
  if needs_copy or can_copy and not has_place and not m.framework and not is_on_volume(m, m.image.workdir)
    and (has_sqlite or m.django and m.django.has_media or keeps_records_in_files(m)) then
    working_copy.use_for_image(m, name_volume(m, m.image.workdir, "files"))
    has_place = true
  elseif not has_place and working_copy.is_lone_binary(m) and (has_sqlite or keeps_records_in_files(m)) then
    data.put(declared and declared.container or m.container, "workdir", "/data")
    m.data_paths:add("/data")
    has_place = true
  end
  add_created_upload_directories(m)
  for _, path in ipairs(paths:extend(m.image.volumes):extend(m.data_paths)) do
    if not re.has(path, [[^/[\w./-]+$]]) then
      m:add_step('The VOLUME "%s" of %s is not a known path: add it under "volumes"', path, m.name)
    elseif re.has(path, "^/tmp/?$") and m.data_paths:has(path)
      or not re.has(path, "^(?:/var)?/(?:tmp|run)/?$|/(?:node_modules|cache|logs?)/?$") then
      keep_directory(m, (path:gsub("/$", "")))
    end
  end
  samples.ask_to_seed(m)
  if not has_place and (has_sqlite or m.data_dir) then
    m:add_step('%s keeps its data in %s, which is lost with each container: add a volume for it under "volumes"', m.name,
      m.data_dir or "SQLite")
  end
  if #m.volumes == 0 and m.django and m.django.has_media then
    m:add_step('Uploaded files are lost with each container of %s: add a volume for MEDIA_ROOT under "volumes"', m.name)
  elseif #m.volumes == 0 and not has_sqlite and not m.framework and not m.declared and not m.helpers:has("php")
    and (m.language == "other" or not m.language and m.image.workdir) then
    m:add_step('%s declares no volume, so the files that it writes are lost with each container: if it keeps data, add '
      .. 'one under "volumes"', m.name)
  end
end

-- Names the anonymous volumes of a service that runs a published image, so that its data outlasts its instances.
local function name_anonymous_volumes(m)
  local keys = m.declared.keys
  for _, path in ipairs(data.texts(keys, "container", "volumes")) do
    m.volumes:add(name_volume(m, path, "data") .. ":" .. path)
    keys.container.volumes = nil
  end
end

-- Returns the directories of the SQLite files that the code names, with a final slash, except for those in `dirs`.
local function find_other_sqlite_directories(m, dirs)
  return data_paths.find_sqlite_files(m):map(function(path)
    local dir = text.dir(text.normalize_path(path))
    return not dirs:has(dir:sub(#m.below + 1, -2)) and dir or nil
  end)
end

-- Returns the directories that replace those paths.
local function name_absolute_paths(m)
  local dirs = Set.new()
  local pattern = [=[["'](/(?:data|opt|srv|home|mnt|app|var/(?:lib|www|data))(?:/[\w.-]+)*/?)["']]=]
  local found = places.find(m, [[(?:[dD]ir|DI[RC]|[pP]ath|PATH|[fF]older|FOLDER|[fF]ile|FILE|[uU]pload|db|DB|DATABASE)\w*["']?]? *[=:,] *]]
    .. pattern)
  for _, place in ipairs(found) do
    if re.has(place.line:lower(), "data|upload|db|stor") and not re.has(place.line:match("^[^/]*"),
      [[^ *@|[rR]out|[uU]rl|URL|^ *path *:]]) then
      places.ask_to_replace(m, place, "." .. place.code, ", because only its own directory is writable")
      dirs:add((re.replace(place.code:sub(2), [[[^/]*\.\w+$]], "")))
    end
  end
  return dirs
end

-- The paths of a program's files are often computed, so a program that creates any file gets a working copy. A volume
-- for a single directory suffices only if nothing else is written.
local function add_volumes(m)
  -- sitecustomize.py moves the SQLite files of Python's frameworks.
  local has_sqlite = m.kind ~= "python" and m.kind ~= "django" and not m.data_dir and uses_sqlite(m)
  local dirs, has_place, filled = Set.new(), false, nil
  if m.kind ~= "next" and m.kind ~= "django" then
    dirs, has_place, filled = choose_directories(m, false)
  end
  tables.find_setup(m)
  local can_copy = m.command and re.has(m.kind, "^(?:go|node|plain|python|django)$") and not (m.python and m.python.temporary_file)
    or m.kind == "spring" and not m.release
  local others = has_sqlite and find_other_sqlite_directories(m, dirs) or Set.new()
  for _, place in ipairs(can_copy and not m.database and find_temporary_stores(m) or {}) do
    places.ask_to_replace(m, place, "./data" .. place.code:sub(#"/tmp" + 1), ", because /tmp is emptied with each release")
    others:add("data" .. re.replace(place.code:sub(#"/tmp" + 1), [[[^/]*\.\w+$]], ""))
    filled = filled or "data"
  end
  if can_copy and (filled or working_copy.creates_files(m) or m.setup and (has_sqlite or m.needs_volume)
    or has_sqlite and (not has_place or #others > 0)) then
    if m.spring and m.data_dir then -- Its database stays where it is without a copy.
      keep_directory(m, m.data_dir)
    end
    others:extend(dirs:add(not m.spring and m.data_dir or nil):map(function(dir) return m.below .. dir .. "/" end))
    others:extend(name_absolute_paths(m))
    m.uses_sqlite = has_sqlite
    working_copy.use_for_process(m, name_volume(m, "flotilla-data", m.spring and "files" or "data"), others)
    return
  elseif has_sqlite and not has_place then
    m:add_step('%s uses SQLite, and its file has no volume yet: add one under "volumes", and configure the database\'s '
      .. "path in it", m.name)
  end
  ask_for_upload_volume(m, filled)
  for _, dir in ipairs(Set.new(m.data_dir):extend(dirs)) do
    keep_directory(m, m.below .. dir)
  end
end

-- These paths are computed, so the user must name the directory.
local function warn_of_other_data(m)
  local has_step = re.has(m.steps:lines(), "stores uploaded files")
  if #m.volumes == 0 and not has_step and re.has(m.source, [[\bUPLOADS?_(?:FOLDER|DIR)]]) then
    m:add_step('%s has a directory for uploaded files, which needs a volume: add one for that directory under "volumes"', m.name)
  end
  if #m.volumes:map(function(entry) return not is_for_uploads(entry) and entry or nil end) == 0
    and re.has(m.source, working_copy.USES_HOME) then
    m:add_step("%s uses its home directory, which is emptied with each release: if it keeps data there, add a volume "
      .. 'under "volumes" and configure that path', m.name)
  end
end

function storage.apply(project)
  project:each_service(function(m)
    for _, entry in ipairs(data.texts(m.declared and m.declared.keys, "volumes")) do
      project.volume_owners[entry:match("^[^:/]*")] = "the Compose file"
    end
  end)
  project:each(add_image_volumes, function(m) return m.is_service and m.image end)
  project:each(name_anonymous_volumes, function(m)
    return m.is_service and m.kind == "image" and m.declared and not data.get(m.declared.keys, "scale")
  end)
  project:each(add_volumes, function(m) return m.is_service and not m.site and not m.image and m.kind ~= "image" end)
  project:each(warn_of_other_data, function(m)
    return m.is_service and not m.site and not m.process and m.kind ~= "django"
  end)
end

return storage
