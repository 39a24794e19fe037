-- Runs a program in a copy of its files on a volume, so that it keeps whatever it writes beside its code. The helpers
-- keep.sh and keep-image.sh update that copy with each release.
local data = require("data")
local modules = require("modules")
local re = require("re")
local text = require("text")

local working_copy = {}

working_copy.USES_HOME = [[os\.User(?:Home|Config)Dir\(|\bgap\.User\b|xdg\.Data|\bhomedir\(\)|Path\.home\(|]]
  .. [[\bexpanduser\(|\bXDG_DATA_HOME\b|user_data_(?:dir|path)|"user\.home"]]

local WRITES = table.concat({
  [[\b(?:os|ioutil)\.(?:WriteFile|Create)\(|\b(?:bb?olt|badger|leveldb|buntdb|bitcask|storm|pebble)\.Open]],
  [=[\b(?:writeFile|writeJson|outputFile|outputJson)(?:Sync)?\(|\bBun\.write\(|["'](?:node-persist|jsonfile|dirty|json-server)["']]=],
  [=[["'](?:lowdb|(?:@seald-io/)?nedb|nedb-promises|level|classic-level|lmdb|pouchdb|lokijs|node-json-db)["'/]]=],
  [=[\bf?open\((?:.*, *)?(?:mode=)?["'](?:[wa][bt+]*|rb?\+b?)["']|\.(?:write_text|write_bytes|to_csv)\(|\b(?:shelve\.open|TinyDB)\(]=],
  [[\b(?:file_put_contents|move_uploaded_file)\(|\bfs::write\(|\bFile::create\(|\bsled::open]],
}, "|")
local NOT_THE_SERVER = [[(?:^|[/_.-])(?:tests?|spec|setup|build|gulpfile|Gruntfile|webpack|generate|]]
  .. [[migrations|management|bin)[/_.-]|\.config\.]]
local WITHOUT_SHELL = "^scratch$|distroless|chainguard"

-- These need a writable directory, but do not show that the program keeps records there.
local CREATES = table.concat({
  [[\b(?:[mM]kdir(?:All|Sync|p|s)?|makedirs|ensure(?:Dir|File)(?:Sync)?|create_dir(?:_all)?|createWriteStream|appendFile(?:Sync)?)\(]],
  [=[FileHandler\(|\btransports\.File\(|\.touch\(|\bos\.O_CREATE\b|\bopen\(.*, *(?:mode=)?["']xb?["']|\bimport .*\bBundle\b]=],
  [[basicConfig\(.*filename|\bflask_session\b|\bOpenOptions\b|\bFiles\.(?:write|copy|createDirector)|\bnew File(?:OutputStream|Writer)\(]],
  [=["[\w./-]*/(?:lumberjack[\w.]*|seelog|thoth|go-git[\w/]*)"]=],
  [=[["'](?:session-file-store|[\w-]*rotat[\w-]*-(?:file|stream)|simple-git)["']]=],
}, "|")
local UPLOADS = [=[\bdiskStorage\(|\bmulter\(\{ *dest|["'](?:express-)?formidable["']|\.mv\(|\bsecure_filename\(|\bflask_uploads\b|]=]
  .. [[\.save\(os\.path|SaveUploadedFile\(|\.SaveFile\(|\.transferTo\(|\bmove_uploaded_file\(]]
-- Such a line writes to a place that each instance has anyway.
local HAS_PLACE = [[.*(?:\binstance_path(?:\)|, *exist_ok)|/tmp\b|[tT]e?mp[dD]ir|\btempfile\b|["'](?:\./)?(?:logs?|tmp)["'/]).*]]
local KNOWS_ITS_PLACE = [[\b(?:VOLUME_[A-Z]+|STATE_DIRECTORY)\b]]

local function has_call(m, calls)
  local function has(code)
    return re.has(code, calls) and not re.has(code, KNOWS_ITS_PLACE) and re.has(re.replace(code, HAS_PLACE, ""), calls)
  end

  if m.go or not re.has(m.source, calls) then
    return m.go and has(m.source) or false
  end
  for _, path in ipairs(m:list("**/*.{js,mjs,cjs,ts,py,php,rs,java,kt}")) do
    local is_server = re.has(path, [[\.php$|^src/main/]]) or not modules.is_auxiliary(path) and not re.has(path, NOT_THE_SERVER)
    if is_server and has(m:read(path)) then
      return true
    end
  end
  return false
end

-- True if the server's own code writes files.
function working_copy.writes_files(m)
  return has_call(m, WRITES)
end

function working_copy.stores_uploads(m)
  return has_call(m, UPLOADS)
end

-- True if that code creates any file or directory, whatever its path.
function working_copy.creates_files(m)
  return has_call(m, CREATES .. "|" .. WRITES .. "|" .. UPLOADS)
end

local function quote(command)
  return "'" .. command:gsub("'", [['\'']]) .. "'"
end

local function explain(m, volume)
  m.helpers:add("keep")
  m:why("It writes beside its code, so it runs in a copy of its files on the volume %s.", volume)
  m:why('That limits it to one instance, and each release has a short outage. To avoid that, see "Programs that write beside their '
    .. 'code" in the reference of flotilla init.')
end

-- A release command would update the copy while the old instance uses it, so it runs before the server instead. The
-- program may expect the directories of the Set `dirs`, which Git does not have if they are empty.
function working_copy.use_for_process(m, volume, dirs)
  dirs = dirs:map(function(dir) return text.is_safe_word(dir) and not dir:find("^%.%./") and dir or nil end)
  local make = #dirs > 0 and "mkdir -p " .. table.concat(dirs, " ") .. " && " or ""
  -- Java's libraries use the home directory without a trace in the project's code.
  local home = (m.java or re.has(m.source, working_copy.USES_HOME)) and "export HOME=$PWD && " or ""
  local start = ("sh %skeep.sh . flotilla-data/app && cd flotilla-data/app && %s%s"):format(
    m.kind == "spring" and "" or m.below .. ".flotilla/", make, home)
  if m.setup and (m.needs_volume or m.uses_sqlite) then
    start = ("%ssh %s.flotilla/once.sh %s && "):format(start, m.below, quote(m.setup))
    m:why("Its tables are created before its first start.")
    m.setup = nil
  end
  if m.kind == "spring" then
    m.spring.start = text.trim(start)
  else
    m.command = start .. (m.release and "(" .. m.release .. ") && " or "") .. m.command
    m.include:add(m.below .. ".flotilla")
  end
  m.migrates_at_start = m.release ~= nil
  -- Flask's directory "instance" holds its data, and must be in the copy.
  m.release, m.needs_volume, m.writable = nil, false, m.writable:map(function(dir) return dir ~= "instance" and dir or nil end)
  m.volumes:add(volume .. ":flotilla-data") -- Express does not send a file below a directory whose name has a leading dot.
  explain(m, volume)
end

-- True if keep-image.sh can extend the image: that needs a shell, a known command, and a directory for the code.
function working_copy.suits_image(m)
  local image, declared = m.image, m.declared and m.declared.keys
  local has_command = image.command .. image.entrypoint ~= "" or re.has(image.base, "php:.*apache")
  for _, other in ipairs(m.project.modules) do
    if other ~= m and other.is_service and other.dockerfile == m.dockerfile and other.dir == m.dir then
      return false
    end
  end
  return m.is_top and m.context == "." and has_command and not re.has(image.base, WITHOUT_SHELL) and text.is_safe_word(m.dockerfile)
    and re.has(image.workdir, [[^(?:/[\w.-]+)+$]])
    and not re.has(image.workdir, "^/(?:usr|usr/local|(?:usr/)?(?:local/)?bin|etc|var|tmp|go)$")
    and not (data.get(declared, "build", "target") or data.get(declared, "container", "entrypoint") or data.get(declared, "scale")
      or data.get(declared, "container", "read_only")
      or re.has(data.flatten(declared, "container", "mounts"), ":" .. re.quote(image.workdir) .. "$"))
end

-- True if the image has only its binary, which can therefore run in any directory.
function working_copy.is_lone_binary(m)
  local program = (m.image.entrypoint ~= "" and m.image.entrypoint or m.image.command):match("^/%S+")
  local files = m.image.copy_targets:map(function(path) return not re.has(path, "^/(?:etc|usr/share)/") and path or nil end)
  return (m.go or m.language == "rust") and program and #files == 1 and not m.image.source_dir
end

function working_copy.use_for_image(m, volume)
  local dir = m.image.workdir
  -- As for a process, the release command runs before the server instead.
  local migration = m.release and " " .. quote(m.release) or ""
  m.bundle:add(("sh .flotilla/keep-image.sh %s %s%s"):format(m.dockerfile, dir, migration))
  m.release, m.migrates_at_start = nil, m.migrates_at_start or m.release ~= nil
  m.build_file = ".flotilla/Dockerfile"
  if m.declared then
    data.put(m.declared.keys.build, "file", m.build_file)
  end
  m.volumes:add(volume .. ":" .. dir)
  explain(m, volume)
end

return working_copy
