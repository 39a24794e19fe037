-- Declares all that the rules know of a project and its modules. Reading or setting any other field is an error.
local data = require("data")
local files = require("files")
local Set = require("set")

local records = {}

local NONE = {} -- the default of a field that is nil until a rule sets it

-- Returns the constructor of a record. A default that is a function creates the value.
local function declare(fields, methods)
  local meta = {}
  function meta.__index(_, name)
    if fields[name] == nil then
      return methods[name] or error("undeclared field " .. name, 2)
    end
    return nil
  end
  function meta.__newindex(record, name, value)
    rawset(record, fields[name] ~= nil and name or error("undeclared field " .. name, 2), value)
  end

  return function(values)
    local record = setmetatable({}, meta)
    for name, default in pairs(fields) do
      if type(default) == "function" then
        record[name] = default()
      elseif default ~= NONE then
        record[name] = default
      end
    end
    for name, value in pairs(values) do
      record[name] = value
    end
    return record
  end
end

local function new_table()
  return {}
end

-- A module is a directory that may become a service. A directory with several commands has a copy for each.
local MODULE_FIELDS = {
  -- Its place
  project = NONE,
  dir = "", -- from the top of the project, with a final slash
  path = ".", -- the same for people
  top = "", -- the way back, such as "../"
  cd = "", -- the beginning of a build command that runs in the directory
  folder = "",
  is_top = false,
  is_folder = false, -- no build names it
  member_of = NONE, -- such as "the Maven build"
  is_parent = false, -- it has members
  is_workspace = false, -- of Node.js
  workspace = NONE, -- the directory of the Node.js workspace that it is a member of
  build_dir = "", -- where a Java build starts
  parent_builds = "", -- the text of the Java build files above it
  artifacts = Set.new, -- its Maven dependencies, including those of its parents
  shared_dirs = Set.new, -- the directories of the Java modules that it depends on, such as "../core/"
  group = NONE, -- shared by the modules of one build

  -- Its files
  pom = NONE,
  gradle = "",
  package = NONE,
  pyproject = NONE,
  procfile = "",
  libraries = "", -- its dependencies in lower case, one in each line
  source = "",
  settings = "", -- of Spring or Django
  example = data.new_map, -- the variables of .env.example
  dockerfile = NONE, -- its path, if the service uses it
  image = NONE, -- what that declares (dockerfile_reader.lua)
  examples = new_table, -- how the documentation runs that image (examples.lua)
  declared = NONE, -- its entry in the Compose file, and the keys that the entry translates to

  -- What it is
  language = NONE,
  framework = NONE, -- of image_frameworks.lua
  kind = NONE, -- a key of KINDS in service_keys.lua. A module without one is not a service
  description = NONE,
  is_library = false,
  is_service = false,
  is_worker = false, -- it has no port
  is_front_end = false,
  is_served_front_end = false, -- another service serves its output
  builds_front_end = false,
  is_private = NONE, -- why it must have no route
  problem = NONE, -- why it cannot be deployed
  site = NONE, -- the directory of a static site
  is_spa = false,
  serves_sources = false, -- the site is the directory itself
  java = NONE, -- each of these has what only the rules of that ecosystem need
  spring = NONE,
  go = NONE,
  python = NONE,
  django = NONE,
  node = NONE,

  -- Its commands
  process = NONE, -- the type of a further process, such as "worker"
  has_procfile = false, -- the command is from there
  has_own_release = false, -- the release command is the project's own
  command = NONE,
  release = NONE,
  setup = NONE, -- creates its tables, and must run only once
  migration = NONE, -- the release command in an image
  migrates_at_start = false, -- its image or its copy on a volume applies the migrations before the server starts
  build = Set.new, -- the project's own build commands
  bundle = Set.new, -- the commands that assemble the release, which an image does not need
  helpers = Set.new, -- the names of the presets whose programs those commands use
  upload = NONE, -- the directory of the release
  below = "", -- the path from there to the module

  -- Its keys
  name = NONE,
  owner = NONE, -- the name of the directory's first service
  include = Set.new,
  ignore = Set.new,
  writable = Set.new,
  env = data.new_map,
  env_comments = new_table,
  secrets = Set.new,
  needs = Set.new,
  after = Set.new,
  routes = Set.new,
  private_paths = Set.new,
  protocol = NONE,
  port = NONE,
  health = NONE,
  has_grpc_health = false,
  has_slow_start = false, -- the default of health.start may not suffice
  has_installer = false, -- its first visitor may set it up
  metrics = NONE,
  context = NONE, -- of the image's build
  build_file = NONE,
  container = data.new_map,
  build_arguments = data.new_map,

  -- Its data
  data_dir = NONE, -- gets a volume
  data_paths = Set.new, -- likewise, in its image
  uses_sqlite = false,
  has_embedded_database = false, -- such as H2
  needs_volume = false, -- the helpers of Python move its files to a volume
  volumes = Set.new,
  database = NONE, -- the program of its server
  schema_files = NONE, -- the SQL files that create its tables, if the rules of its language know them
  has_own_database = false, -- it needs no server of "flotilla add"
  own_servers = Set.new, -- the other programs for which that holds

  -- Its variables
  named = Set.new, -- it reads them
  defaults = new_table, -- the code's value for each that has one, or "" if that is not a literal
  required = Set.new, -- it does not start without them
  mentioned = Set.new, -- it may need them
  suspected = Set.new, -- likewise, judging only by its code
  provided = Set.new, -- they have a value
  own_keys = Set.new, -- they get generated secrets
  address_variables = Set.new, -- they get its public address
  address_paths = new_table, -- what follows that address in some of them

  -- Its neighbours, and the report
  registers = false, -- it adds itself to a registry
  callees = Set.new,
  entry_rank = NONE, -- the lowest one gets the route
  entry_reason = NONE,
  reasons = Set.new,
  steps = Set.new,
}

