-- Finds the paths at which a module's code keeps data: SQLite files, and directories such as data and uploads.
local re = require("re")
local Set = require("set")
local text = require("text")

local data_paths = {}

data_paths.SQLITE_END = [[\.(?:db3?|sqlite3?)]]
data_paths.UPLOADS = "uploads?|attachments|files"
data_paths.NAMES = data_paths.UPLOADS .. "|data|db|database|storage"

local SQLITE_PATH = [[((?:\.\.?/)*(?:[\w-]+/)*\w[\w.-]*]] .. data_paths.SQLITE_END .. [[)(?:["'`?]|$)]]
local DIRECTORY = [[((?:\.\./)*(?:[\w-]+/)*\.?(?:]] .. data_paths.NAMES .. "))"

-- Returns the files, other than tests, that match `pattern`.
local function list_sources(m, pattern)
  local files = {}
  for _, file in ipairs(m:list("**/*.{go,py,js,mjs,cjs,ts,java,kt,php,rs,properties,toml,yaml,yml}")) do
    files[#files + 1] = not re.has(file, "(?:^|[/_.])(?:tests?|spec|conftest)[/_.]|compose") and m:find(file, pattern) or nil
  end
  return files
end

-- Returns the code with each path that starts at the file's own directory in the form: __dirname "a/b.db"
local function read_with_joined_paths(m, path)
  local code = re.has(path, [[\.(?:ya?ml|properties)$]]) and m:read_settings(path) or m:read(path)
  code = re.replace(code, [=[^[ \t]*(?://|#|\*|import |from ).*|(?:\b(?:require|import)\(|} from )["'][^"']*["']]=], "")
  code = re.replace(code, [[(?:__dirname|__DIR__ *\.|__file__\)+(?:\.resolve\(\))?(?:\.parent)?|[bB](?:ase|ASE)_?(?:dir|DIR))[}]?]]
    .. [[(?:, *| *[+/]? *)["']?/?]], '__dirname "')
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

function data_paths.find_sqlite_files(m)
  local paths = Set.new()
  for _, file in ipairs(list_sources(m, data_paths.SQLITE_END .. [[(?:["'`?]|$)]])) do
    add_sqlite_paths(m, file, paths)
  end
  return paths
end

-- Adds the directories that a file names as paths to `named`, and those that it creates or stores uploads in to
-- `written` too. A bare word such as "data" is a path only in such a call.
local function add_named_directories(m, file, named, written)
  local code = read_with_joined_paths(m, file)
  local creates = re.has(code, [[\b(?:[mM]kdir(?:Sync|All)?|makedirs|create_dir_all)\(]])
  for before, dot, path, slash in re.each(code, [=[(\w*["']?[] (,=:|?]*)(?:["'`]|=)(\./)?]=] .. DIRECTORY .. [=[(?:(/)|["'`]|$)]=]) do
    local is_beside_file = before:find("__dirname $") ~= nil
    local is_upload = re.has(before, [=[(?:\bdest(?:ination)?|UPLOADS?_(?:FOLDER|DIR)[A-Z]*|^null)["']?[] ]*[:=,]]=])
      and re.has(path, "(?:" .. data_paths.UPLOADS .. ")$")
    local dir = text.normalize_path((is_beside_file and text.dir(file) or "") .. path)
    local is_compiled = is_beside_file and file:find("%.ts$") and dir:find("^src/")
    if (is_beside_file or is_upload or dot .. slash ~= "" or re.has(before, [[(?:[jJ]oin|resolve|Path)\($]]))
      and not is_compiled and not dir:find("^%.%.") then
      named:add(dir)
      written:add((is_upload or creates and (dot ~= "" or is_beside_file)) and dir or nil)
    end
  end
end

local function is_ignored(ignored, dir)
  local pattern = "^(?:/?" .. re.quote(dir) .. "|" .. re.quote(dir:match("[^/]*$")) .. ")"
  return re.has(ignored, pattern .. [[(?:/(?:\*\*?|\*\.(?:json|db|sqlite3?))?)?$]])
end

-- True if the repository has files in the directory, other than placeholders. A volume would hide them.
function data_paths.has_files(m, dir)
  local paths = re.replace(table.concat(m:list(dir .. "/**/*"), "\n"), "^" .. re.quote(dir) .. [[/(?:README[^/]*|index\.html)$]], "")
  return re.has(paths, [[/[^./][^/]*$]])
end

-- Returns the directories that the code names, if there is a further sign of data: Git ignores the directory or has
-- only a placeholder for it, or the code writes to it. What the code imports is the output of a build.
function data_paths.find_directories(m)
  local named, written, ignored = Set.new(), Set.new(), m:read_all(".{git,docker}ignore")
  for _, file in ipairs(list_sources(m, [=[["'`/=]\.?(?:]=] .. data_paths.NAMES .. [=[)(?:["'`/]|$)]=])) do
    if not file:find("%.ya?ml$") or re.has(file, "(?:^|/)(?:application|config)[^/]*$") then
      add_named_directories(m, file, named, written)
    end
  end
  return named:map(function(dir)
    local is_imported = not re.has(dir, data_paths.UPLOADS)
      and re.has(m.source, [[(?:require\(|import\(?|from) *["'][./]+]] .. re.quote(dir:match("[^/]*$")) .. [=[["'/]]=])
    return not is_imported and (written:has(dir) or is_ignored(ignored, dir) or m:find(dir .. "/.{gitkeep,keep,gitignore}")) and dir or nil
  end)
end

return data_paths