local Module = setmetatable({}, { __index = files })
local new_module = declare(MODULE_FIELDS, Module)

function Module:why(reason, ...)
  self.reasons:add(reason:format(...))
end

function Module:add_step(step, ...)
  self.steps:add(step:format(...))
end

-- The first rule that sets a variable decides its value.
function Module:set_env(name, value, comment)
  if value and self.env[name] == nil then
    data.put(self.env, name, value)
    self.env_comments[name] = comment
  end
end

function Module:provide(name, value)
  self:set_env(name, value)
  self.provided:add(value and name)
end

-- The modules of a group have the same "prepare", which flotilla deploy runs once.
function Module:join_group(name)
  local groups = self.project.groups
  groups[name] = groups[name] or { build = Set.new(), bundle = Set.new(), members = Set.new(), tasks = Set.new() }
  self.group = groups[name]
end

local function copy_tree(value)
  if type(value) ~= "table" then
    return value
  end
  local copy = {}
  for key, inner in pairs(value) do
    copy[key] = copy_tree(inner)
  end
  return setmetatable(copy, data.is_map(value) and copy_tree(getmetatable(value)) or getmetatable(value))
end

-- Adds another service with the same directory, after this one.
function Module:add_copy(changes)
  local values = {}
  for name, value in pairs(self) do
    values[name] = (name == "project" or name == "group") and value or copy_tree(value)
  end
  for name, value in pairs(changes) do
    values[name] = value
  end
  return self.project:add_module(values)
end

local PROJECT_FIELDS = {
  -- The command's input
  root = "", -- the absolute path
  folder = "",
  host = NONE,
  entry = NONE,
  no_dockerfile = false,
  has_builder = false,
  service_file = "",
  modules_max = 0,
  prefers_top_dockerfile = false, -- a first run has found no clear entry point
  ignores_other_compose = false, -- a first run could not follow a Compose file at an unusual place

  id = "",
  modules = new_table,
  insert_at = 1, -- where a new module goes
  dirs = Set.new,
  groups = new_table,
  has_python_folder = false,
  source_folders = new_table, -- the modules with a server's name and a language, also if they become no services
  candidates = Set.new, -- the paths of the modules that could run
  names = Set.new, -- of the services
  servers = data.new_map, -- the keys of the services that have none of the project's code
  missing = Set.new, -- the names of the modules that cannot be deployed
  volume_owners = new_table, -- by the name of each volume (storage.lua)
  users = new_table, -- the services that need each database program

  -- The Compose file
  compose_file = NONE,
  follows_compose = false, -- its services are the project's
  compose_services = NONE, -- set otherwise, if it can be read
  compose_report = NONE,
  has_migration_job = false,
  declared_databases = new_table, -- by the name that each would get

  -- The report
  notes = Set.new,
  problems = Set.new,
  libraries = Set.new,
  steps = Set.new,
  late_steps = Set.new, -- they need the databases
  server_lines = Set.new,
}

local Project = {}
records.new_project = declare(PROJECT_FIELDS, Project)

-- Ends the rules with a message for the user.
function records.stop(message, ...)
  error({ message = message:format(...) })
end

function Project:add_module(values)
  if #self.modules >= self.modules_max then
    records.stop("The project has too many modules. Run flotilla init in the directory of each service.")
  end
  values.project = self
  local module = new_module(values)
  table.insert(self.modules, self.insert_at, module)
  self.insert_at = self.insert_at + 1
  return module
end

-- Calls `rule` for each module, or each for which `condition` holds. A module that it adds follows the current one.
function Project:each(rule, condition)
  local at = 1
  while self.modules[at] do
    self.insert_at = at + 1
    if not condition or condition(self.modules[at]) then
      rule(self.modules[at])
    end
    at = at + 1
  end
end

function Project:each_in(language, rule)
  self:each(rule, function(m) return m.language == language end)
end

function Project:each_service(rule)
  self:each(rule, function(m) return m.is_service end)
end

function Project:has_several_services()
  return #self.names > 1 or next(self.servers) ~= nil
end

-- Returns the host name that the public sees, unless it is unknown or a wildcard.
function Project:public_host()
  return self.host and self.host:match("^[%w.-]+$")
end

return records
